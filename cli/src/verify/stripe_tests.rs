//! Tests with hand-built storage proofs of an object that is one erasure-coded chunk.

use super::layout::shard_digests;
use super::storage::Proof;
use anyhow::Context as _;
use serde_json::json;
use ullage_model::cluster_time::WallTime;
use ullage_model::codec;
use ullage_model::fat::rows::StripeShape;
use ullage_model::ids::{BlobId, ChunkId, ClusterId, CopyId, Digest, LeaseId, SessionId, VendorId};
use ullage_model::limits::FRAME_BYTES;
use ullage_model::units::stored_bytes;
use ullage_protocol::ed25519::SigningKey;
use ullage_protocol::frames::{BlobKey, frame_position};
use ullage_protocol::proof::{ProvenCopy, STORAGE_CONTEXT, StorageList};
use ullage_protocol::proof_document::{
    Code, Copy, Object, Page, ProvenPage, Receipt, Span, Stripe, Vendor, digest_to_hex, key_digest,
};

const BLOB: BlobId = BlobId {
    session: SessionId(5),
    counter: 6,
};
const DATA_KEY: [u8; 32] = [9; 32];
const CLUSTER: ClusterId = ClusterId(1 << 90);
/// The last data shard is shorter than the others.
const BYTES: u64 = 9 * FRAME_BYTES + 7;
const SHAPE: StripeShape = StripeShape {
    data_shards: 3,
    parity_shards: 2,
    shard_frames: 4,
};
/// Each shard on its own vendor, as pairs of vendor and shard.
const ALL: [(u8, u8); 5] = [(1, 0), (2, 1), (3, 2), (4, 3), (5, 4)];

fn plaintext() -> Vec<u8> {
    (0..BYTES).map(|at| (at * 31 % 251) as u8).collect()
}

fn copy_id(shard: u8) -> CopyId {
    let (lease, counter) = (LeaseId(7), 1 + u32::from(shard));
    let chunk = ChunkId { lease, counter };
    CopyId { chunk, lease }
}

/// Returns the object's only span, with a copy for each pair of vendor and shard in `held`.
fn span(held: &[(u8, u8)]) -> anyhow::Result<Span> {
    let (key, mut stored) = (BlobKey::new(BLOB, &DATA_KEY), Vec::new());
    for (frame, number) in plaintext().chunks_mut(usize::try_from(FRAME_BYTES)?).zip(0..) {
        let tag = key.seal(frame_position(0, number, BYTES, BYTES), frame)?;
        stored.extend_from_slice(frame);
        stored.extend(tag);
    }
    let copy = |&(vendor, shard): &(u8, u8)| Copy {
        vendor: vendor.into(),
        copy: hex::encode(copy_id(shard).to_bytes()),
        shard: Some(shard),
    };
    Ok(Span {
        offset: 0,
        bytes: BYTES,
        blob: hex::encode(BLOB.to_bytes()),
        blob_bytes: BYTES,
        chunk_bytes: BYTES,
        key_digest: key_digest(BLOB, &DATA_KEY),
        chunk: 0,
        chunk_offset: 0,
        chunk_length: BYTES,
        digest: digest_to_hex(&Digest::of(&stored)),
        inline: false,
        copies: held.iter().map(copy).collect(),
        stripe: Some(Stripe {
            code: Code::CauchyGf256,
            data_shards: SHAPE.data_shards,
            parity_shards: SHAPE.parity_shards,
            shard_frames: SHAPE.shard_frames,
            digests: shard_digests(SHAPE, BYTES, &stored)?,
        }),
    })
}

