//! The messages for rebuilding a lost shard of an erasure-coded chunk.
//!
//! The leader sends a [`RebuildOrder`] to the vendor that will store the shard, the *rebuilder*. The rebuilder
//! reads enough other shards from their vendors, decodes the missing one, and reports a [`RebuildResult`].
//! All of this works on ciphertext, so no vendor needs a key.
//!
//! If a chunk lacks several shards, one rebuilder gets an order for each, all with the same sources. It reads
//! these once, and forwards the additional shards to their vendors.
//!
//! The same order makes a friend fetch an off-site copy: see [`WHOLE_CHUNK`].

use crate::chunk::{AccessToken, ChunkHeader, ChunkRejection, SignedReceipts};
use serde::{Deserialize, Serialize};
use ullage_model::codec::versioned;
use ullage_model::fat::rows::{ErasureCode, StripeShape};
use ullage_model::ids::{CopyId, Digest, SessionId, VendorId};

/// As [`RebuildOrder::shard`], it orders the vendor to store all data shards as one copy. A replicated chunk counts as a stripe with
/// one data shard, of which each copy is another source.
pub const WHOLE_CHUNK: u8 = u8::MAX;

/// The leader's order to rebuild one shard and store it. The order is repeated in every heartbeat reply until
/// the vendor reports its result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RebuildOrder {
    /// The header under which the shard is stored. Its route contains only the shard's vendor, and its owner is
    /// the leader's session.
    pub header: ChunkHeader,
    /// The BLAKE3 digest of the shard, as recorded when the chunk was written.
    pub digest: Digest,
    pub code: ErasureCode,
    pub shape: StripeShape,
    /// The number of the shard to rebuild.
    pub shard: u8,
    /// Distinct other shards, best first. Those after the first `shape.data_shards` are spares.
    pub sources: Vec<RebuildSource>,
}

impl RebuildOrder {
    /// The id of the new copy, which also identifies the order. `None` if the route is empty.
    #[must_use]
    pub fn copy(&self) -> Option<CopyId> {
        self.header.route.first().map(|hop| CopyId {
            chunk: self.header.chunk,
            lease: hop.lease,
        })
    }
}

/// A shard from which another can be rebuilt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RebuildSource {
    pub shard: u8,
    pub vendor: VendorId,
    pub copy: CopyId,
    /// The shard has `units::stored_bytes` of this length.
    pub plaintext_bytes: u64,
    /// The BLAKE3 digest of the shard, as recorded when the chunk was written.
    pub digest: Digest,
    /// Allows the rebuilder to read this copy and no other.
    pub access_token: AccessToken,
}

/// A rebuilder's request for all stored bytes of one shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardReadRequest {
    /// The leader's session.
    pub session: SessionId,
    /// The vendor that stores the shard. A gateway relays the request to it.
    pub source: VendorId,
    /// The rebuilder. The server that accepts its connection checks this against its certificate.
    pub reader: VendorId,
    pub copy: CopyId,
    pub access_token: AccessToken,
}

/// The rebuilds that a vendor reports in a heartbeat. Each list has at most `limits::SENDS_PER_REPLY` items.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RebuildReport {
    /// The rebuilds that it has started and not finished.
    pub running: Vec<RebuildProgress>,
    /// The results since the last acknowledged heartbeat.
    pub finished: Vec<RebuildResult>,
}

/// The progress of one rebuild.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RebuildProgress {
    /// The new copy.
    pub copy: CopyId,
    /// The bytes received from all sources, including those that turned out to be wrong.
    pub received_bytes: u64,
}

/// The result of a [`RebuildOrder`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RebuildResult {
    /// The new copy.
    pub copy: CopyId,
    /// The sources that could not be used, by shard number. The leader cannot verify these claims.
    pub faults: Vec<(u8, SourceFault)>,
    /// The signed receipt of the shard's vendor, or the reason why there is none.
    pub result: Result<SignedReceipts, RebuildFailure>,
}

/// Why a rebuilder could not use a source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum SourceFault {
    #[error("the data does not match the shard's digest or length")]
    WrongData,
    #[error("{0}")]
    Unavailable(ChunkRejection),
}

/// Why a shard was not rebuilt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum RebuildFailure {
    #[error("too few source shards could be read")]
    TooFewSources,
    /// The order is inconsistent, or the recorded digests do not belong to one stripe.
    #[error("cannot decode the shard: {0}")]
    Decoding(String),
    #[error("cannot store the shard: {0}")]
    NotStored(ChunkRejection),
}

versioned!(ShardReadRequest);
