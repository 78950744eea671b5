//! Evaluates a bucket's rules for a version, taking into account its position among the versions of its key.
//!
//! Evaluation changes nothing. It reads at most two more versions of the key than a rule retains.

use super::clock::{Clock, Creation};
use super::rules::{ActionTime, BucketLifecycle, Expiration, Noncurrent, Rule, Subject};
use super::timeline::Dated;
use crate::cluster_time::WallTime;
use crate::ids::{BucketId, VersionId};
use crate::namespace::lock::{self, Removal};
use crate::namespace::rows::{DeleteMarkerRow, UploadRow, VersionEntry, VersionRow};
use crate::namespace::{keys, outbox, version};
use crate::rejection::LockProblem;
use crate::step::{ReadRows, Step};
use crate::store::{Column, Direction, KeyRange, Read, StoreError};
use std::ops::Bound;

/// Amazon's storage classes, in the only order in which objects can transition (S3 user guide, "Supported
/// transitions").
const WATERFALL: [&str; 7] = [
    "STANDARD",
    "STANDARD_IA",
    "INTELLIGENT_TIERING",
    "ONEZONE_IA",
    "GLACIER_IR",
    "GLACIER",
    "DEEP_ARCHIVE",
];

/// A bucket's rules, with the time at which they are evaluated.
#[derive(Debug)]
pub struct RuleEvaluator {
    pub bucket: BucketId,
    pub rules: BucketLifecycle,
    pub clock: Clock,
}

/// The actions that will apply to a version if its key does not change.
#[derive(Debug, Default)]
pub struct PlannedActions {
    pub expires: Option<WallTime>,
    /// The latest transition that is already due, or else the next one.
    pub transition: Option<(WallTime, String)>,
}

impl PlannedActions {
    pub fn due(&self) -> Option<WallTime> {
        self.transition
            .iter()
            .map(|(due, _)| *due)
            .chain(self.expires)
            .min()
    }
}

/// The position of a noncurrent version among the versions of its key.
#[derive(Clone, Copy, Debug)]
struct NoncurrentPosition {
    /// When its successor was created.
    since: Creation,
    /// The number of newer noncurrent versions, counted only as far as the rules require.
    newer: usize,
}

impl RuleEvaluator {
    /// Returns `None` for a bucket without rules. That case needs no disk read.
    pub(super) fn of(step: &Step<'_>, bucket: BucketId) -> Result<Option<Self>, StoreError> {
        let Some(rules) = super::of_bucket(step, bucket)? else {
            return Ok(None);
        };
        Ok(Some(Self {
            bucket,
            rules,
            clock: Clock::of(step)?,
        }))
    }

