//! Operations on one segment file: creating, writing, syncing, sealing and hole punching. The directory
//! device decides which segment is written to, and when.

use super::direct::{self, StagingBuffer};
use super::reclaim::Reclaim;
use super::record;
use super::uncached::{FOLIO_BYTES, whole_folios};
use super::write_rate::WriteRate;
use bytes::{Bytes, BytesMut};
use rustix::fs::{Advice, FallocateFlags};
use rustix::io::{Errno, ReadWriteFlags};
use std::fs::File;
use std::io::{self, IoSlice, IoSliceMut};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;
use ullage_model::limits::{ALIGNED_RECORD_BYTES, BLOCK_BYTES};

/// Records of at least this size, including padding, bypass the page cache during bulk writes. They share no
/// blocks with other records. The first read of such a record comes from disk.
const DIRECT_RECORD_BYTES: u64 = 128 * 1024;
/// Slices up to this size are copied into one buffer. Longer ones are written without copying.
const COPIED_SLICE_BYTES: usize = 16 * 1024;
/// The maximum number of slices per `pwritev` or `preadv2` call (Linux `UIO_MAXIOV`).
const SLICES_PER_CALL: usize = 1024;
const PADDING: [u8; 4096] = [0; 4096];

const _: () = assert!(DIRECT_RECORD_BYTES >= 2 * ALIGNED_RECORD_BYTES);

pub(super) fn file_name(segment: u64) -> String {
    format!("{segment:016x}.seg")
}

/// Returns the segment id in a file name.
pub(super) fn parse_name(name: &str) -> Option<u64> {
    let stem = name.strip_suffix(".seg").filter(|stem| stem.len() == 16)?;
    u64::from_str_radix(stem, 16).ok()
}

/// Creates a segment file and preallocates `bytes`, which may be 0. Nothing is synced, because the
/// first sync of its records also makes the allocation durable.
///
/// The file's blocks are newly allocated. Overwriting old blocks would sync faster, but emptied segments are
/// full of holes, and filling a new one in advance would write everything twice.
pub(super) fn create(
    path: &Path,
    bytes: u64,
    reclaim: Reclaim,
    among_holes: bool,
) -> io::Result<WritableSegment> {
    let file = File::options()
        .read(true)
        .write(true)
        .create_new(true)
        .open(path)?;
    let created = reclaim
        .preallocate(&file, bytes, among_holes)
        .and_then(|()| direct::open(path));
    match created {
        Ok(direct) => Ok(WritableSegment {
            file: Arc::new(file),
            direct,
        }),
        Err(error) => {
            drop(file);
            // Free the space allocated so far, and report the original error.
            let _ = std::fs::remove_file(path);
            Err(error)
        }
    }
}

/// Syncs `file` and drops its cached pages, so that the next read comes from disk. After a failed sync, the
/// cache may contain pages that never reached the disk.
pub(super) fn drop_cached(file: &File) -> io::Result<()> {
    file.sync_data()?;
    Ok(rustix::fs::fadvise(file, 0, None, Advice::DontNeed)?)
}

