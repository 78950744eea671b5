//! Tests of the gateway's listeners on real sockets: the responses that clients receive, and the handling of
//! malformed and malicious requests.

mod access;
mod access_settings;
mod accounts;
mod admin;
mod audit;
mod bucket_settings;
mod checkout;
mod checksums;
mod client;
mod conditions;
mod console;
mod copies;
mod default_class;
mod encryption;
mod forms;
mod health;
mod hostile;
mod iam;
mod inventory;
mod keep_alive;
mod kek_rotation;
mod lifecycle;
mod logging;
mod minio;
mod mutations;
mod notifications;
mod object_lock;
mod object_tags;
mod objects;
mod partial_credentials;
mod parts;
mod policies;
mod policy_text;
mod preview;
mod proofs;
mod public_access;
mod regions;
mod rename_append;
mod replication;
mod reservations;
mod s3_docs;
mod select;
mod shutdown;
mod storage_classes;
mod tagging;
mod tenants;
mod trusted_proxy;
mod unconfigured_features;
mod unknown_length;
mod uploads;
mod vendor_removal;
mod versioning;
mod website;

use crate::support::agents::{Agents, MockAgentClient};
use crate::support::metad::{Metad, real_time};
use client::Client;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use ullage_gateway::api::context::{Readiness, RootKeys};
use ullage_gateway::api::limits::RESPONSE_KEEP_ALIVE_INTERVAL;
use ullage_gateway::config::GatewayConfig;
use ullage_gateway::http::{Listeners, ServerParts, ServerSettings};
use ullage_gateway_core::cluster::local_fats::{LocalCopies, LocalFatError, LocalFats};
use ullage_gateway_core::data::store::{Store, StoreParts};
use ullage_gateway_core::environment::{Clock, SystemClock, SystemRandomness};
use ullage_gateway_core::kek::Kek;
use ullage_gateway_core::limits::READ_MEMORY;
use ullage_gateway_core::metrics::Metrics;
use ullage_model::cluster_time::{MonotonicTime, WallTime};
use ullage_model::ids::{CopyId, DeviceId, VendorId};
use ullage_model::limits::INLINE_BYTES_MAX;
use ullage_protocol::chunk::LocalFatCopy;

const REGION: &str = "us-east-1";
const ACCESS_KEY: &str = "AKROOT";
const SECRET_KEY: &str = "a secret of the tests";

/// Reading this vendor's local FAT panics.
const PANICKING_VENDOR: VendorId = VendorId(666);

/// Serves the local FATs of the in-memory vendors.
#[derive(Debug)]
struct InMemoryLocalFats(Arc<Agents>);

impl LocalFats for InMemoryLocalFats {
    fn copies(
        &self,
        vendor: VendorId,
        after: Option<CopyId>,
        limit: usize,
    ) -> BoxFuture<'_, Result<LocalCopies, LocalFatError>> {
        assert_ne!(vendor, PANICKING_VENDOR, "deliberate panic for the test");
        if !self.0.vendors().contains(&vendor) {
            return std::future::ready(Err(LocalFatError::Unreachable(vendor))).boxed();
        }
        let mut copies = self.0.copies(vendor);
        copies.sort();
        copies.retain(|copy| after.is_none_or(|after| *copy > after));
        let more = copies.len() > limit;
        copies.truncate(limit);
        let page = LocalCopies {
            next: copies.last().copied().filter(|_| more),
            copies: copies
                .into_iter()
                .map(|copy| LocalFatCopy {
                    copy,
                    plaintext_bytes: 0,
                    devices: vec![DeviceId(0), DeviceId(1)],
                    complete: true,
                })
                .collect(),
        };
        std::future::ready(Ok(page)).boxed()
    }

    fn device_paths(&self, _vendor: VendorId) -> BoxFuture<'_, Vec<(DeviceId, String)>> {
        std::future::ready(vec![(DeviceId(0), "/nowhere/d0".to_owned())]).boxed()
    }
}

/// The system clock, with a wall clock that a test can advance.
#[derive(Debug, Default)]
struct TestClock {
    machine: SystemClock,
    ahead_ms: AtomicU64,
}

impl Clock for TestClock {
    fn monotonic(&self) -> MonotonicTime {
        self.machine.monotonic()
    }

    fn wall(&self) -> WallTime {
        WallTime(self.machine.wall().0 + self.ahead_ms.load(Ordering::Relaxed))
    }
}

struct Gateway {
    clock: Arc<TestClock>,
    agents: Arc<Agents>,
    metad: Arc<Metad>,
    store: Arc<Store>,
    s3: SocketAddr,
    admin: SocketAddr,
    ready: Readiness,
    shutdown: CancellationToken,
    server_task: tokio::task::JoinHandle<()>,
}

impl Gateway {
    async fn start() -> Self {
        Self::start_with_keep_alive(RESPONSE_KEEP_ALIVE_INTERVAL).await
    }

