//! Checks whether a mounted file system and its disk still work. `stat` and `statvfs` do not show that: ext4
//! serves both from memory even after it has shut down.

use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use std::fs::File;
use std::io::{self, IoSliceMut, Read as _};
use std::path::Path;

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
