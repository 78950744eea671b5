//! Runs a metadata node as a process. It opens the data directory, issues its own certificate, listens and
//! joins the other nodes. On shutdown it transfers its leadership before it closes the databases.

mod evidence;
mod full_disk;
mod peer_stamps;
pub mod rebuild;
mod restore_setting;
mod start;
mod watch;

use crate::backup::BackupSource;
use crate::clock::Clock;
use crate::config::{MetadFile, Surroundings};
use crate::error::Error;
use crate::http::{self, CallMetrics};
use crate::node::{EnrolmentIssuer, FIRST_GROUP, Metad, MetadParts};
use crate::raft::{GroupConfig, Peers};
use crate::service::ca_keeper::CaKeeper;
use crate::store::{Budget, DataDirectory, Databases, NO_CLUSTER, ca_record};
use futures::future::{BoxFuture, FutureExt as _};
use prometheus::Registry;
use rand::Rng;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio_util::sync::{CancellationToken, DropGuard};
use ullage_model::fat::cluster_ca::CaRow;
use ullage_transport::ca_probe::CaProbe;
use ullage_transport::certificate_authority::TrustError;
use ullage_transport::client::{Client, ClientLimits};
use ullage_transport::cluster_cas::ClusterCas;
use ullage_transport::credentials::{WallClock, keep_issued};
use ullage_transport::expiry;
use ullage_transport::health::{self, Health};
use ullage_transport::identity::Identity;
use ullage_transport::join_key::JoinKey;
use ullage_transport::network::{Listener, Network};
use ullage_transport::server::{ServerLimits, serve};
use ullage_transport::startup::Step;
use ullage_transport::supervisor::Supervisor;
use ullage_transport::ticks;

/// How long a stopping node waits for another node to take over as the leader.
const LEADERSHIP_TRANSFER_TIMEOUT: Duration = Duration::from_secs(5);
/// How often a stopping node checks whether its calls have finished.
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often a starting node logs that it is still waiting to catch up.
const READY_LOG_INTERVAL: Duration = Duration::from_secs(30);

/// A node's external dependencies, which tests and the simulator replace.
pub struct Environment {
    pub network: Arc<dyn Network>,
    pub clock: Arc<dyn Clock>,
    /// The wall clock, used for certificates.
    pub wall: WallClock,
    /// The source of randomness for secrets.
    pub random: Box<dyn Rng + Send>,
    /// Seed for Raft's randomness. `None` uses the operating system's.
    pub raft_seed: Option<u64>,
    /// A memory budget shared with other databases in the process. `None` uses the settings.
    pub budget: Option<Budget>,
    /// Overrides the data directory in the settings.
    pub data: Option<DataDirectory>,
    pub databases: Databases,
    pub surroundings: Surroundings,
    /// Reads the backup that the `restore_` settings describe.
    pub backup: Option<Arc<dyn BackupSource>>,
    pub registry: Registry,
}

/// Runs a node until `stop` is cancelled, then shuts it down gracefully. A damaged replica is rebuilt, and restarts with a new
/// `environment`.
///
/// # Errors
/// Fails if the node cannot start (see [`Node::start`]) or stops permanently while running.
pub fn run<'a>(
    file: &'a MetadFile,
    environment: &'a (dyn Fn() -> Result<Environment, Error> + Sync),
    stop: CancellationToken,
) -> BoxFuture<'a, Result<(), Error>> {
    Box::pin(async move {
        let mut failure: Option<Error> = None;
        let mut rebuilds = 0;
        let mut full_disk = full_disk::FullDisk::default();
        while !stop.is_cancelled() {
            let mut environment = environment()?;
            environment.surroundings.startup.set(Step::Opening);
            Box::pin(restore_in_place(file, &mut environment)).await?;
            let damage = failure.as_ref().and_then(|error| rebuild::damage(file, error));
            if failure.is_none() || (damage.is_some() && rebuilds < start::REBUILDS_MAX) {
                let rebuilding = Box::pin(start::run(file, &mut environment, damage));
                let Some(is_rebuilt) = stop.run_until_cancelled(rebuilding).await else {
                    break;
                };
                if is_rebuilt? {
                    rebuilds += 1;
                    failure = None;
                }
            }
            match failure.take() {
                Some(error) => rebuild::run(file, environment, rebuild::reason(file, error)?, &stop).await?,
                None => failure = full_disk.run_replica(file, environment, &stop).await.err(),
            }
        }
        failure.map_or(Ok(()), |error| rebuild::reason(file, error).map(drop))
    })
}

