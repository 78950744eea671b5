//! On-demand storage receipts. A gateway sends a list of copies and an unpredictable nonce, and the vendor
//! reads every byte of the copies and signs what it has read. The vendor's public key is enough to verify the
//! receipt, without a cluster.

use crate::chunk::{AccessToken, ChunkRejection};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use ullage_model::cluster_time::WallTime;
use ullage_model::codec::versioned;
use ullage_model::ids::{ClusterId, CopyId, Digest, SessionId, VendorId};
use ullage_model::signature::Signature;

/// The maximum number of copies in one request.
pub const COPIES_PER_PROOF_REQUEST: usize = 8;
/// The signing context of storage receipts, which prevents any other signed message from being accepted as
/// one.
pub const STORAGE_CONTEXT: &[u8] = b"ullage storage v1\0";

/// Requests that a vendor read copies and sign a receipt for them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProveRequest {
    /// The requesting session.
    pub session: SessionId,
    /// An access token for reading from this vendor.
    pub access_token: AccessToken,
    /// Chosen by the verifier, so that the vendor cannot have signed the receipt in advance.
    pub nonce: [u8; 32],
    /// At most [`COPIES_PER_PROOF_REQUEST`].
    pub copies: Vec<CopyId>,
}

/// A copy that its vendor has just read in full.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProvenCopy {
    pub copy: CopyId,
    /// BLAKE3 of the stored bytes.
    pub digest: Digest,
    /// The stored size of the copy.
    pub stored_bytes: u64,
}

/// The data that a vendor signs in a storage receipt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StorageList {
    pub cluster: ClusterId,
    /// The signer.
    pub vendor: VendorId,
    /// See [`ProveRequest::nonce`].
    pub nonce: [u8; 32],
    /// When the vendor finished reading the copies, by its own clock.
    pub time: WallTime,
    pub copies: Vec<ProvenCopy>,
}

/// A vendor's reply to a [`ProveRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProveReply {
    /// `codec::encode(&StorageList)`.
    pub body: Bytes,
    /// The signature over [`STORAGE_CONTEXT`] followed by `body`.
    pub signature: Signature,
    /// The requested copies that are not in the list, each with the reason.
    pub missing: Vec<(CopyId, ChunkRejection)>,
}

versioned!(ProveRequest, StorageList, ProveReply);
