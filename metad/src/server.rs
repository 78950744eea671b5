//! Runs a metadata node as a process. It opens the data directory, issues its own certificate, listens and
//! joins the other nodes. On shutdown it transfers its leadership before it closes the databases.
//!
//! The node of a standalone store runs in the same way, but has no certificate, ports or peers.

mod evidence;
mod full_disk;
mod member;
mod peer_stamps;
mod preview;
pub mod rebuild;
mod start;
mod watch;

use crate::backup::BackupSource;
use crate::clock::Clock;
use crate::config::{MetadFile, Surroundings};
use crate::error::Error;
use crate::http::StandaloneCalls;
use crate::node::{FIRST_GROUP, Metad, MetadParts};
use crate::raft::GroupConfig;
use crate::store::{Budget, DataDirectory, Databases, RECOVERED};
use futures::future::{BoxFuture, FutureExt as _};
use member::Ports;
use prometheus::Registry;
use rand::Rng;
use start::Outcome;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio_util::sync::{CancellationToken, DropGuard};
use ullage_transport::ca_probe::CaProbe;
use ullage_transport::certificate_authority::TrustError;
use ullage_transport::cluster_cas::ClusterCas;
use ullage_transport::credentials::WallClock;
use ullage_transport::network::{Listener, Network};
use ullage_transport::startup::Step;
use ullage_transport::supervisor::Supervisor;
use ullage_transport::ticks;

/// How long a stopping node waits for another node to take over as the leader.
const LEADERSHIP_TRANSFER_TIMEOUT: Duration = Duration::from_secs(5);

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
    /// Set in a standalone store.
    pub standalone: Option<Standalone>,
}

/// What the node of a standalone store has in place of a cluster.
#[derive(Clone, Debug)]
pub struct Standalone {
    pub calls: StandaloneCalls,
    /// The replication factor of the `STANDARD` class in a new store.
    pub first_copies: u32,
    /// Cancelled once the store's gateway has opened its session.
    pub is_open: CancellationToken,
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
            let mut next = environment()?;
            next.surroundings.startup.set(Step::Opening);
            crate::store::preview::end(&file.data, crate::recovery::restore::verify_saved)?;
            let damage = failure.as_ref().and_then(|error| rebuild::damage(file, error));
            if failure.is_none() || (damage.is_some() && rebuilds < start::REBUILDS_MAX) {
                let deciding = Box::pin(start::run(file, &mut next, damage));
                match stop.run_until_cancelled(deciding).await.transpose()? {
                    None => break,
                    Some(Outcome::Kept) => {}
                    Some(Outcome::Replaced) => (rebuilds, failure) = (rebuilds + 1, None),
                    Some(Outcome::Preview(mut start, verdict)) => {
                        failure = None;
                        preview::run(file, environment, Box::pin(start.until_changed(verdict)), &stop)
                            .await?;
                        next.surroundings.replica.clear();
                        continue;
                    }
                }
            }
            match failure.take() {
                Some(error) => rebuild::run(file, next, rebuild::reason(file, error)?, &stop).await?,
                None => failure = full_disk.run_replica(file, next, &stop).await.err(),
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

async fn run_replica(
    file: &MetadFile,
    mut environment: Environment,
    stop: &CancellationToken,
) -> Result<(), Error> {
    let collector = evidence::Collector::new(file, &mut environment);
    let last_backup = environment.surroundings.last_backup.clone();
    let startup = environment.surroundings.startup.clone();
    let restores = file.data.join(RECOVERED).exists();
    startup.set(if restores { Step::Restoring } else { Step::Opening });
    let mut node = Node::start(file, environment)
        .await
        .inspect_err(|_| startup.end())?;
    startup.set(Step::Opening);
    let metad = Arc::clone(node.metad());
    let watched = Arc::clone(&metad);
    let refuted = Box::pin(async move { watch::until_refuted(&watched, &collector).await });
    let stopped = async move {
        let finishing = last_backup.on_request(Box::pin(async {
            if metad.has_backup_keys() {
                metad.await_last_backup().await;
            }
        }));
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
    /// What [`Node::serve_alone`] needs, until it is called.
    unserved: Option<(Standalone, Registry, CancellationToken)>,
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
    /// reports when it is ready. The node of a standalone store is the leader when this returns.
    ///
    /// # Errors
    /// Fails if a setting, the cluster secret or the data directory is invalid, or an address is in use.
    pub fn start(file: &MetadFile, environment: Environment) -> BoxFuture<'_, Result<Self, Error>> {
        Box::pin(async move {
            let ca = match environment.standalone {
                Some(_) => None,
                None => Some(ClusterCas::read(&file.cluster_secret_file).map_err(secret_error)?),
            };
            Self::open(file, ca, environment).await
        })
    }

    /// Like [`Node::start`], but uses `ca` as the cluster's CA.
    pub fn start_with_ca(
        file: &MetadFile,
        ca: ClusterCas,
        environment: Environment,
    ) -> BoxFuture<'_, Result<Self, Error>> {
        Self::open(file, Some(ca), environment)
    }

    fn open(
        file: &MetadFile,
        ca: Option<ClusterCas>,
        mut environment: Environment,
    ) -> BoxFuture<'_, Result<Self, Error>> {
        Box::pin(async move {
            // Bind before anything is written: an address that is in use is a configuration error that must
            // be fixed first.
            let ports = match ca {
                Some(cas) => {
                    let probe = CaProbe {
                        network: Arc::clone(&environment.network),
                        wall: Arc::clone(&environment.wall),
                        cas: Arc::new(cas),
                    };
                    Some(Ports::bind(file, probe).await?)
                }
                None => None,
            };
            let data = open_directory(file, &mut environment)?;
            let (registry, standalone) = (environment.registry, environment.standalone);
            let member = ports.map(|ports| ports.certify(&data, &registry)).transpose()?;
            let mut config = file.node();
            let preview = environment.surroundings.replica.preview();
            config.is_preview = preview.is_some();
            config.surroundings = environment.surroundings;
            if let Some(standalone) = &standalone {
                config.first_copies = standalone.first_copies;
            }
            if !data.blocks() {
                // A simulated disk does not fill up.
                (config.free_mark_bytes, config.ballast_bytes) = (0, 0);
            }
            let parts = MetadParts {
                data,
                budget: environment.budget.unwrap_or_else(|| {
                    Budget::new(config.cache_bytes, config.write_buffer_bytes)
                        .with_recent_rows(config.recent_bytes)
                }),
                registry: &registry,
                clock: environment.clock,
                random: &mut *environment.random,
                group: GroupConfig {
                    preview,
                    ..GroupConfig::from(file)
                },
                peers: member.as_ref().map(|member| member.peers(file)),
                raft_seed: environment.raft_seed,
                issuing: member.as_ref().map(|member| member.issuer(file)),
            };
            let metad = Metad::assemble(config, parts).await?;
            let (failed, wrong_secret) = oneshot::channel();
            let direct_calls = CancellationToken::new();
            let mut node = Self {
                admin: CancellationToken::new(),
                serving: CancellationToken::new(),
                direct_calls: direct_calls.clone().drop_guard(),
                ready: Arc::default(),
                tasks: metad.tasks.sibling(),
                admin_task: metad.tasks.sibling(),
                metad,
                wrong_secret,
                unserved: None,
            };
            if let Some(member) = member {
                member.serve(file, &node, registry.clone(), direct_calls.clone(), failed);
            }
            node.unserved = standalone.map(|standalone| (standalone, registry, direct_calls));
            if !node.metad.is_preview()
                && let Err(error) = node.serve_alone().await
            {
                node.stop().await;
                return Err(error);
            }
            Ok(node)
        })
    }

