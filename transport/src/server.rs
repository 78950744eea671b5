//! Accepts mutually authenticated connections and serves a router on them.

mod shared_port;

pub use shared_port::SharedPort;

use crate::activity::{Activity, ObservedStream};
use crate::body::ResponseBody;
use crate::credentials::{Credentials, CredentialsSnapshot};
use crate::flow_control::{FRAME_BYTES, STREAM_WINDOW_BYTES, STREAMS, connection_window};
use crate::handshakes::Handshakes;
use crate::identity::Peer;
use crate::join_key::Binding;
use crate::link::Link;
use crate::network::{BoxStream, Listener};
use crate::read_ahead::ReadAhead;
use crate::tls;
use crate::unbuffered::Unbuffered;
use futures::TryFutureExt;
use futures::future::BoxFuture;
use http::Request;
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use rustls::server::Acceptor;
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::error::Elapsed;
use tokio::time::{sleep, timeout};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// The maximum size of request headers, in bytes as HTTP/2 counts them.
const HEADER_BYTES: u32 = 16 * 1024;
/// The send buffer per stream, in bytes.
const SEND_BUFFER_BYTES: usize = 1024 * 1024;
/// The maximum lifetime of a connection without a certificate. Enrolment takes less.
const ANONYMOUS_LIFETIME: Duration = Duration::from_secs(60);
/// The maximum number of concurrent streams on a connection without a certificate. Enrolment is a single
/// call.
const ANONYMOUS_STREAMS: u32 = 8;
/// The flow control window of a stream on such a connection, in bytes.
const ANONYMOUS_WINDOW_BYTES: u32 = 64 * 1024;
/// A client that has started its handshake may take this many times as long, because its round-trip time is
/// not known yet.
const STARTED_HANDSHAKE_FACTOR: u32 = 3;
/// hyper would close a connection whose ping is late even while data flows, so [`Activity::wait_until_dead`]
/// decides instead.
const PING_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
/// How long a connection still takes new requests after this service has got a certificate from another CA. A reversed
/// connection is replaced in that time.
pub const RECONNECT_DELAY: Duration = Duration::from_secs(3);
/// The delay after `accept` fails.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Server limits. Timeouts and sizes apply to a local network; [`crate::link`] scales them for other links.
#[derive(Clone, Copy, Debug)]
pub struct ServerLimits {
    /// The maximum number of established connections. Further ones are closed.
    pub connections: usize,
    /// The maximum number of handshakes in progress, in addition to `connections`. Beyond it, the source
    /// address with the most handshakes loses its oldest.
    pub handshakes: usize,
    /// How many of `connections` may have no certificate. Further ones are closed, so that unauthenticated
    /// clients cannot lock out cluster members.
    pub anonymous: usize,
    /// The maximum number of concurrent streams per connection.
    pub streams: u32,
    /// The flow control window of a stream, in bytes. The connection window allows this much for each of its
    /// streams. If it were smaller, streams that are not being read would block the others, and chains of
    /// such streams would block each other.
    pub stream_window_bytes: u32,
    /// How long a client may take to start its handshake.
    pub handshake: Duration,
    /// A ping is sent after this much inactivity on a connection. If there is no sign of life for as long
    /// again, the peer is considered dead.
    pub keep_alive: Duration,
    /// How long requests in flight may take to finish during shutdown.
    pub drain: Duration,
}

impl Default for ServerLimits {
    fn default() -> Self {
        Self {
            connections: 4096,
            handshakes: 1024,
            anonymous: 256,
            streams: STREAMS,
            stream_window_bytes: STREAM_WINDOW_BYTES,
            handshake: Duration::from_secs(10),
            keep_alive: Duration::from_secs(10),
            drain: Duration::from_secs(10),
        }
    }
}