/// Returns the header with which the gateway in this process names the replica. It is valid before the replica has started.
#[must_use]
pub fn gateway_claim(
    file: &MetadFile,
    surroundings: &Surroundings,
) -> tokio::sync::watch::Receiver<Option<::http::HeaderValue>> {
    if let Some(identity) = DataDirectory::identity_of(&file.data) {
        surroundings
            .replica
            .claim_unread(identity.node, file.advertised());
    }
    surroundings.replica.gateway_claim()
}

async fn restore_in_place(file: &MetadFile, environment: &mut Environment) -> Result<(), Error> {
    let until = environment.backup.as_ref().and_then(|source| source.until());
    let Some(until) = until.filter(|_| file.restore_in_place) else {
        return Ok(());
    };
    start::check_rewind(file, environment).await?;
    let cas = ClusterCas::read(&file.cluster_secret_file).map_err(secret_error)?;
    let node = environment.random.next_u64();
    let client = rebuild::client(&cas, node, &environment.network, &environment.wall)?;
    let has_leader = rebuild::has_leader(file, &client, node).await;
    crate::store::prepare_restore_in_place(&file.data, until, has_leader)
}

async fn run_replica(
    file: &MetadFile,
    mut environment: Environment,
    stop: &CancellationToken,
) -> Result<(), Error> {
    let collector = evidence::Collector::new(file, &mut environment);
    let last_backup = environment.surroundings.last_backup.clone();
    let startup = environment.surroundings.startup.clone();
    let restores = environment.backup.is_some()
        && DataDirectory::identity_of(&file.data).is_none_or(|identity| identity.cluster == NO_CLUSTER);
    startup.set(if restores { Step::Restoring } else { Step::Opening });
    let mut node = Node::start(file, environment)
        .await
        .inspect_err(|_| startup.end())?;
    startup.set(Step::Opening);
    let metad = Arc::clone(node.metad());
    let watched = Arc::clone(&metad);
    let refuted = Box::pin(async move { watch::until_refuted(&watched, &collector).await });
    let stopped = async move {
        let finishing = last_backup.on_request(Box::pin(metad.await_last_backup()));
        stop.run_until_cancelled(finishing).await;
        stop.cancelled().await;
    };
    let failure = tokio::select! {
        () = stopped => None,
        () = refuted => None,
        failure = node.failed() => Some(failure),
    };
    node.stop().await;
    failure.map_or(Ok(()), Err)
}

/// How often a running node is checked for a permanent failure.
const FAILURE_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A running metadata node.
#[derive(Debug)]
pub struct Node {
    metad: Arc<Metad>,
    /// Stops the health endpoint, which shuts down last.
    admin: CancellationToken,
    serving: CancellationToken,
    /// Ends the direct calls in flight when it is dropped.
    direct_calls: DropGuard,
    ready: Arc<AtomicBool>,
    tasks: Supervisor,
    admin_task: Supervisor,
    wrong_secret: oneshot::Receiver<Error>,
}

impl Node {
    /// Waits until the node has stopped permanently, because its secret is wrong, its disk failed, a task panicked
    /// or its state diverged from the other replicas. Recovery needs a restart, and possibly an operator.
    async fn failed(&mut self) -> Error {
        loop {
            if let Some(reason) = self.metad.failure() {
                return Error::Stopped { reason };
            }
            if let Ok(error) = self.wrong_secret.try_recv() {
                return error;
            }
            ticks::pause(FAILURE_POLL_INTERVAL).await;
        }
    }

