//! Reads that bypass the page cache. A scrub that reads cached pages verifies memory and misses damage on the
//! medium.
//!
//! `O_DIRECT` is preferred, because it neither evicts pages that clients use nor fills the cache with cold
//! data. Where it is not available, the cached pages of the range are dropped before an ordinary read.

use super::direct::is_unsupported;
use rustix::fs::{Advice, OFlags};
use std::fs::File;
use std::io::{self, IoSliceMut};
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;

/// The alignment of the offset, length and buffer of a direct read. It is a multiple of the usual logical
/// block sizes.
const ALIGNMENT: usize = 4096;
/// The usual largest folio, which is the unit in which the page cache loads and drops data.
pub(super) const FOLIO_BYTES: u64 = 2 * 1024 * 1024;

/// Widens `bytes` to the largest folios that may contain them.
pub(super) fn whole_folios(bytes: Range<u64>) -> Range<u64> {
    bytes.start - bytes.start % FOLIO_BYTES..bytes.end.next_multiple_of(FOLIO_BYTES)
}

/// Fills `into` from disk with the bytes at `offset` of `file`, whose path is `path`.
pub(super) fn read(path: &Path, file: &File, offset: u64, into: &mut [IoSliceMut<'_>]) -> io::Result<()> {
    let bytes: usize = into.iter().map(|slice| slice.len()).sum();
    let flags = i32::try_from(OFlags::DIRECT.bits()).unwrap_or_default();
    match File::options().read(true).custom_flags(flags).open(path) {
        Ok(direct) => match read_aligned(&direct, offset, bytes, into) {
            Err(error) if is_unsupported(&error) => {}
            result => return result,
        },
        // The data of a deleted file is lost as soon as the file is closed.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(error),
        // Another failure, such as EMFILE, is no evidence of damage, so the file that is already open is used.
        Err(_) => {}
    }
    // The kernel drops only folios that the range covers completely.
    let Range { start, end } = whole_folios(offset..offset + bytes as u64);
    if let Err(error) = rustix::fs::fadvise(file, start, NonZeroU64::new(end - start), Advice::DontNeed) {
        tracing::debug!(path = %path.display(), %error, "cannot drop cached pages before a scrub read");
    }
    super::segment::read(file, offset, into, rustix::io::ReadWriteFlags::empty())
}

fn read_aligned(file: &File, offset: u64, bytes: usize, into: &mut [IoSliceMut<'_>]) -> io::Result<()> {
    let skipped = usize::try_from(offset % ALIGNMENT as u64).unwrap_or_default();
    let length = (skipped + bytes).next_multiple_of(ALIGNMENT);
    let mut memory = vec![0; length + ALIGNMENT];
    let start = memory.as_ptr().align_offset(ALIGNMENT).min(ALIGNMENT);
    let buffer = &mut memory[start..start + length];
    let mut filled = 0;
    // The last block may extend beyond the end of the file.
    while filled < skipped + bytes {
        match file.read_at(&mut buffer[filled..], offset - skipped as u64 + filled as u64) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(read) => filled += read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    let mut rest = &buffer[skipped..];
    for slice in into {
        let (head, tail) = rest.split_at(slice.len());
        slice.copy_from_slice(head);
        rest = tail;
    }
    Ok(())
}
