//! A service's TLS credentials, which are renewed while it runs.

use crate::certificate_authority::{CertificateAuthority, Fingerprint, TrustError, fingerprint_of, unusable};
use crate::cluster_cas::ClusterCas;
use crate::identity::{Identity, of_certificate};
use crate::ticks::Ticks;
use crate::tls;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use futures::future::BoxFuture;
use std::error::Error;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use ullage_protocol::backoff::Backoff;
use zeroize::Zeroizing;

/// The validity period of a certificate. It is renewed halfway through, so clocks may differ by days.
pub const CERTIFICATE_LIFETIME: Duration = Duration::from_secs(14 * 24 * 3600);
/// How often the wall clock is checked for a due renewal, because a jump can invalidate the certificate.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The delay between renewals, if they fail or the issuer's clock differs.
const RETRY_BACKOFF: Backoff = Backoff {
    first: Duration::from_secs(2),
    max: Duration::from_secs(60),
};

/// The DER bytes that precede an Ed25519 key in its `SubjectPublicKeyInfo` (RFC 8410, section 4).
const SPKI_PREFIX: [u8; 12] = [
    0x30, 0x2a, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x03, 0x21, 0x00,
];

/// An Ed25519 public key for which a certificate is to be issued.
pub(crate) struct Ed25519PublicKey(pub(crate) [u8; 32]);

impl Ed25519PublicKey {
    pub(crate) fn from_spki(spki: &[u8]) -> Result<Self, TrustError> {
        let key = spki
            .strip_prefix(&SPKI_PREFIX)
            .and_then(|key| <[u8; 32]>::try_from(key).ok());
        key.map(Self)
            .ok_or_else(|| unusable("the public key", "not an Ed25519 SubjectPublicKeyInfo"))
    }
}

/// The source of wall-clock time. The simulator supplies its own.
pub type WallClock = Arc<dyn Fn() -> SystemTime + Send + Sync>;

/// A leaf certificate and the CA certificate, both DER-encoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chain {
    pub leaf: Vec<u8>,
    pub ca: Vec<u8>,
}

impl Chain {
    /// Returns the fingerprint of the CA.
    #[must_use]
    pub fn fingerprint(&self) -> Fingerprint {
        fingerprint_of(&self.ca)
    }
}

/// An Ed25519 key pair for TLS, for which a certificate can be requested.
#[derive(Clone, derive_more::Debug)]
#[debug("TlsKey {{ public: {:?}, .. }}", hex::encode(public))] // Keeps the private key out of logs.
pub struct TlsKey {
    pkcs8: Zeroizing<Vec<u8>>,
    public: [u8; 32],
}

impl TlsKey {
    /// Generates a random key.
    pub fn generate() -> Result<Self, TrustError> {
        let document = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new())
            .map_err(|error| unusable("cannot generate a TLS key", error))?;
        Self::from_pkcs8(document.as_ref())
    }

    /// Creates the key whose secret is `seed`, for callers that have their own source of randomness.
    pub fn from_seed(seed: &[u8; 32]) -> Result<Self, TrustError> {
        let what = "cannot generate a TLS key";
        let pair = Ed25519KeyPair::from_seed_unchecked(seed).map_err(|error| unusable(what, error))?;
        let document = pair.to_pkcs8().map_err(|error| unusable(what, error))?;
        Self::from_pkcs8(document.as_ref())
    }

    /// Parses the output of [`TlsKey::to_pkcs8`].
    pub fn from_pkcs8(bytes: &[u8]) -> Result<Self, TrustError> {
        let what = "invalid TLS key";
        let pair = Ed25519KeyPair::from_pkcs8(bytes).map_err(|error| unusable(what, error))?;
        let public =
            <[u8; 32]>::try_from(pair.public_key().as_ref()).map_err(|error| unusable(what, error))?;
        Ok(Self {
            pkcs8: Zeroizing::new(bytes.to_vec()),
            public,
        })
    }

    /// Returns the key pair as DER (PKCS #8, RFC 5958). It must be stored where only its owner can read it.
    #[must_use]
    pub fn to_pkcs8(&self) -> Zeroizing<Vec<u8>> {
        self.pkcs8.clone()
    }

    /// Returns the public key as a DER `SubjectPublicKeyInfo`, for an enrolment request.
    #[must_use]
    pub fn spki(&self) -> Vec<u8> {
        [SPKI_PREFIX.as_slice(), &self.public].concat()
    }
}

/// A service's certificate and key, and the CA that it trusts. Clones share state, so a renewal applies to
/// all connections opened afterwards. Open connections are closed when the peer's CA is no longer trusted, and are
/// replaced when this service gets a certificate from another CA.
#[derive(Clone, derive_more::Debug)]
// Keeps the keys out of logs.
#[debug("Credentials {{ identity: {:?}, renew_at: {:?}, .. }}", self.identity(), self.renew_at())]
pub struct Credentials {
    current: watch::Sender<Arc<CredentialsSnapshot>>,
    /// The clock against which certificate validity is checked. `None` means the system clock.
    wall: Option<WallClock>,
}

