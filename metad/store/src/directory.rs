//! The data directory: its identity, its format level, and the lock that limits it to one process.
//!
//! ```text
//! DATA/ullage-metad     marker (text): format level, cluster, group and node id
//! DATA/before-restore-N/ replicas that an accepted restore has replaced (see `preview`)
//! DATA/before-rebuild-N/ replicas that a mirror has replaced (see `replacement`)
//! DATA/cluster-ca       the cluster's CAs (see `ca_record`)
//! DATA/high-water       how far the log was synced (see `high_water`)
//! DATA/known-clones     the nodes of a cloned cluster (see `known_clones`)
//! DATA/lock             held while a process uses the directory
//! DATA/cluster-time     the cluster time of an idle node with mirrors
//! DATA/mirror-view      which disks hold a current mirror
//! DATA/preview/         the replica of a restore that has not been accepted (see `preview`)
//! DATA/quarantine       why the directory must not be used (text); created when its content is found to be bad
//! DATA/raft-log/        log database
//! DATA/replaced-N/      earlier replicas (see `quarantine`)
//! DATA/state/           state database and its snapshots (see `states`)
//! ```

use super::databases::Databases;
use super::files::make_directory;
use super::high_water::{self, HighWater};
use super::log::LogDatabase;
use super::log_inspection::InspectedLog;
use super::marker::{
    Identity, Marker, NO_CLUSTER, check_group, create_marker, missing_marker_error, read_marker, write_marker,
};
use super::options::Budget;
use super::quarantine;
use super::simulated::SimulatedDisk;
use super::state::StateDatabase;
use super::states::States;
use super::steps::Steps;
use crate::error::Error;
use parking_lot::{Mutex, MutexGuard};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use ullage_files::directory_lock::{DirectoryLock, LOCK_FILE};
use ullage_files::vfs::Vfs;
use ullage_model::codec::FORMAT_LEVEL;

/// The backup file in the data directory that a recovered or restored node starts from. It is deleted once the group is
/// bootstrapped.
pub const RECOVERED: &str = "recovered.ullage-backup";
/// The backup from before the metadata of an older release was raised.
pub const BEFORE_UPGRADE: &str = "before-upgrade.ullage-backup";

/// How a replica uses the file in which its Raft log continues on a full disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogOverflow {
    #[default]
    Unused,
    Reserved,
    InUse,
}

/// What a node keeps of its replica outside the data directory.
#[derive(Clone, Debug, Default)]
pub struct Outside {
    /// The second copy of the high-water mark.
    pub high_water: Option<PathBuf>,
    /// A directory with data of an existing cluster. No new cluster may be founded beside it.
    pub cluster_data: Option<PathBuf>,
    pub log_overflow: LogOverflow,
}

/// An open data directory. The lock is held until it is dropped.
#[derive(Debug)]
pub struct DataDirectory {
    path: PathBuf,
    marker: Mutex<Marker>,
    /// A random id for the new cluster, in case this node bootstraps one.
    fresh_cluster: u128,
    /// In a simulation, the disk that holds the databases instead of `path`.
    memory: Option<Arc<dyn SimulatedDisk>>,
    high_water: Arc<HighWater>,
    cluster_data: Option<PathBuf>,
    log_overflow: LogOverflow,
    _lock: DirectoryLock,
}

impl DataDirectory {
    /// Opens `path`, or creates it if it does not exist.
    ///
    /// A new directory gets a new cluster id, as a standalone node needs. `random` fills a buffer with random bytes for generated ids.
    ///
    /// # Errors
    /// Fails if the directory belongs to another group, has a newer format, or is damaged, in use
    /// or unreadable. Nothing is written to a directory that is rejected.
    pub fn open(path: &Path, group: u64, random: &mut dyn FnMut(&mut [u8])) -> Result<Self, Error> {
        Self::open_or_create(path, true, group, random)
    }

    /// Opens or creates `path` for a member of a multi-node group. A new directory belongs to no cluster
    /// until [`DataDirectory::adopt`] is called.
    ///
    /// # Errors
    /// As [`DataDirectory::open`].
    pub fn open_member(path: &Path, group: u64, random: &mut dyn FnMut(&mut [u8])) -> Result<Self, Error> {
        Self::open_or_create(path, false, group, random)
    }

