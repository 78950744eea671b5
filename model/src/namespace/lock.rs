//! Object lock: a version cannot be deleted until its retention date, or while it is under a legal hold.
//!
//! Versioning stays enabled in a bucket with object lock, so a write never replaces a version. The only other
//! way to remove one is `delete::one_version`, which calls [`check_removal`] for every caller.
//!
//! A retention expires only when its date has passed on the requester's clock *and* its duration has elapsed
//! in cluster time. A wall clock that is set forward therefore cannot end it early, and cluster downtime
//! extends it.

use crate::cluster_time::{ClusterTime, WallTime};
use crate::codec::versioned;
use crate::fat::ledger::DAY_MS;
use crate::ids::{BucketId, VersionName};
use crate::namespace::request::{Actor, BucketRef, DeleteObject, ObservedVersion};
use crate::namespace::rows::{BucketRow, Metadata, VersionRow, Versioning};
use crate::namespace::{bounds, bucket, delete, keys, revalidate, version};
use crate::rejection::LockProblem;
use crate::reply::Reply;
use crate::retention::Mode;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Read, StoreError};
use serde::{Deserialize, Serialize};

/// How far cluster time may lag without extending a retention. Cluster time falls behind slightly at every
/// election and restart. This is also the most that incorrect clocks can shorten a retention.
pub const CLUSTER_TIME_LAG_MS: u64 = 60_000;

/// The period during which a version cannot be deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    /// Determines who can end the retention early.
    pub mode: Mode,
    /// The retain-until date.
    pub until: WallTime,
    /// The same deadline in cluster time. Computed when the command is applied; the value in the command is
    /// ignored.
    pub until_cluster_time: ClusterTime,
}

impl Retention {
    /// Creates a requested retention, without its deadline in cluster time.
    #[must_use]
    pub fn new(mode: Mode, until: WallTime) -> Self {
        Self {
            mode,
            until,
            until_cluster_time: ClusterTime::default(),
        }
    }

    /// Sets the deadline in cluster time, given that `now` on the requester's clock corresponds to
    /// `cluster_time`.
    pub(crate) fn with_cluster_deadline(self, now: WallTime, cluster_time: ClusterTime) -> Self {
        let left_ms = self.until.0.saturating_sub(now.0);
        Self {
            until_cluster_time: cluster_time.plus(left_ms.saturating_sub(CLUSTER_TIME_LAG_MS)),
            ..self
        }
    }

    /// Returns the remaining duration, or 0 if the retention has expired.
    #[must_use]
    pub fn left_ms(&self, now: WallTime, cluster_time: ClusterTime) -> u64 {
        self.until
            .0
            .saturating_sub(now.0)
            .max(self.until_cluster_time.since(cluster_time))
    }

    fn check_can_end(&self, removal: Removal, cluster_time: ClusterTime) -> Result<(), LockProblem> {
        match self.left_ms(removal.now, cluster_time) {
            0 => Ok(()),
            _ if removal.bypass && self.mode == Mode::Governance => Ok(()),
            left_ms => Err(LockProblem::Retained {
                mode: self.mode,
                until: self.until,
                left_ms,
            }),
        }
    }
}

/// The duration of a default retention.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Period {
    /// Days of 24 hours.
    Days(u32),
    /// Years, including the maximum possible number of leap days, so the period is never shorter than by the
    /// calendar.
    Years(u32),
}

impl Period {
    fn ms(self) -> u64 {
        let days = match self {
            Self::Days(days) => u64::from(days),
            Self::Years(years) => u64::from(years) * 365 + u64::from(years.div_ceil(4)),
        };
        days.saturating_mul(DAY_MS)
    }
}

/// The row of a bucket that has object lock enabled. It exists until the bucket is deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketLock {
    /// The retention of new versions that do not specify one.
    pub default: Option<(Mode, Period)>,
}

versioned!(BucketLock);

/// The context of a request to remove a version or its retention.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Removal {
    /// The time on the requester's clock.
    pub now: WallTime,
    /// Whether to bypass a retention in governance mode. The gateway checks the permission to do so.
    pub bypass: bool,
}

impl Removal {
    /// Creates a removal that does not bypass governance mode.
    #[must_use]
    pub fn at(now: WallTime) -> Self {
        Self { now, bypass: false }
    }
}

/// Commands that change object lock settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockCommand {
    /// Enables object lock on a versioned bucket, or changes its default retention. Returns `Reply::Done`.
    Configure {
        actor: Actor,
        bucket: BucketRef,
        lock: BucketLock,
    },
    /// Changes the retention or legal hold of a version. Returns `Reply::Changed`.
    Change(ChangeLock),
    /// Like `SessionCommand::DeleteObject`, but bypasses a retention in governance mode.
    DeleteBypassing(DeleteObject),
}

/// See [`LockCommand::Change`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeLock {
    pub actor: Actor,
    pub bucket: BucketRef,
    pub key: String,
    /// `None` selects the current version.
    pub version: Option<VersionName>,
    /// The state of the version that the gateway saw, if its authorization depended on it.
    pub seen: Option<ObservedVersion>,
    pub change: LockChange,
}

