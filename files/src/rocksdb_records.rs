//! Detects a kind of damage on which RocksDB would hang instead of returning an error.
//!
//! A write-ahead log (WAL) file or a MANIFEST consists of blocks of records, and each record's header has a type. Some types occur
//! only in recycled files, which Ullage does not use. If RocksDB 11.8 reads such a type after an ordinary record, it parses that
//! header forever, before it verifies any checksum (`Reader::ReadPhysicalRecord` in `db/log_reader.cc`). One flipped bit is enough,
//! so every database is checked before it is opened. All other damage is left to RocksDB.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

const BLOCK_BYTES: u64 = 32 * 1024;
/// A header has a checksum (4 bytes), the payload's length (2 bytes) and the type (1 byte).
const HEADER_BYTES: usize = 7;
/// RocksDB has no such type, and reports a checksum mismatch for it.
const UNUSED_TYPE: u8 = 0x7f;

/// A record that RocksDB must not read.
#[derive(Debug, thiserror::Error)]
#[error("a record in {} has an invalid type at offset {offset}", file.display())]
pub struct InvalidRecord {
    file: PathBuf,
    offset: u64,
}

impl InvalidRecord {
    /// Overwrites the type, so that RocksDB treats the record like any other damaged one. Use this only on a copy of the database.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn overwrite_type(&self) -> io::Result<()> {
        let file = File::options().write(true).open(&self.file)?;
        file.write_all_at(&[UNUSED_TYPE], self.offset)
    }
}

/// Returns the first invalid record of each block in the directory `database`, which need not exist.
///
/// # Errors
/// The directory or one of its files cannot be read.
pub fn find_invalid(database: &Path) -> io::Result<Vec<InvalidRecord>> {
    let mut found = Vec::new();
    let entries = match fs::read_dir(database) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(found),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let path = entry.path();
        let has_records = entry.file_name().as_encoded_bytes().starts_with(b"MANIFEST-")
            || path.extension().is_some_and(|kind| kind == "log");
        if has_records && path.is_file() {
            scan_file(&path, &mut found)
                .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))?;
        }
    }
    Ok(found)
}

fn scan_file(path: &Path, found: &mut Vec<InvalidRecord>) -> io::Result<()> {
    let file = File::open(path)?;
    let (mut block, mut start) = (Vec::new(), 0);
    while (&file).take(BLOCK_BYTES).read_to_end(&mut block)? > 0 {
        found.extend(invalid_type_in(&block).map(|offset| InvalidRecord {
            file: path.to_owned(),
            offset: start + offset as u64,
        }));
        start += BLOCK_BYTES;
        block.clear();
    }
    Ok(())
}

fn invalid_type_in(block: &[u8]) -> Option<usize> {
    let mut offset = 0;
    loop {
        let [.., low, high, kind] = *block.get(offset..)?.first_chunk::<HEADER_BYTES>()?;
        match kind {
            1..=4 | 9 | 10 | 130 => offset += HEADER_BYTES + usize::from(u16::from_le_bytes([low, high])),
            5..=8 | 11 | 131 => return Some(offset + HEADER_BYTES - 1),
            // After padding or a checksum mismatch, RocksDB skips the rest of the block.
            _ => return None,
        }
    }
}
