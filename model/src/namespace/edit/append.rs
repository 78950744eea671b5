//! Appending to an object: the new bytes become an additional part of its manifest.
//!
//! A manifest that the object owns exclusively grows in place. Its existing extents do not change, so reads
//! in progress are unaffected. A shared manifest is copied first. Manifests cannot contain inline data, so
//! for an inline object the gateway sends the whole object again, followed by the new bytes.

use super::unversioned;
use crate::checksum::Checksum;
use crate::fat::cluster;
use crate::ids::{AccountId, ManifestId, SessionId, VersionId};
use crate::limits::{EXTENTS_PER_PAGE, LIST_PAGE_KEYS_MAX, PARTS_PER_UPLOAD};
use crate::namespace::complete::{add_pages, add_parts};
use crate::namespace::lifecycle::{date_version, schedule};
use crate::namespace::outbox::{self, Event};
use crate::namespace::request::FinalizeObject;
use crate::namespace::rows::{Content, ManifestRow, ObjectPart, VersionRow};
use crate::namespace::successor::Target;
use crate::namespace::{bounds, finalize, keys, locate, parts, refcount, version};
use crate::rejection::{EditProblem, ObjectReason, PlacementReason};
use crate::reply::Reply;
use crate::step::{Step, TransitionError};
use crate::store::Column;
use serde::{Deserialize, Serialize};
use std::ops::ControlFlow;

/// The maximum number of extents, and of parts, in a shared manifest that an append copies. Copying changes
/// one row per extent.
const COPIED_MAX: usize = LIST_PAGE_KEYS_MAX;

/// See [`super::EditCommand::Append`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Append {
    /// The version to append to.
    pub to: VersionId,
    /// The new bytes, preceded by the old ones if [`Append::rewrites`] is true, with the ETag and checksum of
    /// the whole object. Its metadata and conditions are ignored: the object keeps its own metadata, and `to`
    /// identifies the expected version.
    pub finalize: FinalizeObject,
    /// The checksum of the new bytes only.
    pub checksum: Option<Checksum>,
}

impl Append {
    /// Returns whether the body of an append to this version must begin with the version's existing bytes.
    #[must_use]
    pub fn rewrites(version: &VersionRow) -> bool {
        version.content == Content::Empty || version.content.is_inlined()
    }
}

pub(super) fn append(
    step: &mut Step<'_>,
    session: SessionId,
    request: &Append,
) -> Result<Reply, TransitionError> {
    let new = &request.finalize;
    bounds::check_key(&new.key)?;
    bounds::check_checksum(step.level, new.checksum.as_ref())?;
    bounds::check_checksum(step.level, request.checksum.as_ref())?;
    let bucket = unversioned(step, new.actor, new.bucket)?;
    let found = version::only(step, bucket.bucket, &new.key)?;
    let old = *found
        .filter(|row| row.version == request.to)
        .ok_or(EditProblem::WrongOffset)?;
    if old.class != new.class {
        return Err(PlacementReason::ClassChanged.into());
    }
    date_version(step, bucket.bucket, new.now)?;
    let target = Target::find(step, &bucket, &new.key)?;
    let cleared = if Append::rewrites(&old) {
        target.clear_all(step)?
    } else {
        target.clear_keeping_content(step, &old)?
    };
    let body = finalize::store_body(step, session, &new.class, &new.body)?;
    let (bytes, content) = if Append::rewrites(&old) {
        (body.extent().map_or(0, |extent| extent.bytes), body)
    } else {
        let mut manifest = AppendManifest::of(step, &old, bucket.account())?;
        manifest.add(step, &body, request.checksum.clone())?;
        step.put(Column::Manifests, keys::manifest(manifest.id), &manifest.row);
        (manifest.row.bytes, Content::Manifest(manifest.id))
    };
    let version = VersionId {
        order: step.at.index,
        random: new.random,
    };
    let row = VersionRow {
        version,
        bytes,
        etag: new.etag,
        modified: new.now,
        checksum: new.checksum.clone(),
        content,
        ..old
    };
    schedule::inherit(step, bucket.bucket, &new.key, &row, &old.content)?;
    cleared.put(step, row)?;
    let change = outbox::Change {
        key: &new.key,
        version: None,
        event: Event::Put,
        user: Some(new.actor.user),
        now: Some(new.now),
    };
    outbox::record(step, &bucket, &change)?;
    Ok(Reply::Stored {
        version,
        name: None,
        etag: new.etag,
        checksum: new.checksum.clone(),
    })
}

/// A manifest that a single version owns, so that it can grow in place.
struct AppendManifest {
    id: ManifestId,
    row: ManifestRow,
}

impl AppendManifest {
    /// Returns a manifest with the data of `version`, and takes over the version's reference to that data.
    fn of(step: &mut Step<'_>, version: &VersionRow, account: AccountId) -> Result<Self, TransitionError> {
        let Content::Manifest(id) = version.content else {
            let mut new = Self::empty(step)?;
            new.add(step, &version.content, version.checksum.clone())?;
            return Ok(new);
        };
        let row = refcount::referenced_manifest(step, id)?;
        if row.references == 1 {
            return Ok(Self { id, row });
        }
        if row.extents.max(row.parts) as usize > COPIED_MAX {
            return Err(EditProblem::TooManyParts.into());
        }
        let mut extents = Vec::new();
        locate::manifest_extents(step, id, 0, |_, extent| {
            extents.push(extent.clone());
            Ok(ControlFlow::Continue(()))
        })?;
        for extent in &extents {
            refcount::add_blob_reference(step, extent.blob)?;
        }
        let mut new = Self::empty(step)?;
        new.row.bytes = row.bytes;
        add_pages(step, new.id, &mut new.row, 0, &extents)?;
        for page_parts in parts::page(step, id, 0, COPIED_MAX)?.0.chunks(EXTENTS_PER_PAGE) {
            add_parts(step, new.id, &mut new.row, page_parts.to_vec())?;
        }
        refcount::removed_content(step, &version.content, account)?;
        Ok(new)
    }

    fn empty(step: &mut Step<'_>) -> Result<Self, TransitionError> {
        Ok(Self {
            id: ManifestId(cluster::mint(step, |counters| &mut counters.manifest)?),
            row: ManifestRow {
                references: 1,
                ..ManifestRow::default()
            },
        })
    }

    /// Takes ownership of single-extent content and adds it as the next part.
    fn add(
        &mut self,
        step: &mut Step<'_>,
        content: &Content,
        checksum: Option<Checksum>,
    ) -> Result<(), TransitionError> {
        let Some(extent) = content.extent().filter(|_| !content.is_inlined()) else {
            return Err(ObjectReason::InlineAppend.into());
        };
        if self.row.parts >= PARTS_PER_UPLOAD {
            return Err(EditProblem::TooManyParts.into());
        }
        if matches!(content, Content::Single(_)) {
            refcount::share(step, extent)?;
        }
        let offset = self.row.bytes;
        self.row.bytes = offset.saturating_add(extent.bytes);
        add_pages(step, self.id, &mut self.row, offset, std::slice::from_ref(extent))?;
        add_parts(
            step,
            self.id,
            &mut self.row,
            vec![ObjectPart {
                offset,
                bytes: extent.bytes,
                checksum,
            }],
        )
    }
}
