//! Starts a replication group: opens its databases, creates its Raft and spawns its tasks.

use super::{Group, StoppableTask};
use crate::config::{GroupConfig, GroupParts, Peers};
use crate::core::{Core, stopped};
use crate::digest::DigestPoints;
use crate::divergence::Divergence;
use crate::health::Health;
use crate::link::{AddressBook, Link, LocalNode};
use crate::log_store::LogStore;
use crate::network::Network;
use crate::quorum::Quorum;
use crate::recovery::{OpenedReplica, RunningReplica};
use crate::retention::{LogTrimmer, Retention, cover_purged};
use crate::rounds::ReadIndexRounds;
use crate::runtime::{seeded, supervised};
use crate::snapshot_receiver::SnapshotReceiveSlot;
use crate::snapshot_sender::Verifier;
use crate::state_machine::{APPLIED_ROW, RAFT_ROWS, StateMachine};
use crate::status::Leadership;
use crate::types::TypeConfig;
use crate::{
    auto_promotion, comparison, condition, discovery, formation, log_check, scrub, succession, tasks,
};
use futures::future::BoxFuture;
use openraft::storage::RaftLogStorage as _;
use openraft::{Raft, ServerState};
use parking_lot::Mutex;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;
use ullage_metad_store::{Budget, DataDirectory, Error, LogDatabase, States, Steps, run_blocking};
use ullage_transport::supervisor::Supervisor;

