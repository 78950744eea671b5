//! Receives a chunk's bytes, verifies their digest and length, and reports progress.
//!
//! There is no overall timeout for a chunk. It is aborted when its sender stalls, when its lease closes, or
//! when all chunks together arrive so slowly that they only tie up memory. The rate of a single chunk is not
//! meaningful, because it shares the link with the others.

use super::forward::NextHopSender;
use super::reports::Reports;
use super::{AdmittedChunk, Ingest, Sender};
use crate::environment::ChunkParts;
use bytes::Bytes;
use futures::StreamExt as _;
use std::time::Duration;
use tokio::time::Instant;
use ullage_model::ids::Digest;
use ullage_model::units;
use ullage_protocol::chunk::{ChunkPart, ChunkRejection};

/// How often a waiting upload checks whether its lease has been closed.
const TICK: Duration = Duration::from_secs(1);
/// The shortest time between two progress reports, and before the first.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// The number of ticks without data after which the sender is considered gone.
const IDLE_TICKS: u32 = 30;
/// The time over which the minimum rate is checked.
const RATE_WINDOW: Duration = Duration::from_secs(90);
/// The minimum rate of all chunks together, in bytes per second. It is below the gateways' minimum, so a
/// gateway aborts first.
const BYTES_PER_SECOND_MIN: u64 = 4 * 1024;

/// A complete chunk that matches its sender's digest.
pub(super) struct ReceivedChunk {
    /// The stored bytes, in order.
    pub(super) parts: Vec<Bytes>,
    /// The BLAKE3 digest of `parts`.
    pub(super) digest: Digest,
}

/// Receives the chunk, and forwards each part to the next hop as it arrives.
pub(super) async fn receive(
    ingest: &Ingest,
    admitted: &AdmittedChunk,
    parts: ChunkParts,
    next: Option<NextHopSender>,
    reports: &Reports,
) -> Result<ReceivedChunk, ChunkRejection> {
    let result = receive_parts(ingest, admitted, parts, next.as_ref(), reports).await;
    if let (Err(_), Some(next)) = (&result, &next) {
        // The next hop must not wait for the rest. It may already have disconnected.
        let _ = next.send(Err(ChunkRejection::Cut));
    }
    result
}

/// The current window of the minimum rate.
struct RateWindow {
    began: Instant,
    /// The vendor's total of arrived bytes at that time.
    arrived: u64,
}

impl RateWindow {
    /// Checks the rate if the window is over, given the vendor's total of `arrived` bytes, and starts the
    /// next window.
    fn check(&mut self, now: Instant, arrived: u64) -> Result<(), ChunkRejection> {
        if now < self.began + RATE_WINDOW {
            return Ok(());
        }
        if arrived - self.arrived < RATE_WINDOW.as_secs() * BYTES_PER_SECOND_MIN {
            return Err(ChunkRejection::Cut);
        }
        *self = Self { began: now, arrived };
        Ok(())
    }
}

async fn receive_parts(
    ingest: &Ingest,
    admitted: &AdmittedChunk,
    mut parts: ChunkParts,
    next: Option<&NextHopSender>,
    reports: &Reports,
) -> Result<ReceivedChunk, ChunkRejection> {
    let expected = units::stored_bytes(admitted.header.plaintext_bytes);
    let mut hasher = (admitted.sender == Sender::Other).then(blake3::Hasher::new);
    let mut received = Vec::new();
    let mut length = 0u64;
    let mut reported_at = Instant::now();
    let mut window = RateWindow {
        began: reported_at,
        arrived: ingest.intake.count_arrived(0),
    };
    loop {
        let part = next_part(ingest, admitted, &mut parts).await?;
        if let Some(next) = next {
            // If the next hop has disconnected, the relay task reports that.
            let _ = next.send(Ok(part.clone()));
        }
        match part {
            ChunkPart::Data(bytes) => {
                length += bytes.len() as u64;
                if length > expected {
                    return Err(ChunkRejection::Damaged);
                }
                let now = Instant::now();
                window.check(now, ingest.intake.count_arrived(bytes.len() as u64))?;
                if let Some(hasher) = &mut hasher {
                    hasher.update(&bytes);
                }
                if !bytes.is_empty() {
                    received.push(bytes);
                    if now >= reported_at + PROGRESS_INTERVAL {
                        reported_at = now;
                        reports.progress(admitted.local_vendor, length);
                    }
                }
            }
            ChunkPart::End(digest) => {
                if length != expected || hasher.is_some_and(|it| *it.finalize().as_bytes() != digest.0) {
                    return Err(ChunkRejection::Damaged);
                }
                ingest.metrics.bytes_received.inc_by(length);
                debug_assert_eq!(admitted.memory.bytes(), length);
                return Ok(ReceivedChunk {
                    parts: received,
                    digest,
                });
            }
        }
    }
}

async fn next_part(
    ingest: &Ingest,
    admitted: &AdmittedChunk,
    parts: &mut ChunkParts,
) -> Result<ChunkPart, ChunkRejection> {
    for _ in 0..IDLE_TICKS {
        if ingest.leases.is_closed(admitted.copy.lease) {
            return Err(ChunkRejection::LeaseClosed(admitted.copy.lease));
        }
        match tokio::time::timeout(TICK, parts.next()).await {
            Ok(Some(Ok(part))) => return Ok(part),
            Ok(Some(Err(_)) | None) => return Err(ChunkRejection::Cut),
            Err(_) => {}
        }
    }
    Err(ChunkRejection::Cut)
}
