//! Direct I/O for large records, which avoids copying them into page cache pages that may never be read. The
//! directory device decides what is written this way, and syncs it.
//!
//! Only whole blocks that no other write touches may be written directly, because a dirty page in the cache
//! could hide the direct write. The kernel drops pages that were only read.

use bytes::Bytes;
use memmap2::{Advice, MmapMut};
use rustix::fs::OFlags;
use rustix::io::Errno;
use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;

/// The size of one direct write. It is large enough to keep a disk busy without any other queued I/O.
const STAGING_BYTES: usize = 4 * 1024 * 1024;
/// The size of a transparent huge page on systems with pages of 4 KiB. It is a multiple of every block size.
const HUGE_PAGE_BYTES: usize = 2 * 1024 * 1024;

/// Opens `path` for direct writes. Returns `None` if the file system does not support them.
pub(super) fn open(path: &Path) -> io::Result<Option<File>> {
    let flags = i32::try_from(OFlags::DIRECT.bits()).unwrap_or_default();
    match File::options().write(true).custom_flags(flags).open(path) {
        Ok(file) => Ok(Some(file)),
        Err(error) if is_unsupported(&error) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns whether `error` means that the file system does not support direct I/O, or not with this
/// alignment.
pub(super) fn is_unsupported(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::INVAL | Errno::OPNOTSUPP))
}

/// A block-aligned buffer that is allocated by the first write and then reused.
///
/// It uses huge pages where the kernel provides them. A write is then two contiguous ranges of physical memory instead of a
/// thousand, and a virtual disk, whose host handles each range separately, takes it almost twice as fast.
#[derive(Default)]
pub(super) struct StagingBuffer {
    memory: Option<MmapMut>,
    start: usize,
}

impl StagingBuffer {
    /// Returns a buffer that is deliberately not block-aligned.
    #[cfg(test)]
    pub(super) fn misaligned() -> Self {
        let mut staging = Self::default();
        staging.aligned().expect("memory");
        staging.start += 1;
        staging
    }

    /// Returns whether any direct write was attempted.
    #[cfg(test)]
    pub(super) fn was_used(&self) -> bool {
        self.memory.is_some()
    }

    fn aligned(&mut self) -> io::Result<&mut [u8]> {
        let memory = match &mut self.memory {
            Some(memory) => memory,
            unallocated => {
                // The bytes outside the aligned range are never touched, so they use no memory.
                let memory = MmapMut::map_anon(STAGING_BYTES + HUGE_PAGE_BYTES)?;
                self.start = memory.as_ptr().align_offset(HUGE_PAGE_BYTES);
                if let Err(error) = memory.advise(Advice::HugePage) {
                    tracing::debug!(%error, "direct writes cannot use huge pages");
                }
                unallocated.insert(memory)
            }
        };
        Ok(&mut memory[self.start..self.start + STAGING_BYTES])
    }

    /// Writes `parts` to `file` at offset `at`. Both the offset and the total length must be multiples of the
    /// block size.
    pub(super) fn write(&mut self, file: &File, mut at: u64, parts: &[Bytes]) -> io::Result<()> {
        let staging = self.aligned()?;
        let mut filled = 0;
        for part in parts {
            let mut rest: &[u8] = part;
            while !rest.is_empty() {
                let step = rest.len().min(staging.len() - filled);
                staging[filled..filled + step].copy_from_slice(&rest[..step]);
                filled += step;
                rest = &rest[step..];
                if filled == staging.len() {
                    file.write_all_at(staging, at)?;
                    at += filled as u64;
                    filled = 0;
                }
            }
        }
        file.write_all_at(&staging[..filled], at)
    }
}