impl Group {
    /// Opens the group in `parts.data`, or creates it.
    ///
    /// A single-node group (no `parts.peers`) is bootstrapped on first start, and this function returns once
    /// the node is the leader and has re-applied its log. A member of a larger group is only running when
    /// this function returns. To make progress it must be reachable by its peers ([`crate::peer_api`]);
    /// see [`Group::ready`].
    ///
    /// # Errors
    /// Fails if the directory, a database or a setting is invalid, or if recovery times out.
    pub fn start(config: &GroupConfig, parts: GroupParts) -> BoxFuture<'_, Result<Self, Error>> {
        Box::pin(async move {
            let is_single_node = parts.peers.is_none();
            let seed = parts.seed;
            let opening: BoxFuture<'_, _> = Box::pin(Self::open(config, parts));
            let group = seeded(seed, opening).await?;
            if !is_single_node || config.preview.is_some() {
                return Ok(group);
            }
            match group.become_sole_leader(config).await {
                Ok(()) => Ok(group),
                Err(error) => {
                    group.shutdown().await;
                    Err(error)
                }
            }
        })
    }

    /// Quarantines the data directory if its content turns out to be corrupt.
    async fn open(config: &GroupConfig, parts: GroupParts) -> Result<Self, Error> {
        let data = Arc::clone(&parts.data);
        let health = Health::default();
        let opened = Self::assemble(config, parts, health.clone()).await;
        let Err(error) = opened else { return opened };
        // openraft reports the errors of the stores only as text, but they have recorded any damage.
        health.record_error(&error);
        let Some(reason) = health.reason() else {
            return Err(error);
        };
        let (path, node, blocks) = (data.path().to_path_buf(), data.identity().node, data.blocks());
        let quarantine_reason = reason.clone();
        run_blocking(blocks, move || data.quarantine(&quarantine_reason)).await??;
        Err(Error::Quarantined { path, node, reason })
    }

    async fn assemble(config: &GroupConfig, parts: GroupParts, health: Health) -> Result<Self, Error> {
        let GroupParts {
            data,
            budget,
            machine,
            metrics,
            steps,
            peers,
            recovery,
            ..
        } = parts;
        let identity = data.identity();
        let raft_config = Arc::new(config.raft(identity)?);
        let (log, states) = open_stores(&data, &budget, &steps).await?;
        let states = Arc::new(states);
        let open_mirrors = {
            let (data, recovery, health) = (Arc::clone(&data), recovery.clone(), health.clone());
            move || match recovery {
                Some(recovery) => recovery
                    .open_mirror(&data, &log, health)
                    .map(|mirrors| (log, mirrors)),
                None => Ok((log, None)),
            }
        };
        let (log, mirrors) = run_blocking(data.blocks(), open_mirrors).await??;
        let (open, closed) = mpsc::channel(1);
        let tasks = Supervisor::default();
        let mut log = LogStore::new(
            log,
            Arc::clone(data.high_water()),
            mirrors.clone(),
            metrics.clone(),
            &tasks,
        )?
        .with_health(health.clone())
        .with_guard(open.clone());
        let log_database = log.database();
        let digests = Arc::new(DigestPoints::every(config.digest_every_entries));
        let (shared_states, shared_digests) = (Arc::clone(&states), Arc::clone(&digests));
        let mut state_machine = StateMachine::new(shared_states, machine, shared_digests, metrics.clone())?
            .with_health(health.clone())
            .with_log(log.clone())
            .with_guard(open);
        cover_purged(&mut log, &mut state_machine, &states, &metrics).await?;
        let last_entry = log.get_log_state().await.map_err(stopped)?.last_log_id;
        let opened = OpenedReplica {
            data: data.path(),
            is_empty: last_entry.is_none() && states.current().raft_row(APPLIED_ROW)?.is_none(),
            states: &states,
        };
        let restored = match &recovery {
            Some(recovery) => recovery.first_state(opened).await?,
            None => None,
        };
        let me = Arc::new(LocalNode::new(identity));
        let idle = Duration::from_millis(config.idle_ms);
        let link = peers.as_ref().map(|peers| Link {
            client: peers.client.clone(),
            me: Arc::clone(&me),
            book: Arc::new(AddressBook::default()),
            idle,
            in_flight_peak: metrics.appends_in_flight_most.clone(),
            peer_seconds: metrics.peer_seconds.clone(),
            granting: Arc::default(),
            divergence: Arc::default(),
            checksums: Arc::default(),
            read_demands: Arc::default(),
            verifier: Arc::new(Verifier::new(health.clone())),
        });
        let network = Network::new(link.clone());
        let raft = Raft::new(identity.node, raft_config, network, log.clone(), state_machine);
        let raft = supervised(&tasks, raft).await.map_err(stopped)?;
        let log_trimmer = spawn_log_trimmer(&tasks, config, &raft, log, &states);
        let lease = Duration::from_millis(config.election_max_ms);
        let quorum = Quorum::new(identity.node, link.clone(), lease);
        let core = Arc::new(Core {
            config: config.clone(),
            me,
            server: raft.server_metrics(),
            all: raft.metrics(),
            appends_closed: CancellationToken::new(),
            rounds: ReadIndexRounds::new(raft.clone(), quorum, metrics.clone(), tasks.sibling()),
            raft,
            states,
            digests,
            link,
            health,
            conditions: condition::Conditions::default(),
            known_clones: Arc::default(),
            metrics,
            mirrors,
            receiving: SnapshotReceiveSlot::default(),
            alone: restored.is_some(),
            restored: Mutex::new(restored),
            membership_lock: tokio::sync::Mutex::default(),
            idle,
            data,
        });
        Divergence::attach(&core, &log_database);
        let stop = watch::Sender::new(false);
        let leadership = start_tasks(&tasks, &core, Weak::clone(&log_database), peers, &stop);
        Ok(Self {
            core,
            leadership,
            stop,
            tasks,
            log_trimmer,
            closed,
            log: log_database,
        })
    }

    async fn become_sole_leader(&self, config: &GroupConfig) -> Result<(), Error> {
        if !self.core.initialised().await? {
            if let Some(path) = self
                .core
                .data
                .cluster_data()
                .filter(|_| self.core.restored().is_none())
            {
                return Err(Error::MetadataMissing {
                    path: self.core.data.path().to_owned(),
                    data: path.display().to_string(),
                });
            }
            self.core.found_alone().await?;
        }
        let timeout = Duration::from_millis(config.recovery_ms);
        self.core
            .raft
            .wait_for_recovery(Some(timeout))
            .await
            .map_err(stopped)?;
        let leads = |metrics: &openraft::RaftMetrics<TypeConfig>| metrics.state == ServerState::Leader;
        self.core
            .raft
            .wait(Some(timeout))
            .metrics(leads, "waiting to become the leader")
            .await
            .map_err(stopped)?;
        Ok(())
    }
}