/// A snapshot of the credentials, replaced as a whole on renewal.
#[derive(Clone)]
pub(crate) struct CredentialsSnapshot {
    pub(crate) identity: Option<Identity>,
    /// The trusted CAs. A service with an identity has a certificate from each. Empty if servers are not verified.
    cas: Vec<Fingerprint>,
    renew_at: SystemTime,
    validity: Option<Range<SystemTime>>,
    pub(crate) client: Arc<rustls::ClientConfig>,
    /// `None` without a certificate.
    pub(crate) server: Option<Arc<rustls::ServerConfig>>,
}

impl Credentials {
    /// Issues credentials locally, for a holder of the cluster secret.
    pub fn issued_by(
        authority: &CertificateAuthority,
        identity: Identity,
        now: SystemTime,
    ) -> Result<Self, TrustError> {
        let key = TlsKey::generate()?;
        let chain = authority.issue(identity, &key.spki(), now)?;
        Self::enrolled(key, &chain, authority.fingerprint())
    }

    /// Builds a vendor's credentials from the chain in its enrolment response, which is verified against the
    /// pinned fingerprint. This does not check that the certificate is currently valid: see
    /// [`Credentials::is_valid_at`].
    ///
    /// # Errors
    /// If the chain, the key and the fingerprint do not match.
    pub fn enrolled(key: TlsKey, chain: &Chain, authority: Fingerprint) -> Result<Self, TrustError> {
        if chain.fingerprint() != authority {
            return Err(unusable(
                "the CA certificate",
                "it does not match the pinned fingerprint",
            ));
        }
        Self::from_chains(&key, std::slice::from_ref(chain))
    }

    /// Builds credentials that present all `chains` and trust their CAs, which the caller must have authenticated.
    ///
    /// # Errors
    /// If there is no chain, or the chains are not all for `key` and the same identity.
    pub fn from_chains(key: &TlsKey, chains: &[Chain]) -> Result<Self, TrustError> {
        let what = "invalid certificate";
        let chain = chains.first().ok_or_else(|| unusable(what, "it is missing"))?;
        let cas: Vec<_> = chains.iter().map(Chain::fingerprint).collect();
        let identity = of_certificate(&chain.leaf)?;
        let (from, until) = validity(&chain.leaf, key)?;
        let middle = from
            + until
                .duration_since(from)
                .map_err(|error| unusable(what, error))?
                / 2;
        tls::verify_chains(chains, middle)?;
        Ok(Self::from_snapshot(CredentialsSnapshot {
            identity: Some(identity),
            renew_at: middle,
            validity: Some(from..until),
            client: Arc::new(tls::client(Some((key, chains)), Some(cas.clone()))?),
            server: Some(Arc::new(tls::server(key, chains)?)),
            cas,
        }))
    }

    /// Creates credentials without an identity, for a vendor that is enrolling. The server's certificate must
    /// be issued by the pinned CA.
    pub fn anonymous(authority: Fingerprint) -> Result<Self, TrustError> {
        Self::anonymous_trusting(vec![authority])
    }

    /// Like [`Credentials::anonymous`], but the server's certificate may be issued by any of `cas`.
    pub fn anonymous_trusting(cas: Vec<Fingerprint>) -> Result<Self, TrustError> {
        Self::without_identity(Some(cas))
    }

    /// Creates credentials with neither an identity nor a pinned CA, so the server is not authenticated. Use
    /// them only for calls whose response is authenticated in another way, such as by the [join
    /// key](crate::join_key).
    pub fn without_server_verification() -> Result<Self, TrustError> {
        Self::without_identity(None)
    }

    fn without_identity(trusted: Option<Vec<Fingerprint>>) -> Result<Self, TrustError> {
        Ok(Self::from_snapshot(CredentialsSnapshot {
            identity: None,
            cas: trusted.clone().unwrap_or_default(),
            renew_at: UNIX_EPOCH,
            validity: None,
            client: Arc::new(tls::client(None, trusted)?),
            server: None,
        }))
    }

    /// Makes these credentials check certificate validity against `wall` instead of the system clock. Call
    /// this before cloning them.
    #[must_use]
    pub fn with_wall_clock(mut self, wall: WallClock) -> Self {
        self.wall = Some(wall);
        self.replace(&self);
        self
    }

    /// Replaces these credentials with `newer`, in all clones.
    pub fn replace(&self, newer: &Self) {
        let newer = match &self.wall {
            Some(wall) => Arc::new(newer.current().with_clock(wall)),
            None => newer.current(),
        };
        self.current.send_replace(newer);
    }

