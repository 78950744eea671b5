//! The real metadata service, running as a single node on its in-memory store and receiving heartbeats from
//! the in-memory vendors.
//!
//! It runs only on tokio's timers and starts no thread, so it works in paused time. The leader's background
//! tasks run as in production, but those that would change a test's placement are disabled: vendors never
//! time out and are not audited, and repair and rebalancing are paused. The metadata is
//! not backed up to the vendors. Gateways reach the service through `client`, which
//! injects faults.

mod client;

pub use client::{Loss, MetadFaults};

use super::agents::{Agents, CLUSTER};
use super::random::Random;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};
use tempfile::TempDir;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use ullage_metad::clock::{Clock, SystemClock};
use ullage_metad::config::MetadConfig;
use ullage_metad::node::{EnrolmentIssuer, Metad as Service, MetadParts};
use ullage_metad::raft::GroupConfig;
use ullage_metad::store::{Budget, DataDirectory, StateSnapshot};
use ullage_metad_test_utils::{DiskBehaviour, MemoryDisk};
use ullage_model::cluster_time::{ClusterTime, MonotonicTime, WallTime};
use ullage_model::command::Command;
use ullage_model::fat::legacy::ClassRow1;
use ullage_model::fat::move_controls::{ControlChange, MoveKind};
use ullage_model::fat::rows::Characteristics;
use ullage_model::fat::rows::{ClassRow, PlacementConstraints, VendorState};
use ullage_model::fat::vendor::RegisterRequest;
use ullage_model::fat::vendor_backup::VendorBackupChange;
use ullage_model::fat::{ledger, query};
use ullage_model::ids::{CopyId, VendorId};
use ullage_model::limits::FRAME_BYTES;
use ullage_model::reply::Reply;
use ullage_model_test_utils::invariants;
use ullage_transport::certificate_authority::ClusterSecret;
use ullage_transport::cluster_cas::ClusterCas;

pub const CLUSTER_SECRET: [u8; 32] = [5; 32];

const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
/// Longer than any test, so that a vendor cannot time out on a busy machine.
const VENDOR_TIMEOUT_MS: u64 = 7 * ledger::DAY_MS;

pub struct Metad {
    service: Arc<Service>,
    clock: Arc<LeaderClock>,
    agents: Arc<Agents>,
    heartbeats: Mutex<BTreeMap<VendorId, JoinHandle<()>>>,
    faults: Mutex<MetadFaults>,
    changes: AtomicU64,
    random: Random,
    /// With an odd seed, access tokens for writes expire at a lease's first deadline. Gateways then rotate
    /// leases instead of renewing them.
    short_lived_tokens: bool,
    /// Holds the node's marker file and its key for signing access tokens.
    _directory: TempDir,
}

impl std::fmt::Debug for Metad {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Metad")
    }
}

impl Metad {
    /// Starts a cluster with the [`classes`] and all of `agents`.
    pub async fn start(
        agents: &Arc<Agents>,
        seed: u64,
        configure: impl FnOnce(&mut MetadConfig),
    ) -> Arc<Self> {
        let metad = Self::start_without_vendors(agents, seed, configure).await;
        metad.register_vendors().await;
        metad
    }

    pub async fn start_without_vendors(
        agents: &Arc<Agents>,
        seed: u64,
        configure: impl FnOnce(&mut MetadConfig),
    ) -> Arc<Self> {
        // The node syncs its few files, which is slow on a busy disk.
        let directory = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
        let directory = directory.unwrap();
        let mut config = MetadConfig {
            first_inline_bytes: 4096,
            stale_ms: VENDOR_TIMEOUT_MS,
            dead_ms: 2 * VENDOR_TIMEOUT_MS,
            lost_after_ms: 3 * VENDOR_TIMEOUT_MS,
            audits_per_day: 0,
            // The disk is polled on a blocking thread unless both are 0.
            free_mark_bytes: 0,
            ballast_bytes: 0,
            ..MetadConfig::new(directory.path().to_owned())
        };
        configure(&mut config);
        let clock = Arc::new(LeaderClock::new());
        let metad = Arc::new(Self {
            service: start_service(config, Arc::clone(&clock), seed).await,
            clock,
            agents: Arc::clone(agents),
            heartbeats: Mutex::default(),
            faults: Mutex::default(),
            changes: AtomicU64::new(0),
            random: Random::new(seed ^ 0x6d65_7461),
            short_lived_tokens: seed % 2 == 1,
            _directory: directory,
        });
        for class in classes() {
            metad.apply(&Command::SetClass(ClassRow1::from(&class))).await;
        }
        // The in-memory vendors neither send copies to each other nor store backups.
        for kind in [MoveKind::Repair, MoveKind::Rebalance] {
            let change = ControlChange::Paused(true);
            metad.apply(&Command::ControlMoves { kind, change }).await;
        }
        metad
            .apply(&Command::ChangeVendorBackup(VendorBackupChange::SetEnabled(
                false,
            )))
            .await;
        metad
    }

