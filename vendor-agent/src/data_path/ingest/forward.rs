//! Forwards a chunk to the next hop while it is still arriving, and relays the reports back. Nothing is
//! verified here, because every hop verifies the chunk itself.

use super::reports::Reports;
use super::{AdmittedChunk, Ingest};
use crate::environment::ChunkParts;
use futures::StreamExt as _;
use std::sync::Arc;
use tokio::sync::mpsc;
use ullage_model::ids::VendorId;
use ullage_protocol::chunk::{ChunkHeader, ChunkPart, ChunkRejection, HopReport};

/// The channel to the next hop. It needs no limit of its own, because it holds only parts of one chunk, whose
/// length is checked and whose memory is reserved.
pub(super) type NextHopSender = mpsc::UnboundedSender<Result<ChunkPart, ChunkRejection>>;

/// Starts forwarding the chunk. Returns `None` if this is the last hop.
pub(super) fn start(
    ingest: &Arc<Ingest>,
    admitted: &AdmittedChunk,
    reports: Reports,
) -> Option<NextHopSender> {
    let (_, rest) = admitted.header.route.split_first()?;
    let next = rest.first()?.vendor;
    let header = ChunkHeader {
        route: rest.to_vec(),
        ..admitted.header.clone()
    };
    let (sender, mut receiver) = mpsc::unbounded_channel();
    // The memory stays reserved until the next hop has received all parts or has disconnected.
    let memory = Arc::clone(&admitted.memory);
    let parts: ChunkParts = futures::stream::poll_fn(move |context| {
        let _reserved = &memory;
        receiver.poll_recv(context)
    })
    .boxed();
    let parts = ingest.traffic.pace_upload(header.chunk, parts);
    let ingest = Arc::clone(ingest);
    let me = admitted.local_vendor;
    let hops = rest.len();
    tokio::spawn(async move {
        ingest.metrics.chunks_forwarded.inc();
        let downstream = ingest.peers.put_chunk(next, header, parts).await;
        relay(downstream, next, me, hops, &reports).await;
    });
    Some(sender)
}

/// Relays the downstream reports, at most one outcome per hop, and reports a failure if the next hop sends no
/// outcome. It continues after the sender has stopped listening, so later hops still get the chunk, unless
/// they are slow enough to report progress. Such a transfer would hold this vendor's memory and uplink for a
/// copy that will not be committed.
async fn relay(
    mut downstream: crate::environment::HopReports,
    next: VendorId,
    me: VendorId,
    hops: usize,
    reports: &Reports,
) {
    let mut outcomes = 0;
    let mut has_next_outcome = false;
    while outcomes < hops
        && let Some(report) = downstream.next().await
    {
        if let HopReport::Progress {
            vendor,
            received_bytes,
        } = report
        {
            if reports.is_abandoned() {
                return;
            }
            reports.progress(vendor, received_bytes);
            continue;
        }
        outcomes += 1;
        has_next_outcome |= report.outcome_of() == Some(next);
        reports.outcome(attribute_link_failure(report, next, me)).await;
    }
    if !has_next_outcome {
        let refusal =
            ChunkRejection::Link("the next hop closed the stream without reporting an outcome".to_owned());
        let failed = HopReport::Failed {
            vendor: next,
            from: Some(me),
            refusal,
        };
        reports.outcome(failed).await;
    }
}

/// Marks a failure of the link to the next hop as reported by this vendor, not by that hop.
fn attribute_link_failure(report: HopReport, next: VendorId, me: VendorId) -> HopReport {
    match report {
        HopReport::Failed {
            vendor,
            from: None,
            refusal: refusal @ ChunkRejection::Link(_),
        } if vendor == next => HopReport::Failed {
            vendor,
            from: Some(me),
            refusal,
        },
        other => other,
    }
}
