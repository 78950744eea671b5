//! Starting a new epoch after a restore from backup, or after recovery from the loss of a majority of the
//! metadata nodes.
//!
//! The restored table does not contain what the lost nodes acknowledged later, so ids that look unused may
//! already be in use. Every id that the FAT allocates carries the epoch in its top 16 bits, so a new epoch
//! guarantees fresh ids, and vendors reject orders and access tokens from older epochs. Several restores may
//! start from the same backup and briefly share an epoch. The id counters therefore also jump to a value
//! derived from the wall clock, and [`raise`] moves the epoch above any that a vendor has seen. Vendors
//! follow the incarnation that was founded last.
//!
//! Copies from earlier epochs that the FAT does not reference are *quarantined*. They may be all that remains
//! of data written after the backup, so their vendors keep them until a chunk needs them ([`super::adopt`])
//! or an operator has them deleted ([`end_quarantine`]).

use crate::cluster_time::WallTime;
use crate::fat::rows::{BackupRow, ClusterRow, CountersRow, IncarnationRow, QuarantineRow};
use crate::fat::{cluster, keys, lineage, query, session};
use crate::ids::{COUNTER_BITS, ClusterId, Epoch};
use crate::levels::{BACKUP_LEVEL, CLOCK_CORRECTION_LEVEL, RESTORED_INDEX_LEVEL};
use crate::rejection::{ClusterReason, ClusterState, Rejection};
use crate::reply::Reply;
use crate::step::{LogPosition, ReadRows, Step, TransitionError};
use crate::store::{Change, Column, Direction, KeyRange, Read, StoreError};
use bytes::Bytes;

/// The start of a new epoch, with the row changes that establish it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewEpoch {
    /// The cluster keeps its id.
    pub cluster: ClusterId,
    pub epoch: Epoch,
    /// The table's new log index. It is greater than any index of an earlier epoch, so new versions and
    /// garbage entries, which are ordered by index, sort after all existing ones.
    pub index: u64,
    /// These rows must be written before the table is read.
    pub changes: Vec<Change>,
}

/// The text with which earlier releases reject those commands. They store no outcome for it in the session.
pub(crate) const UNDECIDABLE: &str = "the command cannot be decided";

/// An incarnation may allocate 2 to this power ids per second on average before they can collide with those
/// of a later incarnation.
const IDS_PER_SECOND_BITS: u32 = 16;
/// 2020-01-01 in seconds since 1970, the origin for time-derived id counters.
pub(crate) const FIRST_SECOND: u64 = 1_577_836_800;

/// Returns the first id counter of an incarnation that starts at `now`. Two incarnations restored from the
/// same backup therefore share no ids, even though their epochs may be equal for a while.
fn first_counter(now: WallTime) -> u64 {
    era_of(now) << IDS_PER_SECOND_BITS
}

/// Returns the second in which an incarnation was founded, counted from 2020. It is 0 for the first one of a store.
#[must_use]
pub fn era_of(founded: WallTime) -> u64 {
    (founded.0 / 1000)
        .saturating_sub(FIRST_SECOND)
        .min(u32::MAX.into())
}

/// Returns the era of the incarnation that allocated `id`. It is later once that has allocated 65,536 ids of the same kind.
#[must_use]
pub fn era_of_id(id: u64) -> u64 {
    (id % (1 << COUNTER_BITS)) >> IDS_PER_SECOND_BITS
}

/// Whether `id` was allocated by the incarnation that was founded at `founded`, or by a later one.
#[must_use]
pub fn is_allocated_since(id: u64, founded: WallTime) -> bool {
    era_of_id(id) >= era_of(founded)
}