    /// Registers the agents and starts their heartbeats.
    pub async fn register_vendors(&self) {
        self.agents.register(&self.service).await;
        for vendor in self.agents.vendors() {
            let heartbeats = Arc::clone(&self.agents).send_heartbeats(Arc::clone(&self.service), vendor);
            let task = tokio::spawn(heartbeats);
            self.heartbeats.lock().insert(vendor, task);
        }
    }

    /// Registers `vendor` again with a new address.
    pub async fn set_address(&self, vendor: VendorId, address: &str) {
        let row = self.read(|rows| query::vendor(rows, vendor).unwrap().unwrap());
        let request = RegisterRequest {
            public_key: row.public_key,
            name: row.name,
            characteristics: Characteristics {
                address: address.to_owned(),
                ..row.characteristics
            },
            devices: row.devices,
        };
        let reply = Box::pin(self.service.register(request)).await;
        assert_eq!(reply.unwrap().vendor, vendor);
    }

    /// Takes `vendor` offline without waiting for its timeout.
    pub async fn make_stale(&self, vendor: VendorId) {
        self.stop_heartbeats(vendor).await;
        self.declare_stale(vendor).await;
    }

    /// Returns when no heartbeat is in flight, because one would make a stale vendor healthy again.
    async fn stop_heartbeats(&self, vendor: VendorId) {
        let task = self.heartbeats.lock().remove(&vendor).unwrap();
        task.abort();
        assert!(task.await.unwrap_err().is_cancelled());
    }

    async fn declare_stale(&self, vendor: VendorId) {
        let state = VendorState::Stale;
        self.apply(&Command::SetVendorState { vendor, state }).await;
    }

    /// Sets how far the leader's wall clock is ahead, and waits until the leader has replicated the new time.
    pub async fn set_clock_ahead(&self, minutes: u64) {
        self.clock.ahead_ms.store(minutes * 60_000, Ordering::Relaxed);
        let is_replicated = || {
            let now = self.read(|rows| ledger::now(rows, query::cluster_time(rows).unwrap()).unwrap());
            now.is_some_and(|now| now.0.abs_diff(self.clock.wall().0) < 30_000)
        };
        wait_until("the leader has replicated its clock", is_replicated).await;
    }

    pub fn set_faults(&self, faults: MetadFaults) {
        *self.faults.lock() = faults;
    }

    /// Commits any command, without faults. Tests use it to act as an operator, as another gateway or as the leader.
    pub async fn command(&self, command: &Command) -> Reply {
        Box::pin(self.service.propose(command)).await.unwrap()
    }

    /// Commits a command that must succeed.
    pub async fn apply(&self, command: &Command) {
        assert_eq!(self.command(command).await, Reply::Done, "{command:?}");
    }

    pub fn read<T>(&self, read: impl FnOnce(&StateSnapshot<'_>) -> T) -> T {
        let state = self.service.rows();
        let rows = state.snapshot();
        read(&rows)
    }

    pub fn check_invariants(&self) {
        self.read(|rows| invariants::check(rows).unwrap());
    }

    pub fn node(&self) -> u64 {
        self.service.node()
    }

    pub fn now(&self) -> ClusterTime {
        self.read(|rows| query::cluster_time(rows).unwrap())
    }
}

impl Drop for Metad {
    /// Some tests start one cluster after another. In paused time, an abandoned one would slow down all later ones.
    fn drop(&mut self) {
        self.heartbeats.get_mut().values().for_each(JoinHandle::abort);
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(Arc::clone(&self.service).shutdown());
        }
    }
}

