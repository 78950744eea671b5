//! Rebuilds a data directory from a mirror, and decides whether a mirror is provably current. Nothing here writes to the disks.

use super::disk::{BACKGROUND_TIMEOUT, Disk};
use super::format::{self, Extent, Mirror};
use super::replay::replay;
use super::view::{DiskView, LocalViews, View};
use super::writer::Fault;
use crate::MirrorSite;
use crate::StoredReplica;
use crate::backup::LOG_TARGET;
use crate::history::{History, Incarnation};
use std::cmp::Reverse;
use std::io;
use std::path::PathBuf;
use ullage_files::vfs::Vfs;
use ullage_metad_store::{Databases, Error, Identity, Pace, Replacement};

/// The lost replica may have sent further views to the disks that are absent. A rebuilt one skips their generations.
const GENERATION_GAP: u64 = 1_000_000;

/// The mirrors of one replica on a node's disks.
#[derive(Debug)]
pub struct FoundMirrors {
    pub(super) data: PathBuf,
    pub(super) site: MirrorSite,
    /// The newest view.
    pub(super) view: View,
    pub(super) disks: Vec<(Disk, DiskView)>,
    /// Whether a mirror must reach the high-water mark of the replica in `data`.
    pub(super) trusts_high_water: bool,
    /// It is not the mirror of the replica in `data`, and was written under another machine name.
    pub is_moved: bool,
}

impl FoundMirrors {
    pub fn identity(&self) -> Identity {
        self.view.origin.identity()
    }

    pub fn incarnation(&self) -> Incarnation {
        self.view.origin.incarnation()
    }

    /// Whether the mirrors were switched off, or retired because of further voters.
    pub fn is_retired(&self) -> bool {
        self.view.wanted == 0 && self.view.mirrors.is_empty()
    }

    pub fn obstacle(&self) -> Option<String> {
        self.view.obstacle(&self.disks)
    }

    /// Replaces the content of the data directory, which is unusable for `reason`, unless there is an `objection` to the mirror's history.
    ///
    /// # Errors
    /// [`Error::NoCurrentMirror`] if acknowledged writes might be lost. The replica is unchanged then.
    pub fn rebuild(
        &self,
        databases: &Databases,
        reason: &str,
        objection: impl FnOnce(&StoredReplica) -> Result<Option<String>, Error>,
        pace: &mut Pace,
    ) -> Result<History, Error> {
        let refuse = |obstacle| Error::NoCurrentMirror {
            path: self.data.clone(),
            reason: reason.to_owned(),
            obstacle,
        };
        let identity = self.view.origin.identity();
        let replacement = Replacement::begin(&self.data)?;
        let synced = replacement
            .synced_index(identity.node, self.site.high_water.as_deref())?
            .filter(|_| self.trusts_high_water);
        let mut problems = Vec::new();
        let mut candidates = Vec::new();
        for (disk, found) in &self.disks {
            let Some(&number) = self.view.mirrors.get(&found.vendor) else {
                continue;
            };
            let mirror = Mirror {
                disk: disk.clone(),
                number,
                keys: self.site.mirror_keys.clone(),
            };
            match mirror
                .mark()
                .and_then(|mut extent| measure(&mirror, &mut extent).map(|()| extent))
            {
                Ok(extent) if Some(extent.last_index) >= synced => candidates.push((mirror, extent)),
                Ok(extent) => problems.push(format!(
                    "{} lacks the log entries after {}",
                    mirror.directory().display(),
                    extent.last_index
                )),
                Err(error) => problems.push(format!("{}: {error}", mirror.directory().display())),
            }
        }
        tracing::warn!(reason, "rebuilding the metadata from its mirror");
        let format = load_longest(candidates, databases, &replacement, &mut problems, pace)?
            .ok_or_else(|| refuse(problems.join("; ")))?;
        let loaded = StoredReplica::read(databases, replacement.path(), identity)?;
        let loaded = loaded.ok_or_else(|| refuse("the mirror lists no metadata node".to_owned()))?;
        if let Some(obstacle) = objection(&loaded)? {
            return Err(refuse(obstacle));
        }
        let mut views = LocalViews {
            current: self.view.clone(),
            unrevoked: Vec::new(),
        };
        views.current.generation += GENERATION_GAP;
        views.write(&Vfs::default(), replacement.path())?;
        let kept = replacement.install(identity, format, reason, self.site.high_water.as_deref())?;
        tracing::info!(target: LOG_TARGET, old_files = kept.map(|path| path.display().to_string()), "rebuilt the metadata from its mirror without loss");
        Ok(loaded.history)
    }

    /// Loads the mirror that reaches furthest, even if it was dropped or its log is damaged.
    pub fn salvage(&self) -> Result<Option<Replacement>, Error> {
        let mut problems = Vec::new();
        let mut candidates = Vec::new();
        for (disk, _) in &self.disks {
            let numbers = disk
                .call(format::list)
                .wait(BACKGROUND_TIMEOUT)
                .unwrap_or_else(|error| {
                    problems.push(format!("{}: {error}", disk.path));
                    Vec::new()
                });
            for number in numbers {
                let mirror = Mirror {
                    disk: disk.clone(),
                    number,
                    keys: self.site.mirror_keys.clone(),
                };
                let mut extent = Extent::default();
                if let Err(error) = measure(&mirror, &mut extent) {
                    problems.push(format!("{}: {error}", mirror.directory().display()));
                }
                candidates.push((mirror, extent));
            }
        }
        let replacement = Replacement::begin(&self.data)?;
        let loaded = load_longest(
            candidates,
            &Databases::default(),
            &replacement,
            &mut problems,
            &mut Pace::default(),
        )?;
        Ok(loaded.map(|_| replacement))
    }
}

/// Reads the log, which must reach `extent`, and sets `extent` to the end of what is readable.
fn measure(mirror: &Mirror, extent: &mut Extent) -> io::Result<()> {
    let (_, mut reader) = mirror.log(*extent)?;
    loop {
        *extent = reader.extent;
        if reader.next_batch()?.is_none() {
            return Ok(());
        }
    }
}

/// Returns the format level, or `None` if no candidate is intact.
fn load_longest(
    mut candidates: Vec<(Mirror, Extent)>,
    databases: &Databases,
    replacement: &Replacement,
    problems: &mut Vec<String>,
    pace: &mut Pace,
) -> Result<Option<u32>, Error> {
    candidates.sort_by_key(|(_, extent)| Reverse(extent.last_index));
    let mut loaded = None;
    for (mirror, extent) in candidates {
        replacement.clear()?;
        match replay(&mirror, extent, databases, replacement.path(), pace) {
            Ok(format) => {
                loaded = Some(format);
                break;
            }
            Err(Fault::Mirror(error)) => problems.push(format!("{}: {error}", mirror.directory().display())),
            Err(Fault::Replica(error)) => return Err(error),
        }
    }
    for problem in problems {
        tracing::warn!(%problem, "a metadata mirror is unusable");
    }
    Ok(loaded)
}
