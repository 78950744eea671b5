//! In-memory versions of the stores, for simulation. They have the same interface and guarantees, and a
//! simulated crash discards unsynced data. The "on-disk" data is in a [`MemoryDisk`], which outlives the node
//! that uses it.
//!
//! After a crash, the log contains everything that was synced plus an arbitrary prefix of the later batches.
//! The state is as of the last flush, consistent across all columns. The current snapshot and state are those
//! that were last published.

mod damage;
mod log;
mod state;

pub use damage::DiskCopy;

use log::{LogDisk, MemoryLog};
use parking_lot::{Mutex, MutexGuard};
use state::{MemoryImage, MemoryState, StateDisk};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use ullage_metad_store::Error;
use ullage_metad_store::{Image, LogBackend, Mark, SimulatedDisk, SimulatedState, Tail};
use ullage_model::store::StoreError;

/// The behaviour of a simulated disk. By default, syncs are instant and nothing is flushed automatically.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskBehaviour {
    /// Minimum and maximum duration of a sync, in milliseconds.
    pub sync_ms: (u64, u64),
    /// One in this many writes to the state triggers an automatic flush. 0 disables automatic flushes.
    pub flush_one_in: u64,
    /// A sync reports success while this many of the latest batches are not durable. It is used to test that
    /// the simulation detects such a disk. 0 means that syncs are correct.
    pub unsynced_batches_on_sync: u64,
    /// Verification does not find damage that originates on this disk. It is used to test the simulation too.
    pub lacks_checksums: bool,
}

/// A simulated disk, which survives a crash of its node. Clones share the same disk.
#[derive(Clone)]
pub struct MemoryDisk(Arc<Mutex<Disk>>);

struct Disk {
    log: LogDisk,
    tail: Tail,
    state: StateDisk,
    high_water: Option<Mark>,
    synced_high_water: Option<Mark>,
    behaviour: DiskBehaviour,
    random: u64,
    /// The directory for snapshot files while they are sent and received.
    scratch: PathBuf,
    /// Number of times that a node has started on this disk.
    starts: u64,
    was_used: bool,
}

impl std::fmt::Debug for MemoryDisk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MemoryDisk")
            .field("scratch", &self.lock().scratch)
            .finish_non_exhaustive()
    }
}

impl MemoryDisk {
    /// Creates an empty disk whose randomness derives from `seed`. `scratch` is a directory for snapshots in
    /// transit, and they do not survive a restart.
    #[must_use]
    pub fn new(seed: u64, behaviour: DiskBehaviour, scratch: PathBuf) -> Self {
        Self(Arc::new(Mutex::new(Disk {
            log: LogDisk::default(),
            tail: Tail::Complete,
            state: StateDisk::default(),
            high_water: None,
            synced_high_water: None,
            behaviour,
            random: seed,
            scratch,
            starts: 0,
            was_used: false,
        })))
    }

    /// Simulates a crash. Data that was not durable is lost, except for a prefix of the unsynced log.
    pub fn crash(&self) {
        let mut disk = self.lock();
        let random = disk.next_random();
        disk.log.crash(random);
        disk.state.crash();
        disk.high_water = disk.synced_high_water;
    }

    /// Returns the duration of the next sync.
    fn sync_delay(&self) -> Duration {
        let mut disk = self.lock();
        let (min, max) = disk.behaviour.sync_ms;
        let spread = max.saturating_sub(min) + 1;
        Duration::from_millis(min + disk.next_random() % spread)
    }

    fn lock(&self) -> MutexGuard<'_, Disk> {
        self.0.lock()
    }
}

impl SimulatedDisk for MemoryDisk {
    fn share(&self) -> Arc<dyn SimulatedDisk> {
        Arc::new(self.clone())
    }

    fn open_log(&self) -> Box<dyn LogBackend> {
        Box::new(MemoryLog::new(self))
    }

    fn tail(&self) -> Tail {
        self.lock().tail
    }

    fn high_water(&self) -> Option<Mark> {
        self.lock().high_water
    }

    fn write_high_water(&self, mark: Mark) {
        self.lock().high_water = Some(mark);
    }

    fn sync_high_water(&self) {
        let mut disk = self.lock();
        disk.synced_high_water = disk.high_water;
    }

    fn scratch(&self) -> PathBuf {
        self.lock().scratch.clone()
    }

    fn was_used(&self) -> bool {
        self.lock().was_used
    }

    fn start(&self) -> Result<PathBuf, Error> {
        let mut disk = self.lock();
        if disk.starts > 0 {
            let previous = disk.scratch.join(format!("start-{}", disk.starts));
            if previous.exists() {
                std::fs::remove_dir_all(&previous).map_err(Error::io("remove", &previous))?;
            }
        }
        disk.starts += 1;
        disk.was_used = true;
        let path = disk.scratch.join(format!("start-{}", disk.starts));
        std::fs::create_dir_all(&path).map_err(Error::io("create", &path))?;
        Ok(path)
    }

    fn open_state(&self) -> Box<dyn SimulatedState> {
        Box::new(MemoryState::open(self))
    }

    fn create_scratch_state(&self) -> Box<dyn SimulatedState> {
        Self::new(0, DiskBehaviour::default(), self.scratch()).open_state()
    }

    fn snapshot(&self) -> Option<Arc<dyn Image>> {
        Some(MemoryState::snapshot(self)?)
    }

    fn publish(&self, snapshot: Arc<dyn Image>) {
        MemoryState::publish(self, &MemoryImage::downcast(snapshot));
    }

    fn install(&self, snapshot: Arc<dyn Image>) -> Box<dyn SimulatedState> {
        Box::new(MemoryState::install(self, &MemoryImage::downcast(snapshot)))
    }

    fn decode_image(&self, bytes: &[u8]) -> Result<Arc<dyn Image>, StoreError> {
        Ok(Arc::new(MemoryImage::from_bytes(bytes)?))
    }
}

impl Disk {
    /// SplitMix64, which is good enough for fault injection and identical on all platforms.
    fn next_random(&mut self) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.random ^ (self.random >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}
