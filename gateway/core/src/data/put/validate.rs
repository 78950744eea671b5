//! Step 4 of a PUT: validates receipts against what was sent. The comparison is pure. Many uploads share one
//! batch of receipts, so each batch's signature is verified only once.

use crate::cluster::leases::Placement;
use crate::limits::VERIFIED_BATCHES;
use aws_lc_rs::signature::{ED25519, UnparsedPublicKey};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, OnceLock};
use ullage_model::codec;
use ullage_model::fat::rows::{ChunkNote, ChunkRow, CopyKind, CopyRow, CopyState};
use ullage_model::ids::{ClusterId, CopyId, Digest, SessionId, VendorId};
use ullage_model::signature::PublicKey;
use ullage_protocol::chunk::{RECEIPTS_CONTEXT, Receipt, ReceiptList, SignedReceipts, check_pieces};

/// The reason why a receipt is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReceiptFault {
    #[error("invalid receipt signature")]
    Signature,
    #[error("cannot decode the receipt list: {0}")]
    Layout(String),
    /// The list belongs to another cluster, vendor or session.
    #[error("the receipt list belongs to a different {0}")]
    WrongScope(&'static str),
    #[error("{0} is missing from the receipt list")]
    Missing(CopyId),
    #[error("the receipt's digest does not match the data that was sent")]
    Digest,
    #[error("the receipt's length of {0} plaintext bytes does not match the data that was sent")]
    Length(u64),
    /// The pieces do not cover the chunk exactly, or there are too few or too many.
    #[error("the receipt's pieces {0}")]
    Pieces(&'static str),
}

/// The copy that was sent to one vendor. The vendor's receipt must match it.
#[derive(Clone, Copy, Debug)]
pub struct SentCopy<'a> {
    pub cluster: ClusterId,
    pub session: SessionId,
    pub vendor: VendorId,
    /// The vendor's key, which verifies the receipt's signature.
    pub public_key: &'a PublicKey,
    pub copy: CopyId,
    /// BLAKE3 of the stored bytes.
    pub digest: Digest,
    pub plaintext_bytes: u64,
    /// The minimum number of pieces that was requested.
    pub pieces: u32,
}

/// A copy with a valid receipt.
#[derive(Debug)]
pub struct ValidatedCopy {
    placement: Placement,
    pieces: u32,
    shard: Option<u8>,
}

impl ValidatedCopy {
    #[must_use]
    pub fn vendor(&self) -> VendorId {
        self.placement.vendor
    }

    #[must_use]
    pub fn shard(&self) -> Option<u8> {
        self.shard
    }
}

/// A chunk whose copies all have valid receipts, so it may be committed.
#[derive(Debug)]
pub struct ValidatedChunk {
    row: ChunkRow,
    note: ChunkNote,
    copies: Vec<ValidatedCopy>,
}

impl ValidatedChunk {
    /// Takes the chunk's row without copies. Returns `None` unless there are exactly
    /// `expected_copies` copies.
    #[must_use]
    pub fn new(
        mut row: ChunkRow,
        note: ChunkNote,
        copies: Vec<ValidatedCopy>,
        expected_copies: usize,
    ) -> Option<Self> {
        if copies.len() != expected_copies {
            return None;
        }
        let copy_row = |copy: &ValidatedCopy| CopyRow {
            vendor: copy.placement.vendor,
            lease: copy.placement.lease,
            device_class: copy.placement.device_class.clone(),
            pieces: copy.pieces,
            score: copy.placement.score,
            state: CopyState::Good,
            kind: CopyKind::from(copy.shard),
        };
        row.copies = copies.iter().map(copy_row).collect();
        Some(Self { row, note, copies })
    }

    /// Returns the chunk's row of the final FAT.
    #[must_use]
    pub fn row(&self) -> &ChunkRow {
        &self.row
    }

    /// Returns the additional information that is stored with the chunk's row.
    #[must_use]
    pub fn note(&self) -> &ChunkNote {
        &self.note
    }

    /// Marks the space of each copy as used, after the chunk was committed.
    pub fn committed(mut self) {
        for (copy, row) in self.copies.iter_mut().zip(&self.row.copies) {
            copy.placement.committed(self.row.copy_space(row));
        }
    }
}

/// A receipt that passed validation.
#[derive(Debug)]
pub struct ValidReceipt {
    pieces: u32,
}

impl ValidReceipt {
    #[must_use]
    pub fn into_copy(self, placement: Placement, shard: Option<u8>) -> ValidatedCopy {
        ValidatedCopy {
            shard,
            placement,
            pieces: self.pieces,
        }
    }
}

/// Checks the receipt in `signed` against what was sent.
pub fn validate(
    verified: &VerifiedBatches,
    signed: &SignedReceipts,
    sent: &SentCopy<'_>,
) -> Result<ValidReceipt, ReceiptFault> {
    let batch = verified.get(sent.vendor, sent.public_key, signed)?;
    let pieces = batch.compare(sent)?;
    Ok(ValidReceipt { pieces })
}

