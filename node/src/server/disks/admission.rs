//! Decides whether a path holds a usable disk, and whether a blank one may be initialised without the operator's confirmation.
//!
//! An empty directory may be the mount point of a disk that is not mounted. Filling it would fill the system disk, and make the store
//! retire the real disk. A blank path is therefore used only if something shows that it is meant as it is.

use crate::disk::identity::Identity;
use crate::disk::{self, Contents, Disk};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use ullage_files::mounts::{Kind, Location};
use ullage_metad_health::commands::INIT_DISK;
use ullage_model::{health::Advice, shell};
use ullage_protocol::machine::PathState;
use ullage_vendor_agent::check_device_unused;

/// Why a path is not in use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Unusable {
    pub(super) state: PathState,
    pub(super) cause: String,
}

impl Unusable {
    pub(super) fn failed(cause: String) -> Self {
        Self {
            state: PathState::Failed,
            cause,
        }
    }

    pub(super) fn hung() -> Self {
        Self {
            state: PathState::Hung,
            cause: "its file system does not respond".to_owned(),
        }
    }

    pub(super) fn in_use() -> Self {
        Self::failed("it is in use by another process, possibly on another machine. Stop that process, or give each its own directory".to_owned())
    }

    pub(super) fn removed(path: &Path) -> Self {
        Self {
            state: PathState::Removed,
            cause: format!(
                "the disk was removed from the store. Take it out, or erase and reuse it with {}",
                init_command(path)
            ),
        }
    }

    pub(super) fn foreign(path: &Path) -> Self {
        Self::failed(format!(
            "the disk belongs to another store. Mount the right disk; to erase this one, delete {}",
            disk::directory(path).display()
        ))
    }

    pub(super) fn restored_elsewhere(path: &Path) -> Self {
        Self::failed(format!(
            "the disk belongs to a copy of this store that was restored from a backup, and is left untouched. If that copy is no longer \
             needed, delete {} to use it as a new disk. If it has ever held this store's data, read docs/operating/metadata-rollback.md first",
            disk::directory(path).display()
        ))
    }

    pub(super) fn io(action: &str, path: &Path, error: &io::Error) -> Self {
        let mut cause = format!("cannot {action} the disk: {error}");
        if error.kind() == ErrorKind::PermissionDenied {
            let owner = format!(
                "{}:{}",
                rustix::process::geteuid().as_raw(),
                rustix::process::getegid().as_raw()
            );
            let quoted = |path: &Path| shell::word(&path.to_string_lossy());
            cause += &format!(
                ". It may belong to another user. Run `sudo chown {owner} {}` for a new disk, or `sudo chown -R {owner} {}` for one with data",
                quoted(path),
                quoted(&disk::directory(path))
            );
        }
        Self::failed(cause)
    }
}

/// What one poll has found at a path.
#[derive(Clone, Debug)]
pub(super) struct Observation {
    pub(super) path: PathBuf,
    pub(super) contents: Contents,
    pub(super) location: Location,
    /// Whether the path may be initialised if it is blank.
    pub(super) is_admitted: bool,
}

impl Observation {
    /// Blocks. A path that `is_device` (also given as `--device`) is mounted exactly if it has the device's marker. The marker also has to
    /// come first, because a new device must be empty.
    pub(super) fn read(path: PathBuf, is_device: bool) -> Result<Self, Unusable> {
        let contents = disk::inspect_uncached(&path).map_err(|error| Unusable::io("read", &path, &error))?;
        check_device_unused(&disk::device_directory(&path)).map_err(|_| Unusable::in_use())?;
        let location = Location::of(&path);
        let is_mounted = match is_device {
            true => path.join("ullage-device").exists(),
            false => location.kind == Kind::Mounted,
        };
        Ok(Self {
            is_admitted: is_mounted && contents != Contents::Missing,
            path,
            contents,
            location,
        })
    }

    pub(super) fn is_blank(&self) -> bool {
        matches!(self.contents, Contents::Missing | Contents::Blank(_))
    }

