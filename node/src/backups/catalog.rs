//! The names of the files in a place, and what follows from them: the input of the restore planner, and the files that have expired.
//!
//! Every restore starts a new *timeline*. Within a timeline, a log index always denotes the same committed entry. Segments are
//! therefore not tied to a full backup or to the process that wrote them, and may overlap. A chain never spans two timelines.

use super::prune::Retention;
use anyhow::{Context as _, bail, ensure};
use std::collections::BTreeSet;
use std::fmt;
use ullage_metad::backup::plan::{Incarnations, Item, Kind, Plan, Planner};
use ullage_metad::backup::{BackupError, CLOCK_SKEW_MS, Dated, FILE_EXTENSION, Header, LogSegment};
use ullage_model::cluster_time::WallTime;
use ullage_s3_protocol::time::UnixMs;

pub const LOG_DIRECTORY: &str = "ullage-log/";
const SEGMENT_EXTENSION: &str = ".ullage-log";
/// A day, and two hours for a nightly backup to finish.
const SINGLE_AGE_MAX_MS: u64 = 26 * 3_600_000;
/// A restore of the newest state compares the headers of this many single backups.
const SINGLES_OPENED_MAX: usize = 64;

/// The history of one incarnation of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timeline {
    pub cluster: u128,
    pub founded_ms: WallTime,
}

impl Timeline {
    pub fn of(header: &Header) -> anyhow::Result<Self> {
        let cluster = u128::from_str_radix(&header.cluster, 16);
        Ok(Self {
            cluster: cluster.context("the backup's header has an invalid cluster ID")?,
            founded_ms: header.founded_ms,
        })
    }

    /// Returns a name that sorts before those of all segments that were written since `time_ms`.
    pub fn name_before_segments(self, time_ms: WallTime) -> String {
        let time = UnixMs(time_ms.minus(CLOCK_SKEW_MS).0).amz_date();
        format!("{LOG_DIRECTORY}{:032x}-{time}", self.cluster)
    }
}

/// A file of a continuous backup. Files sort by their position in the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChainFile {
    pub timeline: Timeline,
    /// The index of the last log entry that it includes.
    pub last: u64,
    /// The index of a segment's first entry. `None` for a full backup.
    pub first: Option<u64>,
    pub time_ms: WallTime,
}

impl ChainFile {
    pub fn full(header: &Header) -> anyhow::Result<Self> {
        Ok(Self {
            timeline: Timeline::of(header)?,
            last: header.log_index,
            first: None,
            time_ms: header.time_ms,
        })
    }

    pub fn segment(segment: &LogSegment) -> anyhow::Result<Self> {
        let header = &segment.header;
        Ok(Self {
            timeline: Timeline::of(&header.state)?,
            last: segment.last(),
            first: Some(header.after.saturating_add(1)),
            time_ms: header.time_ms,
        })
    }
}

impl fmt::Display for ChainFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Timeline { cluster, founded_ms }, last) = (self.timeline, self.last);
        let (time, ms) = (UnixMs(self.time_ms.0).amz_date(), self.time_ms.0 % 1000);
        let stem = format!("{cluster:032x}-{time}-{ms:03}-{}", founded_ms.0);
        match self.first {
            None => write!(f, "ullage-{stem}-{last}{FILE_EXTENSION}"),
            Some(first) => write!(f, "{LOG_DIRECTORY}{stem}-{first}-{last}{SEGMENT_EXTENSION}"),
        }
    }
}

pub enum FileName {
    Chain(ChainFile),
    /// A backup that was taken without `--follow`. Its time is rounded down to a second.
    Single {
        cluster: u128,
        time_ms: WallTime,
    },
}

