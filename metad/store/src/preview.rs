//! The files of a restore: the replica of its preview, and the state that the operator has accepted.
//!
//! A preview touches nothing else in the data directory. Accepting it renames one file into place, and the next start does the rest, so an
//! interruption leaves either the earlier replica or the accepted state.

use super::directory::{RECOVERED, lock};
use super::files::{remove_tree, sync_directory};
use super::quarantine::{self, begin, entries, move_replica};
use crate::error::Error;
use std::fs;
use std::path::{Path, PathBuf};

const ACCEPTED: &str = "accepted.ullage-backup";
/// Quarantines a replica while it is being moved, so that no node starts on what an interruption leaves.
const REPLACED: &str = "a restore has replaced it";

/// Returns the data directory of the preview's replica.
pub fn directory(data: &Path) -> PathBuf {
    data.join("preview")
}

/// Makes `backup`, which has been synced, the state from which the node starts next.
pub fn accept(data: &Path, backup: &Path) -> Result<(), Error> {
    fs::rename(backup, data.join(ACCEPTED)).map_err(Error::io("move", backup))?;
    sync_directory(data)
}

/// Deletes the preview. If it was accepted, also moves the earlier replica into a subdirectory, so that the node starts as after a
/// recovery. Nothing is moved unless `verify` finds the accepted file intact. An interrupted call can be repeated.
pub fn end(data: &Path, verify: fn(&Path) -> Result<(), Error>) -> Result<(), Error> {
    let (preview, accepted) = (directory(data), data.join(ACCEPTED));
    if preview.exists() {
        drop(lock(&preview)?);
        remove_tree(&preview)?;
    }
    let is_accepted = accepted.exists();
    if is_accepted {
        verify(&accepted)?;
    }
    if is_being_moved(data) || (is_accepted && !entries(data).is_empty()) {
        let kept = move_aside(data)?;
        tracing::warn!(directory = %kept.display(), "moved the metadata from before the restore aside");
    }
    if is_accepted {
        fs::rename(&accepted, data.join(RECOVERED)).map_err(Error::io("move", &accepted))?;
        sync_directory(data)?;
    }
    Ok(())
}

/// Moves the replica that a restore has superseded into a subdirectory, and returns that. The operator may put it back, so it is
/// quarantined there only if it was before. An interrupted call can be repeated.
pub fn move_aside(data: &Path) -> Result<PathBuf, Error> {
    let _lock = lock(data)?;
    begin(data, REPLACED)?;
    let was_quarantined = !is_being_moved(data);
    let mut entries = entries(data);
    entries.retain(|name| was_quarantined || *name != quarantine::FILE);
    let slots = (1..).map(|number: u32| data.join(format!("before-restore-{number}")));
    let kept = move_replica(data, &entries, slots)?.unwrap_or_default();
    if !was_quarantined {
        let file = data.join(quarantine::FILE);
        fs::remove_file(&file).map_err(Error::io("remove", &file))?;
        sync_directory(data)?;
    }
    Ok(kept)
}

/// A reason that cannot be read is reported when the replica is opened.
fn is_being_moved(data: &Path) -> bool {
    matches!(quarantine::reason(data), Ok(Some(reason)) if reason == REPLACED)
}

#[cfg(test)]
mod tests {
    use super::{REPLACED, begin, end, entries, fs, move_replica};
    use crate::marker::MARKER;

    /// A peer that follows a restore moves its replica without having an accepted state.
    #[test]
    fn next_start_completes_an_interrupted_move_and_leaves_the_replica_usable() {
        let parts = [MARKER, "raft-log", "state"];
        for moved in 0..=parts.len() {
            let directory = tempfile::tempdir().unwrap();
            let (data, kept) = (directory.path(), directory.path().join("before-restore-1"));
            for name in parts {
                fs::write(data.join(name), "").unwrap();
            }
            begin(data, REPLACED).unwrap();
            move_replica(data, &parts[..moved], [kept.clone()]).unwrap();
            end(data, |_| Ok(())).unwrap();
            assert!(entries(&kept) == parts && entries(data).is_empty(), "{moved}");
        }
    }
}
