//! The certificate of the S3 listener: replaced when its files are, and shown among the metrics.

use super::limits::CERTIFICATE_LOOK;
use prometheus::Registry;
use tokio::time::sleep;
use tracing::{error, info, warn};
use ullage_transport::expiry;
use ullage_transport::public_tls::{PublicTls, ReloadOutcome};

/// The label `use` of this certificate.
const S3: &str = "s3";

/// Shows until when the certificate is valid.
pub(super) fn show(registry: &Registry, tls: &PublicTls) -> prometheus::Result<()> {
    if tls.has_expired() {
        warn!("the certificate of the S3 port has expired: clients that check it refuse to connect");
    }
    let tls = tls.clone();
    expiry::register_expiry(registry, "gateway", S3, Box::new(move || Some(tls.expires())))
}

/// Looks at the files again and again. Connections that are open stay as they are.
pub(super) async fn follow(tls: &PublicTls) {
    loop {
        sleep(CERTIFICATE_LOOK).await;
        let looking = tls.clone();
        match tokio::task::spawn_blocking(move || looking.reload()).await {
            Ok(ReloadOutcome::Unchanged) => {}
            Ok(ReloadOutcome::Replaced) => {
                info!(expires = tls.expires(), "the S3 port has a new certificate")
            }
            Ok(ReloadOutcome::Rejected(reason)) => warn!(
                reason,
                "the new certificate of the S3 port cannot be used; the one before stays in use"
            ),
            Err(error) => error!(%error, "the files of the S3 port's certificate could not be looked at"),
        }
    }
}
