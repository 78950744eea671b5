//! Forwards chunks to the next vendor. Bytes are sent while they are still being received, reports are
//! returned as they arrive, and a link failure is converted into a report.

use super::routes::Routes;
use super::shard_reads;
use crate::environment::{ChunkParts, HopReports, PeerSender, StoredBytes, failed_hop, rejected_by};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt as _, StreamExt as _};
use http::StatusCode;
use http_body::Frame;
use http_body_util::{BodyExt as _, Limited, StreamBody};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;
use ullage_model::codec;
use ullage_model::ids::VendorId;
use ullage_protocol::chunk::{ChunkHeader, ChunkPart, ChunkRejection, HopReport};
use ullage_protocol::rebuild::ShardReadRequest;
use ullage_protocol::routes;
use ullage_transport::api::sequence_header;
use ullage_transport::client::{Client, IncomingBody, Target};
use ullage_transport::frame::{FrameError, framed, messages};
use ullage_transport::identity::Expect;

/// How long the next hop may take to accept or reject a chunk. This is longer than it waits for memory.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the next hop may go without consuming available bytes or sending a report, on a local network.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(15);
/// The size limit of a report. The largest one is a signed list with the maximum number of receipts.
const REPORT_BYTES_MAX: usize = 1024 * 1024;
/// The size limit of a rejection.
const REJECTION_BYTES_MAX: usize = 64 * 1024;

/// The network client for other vendors.
pub struct NetworkPeers {
    client: Client,
    routes: Routes,
}

impl NetworkPeers {
    /// Creates a sender that can reach vendors through `client` once it has learned their addresses.
    #[must_use]
    pub fn new(client: Client) -> Self {
        Self {
            client,
            routes: Routes::default(),
        }
    }

    /// Returns the addresses of the gateways' vendor ports, as announced by the leader.
    pub(crate) fn gateways(&self) -> watch::Receiver<Vec<String>> {
        self.routes.gateways()
    }

    /// Tries the routes to `vendor` in turn. The chunk's bytes are held back until a route has accepted the
    /// header, so that they remain available for the next route.
    async fn send_by_any_route(
        &self,
        vendor: VendorId,
        header: &ChunkHeader,
        parts: ChunkParts,
    ) -> Result<HopReports, ChunkRejection> {
        let (last, others) = self.routes.all(vendor).await?;
        for target in others {
            let (release, deferred) = oneshot::channel::<ChunkParts>();
            let deferred = futures::stream::once(deferred).filter_map(|parts| std::future::ready(parts.ok()));
            let sending = self.send(target.clone(), vendor, header, deferred.flatten().boxed());
            match self.routes.relayed_sends.open(&target, sending.boxed()).await {
                Ok(reports) => {
                    // If the stream was reset in the meantime, the reports contain the error.
                    let _ = release.send(parts);
                    return Ok(reports);
                }
                Err(refusal) if should_try_another_route(&refusal, &target) => {
                    tracing::debug!(%vendor, via = target.address, %refusal, "trying another route for a copy");
                    self.routes.failed(vendor, &target);
                }
                Err(refusal) => return Err(refusal),
            }
        }
        let sending = self.send(last.clone(), vendor, header, parts);
        self.routes.relayed_sends.open(&last, sending.boxed()).await
    }

    /// Sends a chunk for `vendor` to `target`, which is either that vendor or a relaying gateway.
    async fn send(
        &self,
        target: Target,
        vendor: VendorId,
        header: &ChunkHeader,
        parts: ChunkParts,
    ) -> Result<HopReports, ChunkRejection> {
        let progress = Arc::new(Progress::default());
        let headers = sequence_header(header.sequence);
        let header = codec::encode_at(header, self.client.level(&target));
        let bytes = body(&header, parts, Arc::clone(&progress));
        let body = StreamBody::new(bytes.map(|bytes| bytes.map(Frame::data))).boxed_unsync();
        let opened = self.client.open(&target, routes::CHUNK_PUT, headers, body);
        let mut opened = std::pin::pin!(opened);
        let mut response = timeout(RESPONSE_TIMEOUT, opened.as_mut()).await;
        let allowance = match response {
            Ok(_) => Duration::ZERO,
            // On a slow link, both connecting and sending the header need extra time.
            Err(_) => 2 * self.client.allowance(&target),
        };
        if !allowance.is_zero() {
            response = timeout(allowance, opened).await;
        }
        let response = match response {
            Ok(Ok(response)) => response,
            Ok(Err(error)) => return Err(link_error(error.to_string())),
            Err(_) => {
                let waited = (RESPONSE_TIMEOUT + allowance).as_secs();
                return Err(link_error(format!(
                    "{} did not respond within {waited} s",
                    target.address
                )));
            }
        };
        match response.status() {
            StatusCode::OK => {
                let stall_timeout = PROGRESS_TIMEOUT + self.client.allowance(&target);
                Ok(reports(vendor, response.into_body(), progress, stall_timeout))
            }
            StatusCode::CONFLICT => Err(read_rejection(response.into_body()).await),
            status => Err(link_error(format!(
                "{} responded with status {status}",
                target.address
            ))),
        }
    }
}

