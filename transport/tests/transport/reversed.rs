//! Reverse connections, on an in-memory network with paused time.

use crate::support::{self, Cluster, Echo, LONG, gateway, route, vendor};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use prometheus::IntGauge;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use ullage_model::ids::VendorId;
use ullage_transport::api::Api;
use ullage_transport::client::{CallError, Client, ClientLimits};
use ullage_transport::credentials::Credentials;
use ullage_transport::identity::{Callers, Expect, Peer};
use ullage_transport::network::{BoxStream, Datagrams, Listener, Network};
use ullage_transport::reverse::{self, Adopter, Dialer, DialerParts, serve_port};
use ullage_transport::server::{ServerLimits, serve};

const ADDRESS: &str = "gateway:9330";
const REVOKED: VendorId = VendorId(66);
const HANDSHAKES: usize = 8;

const fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// A network on which every address leads to the gateway.
#[derive(Debug)]
struct MemoryNetwork {
    port: mpsc::UnboundedSender<(BoxStream, SocketAddr)>,
    connects: AtomicUsize,
    /// Cancelling it makes the current connections drop all data, as an expired NAT mapping does.
    mapping: Mutex<CancellationToken>,
}

impl MemoryNetwork {
    fn open_from(&self, host: u8) -> DuplexStream {
        let (near, far) = tokio::io::duplex(64 * 1024);
        let from = SocketAddr::from(([192, 0, 2, host], 1));
        self.port.send((Box::new(far), from)).ok().unwrap();
        near
    }

    fn expire_mappings(&self) {
        std::mem::take(&mut *self.mapping.lock()).cancel();
    }
}

impl Network for MemoryNetwork {
    fn connect<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
        self.connects.fetch_add(1, SeqCst);
        let (near, mut inside) = tokio::io::duplex(64 * 1024);
        let (mut outside, mapping) = (self.open_from(1), self.mapping.lock().clone());
        tokio::spawn(async move {
            tokio::select! {
                _ = tokio::io::copy_bidirectional(&mut inside, &mut outside) => {}
                () = mapping.cancelled() => std::future::pending().await,
            }
        });
        std::future::ready(Ok(Box::new(near) as BoxStream)).boxed()
    }

    fn listen<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        std::future::ready(Err(io::ErrorKind::Unsupported.into())).boxed()
    }

    fn datagrams<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Datagrams>>> {
        std::future::ready(Err(io::ErrorKind::Unsupported.into())).boxed()
    }

    fn resolve<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<SocketAddr>> {
        std::future::ready(Err(io::ErrorKind::Unsupported.into())).boxed()
    }
}

#[derive(Debug)]
struct ChannelListener(mpsc::UnboundedReceiver<(BoxStream, SocketAddr)>);

impl Listener for ChannelListener {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(BoxStream, SocketAddr)>> {
        Box::pin(async move {
            match self.0.recv().await {
                Some(connection) => Ok(connection),
                None => std::future::pending().await,
            }
        })
    }

    fn local_address(&self) -> io::Result<SocketAddr> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// `/gateways` and `/vendors` admit those callers, and return `name`. The request "slow" takes a minute.
fn router(name: &'static str) -> axum::Router {
    let respond = |name: &'static str, _: Peer, request: Echo| {
        async move {
            if request.text == "slow" {
                sleep(seconds(60)).await;
            }
            Ok::<_, Echo>(Echo::of(name))
        }
        .boxed()
    };
    Api::new(name)
        .call(route("/gateways", Callers::GATEWAY), respond)
        .call(route("/vendors", Callers::VENDOR), respond)
        .into_router()
}

/// A gateway with a vendor port.
struct TestGateway {
    cluster: Cluster,
    network: Arc<MemoryNetwork>,
    client: Client,
    gateways: watch::Sender<Vec<String>>,
    open: IntGauge,
}

