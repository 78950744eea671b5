//! A listener: accepts a limited number of connections, serves HTTP/1.1 on each with or without TLS, and
//! closes them gracefully. It does not interpret requests.

use super::connection::WriteTimeoutStream;
use super::graceful_shutdown::ShutdownSignals;
use super::limits::{
    ACCEPT_RETRY_DELAY, CONNECTION_BUFFER_BYTES, HEAD_BYTES_MAX, HEADER_READ_TIMEOUT, TLS_HANDSHAKE_TIMEOUT,
};
use crate::api::connection_shares::{self, ConnectionShares};
use crate::api::context::Api;
use crate::proxies::{Peer, TrustedProxies};
use http::{HeaderValue, header};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use prometheus::IntGauge;
use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio_util::task::TaskTracker;
use tracing::{debug, warn};
use ullage_s3_protocol::Endpoint;
use ullage_s3_protocol::limits::HEADERS_MAX;
use ullage_transport::network::BoxStream;
use ullage_transport::public_tls::PublicTls;

/// The options that all connections of a listener share.
#[derive(Clone, Debug)]
pub(super) struct ListenerOptions {
    /// `None` serves plain HTTP.
    pub(super) tls: Option<PublicTls>,
    /// The proxies whose `X-Forwarded-*` headers are trusted.
    pub(super) proxies: Arc<TrustedProxies>,
    /// The domains whose host names select a bucket or a website.
    pub(super) domains: Arc<Endpoint>,
    pub(super) signals: ShutdownSignals,
    pub(super) connections_max: usize,
}

/// Serves `listener` until shutdown has closed it and the last request has finished or been aborted.
pub(super) async fn serve(
    listener: TcpListener,
    api: Arc<dyn Api>,
    connections: IntGauge,
    options: ListenerOptions,
) {
    let slots = Arc::new(Semaphore::new(options.connections_max));
    let shares = ConnectionShares::new(options.connections_max);
    let tasks = TaskTracker::new();
    let ShutdownSignals { closing, abort, .. } = options.signals.clone();
    loop {
        let accepted = tokio::select! {
            () = closing.cancelled() => break,
            accepted = accept(&listener, &slots) => accepted,
        };
        let Some((stream, address, slot)) = accepted else {
            tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            continue;
        };
        let open = OpenConnection::new(connections.clone());
        let (api, options, abort) = (Arc::clone(&api), options.clone(), abort.clone());
        let shares = shares.clone();
        tasks.spawn(async move {
            tokio::select! {
                () = shares.scope(connection(stream, address, api, options)) => {}
                () = abort.cancelled() => {}
            }
            drop((open, slot));
        });
    }
    drop(listener);
    tasks.close();
    tokio::select! {
        biased;
        () = tasks.wait() => {}
        () = abort.cancelled() => {
            warn!("shutdown grace period expired; aborting requests in progress");
            tasks.wait().await;
        }
    }
}

/// Accepts a connection, and returns it with the peer's address and its slot. Logs a warning and returns
/// `None` if `accept` fails.
async fn accept(
    listener: &TcpListener,
    slots: &Arc<Semaphore>,
) -> Option<(TcpStream, IpAddr, tokio::sync::OwnedSemaphorePermit)> {
    let slot = Arc::clone(slots).acquire_owned().await.ok()?;
    match listener.accept().await {
        // On a dual-stack socket, an IPv4 client appears as an IPv4-mapped IPv6 address, which no policy
        // would match.
        Ok((stream, peer)) => Some((stream, peer.ip().to_canonical(), slot)),
        Err(error) => {
            warn!(%error, "cannot accept a connection");
            None
        }
    }
}

async fn connection(stream: TcpStream, address: IpAddr, api: Arc<dyn Api>, options: ListenerOptions) {
    if let Err(error) = stream.set_nodelay(true) {
        debug!(%error, "cannot set TCP_NODELAY");
    }
    let stream = WriteTimeoutStream::new(stream);
    let peer = Peer {
        address,
        is_proxy: false,
        is_secure: options.tls.is_some(),
        tls_version: None,
    };
    let Some(tls) = &options.tls else {
        return serve_requests(stream, peer, api, options).await;
    };
    let handshake = tokio::time::timeout(TLS_HANDSHAKE_TIMEOUT, tls.accept(Box::new(stream) as BoxStream));
    let secured = tokio::select! {
        secured = handshake => secured.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())),
        () = options.signals.closing.cancelled() => return,
    };
    match secured {
        Ok((stream, version)) => {
            let tls_version = Some(version);
            serve_requests(stream, Peer { tls_version, ..peer }, api, options).await;
        }
        Err(error) => debug!(%error, "TLS handshake with a client failed"),
    }
}

/// Serves the requests on one connection from `peer`, one at a time.
async fn serve_requests(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send,
    peer: Peer,
    api: Arc<dyn Api>,
    options: ListenerOptions,
) {
    let ListenerOptions {
        proxies,
        domains,
        signals,
        ..
    } = options;
    let draining = signals.draining;
    let service = service_fn(move |mut request| {
        let (api, draining) = (Arc::clone(&api), Arc::clone(&draining));
        proxies.restore_host(&mut request, peer, &domains);
        let client = proxies.client(request.headers(), request.version(), peer);
        async move {
            let mut response = api.respond(request, client).await;
            // A draining gateway's client sends its next request to another gateway.
            if draining.load(Ordering::Acquire) || connection_shares::must_close() {
                let close = HeaderValue::from_static("close");
                response.headers_mut().insert(header::CONNECTION, close);
            }
            Ok::<_, Infallible>(response)
        }
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_READ_TIMEOUT)
        // Allow twice the limit, so that a request with slightly too many headers still gets an S3 error
        // response.
        .max_headers(2 * HEADERS_MAX)
        .max_header_size(HEAD_BYTES_MAX)
        .max_buf_size(CONNECTION_BUFFER_BYTES)
        .serve_connection(TokioIo::new(stream), service);
    let mut connection = pin!(connection);
    let served = tokio::select! {
        served = connection.as_mut() => served,
        () = signals.closing.cancelled() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = served {
        debug!(%error, "a client connection failed");
    }
}

/// Counts a connection while it is open.
struct OpenConnection(IntGauge);

impl OpenConnection {
    fn new(gauge: IntGauge) -> Self {
        gauge.inc();
        Self(gauge)
    }
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.0.dec();
    }
}
