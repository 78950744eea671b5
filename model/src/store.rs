//! The storage interface of `decide`: columns of sorted byte rows, the changes that it returns, and an
//! overlay that applies changes on top of a store. [`Memory`] is the reference store. The RocksDB store in
//! `metad` must behave identically for the same commands.

use crate::cluster_time::ClusterTime;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};

/// A table of the replicated state. Each is a column family in RocksDB.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Column {
    /// Singleton rows: the cluster, settings, counters and cluster time.
    System,
    /// Vendors by id, and their ids by public key and name.
    Vendors,
    /// Space by (vendor, device class).
    Space,
    /// Classes by name.
    Classes,
    /// Sessions by id.
    Sessions,
    /// Stored outcomes by (session, sequence).
    Outcomes,
    /// Open and closing leases by id, and their rows by (lease, vendor, device class).
    Leases,
    /// Deletion orders by (vendor, log index of the garbage entry, copy).
    DeletionOrders,
    /// The position of each copy's chunk row, by (vendor, copy).
    Copies,
    /// Chunk rows by (blob, index).
    Chunks,
    /// Blobs that have their own row because they are building or shared.
    Blobs,
    /// The garbage queue: unreferenced manifests and blobs by (log index, n).
    GarbageQueue,
    /// Buckets by id, ids by name, usage by id, number of buckets by creator.
    Buckets,
    /// The rows that LIST returns, by (bucket, key).
    Live,
    /// Versions and delete markers by (bucket, key, newest first), and a pointer to a key's `null` version if
    /// it is not the live one.
    Versions,
    /// Manifests by id and their pages.
    Manifests,
    /// Multipart uploads and their parts.
    Uploads,
    /// Encrypted bytes of inlined blobs, by blob.
    Inline,
    /// Users, and access keys.
    Users,
}

impl Column {
    /// All columns, in declaration order.
    pub const ALL: [Self; 19] = [
        Self::System,
        Self::Vendors,
        Self::Space,
        Self::Classes,
        Self::Sessions,
        Self::Outcomes,
        Self::Leases,
        Self::DeletionOrders,
        Self::Copies,
        Self::Chunks,
        Self::Blobs,
        Self::GarbageQueue,
        Self::Buckets,
        Self::Live,
        Self::Versions,
        Self::Manifests,
        Self::Uploads,
        Self::Inline,
        Self::Users,
    ];

    /// Returns the column's index in [`Column::ALL`].
    fn index(self) -> usize {
        self as usize
    }

    /// Returns the column's name on disk.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::System => "system",
            Self::Vendors => "vendors",
            Self::Space => "rooms",
            Self::Classes => "classes",
            Self::Sessions => "sessions",
            Self::Outcomes => "outcomes",
            Self::Leases => "leases",
            Self::DeletionOrders => "erase_orders",
            Self::Copies => "copies",
            Self::Chunks => "chunks",
            Self::Blobs => "blobs",
            Self::GarbageQueue => "releases",
            Self::Buckets => "buckets",
            Self::Live => "live",
            Self::Versions => "versions",
            Self::Manifests => "manifests",
            Self::Uploads => "uploads",
            Self::Inline => "inline",
            Self::Users => "users",
        }
    }

    /// Whether the column is small and touched by nearly every command, so that a store should keep all its
    /// rows in memory.
    #[must_use]
    pub fn is_hot(self) -> bool {
        matches!(
            self,
            Self::System
                | Self::Vendors
                | Self::Space
                | Self::Classes
                | Self::Sessions
                | Self::Leases
                | Self::Buckets
                | Self::Users
        )
    }
}

const _: () = {
    let mut place = 0;
    while place < Column::ALL.len() {
        assert!(
            Column::ALL[place] as usize == place,
            "Column::ALL must list all columns in declaration order"
        );
        place += 1;
    }
};

/// A failure of the store. It stops the replica, and is never caused by the command.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The disk or the database failed.
    #[error("cannot read {column}: {reason}")]
    Failed { column: &'static str, reason: String },
    /// A row cannot be decoded as the type that its column stores.
    #[error("cannot decode a row of {column}")]
    Decode {
        column: &'static str,
        #[source]
        source: crate::codec::DecodeError,
    },
    /// Rows contradict each other because of corruption or a bug. The replica must stop.
    #[error("the metadata is inconsistent: {0}")]
    Inconsistent(String),
    /// Only a view that must not wait for the disk returns this. Its reader repeats the read on another view.
    #[error("a row is not in the cache")]
    NotCached,
}

