//! A simulated metadata node: `ullage_metad::server` on a simulated disk.

use crate::network::SimulatedNetwork;
use crate::plan::{Host, Plan, sub_generator};
use crate::raft::{PORT, cluster_ca, metad_addresses};
use crate::time::{HostClock, wall_clock};
use prometheus::Registry;
use rand::RngCore;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use ullage_metad::config::{MetadFile, RaftSection, VendorsSection};
use ullage_metad::node::Metad;
use ullage_metad::server::{Environment, Node};
use ullage_metad::store::{Budget, DataDirectory, MemoryDisk};

/// The state that a metadata node needs for each start. It survives crashes.
#[derive(Clone)]
pub struct MetadHost {
    pub number: usize,
    pub disk: MemoryDisk,
    plan: Arc<Plan>,
    running: Arc<Mutex<Weak<Metad>>>,
    starts: Arc<Mutex<u64>>,
}

impl MetadHost {
    pub fn new(number: usize, plan: &Arc<Plan>, disk: MemoryDisk) -> Self {
        Self {
            number,
            disk,
            plan: Arc::clone(plan),
            running: Arc::default(),
            starts: Arc::default(),
        }
    }

    /// Returns the node if it is running.
    pub fn metad(&self) -> Option<Arc<Metad>> {
        self.running
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .upgrade()
    }
}

/// Increments a host's start counter and returns the new value.
pub fn count_start(starts: &Mutex<u64>) -> u64 {
    let mut starts = starts.lock().unwrap_or_else(PoisonError::into_inner);
    *starts += 1;
    *starts
}

/// Runs the node until it is killed.
pub async fn run(host: MetadHost) -> anyhow::Result<()> {
    let start = count_start(&host.starts);
    let mut random = sub_generator(host.plan.seed, 1_000 * (host.number as u64 + 1) + start);
    let data = DataDirectory::open_member_in_memory(&host.disk, 0, &mut |bytes| random.fill_bytes(bytes))?;
    let addresses = metad_addresses();
    let file = MetadFile {
        data: data.path().to_path_buf(),
        listen: format!("0.0.0.0:{PORT}"),
        advertise: Some(addresses[host.number].clone()),
        admin_listen: format!("0.0.0.0:{}", PORT + 1),
        peers: addresses,
        // Unused, because the CA is passed in directly.
        cluster_secret_file: PathBuf::new(),
        join_key_file: None,
        restore_from: None,
        restore_until: None,
        restore_key_file: None,
        restore_after_rotation: false,
        lifecycle_day_ms: None,
        metadata_memory: None,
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
    };
    let environment = Environment {
        network: Arc::new(SimulatedNetwork::default()),
        clock: Arc::new(HostClock::starting(
            host.plan.drift_permille(Host::Metad(host.number)),
        )),
        wall: wall_clock(),
        backup: None,
        surroundings: Default::default(),
        raft_seed: Some(random.next_u64()),
        random: Box::new(random),
        budget: Some(Budget::new(1 << 20, 1 << 20)),
        data: Some(data),
        registry: Registry::new(),
    };
    let node = Node::start_with_ca(&file, Arc::new(cluster_ca()?).into(), environment).await?;
    *host.running.lock().unwrap_or_else(PoisonError::into_inner) = Arc::downgrade(node.metad());
    std::future::pending().await
}
