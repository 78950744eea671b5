//! Shared by the APIs: the trait for serving a listener's requests, and the parts of the gateway that they
//! use.

use super::health::HealthWatch;
use super::io::response_body::ResponseBody;
use super::oidc::Issuers;
use super::own_names::OwnNames;
use super::select_slots::SelectSlots;
use super::trace::Recorder;
use crate::config::GatewayConfig;
use crate::proxies::Peer;
use crate::workers::reports::Reports;
use futures::future::BoxFuture;
use http::uri::Authority;
use http::{HeaderMap, StatusCode, header};
use hyper::body::Incoming;
use hyper::{Request, Response};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::SetOnce;
use ullage_gateway_core::cluster::metad_client::MetadClient;
use ullage_gateway_core::data::outage::VendorOutage;
use ullage_gateway_core::data::store::Store;
use ullage_gateway_core::environment::{Clock, Randomness};
use ullage_gateway_core::error::Error;
use ullage_gateway_core::memory::Budget;
use ullage_s3_protocol::{Endpoint, SigningKeys};
use ullage_transport::cluster_cas::ClusterCas;
use ullage_transport::startup::Startup;
use ullage_transport::supervisor::TaskFailure;
use zeroize::Zeroizing;

/// No bucket can have this name, so its lookup always reaches the metadata service.
const HEALTH_LOOKUP_BUCKET: &str = "-";
/// Longer than an election.
const HEALTH_LOOKUP_TIMEOUT: Duration = Duration::from_secs(4);

/// The prefix of the name of the console's session cookie.
pub const SESSION_COOKIE: &str = "ullage-session";

/// Removes the console's cookie from an S3 request. Browsers send it to every port of the host. A
/// SignatureDoesNotMatch error echoes the headers that the request claims to have signed, which would reveal
/// the cookie to any page stored in a bucket.
pub(crate) fn drop_session_cookie(headers: &mut HeaderMap) {
    let mut lines = headers.get_all(header::COOKIE).iter();
    if lines.any(|line| memchr::memmem::find(line.as_bytes(), SESSION_COOKIE.as_bytes()).is_some()) {
        headers.remove(header::COOKIE);
    }
}

/// Serves the requests of a listener.
pub trait Api: Send + Sync + 'static {
    /// Handles one request from `peer`. The future is dropped if the client disconnects.
    fn respond(
        self: Arc<Self>,
        request: Request<Incoming>,
        peer: Peer,
    ) -> BoxFuture<'static, Response<ResponseBody>>;
}

/// The root key pair, which has all permissions.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
pub struct RootKeys {
    pub access_key: String,
    #[debug(skip)]
    pub secret_key: Zeroizing<String>,
}

/// The root keys in use. Clones share them, so the process can replace them while the gateway runs.
///
/// Replacements are rare and every request reads the keys, so they form an append-only list: a request
/// borrows the last pair without a lock, and can keep it for as long as it runs.
#[derive(Clone, Debug)]
pub struct CurrentRootKeys(Arc<(RootKeys, OnceLock<Self>)>);

impl CurrentRootKeys {
    /// Returns the keys in use now.
    #[must_use]
    pub fn get(&self) -> &RootKeys {
        &self.last().0.0
    }

    /// Authenticates all later requests with `keys`.
    pub fn replace(&self, keys: RootKeys) {
        let mut next = Self::from(keys);
        while let Err(overtaken) = self.last().0.1.set(next) {
            next = overtaken;
        }
    }

    fn last(&self) -> &Self {
        let mut last = self;
        while let Some(next) = last.0.1.get() {
            last = next;
        }
        last
    }
}

impl From<RootKeys> for CurrentRootKeys {
    fn from(keys: RootKeys) -> Self {
        Self(Arc::new((keys, OnceLock::new())))
    }
}

/// Whether the gateway can serve requests. Set by the code that assembles the process.
#[derive(Clone, Debug, Default)]
pub struct Readiness(Arc<AtomicU8>);

impl Readiness {
    const NO: u8 = 0;
    const YES: u8 = 1;
    const LEAVING: u8 = 2;