impl FileName {
    pub fn parse(name: &str) -> Option<Self> {
        let stem = match name.strip_prefix(LOG_DIRECTORY) {
            Some(segment) => segment.strip_suffix(SEGMENT_EXTENSION)?,
            None => name.strip_prefix("ullage-")?.strip_suffix(FILE_EXTENSION)?,
        };
        let mut parts = stem.split('-');
        let cluster = u128::from_str_radix(parts.next()?, 16).ok()?;
        let time_ms = WallTime(UnixMs::parse_amz_date(parts.next()?)?.0);
        let numbers: Vec<u64> = parts.map(|part| part.parse().ok()).collect::<Option<_>>()?;
        let (ms, founded_ms, first, last) = match numbers[..] {
            [] if name.ends_with(FILE_EXTENSION) => return Some(Self::Single { cluster, time_ms }),
            [ms @ ..1000, founded_ms, last] => (ms, founded_ms, None, last),
            [ms @ ..1000, founded_ms, first @ (1..), last] => (ms, founded_ms, Some(first), last),
            _ => return None,
        };
        let file = ChainFile {
            timeline: Timeline {
                cluster,
                founded_ms: WallTime(founded_ms),
            },
            last,
            first,
            time_ms: time_ms.plus(ms),
        };
        (file.to_string() == name).then_some(Self::Chain(file))
    }
}

/// The files that restore one state.
#[derive(Debug, Default)]
pub struct Selection {
    pub full: String,
    pub segments: Vec<ChainFile>,
    /// Names the files around a hole that ends `segments` early.
    pub hole: Option<String>,
    pub plan: Plan,
}

impl Selection {
    pub fn single(name: &str) -> Self {
        Self {
            full: name.to_owned(),
            ..Self::default()
        }
    }
}

/// Reads what the names of the files do not show.
pub trait Contents {
    fn dates(&self, segment: ChainFile) -> Result<Vec<Dated>, BackupError>;

    /// Returns the position of a single backup, unless it is unreadable.
    fn position(&self, name: &str) -> Option<ChainFile>;
}

/// The backups in a place.
#[derive(Default)]
pub struct Catalog {
    pub clusters: BTreeSet<u128>,
    fulls: BTreeSet<ChainFile>,
    /// Sorted by their first entries.
    segments: Vec<ChainFile>,
    /// Times and names.
    singles: BTreeSet<(WallTime, String)>,
}

impl Catalog {
    pub fn new(names: &[String]) -> Self {
        let mut catalog = Self::default();
        for name in names {
            match FileName::parse(name) {
                Some(FileName::Chain(file)) => {
                    catalog.clusters.insert(file.timeline.cluster);
                    if file.first.is_some() {
                        catalog.segments.push(file);
                    } else {
                        catalog.fulls.insert(file);
                    }
                }
                Some(FileName::Single { cluster, time_ms }) => {
                    catalog.clusters.insert(cluster);
                    catalog.singles.insert((time_ms, name.clone()));
                }
                None => {}
            }
        }
        catalog
            .segments
            .sort_unstable_by_key(|file| (file.first, file.last));
        catalog
    }

    pub fn newest_full_of_any_timeline(&self) -> Option<ChainFile> {
        self.fulls.last().copied()
    }

    /// Selects the files that restore the state at `until`. The caller checks where they end.
    pub fn select(&self, until: WallTime, contents: &dyn Contents) -> anyhow::Result<Selection> {
        ensure!(
            !self.clusters.is_empty(),
            "the directory or prefix contains no backup; if one was renamed, specify that file"
        );
        ensure!(
            self.clusters.len() == 1,
            "it contains backups of several clusters ({}); move the files of the others away, or specify one file",
            Vec::from_iter(self.clusters.iter().map(|id| format!("{id:032x}"))).join(", ")
        );
        let files = Vec::from_iter(self.files().copied());
        let items = Vec::from_iter(files.iter().map(|file| self.item(file)));
        let incarnations = Incarnations::new(&items);
        let founded = incarnations.choose(&[], until)?;
        if let Some(original) = incarnations.running_beside(founded) {
            bail!(explain_two_writers(original, founded));
        }
        let mut planner = Planner::new(&items, founded, until);
        while let Some(id) = planner.next_to_date() {
            match contents.dates(files[id]) {
                Ok(dates) => planner.add_dates(id, dates, None),
                Err(error) => planner.add_dates(id, Vec::new(), Some(format!("{}: {error}", files[id]))),
            }
        }
        let plan = planner.finish()?;
        if (!plan.is_exact || plan.fulls.is_empty())
            && let Some(name) = self.later_single(until, contents)?
        {
            return Ok(Selection::single(name));
        }
        let Some(full) = plan.fulls.first().map(|id| files[*id]) else {
            let oldest = self.singles.first().map(|(time, _)| time.plus(1000));
            match oldest.filter(|time| until < *time && self.fulls.iter().all(|full| *time < full.time_ms)) {
                Some(time) => bail!(
                    "the earliest time that can be restored is {}",
                    UnixMs(time.0).iso8601()
                ),
                None => bail!(plan.no_full_backup(None)),
            }
        };
        let (segments, hole) = self.segments_after(full, plan.last_index());
        Ok(Selection {
            full: full.to_string(),
            segments,
            hole,
            plan,
        })
    }

