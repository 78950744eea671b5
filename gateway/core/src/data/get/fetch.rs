//! Fetches one block of one chunk, and returns only verified bytes.
//!
//! This module finds the copies: it looks up their vendors, makes an attempt at each site, and
//! locates the chunk again if all attempts fail.

use super::attempt::FetchAttempt;
use super::decode;
use super::off_site::{self, Site};
use super::output::{BlockOutput, PartQueue};
use crate::cluster::session::Session;
use crate::data::engine::Engine;
use crate::data::get::locate::Locator;
use crate::data::get::verify::{FrameSpan, Plaintext as _};
use crate::error::{AbortReason, Error, ReadError};
use crate::limits::{READ_SPIN_UP_TIMEOUT, RELOCATIONS, TRANSFER_STALL_TIMEOUT};
use crate::memory::MemoryPermit;
use bytes::Bytes;
use futures::future::BoxFuture;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;
use ullage_model::fat::rows::{ChunkRow, CopyKind, CopyRow, CopyState, VendorState};
use ullage_model::ids::VendorId;
use ullage_model::namespace::lookup::SpanLocation;
use ullage_model::namespace::rows::Extent;
use ullage_model::traffic::TrafficState;
use ullage_model::units;
use ullage_protocol::frames::BlobKey;

/// How long a block waits for the lookup of vendors that it can be read without.
const OPTIONAL_LOOKUP_TIMEOUT: Duration = Duration::from_millis(250);

/// A range of frames of one chunk that is fetched as a unit.
#[derive(Clone, Debug)]
pub struct ReadBlock {
    /// The blob's key.
    pub key: Arc<BlobKey>,
    pub span: FrameSpan,
    /// The chunk and its copies as last known.
    pub row: ChunkRow,
    /// Plaintext bytes to skip at the start of the first frame.
    pub skip: usize,
    /// Plaintext bytes to return after the skipped ones.
    pub bytes: usize,
    /// The extent by which the chunk is located again.
    pub extent: Extent,
    /// The offset in the object at which `extent` starts.
    pub extent_start: u64,
    /// The offset in the object of the first plaintext byte to return.
    pub offset: u64,
    /// How far the client has read, as an offset in the object.
    pub client_position: Arc<AtomicU64>,
    /// Whether links are the limit, so that the chunk is read from all its copies.
    pub is_split: bool,
    /// For tracing only.
    pub request_id: u64,
}

impl ReadBlock {
    /// Returns the distance from the client's position, so that the block that the client needs next is
    /// admitted first.
    pub(super) fn priority(&self) -> u64 {
        self.offset
            .saturating_sub(self.client_position.load(Ordering::Relaxed))
    }

    /// Returns the index in the blob of the chunk's first frame.
    pub(super) fn chunk_start_frame(&self) -> u64 {
        u64::from(self.span.index) * units::frames(self.span.chunk_bytes)
    }
}

/// Looks up the vendors of `chunk` that a partial view lacks. If the known ones suffice, the lookup may fail, so
/// that the read continues during an outage of the metadata service.
async fn use_holders(session: &Session, chunk: &ChunkRow) -> Result<(), Error> {
    let view = session.view();
    if !view.is_partial {
        return Ok(());
    }
    let known: Vec<&CopyKind> = chunk
        .copies
        .iter()
        .filter(|copy| copy.state.is_readable() && view.state(copy.vendor) == VendorState::Healthy)
        .map(|copy| &copy.kind)
        .collect();
    let vendors: Vec<VendorId> = chunk.copies.iter().map(|copy| copy.vendor).collect();
    if !is_readable_from(&known, chunk.shape().map(|shape| shape.data_shards)) {
        return session.use_vendors(&vendors).await.map(drop);
    }
    let result = tokio::time::timeout(OPTIONAL_LOOKUP_TIMEOUT, session.use_vendors(&vendors)).await;
    if !matches!(result, Ok(Ok(_))) {
        tracing::debug!(
            ?result,
            "cannot look up a chunk's vendors; reading from the known ones"
        );
    }
    Ok(())
}

