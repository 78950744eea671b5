//! Decides what a restore replays, both from the vendors and from a directory or bucket. Nothing here reads a file or a clock.
//!
//! A source describes its files as [`Item`]s. [`Incarnations`] selects one history, in which log indexes order everything. The
//! [`Planner`] translates a requested time into an index once, and the resulting [`Plan`] refers to indexes only.
//!
//! A replay must reach every entry that the backup is known to have stored, so missing and damaged files are refused. Entries that
//! were never stored, because they were idle or purged, form a *gap*. A time in a gap restores the state before it, with a warning.

mod incarnations;
#[cfg(test)]
mod tests;
mod time;

pub use incarnations::{Incarnations, Witness};

use super::{CLOCK_SKEW_MS, Dated, LogSegment, RestoreError, format_time};
use std::collections::BTreeMap;
use ullage_model::cluster_time::WallTime;

/// A file of one cluster's backup, or a mark. The planner refers to it by its position in the source's list.
#[derive(Clone, Copy, Debug)]
pub struct Item {
    /// Identifies the incarnation.
    pub founded: WallTime,
    pub kind: Kind,
    /// The last entry of a full backup or a mark, or the entry that precedes a log file.
    pub index: u64,
    /// For a log file, the date of its first segment's end.
    pub date: WallTime,
    /// The backup had reached this index before the item was written.
    pub stored: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Full,
    /// A log file with one segment, which ends at this index.
    Segment(u64),
    /// A log file with any number of segments.
    Log,
    Mark,
}

impl Item {
    fn is_log(&self) -> bool {
        matches!(self.kind, Kind::Segment(_) | Kind::Log)
    }

    /// Returns the highest index that the item is known to reach.
    fn last(&self) -> u64 {
        match self.kind {
            Kind::Segment(last) => last,
            _ => self.index,
        }
    }

    fn continues(&self, index: u64) -> bool {
        (self.index..self.last()).contains(&index)
    }
}

/// Plans the restore of one incarnation. The source reads each file that [`Self::next_to_date`] names, and then calls [`Self::finish`].
#[derive(Debug)]
pub struct Planner<'a> {
    items: &'a [Item],
    founded: WallTime,
    until: WallTime,
    /// The items of the incarnation, by index.
    ordered: Vec<(usize, Item)>,
    dates: BTreeMap<usize, Vec<Dated>>,
    damage: Option<String>,
}

#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// Newest first. Any of them may be incomplete.
    pub fulls: Vec<usize>,
    /// Sorted by their first index.
    pub logs: Vec<usize>,
    /// Where the replay stops. `None` restores the newest state.
    pub target: Option<Dated>,
    /// The readable log continues beyond the target.
    pub is_cut: bool,
    /// No entry after the target can precede the requested time.
    pub is_exact: bool,
    pub(super) required_index: u64,
    /// What the operator can do if none of `fulls` is readable.
    pub(super) without_full: String,
    gap_end: Option<WallTime>,
    damage: Option<String>,
}

impl<'a> Planner<'a> {
    /// `until` is [`WallTime::MAX`] for the newest state.
    #[must_use]
    pub fn new(items: &'a [Item], founded: WallTime, until: WallTime) -> Self {
        let mut ordered = Vec::from_iter(
            items
                .iter()
                .copied()
                .enumerate()
                .filter(|(_, it)| it.founded == founded),
        );
        ordered.sort_by_key(|(_, it)| (it.index, it.stored));
        Self {
            items,
            founded,
            until,
            ordered,
            dates: BTreeMap::new(),
            damage: None,
        }
    }

    /// Returns a log file that may contain the requested time: one where the files' dates pass that time, or go backwards.
    #[must_use]
    pub fn next_to_date(&self) -> Option<usize> {
        if self.until == WallTime::MAX {
            return None;
        }
        let mut logs = self.ordered.clone();
        // A crash can leave a file without a whole segment.
        logs.retain(|(id, it)| {
            it.is_log() && !(it.kind == Kind::Log && self.dates.get(id).is_some_and(Vec::is_empty))
        });
        logs.sort_by_key(|(_, it)| it.last());
        let mut dates = vec![(None, WallTime(0))];
        // The oldest full backup and the newest mark reveal a clock that was set back within the first or the last file.
        dates.extend(
            self.items()
                .find(|it| it.kind == Kind::Full)
                .map(|full| (logs.first().map(|(id, _)| *id), full.date)),
        );
        dates.extend(logs.iter().map(|(id, it)| (Some(*id), it.date)));
        let mark = self.items().rfind(|it| it.kind == Kind::Mark);
        dates.extend(
            logs.last()
                .zip(mark)
                .map(|((id, _), mark)| (Some(*id), mark.date)),
        );
        dates.push((None, WallTime::MAX));
        let is_unread = |id: &usize| !self.dates.contains_key(id);
        let steps = dates.windows(2).filter(|pair| {
            (pair[0].1..pair[1].1).contains(&self.until) || pair[0].1.since(pair[1].1) > CLOCK_SKEW_MS
        });
        steps
            .flatten()
            .filter_map(|(id, _)| *id)
            .find(is_unread)
            .or_else(|| {
                // The segments of two writers overlap. `finish` reports an ambiguous time.
                let target = self.target().ok()??;
                logs.iter()
                    .filter(|(_, it)| it.continues(target.index))
                    .map(|(id, _)| *id)
                    .find(is_unread)
            })
    }

    /// Records the [`LogSegment::dates`] of a file, and why the rest of it is unreadable.
    pub fn add_dates(&mut self, file: usize, dates: Vec<Dated>, damage: Option<String>) {
        self.dates.insert(file, dates);
        self.damage = self.damage.take().or(damage);
    }