    /// Returns a single backup that is closer to `until` than the continuous backup. Its name has a date, but no position.
    fn later_single(&self, until: WallTime, contents: &dyn Contents) -> anyhow::Result<Option<&str>> {
        let singles = || {
            self.singles
                .iter()
                .rev()
                .filter(|(time, _)| time.plus(999) <= until)
        };
        let Some((time, name)) = singles().next() else {
            return Ok(None);
        };
        let end = self.files().copied().filter(|file| file.time_ms <= until).max();
        let is_later = end.is_none_or(|end| end.time_ms < *time);
        if until == WallTime::MAX
            && let Some(latest) = if is_later { contents.position(name) } else { end }
        {
            // The date selects only the timeline, because a clock may have been wrong.
            let opened = singles()
                .take(SINGLES_OPENED_MAX)
                .filter_map(|(_, name)| Some((contents.position(name)?, Some(name.as_str()))));
            let candidates = opened
                .chain(end.map(|end| (end, None)))
                .filter(|(file, _)| file.timeline == latest.timeline);
            return Ok(candidates.max().and_then(|(_, name)| name));
        }
        ensure!(
            !is_later
                || until == WallTime::MAX
                || until.since(*time) <= SINGLE_AGE_MAX_MS
                || self.files().next().is_none(),
            "the continuous backup does not cover the requested time, and the single backup {name} is more than 26 hours \
             older. Choose another time, or specify that file to restore it"
        );
        Ok(is_later.then_some(name.as_str()))
    }

    fn files(&self) -> impl Iterator<Item = &ChainFile> {
        self.fulls.iter().chain(&self.segments)
    }

    fn item(&self, file: &ChainFile) -> Item {
        let index = file.first.map_or(file.last, |first| first - 1);
        // A segment continues the stored log, except after a gap, where a full backup is taken with it.
        let next_full = self
            .fulls
            .range(
                ChainFile {
                    last: index,
                    first: None,
                    time_ms: WallTime(0),
                    ..*file
                }..,
            )
            .next();
        let may_follow_gap = next_full.is_some_and(|full| {
            full.timeline == file.timeline && full.time_ms.since(file.time_ms) <= CLOCK_SKEW_MS
        });
        Item {
            founded: file.timeline.founded_ms,
            kind: file.first.map_or(Kind::Full, |_| Kind::Segment(file.last)),
            index,
            date: file.time_ms,
            stored: if may_follow_gap { 0 } else { index },
        }
    }

    /// Fails if the running `timeline` shares the place with another incarnation of its cluster.
    pub fn check_only_writer(&self, timeline: Timeline) -> anyhow::Result<()> {
        let own = self
            .files()
            .filter(|file| file.timeline.cluster == timeline.cluster);
        let (items, founded) = (
            Vec::from_iter(own.map(|file| self.item(file))),
            timeline.founded_ms,
        );
        if let Some(newer) = items.iter().find(|it| it.founded > founded) {
            bail!(explain_two_writers(founded, newer.founded));
        }
        match Incarnations::new(&items).running_beside(founded) {
            Some(original) => bail!(explain_two_writers(original, founded)),
            None => Ok(()),
        }
    }

