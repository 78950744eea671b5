//! Stores encrypted backups of the cluster's metadata, so that a store can be restored from its vendors alone.
//!
//! The metadata nodes decide everything, and the vendor polls them for orders (`polling`). Any node that the cluster's CA has
//! certified may list and read, also before the vendor has registered, because a restoring node has no FAT yet. Only the leader
//! whose heartbeat responses the vendor follows may change a file. A deposed leader, or a new cluster that was started with the
//! same secret, therefore cannot destroy the backups.
//!
//! A node that runs the preview of a restore responds to polls with the access for its reads.

mod marks;
mod polling;
mod reading;
mod store;

pub use crate::data_path::traffic::saved_backup_traffic;
pub use reading::{read, read_device, stored_bytes};

use crate::config::Config;
use crate::data_path::traffic::Traffic;
use crate::environment::{Environment, MetadClient, PeerSender};
use crate::error::AgentError;
use crate::membership::Membership;
use crate::metrics::Metrics;
use crate::storage::Storage;
use futures::future::BoxFuture;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use store::BackupStore;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};
use ullage_model::fat::adopt::OfferedCopy;
use ullage_model::fat::query::UnderReplicatedChunk;
use ullage_model::ids::{ClusterIncarnation, CopyId, VendorId};
use ullage_protocol::agent::HeartbeatReply;
use ullage_protocol::vendor_backup::{
    BackupLeader, BackupOrder, BackupOutcome, BackupRejection, BackupReport, BackupResult,
};

/// How long an order from an unknown leader waits for the heartbeat response that confirms that leader.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(3);
/// A leader whose heartbeat response is overdue by this much may have been deposed, so it may not delete.
const DELETION_GRACE: Duration = Duration::from_secs(10);
/// How long a shutdown waits for the marks to be saved.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct Backups {
    config: Arc<Config>,
    certified_vendor: Option<VendorId>,
    store: BackupStore,
    /// Receivers are notified only when the leader or its request to poll changes.
    following: watch::Sender<Following>,
    /// The copies that a preview searches. They do not change until a leader responds.
    searched: parking_lot::Mutex<Option<Arc<BTreeSet<CopyId>>>>,
    metad: Arc<dyn MetadClient>,
    peers: Arc<dyn PeerSender>,
    storage: Arc<Storage>,
    membership: Arc<Membership>,
    traffic: Arc<Traffic>,
    metrics: Arc<Metrics>,
    report: Arc<Notify>,
}

/// The content of the last accepted heartbeat response.
#[derive(Clone, Copy, Default)]
struct Following {
    leader: Option<BackupLeader>,
    should_poll: bool,
    suspends_deletion: bool,
    next_response: Option<Instant>,
}

impl Following {
    fn is_overdue_by(&self, grace: Duration) -> bool {
        self.next_response.is_none_or(|due| Instant::now() >= due + grace)
    }
}

impl Backups {
    pub(crate) fn new(
        config: Arc<Config>,
        environment: &Environment,
        storage: &Arc<Storage>,
        membership: &Arc<Membership>,
        traffic: &Arc<Traffic>,
        metrics: &Arc<Metrics>,
        report: &Arc<Notify>,
    ) -> Self {
        let started = (environment.wall)()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        Self {
            config,
            certified_vendor: environment.certified_vendor,
            store: BackupStore::new(
                Arc::clone(storage),
                u64::try_from(started.as_micros()).unwrap_or(0),
            ),
            following: watch::Sender::new(Following::default()),
            searched: parking_lot::Mutex::default(),
            metad: Arc::clone(&environment.metad),
            peers: Arc::clone(&environment.peers),
            storage: Arc::clone(storage),
            membership: Arc::clone(membership),
            traffic: Arc::clone(traffic),
            metrics: Arc::clone(metrics),
            report: Arc::clone(report),
        }
    }

