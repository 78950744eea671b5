//! The files of one mirror, as docs/internals/formats.md specifies them, and how they are read.
//!
//! The log holds entries as Raft stores them. The segments of a continuous backup lack the terms, memberships and vote that a replica
//! needs to continue under its own identity. A separate mark tells a torn tail from damage, like the local log's high-water mark.

use super::cipher::{Cipher, MirrorKey, SALT_BYTES};
use super::disk::Disk;
use crate::backup::vendors::SecretKeys;
use crate::backup::{Chain, StreamVerifier};
use crate::history::Stamp;
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::ffi::OsString;
use std::io::{self, Cursor, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use ullage_files::vfs::{Open, Vfs};
use ullage_metad_raft::stored::{Position, StoredMembership, decode, encode};
use ullage_metad_store::Pace;

pub(super) const FULL: &str = "full.ullage-backup";
pub(super) const LOG: &str = "log";
pub(super) const MARK: &str = "synced";
/// Where the stamp follows the extent in the mark. A mark of release 0.3.0 has only the extent.
pub(super) const STAMP_OFFSET: u64 = 64;
const PREFIX: &str = "mirror-";
/// The first line of an encrypted mirror's log.
pub(super) const ENCRYPTED: &[u8] = b"ullage mirror 2\n";
/// An encrypted record has its salt in place of the checksum.
const CHECKSUM_BYTES: usize = SALT_BYTES;
const LENGTH_BYTES: u64 = 4;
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

/// Returns an unencrypted record.
pub(super) fn encode_record(value: &impl Serialize) -> io::Result<Vec<u8>> {
    frame(None, 0, &encode(value)?)
}

/// Returns the record that stores `body` at `offset`.
pub(super) fn frame(cipher: Option<&Cipher>, offset: u64, body: &[u8]) -> io::Result<Vec<u8>> {
    let content = match cipher {
        Some(cipher) => cipher.seal(offset, body)?,
        None => [&blake3::hash(body).as_bytes()[..CHECKSUM_BYTES], body].concat(),
    };
    let length = u32::try_from(content.len() - CHECKSUM_BYTES).map_err(io::Error::other)?;
    Ok([&length.to_be_bytes()[..], &content].concat())
}

/// Reads the only record of an unencrypted file.
fn read_record<T: DeserializeOwned>(input: &mut dyn Read) -> io::Result<T> {
    let body = Records {
        input,
        cipher: None,
        offset: 0,
    }
    .next_body()?;
    decode(&body.ok_or_else(|| io::Error::other("a record does not match its checksum"))?)
}

/// Like [`read_record`], for the file at `path`.
pub(super) fn read_file<T: DeserializeOwned>(vfs: &Vfs, path: &Path) -> io::Result<T> {
    read_record(&mut vfs.open(path, Open::Read)?)
}

pub(super) struct Records<R = Box<dyn Read + Send>> {
    input: R,
    cipher: Option<Cipher>,
    /// The end of the last intact record.
    offset: u64,
}

impl<R: Read> Records<R> {
    /// Returns `None` unless an intact record follows.
    fn next_body(&mut self) -> io::Result<Option<Vec<u8>>> {
        let head = read_up_to(&mut self.input, LENGTH_BYTES)?;
        let length = head
            .first_chunk()
            .map(|length| u32::from_be_bytes(*length) as usize);
        let Some(length) = length.filter(|length| *length <= RECORD_BYTES_MAX) else {
            return Ok(None);
        };
        let mut content = read_up_to(&mut self.input, (CHECKSUM_BYTES + length) as u64)?;
        let end = self.offset + LENGTH_BYTES + content.len() as u64;
        let body = match &self.cipher {
            _ if content.len() < CHECKSUM_BYTES + length => None,
            Some(cipher) => cipher.open(self.offset, &content),
            None => Some(content.split_off(CHECKSUM_BYTES))
                .filter(|body| blake3::hash(body).as_bytes().starts_with(&content)),
        };
        Ok(body.inspect(|_| self.offset = end))
    }

    fn require<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        decode(&self.next_body()?.ok_or_else(|| damaged_at(self.offset))?)
    }
}

fn read_up_to(input: &mut dyn Read, length: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    input.take(length).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// The plaintext of an encrypted full backup. It ends at a damaged record, which the backup's own digest reveals.
struct Decrypted {
    records: Records,
    body: Cursor<Vec<u8>>,
}

impl Read for Decrypted {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.body.position() == self.body.get_ref().len() as u64 {
            self.body = Cursor::new(self.records.next_body()?.unwrap_or_default());
        }
        self.body.read(buffer)
    }
}

/// Returns the numbers of the mirrors in a disk's `directory`.
pub(super) fn list(vfs: &Vfs, directory: &Path) -> io::Result<Vec<u64>> {
    let number = |name: OsString| name.to_str()?.strip_prefix(PREFIX)?.parse().ok();
    Ok(vfs.list(directory)?.into_iter().filter_map(number).collect())
}

