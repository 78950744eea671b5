//! Verifies a vendor's receipt against the copy that was sent to it. Gateways do this for uploads, and the
//! leader for repair and rebalancing. The signature covers a whole batch, so it is verified in a separate step
//! whose result can be cached.

use crate::chunk::{PieceReceipt, RECEIPTS_CONTEXT, ReceiptList, SignedReceipts};
use crate::ed25519::verify_strict;
use ullage_model::codec;
use ullage_model::ids::{ClusterId, CopyId, Digest, SessionId, VendorId};
use ullage_model::limits::PIECES_MAX;
use ullage_model::signature::PublicKey;
use ullage_model::units::frames;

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

/// A batch of receipts with a valid signature, sorted by copy.
#[derive(Debug)]
pub struct VerifiedBatch(ReceiptList);

impl VerifiedBatch {
    /// Checks that `key` has signed the batch, and decodes it.
    pub fn verify(key: &PublicKey, signed: &SignedReceipts) -> Result<Self, ReceiptFault> {
        let message = [RECEIPTS_CONTEXT, &signed.body].concat();
        if !verify_strict(key, &message, &signed.signature) {
            return Err(ReceiptFault::Signature);
        }
        Self::from_own_process(signed)
    }

    /// Decodes a batch that has not left this process, without checking its signature.
    pub fn from_own_process(signed: &SignedReceipts) -> Result<Self, ReceiptFault> {
        let mut list: ReceiptList =
            codec::decode(&signed.body).map_err(|error| ReceiptFault::Layout(error.to_string()))?;
        list.receipts.sort_by_key(|receipt| receipt.copy);
        Ok(Self(list))
    }

    /// Compares every receipt for the copy with what was sent. Returns the number of pieces, or the first mismatch.
    pub fn compare(&self, sent: &SentCopy<'_>) -> Result<u32, ReceiptFault> {
        let Self(list) = self;
        if list.cluster != sent.cluster {
            return Err(ReceiptFault::WrongScope("cluster"));
        }
        if list.vendor != sent.vendor {
            return Err(ReceiptFault::WrongScope("vendor"));
        }
        if list.session != sent.session {
            return Err(ReceiptFault::WrongScope("session"));
        }
        let first = list.receipts.partition_point(|it| it.copy < sent.copy);
        let mut pieces = None;
        for receipt in list.receipts[first..]
            .iter()
            .take_while(|it| it.copy == sent.copy)
        {
            if receipt.digest != sent.digest {
                return Err(ReceiptFault::Digest);
            }
            if receipt.plaintext_bytes != sent.plaintext_bytes {
                return Err(ReceiptFault::Length(receipt.plaintext_bytes));
            }
            let count = check_pieces(&receipt.pieces, sent.plaintext_bytes, sent.pieces);
            pieces = Some(count.map_err(ReceiptFault::Pieces)?);
        }
        pieces.ok_or(ReceiptFault::Missing(sent.copy))
    }
}

/// Checks that `pieces` cover a chunk of `plaintext_bytes`, and that there are at least `min_pieces` of them,
/// or one per frame if the chunk has fewer frames. Returns the number of pieces.
///
/// # Errors
/// Returns a phrase that completes "the pieces …".
fn check_pieces(pieces: &[PieceReceipt], plaintext_bytes: u64, min_pieces: u32) -> Result<u32, &'static str> {
    let frames = frames(plaintext_bytes);
    let count = u32::try_from(pieces.len()).unwrap_or(u32::MAX);
    if count > PIECES_MAX {
        return Err("are too many");
    }
    if u64::from(count) < u64::from(min_pieces).min(frames).max(1) {
        return Err("are too few");
    }
    let mut next = 0;
    for piece in pieces {
        if u64::from(piece.first_frame) != next || piece.frames == 0 {
            return Err("are not contiguous");
        }
        next += u64::from(piece.frames);
    }
    if next != frames {
        return Err("do not cover the chunk");
    }
    Ok(count)
}

#[cfg(test)]
mod tests {
    use super::{ReceiptFault, SentCopy, VerifiedBatch};
    use crate::chunk::{PieceReceipt, RECEIPTS_CONTEXT, Receipt, ReceiptList, SignedReceipts};
    use crate::ed25519::SigningKey;
    use bytes::Bytes;
    use ullage_model::codec;
    use ullage_model::ids::{ChunkId, ClusterId, CopyId, DeviceId, Digest, LeaseId, SessionId, VendorId};
    use ullage_model::limits::FRAME_BYTES;
    use ullage_model::signature::{PublicKey, Signature};

    const COPY: CopyId = CopyId {
        chunk: ChunkId {
            lease: LeaseId(3),
            counter: 1,
        },
        lease: LeaseId(3),
    };

    fn signed(key: &SigningKey, list: &ReceiptList) -> SignedReceipts {
        let body = codec::encode(list);
        let signature = key.sign(&[RECEIPTS_CONTEXT, &body].concat());
        SignedReceipts { body, signature }
    }

    fn piece(first_frame: u32, frames: u32) -> PieceReceipt {
        PieceReceipt {
            device: DeviceId(0),
            first_frame,
            frames,
        }
    }

    fn check(change: impl FnOnce(&mut ReceiptList), expected: Result<u32, ReceiptFault>) {
        let key = SigningKey::from_seed(&[4; 32]);
        let public_key = key.public_key();
        let receipt = Receipt {
            copy: COPY,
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
            copy: COPY,
            digest: Digest([1; 32]),
            plaintext_bytes: 2 * FRAME_BYTES + 1,
            pieces: 2,
        };
        change(&mut list);
        let batch = VerifiedBatch::verify(&public_key, &signed(&key, &list)).unwrap();
        assert_eq!(batch.compare(&sent), expected);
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
    fn rejects_missing_or_contradictory_receipt() {
        check(|list| list.receipts.clear(), Err(ReceiptFault::Missing(COPY)));
        check(
            |list| list.receipts[0].copy.lease = LeaseId(9),
            Err(ReceiptFault::Missing(COPY)),
        );
        check(
            |list| list.receipts[0].pieces.clear(),
            Err(ReceiptFault::Pieces("are too few")),
        );
        for wrong in 0..2 {
            let contradict = |list: &mut ReceiptList| {
                list.receipts.push(list.receipts[0].clone());
                list.receipts[wrong].digest = Digest([2; 32]);
            };
            check(contradict, Err(ReceiptFault::Digest));
        }
    }

    #[test]
    fn rejects_key_of_small_order() {
        // Under the identity as the key, this signature satisfies the equation for every message.
        let (zero, mut identity) = ([0; 32], [0; 32]);
        identity[0] = 1;
        let signed = SignedReceipts {
            body: Bytes::new(),
            signature: Signature([identity, zero].concat().into()),
        };
        let verified = VerifiedBatch::verify(&PublicKey(identity), &signed);
        assert_eq!(verified.unwrap_err(), ReceiptFault::Signature);
    }
}
