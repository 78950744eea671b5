//! Deletion of an unused storage class.
//!
//! No counter or index records which rows use a class, and a command may read only a bounded number of rows.
//! The deletion therefore scans the tables over several commands, with a replicated cursor.
//!
//! The class stays usable during the scan. [`invalidate_scans`] inspects the rows that every command writes,
//! and discards the cursor if one of them uses the class. The next step then starts over and finds that use.
//! A step that reaches the end has therefore proved that the class is unused, and deletes it.

use crate::cluster_time::ClusterTime;
use crate::codec::{encode_at, versioned};
use crate::fat::cluster::STANDARD;
use crate::fat::rows::{LeaseRow, LeaseState, ReservationRow, StoredChunk};
use crate::fat::{keys, machines, query};
use crate::ids::{BucketId, ReservationId};
use crate::levels::{ADMIN_LEVEL, DEFAULT_CLASS_LEVEL};
use crate::namespace;
use crate::namespace::lifecycle::{self, BucketLifecycle};
use crate::namespace::rows::{
    BucketDocumentKind, BucketDocumentRow, BucketRow, UploadRow, UploadState, VersionEntry,
};
use crate::rejection::{AdminProblem, ClassUse, Rejection};
use crate::reply::Reply;
use crate::step::{LogPosition, ReadRows, Step, TransitionError, decode_row};
use crate::store::{Change, Column, Direction, KeyRange, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::ops::{Bound, ControlFlow};

/// The maximum number of rows that one step reads.
pub const ROWS_PER_STEP: usize = 2048;
/// A step also ends after this many bytes, because a bucket's lifecycle rules can be large.
const BYTES_PER_STEP: usize = 4 << 20;
/// A scan that has not advanced for this long is discarded, so that commands do not have to be inspected
/// forever.
const ABANDONED_MS: u64 = 600_000;
/// `Column::System`: the [`ClassScansRow`].
const SCANS: &[u8] = b"class-scans";

/// A kind of row that can name a class.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Table {
    LifecycleRules,
    Reservations,
    Uploads,
    Versions,
    /// A chunk can keep a class after its version has moved to another one.
    Chunks,
    /// Scanned late, because leases end without operator action.
    Leases,
    /// The documents of buckets, which include their default classes.
    Documents,
}

impl Table {
    pub const ALL: [Self; 7] = [
        Self::LifecycleRules,
        Self::Reservations,
        Self::Uploads,
        Self::Versions,
        Self::Chunks,
        Self::Leases,
        Self::Documents,
    ];

    #[must_use]
    pub fn column_and_prefix(self) -> (Column, &'static [u8]) {
        match self {
            Self::LifecycleRules => (Column::Buckets, lifecycle::RULES),
            Self::Reservations => (Column::Leases, keys::RESERVATIONS),
            Self::Uploads => (Column::Uploads, b"u"),
            Self::Versions => (Column::Versions, b""),
            Self::Chunks => (Column::Chunks, b""),
            Self::Leases => (Column::Leases, b"l"),
            Self::Documents => (Column::Buckets, namespace::keys::DOCUMENTS),
        }
    }

