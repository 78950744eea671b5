//! A simulated metadata node: `ullage_metad::server` on a simulated disk.

mod damage;

use crate::machine::create_secret_file;
use crate::network::SimulatedNetwork;
use crate::plan::{Defect, Host, Plan, sub_generator};
use crate::raft::{PORT, cluster_ca, disk_of, metad_addresses};
use crate::time::{HostClock, wall_clock};
use parking_lot::Mutex;
use prometheus::Registry;
use rand::Rng;
use rand::rngs::StdRng;
use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use ullage_metad::Error;
use ullage_metad::backup::BackupSource;
use ullage_metad::config::{MetadFile, RaftSection, Surroundings, VendorsSection};
use ullage_metad::node::Metad;
use ullage_metad::server::{self, Environment, Node, rebuild};
use ullage_metad::store::{Budget, DataDirectory, Databases, NO_CLUSTER, quarantine};
use ullage_metad_test_utils::{DiskBehaviour, MemoryDisk};
use ullage_model::command::Command;
use ullage_protocol::members::MembersRequest;
use ullage_transport::client::{Client, ClientLimits};
use ullage_transport::cluster_cas::ClusterCas;
use ullage_transport::credentials::Credentials;
use ullage_transport::identity::Identity;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The state that a metadata node needs for each start. It survives crashes.
#[derive(Clone)]
pub struct MetadHost {
    pub number: usize,
    pub disk: MemoryDisk,
    data: PathBuf,
    plan: Arc<Plan>,
    voters: Arc<Mutex<Vec<u64>>>,
    running: Arc<Mutex<Weak<Metad>>>,
    starts: Arc<Mutex<u64>>,
    restore_from: Arc<Mutex<Option<Arc<dyn BackupSource>>>>,
}

impl MetadHost {
    pub fn new(number: usize, plan: &Arc<Plan>, scratch: &Path) -> Self {
        Self {
            number,
            disk: disk_of(plan, number, scratch),
            data: scratch.join(Host::Metad(number).to_string()).join("data"),
            voters: Arc::default(),
            plan: Arc::clone(plan),
            running: Arc::default(),
            starts: Arc::default(),
            restore_from: Arc::default(),
        }
    }

    /// Discards data that was not durable. Runs with storage faults distinguish a killed process from a power cut.
    pub fn crash(&self) {
        if self.plan.storage.is_some() && !self.plan.silent_crashes {
            self.disk.write_back();
        }
        self.disk.crash();
    }

    /// Returns the voters that the node has last listed, in a run with storage faults or a disaster.
    pub fn voters(&self) -> Vec<u64> {
        self.voters.lock().clone()
    }

    /// Returns the node if it is running.
    pub fn metad(&self) -> Option<Arc<Metad>> {
        self.running.lock().upgrade()
    }

    fn has_cluster(&self) -> bool {
        DataDirectory::identity_of(&self.data).is_some_and(|identity| identity.cluster != NO_CLUSTER)
    }

    fn new_random(&self) -> StdRng {
        let start = count_start(&self.starts);
        sub_generator(self.plan.seed, 1_000 * (self.number as u64 + 1) + start)
    }

    /// Each preview gets new databases, whose files are deleted with its directory.
    fn databases(&self) -> Databases {
        let own = self.data.clone();
        let disk = self.disk.clone();
        Databases(Some(Arc::new(move |data| {
            Arc::new(match data == own.as_path() {
                true => disk.clone(),
                false => MemoryDisk::new(0, DiskBehaviour::default(), data.join("scratch")),
            })
        })))
    }

    fn environment(&self, mut random: StdRng) -> Environment {
        let drift_permille = self.plan.drift_permille(Host::Metad(self.number));
        Environment {
            standalone: None,
            network: Arc::new(SimulatedNetwork::default()),
            clock: Arc::new(HostClock::starting(drift_permille)),
            wall: wall_clock(),
            backup: self.restore_from.lock().clone(),
            surroundings: Surroundings::default(),
            raft_seed: Some(random.next_u64()),
            random: Box::new(random),
            budget: Some(Budget::new(1 << 20, 1 << 20)),
            data: None,
            databases: Databases::default(),
            registry: Registry::new(),
        }
    }
}

/// Increments a host's start counter and returns the new value.
pub fn count_start(starts: &Mutex<u64>) -> u64 {
    let mut starts = starts.lock();
    *starts += 1;
    *starts
}