    pub(super) fn has_data(&self) -> bool {
        match &self.contents {
            Contents::Disk(disk) => disk.has_data,
            other => *other == Contents::Unidentified,
        }
    }

    /// Whether the path is blank, and may be initialised.
    pub(super) fn is_new(&self) -> bool {
        self.is_admitted && self.is_blank()
    }

    /// Gives a blank, admitted path its identity. Blocks.
    pub(super) fn initialize(mut self) -> Result<Self, Unusable> {
        let inode = match self.contents {
            Contents::Blank(inode) if self.is_admitted => Ok(inode),
            Contents::Missing if self.is_admitted => disk::create(&self.path),
            _ => return Ok(self),
        };
        self.contents = inode
            .and_then(|inode| Identity::generate().write(&self.path, inode, None))
            .and_then(|()| disk::inspect(&self.path))
            .map_err(|error| Unusable::io("initialise", &self.path, &error))?;
        tracing::info!(target: super::LOG_TARGET, path = %self.path.display(), "initialised a new disk");
        Ok(self)
    }

    pub(super) fn disk(&self) -> Result<&Disk, Unusable> {
        let init = init_command(&self.path);
        let (state, reason) = match (&self.contents, &self.location.kind) {
            (Contents::Disk(disk), _) if !disk.is_wiped() => return Ok(disk),
            (Contents::Disk(disk), _) if disk.identity.is_removed => {
                return Err(Unusable::removed(&self.path));
            }
            (Contents::Disk(_), _) => {
                return Err(Unusable::failed(format!(
                    "the disk's data was deleted. To use it as a new disk, run {init}"
                )));
            }
            (Contents::Unidentified, _) => {
                return Err(Unusable::failed(format!(
                    "both identity files of the disk are damaged or missing. Run {init}, which keeps its data"
                )));
            }
            // The node may be a preview, which initialises no disk.
            _ if self.is_new() => {
                return Err(Unusable {
                    state: PathState::Starting,
                    cause: String::new(),
                });
            }
            (_, Kind::Unmounted(point)) => {
                return Err(Unusable {
                    state: PathState::Missing,
                    cause: format!("nothing is mounted on {}. Mount the disk", point.display()),
                });
            }
            (Contents::Missing, _) => (PathState::Missing, "the path does not exist"),
            (_, Kind::Doubtful(reason)) => (PathState::Empty, reason.as_str()),
            (_, Kind::Within(_)) => (PathState::Empty, "no disk is mounted on the directory"),
            (_, Kind::Mounted) => (PathState::Empty, "the file system is not initialised"),
        };
        Err(Unusable {
            state,
            cause: format!(
                "{reason}. Mount the disk. Only if you intend to fill the file system that the path is on now, run {init}"
            ),
        })
    }
}

/// On a node's first start, admits ordinary directories that cannot be mount points which the operator forgot: either all are on one file
/// system, as in a trial, or each is at the top of its own.
pub(super) fn admit_directories(found: &mut [Result<Observation, Unusable>]) {
    let points: Option<Vec<(&Path, &Path)>> = found
        .iter()
        .map(|it| {
            let it = it.as_ref().ok().filter(|it| !it.has_data())?;
            match &it.location.kind {
                Kind::Within(point) => Some((it.path.as_path(), point.as_path())),
                _ => None,
            }
        })
        .collect();
    let Some(points) = points else { return };
    let is_trial = points.windows(2).all(|pair| pair[0].1 == pair[1].1);
    let has_own_mount = |(path, point): &(&Path, &Path)| {
        path.parent() == Some(*point)
            && points
                .iter()
                .filter(|(other, _)| other.starts_with(point))
                .count()
                == 1
    };
    if is_trial || points.iter().all(has_own_mount) {
        found.iter_mut().flatten().for_each(|it| it.is_admitted = true);
    }
}

fn init_command(path: &Path) -> Advice {
    INIT_DISK.with(&[&path.to_string_lossy()])
}
