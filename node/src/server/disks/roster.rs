//! What the supervisors of a node's disks share: which path uses which disk, the machine's report, and the record in the data directory.
//!
//! The record only adds to what the disks contain. It names the vendor of a path whose disk is absent, and the original of two clones.
//!
//! A service manager does not wait for `nofail` mounts, so a node usually starts before its disks are mounted. A disk that the record
//! lists is therefore *booting* at first: its absence is no error until [`Roster::end_boot`], or until it fails or has been in use.

use super::admission::{Observation, Unusable};
use super::survey::{Survey, fingerprints};
use crate::data_directory::{create_directories, replace};
use crate::disk::identity::{DiskId, Identity, StoreRecord, read_sealed, seal};
use crate::server::address::METAD;
use crate::server::settings::NodeConfig;
use anyhow::Context as _;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use ullage_files::limits::SPIN_UP_TIMEOUT;
use ullage_files::mounts::Location;
use ullage_model::ids::{ClusterId, VendorId};
use ullage_protocol::machine::{Drives, MachineReport, PathReport, PathState};
use ullage_transport::cluster_cas::ClusterCas;

/// The directory in `--data` with the data directory of each disk's vendor.
pub(in crate::server) const INDEXES: &str = "disks";
const RECORD_FILE: &str = "disk-paths";
/// How long the leader may take to count a running disk as online.
const LEADER_DELAY: Duration = Duration::from_secs(5);

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Record {
    /// Set once a vendor has registered.
    pub(super) cluster: Option<String>,
    /// As in [`StoreRecord`].
    pub(super) peers: Vec<String>,
    paths: BTreeMap<PathBuf, LastDisk>,
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
struct LastDisk {
    id: DiskId,
    vendor: Option<VendorId>,
    is_removed: bool,
}

impl Record {
    pub(super) fn exists(data: &Path) -> bool {
        data.join(RECORD_FILE).exists()
    }

    pub(super) fn read(data: &Path) -> anyhow::Result<Option<Self>> {
        let file = data.join(RECORD_FILE);
        let record = read_sealed(&file).ok().flatten();
        if record.is_none()
            && file
                .try_exists()
                .with_context(|| format!("cannot read {}", file.display()))?
        {
            tracing::warn!(file = %file.display(), "rebuilding a damaged file from the disks");
        }
        Ok(record)
    }

    pub(super) fn lists(&self, path: &Path) -> bool {
        self.paths.contains_key(path)
    }

    fn write(&self, data: &Path) -> anyhow::Result<()> {
        replace(&data.join(RECORD_FILE), &seal(self)?)
    }
}

/// Why a path may not use the disk that it holds.
pub(super) enum Conflict {
    Foreign,
    InUseAt(PathBuf),
}

pub(in crate::server) struct Roster {
    data: PathBuf,
    /// Describes this node. Its `cluster` is the one that the survey presumed, or empty.
    node: StoreRecord,
    may_bootstrap: bool,
    state: Mutex<State>,
    report: watch::Sender<MachineReport>,
}

struct State {
    record: Record,
    claims: BTreeMap<PathBuf, DiskId>,
}

impl Roster {
    /// The caller must have locked the data directory.
    pub(in crate::server) fn open(
        config: &NodeConfig,
        cas: &ClusterCas,
        survey: &Survey,
    ) -> anyhow::Result<Self> {
        let record = Record {
            peers: config.cluster_peers().to_vec(),
            ..survey.record.clone().unwrap_or_default()
        };
        if survey.record.as_ref() != Some(&record) {
            record.write(&config.data)?;
        }
        create_directories(&config.data.join(INDEXES))?;
        let disks = config
            .disks
            .iter()
            .zip(&survey.found)
            .map(|(disk, found)| PathReport {
                path: disk.path.display().to_string(),
                state: PathState::Starting,
                cause: String::new(),
                vendor: record.paths.get(&disk.path).and_then(|it| it.vendor),
                drives: found
                    .as_ref()
                    .ok()
                    .filter(|it| !it.is_blank())
                    .map(|it| drives_of(&it.location))
                    .unwrap_or_default(),
                errors: 0,
                is_booting: record
                    .paths
                    .get(&disk.path)
                    .is_some_and(|last| last.vendor.is_some() && !last.is_removed),
                indexing: None,
            });
        let report = MachineReport {
            machine: config.agent.name.clone(),
            metad: config.metad.as_ref().map(|it| it.advertised().to_owned()),
            data_drives: drives_of(&Location::of(&std::path::absolute(config.data.join("metad"))?)),
            disks: disks.collect(),
        };
        let mut paths: Vec<(&Path, Result<&Identity, Unusable>)> = (config.disks.iter().zip(&survey.found))
            .map(|(disk, found)| {
                let found = found.as_ref().map_err(Clone::clone).and_then(Observation::disk);
                (disk.path.as_path(), found.map(|it| &it.identity))
            })
            .collect();
        // Of two clones, the one that has not moved is the original.
        paths.sort_by_key(|(path, found)| {
            record.paths.get(*path).map(|it| it.id) != found.as_ref().ok().map(|it| it.id)
        });
        let roster = Self {
            data: config.data.clone(),
            node: StoreRecord {
                cluster: survey.cluster().unwrap_or_default().to_owned(),
                cas: fingerprints(cas),
                machine: config.agent.name.clone(),
                address: config.address.of(METAD),
                peers: record.peers.clone(),
            },
            may_bootstrap: survey.may_bootstrap,
            state: Mutex::new(State {
                record,
                claims: BTreeMap::new(),
            }),
            report: watch::Sender::new(report),
        };
        for (path, found) in paths {
            match found.map(|identity| roster.claim(path, identity)) {
                Err(unusable) => roster.set_state(path, unusable.state, &unusable.cause),
                Ok(Err(Conflict::Foreign)) => {
                    roster.set_state(path, PathState::Failed, &Unusable::foreign(path).cause)
                }
                // The supervisor finds out whether it is a clone.
                Ok(Ok(()) | Err(Conflict::InUseAt(_))) => {}
            }
        }
        if let Err(error) = roster.delete_unused_indexes() {
            tracing::warn!(%error, "cannot delete the index of a replaced disk from --data");
        }
        Ok(roster)
    }

    pub(in crate::server) fn subscribe(&self) -> watch::Receiver<MachineReport> {
        self.report.subscribe()
    }

    pub(super) fn index_directory(&self, id: DiskId) -> PathBuf {
        self.data.join(INDEXES).join(id.to_string())
    }

    /// Reserves the disk for `path`, until the path claims another one or releases it.
    pub(super) fn claim(&self, path: &Path, identity: &Identity) -> Result<(), Conflict> {
        self.change(|State { record, claims }| {
            claims.remove(path);
            let own = record.cluster.as_ref().unwrap_or(&self.node.cluster);
            // A node that joins a cluster cannot know the cluster's ID yet. The cluster then rejects a foreign vendor.
            let is_known = !own.is_empty()
                || (self.may_bootstrap
                    && !identity
                        .store
                        .iter()
                        .flat_map(|it| &it.cas)
                        .any(|ca| self.node.cas.contains(ca)));
            if is_known && identity.store.as_ref().is_some_and(|it| it.cluster != *own) {
                return Err(Conflict::Foreign);
            }
            if let Some((other, _)) = claims.iter().find(|(_, id)| **id == identity.id) {
                return Err(Conflict::InUseAt(other.clone()));
            }
            claims.insert(path.to_owned(), identity.id);
            let known = record.paths.values().find(|it| it.id == identity.id).copied();
            record.paths.retain(|_, it| it.id != identity.id);
            let new = LastDisk {
                id: identity.id,
                vendor: None,
                is_removed: identity.is_removed,
            };
            record.paths.insert(path.to_owned(), known.unwrap_or(new));
            Ok(())
        })
    }

    /// Whether the disk at `path` has run with this data directory before.
    pub(super) fn has_registered(&self, path: &Path) -> bool {
        self.state
            .lock()
            .record
            .paths
            .get(path)
            .is_some_and(|disk| disk.vendor.is_some())
    }

    pub(super) fn claimed(&self, path: &Path) -> Option<DiskId> {
        self.state.lock().claims.get(path).copied()
    }

    pub(super) fn release(&self, path: &Path) {
        self.state.lock().claims.remove(path);
    }

    /// Records that the vendor of `path` has registered, and returns what its disk must record.
    pub(super) fn set_registered(&self, path: &Path, cluster: ClusterId, vendor: VendorId) -> StoreRecord {
        self.change(|state| {
            state.record.cluster = Some(cluster.to_string());
            if let Some(disk) = state.record.paths.get_mut(path) {
                disk.vendor = Some(vendor);
                disk.is_removed = false;
            }
        });
        StoreRecord {
            cluster: cluster.to_string(),
            ..self.node.clone()
        }
    }

    pub(super) fn set_removed(&self, path: &Path, vendor: VendorId) {
        self.change(|state| {
            if let Some(disk) = state.record.paths.get_mut(path) {
                disk.vendor = Some(vendor);
                disk.is_removed = true;
            }
        });
    }

    /// Publishes and logs the state of `path`, if it has changed.
    pub(super) fn set_state(&self, path: &Path, state: PathState, cause: &str) {
        let last = self.state.lock().record.paths.get(path).copied();
        let state = match (state, last) {
            (PathState::Missing | PathState::Empty, Some(last)) if last.is_removed => PathState::Removed,
            (PathState::Empty, Some(_)) => PathState::Missing,
            _ => state,
        };
        let is_changed = self.update(path, &|report| {
            report.is_booting &= match state {
                PathState::Missing | PathState::Starting => report.state != PathState::Running,
                other => other == PathState::Running,
            };
            report.indexing = report.indexing.filter(|_| state == PathState::Starting);
            report.state = state;
            cause.clone_into(&mut report.cause);
        });
        let is_booting = || {
            let report = self.report.borrow();
            report
                .disks
                .iter()
                .any(|disk| disk.is_booting && Path::new(&disk.path) == path)
        };
        let path = path.display();
        match state {
            _ if !is_changed => {}
            PathState::Running => tracing::info!(target: super::LOG_TARGET, %path, "disk is in use"),
            PathState::Missing if is_booting() => {
                tracing::info!(target: super::LOG_TARGET, %path, "waiting for the disk to be mounted")
            }
            PathState::Starting if cause.is_empty() => {}
            PathState::Starting | PathState::Empty | PathState::Removed => {
                tracing::warn!(%path, "disk is not in use: {cause}")
            }
            PathState::Missing | PathState::Hung | PathState::Failed => {
                tracing::error!(%path, "disk is not in use: {cause}")
            }
        }
    }

    /// Waits until the booting disks are in service or have had the time to spin up, and then reports those that are missing.
    pub(in crate::server) async fn end_boot(&self) {
        let in_service = async {
            let is_awaited = |disk: &PathReport| disk.is_booting && disk.state != PathState::Running;
            // This cannot fail, because `self` has the sender.
            drop(
                self.subscribe()
                    .wait_for(|report| !report.disks.iter().any(is_awaited))
                    .await,
            );
            sleep(LEADER_DELAY).await;
        };
        timeout(SPIN_UP_TIMEOUT, in_service).await.unwrap_or_default();
        self.report.send_modify(|report| {
            for disk in &mut report.disks {
                if std::mem::take(&mut disk.is_booting) && disk.state == PathState::Missing {
                    tracing::error!(path = %disk.path, "disk is not in use: {}", disk.cause);
                }
            }
        });
    }

    /// Edits the report of `path`, and returns whether it has changed.
    pub(super) fn update(&self, path: &Path, edit: &dyn Fn(&mut PathReport)) -> bool {
        self.report.send_if_modified(|report| {
            report
                .disks
                .iter_mut()
                .filter(|it| Path::new(&it.path) == path)
                .any(|disk| {
                    let before = disk.clone();
                    edit(disk);
                    *disk != before
                })
        })
    }

    fn change<T>(&self, edit: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let before = state.record.clone();
        let result = edit(&mut state);
        if state.record != before {
            for path in before.paths.keys().chain(state.record.paths.keys()) {
                self.update(path, &|report| {
                    report.vendor = state.record.paths.get(path).and_then(|it| it.vendor)
                });
            }
            // This is rare enough to be done on the caller's thread.
            if let Err(error) = state.record.write(&self.data) {
                tracing::warn!("{error:#}");
            }
        }
        result
    }

    /// If a replaced disk returns after all, its index is rebuilt.
    fn delete_unused_indexes(&self) -> std::io::Result<()> {
        let state = self.state.lock();
        for entry in std::fs::read_dir(self.data.join(INDEXES))? {
            let entry = entry?;
            let id = u64::from_str_radix(&entry.file_name().to_string_lossy(), 16).map(DiskId);
            let is_unused = |id| {
                self.index_directory(id) == entry.path()
                    && state.record.paths.values().all(|it| it.id != id || it.is_removed)
            };
            if id.is_ok_and(is_unused) {
                std::fs::remove_dir_all(entry.path())?;
            }
        }
        Ok(())
    }
}

pub(super) fn drives_of(location: &Location) -> Drives {
    let file_system = || location.file_system.iter().cloned().collect();
    Drives {
        names: location.drives.clone().unwrap_or_else(file_system),
        is_known: location.drives.is_some(),
    }
}
