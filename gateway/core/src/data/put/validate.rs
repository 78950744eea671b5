//! Step 4 of a PUT: validates receipts against what was sent. The comparison is pure. Many uploads share one
//! batch of receipts, so each batch's signature is verified only once.

use crate::cluster::leases::Placement;
use crate::limits::VERIFIED_BATCHES;
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};
use ullage_model::fat::rows::{ChunkNote, ChunkRow, CopyKind, CopyRow, CopyState};
use ullage_model::ids::VendorId;
use ullage_model::signature::PublicKey;
use ullage_protocol::chunk::SignedReceipts;
use ullage_protocol::receipt_verifier::{ReceiptFault, SentCopy, VerifiedBatch};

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

/// Checks the receipt in `signed` against what was sent. If the vendor was called `in_process`, the receipt needs no signature.
pub fn validate(
    verified: &VerifiedBatches,
    signed: &SignedReceipts,
    sent: &SentCopy<'_>,
    in_process: bool,
) -> Result<ValidReceipt, ReceiptFault> {
    let pieces = match in_process {
        true => VerifiedBatch::from_own_process(signed)?.compare(sent)?,
        false => verified
            .get(sent.vendor, sent.public_key, signed)?
            .compare(sent)?,
    };
    Ok(ValidReceipt { pieces })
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
        outcome
            .get_or_init(|| VerifiedBatch::verify(key, signed).map(Arc::new))
            .clone()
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

#[cfg(test)]
mod tests {
    use super::{ReceiptFault, VerifiedBatches};
    use ullage_model::codec;
    use ullage_model::ids::{ClusterId, SessionId, VendorId};
    use ullage_protocol::chunk::{RECEIPTS_CONTEXT, ReceiptList, SignedReceipts};
    use ullage_protocol::ed25519::SigningKey;

    fn signed(key: &SigningKey, list: &ReceiptList) -> SignedReceipts {
        let body = codec::encode(list);
        let signature = key.sign(&[RECEIPTS_CONTEXT, &body].concat());
        SignedReceipts { body, signature }
    }

    #[test]
    fn cached_batch_does_not_validate_wrong_key_or_modified_body() {
        let key = SigningKey::from_seed(&[4; 32]);
        let public_key = key.public_key();
        let list = ReceiptList {
            cluster: ClusterId(1),
            vendor: VendorId(2),
            session: SessionId(3),
            receipts: Vec::new(),
        };
        let batches = VerifiedBatches::default();
        let good = signed(&key, &list);
        assert!(batches.get(VendorId(2), &public_key, &good).is_ok());
        let other = SigningKey::from_seed(&[5; 32]).public_key();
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