/// A change to a version's lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockChange {
    /// Sets or removes the retention. Any change other than an extension counts as ending the existing
    /// retention.
    Retention(Option<Retention>, Removal),
    /// Sets or clears the legal hold.
    LegalHold(bool),
}

pub(crate) fn decide(step: &mut Step<'_>, command: &LockCommand) -> Result<Reply, TransitionError> {
    match command {
        LockCommand::Configure { actor, bucket, lock } => {
            let row = revalidate::check_write(step, *actor, *bucket)?;
            configure(step, row, *lock).map(|()| Reply::Done)
        }
        LockCommand::Change(request) => change(step, request),
        LockCommand::DeleteBypassing(request) => delete::object(
            step,
            request,
            Removal {
                now: request.now,
                bypass: true,
            },
        ),
    }
}

/// Enables object lock and increments the bucket's settings version.
pub(crate) fn configure(
    step: &mut Step<'_>,
    row: BucketRow,
    lock: BucketLock,
) -> Result<(), TransitionError> {
    if row.versioning != Versioning::Enabled {
        return Err(LockProblem::NeedsVersioning.into());
    }
    step.put(Column::Buckets, keys::bucket_lock(row.bucket), &lock);
    bucket::settings_changed(step, row)
}

fn change(step: &mut Step<'_>, request: &ChangeLock) -> Result<Reply, TransitionError> {
    bounds::check_key(&request.key)?;
    let bucket = revalidate::check_write(step, request.actor, request.bucket)?;
    of_bucket(step, bucket.bucket)?.ok_or(LockProblem::NotEnabled)?;
    let mut row = version::for_update(
        step,
        bucket.bucket,
        &request.key,
        request.version,
        request.seen.as_ref(),
    )?;
    match request.change {
        LockChange::LegalHold(is_on) => row.metadata.change_extras(|it| it.legal_hold = Some(is_on)),
        LockChange::Retention(requested, removal) => {
            let next = next_retention(
                row.metadata.extras().retention,
                requested,
                removal,
                step.at.cluster_time,
            )?;
            row.metadata.change_extras(|it| it.retention = next);
        }
    }
    version::save_change(step, &bucket, &request.key, row)
}

fn next_retention(
    before: Option<Retention>,
    requested: Option<Retention>,
    removal: Removal,
    cluster_time: ClusterTime,
) -> Result<Option<Retention>, LockProblem> {
    let mut next = requested.map(|it| it.with_cluster_deadline(removal.now, cluster_time));
    match (before, &mut next) {
        (Some(before), Some(next)) if next.mode == before.mode && next.until >= before.until => {
            // Otherwise, setting the retention again from a clock that runs ahead would shorten it.
            next.until_cluster_time = next.until_cluster_time.max(before.until_cluster_time);
        }
        (Some(before), _) => before.check_can_end(removal, cluster_time)?,
        (None, _) => {}
    }
    Ok(next)
}

/// Checks that a version may be deleted.
///
/// # Errors
/// Returns `LegalHold` or `Retained` if the version is locked.
pub fn check_removal(
    metadata: &Metadata,
    removal: Removal,
    cluster_time: ClusterTime,
) -> Result<(), LockProblem> {
    let extras = metadata.extras();
    if extras.legal_hold == Some(true) {
        return Err(LockProblem::LegalHold);
    }
    extras
        .retention
        .map_or(Ok(()), |it| it.check_can_end(removal, cluster_time))
}

/// Starts the retention of a new version, using the bucket's default if the version specifies none.
pub(crate) fn lock_new_version(
    step: &Step<'_>,
    bucket: BucketId,
    row: &mut VersionRow,
) -> Result<(), TransitionError> {
    let requested = row.metadata.extras();
    // A bucket that writes `null` versions cannot have object lock. An imported version may predate the lock,
    // and has exactly the retention that it has at its source.
    let is_imported = step.importing.is_some();
    let lock = if row.label.is_null() && !is_imported {
        None
    } else {
        of_bucket(step, bucket)?
    };
    let Some(lock) = lock else {
        return match (requested.retention, requested.legal_hold) {
            (None, None) => Ok(()),
            _ => Err(LockProblem::NotEnabled.into()),
        };
    };
    let now = row.modified;
    let default = lock
        .default
        .filter(|_| !is_imported)
        .map(|(mode, period)| Retention::new(mode, WallTime(now.0.saturating_add(period.ms()))));
    let retention = requested
        .retention
        .or(default)
        .map(|it| it.with_cluster_deadline(now, step.at.cluster_time));
    row.metadata.change_extras(|it| it.retention = retention);
    Ok(())
}

/// Rejects a change to the versioning state of a bucket that has object lock.
pub(crate) fn check_suspension(rows: &dyn Read, bucket: BucketId) -> Result<(), TransitionError> {
    match of_bucket(rows, bucket)? {
        Some(_) => Err(LockProblem::NeedsVersioning.into()),
        None => Ok(()),
    }
}

pub(crate) fn of_bucket(rows: &dyn Read, bucket: BucketId) -> Result<Option<BucketLock>, StoreError> {
    rows.row(Column::Buckets, &keys::bucket_lock(bucket))
}

pub(crate) fn forget_bucket(step: &mut Step<'_>, bucket: BucketId) -> Result<(), StoreError> {
    step.delete_if_present(Column::Buckets, keys::bucket_lock(bucket))
}