/// Serves `router` over HTTP/2 and TLS 1.3 until `stop`, then drains the requests in flight. A client
/// certificate is requested and, if presented, must be issued by the cluster's CA. The router decides which
/// routes allow callers without one ([`crate::api`]). Each request carries [`Peer`] as an extension, and also
/// [`Binding`] if there is no certificate.
///
/// If `credentials` have no certificate, all connections are refused until the credentials are replaced.
pub fn serve(
    listener: Box<dyn Listener>,
    credentials: Credentials,
    router: axum::Router,
    limits: ServerLimits,
    stop: CancellationToken,
) -> BoxFuture<'static, ()> {
    Box::pin(serve_with(listener, credentials, router, limits, None, stop))
}

/// Takes over connections that are not ordinary TLS clients, before the server's handshake.
pub(crate) trait Adopt: Send + Sync {
    /// Adopts `stream`, or returns it with all its bytes unread.
    fn adopt_or_return(&self, stream: BoxStream) -> BoxFuture<'_, io::Result<Option<BoxStream>>>;
}

/// Like [`serve`]. An `adopter` gets the reversed connections.
pub(crate) async fn serve_with(
    listener: Box<dyn Listener>,
    credentials: Credentials,
    router: axum::Router,
    limits: ServerLimits,
    adopter: Option<Box<dyn Adopt>>,
    stop: CancellationToken,
) {
    let endpoint = Endpoint::new(credentials, router, limits, stop.clone());
    accept_connections(listener, SharedPort::only(endpoint), limits, adopter, stop).await;
}

