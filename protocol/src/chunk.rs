//! The messages between gateways and vendor agents, and between vendor agents: chunk headers, access tokens,
//! receipts and reads. This module defines only the values and their signed forms. Each service decides how
//! to transport them.

use crate::sequence::Sequence;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use ullage_model::cluster_time::ClusterTime;
use ullage_model::ids::{ChunkId, ClusterId, CopyId, DeviceId, Digest, Epoch, LeaseId, SessionId, VendorId};
use ullage_model::signature::{PublicKey, Signature};

/// The action that an access token allows its session to perform on its vendor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TokenAction {
    /// Store copies under `lease`, using at most `bytes` of space in total.
    Write {
        /// The provisional FAT whose space is used.
        lease: LeaseId,
        /// The limit on the total space of all copies stored under this lease on this vendor, in bytes.
        bytes: u64,
        /// The device class whose space is leased. Pieces are written only to devices of this class.
        device_class: String,
    },
    /// Read any copy.
    Read,
    /// Read all of one shard, in order to rebuild another.
    ReadShard {
        copy: CopyId,
        /// The only vendor that may present the token.
        reader: VendorId,
        /// The chunk cannot lose another shard, so the read may use the traffic that is kept in reserve.
        is_urgent: bool,
    },
}

/// The part of an access token that a metadata node signs. It allows one session one action on one vendor
/// until a deadline.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessTokenBody {
    /// A vendor in a different cluster rejects the token.
    pub cluster: ClusterId,
    /// A vendor that knows a newer epoch rejects the token.
    pub epoch: Epoch,
    /// The session that may use the token.
    pub session: SessionId,
    /// The vendor that the token is valid for.
    pub vendor: VendorId,
    pub action: TokenAction,
    /// The cluster time after which the token is rejected.
    pub deadline: ClusterTime,
}

/// An encoded [`AccessTokenBody`], with the issuing metadata node's signature over exactly those bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessToken {
    /// `codec::encode(&AccessTokenBody)`.
    pub body: Bytes,
    /// The public key of the issuing metadata node. Vendors accept only keys that they received from the
    /// metadata service.
    pub issuer: PublicKey,
    /// The signature over [`ACCESS_TOKEN_CONTEXT`] followed by `body`.
    pub signature: Signature,
}

/// The signing context of access tokens, which prevents any other signed message from being accepted as a
/// token.
pub const ACCESS_TOKEN_CONTEXT: &[u8] = b"ullage grant v1\0";
/// The signing context of receipt batches.
pub const RECEIPTS_CONTEXT: &[u8] = b"ullage receipts v1\0";

/// One remaining destination on a chunk's route.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hop {
    /// The vendor that will store a copy.
    pub vendor: VendorId,
    /// The placement lease of that copy.
    pub lease: LeaseId,
    /// The access token for that vendor and lease. A hop removes its own token before it forwards the chunk.
    pub access_token: AccessToken,
}

/// The header that is sent before each chunk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChunkHeader {
    /// The session that sends the chunk. Vendors never learn users or object names.
    pub owner: SessionId,
    pub chunk: ChunkId,
    /// The remaining destinations, starting with the receiver. The receiver removes its own entry and
    /// forwards the rest.
    pub route: Vec<Hop>,
    /// The minimum number of pieces on each vendor. There are fewer only if the chunk has fewer frames.
    pub pieces: u32,
    /// The plaintext length in bytes. The header is followed by `units::stored_bytes` of this length.
    pub plaintext_bytes: u64,
    /// The same for all chunks of an upload, and 0 for background work.
    pub request_id: u64,
    /// Set if the upload has several chunks. It is sent beside the encoded header.
    #[serde(skip)]
    pub sequence: Option<Sequence>,
}

/// The stream that follows a header: the stored bytes in order, and then their digest, which ends the chunk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChunkPart {
    /// The next stored bytes, of any size.
    Data(Bytes),
    /// The BLAKE3 digest of all stored bytes. Nothing follows it.
    End(Digest),
}

/// One piece that a device has reported as durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PieceReceipt {
    pub device: DeviceId,
    /// The index in the chunk of the piece's first frame.
    pub first_frame: u32,
    pub frames: u32,
}

/// A vendor's confirmation that one copy is durable on its devices.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    pub copy: CopyId,
    /// BLAKE3 of the stored bytes as received.
    pub digest: Digest,
    /// Plaintext bytes of the chunk.
    pub plaintext_bytes: u64,
    /// The pieces that were actually written, in frame order.
    pub pieces: Vec<PieceReceipt>,
}

/// The data that a vendor signs: the receipts of one fsync group for one session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReceiptList {
    pub cluster: ClusterId,
    /// The signer.
    pub vendor: VendorId,
    /// The session that sent the copies.
    pub session: SessionId,
    pub receipts: Vec<Receipt>,
}

/// An encoded [`ReceiptList`], with the vendor's signature over exactly those bytes. All uploads in one fsync
/// group share it. Clones are cheap, and a verifier may cache the result of checking it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedReceipts {
    /// `codec::encode(&ReceiptList)`.
    pub body: Bytes,
    /// The signature over [`RECEIPTS_CONTEXT`] followed by `body`.
    pub signature: Signature,
}

