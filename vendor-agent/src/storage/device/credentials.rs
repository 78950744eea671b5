//! The credentials with which a vendor authenticates to other services, and their file format.

use super::data_dir::DataDir;
use crate::error::AgentError;
use hex::FromHex as _;
use serde::{Deserialize, Serialize};
use ullage_model::fat::cluster_ca::{Fingerprint, add_retired};
use ullage_transport::certificate_authority::TrustError;
use ullage_transport::credentials::{Chain, Credentials, TlsKey};
use zeroize::{Zeroize as _, Zeroizing};

/// The credentials that a vendor received when it enrolled. They are stored in the file `credentials`, with
/// bytes encoded as hex.
#[derive(Clone)]
pub(crate) struct StoredCredentials {
    /// The certificate from the current CA.
    pub(crate) chain: Chain,
    /// The certificate from the new CA, during a rotation of the cluster secret.
    pub(crate) next: Option<Chain>,
    /// The CAs that this vendor never trusts again, even if its settings or its join token name one.
    pub(crate) retired: Vec<Fingerprint>,
    /// The certificate's private key, DER-encoded (PKCS #8).
    pub(crate) tls_key: Zeroizing<Vec<u8>>,
    /// The last known addresses of the metadata nodes.
    pub(crate) metad: Vec<String>,
}

impl StoredCredentials {
    pub(crate) fn chains(&self) -> impl Iterator<Item = &Chain> {
        std::iter::once(&self.chain).chain(&self.next)
    }

    /// Returns the trusted CAs, oldest first.
    pub(crate) fn cas(&self) -> Vec<Fingerprint> {
        self.chains().map(Chain::fingerprint).collect()
    }

    pub(crate) fn decode(&self) -> Result<Credentials, TrustError> {
        let chains: Vec<Chain> = self.chains().cloned().collect();
        Credentials::from_chains(&TlsKey::from_pkcs8(&self.tls_key)?, &chains)
    }

    /// Records that `cas` are retired, and drops the certificate from such a CA unless it is the only one.
    pub(crate) fn retire(&mut self, cas: &[Fingerprint]) {
        for ca in cas {
            add_retired(&mut self.retired, *ca);
        }
        if let Some(next) = self
            .next
            .take_if(|_| self.retired.contains(&self.chain.fingerprint()))
        {
            self.chain = next;
        }
    }
}

impl DataDir {
    /// Saves newer credentials, and returns them as saved. A CA that this vendor has stopped using stays retired, although a
    /// restored cluster or a delayed response may not list it.
    pub(crate) fn update_credentials(
        &self,
        mut newer: StoredCredentials,
    ) -> Result<StoredCredentials, AgentError> {
        let mut is_only_renewed = false;
        if let Some(previous) = self.credentials()? {
            is_only_renewed =
                previous.cas() == newer.cas() && newer.retired.iter().all(|ca| previous.retired.contains(ca));
            let reported = std::mem::replace(&mut newer.retired, previous.retired);
            newer.retire(&reported);
            if !newer.cas().contains(&previous.chain.fingerprint()) {
                newer.retire(&[previous.chain.fingerprint()]);
            }
        }
        match self.save_credentials(&newer) {
            // The next start can renew the certificate again, but must not forget a change of the trusted CAs.
            Err(AgentError::File { source, path, .. })
                if is_only_renewed && ullage_files::file_system::is_out_of_space(&source) =>
            {
                tracing::warn!(error = %source, path = %path.display(), "cannot save the renewed certificate; keeping it in memory");
            }
            saved => saved?,
        }
        Ok(newer)
    }
}

#[derive(PartialEq, Serialize, Deserialize)]
pub(super) struct CredentialsFile {
    /// The fingerprint of `authority_certificate`, which earlier releases read.
    authority: String,
    authority_certificate: String,
    certificate: String,
    tls_key: String,
    metad: Vec<String>,
    /// The second certificate and that of its CA.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    next: Option<(String, String)>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    retired: Vec<String>,
}

impl Drop for CredentialsFile {
    fn drop(&mut self) {
        self.tls_key.zeroize();
    }
}

impl From<&StoredCredentials> for CredentialsFile {
    fn from(stored: &StoredCredentials) -> Self {
        Self {
            authority: stored.chain.fingerprint().to_string(),
            authority_certificate: hex::encode(&stored.chain.ca),
            certificate: hex::encode(&stored.chain.leaf),
            tls_key: hex::encode(&stored.tls_key),
            metad: stored.metad.clone(),
            next: stored
                .next
                .as_ref()
                .map(|next| (hex::encode(&next.leaf), hex::encode(&next.ca))),
            retired: stored.retired.iter().map(ToString::to_string).collect(),
        }
    }
}

impl TryFrom<&CredentialsFile> for StoredCredentials {
    type Error = Box<dyn std::error::Error>;

    fn try_from(file: &CredentialsFile) -> Result<Self, Self::Error> {
        let chain = |leaf: &str, ca: &str| {
            Ok::<_, hex::FromHexError>(Chain {
                leaf: hex::decode(leaf)?,
                ca: hex::decode(ca)?,
            })
        };
        let retired = file
            .retired
            .iter()
            .map(|ca| <[u8; 32]>::from_hex(ca).map(Fingerprint));
        let stored = Self {
            chain: chain(&file.certificate, &file.authority_certificate)?,
            next: file.next.as_ref().map(|(leaf, ca)| chain(leaf, ca)).transpose()?,
            retired: retired.collect::<Result<_, _>>()?,
            tls_key: Zeroizing::new(hex::decode(&file.tls_key)?),
            metad: file.metad.clone(),
        };
        // Damage must be found here, where the caller can name the file.
        stored.decode()?;
        if stored.chain.fingerprint().to_string() != file.authority {
            return Err("the CA certificate does not match its fingerprint".into());
        }
        Ok(stored)
    }
}
