//! Keeps a node's certificates, and its [record](ca_record) of the cluster's CAs, in step with the replicated row.
//!
//! Earlier releases recorded nothing about the secret. A node without a record therefore must not assume that its secret is the
//! right one. It compares the secret with the vendors' certificates, and records it only once a vendor has confirmed it, or if there
//! are no vendors that a wrong secret could lock out.

use crate::error::Error;
use crate::node::{Metad, member_target};
use crate::store::ca_record;
use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use ullage_model::address::is_same;
use ullage_model::command::Command;
use ullage_model::fat::cluster_ca::{self, CaChange, CaRow, Fingerprint};
use ullage_model::fat::query;
use ullage_model::fat::rows::{OUTBOUND_ONLY_ADDRESS, VendorState};
use ullage_protocol::calls;
use ullage_protocol::cluster_ca::{CaReply, REPORT_INTERVAL_MS};
use ullage_transport::ca_probe::{CaProbe, PROBE_INTERVAL};
use ullage_transport::credentials::Credentials;
use ullage_transport::identity::{Expect, Identity, Peer};
use ullage_transport::ticks;

/// How often the row is checked for a change.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// How many vendors a node without a record compares its secret with.
const PROBED_VENDORS_MAX: usize = 9;

pub(crate) struct CaKeeper {
    pub(crate) metad: Arc<Metad>,
    pub(crate) probe: CaProbe,
    pub(crate) credentials: Credentials,
    pub(crate) data: PathBuf,
    /// The `peers` setting.
    pub(crate) peers: Vec<String>,
}

impl CaKeeper {
    /// Runs until this node's secret turns out to be wrong, and returns that error. `record` is the record on disk.
    pub(crate) async fn run(self, record: Option<CaRow>) -> Error {
        let mut others = self.peers.clone();
        others.retain(|peer| !is_same(peer, &self.metad.config().advertise));
        tokio::select! {
            biased;
            Err(wrong) = self.probe.check_metad(&others, self.peers.len()) => wrong.into(),
            wrong = self.follow_forever(record) => wrong,
            never = self.report_forever() => match never {},
        }
    }

    async fn follow_forever(&self, mut record: Option<CaRow>) -> Error {
        let mut last_probe = None;
        loop {
            match self.follow(&mut record, &mut last_probe).await {
                Ok(()) => self.metad.pause(POLL_INTERVAL).await,
                Err(wrong @ Error::Setting { .. }) => return wrong,
                Err(error) => {
                    tracing::warn!(%error, "cannot record the cluster's CA; retrying");
                    sleep(PROBE_INTERVAL).await;
                }
            }
        }
    }

    async fn follow(
        &self,
        record: &mut Option<CaRow>,
        last_probe: &mut Option<Instant>,
    ) -> Result<(), Error> {
        let cas = &self.probe.cas;
        let stored = cluster_ca::get(&**self.metad.stale())?;
        let newer = match (stored, &*record) {
            (Some(row), _) if cas.active().iter().all(|ca| row.retired.contains(ca)) => {
                return Err(ca_record::mismatch(&row, cas));
            }
            (Some(row), Some(known)) if row.index <= known.index => None,
            (Some(row), _) if cas.fits(&row) => Some(row),
            (Some(row), _) if self.metad.active_leadership().is_some() => {
                return Err(ca_record::mismatch(&row, cas));
            }
            // A new node replays rows from before its secret was introduced.
            (Some(_), _) => None,
            (None, Some(known)) => return self.replicate(known.current).await,
            (None, None) => self.confirm(last_probe).await?.map(CaRow::new),
        };
        // Trust is withdrawn first, so that a full disk cannot keep a retired secret valid.
        if let Some(row) = &newer {
            cas.follow(row);
        }
        if let Err(error) = cas.update(&self.credentials, (self.probe.wall)()) {
            tracing::error!(%error, "cannot reissue this node's certificate; retrying");
        }
        if let Some(row) = newer {
            let data = self.data.clone();
            let written = self
                .metad
                .run_blocking(move || ca_record::write(&data, &row).map(|()| row));
            *record = Some(written.await??);
        }
        Ok(())
    }

    /// Creates the row, if this node is the leader.
    async fn replicate(&self, ca: Fingerprint) -> Result<(), Error> {
        if self.metad.active_leadership().is_some() {
            let command = Command::ChangeCa(CaChange::Record(ca));
            let outcome = timeout(CALL_TIMEOUT, self.metad.propose(&command)).await;
            // The next round repeats this if the row is still missing.
            tracing::debug!(?outcome, "proposed the cluster's CA");
        }
        Ok(())
    }

    /// Returns the CA that the vendors use, once that is known.
    async fn confirm(&self, last_probe: &mut Option<Instant>) -> Result<Option<Fingerprint>, Error> {
        if last_probe.is_some_and(|at| at.elapsed() < PROBE_INTERVAL) {
            return Ok(None);
        }
        let (cas, leadership) = (&self.probe.cas, self.metad.active_leadership());
        let mut vendors = query::vendors(&**self.metad.stale(), query::Kinds::All)?;
        vendors.retain(|(row, _)| row.state != VendorState::Revoked);
        if vendors.is_empty() {
            return Ok(leadership.map(|_| cas.fingerprint()));
        }
        if let Some(ca) = leadership.and_then(|it| it.ca_reports.used_by_a_vendor(&cas.active())) {
            return Ok(Some(ca));
        }
        vendors.sort_by_key(|(row, _)| row.state != VendorState::Healthy);
        let servers: Vec<_> = vendors
            .into_iter()
            .map(|(row, _)| {
                (
                    row.characteristics.address,
                    Expect::Exactly(Identity::Vendor(row.vendor)),
                )
            })
            .filter(|(address, _)| !address.is_empty() && address != OUTBOUND_ONLY_ADDRESS)
            .take(PROBED_VENDORS_MAX)
            .collect();
        let confirmed = self.probe.check(&servers, servers.len()).await?;
        if last_probe.replace(Instant::now()).is_none() && confirmed.is_none() {
            tracing::warn!(
                "cannot verify the cluster secret yet: this data directory has no record of it, and no vendor has confirmed it"
            );
        }
        Ok(confirmed)
    }

    /// Reports periodically, and immediately to a new leader.
    async fn report_forever(&self) -> Infallible {
        let mut elections = self.metad.group.watch_leadership();
        loop {
            elections.mark_unchanged();
            if let Err(error) = self.report().await {
                tracing::debug!(error, "cannot report this node's CAs to the leader");
            }
            tokio::select! {
                biased;
                Ok(()) = elections.changed() => {}
                () = ticks::pause(Duration::from_millis(REPORT_INTERVAL_MS)) => {}
            }
        }
    }

    async fn report(&self) -> Result<CaReply, String> {
        let report = self.probe.cas.report(&self.credentials);
        let Some(((leader, address), client)) = self.metad.remote_leader().zip(self.metad.client()) else {
            let own = Peer::Authenticated(Identity::Metad(self.metad.node()));
            return self
                .metad
                .report_cas(own, report)
                .await
                .map_err(|error| error.to_string());
        };
        let target = member_target(leader, address);
        let call = client.call_metad(&target, calls::MEMBER_CAS, &report);
        call.await.map_err(|error| error.to_string())
    }
}
