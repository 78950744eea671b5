//! An in-memory filter that shows which session outcomes certainly do not exist. Every command of a session
//! looks up its own outcome to detect a retry, and almost none is a retry, so the filter avoids most of these
//! database reads.
//!
//! A session numbers its commands consecutively, and they arrive nearly in that order. A single watermark per
//! session, plus a small set of sequences above it, is therefore enough.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, ControlFlow};
use ullage_model::fat::{keys, query};
use ullage_model::ids::SessionId;
use ullage_model::store::{Change, Column, Direction, KeyRange, Read, StoreError};

/// The maximum number of sequences per session that are tracked above the watermark. Sequences that are never
/// used leave gaps that hold the watermark back.
const TRACKED_SEQUENCES_MAX: usize = 1024;

/// The sequences of one session that may have outcomes.
#[derive(Debug, Default)]
struct SessionOutcomeFilter {
    /// Any sequence below this watermark may have an outcome.
    below: u64,
    /// At or above the watermark, only these sequences may have outcomes.
    others: BTreeSet<u64>,
}

impl SessionOutcomeFilter {
    /// Returns a filter that excludes nothing, so that every lookup reads the database.
    fn unknown() -> Self {
        Self {
            below: u64::MAX,
            others: BTreeSet::from([u64::MAX]),
        }
    }

    fn insert(&mut self, sequence: u64) {
        if sequence >= self.below {
            self.others.insert(sequence);
        }
        if self.others.len() > TRACKED_SEQUENCES_MAX
            && let Some(first) = self.others.first()
        {
            self.below = *first;
        }
        // `u64::MAX` stays in `others`, because the watermark cannot pass it.
        while self.below < u64::MAX && self.others.remove(&self.below) {
            self.below += 1;
        }
    }

    fn may_have(&self, sequence: u64) -> bool {
        sequence < self.below || self.others.contains(&sequence)
    }
}

/// The filter for all sessions.
#[derive(Debug, Default)]
pub(super) struct OutcomeFilter(BTreeMap<SessionId, SessionOutcomeFilter>);

impl OutcomeFilter {
    /// Builds the filter from `state`, with one seek in the outcomes of each session.
    pub(super) fn load(state: &impl Read) -> Result<Self, StoreError> {
        let mut filter = Self::default();
        for row in query::sessions(state)? {
            let mut sequences = SessionOutcomeFilter {
                below: row.forgotten_below,
                ..SessionOutcomeFilter::default()
            };
            let not_forgotten = Bound::Included(keys::outcome(row.session, row.forgotten_below));
            let outcomes = KeyRange::prefix(&keys::session(row.session)).from(not_forgotten);
            state.scan(Column::Outcomes, &outcomes, Direction::Backward, &mut |key, _| {
                match keys::parse_outcome(key) {
                    Some((_, newest)) => {
                        sequences.below = newest;
                        sequences.insert(newest);
                    }
                    None => sequences = SessionOutcomeFilter::unknown(),
                }
                ControlFlow::Break(())
            })?;
            filter.0.insert(row.session, sequences);
        }
        Ok(filter)
    }

    /// Applies one database change. A session's row is written before its outcomes. If it were not, the
    /// filter would exclude nothing for that session.
    pub(super) fn apply(&mut self, change: &Change) {
        match (change.column, &change.value) {
            (Column::Sessions, row) => {
                let Some(id) = keys::tail(&change.key) else { return };
                let session = SessionId(u64::from_be_bytes(id));
                match row {
                    Some(_) => drop(self.0.entry(session).or_default()),
                    None => drop(self.0.remove(&session)),
                }
            }
            (Column::Outcomes, Some(_)) => {
                if let Some((session, sequence)) = keys::parse_outcome(&change.key) {
                    let sequences = self
                        .0
                        .entry(session)
                        .or_insert_with(SessionOutcomeFilter::unknown);
                    sequences.insert(sequence);
                }
            }
            _ => {}
        }
    }