    /// Opens the node and starts listening. It may still have to wait for other nodes; its health endpoint
    /// reports when it is ready.
    ///
    /// # Errors
    /// Fails if a setting, the cluster secret or the data directory is invalid, or an address is in use.
    pub fn start(file: &MetadFile, environment: Environment) -> BoxFuture<'_, Result<Self, Error>> {
        Box::pin(async move {
            let ca = ClusterCas::read(&file.cluster_secret_file).map_err(secret_error)?;
            Self::start_with_ca(file, ca, environment).await
        })
    }

    /// Like [`Node::start`], but uses `ca` as the cluster's CA.
    pub fn start_with_ca(
        file: &MetadFile,
        ca: ClusterCas,
        environment: Environment,
    ) -> BoxFuture<'_, Result<Self, Error>> {
        Box::pin(async move {
            let Environment {
                network,
                clock,
                wall,
                mut random,
                raft_seed,
                budget,
                data,
                databases,
                surroundings,
                backup,
                registry,
            } = environment;
            let node_metrics = surroundings.node_metrics.clone();
            let (mut config, ca) = (file.node(), Arc::new(ca));
            config.restore_from = backup;
            if let Some(path) = &file.join_key_file {
                JoinKey::read_for(path, &ca).map_err(|error| Error::Setting {
                    key: "join_key_file",
                    reason: error.to_string(),
                })?;
            }
            let metrics_token = file.metrics_token()?;
            // Bind before anything is written: an address that is in use is a configuration error that must
            // be fixed first.
            let listener = listen(&*network, "listen", &file.listen).await?;
            let admin_listener = listen(&*network, "admin_listen", &file.admin_listen).await?;
            let data = match data {
                Some(data) => data,
                None => DataDirectory::open_member(&config.data, FIRST_GROUP, &mut |bytes| {
                    random.fill_bytes(bytes)
                })?
                .with_databases(&databases),
            };
            let data = data.within(&surroundings.outside())?;
            config.surroundings = surroundings;
            if !data.blocks() {
                // A simulated disk does not fill up.
                (config.free_mark_bytes, config.ballast_bytes) = (0, 0);
            }
            let data_path = data.path().to_owned();
            let record = ca_record::load_into(&data_path, &ca)?;
            let identity = Identity::Metad(data.identity().node);
            let credentials = ca.credentials(identity, wall()).map_err(secret_error)?;
            let credentials = credentials.with_wall_clock(Arc::clone(&wall));
            expiry::register_credentials_expiry(&registry, "metad", &credentials)?;
            let client = Client::new(Arc::clone(&network), credentials.clone(), ClientLimits::default());
            let parts = MetadParts {
                data,
                budget: budget.unwrap_or_else(|| {
                    Budget::new(config.cache_bytes, config.write_buffer_bytes)
                        .with_recent_rows(config.recent_bytes)
                }),
                registry: &registry,
                clock,
                random: &mut *random,
                group: GroupConfig::from(file),
                peers: Some(Peers {
                    client,
                    first: file.peers.clone(),
                }),
                raft_seed,
                issuing: Some(EnrolmentIssuer {
                    ca: Arc::clone(&ca),
                    wall: Arc::clone(&wall),
                    join_key: file.join_key_file.clone(),
                }),
            };
            let metrics = CallMetrics::register(&registry)?;
            let metad = Metad::assemble(config, parts).await?;
            let ready = Arc::new(AtomicBool::new(false));
            let endpoint = http::Endpoint {
                address: file.advertised().to_owned(),
                credentials: credentials.clone(),
                wall: Arc::clone(&wall),
                is_ready: Arc::clone(&ready),
            };
            let direct_calls = CancellationToken::new();
            let (router, local_callers) =
                http::servers(&metad, metrics.clone(), endpoint, direct_calls.clone());
            metad.config().surroundings.direct.set(&local_callers);
            let keeper = CaKeeper {
                metad: Arc::clone(&metad),
                probe: CaProbe {
                    network,
                    wall,
                    cas: ca,
                },
                credentials: credentials.clone(),
                data: data_path,
                peers: file.peers.clone(),
            };
            let (serving, admin) = (CancellationToken::new(), CancellationToken::new());
            let health = health_of(&metad, &ready, registry).with_node_metrics(node_metrics);
            let (failed, wrong_secret) = oneshot::channel();
            let limits = ServerLimits {
                connections: crate::connections::limit(),
                ..ServerLimits::default()
            };
            let tasks = metad.tasks.sibling();
            tasks.spawn(
                "server",
                serve(listener, credentials, router, limits, serving.clone()),
            );
            let probing = serving
                .clone()
                .run_until_cancelled_owned(local_callers.probe_while_suspect());
            tasks.spawn("direct calls", probing.map(drop));
            tasks.spawn(
                "certificate renewal",
                keep_certified(keeper, record, failed, serving.clone()),
            );
            tasks.spawn(
                "readiness",
                await_ready(Arc::clone(&metad), Arc::clone(&ready), serving.clone()),
            );
            tasks.spawn(
                "append stream shutdown",
                close_append_streams(Arc::clone(&metad), metrics, limits.drain, serving.clone()),
            );
            let admin_task = tasks.sibling();
            admin_task.spawn(
                "health endpoint",
                health::serve(
                    admin_listener,
                    health.with_metrics_token(metrics_token),
                    admin.clone(),
                ),
            );
            Ok(Self {
                metad,
                admin,
                serving,
                direct_calls: direct_calls.drop_guard(),
                ready,
                tasks,
                admin_task,
                wrong_secret,
            })
        })
    }

    #[must_use]
    pub fn metad(&self) -> &Arc<Metad> {
        &self.metad
    }

    /// Whether the node is ready to serve requests.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.ready.load(Ordering::Acquire) && self.metad.is_ready()
    }

    /// Stops the node gracefully: reports it as not ready, transfers its leadership, lets in-flight requests
    /// finish, and closes the databases.
    pub fn stop(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let Self {
                metad,
                admin,
                serving,
                direct_calls,
                ready,
                tasks,
                admin_task,
                ..
            } = self;
            ready.store(false, Ordering::Release);
            Box::pin(metad.finish_vendor_backup()).await;
            metad.step_down(LEADERSHIP_TRANSFER_TIMEOUT).await;
            metad.backup_exchange().close();
            serving.cancel();
            tasks.join().await;
            drop(direct_calls);
            admin.cancel();
            admin_task.join().await;
            metad.shutdown().await;
        })
    }

    /// Stops the node without notifying its peers, as a crash would, except that the databases are closed.
    pub fn abandon(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            drop(self.direct_calls);
            self.serving.cancel();
            self.admin.cancel();
            for tasks in [&self.tasks, &self.admin_task] {
                tasks.abort();
                tasks.join().await;
            }
            self.metad.shutdown().await;
        })
    }
}

