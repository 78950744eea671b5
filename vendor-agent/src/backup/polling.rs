//! Finds the metadata nodes that have orders for this vendor, and polls each for as long as it has any.
//!
//! The vendor probes all known addresses while the leader wants it but has not been found, and while no leader responds to
//! heartbeats, because a node may then be restoring. Only a few vendors store backups. All others wait for longer than an
//! election takes, and then probe less often than they retry their heartbeats.

use super::Backups;
use crate::membership::known_services::redirect;
use crate::storage::idleness::IDLE_POLL_INTERVAL;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use ullage_protocol::restore::PreviewAccess;
use ullage_protocol::vendor_backup::{
    BackupLeader, BackupPoll, BackupPollReply, FinishedOrder, KEY_PROOF_CONTEXT,
};

const HOLDER_PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// Each vendor without files adds a fixed share of the same time again, so that they do not probe together.
const WITNESS_PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// How overdue a heartbeat response must be before a vendor without files probes.
const ELECTION_TIME: Duration = Duration::from_secs(3);
const PREVIEW_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The addresses that are being polled, with the last order from each.
type Sessions = Mutex<BTreeMap<String, Option<LastOrder>>>;

#[derive(Clone, Copy)]
struct LastOrder {
    id: u64,
    leader: Option<BackupLeader>,
}

impl Backups {
    pub(super) async fn poll_forever(&self) {
        let sessions = Sessions::default();
        let mut running = FuturesUnordered::new();
        let mut changes = self.following.subscribe();
        let mut next_probe = Instant::now() + HOLDER_PROBE_INTERVAL;
        loop {
            let interval = next_probe.saturating_duration_since(Instant::now());
            let extension = if self.should_probe(&sessions) {
                Duration::ZERO
            } else {
                IDLE_POLL_INTERVAL
            };
            tokio::select! {
                biased;
                Some(()) = running.next() => continue,
                _ = changes.changed() => {}
                () = self.storage.devices.idleness.pause(interval, extension) => {}
            }
            next_probe = Instant::now() + self.probe_interval();
            if !self.should_probe(&sessions) {
                continue;
            }
            for node in self.metad.backup_nodes() {
                if !sessions.lock().contains_key(&node) {
                    sessions.lock().insert(node.clone(), None);
                    running.push(self.poll_node(node, &sessions));
                }
            }
        }
    }

    fn is_holder(&self) -> bool {
        self.store.file_count() > 0 || self.following.borrow().should_poll
    }

    /// A vendor whose leader responds belongs to that leader's gateways. Another cluster with the same secret uses the same IDs for
    /// other vendors and copies.
    fn may_serve(&self, preview: &PreviewAccess) -> bool {
        let identity = self.membership.identity().ok();
        self.following.borrow().is_overdue_by(HOLDER_PROBE_INTERVAL)
            && identity.is_none_or(|(cluster, _)| cluster == preview.cluster)
    }

    fn probe_interval(&self) -> Duration {
        if self.is_holder() {
            return HOLDER_PROBE_INTERVAL;
        }
        let share = u32::from(self.storage.signer.public_key().0[0]);
        WITNESS_PROBE_INTERVAL + WITNESS_PROBE_INTERVAL * share / 256
    }

    fn should_probe(&self, sessions: &Sessions) -> bool {
        let following = *self.following.borrow();
        let grace = if self.is_holder() {
            HOLDER_PROBE_INTERVAL
        } else {
            ELECTION_TIME
        };
        let has_found_leader = sessions
            .lock()
            .values()
            .flatten()
            .any(|last| last.leader == following.leader);
        following.is_overdue_by(grace) || following.should_poll && !has_found_leader
    }

    async fn poll_node(&self, node: String, sessions: &Sessions) {
        let mut finished = None;
        let mut is_preview = false;
        while let Some(vendor) = self.membership.vendor().or(self.certified_vendor) {
            let poll = BackupPoll {
                vendor,
                name: self.config.name.clone(),
                finished: finished.take(),
                key_proof: Some(
                    self.storage
                        .signer
                        .signature(KEY_PROOF_CONTEXT, &vendor.0.to_be_bytes()),
                ),
                address: Some(self.config.characteristics().address),
            };
            match self.metad.poll_backup(&node, poll).await {
                Ok(BackupPollReply::Order { id, leader, order }) => {
                    if !claim(sessions, &node, LastOrder { id, leader }) {
                        break;
                    }
                    // A preview sends no access for as long as it has orders.
                    if is_preview {
                        self.membership.renew_preview();
                    }
                    let result = self.execute(leader, order).await;
                    finished = Some(FinishedOrder { id, result });
                }
                Ok(BackupPollReply::Idle) => {}
                Ok(BackupPollReply::Preview(access)) if self.may_serve(&access) => {
                    is_preview = true;
                    self.membership.set_preview(vendor, &access);
                    let chosen = self.config.cluster_address.as_deref();
                    self.peers
                        .set_gateways(redirect(access.gateways.addresses, &access.metad, chosen));
                    sleep(PREVIEW_POLL_INTERVAL).await;
                }
                Ok(BackupPollReply::Preview(_) | BackupPollReply::NotNeeded) => break,
                Err(error) => {
                    // Heartbeats report an unreachable service.
                    tracing::debug!(node, %error, "cannot poll a metadata node for backup orders");
                    break;
                }
            }
        }
        sessions.lock().remove(&node);
    }
}

/// Records an order from `node`. Returns false if that is a second address of a node that is already being polled, through
/// which a repeated order could arrive after its successor.
fn claim(sessions: &Sessions, node: &str, order: LastOrder) -> bool {
    let mut sessions = sessions.lock();
    let is_same_node =
        |other: LastOrder| other.id == order.id || order.leader.is_some() && other.leader == order.leader;
    if sessions
        .iter()
        .any(|(address, last)| address != node && last.is_some_and(is_same_node))
    {
        return false;
    }
    sessions.insert(node.to_owned(), Some(order));
    true
}
