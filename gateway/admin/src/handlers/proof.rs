//! Builds one page of an object's storage proof.

use super::objects::{no_such_object, resolve_object_name};
use crate::call::{Call, Handler, handler};
use crate::error::{AdminError, Result};
use std::collections::BTreeMap;
use ullage_admin_api::fat::{GetProof, ProofPage};
use ullage_model::fat::rows::{CopyState, VendorRow};
use ullage_model::ids::{Digest, VendorId};
use ullage_model::namespace::lookup::{ByteRange, LocatedSpan, SpanLocation};
use ullage_model::namespace::rows::ObjectEncryption;
use ullage_model::units::stored_bytes;
use ullage_protocol::proof::{COPIES_PER_PROOF_REQUEST, ProvenCopy};
use ullage_protocol::proof_document::{
    Copy, MissingReceipt, Object, Page, ProvenPage, Receipt, Span, Stripe, Vendor, digest_to_hex, key_digest,
};

pub(super) const HANDLERS: &[Handler] = &[handler!(GetProof => page)];

/// Has the vendors sign for the object's chunks from byte `offset` onwards, up to the number that they read
/// in one request.
async fn page(call: &Call, request: GetProof) -> Result<ProofPage> {
    let (offset, nonce) = (request.offset.unwrap_or(0), request.nonce.as_str());
    if !hex::decode(nonce).is_ok_and(|nonce| nonce.len() == 32) {
        return Err(AdminError::invalid("`nonce` must be 64 hexadecimal digits"));
    }
    let status = call.store.status().await?;
    let (bucket, name) =
        resolve_object_name(call, &request.bucket, &request.key, request.version.as_deref()).await?;
    let range = ByteRange::From {
        first: offset,
        bytes: u64::MAX,
    };
    // None of the object's copies is deleted while it is open.
    let opened = call.store.open(&bucket, name.clone(), range).await?.found();
    let opened = opened.ok_or_else(|| no_such_object(&bucket, &name))?;
    let version = &opened.version;
    let object = Object {
        cluster: status.cluster.to_string(),
        bucket: request.bucket,
        key: request.key,
        version: version.name().to_string(),
        etag: version.etag.to_string(),
        bytes: version.bytes,
        nonce: nonce.to_owned(),
    };
    // Limit the page to the number of chunks that a vendor reads in one request.
    let spans = opened.spans().iter().take(COPIES_PER_PROOF_REQUEST).cloned();
    let spans: Vec<LocatedSpan> = spans.collect();
    let end = spans.last().map_or(offset, |span| span.offset + span.bytes);
    let (mut keys, mut proof_spans, mut copies) = (BTreeMap::new(), Vec::new(), BTreeMap::new());
    let encryption = &version.metadata.extras().encryption;
    let object_key = match encryption {
        Some(ObjectEncryption::Kms(kms)) => Some(call.store.unwrap_with_kms(kms).await?),
        Some(ObjectEncryption::Customer { .. }) | None => None,
    };
    for span in spans {
        if matches!(encryption, Some(ObjectEncryption::Customer { .. })) {
            // The cluster does not have the data key, so vendors sign for the ciphertext and for a digest
            // that matches no key.
            proof_spans.push(span_of(span, hex::encode([0; 32]), &mut copies));
            continue;
        }
        let (blob, key) = call.store.data_key(&span.extent, object_key.as_ref())?;
        if request.keys {
            keys.insert(hex::encode(blob.to_bytes()), hex::encode(key));
        }
        proof_spans.push(span_of(span, key_digest(blob, &key), &mut copies));
    }
    let vendors = call.store.vendors().await?.into_iter().map(|(row, _)| row);
    let vendors = vendors.filter(|row| copies.contains_key(&row.vendor));
    let page = Page {
        vendors: vendors
            .map(|row: VendorRow| Vendor {
                vendor: row.vendor.0,
                name: row.name,
                public_key: hex::encode(row.public_key.0),
            })
            .collect(),
        spans: proof_spans,
    };
    let nonce = page
        .commitment(&object)
        .map_err(|error| AdminError::invalid(error.to_string()))?;
    let mut proved = ProvenPage {
        page,
        receipts: Vec::new(),
        missing: Vec::new(),
    };
    for (vendor, signed) in call.store.prove(status.cluster, nonce, copies).await? {
        proved
            .receipts
            .extend(signed.receipts.into_iter().map(|(covered, signature)| Receipt {
                vendor: vendor.0,
                signed: hex::encode(covered),
                signature: hex::encode(signature.0),
            }));
        proved
            .missing
            .extend(signed.missing.into_iter().map(|(copy, reason)| MissingReceipt {
                vendor: vendor.0,
                copy: hex::encode(copy.to_bytes()),
                why: reason,
            }));
    }
    Ok(ProofPage {
        object,
        proved,
        keys,
        next: (end < version.bytes).then_some(end),
    })
}

/// Converts a span to its form in the proof document, and adds its copies to those that the vendors must
/// read.
fn span_of(span: LocatedSpan, key_digest: String, read: &mut BTreeMap<VendorId, Vec<ProvenCopy>>) -> Span {
    let extent = span.extent;
    let mut proof_span = Span {
        offset: span.offset,
        bytes: span.bytes,
        blob: hex::encode(extent.blob.to_bytes()),
        blob_bytes: extent.blob_bytes,
        chunk_bytes: extent.chunk_bytes,
        key_digest,
        chunk: 0,
        chunk_offset: extent.offset,
        chunk_length: extent.blob_bytes,
        digest: String::new(),
        inline: true,
        copies: Vec::new(),
        stripe: None,
    };
    match span.place {
        SpanLocation::Inline(sealed) => proof_span.digest = digest_to_hex(&Digest::of(&sealed)),
        SpanLocation::Chunk { index, offset, row } => {
            proof_span.inline = false;
            proof_span.chunk = index;
            proof_span.chunk_offset = offset;
            proof_span.chunk_length = row.plaintext_bytes;
            proof_span.digest = digest_to_hex(&row.digest);
            proof_span.stripe = row.stripe.as_deref().map(Stripe::of);
            // A friend is slow or offline too often, and the proof's format has no place for its copy.
            for copy in row
                .local_copies()
                .filter(|copy| copy.state != CopyState::Deleting)
            {
                let (name, contents) = (row.copy_id(copy), row.contents(copy));
                proof_span.copies.push(Copy {
                    vendor: copy.vendor.0,
                    copy: hex::encode(name.to_bytes()),
                    shard: copy.shard(),
                });
                let vendor_reads = read.entry(copy.vendor).or_default();
                // Two spans may be in the same chunk.
                if !vendor_reads.iter().any(|it| it.copy == name) {
                    vendor_reads.push(ProvenCopy {
                        copy: name,
                        digest: contents.digest,
                        stored_bytes: stored_bytes(contents.plaintext_bytes),
                    });
                }
            }
        }
    }
    proof_span
}
