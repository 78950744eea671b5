//! The geometry of an erasure-coded chunk (a *stripe*). docs/internals/formats.md specifies the code.
//!
//! The encrypted chunk is cut at frame boundaries into `k` data shards, and `M` parity shards are computed
//! from them. Any `k` shards are enough to restore the others. To a vendor, a shard is an ordinary copy of a
//! shorter chunk, with its own id, length and digest.
//!
//! Each data shard costs a read one seek, whereas each parity shard costs as much space as a data shard. A small
//! chunk therefore gets only two to four data shards, and keeps `M`. Before [`SHORT_SHARDS_LEVEL`] those had at
//! least 128 KiB. Such stripes remain valid, and are not converted merely to save space.

use crate::codec::FORMAT_LEVEL;
use crate::ids::Digest;
use crate::levels::SHORT_SHARDS_LEVEL;
use crate::limits::{COPIES_MAX, FRAME_BYTES, SHARD_FRAMES_MIN};
use crate::units::{frames, stored_bytes};
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// Below this length, two data shards would save too little space for the second seek.
const STRIPE_BYTES_MIN: u64 = 48 * 1024;

/// How parity is computed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ErasureCode {
    /// Systematic Reed-Solomon over GF(2⁸) with a Cauchy matrix.
    CauchyGf256,
}

/// The number and size of a chunk's shards. Shards are numbered from 0, data shards first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StripeShape {
    /// At least 2.
    pub data_shards: u8,
    /// At least 1.
    pub parity_shards: u8,
    /// The frames in each shard. Only the last data shard may be shorter.
    pub shard_frames: u32,
}

impl StripeShape {
    /// Returns the shape for a chunk with at most `data_shards` data shards. A short chunk has fewer, and
    /// `None` means that it has only one and is stored as whole copies.
    #[must_use]
    pub fn new(plaintext_bytes: u64, data_shards: u32, parity_shards: u32) -> Option<Self> {
        Self::at_level(FORMAT_LEVEL, plaintext_bytes, data_shards, parity_shards)
    }

    /// Like [`Self::new`], in a cluster at format `level`.
    #[must_use]
    pub fn at_level(level: u32, plaintext_bytes: u64, data_shards: u32, parity_shards: u32) -> Option<Self> {
        let frames = frames(plaintext_bytes);
        let shard_frames_min = match frames {
            _ if level < SHORT_SHARDS_LEVEL || plaintext_bytes < STRIPE_BYTES_MIN => SHARD_FRAMES_MIN,
            ..=3 => 1,
            4..=8 => 2,
            9..=12 => 3,
            _ => SHARD_FRAMES_MIN,
        };
        let shard_frames = frames.div_ceil(data_shards.max(1).into()).max(shard_frames_min);
        let data_shards = frames.div_ceil(shard_frames);
        if data_shards < 2 || parity_shards == 0 || data_shards + u64::from(parity_shards) > COPIES_MAX.into()
        {
            return None;
        }
        Some(Self {
            data_shards: data_shards.try_into().ok()?,
            parity_shards: parity_shards.try_into().ok()?,
            shard_frames: shard_frames.try_into().ok()?,
        })
    }

    #[must_use]
    pub fn shards(self) -> u8 {
        self.data_shards.saturating_add(self.parity_shards)
    }

    /// Returns whether the shape needs [`SHORT_SHARDS_LEVEL`]. It then has at most four data shards.
    #[must_use]
    pub fn has_short_shards(self) -> bool {
        u64::from(self.shard_frames) < SHARD_FRAMES_MIN
    }

    /// Returns the length of a shard as vendors see it. A parity shard is as long as the first data shard.
    #[must_use]
    pub fn shard_plaintext_bytes(self, chunk_plaintext_bytes: u64, shard: u8) -> u64 {
        let full = u64::from(self.shard_frames) * FRAME_BYTES;
        let before = if shard < self.data_shards {
            u64::from(shard) * full
        } else {
            0
        };
        chunk_plaintext_bytes.saturating_sub(before).min(full)
    }

    /// Returns the part of the chunk's stored bytes that a data shard holds.
    #[must_use]
    pub fn stored_range(self, chunk_plaintext_bytes: u64, data_shard: u8) -> Range<usize> {
        let full = u64::from(self.shard_frames) * FRAME_BYTES;
        let offset = |shards: u64| {
            let stored = stored_bytes((shards * full).min(chunk_plaintext_bytes));
            usize::try_from(stored).unwrap_or(usize::MAX)
        };
        offset(data_shard.into())..offset(u64::from(data_shard) + 1)
    }
}

/// How a chunk is erasure-coded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stripe {
    pub code: ErasureCode,
    pub shape: StripeShape,
    /// The BLAKE3 digest of every shard, including those that are not stored. A gateway computed them, so a
    /// vendor's rebuilt shard can be checked without trusting that vendor.
    pub digests: Vec<Digest>,
}