    /// Opens the directory of a member whose databases are on a simulated disk. Only the marker is a real
    /// file, in the disk's scratch directory.
    ///
    /// # Errors
    /// As [`DataDirectory::open`].
    pub fn open_member_in_memory(
        disk: &dyn SimulatedDisk,
        group: u64,
        random: &mut dyn FnMut(&mut [u8]),
    ) -> Result<Self, Error> {
        let path = disk.scratch().join("data");
        if disk.was_used() && read_marker(&path)?.is_none() {
            // As on a real disk, a node must not get a new identity just because its marker is missing.
            return Err(missing_marker_error(&path, "raft-log"));
        }
        let opened = Self::open_member(&path, group, random)?;
        Ok(Self {
            memory: Some(disk.share()),
            high_water: Arc::new(HighWater::in_memory(disk)),
            ..opened
        })
    }

    fn open_or_create(
        path: &Path,
        creates_cluster: bool,
        group: u64,
        random: &mut dyn FnMut(&mut [u8]),
    ) -> Result<Self, Error> {
        if let Some(found) = read_marker(path)? {
            check_group(path, found.identity, group)?;
        }
        make_directory(path)?;
        let lock = lock(path)?;
        let fresh_cluster = fresh_cluster(random);
        let marker = match read_marker(path)? {
            Some(found) => {
                check_group(path, found.identity, group)?;
                found
            }
            None => {
                if let Some(reason) = quarantine::reason(path)? {
                    return Err(Error::damaged(path, reason));
                }
                let cluster = if creates_cluster {
                    fresh_cluster
                } else {
                    NO_CLUSTER
                };
                create_marker(path, cluster, group, random)?
            }
        };
        check_quarantine(path, marker.identity)?;
        Ok(Self {
            path: path.to_path_buf(),
            marker: Mutex::new(marker),
            fresh_cluster,
            memory: None,
            high_water: Arc::new(HighWater::open(
                marker.identity.node,
                &path.join(high_water::FILE),
            )?),
            cluster_data: quarantine::kept(path).pop(),
            log_overflow: LogOverflow::Unused,
            _lock: lock,
        })
    }

    /// Uses the simulated disk of `databases`, if there is one. Call it before the log is opened.
    pub fn with_databases(mut self, databases: &Databases) -> Self {
        self.memory = databases.memory_disk(&self.path);
        self
    }

    /// Adds what is stored outside the directory. Call it before the log is opened.
    pub fn within(mut self, outside: &Outside) -> Result<Self, Error> {
        if let Some(copy) = &outside.high_water {
            let in_use = || Error::InUse {
                path: self.path.clone(),
            };
            Arc::get_mut(&mut self.high_water)
                .ok_or_else(in_use)?
                .add_copy(copy)?;
        }
        self.log_overflow = outside.log_overflow;
        self.cluster_data = outside.cluster_data.clone().or(self.cluster_data);
        Ok(self)
    }

    /// Returns the identity of the directory `path` without opening it, unless its marker is missing or unreadable.
    #[must_use]
    pub fn identity_of(path: &Path) -> Option<Identity> {
        Some(read_marker(path).ok()??.identity)
    }

    #[must_use]
    pub fn high_water(&self) -> &Arc<HighWater> {
        &self.high_water
    }

    /// Returns a directory which proves that this machine has been part of a cluster, even if this replica is empty.
    #[must_use]
    pub fn cluster_data(&self) -> Option<&Path> {
        self.cluster_data.as_deref()
    }

    #[must_use]
    pub fn identity(&self) -> Identity {
        self.marker().identity
    }

