//! The part of a what-if estimate that helps to choose between copies and shards, and to choose K and M.

use super::count;
use serde::{Deserialize, Serialize};
use ullage_model::fat::capacity::{full_chunk_rule, total_space};
use ullage_model::fat::rows::ClassRow;
use ullage_model::fat::tolerance::Tolerance;
use ullage_model::fat::what_if::LayoutEffects;
use ullage_model::units::format_bytes;

/// The costs and the protection of a class's copies or shards.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct EstimatedLayout {
    /// The bytes of large objects that fit into the space that is free now.
    pub usable_bytes: u64,
    /// The disk space that a large object occupies, as a percentage of its size.
    pub space_percent: u64,
    /// The number of vendors that may be lost at the same time without losing data.
    pub vendor_losses: u32,
    /// The number of whole zones that may be lost at the same time, as far as the class guarantees it.
    pub zone_losses: u64,
    /// The bytes that repair transfers for each byte of disk space that is lost.
    pub repair_factor: u32,
    /// The bytes that repair would transfer if the removed vendors were lost instead of drained.
    pub repair_bytes: u64,
    /// The conversion of stored chunks that the change would cause.
    pub conversion: EstimatedConversion,
}

/// The conversion of stored chunks between copies and shards, or to another number of shards.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct EstimatedConversion {
    /// The number of chunks to convert.
    pub chunks: u64,
    /// The bytes that gateways would read.
    pub read_bytes: u64,
    /// The bytes that gateways would write, which is also the disk space of the new layout.
    pub written_bytes: u64,
    /// The disk space of the present layout, which would be freed.
    pub freed_bytes: u64,
}

impl EstimatedLayout {
    pub(super) fn new(class: &ClassRow, effects: &LayoutEffects) -> Self {
        let (tolerance, chunk_bytes) = (Tolerance::of(class), class.chunk_bytes.max(1));
        Self {
            usable_bytes: effects.usable_bytes,
            space_percent: (total_space(class, chunk_bytes) * 100 + chunk_bytes / 2) / chunk_bytes,
            vendor_losses: tolerance.vendors,
            zone_losses: tolerance.zones as u64,
            repair_factor: full_chunk_rule(class).data_shards.unwrap_or(1),
            repair_bytes: effects.repair_bytes,
            conversion: EstimatedConversion {
                chunks: effects.converted_chunks,
                read_bytes: effects.conversion_read_bytes,
                written_bytes: effects.conversion_written_bytes,
                freed_bytes: effects.conversion_freed_bytes,
            },
        }
    }

    /// Returns the figures as sentences. `largest_share` is the most new data that one vendor would store.
    pub(super) fn describe(&self, largest_share: u64) -> Vec<String> {
        let mut sentences = vec![
            format!(
                "Large objects take {} % of their size on disk, and the free space holds {} of them.",
                self.space_percent,
                format_bytes(self.usable_bytes)
            ),
            self.describe_tolerance(),
        ];
        if self.vendor_losses > 0 && largest_share > 0 {
            sentences.push(format!(
                "Losing a vendor with {} of the new data would cause {} of repair traffic.",
                format_bytes(largest_share),
                format_bytes(largest_share.saturating_mul(self.repair_factor.into()))
            ));
        }
        if self.repair_bytes > 0 {
            sentences.push(format!(
                "If the vendors were lost instead of drained, repair would transfer {}.",
                format_bytes(self.repair_bytes)
            ));
        }
        let conversion = &self.conversion;
        if conversion.chunks > 0 {
            sentences.push(format!(
                "Converting {} would read {}, write {} and then free {}.",
                count(conversion.chunks, "stored chunk", "stored chunks"),
                format_bytes(conversion.read_bytes),
                format_bytes(conversion.written_bytes),
                format_bytes(conversion.freed_bytes)
            ));
        }
        sentences
    }

    fn describe_tolerance(&self) -> String {
        if self.vendor_losses == 0 {
            return "The data does not survive the loss of a vendor.".to_owned();
        }
        let zones = match self.zone_losses {
            0 => String::new(),
            zones => format!(" or at least {}", count(zones, "zone", "zones")),
        };
        format!(
            "The data survives the loss of {}{zones}. Repair transfers {} per byte lost.",
            count(self.vendor_losses.into(), "vendor", "vendors"),
            count(self.repair_factor.into(), "byte", "bytes")
        )
    }
}