impl TestGateway {
    fn new() -> Self {
        let (port, accepted) = mpsc::unbounded_channel();
        let network = Arc::new(MemoryNetwork {
            port,
            connects: AtomicUsize::new(0),
            mapping: Mutex::default(),
        });
        let cluster = Cluster::new(1);
        let credentials = cluster.credentials(gateway(1));
        let client = Client::new(network.clone(), credentials.clone(), ClientLimits::default());
        let adopter = Adopter {
            client: client.clone(),
            admits: Box::new(|vendor| vendor != REVOKED),
        };
        let limits = ServerLimits {
            handshakes: HANDSHAKES,
            ..ServerLimits::default()
        };
        let (listener, stop) = (Box::new(ChannelListener(accepted)), CancellationToken::new());
        tokio::spawn(serve_port(
            listener,
            credentials,
            router("gateway"),
            limits,
            adopter,
            stop,
        ));
        Self {
            cluster,
            network,
            client,
            gateways: watch::Sender::new(vec![ADDRESS.to_owned()]),
            open: IntGauge::new("open", "open").unwrap(),
        }
    }

    fn start_vendor(&self, id: u64) -> Credentials {
        let credentials = self.cluster.credentials(vendor(id));
        self.start(
            credentials.clone(),
            credentials.clone(),
            "vendor",
            ServerLimits::default(),
        );
        credentials
    }

    /// Starts a vendor that claims the identity of `claimed` but authenticates with `presented`.
    fn start(&self, claimed: Credentials, presented: Credentials, name: &'static str, limits: ServerLimits) {
        let dialer = Dialer::start(DialerParts {
            network: self.network.clone(),
            credentials: claimed,
            gateways: self.gateways.subscribe(),
            random: Box::new(|| 100),
            open: self.open.clone(),
        });
        tokio::spawn(serve(
            Box::new(dialer),
            presented,
            router(name),
            limits,
            CancellationToken::new(),
        ));
    }

    async fn call_with(
        &self,
        id: u64,
        channel: u8,
        path: &str,
        text: &str,
    ) -> Result<String, CallError<Echo>> {
        let (target, request) = (reverse::target(VendorId(id), channel), Echo::of(text));
        let response: Echo = self.client.call(&target, path, &request, seconds(100)).await?;
        Ok(response.text)
    }

    async fn call(&self, id: u64) -> Result<String, CallError<Echo>> {
        self.call_with(id, 0, "/gateways", "").await
    }

    fn connects(&self) -> usize {
        self.network.connects.load(SeqCst)
    }
}

#[tokio::test(start_paused = true)]
async fn vendor_serves_its_routes_on_each_channel_and_idle_connections_stay_open() {
    let setup = TestGateway::new();
    setup.start_vendor(7);
    for _ in 0..2 {
        for channel in 0..3 {
            assert_eq!(
                setup.call_with(7, channel, "/gateways", "").await.unwrap(),
                "vendor"
            );
        }
        // A new leader does not know the gateways yet.
        setup.gateways.send_replace(Vec::new());
        sleep(seconds(300)).await;
    }
    assert_eq!((setup.connects(), setup.open.get()), (3, 3));
    let forbidden = setup.call_with(7, 0, "/vendors", "").await;
    assert!(matches!(forbidden, Err(CallError::Status { status: 403, .. })));
}

#[tokio::test(start_paused = true)]
async fn vendor_port_also_serves_ordinary_clients() {
    let setup = TestGateway::new();
    let client = Client::new(
        setup.network.clone(),
        setup.cluster.credentials(vendor(7)),
        ClientLimits::default(),
    );
    let target = support::target(ADDRESS, Expect::AnyGateway);
    let response: Result<Echo, CallError<Echo>> = client.call(&target, "/vendors", &Echo::of(""), LONG).await;
    assert_eq!(response.unwrap().text, "gateway");
}

#[tokio::test(start_paused = true)]
async fn call_waits_briefly_for_the_vendor_and_longer_just_after_the_port_opens() {
    let setup = TestGateway::new();
    let start_later = async |id, after| {
        sleep(seconds(after)).await;
        setup.start_vendor(id);
    };
    assert!(tokio::join!(setup.call(7), start_later(7, 6)).0.is_ok());
    sleep(seconds(60)).await;
    assert!(tokio::join!(setup.call(8), start_later(8, 1)).0.is_ok());
    let started = Instant::now();
    assert!(matches!(setup.call(9).await, Err(CallError::NotSent { .. })));
    assert_eq!(started.elapsed(), seconds(2));
}

