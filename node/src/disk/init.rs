//! `ullage admin disk init`: writes an identity to a path, which confirms that a node may use it. The node finds the identity at its
//! next poll, so the command needs a running store and credentials only to erase a disk.

use super::identity::{Identity, Owner};
use super::{Contents, DEVICE, METADATA, create, directory, inspect};
use crate::{BadConfiguration, text_file};
use anyhow::{Context as _, bail, ensure};
use rustix::fs::{Mode, OFlags};
use std::io::ErrorKind;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use ullage_files::mounts::{Kind, Location};

/// The user that the packages create for the node.
const SERVICE_USER: &str = "ullage";

/// Fails unless the disk at the path may be erased.
pub type ConfirmRemoval<'a> = &'a dyn Fn(&Path, &Identity) -> anyhow::Result<()>;

/// Returns a sentence that describes the outcome.
pub fn initialize(
    path: &Path,
    owner: Option<Owner>,
    confirm_removal: ConfirmRemoval<'_>,
) -> anyhow::Result<String> {
    let contents = inspect(path)?;
    let kind = Location::of(path).kind;
    if let Kind::Unmounted(point) = &kind {
        bail!(BadConfiguration(format!(
            "{} is a configured mount point, but nothing is mounted on it\nWhat to do: mount the disk, or remove its entry from /etc/fstab \
             or systemd",
            point.display()
        )));
    }
    if contents == Contents::Missing && !path.parent().is_some_and(Path::is_dir) {
        bail!(BadConfiguration(
            "its parent directory does not exist; give a path on this machine, without the machine's name"
                .to_owned()
        ));
    }
    let inode = create(path)?;
    ensure!(
        !directory(path).is_symlink(),
        "{} is a symbolic link; give the directory of the disk itself",
        directory(path).display()
    );
    let was_used = match &contents {
        Contents::Disk(disk) => disk.has_joined(),
        other => *other == Contents::Unidentified,
    };
    let (identity, action) = match contents {
        Contents::Disk(disk) if disk.identity.is_removed => {
            if disk.has_device || disk.has_metadata {
                confirm_removal(path, &disk.identity)?;
            }
            // The old identity stays until the end, so that an interrupted command can be repeated.
            erase(&directory(path), &disk.identity)?;
            (Identity::generate(), "erased the removed disk and initialised it")
        }
        Contents::Disk(disk) if disk.has_device => bail!(BadConfiguration(format!(
            "it is already a disk of a store, and was not changed\nWhat to do: nothing, if it belongs to this store. To erase it, run `ullage \
             admin disk drain` first. If it is a clone, or its store no longer exists, delete {}",
            directory(path).display()
        ))),
        Contents::Disk(disk) if !disk.is_wiped() => (disk.identity, "initialised"),
        Contents::Unidentified => (Identity::generate(), "kept the data and wrote a new identity"),
        _ => (Identity::generate(), "initialised"),
    };
    let owner = owner.or_else(|| default_owner(path, was_used));
    identity.write(path, inode, owner)?;
    let user = owner
        .map(|it| format!(" for user {}", it.user))
        .unwrap_or_default();
    let note = match kind {
        Kind::Within(point) => format!(". Note that it shares the file system at {}", point.display()),
        Kind::Doubtful(reason) => format!(". Note that {reason}"),
        Kind::Mounted | Kind::Unmounted(_) => String::new(),
    };
    Ok(format!(
        "{action}{user}; a node with this --disk uses it without a restart{note}"
    ))
}

/// Works through the open directory, because erasing takes long enough for a mount or a symbolic link to redirect its path.
fn erase(directory: &Path, removed: &Identity) -> anyhow::Result<()> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let handle = rustix::fs::open(directory, flags, Mode::empty()).map_err(std::io::Error::from)?;
    let opened = PathBuf::from(format!("/proc/self/fd/{}", handle.as_raw_fd()));
    ensure!(
        super::identity::read(&opened)?.is_some_and(|(found, _)| found == *removed),
        "the disk changed in the meantime, or /proc is not mounted; nothing was erased"
    );
    super::share_file::erase_in(&opened).context("cannot erase the share of the secret file")?;
    for name in [DEVICE, METADATA] {
        match std::fs::remove_dir_all(opened.join(name)) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            result => result.with_context(|| format!("cannot remove {}", directory.join(name).display()))?,
        }
    }
    Ok(())
}

/// A new file system belongs to root, so the node's user has to be inferred. A disk that a node has used keeps its owner, even root.
fn default_owner(path: &Path, was_used: bool) -> Option<Owner> {
    if !rustix::process::geteuid().is_root() {
        return None;
    }
    let owner_of = |path: &Path| {
        let metadata = path.metadata().ok().filter(|it| was_used || it.uid() != 0)?;
        Some(Owner {
            user: metadata.uid(),
            group: metadata.gid(),
        })
    };
    let caller = || {
        parse_owner(&format!(
            "{}:{}",
            std::env::var("SUDO_UID").ok()?,
            std::env::var("SUDO_GID").ok()?
        ))
        .ok()
    };
    owner_of(&directory(path))
        .or_else(|| owner_of(path))
        .or_else(|| parse_owner(SERVICE_USER).ok())
        .or_else(caller)
}

pub fn parse_owner(text: &str) -> Result<Owner, String> {
    let numeric = |ids: &str| {
        let mut ids = ids.split(':');
        let user = ids.next()?.parse().ok()?;
        let group = ids.next().map_or(Ok(user), str::parse).ok()?;
        Some(Owner { user, group })
    };
    let by_name = || {
        let users = text_file::read(Path::new("/etc/passwd")).ok()?;
        let entry = users
            .lines()
            .find_map(|line| line.strip_prefix(text)?.strip_prefix(':'))?;
        numeric(entry.split_once(':')?.1)
    };
    numeric(text)
        .or_else(by_name)
        .ok_or_else(|| "expected a user in /etc/passwd, or UID[:GID]".to_owned())
}

#[cfg(test)]
mod tests {
    use super::{Identity, erase};
    use crate::disk;

    #[test]
    fn erases_only_the_inspected_disk_and_follows_no_link() -> anyhow::Result<()> {
        let root = tempfile::tempdir()?;
        let identity = Identity::generate();
        identity.write(root.path(), disk::create(root.path())?, None)?;
        let directory = disk::directory(root.path());
        let link = root.path().join("link");
        std::os::unix::fs::symlink(&directory, &link)?;
        assert!(erase(&link, &identity).is_err());
        assert!(erase(&directory, &Identity::generate()).is_err());
        assert!(disk::device_directory(root.path()).exists());
        erase(&directory, &identity)?;
        assert!(!disk::device_directory(root.path()).exists());
        Ok(())
    }
}
