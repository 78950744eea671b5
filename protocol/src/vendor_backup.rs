//! The messages with which metadata nodes store backups of the metadata on vendors.
//!
//! A vendor stores append-only files whose content it cannot read. Outbound-only vendors accept no connections,
//! so the vendor polls: each [`BackupPoll`] carries the outcome of the previous order, and its response carries
//! the next order. Every order is idempotent, so a node repeats one whose outcome was lost.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::time::Duration;
use ullage_model::cluster_time::WallTime;
use ullage_model::codec::versioned;
use ullage_model::ids::{ClusterId, ClusterIncarnation, Digest, VendorId};
use ullage_model::signature::Signature;

/// The most bytes that one order appends or reads.
pub const TRANSFER_BYTES_MAX: u32 = 2 * 1024 * 1024;
/// The most bytes that one order digests.
pub const DIGEST_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// The most files in one page of a listing.
pub const FILES_PER_PAGE: usize = 1024;
/// The most files that a vendor stores.
pub const FILES_MAX: usize = 16 * FILES_PER_PAGE;
/// The number of incarnations whose newest mark a vendor keeps.
pub const MARKS_MAX: usize = 4;
/// The longest time for which a node holds a poll while it has no order.
pub const POLL_HOLD: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum BackupKind {
    Full,
    Log,
    /// An empty file on a friend, whose name states that the off-site copy is complete at `first_index`.
    Point,
}

/// The name of a backup file. Names sort by their fields, in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct BackupName {
    pub cluster: ClusterId,
    /// Identifies the incarnation: see [`ClusterIncarnation`].
    pub founded: u64,
    pub kind: BackupKind,
    /// The index in the Raft log at which the file starts.
    pub first_index: u64,
    pub time: WallTime,
    /// A random number, so that two leaderships never append to the same file.
    pub id: u64,
}

impl BackupName {
    /// Parses exactly the form that `Display` produces, which is the file's name on a device.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (stem, extension) = text.split_once('.')?;
        let mut fields = stem.split('-');
        let name = Self {
            cluster: ClusterId(u128::from_str_radix(fields.next()?, 16).ok()?),
            founded: fields.next()?.parse().ok()?,
            kind: match extension {
                "full" => BackupKind::Full,
                "log" => BackupKind::Log,
                "point" => BackupKind::Point,
                _ => return None,
            },
            first_index: fields.next()?.parse().ok()?,
            time: WallTime(fields.next()?.parse().ok()?),
            id: u64::from_str_radix(fields.next()?, 16).ok()?,
        };
        (name.to_string() == text).then_some(name)
    }
}

impl fmt::Display for BackupName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let extension = match self.kind {
            BackupKind::Full => "full",
            BackupKind::Log => "log",
            BackupKind::Point => "point",
        };
        write!(
            f,
            "{}-{}-{}-{}-{:016x}.{extension}",
            self.cluster, self.founded, self.first_index, self.time.0, self.id
        )
    }
}

/// A stored file. After a crash, the bytes beyond the last acknowledged append may be invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupFile {
    pub name: BackupName,
    pub bytes: u64,
}

/// The leader's statement that the backup has reached `index`. It reveals a restore from an older backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupMark {
    pub cluster: ClusterId,
    /// Identifies the incarnation: see [`ClusterIncarnation`].
    pub founded: u64,
    pub index: u64,
    pub time: WallTime,
    /// The vendors that store the backup.
    pub holders: Vec<VendorId>,
    /// Authenticates the other fields. Only metadata nodes can verify it.
    pub tag: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupOrder {
    /// Lists the files whose names sort after `after`. Returns [`BackupOutcome::Listed`].
    List { after: Option<BackupName> },
    /// Writes `data` at `offset` and syncs it. Offset 0 creates the file, and an offset beyond its end is rejected.
    /// Bytes that the file already has in that range are replaced, which repairs a torn tail or a damaged record.
    /// The file never shrinks. Returns [`BackupOutcome::Stored`].
    Append {
        name: BackupName,
        offset: u64,
        data: Bytes,
    },
    /// Returns [`BackupOutcome::Data`], which is shorter than `bytes` only at the end of the file.
    Read {
        name: BackupName,
        offset: u64,
        bytes: u32,
    },
    /// Reads a range from the disk, not from the page cache. Returns [`BackupOutcome::Digest`].
    Digest {
        name: BackupName,
        offset: u64,
        bytes: u64,
        /// The key of a keyed BLAKE3 hash, which a vendor cannot compute in advance. `None` requests a plain hash.
        key: Option<[u8; 32]>,
    },
    /// Returns [`BackupOutcome::Deleted`], also if the file does not exist.
    Delete { name: BackupName },
    /// Requests the vendor's copies of these chunks. Only a preview sends it, to a vendor that serves its reads.
    FindCopies(Vec<ullage_model::fat::query::UnderReplicatedChunk>),
}

