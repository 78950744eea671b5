//! Continues the Raft log while its disk is full. Even a node that serves only reads must commit an election and its gateway's
//! session, but RocksDB cannot be opened for writing without space.
//!
//! The overflow file is normally empty, with blocks reserved beyond its end. Unlike the ballast, those blocks are used in place, so
//! the program that has filled the disk cannot take them. Writes are appended to the file and kept in memory, where they hide the
//! end of the read-only database. The next normal open moves them into the database, and empties the file before any other write.
//! Repeating that after a crash changes nothing.
//!
//! A record is a length(4), a checksum(16) and a batch in postcard. The checksum covers the previous one, so the remains of a torn
//! tail never continue a later record. The first invalid record ends the file; the high-water mark reveals if it had been synced.

use super::files::sync_directory;
use super::log::{LogChange, LogEntry, log_error};
use crate::error::Error;
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use rustix::fs::{FallocateFlags, fallocate, fstatvfs};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use ullage_files::whole_file;
use ullage_model::codec;

const FILE: &str = "overflow";
/// The entries are also kept in memory, and a disk without free inodes would let the file grow without end.
const BYTES_MAX: u64 = 128 << 20;
const RESERVED_BYTES: u64 = 32 << 20;
/// At most 1/N of the file system is reserved.
const RESERVED_DIVISOR: u64 = 64;
const CHECKSUM_BYTES: usize = 16;
const HEADER_BYTES: usize = 4 + CHECKSUM_BYTES;

#[derive(Serialize, Deserialize)]
enum StoredChange {
    Entry(u64, Vec<u8>),
    Mark(Vec<u8>, Vec<u8>),
    Truncate(u64),
}

/// The combined effect of the file's records.
#[derive(Default)]
pub(super) struct Contents {
    pub(super) entries: BTreeMap<u64, Bytes>,
    pub(super) marks: BTreeMap<Vec<u8>, Bytes>,
    /// The database's entries from this index on are replaced by `entries`.
    first_hidden: Option<u64>,
    length: u64,
    checksum: [u8; CHECKSUM_BYTES],
}

impl Contents {
    /// Reads the file in the log's `directory`. A missing one is empty.
    pub(super) fn read(directory: &Path) -> Result<Self, Error> {
        let path = directory.join(FILE);
        let bytes = match whole_file::read(&path, whole_file::LARGE) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            read => read.map_err(|error| log_error("read", format!("{error} (in {})", path.display())))?,
        };
        let mut contents = Self::default();
        let mut rest = bytes.as_slice();
        while let Some((length, after)) = rest.split_first_chunk::<4>()
            && let Some((checksum, after)) = after.split_first_chunk::<CHECKSUM_BYTES>()
            && let Some((body, after)) = after.split_at_checked(u32::from_be_bytes(*length) as usize)
            && *checksum == contents.next_checksum(body)
        {
            let batch =
                postcard::from_bytes(body).map_err(|error| Error::damaged(&path, codec::explain(&error)))?;
            contents.add(batch, body);
            rest = after;
        }
        Ok(contents)
    }

    pub(super) fn first_hidden(&self) -> u64 {
        self.first_hidden.unwrap_or(u64::MAX)
    }

    /// Returns the batch that brings the database up to date.
    pub(super) fn changes(&self) -> Vec<LogChange<'_>> {
        let mut changes = Vec::from_iter(self.first_hidden.map(LogChange::Truncate));
        for (&index, payload) in &self.entries {
            changes.push(LogChange::Entry(LogEntry {
                index,
                header: &[],
                payload,
            }));
        }
        changes.extend(self.marks.iter().map(|(name, mark)| LogChange::Mark(name, mark)));
        changes
    }

    fn next_checksum(&self, body: &[u8]) -> [u8; CHECKSUM_BYTES] {
        let mut checksum = [0; CHECKSUM_BYTES];
        blake3::Hasher::new()
            .update(&self.checksum)
            .update(body)
            .finalize_xof()
            .fill(&mut checksum);
        checksum
    }

    fn add(&mut self, batch: Vec<StoredChange>, body: &[u8]) {
        self.checksum = self.next_checksum(body);
        self.length += (HEADER_BYTES + body.len()) as u64;
        for change in batch {
            if let StoredChange::Entry(index, _) | StoredChange::Truncate(index) = change {
                self.first_hidden = Some(self.first_hidden().min(index));
            }
            match change {
                StoredChange::Entry(index, entry) => drop(self.entries.insert(index, entry.into())),
                StoredChange::Mark(name, mark) => drop(self.marks.insert(name, mark.into())),
                StoredChange::Truncate(first) => drop(self.entries.split_off(&first)),
            }
        }
    }
}

