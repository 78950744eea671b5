//! TLS configuration: version 1.3 only, no session resumption, and certificates verified against the
//! cluster's CA and the wall clock. Host names are not verified: a certificate contains an identity, which the
//! caller checks.
//!
//! A peer sends its certificate followed by that of its CA. During a rotation of the cluster secret it sends a second such pair
//! for the same key and identity. Every pair must be valid, and one of the CAs must be trusted.

use crate::certificate_authority::{Fingerprint, TrustError, fingerprint_of, unusable};
use crate::credentials::{Chain, TlsKey, WallClock};
use crate::identity::{Expect, Identity, of_certificate};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, aws_lc_rs, ring, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{NoServerSessionStorage, ParsedCertificate};
use rustls::time_provider::TimeProvider;
use rustls::{
    CertificateError, CipherSuite, ClientConfig, DigitallySignedStruct, DistinguishedName, RootCertStore,
    ServerConfig, SignatureScheme,
};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};
use ullage_model::ids::VendorId;
use ullage_protocol::aes_gcm::{self, Library};
use ullage_protocol::cluster_ca::CAS_MAX;

/// The limit on encrypted bytes buffered per connection. It fits the largest HTTP/2 frame, so that the frame
/// is written with one system call. The rustls default is 64 KiB.
pub(crate) const ENCRYPTED_BUFFER_BYTES: usize = 272 * 1024;

/// The ALPN identifier of HTTP/2.
const H2: &[u8] = b"h2";
/// Follows a vendor's ID in a server name.
const VENDOR_DOMAIN: &str = ".vendor.ullage.internal";

pub(crate) fn provider() -> Arc<CryptoProvider> {
    provider_for(aes_gcm::is_accelerated())
}

/// AES-128 is preferred because it is the fastest, and chunks are already encrypted. Without instructions for it, ChaCha20 is faster.
fn provider_for(has_fast_aes: bool) -> Arc<CryptoProvider> {
    let mut provider = provider_with_ciphers_of(Library::fastest());
    let preferred = match has_fast_aes {
        true => CipherSuite::TLS13_AES_128_GCM_SHA256,
        false => CipherSuite::TLS13_CHACHA20_POLY1305_SHA256,
    };
    provider.cipher_suites.sort_by_key(|it| it.suite() != preferred);
    Arc::new(provider)
}

/// Whether a server insists on its own order of ciphers. Either side that is slow at AES thus gets ChaCha20.
pub(crate) fn prefers_chacha(provider: &CryptoProvider) -> bool {
    provider.cipher_suites.first().map(|it| it.suite()) == Some(CipherSuite::TLS13_CHACHA20_POLY1305_SHA256)
}

/// Key exchange, signatures and randomness always come from AWS-LC, because ring has no post-quantum key exchange.
fn provider_with_ciphers_of(library: Library) -> CryptoProvider {
    let mut provider = aws_lc_rs::default_provider();
    if library == Library::Ring {
        // A TLS 1.2 suite also limits the signature schemes, of which ring has fewer.
        for suite in provider
            .cipher_suites
            .iter_mut()
            .filter(|it| it.tls13().is_some())
        {
            let same = ring::ALL_CIPHER_SUITES
                .iter()
                .find(|it| it.suite() == suite.suite());
            *suite = same.copied().unwrap_or(*suite);
        }
    }
    provider
}

/// Must be called before a library builds a TLS configuration without naming a provider. rustls has two providers in this binary,
/// and panics instead of choosing one.
pub fn install_default_tls_provider() {
    // An error means that it is already installed.
    let _ = aws_lc_rs::default_provider().install_default();
}

/// Describes a failed handshake for operators.
pub(crate) fn handshake_failure(error: &std::io::Error) -> String {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
    match cause {
        Some(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
            "the server's certificate was not issued by this cluster's CA, so the address may belong to another cluster; check the address and that the cluster secrets are the same, or set `cluster_ca` (--cluster-ca) on a vendor that has missed a rotation of the secret".to_owned()
        }
        _ => format!("TLS handshake failed: {error}"),
    }
}