/// Opens both databases concurrently, because most of the time is spent waiting for syncs.
async fn open_stores(
    data: &Arc<DataDirectory>,
    budget: &Budget,
    steps: &Steps,
) -> Result<(LogDatabase, States), Error> {
    let check = {
        let (data, budget) = (Arc::clone(data), budget.clone());
        move || log_check::check(&data, &budget)
    };
    run_blocking(data.blocks(), check).await??;
    let open_log = {
        let (data, budget, steps) = (Arc::clone(data), budget.clone(), steps.clone());
        move || data.open_log(&budget, steps)
    };
    let open_states = {
        let (data, budget, steps) = (Arc::clone(data), budget.clone(), steps.clone());
        move || data.open_states(&budget, steps, RAFT_ROWS)
    };
    let blocks = data.blocks();
    let (log, states) = tokio::join!(run_blocking(blocks, open_log), run_blocking(blocks, open_states));
    let (log, states) = (log??, states??);
    // This covers a log that was lost together with its high-water mark.
    if log.vote()?.is_none() && states.current().raft_row(APPLIED_ROW)?.is_some() {
        return Err(Error::damaged(
            &data.log_path(),
            "the log is missing, although the state is not",
        ));
    }
    Ok((log, states))
}

fn spawn_log_trimmer(
    supervisor: &Supervisor,
    config: &GroupConfig,
    raft: &Raft<TypeConfig, StateMachine>,
    log: LogStore,
    states: &Arc<States>,
) -> StoppableTask {
    let retention = Retention {
        snapshot_after_bytes: config.snapshot_after_bytes,
        keep_bytes: config.keep_log_bytes,
        // A transfer gets a few attempts to resume.
        hold_timeout: 3 * Duration::from_millis(config.idle_ms),
    };
    let trimmer = LogTrimmer {
        raft: raft.clone(),
        log,
        states: Arc::clone(states),
        retention,
        space: config.space.clone(),
    };
    let (stop, stopping) = oneshot::channel();
    let task = supervisor.sibling();
    task.spawn("log trimming", trimmer.run(stopping));
    StoppableTask { stop, task }
}

/// Starts the member's background tasks, which track the leadership, form or join a group and, on the leader,
/// manage the membership.
fn start_tasks(
    supervisor: &Supervisor,
    core: &Arc<Core>,
    log: Weak<LogDatabase>,
    peers: Option<Peers>,
    stop: &watch::Sender<bool>,
) -> watch::Receiver<Leadership> {
    let (leadership_sender, leadership) = watch::channel(core.leadership());
    let spawn = |name: &str, work: BoxFuture<'static, ()>| {
        let mut stop = stop.subscribe();
        supervisor.spawn(name, async move {
            tokio::select! {
                () = work => (),
                _ = stop.wait_for(|stop| *stop) => (),
            }
        });
    };
    spawn(
        "leader watch",
        Box::pin(tasks::watch_leader(Arc::clone(core), leadership_sender)),
    );
    spawn(
        "quarantine",
        Box::pin(tasks::quarantine_on_failure(Arc::clone(core))),
    );
    spawn("format marker", Box::pin(tasks::mark_format(Arc::clone(core))));
    spawn(
        "high-water mark",
        Box::pin(tasks::sync_high_water(Arc::clone(core))),
    );
    if let Some(mirrors) = core.mirrors.clone() {
        spawn(
            "metadata mirror",
            mirrors.maintain(RunningReplica {
                core: Arc::clone(core),
                log: Weak::clone(&log),
            }),
        );
    }
    spawn(
        "tombstone removal",
        Box::pin(tasks::remove_tombstones(Arc::clone(core))),
    );
    spawn("metadata scrub", Box::pin(scrub::run(Arc::clone(core), log)));
    spawn("replica condition", Box::pin(condition::run(Arc::clone(core))));
    if let Some(peers) = peers.filter(|_| core.config.preview.is_none()) {
        spawn(
            "voter promotion",
            Box::pin(auto_promotion::run(Arc::clone(core), peers.first.clone())),
        );
        spawn(
            "succession",
            Box::pin(succession::run(Arc::clone(core), peers.first.clone())),
        );
        spawn(
            "peer discovery",
            Box::pin(discovery::run(Arc::clone(core), peers.first.clone())),
        );
        spawn(
            "formation",
            Box::pin(formation::run(Arc::clone(core), peers.first)),
        );
        spawn(
            "membership changes",
            Box::pin(tasks::finish_membership_changes(Arc::clone(core))),
        );
        spawn("replica comparison", Box::pin(comparison::run(Arc::clone(core))));
    }
    leadership
}
