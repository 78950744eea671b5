//! The S3 credentials that tests sign requests with.

use ullage_s3_client::signing::Signer;

/// The key pair of an S3 user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credentials {
    pub access_key: String,
    pub secret_key: String,
}

impl Credentials {
    /// Returns a signer that uses these keys.
    #[must_use]
    pub fn signer(&self, region: &str, service: &str) -> Signer {
        Signer::new(&self.access_key, &self.secret_key, region, service)
    }
}