/// `data_shards` is `None` for a replicated chunk.
fn is_readable_from(copies: &[&CopyKind], data_shards: Option<u8>) -> bool {
    let Some(needed) = data_shards else {
        return copies.contains(&&CopyKind::Whole);
    };
    let shards = copies.iter().filter_map(|kind| match kind {
        CopyKind::Shard(shard) => Some(*shard),
        CopyKind::Whole | CopyKind::Superseded(_) | CopyKind::OffSite => None,
    });
    shards.collect::<BTreeSet<_>>().len() >= usize::from(needed)
}

/// Fetches a block, and looks up its location again if no copy can be read. `stripe_memory` is given
/// for a block that covers a whole stripe, and holds its shards while they are joined or decoded. Returns the parts that
/// were not streamed through `queue`.
///
/// # Errors
/// `Unreadable` if no copy could be read and verified, `TrafficLimit` if a vendor's monthly limit prevents
/// the read, or `SessionLost` if the session has ended.
pub fn fetch(
    engine: Arc<Engine>,
    session: Arc<Session>,
    mut block: ReadBlock,
    permit: Arc<MemoryPermit>,
    stripe_memory: Option<MemoryPermit>,
    queue: Option<Arc<PartQueue>>,
) -> BoxFuture<'static, Result<Vec<Bytes>, Error>> {
    Box::pin(async move {
        use_holders(&session, &block.row).await?;
        let capacity = usize::try_from(block.span.plaintext_bytes()).unwrap_or(usize::MAX);
        let wanted = block.skip..block.skip + block.bytes;
        let mut output = BlockOutput::new(&engine.pool, permit, queue, capacity, wanted);
        if let (Some(_memory), Some(shape)) = (stripe_memory, block.row.shape())
            && off_site::sites(&session, &block.row, false) == [Site::Local]
        {
            let reading = decode::read_stripe(&engine, &session, &block, shape, &mut output);
            if let Err(reason) = Box::pin(reading).await {
                let chunk = block.row.chunk;
                tracing::debug!(%chunk, %reason, "cannot read a whole stripe at once; reading it shard by shard");
            }
        }
        let mut relocations = 0;
        let began = Instant::now();
        while !output.is_complete() {
            if relocations > 0 {
                use_holders(&session, &block.row).await?;
            }
            let before = output.verified_bytes();
            let attempt_began = Instant::now();
            let Err(failure) = try_sites(&engine, &session, &block, &mut output, relocations > 0).await
            else {
                continue;
            };
            if session.has_ended() {
                return Err(Error::SessionLost);
            }
            // An attempt that fetched frames does not count. The number of frames limits how many such attempts
            // there can be.
            relocations += u32::from(output.verified_bytes() == before);
            let may_be_spinning_up = attempt_began.elapsed() >= TRANSFER_STALL_TIMEOUT.min
                && began.elapsed() < READ_SPIN_UP_TIMEOUT
                && !awaits_offline_vendor(&session, &block.row);
            if may_be_spinning_up {
                relocations = relocations.min(RELOCATIONS);
            }
            if relocations > RELOCATIONS {
                let blob = block.key.blob();
                if is_any_at_traffic_limit(&session, &block.row) {
                    return Err(Error::TrafficLimit(blob));
                }
                let chunk = block.row.chunk;
                let is_offline = (failure.is_vendor_unready() && !needs_revoked_vendor(&session, &block.row))
                    || awaits_offline_vendor(&session, &block.row);
                if is_offline {
                    // The leader reports the vendors if they stay offline.
                    tracing::warn!(%blob, %chunk, reason = %failure, "a chunk cannot be read while its vendors are offline");
                } else if is_being_erased(&block.row) {
                    return Err(Error::ReadAborted(AbortReason::DataDeleted));
                } else {
                    tracing::error!(%blob, %chunk, reason = %failure, "no copy of a chunk can be read");
                }
                return Err(Error::Unreadable {
                    blob,
                    is_offline,
                    reason: Box::new(failure),
                });
            }
            let copies = block.row.copies.iter();
            let vendors: Vec<VendorId> = copies.map(|copy| copy.vendor).collect();
            engine.keeper.ensure_vendors_known(&vendors).await?;
            // The next attempt is the last, and a vendor may have restarted at another address. The attempt may succeed without a new
            // view, which is delayed while a mirror's disk spins up.
            if relocations == RELOCATIONS
                && let Err(error) = engine.keeper.refresh().await
            {
                tracing::debug!(%error, "cannot refresh the vendors' addresses before reading a chunk again");
            }
            let span = Locator::relocate(&block.extent, &session, block.offset - block.extent_start).await?;
            match span.place {
                SpanLocation::Chunk { index, row, .. } if index == block.span.index => block.row = row,
                _ => return Err(Error::UnexpectedResponse("a chunk location query")),
            }
        }
        engine.context.metrics.read_bytes.inc_by(block.bytes as u64);
        Ok(output.finish())
    })
}

