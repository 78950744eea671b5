//! The connection pool. Connections are opened on demand, with one round of attempts per target at a time.
//! They are shared between calls, closed when idle, and removed when they break.

mod reversed;

use super::links::Links;
use super::watch::{ConnectionMonitor, drive};
use super::{ClientLimits, Target};
use crate::activity::{Activity, ObservedStream};
use crate::certificate_authority::Fingerprint;
use crate::credentials::{Credentials, CredentialsSnapshot};
use crate::flow_control::{FRAME_BYTES, connection_window};
use crate::join_key::Binding;
use crate::link::Link;
use crate::network::{BoxStream, Network};
use crate::read_ahead::ReadAhead;
use crate::tls;
use crate::unbuffered::Unbuffered;
use bytes::Bytes;
use futures::future::{BoxFuture, Shared};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt as _};
use h2::client::{Builder, ResponseFuture, SendRequest};
use h2::{Reason, SendStream};
use http::Request;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_rustls::TlsConnector;

/// When every connection to a target has this many streams, another connection is worth its handshake.
const BUSY_STREAMS: u32 = 4;
/// The number of connections to a target over a link that one socket cannot fill. With default kernel
/// settings each has up to 4 MiB in flight, and 1 Gbit/s at 100 ms needs 12 MiB.
const WIDE_CONNECTIONS: usize = 8;
/// A connection older than this takes no new calls, so that a certificate is not trusted for long after it
/// expires.
const CONNECTION_AGE_MAX: Duration = Duration::from_secs(12 * 3600);
/// How many times a call waits for a new connection before it fails.
const CONNECT_ATTEMPTS_MAX: usize = 3;
/// The maximum size of response headers, in bytes as HTTP/2 counts them.
const HEADER_BYTES: u32 = 16 * 1024;
/// The send buffer per stream, in bytes.
const SEND_BUFFER_BYTES: usize = 1024 * 1024;

/// How many locally reset streams each connection remembers for a while.
const RESET_STREAMS: usize = 1024;

/// A client's connections.
#[derive(derive_more::Debug)]
#[debug("Pool {{ credentials: {credentials:?}, limits: {limits:?}, targets: {}, .. }}", self.targets.lock().len())]
pub(super) struct Pool {
    network: Arc<dyn Network>,
    pub(super) credentials: Credentials,
    pub(super) limits: ClientLimits,
    targets: Mutex<HashMap<Target, TargetConnections>>,
    pub(super) links: Links,
    /// Notified when any stream ends or a reversed connection arrives.
    freed: Notify,
    /// When the port for reversed connections was opened, if there is one.
    port_opened: OnceLock<Instant>,
}

/// The connections to one target.
#[derive(Default)]
struct TargetConnections {
    open: Vec<Arc<Connection>>,
    connecting: Option<ConnectAttempt>,
}

/// A connection attempt that any number of calls can wait for.
type ConnectAttempt = Shared<BoxFuture<'static, Result<(), Arc<str>>>>;

struct Connection {
    sender: SendRequest<Bytes>,
    /// The credentials that this side presented.
    presented: Arc<CredentialsSnapshot>,
    since: Instant,
    usage: Arc<ConnectionUsage>,
    /// The highest format level that the other end supports, or 0 until its first response.
    level: AtomicU32,
    activity: Arc<Activity>,
    binding: Binding,
}

/// The current usage of a connection.
pub(super) struct ConnectionUsage {
    state: Mutex<UsageState>,
    /// Notified when a stream starts.
    stream_started: Notify,
}

struct UsageState {
    streams: u32,
    /// When the last stream ended, or else when the connection was opened.
    ended_at: Instant,
    /// No further streams can be opened.
    closed: bool,
}

impl ConnectionUsage {
    fn new() -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::new(UsageState {
                streams: 0,
                ended_at: Instant::now(),
                closed: false,
            }),
            stream_started: Notify::new(),
        })
    }

    pub(super) fn streams(&self) -> u32 {
        self.state.lock().streams
    }

    pub(super) fn ended_at(&self) -> Instant {
        self.state.lock().ended_at
    }

    pub(super) async fn wait_for_stream(&self) {
        self.stream_started.notified().await;
    }
}

/// A stream slot that a call occupies on a connection until it is dropped.
#[derive(derive_more::Debug)]
#[debug("StreamSlot {{ .. }}")]
pub(super) struct StreamSlot {
    connection: Arc<Connection>,
    pool: Arc<Pool>,
}

