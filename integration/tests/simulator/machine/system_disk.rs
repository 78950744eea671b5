//! The disk of `--data`. Its small files are real, in a temporary directory, and survive a power cut even without a sync. The databases
//! of the replicas and the vendors' indexes are in memory.

use crate::plan::{Host, Plan, sub_generator};
use parking_lot::Mutex;
use rand::Rng;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use ullage_metad::store::{Databases, LogDatabase, Steps};
use ullage_metad_test_utils::{DiskBehaviour, DiskCopy, MemoryDisk};
use ullage_model::ids::VendorId;
use ullage_model::store::Memory;
use ullage_vendor_agent::storage::local_fat::MemoryIndex;

/// In place of the log's directory, this file holds the number of a replica. The metadata service moves and deletes it like the
/// real one, so a preview and a restored replica each get new databases.
const REPLICA_FILE: &str = "raft-log";

/// Clones refer to the same disk.
#[derive(Clone)]
pub struct SystemDisk {
    root: PathBuf,
    seed: u64,
    behaviour: DiskBehaviour,
    contents: Arc<Mutex<Contents>>,
}

#[derive(Default)]
struct Contents {
    /// All that the machine has ever had.
    replicas: Vec<MemoryDisk>,
    paths: BTreeMap<String, PathRecord>,
    was_rolled_back: bool,
}

/// What the node remembers of the disk at one `--disk` path.
#[derive(Default)]
struct PathRecord {
    vendor: Option<VendorId>,
    index: MemoryIndex,
    /// The start of the disk's vendor that the index belongs to.
    generation: u64,
}

/// What was durable at one moment.
pub struct SystemImage {
    files: tempfile::TempDir,
    replicas: Vec<DiskCopy>,
    paths: BTreeMap<String, PathRecord>,
}

impl SystemDisk {
    pub(super) fn new(machine: usize, plan: &Plan, scratch: &Path) -> Self {
        Self {
            root: scratch.join(Host::Machine(machine).to_string()),
            seed: sub_generator(plan.seed, 100 + machine as u64).next_u64(),
            behaviour: DiskBehaviour {
                sync_ms: plan.sync_ms,
                flush_one_in: plan.flush_one_in,
                ..DiskBehaviour::default()
            },
            contents: Arc::default(),
        }
    }

    pub(super) fn root(&self) -> &Path {
        &self.root
    }

    pub(super) fn databases(&self) -> Databases {
        let disk = self.clone();
        Databases(Some(Arc::new(move |data| {
            Arc::new(disk.replica_in(data).unwrap_or_else(|| disk.create_replica(data)))
        })))
    }

    fn replica_in(&self, data: &Path) -> Option<MemoryDisk> {
        let text = fs::read_to_string(data.join(REPLICA_FILE)).ok()?;
        let number: usize = text.parse().expect("read the number of a replica");
        Some(self.contents.lock().replicas[number].clone())
    }

    fn create_replica(&self, data: &Path) -> MemoryDisk {
        let replicas = &mut self.contents.lock().replicas;
        let number = replicas.len();
        fs::write(data.join(REPLICA_FILE), number.to_string()).expect("write the number of a replica");
        let scratch = self.root.with_extension(format!("replica-{number}"));
        replicas.push(MemoryDisk::new(
            self.seed ^ number as u64,
            self.behaviour,
            scratch,
        ));
        replicas[number].clone()
    }

    /// Returns the index of the last entry in the replica's log.
    pub fn last_log_index(&self) -> Option<u64> {
        let log = LogDatabase::in_memory(&self.replica_in(&self.root.join("metad"))?, Steps::default());
        Some(log.last().expect("read the log")?.0)
    }

    /// Returns the rows of the running replica.
    pub fn applied_rows(&self) -> Option<Memory> {
        self.replica_in(&self.root.join("metad"))?.applied_rows()
    }

    /// Keeps what a killed process has written, unless the power has failed since.
    pub(super) fn boot(&self) -> io::Result<()> {
        for replica in &self.contents.lock().replicas {
            replica.write_back();
            replica.crash();
        }
        fs::create_dir_all(&self.root)
    }

    pub(super) fn cut_power(&self) {
        self.contents.lock().replicas.iter().for_each(MemoryDisk::crash);
    }

    pub(super) fn crash_indexes(&self) {
        self.contents
            .lock()
            .paths
            .values()
            .for_each(|record| record.index.crash());
    }

    pub(super) fn vendor_at(&self, path: &str) -> Option<VendorId> {
        self.contents.lock().paths.get(path)?.vendor
    }

    pub(super) fn register(&self, path: &str, vendor: VendorId) {
        self.contents
            .lock()
            .paths
            .entry(path.to_owned())
            .or_default()
            .vendor = Some(vendor);
    }

    /// Returns the index for a disk of generation `old`, which now gets the `new` one. An index of another generation is discarded.
    pub(super) fn open_index(&self, path: &str, old: u64, new: u64) -> MemoryIndex {
        let mut contents = self.contents.lock();
        let record = contents.paths.entry(path.to_owned()).or_default();
        if std::mem::replace(&mut record.generation, new) != old {
            record.index = MemoryIndex::default();
        }
        record.index.clone()
    }

    pub fn snapshot(&self) -> io::Result<SystemImage> {
        let contents = self.contents.lock();
        let files = tempfile::tempdir_in(self.root.parent().expect("the disk is in the run's directory"))?;
        copy_directory(&self.root, files.path())?;
        Ok(SystemImage {
            files,
            replicas: contents.replicas.iter().map(MemoryDisk::copy).collect(),
            paths: copy_records(&contents.paths),
        })
    }

    /// Empties the disk of a stopped machine, and returns everything that it had, for [`Self::roll_back`].
    pub fn take_contents(&self) -> io::Result<SystemImage> {
        self.boot()?;
        let image = self.snapshot()?;
        self.erase()?;
        Ok(image)
    }

    pub fn roll_back(&self, image: &SystemImage) -> io::Result<()> {
        self.erase()?;
        let mut contents = self.contents.lock();
        for (replica, earlier) in contents.replicas.iter().zip(&image.replicas) {
            replica.roll_back_machine(earlier);
        }
        contents.paths = copy_records(&image.paths);
        contents.was_rolled_back = true;
        copy_directory(image.files.path(), &self.root)
    }

    pub(super) fn was_rolled_back(&self) -> bool {
        self.contents.lock().was_rolled_back
    }

    pub fn erase(&self) -> io::Result<()> {
        self.contents.lock().paths.clear();
        fs::remove_dir_all(&self.root)
    }

    pub fn erase_metadata(&self) -> io::Result<()> {
        fs::remove_dir_all(self.root.join("metad"))
    }
}

fn copy_records(paths: &BTreeMap<String, PathRecord>) -> BTreeMap<String, PathRecord> {
    let copy = |record: &PathRecord| PathRecord {
        index: record.index.snapshot(),
        ..*record
    };
    paths
        .iter()
        .map(|(path, record)| (path.clone(), copy(record)))
        .collect()
}

fn copy_directory(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        match entry.file_type()?.is_dir() {
            true => copy_directory(&entry.path(), &target)?,
            false => drop(fs::copy(entry.path(), target)?),
        }
    }
    Ok(())
}