/// Builds a client configuration, with or without a certificate. Without `trusted`, any CA is accepted,
/// and the server must be authenticated in another way.
pub(crate) fn client(
    own: Option<(&TlsKey, &[Chain])>,
    trusted: Option<Vec<Fingerprint>>,
) -> Result<ClientConfig, TrustError> {
    let what = "cannot configure the TLS client";
    let provider = provider();
    let verifier = PeerVerifier {
        trusted,
        algorithms: provider.signature_verification_algorithms,
    };
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|error| unusable(what, error))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let mut config = match own {
        Some((key, chains)) => builder
            .with_client_auth_cert(certificates(chains), private(key))
            .map_err(|error| unusable(what, error))?,
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![H2.to_vec()];
    config.resumption = Resumption::disabled();
    Ok(config)
}

/// Builds a server configuration. The server also sends the CA certificate, for callers that know only its
/// fingerprint.
pub(crate) fn server(key: &TlsKey, chains: &[Chain]) -> Result<ServerConfig, TrustError> {
    let what = "cannot configure the TLS server";
    let provider = provider();
    let verifier = PeerVerifier {
        trusted: Some(chains.iter().map(Chain::fingerprint).collect()),
        algorithms: provider.signature_verification_algorithms,
    };
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|error| unusable(what, error))?
        .with_client_cert_verifier(Arc::new(verifier))
        .with_single_cert(certificates(chains), private(key))
        .map_err(|error| unusable(what, error))?;
    config.alpn_protocols = vec![H2.to_vec()];
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config.ignore_client_order = prefers_chacha(config.crypto_provider());
    Ok(config)
}

/// Adapts `wall` to rustls's `TimeProvider`.
pub(crate) fn time_provider(wall: &WallClock) -> Arc<dyn TimeProvider> {
    #[derive(derive_more::Debug)]
    #[debug("Wall")]
    struct Wall(WallClock);
    impl TimeProvider for Wall {
        fn current_time(&self) -> Option<UnixTime> {
            let since = (self.0)().duration_since(UNIX_EPOCH).ok()?;
            Some(UnixTime::since_unix_epoch(since))
        }
    }
    Arc::new(Wall(wall.clone()))
}

/// Verifies `chains` as a peer that trusts their CAs would at `now`.
pub(crate) fn verify_chains(chains: &[Chain], now: SystemTime) -> Result<(), TrustError> {
    let what = "invalid certificate";
    let since = now
        .duration_since(UNIX_EPOCH)
        .map_err(|error| unusable(what, error))?;
    let verifier = PeerVerifier {
        trusted: None,
        algorithms: provider().signature_verification_algorithms,
    };
    let certificates = certificates(chains);
    let (leaf, others) = certificates
        .split_first()
        .ok_or_else(|| unusable(what, "it is missing"))?;
    verifier
        .verify(leaf, others, UnixTime::since_unix_epoch(since))
        .map_err(|error| unusable(what, error))
}

/// Returns the CAs that have certified the peer of a completed handshake, including those that are not trusted.
pub(crate) fn peer_cas(certificates: Option<&[CertificateDer<'_>]>) -> Vec<Fingerprint> {
    let cas = certificates.unwrap_or_default().iter().skip(1).step_by(2);
    cas.map(|ca| fingerprint_of(ca)).collect()
}

/// Returns the identity in the peer's certificate, or `None` if it presented none.
pub(crate) fn peer_identity(
    certificates: Option<&[CertificateDer<'_>]>,
) -> Result<Option<Identity>, TrustError> {
    match certificates.and_then(<[_]>::first) {
        Some(leaf) => of_certificate(leaf).map(Some),
        None => Ok(None),
    }
}

/// Returns the server name (SNI) that selects a vendor among those that share a port. Other services get an IP address as a
/// placeholder, which rustls does not send.
pub(crate) fn server_name(expect: Expect) -> Result<ServerName<'static>, TrustError> {
    let Expect::Exactly(Identity::Vendor(vendor)) = expect else {
        return Ok(IpAddr::V4(Ipv4Addr::UNSPECIFIED).into());
    };
    ServerName::try_from(format!("{:016x}{VENDOR_DOMAIN}", vendor.0))
        .map_err(|error| unusable("cannot configure the TLS client", error))
}

/// The inverse of [`server_name`].
pub(crate) fn named_identity(server_name: &str) -> Option<Identity> {
    let id = u64::from_str_radix(server_name.strip_suffix(VENDOR_DOMAIN)?, 16).ok()?;
    Some(Identity::Vendor(VendorId(id)))
}

fn certificates(chains: &[Chain]) -> Vec<CertificateDer<'static>> {
    let pairs = chains
        .iter()
        .flat_map(|chain| [chain.leaf.clone(), chain.ca.clone()]);
    pairs.map(CertificateDer::from).collect()
}

