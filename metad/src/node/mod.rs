//! One metadata node: its Raft group, the leader's state while it is the leader, and the limits that its
//! calls share. The calls themselves are in [`crate::service`], which also starts the node.

mod checkpoint;
mod comparisons;
mod lifecycle;
mod pending_changes;
pub(crate) mod preview;
mod raise;
mod rollback;
mod roster;
mod scrapes;
pub(crate) mod scratch;
mod take_over;
mod task_states;
mod vendor_backups;
mod verdict;

pub use lifecycle::MetadParts;

use crate::access_tokens::AccessTokenSigner;
use crate::clock::Clock;
use crate::config::MetadConfig;
use crate::error::Error;
use crate::leader::leadership::Leadership;
use crate::propose::Proposer;
use crate::raft::Group;
use crate::reads::Reads;
use crate::recovery::Recovery;
use crate::space::Space;
use crate::store::activity::Activity;
use crate::store::{OpenState, run_blocking};
use futures::future::BoxFuture;
use rand::Rng;
use rand::rngs::StdRng;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use task_states::TaskStates;
use tokio::sync::{Mutex, MutexGuard, Notify, OwnedSemaphorePermit, Semaphore, watch};
use ullage_model::command::Command;
use ullage_model::fat::query;
use ullage_model::ids::ClusterId;
use ullage_model::reply::Reply;
use ullage_protocol::metad::MetadError;
use ullage_transport::client::{Client, Target};
use ullage_transport::cluster_cas::ClusterCas;
use ullage_transport::credentials::WallClock;
use ullage_transport::identity::{Expect, Identity};
use ullage_transport::supervisor::Supervisor;

/// The first Raft group. It holds the FAT, and the whole namespace as long as that is not split.
pub(crate) const FIRST_GROUP: u64 = 0;
/// The channel whose connections carry the calls between metadata nodes. The other channels carry Raft's traffic.
const FORWARD_CHANNEL: u8 = 16;
/// How long a caller waits for the lock to allocate space or to open a session.
const LOCK_TIMEOUT: Duration = Duration::from_secs(5);
/// The class of objects that do not specify one.
pub const DEFAULT_CLASS: &str = "STANDARD";

/// The parts that a node needs to enrol vendors: the cluster's CA, and the wall clock that dates
/// certificates.
#[derive(derive_more::Debug)]
#[debug("EnrolmentIssuer {{ .. }}")]
pub struct EnrolmentIssuer {
    pub ca: Arc<ClusterCas>,
    pub wall: WallClock,
    /// The join key file, which is read whenever a vendor presents a join key. Without it, all join keys are
    /// rejected.
    pub join_key: Option<PathBuf>,
}

/// A running metadata node.
#[derive(Debug)]
pub struct Metad {
    config: MetadConfig,
    pub(crate) group: Arc<Group>,
    pub(crate) recovery: Arc<Recovery>,
    pub(crate) proposer: Proposer,
    pub(crate) reads: Reads,
    token_signer: Arc<AccessTokenSigner>,
    leadership: parking_lot::Mutex<Option<Arc<Leadership>>>,
    taking_over: Mutex<()>,
    /// Whether this process has saved the state that it is about to raise. It is locked while the file is written.
    is_saved_before_raise: Arc<Mutex<bool>>,
    /// This process bootstrapped the cluster, so no vendor can know a later history.
    bootstrapped_cluster: AtomicBool,
    /// The cluster id, cached once the cluster's row exists.
    cluster_id: OnceLock<ClusterId>,
    client: Option<Client>,
    /// Whether reading the state may block on disk I/O.
    blocks: bool,
    issuing: Option<EnrolmentIssuer>,
    random: parking_lot::Mutex<StdRng>,
    clock: Arc<dyn Clock>,
    pub(crate) space: Arc<Space>,
    allocation: Mutex<()>,
    kek: Mutex<()>,
    long_queries: Arc<Semaphore>,
    pub(crate) disk_queries: Arc<Semaphore>,
    /// Whether the last short query that missed the cache took too long for a batch to wait for the next.
    pub(crate) is_disk_slow: Arc<AtomicBool>,
    pub(crate) vendor_backups: vendor_backups::VendorBackups,
    pub(crate) preview: parking_lot::Mutex<preview::Preview>,
    pub(crate) comparisons: comparisons::Comparisons,
    pub(crate) scratch: parking_lot::Mutex<Option<scratch::Scratch>>,
    pub(crate) scratch_requested: Notify,
    /// The progress of the leader's background tasks.
    pub(crate) task_states: TaskStates,
    /// This node has seen no sign of a quorum for several seconds.
    pub(crate) lacks_quorum: AtomicBool,
    /// A gateway has presented the right KEK to this process.
    pub(crate) is_kek_accepted: AtomicBool,
    /// Whether the history has been compared with what vendors have seen since this process started.
    is_witnessed: AtomicBool,
    /// Caches the success of [`Metad::reject_if_just_founded`].
    is_established: AtomicBool,
    pending_changes: pending_changes::PendingChanges,
    /// Makes an idle leader save the cluster time early, which tests its disk.
    pub(crate) is_checkpoint_requested: AtomicBool,
    wake: Notify,
    pub(crate) stop: watch::Sender<bool>,
    pub(crate) tasks: Supervisor,
}