    fn of_row(column: Column, key: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|table| {
            let (its_column, prefix) = table.column_and_prefix();
            its_column == column && key.starts_with(prefix)
        })
    }

    /// Returns the classes that a row uses.
    pub fn classes(self, key: &[u8], value: &[u8]) -> Result<Vec<String>, StoreError> {
        let (column, _) = self.column_and_prefix();
        let class = match self {
            Self::LifecycleRules => {
                let rules = decode_row::<BucketLifecycle>(column, value)?.rules;
                return Ok(rules
                    .iter()
                    .flat_map(lifecycle::Rule::destinations)
                    .cloned()
                    .collect());
            }
            Self::Reservations => {
                let row: ReservationRow = decode_row(column, value)?;
                row.ended.is_none().then_some(row.class)
            }
            Self::Uploads => {
                let row: UploadRow = decode_row(column, value)?;
                (!matches!(row.state, UploadState::Completed { .. })).then_some(row.class)
            }
            Self::Versions => match namespace::version::decode(key, value)? {
                Some((_, VersionEntry::Object(row))) => Some(row.class),
                _ => None,
            },
            Self::Chunks => {
                let chunk: StoredChunk = decode_row(column, value)?;
                let is_live = chunk.row.live_copies().next().is_some();
                (is_live && chunk.retained.is_none()).then_some(chunk.class)
            }
            Self::Leases => {
                let row: LeaseRow = decode_row(column, value)?;
                (row.state == LeaseState::Open).then_some(row.class)
            }
            Self::Documents if key.last() == Some(&BucketDocumentKind::StorageClass.byte()) => {
                Some(decode_row::<BucketDocumentRow>(column, value)?.text)
            }
            Self::Documents => None,
        };
        Ok(Vec::from_iter(class))
    }

    /// Describes a row for the operator.
    fn describe(self, rows: &dyn Read, key: &[u8], value: &[u8]) -> Result<ClassUse, StoreError> {
        let bucket_name = |bucket: BucketId| -> Result<String, StoreError> {
            let row: Option<BucketRow> = rows.row(Column::Buckets, &namespace::keys::bucket(bucket))?;
            Ok(row.map_or_else(|| bucket.to_string(), |row| row.name))
        };
        let id = keys::tail(key).map_or(0, u64::from_be_bytes);
        Ok(match self {
            Self::LifecycleRules => ClassUse::LifecycleRule(bucket_name(BucketId(id))?),
            Self::Reservations => ClassUse::Reservation(ReservationId(id)),
            Self::Uploads => {
                let row: UploadRow = decode_row(Column::Uploads, value)?;
                ClassUse::Upload(bucket_name(row.bucket)?, row.key)
            }
            Self::Versions => {
                let malformed = || StoreError::Inconsistent("a version's row key is malformed".to_owned());
                let version = namespace::keys::parse_version(key).ok_or_else(malformed)?;
                ClassUse::Object(bucket_name(version.bucket)?, version.key)
            }
            Self::Chunks => ClassUse::Chunk,
            Self::Leases => ClassUse::Lease,
            Self::Documents => {
                // The bucket's ID precedes the byte for the kind of document.
                let id = keys::tail(&key[..key.len() - 1]).map_or(0, u64::from_be_bytes);
                ClassUse::BucketDefault(bucket_name(BucketId(id))?)
            }
        })
    }
}

/// The cursor of one deletion. No row up to it uses the class.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClassScan {
    pub class: String,
    pub table: Table,
    /// The key of the last row that was read.
    pub after: Bytes,
    /// When the cursor last advanced.
    pub advanced: ClusterTime,
}

/// The deletions in progress, at most one for each class. The row exists only while a deletion is in
/// progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClassScansRow(pub Vec<ClassScan>);

versioned!(ClassScansRow);

pub fn scans(rows: &dyn Read) -> Result<Vec<ClassScan>, StoreError> {
    let row: Option<ClassScansRow> = rows.row(Column::System, SCANS)?;
    Ok(row.map(|row| row.0).unwrap_or_default())
}

fn encoded(scans: Vec<ClassScan>, level: u32) -> Option<Bytes> {
    (!scans.is_empty()).then(|| encode_at(&ClassScansRow(scans), level))
}