/// A batch of receipts with a valid signature.
#[derive(Debug)]
pub struct VerifiedBatch {
    cluster: ClusterId,
    vendor: VendorId,
    session: SessionId,
    receipts: BTreeMap<CopyId, Receipt>,
}

impl VerifiedBatch {
    /// Compares the copy's receipt with what was sent. Returns the number of pieces, or the first mismatch.
    pub fn compare(&self, sent: &SentCopy<'_>) -> Result<u32, ReceiptFault> {
        if self.cluster != sent.cluster {
            return Err(ReceiptFault::WrongScope("cluster"));
        }
        if self.vendor != sent.vendor {
            return Err(ReceiptFault::WrongScope("vendor"));
        }
        if self.session != sent.session {
            return Err(ReceiptFault::WrongScope("session"));
        }
        let receipt = self
            .receipts
            .get(&sent.copy)
            .ok_or(ReceiptFault::Missing(sent.copy))?;
        if receipt.digest != sent.digest {
            return Err(ReceiptFault::Digest);
        }
        if receipt.plaintext_bytes != sent.plaintext_bytes {
            return Err(ReceiptFault::Length(receipt.plaintext_bytes));
        }
        check_pieces(&receipt.pieces, sent.plaintext_bytes, sent.pieces).map_err(ReceiptFault::Pieces)
    }
}

type Outcome = Arc<OnceLock<Result<Arc<VerifiedBatch>, ReceiptFault>>>;

/// A cache of recently verified batches, identified by their bytes. The first caller verifies a batch, and
/// concurrent callers wait for its result.
#[derive(Debug, Default)]
pub struct VerifiedBatches {
    shards: [Mutex<VecDeque<CachedBatch>>; 16],
}

#[derive(Debug)]
struct CachedBatch {
    vendor: VendorId,
    key: PublicKey,
    signed: SignedReceipts,
    outcome: Outcome,
}

impl VerifiedBatches {
    /// Returns the decoded batch if `vendor` signed it.
    ///
    /// # Errors
    /// Fails if the signature is invalid or the body cannot be decoded.
    pub fn get(
        &self,
        vendor: VendorId,
        key: &PublicKey,
        signed: &SignedReceipts,
    ) -> Result<Arc<VerifiedBatch>, ReceiptFault> {
        let outcome = self.cached_outcome(vendor, key, signed);
        outcome.get_or_init(|| verify(key, signed).map(Arc::new)).clone()
    }

    fn cached_outcome(&self, vendor: VendorId, key: &PublicKey, signed: &SignedReceipts) -> Outcome {
        let shard = signed.signature.0.first().copied().unwrap_or_default() as usize % self.shards.len();
        let mut shard = self.shards[shard].lock();
        let same =
            |it: &&CachedBatch| it.vendor == vendor && it.key == *key && same_batch(&it.signed, signed);
        if let Some(it) = shard.iter().rev().find(same) {
            return Arc::clone(&it.outcome);
        }
        if shard.len() == VERIFIED_BATCHES {
            shard.pop_front();
        }
        let outcome = Outcome::default();
        shard.push_back(CachedBatch {
            vendor,
            key: *key,
            signed: signed.clone(),
            outcome: Arc::clone(&outcome),
        });
        outcome
    }
}

fn same_batch(a: &SignedReceipts, b: &SignedReceipts) -> bool {
    let same = |a: &Bytes, b: &Bytes| (a.as_ptr() == b.as_ptr() && a.len() == b.len()) || a == b;
    same(&a.signature.0, &b.signature.0) && same(&a.body, &b.body)
}

