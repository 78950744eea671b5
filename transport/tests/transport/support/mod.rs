//! Test servers, clients and a relay that can break connections.

use futures::future::BoxFuture;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::{Duration, SystemTime};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio_util::sync::CancellationToken;
use ullage_model::codec::Versioned;
use ullage_model::ids::VendorId;
use ullage_transport::api::{Api, Route};
use ullage_transport::certificate_authority::{CertificateAuthority, ClusterSecret};
use ullage_transport::client::{CallError, Client, ClientLimits, Target};
use ullage_transport::credentials::Credentials;
use ullage_transport::identity::{Callers, Expect, Identity, Peer};
use ullage_transport::network::{BoxStream, Datagrams, Listener, Network, TokioNetwork};
use ullage_transport::server::{ServerLimits, serve};

/// A timeout longer than any test should need.
pub const LONG: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Echo {
    pub text: String,
}

impl Versioned for Echo {
    const NAME: &'static str = "Echo";
}

impl Echo {
    pub fn of(text: &str) -> Self {
        Self {
            text: text.to_owned(),
        }
    }
}

pub fn metad(node: u64) -> Identity {
    Identity::Metad(node)
}

pub fn gateway(instance: u64) -> Identity {
    Identity::Gateway(instance)
}

pub fn vendor(id: u64) -> Identity {
    Identity::Vendor(VendorId(id))
}

/// Returns a route with a small body limit.
pub fn route(path: &'static str, callers: Callers) -> Route {
    Route {
        path,
        callers,
        body_bytes: 1024,
    }
}

/// The number of calls that the handlers have received.
#[derive(Clone, Debug, Default)]
pub struct CallCounter(Arc<AtomicUsize>);

impl CallCounter {
    pub fn count(&self) -> usize {
        self.0.load(SeqCst)
    }
}

/// Serves `/echo` to vendors and `/public` to all callers. Both return the text and the caller's identity.
/// The text "fail" returns an application error, and "hang" never gets a response.
pub fn echo_api(calls_seen: &CallCounter) -> Api<CallCounter> {
    let echo =
        |calls_seen: CallCounter, peer: Peer, message: Echo| -> BoxFuture<'static, Result<Echo, Echo>> {
            Box::pin(async move {
                calls_seen.0.fetch_add(1, SeqCst);
                match message.text.as_str() {
                    "fail" => Err(Echo::of("refused")),
                    "hang" => std::future::pending().await,
                    text => Ok(Echo::of(&format!("{text} from {peer}"))),
                }
            })
        };
    Api::new(calls_seen.clone())
        .call(route("/echo", Callers::VENDOR), echo)
        .call(route("/public", Callers::ANYONE), echo)
}

pub async fn echo(client: &Client, target: &Target, text: &str) -> Result<String, CallError<Echo>> {
    let response: Echo = client.call(target, "/echo", &Echo::of(text), LONG).await?;
    Ok(response.text)
}

/// Issues credentials from one cluster secret.
pub struct Cluster {
    pub authority: CertificateAuthority,
}

impl Cluster {
    pub fn new(secret: u8) -> Self {
        Self {
            authority: CertificateAuthority::derive(&ClusterSecret::new([secret; 32])).unwrap(),
        }
    }

    pub fn credentials(&self, identity: Identity) -> Credentials {
        Credentials::issued_by(&self.authority, identity, SystemTime::now()).unwrap()
    }

    pub fn client(&self, identity: Identity) -> Client {
        client(self.credentials(identity))
    }

    pub async fn serve<S: Clone + Send + Sync + 'static>(&self, identity: Identity, api: Api<S>) -> Server {
        let credentials = self.credentials(identity);
        Server::start(
            "127.0.0.1:0",
            credentials,
            api.into_router(),
            ServerLimits::default(),
        )
        .await
    }
}

pub fn client(credentials: Credentials) -> Client {
    Client::new(Arc::new(TokioNetwork), credentials, ClientLimits::default())
}

/// A running server.
pub struct Server {
    pub address: String,
    pub stop: CancellationToken,
    pub task: JoinHandle<()>,
}

impl Server {
    pub async fn start(
        address: &str,
        credentials: Credentials,
        router: axum::Router,
        limits: ServerLimits,
    ) -> Self {
        let listener = TokioNetwork.listen(address).await.unwrap();
        let address = listener.local_address().unwrap().to_string();
        let stop = CancellationToken::new();
        let task = tokio::spawn(serve(listener, credentials, router, limits, stop.clone()));
        Self { address, stop, task }
    }

    pub fn target(&self, expect: Expect) -> Target {
        target(&self.address, expect)
    }

    pub async fn stop(self) {
        self.stop.cancel();
        tokio::time::timeout(LONG, self.task).await.unwrap().unwrap();
    }
}

pub fn target(address: &str, expect: Expect) -> Target {
    Target {
        address: address.to_owned(),
        expect,
        channel: 0,
    }
}

/// The real network, with a count of connection attempts.
#[derive(Clone, Debug, Default)]
pub struct CountingNetwork(Arc<AtomicUsize>);

impl CountingNetwork {
    pub fn connects(&self) -> usize {
        self.0.load(SeqCst)
    }
}

impl Network for CountingNetwork {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
        self.0.fetch_add(1, SeqCst);
        TokioNetwork.connect(address)
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        TokioNetwork.listen(address)
    }

    fn datagrams<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Datagrams>>> {
        TokioNetwork.datagrams(address)
    }

    fn resolve<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<SocketAddr>> {
        TokioNetwork.resolve(address)
    }
}

/// What a relay does with its open connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RelayMode {
    Forward,
    /// Drops all data without closing the connection.
    Blackhole,
    /// Closes the connections.
    Cut,
}

/// A TCP relay in front of a server.
pub struct Relay {
    pub address: String,
    state: watch::Sender<RelayMode>,
    task: JoinHandle<()>,
}

impl Relay {
    pub async fn to(server: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (state, watched) = watch::channel(RelayMode::Forward);
        let server = server.to_owned();
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                let (near, _) = listener.accept().await.unwrap();
                let far = TcpStream::connect(&server).await.unwrap();
                connections.spawn(forward(near, far, watched.clone()));
            }
        });
        Self { address, state, task }
    }

    /// Applies `mode` to all connections that are open now. Later connections are forwarded normally.
    pub fn set_mode(&self, mode: RelayMode) {
        self.state.send(mode).unwrap();
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn forward(mut near: TcpStream, mut far: TcpStream, mut state: watch::Receiver<RelayMode>) {
    state.mark_unchanged();
    tokio::select! {
        _ = tokio::io::copy_bidirectional(&mut near, &mut far) => {}
        changed = state.changed() => {
            if changed.is_ok() && *state.borrow() == RelayMode::Blackhole {
                std::future::pending().await
            }
        }
    }
}
