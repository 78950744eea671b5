//! Storage faults of a simulated disk, modelled by their effect on RocksDB.
//!
//! RocksDB recovers a truncated or corrupt write-ahead log to the point before the damage, so both return the log to an earlier
//! copy. A bad block in the state is among rows that only a full read touches, and is copied into every later snapshot.

use super::MemoryDisk;
use super::log::LogImage;
use super::state::StateDisk;
use ullage_metad_store::{Mark, SimulatedDisk, Tail};

/// What was durable on a disk at one moment. The default is an empty disk.
#[derive(Debug, Default)]
pub struct DiskCopy {
    log: LogImage,
    state: StateDisk,
    high_water: Option<Mark>,
}

impl MemoryDisk {
    #[must_use]
    pub fn copy(&self) -> DiskCopy {
        let disk = self.lock();
        DiskCopy {
            log: disk.log.durable(),
            state: disk.state.clone(),
            high_water: disk.synced_high_water,
        }
    }

    /// Makes the log and its mark durable, as the kernel does after a process is killed.
    pub fn write_back(&self) {
        self.lock().log.sync_all();
        self.sync_high_water();
    }

    /// Drops what the stopped node has written to its log since `earlier`.
    pub fn truncate_log(&self, earlier: &DiskCopy) {
        self.lock().log.restore(&earlier.log);
    }

    /// Corrupts the first record that the stopped node has written to its log since `earlier`.
    pub fn corrupt_log(&self, earlier: &DiskCopy) {
        self.truncate_log(earlier);
        self.lock().tail = Tail::Invalid;
    }

    pub fn lose_high_water(&self) {
        self.lock().high_water = None;
        self.sync_high_water();
    }

    /// Puts back both databases of a stopped node. The high-water mark stays, like its copy outside the directory.
    pub fn roll_back_directory(&self, earlier: &DiskCopy) {
        let mut disk = self.lock();
        disk.log.restore(&earlier.log);
        disk.state.restore(&earlier.state);
        disk.tail = Tail::Complete;
    }

    /// Puts back everything, like a snapshot of the whole machine.
    pub fn roll_back_machine(&self, earlier: &DiskCopy) {
        self.roll_back_directory(earlier);
        self.lock().high_water = earlier.high_water;
        self.sync_high_water();
    }

    /// Removes the databases of a stopped node, so that a new replica can start.
    pub fn clear(&self) {
        self.roll_back_machine(&DiskCopy::default());
        self.lock().was_used = false;
    }

    /// Damages a block of the state. The node may be running.
    pub fn corrupt_state(&self) {
        let mut disk = self.lock();
        let is_detectable = !disk.behaviour.lacks_checksums;
        disk.state.corrupt(is_detectable);
    }

    #[must_use]
    pub fn is_state_corrupt(&self) -> bool {
        self.lock().state.is_corrupt()
    }

    #[must_use]
    pub fn is_snapshot_corrupt(&self) -> bool {
        self.lock().state.is_snapshot_corrupt()
    }
}
