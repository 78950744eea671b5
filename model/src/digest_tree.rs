//! Merkle proofs for parts of a chunk.
//!
//! A chunk's digest is the BLAKE3 hash of its stored bytes, and BLAKE3 is a hash tree. The digest can
//! therefore be recomputed from one part of the bytes and the digests of the sibling subtrees on the path
//! from that part to the root. A vendor uses this to prove that it stores a part that it could not predict,
//! and the verifier needs only the digest in the FAT.

use crate::codec::Bytes;
use crate::ids::Digest;
use blake3::Hasher;
use blake3::hazmat::{ChainingValue, HasherExt as _, Mode};
use blake3::hazmat::{left_subtree_len, merge_subtrees_non_root, merge_subtrees_root};
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// The maximum length of the part included in a proof.
pub const PART_BYTES: u64 = 16 * 1024;
/// The maximum number of sibling subtrees in a proof. It is enough for the largest chunk.
pub const SIBLINGS_MAX: usize = 24;

/// A Merkle proof: one part of the data, and the digests that cover the rest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Excerpt {
    /// At most [`PART_BYTES`] long.
    pub bytes: Bytes,
    /// The digests of the sibling subtrees on the path from the root to the part, starting at the root.
    pub beside: Vec<Digest>,
}

/// The path from the root of the tree to a part.
struct MerklePath {
    part: Range<u64>,
    /// The sibling subtrees, starting at the root, and whether each one precedes the part.
    siblings: Vec<(Range<u64>, bool)>,
}

/// Returns the path to the part that contains byte `at` of `length` bytes. The prover and the verifier
/// compute the same path.
fn merkle_path(length: u64, at: u64) -> MerklePath {
    let (mut part, mut siblings) = (0..length, Vec::new());
    while part.end - part.start > PART_BYTES {
        let middle = part.start + left_subtree_len(part.end - part.start);
        if at < middle {
            siblings.push((middle..part.end, false));
            part.end = middle;
        } else {
            siblings.push((part.start..middle, true));
            part.start = middle;
        }
    }
    MerklePath { part, siblings }
}

impl Excerpt {
    /// Computes the digest of all `length` bytes, assuming that this is the part that contains byte `at`.
    /// Returns `None` if the proof has the wrong shape for that part.
    #[must_use]
    pub fn digest(&self, length: u64, at: u64) -> Option<Digest> {
        let MerklePath { part, siblings } = merkle_path(length, at.min(length.saturating_sub(1)));
        if self.bytes.len() as u64 != part.end - part.start || self.beside.len() != siblings.len() {
            return None;
        }
        let mut pairs = siblings.iter().zip(&self.beside).rev();
        let Some(mut pair) = pairs.next() else {
            return Some(Digest::of(&self.bytes));
        };
        let mut hasher = Hasher::new();
        let mut value: ChainingValue = hasher
            .set_input_offset(part.start)
            .update(&self.bytes)
            .finalize_non_root();
        loop {
            let ((_, is_before), Digest(other)) = pair;
            let (left, right) = if *is_before {
                (other, &value)
            } else {
                (&value, other)
            };
            match pairs.next() {
                Some(next) => {
                    value = merge_subtrees_non_root(left, right, Mode::Hash);
                    pair = next;
                }
                None => return Some(Digest(*merge_subtrees_root(left, right, Mode::Hash).as_bytes())),
            }
        }
    }
}

/// Builds an [`Excerpt`] from bytes that are streamed in order.
pub struct ExcerptBuilder {
    path: MerklePath,
    length: u64,
    consumed: u64,
    part: Vec<u8>,
    /// Hashes the current sibling subtree. Unused while the bytes belong to the part itself.
    hasher: Hasher,
    values: Vec<Option<Digest>>,
}

impl ExcerptBuilder {
    /// Starts a proof for the part that contains byte `at` of `length` bytes.
    #[must_use]
    pub fn new(length: u64, at: u64) -> Self {
        let path = merkle_path(length, at.min(length.saturating_sub(1)));
        Self {
            values: vec![None; path.siblings.len()],
            path,
            length,
            consumed: 0,
            part: Vec::new(),
            hasher: Hasher::new(),
        }
    }