/// A range of keys in one column.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRange {
    pub start: Bound<Bytes>,
    pub end: Bound<Bytes>,
}

impl KeyRange {
    #[must_use]
    pub fn all() -> Self {
        Self {
            start: Bound::Unbounded,
            end: Bound::Unbounded,
        }
    }

    /// All keys that start with `prefix`.
    #[must_use]
    pub fn prefix(prefix: &[u8]) -> Self {
        Self {
            start: Bound::Included(Bytes::copy_from_slice(prefix)),
            end: after_prefix(prefix).map_or(Bound::Unbounded, Bound::Excluded),
        }
    }

    /// Returns the same range with a new start.
    #[must_use]
    pub fn from(self, start: Bound<Bytes>) -> Self {
        Self { start, end: self.end }
    }

    /// Returns the part of the range that follows `cursor`, or the whole range if there is no cursor.
    #[must_use]
    pub fn after(self, cursor: Option<Bytes>) -> Self {
        let start = cursor.map_or(self.start, Bound::Excluded);
        Self { start, end: self.end }
    }

    /// Whether the range cannot contain any key. `BTreeMap::range` would panic on such a range.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        match (&self.start, &self.end) {
            (Bound::Included(a), Bound::Included(b)) => a > b,
            (Bound::Included(a) | Bound::Excluded(a), Bound::Excluded(b))
            | (Bound::Excluded(a), Bound::Included(b)) => a >= b,
            _ => false,
        }
    }
}

/// Returns the first key after all keys that start with `prefix`, or `None` if there is no such key.
#[must_use]
pub fn after_prefix(prefix: &[u8]) -> Option<Bytes> {
    let last = prefix.iter().rposition(|&byte| byte != u8::MAX)?;
    let mut key = prefix[..=last].to_vec();
    key[last] += 1;
    Some(Bytes::from(key))
}

/// Decodes an 8-byte big-endian number. `what` names the bytes in the error.
pub(crate) fn parse_number(bytes: &[u8], what: &str) -> Result<u64, StoreError> {
    let length = bytes.len();
    let invalid = |_| StoreError::Inconsistent(format!("{what} has an invalid length of {length} bytes"));
    <[u8; 8]>::try_from(bytes)
        .map(u64::from_be_bytes)
        .map_err(invalid)
}

/// Like [`parse_number`], for the number with which `bytes` end.
pub(crate) fn number_at_end(bytes: &[u8], what: &str) -> Result<u64, StoreError> {
    parse_number(&bytes[bytes.len().saturating_sub(8)..], what)
}

/// Ends a scan if `is_done` is true, and otherwise continues with the next row.
pub(crate) fn stop_if(is_done: bool) -> ControlFlow<()> {
    if is_done {
        ControlFlow::Break(())
    } else {
        ControlFlow::Continue(())
    }
}

/// The direction of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Ascending key order.
    Forward,
    /// Descending key order.
    Backward,
}

/// Called with each row of a scan. Returning `Break` ends the scan.
pub type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'a;

/// Read access to one consistent state.
pub trait Read {
    /// Returns the row at `key`.
    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, StoreError>;

    /// Visits the rows of `range` in order until `visit` breaks.
    fn scan(
        &self,
        column: Column,
        range: &KeyRange,
        direction: Direction,
        visit: &mut Visit<'_>,
    ) -> Result<(), StoreError>;

    /// Returns the cluster time that an idle node has reached in memory, or 0. It differs between replicas, so an
    /// [`Overlay`] hides it from `decide`.
    fn uncommitted_time(&self) -> ClusterTime {
        ClusterTime::default()
    }
}

impl<R: Read + ?Sized> Read for &R {
    fn uncommitted_time(&self) -> ClusterTime {
        (**self).uncommitted_time()
    }

    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        (**self).get(column, key)
    }

    fn scan(
        &self,
        column: Column,
        range: &KeyRange,
        direction: Direction,
        visit: &mut Visit<'_>,
    ) -> Result<(), StoreError> {
        (**self).scan(column, range, direction, visit)
    }
}

/// A write or a deletion of one row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub column: Column,
    pub key: Bytes,
    /// The row, or `None` to delete it.
    pub value: Option<Bytes>,
}

/// The rows of each column, indexed as in [`Column::ALL`].
type Rows<V> = [BTreeMap<Bytes, V>; Column::ALL.len()];

/// The reference store: sorted maps in memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    rows: Rows<Bytes>,
}

