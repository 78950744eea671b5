//! Builds the rows of erasure-coded chunks and classes.

use super::{chunk, class};
use ullage_model::fat::rows::{ChunkRow, ClassRow, ErasureCode, Stripe, StripeShape, default_write_quorum};
use ullage_model::ids::{Digest, LeaseId, VendorId};
use ullage_model::limits::COPIES_MAX;

/// The number of ids that a chunk and its shards may use.
pub const IDS_PER_CHUNK: u32 = COPIES_MAX + 1;

/// Returns the `STANDARD` class with erasure coding.
pub fn coded_class(data: u32, parity: u32) -> ClassRow {
    ClassRow {
        data_shards: Some(data),
        write_quorum: default_write_quorum(data + parity, Some(data)),
        ..class(data + parity, 0)
    }
}

pub fn stripe(shape: StripeShape) -> Box<Stripe> {
    Box::new(Stripe {
        code: ErasureCode::CauchyGf256,
        shape,
        digests: (0..shape.shards()).map(|shard| Digest::of(&[shard])).collect(),
    })
}

/// Returns a chunk whose shard `i` is on `vendors[i]`. Without a shape, each vendor has a whole copy.
pub fn laid_out_chunk(
    (lease, counter): (LeaseId, u32),
    plaintext_bytes: u64,
    shape: Option<StripeShape>,
    vendors: &[VendorId],
) -> ChunkRow {
    let mut row = chunk(lease, counter, plaintext_bytes, vendors);
    row.stripe = shape.map(stripe);
    for (copy, shard) in row.copies.iter_mut().zip(0_u8..) {
        copy.kind = shape.map(|_| shard).into();
    }
    row
}