impl BackupOrder {
    /// Whether the order changes a file, which only the current leader may do.
    #[must_use]
    pub fn is_mutating(&self) -> bool {
        matches!(self, Self::Append { .. } | Self::Delete { .. })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupOutcome {
    Listed(BackupListing),
    /// The change is durable, and the file now has this length.
    Stored {
        bytes: u64,
    },
    Data(Bytes),
    Digest(Digest),
    Deleted,
    Found(Vec<ullage_model::fat::adopt::OfferedCopy>),
}

/// One page of a vendor's files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupListing {
    /// At most [`FILES_PER_PAGE`] files, sorted by name.
    pub files: Vec<BackupFile>,
    pub has_more: bool,
    /// The newest mark of each of the last [`MARKS_MAX`] incarnations.
    pub marks: Vec<BackupMark>,
    /// The number of devices that could not be listed, and that may hold further files.
    pub unreadable_devices: u32,
}

/// Why a vendor did not execute an order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum BackupRejection {
    #[error("the vendor does not have the backup file")]
    NotFound,
    #[error("the vendor's copy of the backup file has only {bytes} bytes")]
    TooShort { bytes: u64 },
    #[error("the vendor has no space for the backup file")]
    NoSpace,
    #[error("the traffic limits of the vendor's owner do not allow the transfer now")]
    TrafficLimit,
    #[error("the order is not from the leader that the vendor follows")]
    NotLeader,
    #[error("the vendor deletes nothing while the metadata's history is disputed or not yet checked")]
    DeletionSuspended,
    #[error("the order exceeds a size limit")]
    TooLarge,
    #[error("the vendor's device failed: {0}")]
    Device(String),
}

pub type BackupResult = Result<BackupOutcome, BackupRejection>;

/// A vendor's request for its next order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupPoll {
    /// It must match the caller's certificate.
    pub vendor: VendorId,
    /// The vendor's configured name, for the messages of a node that has no FAT yet.
    pub name: String,
    /// The result of the order in the previous response.
    pub finished: Option<FinishedOrder>,
    /// The signature by the vendor's key over [`KEY_PROOF_CONTEXT`] and its ID (8 bytes, big-endian). It identifies the vendor in a restored
    /// state that has another ID for it. `None` from a release before format level 10.
    pub key_proof: Option<Signature>,
    /// The address that it would register, at which it serves the reads of a preview. `None` from a release before
    /// format level 10, which never gets [`BackupPollReply::Preview`].
    pub address: Option<String>,
}

pub const KEY_PROOF_CONTEXT: &[u8] = b"ullage backup poll v1\0";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinishedOrder {
    pub id: u64,
    pub result: BackupResult,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupPollReply {
    Order {
        /// Returned in [`FinishedOrder::id`].
        id: u64,
        /// `None` from a node that does not lead, which may only list and read.
        leader: Option<BackupLeader>,
        order: BackupOrder,
    },
    /// The node had no order for [`POLL_HOLD`]. The vendor polls it again at once.
    Idle,
    /// The node needs nothing from this vendor, for example because it is a follower.
    NotNeeded,
    /// The node has no order, and runs a preview. The vendor polls it again after a second.
    Preview(crate::restore::PreviewAccess),
}

/// The sender of an order, with the same values as in its heartbeat responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupLeader {
    pub cluster: ClusterId,
    pub incarnation: ClusterIncarnation,
    pub term: u64,
    pub node: u64,
}

/// The part of a heartbeat that describes the vendor's backup files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupReport {
    /// False if the agent cannot store backups, or has not listed its devices yet.
    pub is_present: bool,
    pub files: u64,
    /// The total length of the files on usable devices.
    pub stored_bytes: u64,
    /// The size of the largest new file that the vendor could store now.
    pub free_bytes: u64,
    /// Its owner's traffic limits currently allow no appends.
    pub is_traffic_limited: bool,
    /// Changes when files appear or disappear without an order, for example with a device, and at a restart.
    pub revision: u64,
    /// The newest mark of the latest incarnation before the one that the vendor follows.
    pub earlier_mark: Option<BackupMark>,
}

/// The part of a heartbeat response that concerns backups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupOrders {
    /// The leader has orders for this vendor, or expects to have some.
    pub should_poll: bool,
    /// Replaces the vendor's mark of the same incarnation, unless that has a higher index.
    pub mark: Option<BackupMark>,
    /// The space that the vendor keeps free of chunks for backup files, including those that it already stores.
    pub reserved_bytes: u64,
}

/// The marks that a vendor stores on a device, ordered by incarnation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptMarks {
    pub marks: Vec<BackupMark>,
}

versioned!(KeptMarks, BackupPollReply, BackupMark);
