//! A simulated vendor: the `ullage_vendor_agent` service with in-memory devices and an in-memory index.

mod damage;

use crate::metad::count_start;
use crate::network::SimulatedNetwork;
use crate::plan::{Host, Plan, sub_generator};
use crate::progress::Progress;
use crate::raft::metad_addresses;
use crate::time::{HostClock, wall_clock};
use crate::watched_device::WatchedDevice;
use parking_lot::{Mutex, MutexGuard};
use prometheus::Registry;
use rand::Rng;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use ullage_model::ids::DeviceId;
use ullage_vendor_agent::storage::device::Device;
use ullage_vendor_agent::storage::local_fat::{IndexBackend, MemoryIndex};
use ullage_vendor_agent::{Config, RunEnvironment, Workers, run as run_agent};
use ullage_vendor_agent_test_utils::MemoryDevice;

const PORT: u16 = 9320;
const DEVICES: u16 = 2;
const CAPACITY: u64 = 512 << 20;
const CAPACITY_SMALL: u64 = 24 << 20;
const SEGMENT_BYTES: u64 = 4 << 20;

/// The state that a vendor needs for each start. It survives crashes.
#[derive(Clone)]
pub struct VendorHost {
    pub number: usize,
    plan: Arc<Plan>,
    progress: Progress,
    data: PathBuf,
    index: Arc<Mutex<MemoryIndex>>,
    devices: Arc<Mutex<Vec<Arc<MemoryDevice>>>>,
    starts: Arc<Mutex<u64>>,
}

/// Returns the path at which a vendor expects its join token.
pub fn token_path(scratch: &Path, number: usize) -> PathBuf {
    scratch.join(format!("token-{number}"))
}

impl VendorHost {
    /// Creates vendor `number` with empty devices.
    pub fn new(number: usize, plan: &Arc<Plan>, progress: &Progress, scratch: &Path) -> Self {
        let capacity = if plan.small_vendor == Some(number) {
            CAPACITY_SMALL
        } else {
            CAPACITY
        };
        let devices =
            (1..=DEVICES).map(|id| Arc::new(MemoryDevice::new(DeviceId(id.into()), capacity, SEGMENT_BYTES)));
        Self {
            number,
            plan: Arc::clone(plan),
            progress: progress.clone(),
            data: scratch.join(Host::Vendor(number).to_string()),
            index: Arc::default(),
            devices: Arc::new(Mutex::new(devices.collect())),
            starts: Arc::default(),
        }
    }

    /// Permanently removes the vendor's first device.
    pub fn lose_device(&self) {
        let mut devices = self.devices();
        if devices.len() > 1 {
            devices.remove(0);
        }
    }

    /// Discards all data that was not durable.
    pub fn crash(&self) {
        if !self.plan.storage.is_some_and(|storage| storage.flushes_index) {
            self.index().crash();
        }
        for device in self.devices().iter_mut() {
            *device = Arc::new(device.restarted());
        }
    }

    fn index(&self) -> MemoryIndex {
        self.index.lock().clone()
    }

    fn devices(&self) -> MutexGuard<'_, Vec<Arc<MemoryDevice>>> {
        self.devices.lock()
    }
}

/// Runs the vendor until it is killed.
pub async fn run(host: VendorHost) -> anyhow::Result<()> {
    let start = count_start(&host.starts);
    let name = Host::Vendor(host.number).to_string();
    let token = token_path(host.data.parent().unwrap_or(&host.data), host.number);
    while !token.exists() {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    std::fs::create_dir_all(&host.data)?;
    let random = Mutex::new(sub_generator(
        host.plan.seed,
        100_000 * (host.number as u64 + 1) + start,
    ));
    let devices = host.devices().clone();
    let devices = devices.into_iter().map(|inner| {
        let device = WatchedDevice {
            inner,
            vendor: host.number,
            progress: host.progress.clone(),
            lies: host.plan.liar() == Some(host.number),
        };
        ("ssd".to_owned(), Arc::new(device) as Arc<dyn Device>)
    });
    let connectivity = host.plan.connectivity[host.number];
    let config = Config {
        listen: format!("0.0.0.0:{PORT}"),
        advertise: format!("{name}:{PORT}"),
        admin_listen: format!("0.0.0.0:{}", PORT + 1),
        metad: metad_addresses(),
        join_token_file: Some(token),
        zone: name.clone(),
        outbound_only: connectivity.outbound_only,
        scrub_rate: Some(if host.plan.storage.is_some() { 16 << 20 } else { 0 }),
        scrub_pause_s: 15,
        lost_after_s: 2,
        intake_memory: 256 << 20,
        ..Config::new(host.data.clone(), name, Vec::new())
    };
    let environment = RunEnvironment {
        network: Arc::new(SimulatedNetwork::for_vendor(connectivity)),
        clock: Arc::new(HostClock::starting(
            host.plan.drift_permille(Host::Vendor(host.number)),
        )),
        wall: wall_clock(),
        random: Arc::new(move || {
            let mut seed = [0; 32];
            random.lock().fill_bytes(&mut seed);
            seed
        }),
        registry: Registry::new(),
        node_metrics: None,
        direct_metad: Default::default(),
        index: IndexBackend::InMemory(host.index()),
        devices: Some(devices.collect()),
        workers: Workers::Tasks {
            flush: Duration::from_millis(host.plan.sync_ms.1),
        },
        new_devices: None,
    };
    run_agent(config, environment, CancellationToken::new()).await?;
    Ok(())
}