    /// Consumes the next bytes. Any bytes past the end are ignored.
    pub fn update(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() && self.consumed < self.length {
            let is_here = |range: &Range<u64>| range.contains(&self.consumed);
            let at = self.path.siblings.iter().position(|(range, _)| is_here(range));
            let range = at.map_or(&self.path.part, |at| &self.path.siblings[at].0).clone();
            let left = usize::try_from(range.end - self.consumed).unwrap_or(usize::MAX);
            let (now, later) = bytes.split_at(left.min(bytes.len()));
            match at {
                Some(at) => {
                    if self.consumed == range.start {
                        // `Hasher::reset` would keep the old input offset.
                        self.hasher = Hasher::new();
                        self.hasher.set_input_offset(range.start);
                    }
                    self.hasher.update(now);
                    if now.len() == left {
                        self.values[at] = Some(Digest(self.hasher.finalize_non_root()));
                    }
                }
                None => self.part.extend_from_slice(now),
            }
            self.consumed += now.len() as u64;
            bytes = later;
        }
    }

    /// Returns the proof, or `None` if fewer bytes than expected were received.
    #[must_use]
    pub fn finish(self) -> Option<Excerpt> {
        let is_complete = self.consumed == self.length;
        let siblings: Option<Vec<Digest>> = self.values.into_iter().collect();
        siblings.filter(|_| is_complete).map(|siblings| Excerpt {
            bytes: Bytes::from(self.part),
            beside: siblings,
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::{Digest, Excerpt, ExcerptBuilder, PART_BYTES, SIBLINGS_MAX};
    use crate::limits::CHUNK_BYTES_MAX;
    use crate::units::stored_bytes;

    fn bytes(length: u64) -> Vec<u8> {
        (0..length)
            .map(|at| (at * 31 + at / 251).to_le_bytes()[0])
            .collect()
    }

    fn excerpt(bytes: &[u8], at: u64, step: usize) -> Excerpt {
        let mut builder = ExcerptBuilder::new(bytes.len() as u64, at);
        bytes.chunks(step).for_each(|bytes| builder.update(bytes));
        builder.finish().unwrap()
    }

    #[test]
    fn proof_of_any_part_yields_digest_of_whole() {
        for length in [
            1,
            1000,
            1024,
            PART_BYTES,
            PART_BYTES + 1,
            3 * PART_BYTES + 5,
            stored_bytes(1 << 20),
        ] {
            let all = bytes(length);
            for at in [0, length / 3, length / 2, length - 1] {
                for step in [all.len(), 1000, 32_784] {
                    let excerpt = excerpt(&all, at, step);
                    assert!(excerpt.bytes.len() as u64 <= PART_BYTES && excerpt.beside.len() <= SIBLINGS_MAX);
                    assert_eq!(
                        excerpt.digest(length, at),
                        Some(Digest::of(&all)),
                        "{at} of {length}"
                    );
                }
            }
        }
    }

    #[test]
    fn largest_chunk_stays_within_sibling_limit() {
        let length = stored_bytes(CHUNK_BYTES_MAX);
        for at in [0, length / 2, length - 1] {
            assert!(super::merkle_path(length, at).siblings.len() <= SIBLINGS_MAX);
        }
    }

    #[test]
    fn corrupted_or_misplaced_proof_does_not_yield_digest() {
        let length = 10 * PART_BYTES + 77;
        let all = bytes(length);
        let expected = Some(Digest::of(&all));
        let good = excerpt(&all, 5 * PART_BYTES, 4096);
        let mut part = good.clone();
        let mut changed = part.bytes.to_vec();
        changed[77] ^= 1;
        part.bytes = changed.into();
        assert_ne!(
            part.digest(length, 5 * PART_BYTES),
            expected,
            "flipped bit in the part"
        );
        let mut bad_sibling = good.clone();
        bad_sibling.beside[1].0[3] ^= 1;
        assert_ne!(
            bad_sibling.digest(length, 5 * PART_BYTES),
            expected,
            "flipped bit in a sibling digest"
        );
        assert_ne!(good.digest(length, 0), expected, "wrong offset");
        assert_eq!(good.digest(PART_BYTES, 0), None, "wrong length");
        let mut short = good;
        short.beside.pop();
        assert_eq!(
            short.digest(length, 5 * PART_BYTES),
            None,
            "missing sibling digest"
        );
        assert_eq!(ExcerptBuilder::new(length, 0).finish(), None, "no bytes received");
    }
}
