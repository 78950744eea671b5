//! Expiry of the placement history. `support::placement_history` checks its accuracy after every command.

use super::Cluster;
use ullage_model::command::Command;
use ullage_model::fat::history;
use ullage_model::fat::query;
use ullage_model::levels::PLACEMENT_HISTORY_LEVEL;
use ullage_model::limits::HISTORY_RETENTION_MS;
use ullage_model::reply::Reply;

impl Cluster {
    /// Advances time beyond the retention period and checks that no history remains.
    pub(super) fn expire_placement_history(&mut self) {
        let cluster = query::cluster(&self.world.rows).unwrap();
        if cluster.is_none_or(|row| row.format_level < PLACEMENT_HISTORY_LEVEL) {
            return;
        }
        self.world.advance_time(HISTORY_RETENTION_MS + 1);
        while self.world.decide(&Command::ExpireHistory) == (Reply::Progress { more: true }) {}
        assert_eq!(history::retained(&self.world.rows).unwrap().events, 0);
    }
}
