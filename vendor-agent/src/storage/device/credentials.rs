//! The credentials with which a vendor authenticates to other services, and their file format.

use super::files::hex_of;
use serde::{Deserialize, Serialize};
use zeroize::{Zeroize as _, Zeroizing};

/// The credentials that a vendor received when it enrolled. They are stored in the file `credentials`, with
/// bytes encoded as hex.
#[derive(Clone)]
pub(crate) struct StoredCredentials {
    /// The SHA-256 of the CA certificate.
    pub(crate) ca_fingerprint: [u8; 32],
    /// DER-encoded.
    pub(crate) ca_certificate: Vec<u8>,
    /// The vendor's certificate, DER-encoded.
    pub(crate) certificate: Vec<u8>,
    /// The certificate's private key, DER-encoded (PKCS #8).
    pub(crate) tls_key: Zeroizing<Vec<u8>>,
    /// The last known addresses of the metadata nodes.
    pub(crate) metad: Vec<String>,
}

#[derive(PartialEq, Serialize, Deserialize)]
pub(super) struct CredentialsFile {
    authority: String,
    authority_certificate: String,
    certificate: String,
    tls_key: String,
    metad: Vec<String>,
}

impl Drop for CredentialsFile {
    fn drop(&mut self) {
        self.tls_key.zeroize();
    }
}

impl From<&StoredCredentials> for CredentialsFile {
    fn from(stored: &StoredCredentials) -> Self {
        Self {
            authority: hex_of(&stored.ca_fingerprint),
            authority_certificate: hex_of(&stored.ca_certificate),
            certificate: hex_of(&stored.certificate),
            tls_key: hex_of(&stored.tls_key),
            metad: stored.metad.clone(),
        }
    }
}

impl TryFrom<&CredentialsFile> for StoredCredentials {
    type Error = hex::FromHexError;

    fn try_from(file: &CredentialsFile) -> Result<Self, hex::FromHexError> {
        let mut authority = [0; 32];
        hex::decode_to_slice(&file.authority, &mut authority)?;
        Ok(Self {
            ca_fingerprint: authority,
            ca_certificate: hex::decode(&file.authority_certificate)?,
            certificate: hex::decode(&file.certificate)?,
            tls_key: Zeroizing::new(hex::decode(&file.tls_key)?),
            metad: file.metad.clone(),
        })
    }
}