/// Verifies a proof in which vendors have signed for the shards in `held`. `change` modifies the description
/// of the stripe before they sign, and they sign the digests that it gives.
fn verify(held: &[(u8, u8)], change: fn(&mut Stripe, &mut [Copy])) -> anyhow::Result<Proof> {
    let mut span = span(held)?;
    let stripe = span.stripe.as_mut().context("a stripe")?;
    change(stripe, &mut span.copies);
    let digests = stripe.digests.clone();
    let signer = |vendor: u8| SigningKey::from_seed(&[vendor; 32]);
    let vendors = (1..=5).map(|vendor| Vendor {
        vendor: u64::from(vendor),
        name: format!("v{vendor}"),
        public_key: hex::encode(signer(vendor).public_key().0),
    });
    let page = Page {
        vendors: vendors.collect(),
        spans: vec![span],
    };
    let object = Object {
        cluster: CLUSTER.to_string(),
        bucket: "cellar".to_owned(),
        key: "wine".to_owned(),
        version: "null".to_owned(),
        etag: "e".to_owned(),
        bytes: BYTES,
        nonce: "03".repeat(32),
    };
    let mut receipts = Vec::new();
    for &(vendor, shard) in held {
        let mut digest = Digest([0; 32]);
        hex::decode_to_slice(&digests[usize::from(shard)], &mut digest.0)?;
        let list = StorageList {
            cluster: CLUSTER,
            vendor: VendorId(vendor.into()),
            nonce: page.commitment(&object)?,
            time: WallTime(1_797_980_400_000),
            copies: vec![ProvenCopy {
                copy: copy_id(shard),
                digest,
                stored_bytes: stored_bytes(SHAPE.shard_plaintext_bytes(BYTES, shard)),
            }],
        };
        let signed = [STORAGE_CONTEXT, &codec::encode(&list)].concat();
        receipts.push(Receipt {
            vendor: vendor.into(),
            signature: hex::encode(signer(vendor).sign(&signed).0),
            signed: hex::encode(signed),
        });
    }
    let proved = ProvenPage {
        page,
        receipts,
        missing: Vec::new(),
    };
    let document = json!({
        "ullage": "storage proof", "version": 1, "object": object, "pages": [proved],
        "keys": { hex::encode(BLOB.to_bytes()): hex::encode(DATA_KEY) },
    });
    Proof::verify(document, None)
}

fn outcome(result: anyhow::Result<Proof>) -> String {
    result.map_or_else(|error| format!("{error:#}"), |proof| proof.summary())
}

#[test]
fn counts_distinct_shards_on_distinct_vendors() {
    let cases: [(&[(u8, u8)], &str); 6] = [
        (&ALL, "survive the loss of any 2 vendors"),
        (&ALL[1..], "survive the loss of any 1 vendor."),
        (&ALL[2..], "Redundancy: none is proven"),
        (
            &ALL[3..],
            "2 distinct shards of the chunk at offset 0, but 3 are needed",
        ),
        (&[(1, 0), (2, 0), (3, 0), (4, 1)], "2 distinct shards"),
        (
            &[(1, 0), (1, 1), (1, 2), (2, 3), (3, 4)],
            "Redundancy: none is proven",
        ),
    ];
    for (held, expected) in cases {
        let outcome = outcome(verify(held, |_, _| ()));
        assert!(outcome.contains(expected), "{held:?}: {outcome}");
    }
}

/// A change to the description of the stripe, and the expected error.
type Forgery = (fn(&mut Stripe, &mut [Copy]), &'static str);

#[test]
fn rejects_false_descriptions_of_the_stripe() {
    let forgeries: [Forgery; 7] = [
        (
            |stripe, _| (stripe.data_shards, stripe.parity_shards) = (2, 3),
            "invalid shard layout",
        ),
        (|stripe, _| stripe.shard_frames = 0, "invalid shard layout"),
        (|stripe, _| stripe.parity_shards = 255, "invalid shard layout"),
        (
            |stripe, _| stripe.digests[1] = stripe.digests[0].clone(),
            "have the same digest",
        ),
        (|_, copies| copies[0].shard = Some(5), "invalid shard index"),
        (|_, copies| copies[0].shard = None, "invalid shard index"),
        (|_, copies| copies[0].shard = Some(3), "2 distinct shards"),
    ];
    for (forgery, expected) in forgeries {
        let outcome = outcome(verify(&ALL[..3], forgery));
        assert!(outcome.contains(expected), "{expected}: {outcome}");
    }
}

#[test]
fn file_comparison_detects_parity_of_other_bytes() -> anyhow::Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(file.path(), plaintext())?;
    let compared = verify(&ALL, |_, _| ())?.file_comparison(file.path())?;
    assert!(compared.contains("matches the data"), "{compared}");
    let forged = verify(&ALL, |stripe, _| stripe.digests[4] = "ab".repeat(32))?;
    let error = forged
        .file_comparison(file.path())
        .err()
        .context("the forgery was accepted")?;
    assert!(error.to_string().starts_with("shard 4 of the chunk"), "{error}");
    Ok(())
}
