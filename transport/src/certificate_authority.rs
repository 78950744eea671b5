//! The cluster's certificate authority (CA). It is derived from the cluster secret, so every holder of the
//! secret (metadata nodes and gateways) has the same CA and issues its own certificates.

use crate::credentials::{CERTIFICATE_LIFETIME, Chain, Ed25519PublicKey};
use crate::identity::Identity;
use crate::secret_file;
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use aws_lc_rs::{digest, hkdf};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyUsagePurpose,
    PKCS_ED25519, SanType, SerialNumber, SignatureAlgorithm,
};
use std::fmt;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use ullage_model::text;
use zeroize::Zeroizing;

pub use ullage_model::fat::cluster_ca::Fingerprint;

/// The HKDF info string for deriving the CA key.
const KEY_INFO: &[u8] = b"ullage cluster authority v1";
/// The HKDF info string for deriving the key that signs positions in the metadata's history.
const HISTORY_KEY_INFO: &[u8] = b"ullage history key v1";
/// The CA's common name. It is the same in every cluster; only the key distinguishes clusters.
const NAME: &str = "Ullage cluster authority";
/// How far certificates are backdated, to tolerate clocks that are behind.
const BACKDATED: Duration = Duration::from_secs(24 * 3600);

/// An error in loading or creating a key or certificate.
#[derive(Debug, thiserror::Error)]
pub enum TrustError {
    /// A secret, key or certificate is invalid.
    #[error("{what}: {reason}")]
    Unusable { what: &'static str, reason: String },
}

pub(crate) fn unusable(what: &'static str, reason: impl fmt::Display) -> TrustError {
    TrustError::Unusable {
        what,
        reason: reason.to_string(),
    }
}

/// The secret that the metadata nodes and gateways of a cluster share: 32 random bytes.
#[derive(Clone, derive_more::Debug)]
#[debug("ClusterSecret {{ .. }}")] // Keeps the secret out of logs.
pub struct ClusterSecret(Zeroizing<[u8; 32]>);

impl ClusterSecret {
    #[must_use]
    pub fn new(bytes: [u8; 32]) -> Self {
        Self(Zeroizing::new(bytes))
    }

    /// Reads the first secret in a file created by `ullage keygen`.
    ///
    /// # Errors
    /// If the file cannot be read, is readable by other users, or has the wrong format.
    pub fn read(path: &Path) -> Result<Self, TrustError> {
        Self::read_all(path).map(|(first, _)| first)
    }

    fn derive_seed(&self, info: &[u8]) -> Result<Zeroizing<[u8; 32]>, TrustError> {
        let mut seed = Zeroizing::new([0; 32]);
        hkdf::Salt::new(hkdf::HKDF_SHA256, &[])
            .extract(self.0.as_slice())
            .expand(&[info], hkdf::HKDF_SHA256)
            .and_then(|output| output.fill(seed.as_mut_slice()))
            .map_err(|error| unusable("the cluster secret", error))?;
        Ok(seed)
    }

    /// Like [`ClusterSecret::read`], but also returns the second secret that the file has during a rotation.
    pub(crate) fn read_all(path: &Path) -> Result<(Self, Option<Self>), TrustError> {
        const EXPECTED: &str = "expected 64 hexadecimal digits";
        let what = "the cluster secret";
        let invalid = |reason: &str| unusable(what, format!("{}: {reason}", path.display()));
        let malformed = |place: &str| invalid(&format!("{EXPECTED}{place}. {}", secret_file::REPAIR_ADVICE));
        let content =
            secret_file::read_named(path, "cluster_secret").map_err(|reason| unusable(what, reason))?;
        let mut secrets: Vec<Self> = Vec::new();
        for (number, line) in (1_u64..).zip(content.lines().map(text::trimmed)) {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let mut secret = Self::new([0; 32]);
            hex::decode_to_slice(line, secret.0.as_mut_slice())
                .map_err(|_| malformed(&format!(", in line {number}")))?;
            if secrets.iter().all(|other| other.0 != secret.0) {
                secrets.push(secret);
            }
        }
        match secrets.as_slice() {
            [] => Err(malformed("")),
            [only] => Ok((only.clone(), None)),
            [first, second] => Ok((first.clone(), Some(second.clone()))),
            _ => Err(invalid(
                "it has more than two secrets; keep only the current one and the new one",
            )),
        }
    }
}

/// Computes the fingerprint of a DER-encoded CA certificate.
pub(crate) fn fingerprint_of(der: &[u8]) -> Fingerprint {
    let mut bytes = [0; 32];
    bytes.copy_from_slice(digest::digest(&digest::SHA256, der).as_ref());
    Fingerprint(bytes)
}

/// The cluster's CA.
#[derive(derive_more::Debug)]
// Keeps the key out of logs.
#[debug("CertificateAuthority {{ fingerprint: {:?}, .. }}", hex::encode(self.fingerprint().0))]
pub struct CertificateAuthority {
    issuer: Issuer<'static, CaKey>,
    certificate: Vec<u8>,
    history_key: Zeroizing<[u8; 32]>,
}

/// Adapts the CA key to rcgen's traits.
struct CaKey(Ed25519KeyPair);

impl rcgen::PublicKeyData for CaKey {
    fn der_bytes(&self) -> &[u8] {
        self.0.public_key().as_ref()
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ED25519
    }
}

impl rcgen::SigningKey for CaKey {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        Ok(self.0.sign(message).as_ref().to_vec())
    }
}

