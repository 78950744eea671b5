//! Newtypes for every identifier in the system.
//!
//! The ids that the metadata service allocates are 64-bit numbers. The top 16 bits are the [`Epoch`] and the
//! low 48 bits are a replicated counter, so an id is never reused, even after a restore.

mod account;
mod imported;

use serde::{Deserialize, Serialize};
use std::fmt;

pub use account::AccountId;
pub use imported::{ImportedVersionId, REPLACED_ID_PREFIX};

/// The number of low bits of an id that hold the replicated counter. The remaining bits hold the epoch.
pub const COUNTER_BITS: u32 = 48;

/// The top 16 bits of every allocated id. A restore or a lost-quorum recovery raises the epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Epoch(pub u16);

impl Epoch {
    /// Returns the id with this epoch and `counter`.
    ///
    /// # Panics
    /// Panics if `counter` has reached 2^48, which means that the epoch has run out of ids.
    #[must_use]
    pub fn id(self, counter: u64) -> u64 {
        assert!(counter < 1 << COUNTER_BITS, "all ids of this epoch are used");
        (u64::from(self.0) << COUNTER_BITS) | counter
    }

    /// Returns the epoch in which `id` was allocated.
    #[must_use]
    pub fn of(id: u64) -> Self {
        Self(u16::try_from(id >> COUNTER_BITS).unwrap_or(u16::MAX))
    }
}

/// The incarnation of the metadata that a message comes from. A restore or a recovery starts a new
/// incarnation. Vendors ignore its orders until its epoch is greater than any that they have seen. Several
/// incarnations may start from the same backup, in which case the one founded last wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ClusterIncarnation {
    /// When it was founded, in ms since the Unix epoch by the founding node's wall clock. It is 0 for a
    /// cluster that was never restored.
    pub founded: u64,
    pub epoch: Epoch,
}

macro_rules! minted_ids {
    ($($(#[$doc:meta])* $name:ident, $prefix:literal;)*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!($prefix, "{}"), self.0)
            }
        }
    )*};
}

minted_ids! {
    /// A server that offers storage. The id is allocated when its agent registers.
    VendorId, "vendor-";
    /// A bucket. A bucket that is deleted and recreated gets a new id.
    BucketId, "bucket-";
    /// A person or program with access keys.
    UserId, "user-";
    /// The replicated identity of a running gateway.
    SessionId, "session-";
    /// A provisional FAT. A lease is closed if its id is below the mark and it is not in the list of open
    /// leases.
    LeaseId, "lease-";
    /// Space reserved for one user. A reservation is a kind of provisional FAT, and takes its id from the
    /// same counter.
    ReservationId, "reservation-";
    /// An immutable, reference-counted list of extents.
    ManifestId, "manifest-";
    /// A multipart upload. The wire form also includes the random part from its row.
    UploadId, "upload-";
}

/// A device of one vendor. Devices are numbered from 0 in the order in which the agent first saw them, and
/// numbers are never reused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct DeviceId(pub u32);

impl fmt::Display for DeviceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "device-{}", self.0)
    }
}

/// The stored bytes of one PUT body or one uploaded part. The gateway assigns the id before it sends any
/// data, because frames are cryptographically bound to it. A session never repeats a `counter`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct BlobId {
    /// The session that stored the blob.
    pub session: SessionId,
    /// The blob's sequence number within that session.
    pub counter: u64,
}

impl BlobId {
    /// Returns the id as 16 big-endian bytes, the form that frames are bound to.
    #[must_use]
    pub fn to_bytes(self) -> [u8; 16] {
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&self.session.0.to_be_bytes());
        bytes[8..].copy_from_slice(&self.counter.to_be_bytes());
        bytes
    }

    /// The inverse of [`BlobId::to_bytes`].
    #[must_use]
    pub fn from_bytes(bytes: &[u8; 16]) -> Self {
        let (words, _) = bytes.as_chunks::<8>();
        Self {
            session: SessionId(u64::from_be_bytes(words[0])),
            counter: u64::from_be_bytes(words[1]),
        }
    }
}

impl fmt::Display for BlobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "blob-{}-{}", self.session.0, self.counter)
    }
}

/// A contiguous part of a blob, identified by the lease under which it was first placed and a counter within
/// that lease. A conversion derives both fields differently: see `fat::salvage`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ChunkId {
    /// The lease under which the chunk was first sent.
    pub lease: LeaseId,
    /// The chunk's sequence number among those first sent under that lease.
    pub counter: u32,
}

impl fmt::Display for ChunkId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "chunk-{}-{}", self.lease.0, self.counter)
    }
}

