//! The blocking reads of segments, which confine a bad sector to the records that it holds.
//!
//! The page cache loads up to 2 MiB as one *folio*, all of which fails with any of its sectors. A failed read is therefore
//! repeated without the cache unless the folio was entirely its own, and later reads in that area bypass the cache too.

use super::DirectoryDevice;
use super::bad_sectors::Blocks;
use crate::error::DeviceError;
use crate::storage::device::scan::Source;
use crate::storage::device::segment::FileSource;
use crate::storage::device::{Wait, read_ahead, segment, uncached};
use std::fs::File;
use std::io::{self, IoSliceMut};
use std::ops::Range;
use ullage_model::limits::BLOCK_BYTES;

/// A prefetch waits for this many bytes at a time.
const PREFETCH_STEP_BYTES: usize = 256 * 1024;

impl DirectoryDevice {
    /// Fills `into` from `offset` of `file`, which is that of `segment`.
    pub(super) fn read_blocking(
        &self,
        segment: u64,
        file: &File,
        offset: u64,
        into: &mut [IoSliceMut<'_>],
        wait: Wait,
    ) -> Result<(), DeviceError> {
        let blocks = Blocks::covering(segment, segment::span(offset, into));
        let _turn = self.bad_sectors.wait_for_turn(blocks);
        if wait == Wait::ForMedium && !self.bad_sectors.is_near_failure(blocks) {
            let Err(failure) = segment::read_cached(file, offset, into, self.file_system.is_remote()) else {
                return Ok(());
            };
            self.record_bad_sector(segment, failure.suspect, &failure.error)?;
        }
        if !self.bad_sectors.would_fail(blocks) {
            let path = self.segments_path.join(segment::file_name(segment));
            let bytes = segment::span(offset, into);
            let Err(error) = uncached::read(&path, file, offset, into) else {
                return Ok(());
            };
            self.record_bad_sector(segment, bytes, &error)?;
        }
        Err(DeviceError::Read {
            device: self.id,
            segment,
            reason: "the disk has a bad sector there".to_owned(),
        })
    }

    /// Fails if `error` has another cause than a bad sector in `bytes`.
    fn record_bad_sector(
        &self,
        segment: u64,
        bytes: Range<u64>,
        error: &io::Error,
    ) -> Result<(), DeviceError> {
        let fault = self.read_fault(segment, error);
        let is_missing = matches!(
            error.kind(),
            io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof
        );
        if is_missing || !matches!(fault, DeviceError::Read { .. }) {
            return Err(fault);
        }
        tracing::warn!(path = %self.path().display(), segment, ?bytes, %error, "found a bad sector in a segment");
        self.bad_sectors.record(Blocks::covering(segment, bytes));
        Ok(())
    }

    /// See [`crate::storage::device::Device::prefetch`].
    pub(super) fn load_range(
        &self,
        segment: u64,
        needed: Range<u64>,
        likely_end: u64,
    ) -> Result<bool, DeviceError> {
        let likely = Blocks::covering(segment, needed.start..likely_end);
        if self.file_system.is_remote() || self.bad_sectors.is_near_failure(likely) {
            return Ok(false);
        }
        let file = self.file(segment)?;
        let queued = self.read_ahead.queue(&file, needed.start..likely_end);
        let is_queued = queued.unwrap_or_else(|error| {
            tracing::debug!(device = %self.id, segment, %error, "cannot prefetch a record");
            false
        });
        // Waiting without a copy makes several attempts at a bad sector, which only an SSD fails quickly. The reads below
        // then report the error.
        if !is_queued
            || (self.is_solid_state && read_ahead::wait_without_copying(&file, needed.clone()).is_ok())
        {
            return Ok(is_queued);
        }
        let mut buffer = vec![0; PREFETCH_STEP_BYTES];
        for offset in needed.clone().step_by(PREFETCH_STEP_BYTES) {
            let bytes =
                usize::try_from(needed.end - offset).map_or(buffer.len(), |left| left.min(buffer.len()));
            let into = &mut [IoSliceMut::new(&mut buffer[..bytes])];
            self.read_blocking(segment, &file, offset, into, Wait::ForMedium)?;
        }
        Ok(true)
    }

    /// Returns where to continue a segment whose records end at `end`. Appending within a block first reads it, and the failure of
    /// that write would end all writes to the device.
    pub(super) fn append_offset(&self, segment: u64, file: &File, end: u64) -> u64 {
        if end.is_multiple_of(BLOCK_BYTES) || self.file_system.is_remote() {
            return end;
        }
        match self.read_blocking(
            segment,
            file,
            end - 1,
            &mut [IoSliceMut::new(&mut [0])],
            Wait::ForMedium,
        ) {
            Err(DeviceError::Read { .. }) => end.next_multiple_of(BLOCK_BYTES),
            _ => end,
        }
    }
}

impl Source for FileSource<'_, DirectoryDevice> {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<usize, DeviceError> {
        // The segment may be sealed during the scan.
        let end = self.end.min(self.device.length(self.segment, self.file)?);
        let bytes =
            usize::try_from(end.saturating_sub(offset)).map_or(buffer.len(), |left| left.min(buffer.len()));
        if bytes > 0 {
            let into = &mut [IoSliceMut::new(&mut buffer[..bytes])];
            self.device
                .read_blocking(self.segment, self.file, offset, into, Wait::ForMedium)?;
        }
        Ok(bytes)
    }
}