/// Shortens the leader's intervals, for tests that wait in real time. In paused time, more frequent ticks only cost CPU time.
pub fn real_time(config: &mut MetadConfig) {
    (config.tick_ms, config.heartbeat_ms) = (200, 200);
}

/// Returns the storage classes that the tests use.
pub fn classes() -> Vec<ClassRow> {
    let class = |name: &str, copies, zones, chunk_bytes| ClassRow {
        name: name.to_owned(),
        copies,
        write_quorum: copies,
        zones,
        device_class: None,
        max_price: None,
        chunk_bytes,
        pieces: 2,
        settings_version: 0,
        bounds: PlacementConstraints::default(),
        data_shards: None,
    };
    let small = 32 * FRAME_BYTES;
    vec![
        class("STANDARD", 2, 2, small),
        class("SINGLE", 1, 0, small),
        class("TRIPLE", 3, 0, small),
    ]
}

/// Returns the copies that the FAT records at each vendor, in the order in which a vendor lists them.
pub fn copies_in_fat(metad: &Metad, vendors: &[VendorId]) -> BTreeMap<VendorId, Vec<CopyId>> {
    let copies = |vendor: VendorId| {
        let (found, more) = metad.read(|rows| query::copies(rows, vendor, None, 10_000).unwrap());
        assert!(!more);
        let mut copies: Vec<_> = found.into_iter().map(|(copy, _)| copy).collect();
        copies.sort();
        (vendor, copies)
    };
    vendors.iter().copied().map(copies).collect()
}

/// Returns the vendors at which the FAT records copies. Placement is random, so no number of chunks
/// guarantees that a particular vendor is among them.
pub fn holders(metad: &Metad) -> Vec<VendorId> {
    let mut copies = copies_in_fat(metad, &metad.agents.vendors());
    copies.retain(|_, copies| !copies.is_empty());
    copies.into_keys().collect()
}

/// Starts the node and waits until it has created the cluster.
async fn start_service(config: MetadConfig, clock: Arc<LeaderClock>, seed: u64) -> Arc<Service> {
    let mut random = StdRng::seed_from_u64(seed);
    let disk = MemoryDisk::new(seed, DiskBehaviour::default(), config.data.clone());
    let data = DataDirectory::open_member_in_memory(&disk, 0, &mut |bytes| random.fill_bytes(bytes)).unwrap();
    data.adopt(CLUSTER.0).unwrap();
    let registry = prometheus::Registry::new();
    let parts = MetadParts {
        data,
        budget: Budget::new(config.cache_bytes, config.write_buffer_bytes),
        registry: &registry,
        clock,
        random: &mut random,
        group: GroupConfig::default(),
        peers: None,
        raft_seed: Some(seed),
        issuing: Some(EnrolmentIssuer {
            ca: Arc::new(ClusterCas::derive(&ClusterSecret::new(CLUSTER_SECRET), None).unwrap()),
            wall: Arc::new(SystemTime::now),
            join_key: None,
        }),
    };
    let service = Service::assemble(config, parts).await.unwrap();
    let is_member = || !query::members(&**service.rows()).unwrap().is_empty();
    wait_until("the node has created the cluster", is_member).await;
    service
}

async fn wait_until(what: &str, is_true: impl Fn() -> bool) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while !is_true() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        sleep(Duration::from_millis(1)).await;
    }
}

/// Follows tokio's time, which may be paused.
#[derive(Debug)]
struct LeaderClock {
    started: Instant,
    wall_at_start: WallTime,
    ahead_ms: AtomicU64,
}

impl LeaderClock {
    fn new() -> Self {
        Self {
            started: Instant::now(),
            wall_at_start: SystemClock::default().wall(),
            ahead_ms: AtomicU64::new(0),
        }
    }
}

impl Clock for LeaderClock {
    fn now(&self) -> MonotonicTime {
        MonotonicTime::after_origin(self.started.elapsed())
    }

    fn wall(&self) -> WallTime {
        let elapsed_ms = self.now().since_origin().as_millis() as u64;
        WallTime(self.wall_at_start.0 + elapsed_ms + self.ahead_ms.load(Ordering::Relaxed))
    }
}
