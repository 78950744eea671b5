//! Relays a chunk from one vendor to another that the first cannot connect to.
//!
//! The gateway reads only the chunk's header, to find the target. It streams the ciphertext in one direction
//! and the reports in the other, so a relay buffers no more than its HTTP/2 windows. The target checks the
//! access token as for any chunk. It sees the gateway as the sender, so the gateway must reject revoked
//! vendors on its behalf.
//!
//! A vendor that rebuilds a shard reads its sources through the same relay slots. The gateway checks that the
//! caller is the reader that the request names, and the source checks that the access token names that reader.

use super::agents::success_body;
use super::{CHANNEL_READS, CHANNEL_WRITES, NetworkAgents};
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt as _, stream};
use http::HeaderMap;
use http_body::Frame;
use http_body_util::{BodyExt as _, Full, StreamBody};
use parking_lot::Mutex;
use prometheus::IntCounter;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, mpsc};
use tokio::time::timeout;
use ullage_model::codec;
use ullage_model::ids::VendorId;
use ullage_model::limits::CHUNK_BYTES_MAX;
use ullage_model::units::stored_bytes;
use ullage_protocol::chunk::{ChunkHeader, ChunkRejection};
use ullage_protocol::rebuild::ShardReadRequest;
use ullage_protocol::routes;
use ullage_transport::api::{
    StreamRequest, StreamResponse, error_response, level_of, read_message, streaming_response,
};
use ullage_transport::client::IncomingBody;
use ullage_transport::frame::{FrameReader, framed};
use ullage_transport::identity::{Identity, Peer};

/// The maximum number of concurrent relays, in total and for one sender.
const RELAYS_MAX: usize = 64;
const RELAYS_PER_SENDER: usize = 8;
/// Once this many relays are running, only senders without a relay are admitted. A few dishonest vendors
/// therefore cannot lock the others out. Timeouts cannot prevent that, because a vendor can start a new relay
/// whenever one ends.
const RELAYS_SHARED: usize = 32;
const HEADER_BYTES_MAX: usize = 64 * 1024;
/// The length of the digest that follows a chunk.
const DIGEST_BYTES: u64 = 32;
/// How long the header may take to arrive and be accepted by the target.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(30);
/// A relay is aborted when no byte of the chunk has passed for this long. Reports do not count: a target
/// could send them for ever.
const STALL_TIMEOUT: Duration = Duration::from_secs(300);

pub(super) struct Relay {
    agents: NetworkAgents,
    /// Relays in progress, by sender. No count is zero.
    running: Mutex<BTreeMap<VendorId, usize>>,
    relayed_bytes: IntCounter,
}

/// One of the [`RELAYS_MAX`] relays, until it is dropped.
struct Slot {
    relay: Arc<Relay>,
    sender: VendorId,
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut running = self.relay.running.lock();
        match running.get_mut(&self.sender) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(running.remove(&self.sender)),
        }
    }
}

impl Relay {
    pub(super) fn new(agents: NetworkAgents, relayed_bytes: IntCounter) -> Self {
        Self {
            agents,
            running: Mutex::default(),
            relayed_bytes,
        }
    }

    /// Handles `CHUNK_PUT` from a vendor.
    pub(super) async fn put(self: Arc<Self>, peer: Peer, request: StreamRequest) -> StreamResponse {
        let level = level_of(request.headers());
        let slot = match self.admit(peer).await {
            Ok(slot) => slot,
            Err(rejection) => return error_response(&rejection, level),
        };
        let progress = Arc::new(Notify::new());
        let opened = timeout(ACCEPT_TIMEOUT, self.open(request, Arc::clone(&progress))).await;
        let timed_out = |_| Err(link(&"the target did not accept the chunk in time"));
        let reports = match opened.unwrap_or_else(timed_out) {
            Ok(reports) => reports,
            Err(rejection) => return error_response(&rejection, level),
        };
        self.respond(slot, reports.into_data_stream().boxed(), progress)
    }