#[tokio::test(start_paused = true)]
async fn connection_with_an_unproven_identity_is_not_used_and_displaces_nothing() {
    let setup = TestGateway::new();
    let genuine = setup.start_vendor(7);
    setup.call(7).await.unwrap();
    for presented in [
        setup.cluster.credentials(vendor(8)),
        setup.cluster.credentials(gateway(7)),
        Cluster::new(2).credentials(vendor(7)),
    ] {
        setup.start(genuine.clone(), presented, "other", ServerLimits::default());
        sleep(seconds(5)).await;
        assert_eq!(setup.call(7).await.unwrap(), "vendor");
    }
    setup.start_vendor(REVOKED.0);
    for id in [8, REVOKED.0] {
        assert!(matches!(setup.call(id).await, Err(CallError::NotSent { .. })));
    }
}

#[tokio::test(start_paused = true)]
async fn newer_connection_replaces_the_older_one_whose_calls_still_finish() {
    let setup = TestGateway::new();
    let credentials = setup.start_vendor(7);
    let replace = async {
        sleep(seconds(1)).await;
        setup.start(
            credentials.clone(),
            credentials.clone(),
            "newer",
            ServerLimits::default(),
        );
        sleep(Duration::from_millis(10)).await;
        setup.call(7).await
    };
    let (slow, later) = tokio::join!(setup.call_with(7, 0, "/gateways", "slow"), replace);
    assert_eq!([slow.unwrap(), later.unwrap()], ["vendor", "newer"]);
}

#[tokio::test(start_paused = true)]
async fn vendor_detects_dead_connections_and_redials_only_listed_gateways() {
    let setup = TestGateway::new();
    setup.start_vendor(7);
    setup.call(7).await.unwrap();
    sleep(seconds(1)).await;
    setup.network.expire_mappings();
    sleep(seconds(25)).await;
    setup.call(7).await.unwrap();
    assert_eq!((setup.connects(), setup.open.get()), (6, 3));

    setup.gateways.send_replace(Vec::new());
    setup.network.expire_mappings();
    sleep(seconds(60)).await;
    assert_eq!((setup.connects(), setup.open.get()), (6, 0));
    setup.gateways.send_replace(vec![ADDRESS.to_owned()]);
    sleep(seconds(1)).await;
    setup.call(7).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn connections_are_replaced_before_their_maximum_age_and_when_the_identity_changes() {
    let setup = TestGateway::new();
    let credentials = setup.cluster.credentials(vendor(7));
    let rare_pings = ServerLimits {
        keep_alive: seconds(600),
        ..ServerLimits::default()
    };
    setup.start(credentials.clone(), credentials.clone(), "vendor", rare_pings);
    sleep(seconds(13 * 3600)).await;
    setup.call(7).await.unwrap();
    assert_eq!((setup.connects(), setup.open.get()), (9, 3));
    credentials.replace(&setup.cluster.credentials(vendor(8)));
    sleep(seconds(5)).await;
    setup.call(8).await.unwrap();
}

async fn is_closed(stream: &mut DuplexStream) -> bool {
    let mut rest = Vec::new();
    timeout(Duration::from_millis(1), stream.read_to_end(&mut rest))
        .await
        .is_ok()
}

#[tokio::test(start_paused = true)]
async fn unauthenticated_connections_are_limited_without_harming_other_sources() {
    let setup = TestGateway::new();
    let mut other = setup.network.open_from(2);
    other.write_all(&reverse::preamble(VendorId(9), 0)).await.unwrap();
    assert!(!is_closed(&mut other).await);
    let mut many: Vec<_> = (0..5 * HANDSHAKES).map(|_| setup.network.open_from(3)).collect();
    let mut open = 0;
    for stream in &mut many {
        open += usize::from(!is_closed(stream).await);
    }
    assert_eq!(open, HANDSHAKES - 1);
    assert!(
        !is_closed(&mut other).await,
        "the oldest connection is from another source"
    );
    setup.start_vendor(7);
    setup.call(7).await.unwrap();

    sleep(ServerLimits::default().handshake).await;
    for stream in many.iter_mut().chain([&mut other]) {
        assert!(is_closed(stream).await);
    }
    for invalid in [reverse::preamble(VendorId(9), 3), b"ULLAGEv9123456780".to_vec()] {
        let mut stream = setup.network.open_from(2);
        stream.write_all(&invalid).await.unwrap();
        assert!(is_closed(&mut stream).await);
    }
}
