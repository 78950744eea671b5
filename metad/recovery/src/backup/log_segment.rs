//! A segment of the committed log, in the format that docs/internals/formats.md specifies.
//!
//! Most entries have no wall-clock time, but the leader appends a tick with its time within a second of each. A restore up to a
//! given time ends at the last tick before it, and so includes nothing that happened later.
//!
//! Below format level 8, ticks have only the cluster time. A segment's header pairs one cluster time with a wall-clock time, which
//! dates them. Cluster time stands still while there is no leader and never runs fast, so such a date can only be too late.

use super::{BackupError, Header, HistoryMark};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::io;
use ullage_model::cluster_time::{ClusterTime, WallTime};
use ullage_model::codec;
use ullage_model::command::Command;
use ullage_model::fat::lineage::LineageChange;
use ullage_model::fat::off_site::OffSiteCommand;
use ullage_model::fat::vendor_backup::VendorBackupChange;
use ullage_protocol::backup::SEGMENT_BYTES_MAX;

const FIRST_LINE: &[u8] = b"ullage log 1\n";
/// A segment is closed once its entries reach this size.
const ENTRIES_BYTES: usize = 16 * 1024 * 1024;
/// The most that an entry's length prefix takes.
const ENTRY_FRAMING_BYTES: usize = 4;
/// Longer commands are not ticks, and need not be decoded to find that out.
const TICK_BYTES_MAX: usize = 32;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogSegmentHeader {
    /// The node's state when the segment was read. It is ahead of the last entry if the segment reached its size limit.
    pub state: Header,
    /// The index that precedes the first entry.
    pub after: u64,
    /// No entry is later than this, in ms since the Unix epoch.
    pub time_ms: WallTime,
    /// The cluster time at `time_ms`.
    pub cluster_time_ms: ClusterTime,
    /// Identifies the history at `after`.
    #[serde(default)]
    pub history_before: HistoryMark,
    /// Identifies the history at the last entry.
    #[serde(default)]
    pub history_at_end: HistoryMark,
}

/// A statement that the entries up to `index` were written by `date`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dated {
    pub index: u64,
    pub date: WallTime,
    /// It is unknown if the date comes from a file's name.
    pub cluster_time: Option<ClusterTime>,
}

/// Consecutive entries of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogSegment {
    pub header: LogSegmentHeader,
    /// Encoded commands. Raft's own entries change no rows, and are empty.
    pub entries: Vec<Bytes>,
}

