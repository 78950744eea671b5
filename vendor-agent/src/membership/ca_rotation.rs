//! Follows rotations of the cluster secret.
//!
//! The agent periodically reports its CAs, and the response names those of the cluster. If it lacks one, it enrols again with its
//! registered key; a certificate alone proves nothing, because the old secret may have leaked. If one of its CAs is retired, it
//! drops that certificate. It reports a change only once the change is durable and its old connections take no more requests.

use super::enrol::Enroller;
use crate::error::AgentError;
use crate::network::NetworkMetad;
use crate::storage::Storage;
use crate::storage::device::key_copy::KeyCopy;
use crate::storage::device::mounts::Mounts;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use ullage_model::fat::cluster_ca::{CaRow, Fingerprint};
use ullage_protocol::cluster_ca::{CaReport, REPORT_INTERVAL_MS};
use ullage_transport::credentials::Credentials;
use ullage_transport::server::RECONNECT_DELAY;
use ullage_transport::ticks;

/// The report interval until the leader has specified one.
const FIRST_INTERVAL_MS: u64 = 10_000;
/// Bounds the time for which a forged response can hide a rotation.
const INTERVAL_MS_MAX: u64 = 300_000;
/// How long requests on the old connections get to finish before the vendor reports that it is ready.
const DRAIN_DELAY: Duration = Duration::from_secs(2);

pub(crate) struct CaFollower {
    /// The vendor's name.
    pub(crate) name: String,
    pub(crate) metad: Arc<NetworkMetad>,
    pub(crate) enroller: Enroller,
    pub(crate) credentials: Credentials,
    pub(crate) storage: Arc<Storage>,
    pub(crate) mounts: Mounts,
}

impl CaFollower {
    /// Never returns.
    pub(crate) async fn run(self) {
        let (mut reported, mut interval_ms) = (self.credentials.cas(), FIRST_INTERVAL_MS);
        let mut must_retry = false;
        loop {
            // A regular renewal can change the CAs too. After a failure, the running credentials may not be saved yet.
            let cas = if must_retry {
                reported.clone()
            } else {
                self.credentials.cas()
            };
            if cas != reported {
                let names: Vec<String> = cas.iter().map(ToString::to_string).collect();
                tracing::info!(trusted = names.join(" "), "the cluster's CAs have changed");
                if let Err(error) = self.update_key_copies().await {
                    tracing::warn!(%error, "cannot update the copies of the vendor's key on its devices");
                }
                if cas.iter().any(|ca| !reported.contains(ca)) {
                    sleep(RECONNECT_DELAY + DRAIN_DELAY).await;
                }
                reported.clone_from(&cas);
            }
            if let Some(reply) = self
                .metad
                .nodes()
                .report_cas(&CaReport {
                    cas,
                    has_retired_secret: false,
                })
                .await
            {
                interval_ms = reply.interval_ms.clamp(REPORT_INTERVAL_MS, INTERVAL_MS_MAX);
                if let Some(row) = reply.row {
                    let followed = Box::pin(self.follow(row, &reported)).await;
                    must_retry = followed.is_err();
                    if let Err(error) = followed {
                        tracing::warn!(%error, "cannot follow the rotation of the cluster secret yet; retrying");
                    }
                }
            }
            if must_retry || self.credentials.cas() == reported {
                // The vendors of a node share a wake-up. Only a large cluster has a longer interval, and needs to spread the reports.
                let interval = Duration::from_millis(interval_ms);
                match interval_ms <= FIRST_INTERVAL_MS {
                    true => ticks::pause(interval).await,
                    false => sleep(self.metad.nodes().with_jitter(interval)).await,
                }
            }
        }
    }

    async fn follow(&self, row: CaRow, cas: &[Fingerprint]) -> Result<(), AgentError> {
        if row.in_use().eq(cas.iter().copied()) {
            return Ok(());
        }
        // Enrolling again cannot add a CA that this vendor has retired.
        let saved = self
            .storage
            .blocking(|storage| storage.data_dir.lock().credentials());
        let retired = saved.await??.map(|saved| saved.retired).unwrap_or_default();
        let wanted: Vec<Fingerprint> = row.in_use().filter(|ca| !retired.contains(ca)).collect();
        if wanted.is_empty() || wanted == cas {
            return Ok(());
        }
        let (enroller, running) = (self.enroller.clone(), self.credentials.clone());
        // Retiring needs no enrolment, so the rate limit on enrolments does not delay it.
        let issued = match cas {
            [old, _] if row.retired.contains(old) => None,
            _ => Some(
                enroller
                    .reenrol(self.storage.device_reports().await?)
                    .await?
                    .stored,
            ),
        };
        let saving = self.storage.save(move |data_dir| {
            let missing = || AgentError::Enrol("the credentials file is missing".to_owned());
            let is_retirement = issued.is_none();
            let mut stored = issued.or(data_dir.credentials()?).ok_or_else(missing)?;
            stored.retire(&row.retired);
            // Trust is withdrawn first, so that a full or read-only disk cannot keep a retired secret valid.
            if is_retirement {
                running.replace(&stored.decode()?);
                enroller.trust_cas_of(&running)?;
            }
            enroller.install(data_dir, stored, &running)
        });
        saving.await
    }

    /// Without this, a vendor that loses its data directory would trust the old CA again. A device that fails here is updated when
    /// it is next opened.
    async fn update_key_copies(&self) -> Result<(), AgentError> {
        let name = self.name.clone();
        let mounts = self.mounts.clone();
        let update = move |storage: &Storage| {
            let data_dir = storage.data_dir.lock();
            let (copy, paths) = (Arc::new(KeyCopy::of(&name, &data_dir)?), data_dir.device_paths());
            drop(data_dir);
            let mut result = Ok(());
            for (_, path) in paths {
                let (copy, device) = (Arc::clone(&copy), path.clone());
                result = result.and(mounts.run(&path, move || copy.update(&device)));
            }
            result
        };
        self.storage.blocking(update).await?
    }
}
