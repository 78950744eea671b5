//! The storage proof document: the cluster's description of an object, and the receipts that its vendors have
//! signed. This is pure code, shared by the gateway that creates a proof and the verifier that checks it
//! without a cluster.
//!
//! The description cannot be altered afterwards, because the nonce that the vendors sign in their receipts is
//! a digest of it. That digest covers the JSON encoding, so the fields for erasure coding are omitted from
//! the description of a replicated chunk, which keeps the proofs of earlier releases valid.

use aws_lc_rs::signature::{ED25519, UnparsedPublicKey};
use serde::{Deserialize, Serialize};
use ullage_model::fat::rows::{self, ErasureCode, StripeShape};
use ullage_model::ids::{BlobId, Digest};
use ullage_model::limits::CHUNK_BYTES_MAX;
use ullage_model::signature::PublicKey;
use ullage_model::units::frames;

/// The BLAKE3 key derivation context of the nonce that vendors sign, which separates it from all other
/// derived values.
const COMMITMENT: &str = "ullage 2026-12-22 storage proof, what vendors sign for";
/// The BLAKE3 key derivation context of a data key's digest.
const KEY_DIGEST: &str = "ullage 2026-12-22 storage proof, digest of a data key";

/// The object that a proof is about.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Object {
    /// The cluster id, as 32 hexadecimal digits.
    pub cluster: String,
    pub bucket: String,
    pub key: String,
    /// The version id, or `null`, as in S3, if the bucket is unversioned.
    pub version: String,
    /// The entity tag, without quotes.
    pub etag: String,
    /// The object's size.
    pub bytes: u64,
    /// 64 hexadecimal digits chosen by the requester, which show that the proof was created after the
    /// request.
    pub nonce: String,
}

/// A section of the object whose copies the vendors sign for together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Page {
    /// The vendors that should have copies of it.
    pub vendors: Vec<Vendor>,
    /// The locations of its bytes, in order.
    pub spans: Vec<Span>,
}

/// A vendor that is listed in a page.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Vendor {
    /// The vendor's id.
    pub vendor: u64,
    pub name: String,
    /// The vendor's Ed25519 public key, as 64 hexadecimal digits.
    pub public_key: String,
}

/// A range of the object that is stored in one chunk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Span {
    /// The offset of the span in the object.
    pub offset: u64,
    /// The length of the span.
    pub bytes: u64,
    /// The blob that contains the span. All chunks of one blob are encrypted with the same key.
    pub blob: String,
    /// Plaintext bytes of the whole blob.
    pub blob_bytes: u64,
    /// Plaintext bytes of each of the blob's chunks except the last.
    pub chunk_bytes: u64,
    /// See [`key_digest`].
    pub key_digest: String,
    /// Index of the chunk in the blob.
    pub chunk: u32,
    /// The offset of the span in the chunk.
    pub chunk_offset: u64,
    /// Plaintext bytes of the chunk.
    pub chunk_length: u64,
    /// The BLAKE3 digest of the encrypted chunk as stored, as 64 hexadecimal digits.
    pub digest: String,
    /// The chunk is small enough to be stored inline in the metadata, so no vendor has it.
    pub inline: bool,
    pub copies: Vec<Copy>,
    /// Present if the chunk is erasure-coded, in which case each copy is one of its shards.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stripe: Option<Stripe>,
}

/// The shards of an erasure-coded chunk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Stripe {
    pub code: Code,
    /// The number of distinct shards that are needed to read the chunk.
    pub data_shards: u8,
    pub parity_shards: u8,
    /// The number of encrypted frames in each data shard except the last.
    pub shard_frames: u32,
    /// The BLAKE3 digest of each shard as 64 hexadecimal digits, data shards first.
    pub digests: Vec<String>,
}

/// The erasure code that produced a stripe's parity shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Code {
    CauchyGf256,
}

