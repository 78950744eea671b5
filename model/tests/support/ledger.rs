//! Independently adds up, after every command, how many bytes each vendor stored and for how long. The vendor
//! ledgers must match these totals.

use std::collections::BTreeMap;
use ullage_model::cluster_time::{ClusterTime, WallTime};
use ullage_model::fat::rows::{ClosedPeriodRow, VendorState};
use ullage_model::fat::{ledger, query};
use ullage_model::ids::VendorId;
use ullage_model::store::Memory;

/// Byte-milliseconds by vendor.
#[derive(Clone, Debug, Default)]
pub struct ExpectedLedger {
    counted_to: Option<ClusterTime>,
    /// The space that copies occupy at each vendor that has not been removed.
    occupied: BTreeMap<VendorId, u64>,
    pub byte_ms: BTreeMap<VendorId, u128>,
}

impl ExpectedLedger {
    /// Must be called after every command. Commands that advance time do not change the space in use.
    pub fn count(&mut self, rows: &Memory) {
        let now = ledger::wall(rows).unwrap();
        let now = now.map(|_| query::cluster_time(rows).unwrap());
        if let (Some(before), Some(now)) = (self.counted_to, now)
            && now > before
        {
            for (vendor, occupied) in &self.occupied {
                *self.byte_ms.entry(*vendor).or_default() +=
                    u128::from(*occupied) * u128::from(now.0 - before.0);
            }
        }
        self.counted_to = self.counted_to.max(now);
        self.occupied.clear();
        if now.is_some() {
            for (row, spaces) in query::vendors(rows, query::Kinds::All).unwrap() {
                if row.state != VendorState::Revoked {
                    let occupied = spaces
                        .iter()
                        .map(|(_, space)| space.used + space.retained + space.deleting)
                        .sum();
                    self.occupied.insert(row.vendor, occupied);
                }
            }
        }
    }
}

/// Returns all closed ledger periods, read page by page, and the open ones.
pub fn ledger_periods(rows: &Memory) -> (Vec<ClosedPeriodRow>, Vec<ClosedPeriodRow>) {
    let (mut closed, mut after) = (Vec::new(), None);
    loop {
        let all = (WallTime(0), WallTime(u64::MAX));
        let (page, next) = ledger::closed_periods(rows, all, after, 3).unwrap();
        closed.extend(page);
        after = next;
        if after.is_none() {
            return (closed, ledger::open_periods(rows).unwrap());
        }
    }
}

/// Returns the total byte-milliseconds of `periods`, by vendor.
pub fn stored_byte_ms(periods: &[ClosedPeriodRow]) -> BTreeMap<VendorId, u128> {
    let mut sums = BTreeMap::new();
    for period in periods {
        let byte_ms = period.held.iter().map(|usage| usage.byte_ms).sum::<u128>();
        *sums.entry(period.vendor).or_default() += byte_ms;
    }
    sums
}