/// Runs the node until it is killed. Like `server::run`, it replaces a damaged replica once the others have a leader.
pub async fn run(host: MetadHost) -> anyhow::Result<()> {
    let file = settings(&host);
    let is_restored = host.restore_from.lock().is_some();
    if is_restored {
        Box::pin(run_preview(&host, &file)).await?;
    }
    let ca = Arc::new(cluster_ca()?);
    loop {
        let Err(error) = run_replica(&host, &file, Arc::clone(&ca).into()).await;
        let reason = rebuild::reason(&file, error)?;
        tracing::error!(reason, "the replica waits to be rebuilt");
        let wall = wall_clock();
        let credentials = Credentials::issued_by(&ca, Identity::Metad(0), wall())?.with_wall_clock(wall);
        let client = Client::new(
            Arc::new(SimulatedNetwork::default()),
            credentials,
            ClientLimits::default(),
        );
        loop {
            sleep(POLL_INTERVAL).await;
            if rebuild::has_leader(&file, &client, 0, false).await {
                match quarantine::move_aside(&host.data, &reason) {
                    Ok(_) => break,
                    Err(error) => tracing::warn!(%error, "cannot move the replica aside"),
                }
            }
        }
        host.disk.clear();
    }
}

/// Runs `server::run` until the node has founded or joined the restored cluster. It does not expose the node, which the checks need, so
/// the caller then starts the replica again.
async fn run_preview(host: &MetadHost, file: &MetadFile) -> anyhow::Result<()> {
    create_secret_file(&file.cluster_secret_file)?;
    while !host.has_cluster() {
        let surroundings = Surroundings::default();
        let environment = || {
            Ok(Environment {
                surroundings: surroundings.clone(),
                databases: host.databases(),
                ..host.environment(host.new_random())
            })
        };
        let stop = CancellationToken::new();
        let stopping = async {
            while !host.has_cluster() {
                sleep(POLL_INTERVAL).await;
            }
            stop.cancel();
            std::future::pending::<Infallible>().await
        };
        let result = tokio::select! {
            biased;
            result = server::run(file, &environment, stop.clone()) => result,
            never = stopping => match never {},
        };
        match result {
            // Faults can keep the holders of the backup offline for longer than the node waits.
            Err(error @ Error::Backup { .. }) => {
                tracing::warn!(%error, "the node has exited without a preview; starting it again");
                sleep(POLL_INTERVAL).await;
            }
            result => result?,
        }
    }
    Ok(())
}

async fn run_replica(host: &MetadHost, file: &MetadFile, cas: ClusterCas) -> Result<Infallible, Error> {
    let mut random = host.new_random();
    let data = DataDirectory::open_member_in_memory(&host.disk, 0, &mut |bytes| random.fill_bytes(bytes))?;
    let environment = Environment {
        data: Some(data),
        ..host.environment(random)
    };
    let node = Node::start_with_ca(file, cas, environment).await?;
    *host.running.lock() = Arc::downgrade(node.metad());
    loop {
        sleep(POLL_INTERVAL).await;
        if let Some(reason) = node.metad().failure() {
            node.stop().await;
            return Err(Error::Stopped { reason });
        }
        if (host.plan.storage.is_some() || host.plan.disaster().is_some())
            && let Ok(reply) = node.metad().members(MembersRequest::List).await
        {
            let voters = reply.members.iter().filter(|member| member.voter);
            *host.voters.lock() = voters.map(|member| member.node).collect();
        }
        if host.plan.defect == Some(Defect::ErasesUnlistedCopies)
            && let Err(error) = node
                .metad()
                .operate(Command::EndQuarantine { forced: true })
                .await
        {
            tracing::debug!(?error, "only the leader can end the quarantine");
        }
    }
}

fn settings(host: &MetadHost) -> MetadFile {
    let addresses = metad_addresses();
    MetadFile {
        data: host.data.clone(),
        listen: format!("0.0.0.0:{PORT}"),
        advertise: Some(addresses[host.number].clone()),
        admin_listen: format!("0.0.0.0:{}", PORT + 1),
        peers: addresses,
        // Only a preview reads it. Other starts get the CA directly.
        cluster_secret_file: host.data.with_file_name("secret"),
        metrics_token_file: None,
        join_key_file: None,
        restore_from: None,
        restore_until: None,
        restore_key_file: None,
        restore_after_rotation: false,
        create_store_at: None,
        lifecycle_day_ms: None,
        initial_deletion_delay_ms: Some(host.plan.deletion_delay_ms()),
        metadata_memory: None,
        metadata_mirror: None,
        raft: RaftSection {
            snapshot_after_bytes: Some(host.plan.log_bytes.0),
            keep_log_bytes: Some(host.plan.log_bytes.1),
            ..RaftSection::default()
        },
        // A vendor that is offline for a few seconds is declared lost, and then returns with surplus copies.
        vendors: VendorsSection {
            stale_ms: Some(2_000),
            dead_ms: Some(4_000),
            lost_after_ms: Some(8_000),
            ..VendorsSection::default()
        },
    }
}