fn private(key: &TlsKey) -> rustls::pki_types::PrivateKeyDer<'static> {
    PrivatePkcs8KeyDer::from(key.to_pkcs8().to_vec()).into()
}

/// Verifies servers and clients alike, because every certificate is issued for both roles.
#[derive(Debug)]
struct PeerVerifier {
    /// `None` accepts any CA.
    trusted: Option<Vec<Fingerprint>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl PeerVerifier {
    fn verify(
        &self,
        end_entity: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), rustls::Error> {
        let is_trusted = |ca: &CertificateDer<'_>| {
            self.trusted
                .as_ref()
                .is_none_or(|trusted| trusted.contains(&fingerprint_of(ca)))
        };
        let cas = others.iter().step_by(2);
        if others.len().is_multiple_of(2) || cas.len() > CAS_MAX || !cas.clone().any(is_trusted) {
            return Err(CertificateError::UnknownIssuer.into());
        }
        // The handshake proves only the key of the first certificate, so the second must name the same key and identity.
        let subject = subject_of(end_entity)?;
        let leaves = std::iter::once(end_entity).chain(others.iter().skip(1).step_by(2));
        for (leaf, ca) in leaves.zip(cas) {
            let mut roots = RootCertStore::empty();
            roots.add(ca.clone())?;
            let parsed = ParsedCertificate::try_from(leaf)?;
            verify_server_cert_signed_by_trust_anchor(&parsed, &roots, &[], now, self.algorithms.all)?;
            if leaf != end_entity && subject_of(leaf)? != subject {
                return Err(CertificateError::ApplicationVerificationFailure.into());
            }
        }
        Ok(())
    }
}