/// The leader never ends its append stream, which would keep a stopping follower's server open for the whole drain timeout.
/// The stream is closed after the last call, because a read may wait for entries, and a forwarded write for this node's
/// acknowledgement.
async fn close_append_streams(
    metad: Arc<Metad>,
    calls: CallMetrics,
    drain: Duration,
    stop: CancellationToken,
) {
    stop.cancelled().await;
    let started = tokio::time::Instant::now();
    loop {
        // Calls still arrive until the clients have learned of the shutdown.
        tokio::time::sleep(DRAIN_POLL_INTERVAL).await;
        if calls.in_flight.get() == 0 || started.elapsed() >= drain {
            break;
        }
    }
    metad.group.close_append_streams();
}

async fn listen(network: &dyn Network, key: &'static str, address: &str) -> Result<Box<dyn Listener>, Error> {
    let listener = network.listen(address).await;
    listener.map_err(|error| Error::Setting {
        key,
        reason: format!("cannot listen on {address}: {error}"),
    })
}

fn health_of(metad: &Arc<Metad>, ready: &Arc<AtomicBool>, registry: Registry) -> Health {
    // Weak references, so that health checks do not keep the databases open.
    let (for_liveness, for_readiness) = (Arc::downgrade(metad), Arc::downgrade(metad));
    let ready = Arc::clone(ready);
    let is_live = move || for_liveness.upgrade().is_some_and(|metad| metad.is_live());
    let is_ready = move || {
        // Without a quorum, a leader keeps its role and a follower remembers its last leader.
        let can_serve = |metad: Arc<Metad>| {
            metad.is_ready() && !metad.lacks_quorum.load(Ordering::Relaxed) && !metad.group.is_sync_stalled()
        };
        ready.load(Ordering::Acquire) && for_readiness.upgrade().is_some_and(can_serve)
    };
    let to_result = |ok: bool, otherwise| if ok { Ok(()) } else { Err(otherwise) };
    Health::new(registry, move || {
        to_result(
            is_ready(),
            "this node has no leader or no quorum, has not caught up with the leader, cannot sync its log, or is shutting down",
        )
    })
    .with_liveness(move || to_result(is_live(), "a component of this node has stopped"))
}

/// Renews the node's certificates and follows rotations of the secret. Reports a wrong secret to `failed`.
async fn keep_certified(
    keeper: CaKeeper,
    record: Option<CaRow>,
    failed: oneshot::Sender<Error>,
    stop: CancellationToken,
) {
    let CaProbe { cas, wall, .. } = keeper.probe.clone();
    let renewing = keep_issued(keeper.credentials.clone(), cas, wall, stop);
    tokio::select! {
        biased;
        () = renewing => {}
        // The receiver is gone only if the node is already stopping.
        error = Box::pin(keeper.run(record)) => drop(failed.send(error)),
    }
}

/// Marks the node as ready once it has caught up with its cluster.
async fn await_ready(metad: Arc<Metad>, ready: Arc<AtomicBool>, stop: CancellationToken) {
    loop {
        let caught_up = tokio::select! {
            () = stop.cancelled() => return,
            caught_up = metad.group.ready(READY_LOG_INTERVAL) => caught_up,
        };
        match caught_up {
            Ok(()) => {
                tracing::info!(node = format!("{:016x}", metad.node()), cluster = %metad.cluster(), "metadata node is ready");
                ready.store(true, Ordering::Release);
                return;
            }
            Err(Error::Stopped { reason }) => {
                tracing::error!(reason, "this node's Raft group has stopped");
                return;
            }
            Err(error) => tracing::warn!(%error, "still waiting to join and catch up with the cluster"),
        }
    }
}

fn secret_error(error: TrustError) -> Error {
    Error::Setting {
        key: "cluster_secret_file",
        reason: error.to_string(),
    }
}
