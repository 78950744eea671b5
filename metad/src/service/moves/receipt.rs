//! Verifies a target's receipt for a copy that another vendor sent to it.

use crate::service::member_calls::is_signed;
use ullage_model::codec;
use ullage_model::ids::{ClusterId, CopyId, Digest, SessionId, VendorId};
use ullage_model::signature::PublicKey;
use ullage_protocol::chunk::{RECEIPTS_CONTEXT, ReceiptList, SignedReceipts, check_pieces};

/// The values that a receipt must contain.
#[derive(Debug)]
pub(super) struct ExpectedMoveReceipt {
    pub(super) cluster: ClusterId,
    /// The leader's session.
    pub(super) session: SessionId,
    /// The vendor that must have signed it.
    pub(super) vendor: VendorId,
    pub(super) copy: CopyId,
    /// BLAKE3 of the stored bytes, according to the FAT.
    pub(super) digest: Digest,
    /// Plaintext bytes of the chunk.
    pub(super) plaintext_bytes: u64,
    /// Minimum number of pieces.
    pub(super) pieces: u32,
}

/// Checks the signature and the content. Returns the number of pieces, or a description of the fault.
pub(super) fn check(
    key: &PublicKey,
    signed: &SignedReceipts,
    expected: &ExpectedMoveReceipt,
) -> Result<u32, String> {
    let message = [RECEIPTS_CONTEXT, &signed.body].concat();
    if !is_signed(key, &message, &signed.signature) {
        return Err("the signature does not verify".to_owned());
    }
    let list: ReceiptList = codec::decode(&signed.body).map_err(|error| error.to_string())?;
    let names = (list.cluster, list.vendor, list.session);
    if names != (expected.cluster, expected.vendor, expected.session) {
        return Err("it names another cluster, vendor or session".to_owned());
    }
    let receipt = list.receipts.iter().find(|receipt| receipt.copy == expected.copy);
    let receipt = receipt.ok_or("it does not name the copy")?;
    if (receipt.digest, receipt.plaintext_bytes) != (expected.digest, expected.plaintext_bytes) {
        return Err("its digest or length does not match the chunk".to_owned());
    }
    check_pieces(&receipt.pieces, expected.plaintext_bytes, expected.pieces)
        .map_err(|fault| format!("the pieces {fault}"))
}

#[cfg(test)]
mod tests {
    use super::{ExpectedMoveReceipt, check};
    use bytes::Bytes;
    use ed25519_dalek::{Signer as _, SigningKey};
    use ullage_model::codec;
    use ullage_model::ids::{ChunkId, ClusterId, CopyId, DeviceId, Digest, LeaseId, SessionId, VendorId};
    use ullage_model::signature::{PublicKey, Signature};
    use ullage_protocol::chunk::{PieceReceipt, RECEIPTS_CONTEXT, Receipt, ReceiptList, SignedReceipts};

    fn copy() -> CopyId {
        CopyId {
            chunk: ChunkId {
                lease: LeaseId(1),
                counter: 0,
            },
            lease: LeaseId(2),
        }
    }

    fn check_modified(change: impl FnOnce(&mut ReceiptList)) -> Result<u32, String> {
        let key = SigningKey::from_bytes(&[7; 32]);
        let pieces = vec![PieceReceipt {
            device: DeviceId(0),
            first_frame: 0,
            frames: 1,
        }];
        let mut list = ReceiptList {
            cluster: ClusterId(1),
            vendor: VendorId(2),
            session: SessionId(3),
            receipts: vec![Receipt {
                copy: copy(),
                digest: Digest::of(b"bytes"),
                plaintext_bytes: 100,
                pieces,
            }],
        };
        change(&mut list);
        let body = codec::encode(&list);
        let signature = key.sign(&[RECEIPTS_CONTEXT, &body].concat());
        let signed = SignedReceipts {
            body,
            signature: Signature(Bytes::copy_from_slice(&signature.to_bytes())),
        };
        let expected = ExpectedMoveReceipt {
            cluster: ClusterId(1),
            session: SessionId(3),
            vendor: VendorId(2),
            copy: copy(),
            digest: Digest::of(b"bytes"),
            plaintext_bytes: 100,
            pieces: 1,
        };
        let other = SigningKey::from_bytes(&[8; 32]);
        let other = PublicKey(other.verifying_key().to_bytes());
        assert!(
            check(&other, &signed, &expected).is_err(),
            "a receipt must not verify under another key"
        );
        check(&PublicKey(key.verifying_key().to_bytes()), &signed, &expected)
    }

    #[test]
    fn accepts_only_matching_receipt_signed_by_target() {
        assert_eq!(check_modified(|_| {}), Ok(1));
        assert!(check_modified(|list| list.vendor = VendorId(9)).is_err());
        assert!(check_modified(|list| list.session = SessionId(9)).is_err());
        assert!(check_modified(|list| list.cluster = ClusterId(9)).is_err());
        assert!(check_modified(|list| list.receipts.clear()).is_err());
        assert!(check_modified(|list| list.receipts[0].digest = Digest::of(b"others")).is_err());
        assert!(check_modified(|list| list.receipts[0].plaintext_bytes = 99).is_err());
        assert!(check_modified(|list| list.receipts[0].copy.lease = LeaseId(1)).is_err());
        assert!(check_modified(|list| list.receipts[0].pieces.clear()).is_err());
    }
}
