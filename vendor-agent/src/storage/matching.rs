//! Finds the copies of chunks that restored metadata does not list.

use super::Storage;
use crate::error::AgentError;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use ullage_model::fat::adopt::OfferedCopy;
use ullage_model::fat::query::UnderReplicatedChunk;
use ullage_model::fat::salvage;
use ullage_model::ids::{ChunkId, CopyId, LeaseId};
use ullage_model::limits::COPIES_PER_BATCH;

/// The most copies that are searched for a preview. Each takes 24 bytes.
const NEWEST_COPIES_MAX: usize = 2 << 20;

impl Storage {
    /// Returns the copies from the newest leases. The index is ordered by lease, so it cannot be searched for a chunk.
    pub(crate) async fn newest_copies(self: &Arc<Self>) -> Result<BTreeSet<CopyId>, AgentError> {
        let mut newest = VecDeque::new();
        loop {
            let page = self.list(newest.back().copied(), COPIES_PER_BATCH).await?;
            if page.is_empty() {
                return Ok(newest.into_iter().collect());
            }
            newest.drain(..(newest.len() + page.len()).saturating_sub(NEWEST_COPIES_MAX));
            newest.extend(page.iter().map(|entry| entry.copy));
        }
    }

    /// Returns one complete copy from `quarantined` for each chunk or shard that `lacking` matches.
    pub(crate) async fn matching_copies(
        self: &Arc<Self>,
        quarantined: &BTreeSet<CopyId>,
        lacking: &[UnderReplicatedChunk],
    ) -> Result<Vec<OfferedCopy>, AgentError> {
        let mut found = Vec::new();
        for UnderReplicatedChunk { place, chunk } in lacking {
            let mut offered = BTreeSet::new();
            for copy in quarantined.range(copies_of(*chunk)).rev() {
                let known = self.find(*copy).await?;
                let Some(entry) = known.filter(|entry| entry.is_complete()) else {
                    continue;
                };
                let Some((_, piece)) = entry.pieces.first() else {
                    continue;
                };
                if let Some(device_class) = self.devices.class_of(piece.device)
                    && offered.insert(salvage::contents_key(copy.chunk))
                {
                    found.push(OfferedCopy {
                        place: *place,
                        copy: *copy,
                        digest: piece.digest,
                        device_class,
                        pieces: u32::from(piece.pieces),
                    });
                }
            }
        }
        Ok(found)
    }
}

fn copies_of(chunk: ChunkId) -> std::ops::RangeInclusive<CopyId> {
    let copy = |counter, lease| CopyId {
        chunk: ChunkId { counter, ..chunk },
        lease: LeaseId(lease),
    };
    let last = if salvage::is_wildcard(chunk) {
        u32::MAX
    } else {
        chunk.counter
    };
    copy(chunk.counter, 0)..=copy(last, u64::MAX)
}
