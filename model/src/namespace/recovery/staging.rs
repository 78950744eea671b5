//! Rebuilds the manifest of a recovered version, one slice per command.
//!
//! The old manifest is never reused, because it may have been appended to or partly collected. Until the new one is complete, a
//! [`StagedManifest`] holds its only reference. That row is named after the version, so a repeated recovery continues where an
//! interrupted one stopped. If none does, the row expires and the manifest becomes ordinary garbage.

use super::content::{self, Failure};
use super::{Batch, Item};
use crate::cluster_time::ClusterTime;
use crate::codec::versioned;
use crate::fat::cluster;
use crate::ids::{AccountId, ManifestId};
use crate::levels::RECOVERY_LEVEL;
use crate::limits::EXTENTS_PER_PAGE;
use crate::namespace::complete::{add_pages, add_parts};
use crate::namespace::rows::{Content, Extent, ManifestRow, ObjectPart};
use crate::namespace::{keys, refcount};
use crate::rejection::Rejection;
use crate::step::{ReadRows, Step};
use crate::store::{Column, KeyRange, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// A key prefix in `Column::System`, followed by a digest of the destination, key and version.
const STAGED: &[u8] = b"staged-manifest/";
/// A staged manifest is dropped this long after its last slice.
pub(crate) const STAGED_TTL_MS: u64 = 600_000;
/// Each running or interrupted recovery has at most one staged manifest that still grows.
const CHECKED_PER_TICK: usize = 16;

/// The next extents and parts of a manifest, at most `limits::EXTENTS_PER_PAGE` of each.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestSlice {
    /// The plaintext size of the extents in earlier slices.
    pub offset: u64,
    pub extents: Vec<Extent>,
    /// The number of parts in earlier slices.
    pub parts_before: u32,
    pub parts: Vec<ObjectPart>,
    pub is_last: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StagedManifest {
    pub manifest: ManifestId,
    pub expires: ClusterTime,
}

versioned!(StagedManifest);

/// Adds the item's slice to its manifest. Returns the manifest if it is complete; the caller then owns its reference.
pub(super) fn extend(step: &mut Step<'_>, batch: &Batch, item: &Item) -> Result<Option<ManifestId>, Failure> {
    let (staged, mut row) = progress(step, batch, item)?;
    let continues = |slice: &&ManifestSlice| {
        slice.offset == row.bytes
            && slice.parts_before == row.parts
            && slice.extents.len().max(slice.parts.len()) <= EXTENTS_PER_PAGE
    };
    let Some(slice) = item.slice.as_ref().filter(continues) else {
        return Err(Failure::Fatal(Rejection::SourceChanged.into()));
    };
    let manifest = match staged {
        Some(manifest) => manifest,
        None => ManifestId(cluster::mint(step, |counters| &mut counters.manifest)?),
    };
    for extent in &slice.extents {
        content::reference(step, batch, item, extent)?;
        row.bytes = row.bytes.saturating_add(extent.bytes);
    }
    add_pages(step, manifest, &mut row, slice.offset, &slice.extents)?;
    if !slice.parts.is_empty() {
        add_parts(step, manifest, &mut row, slice.parts.clone())?;
    }
    step.put(Column::Manifests, keys::manifest(manifest), &row);
    if !slice.is_last {
        let expires = step.at.cluster_time.plus(STAGED_TTL_MS);
        step.put(
            Column::System,
            key(batch, item),
            &StagedManifest { manifest, expires },
        );
    } else if staged.is_some() {
        step.delete(Column::System, key(batch, item));
    }
    Ok(slice.is_last.then_some(manifest))
}

/// Returns the item's staged manifest and its row, or an empty row if there is none.
pub(super) fn progress(
    rows: &dyn Read,
    batch: &Batch,
    item: &Item,
) -> Result<(Option<ManifestId>, ManifestRow), StoreError> {
    let staged: Option<StagedManifest> = rows.row(Column::System, &key(batch, item))?;
    let manifest = staged.map(|staged| staged.manifest);
    let row = match manifest {
        Some(manifest) => refcount::referenced_manifest(rows, manifest)?,
        None => ManifestRow {
            references: 1,
            ..ManifestRow::default()
        },
    };
    Ok((manifest, row))
}

pub(crate) fn expire(step: &mut Step<'_>, now: ClusterTime) -> Result<(), StoreError> {
    if step.level < RECOVERY_LEVEL {
        return Ok(());
    }
    for (key, staged) in list(step, CHECKED_PER_TICK)? {
        if staged.expires <= now {
            step.delete(Column::System, key);
            refcount::removed_content(step, &Content::Manifest(staged.manifest), AccountId::FIRST)?;
        }
    }
    Ok(())
}

pub fn list(rows: &dyn Read, limit: usize) -> Result<Vec<(Bytes, StagedManifest)>, StoreError> {
    rows.rows(Column::System, &KeyRange::prefix(STAGED), limit)
}

fn key(batch: &Batch, item: &Item) -> Bytes {
    let digest = blake3::hash(&keys::version(
        batch.destination.bucket,
        &item.key,
        item.row.version,
    ));
    [STAGED, digest.as_bytes()].concat().into()
}