    fn marker(&self) -> MutexGuard<'_, Marker> {
        self.marker.lock()
    }

    /// Returns a random id for the new cluster, in case this node bootstraps one.
    #[must_use]
    pub fn fresh_cluster(&self) -> u128 {
        self.fresh_cluster
    }

    /// Durably assigns this directory to `cluster`. Does nothing if it already belongs to that cluster.
    ///
    /// # Errors
    /// [`Error::OtherCluster`] if it belongs to another cluster, or a disk error.
    pub fn adopt(&self, cluster: u128) -> Result<(), Error> {
        let mut marker = self.marker();
        let identity = marker.identity;
        if identity.cluster == NO_CLUSTER {
            let identity = Identity { cluster, ..identity };
            let adopted = Marker { identity, ..*marker };
            write_marker(&self.path, adopted)?;
            *marker = adopted;
            return Ok(());
        }
        if identity.cluster != cluster {
            return Err(Error::OtherCluster {
                path: self.path.clone(),
                found: format!("{:032x}", identity.cluster),
                expected: format!("{cluster:032x}"),
            });
        }
        Ok(())
    }

    /// Durably records that the content has format level `to`, so that releases without support for that
    /// level reject the directory. The level never decreases. The newest level ends the upgrade, and its backup is deleted.
    pub fn raise_format(&self, to: u32) -> Result<(), Error> {
        let mut marker = self.marker();
        if marker.format < to {
            let raised = Marker {
                format: to,
                ..*marker
            };
            write_marker(&self.path, raised)?;
            *marker = raised;
        }
        if to == FORMAT_LEVEL {
            let backup = self.path.join(BEFORE_UPGRADE);
            Vfs::default()
                .remove_if_present(&backup)
                .map_err(Error::io("remove", &backup))?;
        }
        Ok(())
    }

    /// Durably quarantines the directory, so that it cannot be opened again. Only the first reason is kept.
    pub fn quarantine(&self, reason: &str) -> Result<(), Error> {
        quarantine::begin(&self.path, reason)
    }

    /// Whether operations on it may block; see [`super::run_blocking`].
    #[must_use]
    pub fn blocks(&self) -> bool {
        self.memory.is_none()
    }

    /// Whether the databases are opened read-only, because the disk is full.
    pub fn is_full(&self) -> bool {
        self.log_overflow == LogOverflow::InUse
    }

    /// Opens the log database without changing any file.
    pub fn inspect_log(&self, budget: &Budget) -> Result<InspectedLog, Error> {
        match self.memory.as_deref() {
            None => InspectedLog::open(&self.log_path(), budget),
            Some(disk) => Ok(InspectedLog {
                log: Some(LogDatabase::in_memory(disk, Steps::default())),
                tail: disk.tail(),
                ..InspectedLog::default()
            }),
        }
    }

    /// Opens the log database.
    pub fn open_log(&self, budget: &Budget, steps: Steps) -> Result<LogDatabase, Error> {
        match self.memory.as_deref() {
            None if self.is_full() => LogDatabase::open_on_full_disk(&self.log_path(), budget, steps),
            None => {
                let log = LogDatabase::open(&self.log_path(), budget, steps)?;
                if self.log_overflow == LogOverflow::Reserved {
                    super::log_overflow::reserve(&self.log_path())?;
                }
                Ok(log)
            }
            Some(disk) => Ok(LogDatabase::in_memory(disk, steps)),
        }
    }

    /// Opens the state database; see [`States::open`].
    pub fn open_states(
        &self,
        budget: &Budget,
        steps: Steps,
        rows: &'static [&'static str],
    ) -> Result<States, Error> {
        match self.memory.as_deref() {
            None if self.is_full() => States::open_with(
                &self.state_path(),
                budget,
                steps,
                rows,
                StateDatabase::open_on_full_disk,
            ),
            None => States::open(&self.state_path(), budget, steps, rows),
            Some(disk) => States::in_memory(disk, steps, rows),
        }
    }

    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    #[must_use]
    pub fn log_path(&self) -> PathBuf {
        self.path.join("raft-log")
    }

    #[must_use]
    pub fn state_path(&self) -> PathBuf {
        self.path.join("state")
    }
}

pub(super) fn lock(path: &Path) -> Result<DirectoryLock, Error> {
    DirectoryLock::try_acquire(path)
        .map_err(Error::io("lock", &path.join(LOCK_FILE)))?
        .ok_or_else(|| Error::InUse {
            path: path.to_path_buf(),
        })
}

fn fresh_cluster(random: &mut dyn FnMut(&mut [u8])) -> u128 {
    let mut bytes = [0; 16];
    random(&mut bytes);
    // Avoid the value that means "no cluster".
    u128::from_be_bytes(bytes).max(NO_CLUSTER + 1)
}

