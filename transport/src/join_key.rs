//! The join key, with which a metadata node and a vendor that knows nothing about the cluster authenticate
//! each other. Each sends an HMAC over keying material that only the two ends of their TLS connection know. A
//! proof is therefore valid only on that connection: a man in the middle who relays between two connections
//! has no valid proof for either, and an intercepted proof is useless.

use crate::certificate_authority::{CertificateAuthority, ClusterSecret, TrustError, unusable};
use crate::cluster_cas::ClusterCas;
use crate::secret_file;
use aws_lc_rs::hmac::{self, HMAC_SHA256};
use rustls::ConnectionCommon;
use std::path::Path;
use zeroize::Zeroizing;

/// The exporter label for the keying material (RFC 9266, 4.1).
const EXPORTER: &[u8] = b"EXPORTER-Channel-Binding";
/// The domain separation prefix of a vendor's proof.
const VENDOR: &[u8] = b"ullage join vendor v1\0";
/// The domain separation prefix of a metadata node's proof.
const METAD: &[u8] = b"ullage join metad v1\0";

/// An HMAC-SHA256.
pub type Proof = [u8; 32];

/// A TLS channel binding: keying material that only the two ends of one connection know. It depends on the
/// whole handshake, including the random values of both ends (RFC 8446, 7.5).
#[derive(Clone, Copy, PartialEq, Eq, derive_more::Debug)]
#[debug("Binding")] // The binding alone proves nothing, but it is of no use in logs.
pub struct Binding([u8; 32]);

impl Binding {
    /// Exports the binding of `connection`, whose handshake must be complete.
    pub(crate) fn of<Side>(connection: &ConnectionCommon<Side>) -> Result<Self, TrustError> {
        let material = connection.export_keying_material([0; 32], EXPORTER, None);
        material
            .map(Self)
            .map_err(|error| unusable("cannot export the TLS channel binding", error))
    }
}

/// A key that lets its holders become vendors of a cluster: 32 random bytes.
#[derive(derive_more::Debug)]
#[debug("JoinKey {{ .. }}")] // Keeps the key out of logs.
pub struct JoinKey(Zeroizing<[u8; 32]>);

impl JoinKey {
    /// Reads a file created by `ullage keygen`.
    ///
    /// # Errors
    /// If the file cannot be read, is readable by other users, or has the wrong format.
    pub fn read(path: &Path) -> Result<Self, TrustError> {
        let bytes =
            secret_file::read_key(path, "join_key").map_err(|reason| unusable("the join key", reason))?;
        Ok(Self(bytes))
    }

    /// Like [`JoinKey::read`], for a node that uses `cas`. Vendors must never have the cluster
    /// secret.
    ///
    /// # Errors
    /// As for [`JoinKey::read`], and if the file contains the cluster secret.
    pub fn read_for(path: &Path, cas: &ClusterCas) -> Result<Self, TrustError> {
        let key = Self::read(path)?;
        let derived = CertificateAuthority::derive(&ClusterSecret::new(*key.0))?;
        if cas.configured().contains(&derived.fingerprint()) {
            let reason = "this is the cluster secret, which vendors must not have; keep it, and create a separate join key in another file with `ullage keygen`";
            return Err(unusable("the join key", format!("{}: {reason}", path.display())));
        }
        Ok(key)
    }

    /// Returns the proof that a vendor sends on the connection with `binding`.
    #[must_use]
    pub fn vendor_proof(&self, binding: &Binding) -> Proof {
        self.proof(&[VENDOR, &binding.0])
    }

    /// Verifies, in constant time, that `proof` is [`JoinKey::vendor_proof`].
    #[must_use]
    pub fn verify_vendor_proof(&self, binding: &Binding, proof: &Proof) -> bool {
        self.verify_proof(&[VENDOR, &binding.0], proof)
    }

    /// Returns the proof that a metadata node sends on the connection with `binding`. It also authenticates
    /// `response`.
    #[must_use]
    pub fn metad_proof(&self, binding: &Binding, response: &[u8]) -> Proof {
        self.proof(&[METAD, &binding.0, response])
    }

    /// Verifies, in constant time, that `proof` is [`JoinKey::metad_proof`].
    #[must_use]
    pub fn verify_metad_proof(&self, binding: &Binding, response: &[u8], proof: &Proof) -> bool {
        self.verify_proof(&[METAD, &binding.0, response], proof)
    }

    fn proof(&self, parts: &[&[u8]]) -> Proof {
        let mut context = hmac::Context::with_key(&self.hmac());
        for part in parts {
            context.update(part);
        }
        let mut proof = Proof::default();
        proof.copy_from_slice(context.sign().as_ref());
        proof
    }

    fn verify_proof(&self, parts: &[&[u8]], proof: &Proof) -> bool {
        hmac::verify(&self.hmac(), &parts.concat(), proof).is_ok()
    }

    fn hmac(&self) -> hmac::Key {
        hmac::Key::new(HMAC_SHA256, self.0.as_slice())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::{Binding, JoinKey};
    use crate::certificate_authority::ClusterSecret;
    use crate::cluster_cas::ClusterCas;
    use std::os::unix::fs::PermissionsExt;
    use zeroize::Zeroizing;

    fn key(byte: u8) -> JoinKey {
        JoinKey(Zeroizing::new([byte; 32]))
    }

    #[test]
    fn proof_is_valid_only_for_its_side_connection_key_and_response() {
        let (here, there) = (Binding([1; 32]), Binding([2; 32]));
        let of_vendor = key(7).vendor_proof(&here);
        assert!(key(7).verify_vendor_proof(&here, &of_vendor));
        assert!(!key(7).verify_vendor_proof(&there, &of_vendor));
        assert!(!key(8).verify_vendor_proof(&here, &of_vendor));
        assert!(
            !key(7).verify_metad_proof(&here, b"", &of_vendor),
            "a reflected proof must be rejected"
        );
        let of_metad = key(7).metad_proof(&here, b"answer");
        assert!(key(7).verify_metad_proof(&here, b"answer", &of_metad));
        assert!(!key(7).verify_metad_proof(&there, b"answer", &of_metad));
        assert!(!key(8).verify_metad_proof(&here, b"answer", &of_metad));
        assert!(!key(7).verify_metad_proof(&here, b"another", &of_metad));
    }

    #[test]
    fn rejects_cluster_secret_and_short_keys_as_join_key() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("join-key");
        let cas = ClusterCas::derive(&ClusterSecret::new([7; 32]), None).unwrap();
        let read = |text: String| {
            std::fs::write(&path, text).unwrap();
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
            JoinKey::read_for(&path, &cas).map_err(|error| error.to_string())
        };
        let key = read(format!("{}\n", "08".repeat(32))).unwrap();
        assert_eq!(*key.0, [8; 32]);
        let message = read("07".repeat(32)).unwrap_err();
        assert!(message.contains("cluster secret"), "{message}");
        for wrong in [
            "08".repeat(31),
            "08".repeat(16),
            "secret".to_owned(),
            String::new(),
        ] {
            let message = read(wrong).unwrap_err();
            assert!(message.contains("64 hexadecimal digits"), "{message}");
        }
    }
}
