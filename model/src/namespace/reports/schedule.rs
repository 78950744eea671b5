//! Tracks when inventory reports are due and which session has claimed each one. Every enabled inventory has
//! a row in a queue that is ordered by time, so polling for work reads only the rows that are due. A claim
//! lasts as long as its session: if a gateway dies, its inventory remains due and another gateway can claim
//! it.

use super::configurations::{self, ConfigurationKind, ConfigurationRow};
use crate::cluster_time::WallTime;
use crate::fat;
use crate::fat::ledger::DAY_MS;
use crate::ids::{BucketId, SessionId};
use crate::inventory::{Claim, InventoryName, Run};
use crate::levels::CLOCK_CORRECTION_LEVEL;
use crate::limits::ROWS_PER_COMMAND;
use crate::namespace::bucket;
use crate::rejection::{FeatureReason, Rejection, ReportsProblem};
use crate::reply::{Reply, ReportsReply};
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Direction, KeyRange, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::ops::Bound;

/// The maximum size of a failure reason.
pub const FAILURE_BYTES_MAX: usize = 2048;
/// The delay before a failed run is retried. It doubles with each further failure, up to one day.
const RETRY_MS: u64 = 60_000;
/// The maximum number of rows that a query reads from one queue. This exceeds the number of gateways, each of
/// which claims one inventory at a time.
const SCANNED_MAX: usize = 1000;
/// The maximum number of failure reasons in a [`Backlog`].
const FAILURES_REPORTED_MAX: usize = 10;

/// How often a report is generated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Frequency {
    /// Due at midnight UTC.
    Daily,
    /// Due at the start of Sunday, UTC.
    Weekly,
}

impl Frequency {
    fn next_after(self, now: WallTime) -> WallTime {
        let today = now.0 / DAY_MS;
        let days = match self {
            Self::Daily => 1,
            // Day 0 was a Thursday.
            Self::Weekly => 7 - (today + 4) % 7,
        };
        WallTime((today + days).saturating_mul(DAY_MS))
    }
}

/// The scheduling state of an enabled inventory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    pub frequency: Frequency,
    /// When the next report is due to start.
    pub due: WallTime,
    /// The claim of the session that is generating the report. That session may have ended since.
    pub claim: Option<Claim>,
    /// If the last run failed, the number of consecutive failures and the latest reason.
    pub failure: Option<(u32, String)>,
}

impl Schedule {
    pub(super) fn new(frequency: Frequency, due: WallTime) -> Self {
        Self {
            frequency,
            due,
            claim: None,
            failure: None,
        }
    }

    /// Returns the session that has claimed the inventory, if it is still live.
    fn holder(&self, rows: &dyn Read) -> Result<Option<SessionId>, StoreError> {
        Ok(match self.claim {
            Some(claim) if fat::session::is_live(rows, claim.session)? => Some(claim.session),
            _ => None,
        })
    }

    /// A session may claim an inventory that it already holds, because the response to its claim or its
    /// `Finish` command may have been lost.
    fn is_claimable_by(&self, rows: &dyn Read, session: SessionId) -> Result<bool, StoreError> {
        Ok(self.holder(rows)?.is_none_or(|holder| holder == session))
    }
}

impl InventoryName {
    fn key(&self) -> Bytes {
        configurations::key(self.bucket, ConfigurationKind::Inventory, &self.id)
    }

    /// Returns the inventory's row and schedule, if it exists and is enabled.
    fn read(&self, rows: &dyn Read) -> Result<Option<(ConfigurationRow, Schedule)>, StoreError> {
        let row: Option<ConfigurationRow> = rows.row(Column::Uploads, &self.key())?;
        Ok(row.and_then(|row| row.schedule.clone().map(|schedule| (row, schedule))))
    }

    /// Returns the schedule of an inventory that is in a queue.
    fn queued_schedule(&self, rows: &dyn Read) -> Result<Schedule, StoreError> {
        let schedule = self.read(rows)?.map(|(_, schedule)| schedule);
        schedule.ok_or_else(|| StoreError::Inconsistent(format!("{self:?} is queued, but has no schedule")))
    }