fn check_quarantine(path: &Path, identity: Identity) -> Result<(), Error> {
    match quarantine::reason(path)? {
        Some(reason) => Err(Error::Quarantined {
            path: path.to_path_buf(),
            node: identity.node,
            reason,
        }),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::marker::{FIRST_LINE, MARKER};
    use std::fs;
    use ullage_model::codec::FORMAT_LEVEL;

    fn open(path: &Path) -> Result<DataDirectory, Error> {
        DataDirectory::open(path, 0, &mut |bytes| bytes.fill(7))
    }

    fn listing(path: &Path) -> Vec<(PathBuf, Vec<u8>)> {
        let mut files: Vec<_> = fs::read_dir(path)
            .unwrap()
            .map(|entry| entry.unwrap().path())
            .map(|path| (path.clone(), fs::read(&path).unwrap_or_default()))
            .collect();
        files.sort();
        files
    }

    #[test]
    fn keeps_identity_across_reopening() {
        let data_dir = tempfile::tempdir().unwrap();
        let first = open(data_dir.path()).unwrap().identity();
        assert_eq!(open(data_dir.path()).unwrap().identity(), first);
        assert_ne!(first.cluster, NO_CLUSTER);
    }

    #[test]
    fn rejects_other_group_without_writing() {
        let data_dir = tempfile::tempdir().unwrap();
        drop(open(data_dir.path()).unwrap());
        fs::remove_file(data_dir.path().join("lock")).unwrap();
        let before = listing(data_dir.path());
        let group = DataDirectory::open(data_dir.path(), 1, &mut |_| ());
        assert!(matches!(group, Err(Error::OtherGroup { .. })));
        assert_eq!(listing(data_dir.path()), before);
    }

    #[test]
    fn rejects_newer_format_without_writing() {
        let data_dir = tempfile::tempdir().unwrap();
        fs::write(
            data_dir.path().join(MARKER),
            format!("{FIRST_LINE}\nformat {}\nwhatever comes then\n", FORMAT_LEVEL + 1),
        )
        .unwrap();
        let before = listing(data_dir.path());
        assert!(matches!(
            open(data_dir.path()),
            Err(Error::NewerFormat { found, .. }) if found == FORMAT_LEVEL + 1
        ));
        assert_eq!(listing(data_dir.path()), before);
    }

    #[test]
    fn marker_records_format_level_and_never_lowers_it() {
        let data_dir = tempfile::tempdir().unwrap();
        let assert_level = |level: u32| {
            let text = fs::read_to_string(data_dir.path().join(MARKER)).unwrap();
            assert!(text.contains(&format!("\nformat {level}\n")), "{text}");
        };
        let data = DataDirectory::open_member(data_dir.path(), 0, &mut |bytes| bytes.fill(7)).unwrap();
        assert_level(1);
        data.raise_format(2).unwrap();
        data.raise_format(1).unwrap();
        data.adopt(9).unwrap();
        assert_level(2);
        drop(data);
        assert_eq!(open(data_dir.path()).unwrap().identity().cluster, 9);
        assert_level(2);
    }

    #[test]
    fn empty_node_is_adopted_only_once() {
        let data_dir = tempfile::tempdir().unwrap();
        let member = || DataDirectory::open_member(data_dir.path(), 0, &mut |bytes| bytes.fill(7));
        let data = member().unwrap();
        assert_eq!(data.identity().cluster, NO_CLUSTER);
        data.adopt(9).unwrap();
        data.adopt(9).unwrap();
        assert!(matches!(data.adopt(8), Err(Error::OtherCluster { .. })));
        drop(data);
        assert_eq!(member().unwrap().identity().cluster, 9);
    }

    #[test]
    fn quarantined_directory_fails_to_open_with_reason_and_remedy() {
        let data_dir = tempfile::tempdir().unwrap();
        let data = open(data_dir.path()).unwrap();
        data.quarantine("the first reason").unwrap();
        data.quarantine("another reason").unwrap();
        let node = data.identity().node;
        drop(data);
        let error = open(data_dir.path()).unwrap_err().to_string();
        assert!(error.contains("the first reason"), "{error}");
        assert!(error.contains(&format!("--replaces {node:016x}")), "{error}");
    }

    #[test]
    fn rejects_second_open_while_locked() {
        let data_dir = tempfile::tempdir().unwrap();
        let first = open(data_dir.path()).unwrap();
        assert!(matches!(open(data_dir.path()), Err(Error::InUse { .. })));
        drop(first);
        open(data_dir.path()).unwrap();
    }

    #[test]
    fn rejects_missing_or_invalid_marker() {
        let data_dir = tempfile::tempdir().unwrap();
        fs::create_dir(data_dir.path().join("state")).unwrap();
        assert!(matches!(open(data_dir.path()), Err(Error::Damaged { .. })));
        for text in [
            "",
            "something else\n",
            "Ullage metadata directory\nformat 1\ncluster xyz\n",
        ] {
            fs::write(data_dir.path().join(MARKER), text).unwrap();
            assert!(
                matches!(open(data_dir.path()), Err(Error::Damaged { .. })),
                "{text:?}"
            );
        }
    }
}
