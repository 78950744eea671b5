//! Watches the store's health for `/health/store` and for alerts.
//!
//! A gateway does this, because it keeps running without a quorum. It stores the record of its alerts in its data directory, so that a
//! recovery across a restart is reported. Gateways share the record through the leader ([`ullage_protocol::alerts`]). A gateway that
//! cannot reach the leader sends its own messages, because a duplicate is better than silence.

use super::context::ApiContext;
use crate::config::Secret;
use crate::workers::alerts::{self, tracker::Tracker};
use parking_lot::Mutex;
use std::{path::PathBuf, sync::Arc, time::Duration};
use tokio::sync::{Notify, watch};
use ullage_admin_api::{health::Finding, repair::RepairOverview};
use ullage_files::atomic::AtomicFile;
use ullage_gateway_core::error::Error;
use ullage_metad_health::gateway;
use ullage_model::{cluster_time::WallTime, health};
use ullage_protocol::alerts::{AlertLease, AlertRecord};
use ullage_protocol::backoff::Backoff;
use ullage_transport::public_tls::PublicTls;

/// How long `/health/store` reuses a result. Unauthenticated requests therefore cause at most one evaluation in this time.
const RESULT_TTL: Duration = Duration::from_secs(1);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(5);
/// A certificate is reported this long before it expires. The alert `UllageCertificateExpiring` has the same threshold.
const CERTIFICATE_WARNING_MS: u64 = 14 * 24 * 3_600_000;
/// The longer delays exceed the leader's TTL, so that another gateway tries to deliver the message.
const RETRY: Backoff = Backoff {
    first: POLL_INTERVAL_MAX,
    max: Duration::from_secs(120),
};

#[derive(Debug, Default)]
pub struct HealthWatch {
    requested: Notify,
    /// `None` unless it was evaluated within [`RESULT_TTL`].
    is_healthy: watch::Sender<Option<bool>>,
    /// The finding that `status` shows from a failed delivery until the next successful one.
    pub alert_failure: Mutex<Option<health::Finding>>,
    /// The ports that use TLS, by name.
    certificates: Vec<(&'static str, PublicTls)>,
}

impl HealthWatch {
    pub(crate) fn new(certificates: Vec<(&'static str, PublicTls)>) -> Self {
        Self {
            certificates,
            ..Self::default()
        }
    }
}

impl ApiContext {
    /// Returns the field `healthy` of `/v1/status`. [`Self::evaluate_on_request`] does the work, so a caller that disconnects
    /// cannot cancel it.
    pub async fn is_healthy(&self) -> bool {
        let mut result = self.health.is_healthy.subscribe();
        self.health.requested.notify_one();
        let result = result.wait_for(Option::is_some).await;
        result.is_ok_and(|it| *it == Some(true))
    }

    /// Never returns.
    pub(crate) async fn evaluate_on_request(self: Arc<Self>) {
        loop {
            self.health.requested.notified().await;
            let is_healthy = self.overview().await.is_ok_and(|it| it.healthy);
            self.health.is_healthy.send_replace(Some(is_healthy));
            tokio::time::sleep(RESULT_TTL).await;
            self.health.is_healthy.send_replace(None);
        }
    }

