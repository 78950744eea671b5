//! Recovers a cluster that has lost the majority of its metadata nodes from the data of one surviving node.
//!
//! Recovery runs while the node is stopped. The node's whole log is applied and the state is written out as a
//! backup, from which the node bootstraps a new group at its next start. The old data is moved to a
//! subdirectory and kept. An interrupted recovery can be run again. The subdirectory of an earlier recovery
//! is never overwritten; the operator must move it first.

use crate::backup::{self, Header};
use crate::clock::wall_ms;
use crate::error::Error;
use crate::node::FIRST_GROUP;
use crate::raft::{RECOVERED, Survivor, SurvivorSummary, applied_position};
use crate::store::{Budget, DataDirectory, ca_record, make_directory, sync_directory};
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use ullage_model::fat::query;
use ullage_transport::cluster_cas::ClusterCas;

/// The subdirectory in which the old data is kept.
pub const OLD_DATA_DIRECTORY: &str = "before-recovery";
/// The entries that are moved there. The marker is moved first, because a node cannot start on the rest
/// without it.
const MOVED_ENTRIES: [&str; 4] = ["ullage-metad", "raft-log", "state", "grant-key"];

/// Summarizes the data directory `data`. Changes nothing that starting the node would not change.
///
/// # Errors
/// Fails if the directory cannot be read, is in use or quarantined, or belongs to no cluster.
pub async fn inspect(data: &Path) -> Result<SurvivorSummary, Error> {
    let opened = open(data)?;
    Survivor::open(&opened, &budget())?.summarize().await
}

/// Makes the node in `data` the only metadata node of its cluster from its next start. Returns the path of
/// its old data.
///
/// # Errors
/// Fails as [`inspect`] does, or on a disk error. The command can then be run again.
pub async fn recover_alone(data: &Path, ca: &ClusterCas) -> Result<PathBuf, Error> {
    ca_record::load_into(data, ca)?;
    let recovered = data.join(RECOVERED);
    let old_data = data.join(OLD_DATA_DIRECTORY);
    if !recovered.exists() || data.join(MOVED_ENTRIES[0]).exists() {
        if old_data.exists() {
            let reason =
                "it holds data from an earlier recovery; move it elsewhere if it is not needed".to_owned();
            return Err(Error::Damaged {
                path: old_data,
                reason,
            });
        }
        let opened = open(data)?;
        let mut survivor = Survivor::open(&opened, &budget())?;
        let state = survivor.apply_all().await?;
        save(&state.snapshot(), &recovered, ca)?;
    }
    make_directory(&old_data)?;
    for name in MOVED_ENTRIES {
        let (from, to) = (data.join(name), old_data.join(name));
        if from.exists() {
            fs::rename(&from, &to).map_err(Error::io("move", &from))?;
            // Sync the destination first, so that the entry is durable there before it disappears from the
            // source.
            sync_directory(&old_data)?;
            sync_directory(data)?;
        }
    }
    Ok(old_data)
}

fn budget() -> Budget {
    Budget::new(64 << 20, 64 << 20)
}

fn open(data: &Path) -> Result<DataDirectory, Error> {
    let marker = data.join(MOVED_ENTRIES[0]);
    if !marker.exists() {
        let reason = "it contains no metadata node's data".to_owned();
        return Err(Error::Damaged {
            path: data.to_path_buf(),
            reason,
        });
    }
    // No ids are generated when a marker exists, so no randomness is needed.
    DataDirectory::open_member(data, FIRST_GROUP, &mut |_| ())
}

fn save(state: &crate::store::StateSnapshot<'_>, path: &Path, ca: &ClusterCas) -> Result<(), Error> {
    let cluster = query::cluster(state)?;
    let cluster = cluster.ok_or_else(|| Error::damaged(path, "the state contains no cluster"))?;
    let header = Header::new(
        &cluster,
        query::incarnation(state)?.founded,
        &applied_position(state)?,
        Some(ca.fingerprint().0),
        wall_ms(),
    );
    let temporary = path.with_extension("new");
    let write = || -> Result<(), backup::BackupError> {
        let mut file = File::create(&temporary)?;
        backup::write(&header, state, &mut |block| file.write_all(&block))?;
        file.sync_all()?;
        fs::rename(&temporary, path)?;
        Ok(())
    };
    write().map_err(|error| Error::Backup {
        path: path.to_path_buf(),
        reason: error.to_string(),
    })?;
    path.parent().map_or(Ok(()), sync_directory)
}
