//! Exports certificate expiry times as a metric. A service may have several certificates, each with its own
//! `use` label.

use crate::credentials::Credentials;
use prometheus::{IntGauge, Registry};
use std::time::UNIX_EPOCH;
use ullage_metrics::{collect_on_scrape, metrics};

/// The `use` label of the certificate that a service presents to other services of its cluster.
pub const CLUSTER: &str = "cluster";

/// Returns a certificate's expiry time in seconds since the Unix epoch, or `None` while there is no
/// certificate.
pub type ExpiryFn = Box<dyn Fn() -> Option<i64> + Send + Sync>;

metrics! {
    struct ExpiryMetrics {
        /// Expiry time of the certificate in use, in seconds since the Unix epoch, by purpose.
        ///
        /// `use` is `s3`, `admin` or, except in a standalone store, `cluster`.
        #[metric("ullage_<service>_certificate_expiry_timestamp_seconds", labels("use"))]
        expires_at: IntGauge,
    }
}

/// Registers the expiry time of the certificate for `used_for`. It is read on each scrape, because certificates are
/// replaced at run time.
///
/// # Errors
/// If it is already registered.
pub fn register_expiry(
    registry: &Registry,
    service: &str,
    used_for: &str,
    expires_at: ExpiryFn,
) -> prometheus::Result<()> {
    let constants = [("service", service), ("use", used_for)];
    collect_on_scrape(registry, &constants, move |metrics: ExpiryMetrics| {
        metrics.expires_at.set(expires_at()?);
        Some(metrics)
    })
}

/// Like [`register_expiry`], for a service's cluster credentials.
pub fn register_credentials_expiry(
    registry: &Registry,
    service: &str,
    credentials: &Credentials,
) -> prometheus::Result<()> {
    let credentials = credentials.clone();
    let expires_at = move || {
        let expires_at = credentials.valid_until()?.duration_since(UNIX_EPOCH).ok()?;
        i64::try_from(expires_at.as_secs()).ok()
    };
    register_expiry(registry, service, CLUSTER, Box::new(expires_at))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::{register_credentials_expiry, register_expiry};
    use crate::certificate_authority::{CertificateAuthority, ClusterSecret};
    use crate::credentials::{CERTIFICATE_LIFETIME, Credentials};
    use crate::identity::Identity;
    use prometheus::{Registry, TextEncoder};
    use std::time::{Duration, UNIX_EPOCH};

    #[test]
    fn exports_current_expiry_of_each_certificate() {
        const START: u64 = 1_800_000_000;
        let authority = CertificateAuthority::derive(&ClusterSecret::new([7; 32])).unwrap();
        let issued = |after: u64| {
            let now = UNIX_EPOCH + Duration::from_secs(START + after);
            Credentials::issued_by(&authority, Identity::Gateway(1), now).unwrap()
        };
        let (registry, credentials) = (Registry::new(), issued(0));
        register_credentials_expiry(&registry, "gateway", &credentials).unwrap();
        register_expiry(&registry, "gateway", "s3", Box::new(|| Some(17))).unwrap();
        register_expiry(&registry, "gateway", "none", Box::new(|| None)).unwrap();
        let page = || TextEncoder::new().encode_to_string(&registry.gather()).unwrap();
        let name = "ullage_gateway_certificate_expiry_timestamp_seconds";
        let day = 24 * 3600;
        let expires_at = START - day + CERTIFICATE_LIFETIME.as_secs();
        let (first, other) = (
            format!("{name}{{use=\"cluster\"}} {expires_at}\n"),
            format!("{name}{{use=\"s3\"}} 17\n"),
        );
        assert!(page().contains(&first) && page().contains(&other), "{}", page());
        assert!(!page().contains("none"));
        credentials.replace(&issued(day));
        let renewed = format!("{name}{{use=\"cluster\"}} {}\n", expires_at + day);
        assert!(page().contains(&renewed), "{}", page());
    }
}