    /// Takes over as the leader, and then serves the direct calls and the metrics of a standalone store.
    async fn serve_alone(&mut self) -> Result<(), Error> {
        let Some((standalone, registry, closed)) = self.unserved.take() else {
            return Ok(());
        };
        let metad = &self.metad;
        // The gateway's session outlasts a replica that is reopened, so it does not present its KEK again.
        let is_open = standalone.is_open.is_cancelled();
        metad.is_kek_accepted.store(is_open, Ordering::Relaxed);
        metad.wait_for_leadership().await?;
        let node_metrics = metad.config().surroundings.node_metrics.as_ref();
        let exported = node_metrics.map(|metrics| metrics.export(registry));
        let calls = standalone.calls.serve(metad, closed, self.serving.clone())?;
        self.tasks
            .spawn("direct calls", calls.map(move |()| drop(exported)));
        self.ready.store(true, Ordering::Release);
        Ok(())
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
            if !metad.is_preview() {
                Box::pin(metad.finish_vendor_backup()).await;
            }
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

fn open_directory(file: &MetadFile, environment: &mut Environment) -> Result<DataDirectory, Error> {
    let random = &mut |bytes: &mut [u8]| environment.random.fill_bytes(bytes);
    let data = match (environment.data.take(), &environment.standalone) {
        (Some(data), _) => data,
        (None, None) => DataDirectory::open_member(&file.data, FIRST_GROUP, random)?
            .with_databases(&environment.databases),
        (None, Some(_)) => {
            if let Some(path) = &environment.surroundings.cluster_data
                && !file.data.exists()
            {
                // The group would refuse too, but only after an empty directory has taken the place of the missing one.
                return Err(Error::MetadataMissing {
                    path: file.data.clone(),
                    data: path.display().to_string(),
                });
            }
            DataDirectory::open(&file.data, FIRST_GROUP, random)?
        }
    };
    data.within(&environment.surroundings.outside())
}

async fn listen(network: &dyn Network, key: &'static str, address: &str) -> Result<Box<dyn Listener>, Error> {
    let listener = network.listen(address).await;
    listener.map_err(|error| Error::Setting {
        key,
        reason: format!("cannot listen on {address}: {error}"),
    })
}

fn secret_error(error: TrustError) -> Error {
    Error::Setting {
        key: "cluster_secret_file",
        reason: error.to_string(),
    }
}