/// Runs one bounded step of the deletion.
pub(super) fn advance(step: &mut Step<'_>, name: &str) -> Result<Reply, TransitionError> {
    if name == STANDARD {
        return Err(AdminProblem::DefaultClass.into());
    }
    query::class(step, name)?.ok_or_else(|| Rejection::NoSuchClass(name.to_owned()))?;
    query::defined_class(step, name)?.ok_or_else(|| AdminProblem::BuiltInClass(name.to_owned()))?;
    let (own, mut scans): (Vec<_>, Vec<_>) = scans(step)?.into_iter().partition(|scan| scan.class == name);
    let paused = find_use(step, step.level, name, own.first())?;
    let more = paused.is_some();
    match paused {
        Some((table, after)) => scans.push(ClassScan {
            class: name.to_owned(),
            table,
            after,
            advanced: step.at.cluster_time,
        }),
        None => {
            step.delete(Column::Classes, keys::class(name));
            crate::fat::off_site::on_class_deleted(step, name)?;
            machines::refresh(step)?;
        }
    }
    match encoded(scans, step.level) {
        Some(row) => step.put_bytes(Column::System, Bytes::from_static(SCANS), row),
        None => step.delete(Column::System, Bytes::from_static(SCANS)),
    }
    Ok(Reply::Progress { more })
}

/// Resumes the scan at the cursor, and rejects the command at the first use. Returns the new cursor, or
/// `None` after the last table.
fn find_use(
    rows: &dyn Read,
    level: u32,
    name: &str,
    cursor: Option<&ClassScan>,
) -> Result<Option<(Table, Bytes)>, TransitionError> {
    let (mut rows_read, mut bytes_read) = (0, 0);
    for table in Table::ALL {
        let (column, prefix) = table.column_and_prefix();
        let range = match cursor {
            // Replicas of earlier releases do not read these rows, and all replicas must pause at the same cursor.
            _ if table == Table::Documents && level < DEFAULT_CLASS_LEVEL => continue,
            Some(cursor) if table < cursor.table => continue,
            Some(cursor) if table == cursor.table => {
                KeyRange::prefix(prefix).from(Bound::Excluded(cursor.after.clone()))
            }
            _ => KeyRange::prefix(prefix),
        };
        let mut last = None;
        rows.scan(column, &range, Direction::Forward, &mut |key, value| {
            rows_read += 1;
            bytes_read += value.len();
            let is_used = table
                .classes(key, value)
                .map(|all| all.iter().any(|it| it == name));
            if matches!(is_used, Ok(false)) && rows_read < ROWS_PER_STEP && bytes_read < BYTES_PER_STEP {
                return ControlFlow::Continue(());
            }
            last = Some((is_used, Bytes::copy_from_slice(key), value.to_vec()));
            ControlFlow::Break(())
        })?;
        if let Some((is_used, key, value)) = last {
            if is_used? {
                return Err(
                    AdminProblem::ClassInUse(name.to_owned(), table.describe(rows, &key, &value)?).into(),
                );
            }
            return Ok(Some((table, key)));
        }
    }
    Ok(None)
}

/// Returns the sorted `changes` of a command, plus an update of the scans row if they invalidate a scan or if
/// a scan was abandoned.
pub(crate) fn invalidate_scans(
    rows: &dyn Read,
    at: LogPosition,
    level: u32,
    mut changes: Vec<Change>,
) -> Result<Vec<Change>, StoreError> {
    if level < ADMIN_LEVEL || changes.is_empty() {
        return Ok(changes);
    }
    let mut scans = scans(rows)?;
    let before = scans.len();
    if before == 0 {
        return Ok(changes);
    }
    // Only a deletion step writes this row itself, and it writes nothing that uses a class.
    let Err(position) = changes.binary_search_by(|it| (it.column, &it.key[..]).cmp(&(Column::System, SCANS)))
    else {
        return Ok(changes);
    };
    scans.retain(|scan| at.cluster_time.since(scan.advanced) < ABANDONED_MS);
    for Change { column, key, value } in &changes {
        if let (Some(table), Some(value)) = (Table::of_row(*column, key), value) {
            let used = table.classes(key, value)?;
            scans.retain(|scan| !used.contains(&scan.class));
        }
    }
    if scans.len() < before {
        let change = Change {
            column: Column::System,
            key: Bytes::from_static(SCANS),
            value: encoded(scans, level),
        };
        changes.insert(position, change);
    }
    Ok(changes)
}