    /// Serves the metadata nodes until it is dropped.
    pub(crate) fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            futures::future::join(self.store.run(), self.poll_forever()).await;
        })
    }

    /// Saves the marks. `running` is the future of [`Backups::run`]. It continues meanwhile, because a write that it abandoned would
    /// still lock the device's backup directory.
    pub(crate) async fn shut_down(&self, running: BoxFuture<'_, ()>) {
        let saved = futures::future::select(Box::pin(self.store.save_marks()), running);
        if timeout(SHUTDOWN_TIMEOUT, saved).await.is_err() {
            tracing::warn!("timed out saving the position of the newest metadata backup");
        }
    }

    pub(crate) fn report(&self) -> BackupReport {
        let report = self.store.report(self.membership.incarnation().founded);
        self.metrics.backup_bytes.set(report.stored_bytes.cast_signed());
        BackupReport {
            is_traffic_limited: !self.traffic.accepts_backups(),
            ..report
        }
    }

    async fn find_copies(&self, lacking: &[UnderReplicatedChunk]) -> Result<Vec<OfferedCopy>, AgentError> {
        let known = self.searched.lock().clone();
        let copies = match known {
            Some(copies) => copies,
            None => Arc::new(self.storage.newest_copies().await?),
        };
        *self.searched.lock() = Some(Arc::clone(&copies));
        self.storage.matching_copies(&copies, lacking).await
    }

    /// Applies a heartbeat response from the newest known leader.
    pub(crate) fn follow(&self, reply: &HeartbeatReply) {
        self.searched.lock().take();
        let Ok((cluster, _)) = self.membership.identity() else {
            return;
        };
        if let Some(mark) = reply.backup.mark.as_ref().filter(|mark| mark.cluster == cluster) {
            self.store.keep_mark(mark.clone());
        }
        self.storage
            .devices
            .reserve_for_backups(reply.backup.reserved_bytes);
        let incarnation = ClusterIncarnation {
            founded: reply.founded,
            epoch: reply.epoch,
        };
        let new = Following {
            leader: Some(BackupLeader {
                cluster,
                incarnation,
                term: reply.term,
                node: reply.leader,
            }),
            should_poll: reply.backup.should_poll,
            suspends_deletion: reply.witness.suspends_deletion,
            next_response: Instant::now().checked_add(Duration::from_millis(reply.interval_ms)),
        };
        self.following.send_if_modified(|following| {
            let old = std::mem::replace(following, new);
            old.leader != new.leader || old.should_poll != new.should_poll
        });
    }

    async fn execute(&self, sender: Option<BackupLeader>, order: BackupOrder) -> BackupResult {
        match &order {
            BackupOrder::Append { data, .. } => {
                // The data has already arrived, but the leader sends no more until it has the outcome.
                self.count_traffic("received", data.len());
                self.traffic.pace_backup_download(data.clone()).await;
                if !self.traffic.accepts_backups() {
                    return Err(BackupRejection::TrafficLimit);
                }
            }
            BackupOrder::FindCopies(lacking) => {
                let found = self.find_copies(lacking).await;
                return found
                    .map(BackupOutcome::Found)
                    .map_err(|error| BackupRejection::Device(error.to_string()));
            }
            // A restore is as urgent as the last copy of a chunk.
            BackupOrder::Read { .. } if self.traffic.check_upload(sender.is_none()).is_err() => {
                return Err(BackupRejection::TrafficLimit);
            }
            _ => {}
        }
        if order.is_mutating() {
            self.authorize(sender.ok_or(BackupRejection::NotLeader)?, &order)
                .await?;
        }
        let outcome = self.store.execute(order).await?;
        if let BackupOutcome::Data(data) = &outcome {
            self.count_traffic("sent", data.len());
            self.traffic.pace_backup_upload(data.clone()).await;
        }
        Ok(outcome)
    }

    async fn authorize(&self, sender: BackupLeader, order: &BackupOrder) -> Result<(), BackupRejection> {
        let mut changes = self.following.subscribe();
        if changes.borrow().leader != Some(sender) {
            self.report.notify_one();
            let confirmed = changes.wait_for(|following| following.leader == Some(sender));
            if timeout(CONFIRMATION_TIMEOUT, confirmed).await.is_err() {
                return Err(BackupRejection::NotLeader);
            }
        }
        if !self.membership.is_active() {
            return Err(BackupRejection::NotLeader);
        }
        let following = *self.following.borrow();
        let deletes = matches!(order, BackupOrder::Delete { .. });
        if deletes && (following.suspends_deletion || following.is_overdue_by(DELETION_GRACE)) {
            return Err(BackupRejection::DeletionSuspended);
        }
        Ok(())
    }

    fn count_traffic(&self, direction: &str, bytes: usize) {
        self.metrics
            .backup_traffic_bytes
            .with_label_values(&[direction])
            .inc_by(bytes as u64);
        self.traffic.count_backup(bytes as u64);
    }
}