/// Why a vendor did not store or did not return a chunk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ChunkRejection {
    /// The access token is missing, forged or expired, or is for a different vendor, session, epoch or
    /// cluster.
    #[error("access token rejected: {0}")]
    AccessToken(String),
    /// The lease is closed on this vendor.
    #[error("{0} is closed")]
    LeaseClosed(LeaseId),
    /// The header is inconsistent or exceeds a limit.
    #[error("chunk header rejected: {0}")]
    Header(String),
    /// The data does not match the digest that followed it, or has the wrong length.
    #[error("chunk data does not match the sender's digest or length")]
    Damaged,
    /// No device has enough free space.
    #[error("no device has {needed} bytes of free space")]
    Full {
        /// The requested space in bytes.
        needed: u64,
    },
    /// There are too few usable devices for the pieces, or devices failed.
    #[error("devices failed: {0}")]
    Devices(String),
    /// The vendor does not have the copy.
    #[error("{0} was not found on this vendor")]
    NotFound(CopyId),
    /// The vendor has the copy, but its data is damaged.
    #[error("{0} is damaged on this vendor")]
    CopyDamaged(CopyId),
    /// Too much data is in flight. The caller should try another vendor or retry later.
    #[error("the vendor is overloaded")]
    Overloaded,
    /// The agent is starting or stopping, or has not been reconciled yet.
    #[error("the vendor is not ready")]
    NotReady,
    /// The sender stopped partway through the chunk.
    #[error("the chunk transfer ended prematurely")]
    Cut,
    /// The transport failed.
    #[error("network link failed: {0}")]
    Link(String),
}

/// A report that is streamed back along a chunk's chain. Each hop sends one outcome, possibly preceded by
/// progress reports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HopReport {
    /// `vendor` has signed a batch of receipts that includes this chunk's copy.
    Stored {
        vendor: VendorId,
        receipts: SignedReceipts,
    },
    /// `vendor` did not store its copy or, after a link failure, could not be reached from `from`. Later hops
    /// did not receive the chunk either, unless they send their own reports.
    Failed {
        /// The hop that failed.
        vendor: VendorId,
        /// The vendor that reports the failure, or `None` if `vendor` reports it itself.
        from: Option<VendorId>,
        refusal: ChunkRejection,
    },
    /// `vendor` is still receiving the chunk. It sends this about once a second if more bytes have arrived.
    /// The count is not signed and may be false.
    Progress {
        /// The receiving hop.
        vendor: VendorId,
        /// Stored bytes of the chunk that have arrived so far.
        received_bytes: u64,
    },
}

impl HopReport {
    /// The vendor whose outcome this reports, or `None` for a progress report.
    #[must_use]
    pub fn outcome_of(&self) -> Option<VendorId> {
        match self {
            Self::Stored { vendor, .. } | Self::Failed { vendor, .. } => Some(*vendor),
            Self::Progress { .. } => None,
        }
    }
}

/// A request for stored bytes of a copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadRequest {
    /// The session that is reading.
    pub session: SessionId,
    /// An access token for reading from this vendor.
    pub access_token: AccessToken,
    pub copy: CopyId,
    /// The first frame to read.
    pub first_frame: u32,
    /// The number of frames to read; at least 1.
    pub frames: u32,
    /// For tracing only.
    pub request_id: u64,
}

/// A gateway's report of the bytes that it has received from one vendor and verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DownloadConfirmation {
    pub session: SessionId,
    /// Stored bytes since the session began. A running total makes repeated, reordered and lost messages harmless.
    pub total_bytes: u64,
}

/// A request for a page of an agent's local FAT, ordered by copy id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListCopiesRequest {
    /// Only copies after this one.
    pub after: Option<CopyId>,
    /// The maximum number of copies to return; at most `limits::COPIES_PER_BATCH`.
    pub limit: usize,
}

/// A copy as recorded in its vendor's local FAT.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalFatCopy {
    pub copy: CopyId,
    /// Plaintext bytes of its chunk.
    pub plaintext_bytes: u64,
    /// The device of each piece.
    pub devices: Vec<DeviceId>,
    /// Whether every piece is present.
    pub complete: bool,
}

/// A page of a local FAT.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListCopiesReply {
    /// The copies that have not been deleted.
    pub copies: Vec<LocalFatCopy>,
    /// Where to continue, if there may be more.
    pub next: Option<CopyId>,
    /// The devices and their paths on the vendor.
    pub devices: Vec<(DeviceId, String)>,
}

ullage_model::codec::versioned!(
    AccessTokenBody as "GrantBody",
    AccessToken as "Grant",
    ChunkHeader,
    ReceiptList,
    SignedReceipts,
    ChunkRejection as "ChunkRefusal",
    HopReport,
    ReadRequest,
    DownloadConfirmation,
    ListCopiesRequest,
    ListCopiesReply,
);
