//! `restore_in_place`: moves a replica aside, so that the node restores an earlier time as an empty one would.
//!
//! The setting may be left on, so the data directory lists every `restore_until` that it has been started with, and
//! each takes effect only once. An empty directory lists it too: otherwise a node that joins later would discard its
//! replica at its first restart.

use super::directory::lock;
use super::files::{make_directory, read_text, replace};
use super::marker::check_format;
use super::quarantine::{entries, move_replica};
use crate::error::Error;
use std::path::{Path, PathBuf};
use ullage_model::cluster_time::WallTime;

const APPLIED: &str = "restored-in-place";

/// Returns the directory that keeps the replica which a restore to `until` has replaced.
pub fn before_restore(data: &Path, until: WallTime) -> PathBuf {
    data.join(format!("before-restore-{}", until.0))
}

/// Moves the replica in `data` into a subdirectory, unless that was done for `until`. An interrupted call can be repeated.
///
/// # Errors
/// Fails if the replica's group still `has_leader`, the directory is in use or too new, or on a disk error.
pub fn prepare_restore_in_place(data: &Path, until: WallTime, has_leader: bool) -> Result<(), Error> {
    let kept = before_restore(data, until);
    let until = until.0.to_string();
    check_format(data)?;
    make_directory(data)?;
    let _lock = lock(data)?;
    let file = data.join(APPLIED);
    let applied = read_text(&file)?.unwrap_or_default();
    if applied.lines().any(|line| line == until) {
        tracing::warn!(
            "restore_in_place has already been applied for this restore_until; remove both settings once the restore has succeeded"
        );
        return Ok(());
    }
    let entries = entries(data);
    if !entries.is_empty() {
        if has_leader {
            return Err(Error::Setting {
                key: "restore_in_place",
                reason: "the other metadata nodes are still running; stop all of them first".to_owned(),
            });
        }
        move_replica(data, &entries, [kept.clone()])?.ok_or_else(|| Error::Setting {
            key: "restore_in_place",
            reason: format!(
                "{} is left from an earlier restore to this time; remove the setting, or move that directory away",
                kept.display()
            ),
        })?;
        tracing::warn!(directory = %kept.display(), "moved the current metadata aside; keep it until the restore has succeeded");
    }
    replace(&file, format!("{applied}{until}\n").as_bytes())
}
