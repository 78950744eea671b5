//! Latency measurements for two purposes: enforcing a class's latency constraint, and recording write times
//! in chunk rows.

use super::{Path, PathTable};
use ullage_model::fat::rows::ClassRow;
use ullage_model::ids::VendorId;

impl PathTable {
    /// Returns the mean time to store a chunk at each of `vendors`, in milliseconds rounded up, or 0 if there
    /// is no measurement.
    #[must_use]
    pub fn write_ms(&self, vendors: &[VendorId]) -> Vec<u64> {
        let paths = self.paths.lock();
        let ms = |vendor: &VendorId| paths.get(vendor)?.write.ms.0;
        vendors
            .iter()
            .map(|vendor| ms(vendor).map_or(0, ceil_ms))
            .collect()
    }

    /// Returns the vendors whose mean probe round trip exceeds the latency constraint of `class`, with that
    /// round trip in milliseconds rounded up. Vendors that have never been probed are not included.
    #[must_use]
    pub fn too_far(&self, class: &ClassRow) -> Vec<(VendorId, u64)> {
        let Some(max_ms) = class.bounds.max_latency_ms else {
            return Vec::new();
        };
        let paths = self.paths.lock();
        let far = |(vendor, path): (&VendorId, &Path)| {
            let ms = path.round_trip_ms.0.filter(|ms| *ms > f64::from(max_ms))?;
            Some((*vendor, ceil_ms(ms)))
        };
        paths.iter().filter_map(far).collect()
    }
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a transfer time is not negative and is at most a few minutes"
)]
fn ceil_ms(ms: f64) -> u64 {
    ms.ceil() as u64
}
