//! Remembers the names under which vendors keep failing to enrol. Only the names of registered vendors can conflict, which bounds
//! their number.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// Attempts must span this long, because `ullage vendor join` resolves a conflict by choosing another name.
const PERSISTENT_AFTER: Duration = Duration::from_secs(5);
/// Three of a node's retry intervals.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(crate) struct NameConflicts {
    /// The times of the first and the last rejection.
    rejected: BTreeMap<String, (Instant, Instant)>,
}

impl NameConflicts {
    pub(crate) fn record(&mut self, name: &str, now: Instant) {
        self.rejected.entry(name.to_owned()).or_insert((now, now)).1 = now;
    }

    pub(crate) fn resolve(&mut self, name: &str) {
        self.rejected.remove(name);
    }

    pub(crate) fn persistent(&mut self, now: Instant) -> BTreeSet<String> {
        self.rejected.retain(|_, (_, last)| now < *last + FORGOTTEN_AFTER);
        let conflicts = self.rejected.iter();
        conflicts
            .filter(|(_, (first, last))| *last >= *first + PERSISTENT_AFTER)
            .map(|(name, _)| name.clone())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conflict_is_reported_only_while_attempts_continue() {
        let (mut conflicts, start) = (NameConflicts::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        conflicts.record("a", at(0));
        assert!(conflicts.persistent(at(9)).is_empty());
        conflicts.record("a", at(10));
        assert!(conflicts.persistent(at(39)).contains("a"));
        assert!(conflicts.persistent(at(40)).is_empty());
    }
}
