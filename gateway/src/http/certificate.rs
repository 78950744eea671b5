//! Reloads a listener's certificate when its files change, and exports its expiry time as a metric.

use super::limits::CERTIFICATE_POLL_INTERVAL;
use prometheus::Registry;
use tokio::time::sleep;
use tracing::{error, info, warn};
use ullage_transport::expiry;
use ullage_transport::public_tls::{PublicTls, ReloadOutcome};

/// Registers the metric for the certificate's expiry time.
pub(super) fn register_expiry_metric(
    registry: &Registry,
    port: &str,
    tls: &PublicTls,
) -> prometheus::Result<()> {
    if tls.has_expired() {
        warn!("the {port} port's TLS certificate has expired; clients that verify it will refuse to connect");
    }
    let tls = tls.clone();
    expiry::register_expiry(
        registry,
        "gateway",
        &port.to_ascii_lowercase(),
        Box::new(move || Some(tls.expires())),
    )
}

/// Polls the certificate files for changes. Open connections are not affected by a reload.
pub(super) async fn reload_periodically(port: &str, tls: &PublicTls) {
    loop {
        sleep(CERTIFICATE_POLL_INTERVAL).await;
        let reloader = tls.clone();
        match tokio::task::spawn_blocking(move || reloader.reload()).await {
            Ok(ReloadOutcome::Unchanged) => {}
            Ok(ReloadOutcome::Replaced) => info!(
                expires = tls.expires(),
                "loaded a new TLS certificate for the {port} port"
            ),
            Ok(ReloadOutcome::Rejected(reason)) => warn!(
                reason,
                "the {port} port's new TLS certificate cannot be used; keeping the previous one"
            ),
            Err(error) => error!(%error, "cannot check the {port} port's TLS certificate files for changes"),
        }
    }
}
