//! Totals of reserved space, for metrics.

use ullage_model::fat::reservation;
use ullage_model::store::{Read, StoreError};

/// Returns the plaintext bytes of all active reservations, by state.
pub(super) fn totals(rows: &impl Read) -> Result<[(&'static str, u64); 3], StoreError> {
    let (mut used, mut left, mut short) = (0u64, 0u64, 0u64);
    for state in reservation::states(rows, None, None)? {
        if state.row.ended.is_none() {
            used = used.saturating_add(state.used_bytes);
            left = left.saturating_add(state.left_bytes);
            short = short.saturating_add(state.short_bytes);
        }
    }
    Ok([("used", used), ("left", left), ("short", short)])
}
