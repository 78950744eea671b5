//! Loads a range of a segment into the page cache, so that it can then be read in small parts without blocking.
//!
//! The kernel's read-ahead suits fast disks, because it fills the cache with large folios, which are cheaper to allocate and to
//! read. On a spinning disk, its windows make concurrent readers seek within records, and run on into unrelated ones. There,
//! exactly the wanted range is queued at once, and one range after another.

use parking_lot::Mutex;
use rustix::fs::Advice;
use rustix::io::{Errno, ReadWriteFlags};
use std::fs::File;
use std::io::{self, IoSliceMut};
use std::num::NonZeroU64;
use std::ops::Range;
use ullage_files::drive::BlockDevice;
use ullage_model::limits::BLOCK_BYTES;

pub(super) struct ReadAhead {
    /// The size of the disk's largest request, at which the kernel truncates advice. `None` unless the disk spins.
    request_bytes: Option<NonZeroU64>,
    queueing: Mutex<()>,
}

impl ReadAhead {
    pub(super) fn of(device: Option<&BlockDevice>) -> Self {
        let request_bytes = device.and_then(BlockDevice::spinning_request_bytes);
        Self {
            request_bytes: request_bytes.and_then(|bytes| NonZeroU64::new(bytes / BLOCK_BYTES * BLOCK_BYTES)),
            queueing: Mutex::default(),
        }
    }

    pub(super) fn is_spinning(&self) -> bool {
        self.request_bytes.is_some()
    }

    /// Starts to load `range`. Returns whether the file system can serve it from the page cache without blocking.
    pub(super) fn queue(&self, file: &File, range: Range<u64>) -> io::Result<bool> {
        if let Some(step) = self.request_bytes {
            let _queueing = self.queueing.lock();
            // An unaligned step would cover one page too many.
            let mut at = range.start - range.start % BLOCK_BYTES;
            while let Some(left) = NonZeroU64::new(range.end.saturating_sub(at)) {
                rustix::fs::fadvise(file, at, Some(left.min(step)), Advice::WillNeed)?;
                at += step.get();
            }
        }
        // A file system without non-blocking reads, such as ZFS, would only copy the bytes twice.
        let probe = rustix::io::preadv2(
            file,
            &mut [IoSliceMut::new(&mut [0])],
            range.start,
            ReadWriteFlags::NOWAIT,
        );
        Ok(!matches!(probe, Err(Errno::OPNOTSUPP | Errno::NOSYS)))
    }
}

/// Returns when `range` is in the page cache.
pub(super) fn wait_without_copying(file: &File, range: Range<u64>) -> io::Result<()> {
    let null = File::options().write(true).open("/dev/null")?;
    let mut at = range.start;
    while at < range.end {
        let left = usize::try_from(range.end - at).unwrap_or(usize::MAX);
        if rustix::fs::sendfile(&null, file, Some(&mut at), left)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(())
}
