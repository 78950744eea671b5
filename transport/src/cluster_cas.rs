//! The CAs of a metadata node or gateway: one for each secret in its file.
//!
//! A service with two secrets presents a certificate from each CA and trusts both, so it works with peers that know either.
//! When it learns that one is retired, it stops using that one for the rest of its run.

use crate::certificate_authority::{CertificateAuthority, ClusterSecret, Fingerprint, TrustError};
use crate::credentials::{Chain, Credentials, TlsKey};
use crate::identity::Identity;
use parking_lot::Mutex;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;
use ullage_model::fat::cluster_ca::CaRow;
use ullage_protocol::cluster_ca::CaReport;

#[derive(Debug)]
pub struct ClusterCas {
    configured: Vec<Fingerprint>,
    /// The CAs that are not retired; never empty. The current one is first.
    active: Mutex<Vec<Arc<CertificateAuthority>>>,
}

impl ClusterCas {
    /// Derives a CA from each secret in the file at `path`.
    ///
    /// # Errors
    /// If the file cannot be read, is readable by other users, or has the wrong format.
    pub fn read(path: &Path) -> Result<Self, TrustError> {
        let (first, second) = ClusterSecret::read_all(path)?;
        Self::derive(&first, second.as_ref())
    }

    pub fn derive(first: &ClusterSecret, second: Option<&ClusterSecret>) -> Result<Self, TrustError> {
        let cas = std::iter::once(first)
            .chain(second)
            .map(|secret| CertificateAuthority::derive(secret).map(Arc::new));
        cas.collect::<Result<_, _>>().map(Self::new)
    }

    fn new(cas: Vec<Arc<CertificateAuthority>>) -> Self {
        Self {
            configured: cas.iter().map(|ca| ca.fingerprint()).collect(),
            active: Mutex::new(cas),
        }
    }

    /// Returns the CAs of all secrets in the file, including a retired one.
    #[must_use]
    pub fn configured(&self) -> &[Fingerprint] {
        &self.configured
    }

    /// Returns the CAs that are not known to be retired.
    #[must_use]
    pub fn active(&self) -> Vec<Fingerprint> {
        self.active.lock().iter().map(|ca| ca.fingerprint()).collect()
    }

    /// Returns the cluster's current CA, as far as this service knows.
    #[must_use]
    pub fn fingerprint(&self) -> Fingerprint {
        self.active.lock()[0].fingerprint()
    }

    /// Returns the active CA with this fingerprint.
    #[must_use]
    pub fn get(&self, fingerprint: Fingerprint) -> Option<Arc<CertificateAuthority>> {
        self.active
            .lock()
            .iter()
            .find(|ca| ca.fingerprint() == fingerprint)
            .cloned()
    }

    /// Whether this service has the secret of a CA that is in use according to `row`.
    #[must_use]
    pub fn fits(&self, row: &CaRow) -> bool {
        row.in_use().any(|ca| self.get(ca).is_some())
    }

    /// Drops the CA that `row` has retired. A row that does not [fit](Self::fits) is ignored, because it may be outdated.
    pub fn follow(&self, row: &CaRow) {
        let mut active = self.active.lock();
        let mut kept = active.clone();
        kept.retain(|ca| !row.retired.contains(&ca.fingerprint()));
        kept.sort_by_key(|ca| ca.fingerprint() != row.current);
        if row
            .in_use()
            .any(|used| kept.iter().any(|ca| ca.fingerprint() == used))
        {
            if kept.len() < active.len() {
                tracing::warn!(
                    "the old cluster secret is retired and no longer accepted; remove it from the secret file"
                );
            }
            *active = kept;
        }
    }

    /// Issues credentials with a certificate from each active CA.
    pub fn credentials(&self, identity: Identity, now: SystemTime) -> Result<Credentials, TrustError> {
        let (key, active) = (TlsKey::generate()?, self.active.lock().clone());
        let chains = active.iter().map(|ca| ca.issue(identity, &key.spki(), now));
        Credentials::from_chains(&key, &chains.collect::<Result<Vec<Chain>, _>>()?)
    }

    /// Reissues `credentials` if the active CAs have changed.
    pub fn update(&self, credentials: &Credentials, now: SystemTime) -> Result<(), TrustError> {
        if let Some(identity) = credentials
            .identity()
            .filter(|_| credentials.cas() != self.active())
        {
            credentials.replace(&self.credentials(identity, now)?);
        }
        Ok(())
    }

    /// Describes the service that uses `credentials`, for the leader.
    #[must_use]
    pub fn report(&self, credentials: &Credentials) -> CaReport {
        let cas = credentials.cas();
        CaReport {
            has_retired_secret: cas.len() < self.configured.len(),
            cas,
        }
    }
}

impl From<Arc<CertificateAuthority>> for ClusterCas {
    fn from(ca: Arc<CertificateAuthority>) -> Self {
        Self::new(vec![ca])
    }
}

/// The error for a service that was started with the wrong secret.
#[derive(Debug, derive_more::Display)]
#[display(
    "wrong cluster secret: its CA is {configured}, but {witness} uses the CA {expected}. Copy the secret from a working \
     metadata node or gateway. To change the secret, keep the current one in the file and see \
     `ullage admin secret --help`"
)]
pub struct WrongSecret {
    /// What shows that the secret is wrong, such as "this data directory".
    pub witness: String,
    /// The CA of the witness.
    pub expected: Fingerprint,
    pub configured: Fingerprint,
}
