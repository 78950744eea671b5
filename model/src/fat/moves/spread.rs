//! Keeps and restores the spread of a chunk over [`machines`] when its copies move.
//!
//! Every move prefers a machine that has less than its share of the chunk. Repair takes any vendor if no such
//! machine can take the copy now, because a copy beside another is better than none. A drain, offloading and
//! rebalancing never make a well-spread chunk misplaced, and wait instead.

use super::{Need, Obstacle, Placing, Sources, VendorView, Vendors, counted_site, counted_sites, targets};
use crate::fat::rows::{ClassRow, CopyRow, MoveReason, StoredChunk};
use crate::fat::site::Site;
use crate::fat::trust::Limits;
use crate::fat::{machines, placement};

/// The spread that a chunk should have after a move.
#[derive(Clone, Copy)]
pub(super) struct SpreadGoal {
    preferred: usize,
    minimum: usize,
}

impl SpreadGoal {
    /// `required` is the result of [`machines::required_spread`].
    pub(super) fn new(
        vendors: &Vendors,
        rule: &ClassRow,
        chunk: &StoredChunk,
        required: usize,
        reason: MoveReason,
    ) -> Self {
        let readable = chunk.row.local_copies().filter(|copy| copy.state.is_readable());
        let holders = readable.filter_map(|copy| vendors.get(copy.vendor));
        let may_wait = required > 0
            && !matches!(reason, MoveReason::Repair | MoveReason::Placement)
            && !holders.clone().any(|view| view.plan.forced);
        let minimum = if may_wait {
            let sites: Vec<Site<'_>> = holders.map(VendorView::site).collect();
            machines::spread(&sites, machines::share(rule)).min(required)
        } else {
            0
        };
        Self {
            preferred: required,
            minimum,
        }
    }

    /// Returns the `candidates` that suit this goal for another copy beside those at `held`.
    pub(super) fn filter<'a>(
        self,
        rule: &ClassRow,
        held: &[Site<'_>],
        mut candidates: Vec<&'a VendorView>,
        needed_space: u64,
    ) -> Result<Vec<&'a VendorView>, Obstacle> {
        let share = machines::share(rule);
        let spread = machines::spread(held, share);
        if spread >= self.preferred {
            return Ok(candidates);
        }
        let adds = |view: &&VendorView| machines::count_beside(held, view.site()) < share;
        let later_copies = (rule.copies as usize).saturating_sub(held.len() + 1);
        if candidates
            .iter()
            .any(|view| adds(view) && view.free_for(rule) >= needed_space)
        {
            candidates.retain(adds);
        } else if spread + later_copies < self.minimum {
            return Err(Obstacle::Machine);
        }
        Ok(candidates)
    }
}

/// Returns whether `chunk`, which is misplaced, satisfies every part of `rule` other than the spread.
pub(super) fn is_only_crowded(vendors: &Vendors, rule: &ClassRow, chunk: &StoredChunk) -> bool {
    let held = counted_sites(vendors, rule, chunk, None);
    Limits::of(rule).useful_copies(&held, placement::required_zones(rule)) == rule.copies as usize
}

/// Returns the move of one copy off a machine that has more than its share, starting with the fullest disk. The new
/// copy raises the spread, so an old one becomes surplus and the moves end.
pub(super) fn next_step(
    vendors: &Vendors,
    rule: &ClassRow,
    chunk: &StoredChunk,
    sources: &Sources,
    required: usize,
) -> Need {
    let held = counted_sites(vendors, rule, chunk, None);
    let is_crowded = |copy: &&CopyRow| {
        counted_site(vendors, rule, copy)
            .is_some_and(|site| machines::count_beside(&held, site) > machines::share(rule))
    };
    let mut crowded: Vec<&CopyRow> = chunk.row.copies.iter().filter(is_crowded).collect();
    crowded.sort_by_key(|copy| vendors.get(copy.vendor).map(|view| view.free_for(rule)));
    let mut obstacle = Obstacle::NoSource;
    for copy in crowded {
        let contents = chunk.row.contents(copy);
        let mut sources = sources.clone();
        sources.retain(|(source, _)| source.chunk == contents.chunk);
        if sources.is_empty() {
            continue;
        }
        let placing = Placing {
            plaintext_bytes: contents.plaintext_bytes,
            without: Some(copy.vendor),
            goal: SpreadGoal {
                preferred: required,
                minimum: required,
            },
        };
        match targets(vendors, rule, chunk, placing) {
            Ok(targets) => {
                return Need::Copy {
                    sources,
                    targets,
                    reason: MoveReason::Placement,
                    shard: copy.shard(),
                };
            }
            Err(found) => obstacle = found,
        }
    }
    Need::Blocked(obstacle)
}
