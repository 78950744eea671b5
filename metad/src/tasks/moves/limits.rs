//! Applies vendors' monthly traffic limits to moves, and postpones repair for vendors that are allowed to be
//! offline for longer.
//!
//! Both delay repair, except for a chunk that is on its last available copy. Such a repair is *urgent*: it
//! may use the traffic that vendors keep in reserve, and it never waits for an offline vendor. For an
//! erasure-coded chunk, the equivalent is to have no more shards than decoding needs.

use super::send::MoveRoute;
use super::{PlannerInputs, RESCAN_INTERVAL};
use crate::leader::moves::Inner;
use std::time::Duration;
use ullage_model::fat::moves::{self, Need, Obstacle};
use ullage_model::fat::query;
use ullage_model::fat::rows::{ChunkCounts, CopyRow, CopyState, Health, StoredChunk, VendorState};
use ullage_model::store::{Read, StoreError};
use ullage_model::traffic::TrafficState;

/// The pause between two passes grows by one second for this many postponed chunks.
const POSTPONED_PER_SECOND: u64 = 10_000;
/// The longest such pause. It limits the delay of a repair that the chunk counts do not reveal.
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// Returns the pause between two passes over the repair queue. It is longer while the queue holds only
/// postponed or lost chunks, so that the leader does not rescan them continuously, and rebalancing can run.
pub(super) fn pause_between_passes(counts: &ChunkCounts, postponed: u64) -> Duration {
    if counts.last > 0 || counts.misplaced > 0 || counts.degraded > postponed {
        return RESCAN_INTERVAL;
    }
    Duration::from_secs((counts.degraded + counts.lost) / POSTPONED_PER_SECOND)
        .clamp(RESCAN_INTERVAL, PAUSE_MAX)
}

impl<R: Read> PlannerInputs<'_, R> {
    /// Returns the action that `chunk` needs, within the vendors' traffic limits.
    pub(super) fn need(&self, chunk: &StoredChunk) -> Result<Need, StoreError> {
        let need = moves::next_step(self.rows, self.vendors, chunk)?;
        let (Need::Blocked(_), Some(with_reserves)) = (&need, &self.roster.with_reserves) else {
            return Ok(need);
        };
        Ok(match moves::next_step(self.rows, with_reserves, chunk)? {
            repair @ (Need::Copy { .. } | Need::Rebuild { .. }) if self.is_urgent(chunk) => repair,
            Need::Copy { .. } | Need::Rebuild { .. } => Need::Blocked(Obstacle::TrafficLimit),
            _ if self.online_copies(chunk) >= chunk.row.needed()
                && self.available_copies(chunk) < chunk.row.needed() =>
            {
                Need::Blocked(Obstacle::TrafficLimit)
            }
            _ => need,
        })
    }

    /// Whether `chunk` lacks copies and has none to spare on online vendors.
    pub(super) fn is_urgent(&self, chunk: &StoredChunk) -> bool {
        chunk.health.lacks_copies() && self.online_copies(chunk) <= chunk.row.needed()
    }

    /// Whether the repair of `chunk` can wait, because it has an available copy to spare and the missing
    /// ones are expected back.
    pub(super) fn is_postponed(&self, chunk: &StoredChunk) -> Result<bool, StoreError> {
        let (copies, expected_back) = (|| chunk.row.local_copies(), &self.roster.expected_back);
        let is_expected =
            |copy: &&CopyRow| copy.state == CopyState::Offline && expected_back.contains(&copy.vendor);
        let expected = copies().filter(is_expected).count();
        // A drain cannot finish before its chunks have all their copies.
        let is_draining = copies().any(|copy| copy.state == CopyState::Leaving);
        if expected == 0
            || is_draining
            || chunk.health != Health::Degraded
            || self.available_copies(chunk) <= chunk.row.needed()
        {
            return Ok(false);
        }
        let counted = chunk
            .row
            .count_distinct(|copy| copy.state == CopyState::Good || is_expected(&copy));
        Ok(query::class(self.rows, &chunk.class)?
            .is_some_and(|class| counted >= class.rule_for(chunk.row.shape()).copies as usize))
    }

    /// Drops the sources that are near their monthly limit, as long as another source can reach a target.
    pub(super) fn spare_limited_sources(&self, inner: &Inner, route: &mut MoveRoute) {
        let is_unlimited = |vendor| {
            let view = self.vendors.get(vendor);
            view.is_some_and(|view| view.traffic == TrafficState::Normal)
        };
        let reaches_target = |from| {
            route
                .targets
                .iter()
                .any(|to| !inner.has_failed(from, *to, self.now))
        };
        if route
            .sources
            .iter()
            .any(|(_, from)| is_unlimited(*from) && reaches_target(*from))
        {
            route.sources.retain(|(_, from)| is_unlimited(*from));
        }
    }

    /// Returns the number of readable copies, or distinct shards, of `chunk` on online vendors.
    fn online_copies(&self, chunk: &StoredChunk) -> usize {
        chunk
            .row
            .count_distinct(|copy| self.traffic_if_online(copy).is_some())
    }

    /// Returns the number of copies, or distinct shards, of `chunk` that clients can read.
    fn available_copies(&self, chunk: &StoredChunk) -> usize {
        let is_below_limit = |state| state < TrafficState::AtLimit;
        chunk
            .row
            .count_distinct(|copy| self.traffic_if_online(copy).is_some_and(is_below_limit))
    }

    /// Returns the traffic state of the vendor of `copy`, if the copy is readable and the vendor online.
    fn traffic_if_online(&self, copy: &CopyRow) -> Option<TrafficState> {
        let view = self
            .vendors
            .get(copy.vendor)
            .filter(|_| copy.state.is_readable())?;
        matches!(view.row.state, VendorState::Healthy | VendorState::Stale).then_some(view.traffic)
    }
}

#[cfg(test)]
mod tests {
    use super::{ChunkCounts, pause_between_passes};

    #[test]
    fn pause_is_long_only_while_every_queued_chunk_is_postponed() {
        let seconds = |last, degraded, misplaced, postponed| {
            let counts = ChunkCounts {
                misplaced,
                degraded,
                last,
                ..ChunkCounts::default()
            };
            pause_between_passes(&counts, postponed).as_secs()
        };
        assert_eq!(seconds(0, 5, 0, 5), 1);
        assert_eq!(seconds(0, 1_000_000, 0, 1_000_000), 60);
        assert_eq!(seconds(1, 999_999, 0, 1_000_000), 1);
        assert_eq!(seconds(0, 1_000_001, 0, 1_000_000), 1);
        assert_eq!(seconds(0, 1_000_000, 1, 1_000_000), 1);
    }
}
