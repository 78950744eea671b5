//! Reads the log that follows a full backup, from files that may overlap or end early.
//!
//! The reader begins with the file that starts last among those that can contain the next entry, and reads it and all later files
//! to their ends. It also returns the segments that overlap, because they reveal a second history to the replay. It goes back to
//! earlier files only if the log is known to continue.

use super::catalog::CatalogFile;
use super::{FileReader, VendorPlan};
use crate::backup::{Dated, LogSegment};
use std::time::Duration;
use ullage_model::cluster_time::WallTime;
use ullage_protocol::backup::SEGMENT_BYTES_MAX;

/// Small segments are returned together, until their entries have this size.
const BATCH_BYTES: usize = 1024 * 1024;
const BATCH_SEGMENTS_MAX: usize = 256;
/// How long the reader waits for the end of a file that has a successor. A vendor may overstate every length, so it waits only once.
const OVERLAP_TIMEOUT: Duration = Duration::from_secs(5);

pub struct LogReader<'a> {
    plan: &'a VendorPlan,
    /// The files that have not been read to their end, sorted by their first index.
    files: Vec<&'a CatalogFile>,
    /// A position in `files`, and its reader.
    open: Option<(usize, FileReader)>,
    /// Files that start before this index are read only to fill a hole.
    start: Option<u64>,
    skips_overlaps: bool,
    /// The index of the last entry that was returned.
    index: u64,
    /// Why the entry after `index` could not be read.
    pub damage: Option<String>,
}

impl<'a> LogReader<'a> {
    pub fn new(plan: &'a VendorPlan, after: u64) -> Self {
        Self {
            plan,
            files: plan.logs.iter().collect(),
            open: None,
            start: None,
            skips_overlaps: false,
            index: after,
            damage: None,
        }
    }

    /// Returns the next segments with their files' names, or none at the end of the readable log or at the plan's target.
    pub async fn next_batch(&mut self) -> Vec<(String, LogSegment)> {
        let mut batch = Vec::new();
        let mut bytes = 0;
        while self.index < self.plan.steps.last_index()
            && bytes < BATCH_BYTES
            && batch.len() < BATCH_SEGMENTS_MAX
        {
            let Some((name, mut segment)) = self.next_segment().await else {
                break;
            };
            self.plan.steps.cut(&mut segment);
            if segment.last() > self.index {
                self.index = segment.last();
                self.damage = None;
            }
            bytes += segment.entries.iter().map(|entry| entry.len()).sum::<usize>();
            batch.push((name, segment));
        }
        batch
    }

    async fn next_segment(&mut self) -> Option<(String, LogSegment)> {
        loop {
            let started = self
                .files
                .partition_point(|file| file.name().first_index <= self.index + 1);
            let latest = started.checked_sub(1)?;
            self.open
                .take_if(|(position, _)| self.skips_overlaps && *position < latest);
            let (position, reader) = self
                .open
                .get_or_insert_with(|| (latest, self.files[latest].reader()));
            let (position, name) = (*position, self.files[*position].name());
            if self.start.is_none() || self.skips_overlaps {
                self.start = self.start.max(Some(name.first_index));
            }
            if Some(name.first_index) < self.start && self.index >= self.plan.steps.required_index {
                return None;
            }
            let result = match position < latest {
                true => tokio::time::timeout(OVERLAP_TIMEOUT, read_segment(reader))
                    .await
                    .ok(),
                false => Some(read_segment(reader).await),
            };
            match result {
                Some(Ok(Some(segment))) if segment.header.after <= self.index => {
                    return Some((name.to_string(), segment));
                }
                Some(Ok(_)) => {}
                Some(Err(reason)) => self.damage = self.damage.take().or(Some(reason)),
                None => {
                    self.skips_overlaps = true;
                    continue;
                }
            }
            self.open = None;
            self.files.remove(position);
        }
    }
}

/// A log file without its entries.
#[derive(Default)]
pub(super) struct Outline {
    pub(super) dates: Vec<Dated>,
    /// The end of each segment, and the leadership there.
    pub(super) ends: Vec<(Dated, Option<String>)>,
    /// Why the rest of the file is unreadable.
    pub(super) damage: Option<String>,
}

impl Outline {
    pub(super) async fn read(mut reader: FileReader) -> Self {
        let mut outline = Self::default();
        outline.damage = loop {
            match Box::pin(read_segment(&mut reader)).await {
                Ok(Some(segment)) => {
                    outline.dates.extend(segment.dates());
                    let leadership = segment.header.history_at_end.leadership;
                    outline
                        .ends
                        .extend(outline.dates.last().map(|end| (*end, leadership)));
                }
                end => break end.err(),
            }
        };
        outline
    }

    /// Returns the leadership of the segment that ends exactly at `time`.
    pub(super) fn leadership_at(&self, time: WallTime) -> Option<String> {
        self.ends.iter().rfind(|(end, _)| end.date == time)?.1.clone()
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