/// The overflow of a database that is open read-only.
pub(super) struct Overflow {
    /// `None` if the log is only being inspected.
    file: Option<File>,
    contents: Mutex<Contents>,
}

impl Overflow {
    pub(super) fn open(directory: &Path, is_writable: bool) -> Result<Self, Error> {
        Ok(Self {
            file: is_writable.then(|| open_file(directory)).transpose()?,
            contents: Mutex::new(Contents::read(directory)?),
        })
    }

    pub(super) fn contents(&self) -> MutexGuard<'_, Contents> {
        self.contents.lock()
    }

    pub(super) fn write(&self, changes: &[LogChange<'_>], sync: bool) -> io::Result<()> {
        let batch = Vec::from_iter(changes.iter().map(|change| match change {
            LogChange::Entry(entry) => {
                StoredChange::Entry(entry.index, [entry.header, entry.payload].concat())
            }
            LogChange::Mark(name, mark) => StoredChange::Mark(name.to_vec(), mark.to_vec()),
            LogChange::Truncate(first) => StoredChange::Truncate(*first),
        }));
        let body = postcard::to_vec(&batch).map_err(io::Error::other)?;
        let length = u32::try_from(body.len()).map_err(io::Error::other)?.to_be_bytes();
        let mut contents = self.contents();
        let record = [&length[..], &contents.next_checksum(&body)[..], &body[..]].concat();
        if contents.length + record.len() as u64 > BYTES_MAX {
            return Err(rustix::io::Errno::NOSPC.into());
        }
        self.file()?.write_all_at(&record, contents.length)?;
        contents.add(batch, &body);
        drop(contents);
        if sync { self.sync() } else { Ok(()) }
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        self.file()?.sync_data()
    }

    fn file(&self) -> io::Result<&File> {
        self.file
            .as_ref()
            .ok_or_else(|| io::Error::other("it is open only for inspection"))
    }
}

/// Durably empties the file, which also frees its reserved blocks.
pub(super) fn clear(directory: &Path) -> Result<(), Error> {
    let path = directory.join(FILE);
    let clear = || {
        let file = File::options().write(true).open(&path)?;
        if file.metadata()?.len() > 0 {
            file.set_len(0)?;
        }
        // An earlier process may have crashed before this sync.
        file.sync_all()
    };
    match clear() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        cleared => cleared.map_err(Error::io("empty", &path)),
    }
}

/// Reserves the file's blocks. Not every file system can, so a failure is only logged.
pub(super) fn reserve(directory: &Path) -> Result<(), Error> {
    let file = open_file(directory)?;
    let reserved = fstatvfs(&file).and_then(|found| {
        let bytes = RESERVED_BYTES.min(found.f_blocks.saturating_mul(found.f_frsize) / RESERVED_DIVISOR);
        fallocate(&file, FallocateFlags::KEEP_SIZE, 0, bytes)
    });
    if let Err(error) = reserved {
        tracing::info!(%error, "cannot reserve space for the Raft log, so reads may stop if the metadata disk fills up completely");
    }
    Ok(())
}

fn open_file(directory: &Path) -> Result<File, Error> {
    let path = directory.join(FILE);
    let file = File::options()
        .create(true)
        .write(true)
        .truncate(false)
        .open(&path);
    let file = file.map_err(Error::io("open", &path))?;
    sync_directory(directory)?;
    Ok(file)
}
