//! The open mirrors and the known disks, and the only way to change which mirrors are current: [`State::publish`].

use super::disk::{COMMIT_TIMEOUT, Disk};
use super::files::log_allowance;
use super::view::{DiskView, LocalViews, Origin, View};
use super::writer::Writer;
use crate::history::Relation;
use crate::mirror::MirrorMetrics;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::Instant;
use ullage_files::vfs::Vfs;
use ullage_metad_store::{Error, LogDatabase};
use ullage_model::ids::VendorId;
use ullage_protocol::backoff::Backoff;

/// Each attempt on a bad disk may stall commits, and an attempt at a mirror also costs a full backup.
const VIEW_BACKOFF: Backoff = Backoff {
    first: Duration::from_secs(1),
    max: Duration::from_secs(30),
};
const MIRROR_BACKOFF: Backoff = Backoff {
    first: Duration::from_secs(1),
    max: Duration::from_secs(300),
};
/// A failure after this long without one counts as the first.
const FAILURE_TTL: Duration = Duration::from_secs(3600);

#[derive(Default)]
pub(super) struct Retry {
    pub(super) failures: u32,
    at: Option<Instant>,
}

impl Retry {
    pub(super) fn is_due(&self) -> bool {
        self.at.is_none_or(|at| at <= Instant::now())
    }

    fn postpone(&mut self, backoff: Backoff) {
        if self.at.is_some_and(|at| at.elapsed() > FAILURE_TTL) {
            self.failures = 0;
        }
        self.at = Some(Instant::now() + backoff.delay(self.failures));
        self.failures += 1;
    }
}

#[derive(Clone, Copy, Default)]
pub(super) struct Medium {
    pub(super) is_solid_state: bool,
    pub(super) log_allowance: u64,
}

#[derive(Default)]
pub(super) struct KnownDisk {
    pub(super) disk: Disk,
    pub(super) drives: BTreeSet<String>,
    pub(super) medium: Medium,
    /// The space that live chunks and the backup leave, if the vendor is online.
    pub(super) spare_bytes: Option<u64>,
    /// The size at which the log is rewritten, if the reserve is too small for the usual one.
    pub(super) log_limit: Option<u64>,
    /// It gets the views.
    pub(super) is_present: bool,
    /// Its vendor runs, which proves that it belongs to this node whatever view it holds.
    pub(super) is_running: bool,
    /// It may hold a mirror.
    pub(super) is_eligible: bool,
    /// It holds no dropped mirror, and its reserve has the right size.
    pub(super) is_tidy: bool,
    /// Its vendor was removed from the store.
    pub(super) is_removed: bool,
    /// Its mirrors were deleted after that removal.
    pub(super) is_cleared: bool,
    pub(super) view_retry: Retry,
    pub(super) mirror_retry: Retry,
}

pub(super) struct State {
    pub(super) vfs: Vfs,
    pub(super) data: PathBuf,
    pub(super) metrics: MirrorMetrics,
    pub(super) origin: Origin,
    /// The mirror is switched on, and this node alone is a quorum of a membership that still counts.
    pub(super) is_needed: bool,
    pub(super) wanted: usize,
    /// The number of `--disk` paths.
    pub(super) paths: usize,
    pub(super) views: LocalViews,
    pub(super) writers: BTreeMap<VendorId, Writer>,
    pub(super) disks: BTreeMap<VendorId, KnownDisk>,
    /// The disks on which the start found another replica's view.
    pub(super) foreign: Vec<(Disk, DiskView)>,
    pub(super) last_failure: Option<String>,
}

impl State {
    /// Syncs `log` and all mirrors at the same time, and drops those that fail.
    pub(super) fn sync(&mut self, log: &LogDatabase) -> Result<(), Error> {
        for writer in self.writers.values_mut() {
            writer.feed(log, true)?;
        }
        log.sync()?;
        let since = Instant::now();
        let failed: Vec<_> = self
            .writers
            .iter_mut()
            .filter_map(|(vendor, writer)| Some((*vendor, writer.wait(since, COMMIT_TIMEOUT).err()?)))
            .collect();
        for (vendor, error) in failed {
            self.drop_mirror(vendor, &error);
        }
        for known in self.disks.values() {
            known.disk.calls.set_written_at(None);
        }
        for writer in self.writers.values() {
            writer.mirror.disk.calls.set_written_at(Some(Instant::now()));
        }
        if self.mirrors() != self.views.current.mirrors {
            self.publish()?;
        }
        self.metrics
            .mirror_wait_seconds
            .observe(since.elapsed().as_secs_f64());
        Ok(())
    }

    /// Drops the mirrors whose files have disappeared. The kernel caches what this reads, so the disks can sleep.
    pub(super) fn check_presence(&mut self) {
        let failed: Vec<_> = self
            .writers
            .iter_mut()
            .filter_map(|(vendor, writer)| Some((*vendor, writer.check_presence().err()?)))
            .collect();
        for (vendor, error) in failed {
            self.drop_mirror(vendor, &error);
        }
    }

    /// Closes the mirror of `vendor`, if it has one. The next sync publishes that before it returns.
    pub(super) fn drop_mirror(&mut self, vendor: VendorId, cause: &dyn Display) {
        if self.writers.remove(&vendor).is_some() {
            self.record_failure(vendor, cause);
        }
    }

