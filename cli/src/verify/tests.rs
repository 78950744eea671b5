//! Tests with hand-built storage proofs and deletion receipts, both valid and tampered with, and with files
//! that do and do not match the object.

use super::deletion::DeletionReceipts;
use super::storage::Proof;
use anyhow::Context as _;
use serde_json::{Value, json};
use std::path::PathBuf;
use ullage_model::cluster_time::WallTime;
use ullage_model::codec;
use ullage_model::ids::{BlobId, ChunkId, ClusterId, CopyId, Digest, LeaseId, SessionId, VendorId};
use ullage_model::limits::{FRAME_BYTES, INLINE_BYTES_MAX};
use ullage_protocol::agent::{DELETION_CONTEXT, DeletedCopies};
use ullage_protocol::ed25519::SigningKey;
use ullage_protocol::frames::{BlobKey, frame_position};
use ullage_protocol::proof::{ProvenCopy, STORAGE_CONTEXT, StorageList};
use ullage_protocol::proof_document::{
    Copy, Object, Page, ProvenPage, Receipt, Span, Vendor, digest_to_hex, key_digest,
};

const BLOB: BlobId = BlobId {
    session: SessionId(5),
    counter: 6,
};
const DATA_KEY: [u8; 32] = [9; 32];
const CLUSTER: ClusterId = ClusterId(1 << 90);
const NONCE: [u8; 32] = [3; 32];
/// The object has two chunks. The second is slightly longer than one frame.
const CHUNK: u64 = 2 * FRAME_BYTES;
const BYTES: u64 = CHUNK + FRAME_BYTES + 7;

fn plaintext() -> Vec<u8> {
    (0..BYTES).map(|at| (at * 31 % 251) as u8).collect()
}

fn signer(vendor: u64) -> SigningKey {
    SigningKey::from_seed(&[u8::try_from(vendor).unwrap_or_default(); 32])
}

fn copy(chunk: u32, vendor: u64) -> CopyId {
    CopyId {
        chunk: ChunkId {
            lease: LeaseId(7),
            counter: chunk,
        },
        lease: LeaseId(vendor),
    }
}

fn object() -> Object {
    Object {
        cluster: CLUSTER.to_string(),
        bucket: "cellar".to_owned(),
        key: "wine".to_owned(),
        version: "null".to_owned(),
        etag: "e".to_owned(),
        bytes: BYTES,
        nonce: hex::encode(NONCE),
    }
}

/// Returns a chunk encrypted as vendors store it.
fn stored(chunk: u32) -> anyhow::Result<Vec<u8>> {
    let key = BlobKey::new(BLOB, &DATA_KEY);
    let all = plaintext();
    let chunk_bytes = all.chunks(usize::try_from(CHUNK)?).nth(usize::try_from(chunk)?);
    let mut stored = Vec::new();
    let frames = chunk_bytes
        .context("a chunk")?
        .chunks(usize::try_from(FRAME_BYTES)?);
    for (frame, number) in frames.zip(0..) {
        let mut frame = frame.to_vec();
        let tag = key.seal(frame_position(chunk, number, CHUNK, BYTES), &mut frame)?;
        stored.extend(frame);
        stored.extend(tag);
    }
    Ok(stored)
}

fn span(chunk: u32) -> anyhow::Result<Span> {
    let offset = u64::from(chunk) * CHUNK;
    let length = CHUNK.min(BYTES - offset);
    Ok(Span {
        offset,
        bytes: length,
        blob: hex::encode(BLOB.to_bytes()),
        blob_bytes: BYTES,
        chunk_bytes: CHUNK,
        key_digest: key_digest(BLOB, &DATA_KEY),
        chunk,
        chunk_offset: 0,
        chunk_length: length,
        digest: digest_to_hex(&Digest::of(&stored(chunk)?)),
        inline: false,
        copies: [1, 2]
            .map(|vendor| Copy {
                vendor,
                copy: hex::encode(copy(chunk, vendor).to_bytes()),
                shard: None,
            })
            .to_vec(),
        stripe: None,
    })
}

fn page() -> anyhow::Result<Page> {
    let vendor = |vendor| Vendor {
        vendor,
        name: format!("v{vendor}"),
        public_key: hex::encode(signer(vendor).public_key().0),
    };
    Ok(Page {
        vendors: vec![vendor(1), vendor(2)],
        spans: vec![span(0)?, span(1)?],
    })
}

