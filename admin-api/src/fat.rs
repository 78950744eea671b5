//! Queries of the File Allocation Table (FAT): objects, their chunks and copies, leases, and storage proofs.

use crate::format::{chunk_name, timestamp};
use crate::route::{paged, routes};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use ullage_model::cluster_time::ClusterTime;
use ullage_model::fat::rows::{ChunkRow, CopyKind, CopyRow, CopyState, LeaseRow, LeaseState, LeaseVendorRow};
use ullage_model::ids::{CopyId, DeviceId, VendorId};
use ullage_model::namespace::lookup::{LocatedSpan, SpanLocation};
use ullage_model::namespace::objects::UnreadableObject;
use ullage_model::namespace::rows::{BlobStorage, Content, VersionRow};
use ullage_protocol::proof_document::{Object, ProvenPage};

routes! {
    /// Returns the chunks of an object and the locations of their copies.
    GetFatObject = GET "/v1/fat/object", Read, query(
        /// The object's bucket.
        bucket: String = required,
        /// The object's key.
        key: String = required,
        /// The version ID. The default is the current version.
        version: Option<String> = optional,
        /// A past day or time, such as `2026-12-20 14:00` or `3h ago`. The default is now.
        at: Option<String> = optional,
    ) -> FatObject;

    /// Lists the object versions that a user has stored. A page may be empty although more pages follow.
    ListUserObjects = GET "/v1/fat/user", User, query(
        /// The user's name. The default is the caller, and only root may name another user.
        user: Option<String> = optional,
        /// The `next` of the previous page.
        after: Option<String> = optional,
    ) -> ObjectPage;

    /// Lists the object versions that have a chunk without a readable copy.
    ListLostObjects = GET "/v1/fat/lost", Read, query(
        /// The `next` of the previous page.
        after: Option<String> = optional,
    ) -> ObjectPage;

    /// Deletes one page of the object versions whose data is lost, and returns the outcome for each.
    DeleteLostObjects = DELETE "/v1/fat/lost", Root, query(
        /// The `next` of the previous page.
        after: Option<String> = optional,
        /// Proceeds even while vendors or devices are offline. An object that one of them holds is still kept.
        forced: bool = strict_flag,
    ) -> ObjectPage;

    /// Lists the copies that the FAT records for a vendor.
    ListFatCopies = GET "/v1/fat/vendor/{}", Read, path(vendor: VendorId), query(
        /// The `next` of the previous page.
        after: Option<String> = optional,
    ) -> FatCopyPage;

    /// Lists the copies in a vendor's own index.
    ListLocalCopies = GET "/v1/vendors/{}/copies", Read, path(vendor: VendorId), query(
        /// The `next` of the previous page.
        after: Option<String> = optional,
    ) -> LocalCopyPage;

    /// Lists all leases.
    ListLeases = GET "/v1/leases", Read -> Vec<Lease>;

    /// Returns one page of an object's storage proof, signed by its vendors.
    GetProof = GET "/v1/fat/proof", Root, query(
        /// The first byte to prove: 0 by default, or the `next` of the previous page.
        offset: Option<u64> = byte_offset,
        /// 64 hexadecimal digits that the caller chooses, which show that the proof is fresh.
        nonce: String = required,
        /// The object's bucket.
        bucket: String = required,
        /// The object's key.
        key: String = required,
        /// The version ID. The default is the current version.
        version: Option<String> = optional,
        /// Includes the data keys, which allow the holder of the proof to decrypt the object.
        keys: bool = flag,
    ) -> ProofPage;
}

paged!(ListUserObjects, objects: ListedObject);
paged!(ListLostObjects, objects: ListedObject);
paged!(ListFatCopies, copies: ListedCopy);
paged!(ListLocalCopies, copies: LocalCopy);

/// An object version and its chunks.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct FatObject {
    /// The object's bucket.
    pub bucket: String,
    /// The object's key.
    pub key: String,
    /// The version ID.
    pub version: String,
    /// The object's size in bytes.
    pub length: u64,
    /// Whether the object is small enough to be stored inline in the metadata.
    pub inline: bool,
    /// Its storage class.
    pub class: String,
    /// Its entity tag.
    pub etag: String,
    /// When this version was stored (RFC 3339).
    pub stored: String,
    /// The past time that the response describes (RFC 3339). Absent for the present.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<String>,
    /// Its chunks in order.
    pub chunks: Vec<FatChunk>,
}

/// A chunk of an object.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct FatChunk {
    /// The chunk's ID, as `LEASE.COUNTER`.
    pub chunk: String,
    /// The position of its first byte in the object.
    pub offset: u64,
    /// The number of the object's bytes that it holds.
    pub length: u64,
    /// How it is erasure-coded. Absent if it is stored as whole copies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stripe: Option<FatStripe>,
    /// Its copies. For an erasure-coded chunk, each one is a shard.
    pub copies: Vec<FatCopy>,
}

