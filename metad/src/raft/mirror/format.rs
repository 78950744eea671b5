//! The files of one mirror, as docs/internals/formats.md specifies them, and how they are read.
//!
//! The log holds entries as Raft stores them. The segments of a continuous backup lack the terms, memberships and vote that a replica
//! needs to continue under its own identity. A separate mark tells a torn tail from damage, like the local log's high-water mark.

use super::disk::{Disk, FileReader};
use crate::backup::{Chain, StreamVerifier};
use crate::raft::state_machine::Position;
use crate::raft::types::{StoredMembership, decode, encode};
use crate::store::Pace;
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

pub(super) const FULL: &str = "full.ullage-backup";
pub(super) const LOG: &str = "log";
pub(super) const MARK: &str = "synced";
const PREFIX: &str = "mirror-";
const CHECKSUM_BYTES: usize = 16;
const HEAD_BYTES: usize = 4 + CHECKSUM_BYTES;
/// A batch is closed at this size, unless it has only one entry.
pub(super) const BATCH_BYTES: usize = 1024 * 1024;
const RECORD_BYTES_MAX: usize = 2 * (BATCH_BYTES + ullage_model::limits::COMMAND_BYTES_MAX);

/// The first record of the log: Raft's rows of the state in the full backup.
#[derive(Serialize, Deserialize)]
pub(super) struct Base {
    pub(super) position: Position,
    pub(super) membership: StoredMembership,
}

/// Every later record of the log.
#[derive(Serialize, Deserialize)]
pub(super) struct Batch {
    pub(super) vote: Option<Bytes>,
    pub(super) entries: Vec<(u64, Bytes)>,
}

/// How far a mirror extends.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Extent {
    pub(super) full_bytes: u64,
    pub(super) log_bytes: u64,
    pub(super) last_index: u64,
}

pub(super) fn encode_record(value: &impl Serialize) -> io::Result<Vec<u8>> {
    let body = encode(value)?;
    let length = u32::try_from(body.len()).map_err(io::Error::other)?;
    Ok([
        &length.to_be_bytes()[..],
        &blake3::hash(&body).as_bytes()[..CHECKSUM_BYTES],
        &body,
    ]
    .concat())
}

/// Reads the only record of a file.
pub(super) fn read_record<T: DeserializeOwned>(input: &mut dyn Read) -> io::Result<T> {
    decode(&read_body(input)?.ok_or_else(|| io::Error::other("a record does not match its checksum"))?)
}

/// Returns `None` unless an intact record follows.
fn read_body(input: &mut dyn Read) -> io::Result<Option<Vec<u8>>> {
    let mut head = Vec::new();
    input.take(HEAD_BYTES as u64).read_to_end(&mut head)?;
    let Some((length, checksum)) = head.split_first_chunk() else {
        return Ok(None);
    };
    let length = u32::from_be_bytes(*length);
    if length as usize > RECORD_BYTES_MAX {
        return Ok(None);
    }
    let mut body = Vec::new();
    input.take(length.into()).read_to_end(&mut body)?;
    let is_intact =
        body.len() == length as usize && blake3::hash(&body).as_bytes()[..CHECKSUM_BYTES] == *checksum;
    Ok(is_intact.then_some(body))
}

/// Returns the numbers of the mirrors in a disk's `directory`.
pub(super) fn list(directory: &Path) -> io::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    for entry in fs::read_dir(directory)? {
        let name = entry?.file_name();
        numbers.extend(
            name.to_str()
                .and_then(|name| name.strip_prefix(PREFIX)?.parse::<u64>().ok()),
        );
    }
    Ok(numbers)
}

pub(super) fn directory_name(number: u64) -> String {
    format!("{PREFIX}{number}")
}

/// The location of one mirror.
#[derive(Clone, Debug)]
pub(super) struct Mirror {
    pub(super) disk: Disk,
    pub(super) number: u64,
}

impl Mirror {
    pub(super) fn directory(&self) -> PathBuf {
        self.disk.directory().join(directory_name(self.number))
    }

    fn read(&self, name: &str, offset: u64) -> FileReader {
        self.disk.read(self.directory().join(name), offset)
    }

    /// Returns a lower bound of what was synced.
    pub(super) fn mark(&self) -> io::Result<Extent> {
        read_record(&mut self.read(MARK, 0))
    }