impl Memory {
    /// Applies changes in order.
    pub fn apply(&mut self, changes: impl IntoIterator<Item = Change>) {
        for Change { column, key, value } in changes {
            let rows = &mut self.rows[column.index()];
            match value {
                Some(value) => rows.insert(key, value),
                None => rows.remove(&key),
            };
        }
    }
}

impl Read for Memory {
    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Ok(self.rows[column.index()].get(key).cloned())
    }

    fn scan(
        &self,
        column: Column,
        range: &KeyRange,
        direction: Direction,
        visit: &mut Visit<'_>,
    ) -> Result<(), StoreError> {
        if range.is_empty() {
            return Ok(());
        }
        let rows = &self.rows[column.index()];
        let mut found = rows.range::<Bytes, _>((range.start.as_ref(), range.end.as_ref()));
        loop {
            let next = match direction {
                Direction::Forward => found.next(),
                Direction::Backward => found.next_back(),
            };
            let Some((key, value)) = next else { return Ok(()) };
            if visit(key, value).is_break() {
                return Ok(());
            }
        }
    }
}

/// Pending changes on top of a store. Reads see the changes, and only the last change to each row is kept.
#[derive(Clone, Debug)]
pub struct Overlay<R> {
    base: R,
    changed: Rows<Option<Bytes>>,
}

impl<R: Read> Overlay<R> {
    /// Creates an overlay with no changes on top of `base`.
    pub fn new(base: R) -> Self {
        Self {
            base,
            changed: Rows::default(),
        }
    }

    pub fn change(&mut self, change: Change) {
        self.changed[change.column.index()].insert(change.key, change.value);
    }

    /// Adds changes in order.
    pub fn apply(&mut self, changes: impl IntoIterator<Item = Change>) {
        for change in changes {
            self.change(change);
        }
    }

    /// Discards all changes.
    pub fn clear(&mut self) {
        self.changed = Rows::default();
    }

    /// Returns the underlying store.
    pub fn base(&self) -> &R {
        &self.base
    }

    /// Returns all changes, at most one per row, ordered by column and key.
    pub fn into_changes(self) -> Vec<Change> {
        let mut changes = Vec::with_capacity(self.changed_rows());
        let columns = Column::ALL.into_iter().zip(self.changed);
        for (column, rows) in columns.filter(|(_, rows)| !rows.is_empty()) {
            let change = |(key, value)| Change { column, key, value };
            changes.extend(rows.into_iter().map(change));
        }
        changes
    }

    pub fn changed_rows(&self) -> usize {
        self.changed.iter().map(BTreeMap::len).sum()
    }
}

impl<R: Read> Read for Overlay<R> {
    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        match self.changed[column.index()].get(key) {
            Some(value) => Ok(value.clone()),
            None => self.base.get(column, key),
        }
    }

    fn scan(
        &self,
        column: Column,
        range: &KeyRange,
        direction: Direction,
        visit: &mut Visit<'_>,
    ) -> Result<(), StoreError> {
        let changed = &self.changed[column.index()];
        if changed.is_empty() || range.is_empty() {
            return self.base.scan(column, range, direction, visit);
        }
        let bounds = (range.start.as_ref(), range.end.as_ref());
        let mut above = changed.range::<Bytes, _>(bounds);
        let mut advance = || match direction {
            Direction::Forward => above.next(),
            Direction::Backward => above.next_back(),
        };
        let mut next = advance();
        let mut ended = false;
        let comes_first = |above: &[u8], below: &[u8]| match direction {
            Direction::Forward => above < below,
            Direction::Backward => above > below,
        };
        self.base.scan(column, range, direction, &mut |key, value| {
            while let Some((above_key, above_value)) = next {
                if !comes_first(above_key, key) {
                    break;
                }
                next = advance();
                if let Some(above_value) = above_value
                    && visit(above_key, above_value).is_break()
                {
                    ended = true;
                    return ControlFlow::Break(());
                }
            }
            let flow = match next {
                Some((above_key, above_value)) if above_key == key => {
                    next = advance();
                    match above_value {
                        Some(above_value) => visit(key, above_value),
                        None => ControlFlow::Continue(()),
                    }
                }
                _ => visit(key, value),
            };
            ended = flow.is_break();
            flow
        })?;
        while let (false, Some((key, value))) = (ended, next) {
            next = advance();
            if let Some(value) = value {
                ended = visit(key, value).is_break();
            }
        }
        Ok(())
    }
}