    /// Starts a gateway that begins a slow response after this interval, and then sends whitespace at the
    /// same interval.
    async fn start_with_keep_alive(keep_alive_interval: Duration) -> Self {
        Self::start_with_settings(|settings| settings.keepalive_interval = keep_alive_interval).await
    }

    /// Starts a gateway with settings modified by `set`.
    async fn start_with_settings(set: impl FnOnce(&mut ServerSettings)) -> Self {
        Self::start_at("127.0.0.1:0", set).await
    }

    /// Starts a gateway that serves S3 at the address `s3`.
    async fn start_at(s3: &str, set: impl FnOnce(&mut ServerSettings)) -> Self {
        let agents = Agents::new(4, 1 << 30, 1);
        let metad = Metad::start(&agents, 1, real_time).await;
        Self::start_in_cluster((agents, metad), Kek::new(&[7; 32]), s3, set).await
    }

    /// Starts a gateway in an existing cluster.
    async fn start_in_cluster(
        (agents, metad): (Arc<Agents>, Arc<Metad>),
        kek: Kek,
        s3: &str,
        set: impl FnOnce(&mut ServerSettings),
    ) -> Self {
        let random = Arc::new(SystemRandomness);
        let clock = Arc::new(TestClock::default());
        let registry = prometheus::Registry::new();
        let store = Store::start(StoreParts {
            name: "front".to_owned(),
            metad: metad.clone(),
            agents: Arc::new(MockAgentClient(Arc::clone(&agents))),
            clock: clock.clone(),
            random: random.clone(),
            kek,
            metrics: Metrics::register(&registry).expect("metrics"),
            inline_bytes: INLINE_BYTES_MAX,
            upload_memory: 64 << 20,
            read_memory: READ_MEMORY,
        });
        let store = Arc::new(store.await.expect("the store should start"));
        let listeners = Listeners {
            s3: TcpListener::bind(s3)
                .await
                .expect("failed to bind the S3 listener"),
            admin: TcpListener::bind("127.0.0.1:0")
                .await
                .expect("failed to bind the admin listener"),
        };
        let s3 = listeners
            .s3
            .local_addr()
            .expect("the S3 listener should have an address");
        let admin = listeners
            .admin
            .local_addr()
            .expect("the admin listener should have an address");
        let config = GatewayConfig {
            region: REGION.to_owned(),
            domain: vec!["s3.test".to_owned()],
            website_domain: vec!["web.test".to_owned()],
            ..GatewayConfig::default()
        };
        let root = RootKeys {
            access_key: ACCESS_KEY.to_owned(),
            secret_key: SECRET_KEY.to_owned().into(),
        };
        let mut settings = ServerSettings::new(config, root.into()).expect("settings");
        settings.access_log_interval = Duration::from_millis(100);
        set(&mut settings);
        let (ready, shutdown) = (Readiness::default(), CancellationToken::new());
        ready.set(true);
        let parts = ServerParts {
            store: Arc::clone(&store).into(),
            metad: metad.clone(),
            start_admin: ullage_gateway_admin::start,
            local_fats: Arc::new(InMemoryLocalFats(Arc::clone(&agents))),
            registry,
            ready: ready.clone(),
            startup: ullage_transport::startup::Startup::default(),
            clock: clock.clone(),
            random,
        };
        let running = ullage_gateway::http::run(listeners, settings, parts, shutdown.clone());
        Self {
            clock,
            agents,
            metad,
            store,
            s3,
            admin,
            ready,
            shutdown,
            server_task: tokio::spawn(async move { running.await.expect("the gateway should not fail") }),
        }
    }

    /// Returns an S3 client with the root keys.
    fn client(&self) -> Client {
        Client::new(self.s3, "s3", ACCESS_KEY, SECRET_KEY)
    }

    /// Creates the buckets at `paths`, and returns the client that created them.
    async fn client_with_buckets(&self, paths: &[&str]) -> Client {
        let client = self.client();
        for path in paths {
            client.send("PUT", path, &[], b"").await.expect(200);
        }
        client
    }

    /// Returns an admin API client with the root keys.
    fn admin_client(&self) -> Client {
        Client::new(self.admin, "ullage", ACCESS_KEY, SECRET_KEY)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn s3_returns_503_until_ready_and_shutdown_closes_connections() {
    let gateway = Gateway::start().await;
    gateway.ready.set(false);
    let response = gateway.client().send("GET", "/", &[], b"").await;
    response.expect_error(503, "ServiceUnavailable");
    assert!(response.header("retry-after").is_some());
    let health = gateway.admin_client().unsigned("GET", "/health/ready").await;
    assert_eq!(health.status, 503);
    gateway.ready.set(true);
    assert_eq!(gateway.client().send("GET", "/", &[], b"").await.status, 200);

    let idle = tokio::net::TcpStream::connect(gateway.s3)
        .await
        .expect("failed to connect");
    gateway.shutdown.cancel();
    gateway
        .server_task
        .await
        .expect("the listeners should shut down cleanly");
    drop(idle);
    assert!(tokio::net::TcpStream::connect(gateway.s3).await.is_err());
}
