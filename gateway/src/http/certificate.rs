//! Reloads the S3 listener's certificate when its files change, and exports its expiry time as a metric.

use super::limits::CERTIFICATE_POLL_INTERVAL;
use prometheus::Registry;
use tokio::time::sleep;
use tracing::{error, info, warn};
use ullage_transport::expiry;
use ullage_transport::public_tls::{PublicTls, ReloadOutcome};

/// The value of the `use` label for this certificate.
const S3: &str = "s3";

/// Registers the metric for the certificate's expiry time.
pub(super) fn register_expiry_metric(registry: &Registry, tls: &PublicTls) -> prometheus::Result<()> {
    if tls.has_expired() {
        warn!("the S3 port's TLS certificate has expired; clients that verify it will refuse to connect");
    }
    let tls = tls.clone();
    expiry::register_expiry(registry, "gateway", S3, Box::new(move || Some(tls.expires())))
}

/// Polls the certificate files for changes. Open connections are not affected by a reload.
pub(super) async fn reload_periodically(tls: &PublicTls) {
    loop {
        sleep(CERTIFICATE_POLL_INTERVAL).await;
        let reloader = tls.clone();
        match tokio::task::spawn_blocking(move || reloader.reload()).await {
            Ok(ReloadOutcome::Unchanged) => {}
            Ok(ReloadOutcome::Replaced) => info!(
                expires = tls.expires(),
                "loaded a new TLS certificate for the S3 port"
            ),
            Ok(ReloadOutcome::Rejected(reason)) => warn!(
                reason,
                "the S3 port's new TLS certificate cannot be used; keeping the previous one"
            ),
            Err(error) => error!(%error, "cannot check the S3 port's TLS certificate files for changes"),
        }
    }
}