    fn bucket_name(&self, rows: &dyn Read) -> Result<String, StoreError> {
        Ok(bucket::by_index(rows, &self.bucket.0.to_be_bytes())?.name)
    }
}

impl Run {
    /// Returns the row and schedule of the run's inventory, unless the run has lost its claim.
    pub(super) fn claimed_inventory(
        &self,
        rows: &dyn Read,
    ) -> Result<Option<(ConfigurationRow, Schedule)>, StoreError> {
        let found = self.inventory.read(rows)?;
        Ok(found.filter(|(_, schedule)| schedule.claim == Some(self.claim)))
    }
}

/// The state of all inventories. The count of each queue is capped at 1000.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backlog {
    /// Reports that are being generated.
    pub running: u64,
    /// Reports that are due and waiting for a gateway.
    pub waiting: u64,
    /// Inventories whose last run failed.
    pub failing: u64,
    /// Up to ten of the failing inventories: (bucket, id, reason).
    pub failures: Vec<(String, String, String)>,
}

pub(super) fn claim(
    step: &mut Step<'_>,
    session: SessionId,
    inventory: &InventoryName,
    now: WallTime,
) -> Result<Reply, TransitionError> {
    let not_due = || Rejection::Reports(ReportsProblem::NotDue);
    let (mut row, mut schedule) = inventory.read(step)?.ok_or_else(not_due)?;
    if schedule.due > now || !schedule.is_claimable_by(step, session)? {
        return Err(not_due().into());
    }
    let claim = Claim {
        session,
        index: step.at.index,
    };
    schedule.claim = Some(claim);
    row.schedule = Some(schedule);
    step.put(Column::Uploads, inventory.key(), &row);
    Ok(Reply::Reports(Box::new(ReportsReply::Claimed {
        run: Run {
            inventory: inventory.clone(),
            claim,
        },
        bucket: inventory.bucket_name(step)?,
        document: row.document,
    })))
}

pub(super) fn finish(
    step: &mut Step<'_>,
    run: &Run,
    failure: Option<&str>,
    now: WallTime,
) -> Result<Reply, TransitionError> {
    if let Some(long) = failure.filter(|reason| reason.len() > FAILURE_BYTES_MAX) {
        return Err(FeatureReason::FailureTooLong { bytes: long.len() }.into());
    }
    let Some((row, before)) = run.claimed_inventory(step)? else {
        return Ok(Reply::Done);
    };
    let mut next = Schedule::new(before.frequency, before.frequency.next_after(now));
    if let Some(reason) = failure {
        let failed = before.failure.map_or(0, |(times, _)| times);
        let pause_ms = RETRY_MS.saturating_mul(2_u64.saturating_pow(failed)).min(DAY_MS);
        next.due = WallTime(now.0.saturating_add(pause_ms));
        next.failure = Some((failed.saturating_add(1), reason.to_owned()));
    }
    reschedule(step, &run.inventory, row, next);
    Ok(Reply::Done)
}

/// If the leader's clock is being set back to `now`, brings forward the reports that were scheduled while it was ahead.
pub(crate) fn follow_clock(step: &mut Step<'_>, now: WallTime) -> Result<(), StoreError> {
    /// Each inventory changes three rows, and the ledgers need the rest of the command.
    const PER_QUEUE_MAX: usize = ROWS_PER_COMMAND / 12;
    let before = fat::ledger::now(step, step.at.cluster_time)?;
    if step.level < CLOCK_CORRECTION_LEVEL || !before.is_some_and(|before| before.is_far_after(now)) {
        return Ok(());
    }
    for queue in [REGULAR, FAILED] {
        for key in step.row_keys(
            Column::Uploads,
            &KeyRange::prefix(queue),
            Direction::Backward,
            PER_QUEUE_MAX,
        )? {
            if let Some(inventory) = step.row::<InventoryName>(Column::Uploads, &key)?
                && let Some((row, mut schedule)) = inventory.read(step)?
            {
                schedule.due = schedule.due.min(schedule.frequency.next_after(now));
                reschedule(step, &inventory, row, schedule);
            }
        }
    }
    Ok(())
}

