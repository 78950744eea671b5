//! Handles the polls with which vendors fetch orders for their backup files. They are never forwarded.

use crate::backup::{LOG_TARGET, format_time};
use crate::node::Metad;
use ullage_model::fat::query;
use ullage_protocol::metad::MetadError;
use ullage_protocol::vendor_backup::{
    BackupKind, BackupLeader, BackupOrder, BackupOutcome, BackupPoll, BackupPollReply, MARKS_MAX,
};

impl Metad {
    /// Takes the outcome of a vendor's previous order, and returns its next one.
    ///
    /// # Errors
    /// Fails if the leader does not know the vendor, or has revoked it.
    pub async fn poll_backup(&self, poll: BackupPoll) -> Result<BackupPollReply, MetadError> {
        let exchange = self.backup_exchange();
        if self.is_preview() {
            return self.poll_preview(poll).await;
        }
        if self.may_lack_metadata()? {
            return Ok(self.look_for_backup(poll));
        }
        let Some(leadership) = self.active_leadership() else {
            return Ok(BackupPollReply::NotNeeded);
        };
        self.admitted_vendor(poll.vendor)?;
        if !exchange.is_wanted(poll.vendor) {
            return Ok(BackupPollReply::NotNeeded);
        }
        let leader = BackupLeader {
            cluster: self.cluster(),
            incarnation: query::incarnation(&**self.stale())?,
            term: leadership.term,
            node: self.node(),
        };
        Ok(exchange.poll(poll, Some(leader)).await)
    }

    /// Whether this node is empty, or has founded a cluster in place of the one that the vendors belong to.
    fn may_lack_metadata(&self) -> Result<bool, MetadError> {
        let is_empty = self.group.leader().is_none()
            && query::cluster(&**self.stale())?.is_none()
            && !self.data().join(crate::store::RECOVERED).exists();
        let rollback = self.rollback()?;
        Ok(is_empty || rollback.is_some_and(|row| row.replaced_cluster.is_some()))
    }

    /// Requests the vendor's marks, and records once that they show a backup.
    fn look_for_backup(&self, poll: BackupPoll) -> BackupPollReply {
        let found = &self.vendor_backups.lost_cluster;
        let is_known = found.lock().contains_key(&poll.vendor);
        match poll.finished.map(|finished| finished.result) {
            _ if is_known => {}
            None => {
                return BackupPollReply::Order {
                    id: self.random(),
                    leader: None,
                    order: BackupOrder::List { after: None },
                };
            }
            Some(Ok(BackupOutcome::Listed(listing))) => {
                let keys = self.backup_keys();
                let marks = listing
                    .marks
                    .iter()
                    .take(MARKS_MAX)
                    .filter(|mark| mark.cluster != self.cluster() && keys.is_authentic(mark));
                if let Some(mark) = marks.max_by_key(|mark| mark.time) {
                    // Only a friend stores point files.
                    let mut files = listing.files.iter().map(|file| file.name);
                    let is_friend =
                        files.any(|name| name.cluster == mark.cluster && name.kind == BackupKind::Point);
                    let source = if is_friend { "off-site" } else { "vendors" };
                    let mut found = found.lock();
                    if found.values().all(|(known, _)| *known != source) {
                        tracing::warn!(
                            target: LOG_TARGET, vendor = poll.name, cluster = %mark.cluster, time = format_time(mark.time),
                            "this node started empty, but a vendor reports a backup of the metadata. If no metadata node has its data any \
                             more, start all of them with empty metadata directories and --restore-from {source}"
                        );
                    }
                    found.insert(poll.vendor, (source, poll.name));
                }
            }
            Some(_) => {}
        }
        BackupPollReply::NotNeeded
    }
}