/// Returns the last position that a mirror in a disk's `directory` records as committed, unless that record is missing or torn.
pub(super) fn read_stamp(vfs: &Vfs, directory: &Path, number: u64) -> io::Result<Option<Stamp>> {
    let mut input = vfs.open(&directory.join(directory_name(number)).join(MARK), Open::Read)?;
    input.seek(SeekFrom::Start(STAMP_OFFSET))?;
    let mut records = Records {
        input,
        cipher: None,
        offset: STAMP_OFFSET,
    };
    records.next_body()?.map(|body| decode(&body)).transpose()
}

pub(super) fn directory_name(number: u64) -> String {
    format!("{PREFIX}{number}")
}

/// The location of one mirror, and the keys that may open it.
#[derive(Clone, Debug)]
pub(super) struct Mirror {
    pub(super) disk: Disk,
    pub(super) number: u64,
    pub(super) keys: SecretKeys,
}

impl Mirror {
    pub(super) fn directory(&self) -> PathBuf {
        self.disk.directory().join(directory_name(self.number))
    }

    fn read(&self, name: &str, offset: u64) -> Box<dyn Read + Send> {
        Box::new(self.disk.read(self.directory().join(name), offset))
    }

    fn records(&self, key: &MirrorKey, name: &str, offset: u64) -> Records {
        Records {
            input: self.read(name, offset),
            cipher: key.cipher(name),
            offset,
        }
    }

    /// Reads the start of the log. The base is always read, so that a damaged first line cannot pass for an unencrypted mirror.
    pub(super) fn open_log(&self) -> io::Result<(MirrorKey, Base, Records)> {
        let mut key = MirrorKey::default();
        let mut records = self.records(&key, LOG, 0);
        let start = read_up_to(&mut records.input, ENCRYPTED.len() as u64)?;
        if start == ENCRYPTED {
            records.offset = start.len() as u64;
            key = MirrorKey::open(&records.require()?, &self.keys)?;
            records.cipher = key.cipher(LOG);
        } else {
            records.input = Box::new(Cursor::new(start).chain(records.input));
        }
        Ok((key, records.require()?, records))
    }

    fn read_full(&self) -> io::Result<Box<dyn Read + Send>> {
        let records = self.records(&self.open_log()?.0, FULL, 0);
        if records.cipher.is_none() {
            return Ok(records.input);
        }
        Ok(Box::new(Decrypted {
            records,
            body: Cursor::default(),
        }))
    }

    /// Returns a lower bound of what was synced.
    pub(super) fn mark(&self) -> io::Result<Extent> {
        read_record(&mut self.read(MARK, 0))
    }

    pub(super) fn full(&self) -> io::Result<Chain> {
        let input = self.read_full()?;
        Chain::open(FULL.to_owned(), input).map_err(io::Error::other)
    }

    /// Reads the whole log, which must reach `synced`.
    pub(super) fn log(&self, synced: Extent) -> io::Result<(Base, LogReader)> {
        let (_, base, input) = self.open_log()?;
        let extent = Extent {
            log_bytes: input.offset,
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

    pub(super) fn log_after(&self, key: &MirrorKey, synced: Extent) -> LogReader {
        LogReader {
            input: self.records(key, LOG, synced.log_bytes),
            extent: synced,
            synced,
        }
    }

    pub(super) fn verify(&self, synced: Extent, pace: &mut Pace) -> io::Result<()> {
        let mut full = self.read_full()?;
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
    input: Records,
    /// The end of what has been read.
    pub(super) extent: Extent,
    synced: Extent,
}

impl LogReader {
    /// Returns `None` at the end of the log, which may be a torn record.
    pub(super) fn next_batch(&mut self) -> io::Result<Option<Batch>> {
        let offset = self.extent.log_bytes;
        let Some(body) = self.input.next_body()? else {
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
        self.extent.log_bytes = self.input.offset;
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
    use super::{
        Batch, Bytes, Cipher, Cursor, Extent, LOG, LogReader, MirrorKey, Records, encode, frame, io,
    };
    use crate::backup::vendors::WrappingKey;
    use ullage_model::fat::cluster_ca::Fingerprint;

    #[test]
    fn bad_record_is_a_torn_tail_only_beyond_the_mark() {
        let keys = vec![(Fingerprint([1; 32]), WrappingKey::derive(b"secret"))];
        let key = MirrorKey::open(&MirrorKey::wrap([9; 32], &keys).unwrap(), &keys).unwrap();
        check_tail(None);
        check_tail(key.cipher(LOG).as_ref());
    }

    fn check_tail(cipher: Option<&Cipher>) {
        let mut log = Vec::new();
        for index in [1, 2] {
            let batch = Batch {
                vote: None,
                entries: vec![(index, Bytes::from_static(b"entry"))],
            };
            log.extend(frame(cipher, log.len() as u64, &encode(&batch).unwrap()).unwrap());
        }
        let last_index = |content: &[u8], synced: usize| -> io::Result<u64> {
            let mut reader = LogReader {
                input: Records {
                    input: Box::new(Cursor::new(content.to_vec())),
                    cipher: cipher.cloned(),
                    offset: 0,
                },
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