/// Makes one attempt at each site until one succeeds.
async fn try_sites(
    engine: &Engine,
    session: &Session,
    block: &ReadBlock,
    output: &mut BlockOutput,
    has_failed: bool,
) -> Result<(), ReadError> {
    let mut failure = None;
    for site in off_site::sites(session, &block.row, has_failed) {
        let at_friend = (*site == Site::Friend).then(|| {
            Box::new(ReadBlock {
                row: block.row.off_site_view(),
                ..block.clone()
            })
        });
        let attempt = FetchAttempt::new(engine, session, at_friend.as_deref().unwrap_or(block), output);
        match attempt.run().await {
            Ok(()) => return Ok(()),
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    Err(failure.unwrap_or(ReadError::NoCopies))
}

fn is_being_erased(chunk: &ChunkRow) -> bool {
    !chunk.copies.is_empty() && chunk.copies.iter().all(|copy| copy.state == CopyState::Deleting)
}

/// Whether `chunk` still has enough copies or shards, and the leader reports one of their vendors as offline.
fn awaits_offline_vendor(session: &Session, chunk: &ChunkRow) -> bool {
    let view = session.view();
    let counts = |copy: &CopyRow| copy.state.is_readable() && view.state(copy.vendor) != VendorState::Revoked;
    let is_offline = |copy: &CopyRow| counts(copy) && view.state(copy.vendor) != VendorState::Healthy;
    match chunk.count_distinct(counts) >= chunk.needed() {
        true => chunk.local_copies().any(is_offline),
        false => chunk.off_site_copies().any(is_offline),
    }
}

/// Whether too few copies or shards of `chunk` are on vendors that may return.
fn needs_revoked_vendor(session: &Session, chunk: &ChunkRow) -> bool {
    let view = session.view();
    !chunk.is_readable_from(|copy| view.state(copy.vendor) != VendorState::Revoked)
}

/// Whether a vendor with a readable copy of `chunk` has reported that its traffic limit makes it reject
/// reads.
fn is_any_at_traffic_limit(session: &Session, chunk: &ChunkRow) -> bool {
    let view = session.view();
    let readable = chunk.copies.iter().filter(|copy| copy.state.is_readable());
    readable
        .filter_map(|copy| view.traffic.get(&copy.vendor))
        .any(|report| report.state() >= TrafficState::AtLimit)
}

#[cfg(test)]
mod tests {
    use super::CopyKind::{Shard, Whole};
    use super::is_readable_from;

    #[test]
    fn lookup_is_optional_with_one_copy_or_enough_distinct_shards() {
        assert!(is_readable_from(&[&Whole], None));
        assert!(!is_readable_from(&[], None));
        assert!(is_readable_from(&[&Shard(0), &Shard(2)], Some(2)));
        assert!(!is_readable_from(&[&Shard(0), &Shard(0)], Some(2)));
    }
}
