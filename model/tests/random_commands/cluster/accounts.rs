//! The service record: whatever was stored, moved and erased in whatever order, accounts come to what vendors held for as
//! long as they held it.

use super::Cluster;
use crate::support::ledger::{accounts, held};
use ullage_model::cluster_time::WallTime;
use ullage_model::command::Command;
use ullage_model::fat::ledger::{self, LEDGER_LEVEL};
use ullage_model::fat::query;
use ullage_model::reply::Reply;

/// When the first leader looks at its clock: an hour before midnight.
const BEGAN: WallTime = WallTime(1_797_980_400_000);

impl Cluster {
    /// What the gateways' clocks say: the same as the leader's, once that has looked at its own.
    pub(super) fn now(&self) -> WallTime {
        ledger::now(&self.world.rows, self.world.now())
            .unwrap()
            .unwrap_or(BEGAN)
    }

    /// A leader whose clock is `ms` further than the last one's settles accounts.
    pub(super) fn settle_accounts(&mut self, ms: u64) {
        let rows = &self.world.rows;
        if query::cluster(rows)
            .unwrap()
            .is_none_or(|row| row.format_level < LEDGER_LEVEL)
        {
            return;
        }
        let now = WallTime(self.now().0 + ms);
        while self.world.decide(&Command::SettleAccounts { now }) == (Reply::Progress { more: true }) {}
        assert!(!ledger::is_due(&self.world.rows, now).unwrap());
    }

    /// Accounts follow each other without a gap, and their sums are the integral of what was held.
    pub(super) fn check_accounts(&self) {
        let (mut all, open) = accounts(&self.world.rows);
        all.extend(open);
        let mut sums = held(&all);
        let mut expected = self.world.ledger.held.clone();
        sums.retain(|_, byte_ms| *byte_ms > 0);
        expected.retain(|_, byte_ms| *byte_ms > 0);
        assert_eq!(sums, expected);
        for (at, account) in all.iter().enumerate() {
            assert!(account.from <= account.to, "{account:?}");
            assert!(account.heard_ms <= account.of_ms, "{account:?}");
            let next = all[at + 1..].iter().find(|next| next.vendor == account.vendor);
            assert!(next.is_none_or(|next| next.from == account.to), "{account:?}");
        }
    }
}