impl Stripe {
    /// Describes a stripe of the FAT.
    #[must_use]
    pub fn of(stripe: &rows::Stripe) -> Self {
        Self {
            code: match stripe.code {
                ErasureCode::CauchyGf256 => Code::CauchyGf256,
            },
            data_shards: stripe.shape.data_shards,
            parity_shards: stripe.shape.parity_shards,
            shard_frames: stripe.shape.shard_frames,
            digests: stripe.digests.iter().map(digest_to_hex).collect(),
        }
    }

    /// Returns the stripe's shape, or `None` if the stripe is invalid for a chunk of this plaintext length.
    #[must_use]
    pub fn shape(&self, chunk_length: u64) -> Option<StripeShape> {
        let shards = self.data_shards.checked_add(self.parity_shards)?;
        let is_valid = self.data_shards >= 2
            && self.parity_shards >= 1
            && self.shard_frames >= 1
            && self.digests.len() == usize::from(shards)
            && chunk_length <= CHUNK_BYTES_MAX
            && frames(chunk_length).div_ceil(u64::from(self.shard_frames)) == u64::from(self.data_shards);
        is_valid.then_some(StripeShape {
            data_shards: self.data_shards,
            parity_shards: self.parity_shards,
            shard_frames: self.shard_frames,
        })
    }
}

/// A copy of a chunk, or of one of its shards.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Copy {
    /// The id of the vendor that stores it.
    pub vendor: u64,
    /// The copy's id, as 40 hexadecimal digits.
    pub copy: String,
    /// The shard's index in [`Stripe::digests`], if the chunk is erasure-coded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shard: Option<u8>,
}

/// A storage receipt that a vendor has signed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Receipt {
    /// The id of the signing vendor.
    pub vendor: u64,
    /// The signed bytes in hexadecimal: `STORAGE_CONTEXT` followed by an encoded `StorageList`.
    pub signed: String,
    /// The signature, as 128 hexadecimal digits.
    pub signature: String,
}

/// A copy for which the vendor did not sign a receipt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MissingReceipt {
    /// The id of the vendor that should store it.
    pub vendor: u64,
    /// The copy's id.
    pub copy: String,
    /// A human-readable reason.
    pub why: String,
}

/// A page with its receipts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ProvenPage {
    pub page: Page,
    pub receipts: Vec<Receipt>,
    /// The copies that have no receipt.
    pub missing: Vec<MissingReceipt>,
}

impl Page {
    /// Returns the nonce that vendors sign in their receipts for this page of `object`.
    ///
    /// # Errors
    /// Serialization cannot fail for these types; see [`serde_json::to_vec`].
    pub fn commitment(&self, object: &Object) -> serde_json::Result<[u8; 32]> {
        Ok(blake3::derive_key(
            COMMITMENT,
            &serde_json::to_vec(&(object, self))?,
        ))
    }
}

/// Returns a digest that identifies a blob's data key without revealing it, as 64 hexadecimal digits.
#[must_use]
pub fn key_digest(blob: BlobId, key: &[u8; 32]) -> String {
    hex::encode(blake3::derive_key(
        KEY_DIGEST,
        &[&blob.to_bytes()[..], key].concat(),
    ))
}

/// Parses the blob id in a span.
#[must_use]
pub fn parse_blob_id(text: &str) -> Option<BlobId> {
    let bytes: [u8; 16] = hex::decode(text).ok()?.try_into().ok()?;
    Some(BlobId::from_bytes(&bytes))
}

/// Whether `signature` is a valid signature by `key` over `signed`.
#[must_use]
pub fn is_signed(key: &PublicKey, signed: &[u8], signature: &[u8]) -> bool {
    UnparsedPublicKey::new(&ED25519, key.0)
        .verify(signed, signature)
        .is_ok()
}

/// Formats a digest in hexadecimal.
#[must_use]
pub fn digest_to_hex(digest: &Digest) -> String {
    hex::encode(digest.0)
}