/// Returns the receipt of `vendor` for the page. `change` modifies the list before it is signed.
fn receipt(vendor: u64, change: impl FnOnce(&mut StorageList)) -> anyhow::Result<Receipt> {
    let read = |chunk| -> anyhow::Result<ProvenCopy> {
        let stored = stored(chunk)?;
        Ok(ProvenCopy {
            copy: copy(chunk, vendor),
            digest: Digest::of(&stored),
            stored_bytes: stored.len() as u64,
        })
    };
    let mut list = StorageList {
        cluster: CLUSTER,
        vendor: VendorId(vendor),
        nonce: page()?.commitment(&object())?,
        time: WallTime(1_797_980_400_000),
        copies: vec![read(0)?, read(1)?],
    };
    change(&mut list);
    let signed = [STORAGE_CONTEXT, &codec::encode(&list)].concat();
    Ok(Receipt {
        vendor,
        signature: hex::encode(signer(vendor).sign(&signed).0),
        signed: hex::encode(signed),
    })
}

fn document(receipts: Vec<Receipt>) -> anyhow::Result<Value> {
    let proved = ProvenPage {
        page: page()?,
        receipts,
        missing: Vec::new(),
    };
    Ok(json!({
        "ullage": "storage proof", "version": 1, "object": object(), "pages": [proved],
        "keys": { hex::encode(BLOB.to_bytes()): hex::encode(DATA_KEY) },
    }))
}

fn valid_proof() -> anyhow::Result<Value> {
    document(vec![receipt(1, |_| ())?, receipt(2, |_| ())?])
}

fn verification_error(document: Value, nonce: Option<&str>) -> String {
    let refused = Proof::verify(document, nonce).err();
    refused.map_or_else(
        || "verification succeeded".to_owned(),
        |error| format!("{error:#}"),
    )
}

#[test]
fn accepts_valid_proof_and_rejects_tampered_documents() -> anyhow::Result<()> {
    let summary = Proof::verify(valid_proof()?, Some(&hex::encode(NONCE)))?.summary();
    let proven = "2 vendors read every byte of 4 copies of 2 chunks";
    assert!(summary.contains(proven), "{summary}");
    let wrong_contents = "signed different contents";
    let page = "/pages/0/page";
    let changes: [(&str, Value, &str); 14] = [
        ("/object/bucket", json!("attic"), wrong_contents),
        ("/object/key", json!("water"), wrong_contents),
        ("/object/etag", json!("f"), wrong_contents),
        ("/object/nonce", json!("00".repeat(32)), wrong_contents),
        ("/object/cluster", json!("0"), "another cluster"),
        ("/object/bytes", json!(BYTES + 1), wrong_contents),
        (
            &format!("{page}/spans/0/digest"),
            json!("00".repeat(32)),
            wrong_contents,
        ),
        (&format!("{page}/spans/0/bytes"), json!(1), "a gap or an overlap"),
        (&format!("{page}/spans/1/copies"), json!([]), wrong_contents),
        (
            &format!("{page}/vendors/0/public_key"),
            json!("00".repeat(32)),
            "signature",
        ),
        (
            &format!("{page}/vendors/0/vendor"),
            json!(3),
            "no public key for it",
        ),
        (
            "/pages/0/receipts/0/signature",
            json!("00".repeat(64)),
            "signature",
        ),
        ("/pages/0/receipts", json!([]), "no vendor has signed"),
        ("/pages", json!([{}]), "not in the format of a storage proof"),
    ];
    for (at, value, expected) in changes {
        let mut changed = valid_proof()?;
        *changed.pointer_mut(at).context("a field")? = value;
        let error = verification_error(changed, None);
        assert!(error.contains(expected), "{at}: {error}");
    }
    let error = verification_error(valid_proof()?, Some(&"11".repeat(32)));
    assert!(error.contains("different nonce"), "{error}");
    Ok(())
}