impl LogSegment {
    /// Builds the segment that starts after `header.after`. `read` returns some entries from the given index up to that of
    /// `header.state`, or none if they are purged. Returns `None` in that case.
    pub fn collect<E>(
        mut header: LogSegmentHeader,
        mut read: impl FnMut(u64) -> Result<Vec<Bytes>, E>,
    ) -> Result<Option<Self>, E> {
        let (mut entries, mut bytes, mut index) = (Vec::new(), 0, header.after);
        'log: while index < header.state.log_index {
            let batch = read(index + 1)?;
            if batch.is_empty() {
                return Ok(None);
            }
            for entry in batch {
                index += 1;
                if bytes < ENTRIES_BYTES {
                    bytes += entry.len() + ENTRY_FRAMING_BYTES;
                    entries.push(entry);
                } else if let Some(tick) = tick(&entry) {
                    // The next tick dates a segment that is full.
                    header.rewind(tick);
                    break 'log;
                }
            }
        }
        Ok(Some(Self { header, entries }))
    }

    /// Returns the index of the last entry.
    #[must_use]
    pub fn last(&self) -> u64 {
        self.header.after.saturating_add(self.entries.len() as u64)
    }

    /// Identifies the history after the first `count` entries.
    pub fn history_after(&self, count: usize) -> HistoryMark {
        let entries = &self.entries[..count];
        let begun = entries.iter().rev().find_map(|entry| match codec::decode(entry) {
            Ok(Command::ChangeLineage(LineageChange::Lead { leadership, .. })) => {
                Some(format!("{leadership:016x}"))
            }
            _ => None,
        });
        HistoryMark {
            leadership: begun.or_else(|| self.header.history_before.leadership.clone()),
            entry: entries.last().map(|entry| blake3::hash(entry).to_string()),
        }
    }

    /// Whether the segment reaches the end of the log as it was when the segment was read.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.last() == self.header.state.log_index
    }

    /// Whether it has only the entries that an idle cluster keeps writing, whose loss no client or operator would notice.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.entries.iter().all(|entry| is_idle(entry))
    }

    /// Returns the index of its last entry that a new off-site round would have to include.
    pub fn last_write(&self) -> Option<u64> {
        let is_write = |entry: &Bytes| {
            !is_idle(entry)
                && !matches!(
                    codec::decode(entry),
                    Ok(Command::OffSite(OffSiteCommand::Begin { .. }))
                )
        };
        let position = self.entries.iter().rposition(is_write)?;
        Some(self.header.after + 1 + position as u64)
    }

    /// Returns the date of the entry before each tick, and that of the last entry.
    #[must_use]
    pub fn dates(&self) -> Vec<Dated> {
        let header = &self.header;
        let end = Tick {
            to: header.cluster_time_ms,
            date: Some(header.time_ms),
        };
        let ticks = self.entries.iter().map(|entry| tick(entry)).chain([Some(end)]);
        let dated = |(tick, index): (Option<Tick>, u64)| {
            Some(Dated {
                index,
                date: header.date_of(tick?),
                cluster_time: Some(tick?.to),
            })
        };
        ticks.zip(header.after..).filter_map(dated).collect()
    }

    /// Drops the entries that follow `end`.
    pub fn truncate(&mut self, end: Dated) {
        if end.index < self.last() {
            let kept = end.index.saturating_sub(self.header.after);
            self.entries.truncate(usize::try_from(kept).unwrap_or(usize::MAX));
            self.header.time_ms = end.date;
            self.header.history_at_end = HistoryMark::default();
        }
    }

    pub fn encode(&self) -> io::Result<Bytes> {
        let header = serde_json::to_vec(&self.header)?;
        let value = (header, &self.entries);
        // A segment has megabytes, so each buffer is allocated once.
        let size = postcard::serialized_size(&value).map_err(io::Error::other)?;
        let content =
            postcard::serialize_with_flavor(&value, Vec::with_capacity(size)).map_err(io::Error::other)?;
        let length = i32::try_from(size).map_err(io::Error::other)?;
        let head = [FIRST_LINE, &length.to_be_bytes()].concat();
        let mut bytes = vec![0; head.len() + lz4::block::compress_bound(size)? + blake3::OUT_LEN];
        bytes[..head.len()].copy_from_slice(&head);
        let packed = lz4::block::compress_to_buffer(&content, None, false, &mut bytes[head.len()..])?;
        bytes.truncate(head.len() + packed);
        bytes.extend_from_slice(blake3::hash(&bytes).as_bytes());
        Ok(bytes.into())
    }

    /// # Errors
    /// Fails if the segment is truncated or corrupt, or needs a newer release.
    pub fn decode(bytes: &[u8]) -> Result<Self, BackupError> {
        let corrupt = |reason: &dyn ToString| BackupError::Corrupt(reason.to_string());
        let truncated = || BackupError::Truncated(bytes.len() as u64);
        let (content, digest) = bytes
            .split_last_chunk::<{ blake3::OUT_LEN }>()
            .ok_or_else(truncated)?;
        if blake3::hash(content) != *digest {
            return Err(corrupt(
                &"the segment is truncated, or its digest does not match its content",
            ));
        }
        let content = content.strip_prefix(FIRST_LINE);
        let content =
            content.ok_or_else(|| BackupError::Newer("the segment's layout is unknown".to_owned()))?;
        let (length, packed) = content.split_first_chunk().ok_or_else(truncated)?;
        if u32::from_be_bytes(*length) as usize > SEGMENT_BYTES_MAX {
            return Err(corrupt(&"the segment exceeds the size limit"));
        }
        let content = lz4::block::decompress(packed, Some(i32::from_be_bytes(*length)))
            .map_err(|error| corrupt(&error))?;
        let (header, entries): (&[u8], _) =
            postcard::from_bytes(&content).map_err(|error| corrupt(&codec::explain(&error)))?;
        let mut header: LogSegmentHeader = serde_json::from_slice(header).map_err(|error| corrupt(&error))?;
        header.state = header.state.check()?;
        Ok(Self { header, entries })
    }
}