/// The layout of an erasure-coded chunk. It can differ from that of its class, for example if the chunk is short.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct FatStripe {
    /// The number of data shards, which is also the number of distinct shards that a read needs.
    pub data_shards: u8,
    /// The number of parity shards.
    pub parity_shards: u8,
    /// The numbers of the shards that have no `good` or `leaving` copy.
    pub missing_shards: Vec<u8>,
}

/// A copy of a chunk.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct FatCopy {
    /// The ID of the vendor that stores it.
    pub vendor: u64,
    /// The ID of the lease under which it was written.
    pub lease: u64,
    /// The class of the devices that store it.
    pub device_class: String,
    /// The number of pieces into which the vendor split it.
    pub pieces: u32,
    /// The vendor's score when it was selected.
    pub score: u16,
    /// `good`, `bad` (damaged), `erasing` (being deleted), `leaving` (being moved) or `away` (its vendor was
    /// declared lost).
    pub state: String,
    /// `whole` (the entire chunk), `data` or `parity` (a shard), `off_site` (the entire chunk, at a friend), or `superseded` (left
    /// from the layout before a conversion, and being deleted).
    pub kind: String,
    /// The shard's number, counted from 0 with the data shards first. Absent unless `kind` is `data` or `parity`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shard: Option<u8>,
    /// The chunk ID under which the vendor stores it. Each shard has its own.
    pub stored_as: String,
    /// Its size in bytes, without encryption overhead.
    pub length: u64,
    /// The bytes that it occupies on the vendor's devices.
    pub space: u64,
}

impl FatObject {
    /// Leaves `chunks` empty for the caller to fill in.
    #[must_use]
    pub fn new(bucket: String, key: String, version: &VersionRow) -> Self {
        Self {
            bucket,
            key,
            version: version.name().to_string(),
            length: version.bytes,
            inline: version.content.is_inlined(),
            class: version.class.clone(),
            etag: version.etag.to_string(),
            stored: timestamp(version.modified),
            at: None,
            chunks: Vec::new(),
        }
    }
}

impl FatChunk {
    /// Returns the chunk of a span, or `None` if the span is stored inline in the FAT.
    #[must_use]
    pub fn of(span: LocatedSpan) -> Option<Self> {
        let SpanLocation::Chunk { row, .. } = span.place else {
            return None;
        };
        Some(Self {
            chunk: chunk_name(row.chunk),
            offset: span.offset,
            length: span.bytes,
            stripe: FatStripe::of(&row),
            copies: row.copies.iter().map(|copy| FatCopy::new(&row, copy)).collect(),
        })
    }
}

impl FatStripe {
    fn of(row: &ChunkRow) -> Option<Self> {
        let shape = row.shape()?;
        let is_stored = |shard: u8| {
            let mut copies = row.copies.iter().filter(|copy| copy.shard() == Some(shard));
            copies.any(|copy| matches!(copy.state, CopyState::Good | CopyState::Leaving))
        };
        Some(Self {
            data_shards: shape.data_shards,
            parity_shards: shape.parity_shards,
            missing_shards: (0..shape.shards()).filter(|shard| !is_stored(*shard)).collect(),
        })
    }
}

impl FatCopy {
    fn new(row: &ChunkRow, copy: &CopyRow) -> Self {
        let contents = row.contents(copy);
        Self {
            vendor: copy.vendor.0,
            lease: copy.lease.0,
            device_class: copy.device_class.clone(),
            pieces: copy.pieces,
            score: copy.score,
            state: match copy.state {
                CopyState::Good => "good",
                CopyState::Damaged => "bad",
                CopyState::Deleting => "erasing",
                CopyState::Leaving => "leaving",
                CopyState::Offline => "away",
            }
            .to_owned(),
            kind: kind_name(row, copy).to_owned(),
            shard: copy.shard(),
            stored_as: chunk_name(contents.chunk),
            length: contents.plaintext_bytes,
            space: row.copy_space(copy),
        }
    }
}

/// Returns the value of [`FatCopy::kind`].
pub(crate) fn kind_name(row: &ChunkRow, copy: &CopyRow) -> &'static str {
    match copy.kind {
        CopyKind::Whole => "whole",
        CopyKind::Shard(shard) if usize::from(shard) < row.needed() => "data",
        CopyKind::Shard(_) => "parity",
        CopyKind::Superseded(_) => "superseded",
        CopyKind::OffSite => "off_site",
    }
}

/// A page of object versions.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ObjectPage {
    /// The versions on this page.
    pub objects: Vec<ListedObject>,
    /// The cursor of the next page. Absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// An object version in a listing.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ListedObject {
    /// The object's bucket.
    pub bucket: String,
    /// The object's key.
    pub key: String,
    /// The version ID.
    pub version: String,
    /// The object's size in bytes.
    pub length: u64,
    /// Its storage class.
    pub class: String,
    /// A description of how it is stored, such as `inline` or `3 chunks`.
    pub place: String,
    /// `lost` or `unreadable` in the listing of lost objects. `deleted`, `locked`, `importing` or `skipped` (not lost)
    /// after their deletion. Otherwise absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
}

