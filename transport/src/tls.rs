//! TLS configuration: version 1.3 only, no session resumption, and certificates verified against the
//! cluster's CA and the wall clock. Host names are ignored: a certificate contains an identity, which the
//! caller checks.

use crate::certificate_authority::{Fingerprint, TrustError, unusable};
use crate::credentials::{Chain, TlsKey, WallClock};
use crate::identity::{Identity, of_certificate};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, aws_lc_rs, ring, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::time_provider::TimeProvider;
use rustls::{
    CertificateError, CipherSuite, ClientConfig, DigitallySignedStruct, DistinguishedName, RootCertStore,
    ServerConfig, SignatureScheme,
};
use std::fmt;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};
use ullage_protocol::aes_gcm::Library;

/// The limit on encrypted bytes buffered per connection. It fits the largest HTTP/2 frame, so that the frame
/// is written with one system call. The rustls default is 64 KiB.
pub(crate) const ENCRYPTED_BUFFER_BYTES: usize = 272 * 1024;

/// The ALPN identifier of HTTP/2.
const H2: &[u8] = b"h2";

/// Returns the provider for connections between services. AES-128 is preferred because it is the fastest, and chunks are already
/// encrypted.
fn provider() -> Arc<CryptoProvider> {
    let mut provider = provider_with_ciphers_of(Library::fastest());
    provider
        .cipher_suites
        .sort_by_key(|it| it.suite() != CipherSuite::TLS13_AES_128_GCM_SHA256);
    Arc::new(provider)
}

/// Key exchange, signatures and randomness always come from AWS-LC, because ring has no post-quantum key exchange.
pub(crate) fn provider_with_ciphers_of(library: Library) -> CryptoProvider {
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
            "the server's certificate was not issued by this cluster's CA; check that the cluster secrets are the same".to_owned()
        }
        _ => format!("TLS handshake failed: {error}"),
    }
}

/// Builds a client configuration, with or without a certificate. Without an `authority`, any CA is accepted,
/// and the server must be authenticated in another way.
pub(crate) fn client(
    own: Option<(&TlsKey, &Chain)>,
    authority: Option<Fingerprint>,
) -> Result<ClientConfig, TrustError> {
    let what = "cannot configure the TLS client";
    let provider = provider();
    let verifier = ServerVerifier {
        authority,
        algorithms: provider.signature_verification_algorithms,
    };
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|error| unusable(what, error))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let mut config = match own {
        Some((key, chain)) => builder
            .with_client_auth_cert(certificates(chain), private(key))
            .map_err(|error| unusable(what, error))?,
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![H2.to_vec()];
    config.resumption = Resumption::disabled();
    config.enable_sni = false;
    Ok(config)
}

/// Builds a server configuration. The server also sends the CA certificate, for callers that know only its
/// fingerprint.
pub(crate) fn server(key: &TlsKey, chain: &Chain) -> Result<ServerConfig, TrustError> {
    let what = "cannot configure the TLS server";
    let provider = provider();
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots(chain)?), provider.clone())
        .allow_unauthenticated()
        .build()
        .map_err(|error| unusable(what, error))?;
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|error| unusable(what, error))?
        .with_client_cert_verifier(Arc::new(ClientVerifier(verifier)))
        .with_single_cert(certificates(chain), private(key))
        .map_err(|error| unusable(what, error))?;
    config.alpn_protocols = vec![H2.to_vec()];
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

/// Adapts `wall` to rustls's `TimeProvider`.
pub(crate) fn time_provider(wall: &WallClock) -> Arc<dyn TimeProvider> {
    struct Wall(WallClock);
    impl fmt::Debug for Wall {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("Wall")
        }
    }
    impl TimeProvider for Wall {
        fn current_time(&self) -> Option<UnixTime> {
            let since = (self.0)().duration_since(UNIX_EPOCH).ok()?;
            Some(UnixTime::since_unix_epoch(since))
        }
    }
    Arc::new(Wall(wall.clone()))
}

/// Verifies that the leaf of `chain` is signed by its CA and is valid at `now`.
pub(crate) fn verify_chain(chain: &Chain, now: SystemTime) -> Result<(), TrustError> {
    let what = "invalid certificate";
    let since = now
        .duration_since(UNIX_EPOCH)
        .map_err(|error| unusable(what, error))?;
    let leaf = CertificateDer::from(chain.leaf.as_slice());
    let parsed = ParsedCertificate::try_from(&leaf).map_err(|error| unusable(what, error))?;
    let algorithms = provider().signature_verification_algorithms;
    let now = UnixTime::since_unix_epoch(since);
    verify_server_cert_signed_by_trust_anchor(&parsed, &roots(chain)?, &[], now, algorithms.all)
        .map_err(|error| unusable(what, error))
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

/// Returns a placeholder server name. rustls requires one, but it is never checked.
pub(crate) fn placeholder_server_name() -> Result<ServerName<'static>, TrustError> {
    ServerName::try_from("ullage.internal")
        .map_err(|error| unusable("cannot configure the TLS client", error))
}