async fn accept_connections(
    mut listener: Box<dyn Listener>,
    port: SharedPort,
    limits: ServerLimits,
    adopter: Option<Box<dyn Adopt>>,
    stop: CancellationToken,
) {
    let server = Arc::new(Server {
        port,
        limits,
        adopter,
        handshakes: Handshakes::new(limits.handshakes),
        anonymous: Semaphore::new(limits.anonymous),
        stop,
        kill: CancellationToken::new(),
    });
    // Dropping this future also closes the connections.
    let _kill = server.kill.clone().drop_guard();
    let tasks = TaskTracker::new();
    loop {
        let accepted = tokio::select! {
            () = server.stop.cancelled() => break,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, from)) => {
                let server = server.clone();
                tasks.spawn(async move {
                    let kill = server.kill.clone();
                    tokio::select! {
                        () = kill.cancelled() => {}
                        () = server.connection(stream, from) => {}
                    }
                });
            }
            Err(error) => {
                // For example, the process is out of file descriptors. Open connections continue, and will
                // free some.
                tracing::warn!(%error, "cannot accept a connection");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
    drop(listener);
    tasks.close();
    if timeout(limits.drain, tasks.wait()).await.is_err() {
        tracing::info!(
            connections = tasks.len(),
            "shutdown drain timeout expired; closing the remaining connections"
        );
        server.kill.cancel();
        tasks.wait().await;
    }
}

struct Server {
    port: SharedPort,
    limits: ServerLimits,
    adopter: Option<Box<dyn Adopt>>,
    handshakes: Handshakes,
    /// Permits for connections without a certificate.
    anonymous: Semaphore,
    stop: CancellationToken,
    /// Aborts all connections.
    kill: CancellationToken,
}

type Stream = TlsStream<ReadAhead<ObservedStream<BoxStream>>>;

/// A connection whose TLS handshake is complete.
struct Established {
    stream: Stream,
    endpoint: Arc<Endpoint>,
    presented: Arc<CredentialsSnapshot>,
}

impl Server {
    async fn connection(&self, stream: BoxStream, from: SocketAddr) {
        let pending_handshake = self.handshakes.begin(from.ip());
        let activity = Activity::new(Arc::default());
        let Established {
            mut stream,
            endpoint,
            presented,
        } = tokio::select! {
            () = self.stop.cancelled() => return,
            () = pending_handshake.evicted() => return tracing::debug!(%from, "dropped a connection: too many concurrent handshakes"),
            () = self.handshake_timeout(&activity) => return tracing::debug!(%from, "TLS handshake timed out"),
            result = Box::pin(self.handshake(stream, from, &activity)) => match result {
                Ok(None) => return,
                Ok(Some(established)) => established,
                Err(error) => return tracing::debug!(%from, %error, "TLS handshake failed"),
            },
        };
        drop(pending_handshake);
        activity.handshake_done();
        stream
            .get_mut()
            .1
            .set_buffer_limit(Some(tls::ENCRYPTED_BUFFER_BYTES));
        let _open = endpoint.connections.token();
        Box::pin(endpoint.connection(stream, from, presented, activity, &self.anonymous)).await;
    }

    /// Returns `None` for a reversed connection, which now belongs to the adopter, and if the endpoint takes no connections.
    async fn handshake(
        &self,
        mut stream: BoxStream,
        from: SocketAddr,
        activity: &Arc<Activity>,
    ) -> io::Result<Option<Established>> {
        if let Some(adopter) = &self.adopter {
            match adopter.adopt_or_return(stream).await? {
                Some(ordinary) => stream = ordinary,
                None => return Ok(None),
            }
        }
        let stream = ReadAhead::new(ObservedStream::new(stream, activity.clone()));
        let started = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let named = started.client_hello().server_name().and_then(tls::named_identity);
        let Some(endpoint) = self.port.select(named) else {
            return Err(io::Error::other("the requested vendor does not run on this port"));
        };
        let presented = endpoint.credentials.current();
        let Some(config) = presented.server.clone() else {
            tracing::warn!(%from, "rejected a connection: this service has no certificate yet");
            return Ok(None);
        };
        let stream = endpoint
            .stop
            .run_until_cancelled(started.into_stream(config))
            .await;
        Ok(stream.transpose()?.map(|stream| Established {
            stream,
            endpoint,
            presented,
        }))
    }

    /// Returns when the handshake of a connection that was just opened has taken too long.
    async fn handshake_timeout(&self, activity: &Activity) {
        sleep(self.limits.handshake).await;
        if activity.has_received() {
            sleep(self.limits.handshake * (STARTED_HANDSHAKE_FACTOR - 1)).await;
        }
    }
}

/// One service behind a port.
pub struct Endpoint {
    credentials: Credentials,
    router: TowerToHyperService<axum::Router>,
    limits: ServerLimits,
    /// Permits for established connections.
    connection_permits: Semaphore,
    connections: TaskTracker,
    stop: CancellationToken,
}

impl Endpoint {
    /// The port's own limits apply to handshakes and to connections without a certificate.
    #[must_use]
    pub fn new(
        credentials: Credentials,
        router: axum::Router,
        limits: ServerLimits,
        stop: CancellationToken,
    ) -> Self {
        Self {
            credentials,
            router: TowerToHyperService::new(router),
            limits,
            connection_permits: Semaphore::new(limits.connections),
            connections: TaskTracker::new(),
            stop,
        }
    }

    async fn connection(
        &self,
        stream: Stream,
        from: SocketAddr,
        presented: Arc<CredentialsSnapshot>,
        activity: Arc<Activity>,
        anonymous: &Semaphore,
    ) {
        let Ok(_permit) = self.connection_permits.try_acquire() else {
            return tracing::warn!(%from, "rejected a connection: the connection limit is reached");
        };
        let peer = match tls::peer_identity(stream.get_ref().1.peer_certificates()) {
            Ok(Some(identity)) => Peer::Authenticated(identity),
            Ok(None) => Peer::Anonymous,
            Err(error) => {
                return tracing::debug!(%from, %error, "rejected a connection: the client certificate has no valid identity");
            }
        };
        let peer_cas = tls::peer_cas(stream.get_ref().1.peer_certificates());
        let _anonymous = match peer {
            Peer::Authenticated(_) => None,
            Peer::Anonymous => match anonymous.try_acquire() {
                Ok(permit) => Some(permit),
                Err(_) => {
                    return tracing::debug!(%from, "rejected a connection: too many connections without a certificate");
                }
            },
        };
        // A client without a certificate may present another proof, which is valid only on this connection.
        let binding = match peer {
            Peer::Authenticated(_) => None,
            Peer::Anonymous => match Binding::of(stream.get_ref().1) {
                Ok(binding) => Some(binding),
                Err(error) => {
                    return tracing::warn!(%from, %error, "rejected a connection: no TLS channel binding");
                }
            },
        };
        let (router, observed) = (self.router.clone(), activity.clone());
        let service = service_fn(move |mut request: Request<Incoming>| {
            request.extensions_mut().insert(peer);
            if let Peer::Authenticated(crate::identity::Identity::Vendor(_)) = peer {
                // Lets a vendor behind a router query metad for its public address.
                request.extensions_mut().insert(from);
            }
            if let Some(binding) = binding {
                request.extensions_mut().insert(binding);
            }
            let activity = observed.clone();
            router
                .call(request)
                .map_ok(|response| response.map(|body| ResponseBody::new(body, activity)))
        });
        let stream = TokioIo::new(Unbuffered::new(stream, activity.clone()));
        let connection = self.http(peer, &activity.link).serve_connection(stream, service);
        let connection = pin!(connection);
        let shutdown = http2::Connection::graceful_shutdown;
        let served = tokio::select! {
            biased;
            () = self.credentials.until_distrusted(&peer_cas) => return tracing::info!(%from, %peer, "the client's CA was retired; closing the connection"),
            served = self.serve_until_closed(connection, shutdown, peer, &presented) => served,
            () = activity.wait_until_dead(self.limits.keep_alive) => return tracing::debug!(%from, %peer, "keep-alive timed out; closing the connection"),
        };
        let Ok(served) = served else {
            return tracing::debug!(%from, %peer, "drain timeout expired; aborting the connection's remaining requests");
        };
        if let Err(error) = served {
            tracing::debug!(%from, %peer, %error, "connection failed");
        }
    }

    /// Drives `connection`, and calls `shutdown` when it should take no further requests.
    async fn serve_until_closed<C: Future>(
        &self,
        mut connection: Pin<&mut C>,
        shutdown: fn(Pin<&mut C>),
        peer: Peer,
        presented: &CredentialsSnapshot,
    ) -> Result<C::Output, Elapsed> {
        let outdated = async {
            match peer {
                Peer::Anonymous => sleep(ANONYMOUS_LIFETIME).await,
                Peer::Authenticated(_) => {
                    self.credentials.until_ca_added(presented).await;
                    sleep(RECONNECT_DELAY).await;
                }
            }
        };
        tokio::select! {
            served = connection.as_mut() => return Ok(served),
            () = self.stop.cancelled() => {}
            () = outdated => {}
        }
        shutdown(connection.as_mut());
        // A service's transfers may take as long as they need, unless the server stops.
        if peer != Peer::Anonymous
            && let Some(served) = self.stop.run_until_cancelled(connection.as_mut()).await
        {
            return Ok(served);
        }
        timeout(self.limits.drain, connection).await
    }

    fn http(&self, peer: Peer, link: &Link) -> http2::Builder<TokioExecutor> {
        let (streams, window_bytes) = match peer {
            Peer::Authenticated(_) => (
                self.limits.streams,
                link.stream_window(self.limits.stream_window_bytes),
            ),
            Peer::Anonymous => (ANONYMOUS_STREAMS, ANONYMOUS_WINDOW_BYTES),
        };
        let mut builder = http2::Builder::new(TokioExecutor::new());
        builder
            .timer(TokioTimer::new())
            .adaptive_window(false)
            .initial_stream_window_size(window_bytes)
            .initial_connection_window_size(connection_window(streams, window_bytes))
            .max_concurrent_streams(streams)
            .max_frame_size(FRAME_BYTES)
            .max_send_buf_size(SEND_BUFFER_BYTES)
            .max_header_list_size(HEADER_BYTES)
            .keep_alive_interval(self.limits.keep_alive)
            .keep_alive_timeout(PING_TIMEOUT);
        if let Peer::Authenticated(_) = peer {
            // Services cancel calls routinely (hedged reads), so the stream reset limits that protect against
            // unauthenticated clients would break healthy connections.
            builder
                .max_pending_accept_reset_streams(self.limits.streams as usize)
                .max_local_error_reset_streams(None);
        }
        builder
    }
}
