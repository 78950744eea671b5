//! Reads the log that follows a full backup, from files that may overlap or end early.
//!
//! Within an incarnation, an index always denotes the same entry. The reader uses the file that starts last among those that can
//! contain the next entry, so it never waits for the torn end of a file that has a successor. It returns to earlier files only
//! if the log is known to continue.

use super::catalog::CatalogFile;
use super::{FileReader, Plan};
use crate::backup::LogSegment;
use ullage_protocol::backup::SEGMENT_BYTES_MAX;
use ullage_protocol::vendor_backup::BackupName;

/// Small segments are returned together, until their entries have this size.
const BATCH_BYTES: usize = 1024 * 1024;
const BATCH_SEGMENTS_MAX: usize = 256;

pub(crate) struct LogReader<'a> {
    plan: &'a Plan,
    /// The files that have not been read to their end, sorted by their first index.
    files: Vec<&'a CatalogFile>,
    open: Option<(BackupName, FileReader)>,
    /// The first index of the latest file that was read to its end.
    finished_from: u64,
    /// The index of the last entry that was returned.
    index: u64,
    /// The log continues beyond the requested time.
    pub(crate) is_cut: bool,
    /// Why the entry after `index` could not be read.
    pub(crate) damage: Option<String>,
}

impl<'a> LogReader<'a> {
    pub(crate) fn new(plan: &'a Plan, after: u64) -> Self {
        Self {
            plan,
            files: plan.logs.iter().collect(),
            open: None,
            finished_from: 0,
            index: after,
            is_cut: false,
            damage: None,
        }
    }

    /// Returns the next segments, or none at the end of the readable log or at the requested time.
    pub(crate) async fn next_batch(&mut self) -> Vec<LogSegment> {
        let mut batch = Vec::new();
        let mut bytes = 0;
        while !self.is_cut && bytes < BATCH_BYTES && batch.len() < BATCH_SEGMENTS_MAX {
            let Some(mut segment) = self.next_segment().await else {
                break;
            };
            self.is_cut = segment.header.time_ms > self.plan.until;
            segment.truncate_at(self.plan.until);
            self.index = self.index.max(segment.last());
            self.damage = None;
            bytes += segment.entries.iter().map(|entry| entry.len()).sum::<usize>();
            batch.push(segment);
        }
        batch
    }

    async fn next_segment(&mut self) -> Option<LogSegment> {
        loop {
            let started = self
                .files
                .partition_point(|file| file.name().first_index <= self.index + 1);
            let position = started.checked_sub(1)?;
            let file = self.files[position];
            let name = file.name();
            if name.first_index < self.finished_from && self.index >= self.plan.required_index {
                return None;
            }
            self.open.take_if(|(open, _)| *open != name);
            let (_, reader) = self.open.get_or_insert_with(|| (name, file.reader()));
            match read_segment(reader).await {
                Ok(Some(segment)) if segment.last() <= self.index => continue,
                Ok(Some(segment)) if segment.header.after <= self.index => return Some(segment),
                Ok(_) => {}
                Err(reason) => self.damage = self.damage.take().or(Some(reason)),
            }
            self.finished_from = self.finished_from.max(name.first_index);
            self.files.remove(position);
        }
    }
}

/// Returns `None` if the file ends before the segment does.
async fn read_segment(reader: &mut FileReader) -> Result<Option<LogSegment>, String> {
    let mut message = Vec::new();
    while let Some(record) = reader.next().await.map_err(|error| error.to_string())? {
        message.extend_from_slice(&record.plaintext);
        if record.ends_message || message.len() > SEGMENT_BYTES_MAX {
            return LogSegment::decode(&message)
                .map(Some)
                .map_err(|error| error.to_string());
        }
    }
    Ok(None)
}
