//! One listener: accepts connections, bounds them, speaks HTTP/1.1 on each, under TLS or not, and ends them gracefully.
//! What a request means is not known here.

use super::connection::WatchedStream;
use super::ending::Steps;
use super::limits::{
    ACCEPT_PAUSE, CONNECTION_BUFFER_BYTES, CONNECTIONS_MAX, HANDSHAKE_WAIT, HEAD_BYTES_MAX, HEAD_WAIT,
};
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
use ullage_s3_protocol::limits::HEADERS_MAX;
use ullage_transport::network::BoxStream;
use ullage_transport::public_tls::PublicTls;

/// What all connections of a listener have in common.
#[derive(Clone, Debug)]
pub(super) struct Manner {
    /// TLS, if it is spoken.
    pub(super) tls: Option<PublicTls>,
    /// Whose word on clients counts.
    pub(super) proxies: Arc<TrustedProxies>,
    /// How far the end is.
    pub(super) steps: Steps,
}

/// Serves `listener` until `manner.steps` are all taken, or the last request has ended before.
pub(super) async fn serve<A: Api>(
    listener: TcpListener,
    answers: Arc<A>,
    connections: IntGauge,
    manner: Manner,
) {
    let slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let tasks = TaskTracker::new();
    let Steps { closing, cut, .. } = manner.steps.clone();
    loop {
        let accepted = tokio::select! {
            () = closing.cancelled() => break,
            accepted = accept(&listener, &slots) => accepted,
        };
        let Some((stream, address, slot)) = accepted else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let open = OpenConnection::new(connections.clone());
        let (answers, manner, cut) = (Arc::clone(&answers), manner.clone(), cut.clone());
        tasks.spawn(async move {
            tokio::select! {
                () = connection(stream, address, answers, manner) => {}
                () = cut.cancelled() => {}
            }
            drop((open, slot));
        });
    }
    drop(listener);
    tasks.close();
    tokio::select! {
        biased;
        () = tasks.wait() => {}
        () = cut.cancelled() => {
            warn!("requests still in progress are cut");
            tasks.wait().await;
        }
    }
}

/// A connection, who is at its other end, and its slot; `None` when the kernel refuses, after saying so.
async fn accept(
    listener: &TcpListener,
    slots: &Arc<Semaphore>,
) -> Option<(TcpStream, IpAddr, tokio::sync::OwnedSemaphorePermit)> {
    let slot = Arc::clone(slots).acquire_owned().await.ok()?;
    match listener.accept().await {
        // An IPv4 client of a socket for both comes as an IPv6 address, which no policy would name.
        Ok((stream, peer)) => Some((stream, peer.ip().to_canonical(), slot)),
        Err(error) => {
            warn!(%error, "cannot accept a connection");
            None
        }
    }
}

async fn connection<A: Api>(stream: TcpStream, address: IpAddr, answers: Arc<A>, manner: Manner) {
    if let Err(error) = stream.set_nodelay(true) {
        debug!(%error, "cannot set TCP_NODELAY");
    }
    let stream = WatchedStream::new(stream);
    let peer = Peer {
        address,
        is_secure: manner.tls.is_some(),
        tls_version: None,
    };
    let Some(tls) = &manner.tls else {
        return requests(stream, peer, answers, manner).await;
    };
    let handshake = tokio::time::timeout(HANDSHAKE_WAIT, tls.accept(Box::new(stream) as BoxStream));
    let secured = tokio::select! {
        secured = handshake => secured.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())),
        () = manner.steps.closing.cancelled() => return,
    };
    match secured {
        Ok((stream, version)) => {
            let tls_version = Some(version);
            requests(stream, Peer { tls_version, ..peer }, answers, manner).await;
        }
        Err(error) => debug!(%error, "a client did not agree on TLS"),
    }
}

/// Answers what comes on one connection with `peer`, one request after the other.
async fn requests<A: Api>(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send,
    peer: Peer,
    answers: Arc<A>,
    manner: Manner,
) {
    let Manner { proxies, steps, .. } = manner;
    let leaving = steps.leaving;
    let service = service_fn(move |request| {
        let (answers, leaving) = (Arc::clone(&answers), Arc::clone(&leaving));
        let client = proxies.client(request.headers(), peer);
        async move {
            let mut response = answers.respond(request, client).await;
            if leaving.load(Ordering::Acquire) {
                // So that the client's next request goes to another gateway.
                let close = HeaderValue::from_static("close");
                response.headers_mut().insert(header::CONNECTION, close);
            }
            Ok::<_, Infallible>(response)
        }
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_WAIT)
        // Twice as many, so that slightly too many still get the protocol layer's answer.
        .max_headers(2 * HEADERS_MAX)
        .max_header_size(HEAD_BYTES_MAX)
        .max_buf_size(CONNECTION_BUFFER_BYTES)
        .serve_connection(TokioIo::new(stream), service);
    let mut connection = pin!(connection);
    let served = tokio::select! {
        served = connection.as_mut() => served,
        () = steps.closing.cancelled() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = served {
        debug!(%error, "a connection broke off");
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