    /// Returns the number of newer noncurrent versions that each noncurrent action for `key` retains.
    pub(super) fn retained_counts<'a>(&'a self, key: &'a str) -> impl Iterator<Item = usize> {
        self.rules
            .of_key(key)
            .flat_map(Rule::noncurrent)
            .map(|it| it.newer.unwrap_or(0) as usize)
    }

    pub fn upload(&self, rows: &dyn Read, upload: &UploadRow) -> Result<Option<WallTime>, StoreError> {
        let rules = self.rules.matching(Subject::bare(&upload.key, upload.initiated));
        let Some(days) = rules.filter_map(|rule| rule.abort_days).min() else {
            return Ok(None);
        };
        let created = self
            .clock
            .creation(rows, Dated::Upload(upload.upload), upload.initiated)?;
        Ok(Some(self.clock.due(ActionTime::Days(days), created)))
    }

    pub(super) fn creation(&self, rows: &dyn Read, row: &VersionRow) -> Result<Creation, StoreError> {
        self.clock.creation(rows, row.version.into(), row.modified)
    }

    /// Returns when a current version expires.
    pub(super) fn expiration(&self, subject: Subject<'_>, created: Creation) -> Option<WallTime> {
        let times = self
            .rules
            .matching(subject)
            .filter_map(|rule| match rule.expiration? {
                Expiration::At(when) => Some(self.clock.due(when, created)),
                Expiration::DeleteMarkers(_) => None,
            });
        times.min()
    }

    pub fn entry(
        &self,
        rows: &dyn Read,
        key: &str,
        entry: &VersionEntry,
    ) -> Result<PlannedActions, StoreError> {
        match entry {
            VersionEntry::Object(row) => self.object(rows, key, row),
            VersionEntry::DeleteMarker(row) => Ok(PlannedActions {
                expires: self.delete_marker(rows, key, row)?,
                transition: None,
            }),
        }
    }

    pub(super) fn object(
        &self,
        rows: &dyn Read,
        key: &str,
        row: &VersionRow,
    ) -> Result<PlannedActions, StoreError> {
        let subject = Subject::of(key, row);
        if self.rules.matching(subject).next().is_none() || outbox::is_pending(&row.metadata) {
            return Ok(PlannedActions::default());
        }
        let mut actions =
            if version::live(rows, self.bucket, key)?.is_some_and(|live| live.version == row.version) {
                self.current(subject, row, self.creation(rows, row)?)
            } else {
                let position = self.noncurrent_position(rows, key, row.version)?;
                position
                    .map(|position| self.noncurrent(subject, row, position))
                    .unwrap_or_default()
            };
        if outbox::awaits_resync(rows, self.bucket, &row.metadata)? {
            // Postpone expiry by one day at a time. Removing the bucket's replication changes no version, so
            // it would not trigger a re-evaluation.
            actions.expires = actions
                .expires
                .map(|due| due.max(self.clock.after(self.clock.day.0)));
        }
        Ok(actions)
    }

    /// Object lock never prevents a current version from expiring, because in a bucket with object lock,
    /// expiry only adds a delete marker.
    fn current(&self, subject: Subject<'_>, row: &VersionRow, created: Creation) -> PlannedActions {
        let transitions = self.rules.matching(subject).flat_map(|rule| {
            rule.transitions
                .iter()
                .map(move |(when, class)| (self.clock.due(*when, created), class.as_str(), rule))
        });
        PlannedActions {
            expires: self.expiration(subject, created),
            transition: self.transition(row, transitions.collect()),
        }
    }

    fn noncurrent(
        &self,
        subject: Subject<'_>,
        row: &VersionRow,
        position: NoncurrentPosition,
    ) -> PlannedActions {
        let transitions = self.rules.matching(subject).flat_map(|rule| {
            let all = rule.noncurrent_transitions.iter();
            all.filter_map(move |(when, class)| Some((self.due(*when, position)?, class.as_str(), rule)))
        });
        let by_rules = self.removal(subject, position);
        let expires = match lock::check_removal(
            &row.metadata,
            Removal::at(self.clock.reached()),
            self.clock.cluster_time,
        ) {
            Ok(()) => by_rules,
            Err(LockProblem::Retained { left_ms, .. }) => {
                by_rules.map(|due| due.max(self.clock.after_retention(left_ms)))
            }
            // Removing a legal hold changes the version, which triggers a re-evaluation.
            Err(_) => None,
        };
        PlannedActions {
            expires,
            transition: self.transition(row, transitions.collect()),
        }
    }

    fn delete_marker(
        &self,
        rows: &dyn Read,
        key: &str,
        row: &DeleteMarkerRow,
    ) -> Result<Option<WallTime>, StoreError> {
        let subject = Subject::bare(key, row.modified);
        if let Some(position) = self.noncurrent_position(rows, key, row.version)? {
            return Ok(self.removal(subject, position));
        }
        let created = self.clock.creation(rows, row.version.into(), row.modified)?;
        let dates = self
            .rules
            .matching(subject)
            .filter_map(|rule| match rule.expiration? {
                Expiration::At(when) => Some(self.clock.due(when, created)),
                Expiration::DeleteMarkers(is_on) => {
                    is_on.then(|| self.clock.due(ActionTime::Days(0), created))
                }
            });
        let Some(due) = dates.min() else { return Ok(None) };
        let is_only_entry = version::newest(rows, self.bucket, key, Some(row.version))?.is_none();
        Ok(is_only_entry.then_some(due))
    }

    fn removal(&self, subject: Subject<'_>, position: NoncurrentPosition) -> Option<WallTime> {
        self.rules
            .matching(subject)
            .filter_map(|rule| self.due(rule.noncurrent_expiration?, position))
            .min()
    }

    fn due(&self, when: Noncurrent, position: NoncurrentPosition) -> Option<WallTime> {
        let is_retained = position.newer < when.newer.unwrap_or(0) as usize;
        (!is_retained).then(|| {
            self.clock
                .due(ActionTime::Days(when.days.unwrap_or(0)), position.since)
        })
    }

    /// Chooses the transition for a version. Transitions are ordered by due time, and a version never moves
    /// back to an earlier one.
    fn transition(
        &self,
        row: &VersionRow,
        mut candidates: Vec<(WallTime, &str, &Rule)>,
    ) -> Option<(WallTime, String)> {
        let rank = |class: &str| WATERFALL.iter().position(|it| *it == class);
        candidates.retain(|(_, class, rule)| self.rules.is_large_enough(rule, row.bytes, class));
        candidates.sort_by_key(|(due, class, _)| (*due, rank(class)));
        let passed = candidates
            .iter()
            .rposition(|(_, class, _)| *class == row.class)
            .map_or(0, |at| at + 1);
        let mut chosen: Option<(WallTime, &str)> = None;
        for (due, class, _) in candidates.into_iter().skip(passed) {
            let from = chosen.map_or(row.class.as_str(), |(_, class)| class);
            let goes_back = rank(class).is_some() && rank(class) < rank(from);
            if !goes_back && (chosen.is_none() || due <= self.clock.now) {
                chosen = Some((due, class));
            }
        }
        chosen.map(|(due, class)| (due, class.to_owned()))
    }

    /// Returns `None` for the newest entry of a key.
    fn noncurrent_position(
        &self,
        rows: &dyn Read,
        key: &str,
        version: VersionId,
    ) -> Result<Option<NoncurrentPosition>, StoreError> {
        let range = KeyRange {
            start: Bound::Included(keys::versions(self.bucket, key).into()),
            end: Bound::Excluded(keys::version(self.bucket, key, version)),
        };
        let limit = self.retained_counts(key).max().unwrap_or(0) + 1;
        let newer = rows.row_keys(Column::Versions, &range, Direction::Backward, limit)?;
        let Some(successor) = newer.first() else {
            return Ok(None);
        };
        let (version, modified) = match rows.row(Column::Versions, successor)? {
            Some(VersionEntry::Object(row)) => (row.version, row.modified),
            Some(VersionEntry::DeleteMarker(row)) => (row.version, row.modified),
            None => return Ok(None),
        };
        Ok(Some(NoncurrentPosition {
            since: self.clock.creation(rows, version.into(), modified)?,
            newer: newer.len() - 1,
        }))
    }
}