    /// Handles `SHARD_READ` from a vendor.
    pub(super) async fn read_shard(self: Arc<Self>, peer: Peer, request: StreamRequest) -> StreamResponse {
        let level = level_of(request.headers());
        let slot = match self.admit(peer).await {
            Ok(slot) => slot,
            Err(rejection) => return error_response(&rejection, level),
        };
        let opened = timeout(ACCEPT_TIMEOUT, self.open_shard(slot.sender, request)).await;
        let timed_out = |_| Err(link(&"the source did not respond in time"));
        let shard = match opened.unwrap_or_else(timed_out) {
            Ok(shard) => shard,
            Err(rejection) => return error_response(&rejection, level),
        };
        let progress = Arc::new(Notify::new());
        let (arrived, relayed_bytes) = (Arc::clone(&progress), self.relayed_bytes.clone());
        let mut left = stored_bytes(CHUNK_BYTES_MAX);
        let data = shard.into_data_stream().map(move |data| -> io::Result<Bytes> {
            let data = data?;
            let rest = left.checked_sub(data.len() as u64);
            left = rest.ok_or_else(|| io::Error::other("the shard exceeds the maximum chunk size"))?;
            if !data.is_empty() {
                arrived.notify_one();
            }
            relayed_bytes.inc_by(data.len() as u64);
            Ok(data)
        });
        self.respond(slot, data.boxed(), progress)
    }

    /// Passes `body` on to the sender until it ends, `progress` stalls or the sender is revoked.
    fn respond(
        &self,
        slot: Slot,
        body: BoxStream<'static, io::Result<Bytes>>,
        progress: Arc<Notify>,
    ) -> StreamResponse {
        // Use a separate task, so that the timeout also ends a relay whose sender does not read the response.
        let (output, mut response) = mpsc::channel(1);
        let port = Arc::clone(&self.agents.port);
        tokio::spawn(async move {
            let stalled = async { while timeout(STALL_TIMEOUT, progress.notified()).await.is_ok() {} };
            tokio::select! {
                biased;
                () = output.closed() => {}
                () = pass_on(body, &output) => {}
                () = stalled => tracing::debug!(sender = %slot.sender, "aborted a relayed chunk that made no progress"),
                () = port.revocation_of(slot.sender) => tracing::debug!(sender = %slot.sender, "aborted a relayed chunk of a revoked vendor"),
            }
            drop(slot);
        });
        streaming_response(stream::poll_fn(move |context| response.poll_recv(context)))
    }

    /// Sends the request of `sender` to the source, and returns the body of its response.
    async fn open_shard(
        &self,
        sender: VendorId,
        request: StreamRequest,
    ) -> Result<IncomingBody, ChunkRejection> {
        let request: ShardReadRequest = read_message(request.into_body(), HEADER_BYTES_MAX)
            .await
            .map_err(|_| ChunkRejection::Header("the request for a shard cannot be decoded".to_owned()))?;
        if request.reader != sender {
            let reason = format!("{sender} cannot read on behalf of {}", request.reader);
            return Err(ChunkRejection::AccessToken(reason));
        }
        self.agents.look_up(request.source).await?;
        let target = self.agents.known_target(request.source, CHANNEL_READS)?;
        let body = Full::new(codec::encode(&request));
        let body = body.map_err(|never: Infallible| match never {}).boxed_unsync();
        let opened = self
            .agents
            .client
            .open(&target, routes::SHARD_READ, HeaderMap::new(), body);
        success_body(opened.await).await
    }

    async fn admit(self: &Arc<Self>, peer: Peer) -> Result<Slot, ChunkRejection> {
        let Peer::Authenticated(Identity::Vendor(sender)) = peer else {
            return Err(ChunkRejection::AccessToken(format!("{peer} is not a vendor")));
        };
        self.agents.look_up(sender).await?;
        match self.agents.port.is_revoked(sender) {
            Some(false) => {}
            Some(true) => return Err(ChunkRejection::AccessToken(format!("{sender} is revoked"))),
            None => return Err(link(&format!("the gateway does not know {sender} yet"))),
        }
        if !take_slot(&mut self.running.lock(), sender) {
            return Err(ChunkRejection::Overloaded);
        }
        Ok(Slot {
            relay: Arc::clone(self),
            sender,
        })
    }