    /// Returns the trusted CAs.
    #[must_use]
    pub fn cas(&self) -> Vec<Fingerprint> {
        self.current().cas.clone()
    }

    /// Waits until none of the CAs that have certified a peer is trusted. Never returns for a peer without a certificate.
    pub(crate) async fn until_distrusted(&self, peer_cas: &[Fingerprint]) {
        self.until(|now| {
            !peer_cas.is_empty() && !now.cas.is_empty() && !peer_cas.iter().any(|ca| now.cas.contains(ca))
        })
        .await;
    }

    /// Waits until this service uses a CA that `earlier` lacks.
    pub(crate) async fn until_ca_added(&self, earlier: &CredentialsSnapshot) {
        self.until(|now| now.adds_ca_to(earlier)).await;
    }

    async fn until(&self, condition: impl Fn(&CredentialsSnapshot) -> bool) {
        // This cannot fail, because `self` keeps the channel open.
        drop(self.current.subscribe().wait_for(|now| condition(now)).await);
    }

    #[must_use]
    pub fn identity(&self) -> Option<Identity> {
        self.current().identity
    }

    /// Returns when renewal is due: halfway through the certificate's lifetime, or long ago if there is no
    /// certificate.
    #[must_use]
    pub fn renew_at(&self) -> SystemTime {
        self.current().renew_at
    }

    /// Returns when the certificate expires, or `None` if there is none.
    #[must_use]
    pub fn valid_until(&self) -> Option<SystemTime> {
        self.current().validity.as_ref().map(|validity| validity.end)
    }

    #[must_use]
    pub fn is_valid_at(&self, now: SystemTime) -> bool {
        self.current()
            .validity
            .as_ref()
            .is_some_and(|validity| validity.contains(&now))
    }

    /// Whether the certificate is past half of its lifetime, or not valid yet because a clock was ahead when it was issued.
    #[must_use]
    pub fn needs_renewal(&self, now: SystemTime) -> bool {
        now >= self.renew_at() || !self.is_valid_at(now)
    }

    /// Returns the identity of `peer` if a TLS handshake with it would succeed at `now`: its certificate is valid, and both sides
    /// trust the same CA. The certificate's signature was verified when `peer` was created.
    #[must_use]
    pub fn authenticate(&self, peer: &Self, now: SystemTime) -> Option<Identity> {
        let trusted = &self.current().cas;
        let theirs = peer.current();
        let is_trusted = theirs.cas.iter().any(|ca| trusted.contains(ca));
        theirs.identity.filter(|_| is_trusted && peer.is_valid_at(now))
    }

    pub(crate) fn current(&self) -> Arc<CredentialsSnapshot> {
        self.current.borrow().clone()
    }

    fn from_snapshot(current: CredentialsSnapshot) -> Self {
        Self {
            current: watch::Sender::new(Arc::new(current)),
            wall: None,
        }
    }
}

impl CredentialsSnapshot {
    /// Whether a connection that was opened with `earlier` lacks one of these certificates, and so would not survive the
    /// retirement of the old CA.
    pub(crate) fn adds_ca_to(&self, earlier: &Self) -> bool {
        self.cas.iter().any(|ca| !earlier.cas.contains(ca))
    }

    fn with_clock(&self, wall: &WallClock) -> Self {
        let mut client = rustls::ClientConfig::clone(&self.client);
        client.time_provider = tls::time_provider(wall);
        let server = self.server.as_ref().map(|server| {
            let mut server = rustls::ServerConfig::clone(server);
            server.time_provider = tls::time_provider(wall);
            Arc::new(server)
        });
        Self {
            client: Arc::new(client),
            server,
            ..self.clone()
        }
    }
}

/// Returns the start and end of the validity period of `leaf`, which must have been issued for `key`.
fn validity(leaf: &[u8], key: &TlsKey) -> Result<(SystemTime, SystemTime), TrustError> {
    let what = "invalid certificate";
    let (_, certificate) =
        x509_parser::parse_x509_certificate(leaf).map_err(|error| unusable(what, error))?;
    if certificate.public_key().raw != key.spki() {
        return Err(unusable(what, "it was issued for a different key"));
    }
    let at = |time: x509_parser::time::ASN1Time| {
        u64::try_from(time.timestamp())
            .ok()
            .and_then(|seconds| UNIX_EPOCH.checked_add(Duration::from_secs(seconds)))
            .ok_or_else(|| unusable(what, "its validity period starts or ends before 1970"))
    };
    let validity = certificate.validity();
    Ok((at(validity.not_before)?, at(validity.not_after)?))
}

pub type RenewalResult = Result<Credentials, Box<dyn Error + Send + Sync>>;

