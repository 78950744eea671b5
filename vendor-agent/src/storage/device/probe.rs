//! Checks whether a mounted file system and its disk still work. `stat` and `statvfs` do not show that: ext4
//! serves both from memory even after it has shut down.

use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use std::fs::File;
use std::io::{self, IoSliceMut, Read as _};
use std::path::{Path, PathBuf};
use ullage_transport::whole_file;

/// Opens a file and reads its first byte. This does not wake a sleeping disk, because the byte stays in the page
/// cache and the access time is not updated.
pub(super) fn read_cached(path: &Path) -> io::Result<()> {
    open(path)?.read(&mut [0]).map(drop)
}

/// Reads the first byte of a file from the disk itself.
pub(super) fn read_medium(path: &Path) -> io::Result<()> {
    let file = open(path)?;
    if file.metadata()?.len() == 0 {
        return Ok(());
    }
    super::uncached::read(path, &file, 0, &mut [IoSliceMut::new(&mut [0])])
}

fn open(path: &Path) -> io::Result<File> {
    match rustix::fs::open(
        path,
        OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NOATIME,
        Mode::empty(),
    ) {
        // Only the file's owner may use `O_NOATIME`.
        Err(Errno::PERM) => File::open(path),
        opened => Ok(opened?.into()),
    }
}

/// The entries in sysfs of a block device and of those below it, as with LVM or LUKS. A file system can keep
/// serving its cache after its disk is unplugged, but the disk's entry disappears.
pub(super) struct BlockDevice(Vec<PathBuf>);

impl BlockDevice {
    /// Returns `None` if the file system with this `st_dev` is not on a single block device.
    pub(super) fn of(device: u64) -> Option<Self> {
        let number = format!("{}:{}", rustix::fs::major(device), rustix::fs::minor(device));
        let path = Path::new("/sys/dev/block").join(number);
        let entries = std::iter::successors(path.exists().then_some(path), |entry| only_member(entry));
        Some(Self(entries.collect())).filter(|found| !found.0.is_empty())
    }

    /// Virtual disks usually claim to rotate, so only `true` is reliable.
    pub(super) fn is_solid_state(&self) -> bool {
        let is_zero =
            |flag: PathBuf| whole_file::read_text(&flag, whole_file::SMALL).is_ok_and(|it| it.trim() == "0");
        self.0.last().is_some_and(|entry| {
            is_zero(entry.join("queue/rotational")) || is_zero(entry.join("../queue/rotational"))
        })
    }

    pub(super) fn is_unplugged(&self) -> bool {
        let is_disabled = |state: PathBuf| {
            whole_file::read_text(&state, whole_file::SMALL)
                .is_ok_and(|it| matches!(it.trim(), "offline" | "dead"))
        };
        self.0.iter().any(|entry| {
            // The entry of a partition is inside that of its disk.
            matches!(entry.try_exists(), Ok(false))
                || is_disabled(entry.join("device/state"))
                || is_disabled(entry.join("../device/state"))
        })
    }
}

/// Returns the only device below `entry`. An array of several may survive the loss of one.
fn only_member(entry: &Path) -> Option<PathBuf> {
    let mut members = std::fs::read_dir(entry.join("slaves")).ok()?;
    let first = members.next()?.ok()?.path();
    members.next().is_none().then_some(first)
}
