//! Mirrors the only voter's metadata to its node's disks, so that no single disk holds the only copy.
//!
//! A mirror is a full backup, and every vote and log entry since ([`format`]). Each sync of the local log also syncs all current
//! mirrors. One that fails or times out is dropped, and [`view`] explains why a rebuild never takes it for a current one. Background
//! [`tasks`] choose the disks, replace a mirror whose log has outgrown its backup, and verify the files.
//!
//! A current mirror has everything that the replica has acknowledged, so a [`rebuild`] keeps the node ID and the incarnation. To
//! vendors, gateways and learners it looks like a restart.

mod cipher;
mod disk;
mod files;
mod format;
mod metrics;
mod placement;
mod rebuild;
mod removed;
mod replay;
mod saved_time;
mod state;
mod survey;
mod tasks;
#[cfg(test)]
mod tests;
mod view;
mod writer;

pub(crate) use metrics::MirrorMetrics;
pub use rebuild::FoundMirrors;
pub use saved_time::SavedTime;
pub use survey::{DiskSurvey, newest_disk_stamp};
pub use view::SCAN_TIMEOUT;

use crate::MirrorSite;
use crate::backup::vendors::SecretKeys;
use disk::Disk;
use format::Mirror;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use state::{KnownDisk, State};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::sync::watch;
use ullage_metad_raft::Health;
use ullage_metad_raft::recovery::{LogMirror, RunningReplica};
use ullage_metad_store::activity::Activity;
use ullage_metad_store::{DataDirectory, Error, LogDatabase};
use ullage_protocol::machine::{MachineReport, MirrorStatus};
use view::LocalViews;
use writer::{Fault, Writer};

/// The mirrors of a running replica. All methods that change them block.
#[derive(derive_more::Debug)]
#[debug("Mirrors")]
pub(super) struct Mirrors {
    keys: SecretKeys,
    is_enabled: bool,
    report: watch::Receiver<MachineReport>,
    health: Health,
    /// Held during each sync, so that nothing is acknowledged while the view changes.
    state: Mutex<State>,
    /// While it is false, syncs bypass `state` and never wait for a disk.
    is_active: AtomicBool,
    /// Counts the calls of [`Self::invalidate`], which also affect a mirror that is still being written.
    invalidations: AtomicU64,
    status: Mutex<MirrorStatus>,
    /// The previous run may have left entries that no mirror has, and the views have been ambiguous ever since.
    has_unmirrored_start: AtomicBool,
    /// Records syncs and new views. The disks may spin down while there are none.
    activity: Activity,
}

impl Mirrors {
    /// Resumes the current mirrors, before Raft reads `log`. Returns `None` if the node has never had disks.
    pub(super) fn open(
        data: &DataDirectory,
        log: &LogDatabase,
        is_enabled: bool,
        site: &MirrorSite,
        metrics: MirrorMetrics,
        health: Health,
    ) -> Result<Option<Arc<Self>>, Error> {
        let vfs = &site.mirror_vfs;
        let stored = LocalViews::read(vfs, data.path(), data.identity());
        let has_views = stored.is_some();
        let report = match &site.disks {
            Some(report) => report.clone(),
            None if has_views => watch::channel(MachineReport::default()).1,
            None => return Ok(None),
        };
        let machine = report.borrow().clone();
        let (own, foreign): (Vec<_>, _) = view::scan(vfs, &machine)
            .into_iter()
            .partition(|(_, found)| found.view.origin.identity() == data.identity());
        let views = stored.unwrap_or_default();
        let synced = data
            .high_water()
            .found()
            .iter()
            .filter_map(|mark| mark.last)
            .max();
        let has_unmirrored_start = has_views
            && (views.is_ambiguous() || log.last()?.map(|(index, _)| index) > synced.map(|mark| mark.index));
        let mut state = State {
            vfs: vfs.clone(),
            data: data.path().to_owned(),
            metrics,
            origin: views.current.origin.clone(),
            is_needed: is_enabled,
            wanted: views.current.wanted,
            paths: machine.disks.len(),
            views,
            writers: BTreeMap::new(),
            disks: BTreeMap::new(),
            foreign,
            last_failure: None,
        };
        let newest = own.iter().max_by_key(|(_, found)| found.view.generation);
        if let Some((disk, found)) =
            newest.filter(|(_, found)| found.view.generation > state.views.current.generation)
        {
            if is_enabled && !found.view.mirrors.is_empty() {
                return Err(outdated(disk));
            }
            state.views.advance(found.view.clone());
        }
        for (disk, found) in own {
            // A clone of a disk must not count twice.
            if state.disks.contains_key(&found.vendor) {
                continue;
            }
            state.disks.insert(
                found.vendor,
                KnownDisk {
                    disk: disk.clone(),
                    is_present: true,
                    ..KnownDisk::default()
                },
            );
            if is_enabled && let Some(&number) = state.views.current.mirrors.get(&found.vendor) {
                match Writer::resume(
                    Mirror {
                        disk,
                        number,
                        keys: site.mirror_keys.clone(),
                    },
                    log,
                    state.metrics.mirror_written_bytes.clone(),
                ) {
                    Ok(writer) => drop(state.writers.insert(found.vendor, writer)),
                    Err(Fault::Mirror(error)) => state.record_failure(found.vendor, &error),
                    Err(Fault::Replica(error)) => return Err(error),
                }
            }
        }
        let mirrors = Self {
            keys: site.mirror_keys.clone(),
            is_enabled,
            report,
            health,
            state: Mutex::new(state),
            is_active: AtomicBool::new(false),
            invalidations: AtomicU64::new(0),
            has_unmirrored_start: AtomicBool::new(has_unmirrored_start),
            activity: Activity::default(),
            status: Mutex::new(MirrorStatus {
                is_needed: is_enabled,
                ..MirrorStatus::default()
            }),
        };
        if has_views {
            // Every start raises the generation, which reveals any copy of the data directory from before it.
            mirrors.update(|state| state.sync(log).and_then(|()| state.publish()))?;
        }
        Ok(Some(Arc::new(mirrors)))
    }

