//! Quarantines a data directory, and moves its content into a subdirectory so that a new replica can start in its place. The
//! directory itself cannot be renamed, because it is often a mount point.

use super::directory::{RECOVERED, lock};
use super::files::{make_directory, replace, sync_directory};
use super::high_water;
use super::marker::MARKER;
use crate::error::Error;
use std::fs;
use std::path::{Path, PathBuf};

pub(super) const FILE: &str = "quarantine";
/// A disk that has damaged this many replicas needs an operator rather than another one.
pub const KEPT_MAX: usize = 3;
/// The marker is moved before the databases and the quarantine file last, so that no node starts on the rest after an interruption.
/// The result of an abandoned recovery goes too, because the new replica would found a second group from it.
const ENTRIES: [&str; 7] = [
    RECOVERED,
    MARKER,
    high_water::FILE,
    "grant-key",
    "raft-log",
    "state",
    FILE,
];

/// Durably quarantines `data`, so that it cannot be opened again. Only the first reason is kept.
pub fn begin(data: &Path, reason: &str) -> Result<(), Error> {
    let file = data.join(FILE);
    if file.exists() {
        return Ok(());
    }
    replace(&file, reason.as_bytes())
}

/// Returns why `data` is quarantined, if it is.
pub fn reason(data: &Path) -> Result<Option<String>, Error> {
    super::files::read_text(&data.join(FILE))
}

/// Returns the subdirectories of `data` that hold replaced replicas.
#[must_use]
pub fn kept(data: &Path) -> Vec<PathBuf> {
    slots(data).filter(|slot| slot.exists()).collect()
}

/// Moves the replica in `data` into a subdirectory, and returns that. An interrupted call can be repeated.
///
/// # Errors
/// Fails if the directory is in use, or already keeps the maximum number of replicas.
pub fn move_aside(data: &Path, reason: &str) -> Result<PathBuf, Error> {
    let _lock = lock(data)?;
    begin(data, reason)?;
    move_replica(data, &entries(data), slots(data))?.ok_or_else(|| {
        let reason = format!("its replica was already rebuilt {KEPT_MAX} times; replace the disk, or delete the subdirectories replaced-N");
        Error::damaged(data, reason)
    })
}

/// Returns the parts of a replica that `data` contains, in the order in which they must be moved.
pub(super) fn entries(data: &Path) -> Vec<&'static str> {
    ENTRIES
        .into_iter()
        .filter(|name| data.join(name).exists())
        .collect()
}

/// Moves `entries` into the first of `slots` that has none of them, and returns that. An interrupted move therefore continues in
/// its own slot, and nothing is overwritten. The caller must hold the directory's lock.
pub(super) fn move_replica(
    data: &Path,
    entries: &[&str],
    slots: impl IntoIterator<Item = PathBuf>,
) -> Result<Option<PathBuf>, Error> {
    let is_free = |slot: &PathBuf| !entries.iter().any(|name| slot.join(name).exists());
    let Some(slot) = slots.into_iter().find(is_free) else {
        return Ok(None);
    };
    make_directory(&slot)?;
    for name in entries {
        let from = data.join(name);
        fs::rename(&from, slot.join(name)).map_err(Error::io("move", &from))?;
        // The entry must be durable at the target before it disappears from the source.
        sync_directory(&slot)?;
        sync_directory(data)?;
    }
    Ok(Some(slot))
}

fn slots(data: &Path) -> impl Iterator<Item = PathBuf> {
    (1..=KEPT_MAX).map(|number| data.join(format!("replaced-{number}")))
}

#[cfg(test)]
mod tests {
    use super::{ENTRIES, MARKER, begin, entries, fs, kept, move_aside, move_replica, reason, slots};

    #[test]
    fn replica_stays_in_one_slot_wherever_its_move_is_interrupted() {
        for moved in 0..ENTRIES.len() {
            let directory = tempfile::tempdir().unwrap();
            let data = directory.path();
            for slot in slots(data) {
                ENTRIES
                    .iter()
                    .for_each(|name| fs::write(data.join(name), "").unwrap());
                move_replica(data, &ENTRIES[..moved], slots(data)).unwrap();
                assert_eq!(move_aside(data, "again").unwrap(), slot);
                assert!(entries(&slot) == ENTRIES && entries(data).is_empty(), "{moved}");
            }
        }
    }

    #[test]
    fn resumes_an_interrupted_move_and_keeps_at_most_three_replicas() {
        let directory = tempfile::tempdir().unwrap();
        let data = directory.path();
        begin(data, "first").unwrap();
        fs::create_dir_all(data.join("replaced-1").join(MARKER)).unwrap();
        for number in 1..=3 {
            fs::create_dir(data.join("state")).unwrap();
            let slot = move_aside(data, "again").unwrap();
            assert!(slot.ends_with(format!("replaced-{number}")) && slot.join("state").exists());
            assert_eq!(reason(data).unwrap(), None);
        }
        assert!(move_aside(data, "fourth").is_err());
        assert_eq!(kept(data).len(), 3);
        assert_eq!(reason(&kept(data)[0]).unwrap().as_deref(), Some("first"));
    }
}
