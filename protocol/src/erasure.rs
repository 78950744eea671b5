//! The Reed-Solomon code of erasure-coded chunks. This is the only module that uses the coding library.
//!
//! The code is systematic: shards `0..k` are the data itself, and any `k` of the `k + M` shards determine all
//! others. Each byte position is coded independently, so both functions work on whole shards and on any byte
//! range that starts at the same offset in every shard. An input that is shorter than the output counts as
//! padded with zeros, which is how the last data shard of a chunk is coded.
//!
//! The code does not detect errors: a wrong input gives a wrong output. Callers check the result against a
//! digest or by decrypting it. `docs/internals/formats.md` specifies the arithmetic.

use rusty_erasure::{Coder, Matrix};
use std::ops::Range;
use ullage_model::fat::rows::StripeShape;

/// The padding of short inputs, which is coded one block at a time.
static ZEROS: [u8; 4096] = [0; 4096];

/// Why shards could not be encoded or reconstructed. Every case is a mistake in the arguments.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ErasureError {
    #[error("erasure coding expected {expected} shards, but was given {given}")]
    ShardCount { expected: u8, given: usize },
    #[error("shard {0} is not part of the stripe")]
    UnknownShard(u8),
    #[error("shard {0} was given more than once")]
    DuplicateShard(u8),
    #[error("the parity shards must be equally long, and at least as long as every data shard")]
    ParityLength,
    /// The library rejected the stripe's shape.
    #[error("erasure coding failed: {0}")]
    Library(String),
}

/// Computes all parity shards from all data shards, and overwrites `parity` with them.
///
/// # Errors
/// If the numbers of shards do not match `shape`, the parity buffers differ in length, or a data shard is
/// longer than they are.
pub fn encode(shape: StripeShape, data: &[&[u8]], parity: &mut [&mut [u8]]) -> Result<(), ErasureError> {
    check_count(shape.data_shards, data.len())?;
    check_count(shape.parity_shards, parity.len())?;
    let length = parity.first().map_or(0, |shard| shard.len());
    if parity.iter().any(|shard| shard.len() != length) || data.iter().any(|shard| shard.len() > length) {
        return Err(ErasureError::ParityLength);
    }
    let coder = coder(shape)?;
    for range in blocks(data, length) {
        let inputs: Vec<&[u8]> = data.iter().map(|shard| padded(shard, &range)).collect();
        let mut outputs: Vec<&mut [u8]> = parity.iter_mut().map(|shard| &mut shard[range.clone()]).collect();
        coder.encode(&inputs, &mut outputs).map_err(library_error)?;
    }
    Ok(())
}

/// Overwrites `out` with the first bytes of the data or parity shard `wanted`. `sources` are exactly `k`
/// distinct shards with their numbers, in any order. Their bytes beyond the length of `out` are ignored.
///
/// # Errors
/// If there are not exactly `k` distinct sources, or a shard number is outside the stripe.
pub fn reconstruct(
    shape: StripeShape,
    sources: &[(u8, &[u8])],
    wanted: u8,
    out: &mut [u8],
) -> Result<(), ErasureError> {
    check_count(shape.data_shards, sources.len())?;
    let coder = coder(shape)?;
    let mut present = vec![false; coder.k() + coder.p()];
    if usize::from(wanted) >= present.len() {
        return Err(ErasureError::UnknownShard(wanted));
    }
    for &(shard, _) in sources {
        match present.get_mut(usize::from(shard)) {
            None => return Err(ErasureError::UnknownShard(shard)),
            Some(true) => return Err(ErasureError::DuplicateShard(shard)),
            Some(is_present) => *is_present = true,
        }
    }
    let plan = coder
        .decode_plan(&present, &[usize::from(wanted)])
        .map_err(library_error)?;
    let inputs: Vec<&[u8]> = sources.iter().map(|&(_, bytes)| bytes).collect();
    let mut shards = vec![None; present.len()];
    for range in blocks(&inputs, out.len()) {
        for &(shard, bytes) in sources {
            shards[usize::from(shard)] = Some(padded(bytes, &range));
        }
        coder
            .recover_with(&plan, &shards, &mut [&mut out[range]])
            .map_err(library_error)?;
    }
    Ok(())
}

/// Appends the stored bytes of a whole chunk of `plaintext_bytes` to `out`. Data shards that are not among the `sources` are decoded.
///
/// # Errors
/// See [`reconstruct`].
pub fn join(
    shape: StripeShape,
    plaintext_bytes: u64,
    sources: &[(u8, &[u8])],
    out: &mut Vec<u8>,
) -> Result<(), ErasureError> {
    for shard in 0..shape.data_shards {
        if let Some((_, stored)) = sources.iter().find(|(source, _)| *source == shard) {
            out.extend_from_slice(stored);
        } else {
            let start = out.len();
            out.resize(start + shape.stored_range(plaintext_bytes, shard).len(), 0);
            reconstruct(shape, sources, shard, &mut out[start..])?;
        }
    }
    Ok(())
}

fn check_count(expected: u8, given: usize) -> Result<(), ErasureError> {
    if usize::from(expected) == given {
        Ok(())
    } else {
        Err(ErasureError::ShardCount { expected, given })
    }
}

fn coder(shape: StripeShape) -> Result<Coder, ErasureError> {
    Matrix::cauchy(shape.data_shards.into(), shape.parity_shards.into())
        .and_then(rusty_erasure::coder)
        .map_err(library_error)
}

fn library_error(error: impl std::fmt::Display) -> ErasureError {
    ErasureError::Library(error.to_string())
}

/// Splits `0..length` into ranges in which no input ends. A range that needs padding fits [`ZEROS`].
fn blocks(inputs: &[&[u8]], length: usize) -> impl Iterator<Item = Range<usize>> {
    let mut start = 0;
    std::iter::from_fn(move || {
        let limit = |input: &&[u8]| {
            if input.len() > start {
                input.len()
            } else {
                start + ZEROS.len()
            }
        };
        let end = inputs.iter().map(limit).fold(length, usize::min);
        (start < end).then(|| std::mem::replace(&mut start, end)..end)
    })
}

/// Returns the bytes of `input` in a range from [`blocks`], or zeros if the input has ended.
fn padded<'a>(input: &'a [u8], range: &Range<usize>) -> &'a [u8] {
    input.get(range.clone()).unwrap_or_else(|| &ZEROS[..range.len()])
}