impl StreamSlot {
    fn on(connection: &Arc<Connection>, pool: &Arc<Pool>) -> Self {
        connection.usage.state.lock().streams += 1;
        connection.usage.stream_started.notify_one();
        Self {
            connection: connection.clone(),
            pool: pool.clone(),
        }
    }

    /// Records the highest format level that the server reports.
    pub(super) fn record_level(&self, level: u32) {
        self.connection.level.store(level, Relaxed);
    }

    pub(super) fn activity(&self) -> Arc<Activity> {
        self.connection.activity.clone()
    }

    /// Returns the connection's TLS channel binding.
    pub(super) fn binding(&self) -> &Binding {
        &self.connection.binding
    }

    /// Opens a stream with the request `head`. On failure, nothing was sent, and the connection takes no
    /// further calls.
    pub(super) async fn open(
        &self,
        head: Request<()>,
        has_body: bool,
    ) -> Result<(ResponseFuture, SendStream<Bytes>), h2::Error> {
        let sender = self.connection.sender.clone();
        let opened = match sender.ready().await {
            Ok(mut sender) => sender.send_request(head, !has_body),
            Err(error) => Err(error),
        };
        if opened.is_err() {
            self.connection.usage.state.lock().closed = true;
        }
        opened
    }
}

impl Drop for StreamSlot {
    fn drop(&mut self) {
        {
            let mut state = self.connection.usage.state.lock();
            state.streams = state.streams.saturating_sub(1);
            state.ended_at = Instant::now();
        }
        self.pool.freed.notify_waiters();
    }
}

/// Whether the server guarantees that it did not process the stream: it refused the stream (RFC 9113, 8.7),
/// or sent GOAWAY with an earlier last stream ID (6.8).
pub(super) fn was_not_processed(error: &h2::Error) -> bool {
    error.is_remote() && (error.is_go_away() || error.reason() == Some(Reason::REFUSED_STREAM))
}

impl Pool {
    pub(super) fn new(
        network: Arc<dyn Network>,
        credentials: Credentials,
        limits: ClientLimits,
    ) -> Arc<Self> {
        Arc::new(Self {
            network,
            credentials,
            limits,
            targets: Mutex::default(),
            links: Links::default(),
            freed: Notify::new(),
            port_opened: OnceLock::new(),
        })
    }

    /// Acquires a stream slot on a connection to `target`, connecting if necessary.
    pub(super) async fn acquire_slot(self: &Arc<Self>, target: &Target) -> Result<StreamSlot, String> {
        if target.is_reversed() {
            return self.acquire_reversed_slot(target).await;
        }
        let mut connects = 0;
        loop {
            let freed = self.freed.notified();
            let mut freed = std::pin::pin!(freed);
            // Register now, so that no notification of an ended stream is missed.
            freed.as_mut().enable();
            let connecting = match self.find_slot(target) {
                SlotLookup::Found(slot) => return Ok(slot),
                SlotLookup::Connecting {
                    connecting,
                    has_others,
                } => {
                    // A connection that other calls filled in the meantime did not close, so it does not
                    // count as a failed attempt.
                    connects += usize::from(!has_others);
                    connecting
                }
                SlotLookup::Full => {
                    freed.await;
                    continue;
                }
            };
            if connects > CONNECT_ATTEMPTS_MAX {
                return Err("connections to it close immediately after they are opened".to_owned());
            }
            connecting.await.map_err(|reason| reason.to_string())?;
        }
    }

    fn find_slot(self: &Arc<Self>, target: &Target) -> SlotLookup {
        let mut targets = self.targets.lock();
        let entry = targets.entry(target.clone()).or_default();
        // If this service's identity or CA has changed, it must present the new one on new connections.
        let ours = self.credentials.current();
        entry.open.retain(|connection| {
            !connection.usage.state.lock().closed
                && connection.since.elapsed() < CONNECTION_AGE_MAX
                && connection.presented.identity == ours.identity
                && !ours.adds_ca_to(&connection.presented)
        });
        let least_busy = entry
            .open
            .iter()
            .min_by_key(|connection| connection.usage.streams());
        let streams = least_busy.map(|connection| connection.usage.streams());
        let found = least_busy
            .filter(|_| streams.is_some_and(|streams| streams < self.limits.streams_per_connection))
            .map(|connection| StreamSlot::on(connection, self));
        let wanted = if streams > Some(0) && entry.open.iter().any(|open| open.activity.is_wide()) {
            // Open them all at once, because each takes three round trips.
            WIDE_CONNECTIONS.saturating_sub(entry.open.len())
        } else {
            // Connections that compete for a slow link get unequal shares, and the slowest then delays its
            // transfers.
            let is_shared =
                |least_busy: &Arc<Connection>| found.is_some() && least_busy.activity.link.is_distant();
            let is_busy =
                streams.is_none_or(|streams| streams >= BUSY_STREAMS) && !least_busy.is_some_and(is_shared);
            usize::from(is_busy && entry.open.len() < self.limits.connections_per_target.max(1))
        };
        // An attempt removes itself before it completes, unless its task has panicked.
        entry.connecting.take_if(|attempt| attempt.peek().is_some());
        if wanted > 0 && entry.connecting.is_none() {
            entry.connecting = Some(self.start_connecting(target.clone(), wanted));
        }
        match (found, &entry.connecting) {
            (Some(slot), _) => SlotLookup::Found(slot),
            (None, Some(connecting)) => SlotLookup::Connecting {
                connecting: connecting.clone(),
                has_others: !entry.open.is_empty(),
            },
            (None, None) => SlotLookup::Full,
        }
    }

