//! Loads a range of a segment into the page cache, so that it can then be read in small parts without blocking.
//!
//! The kernel's read-ahead suits fast disks, because it fills the cache with large folios, which are cheaper to allocate and to
//! read. On a spinning disk, its windows make concurrent readers seek within records, and run on into unrelated ones. There,
//! exactly the wanted range is queued at once, and one range after another.
//!
//! Prefetching is only a hint. The read that follows encounters and reports any I/O error.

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

    /// See [`super::Device::prefetch`].
    pub(super) fn load(&self, file: &File, needed: Range<u64>, likely_end: u64) -> io::Result<bool> {
        if let Some(step) = self.request_bytes {
            let _queueing = self.queueing.lock();
            // An unaligned step would cover one page too many.
            let mut at = needed.start - needed.start % BLOCK_BYTES;
            while let Some(left) = NonZeroU64::new(likely_end.saturating_sub(at)) {
                rustix::fs::fadvise(file, at, Some(left.min(step)), Advice::WillNeed)?;
                at += step.get();
            }
        }
        // A file system without non-blocking reads, such as ZFS, would only copy the bytes twice.
        let probe = rustix::io::preadv2(
            file,
            &mut [IoSliceMut::new(&mut [0])],
            needed.start,
            ReadWriteFlags::NOWAIT,
        );
        if matches!(probe, Err(Errno::OPNOTSUPP | Errno::NOSYS)) {
            return Ok(false);
        }
        // This waits for the pages without copying them.
        let null = File::options().write(true).open("/dev/null")?;
        let mut at = needed.start;
        while at < needed.end {
            let left = usize::try_from(needed.end - at).unwrap_or(usize::MAX);
            if rustix::fs::sendfile(&null, file, Some(&mut at), left)? == 0 {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
