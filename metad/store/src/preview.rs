//! The files of a restore: the replica of its preview, and the state that the operator has accepted.
//!
//! A preview touches nothing else in the data directory. Accepting it renames one file into place, and the next start does the rest, so an
//! interruption leaves either the earlier replica or the accepted state.

use super::directory::{RECOVERED, lock};
use super::files::{remove_tree, sync_directory};
use super::quarantine::{begin, entries, move_replica};
use crate::error::Error;
use std::fs;
use std::path::{Path, PathBuf};

const ACCEPTED: &str = "accepted.ullage-backup";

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
/// recovery. An interrupted call can be repeated.
pub fn end(data: &Path) -> Result<(), Error> {
    let (preview, accepted) = (directory(data), data.join(ACCEPTED));
    if preview.exists() {
        drop(lock(&preview)?);
        remove_tree(&preview)?;
    }
    if !accepted.exists() {
        return Ok(());
    }
    if !entries(data).is_empty() {
        let kept = move_aside(data)?;
        tracing::warn!(directory = %kept.display(), "moved the metadata from before the restore aside");
    }
    fs::rename(&accepted, data.join(RECOVERED)).map_err(Error::io("move", &accepted))?;
    sync_directory(data)
}

/// Moves the replica that a restore has superseded into a subdirectory, and returns that. An interrupted call can be repeated.
pub fn move_aside(data: &Path) -> Result<PathBuf, Error> {
    let _lock = lock(data)?;
    // No node starts on what an interruption leaves.
    begin(data, "a restore has replaced it")?;
    let slots = (1..).map(|number: u32| data.join(format!("before-restore-{number}")));
    let kept = move_replica(data, &entries(data), slots)?.unwrap_or_default();
    // The operator may put it back.
    let reason = kept.join("quarantine");
    fs::remove_file(&reason).map_err(Error::io("remove", &reason))?;
    Ok(kept)
}