/// One chunk on one vendor, identified by the chunk and the lease under which this copy was placed. A chunk
/// may return to a vendor, but a copy id is never reused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CopyId {
    pub chunk: ChunkId,
    /// The placement lease, from which the copy's space was taken.
    pub lease: LeaseId,
}

impl CopyId {
    /// Length of [`CopyId::to_bytes`].
    pub const BYTES: usize = 20;

    /// Returns the id as 20 big-endian bytes. The placement lease comes first, so that the copies of one
    /// lease sort together.
    #[must_use]
    pub fn to_bytes(self) -> [u8; Self::BYTES] {
        let mut bytes = [0; Self::BYTES];
        bytes[..8].copy_from_slice(&self.lease.0.to_be_bytes());
        bytes[8..16].copy_from_slice(&self.chunk.lease.0.to_be_bytes());
        bytes[16..].copy_from_slice(&self.chunk.counter.to_be_bytes());
        bytes
    }

    /// The inverse of [`CopyId::to_bytes`].
    #[must_use]
    pub fn from_bytes(bytes: &[u8; Self::BYTES]) -> Self {
        let (words, _) = bytes.as_chunks::<8>();
        let [.., a, b, c, d] = *bytes;
        Self {
            chunk: ChunkId {
                lease: LeaseId(u64::from_be_bytes(words[1])),
                counter: u32::from_be_bytes([a, b, c, d]),
            },
            lease: LeaseId(u64::from_be_bytes(words[0])),
        }
    }
}

impl fmt::Display for CopyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "copy-{}-{}@{}",
            self.chunk.lease.0, self.chunk.counter, self.lease.0
        )
    }
}

/// The version of an object: the log index that created it, and a random part that makes it unguessable.
/// Newer versions have a greater `order`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct VersionId {
    /// The log index of the command that created the version.
    pub order: u64,
    /// Generated by the gateway.
    pub random: u64,
}

impl fmt::Display for VersionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}{:016x}", self.order, self.random)
    }
}

impl VersionId {
    /// Parses the `Display` format, and rejects any other spelling.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let is_digit = |byte: &u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(byte);
        let valid = text.len() == 32 && text.as_bytes().iter().all(is_digit);
        let (order, random) = text.split_at_checked(16).filter(|_| valid)?;
        Some(Self {
            order: u64::from_str_radix(order, 16).ok()?,
            random: u64::from_str_radix(random, 16).ok()?,
        })
    }
}

/// How clients refer to a version. Versions stored while versioning is off or suspended are all named `null`,
/// and a key has at most one such version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum VersionName {
    Null,
    /// A version id. It never refers to a `null` version.
    Id(VersionId),
    /// The id of an imported version, as responses show it. Requires format level 7.
    Imported(ImportedVersionId),
}

impl VersionName {
    /// Parses the name in a request. The id of another store becomes its [lookup ID](ImportedVersionId::lookup_id).
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "null" => Some(Self::Null),
            other => ImportedVersionId::parse(other).map(|id| Self::Id(id.lookup_id())),
        }
    }
}

impl fmt::Display for VersionName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => f.write_str("null"),
            Self::Id(version) => version.fmt(f),
            Self::Imported(id) => f.write_str(id.as_str()),
        }
    }
}

/// Identifies an import from another store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ImportId(pub u64);

/// The permanent identifier of a cluster: 128 random bits, generated at first start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClusterId(pub u128);

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

/// Identifies a key-encryption key: the first 8 bytes of the BLAKE3 derivation documented in the gateway's
/// encryption module.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct KekId(pub u64);

impl fmt::Display for KekId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// A BLAKE3 digest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Digest(pub [u8; 32]);

impl Digest {
    /// Returns the digest of `bytes`.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Self {
        Self(*blake3::hash(bytes).as_bytes())
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&blake3::Hash::from_bytes(self.0).to_hex())
    }
}

/// The wire form of an upload id: the id and a random part, both of which must match.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UploadRef {
    pub upload: UploadId,
    pub random: u64,
}

/// Identifies a target by the epoch and log index at which it was created. A target that is recreated under
/// the same name gets a new id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TargetId(pub u64);

/// Identifies a KMS key: random bytes, formatted like a UUID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KmsKeyId(pub [u8; 16]);

impl KmsKeyId {
    /// Parses the `Display` format.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let id = Self(
            u128::from_str_radix(&text.replace('-', ""), 16)
                .ok()?
                .to_be_bytes(),
        );
        id.to_string().eq_ignore_ascii_case(text).then_some(id)
    }
}

impl fmt::Display for KmsKeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, byte) in self.0.iter().enumerate() {
            let dash = if matches!(index, 4 | 6 | 8 | 10) { "-" } else { "" };
            write!(f, "{dash}{byte:02x}")?;
        }
        Ok(())
    }
}