    /// Sends the alerts that are due. Returns only if `alert_url` is not set.
    pub(crate) async fn send_alerts(self: Arc<Self>) {
        let Some(url) = &self.config.alert_url else { return };
        let delay = Duration::from_secs(self.config.alert_delay_s);
        let directory = self.config.data.as_ref().or(self.config.store_data.as_ref());
        let file = directory.map(|directory| directory.join("alerts.json"));
        let stored = file.as_ref().and_then(|file| std::fs::read(file).ok());
        let mut own = AlertLease {
            url_digest: blake3::hash(url.expose().as_bytes()).into(),
            sender: self.random.number(),
            record: serde_json::from_slice(&stored.unwrap_or_default()).unwrap_or_default(),
        };
        let (mut tracker, mut failures) = (Tracker::default(), 0);
        loop {
            let mut pause = (delay / 20).clamp(RESULT_TTL, POLL_INTERVAL_MAX);
            let findings = self.findings().await;
            let shared = match self.store() {
                Some(store) => store.take_alert_lease(own.clone()).await,
                None => None,
            };
            let lease = shared.unwrap_or_else(|| own.clone());
            let mut record = lease.record;
            let now = (self.clock.monotonic(), self.clock.wall());
            let (headline, next) = tracker.observe(&findings, record.clone(), delay, now);
            if lease.sender == own.sender && next != record {
                if let Some(headline) = headline
                    && self.send_alert(url, headline, &findings).await.is_err()
                {
                    pause = RETRY.delay(failures);
                    failures += 1;
                } else {
                    (record, failures) = (next, 0);
                    record.version += 1;
                }
            }
            if record != own.record {
                file.iter().for_each(|file| save(file.clone(), record.clone()));
                own.record = record;
            }
            tokio::time::sleep(pause).await;
        }
    }

    /// Posts a message, and records whether that failed.
    pub async fn send_alert(&self, url: &Secret, headline: &str, findings: &[Finding]) -> Result<(), String> {
        let machine = self.config.machine_name.as_deref().unwrap_or("a gateway");
        let title = format!("Ullage on {machine}: {headline}");
        let result = alerts::post(url.expose(), &title, &alerts::body(&self.config, findings)).await;
        let result = result.map_err(|failure| format!("this gateway cannot deliver alerts: {failure}"));
        *self.health.alert_failure.lock() = result.as_ref().err().map(|cause| {
            let finding = gateway::alerts_failing(cause);
            tracing::warn!(next_step = finding.next_step, "{cause}");
            finding
        });
        result
    }

    /// Returns the findings about this gateway's TLS certificates, which the leader does not know.
    pub fn expiring_certificates(&self) -> impl Iterator<Item = health::Finding> {
        let now_ms = self.clock.wall().0;
        self.health.certificates.iter().filter_map(move |(port, tls)| {
            let expires_ms = u64::try_from(tls.expires()).unwrap_or(0).saturating_mul(1000);
            let has_expired = expires_ms <= now_ms;
            (expires_ms <= now_ms + CERTIFICATE_WARNING_MS).then(|| health::Finding {
                unhealthy: has_expired,
                ..gateway::certificate_expiring(port, WallTime(expires_ms), has_expired)
            })
        })
    }

    async fn findings(&self) -> Vec<Finding> {
        let finding = match (self.overview().await, self.startup.step()) {
            (Ok(overview), _) => return overview.findings,
            (Err(_), Some(step)) => gateway::starting(&step.to_string(), step.advice()),
            (Err(error), None) if is_outage(&error) => gateway::no_quorum(),
            (Err(error), None) => gateway::no_report(&error.to_string()),
        };
        vec![finding.into()]
    }

    async fn overview(&self) -> Result<RepairOverview, Error> {
        let store = self.store().ok_or(Error::SessionLost)?;
        let now = (store.status().await?.cluster_time, self.clock.wall());
        let (vendors, standings) = (store.vendors().await?, store.audit_standings().await?);
        let mut reply = store.repair_status().await?;
        if let Some(report) = &mut reply.health {
            report.findings.extend(self.expiring_certificates());
        }
        Ok(RepairOverview::new(reply, vendors, &standings, now))
    }
}

/// Whether a query failed because no metadata leader responds.
pub fn is_outage(error: &Error) -> bool {
    matches!(
        error,
        Error::Unavailable(_) | Error::OutcomeUnknown(_) | Error::SessionLost
    )
}

/// Does not wait for the write, because alerts must continue while the data directory hangs.
fn save(file: PathBuf, record: AlertRecord) {
    tokio::task::spawn_blocking(move || {
        let json = serde_json::json!(record).to_string();
        if let Err(error) = AtomicFile::new(&file, file.with_extension("new")).write(json.as_bytes()) {
            tracing::warn!(%error, ?file, "cannot record the alerts that were sent; a restart may repeat or omit one");
        }
    });
}