impl LogSegmentHeader {
    fn date_of(&self, tick: Tick) -> WallTime {
        tick.date
            .unwrap_or(self.time_ms.minus(self.cluster_time_ms.since(tick.to)))
    }

    /// Sets both times back to those of an earlier tick.
    fn rewind(&mut self, tick: Tick) {
        self.time_ms = self.date_of(tick).min(self.time_ms);
        self.cluster_time_ms = self.cluster_time_ms.min(tick.to);
    }
}

#[derive(Clone, Copy)]
struct Tick {
    to: ClusterTime,
    date: Option<WallTime>,
}

fn tick(entry: &[u8]) -> Option<Tick> {
    match (entry.len() <= TICK_BYTES_MAX).then(|| codec::decode(entry))? {
        Ok(Command::Tick { to }) => Some(Tick { to, date: None }),
        Ok(Command::DatedTick { to, date }) => Some(Tick { to, date: Some(date) }),
        _ => None,
    }
}

fn is_idle(entry: &[u8]) -> bool {
    entry.is_empty()
        || matches!(
            codec::decode(entry),
            Ok(Command::Tick { .. }
                | Command::DatedTick { .. }
                | Command::RenewSession { .. }
                | Command::UpdateDevices { .. }
                | Command::NoteAudit { .. }
                | Command::NoteBackup { .. }
                | Command::CloseLedgerPeriods { .. }
                | Command::ChangeVendorBackup(
                    VendorBackupChange::SetHolders(_)
                        | VendorBackupChange::RecordFile(_)
                        | VendorBackupChange::ForgetFiles(_)
                        | VendorBackupChange::RecordIdle(_)
                        | VendorBackupChange::RecordVerified(_)
                )
                | Command::OffSite(OffSiteCommand::Finish(_))
                | Command::SetPlaceProgress(..)
                | Command::SetBackupProgress(_))
        )
}

#[cfg(test)]
mod tests {
    use super::{Bytes, Command, ENTRIES_BYTES, Header, LogSegment, LogSegmentHeader, codec};
    use ullage_model::cluster_time::{ClusterTime, WallTime};

    #[test]
    fn an_outage_does_not_change_the_date_of_earlier_entries() {
        let at = |seconds: u64| WallTime(1_800_000_000_000 + seconds * 1000);
        let tick = |ms, date| {
            codec::encode(&Command::DatedTick {
                to: ClusterTime(ms),
                date,
            })
        };
        let write = || Bytes::from(vec![0; 100]);
        let mut segment = LogSegment {
            header: LogSegmentHeader {
                time_ms: at(3601),
                cluster_time_ms: ClusterTime(2000),
                ..LogSegmentHeader::default()
            },
            entries: vec![
                write(),
                tick(1000, at(1)),
                write(),
                tick(2000, at(2)),
                tick(2000, at(3600)),
                write(),
            ],
        };
        let dates = segment.dates();
        assert_eq!(
            Vec::from_iter(dates.iter().map(|it| (it.index, it.date))),
            [(1, at(1)), (3, at(2)), (4, at(3600)), (6, at(3601))]
        );
        segment.truncate(dates[1]);
        assert_eq!((segment.last(), segment.header.time_ms), (3, at(2)));
    }

    #[test]
    fn ticks_date_a_full_segment_and_its_entries() {
        let tick = |ms| codec::encode(&Command::Tick { to: ClusterTime(ms) });
        let half = || Bytes::from(vec![0; ENTRIES_BYTES / 2]);
        let log = [half(), tick(1000), half(), half(), tick(2000), tick(9000)];
        let header = LogSegmentHeader {
            state: Header {
                log_index: 6,
                ..Header::default()
            },
            after: 0,
            time_ms: WallTime(59_000),
            cluster_time_ms: ClusterTime(9000),
            ..LogSegmentHeader::default()
        };
        let segment = LogSegment::collect(header, |_| Ok::<_, ()>(log.to_vec()))
            .unwrap()
            .unwrap();
        assert_eq!((segment.last(), segment.header.time_ms), (3, WallTime(52_000)));
        assert!(LogSegment::decode(&segment.encode().unwrap()).unwrap() == segment);
        assert_eq!(
            Vec::from_iter(segment.dates().iter().map(|it| (it.index, it.date.0))),
            [(1, 51_000), (3, 52_000)]
        );
    }
}
