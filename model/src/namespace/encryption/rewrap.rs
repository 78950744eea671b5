//! Rewraps stored keys after the KEK has changed.
//!
//! Only gateways can unwrap keys, so a gateway drives the work. It queries a page of rows for keys wrapped by
//! earlier KEKs, wraps them with the current KEK, and submits the replacements. A pass covers every [`Table`]
//! in order. A page is rejected if the stored progress has changed since it was read, and keys that have
//! disappeared in the meantime are skipped.
//!
//! Copies, renames and completed uploads can carry wrapped keys into rows that the pass has already scanned.
//! Every command is therefore inspected while a pass is running, and one that writes a key wrapped by an
//! earlier KEK causes the pass to be repeated.

use super::kms::{self, KmsMaterial};
use crate::codec::{Versioned, encode_at, versioned};
use crate::ids::{BlobId, KekId, KmsKeyId};
use crate::levels::FEATURES_LEVEL;
use crate::limits::{EXTENTS_PER_PART, KEY_BYTES_MAX};
use crate::namespace::import::{self, ImportRow};
use crate::namespace::outbox::TargetRow;
use crate::namespace::rows::{
    AccessKeyRow, Content, Extent, ManifestPage, NullRow, PartRow, VersionEntry, WrappedKey,
};
use crate::namespace::{bounds, keys};
use crate::rejection::{EncryptionProblem, FeatureReason};
use crate::step::{ReadRows, Step, TransitionError, decode_row};
use crate::store::{Change, Column, KeyRange, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::ops::ControlFlow;

/// The maximum number of rows scanned for one page.
const PAGE_ROWS: u64 = 2048;
/// A page ends with the row that brings it to this many keys. Even with the longest row keys (2 KiB) and the
/// largest part as its last row (260 KiB), its command stays below 1 MiB.
const PAGE_KEYS: usize = 256;
/// The length of the longest row key, which belongs to a version whose object key has every byte escaped.
const ROW_KEY_BYTES_MAX: usize = 2 * KEY_BYTES_MAX + 32;
/// The key of the [`RewrapProgress`] in `Column::System`.
const PROGRESS: &[u8] = b"Er";

/// The kinds of rows that hold wrapped keys, in the order in which a pass scans them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Table {
    /// Versions of KMS keys.
    #[default]
    KmsKeys,
    AccessKeys,
    /// Targets of notifications and replication.
    Targets,
    /// Object versions.
    Versions,
    /// Parts of multipart uploads.
    Parts,
    /// Manifest pages.
    Manifests,
    /// The sources of imports. From format level 7 on.
    Imports,
}

impl Table {
    fn of_row(column: Column, key: &[u8]) -> Option<Self> {
        std::iter::successors(Some(Self::default()), |table| table.layout().2).find(|table| {
            let (table_column, prefix, _) = table.layout();
            table_column == column && key.starts_with(prefix)
        })
    }

    /// Returns the table's column, its key prefix, and the next table.
    fn layout(self) -> (Column, &'static [u8], Option<Self>) {
        match self {
            Self::KmsKeys => (Column::System, kms::MATERIALS, Some(Self::AccessKeys)),
            Self::AccessKeys => (Column::Users, b"k", Some(Self::Targets)),
            Self::Targets => (Column::System, b"Ot", Some(Self::Versions)),
            Self::Versions => (Column::Versions, b"", Some(Self::Parts)),
            Self::Parts => (Column::Uploads, b"p", Some(Self::Manifests)),
            Self::Manifests => (Column::Manifests, b"p", Some(Self::Imports)),
            Self::Imports => (Column::System, import::keys::IMPORTS, None),
        }
    }
}

/// A position in a pass. The default is the start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    pub table: Table,
    /// The row key after which to continue, or `None` to start at the first row.
    pub after: Option<Bytes>,
}

/// The purpose of a wrapped key, which determines the context that it is bound to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Subject {
    /// The data key of a blob.
    Blob(BlobId),
    /// The secret with this name.
    Secret(String),
    /// A version of a KMS key.
    KmsKey(KmsKeyId),
}

/// The progress of rewrapping since the KEK last changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RewrapProgress {
    /// The KEK with which all keys are to be wrapped.
    pub kek: KekId,
    /// Where to continue, or `None` if rewrapping has finished.
    pub cursor: Option<Cursor>,
    /// The number of the current or last pass, starting at 1.
    pub pass: u64,
    /// Whether a key wrapped by an earlier KEK was written during this pass.
    pub repeat: bool,
    /// Rows scanned in this pass.
    pub rows: u64,
    /// Keys that could not be unwrapped in this pass.
    pub damaged: u64,
    /// Keys replaced in all passes.
    pub rewrapped: u64,
}

versioned!(RewrapProgress);

