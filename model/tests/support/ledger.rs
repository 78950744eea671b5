//! What vendors held and for how long, added up after every command: what their accounts must come to.

use std::collections::BTreeMap;
use ullage_model::cluster_time::{ClusterTime, WallTime};
use ullage_model::fat::rows::{ClosedPeriodRow, VendorState};
use ullage_model::fat::{ledger, query};
use ullage_model::ids::VendorId;
use ullage_model::store::Memory;

/// Bytes × ms by vendor.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    counted_to: Option<ClusterTime>,
    /// What copies take at each vendor that has not been removed.
    taken: BTreeMap<VendorId, u64>,
    pub held: BTreeMap<VendorId, u128>,
}

impl Ledger {
    /// A command was applied. Only those that move time change no room.
    pub fn count(&mut self, rows: &Memory) {
        let now = ledger::wall(rows).unwrap();
        let now = now.map(|_| query::cluster_time(rows).unwrap());
        if let (Some(before), Some(now)) = (self.counted_to, now)
            && now > before
        {
            for (vendor, taken) in &self.taken {
                *self.held.entry(*vendor).or_default() += u128::from(*taken) * u128::from(now.0 - before.0);
            }
        }
        self.counted_to = self.counted_to.max(now);
        self.taken.clear();
        if now.is_some() {
            for (row, rooms) in query::vendors(rows).unwrap() {
                if row.state != VendorState::Revoked {
                    let taken = rooms.iter().map(|(_, room)| room.used + room.erasing).sum();
                    self.taken.insert(row.vendor, taken);
                }
            }
        }
    }
}

/// All settled accounts, page by page, and the open ones.
pub fn accounts(rows: &Memory) -> (Vec<ClosedPeriodRow>, Vec<ClosedPeriodRow>) {
    let (mut settled, mut after) = (Vec::new(), None);
    loop {
        let all = (WallTime(0), WallTime(u64::MAX));
        let (page, next) = ledger::closed_periods(rows, all, after, 3).unwrap();
        settled.extend(page);
        after = next;
        if after.is_none() {
            return (settled, ledger::open_periods(rows).unwrap());
        }
    }
}

/// Bytes × ms by vendor that `accounts` come to.
pub fn held(accounts: &[ClosedPeriodRow]) -> BTreeMap<VendorId, u128> {
    let mut sums = BTreeMap::new();
    for account in accounts {
        let of = account.held.iter().map(|held| held.byte_ms).sum::<u128>();
        *sums.entry(account.vendor).or_default() += of;
    }
    sums
}