impl rcgen::PublicKeyData for Ed25519PublicKey {
    fn der_bytes(&self) -> &[u8] {
        &self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ED25519
    }
}

impl CertificateAuthority {
    /// Derives the CA from the cluster secret. The same secret always yields the same key and certificate (an
    /// Ed25519 key derived with HKDF-SHA256).
    pub fn derive(secret: &ClusterSecret) -> Result<Self, TrustError> {
        let what = "the cluster CA";
        let seed = secret.derive_seed(KEY_INFO)?;
        let pair =
            Ed25519KeyPair::from_seed_unchecked(seed.as_slice()).map_err(|error| unusable(what, error))?;
        let key = CaKey(pair);
        // These parameters must never vary: join tokens pin the certificate, so every holder of the secret
        // must derive exactly the same bytes.
        let mut params = CertificateParams::default();
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, NAME);
        params.serial_number = Some(SerialNumber::from(1));
        params.not_before = rcgen::date_time_ymd(2020, 1, 1);
        params.not_after = rcgen::date_time_ymd(2120, 1, 1);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let certificate = params
            .self_signed(&key)
            .map_err(|error| unusable(what, error))?
            .der()
            .to_vec();
        Ok(Self {
            issuer: Issuer::new(params, key),
            certificate,
            history_key: secret.derive_seed(HISTORY_KEY_INFO)?,
        })
    }

    /// Returns the Ed25519 secret key that signs positions in the metadata's history.
    #[must_use]
    pub fn history_key(&self) -> &[u8; 32] {
        &self.history_key
    }

    /// Returns the fingerprint that join tokens pin.
    #[must_use]
    pub fn fingerprint(&self) -> Fingerprint {
        fingerprint_of(&self.certificate)
    }

    /// Issues a certificate for `identity` and the public key `spki` (a DER `SubjectPublicKeyInfo`, as in an
    /// enrolment request). It is valid for [`CERTIFICATE_LIFETIME`], starting one day before `now`.
    ///
    /// # Errors
    /// If `spki` is not an Ed25519 key.
    pub fn issue(&self, identity: Identity, spki: &[u8], now: SystemTime) -> Result<Chain, TrustError> {
        let what = "cannot issue a certificate";
        let key = Ed25519PublicKey::from_spki(spki)?;
        let mut params = CertificateParams::default();
        params.distinguished_name = rcgen::DistinguishedName::new();
        params
            .distinguished_name
            .push(DnType::CommonName, identity.to_string());
        let uri = identity
            .to_string()
            .try_into()
            .map_err(|error| unusable(what, error))?;
        params.subject_alt_names = vec![SanType::URI(uri)];
        params.serial_number = Some(random_serial()?);
        // A machine without a clock battery starts in 1970.
        let from = whole_seconds(now)?.max(UNIX_EPOCH + BACKDATED) - BACKDATED;
        params.not_before = from.into();
        params.not_after = (from + CERTIFICATE_LIFETIME).into();
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        params.use_authority_key_identifier_extension = true;
        let leaf = params
            .signed_by(&key, &self.issuer)
            .map_err(|error| unusable(what, error))?;
        Ok(Chain {
            leaf: leaf.der().to_vec(),
            ca: self.certificate.clone(),
        })
    }

    /// Reissues a vendor's certificate, which may have expired, for the same key and identity. The new one expires at `until`.
    ///
    /// # Errors
    /// If this CA did not issue `leaf` to a vendor.
    pub fn extend(&self, leaf: &[u8], until: SystemTime) -> Result<Chain, TrustError> {
        let what = "cannot extend the certificate";
        let identity @ Identity::Vendor(_) = crate::identity::of_certificate(leaf)? else {
            return Err(unusable(what, "it is not a vendor's"));
        };
        let (_, parsed) = x509_parser::parse_x509_certificate(leaf).map_err(|error| unusable(what, error))?;
        let issued = SystemTime::from(parsed.validity().not_before.to_datetime());
        let ca = self.certificate.clone();
        crate::tls::verify_chains(
            &[Chain {
                leaf: leaf.to_vec(),
                ca,
            }],
            issued,
        )?;
        self.issue(
            identity,
            parsed.public_key().raw,
            until + BACKDATED - CERTIFICATE_LIFETIME,
        )
    }
}

/// Returns a 16-byte serial number that is positive and always encodes to the same length (RFC 5280,
/// 4.1.2.2).
fn random_serial() -> Result<SerialNumber, TrustError> {
    let mut bytes = [0; 16];
    aws_lc_rs::rand::fill(&mut bytes)
        .map_err(|error| unusable("cannot generate a certificate serial number", error))?;
    bytes[0] = bytes[0] & 0x3f | 0x40;
    Ok(SerialNumber::from_slice(&bytes))
}