fn reschedule(step: &mut Step<'_>, inventory: &InventoryName, mut row: ConfigurationRow, next: Schedule) {
    dequeue(step, inventory.bucket, &row);
    row.schedule = Some(next);
    enqueue(step, inventory.bucket, &row);
    step.put(Column::Uploads, inventory.key(), &row);
}

pub(super) fn next_due(
    rows: &dyn Read,
    session: SessionId,
    now: WallTime,
) -> Result<Option<InventoryName>, StoreError> {
    for inventory in due(rows, now)? {
        if inventory.queued_schedule(rows)?.is_claimable_by(rows, session)? {
            return Ok(Some(inventory));
        }
    }
    Ok(None)
}

/// Returns the inventories that are running, due or failing at `now`.
pub fn backlog(rows: &dyn Read, now: WallTime) -> Result<Backlog, StoreError> {
    let mut backlog = Backlog::default();
    for inventory in due(rows, now)? {
        match inventory.queued_schedule(rows)?.holder(rows)? {
            Some(_) => backlog.running += 1,
            None => backlog.waiting += 1,
        }
    }
    let failing = rows.rows::<InventoryName>(Column::Uploads, &KeyRange::prefix(FAILED), SCANNED_MAX)?;
    backlog.failing = failing.len() as u64;
    for (_, inventory) in failing.into_iter().take(FAILURES_REPORTED_MAX) {
        let (_, reason) = inventory.queued_schedule(rows)?.failure.unwrap_or_default();
        backlog
            .failures
            .push((inventory.bucket_name(rows)?, inventory.id, reason));
    }
    Ok(backlog)
}

/// The queue of inventories that have not run yet or whose last run succeeded.
const REGULAR: &[u8] = b"Rd";
/// The queue of inventories whose last run failed.
const FAILED: &[u8] = b"Rf";

/// Returns the due inventories from both queues, longest overdue first.
fn due(rows: &dyn Read, now: WallTime) -> Result<Vec<InventoryName>, StoreError> {
    let mut found = Vec::new();
    for queue in [REGULAR, FAILED] {
        let end = [queue, &now.0.saturating_add(1).to_be_bytes()].concat();
        let range = KeyRange {
            end: Bound::Excluded(end.into()),
            ..KeyRange::prefix(queue)
        };
        found.extend(rows.rows::<InventoryName>(Column::Uploads, &range, SCANNED_MAX)?);
    }
    found.sort_by_key(|(key, _)| key.slice(REGULAR.len()..));
    Ok(found.into_iter().map(|(_, inventory)| inventory).collect())
}

pub(super) fn enqueue(step: &mut Step<'_>, bucket: BucketId, row: &ConfigurationRow) {
    if let Some(key) = queue_key(bucket, row) {
        let id = row.id.clone();
        step.put(Column::Uploads, key, &InventoryName { bucket, id });
    }
}

pub(super) fn dequeue(step: &mut Step<'_>, bucket: BucketId, row: &ConfigurationRow) {
    if let Some(key) = queue_key(bucket, row) {
        step.delete(Column::Uploads, key);
    }
}

/// The key in `Column::Uploads`: queue, due time, bucket, id.
fn queue_key(bucket: BucketId, row: &ConfigurationRow) -> Option<Bytes> {
    let schedule = row.schedule.as_ref()?;
    let queue = if schedule.failure.is_some() {
        FAILED
    } else {
        REGULAR
    };
    let (due, bucket) = (schedule.due.0.to_be_bytes(), bucket.0.to_be_bytes());
    Some([queue, &due, &bucket, row.id.as_bytes()].concat().into())
}