    /// # Errors
    /// Fails if the requested time occurs twice.
    pub fn finish(self) -> Result<Plan, RestoreError> {
        let mut plan = Plan {
            without_full: self.advice_without_full(),
            damage: self.damage.clone(),
            ..Plan::default()
        };
        if self.until < WallTime::MAX {
            let Some(target) = self.target()? else {
                return Ok(plan);
            };
            self.stop_at(target, &mut plan);
        }
        Ok(self.add_files(plan))
    }

    /// Like [`Self::finish`], for a target whose index is known.
    #[must_use]
    pub fn finish_at(self, target: Dated) -> Plan {
        self.add_files(Plan {
            target: Some(target),
            is_cut: true,
            is_exact: true,
            required_index: target.index,
            without_full: "start the other friends".to_owned(),
            ..Plan::default()
        })
    }

    fn add_files(&self, mut plan: Plan) -> Plan {
        let end = plan.last_index();
        for (id, item) in self.ordered.iter().filter(|(_, it)| it.index <= end) {
            plan.required_index = plan.required_index.max(item.stored.min(end));
            match item.kind {
                Kind::Full => plan.fulls.insert(0, *id),
                Kind::Segment(_) | Kind::Log => plan.logs.push(*id),
                Kind::Mark => {}
            }
        }
        plan
    }

    fn stop_at(&self, target: Dated, plan: &mut Plan) {
        let end = target.index;
        plan.target = Some(target);
        plan.is_cut = self
            .dates
            .iter()
            .any(|(id, dates)| self.items[*id].index <= end && dates.iter().any(|it| it.index > end));
        plan.is_exact = plan.is_cut || target.date == self.until;
        // A full backup may have been aborted, so it does not prove that its entries were stored.
        let logged = self
            .points()
            .into_iter()
            .filter(|(it, is_full)| !is_full && it.index <= end);
        let mut required = Vec::from_iter(logged.map(|(it, _)| it.index));
        if !plan.is_exact {
            required.extend(self.items().filter(|it| it.continues(end)).map(Item::last));
            let later = || self.items().filter(|it| it.index > end);
            // The next item reveals a truncated log. After a gap, it records the index at which the log ends.
            required.extend(later().next().map(|it| {
                if it.is_log() && it.date <= self.until {
                    it.index
                } else {
                    it.stored
                }
            }));
            plan.gap_end = later().find(|it| it.kind == Kind::Full).map(|it| it.date);
        }
        plan.required_index = required.into_iter().max().unwrap_or(0);
    }

    fn items(&self) -> impl DoubleEndedIterator<Item = &Item> {
        self.ordered.iter().map(|(_, item)| item)
    }

    fn target(&self) -> Result<Option<Dated>, RestoreError> {
        time::locate(&self.points(), self.until)
    }

    /// Returns all dated indexes in order, each with whether it is a full backup.
    fn points(&self) -> Vec<(Dated, bool)> {
        let mut points = Vec::from_iter(self.dates.values().flatten().map(|it| (*it, false)));
        for item in self.items().filter(|it| it.kind != Kind::Log) {
            let dated = Dated {
                index: item.last(),
                date: item.date,
                cluster_time: None,
            };
            points.push((dated, item.kind == Kind::Full));
        }
        points.sort_by_key(|(it, _)| (it.index, it.date));
        points.dedup_by_key(|(it, is_full)| (it.index, it.date, *is_full));
        points
    }

    fn advice_without_full(&self) -> String {
        let fulls = self.items.iter().filter(|it| it.kind == Kind::Full);
        match fulls.min_by_key(|it| (it.founded, it.index)) {
            Some(first) if first.founded < self.founded => {
                let start = Incarnations::new(self.items).start(self.founded);
                format!(
                    "the cluster was restored at {}. To return to the history before that, and lose every later write, set restore_until to {}",
                    format_time(start),
                    format_time(start.minus(1))
                )
            }
            Some(first) if first.date > self.until => format!(
                "the earliest time that can be restored is {}",
                format_time(first.date)
            ),
            _ => "bring back the vendors or files that hold one, or restore another backup".to_owned(),
        }
    }
}

impl Plan {
    #[must_use]
    pub fn last_index(&self) -> u64 {
        self.target.map_or(u64::MAX, |target| target.index)
    }

    /// Drops the entries that follow the target.
    pub fn cut(&self, segment: &mut LogSegment) {
        if let Some(target) = self.target {
            segment.truncate(target);
        }
    }

    /// Returns the error for a plan whose full backups are all unreadable, or that has none.
    #[must_use]
    pub fn no_full_backup(&self, damage: Option<String>) -> RestoreError {
        RestoreError::NoFullBackup {
            damage,
            advice: self.without_full.clone(),
        }
    }

    /// # Errors
    /// Fails if a replay that ends at `index` and `time`, because of `damage`, lacks stored writes from before the requested time.
    pub fn check_end(&self, index: u64, time: WallTime, damage: Option<String>) -> Result<(), RestoreError> {
        if index >= self.required_index {
            return Ok(());
        }
        let cause = format!(
            "it had reached log entry {}: {}. Bring back the vendors or files that hold the rest",
            self.required_index,
            damage
                .as_ref()
                .or(self.damage.as_ref())
                .map_or("the next entries are missing", String::as_str)
        );
        Err(RestoreError::Incomplete { index, time, cause })
    }

    /// Returns a warning if the requested time is in a gap. The files do not show whether the missing entries were idle.
    #[must_use]
    pub fn gap_warning(&self) -> Option<String> {
        Some(format!(
            "the requested time is in a gap of the backup, so the older state at {} is restored. Unless the store was idle, writes \
             are missing. To include all writes of the gap, restore the time {}",
            format_time(self.target?.date),
            format_time(self.gap_end?)
        ))
    }
}