    /// Marks the gateway as ready or not ready.
    pub fn set(&self, ready: bool) {
        let state = if ready { Self::YES } else { Self::NO };
        self.0.store(state, Ordering::Release);
    }

    /// Marks a ready gateway as about to shut down. It still serves requests, but load balancers should
    /// choose another gateway.
    pub fn leave(&self) {
        // A gateway that is not ready stays that way.
        let _ = self
            .0
            .compare_exchange(Self::YES, Self::LEAVING, Ordering::AcqRel, Ordering::Acquire);
    }

    /// Returns whether the gateway can serve requests.
    #[must_use]
    pub fn get(&self) -> bool {
        self.0.load(Ordering::Acquire) != Self::NO
    }

    /// Returns whether the gateway can serve requests and is not about to shut down.
    #[must_use]
    pub fn is_ready_and_not_leaving(&self) -> bool {
        self.0.load(Ordering::Acquire) == Self::YES
    }
}

/// Holds the data path once it exists. A gateway starts listening before the metadata service has responded
/// to it.
#[derive(Clone, Debug, Default)]
pub struct StoreSlot(Arc<SetOnce<Arc<Store>>>);

impl StoreSlot {
    /// Stores the data path. Only the first call has an effect.
    pub fn fill(&self, store: Arc<Store>) {
        // A second call would be a bug in the code that assembles the process, and is ignored.
        let _ = self.0.set(store);
    }

    #[must_use]
    pub fn get(&self) -> Option<&Arc<Store>> {
        self.0.get()
    }

    /// Waits until the data path exists and one of its background tasks has panicked.
    pub(crate) async fn failed(&self) -> TaskFailure {
        self.0.wait().await.tasks().failed().await
    }
}

impl From<Arc<Store>> for StoreSlot {
    fn from(store: Arc<Store>) -> Self {
        let slot = Self::default();
        slot.fill(store);
        slot
    }
}

/// The scheme and address on which S3 is served.
#[derive(Debug)]
pub struct S3Address {
    /// `http` or `https`.
    pub(crate) scheme: &'static str,
    /// The listen address.
    pub(crate) address: Option<SocketAddr>,
}

impl S3Address {
    /// Returns the S3 URL for a client that reached the admin listener as `host`, which may include a port.
    /// If S3 listens on all addresses of the machine, the URL uses that host.
    pub fn url(&self, host: &str) -> Option<String> {
        let address = self.address?;
        if !address.ip().is_unspecified() {
            return Some(format!("{}://{address}", self.scheme));
        }
        let authority: Authority = host.parse().ok()?;
        Some(format!(
            "{}://{}:{}",
            self.scheme,
            authority.host(),
            address.port()
        ))
    }
}

/// The state that the APIs share.
#[derive(Debug)]
pub struct ApiContext {
    pub s3: S3Address,
    pub config: GatewayConfig,
    pub(crate) endpoint: Endpoint,
    pub(crate) own_names: OwnNames,
    /// The host names of bucket websites.
    pub(crate) websites: Endpoint,
    pub(crate) reports: Arc<Reports>,
    pub(crate) recorder: Arc<Recorder>,
    pub root: CurrentRootKeys,
    pub cas: Option<Arc<ClusterCas>>,
    pub signing_keys: SigningKeys,
    /// The OpenID Connect issuers whose ID tokens STS accepts.
    pub issuers: Issuers,
    pub(crate) keep_alive_interval: Duration,
    /// Memory budget for listings.
    pub(crate) listings: Budget,
    pub(crate) selects: SelectSlots,
    pub(crate) store: StoreSlot,
    /// For calls that must work before the gateway has a session.
    pub metad: Arc<dyn MetadClient>,
    pub(crate) ready: Readiness,
    pub startup: Startup,
    pub health: HealthWatch,
    /// The panic that makes the gateway shut down.
    pub(crate) task_failure: OnceLock<TaskFailure>,
    pub clock: Arc<dyn Clock>,
    pub random: Arc<dyn Randomness>,
}

impl ApiContext {
    /// Takes part in live traces once the data path exists. Never returns.
    pub(crate) async fn relay_traces(self: Arc<Self>) {
        let store = self.store.0.wait().await;
        self.recorder.relay(store, &*self.random).await;
    }