    pub fn newest_full(&self, timeline: Timeline) -> Option<ChainFile> {
        self.fulls.iter().copied().rfind(|full| full.timeline == timeline)
    }

    /// Returns the segments that continue `full` up to the index `last`. If a hole ends them early, also describes that.
    pub fn segments_after(&self, full: ChainFile, last: u64) -> (Vec<ChainFile>, Option<String>) {
        let (mut chain, mut end) = (Vec::new(), full);
        for segment in self.segments.iter().filter(|it| it.timeline == full.timeline) {
            if let Some(first) = segment.first.filter(|first| *first > end.last + 1) {
                let hole = format!(
                    "log entries {} to {} are missing between {end} and {segment}",
                    end.last + 1,
                    first - 1
                );
                return (chain, Some(hole));
            }
            if segment.last > end.last {
                if end.last >= last {
                    break;
                }
                end = *segment;
                chain.push(end);
            }
        }
        (chain, None)
    }

    /// Returns the rule that keeps the newest `keep` full backups, and the whole log after the oldest of them. A restore may have
    /// been a mistake, so timelines before `timeline` also stay restorable from `since` on.
    pub fn retention(&self, timeline: Timeline, keep: u32, since: WallTime) -> Option<KeepFrom> {
        let fulls = || {
            self.fulls
                .iter()
                .copied()
                .filter(|full| full.timeline.cluster == timeline.cluster)
        };
        let by_age = fulls()
            .rfind(|full| full.time_ms <= since)
            .or_else(|| fulls().next());
        let earlier = by_age.filter(|full| full.timeline < timeline);
        fulls()
            .rev()
            .take(keep as usize)
            .chain(earlier)
            .min()
            .map(KeepFrom)
    }
}

fn explain_two_writers(original: WallTime, copy: WallTime) -> String {
    format!(
        "both the original cluster and a copy that was restored at {} have written backups here. Stop the backup of the one \
         that you do not need, and move its files away, including those in {LOG_DIRECTORY}. The copy's files match \
         *Z-???-{}-*, and the original's match *Z-???-{}-*",
        UnixMs(copy.0).iso8601(),
        copy.0,
        original.0
    )
}

/// Advises how to restore the part of a chain that precedes a missing or damaged segment.
pub fn restorable_until(time_ms: WallTime) -> String {
    format!(
        "To restore the state before that, set restore_until (for verify, --until) to {}",
        UnixMs(time_ms.0).iso8601()
    )
}

/// Expires the files of a continuous backup that have nothing newer than this full backup.
pub struct KeepFrom(ChainFile);

impl Retention for KeepFrom {
    fn covers(&self, name: &str) -> bool {
        matches!(FileName::parse(name), Some(FileName::Chain(file)) if file.timeline.cluster == self.0.timeline.cluster && file < self.0)
    }

