//! Opens a node's parts, creates the first rows of a new cluster, and shuts the node down.

use super::task_states::TaskStates;
use super::vendor_backups::VendorBackups;
use super::{DEFAULT_CLASS, EnrolmentIssuer, Metad};
use crate::access_tokens::AccessTokenSigner;
use crate::clock::Clock;
use crate::config::MetadConfig;
use crate::error::Error;
use crate::propose::{ProposalLimits, Proposer};
use crate::raft::{Group, GroupConfig, GroupParts, Metrics, ModelMachine, Peers};
use crate::reads::Reads;
use crate::recovery::{Recovery, RecoveryConfig};
use crate::space::Space;
use crate::store::{Budget, DataDirectory, Steps};
use futures::future::BoxFuture;
use prometheus::Registry;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{Mutex, Notify, Semaphore, watch};
use ullage_model::command::Command;
use ullage_model::fat::legacy::ClassRow1;
use ullage_model::fat::query;
use ullage_model::fat::rows::InlineRow;
use ullage_model::limits::CHUNK_BYTES_DEFAULT;
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;

/// How long a linearizable read waits for its confirmation.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// The limit on concurrent queries that read many rows.
const LONG_QUERIES_MAX: usize = 256;
/// The maximum number of short queries that read from the disk at once. Together with the long ones, they leave a quarter of
/// Tokio's 512 blocking threads for the Raft log.
const DISK_QUERIES_MAX: usize = 128;
/// How long a shutdown waits for calls in flight.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// The dependencies of a node, other than its settings.
pub struct MetadParts<'a> {
    pub data: DataDirectory,
    /// The memory budget that is shared with other databases.
    pub budget: Budget,
    pub registry: &'a Registry,
    pub clock: Arc<dyn Clock>,
    /// The source of the seeds for the node's secrets.
    pub random: &'a mut (dyn Rng + Send),
    pub group: GroupConfig,
    /// The client for other members, and the initial members. `None` creates a single-node group without a
    /// network.
    pub peers: Option<Peers>,
    /// The seed for Raft's randomness. `None` uses the operating system's.
    pub raft_seed: Option<u64>,
    /// Enrols vendors. `None` in a standalone store.
    pub issuing: Option<EnrolmentIssuer>,
}

impl Metad {
    /// Opens the node without starting its background tasks.
    pub(crate) async fn open(config: MetadConfig, parts: MetadParts<'_>) -> Result<Arc<Self>, Error> {
        let MetadParts {
            data,
            budget,
            registry,
            clock,
            random,
            group,
            peers,
            raft_seed,
            issuing,
        } = parts;
        let client = peers.as_ref().map(|peers| peers.client.clone());
        let blocks = data.blocks();
        let (mut seed, mut secrets_seed) = ([0; 32], [0; 32]);
        random.fill_bytes(&mut seed);
        random.fill_bytes(&mut secrets_seed);
        let space = Space::open(data.path(), config.free_mark_bytes, config.ballast_bytes)?;
        let space = Arc::new(space.known_full(data.is_full()));
        let token_signer = AccessTokenSigner::open(data.path(), seed)?;
        let metrics = Metrics::register(registry)?;
        let vendor_backups = VendorBackups::new(&config, random.next_u64());
        let recovery = RecoveryConfig {
            site: config.surroundings.mirror_site(),
            is_mirror_enabled: config.mirror,
            is_preview: config.is_preview,
            local_marks: vendor_backups.local_marks(&config, issuing.as_ref()),
            blocks,
        };
        let recovery = Arc::new(Recovery::new(recovery, registry)?);
        let parts = GroupParts {
            data: Arc::new(data),
            budget,
            machine: Arc::new(ModelMachine),
            metrics,
            steps: Steps::default(),
            peers,
            recovery: Some(Arc::clone(&recovery) as _),
            seed: raft_seed,
        };
        let group = GroupConfig {
            space: space.watch_available(),
            ..group
        };
        let group = Arc::new(Group::start(&group, parts).await?);
        let proposer =
            Proposer::new(Arc::clone(&group), ProposalLimits::default()).with_clock(Arc::clone(&clock));
        let reads = Reads::new(Arc::clone(&group), READ_TIMEOUT);
        Ok(Arc::new(Self {
            config,
            tasks: group.tasks.sibling(),
            group,
            recovery,
            proposer,
            reads,
            token_signer: Arc::new(token_signer),
            leadership: parking_lot::Mutex::default(),
            taking_over: Mutex::default(),
            is_saved_before_raise: Arc::default(),
            bootstrapped_cluster: AtomicBool::new(false),
            cluster_id: OnceLock::new(),
            client,
            blocks,
            issuing,
            random: parking_lot::Mutex::new(StdRng::from_seed(secrets_seed)),
            clock,
            space,
            allocation: Mutex::default(),
            kek: Mutex::default(),
            long_queries: Arc::new(Semaphore::new(LONG_QUERIES_MAX)),
            disk_queries: Arc::new(Semaphore::new(DISK_QUERIES_MAX)),
            is_disk_slow: Arc::default(),
            vendor_backups,
            preview: Default::default(),
            comparisons: Default::default(),
            scratch: parking_lot::Mutex::default(),
            scratch_requested: Notify::new(),
            task_states: TaskStates::default(),
            lacks_quorum: AtomicBool::new(false),
            is_kek_accepted: AtomicBool::new(false),
            is_established: AtomicBool::new(false),
            is_witnessed: AtomicBool::new(false),
            pending_changes: Default::default(),
            is_checkpoint_requested: AtomicBool::new(false),
            wake: Notify::new(),
            stop: watch::Sender::new(false),
        }))
    }

