//! Brings back the object versions that a bucket had at an earlier time.
//!
//! The leader replays the metadata backup into a scratch database. [`plan`] compares a page of the versions there with the live
//! state, and returns a [`Batch`] of the missing ones. A gateway wraps their data keys with the current KEK and submits the
//! batch. The command decides again where each version belongs, because clients keep writing in the meantime, and revives its
//! blobs. No data is copied.
//!
//! There is no job to resume or to clean up. A version that the destination already has is recognized, so any page can be
//! repeated. The only intermediate state is the manifest of an object that does not fit in one command, and that expires.

mod content;
mod destination;
mod placement;
mod plan;
pub mod staging;
mod write;

pub use destination::RecoveredBucket;
pub use plan::{Cursor, Page, Past, Plan, PlanError, RecoveryRequest, Report, plan};
pub use staging::{ManifestSlice, StagedManifest};

use crate::cluster_time::WallTime;
use crate::ids::BucketId;
use crate::limits::PART_BYTES_MAX;
use crate::namespace::request::BucketRef;
use crate::namespace::rows::{BlobStorage, Content, Extent, VersionRow};
use crate::reply::Reply;
use crate::step::{Step, TransitionError};
use crate::units::stored_bytes;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// Gateways submit these commands only for requests that are signed with the root keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecoveryCommand {
    CreateBucket(RecoveredBucket),
    /// Returns `Reply::Recovered`. After `StaleSettings` or `SourceChanged`, the page must be planned again.
    Write(Batch),
}

/// The versions that one command recovers. Those of one key are ordered newest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    pub source: BucketId,
    pub source_name: String,
    /// The log index of the state that the versions were read from.
    pub source_index: u64,
    /// With the settings version at which its access settings were checked.
    pub destination: BucketRef,
    pub overwrite: bool,
    pub now: WallTime,
    pub items: Vec<Item>,
}

/// One version, as it was at the requested time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Item {
    pub key: String,
    pub row: VersionRow,
    pub was_current: bool,
    /// The encrypted bytes of an inline blob that had a row of its own.
    pub inline: Option<Bytes>,
    /// Present if the content is a manifest.
    pub slice: Option<ManifestSlice>,
}

impl Item {
    /// Returns whether the sizes agree, and the version is older than log index `index`. A command must not trust its sender.
    fn is_consistent(&self, index: u64) -> bool {
        let is_valid = |extent: &Extent, sealed: Option<&Bytes>| {
            extent.bytes > 0
                && extent.blob_bytes <= PART_BYTES_MAX
                && extent.offset.saturating_add(extent.bytes) <= extent.blob_bytes
                && match extent.storage {
                    BlobStorage::Inline => {
                        sealed.is_some_and(|it| it.len() as u64 == stored_bytes(extent.blob_bytes))
                    }
                    BlobStorage::Chunks(_) => sealed.is_none() && extent.chunk_bytes > 0,
                }
        };
        let bytes = self.row.bytes;
        (1..index).contains(&self.row.version.order)
            && match &self.row.content {
                Content::Empty => bytes == 0,
                Content::Held(extent, sealed) => {
                    extent.bytes == bytes && extent.blob_bytes == bytes && is_valid(extent, Some(sealed))
                }
                Content::Single(extent) | Content::Shared(extent) => {
                    extent.bytes == bytes && is_valid(extent, self.inline.as_ref())
                }
                Content::Manifest(_) => self.slice.as_ref().is_some_and(|slice| {
                    let end = slice
                        .extents
                        .iter()
                        .fold(slice.offset, |end, it| end.saturating_add(it.bytes));
                    slice.extents.iter().all(|it| is_valid(it, None))
                        && slice
                            .parts
                            .iter()
                            .all(|it| it.offset.saturating_add(it.bytes) <= bytes)
                        && (!slice.is_last || end == bytes)
                }),
            }
    }

    /// Returns the extents that this item carries.
    pub fn extents_mut(&mut self) -> &mut [Extent] {
        match (&mut self.row.content, &mut self.slice) {
            (Content::Single(extent) | Content::Shared(extent) | Content::Held(extent, _), _) => {
                std::slice::from_mut(extent)
            }
            (_, Some(slice)) => &mut slice.extents,
            (_, None) => &mut [],
        }
    }
}

pub(crate) fn decide(step: &mut Step<'_>, command: &RecoveryCommand) -> Result<Reply, TransitionError> {
    match command {
        RecoveryCommand::CreateBucket(new) => destination::create(step, new).map(|_| Reply::Done),
        RecoveryCommand::Write(batch) => write::batch(step, batch).map(Reply::Recovered),
    }
}