impl PeerSender for NetworkPeers {
    fn put_chunk(
        &self,
        vendor: VendorId,
        header: ChunkHeader,
        parts: ChunkParts,
    ) -> BoxFuture<'_, HopReports> {
        async move {
            let sent = match self.routes.direct(vendor).await {
                Ok(target) => self.send(target, vendor, &header, parts).await,
                Err(refusal) => Err(refusal),
            };
            reports_or_failure(vendor, sent)
        }
        .boxed()
    }

    fn move_chunk(
        &self,
        vendor: VendorId,
        header: ChunkHeader,
        parts: ChunkParts,
    ) -> BoxFuture<'_, HopReports> {
        async move { reports_or_failure(vendor, self.send_by_any_route(vendor, &header, parts).await) }
            .boxed()
    }

    fn read_shard(&self, request: ShardReadRequest) -> BoxFuture<'_, Result<StoredBytes, ChunkRejection>> {
        async move { shard_reads::read_by_any_route(&self.client, &self.routes, &request).await }.boxed()
    }

    fn set_gateways(&self, addresses: Vec<String>) {
        self.routes.learn_gateways(addresses);
    }

    fn address_needed(&self) -> BoxFuture<'_, ()> {
        self.routes.address_needed.notified().boxed()
    }

    fn set_addresses(&self, addresses: &[(VendorId, String)]) {
        self.routes.learn_vendors(addresses);
    }
}

/// Returns whether another route might succeed. A gateway may be overloaded with relays, but if the vendor
/// itself is overloaded, no other route helps.
pub(super) fn should_try_another_route(refusal: &ChunkRejection, route: &Target) -> bool {
    match refusal {
        ChunkRejection::Link(_) => true,
        ChunkRejection::Overloaded => route.expect == Expect::AnyGateway,
        _ => false,
    }
}

fn reports_or_failure(vendor: VendorId, sent: Result<HopReports, ChunkRejection>) -> HopReports {
    sent.unwrap_or_else(|refusal| rejected_by(vendor, refusal))
}

fn link_error(reason: String) -> ChunkRejection {
    ChunkRejection::Link(reason)
}

/// The progress of a transfer, used to distinguish a stalled next hop from a slow sender.
#[derive(Default)]
struct Progress {
    /// The number of parts passed to the connection.
    parts: AtomicU64,
    /// The connection is waiting for bytes that this agent has not received yet.
    starved: AtomicBool,
}

/// Returns the request body: the encoded header followed by the chunk.
fn body(
    header: &[u8],
    mut parts: ChunkParts,
    progress: Arc<Progress>,
) -> BoxStream<'static, io::Result<Bytes>> {
    let header = framed(header);
    let mut ended = false;
    let bytes = futures::stream::poll_fn(move |context| {
        if ended {
            return Poll::Ready(None);
        }
        let Poll::Ready(part) = parts.poll_next_unpin(context) else {
            progress.starved.store(true, Ordering::Relaxed);
            return Poll::Pending;
        };
        progress.starved.store(false, Ordering::Relaxed);
        progress.parts.fetch_add(1, Ordering::Relaxed);
        ended = !matches!(part, Some(Ok(ChunkPart::Data(_))));
        let bytes = match part.unwrap_or(Err(ChunkRejection::Cut)) {
            Ok(ChunkPart::Data(bytes)) => Ok(bytes),
            Ok(ChunkPart::End(digest)) => Ok(Bytes::copy_from_slice(&digest.0)),
            Err(refusal) => Err(io::Error::other(refusal)),
        };
        Poll::Ready(Some(bytes))
    });
    futures::stream::iter([Ok(header)]).chain(bytes).boxed()
}

/// Returns the reports in `body`. If the stream fails or stalls before the outcome for `vendor` has arrived,
/// adds a link failure for that vendor.
fn reports(
    vendor: VendorId,
    body: IncomingBody,
    progress: Arc<Progress>,
    stall_timeout: Duration,
) -> HopReports {
    let messages = messages(body, REPORT_BYTES_MAX);
    let relaying = (Some(messages), progress, false);
    futures::stream::unfold(relaying, move |(messages, progress, has_outcome)| async move {
        let mut messages = messages?;
        let report = match next_report(&mut messages, &progress, stall_timeout).await {
            Ok(Some(report)) => report,
            // The next hop has sent all its reports.
            Ok(None) => return None,
            Err(_) if has_outcome => return None,
            Err(refusal) => return Some((failed_hop(vendor, refusal), (None, progress, true))),
        };
        let has_outcome = has_outcome || report.outcome_of() == Some(vendor);
        Some((report, (Some(messages), progress, has_outcome)))
    })
    .boxed()
}

async fn next_report(
    messages: &mut BoxStream<'static, Result<Bytes, FrameError>>,
    progress: &Progress,
    stall_timeout: Duration,
) -> Result<Option<HopReport>, ChunkRejection> {
    loop {
        let before = progress.parts.load(Ordering::Relaxed);
        match timeout(stall_timeout, messages.next()).await {
            Ok(None) => return Ok(None),
            Ok(Some(Ok(message))) => {
                let report = codec::decode(&message);
                return report.map(Some).map_err(|error| link_error(error.to_string()));
            }
            Ok(Some(Err(error))) => return Err(link_error(error.to_string())),
            Err(_) => {
                let stuck = progress.parts.load(Ordering::Relaxed) == before;
                if stuck && !progress.starved.load(Ordering::Relaxed) {
                    let waited = stall_timeout.as_secs();
                    return Err(link_error(format!(
                        "the transfer made no progress for {waited} s"
                    )));
                }
            }
        }
    }
}

/// Reads the rejection from the response of a next hop that did not accept the chunk.
pub(super) async fn read_rejection(body: IncomingBody) -> ChunkRejection {
    let collected = Limited::new(body, REJECTION_BYTES_MAX).collect();
    match timeout(RESPONSE_TIMEOUT, collected).await {
        Ok(Ok(collected)) => {
            codec::decode(&collected.to_bytes()).unwrap_or_else(|error| link_error(error.to_string()))
        }
        Ok(Err(error)) => link_error(error.to_string()),
        Err(_) => link_error("timed out reading the next hop's rejection".to_owned()),
    }
}