    /// Whether the outcome at `key` may be in the database.
    pub(super) fn may_have(&self, key: &[u8]) -> bool {
        let sequences =
            keys::parse_outcome(key).and_then(|(session, sequence)| Some((self.0.get(&session)?, sequence)));
        sequences.is_none_or(|(sequences, sequence)| sequences.may_have(sequence))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::{Change, Column, OutcomeFilter, Read, SessionId, TRACKED_SEQUENCES_MAX, keys};
    use bytes::Bytes;
    use ullage_model::cluster_time::ClusterTime;
    use ullage_model::codec::encode;
    use ullage_model::fat::rows::{SessionRow, SessionState};
    use ullage_model::store::Memory;

    /// Returns the change for a session whose outcomes below `forgotten_below` are deleted. `None` deletes
    /// the session itself.
    fn session(number: u64, forgotten_below: Option<u64>) -> Change {
        let session = SessionId(number);
        let row = |forgotten_below| SessionRow {
            session,
            gateway: "gateway".to_owned(),
            instance: 0,
            state: SessionState::Live,
            renewed: ClusterTime(0),
            window_start: forgotten_below,
            forgotten_below,
            observed_index: 0,
        };
        Change {
            column: Column::Sessions,
            key: keys::session(session),
            value: forgotten_below.map(|below| encode(&row(below))),
        }
    }

    fn outcome(session: u64, sequence: u64, row: Option<&'static str>) -> Change {
        Change {
            column: Column::Outcomes,
            key: keys::outcome(SessionId(session), sequence),
            value: row.map(Bytes::from),
        }
    }

    /// Returns the next pseudo-random number.
    fn next(state: &mut u64) -> u64 {
        *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        *state >> 33
    }

    #[test]
    fn filter_has_no_false_negatives_and_avoids_reads_for_new_sequences() {
        let (mut rows, mut filter, mut random) = (Memory::default(), OutcomeFilter::default(), 7);
        let mut spared = 0;
        for number in [1, 2] {
            rows.apply([session(number, Some(0))]);
            filter.apply(&session(number, Some(0)));
        }
        for step in 0..20_000_u64 {
            let of = 1 + next(&mut random) % 2;
            // The sequences are nearly in order, with permanent gaps and some repeats.
            let sequence = (step + next(&mut random) % 32).saturating_sub(next(&mut random) % 8) & !1;
            let key = keys::outcome(SessionId(of), sequence);
            let exists = rows.get(Column::Outcomes, &key).unwrap().is_some();
            assert!(filter.may_have(&key) || !exists, "step {step}");
            spared += u32::from(!filter.may_have(&key));
            let value = (!next(&mut random).is_multiple_of(16)).then_some("done");
            let change = outcome(of, sequence, value);
            rows.apply([change.clone()]);
            filter.apply(&change);
            if step.is_multiple_of(4000) {
                filter = OutcomeFilter::load(&rows).unwrap();
            }
            for sequences in filter.0.values() {
                assert!(sequences.others.len() <= TRACKED_SEQUENCES_MAX);
            }
        }
        assert!(spared > 5000, "the filter avoided only {spared} database reads");
    }

    #[test]
    fn unknown_sessions_are_not_filtered() {
        let mut filter = OutcomeFilter::default();
        assert!(filter.may_have(&keys::outcome(SessionId(1), 9)));
        filter.apply(&session(1, Some(0)));
        assert!(!filter.may_have(&keys::outcome(SessionId(1), 9)));
        filter.apply(&session(1, None));
        assert!(filter.may_have(&keys::outcome(SessionId(1), 9)));
        // An outcome arrives before its session's row.
        filter.apply(&outcome(2, 5, Some("done")));
        filter.apply(&session(2, Some(0)));
        for sequence in [5, 9, u64::MAX] {
            assert!(filter.may_have(&keys::outcome(SessionId(2), sequence)));
        }
        assert!(filter.may_have(b"no key of an outcome"));
    }

    #[test]
    fn load_skips_forgotten_outcomes() {
        let mut rows = Memory::default();
        rows.apply([session(1, Some(100)), outcome(1, 7, Some("left over"))]);
        let filter = OutcomeFilter::load(&rows).unwrap();
        let may_have = |sequence| filter.may_have(&keys::outcome(SessionId(1), sequence));
        assert!(may_have(7) && may_have(99) && !may_have(100));
    }

    #[test]
    fn handles_maximum_sequence_number() {
        const LAST: u64 = u64::MAX;
        let mut rows = Memory::default();
        rows.apply([session(1, Some(LAST - 2))]);
        let mut filter = OutcomeFilter::load(&rows).unwrap();
        for sequence in [LAST - 2, LAST - 1, LAST, LAST] {
            let change = outcome(1, sequence, Some("done"));
            rows.apply([change.clone()]);
            filter.apply(&change);
            for filter in [&filter, &OutcomeFilter::load(&rows).unwrap()] {
                assert!(filter.may_have(&change.key), "{sequence}");
            }
        }
    }
}
