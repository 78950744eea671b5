//! Vendor ledgers. Whatever is stored, moved and deleted, and in whatever order, the ledgers must add up to
//! the bytes that the vendors stored multiplied by how long they stored them.

use super::Cluster;
use crate::support::ledger::{ledger_periods, stored_byte_ms};
use ullage_model::cluster_time::WallTime;
use ullage_model::command::Command;
use ullage_model::fat::ledger;
use ullage_model::fat::query;
use ullage_model::levels::LEDGER_LEVEL;
use ullage_model::reply::Reply;

/// The first leader's wall clock time: one hour before midnight.
const START_TIME: WallTime = WallTime(1_797_980_400_000);

impl Cluster {
    /// Returns the gateways' wall clock time, which equals the leader's once the leader has recorded it.
    pub(super) fn now(&self) -> WallTime {
        ledger::now(&self.world.rows, self.world.now())
            .unwrap()
            .unwrap_or(START_TIME)
    }

    /// Closes the ledgers as a leader whose clock is `ms` ahead of the previous leader's.
    pub(super) fn close_ledgers(&mut self, ms: u64) {
        let rows = &self.world.rows;
        if query::cluster(rows)
            .unwrap()
            .is_none_or(|row| row.format_level < LEDGER_LEVEL)
        {
            return;
        }
        let now = WallTime(self.now().0 + ms);
        while self.world.decide(&Command::CloseLedgerPeriods { now }) == (Reply::Progress { more: true }) {}
        assert!(!ledger::is_due(&self.world.rows, now).unwrap());
    }

    /// Checks that ledger periods follow each other without gaps, and that their totals equal the stored
    /// bytes integrated over time.
    pub(super) fn check_ledgers(&self) {
        let (mut all, open) = ledger_periods(&self.world.rows);
        all.extend(open);
        let mut sums = stored_byte_ms(&all);
        let mut expected = self.world.ledger.byte_ms.clone();
        sums.retain(|_, byte_ms| *byte_ms > 0);
        expected.retain(|_, byte_ms| *byte_ms > 0);
        assert_eq!(sums, expected);
        for (at, period) in all.iter().enumerate() {
            assert!(period.from <= period.to, "{period:?}");
            assert!(period.online_ms <= period.of_ms, "{period:?}");
            let next = all[at + 1..].iter().find(|next| next.vendor == period.vendor);
            assert!(next.is_none_or(|next| next.from == period.to), "{period:?}");
        }
    }
}