    /// Opens `count` connections in a separate task, so that a waiting call can be cancelled without
    /// affecting the others.
    fn start_connecting(self: &Arc<Self>, target: Target, count: usize) -> ConnectAttempt {
        let (done, outcome) = oneshot::channel();
        let pool = self.clone();
        tokio::spawn(async move {
            let mut attempts: FuturesUnordered<_> = (0..count).map(|_| pool.connect(&target)).collect();
            let mut outcome = Err(Arc::default());
            while let Some(connected) = attempts.next().await {
                outcome = outcome.or(pool.add_connection(target.clone(), connected, attempts.is_empty()));
            }
            // All waiting calls may have been cancelled.
            let _ = done.send(outcome);
        });
        outcome
            .map(|outcome| outcome.unwrap_or_else(|_| Err("the connection attempt was aborted".into())))
            .boxed()
            .shared()
    }

    /// Adds a new connection to the pool, or records the failure. No new round of attempts starts until the
    /// attempt with `is_last` has ended.
    fn add_connection(
        self: &Arc<Self>,
        target: Target,
        connected: Result<NewConnection, String>,
        is_last: bool,
    ) -> Result<(), Arc<str>> {
        let mut targets = self.targets.lock();
        let entry = targets.entry(target.clone()).or_default();
        if is_last {
            entry.connecting = None;
        }
        match connected {
            Ok(NewConnection {
                sender,
                mut connection,
                presented,
                peer_cas,
                activity,
                binding,
            }) => {
                let mut idle = self.limits.idle;
                if target.is_reversed() {
                    entry.open.clear();
                    idle = CONNECTION_AGE_MAX;
                }
                let usage = ConnectionUsage::new();
                entry.open.push(Arc::new(Connection {
                    sender,
                    presented,
                    since: Instant::now(),
                    usage: usage.clone(),
                    level: AtomicU32::new(0),
                    activity: activity.clone(),
                    binding,
                }));
                let watch = ConnectionMonitor {
                    usage,
                    activity,
                    last_ping: None,
                    pings: connection.ping_pong(),
                    idle,
                    keep_alive: self.limits.keep_alive,
                };
                let credentials = self.credentials.clone();
                let distrusted = async move { credentials.until_distrusted(&peer_cas).await };
                tokio::spawn(drive(connection, watch, distrusted, Arc::downgrade(self), target));
                Ok(())
            }
            Err(reason) => {
                tracing::debug!(address = %target.address, reason, "cannot connect");
                if is_last && entry.open.is_empty() {
                    targets.remove(&target);
                }
                Err(reason.into())
            }
        }
    }

    async fn connect(&self, target: &Target) -> Result<NewConnection, String> {
        let (link, began) = (self.links.get_or_create(target), Instant::now());
        let time_limit = link.connect_timeout(self.limits.connect);
        let stream = timeout(time_limit, self.network.connect(&target.address)).await;
        link.record_connect(stream.is_err());
        let stream = stream.map_err(|_| format!("connection timed out after {time_limit:?}"))?;
        let stream = stream.map_err(|error| error.to_string())?;
        let time_limit = link.handshake_timeout(self.limits.connect, began.elapsed());
        let connected = timeout_at(began + time_limit, self.handshake(target, stream, link)).await;
        connected.map_err(|_| format!("TLS or HTTP/2 handshake timed out after {time_limit:?}"))?
    }