    pub(super) fn full(&self) -> io::Result<Chain> {
        Chain::open(FULL.to_owned(), Box::new(self.read(FULL, 0))).map_err(io::Error::other)
    }

    /// Reads the whole log, which must reach `synced`.
    pub(super) fn log(&self, synced: Extent) -> io::Result<(Base, LogReader)> {
        let mut input = self.read(LOG, 0);
        let body = read_body(&mut input)?.ok_or_else(|| damaged_at(0))?;
        let base: Base = decode(&body)?;
        let extent = Extent {
            log_bytes: (HEAD_BYTES + body.len()) as u64,
            last_index: base.position.log_id.index,
            ..synced
        };
        Ok((
            base,
            LogReader {
                input,
                extent,
                synced,
            },
        ))
    }

    pub(super) fn log_after(&self, synced: Extent) -> LogReader {
        LogReader {
            input: self.read(LOG, synced.log_bytes),
            extent: synced,
            synced,
        }
    }

    pub(super) fn verify(&self, synced: Extent, pace: &mut Pace) -> io::Result<()> {
        let mut full = self.read(FULL, 0);
        let mut verifier = StreamVerifier::default();
        let mut block = vec![0; BATCH_BYTES];
        while let length @ 1.. = full.read(&mut block)? {
            verifier.update(&block[..length]);
            pace.step().map_err(io::Error::other)?;
        }
        verifier.finish().map_err(io::Error::other)?;
        let (_, mut log) = self.log(synced)?;
        let mut paced_bytes = 0;
        while log.extent.log_bytes < synced.log_bytes {
            log.next_batch()?;
            if log.extent.log_bytes > paced_bytes + BATCH_BYTES as u64 {
                paced_bytes = log.extent.log_bytes;
                pace.step().map_err(io::Error::other)?;
            }
        }
        Ok(())
    }
}

pub(super) struct LogReader {
    input: FileReader,
    /// The end of what has been read.
    pub(super) extent: Extent,
    synced: Extent,
}

impl LogReader {
    /// Returns `None` at the end of the log, which may be a torn record.
    pub(super) fn next_batch(&mut self) -> io::Result<Option<Batch>> {
        let offset = self.extent.log_bytes;
        let Some(body) = read_body(&mut self.input)? else {
            return if offset < self.synced.log_bytes {
                Err(damaged_at(offset))
            } else {
                Ok(None)
            };
        };
        let batch: Batch = decode(&body)?;
        if !batch.follows(self.extent.last_index) {
            return Err(damaged_at(offset));
        }
        self.extent.last_index += batch.entries.len() as u64;
        self.extent.log_bytes += (HEAD_BYTES + body.len()) as u64;
        Ok(Some(batch))
    }
}

impl Batch {
    pub(super) fn follows(&self, index: u64) -> bool {
        self.entries
            .iter()
            .zip(index + 1..)
            .all(|((found, _), expected)| *found == expected)
    }
}

fn damaged_at(offset: u64) -> io::Error {
    io::Error::other(format!(
        "the mirror's log is damaged or truncated at byte {offset}"
    ))
}

#[cfg(test)]
mod tests {
    use super::{Batch, Bytes, Disk, Extent, LogReader, encode_record, fs, io};

    #[test]
    fn bad_record_is_a_torn_tail_only_beyond_the_mark() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let record = |index| {
            encode_record(&Batch {
                vote: None,
                entries: vec![(index, Bytes::from_static(b"entry"))],
            })
            .unwrap()
        };
        let log = [record(1), record(2)].concat();
        let last_index = |content: &[u8], synced: usize| -> io::Result<u64> {
            fs::write(file.path(), content)?;
            let mut reader = LogReader {
                input: Disk::default().read(file.path().to_owned(), 0),
                extent: Extent::default(),
                synced: Extent {
                    log_bytes: synced as u64,
                    ..Extent::default()
                },
            };
            while reader.next_batch()?.is_some() {}
            Ok(reader.extent.last_index)
        };
        assert_eq!(last_index(&log, 0).unwrap(), 2);
        for offset in log.len() / 2..log.len() {
            let mut flipped = log.clone();
            flipped[offset] ^= 1;
            for content in [&flipped, &log[..offset]] {
                assert_eq!(last_index(content, log.len() / 2).unwrap(), 1, "{offset}");
                assert!(last_index(content, log.len()).is_err(), "{offset}");
            }
        }
    }
}