impl ServerCertVerifier for PeerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.verify(end_entity, intermediates, now)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(only_tls13())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, cert, dss, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for PeerVerifier {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        self.verify(end_entity, intermediates, now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(only_tls13())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, cert, dss, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

fn only_tls13() -> rustls::Error {
    rustls::PeerIncompatible::Tls12NotOffered.into()
}

/// Returns the identity and the public key that `leaf` certifies.
fn subject_of(leaf: &CertificateDer<'_>) -> Result<(Identity, Vec<u8>), rustls::Error> {
    let identity = of_certificate(leaf).map_err(|_| CertificateError::BadEncoding)?;
    Ok((
        identity,
        ParsedCertificate::try_from(leaf)?
            .subject_public_key_info()
            .to_vec(),
    ))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::{client, peer_identity, server, server_name};
    use crate::certificate_authority::{CertificateAuthority, ClusterSecret};
    use crate::credentials::{Chain, TlsKey};
    use crate::identity::{Expect, Identity};
    use std::slice::from_ref;
    use std::sync::Arc;
    use std::time::SystemTime;
    use tokio::io::AsyncReadExt;
    use tokio_rustls::{TlsAcceptor, TlsConnector};

    fn authority(secret: u8) -> CertificateAuthority {
        CertificateAuthority::derive(&ClusterSecret::new([secret; 32])).unwrap()
    }

    fn issued(authority: &CertificateAuthority, identity: Identity) -> (TlsKey, Chain) {
        let key = TlsKey::generate().unwrap();
        let chain = authority.issue(identity, &key.spki(), SystemTime::now()).unwrap();
        (key, chain)
    }

    /// Returns the identity that a server sees when a client presents `presented`. Both trust CA 1.
    async fn identity_seen_by_server(
        presented: Option<(&TlsKey, &[Chain])>,
    ) -> Result<Option<Identity>, String> {
        let ours = authority(1);
        let (key, chain) = issued(&ours, Identity::Metad(1));
        let acceptor = TlsAcceptor::from(Arc::new(server(&key, &[chain]).unwrap()));
        let connector = TlsConnector::from(Arc::new(
            client(presented, Some(vec![ours.fingerprint()])).unwrap(),
        ));
        let (near, far) = tokio::io::duplex(64 * 1024);
        let connecting = async {
            let mut stream = connector
                .connect(server_name(Expect::AnyMetad).unwrap(), near)
                .await
                .unwrap();
            // The server's rejection arrives after the client's own handshake has finished.
            let _ = stream.read(&mut [0]).await;
        };
        let accepting = async {
            let stream = acceptor.accept(far).await.map_err(|error| error.to_string())?;
            peer_identity(stream.get_ref().1.peer_certificates()).map_err(|error| error.to_string())
        };
        tokio::join!(connecting, accepting).1
    }

    #[test]
    fn processor_without_aes_instructions_insists_on_chacha() {
        let [slow, fast] = [false, true].map(super::provider_for);
        assert!(super::prefers_chacha(&slow) && !super::prefers_chacha(&fast));
        assert_eq!(slow.cipher_suites.len(), fast.cipher_suites.len());
    }

    #[test]
    fn both_libraries_offer_the_same_suites_and_key_exchanges() {
        let [aws_lc, ring] = [super::Library::AwsLc, super::Library::Ring].map(|library| {
            let provider = super::provider_with_ciphers_of(library);
            let suites: Vec<_> = provider.cipher_suites.iter().map(|it| it.suite()).collect();
            let groups: Vec<_> = provider.kx_groups.iter().map(|it| it.name()).collect();
            (suites, groups)
        });
        assert_eq!(aws_lc, ring);
        assert!(ring.1.contains(&rustls::NamedGroup::X25519MLKEM768));
    }

    #[tokio::test]
    async fn second_certificate_counts_only_for_the_same_key_and_identity() {
        let gateway = Identity::Gateway(5);
        let (key, untrusted) = issued(&authority(2), gateway);
        let trusted = |identity| {
            authority(1)
                .issue(identity, &key.spki(), SystemTime::now())
                .unwrap()
        };
        let wrong_signer = Chain {
            leaf: untrusted.leaf.clone(),
            ca: trusted(gateway).ca,
        };
        for (second, expected) in [
            (trusted(gateway), Some(gateway)),
            (trusted(Identity::Gateway(6)), None),
            (issued(&authority(1), gateway).1, None),
            (wrong_signer, None),
        ] {
            let seen = identity_seen_by_server(Some((&key, &[untrusted.clone(), second]))).await;
            assert_eq!(seen.ok(), expected.map(Some));
        }
    }

    #[tokio::test]
    async fn server_accepts_own_ca_and_rejects_foreign_certificates() {
        let own = issued(&authority(1), Identity::Gateway(5));
        assert_eq!(
            identity_seen_by_server(Some((&own.0, from_ref(&own.1)))).await,
            Ok(Some(Identity::Gateway(5)))
        );
        assert_eq!(identity_seen_by_server(None).await, Ok(None));
        let (key, mut chain) = issued(&authority(2), Identity::Gateway(5));
        assert!(
            identity_seen_by_server(Some((&key, from_ref(&chain))))
                .await
                .is_err()
        );
        // Sending the right CA certificate with a foreign leaf does not help, nor does a valid leaf without
        // its key.
        chain.ca.clone_from(&own.1.ca);
        assert!(
            identity_seen_by_server(Some((&key, from_ref(&chain))))
                .await
                .is_err()
        );
        chain.leaf.clone_from(&own.1.leaf);
        assert!(
            client(Some((&key, &[chain])), None).is_err(),
            "a certificate for a different key must be rejected"
        );
    }
}