    async fn handshake(
        &self,
        target: &Target,
        stream: BoxStream,
        link: Arc<Link>,
    ) -> Result<NewConnection, String> {
        let activity = Activity::new(link);
        let stream = ObservedStream::new(stream, activity.clone());
        let ours = self.credentials.current();
        let name = tls::server_name(target.expect).map_err(|error| error.to_string())?;
        let stream = TlsConnector::from(ours.client.clone())
            .connect(name, ReadAhead::new(stream))
            .await;
        let mut stream = stream.map_err(|error| tls::handshake_failure(&error))?;
        activity.handshake_done();
        stream
            .get_mut()
            .1
            .set_buffer_limit(Some(tls::ENCRYPTED_BUFFER_BYTES));
        let found = tls::peer_identity(stream.get_ref().1.peer_certificates())
            .map_err(|error| error.to_string())?
            .ok_or("the server presented no certificate")?;
        if !target.expect.admits(found) {
            return Err(format!(
                "the server's identity is {found}, but {} was expected",
                target.expect
            ));
        }
        let peer_cas = tls::peer_cas(stream.get_ref().1.peer_certificates());
        let binding = Binding::of(stream.get_ref().1).map_err(|error| error.to_string())?;
        // The server verifies the client certificate after the handshake has finished on this side. Its first
        // bytes show that it accepted the connection, so wait for them before sending any call. All later reads
        // bypass a buffer of one byte.
        let mut stream = BufReader::with_capacity(1, Unbuffered::new(stream, activity.clone()));
        match stream.fill_buf().await {
            Ok([]) => return Err("the server closed the connection".to_owned()),
            Ok(_) => {}
            Err(error) => return Err(format!("the server refused the connection: {error}")),
        }
        let window_bytes = activity.link.stream_window(self.limits.stream_window_bytes);
        let handshake = Builder::new()
            .enable_push(false)
            .initial_window_size(window_bytes)
            .initial_connection_window_size(connection_window(
                self.limits.streams_per_connection,
                window_bytes,
            ))
            .max_frame_size(FRAME_BYTES)
            .max_send_buffer_size(SEND_BUFFER_BYTES)
            .max_header_list_size(HEADER_BYTES)
            // Calls are cancelled routinely (hedged reads), so late frames for them must not count as abuse.
            .max_concurrent_reset_streams(RESET_STREAMS)
            .max_local_error_reset_streams(None)
            .handshake(stream)
            .await;
        let (sender, connection) = handshake.map_err(|error| error.to_string())?;
        Ok(NewConnection {
            sender,
            connection,
            presented: ours,
            peer_cas,
            activity,
            binding,
        })
    }

    /// Returns the lowest format level that `target` has reported on its open connections, if it has
    /// responded on any.
    pub(super) fn level(&self, target: &Target) -> Option<u32> {
        let targets = self.targets.lock();
        let open = targets.get(target).into_iter().flat_map(|entry| &entry.open);
        open.map(|connection| connection.level.load(Relaxed))
            .filter(|level| *level > 0)
            .min()
    }

    /// Removes a connection from the pool. Calls in flight on it continue.
    pub(super) fn retire(&self, target: &Target, usage: &Arc<ConnectionUsage>) {
        let mut targets = self.targets.lock();
        if let Some(entry) = targets.get_mut(target) {
            entry
                .open
                .retain(|connection| !Arc::ptr_eq(&connection.usage, usage));
            if entry.open.is_empty() && entry.connecting.is_none() {
                targets.remove(target);
            }
        }
    }

    /// Forces the next call to `target` to open a new connection. Calls in flight continue.
    pub(super) fn forget(&self, target: &Target) {
        let targets = self.targets.lock();
        let open = targets.get(target).map_or(&[][..], |entry| &entry.open);
        for connection in open {
            connection.usage.state.lock().closed = true;
        }
    }
}

/// The result of looking for a free stream slot.
enum SlotLookup {
    Found(StreamSlot),
    /// A connection is being opened.
    Connecting {
        connecting: ConnectAttempt,
        /// Whether other connections exist, all of which are full.
        has_others: bool,
    },
    /// All connections are at their stream limit, and no more may be opened.
    Full,
}

type Wire = BufReader<Unbuffered<tokio_rustls::client::TlsStream<ReadAhead<ObservedStream<BoxStream>>>>>;

/// A newly established connection.
struct NewConnection {
    sender: SendRequest<Bytes>,
    connection: h2::client::Connection<Wire>,
    presented: Arc<CredentialsSnapshot>,
    peer_cas: Vec<Fingerprint>,
    activity: Arc<Activity>,
    binding: Binding,
}