/// Starts a new epoch for the table `rows`, which is at log `index`. The new incarnation is dated `now`, or
/// just after the previous one if the clock is behind that.
///
/// The old metadata nodes are removed, together with the keys that verify their access tokens. All sessions
/// end and all invitations are deleted. As usual, the next leader cleans up the sessions' unfinished work.
///
/// # Errors
/// Fails if the store fails or holds no cluster, or if the epoch counter is exhausted.
pub fn begin(rows: &dyn Read, index: u64, now: WallTime) -> Result<NewEpoch, StoreError> {
    let inconsistent = |message: &str| StoreError::Inconsistent(message.to_owned());
    let cluster = query::cluster(rows)?.ok_or_else(|| inconsistent("the metadata contains no cluster"))?;
    let epoch = cluster.epoch.0.checked_add(1).map(Epoch);
    let epoch = epoch.ok_or_else(|| inconsistent("all epoch numbers are used"))?;
    let founded = query::incarnation(rows)?.founded;
    let now = WallTime(now.0.max(founded.saturating_add(u64::from(founded > 0))));
    let first = first_counter(now);
    let index = index.max(epoch.id(first));
    let at = LogPosition {
        index,
        cluster_time: query::cluster_time(rows)?,
    };
    let mut step = Step::new(rows, at, cluster.format_level);
    for prefix in [keys::MEMBERS, keys::INVITES, lineage::PREFIX] {
        let range = KeyRange::prefix(prefix);
        for key in step.row_keys(Column::System, &range, Direction::Forward, usize::MAX)? {
            step.delete(Column::System, key);
        }
    }
    session::end_all(&mut step)?;
    super::retained::on_restore(&mut step)?;
    super::off_site::on_restore(&mut step)?;
    let counters =
        query::counters(rows)?.ok_or_else(|| inconsistent("the cluster's counters row is missing"))?;
    let advance = |next: u64| next.max(first);
    let counters = CountersRow {
        vendor: advance(counters.vendor),
        bucket: advance(counters.bucket),
        user: advance(counters.user),
        session: advance(counters.session),
        lease: advance(counters.lease),
        manifest: advance(counters.manifest),
        upload: advance(counters.upload),
    };
    step.put(Column::System, Bytes::from_static(keys::COUNTERS), &counters);
    step.put(
        Column::System,
        Bytes::from_static(keys::INCARNATION_START),
        &IncarnationRow { time: now },
    );
    let row = ClusterRow { epoch, ..cluster };
    step.put(Column::System, Bytes::from_static(keys::CLUSTER), &row);
    Ok(NewEpoch {
        cluster: row.cluster,
        epoch,
        index,
        changes: step.into_changes(),
    })
}

/// Returns an id that is unique to this command and greater than those of earlier commands.
///
/// After a restore, the log index has an epoch in its high bits. Earlier releases do not mask it and reject
/// the command, so every replica must do the same until the format level shows that none of those releases is
/// left.
pub(crate) fn id_of_command(step: &Step<'_>) -> Result<u64, TransitionError> {
    let epoch = cluster::epoch(step)?;
    let counter = step.at.index % (1 << COUNTER_BITS);
    if counter != step.at.index && step.level < RESTORED_INDEX_LEVEL {
        return Err(Rejection::Invalid(UNDECIDABLE.to_owned()).into());
    }
    Ok(epoch.id(counter))
}

/// Raises the epoch above one that a vendor has seen in an earlier incarnation of the cluster. All sessions
/// end, because their access tokens belong to the previous epoch.
///
/// # Errors
/// Rejected before the cluster is initialised, or if the epoch counter is exhausted.
pub fn raise(step: &mut Step<'_>, above: Epoch) -> Result<Reply, TransitionError> {
    check_level(step)?;
    if cluster::epoch(step)? > above {
        return Ok(Reply::Done);
    }
    let epoch = above
        .0
        .checked_add(1)
        .map(Epoch)
        .ok_or(ClusterState::EpochsExhausted)?;
    session::end_all(step)?;
    if let Some(row) = query::cluster(step)? {
        let row = ClusterRow { epoch, ..row };
        step.put(Column::System, Bytes::from_static(keys::CLUSTER), &row);
    }
    Ok(Reply::Done)
}

/// Allows vendors to delete the copies that are currently quarantined.
///
/// # Errors
/// Rejected before the cluster is initialised or below [`BACKUP_LEVEL`]. Unless `forced`, it is also rejected
/// while chunks are lost, because a vendor that has yet to return may hold the last copy of one.
pub fn end_quarantine(step: &mut Step<'_>, forced: bool) -> Result<Reply, TransitionError> {
    check_level(step)?;
    let ends = cluster::epoch(step)?;
    let lost = query::chunk_counts(step)?.lost;
    if lost > 0 && !forced {
        return Err(ClusterReason::QuarantineHasLostChunks { lost }.into());
    }
    let row = QuarantineRow { ends };
    step.put(Column::System, Bytes::from_static(keys::QUARANTINE_ENDS), &row);
    Ok(Reply::Done)
}

/// Records the completion of a backup that started at `time`. Only the newest is kept, unless its clock was ahead.
///
/// # Errors
/// Rejected before the cluster is initialised, or below [`BACKUP_LEVEL`].
pub fn record_backup(step: &mut Step<'_>, time: WallTime) -> Result<Reply, TransitionError> {
    check_level(step)?;
    cluster::epoch(step)?;
    let was_ahead = |before: WallTime| step.level >= CLOCK_CORRECTION_LEVEL && before.is_far_after(time);
    if query::backup_time(step)?.is_none_or(|before| before < time || was_ahead(before)) {
        step.put(
            Column::System,
            Bytes::from_static(keys::BACKUP),
            &BackupRow { time },
        );
    }
    Ok(Reply::Done)
}

pub(crate) fn check_level(step: &Step<'_>) -> Result<(), TransitionError> {
    if step.level < BACKUP_LEVEL {
        return Err(ClusterReason::BackupsNeedLevel { needed: BACKUP_LEVEL }.into());
    }
    Ok(())
}