/// Renews `credentials` until `stop`. Whenever they [need it](Credentials::needs_renewal), `renew` is called, and
/// retried until it succeeds.
pub async fn keep_renewed<F>(credentials: Credentials, wall: WallClock, stop: CancellationToken, mut renew: F)
where
    F: FnMut() -> BoxFuture<'static, RenewalResult> + Send,
{
    let ticks = Ticks::start();
    let mut delay = RETRY_BACKOFF.first;
    loop {
        let next_check = if credentials.needs_renewal(wall()) {
            match stop.run_until_cancelled(renew()).await {
                None => return,
                Some(Ok(newer)) => {
                    credentials.replace(&newer);
                    tracing::info!(renew_at = ?credentials.renew_at(), "renewed the certificate");
                }
                Some(Err(error)) => tracing::warn!(%error, "cannot renew the certificate; retrying"),
            }
            let retry_at = tokio::time::Instant::now() + delay;
            delay = RETRY_BACKOFF.after(delay);
            retry_at
        } else {
            delay = RETRY_BACKOFF.first;
            ticks.next_multiple(POLL_INTERVAL)
        };
        if stop
            .run_until_cancelled(tokio::time::sleep_until(next_check))
            .await
            .is_none()
        {
            return;
        }
    }
}

/// Like [`keep_renewed`], for a holder of the cluster secret, which issues its own certificates.
pub async fn keep_issued(
    credentials: Credentials,
    cas: Arc<ClusterCas>,
    wall: WallClock,
    stop: CancellationToken,
) {
    let Some(identity) = credentials.identity() else {
        tracing::error!("cannot renew credentials that have no identity");
        return;
    };
    let now = wall.clone();
    let renew = move || -> BoxFuture<'static, RenewalResult> {
        let issued = cas.credentials(identity, now());
        Box::pin(async move { issued.map_err(Into::into) })
    };
    keep_renewed(credentials, wall, stop, renew).await;
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::{CERTIFICATE_LIFETIME, Credentials, keep_issued, keep_renewed};
    use crate::certificate_authority::{CertificateAuthority, ClusterSecret};
    use crate::identity::Identity;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
    use std::time::{Duration, SystemTime, UNIX_EPOCH};
    use tokio_util::sync::CancellationToken;

    const START: Duration = Duration::from_secs(1_800_000_000);

    fn authority() -> Arc<CertificateAuthority> {
        Arc::new(CertificateAuthority::derive(&ClusterSecret::new([7; 32])).unwrap())
    }

    /// Returns a wall clock that advances with tokio's clock.
    fn wall() -> super::WallClock {
        let started = tokio::time::Instant::now();
        Arc::new(move || UNIX_EPOCH + START + started.elapsed())
    }

    fn issued(authority: &CertificateAuthority, now: SystemTime) -> Credentials {
        Credentials::issued_by(authority, Identity::Gateway(1), now).unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn certificates_are_renewed_repeatedly_at_half_of_their_lifetime() {
        let (authority, wall, stop) = (authority(), wall(), CancellationToken::new());
        let credentials = issued(&authority, wall());
        assert_eq!(
            credentials.renew_at(),
            wall() - Duration::from_secs(24 * 3600) + CERTIFICATE_LIFETIME / 2
        );
        let keeper = tokio::spawn(keep_issued(
            credentials.clone(),
            Arc::new(authority.into()),
            wall.clone(),
            stop.clone(),
        ));
        for _ in 0..20 {
            tokio::time::sleep(CERTIFICATE_LIFETIME / 14).await;
            assert!(
                credentials.renew_at() > wall() - Duration::from_secs(3700),
                "the certificate was not renewed in time"
            );
        }
        stop.cancel();
        keeper.await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn failed_renewal_is_retried() {
        let (authority, wall, stop) = (authority(), wall(), CancellationToken::new());
        let credentials = issued(&authority, wall());
        let tries = Arc::new(AtomicUsize::new(0));
        let (counted, now, first) = (tries.clone(), wall.clone(), credentials.renew_at());
        let renew = move || -> futures::future::BoxFuture<'static, super::RenewalResult> {
            let tried = counted.fetch_add(1, SeqCst);
            let newer = issued(&authority, now());
            Box::pin(async move {
                if tried < 3 {
                    Err("not yet".into())
                } else {
                    Ok(newer)
                }
            })
        };
        let keeper = tokio::spawn(keep_renewed(credentials.clone(), wall, stop.clone(), renew));
        tokio::time::sleep(CERTIFICATE_LIFETIME / 2 + Duration::from_secs(3600)).await;
        assert!(credentials.renew_at() > first);
        assert_eq!(tries.load(SeqCst), 4);
        stop.cancel();
        keeper.await.unwrap();
    }
}
