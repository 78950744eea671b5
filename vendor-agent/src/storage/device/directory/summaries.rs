//! Reads and appends the summaries of sealed segments.
//!
//! A summary is never synced, and never shares a block with a record. If a crash tears it or the disk damages it,
//! the next reader scans the segment and requests a new one. Every scrub reads all summaries.

use super::DirectoryDevice;
use super::bad_sectors::Blocks;
use crate::error::DeviceError;
use crate::storage::device::scan::{PayloadCheck, ScanSummary, ScannedRecord};
use crate::storage::device::summary::{Summary, gapless_end, trailer_start};
use crate::storage::device::{Wait, WritePurpose};
use std::fs::File;
use std::io::{self, IoSliceMut};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use ullage_model::limits::BLOCK_BYTES;

impl DirectoryDevice {
    /// Passes the records of `segment` that start in `range` to `each`, without verifying their payloads.
    pub(super) fn list_records(
        &self,
        segment: u64,
        range: Range<u64>,
        each: &mut dyn FnMut(ScannedRecord) -> Result<(), DeviceError>,
    ) -> Result<ScanSummary, DeviceError> {
        let recent = self.table.lock().recent(segment);
        let summary = match recent {
            Some(records) => Some(Summary::Records(records)),
            None => self.read_summary(segment)?,
        };
        let Some(Summary::Records(records)) = summary else {
            if summary.is_none() {
                self.table.lock().request_summary(segment);
            }
            return self.scan_headers(segment, range, each);
        };
        let mut totals = ScanSummary {
            end: range.start,
            ..ScanSummary::default()
        };
        for record in records {
            if range.contains(&u64::from(record.location.offset)) {
                totals.records += 1;
                totals.end = record.end.offset;
                each(record)?;
            }
        }
        Ok(totals)
    }

    /// Scans the segment. A bad sector in its trailer does not count as damage.
    fn scan_headers(
        &self,
        segment: u64,
        range: Range<u64>,
        each: &mut dyn FnMut(ScannedRecord) -> Result<(), DeviceError>,
    ) -> Result<ScanSummary, DeviceError> {
        let start =
            trailer_start(self.length(segment, &*self.file(segment)?)?).filter(|start| *start < range.end);
        let before = range.start..start.unwrap_or(range.end);
        let mut totals = self.scan_file(segment, before, PayloadCheck::Trusted, each)?;
        if let Some(start) = start {
            // A truncated file can have the length of one with a trailer, so there may be more records.
            let rest = self.scan_file(segment, totals.end..range.end, PayloadCheck::Trusted, each)?;
            if rest.records > 0 || totals.end.next_multiple_of(BLOCK_BYTES) != start {
                totals.add(rest);
            }
        }
        Ok(totals)
    }

    fn read_summary(&self, segment: u64) -> Result<Option<Summary>, DeviceError> {
        let file = self.file(segment)?;
        let length = self.length(segment, &file)?;
        let Some(start) = trailer_start(length) else {
            return Ok(None);
        };
        let mut bytes = vec![0; usize::try_from(length - start).unwrap_or_default()];
        let read = self.read_blocking(
            segment,
            &file,
            start,
            &mut [IoSliceMut::new(&mut bytes)],
            Wait::ForMedium,
        );
        let error = read.err();
        let summary = Summary::decode(&bytes, segment, start);
        if summary.is_none() {
            tracing::info!(device = %self.id, segment, ?error, "the summary of a segment is incomplete or damaged; scanning the segment instead");
        }
        Ok(summary)
    }

    /// Returns the number of bytes that had to be scanned.
    pub(super) fn write_summary(&self, segment: u64) -> Result<u64, DeviceError> {
        let recent = self.table.lock().end_summary_request(segment);
        self.check_writable(WritePurpose::Store)?;
        if self.read_summary(segment)?.is_some() {
            return Ok(0);
        }
        let file = self.file(segment)?;
        let length = self.length(segment, &file)?;
        let damaged_start = trailer_start(length);
        // Only records that account for all bytes prove that what follows them is a trailer and may be replaced.
        let is_complete = |records: &Vec<ScannedRecord>| {
            gapless_end(records)
                .is_some_and(|end| end == length || Some(end.next_multiple_of(BLOCK_BYTES)) == damaged_start)
        };
        let mut records = recent.filter(is_complete).unwrap_or_default();
        let mut scanned = 0;
        if records.is_empty() {
            scanned = length;
            self.scan_headers(segment, 0..u64::MAX, &mut |record| {
                records.push(record);
                Ok(())
            })?;
        }
        let (summary, kept) = match is_complete(&records) {
            true => (Summary::Records(records), damaged_start.unwrap_or(length)),
            // Extending a truncated file would make its last record look present.
            false if records.last().is_none_or(|last| last.end.offset > length) => return Ok(scanned),
            false => (Summary::Omitted, length),
        };
        if kept < length {
            self.bad_sectors.forget(Blocks::covering(segment, kept..length));
        }
        // The segment works without a summary, so a failure does not take the device out of service.
        if let Err(error) = append(&file, kept, segment, &summary) {
            tracing::warn!(device = %self.id, segment, %error, "cannot write the summary of a segment; the next scrub retries");
        }
        Ok(scanned)
    }

    pub(super) fn length(&self, segment: u64, file: &File) -> Result<u64, DeviceError> {
        let metadata = file
            .metadata()
            .map_err(|error| self.read_fault(segment, &error))?;
        Ok(metadata.len())
    }
}

/// Writes `summary` after the first `kept` bytes of `file`.
fn append(file: &File, kept: u64, segment: u64, summary: &Summary) -> io::Result<()> {
    let start = kept.next_multiple_of(BLOCK_BYTES);
    let trailer = summary.encode(segment, start)?;
    // Overwriting a part of a block would first read it, and the old trailer may have a bad sector.
    if file.metadata()?.len() > start {
        file.set_len(start)?;
    }
    // The length is set first, so that an interrupted write is still recognised as a trailer.
    file.set_len(start + trailer.len() as u64)?;
    file.write_all_at(&trailer, start)
}
