//! The names of the files in a place, and what follows from them: the chain to restore, and the files that have expired.
//!
//! Every restore starts a new *timeline*. Within a timeline, a log index always denotes the same committed entry. Segments are
//! therefore not tied to a full backup or to the process that wrote them, and may overlap. A chain never spans two timelines.

use super::prune::Retention;
use anyhow::{Context as _, bail, ensure};
use std::collections::BTreeSet;
use std::fmt;
use ullage_metad::backup::{CLOCK_SKEW_MS, FILE_EXTENSION, Header, LogSegment};
use ullage_model::cluster_time::WallTime;
use ullage_s3_protocol::time::UnixMs;

pub const LOG_DIRECTORY: &str = "ullage-log/";
const SEGMENT_EXTENSION: &str = ".ullage-log";
/// A day, and two hours for a nightly backup to finish.
const SINGLE_AGE_MAX_MS: u64 = 26 * 3_600_000;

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
#[derive(Debug, PartialEq, Eq)]
pub struct Plan {
    pub full: String,
    pub segments: Vec<ChainFile>,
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

    /// Selects the files that restore the state at `until`. Fails rather than silently restore an older state.
    pub fn plan(&self, until: WallTime) -> anyhow::Result<Plan> {
        ensure!(
            !self.clusters.is_empty(),
            "the directory or prefix contains no backup; if one was renamed, specify that file"
        );
        ensure!(
            self.clusters.len() == 1,
            "it contains backups of several clusters ({}); move the files of the others away, or specify one file",
            Vec::from_iter(self.clusters.iter().map(|id| format!("{id:032x}"))).join(", ")
        );
        let timeline = self
            .files()
            .map(|file| file.timeline)
            .filter(|it| it.founded_ms <= until)
            .max();
        if let Some(timeline) = timeline {
            self.check_earlier_timelines_ended(timeline)?;
        }
        let latest = self
            .files()
            .map(|file| file.time_ms)
            .filter(|time| *time <= until)
            .max();
        let full = timeline.and_then(|timeline| self.newest_full(timeline, until));
        let chain = full.map(|full| (full, self.segments_after(full, until)));
        let reaches_until = chain
            .as_ref()
            .and_then(|(_, (segments, _))| segments.last())
            .is_some_and(|last| last.time_ms >= until);
        let single = self
            .singles
            .iter()
            .rfind(|(time_ms, _)| time_ms.plus(999) <= until);
        if let Some((time_ms, name)) = single.filter(|(time_ms, _)| !reaches_until && Some(*time_ms) > latest)
        {
            ensure!(
                until == WallTime::MAX
                    || until.since(*time_ms) <= SINGLE_AGE_MAX_MS
                    || self.files().next().is_none(),
                "the continuous backup does not cover the requested time, and the single backup {name} is more than 26 hours \
                 older. Choose another time, or specify that file to restore it"
            );
            return Ok(Plan {
                full: name.clone(),
                segments: Vec::new(),
            });
        }
        let Some((full, (segments, beyond_gap))) = chain else {
            bail!(self.explain_missing_full(timeline));
        };
        let end = segments.last().unwrap_or(&full);
        if let Some(next) = beyond_gap {
            bail!(
                "log entries {} to {} are missing between {end} and {next}. {}",
                end.last + 1,
                next.first.unwrap_or(next.last) - 1,
                restorable_until(end.time_ms)
            );
        }
        Ok(Plan {
            full: full.to_string(),
            segments,
        })
    }

    fn files(&self) -> impl Iterator<Item = &ChainFile> {
        self.fulls.iter().chain(&self.segments)
    }

    /// Fails if the original cluster kept writing here after `timeline` was restored from it, as in a restore drill.
    fn check_earlier_timelines_ended(&self, timeline: Timeline) -> anyhow::Result<()> {
        let overlapping = self.files().find(|file| {
            file.timeline.cluster == timeline.cluster
                && file.timeline < timeline
                && file.time_ms.since(timeline.founded_ms) > CLOCK_SKEW_MS
        });
        match overlapping {
            Some(file) => bail!(explain_two_writers(file.timeline, timeline)),
            None => Ok(()),
        }
    }

    /// Fails if the running `timeline` shares the place with another incarnation of its cluster.
    pub fn check_only_writer(&self, timeline: Timeline) -> anyhow::Result<()> {
        let newer = self
            .files()
            .find(|file| file.timeline.cluster == timeline.cluster && file.timeline > timeline);
        match newer {
            Some(file) => bail!(explain_two_writers(timeline, file.timeline)),
            None => self.check_earlier_timelines_ended(timeline),
        }
    }

    fn explain_missing_full(&self, timeline: Option<Timeline>) -> String {
        let date = |time_ms: WallTime| UnixMs(time_ms.0).iso8601();
        if let Some(timeline) = timeline
            && self.fulls.first().is_some_and(|full| full.timeline < timeline)
        {
            return format!(
                "the cluster was restored at {}, and no full backup was completed between then and the requested time. \
                 To use the history before that restore, set restore_until (for verify, --until) to an earlier time",
                date(timeline.founded_ms)
            );
        }
        let singles = self.singles.iter().map(|(time_ms, _)| time_ms.plus(1000));
        match self.fulls.iter().map(|full| full.time_ms).chain(singles).min() {
            Some(oldest) => format!(
                "no full backup precedes the requested time or the stored log; the earliest time that can be restored is {}",
                date(oldest)
            ),
            None => "it contains log segments, but no complete full backup".to_owned(),
        }
    }

    pub fn newest_full(&self, timeline: Timeline, until: WallTime) -> Option<ChainFile> {
        self.fulls
            .iter()
            .copied()
            .rfind(|full| full.timeline == timeline && full.time_ms <= until)
    }

    /// Returns the segments that continue `full` up to `until`. If a gap ends them early, also returns the segment after it.
    pub fn segments_after(&self, full: ChainFile, until: WallTime) -> (Vec<ChainFile>, Option<ChainFile>) {
        let (mut chain, mut end) = (Vec::new(), full);
        for segment in self.segments.iter().filter(|it| it.timeline == full.timeline) {
            if segment.last <= end.last || end.time_ms >= until {
                continue;
            }
            if segment.first > Some(end.last + 1) {
                return (chain, Some(*segment));
            }
            end = *segment;
            chain.push(end);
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

fn explain_two_writers(original: Timeline, copy: Timeline) -> String {
    format!(
        "both the original cluster and a copy that was restored at {} have written backups here. Stop the backup of the one \
         that you do not need, and move its files away, including those in {LOG_DIRECTORY}. The copy's files match \
         *Z-???-{}-*, and the original's match *Z-???-{}-*",
        UnixMs(copy.founded_ms.0).iso8601(),
        copy.founded_ms.0,
        original.founded_ms.0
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