    /// Returns the response to a liveness check. It needs no authentication, so it omits the panic's message.
    pub fn liveness(&self) -> (StatusCode, &'static str) {
        match self.task_failure.get() {
            None => (StatusCode::OK, "live\n"),
            Some(_) => (
                StatusCode::SERVICE_UNAVAILABLE,
                "a background task has panicked\n",
            ),
        }
    }

    /// Returns the data path if the gateway is currently serving S3.
    pub(crate) fn serving(&self) -> Option<&Arc<Store>> {
        self.store.get().filter(|_| self.ready.get())
    }

    /// Returns the data path if it exists, whether or not the gateway is serving S3.
    pub fn store(&self) -> Option<&Arc<Store>> {
        self.store.get()
    }

    /// Returns whether the gateway serves the preview of a restore.
    pub fn is_preview(&self) -> bool {
        self.store().is_some_and(|store| store.is_preview())
    }

    /// The check for load balancers. Readiness ignores the quorum, because Kubernetes would otherwise also cut off the admin API,
    /// which reports the outage.
    ///
    /// One usable vendor is enough. A lack of space or of a write quorum affects all gateways alike, so failing
    /// for it would also stop the reads that still work.
    pub async fn cluster_health(&self) -> (StatusCode, &'static str) {
        let problem = match self.serving().filter(|_| self.is_ready()) {
            None => "not ready\n",
            Some(store) if !store.reaches_quorum() => {
                "this gateway cannot reach a quorum of the metadata nodes\n"
            }
            // A preview checks no vendors, and may read from friends alone.
            Some(store) if store.is_preview() => return (StatusCode::OK, "ready\n"),
            Some(store) => {
                let check = Box::pin(async {
                    // Sessions are renewed even while the metadata service refuses to serve objects, as after a rollback.
                    match store.settings_cache().bucket(HEALTH_LOOKUP_BUCKET).await {
                        Ok(_) | Err(Error::Rejected(_)) => store.vendor_outage().await,
                        Err(error) => Err(error),
                    }
                });
                match tokio::time::timeout(HEALTH_LOOKUP_TIMEOUT, check).await {
                    Ok(Ok(None)) => return (StatusCode::OK, "ready\n"),
                    Ok(Ok(Some(VendorOutage::NoVendors))) => "the cluster has no vendors; add one\n",
                    Ok(Ok(Some(VendorOutage::Offline))) => {
                        "all vendors are offline; run `ullage admin status`\n"
                    }
                    Ok(Ok(Some(VendorOutage::Unreachable))) => {
                        "every vendor is unreachable, not ready or without an online device, or is at its monthly traffic limit; run `ullage admin status`\n"
                    }
                    Ok(Err(_)) | Err(_) => {
                        "the metadata service serves no objects; run `ullage admin status`\n"
                    }
                }
            }
        };
        (StatusCode::SERVICE_UNAVAILABLE, problem)
    }

    /// Returns whether the gateway has a session and is not shutting down.
    pub fn is_ready(&self) -> bool {
        self.ready.is_ready_and_not_leaving() && self.serving().is_some_and(|store| store.is_ready())
    }
}

#[cfg(test)]
mod tests {
    use super::S3Address;

    #[test]
    fn s3_url_uses_an_address_that_the_caller_can_reach() {
        for (address, host, expected) in [
            ("10.0.0.7:9000", "gw-1:9001", Some("https://10.0.0.7:9000")),
            ("[::]:9000", "gw-1:9001", Some("https://gw-1:9000")),
            (
                "[::]:9000",
                "gw-1.example.com",
                Some("https://gw-1.example.com:9000"),
            ),
            ("[::]:9000", "[::1]:9001", Some("https://[::1]:9000")),
            ("0.0.0.0:80", "127.0.0.1:9001", Some("https://127.0.0.1:80")),
            ("[::]:9000", "a b", None),
        ] {
            let s3_address = S3Address {
                scheme: "https",
                address: address.parse().ok(),
            };
            assert_eq!(s3_address.url(host).as_deref(), expected, "{address} {host}");
        }
    }
}
