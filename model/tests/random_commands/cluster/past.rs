//! What happened to copies: that it is remembered as it was is checked after every command, see `support::history`.

use super::Cluster;
use ullage_model::command::Command;
use ullage_model::fat::history::{self, HISTORY_LEVEL};
use ullage_model::fat::query;
use ullage_model::limits::HISTORY_RETENTION_MS;
use ullage_model::reply::Reply;

impl Cluster {
    /// Long after, nothing of it is left.
    pub(super) fn forget_the_past(&mut self) {
        let cluster = query::cluster(&self.world.rows).unwrap();
        if cluster.is_none_or(|row| row.format_level < HISTORY_LEVEL) {
            return;
        }
        self.world.pass(HISTORY_RETENTION_MS + 1);
        while self.world.decide(&Command::ForgetPast) == (Reply::Progress { more: true }) {}
        assert_eq!(history::retained(&self.world.rows).unwrap().events, 0);
    }
}