fn certificates(chain: &Chain) -> Vec<CertificateDer<'static>> {
    vec![
        CertificateDer::from(chain.leaf.clone()),
        CertificateDer::from(chain.ca.clone()),
    ]
}

fn private(key: &TlsKey) -> rustls::pki_types::PrivateKeyDer<'static> {
    PrivatePkcs8KeyDer::from(key.to_pkcs8().to_vec()).into()
}

fn roots(chain: &Chain) -> Result<RootCertStore, TrustError> {
    let mut roots = RootCertStore::empty();
    roots
        .add(CertificateDer::from(chain.ca.clone()))
        .map_err(|error| unusable("invalid CA certificate", error))?;
    Ok(roots)
}

/// Verifies a server. Its certificate must be issued by a CA whose certificate it also sends, and that CA
/// must have the pinned fingerprint, if there is one.
#[derive(Debug)]
struct ServerVerifier {
    authority: Option<Fingerprint>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let authority = intermediates
            .iter()
            .find(|certificate| {
                self.authority
                    .is_none_or(|known| Fingerprint::of(certificate) == known)
            })
            .ok_or(CertificateError::UnknownIssuer)?;
        let mut roots = RootCertStore::empty();
        roots.add(authority.clone().into_owned())?;
        let parsed = ParsedCertificate::try_from(end_entity)?;
        verify_server_cert_signed_by_trust_anchor(&parsed, &roots, &[], now, self.algorithms.all)?;
        require_identity(end_entity)?;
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

/// Verifies a client certificate as rustls does, and also requires it to contain an identity.
#[derive(Debug)]
struct ClientVerifier(Arc<dyn ClientCertVerifier>);

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        let verified = self.0.verify_client_cert(end_entity, intermediates, now)?;
        require_identity(end_entity)?;
        Ok(verified)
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
        self.0.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}

fn only_tls13() -> rustls::Error {
    rustls::PeerIncompatible::Tls12NotOffered.into()
}

fn require_identity(certificate: &CertificateDer<'_>) -> Result<(), rustls::Error> {
    match of_certificate(certificate) {
        Ok(_) => Ok(()),
        Err(_) => Err(CertificateError::BadEncoding.into()),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::{client, peer_identity, placeholder_server_name, server};
    use crate::certificate_authority::{CertificateAuthority, ClusterSecret};
    use crate::credentials::{Chain, TlsKey};
    use crate::identity::Identity;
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
        presented: Option<&(TlsKey, Chain)>,
    ) -> Result<Option<Identity>, String> {
        let ours = authority(1);
        let (key, chain) = issued(&ours, Identity::Metad(1));
        let acceptor = TlsAcceptor::from(Arc::new(server(&key, &chain).unwrap()));
        let presented = presented.map(|(key, chain)| (key, chain));
        let connector = TlsConnector::from(Arc::new(client(presented, Some(ours.fingerprint())).unwrap()));
        let (near, far) = tokio::io::duplex(64 * 1024);
        let connecting = async {
            let mut stream = connector
                .connect(placeholder_server_name().unwrap(), near)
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
    async fn server_accepts_own_ca_and_rejects_foreign_certificates() {
        let own = issued(&authority(1), Identity::Gateway(5));
        assert_eq!(
            identity_seen_by_server(Some(&own)).await,
            Ok(Some(Identity::Gateway(5)))
        );
        assert_eq!(identity_seen_by_server(None).await, Ok(None));
        let (key, mut chain) = issued(&authority(2), Identity::Gateway(5));
        assert!(
            identity_seen_by_server(Some(&(key.clone(), chain.clone())))
                .await
                .is_err()
        );
        // Sending the right CA certificate with a foreign leaf does not help, nor does a valid leaf without
        // its key.
        chain.ca.clone_from(&own.1.ca);
        assert!(
            identity_seen_by_server(Some(&(key.clone(), chain.clone())))
                .await
                .is_err()
        );
        chain.leaf.clone_from(&own.1.leaf);
        assert!(
            client(Some((&key, &chain)), Some(authority(1).fingerprint())).is_err(),
            "a certificate for a different key must be rejected"
        );
    }
}