/// Truncates `now` to whole seconds, the resolution of certificate times.
fn whole_seconds(now: SystemTime) -> Result<SystemTime, TrustError> {
    let since = now
        .duration_since(UNIX_EPOCH)
        .map_err(|error| unusable("invalid system clock", error))?;
    // The CA certificate itself expires at the end of 2119.
    if since > Duration::from_secs(150 * 365 * 24 * 3600) {
        return Err(unusable(
            "invalid system clock",
            "the date is after the year 2119",
        ));
    }
    Ok(UNIX_EPOCH + Duration::from_secs(since.as_secs()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::{CertificateAuthority, ClusterSecret};
    use crate::credentials::{CERTIFICATE_LIFETIME, TlsKey};
    use crate::identity::{Identity, of_certificate};
    use std::os::unix::fs::PermissionsExt;
    use std::path::PathBuf;
    use std::time::{Duration, UNIX_EPOCH};

    /// Join tokens that operators already hold pin the fingerprint, so any change to it invalidates them.
    #[test]
    fn ca_derived_from_secret_is_stable() {
        let authority = CertificateAuthority::derive(&ClusterSecret::new([7; 32])).unwrap();
        let again = CertificateAuthority::derive(&ClusterSecret::new([7; 32])).unwrap();
        assert_eq!(authority.fingerprint(), again.fingerprint());
        assert_eq!(
            hex::encode(authority.fingerprint().0),
            "4538cebb3dcf9fb47694c183fcc00718887feb98d035f748272b222769d9802b"
        );
        let other = CertificateAuthority::derive(&ClusterSecret::new([8; 32])).unwrap();
        assert_ne!(authority.fingerprint(), other.fingerprint());
    }

    #[test]
    fn certificate_contains_identity_and_is_backdated_one_day() {
        let authority = CertificateAuthority::derive(&ClusterSecret::new([7; 32])).unwrap();
        let key = TlsKey::generate().unwrap();
        let now = UNIX_EPOCH + Duration::from_millis(1_800_000_000_999);
        let one = authority.issue(Identity::Gateway(5), &key.spki(), now).unwrap();
        let two = authority.issue(Identity::Gateway(5), &key.spki(), now).unwrap();
        assert_ne!(one.leaf, two.leaf, "serial numbers must differ");
        assert_eq!(of_certificate(&one.leaf).unwrap(), Identity::Gateway(5));
        assert!(
            of_certificate(&one.ca).is_err(),
            "the CA certificate must not have an identity"
        );
        let (_, leaf) = x509_parser::parse_x509_certificate(&one.leaf).unwrap();
        let from = leaf.validity().not_before.timestamp();
        let until = leaf.validity().not_after.timestamp();
        assert_eq!(from, 1_800_000_000 - 24 * 3600);
        assert_eq!(
            u64::try_from(until - from).unwrap(),
            CERTIFICATE_LIFETIME.as_secs()
        );
    }

    #[test]
    fn issues_certificates_only_for_ed25519_keys() {
        let authority = CertificateAuthority::derive(&ClusterSecret::new([7; 32])).unwrap();
        let spki = TlsKey::generate().unwrap().spki();
        let now = UNIX_EPOCH + Duration::from_secs(1_800_000_000);
        let mut other_kind = spki.clone();
        other_kind[8] ^= 1;
        let longer = [spki.as_slice(), &[0]].concat();
        for bad in [&spki[..spki.len() - 1], &longer, &other_kind, &[]] {
            assert!(authority.issue(Identity::Metad(1), bad, now).is_err());
        }
        let before_1970 = UNIX_EPOCH - Duration::from_secs(1);
        assert!(authority.issue(Identity::Metad(1), &spki, before_1970).is_err());
    }

    #[test]
    fn reads_secret_only_from_valid_owner_only_file() {
        let directory = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str, mode: u32| -> PathBuf {
            let path = directory.path().join(name);
            std::fs::write(&path, text).unwrap();
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
            path
        };
        let text = format!("{}\n", "07".repeat(32));
        let read = ClusterSecret::read(&write("good", &text, 0o600)).unwrap();
        assert_eq!(*read.0, [7; 32]);
        ClusterSecret::read(&write("read-only", &text, 0o400)).unwrap();
        for (name, text, mode) in [
            ("group", text.as_str(), 0o660),
            ("world", &text, 0o604),
            ("short", &text[2..], 0o600),
            ("long", &format!("00{text}"), 0o600),
            ("none", "", 0o600),
            ("huge", &" ".repeat(10_000), 0o600),
        ] {
            let error = ClusterSecret::read(&write(name, text, mode))
                .unwrap_err()
                .to_string();
            assert!(error.contains(name) && !error.contains("0707"), "{error}");
        }
        assert!(ClusterSecret::read(&directory.path().join("absent")).is_err());
        assert!(!format!("{read:?}").contains('7'));
    }
}