    pub(super) fn status(&self) -> MirrorStatus {
        self.status.lock().clone()
    }

    pub(super) fn is_ambiguous(&self) -> bool {
        self.status.lock().is_ambiguous
    }

    pub(super) fn has_unmirrored_start(&self) -> bool {
        self.has_unmirrored_start.load(Ordering::SeqCst)
    }

    fn update(&self, change: impl FnOnce(&mut State) -> Result<(), Error>) -> Result<(), Error> {
        let mut state = self.state.lock();
        let result = change(&mut state);
        self.expose(&state);
        result.inspect_err(|error| self.health.record_error(error))
    }

    fn expose(&self, state: &State) {
        let listed = &state.views.current.mirrors;
        self.is_active
            .store(!listed.is_empty() || !state.writers.is_empty(), Ordering::SeqCst);
        let current: Vec<_> = state
            .writers
            .keys()
            .copied()
            .filter(|vendor| listed.contains_key(vendor))
            .collect();
        state
            .metrics
            .mirrors
            .set(i64::try_from(current.len()).unwrap_or(i64::MAX));
        state
            .metrics
            .mirrors_wanted
            .set(i64::try_from(state.wanted).unwrap_or(i64::MAX));
        let uncleared = state
            .disks
            .iter()
            .filter(|(_, known)| (known.is_present || known.is_removed) && !known.is_cleared);
        let secrets = state.writers.values().map(|writer| &writer.key.secrets);
        let is_ambiguous = state.is_needed && state.views.is_ambiguous();
        self.has_unmirrored_start
            .fetch_and(is_ambiguous, Ordering::SeqCst);
        *self.status.lock() = MirrorStatus {
            uncleared: uncleared.map(|(vendor, _)| *vendor).collect(),
            secrets: secrets.filter(|cas| !cas.is_empty()).cloned().collect(),
            is_needed: state.is_needed,
            wanted: state.wanted,
            last_failure: state.last_failure.clone(),
            current,
            is_ambiguous,
            is_out_of_space: state.is_out_of_space(),
        };
    }
}

impl LogMirror for Mirrors {
    fn sync(&self, log: &LogDatabase) -> Result<(), Error> {
        self.activity.record();
        match self.is_active.load(Ordering::SeqCst) {
            true => self.update(|state| state.sync(log)),
            false => log.sync(),
        }
    }

    fn invalidate(&self) -> Result<(), Error> {
        self.invalidations.fetch_add(1, Ordering::SeqCst);
        if !self.is_active.load(Ordering::SeqCst) {
            return Ok(());
        }
        self.update(|state| {
            state.retire(&[]);
            state.publish()
        })
    }

    fn maintain(self: Arc<Self>, replica: RunningReplica) -> BoxFuture<'static, ()> {
        Box::pin(tasks::run(replica, self))
    }
}

fn outdated(disk: &Disk) -> Error {
    Error::Corrupt {
        database: "log",
        reason: format!(
            "it is an older copy than the metadata mirror that {} records",
            disk.path
        ),
    }
}
