//! A network with fault injection. On a partitioned link, bytes are silently dropped until the connections
//! time out. Responses can also be paused or delayed.

use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::collections::{HashMap, HashSet, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep};
use ullage_transport::network::{BoxStream, Datagrams, Listener, Network, TokioNetwork};

/// The injected faults, shared by all nodes. Nodes are identified by number, and a partition applies in both
/// directions.
#[derive(Clone, Debug, Default)]
pub struct NetworkFaults(Arc<Mutex<FaultState>>);

#[derive(Debug, Default)]
struct FaultState {
    partitions: HashSet<(usize, usize)>,
    /// Pairs of (server, client) for which the client's requests are dropped.
    dropping_requests: HashSet<(usize, usize)>,
    /// Pairs of (server, client) for which the server's responses are paused.
    paused_responses: HashSet<(usize, usize)>,
    /// Response delays, by (server, client).
    response_delays: HashMap<(usize, usize), Duration>,
    /// Wakers of the connections whose responses are paused.
    paused_readers: Vec<Waker>,
    /// Number of request bytes dropped so far, by (server, client).
    dropped_bytes: HashMap<(usize, usize), usize>,
    /// Number of bytes that may still be sent to each node before the senders are partitioned from it.
    bytes_until_partition: HashMap<usize, usize>,
    /// The listen address of each node.
    addresses: Vec<(String, usize)>,
    /// Simulated DNS records, from name to address.
    names: HashMap<String, String>,
    /// The destination node of every connection attempt.
    connect_attempts: Vec<usize>,
}

impl NetworkFaults {
    /// Records that `node` listens at `address`.
    pub fn register_listener(&self, address: &str, node: usize) {
        let mut state = self.0.lock();
        let address = state
            .names
            .get(address)
            .map_or(address, String::as_str)
            .to_owned();
        state.addresses.retain(|(known, _)| *known != address);
        state.addresses.push((address, node));
    }

    /// Makes the name `alias` resolve to `address` from now on.
    pub fn alias(&self, alias: &str, address: &str) {
        let mut state = self.0.lock();
        state.names.insert(alias.to_owned(), address.to_owned());
    }

    /// Resolves `address` if it is a registered name, and returns it unchanged otherwise.
    fn resolve_name(&self, address: &str) -> String {
        let state = self.0.lock();
        state
            .names
            .get(address)
            .map_or(address, String::as_str)
            .to_owned()
    }

    /// Drops all further traffic between `one` and `other`.
    pub fn partition(&self, one: usize, other: usize) {
        self.0.lock().partitions.insert((one.min(other), one.max(other)));
    }

    /// After `bytes` more bytes have been sent to `node`, partitions it from every node that sends to it.
    pub fn partition_after(&self, node: usize, bytes: usize) {
        self.0.lock().bytes_until_partition.insert(node, bytes);
    }

    fn count_sent(&self, (from, to): (usize, usize), bytes: usize) {
        let mut state = self.0.lock();
        if let Some(left) = state.bytes_until_partition.get_mut(&to) {
            *left = left.saturating_sub(bytes);
            if *left == 0 {
                state.partitions.insert((from.min(to), from.max(to)));
            }
        }
    }

    /// Drops everything that `from` sends to `node` on connections that `from` opened. Responses from `node`
    /// are still delivered.
    pub fn drop_requests(&self, node: usize, from: usize) {
        self.0.lock().dropping_requests.insert((node, from));
    }

    /// Returns the number of request bytes from `from` to `node` that were dropped.
    pub fn dropped_bytes(&self, node: usize, from: usize) -> usize {
        let state = self.0.lock();
        state.dropped_bytes.get(&(node, from)).copied().unwrap_or(0)
    }

    /// Pauses the responses from `node` on connections that `to` opened, until they are resumed.
    pub fn pause_responses(&self, node: usize, to: usize) {
        self.0.lock().paused_responses.insert((node, to));
    }

    /// Delivers the responses that [`NetworkFaults::pause_responses`] paused.
    pub fn resume_responses(&self, node: usize, to: usize) {
        let mut state = self.0.lock();
        state.paused_responses.remove(&(node, to));
        for waiting in state.paused_readers.drain(..) {
            waiting.wake();
        }
    }

    /// Delays the responses from `node` on connections that `to` opened.
    pub fn delay_responses(&self, node: usize, to: usize, by: Duration) {
        self.0.lock().response_delays.insert((node, to), by);
    }

    /// Removes all faults. Connections that have already lost bytes stay broken.
    pub fn heal(&self) {
        let mut state = self.0.lock();
        state.partitions.clear();
        state.bytes_until_partition.clear();
        state.dropping_requests.clear();
        state.paused_responses.clear();
        state.response_delays.clear();
        for waiting in state.paused_readers.drain(..) {
            waiting.wake();
        }
    }

    /// Returns the number of connection attempts to `node` so far.
    pub fn connect_attempts(&self, node: usize) -> usize {
        let state = self.0.lock();
        state
            .connect_attempts
            .iter()
            .filter(|connect_attempts| **connect_attempts == node)
            .count()
    }

