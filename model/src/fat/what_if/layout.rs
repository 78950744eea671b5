//! The figures of a what-if query that depend on whether a class stores copies or shards: usable space, the
//! data that a conversion rewrites, and the traffic of a repair.

use crate::codec::FORMAT_LEVEL;
use crate::fat::capacity::{plaintext_of, space_per_copy, total_space};
use crate::fat::moves::{VendorView, Vendors};
use crate::fat::placement;
use crate::fat::rows::{ChunkRow, ClassRow, CopyState};
use crate::ids::VendorId;
use crate::units::stored_bytes;
use serde::{Deserialize, Serialize};

/// The effects of a scenario's layout. Except for `usable_bytes`, they are estimates if the moves are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LayoutEffects {
    /// The plaintext bytes of large objects that fit into the space that is free now.
    pub usable_bytes: u64,
    /// The number of stored chunks that would be converted to another layout.
    pub converted_chunks: u64,
    /// The bytes that gateways would read to convert them.
    pub conversion_read_bytes: u64,
    /// The space that they would use afterwards, all of which is written.
    pub conversion_written_bytes: u64,
    /// The space that they use now, which would be freed.
    pub conversion_freed_bytes: u64,
    /// The bytes that repair would transfer if the scenario's vendors were lost instead of drained.
    pub repair_bytes: u64,
}

impl LayoutEffects {
    pub(super) fn new(vendors: &Vendors, class: &ClassRow) -> Self {
        let is_eligible = |view: &&VendorView| {
            view.takes_copies(vendors.now)
                && placement::check_price_and_region(class, &view.row).is_ok()
                && placement::check_availability_value(class, view.availability).is_ok()
        };
        let eligible = vendors.all.iter().filter(is_eligible);
        let spaces = eligible.map(|view| (view.site(), view.free_for(class)));
        Self {
            usable_bytes: plaintext_of(class, space_per_copy(class, spaces)),
            ..Self::default()
        }
    }

    /// Counts `chunk` if its layout differs from the one that `class` gives it.
    pub(super) fn add_conversion(&mut self, class: &ClassRow, chunk: &ChunkRow) {
        if class.has_layout(FORMAT_LEVEL, chunk) {
            return;
        }
        let live = chunk
            .local_copies()
            .filter(|copy| copy.state != CopyState::Deleting);
        self.converted_chunks += 1;
        self.conversion_read_bytes += stored_bytes(chunk.plaintext_bytes);
        self.conversion_written_bytes += total_space(class, chunk.plaintext_bytes);
        self.conversion_freed_bytes += live.map(|copy| chunk.copy_space(copy)).sum::<u64>();
    }

    /// Counts the traffic that replaces what the `lost` vendors hold of `chunk`. Rebuilding one shard reads k
    /// others, which together are as long as the chunk, so it costs as much as replacing a whole copy.
    pub(super) fn add_repair(&mut self, chunk: &ChunkRow, lost: &[VendorId]) {
        let missing = chunk.count_distinct(|copy| copy.state.is_readable() && lost.contains(&copy.vendor));
        self.repair_bytes += missing as u64 * stored_bytes(chunk.plaintext_bytes);
    }

    /// Adds the totals of a sample, which `scale` extrapolates.
    pub(super) fn add_sample(&mut self, sample: &Self, scale: impl Fn(u64) -> u64) {
        for (total, number) in [
            (&mut self.converted_chunks, sample.converted_chunks),
            (&mut self.conversion_read_bytes, sample.conversion_read_bytes),
            (
                &mut self.conversion_written_bytes,
                sample.conversion_written_bytes,
            ),
            (&mut self.conversion_freed_bytes, sample.conversion_freed_bytes),
            (&mut self.repair_bytes, sample.repair_bytes),
        ] {
            *total = total.saturating_add(scale(number));
        }
    }
}