    pub(super) fn record_failure(&mut self, vendor: VendorId, cause: &dyn Display) {
        let known = self.disks.entry(vendor).or_default();
        tracing::warn!(disk = known.disk.path, %cause, "a metadata mirror has failed");
        known.mirror_retry.postpone(MIRROR_BACKOFF);
        known.is_tidy = false;
        self.last_failure = Some(format!("{}: {cause}", known.disk.path));
        self.metrics.mirror_failures.inc();
    }

    /// Leaves a disk out of the next view, and retries it later.
    pub(super) fn drop_disk(&mut self, vendor: VendorId, cause: &dyn Display) {
        let known = self.disks.entry(vendor).or_default();
        tracing::warn!(disk = known.disk.path, %cause, "a disk cannot keep the list of metadata mirrors");
        known.view_retry.postpone(VIEW_BACKOFF);
        self.last_failure = Some(format!("{}: {cause}", known.disk.path));
        self.drop_mirror(vendor, cause);
    }

    fn mirrors(&self) -> BTreeMap<VendorId, u64> {
        self.writers
            .iter()
            .map(|(vendor, writer)| (*vendor, writer.mirror.number))
            .collect()
    }

    /// Returns the view that describes this state, with the generation of the last one.
    pub(super) fn view(&self) -> View {
        let reachable = self.disks.iter().filter(|(vendor, known)| {
            self.writers.contains_key(vendor)
                || (known.is_present && known.view_retry.is_due() && !known.disk.calls.is_hung())
        });
        View {
            origin: self.origin.clone(),
            generation: self.views.current.generation,
            wanted: self.wanted,
            disks: reachable.map(|(vendor, _)| *vendor).collect(),
            mirrors: self.mirrors(),
        }
    }

    /// Stores a new view in the data directory and on the disks. It is repeated if that costs a mirror.
    pub(super) fn publish(&mut self) -> Result<(), Error> {
        loop {
            let mut view = self.view();
            // An older data directory that runs without its disks must not overtake their generation.
            view.generation += u64::from(!view.disks.is_empty());
            let mut views = self.views.clone();
            views.advance(view);
            views.write(&self.vfs, &self.data)?;
            let reached = match self.send(&views.current) {
                Ok(reached) => reached,
                Err(outdated) => return self.views.write(&self.vfs, &self.data).and(Err(outdated)),
            };
            views.revoke(&reached, self.paths);
            if !self.is_needed {
                views.unrevoked.clear();
            }
            self.views = views;
            if self.mirrors() == self.views.current.mirrors {
                return self.views.write(&self.vfs, &self.data);
            }
        }
    }

    /// Returns the disks that have stored `view`. Fails if one has a newer view.
    fn send(&mut self, view: &View) -> Result<BTreeSet<VendorId>, Error> {
        let mut calls = Vec::new();
        for (&vendor, known) in self
            .disks
            .iter()
            .filter(|(vendor, _)| view.disks.contains(vendor))
        {
            let update = Update {
                new: DiskView {
                    vendor,
                    view: view.clone(),
                },
                is_running: known.is_running,
                keeps_newer: self.is_needed,
            };
            calls.push((
                vendor,
                known
                    .disk
                    .call(move |vfs, directory| update.apply(vfs, directory)),
            ));
        }
        let since = Instant::now();
        let mut reached = BTreeSet::new();
        for (vendor, call) in calls {
            let known = self.disks.entry(vendor).or_default();
            match call.wait_until(since + COMMIT_TIMEOUT) {
                Ok(Some(medium)) => {
                    known.medium = medium;
                    reached.insert(vendor);
                }
                Ok(None) => return Err(super::outdated(&known.disk)),
                Err(error) => self.drop_disk(vendor, &error),
            }
        }
        Ok(reached)
    }
}

struct Update {
    new: DiskView,
    is_running: bool,
    keeps_newer: bool,
}

impl Update {
    /// Returns `None` if the disk has a newer view, which it keeps.
    fn apply(&self, vfs: &Vfs, directory: &Path) -> io::Result<Option<Medium>> {
        let new = &self.new.view;
        match DiskView::read(vfs, directory) {
            Ok(DiskView { vendor, view: old }) => {
                let is_same_replica = old.origin.identity() == new.origin.identity();
                // Two known disks have one path when a replaced disk is mounted again. The call for the other one may already have stored this view.
                let was_just_stored = vendor != self.new.vendor && old == *new;
                let is_newer = is_same_replica && old.generation >= new.generation && !was_just_stored;
                if is_newer && self.keeps_newer && !old.mirrors.is_empty() {
                    return Ok(None);
                }
                // The node's report may not show yet that two disks have changed places.
                if vendor != self.new.vendor && !self.is_running {
                    return Err(io::Error::other("another disk is mounted at this path"));
                }
                let is_swapped = vendor != self.new.vendor && new.disks.contains(&vendor);
                if is_swapped || new.origin.relation(&old.origin) == Relation::Foreign {
                    return Err(io::Error::other(format!(
                        "{} was written for another disk or store; delete it if that is no longer needed",
                        directory.display()
                    )));
                }
            }
            Err(error) if !self.is_running => return Err(error),
            Err(error) => tracing::debug!(%error, "replacing a missing or damaged list of metadata mirrors"),
        }
        self.new.write(vfs, directory)?;
        Ok(Some(Medium {
            is_solid_state: vfs.is_solid_state(directory)?,
            log_allowance: log_allowance(vfs, directory)?,
        }))
    }
}
