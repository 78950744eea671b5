//! Selects the incarnation to restore.
//!
//! Every restore founds an incarnation with a higher number, but so does a restored copy of the store, so the highest is not always the store's.
//! Each disk and vendor votes for the newest one that it holds. Only those that had begun by the requested time count,
//! so a restore can be undone by restoring an earlier time.

use super::Item;
use crate::backup::{CLOCK_SKEW_MS, RestoreError, format_time};
use std::collections::{BTreeMap, BTreeSet};
use ullage_model::cluster_time::WallTime;

/// An incarnation that has written this much later than another is probably not just a copy.
const OUTLIVED_MS: u64 = 3_600_000;

/// A disk or vendor, and the incarnations of which it holds an authentic file or mark.
#[derive(Clone, Debug)]
pub struct Witness {
    pub name: String,
    pub holds: BTreeSet<WallTime>,
}

/// The incarnations of one cluster, by their numbers.
#[derive(Debug)]
pub struct Incarnations(BTreeMap<WallTime, Period>);

#[derive(Debug)]
struct Period {
    start: WallTime,
    /// The date of the highest index.
    end: WallTime,
}

impl Incarnations {
    #[must_use]
    pub fn new(items: &[Item]) -> Self {
        let mut periods: BTreeMap<WallTime, Period> = BTreeMap::new();
        for founded in BTreeSet::from_iter(items.iter().map(|it| it.founded)) {
            let own = || items.iter().filter(|it| it.founded == founded);
            let end = own().max_by_key(|it| it.last()).map_or(founded, |it| it.date);
            // The number is in the future if a clock was ahead at this restore or an earlier one. The files then show the start.
            let previous_end = periods.values().map(|it| it.end).filter(|it| *it <= end).max();
            let early = own()
                .map(|it| it.date)
                .filter(|date| founded.since(*date) > CLOCK_SKEW_MS && Some(*date) > previous_end);
            let start = early.min().unwrap_or(founded);
            periods.insert(founded, Period { start, end });
        }
        Self(periods)
    }

    pub fn start(&self, founded: WallTime) -> WallTime {
        self.0.get(&founded).map_or(founded, |it| it.start)
    }

    /// Returns the names of the witnesses that vote for each incarnation.
    pub fn votes(&self, witnesses: &[Witness], until: WallTime) -> BTreeMap<WallTime, Vec<String>> {
        let mut votes: BTreeMap<WallTime, Vec<String>> = BTreeMap::new();
        for witness in witnesses {
            if let Some(founded) = witness.holds.iter().rfind(|it| self.start(**it) <= until) {
                votes.entry(*founded).or_default().push(witness.name.clone());
            }
        }
        votes
    }

    /// # Errors
    /// Fails if the operator has to choose between two incarnations.
    pub fn choose(&self, witnesses: &[Witness], until: WallTime) -> Result<WallTime, RestoreError> {
        let mut ranked = Vec::from_iter(self.votes(witnesses, until));
        ranked.sort_by_key(|(_, names)| names.len());
        let describe = |(founded, names): &(WallTime, Vec<String>)| match founded.0 {
            0 => format!("the original on {}", names.join(", ")),
            _ => format!(
                "the one restored at {} on {}",
                format_time(self.start(*founded)),
                names.join(", ")
            ),
        };
        match ranked.as_slice() {
            [.., one, other] if one.1.len() == other.1.len() => {
                Err(RestoreError::TiedIncarnations(describe(one), describe(other)))
            }
            [losers @ .., winner] => {
                let copy = winner.0;
                let end = |founded: &WallTime| self.0.get(founded).map_or(*founded, |it| it.end);
                // The majority may be disks that were retired before a real restore.
                let has_outlived = |(founded, _): &&(WallTime, _)| {
                    *founded > copy && end(founded).since(end(&copy)) > OUTLIVED_MS
                };
                if let Some(later) = losers.iter().find(has_outlived) {
                    return Err(RestoreError::OutlivedMajority(describe(winner), describe(later)));
                }
                Ok(copy)
            }
            [] => Ok(self
                .0
                .keys()
                .copied()
                .rfind(|it| self.start(*it) <= until)
                .unwrap_or_default()),
        }
    }

    /// Returns an earlier incarnation that kept writing after `founded` had begun, as the original of a copy does.
    #[must_use]
    pub fn running_beside(&self, founded: WallTime) -> Option<WallTime> {
        let found = self
            .0
            .range(..founded)
            .find(|(_, it)| it.end.since(founded) > CLOCK_SKEW_MS);
        found.map(|(original, _)| *original)
    }
}
