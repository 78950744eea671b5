//! The pointer file, which names the current state database and snapshot; see [`super::states`].

use super::files::{list, read_text, remove_tree, sync_directory};
use super::steps::{Step, Steps};
use crate::error::Error;
use std::fs;
use std::path::{Path, PathBuf};
use ullage_files::atomic::AtomicFile;

/// The content of the pointer file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Pointer {
    pub(super) state: u64,
    pub(super) snapshot: Option<u64>,
}

impl Pointer {
    pub(super) fn targets(self, root: &Path) -> impl Iterator<Item = PathBuf> {
        let snapshot = self.snapshot.map(|number| format!("snapshot-{number}"));
        snapshot
            .into_iter()
            .chain([format!("db-{}", self.state)])
            .map(|name| root.join(name))
    }
}

fn pointer_path(root: &Path) -> PathBuf {
    root.join("pointer")
}

pub(super) fn read_pointer(root: &Path) -> Result<Option<Pointer>, Error> {
    let path = pointer_path(root);
    let Some(text) = read_text(&path)? else {
        return Ok(None);
    };
    let fields: Vec<_> = text.split_whitespace().collect();
    let number = |text: &str| {
        text.parse::<u64>()
            .map_err(|_| Error::damaged(&path, format!("{text:?} is not a number")))
    };
    match fields[..] {
        ["state", state, "snapshot", "none"] => Ok(Some(Pointer {
            state: number(state)?,
            snapshot: None,
        })),
        ["state", state, "snapshot", snapshot] => Ok(Some(Pointer {
            state: number(state)?,
            snapshot: Some(number(snapshot)?),
        })),
        _ => Err(Error::damaged(&path, "it is not a valid pointer file")),
    }
}

pub(super) fn write_pointer(root: &Path, pointer: Pointer, steps: &Steps) -> Result<(), Error> {
    if read_pointer(root)? == Some(pointer) {
        return Ok(());
    }
    let path = pointer_path(root);
    let step = |step| steps.at(step).map_err(Error::io("continue writing", &path));
    let snapshot = pointer
        .snapshot
        .map_or_else(|| "none".to_owned(), |number| number.to_string());
    let text = format!("state {}\nsnapshot {snapshot}\n", pointer.state);
    let file = AtomicFile::new(&path, path.with_extension("new"));
    file.stage(&mut |output| output.write_all(text.as_bytes()))
        .map_err(Error::io("write", &path))?;
    step(Step::PointerWritten)?;
    file.rename().map_err(Error::io("replace", &path))?;
    step(Step::PointerRenamed)?;
    sync_directory(root)?;
    step(Step::PointerSynced)
}

/// Returns the initial pointer for a directory that has none. The directory may only contain leftovers of an
/// interrupted first start.
pub(super) fn first_pointer(root: &Path) -> Result<Pointer, Error> {
    for path in list(root)? {
        let name = path.file_name().unwrap_or_default();
        if name != "db-1" && name != "pointer.new" {
            return Err(Error::damaged(
                root,
                format!("it contains {} but no pointer file", path.display()),
            ));
        }
    }
    Ok(Pointer {
        state: 1,
        snapshot: None,
    })
}

/// Removes the directories that the pointer does not name. Returns the first unused number.
pub(super) fn remove_unreferenced(root: &Path, pointer: Pointer) -> Result<u64, Error> {
    let mut next = pointer.state.max(pointer.snapshot.unwrap_or(0)) + 1;
    for path in list(root)? {
        let name = path.file_name().unwrap_or_default();
        let name = name.to_string_lossy();
        if name == "pointer.new" {
            fs::remove_file(&path).map_err(Error::io("remove", &path))?;
        }
        if name.starts_with(super::seed::SEED) {
            remove_tree(&path)?;
        }
        let Some((kind, number)) = name.split_once('-') else {
            continue;
        };
        let Ok(number) = number.parse::<u64>() else {
            continue;
        };
        let kept = match kind {
            "db" => number == pointer.state,
            "snapshot" => Some(number) == pointer.snapshot,
            _ => true,
        };
        next = next.max(number + 1);
        if !kept {
            remove_tree(&path)?;
        }
    }
    Ok(next)
}

/// Fails if the pointer names a directory that does not exist. Following a damaged pointer would delete the real state.
pub(super) fn check_targets(root: &Path, pointer: Pointer) -> Result<(), Error> {
    match pointer.targets(root).find(|path| !path.exists()) {
        Some(path) => Err(Error::damaged(
            &pointer_path(root),
            format!("it names {}, which is missing", path.display()),
        )),
        None => Ok(()),
    }
}
