//! Checkouts: the version is deleted, and its checkout record is kept no longer than it should be.

use super::{Cluster, KEYS, ROOT};
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::checkout;
use ullage_model::fat::query;
use ullage_model::fat::rows::{AuditOutcome, CheckoutCounts, CheckoutId};
use ullage_model::levels::{AUDITS_LEVEL, CHECKOUT_LEVEL};
use ullage_model::limits::CHECKOUT_KEPT_MS;
use ullage_model::namespace::request::CheckOut;
use ullage_model::namespace::rows::VersionEntry;
use ullage_model::reply::Reply;

impl Cluster {
    fn level(&self) -> u32 {
        let row = query::cluster(&self.world.rows).unwrap();
        row.map_or(0, |row| row.format_level)
    }

    /// Checks out one of a key's versions, if it has any. With an expired offer, the checkout must be
    /// rejected.
    pub(super) fn check_out(&mut self, at: usize, (key, version): (u8, u8), expired: bool) {
        let found = self.versions(key);
        let Some(version) = found.get(usize::from(version) % found.len().max(1)) else {
            return;
        };
        let now = self.world.now();
        if expired {
            self.tick(1);
        }
        let id = CheckoutId(self.world.index.into());
        let command = SessionCommand::CheckOut(CheckOut {
            actor: ROOT,
            bucket: self.bucket,
            key: format!("key-{}", key % KEYS),
            version: version.version(),
            id,
            expires: now,
            now: self.now(),
        });
        let is_valid =
            !expired && matches!(version, VersionEntry::Object(_)) && self.level() >= CHECKOUT_LEVEL;
        let reply = self.submit(at, command);
        match reply {
            Reply::Done => assert!(is_valid, "an invalid checkout was accepted"),
            Reply::Refused(_) => {}
            reply => panic!("{reply:?}"),
        }
        let row = checkout::get(&self.world.rows, id).unwrap();
        assert_eq!(row.is_some(), reply == Reply::Done);
        let still_exists = self.versions(key).contains(version);
        assert_eq!(still_exists, reply != Reply::Done, "{reply:?}");
    }

    pub(super) fn expire_checkouts(&mut self) {
        match self.world.decide(&Command::ForgetCheckouts) {
            Reply::Progress { .. } => {}
            reply => assert!(self.level() < CHECKOUT_LEVEL, "{reply:?}"),
        }
    }

    /// Checks that no checkout record remains once all copies are deleted and the retention period has
    /// passed.
    pub(super) fn assert_all_checkouts_expire(&mut self) {
        if self.level() < CHECKOUT_LEVEL {
            return;
        }
        assert_eq!(checkout::counts(&self.world.rows).unwrap().leaving, 0);
        self.world.advance_time(CHECKOUT_KEPT_MS);
        while self.world.decide(&Command::ForgetCheckouts) == (Reply::Progress { more: true }) {}
        let counts = checkout::counts(&self.world.rows).unwrap();
        assert_eq!(counts, CheckoutCounts::default());
    }

    /// Records an audit of a copy that a vendor stores.
    pub(super) fn audit(&mut self, vendor: u8, copy: u8, outcome: u8) {
        let agent = &self.agents[usize::from(vendor) % self.agents.len()];
        let all = agent.copies.keys().copied();
        let Some(copy) = all.clone().nth(usize::from(copy) % all.len().max(1)) else {
            return;
        };
        let outcomes = [
            AuditOutcome::Passed,
            AuditOutcome::Offline,
            AuditOutcome::Slow,
            AuditOutcome::Wrong,
            AuditOutcome::Inconclusive,
            AuditOutcome::NoPart,
        ];
        let command = Command::NoteAudit {
            vendor: agent.vendor,
            copy,
            outcome: outcomes[usize::from(outcome) % outcomes.len()],
        };
        let reply = self.world.decide(&command);
        assert_eq!(
            reply == Reply::Done,
            self.level() >= AUDITS_LEVEL,
            "{command:?}: {reply:?}"
        );
    }
}
