//! The catalog of the metadata's backup on the store's own vendors.
//!
//! The leader records a file's length once enough vendors have stored it. Its successor therefore knows where to continue, and what
//! each copy must contain, without trusting a vendor's listing. A restore does not need these rows.

use crate::cluster_time::{ClusterTime, WallTime};
use crate::codec::versioned;
use crate::ids::{Digest, VendorId};
use crate::levels::{CLOCK_CORRECTION_LEVEL, VENDOR_BACKUP_LEVEL};
use crate::rejection::{VendorReason, check_level};
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

const STATE: &[u8] = b"vendor-backup/state";
/// A key prefix in `Column::System`, followed by the file's ID.
const FILES: &[u8] = b"vendor-backup/file/";
/// Like [`FILES`]. The value is the cluster time at which a full backup was recorded, in 8 bytes.
const RECORDED: &[u8] = b"vendor-backup/recorded/";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VendorBackupRow {
    pub enabled: bool,
    pub holders: Holders,
    pub idle: IdleLog,
    /// When the last periodic verification of the copies ended.
    pub verified: WallTime,
}

/// The vendors that store the backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holders {
    /// In order of preference.
    pub chosen: Vec<VendorId>,
    /// Former holders, which keep their copies until the chosen ones are complete.
    pub leaving: Vec<VendorId>,
}

/// A range of the log that is not stored, because it has only the entries that an idle cluster writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdleLog {
    pub after: u64,
    pub last: u64,
}

/// A complete full backup, or the stored part of a log file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupFileRow {
    pub id: u64,
    /// Identifies the incarnation that wrote the file.
    pub founded: u64,
    pub is_full: bool,
    /// The log index that precedes the first entry. For a full backup it equals `last`.
    pub after: u64,
    /// Less than `after` if idle entries after this index were purged before they were stored.
    pub idle_after: u64,
    /// The index of the last entry that the file includes.
    pub last: u64,
    pub created: WallTime,
    /// The time of the state at `last`.
    pub until: WallTime,
    pub bytes: u64,
    /// Identifies the set of keys that can open the file.
    pub keys: Digest,
}

versioned!(VendorBackupRow, BackupFileRow);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VendorBackupChange {
    /// The only change that the operator makes.
    SetEnabled(bool),
    SetHolders(Holders),
    RecordFile(BackupFileRow),
    /// Removes the files with these IDs from the catalog. The leader then deletes their copies.
    ForgetFiles(Vec<u64>),
    RecordIdle(IdleLog),
    RecordVerified(WallTime),
}

impl Holders {
    /// Returns the chosen holders, and then the leaving ones.
    pub fn all(&self) -> impl Iterator<Item = VendorId> {
        self.chosen.iter().chain(&self.leaving).copied()
    }

    #[must_use]
    pub fn contains(&self, vendor: VendorId) -> bool {
        self.all().any(|holder| holder == vendor)
    }
}

pub fn get(rows: &dyn Read) -> Result<VendorBackupRow, StoreError> {
    Ok(rows.row(Column::System, STATE)?.unwrap_or_default())
}

/// Returns whether the backup still needs `vendor`, in which case its drain is not finished.
pub fn is_holder(rows: &dyn Read, vendor: VendorId) -> Result<bool, StoreError> {
    Ok(get(rows)?.holders.contains(vendor))
}

/// Returns all recorded files. The leader bounds their number.
pub fn files(rows: &dyn Read) -> Result<Vec<BackupFileRow>, StoreError> {
    rows.all_rows(Column::System, FILES)
}

/// Returns the age of a full backup. Only one from before format level 9 depends on the wall clock `now`.
pub fn age_ms(rows: &dyn Read, full: &BackupFileRow, now: WallTime) -> Result<u64, StoreError> {
    let Some(value) = rows.get(Column::System, &recorded_key(full.id))? else {
        return Ok(now.since(full.until));
    };
    let invalid = |_| StoreError::Inconsistent(format!("the time of backup file {} is invalid", full.id));
    let recorded = <[u8; 8]>::try_from(value.as_ref()).map_err(invalid)?;
    Ok(super::query::cluster_time(rows)?.since(ClusterTime(u64::from_be_bytes(recorded))))
}

pub(crate) fn enable(step: &mut Step<'_>) -> Result<(), StoreError> {
    update(step, |row| row.enabled = true)
}

pub(crate) fn change(step: &mut Step<'_>, change: &VendorBackupChange) -> Result<Reply, TransitionError> {
    check_level(step.level, VENDOR_BACKUP_LEVEL)?;
    match change {
        VendorBackupChange::SetEnabled(false) if super::off_site::get(step)?.is_enabled() => {
            return Err(VendorReason::BackupNeededOffSite.into());
        }
        VendorBackupChange::SetEnabled(enabled) => update(step, |row| row.enabled = *enabled)?,
        VendorBackupChange::SetHolders(holders) => update(step, |row| row.holders = holders.clone())?,
        VendorBackupChange::RecordFile(file) => {
            step.put(Column::System, file_key(file.id), file);
            if file.is_full && step.level >= CLOCK_CORRECTION_LEVEL {
                step.put_number(Column::System, recorded_key(file.id), step.at.cluster_time.0);
            }
        }
        VendorBackupChange::ForgetFiles(ids) => {
            for id in ids {
                step.delete(Column::System, file_key(*id));
                step.delete_if_present(Column::System, recorded_key(*id))?;
            }
        }
        VendorBackupChange::RecordIdle(idle) => update(step, |row| row.idle = *idle)?,
        VendorBackupChange::RecordVerified(time) => update(step, |row| row.verified = *time)?,
    }
    Ok(Reply::Done)
}

fn update(step: &mut Step<'_>, change: impl FnOnce(&mut VendorBackupRow)) -> Result<(), StoreError> {
    let mut row = get(step)?;
    change(&mut row);
    step.put(Column::System, Bytes::from_static(STATE), &row);
    Ok(())
}

fn file_key(id: u64) -> Bytes {
    [FILES, &id.to_be_bytes()].concat().into()
}

fn recorded_key(id: u64) -> Bytes {
    [RECORDED, &id.to_be_bytes()].concat().into()
}
