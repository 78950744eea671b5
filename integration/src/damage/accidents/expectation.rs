//! Derives what a store owes its clients from the disks that the accidents have left current.

use super::plan::{Growth, Leftover, Plan, Slot, Slots};
use crate::damage::plan::Stop;

#[derive(Clone, Copy, Debug)]
pub struct Expectation {
    /// The metadata is intact, so the store must serve without an operator.
    pub must_serve: bool,
    /// The disks that a start waits for may all be stale, so the store may serve the snapshot until a current one reports.
    pub may_detect_late: bool,
    /// More data disks are stale or absent than the layout tolerates. Reads may fail if the store reports that.
    pub may_lack_chunks: bool,
}

impl Expectation {
    /// `mirrors` are the disks with a current mirror before the accidents. `absent` are those that are still missing.
    pub fn new(plan: &Plan, mirrors: &Slots, absent: &Slots) -> Self {
        let (systems, disks): (Slots, Slots) = plan.slots().into_iter().partition(|it| it.is_system());
        let stale = plan.stale();
        let current = |slots: &Slots, absent: &Slots| {
            let is_absent =
                |slot: &Slot| absent.contains(slot) || absent.contains(&Slot::System(slot.machine()));
            slots.difference(&stale).filter(|it| !is_absent(it)).count()
        };
        let is_mostly_stale = |slots: &Slots| 2 * slots.intersection(&stale).count() > slots.len();
        let can_mislead =
            |witnesses: &Slots| is_mostly_stale(witnesses) || current(witnesses, &plan.missing) == 0;
        let restarts_several = plan.restarting().len() > 1;

        // Machines shut down one at a time, so only two replicas have the last entries, and a rollback may hit one of those.
        let may_lack_last_entries =
            plan.stop == Stop::Clean && restarts_several && !systems.is_disjoint(&plan.rolled_back);
        let has_majority = 2 * current(&systems, absent) > systems.len() && !may_lack_last_entries;
        let paths = disks.len() + usize::from(plan.stray.is_some()) + usize::from(plan.cloned.is_some());
        // A server that has lost only its system disk has nothing older to serve while disks are missing, so they count once they return.
        let is_only_emptied = plan.emptied.is_some() && stale.len() == 1;
        let unused = if is_only_emptied { absent } else { &plan.missing };
        let has_mirror = plan.leftover != Some(Leftover::MirrorDisabled)
            && current(mirrors, unused) > 0
            && 2 * current(&disks, unused) > paths;
        // Without most of its disks, a single server commits nothing.
        let can_commit = systems.len() > 1 || 2 * absent.len() < disks.len() || absent.len() <= plan.parity;

        // A snapshot from before the growth is a sole voter that knows only its own disks.
        let first_disks = disks.iter().copied().filter(|it| it.machine() == 0).collect();
        let may_run_alone = plan.growth == Some(Growth::AfterSnapshot)
            && plan.rolled_back.contains(&Slot::System(0))
            && restarts_several;
        Self {
            must_serve: (has_majority || has_mirror) && can_commit,
            may_detect_late: (is_mostly_stale(&systems) && can_mislead(&disks))
                || (may_run_alone && can_mislead(&first_disks)),
            may_lack_chunks: disks.len() - current(&disks, absent) > plan.parity,
        }
    }
}