    fn expired(&self, mut names: Vec<String>) -> Vec<String> {
        names.retain(|name| self.covers(name));
        names.sort_unstable();
        names
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ORIGINAL: Timeline = Timeline {
        cluster: 1,
        founded_ms: WallTime(0),
    };
    const RESTORED: Timeline = Timeline {
        cluster: 1,
        founded_ms: hour(100),
    };

    /// Segments have no ticks. A single backup's index is given by its name.
    impl Contents for Vec<(String, u64)> {
        fn dates(&self, file: ChainFile) -> Result<Vec<Dated>, BackupError> {
            Ok(vec![Dated {
                index: file.last,
                date: file.time_ms,
                cluster_time: None,
            }])
        }

        fn position(&self, name: &str) -> Option<ChainFile> {
            let (_, last) = self.iter().find(|(known, _)| known == name)?;
            Some(ChainFile {
                timeline: ORIGINAL,
                last: *last,
                first: None,
                time_ms: hour(0),
            })
        }
    }

    impl Catalog {
        fn plan(&self, until: WallTime) -> anyhow::Result<Selection> {
            self.select(until, &Vec::new())
        }
    }

    #[test]
    fn time_in_a_gap_restores_the_state_before_it_but_a_deleted_segment_is_refused() {
        let segment = |first, last| {
            ChainFile {
                timeline: ORIGINAL,
                last,
                first: Some(first),
                time_ms: hour(last),
            }
            .to_string()
        };
        for (next_full, is_gap) in [(20, true), (30, false)] {
            let names = [
                full(ORIGINAL, 1),
                segment(2, 5),
                segment(20, 21),
                full(ORIGINAL, next_full),
            ];
            let plan = Catalog::new(&names).plan(hour(10)).unwrap().plan;
            assert!(plan.last_index() == 5 && plan.gap_warning().is_some());
            assert_eq!(plan.check_end(5, hour(5), None).is_ok(), is_gap);
        }
    }

    #[test]
    fn single_backup_from_a_wrong_clock_is_not_the_newest() {
        let single = |at| {
            format!(
                "ullage-{:032x}-{}{FILE_EXTENSION}",
                1,
                UnixMs(hour(at).0).amz_date()
            )
        };
        let names = [single(720), single(2), full(ORIGINAL, 3)];
        let positions = vec![(single(720), 1), (single(2), 2)];
        for newest in [1, 2] {
            let selected = Catalog::new(&names[..=newest]).select(WallTime::MAX, &positions);
            assert_eq!(selected.unwrap().full, names[newest]);
        }
    }

    const fn hour(number: u64) -> WallTime {
        WallTime(1_800_000_000_000 + number * 3_600_000)
    }

    fn full(timeline: Timeline, at: u64) -> String {
        let file = ChainFile {
            timeline,
            last: at,
            first: None,
            time_ms: hour(at),
        };
        file.to_string()
    }

    #[test]
    fn rejects_a_place_that_a_restore_drill_has_written_to() {
        let names = [full(ORIGINAL, 90), full(RESTORED, 101), full(ORIGINAL, 114)];
        let restored = Catalog::new(&names[..2]);
        assert_eq!(restored.plan(WallTime::MAX).unwrap().full, names[1]);
        restored.check_only_writer(RESTORED).unwrap();
        restored.check_only_writer(ORIGINAL).unwrap_err();
        let drilled = Catalog::new(&names);
        drilled.check_only_writer(RESTORED).unwrap_err();
        let error = drilled.plan(WallTime::MAX).unwrap_err().to_string();
        assert!(error.contains(&format!("-{}-", hour(100).0)), "{error}");
        assert_eq!(drilled.plan(hour(99)).unwrap().full, names[0]);
    }

    #[test]
    fn earlier_timeline_expires_by_age() {
        let names = [full(ORIGINAL, 66), full(ORIGINAL, 90), full(RESTORED, 101)];
        for (since, expired) in [(0, 0), (77, 0), (100, 1), (101, 2)] {
            let rule = Catalog::new(&names).retention(RESTORED, 1, hour(since)).unwrap();
            assert_eq!(rule.expired(names.to_vec()), names[..expired]);
        }
    }

    #[test]
    fn old_single_backup_does_not_replace_an_expired_chain() {
        let single = format!(
            "ullage-{:032x}-{}{FILE_EXTENSION}",
            1,
            UnixMs(hour(0).0).amz_date()
        );
        let names = [single.clone(), full(ORIGINAL, 90)];
        assert_eq!(Catalog::new(&names).plan(hour(26)).unwrap().full, single);
        let error = Catalog::new(&names).plan(hour(27)).unwrap_err().to_string();
        assert!(error.contains(&single), "{error}");
        assert_eq!(Catalog::new(&names[..1]).plan(hour(27)).unwrap().full, single);
    }

    #[test]
    fn listing_starts_shortly_before_the_given_time() {
        let segment = |time_ms| ChainFile {
            timeline: ORIGINAL,
            last: 2,
            first: Some(1),
            time_ms,
        };
        let names = [
            full(ORIGINAL, 9),
            LOG_DIRECTORY.to_owned(),
            segment(hour(1)).to_string(),
            ORIGINAL.name_before_segments(hour(2)),
            segment(hour(2).minus(CLOCK_SKEW_MS)).to_string(),
        ];
        assert!(names.is_sorted(), "{names:?}");
    }
}