    pub fn is_partitioned(&self, one: usize, other: usize) -> bool {
        self.0
            .lock()
            .partitions
            .contains(&(one.min(other), one.max(other)))
    }

    fn node_at(&self, address: &str) -> Option<usize> {
        let state = self.0.lock();
        let found = state.addresses.iter().find(|(known, _)| known == address);
        found.map(|(_, node)| *node)
    }
}

/// One node's view of the network.
#[derive(Clone, Debug)]
pub struct FaultyNetwork {
    pub node: usize,
    pub faults: NetworkFaults,
}

impl Network for FaultyNetwork {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
        Box::pin(async move {
            let address = &self.faults.resolve_name(address);
            let Some(other) = self.faults.node_at(address) else {
                return TokioNetwork.connect(address).await;
            };
            self.faults.0.lock().connect_attempts.push(other);
            if self.faults.is_partitioned(self.node, other) {
                std::future::pending::<()>().await;
            }
            let inner = TokioNetwork.connect(address).await?;
            let link = (self.node, other);
            let faults = self.faults.clone();
            Ok(Box::new(FaultyStream {
                inner,
                link,
                faults,
                dead: false,
                is_dropping: false,
                delayed: VecDeque::new(),
                due: Box::pin(tokio::time::sleep(Duration::ZERO)),
            }) as BoxStream)
        })
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async move { TokioNetwork.listen(&self.faults.resolve_name(address)).await })
    }

    fn datagrams<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Datagrams>>> {
        TokioNetwork.datagrams(address)
    }

    fn resolve<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<SocketAddr>> {
        TokioNetwork.resolve(address)
    }
}

/// The client side of a connection, which injects the faults for both directions. During a partition, writes
/// are discarded and reads never complete.
struct FaultyStream {
    inner: BoxStream,
    link: (usize, usize),
    faults: NetworkFaults,
    dead: bool,
    /// Whether any written bytes were dropped. If so, later bytes are dropped too, because the peer could not
    /// decode them.
    is_dropping: bool,
    /// Received bytes that are being delayed, with their delivery times. An empty buffer marks the end of the
    /// stream.
    delayed: VecDeque<(Instant, Vec<u8>)>,
    due: Pin<Box<Sleep>>,
}

impl FaultyStream {
    /// Returns the response delay, or `None` if responses are paused.
    fn response_delay(&self, context: &Context<'_>) -> Option<Duration> {
        let pair = (self.link.1, self.link.0);
        let mut state = self.faults.0.lock();
        if state.paused_responses.contains(&pair) {
            state.paused_readers.push(context.waker().clone());
            return None;
        }
        Some(state.response_delays.get(&pair).copied().unwrap_or_default())
    }

    /// Returns whether the next `bytes` bytes must be dropped, and counts them if so.
    fn should_drop(&mut self, bytes: usize) -> bool {
        let pair = (self.link.1, self.link.0);
        let mut state = self.faults.0.lock();
        self.is_dropping |= state.dropping_requests.contains(&pair);
        if self.is_dropping {
            *state.dropped_bytes.entry(pair).or_default() += bytes;
        }
        self.is_dropping
    }

    fn poll_delayed(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
        by: Duration,
    ) -> Poll<io::Result<()>> {
        let mut bytes = [0; 4096];
        loop {
            let ended = self.delayed.back().is_some_and(|(_, bytes)| bytes.is_empty());
            let mut read = ReadBuf::new(&mut bytes);
            if ended
                || Pin::new(&mut self.inner)
                    .poll_read(context, &mut read)?
                    .is_pending()
            {
                break;
            }
            self.delayed
                .push_back((Instant::now() + by, read.filled().to_vec()));
        }
        let Some((due, bytes)) = self.delayed.front_mut() else {
            return Poll::Pending;
        };
        self.due.as_mut().reset(*due);
        std::task::ready!(self.due.as_mut().poll(context));
        let fits = bytes.len().min(buffer.remaining());
        buffer.put_slice(&bytes[..fits]);
        bytes.drain(..fits);
        if bytes.is_empty() && fits > 0 {
            self.delayed.pop_front();
        }
        Poll::Ready(Ok(()))
    }

    fn is_dead(&mut self) -> bool {
        self.dead |= self.faults.is_partitioned(self.link.0, self.link.1);
        self.dead
    }
}

impl AsyncRead for FaultyStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Some(late) = self.response_delay(context) else {
            return Poll::Pending;
        };
        let before = buffer.filled().len();
        let read = if late.is_zero() && self.delayed.is_empty() {
            Pin::new(&mut self.inner).poll_read(context, buffer)
        } else {
            self.poll_delayed(context, buffer, late)
        };
        if self.is_dead() {
            buffer.set_filled(before);
            return Poll::Pending;
        }
        read
    }
}

impl AsyncWrite for FaultyStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.is_dead() || self.should_drop(bytes.len()) {
            return Poll::Ready(Ok(bytes.len()));
        }
        let written = std::task::ready!(Pin::new(&mut self.inner).poll_write(context, bytes))?;
        self.faults.count_sent(self.link, written);
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(context)
    }
}