#[test]
fn replicated_span_is_encoded_as_in_earlier_releases() -> anyhow::Result<()> {
    // The vendors' nonce is a digest of this encoding, so an additional field would invalidate old proofs.
    let encoded = serde_json::to_string(&span(0)?)?;
    let last_copy = hex::encode(copy(0, 2).to_bytes());
    let end = format!(r#"{{"vendor":2,"copy":"{last_copy}"}}]}}"#);
    assert!(
        encoded.ends_with(&end) && !encoded.contains("stripe"),
        "{encoded}"
    );
    Ok(())
}

/// A change that makes a vendor's signed list false, and the expected error.
type FalseClaim = (fn(&mut StorageList), &'static str);
/// A change that tampers with a span in the document, and the expected error.
type Forgery = (fn(&mut Span, String), &'static str);

#[test]
fn rejects_stale_and_foreign_receipts() -> anyhow::Result<()> {
    let false_claims: [FalseClaim; 3] = [
        (|list| list.nonce = [0; 32], "signed different contents"),
        (|list| list.cluster = ClusterId(2), "another cluster"),
        (|list| list.vendor = VendorId(2), "another vendor"),
    ];
    for (false_claim, expected) in false_claims {
        let error = verification_error(
            document(vec![receipt(1, false_claim)?, receipt(2, |_| ())?])?,
            None,
        );
        assert!(error.contains(expected), "{error}");
    }
    // One vendor presents another vendor's receipt as its own.
    let theirs = Receipt {
        vendor: 1,
        ..receipt(2, |_| ())?
    };
    let error = verification_error(document(vec![theirs])?, None);
    assert!(error.contains("has an invalid signature"), "{error}");
    // A valid signature on another kind of message that vendors routinely sign.
    let signed = [b"ullage erased v1\0".as_slice(), b"x"].concat();
    let other = Receipt {
        vendor: 1,
        signature: hex::encode(signer(1).sign(&signed).0),
        signed: hex::encode(signed),
    };
    let error = verification_error(document(vec![other])?, None);
    assert!(error.contains("not a storage receipt"), "{error}");
    Ok(())
}

#[test]
fn copy_with_wrong_digest_is_not_counted_and_its_vendor_is_named() -> anyhow::Result<()> {
    let wrong = |list: &mut StorageList| list.copies[1].digest = Digest([0; 32]);
    let one = document(vec![receipt(1, wrong)?, receipt(2, |_| ())?])?;
    let summary = Proof::verify(one, None)?.summary();
    assert!(summary.contains("3 copies of 2 chunks"), "{summary}");
    assert!(summary.contains("No receipt: 1 copy (v1: "), "{summary}");
    let both = document(vec![receipt(1, wrong)?, receipt(2, wrong)?])?;
    let error = verification_error(both, None);
    let expected = format!("no vendor has signed for the bytes at offset {CHUNK} (");
    assert!(error.contains(&expected), "{error}");
    Ok(())
}

/// Returns a proof of `spans` in which both vendors have signed only for the object's first chunk.
fn first_chunk_proof(spans: Vec<Span>) -> anyhow::Result<Value> {
    let bytes = spans.iter().map(|span| span.bytes).sum();
    let (object, page) = (Object { bytes, ..object() }, Page { spans, ..page()? });
    let nonce = page.commitment(&object)?;
    let sign = |vendor| {
        receipt(vendor, |list| {
            list.nonce = nonce;
            list.copies.truncate(1);
        })
    };
    let receipts = vec![sign(1)?, sign(2)?];
    let proved = ProvenPage {
        page,
        receipts,
        missing: Vec::new(),
    };
    Ok(json!({ "ullage": "storage proof", "version": 1, "object": object, "pages": [proved] }))
}

#[test]
fn signed_chunk_cannot_vouch_for_other_bytes() -> anyhow::Result<()> {
    let first = span(0)?;
    let second = Span {
        offset: CHUNK,
        ..first.clone()
    };
    // An object may legitimately contain the same chunk twice.
    let twice = Proof::verify(first_chunk_proof(vec![first.clone(), second.clone()])?, None)?.summary();
    assert!(twice.contains("2 copies of 1 chunk at"), "{twice}");
    let other = digest_to_hex(&Digest::of(b"any file"));
    let forged: [Forgery; 5] = [
        (|span, other| span.digest = other, "conflicting descriptions"),
        (|span, _| span.chunk_length -= 1, "conflicting descriptions"),
        (|span, _| span.copies.clear(), "no vendor has signed"),
        (|span, _| span.chunk = 1, "same digest as another chunk"),
        (|span, _| span.inline = true, "stored inline"),
    ];
    for (forge, expected) in forged {
        let mut span = second.clone();
        forge(&mut span, other.clone());
        let error = verification_error(first_chunk_proof(vec![first.clone(), span])?, None);
        assert!(error.contains(expected), "{expected}: {error}");
    }
    let all_inline = Span {
        inline: true,
        bytes: INLINE_BYTES_MAX + 1,
        ..first
    };
    let error = verification_error(first_chunk_proof(vec![all_inline])?, None);
    assert!(error.contains("stored inline"), "{error}");
    Ok(())
}

#[test]
fn file_comparison_reports_a_match_or_the_offset_that_differs() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let saved = |name: &str, bytes: &[u8]| -> anyhow::Result<PathBuf> {
        let path = directory.path().join(name);
        std::fs::write(&path, bytes)?;
        Ok(path)
    };
    let proof = Proof::verify(valid_proof()?, None)?;
    let right = saved("right", &plaintext())?;
    let summary = proof.file_comparison(&right)?;
    assert!(summary.contains(&format!("{BYTES} bytes")), "{summary}");

    let mut changed = plaintext();
    changed[usize::try_from(CHUNK)? + 5] ^= 1;
    let cut = &plaintext()[1..];
    for (name, bytes, expected) in [
        ("changed", changed.as_slice(), format!("at offset {CHUNK} differ")),
        (
            "cut",
            cut,
            format!("has {} bytes, but the object has {BYTES}", BYTES - 1),
        ),
    ] {
        let error = proof
            .file_comparison(&saved(name, bytes)?)
            .err()
            .context("the file must not match")?;
        assert!(format!("{error:#}").contains(&expected), "{error:#}");
    }

    let key = format!("/keys/{}", hex::encode(BLOB.to_bytes()));
    let mut another = valid_proof()?;
    *another.pointer_mut(&key).context("a key")? = json!("00".repeat(32));
    let mut without = valid_proof()?;
    without["keys"] = json!({});
    for (document, expected) in [
        (another, "does not match its signed digest"),
        (without, "without the data key"),
    ] {
        let error = Proof::verify(document, None)?.file_comparison(&right).err();
        let error = format!(
            "{:#}",
            error.context("the comparison must fail without the right key")?
        );
        assert!(error.contains(expected), "{error}");
    }
    Ok(())
}

/// Returns a document in which each vendor has signed the deletion of the given copies after a checkout.
fn receipts(deleted: &[(u64, Vec<CopyId>)]) -> Value {
    let (mut vendors, mut receipts) = (Vec::new(), Vec::new());
    for (vendor, copies) in deleted {
        let key = signer(*vendor);
        let list = DeletedCopies {
            cluster: CLUSTER,
            vendor: VendorId(*vendor),
            copies: copies.clone(),
        };
        let signed = [DELETION_CONTEXT, &codec::encode(&list)].concat();
        let names: Vec<String> = copies.iter().map(ToString::to_string).collect();
        vendors.push(json!({
            "vendor": vendor, "name": format!("v{vendor}"), "copies": copies.len(), "signed": copies.len(), "waiting": 0,
            "public_key": hex::encode(key.public_key().0), "not_asked": 0, "asked_again": null,
        }));
        receipts.push(json!({
            "vendor": vendor, "copies": names, "signature": hex::encode(key.sign(&signed).0),
            "signed": hex::encode(signed),
        }));
    }
    json!({
        "cluster": CLUSTER.to_string(), "bucket": "cellar", "key": "wine", "version_id": null, "etag": "e", "bytes": BYTES,
        "bytes_that_stay": 0, "released": "2026-12-22T08:00:00.000Z", "vendors": vendors, "receipts": receipts, "next": null,
    })
}

#[test]
fn compares_deletion_receipts_with_an_earlier_proof() -> anyhow::Result<()> {
    let proof = Proof::verify(valid_proof()?, None)?;
    let compared = |document: &Value| DeletionReceipts::verify(document.clone())?.compare(&proof);
    let both = |vendor| (vendor, vec![copy(0, vendor), copy(1, vendor)]);
    let all = receipts(&[both(1), both(2)]);
    let summary = compared(&all)?;
    assert!(summary.contains("lists 4 copies, and 4 of them"), "{summary}");
    // One copy has moved from vendor 2 to vendor 3 since the proof.
    let moved = receipts(&[both(1), (2, vec![copy(0, 2)]), (3, vec![copy(1, 3)])]);
    let summary = compared(&moved)?;
    assert!(
        summary.contains("3 of them") && summary.contains("no receipt for 1 of them"),
        "{summary}"
    );

    let others = receipts(&[(1, vec![copy(7, 1)])]);
    let mut elsewhere = all.clone();
    elsewhere["cluster"] = json!(ClusterId(5).to_string());
    elsewhere["receipts"] = json!([]);
    elsewhere["vendors"] = json!([]);
    let mut other_key = all;
    other_key["receipts"] = json!([]);
    for vendor in 0..2 {
        other_key["vendors"][vendor]["signed"] = json!(0);
        other_key["vendors"][vendor]["public_key"] = json!("00".repeat(32));
    }
    for (document, expected) in [
        (others, "other copies"),
        (elsewhere, "another cluster"),
        (other_key, "different key"),
    ] {
        let error = compared(&document).err().context(expected)?;
        assert!(format!("{error:#}").contains(expected), "{error:#}");
    }
    Ok(())
}