    /// Stops the background tasks and the Raft group. Calls in flight get an unknown outcome. The caller
    /// should hold the last handle, because only then are the databases closed cleanly.
    pub fn shutdown(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.stop.send_replace(true);
            self.backup_exchange().close();
            self.tasks.join().await;
            if self.group.is_sole_voter_and_leader() {
                self.save_time_before_leaving().await;
            }
            let Some(Self {
                group,
                proposer,
                reads,
                ..
            }) = last_handle(self).await
            else {
                tracing::warn!(
                    "the metadata service is still in use at shutdown; its databases will recover at the next start"
                );
                return;
            };
            drop((proposer, reads));
            if let Some(group) = Arc::into_inner(group) {
                group.shutdown().await;
            }
        })
    }

    /// Creates the cluster's initial rows if they do not exist yet.
    pub(crate) async fn initialise(&self) -> Result<(), Error> {
        if query::cluster(&**self.stale())?.is_some() {
            return Ok(());
        }
        let standard = ClassRow1 {
            name: DEFAULT_CLASS.to_owned(),
            copies: self.config.first_copies,
            zones: 0,
            device_class: None,
            max_price: None,
            chunk_bytes: CHUNK_BYTES_DEFAULT,
            pieces: 1,
            settings_version: 0,
        };
        let inline = InlineRow {
            cap_bytes: self.config.first_inline_bytes,
            budget_bytes: self.config.inline_budget_bytes_max,
            used_bytes: 0,
        };
        let command = Command::Initialise {
            cluster: self.cluster(),
            classes: vec![standard],
            inline,
        };
        match self.propose(&command).await? {
            Reply::Done => {
                self.bootstrapped_cluster.store(true, Ordering::Relaxed);
                Ok(())
            }
            Reply::Refused(rejection) if matches!(rejection.clone().rendered(), Rejection::Cluster(_)) => {
                Ok(())
            }
            other => Err(Error::Setting {
                key: "initial cluster settings",
                reason: format!("{other:?}"),
            }),
        }
    }
}

/// Waits until `handle` is the last reference, and unwraps it. Metric scrapes and calls drop their references
/// quickly.
async fn last_handle(mut handle: Arc<Metad>) -> Option<Metad> {
    let deadline = tokio::time::Instant::now() + SHUTDOWN_TIMEOUT;
    loop {
        handle = match Arc::try_unwrap(handle) {
            Ok(metad) => return Some(metad),
            Err(shared) if tokio::time::Instant::now() < deadline => shared,
            Err(_) => return None,
        };
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}