impl Metad {
    #[must_use]
    pub fn config(&self) -> &MetadConfig {
        &self.config
    }

    /// Returns the cluster id, or 0 until this node has joined a cluster.
    #[must_use]
    pub fn cluster(&self) -> ClusterId {
        if let Some(id) = self.cluster_id.get() {
            return *id;
        }
        // A restored cluster keeps its id, although its metadata nodes form a new Raft group with a different
        // one.
        match query::cluster(&**self.stale()) {
            Ok(Some(row)) => *self.cluster_id.get_or_init(|| row.cluster),
            _ => ClusterId(self.group.identity().cluster),
        }
    }

    /// Transfers the leadership to another voter, if this node is the leader and there is one, so that a
    /// shutdown does not cause an election.
    pub fn step_down(&self, total_timeout: Duration) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if self.group.leader_term().is_none() || self.group.is_sole_voter_and_leader() {
                return;
            }
            self.save_time_before_leaving().await;
            let successor = self
                .active_leadership()
                .and_then(|leadership| leadership.health.successor());
            let timeout = if successor.is_some() {
                total_timeout / 2
            } else {
                total_timeout
            };
            let mut result = self.group.hand_over(successor, timeout).await;
            if result.is_err() && successor.is_some() {
                // The preferred node may have stopped since it was chosen.
                result = self.group.hand_over(None, timeout).await;
            }
            match result {
                Ok(to) => tracing::info!(
                    to = format!("{to:016x}"),
                    "leadership transferred to another node"
                ),
                // This is harmless: the other nodes elect a leader, or they are all stopping too.
                Err(error) => tracing::info!(%error, "leadership was not transferred before shutdown"),
            }
        })
    }

    /// Returns the applied state, which may be stale. For status pages and tests.
    #[must_use]
    pub fn rows(&self) -> Arc<OpenState> {
        self.stale()
    }

    /// Returns this node's id.
    #[must_use]
    pub fn node(&self) -> u64 {
        self.group.identity().node
    }

    /// Returns the applied state, and a log index that it has reached at least. For comparing replicas.
    #[must_use]
    pub fn applied(&self) -> (u64, Arc<OpenState>) {
        (self.group.applied_index(), self.reads.stale())
    }

    /// Returns the data directory.
    #[must_use]
    pub fn data(&self) -> &Path {
        &self.config.data
    }

    /// The liveness check: the Raft group has not stopped, and no background task has panicked.
    #[must_use]
    pub fn is_live(&self) -> bool {
        self.failure().is_none()
    }

    /// Returns the reason why the node has stopped permanently, if it has.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        let panic = || self.tasks.failure().map(ToString::to_string);
        self.group.status().failure.or_else(panic)
    }

    /// Returns the damage that this node has found in its databases, even if it has not stopped yet.
    #[must_use]
    pub fn damage(&self) -> Option<String> {
        self.group.damage()
    }

    /// The readiness check: the node is live and knows a leader, which may be itself.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.is_live() && self.group.leader().is_some()
    }

    pub(crate) fn clock(&self) -> &dyn Clock {
        &*self.clock
    }

    pub(crate) fn client(&self) -> Option<&Client> {
        self.client.as_ref()
    }

    pub(crate) fn issuing(&self) -> Option<&EnrolmentIssuer> {
        self.issuing.as_ref()
    }

    /// Generates a random secret.
    pub(crate) fn secret(&self) -> [u8; 32] {
        let mut secret = [0; 32];
        let mut random = self.random.lock();
        random.fill_bytes(&mut secret);
        secret
    }

    /// Generates an unpredictable number.
    pub(crate) fn random(&self) -> u64 {
        let mut random = self.random.lock();
        random.next_u64()
    }

    pub(crate) fn token_signer(&self) -> &Arc<AccessTokenSigner> {
        &self.token_signer
    }

    /// Returns the applied state, which may be stale. For callers whose proposals are validated again by
    /// `decide`. See [`Metad::leading`].
    pub(crate) fn stale(&self) -> Arc<OpenState> {
        self.reads.stale()
    }

    /// Runs `work`, which reads many rows, without blocking other tasks.
    pub(crate) async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        run_blocking(self.blocks, work).await
    }

    /// Proposes any command, including the service's own, and waits until it is applied. Commands from
    /// outside the service go through [`Metad::operate`] or [`Metad::submit`], which check them.
    ///
    /// # Errors
    /// See [`Proposer::propose`].
    pub async fn propose(&self, command: &Command) -> Result<Reply, Error> {
        self.proposer.propose(command).await
    }

    pub(crate) async fn lock_kek(&self) -> Result<MutexGuard<'_, ()>, MetadError> {
        lock_with_timeout(&self.kek).await
    }

    /// Acquires a permit for a query that reads many rows.
    pub(crate) fn long_query(&self) -> Result<OwnedSemaphorePermit, MetadError> {
        let permit = Arc::clone(&self.long_queries).try_acquire_owned();
        permit.map_err(|_| MetadError::Overloaded)
    }

    /// Rejects commands that grow the metadata while the disk of this node, or of a follower that the quorum
    /// needs, is nearly full, and while the data disks have no space for its mirrors or backup to grow.
    pub(crate) fn admit_data(&self) -> Result<(), MetadError> {
        self.check_other_disks()?;
        self.check_own_disk()
    }

    /// Like [`Self::admit_data`], but a bucket recovery may use some of the space that this node keeps for deletes.
    pub(crate) fn admit_recovery(&self) -> Result<(), MetadError> {
        self.check_other_disks()?;
        match self.space.allows_recovery() {
            true => Ok(()),
            false => self.check_own_disk(),
        }
    }

    fn check_other_disks(&self) -> Result<(), MetadError> {
        if self
            .active_leadership()
            .is_some_and(|leadership| leadership.health.rejects_data())
        {
            return Err(MetadError::NoSpace(
                "the metadata service's disk is full on too many nodes".to_owned(),
            ));
        }
        if self
            .active_leadership()
            .is_some_and(|leadership| leadership.health.are_data_disks_full())
        {
            return Err(MetadError::NoSpace(
                "the disks are too full to protect more metadata; see `ullage admin status`".to_owned(),
            ));
        }
        Ok(())
    }

    /// Fails while this node's disk is nearly full.
    pub(crate) fn check_own_disk(&self) -> Result<(), MetadError> {
        if self.space.is_low() {
            return Err(MetadError::NoSpace(
                "the metadata service's disk is full".to_owned(),
            ));
        }
        Ok(())
    }

    pub(crate) fn space(&self) -> &Space {
        &self.space
    }

    pub(crate) async fn lock_allocation(&self) -> Result<MutexGuard<'_, ()>, MetadError> {
        lock_with_timeout(&self.allocation).await
    }

    pub(crate) fn activity(&self) -> &Activity {
        &self.proposer.activity
    }

    /// Sleeps for `interval`, or up to 5 seconds longer while the node is idle.
    pub async fn pause(&self, interval: Duration) {
        self.activity().pause(interval).await;
    }

    /// Wakes the background tasks, so that their next round starts immediately.
    pub(crate) fn wake(&self) {
        self.wake.notify_one();
    }

    pub(crate) async fn woken(&self) {
        self.wake.notified().await;
    }
}

/// Acquires a lock that serializes calls. Fails with `Overloaded` if that takes too long.
async fn lock_with_timeout(mutex: &Mutex<()>) -> Result<MutexGuard<'_, ()>, MetadError> {
    let lock_with_timeout = tokio::time::timeout(LOCK_TIMEOUT, mutex.lock()).await;
    lock_with_timeout.map_err(|_| MetadError::Overloaded)
}

/// Returns the target for calls to the metadata node `node`.
pub(crate) fn member_target(node: u64, address: String) -> Target {
    Target {
        address,
        expect: Expect::Exactly(Identity::Metad(node)),
        channel: FORWARD_CHANNEL,
    }
}
