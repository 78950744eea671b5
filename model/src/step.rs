//! A transition's view of the tables: typed reads, and buffered changes that its own reads can see.

use crate::cluster_time::ClusterTime;
use crate::codec::{Versioned, decode, encode_at};
use crate::origin::{Importing, Origin};
use crate::rejection::{
    AdminProblem, ChunkReason, ClusterReason, ClusterState, EditProblem, EncryptionProblem, FeatureReason,
    FieldReason, IdentityReason, ImportProblem, InlineReason, LeaseReason, LifecycleProblem, LimitProblem,
    LockProblem, ObjectReason, OutboxProblem, PlacementReason, Reason, Rejection, SizeReason, TargetUse,
    UploadReason, VendorReason,
};
use crate::store::{Change, Column, Direction, KeyRange, Overlay, Read, StoreError, Visit, stop_if};
use bytes::Bytes;
use std::ops::ControlFlow;

/// The log index and the cluster time at which a command is decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogPosition {
    pub index: u64,
    /// The cluster time before the command is applied.
    pub cluster_time: ClusterTime,
}

/// Why a transition ended without producing a reply.
#[derive(Debug, thiserror::Error)]
pub enum TransitionError {
    /// The command was rejected. This becomes `Reply::Refused`, and all its changes are discarded.
    #[error(transparent)]
    Rejected(#[from] Rejection),
    /// The store failed, which stops the replica.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// The context of a command that is being decided.
pub struct Step<'a> {
    /// Not generic, so that the state machine is compiled once, in this crate.
    rows: Overlay<&'a dyn Read>,
    garbage_items: u32,
    pub at: LogPosition,
    /// The cluster's format level. Rows are written and commands are decided in a way that all members at
    /// this level understand.
    pub level: u32,
    /// The client request behind the command, if notifications or replication need it.
    pub(crate) origin: Option<Origin>,
    pub(crate) importing: Option<Importing>,
}

impl<'a> Step<'a> {
    /// Creates a step with no changes, in a cluster at format `level`.
    pub fn new(rows: &'a dyn Read, at: LogPosition, level: u32) -> Self {
        Self {
            rows: Overlay::new(rows),
            garbage_items: 0,
            level,
            origin: None,
            importing: None,
            at,
        }
    }

    /// Discards all changes made so far.
    pub fn discard(&mut self) {
        self.rows.clear();
        self.garbage_items = 0;
    }

    /// Runs `work`, and keeps its changes only if it succeeds.
    pub(crate) fn attempt<T, E>(&mut self, work: impl FnOnce(&mut Step<'_>) -> Result<T, E>) -> Result<T, E> {
        let mut inner = Step::new(&*self, self.at, self.level);
        inner.garbage_items = self.garbage_items;
        inner.origin = self.origin;
        inner.importing = self.importing;
        let result = work(&mut inner)?;
        let garbage_items = inner.garbage_items;
        let changes = inner.into_changes();
        self.garbage_items = garbage_items;
        self.rows.apply(changes);
        Ok(result)
    }

    /// Returns the next number, starting from 0, for an item that this command adds to the garbage queue.
    pub fn next_garbage_number(&mut self) -> u32 {
        let number = self.garbage_items;
        self.garbage_items += 1;
        number
    }

    pub fn put<T: Versioned>(&mut self, column: Column, key: Bytes, row: &T) {
        self.put_bytes(column, key, encode_at(row, self.level));
    }

    /// Writes a row of raw bytes, such as an index entry or an inline payload.
    pub fn put_bytes(&mut self, column: Column, key: Bytes, value: Bytes) {
        self.rows.change(Change {
            column,
            key,
            value: Some(value),
        });
    }

    /// Writes `row`, or deletes the row at `key` if it is `None`.
    pub(crate) fn put_or_delete<T: Versioned>(&mut self, column: Column, key: Bytes, row: Option<&T>) {
        let value = row.map(|row| encode_at(row, self.level));
        self.rows.change(Change { column, key, value });
    }

    /// Writes an 8-byte big-endian number.
    pub(crate) fn put_number(&mut self, column: Column, key: Bytes, number: u64) {
        self.put_bytes(column, key, Bytes::copy_from_slice(&number.to_be_bytes()));
    }

    /// Unlike [`Step::delete`], this changes no row if there is none at `key`.
    pub(crate) fn delete_if_present(&mut self, column: Column, key: Bytes) -> Result<(), StoreError> {
        if self.get(column, &key)?.is_some() {
            self.delete(column, key);
        }
        Ok(())
    }

    pub fn delete(&mut self, column: Column, key: Bytes) {
        self.rows.change(Change {
            column,
            key,
            value: None,
        });
    }

    /// Returns the number of rows changed so far, which is limited by `limits::ROWS_PER_COMMAND`.
    pub fn changed_rows(&self) -> usize {
        self.rows.changed_rows()
    }

    /// Returns the changes, at most one per row.
    pub fn into_changes(self) -> Vec<Change> {
        self.rows.into_changes()
    }
}

impl Read for Step<'_> {
    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.rows.get(column, key)
    }

    fn scan(
        &self,
        column: Column,
        range: &KeyRange,
        direction: Direction,
        visit: &mut Visit<'_>,
    ) -> Result<(), StoreError> {
        self.rows.scan(column, range, direction, visit)
    }
}

