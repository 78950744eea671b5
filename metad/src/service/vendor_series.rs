//! Limits the number of vendors that have their own metric series. Each has over 30, which would make a
//! scrape of thousands of vendors too large and too slow.

use crate::node::Metad;
use std::collections::BTreeSet;
use ullage_model::fat::moves::{VendorView, Vendors};
use ullage_model::fat::query;
use ullage_model::fat::rows::VendorState;
use ullage_model::ids::VendorId;
use ullage_model::limits::VENDORS_LISTED_IN_FULL;
use ullage_model::store::{Read, StoreError};

/// The label under which the space and the ledgers of the remaining vendors are summed.
pub(super) const OTHERS: &str = "(others)";
/// A vendor needs attention if its capacity divided by this number exceeds its unused space.
const NEARLY_FULL_DIVISOR: u64 = 5;
const DEFAULT_LIMIT: usize = 500;
const REVOKED_PRIORITY: u8 = 4;

/// The vendors that have their own series, or `None` for all.
pub(super) struct VendorSeries(Option<BTreeSet<VendorId>>);

impl VendorSeries {
    /// The choice depends only on the FAT, so that all metadata nodes export the same series.
    pub(super) fn read(metad: &Metad, rows: &impl Read) -> Result<Self, StoreError> {
        let configured = metad.config().metrics_vendors;
        let all_up_to = configured.map_or(VENDORS_LISTED_IN_FULL, u64::from);
        if query::count_vendors(rows, all_up_to + 1)? <= all_up_to {
            return Ok(Self(None));
        }
        let rank = |vendors: &Vendors| {
            vendors
                .all
                .iter()
                .map(|view| (priority(view), view.row.vendor))
                .collect()
        };
        let mut ranked: Vec<(u8, VendorId)> = match metad
            .active_leadership()
            .and_then(|leadership| leadership.roster())
        {
            Some(roster) => rank(&roster.vendors),
            None => rank(&Vendors::read(rows)?),
        };
        ranked.sort_unstable();
        let admitted = ranked.partition_point(|(priority, _)| *priority < REVOKED_PRIORITY);
        Ok(Self(Some(
            ranked
                .into_iter()
                .take(limit(configured, admitted))
                .map(|(_, vendor)| vendor)
                .collect(),
        )))
    }

    pub(super) fn includes(&self, vendor: VendorId) -> bool {
        self.0.as_ref().is_none_or(|vendors| vendors.contains(&vendor))
    }
}

fn limit(configured: Option<u32>, admitted: usize) -> usize {
    match configured {
        Some(limit) => limit as usize,
        None if admitted as u64 <= VENDORS_LISTED_IN_FULL => usize::MAX,
        None => DEFAULT_LIMIT,
    }
}

/// Lower values come first.
fn priority(view: &VendorView) -> u8 {
    let (used, capacity) = view.fill();
    match view.row.state {
        VendorState::Revoked => REVOKED_PRIORITY,
        _ if view.distrusted => 0,
        VendorState::Stale | VendorState::Dead => 1,
        VendorState::Healthy if capacity.saturating_sub(used) < capacity / NEARLY_FULL_DIVISOR => 2,
        VendorState::Healthy => 3,
    }
}

#[cfg(test)]
mod tests {
    use super::limit;

    #[test]
    fn up_to_4096_vendors_all_have_series_by_default() {
        assert!(limit(None, 4096) >= 4096);
        assert_eq!((limit(None, 4097), limit(Some(7), 100)), (500, 7));
    }
}