/// The keys wrapped by earlier KEKs in a range of rows of one table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RewrapPage {
    /// The wrapped keys, grouped by row key.
    pub rows: Vec<(Bytes, Vec<(Subject, WrappedKey)>)>,
    /// The number of rows scanned.
    pub scanned: u64,
    /// The start of the next page, or `None` at the end of the pass.
    pub next: Option<Cursor>,
}

/// A [`RewrapPage`] whose keys a gateway has rewrapped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RewrappedPage {
    /// The progress at the time the page was requested.
    pub before: RewrapProgress,
    /// Pairs of old and new wrapped keys, grouped by row key. Old keys that are not in the row any more are
    /// skipped.
    pub rows: Vec<(Bytes, Vec<(WrappedKey, WrappedKey)>)>,
    /// The number of keys in the page that could not be unwrapped.
    pub damaged: u64,
    /// Copied from the page.
    pub scanned: u64,
    /// Copied from the page.
    pub next: Option<Cursor>,
}

pub(super) fn begin(step: &mut Step<'_>, kek: KekId) {
    let row = RewrapProgress {
        kek,
        ..RewrapProgress::default()
    };
    step.put(Column::System, Bytes::from_static(PROGRESS), &next_pass(&row));
}

pub(super) fn progress(rows: &dyn Read) -> Result<Option<RewrapProgress>, StoreError> {
    rows.row(Column::System, PROGRESS)
}

pub(super) fn page(rows: &dyn Read, kek: KekId, from: &Cursor) -> Result<RewrapPage, StoreError> {
    let (column, prefix, next) = from.table.layout();
    // Earlier releases do not know the table of imports. It is empty as long as they may be running.
    let has_imports = !import::all(rows)?.is_empty();
    let next = next.filter(|table| *table != Table::Imports || has_imports);
    let range = KeyRange::prefix(prefix).after(from.after.clone().filter(|after| after.starts_with(prefix)));
    let mut page = RewrapPage {
        rows: Vec::new(),
        scanned: 0,
        next: next.map(|table| Cursor { table, after: None }),
    };
    let mut keys = 0;
    rows.try_scan(column, &range, |key, value| {
        let mut row = decode(from.table, key, value)?;
        let earlier = row
            .wrapped_keys(key)
            .into_iter()
            .filter(|(_, wrapped)| wrapped.kek != kek);
        let found = Vec::from_iter(earlier.map(|(subject, wrapped)| (subject, wrapped.clone())));
        page.scanned += 1;
        keys += found.len();
        if !found.is_empty() {
            page.rows.push((Bytes::copy_from_slice(key), found));
        }
        if page.scanned < PAGE_ROWS && keys < PAGE_KEYS {
            return Ok(ControlFlow::Continue(()));
        }
        page.next = Some(Cursor {
            table: from.table,
            after: Some(Bytes::copy_from_slice(key)),
        });
        Ok(ControlFlow::Break(()))
    })?;
    Ok(page)
}

pub(super) fn apply(step: &mut Step<'_>, page: &RewrappedPage) -> Result<(), TransitionError> {
    let mut state = progress(step)?
        .filter(|state| *state == page.before)
        .ok_or(EncryptionProblem::Overtaken)?;
    let table = state.cursor.as_ref().ok_or(EncryptionProblem::Overtaken)?.table;
    let (column, prefix, _) = table.layout();
    let after = page.next.as_ref().and_then(|next| next.after.as_ref());
    let is_valid = page.rows.len() <= PAGE_KEYS
        && after.is_none_or(|after| after.len() <= ROW_KEY_BYTES_MAX)
        && page.rows.iter().all(|(key, pairs)| {
            key.starts_with(prefix)
                && pairs.len() <= EXTENTS_PER_PART
                && pairs.iter().all(|(_, new)| new.kek == state.kek)
        });
    if !is_valid {
        return Err(FeatureReason::UnexpectedRewrapPage.into());
    }
    for (key, pairs) in &page.rows {
        let Some(value) = step.get(column, key)? else {
            continue;
        };
        let mut row = decode(table, key, &value)?;
        for (_, wrapped) in row.wrapped_keys(key) {
            if let Some((_, new)) = pairs.iter().find(|(old, _)| *old == *wrapped) {
                bounds::check_wrapped_key(new)?;
                wrapped.clone_from(new);
                state.rewrapped = state.rewrapped.saturating_add(1);
            }
        }
        let value = row.encode(step.level);
        step.put_bytes(column, key.clone(), value);
    }
    state.rows = state.rows.saturating_add(page.scanned);
    state.damaged = state.damaged.saturating_add(page.damaged);
    state.cursor.clone_from(&page.next);
    if state.cursor.is_none() && state.repeat {
        state = next_pass(&state);
    }
    step.put(Column::System, Bytes::from_static(PROGRESS), &state);
    Ok(())
}

