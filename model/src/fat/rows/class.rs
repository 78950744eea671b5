//! The constraints that a class places on vendors in addition to price and devices (from format level 5 on).

use super::{ChunkRow, ClassRow, StripeShape, majority};
use crate::codec::FORMAT_LEVEL;
use crate::levels::ERASURE_LEVEL;
use crate::planted::{Defect, is_planted};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;

/// Returns the default write quorum: a majority of the copies, or the data shards and half of the parity
/// shards, rounded up.
#[must_use]
pub fn default_write_quorum(copies: u32, data_shards: Option<u32>) -> u32 {
    match data_shards {
        None => majority(copies),
        Some(data) => data.saturating_add(copies.saturating_sub(data).div_ceil(2)),
    }
}

impl ClassRow {
    /// Returns the number of vendors whose loss a chunk survives.
    #[must_use]
    pub fn parity_shards(&self) -> u32 {
        self.copies.saturating_sub(self.data_shards.unwrap_or(1))
    }

    /// Returns whether this rule divides chunks into shards. See [`Self::rule_for`].
    #[must_use]
    pub fn is_stripe(&self) -> bool {
        self.data_shards.is_some_and(|data| data > 1)
    }

    /// Returns the layout that a new chunk of this length gets at the newest format level. `None` means whole copies.
    #[must_use]
    pub fn stripe_shape(&self, plaintext_bytes: u64) -> Option<StripeShape> {
        self.stripe_shape_at(FORMAT_LEVEL, plaintext_bytes)
    }

    /// Like [`Self::stripe_shape`], in a cluster at format `level`. A full chunk has the same shape at every level.
    #[must_use]
    pub fn stripe_shape_at(&self, level: u32, plaintext_bytes: u64) -> Option<StripeShape> {
        StripeShape::at_level(level, plaintext_bytes, self.data_shards?, self.parity_shards())
    }

    /// Returns whether `chunk` has the layout that this class gives it at `level`, or gave it at an earlier one.
    #[must_use]
    pub fn has_layout(&self, level: u32, chunk: &ChunkRow) -> bool {
        let is_shape_at = |level| self.stripe_shape_at(level, chunk.plaintext_bytes) == chunk.shape();
        is_shape_at(level) || is_shape_at(ERASURE_LEVEL)
    }

    /// Returns the rule for a chunk that is stored in `shape`, which need not be the layout of this class. Whole
    /// copies survive as many losses as the class does, and a stripe keeps its own parity. The write quorum
    /// has the same margin over what a read needs. Whole copies in an erasure-coded class count as a stripe
    /// with one data shard, so the limit per zone applies to them too.
    #[must_use]
    pub fn rule_for(&self, shape: Option<StripeShape>) -> Cow<'_, Self> {
        let (data, parity) = match shape {
            Some(shape) => (shape.data_shards.into(), shape.parity_shards.into()),
            None if self.data_shards.is_none() => return Cow::Borrowed(self),
            None => (1, self.parity_shards()),
        };
        let copies: u32 = data + parity;
        if (self.data_shards, self.copies) == (Some(data), copies) {
            return Cow::Borrowed(self);
        }
        let margin = self.write_quorum.saturating_sub(self.data_shards.unwrap_or(1));
        Cow::Owned(Self {
            copies,
            write_quorum: data + margin.max(1).min(parity),
            zones: self.zones.min(copies),
            data_shards: Some(data),
            ..self.clone()
        })
    }

    /// Returns the fewest vendors with which a write can succeed. A gateway that lacks vendors for a whole
    /// stripe uses fewer data shards, down to whole copies.
    #[must_use]
    pub fn min_write_quorum(&self) -> u32 {
        self.rule_for(None).write_quorum
    }

    /// Returns the most shards of a chunk that one zone may hold: as many as the chunk can lose. A class that
    /// requires exactly one zone has no such limit, and neither has a replicated class.
    #[must_use]
    pub fn max_copies_per_zone(&self) -> Option<u32> {
        let is_limited = self.data_shards.is_some() && self.zones != 1;
        (is_limited && !is_planted(Defect::ZoneLimitIgnored)).then(|| self.parity_shards())
    }
}

/// Constraints on the location and quality of vendors. The default has no constraints.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacementConstraints {
    /// The regions in which copies may be stored, at most `limits::REGIONS_PER_CLASS`. An empty list allows
    /// any region, and an entry that ends in `*` matches by prefix. A jurisdiction is expressed as such a
    /// list, because vendors report only their region.
    pub regions: Vec<String>,
    /// The maximum round-trip time between the writing gateway and a vendor, in ms. It applies only to new
    /// copies; existing copies are not moved.
    pub max_latency_ms: Option<u32>,
    /// The minimum availability of a vendor over the last few days, in parts per million. Like the latency
    /// limit, it applies only to new copies.
    pub min_availability: Option<u32>,
    /// The maximum number of copies of a chunk on vendors of one owner: see [`crate::fat::trust`]. From
    /// format level 7 on.
    pub max_copies_per_owner: Option<u32>,
}