/// Returns the offsets that a read into `slices` covers.
pub(super) fn span(offset: u64, slices: &[IoSliceMut<'_>]) -> Range<u64> {
    offset..offset + slices.iter().map(|slice| slice.len() as u64).sum::<u64>()
}

/// Fills `into` with the bytes of `file` starting at `offset`. `flags` are passed to `preadv2`.
pub(super) fn read(
    file: &File,
    mut offset: u64,
    mut into: &mut [IoSliceMut<'_>],
    flags: ReadWriteFlags,
) -> io::Result<()> {
    IoSliceMut::advance_slices(&mut into, 0);
    while !into.is_empty() {
        match read_once(file, offset, into, flags) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(read) => {
                offset += read as u64;
                IoSliceMut::advance_slices(&mut into, read);
            }
            Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// A failed read through the page cache.
pub(super) struct CachedReadError {
    pub(super) error: io::Error,
    /// If a sector has failed, it is in this range.
    pub(super) suspect: Range<u64>,
}

/// Like a blocking [`read`], but waits for the disk only within one block at a time. The kernel then retries a bad sector once
/// after its read-ahead has failed, and not three times. `into` can be used again afterwards.
pub(super) fn read_cached(
    file: &File,
    start: u64,
    into: &mut [IoSliceMut<'_>],
    is_remote: bool,
) -> Result<(), CachedReadError> {
    let all = span(start, into);
    let mut slices: Vec<_> = into.iter_mut().map(|slice| IoSliceMut::new(slice)).collect();
    let mut rest = &mut slices[..];
    let mut offset = start;
    IoSliceMut::advance_slices(&mut rest, 0);
    while !rest.is_empty() && !is_remote {
        let bytes = match read_once(file, offset, rest, ReadWriteFlags::NOWAIT) {
            Ok(bytes @ 1..) => bytes,
            Ok(0) | Err(Errno::AGAIN) => {
                let in_block = usize::try_from(BLOCK_BYTES - offset % BLOCK_BYTES).unwrap_or(1);
                let bytes = rest[0].len().min(in_block);
                let block = &mut [IoSliceMut::new(&mut rest[0][..bytes])];
                read(file, offset, block, ReadWriteFlags::empty()).map_err(|error| {
                    // After a readable byte, the failed folio starts here, and a folio is aligned to its size.
                    let suspect = match offset > start {
                        true => offset..offset + FOLIO_BYTES.min(1 << offset.trailing_zeros()),
                        false => whole_folios(offset..offset + 1),
                    };
                    CachedReadError { error, suspect }
                })?;
                bytes
            }
            // The file system has no non-blocking reads, or the read below fails too.
            Err(_) => break,
        };
        offset += bytes as u64;
        IoSliceMut::advance_slices(&mut rest, bytes);
    }
    read(file, offset, rest, ReadWriteFlags::empty()).map_err(|error| CachedReadError {
        error,
        suspect: whole_folios(all),
    })
}

fn read_once(
    file: &File,
    offset: u64,
    into: &mut [IoSliceMut<'_>],
    flags: ReadWriteFlags,
) -> rustix::io::Result<usize> {
    let count = into.len().min(SLICES_PER_CALL);
    let slices = &mut into[..count];
    // Linux before 4.6, which many NAS boxes run, and qemu-user lack `preadv2`. That must not count as damage.
    match rustix::io::preadv2(file, slices, offset, flags) {
        Err(Errno::NOSYS) if flags.is_empty() => rustix::io::preadv(file, slices, offset),
        Err(Errno::NOSYS) => Err(Errno::OPNOTSUPP),
        result => result,
    }
}

/// Frees all blocks of a dead aligned record except the first. Returns the number of bytes freed.
pub(super) fn punch(file: &File, offset: u64, bytes: u64) -> io::Result<u64> {
    let start = offset + BLOCK_BYTES;
    let end = (offset + bytes).next_multiple_of(BLOCK_BYTES);
    if !record::is_aligned(bytes) || end <= start {
        return Ok(0);
    }
    rustix::fs::fallocate(
        file,
        FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE,
        start,
        end - start,
    )?;
    Ok(end - start)
}

/// A segment file that is open for writing.
pub(super) struct WritableSegment {
    pub(super) file: Arc<File>,
    /// The same file opened for direct I/O, if the file system supports it.
    pub(super) direct: Option<File>,
}

/// Contiguous records waiting to be written, split into runs of direct and buffered I/O.
pub(super) struct Batch {
    at: u64,
    runs: Vec<WriteRun>,
}

impl Batch {
    /// Creates a batch that starts at offset `at`.
    pub(super) fn new(at: u64) -> Self {
        Self { at, runs: Vec::new() }
    }

    /// Adds a record that spans `offset` to `end`, including padding. A large record is counted in
    /// `write_rate`.
    pub(super) fn record(
        &mut self,
        (offset, end): (u64, u64),
        header: &[u8],
        payload: &[Bytes],
        write_rate: &mut WriteRate,
    ) {
        let direct = end - offset >= DIRECT_RECORD_BYTES && write_rate.count(end - offset, Instant::now());
        if self.at < offset || !direct {
            self.run(false).pad(offset);
            self.at = offset;
        }
        let run = self.run(direct);
        run.copy(header);
        payload.iter().for_each(|slice| run.push(slice));
        run.pad(end);
        self.at = end;
    }

    /// Returns the last run if it uses the same I/O mode, and otherwise starts a new one.
    fn run(&mut self, direct: bool) -> &mut WriteRun {
        let new = self
            .runs
            .pop_if(|last| last.direct == direct)
            .unwrap_or_else(|| WriteRun {
                start: self.at,
                direct,
                ..WriteRun::default()
            });
        self.runs.push_mut(new)
    }

    /// Writes the batch to `output`. `staging` is the buffer for direct I/O.
    pub(super) fn write(self, output: &mut WritableSegment, staging: &mut StagingBuffer) -> io::Result<()> {
        for run in self.runs {
            run.write(output, staging)?;
        }
        Ok(())
    }
}

/// Contiguous bytes waiting to be written. Small slices are copied into one buffer, and large ones are
/// shared.
#[derive(Default)]
struct WriteRun {
    direct: bool,
    start: u64,
    bytes: u64,
    parts: Vec<Bytes>,
    small: BytesMut,
}

impl WriteRun {
    /// Adds zeros up to offset `to`.
    fn pad(&mut self, to: u64) {
        let mut missing = usize::try_from(to - (self.start + self.bytes)).unwrap_or(0);
        while missing > 0 {
            let step = missing.min(PADDING.len());
            self.small.extend_from_slice(&PADDING[..step]);
            self.bytes += step as u64;
            missing -= step;
        }
    }

    /// Appends a copy of `bytes`.
    fn copy(&mut self, bytes: &[u8]) {
        self.small.extend_from_slice(bytes);
        self.bytes += bytes.len() as u64;
    }

    /// Appends a slice, copying it only if it is small.
    fn push(&mut self, slice: &Bytes) {
        if slice.len() <= COPIED_SLICE_BYTES {
            self.copy(slice);
            return;
        }
        if !self.small.is_empty() {
            self.parts.push(self.small.split().freeze());
        }
        self.bytes += slice.len() as u64;
        self.parts.push(slice.clone());
    }

    fn write(mut self, output: &mut WritableSegment, staging: &mut StagingBuffer) -> io::Result<()> {
        if !self.small.is_empty() {
            self.parts.push(self.small.split().freeze());
        }
        if let (true, Some(file)) = (self.direct, &output.direct) {
            match staging.write(file, self.start, &self.parts) {
                Err(error) if direct::is_unsupported(&error) => output.direct = None,
                done => return done,
            }
        }
        self.write_cached(&output.file)
    }

    fn write_cached(&self, file: &File) -> io::Result<()> {
        let mut at = self.start;
        let mut first = 0;
        let mut skip = 0;
        while first < self.parts.len() {
            let last = self.parts.len().min(first + SLICES_PER_CALL);
            let slices: Vec<IoSlice<'_>> = self.parts[first..last]
                .iter()
                .enumerate()
                .map(|(index, part)| IoSlice::new(if index == 0 { &part[skip..] } else { part }))
                .collect();
            let mut written = match rustix::io::pwritev(file, &slices, at) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => written,
                Err(Errno::INTR) => continue,
                Err(error) => return Err(error.into()),
            };
            at += written as u64;
            while first < last && written >= self.parts[first].len() - skip {
                written -= self.parts[first].len() - skip;
                skip = 0;
                first += 1;
            }
            skip += written;
        }
        Ok(())
    }
}

/// A segment file of `device` as a source of records.
pub(super) struct FileSource<'a, Device> {
    pub(super) device: &'a Device,
    pub(super) segment: u64,
    pub(super) file: &'a File,
    /// Nothing is read at or after this offset.
    pub(super) end: u64,
}