impl ListedObject {
    /// Converts a readable version.
    #[must_use]
    pub fn new(bucket: String, key: String, version: VersionRow) -> Self {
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

impl From<UnreadableObject> for ListedObject {
    fn from(object: UnreadableObject) -> Self {
        Self {
            state: Some(if object.is_lost { "lost" } else { "unreadable" }.to_owned()),
            ..Self::new(object.bucket, object.key, object.version)
        }
    }
}

/// A page of the copies that the FAT records for a vendor.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct FatCopyPage {
    /// The copies on this page.
    pub copies: Vec<ListedCopy>,
    /// The cursor of the next page. Absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// A copy as the FAT lists it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ListedCopy {
    /// The chunk's ID, as `LEASE.COUNTER`.
    pub chunk: String,
    /// The ID of the lease under which the copy was written.
    pub lease: u64,
}

impl From<CopyId> for ListedCopy {
    fn from(copy: CopyId) -> Self {
        Self {
            chunk: chunk_name(copy.chunk),
            lease: copy.lease.0,
        }
    }
}

/// A page of a vendor's own index.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct LocalCopyPage {
    /// The copies on this page.
    pub copies: Vec<LocalCopy>,
    /// The cursor of the next page. Absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// A copy as its vendor lists it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct LocalCopy {
    /// The chunk's ID, as `LEASE.COUNTER`.
    pub chunk: String,
    /// The ID of the lease under which the copy was written.
    pub lease: u64,
    /// The plaintext size of the chunk or shard in bytes.
    pub length: u64,
    /// The number of its pieces.
    pub pieces: usize,
    /// The device of each piece.
    pub devices: Vec<u32>,
    /// Whether the vendor has every piece.
    pub complete: bool,
}

impl LocalCopy {
    #[must_use]
    pub fn new(copy: CopyId, plaintext_bytes: u64, devices: &[DeviceId], complete: bool) -> Self {
        Self {
            chunk: chunk_name(copy.chunk),
            lease: copy.lease.0,
            length: plaintext_bytes,
            pieces: devices.len(),
            devices: devices.iter().map(|device| device.0).collect(),
            complete,
        }
    }
}

/// A lease of space for writes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Lease {
    /// The lease's ID.
    pub lease: u64,
    /// The ID of the session that holds it.
    pub session: u64,
    /// The storage class that it is for.
    pub class: String,
    /// `open` or `closing`.
    pub state: String,
    /// Milliseconds until it expires.
    pub left_ms: u64,
    /// Whether the leader has recalled the lease.
    pub recalled: bool,
    /// Its space at each vendor.
    pub rows: Vec<LeaseVendor>,
}

/// A lease's space at one vendor.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct LeaseVendor {
    /// The vendor's ID.
    pub vendor: u64,
    /// The device class.
    pub device_class: String,
    /// Bytes that are locked for the lease.
    pub locked: u64,
    /// Bytes that are committed to stored copies.
    pub settled: u64,
    /// Whether the vendor has confirmed the end of the lease.
    pub confirmed: bool,
}

impl Lease {
    #[must_use]
    pub fn new(row: LeaseRow, rows: Vec<(VendorId, LeaseVendorRow)>, now: ClusterTime) -> Self {
        let rows = rows.into_iter().map(|(vendor, row)| LeaseVendor {
            vendor: vendor.0,
            device_class: row.device_class,
            locked: row.locked,
            settled: row.settled,
            confirmed: row.confirmed,
        });
        Self {
            lease: row.lease.0,
            session: row.session.0,
            class: row.class,
            state: match row.state {
                LeaseState::Open => "open",
                LeaseState::Closing => "closing",
            }
            .to_owned(),
            left_ms: row.deadline.since(now),
            recalled: row.recalled,
            rows: rows.collect(),
        }
    }
}

/// A page of a storage proof. Its signatures cover the exact fields, so clients reject unknown fields in `object` and `proved`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ProofPage {
    /// The object and the nonce, in the form that `ullage verify` reads.
    #[cfg_attr(test, schemars(with = "BTreeMap<String, serde_json::Value>"))]
    pub object: Object,
    /// The page's chunks and the vendors' signed receipts, in the form that `ullage verify` reads.
    #[cfg_attr(test, schemars(with = "BTreeMap<String, serde_json::Value>"))]
    pub proved: ProvenPage,
    /// The data keys in hexadecimal by blob ID, if they were requested.
    pub keys: BTreeMap<String, String>,
    /// The `offset` of the next page, or null on the last page.
    pub next: Option<u64>,
}
