//! Operations on the set of closed leases. The set only grows, because a closed lease is never reopened.

use super::record::ClosedState;
use ullage_model::fat::query::ClosedLeases;
use ullage_model::ids::LeaseId;

impl ClosedState {
    #[must_use]
    pub fn is_closed(&self, lease: LeaseId) -> bool {
        (lease < self.mark && self.open.binary_search(&lease).is_err())
            || self.closed.binary_search(&lease).is_ok()
    }

    /// Closes `lease`. Returns whether it was open.
    pub fn close(&mut self, lease: LeaseId) -> bool {
        if self.is_closed(lease) {
            return false;
        }
        if lease < self.mark {
            self.open.retain(|open| *open != lease);
        } else {
            self.closed.push(lease);
            self.closed.sort_unstable();
        }
        true
    }

    /// Merges `other` into this set. A lease that is closed in either is closed in the result.
    pub fn merge(&mut self, other: &ClosedState) {
        let mark = self.mark.max(other.mark);
        let mut open: Vec<LeaseId> = self
            .open
            .iter()
            .chain(&other.open)
            .copied()
            .filter(|lease| !self.is_closed(*lease) && !other.is_closed(*lease))
            .collect();
        open.sort_unstable();
        open.dedup();
        let mut closed: Vec<LeaseId> = self
            .closed
            .iter()
            .chain(&other.closed)
            .copied()
            .filter(|lease| *lease >= mark)
            .collect();
        closed.sort_unstable();
        closed.dedup();
        *self = Self { mark, open, closed };
    }
}

impl From<ClosedLeases> for ClosedState {
    fn from(leases: ClosedLeases) -> Self {
        let mut open = leases.open;
        open.sort_unstable();
        Self {
            mark: leases.mark,
            open,
            closed: Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ClosedState;
    use ullage_model::ids::LeaseId;

    fn state(mark: u64, open: &[u64], closed: &[u64]) -> ClosedState {
        let ids = |list: &[u64]| list.iter().copied().map(LeaseId).collect();
        ClosedState {
            mark: LeaseId(mark),
            open: ids(open),
            closed: ids(closed),
        }
    }

    #[test]
    fn merge_is_union_of_closed_leases() {
        let sides = [
            state(5, &[2, 3], &[7]),
            state(9, &[3, 4, 7, 8], &[]),
            state(0, &[], &[1, 12]),
            state(20, &[8, 13], &[21]),
        ];
        for left in &sides {
            for right in &sides {
                let mut merged = left.clone();
                merged.merge(right);
                for lease in (0..25).map(LeaseId) {
                    let expected = left.is_closed(lease) || right.is_closed(lease);
                    assert_eq!(
                        merged.is_closed(lease),
                        expected,
                        "{lease} after merging {left:?} and {right:?}"
                    );
                }
            }
        }
    }

    #[test]
    fn closes_leases_below_and_above_mark() {
        let mut state = state(5, &[2, 3], &[]);
        assert!(state.close(LeaseId(2)) && state.close(LeaseId(6)) && !state.close(LeaseId(1)));
        assert!(state.is_closed(LeaseId(2)) && state.is_closed(LeaseId(6)) && !state.is_closed(LeaseId(3)));
    }
}
