//! Recovers a cluster that has lost the majority of its metadata nodes from the data of one surviving node, and a
//! store whose only replica is damaged from what is still readable, there or in a metadata mirror.
//!
//! Recovery runs while the node is stopped. The node's whole log is applied and the state is written out as a
//! backup, from which the node bootstraps a new group at its next start. The old data is moved to a
//! subdirectory and kept. An interrupted recovery can be run again. The subdirectory of an earlier recovery
//! is never overwritten; the operator must move it first.

use crate::MirrorSite;
use crate::history::{History, Report, Source, Witness};
use crate::mirror::DiskSurvey;
use crate::restore::{self, backup_header};
use std::path::Path;
use ullage_metad_raft::{Survivor, SurvivorSummary, is_recoverable};
use ullage_metad_store::{DataDirectory, Error, RECOVERED, Replacement, Salvage, ca_record, quarantine};
use ullage_transport::cluster_cas::ClusterCas;

/// The subdirectory in which the old data is kept.
pub const OLD_DATA_DIRECTORY: &str = "before-recovery";

/// Passes the state that a recovery would use to `read`, without changing the data directory `data`.
///
/// # Errors
/// Fails if the directory cannot be read, is in use or superseded, or belongs to no cluster.
pub async fn with_survivor<T>(
    data: &Path,
    site: &MirrorSite,
    read: impl FnOnce(&Survivor) -> T,
) -> Result<T, Error> {
    let mirror = Mirrored::load(data, site)?;
    let salvage = open(data, mirror.as_ref())?;
    let survivor = read_survivor(data, &salvage, mirror.as_ref(), site).await?;
    Ok(read(&survivor))
}

/// Summarizes the data directory `data`, as [`with_survivor`] reads it.
pub async fn inspect(data: &Path, site: &MirrorSite) -> Result<SurvivorSummary, Error> {
    with_survivor(data, site, |survivor| survivor.summary.clone()).await
}

/// Makes the node in `data` the only metadata node of its cluster from its next start. A standalone store has no `ca`. Returns
/// `None` if it has only completed an earlier recovery.
///
/// # Errors
/// Fails as [`inspect`] does, or on a disk error. The command can then be run again.
pub async fn recover_alone(
    data: &Path,
    site: &MirrorSite,
    ca: Option<&ClusterCas>,
) -> Result<Option<SurvivorSummary>, Error> {
    if let Some(ca) = ca {
        ca_record::load_into(data, ca)?;
    }
    let mirror = Mirrored::load(data, site)?;
    let salvage = open(data, mirror.as_ref())?;
    let recovered = data.join(RECOVERED);
    let old_data = data.join(OLD_DATA_DIRECTORY);
    let mut summary = None;
    if !recovered.exists() || salvage.has_marker() {
        if old_data.exists() {
            return Err(rejected(
                &old_data,
                "it holds data from an earlier recovery; delete it, or move it elsewhere to keep it",
            ));
        }
        let survivor = read_survivor(data, &salvage, mirror.as_ref(), site).await?;
        let rows = survivor.state.snapshot();
        restore::save(
            &backup_header(&rows, ca.map(|ca| ca.fingerprint().0))?,
            &rows,
            &recovered,
        )?;
        drop(rows);
        summary = Some(survivor.summary);
    }
    salvage.move_replica(&old_data)?;
    Ok(summary)
}

/// Whether `data` contains a replica. It does not between a recovery and the next start.
#[must_use]
pub fn has_replica(data: &Path) -> bool {
    ["raft-log", "state"].iter().any(|name| data.join(name).exists())
}

/// The replica in the best mirror.
struct Mirrored {
    salvage: Salvage,
    _directory: Replacement,
}

impl Mirrored {
    fn load(data: &Path, site: &MirrorSite) -> Result<Option<Self>, Error> {
        let survey = DiskSurvey::read(data, site, None);
        let found = survey.into_most_supported();
        // A restored copy on another machine may have left its mirror on these disks.
        let found = found.filter(|found| !found.is_moved || DataDirectory::identity_of(data).is_none());
        let Some(directory) = found.map(|found| found.salvage()).transpose()?.flatten() else {
            return Ok(None);
        };
        Ok(Some(Self {
            salvage: Salvage::open(directory.path())?,
            _directory: directory,
        }))
    }
}

/// Also compares the survivor with the disks, because a replica that was rolled back is complete in itself.
async fn read_survivor(
    data: &Path,
    own: &Salvage,
    mirror: Option<&Mirrored>,
    site: &MirrorSite,
) -> Result<Survivor, Error> {
    let mut survivor = furthest(own, mirror, site).await?;
    let history = History::of(&**survivor.state, survivor.summary.last_index, true)?;
    let is_later = |witness: &Witness| match (&history, &witness.report) {
        (Some(history), Report::Stamp(stamp)) => {
            witness.source == Source::Disk && history.relation(stamp).is_contradiction()
        }
        _ => false,
    };
    let mut disks = DiskSurvey::read(data, site, None).witnesses.into_iter();
    survivor.summary.later_disk = disks.find(|(_, witness)| is_later(witness)).map(|(path, _)| path);
    Ok(survivor)
}

/// Reads the node's own replica or the mirrored one, whichever has more of the log.
async fn furthest(own: &Salvage, mirror: Option<&Mirrored>, site: &MirrorSite) -> Result<Survivor, Error> {
    let own = Survivor::read(own, site.high_water.as_deref()).await;
    let Some(mirror) = mirror else { return own };
    let mut mirrored = Survivor::read(&mirror.salvage, site.high_water.as_deref()).await?;
    // The high-water mark may be as old as the data directory, so it cannot show that nothing is missing.
    mirrored.summary.lost = mirrored.summary.lost.filter(|lost| *lost > 0);
    match own {
        Ok(own) if own.summary.last_index >= mirrored.summary.last_index => Ok(own),
        Ok(_)
        | Err(Error::Database {
            action: "recover", ..
        }) => Ok(mirrored),
        Err(error) => Err(error),
    }
}

fn open(data: &Path, mirror: Option<&Mirrored>) -> Result<Salvage, Error> {
    if mirror.is_none() && !has_replica(data) && !data.join(RECOVERED).exists() {
        return Err(rejected(
            data,
            "it contains no metadata node's data; check the path, or start from a backup with --restore-from",
        ));
    }
    if let Some(reason) = quarantine::reason(data)?.filter(|reason| !is_recoverable(reason)) {
        return Err(rejected(data, &reason));
    }
    Salvage::open(data)
}

fn rejected(path: &Path, reason: &str) -> Error {
    Error::Recovery {
        path: path.to_owned(),
        reason: reason.to_owned(),
    }
}