/// Returns the sorted `changes` of a command. If they write a key wrapped by an earlier KEK while a pass is
/// running, adds a change that marks the pass for repetition.
pub(crate) fn flag_stale_key_writes(
    rows: &dyn Read,
    level: u32,
    mut changes: Vec<Change>,
) -> Result<Vec<Change>, StoreError> {
    if level < FEATURES_LEVEL {
        return Ok(changes);
    }
    let Some(mut state) = progress(rows)?.filter(|state| state.cursor.is_some() && !state.repeat) else {
        return Ok(changes);
    };
    // The rotation's own commands write the progress themselves.
    let Err(index) = changes.binary_search_by(|it| (it.column, &it.key[..]).cmp(&(Column::System, PROGRESS)))
    else {
        return Ok(changes);
    };
    for Change { column, key, value } in &changes {
        if let (Some(table), Some(value)) = (Table::of_row(*column, key), value) {
            let mut row = decode(table, key, value)?;
            state.repeat |= row
                .wrapped_keys(key)
                .iter()
                .any(|(_, wrapped)| wrapped.kek != state.kek);
        }
    }
    if state.repeat {
        let change = Change {
            column: Column::System,
            key: Bytes::from_static(PROGRESS),
            value: Some(encode_at(&state, level)),
        };
        changes.insert(index, change);
    }
    Ok(changes)
}

fn next_pass(last: &RewrapProgress) -> RewrapProgress {
    RewrapProgress {
        kek: last.kek,
        cursor: Some(Cursor::default()),
        pass: last.pass.saturating_add(1),
        rewrapped: last.rewrapped,
        ..RewrapProgress::default()
    }
}

type WrappedKeys<'a> = Vec<(Subject, &'a mut WrappedKey)>;

/// A row of any [`Table`].
trait Row {
    fn wrapped_keys(&mut self, row_key: &[u8]) -> WrappedKeys<'_>;
    fn encode(&self, level: u32) -> Bytes;
}

/// Finds the wrapped keys in a row, given the row and its key.
type Finder<T> = for<'a> fn(&'a mut T, &[u8]) -> WrappedKeys<'a>;

impl<T: Versioned> Row for (T, Finder<T>) {
    fn wrapped_keys(&mut self, row_key: &[u8]) -> WrappedKeys<'_> {
        (self.1)(&mut self.0, row_key)
    }

    fn encode(&self, level: u32) -> Bytes {
        encode_at(&self.0, level)
    }
}

fn decode(table: Table, key: &[u8], value: &[u8]) -> Result<Box<dyn Row>, StoreError> {
    fn row<T: Versioned + 'static>(
        table: Table,
        value: &[u8],
        finder: Finder<T>,
    ) -> Result<Box<dyn Row>, StoreError> {
        Ok(Box::new((decode_row::<T>(table.layout().0, value)?, finder)))
    }
    match table {
        Table::KmsKeys => row::<KmsMaterial>(table, value, |row, _| {
            vec![(Subject::KmsKey(row.key), &mut row.material)]
        }),
        Table::AccessKeys => row::<AccessKeyRow>(table, value, |row, key| {
            let access_key = String::from_utf8_lossy(key.get(1..).unwrap_or_default());
            vec![(Subject::Secret(access_key.into_owned()), &mut row.sealed_secret)]
        }),
        Table::Targets => row::<TargetRow>(table, value, |row, _| {
            let subject = Subject::Secret(row.secret_name());
            row.secret
                .as_mut()
                .map(|secret| (subject, secret))
                .into_iter()
                .collect()
        }),
        Table::Versions if keys::parse_version(key).is_some_and(|key| key.version.is_none()) => {
            row::<NullRow>(table, value, |row, _| match row {
                NullRow::Here(version) => of_content(&mut version.content),
                NullRow::At(_) => Vec::new(),
            })
        }
        Table::Versions => row::<VersionEntry>(table, value, |row, _| match row {
            VersionEntry::Object(version) => of_content(&mut version.content),
            VersionEntry::DeleteMarker(_) => Vec::new(),
        }),
        Table::Imports => row::<ImportRow>(table, value, |row, _| {
            vec![(
                Subject::Secret(ImportRow::secret_name(&row.name, &row.url)),
                &mut row.secret,
            )]
        }),
        Table::Parts => row::<PartRow>(table, value, |row, _| of_extents(&mut row.extents)),
        Table::Manifests => row::<ManifestPage>(table, value, |row, _| of_extents(&mut row.extents)),
    }
}

fn of_content(content: &mut Content) -> WrappedKeys<'_> {
    match content {
        Content::Single(extent) | Content::Shared(extent) | Content::Held(extent, _) => {
            of_extents(std::slice::from_mut(extent))
        }
        Content::Empty | Content::Manifest(_) => Vec::new(),
    }
}

fn of_extents(extents: &mut [Extent]) -> WrappedKeys<'_> {
    extents
        .iter_mut()
        .map(|extent| (Subject::Blob(extent.blob), &mut extent.key))
        .collect()
}