    /// Starts the request to the target, and returns the body of its response.
    async fn open(
        &self,
        request: StreamRequest,
        progress: Arc<Notify>,
    ) -> Result<IncomingBody, ChunkRejection> {
        // The reports are passed on unread, so the target must encode them for the sender's format level.
        let mut headers = HeaderMap::new();
        headers.insert(routes::FORMAT_LEVEL, level_of(request.headers()).into());
        let mut reader = FrameReader::new(request.into_body());
        let encoded = reader
            .message(HEADER_BYTES_MAX)
            .await
            .map_err(|error| link(&error))?;
        let encoded = encoded.ok_or(ChunkRejection::Cut)?;
        let header: ChunkHeader =
            codec::decode(&encoded).map_err(|error| ChunkRejection::Header(error.to_string()))?;
        let hop = header.route.first();
        let hop = hop.ok_or_else(|| ChunkRejection::Header("its route is empty".to_owned()))?;
        if header.plaintext_bytes > CHUNK_BYTES_MAX {
            return Err(ChunkRejection::Header("the chunk is too long".to_owned()));
        }
        self.agents.look_up(hop.vendor).await?;
        let target = self.agents.known_target(hop.vendor, CHANNEL_WRITES)?;
        let relayed_bytes = self.relayed_bytes.clone();
        let expected = stored_bytes(header.plaintext_bytes) + DIGEST_BYTES;
        let data = stream::try_unfold((reader, expected), move |(mut reader, left)| {
            let (progress, relayed_bytes) = (Arc::clone(&progress), relayed_bytes.clone());
            async move {
                let Some(data) = reader.data().await.map_err(io::Error::other)? else {
                    return Ok::<_, io::Error>(None);
                };
                let left = left.checked_sub(data.len() as u64);
                let left =
                    left.ok_or_else(|| io::Error::other("the chunk is longer than its header says"))?;
                progress.notify_one();
                relayed_bytes.inc_by(data.len() as u64);
                Ok(Some((data, (reader, left))))
            }
        });
        let body = stream::iter([Ok(framed(&encoded))]).chain(data);
        let body = StreamBody::new(body.map(|bytes| bytes.map(Frame::data))).boxed_unsync();
        success_body(
            self.agents
                .client
                .open(&target, routes::CHUNK_PUT, headers, body)
                .await,
        )
        .await
    }
}

/// Counts one more relay of `sender` in `running`, unless a limit forbids it.
fn take_slot(running: &mut BTreeMap<VendorId, usize>, sender: VendorId) -> bool {
    let of_sender = running.get(&sender).copied().unwrap_or(0);
    let limit = if of_sender == 0 { RELAYS_MAX } else { RELAYS_SHARED };
    let is_free = of_sender < RELAYS_PER_SENDER && running.values().sum::<usize>() < limit;
    if is_free {
        running.insert(sender, of_sender + 1);
    }
    is_free
}

async fn pass_on(mut body: BoxStream<'static, io::Result<Bytes>>, output: &mpsc::Sender<io::Result<Bytes>>) {
    while let Some(bytes) = body.next().await {
        let has_failed = bytes.is_err();
        if output.send(bytes).await.is_err() || has_failed {
            return;
        }
    }
}

fn link(reason: &impl ToString) -> ChunkRejection {
    ChunkRejection::Link(reason.to_string())
}

#[cfg(test)]
mod tests {
    use super::take_slot;
    use std::collections::BTreeMap;
    use ullage_model::ids::VendorId;

    #[test]
    fn other_vendors_get_one_relay_each_when_shared_slots_are_taken() {
        let mut running = BTreeMap::new();
        for vendor in 1..=40 {
            let taken = (0..20).filter(|_| take_slot(&mut running, VendorId(vendor)));
            let expected = match vendor {
                1..=4 => 8,
                5..=36 => 1,
                _ => 0,
            };
            assert_eq!(taken.count(), expected, "vendor {vendor}");
        }
    }
}