fn verify(key: &PublicKey, signed: &SignedReceipts) -> Result<VerifiedBatch, ReceiptFault> {
    let message = [RECEIPTS_CONTEXT, &signed.body].concat();
    UnparsedPublicKey::new(&ED25519, key.0)
        .verify(&message, &signed.signature.0)
        .map_err(|_| ReceiptFault::Signature)?;
    let list: ReceiptList =
        codec::decode(&signed.body).map_err(|error| ReceiptFault::Layout(error.to_string()))?;
    Ok(VerifiedBatch {
        cluster: list.cluster,
        vendor: list.vendor,
        session: list.session,
        receipts: list
            .receipts
            .into_iter()
            .map(|receipt| (receipt.copy, receipt))
            .collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::{ReceiptFault, SentCopy, VerifiedBatches};
    use bytes::Bytes;
    use ed25519_dalek::{Signer, SigningKey};
    use ullage_model::codec;
    use ullage_model::ids::{ChunkId, ClusterId, CopyId, DeviceId, Digest, LeaseId, SessionId, VendorId};
    use ullage_model::limits::FRAME_BYTES;
    use ullage_model::signature::{PublicKey, Signature};
    use ullage_protocol::chunk::{PieceReceipt, RECEIPTS_CONTEXT, Receipt, ReceiptList, SignedReceipts};

    fn signed(key: &SigningKey, list: &ReceiptList) -> SignedReceipts {
        let body = codec::encode(list);
        let signature = key.sign(&[RECEIPTS_CONTEXT, &body].concat());
        SignedReceipts {
            body,
            signature: Signature(Bytes::copy_from_slice(&signature.to_bytes())),
        }
    }

    fn piece(first_frame: u32, frames: u32) -> PieceReceipt {
        PieceReceipt {
            device: DeviceId(0),
            first_frame,
            frames,
        }
    }

    fn check(change: impl FnOnce(&mut ReceiptList), expected: Result<u32, ReceiptFault>) {
        let key = SigningKey::from_bytes(&[4; 32]);
        let public_key = PublicKey(key.verifying_key().to_bytes());
        let copy = CopyId {
            chunk: ChunkId {
                lease: LeaseId(3),
                counter: 1,
            },
            lease: LeaseId(3),
        };
        let receipt = Receipt {
            copy,
            digest: Digest([1; 32]),
            plaintext_bytes: 2 * FRAME_BYTES + 1,
            pieces: vec![piece(0, 1), piece(1, 2)],
        };
        let mut list = ReceiptList {
            cluster: ClusterId(1),
            vendor: VendorId(2),
            session: SessionId(3),
            receipts: vec![receipt],
        };
        let sent = SentCopy {
            cluster: list.cluster,
            session: list.session,
            vendor: list.vendor,
            public_key: &public_key,
            copy,
            digest: Digest([1; 32]),
            plaintext_bytes: 2 * FRAME_BYTES + 1,
            pieces: 2,
        };
        change(&mut list);
        let batches = VerifiedBatches::default();
        let signed = signed(&key, &list);
        for _ in 0..2 {
            let batch = batches.get(sent.vendor, &public_key, &signed).unwrap();
            assert_eq!(batch.compare(&sent), expected);
        }
    }

    #[test]
    fn accepts_receipt_that_matches_sent_copy() {
        check(|_| {}, Ok(2));
        check(
            |list| list.receipts[0].pieces = vec![piece(0, 1), piece(1, 1), piece(2, 1)],
            Ok(3),
        );
    }

    #[test]
    fn rejects_receipt_with_any_mismatch() {
        check(
            |list| list.cluster = ClusterId(9),
            Err(ReceiptFault::WrongScope("cluster")),
        );
        check(
            |list| list.vendor = VendorId(9),
            Err(ReceiptFault::WrongScope("vendor")),
        );
        check(
            |list| list.session = SessionId(9),
            Err(ReceiptFault::WrongScope("session")),
        );
        check(
            |list| list.receipts[0].digest = Digest([2; 32]),
            Err(ReceiptFault::Digest),
        );
        check(
            |list| list.receipts[0].plaintext_bytes = 7,
            Err(ReceiptFault::Length(7)),
        );
        let pieces = |pieces| move |list: &mut ReceiptList| list.receipts[0].pieces = pieces;
        check(
            pieces(vec![piece(0, 3)]),
            Err(ReceiptFault::Pieces("are too few")),
        );
        check(
            pieces(vec![piece(0, 1), piece(2, 1)]),
            Err(ReceiptFault::Pieces("are not contiguous")),
        );
        check(
            pieces(vec![piece(0, 1), piece(1, 1)]),
            Err(ReceiptFault::Pieces("do not cover the chunk")),
        );
        check(
            pieces(vec![piece(0, 1); 17]),
            Err(ReceiptFault::Pieces("are too many")),
        );
    }

    #[test]
    fn cached_batch_does_not_validate_wrong_key_or_modified_body() {
        let key = SigningKey::from_bytes(&[4; 32]);
        let public_key = PublicKey(key.verifying_key().to_bytes());
        let list = ReceiptList {
            cluster: ClusterId(1),
            vendor: VendorId(2),
            session: SessionId(3),
            receipts: Vec::new(),
        };
        let batches = VerifiedBatches::default();
        let good = signed(&key, &list);
        assert!(batches.get(VendorId(2), &public_key, &good).is_ok());
        let other = PublicKey(SigningKey::from_bytes(&[5; 32]).verifying_key().to_bytes());
        assert_eq!(
            batches.get(VendorId(2), &other, &good).unwrap_err(),
            ReceiptFault::Signature
        );
        let mut changed = good.clone();
        changed.body = codec::encode(&ReceiptList {
            session: SessionId(4),
            ..list
        });
        assert_eq!(
            batches.get(VendorId(2), &public_key, &changed).unwrap_err(),
            ReceiptFault::Signature
        );
    }
}
