//! The admin API's JSON of chunks, copies and objects. Ids of chunks are text `LEASE.COUNTER`; all other ids are numbers.

use crate::cluster::local_fats::LocalCopy;
use crate::time::UnixMs;
use serde::Serialize;
use ullage_model::fat::rows::CopyState;
use ullage_model::ids::{ChunkId, CopyId};
use ullage_model::namespace::objects::UnreadableObject;
use ullage_model::namespace::rows::{BlobStorage, Content, VersionRow};
use ullage_model::wire::metad::{LocatedSpan, SpanPlace};

/// A chunk's name.
pub(super) fn chunk_name(chunk: ChunkId) -> String {
    format!("{}.{}", chunk.lease.0, chunk.counter)
}

/// A page of copies, by the FAT or by the vendor.
#[derive(Debug, Serialize)]
pub(super) struct Copies<T> {
    pub(super) copies: Vec<T>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) next: Option<String>,
}

/// A copy as the FAT lists it.
#[derive(Debug, Serialize)]
pub(super) struct FatCopyName {
    chunk: String,
    lease: u64,
}

impl From<CopyId> for FatCopyName {
    fn from(copy: CopyId) -> Self {
        Self {
            chunk: chunk_name(copy.chunk),
            lease: copy.lease.0,
        }
    }
}

/// A copy as its vendor lists it.
#[derive(Debug, Serialize)]
pub(super) struct LocalFatCopy {
    chunk: String,
    lease: u64,
    length: u64,
    pieces: usize,
    devices: Vec<u32>,
    complete: bool,
}

impl From<LocalCopy> for LocalFatCopy {
    fn from(local: LocalCopy) -> Self {
        Self {
            chunk: chunk_name(local.copy.chunk),
            lease: local.copy.lease.0,
            length: local.plaintext_bytes,
            pieces: local.devices.len(),
            devices: local.devices.iter().map(|device| device.0).collect(),
            complete: local.complete,
        }
    }
}

/// `/v1/fat/object`
#[derive(Debug, Serialize)]
pub(super) struct FatObject {
    bucket: String,
    key: String,
    version: String,
    length: u64,
    inline: bool,
    class: String,
    etag: String,
    /// When this version was stored.
    stored: String,
    /// The time of the past that is shown; absent for now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) at: Option<String>,
    pub(super) chunks: Vec<FatChunk>,
}

/// A chunk of `/v1/fat/object`.
#[derive(Debug, Serialize)]
pub(super) struct FatChunk {
    chunk: String,
    offset: u64,
    length: u64,
    copies: Vec<FatCopy>,
}

#[derive(Debug, Serialize)]
struct FatCopy {
    vendor: u64,
    lease: u64,
    device_class: String,
    pieces: u32,
    score: u16,
    state: &'static str,
}

impl FatObject {
    pub(super) fn new(bucket: String, key: String, version: &VersionRow) -> Self {
        Self {
            bucket,
            key,
            version: version.name().to_string(),
            length: version.bytes,
            inline: version.content.is_inlined(),
            class: version.class.clone(),
            etag: version.etag.to_string(),
            stored: UnixMs(version.modified.0).iso8601(),
            at: None,
            chunks: Vec::new(),
        }
    }
}

impl FatChunk {
    /// The chunk of a span; `None` for bytes that lie in the FAT itself.
    pub(super) fn of(span: LocatedSpan) -> Option<Self> {
        let SpanPlace::Chunk { row, .. } = span.place else {
            return None;
        };
        let copies = row.copies.into_iter().map(|copy| FatCopy {
            vendor: copy.vendor.0,
            lease: copy.lease.0,
            device_class: copy.device_class,
            pieces: copy.pieces,
            score: copy.score,
            state: match copy.state {
                CopyState::Good => "good",
                CopyState::Damaged => "bad",
                CopyState::Erasing => "erasing",
                CopyState::Leaving => "leaving",
                CopyState::Away => "away",
            },
        });
        Some(Self {
            chunk: chunk_name(row.chunk),
            offset: span.offset,
            length: span.bytes,
            copies: copies.collect(),
        })
    }
}

/// A page of `/v1/fat/user`.
#[derive(Debug, Serialize)]
pub(super) struct UserObjects {
    pub(super) objects: Vec<UserObject>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) next: Option<String>,
}

/// A version of an object of `/v1/fat/user`.
#[derive(Debug, Serialize)]
pub(super) struct UserObject {
    bucket: String,
    key: String,
    version: String,
    length: u64,
    class: String,
    place: String,
    /// Only in `/v1/fat/lost`: `lost` or `unreadable`.
    #[serde(skip_serializing_if = "Option::is_none")]
    state: Option<&'static str>,
}

impl From<UnreadableObject> for UserObject {
    fn from(object: UnreadableObject) -> Self {
        Self {
            state: Some(if object.is_lost { "lost" } else { "unreadable" }),
            ..Self::new(object.bucket, object.key, object.version)
        }
    }
}

impl UserObject {
    pub(super) fn new(bucket: String, key: String, version: VersionRow) -> Self {
        Self {
            state: None,
            bucket,
            key,
            version: version.name().to_string(),
            length: version.bytes,
            class: version.class,
            place: match version.content {
                Content::Empty => "empty".to_owned(),
                Content::Single(extent) | Content::Shared(extent) | Content::Held(extent, _) => {
                    match extent.storage {
                        BlobStorage::Inline => "inline".to_owned(),
                        BlobStorage::Chunks(1) => "1 chunk".to_owned(),
                        BlobStorage::Chunks(chunks) => format!("{chunks} chunks"),
                    }
                }
                Content::Manifest(manifest) => manifest.to_string(),
            },
        }
    }
}