/// Typed reads over any [`Read`].
pub trait ReadRows: Read {
    /// Returns the decoded row at `key`.
    fn row<T: Versioned>(&self, column: Column, key: &[u8]) -> Result<Option<T>, StoreError> {
        self.get(column, key)?
            .map(|bytes| decode_row(column, &bytes))
            .transpose()
    }

    /// Visits the undecoded rows of `range` in key order, until `visit` breaks or fails.
    fn try_scan(
        &self,
        column: Column,
        range: &KeyRange,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<ControlFlow<()>, StoreError>,
    ) -> Result<(), StoreError> {
        let mut failed = None;
        self.scan(column, range, Direction::Forward, &mut |key, value| {
            visit(key, value).unwrap_or_else(|error| {
                failed = Some(error);
                ControlFlow::Break(())
            })
        })?;
        failed.map_or(Ok(()), Err)
    }

    /// Returns all rows whose key starts with `prefix`, in key order.
    fn all_rows<T: Versioned>(&self, column: Column, prefix: &[u8]) -> Result<Vec<T>, StoreError> {
        let mut found = Vec::new();
        self.try_scan(column, &KeyRange::prefix(prefix), |_, value| {
            found.push(decode_row(column, value)?);
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(found)
    }

    /// Returns up to `limit` rows of `range` in key order, as (key, row).
    fn rows<T: Versioned>(
        &self,
        column: Column,
        range: &KeyRange,
        limit: usize,
    ) -> Result<Vec<(Bytes, T)>, StoreError> {
        let mut found = Vec::new();
        if limit == 0 {
            return Ok(found);
        }
        self.try_scan(column, range, |key, value| {
            found.push((Bytes::copy_from_slice(key), decode_row(column, value)?));
            Ok(stop_if(found.len() == limit))
        })?;
        Ok(found)
    }

    /// Returns the last row of `range`, as (key, row).
    fn last_row<T: Versioned>(
        &self,
        column: Column,
        range: &KeyRange,
    ) -> Result<Option<(Bytes, T)>, StoreError> {
        let mut found = None;
        self.scan(column, range, Direction::Backward, &mut |key, value| {
            found = Some((Bytes::copy_from_slice(key), decode_row(column, value)));
            ControlFlow::Break(())
        })?;
        found.map(|(key, row)| Ok((key, row?))).transpose()
    }

    /// Returns the first `limit` keys of `range` in the given direction. `limit` must be at least 1.
    fn row_keys(
        &self,
        column: Column,
        range: &KeyRange,
        direction: Direction,
        limit: usize,
    ) -> Result<Vec<Bytes>, StoreError> {
        let mut found = Vec::new();
        self.scan(column, range, direction, &mut |key, _| {
            found.push(Bytes::copy_from_slice(key));
            stop_if(found.len() >= limit)
        })?;
        Ok(found)
    }

    /// Like [`ReadRows::row_keys`], but returns each key with its undecoded value.
    fn raw_rows(
        &self,
        column: Column,
        range: &KeyRange,
        direction: Direction,
        limit: usize,
    ) -> Result<Vec<(Bytes, Bytes)>, StoreError> {
        let mut found = Vec::new();
        self.scan(column, range, direction, &mut |key, value| {
            found.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
            stop_if(found.len() >= limit)
        })?;
        Ok(found)
    }

    /// Counts the rows of `range`, and stops at `limit`, which must be at least 1.
    fn count_rows(&self, column: Column, range: &KeyRange, limit: u64) -> Result<u64, StoreError> {
        let mut counted = 0;
        self.scan(column, range, Direction::Forward, &mut |_, _| {
            counted += 1;
            stop_if(counted >= limit)
        })?;
        Ok(counted)
    }

    fn has_rows(&self, column: Column, range: &KeyRange) -> Result<bool, StoreError> {
        Ok(self.count_rows(column, range, 1)? > 0)
    }
}

impl<R: Read + ?Sized> ReadRows for R {}

/// Decodes one row of `column`.
pub fn decode_row<T: Versioned>(column: Column, bytes: &[u8]) -> Result<T, StoreError> {
    decode(bytes).map_err(|source| StoreError::Decode {
        column: column.name(),
        source,
    })
}

/// Lets a transition return each of these types as a rejection.
macro_rules! rejects_with {
    ($($problem:ty => $convert:path),* $(,)?) => {$(
        impl From<$problem> for TransitionError {
            fn from(problem: $problem) -> Self {
                Self::Rejected($convert(problem))
            }
        }
    )*};
}

rejects_with!(
    LockProblem => Rejection::Lock,
    EditProblem => Rejection::Edit,
    EncryptionProblem => Rejection::Encryption,
    LifecycleProblem => Rejection::Lifecycle,
    OutboxProblem => Rejection::Outbox,
    LimitProblem => Rejection::Limit,
    AdminProblem => Rejection::Admin,
    ImportProblem => Rejection::Import,
    Reason => Rejection::from,
    ClusterState => Rejection::from,
    ClusterReason => Rejection::from,
    FieldReason => Rejection::from,
    VendorReason => Rejection::from,
    LeaseReason => Rejection::from,
    ChunkReason => Rejection::from,
    PlacementReason => Rejection::from,
    ObjectReason => Rejection::from,
    UploadReason => Rejection::from,
    InlineReason => Rejection::from,
    SizeReason => Rejection::from,
    FeatureReason => Rejection::from,
    TargetUse => Rejection::from,
    IdentityReason => Rejection::from,
);
