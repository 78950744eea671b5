//! Reads and verifies backups. Rows must not be trusted until the digest at the end of the backup has been
//! verified.

use super::BackupError;
use super::format::{BLOCK_BYTES_MAX, BLOCK_HEAD_BYTES, END, FIRST_LINE, HEADER, Header, MAGIC, ROWS};
use bytes::Bytes;
use std::collections::VecDeque;
use std::io::{ErrorKind, Read};
use ullage_model::store::{Change, Column};

/// The size of a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The number of rows in all tables.
    pub rows: u64,
    pub bytes: u64,
}

#[derive(derive_more::Debug)]
#[debug("Reader {{ header: {header:?}, .. }}")]
pub struct Reader<R> {
    input: R,
    header: Header,
    digest: blake3::Hasher,
    read: Summary,
}

impl<R: Read> Reader<R> {
    /// Reads the first line and the header.
    ///
    /// # Errors
    /// Fails if `input` is not a backup, or is a backup that this release cannot read.
    pub fn open(mut input: R) -> Result<Self, BackupError> {
        let mut first = [0; FIRST_LINE.len()];
        let result = input.read_exact(&mut first);
        result.map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof => BackupError::NotABackup,
            _ => error.into(),
        })?;
        if !first.starts_with(MAGIC) {
            return Err(BackupError::NotABackup);
        }
        if first != *FIRST_LINE {
            let line = String::from_utf8_lossy(&first).trim().to_owned();
            return Err(BackupError::Newer(format!("its first line is {line:?}")));
        }
        let mut digest = blake3::Hasher::new();
        digest.update(&first);
        let mut reader = Self {
            input,
            header: Header::default(),
            digest,
            read: Summary {
                rows: 0,
                bytes: first.len() as u64,
            },
        };
        let (kind, text, _) = reader.block()?;
        if kind != HEADER {
            return Err(BackupError::Corrupt("the header is missing".to_owned()));
        }
        let header = serde_json::from_slice::<Header>(&text);
        let header = header.map_err(|error| BackupError::Corrupt(format!("invalid header: {error}")))?;
        reader.header = header.check()?;
        Ok(reader)
    }

    #[must_use]
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// Returns the next block of rows, as changes to an empty table. Returns `None` at the end of the backup,
    /// after verifying the digest.
    ///
    /// # Errors
    /// Fails if the backup is truncated or corrupt.
    pub fn rows(&mut self) -> Result<Option<Vec<Change>>, BackupError> {
        let before = *self.digest.finalize().as_bytes();
        let (kind, content, length) = self.block()?;
        match kind {
            ROWS => {
                let unpacked = if content.len() < length {
                    let length = i32::try_from(length).map_err(std::io::Error::other)?;
                    lz4::block::decompress(&content, Some(length))
                        .map_err(|error| BackupError::Corrupt(error.to_string()))?
                } else {
                    content
                };
                let rows = parse_rows(Bytes::from(unpacked)).ok_or_else(|| {
                    BackupError::Corrupt(format!(
                        "invalid rows in the block that ends at byte {}",
                        self.read.bytes
                    ))
                })?;
                self.read.rows += rows.len() as u64;
                Ok(Some(rows))
            }
            END if content == before && length == content.len() => {
                let mut more = [0];
                match self.input.read(&mut more)? {
                    0 => Ok(None),
                    _ => Err(trailing_data()),
                }
            }
            END => Err(BackupError::Corrupt(
                "the digest does not match the content".to_owned(),
            )),
            other => Err(BackupError::Corrupt(format!("unexpected block kind {other}"))),
        }
    }

    /// Returns the number of rows and bytes read so far.
    #[must_use]
    pub fn read_so_far(&self) -> &Summary {
        &self.read
    }

    /// Reads the next block. Returns its kind, its content as stored, and its decompressed length.
    fn block(&mut self) -> Result<(u8, Vec<u8>, usize), BackupError> {
        let mut head = [0; BLOCK_HEAD_BYTES];
        self.fill(&mut head)?;
        let number = |at: usize| {
            let mut bytes = [0; 4];
            bytes.copy_from_slice(&head[at..at + 4]);
            u32::from_be_bytes(bytes) as usize
        };
        let (stored, length) = (number(1), number(5));
        if stored > length || length > BLOCK_BYTES_MAX {
            let message = format!("invalid block length {length} before byte {}", self.read.bytes);
            return Err(BackupError::Corrupt(message));
        }
        let mut content = vec![0; stored];
        self.fill(&mut content)?;
        Ok((head[0], content, length))
    }

    fn fill(&mut self, bytes: &mut [u8]) -> Result<(), BackupError> {
        let filled = self.input.read_exact(bytes);
        filled.map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof => BackupError::Truncated(self.read.bytes),
            _ => error.into(),
        })?;
        self.digest.update(bytes);
        self.read.bytes += bytes.len() as u64;
        Ok(())
    }
}

/// A [`Reader`] for a backup that arrives in pieces of any size.
#[derive(Debug, Default)]
pub struct Decoder {
    /// The input until the header is complete.
    start: VecDeque<u8>,
    reader: Option<Reader<VecDeque<u8>>>,
    is_complete: bool,
}

impl Decoder {
    /// Buffers `bytes` until [`Decoder::rows`] consumes them.
    pub fn push(&mut self, bytes: &[u8]) {
        match &mut self.reader {
            Some(reader) => reader.input.extend(bytes),
            None => self.start.extend(bytes),
        }
    }

    /// Returns `None` if more input is needed.
    ///
    /// # Errors
    /// See [`Reader::open`].
    pub fn header(&mut self) -> Result<Option<&Header>, BackupError> {
        if self.reader.is_none() && has_block(&self.start, FIRST_LINE.len()) {
            self.reader = Some(Reader::open(std::mem::take(&mut self.start))?);
        }
        Ok(self.reader.as_ref().map(Reader::header))
    }

    /// Returns the next block of rows, or `None` if more input is needed or the backup is complete.
    ///
    /// # Errors
    /// Fails if the backup is corrupt.
    pub fn rows(&mut self) -> Result<Option<Vec<Change>>, BackupError> {
        self.header()?;
        match &mut self.reader {
            Some(reader) if self.is_complete && !reader.input.is_empty() => Err(trailing_data()),
            Some(reader) if has_block(&reader.input, 0) => {
                let rows = reader.rows()?;
                self.is_complete = rows.is_none();
                Ok(rows)
            }
            _ => Ok(None),
        }
    }

    /// Whether the digest at the end has been verified.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    #[must_use]
    pub fn read_so_far(&self) -> Summary {
        self.reader
            .as_ref()
            .map(|reader| reader.read.clone())
            .unwrap_or_default()
    }
}

/// Whether `input` has enough bytes to read or reject the block at `offset`.
fn has_block(input: &VecDeque<u8>, offset: usize) -> bool {
    input
        .len()
        .checked_sub(offset + BLOCK_HEAD_BYTES)
        .is_some_and(|available| {
            let stored = u32::from_be_bytes(std::array::from_fn(|at| input[offset + 1 + at])) as usize;
            stored <= available || stored > BLOCK_BYTES_MAX
        })
}

fn trailing_data() -> BackupError {
    BackupError::Corrupt("unexpected data after the last block".to_owned())
}

/// Parses the rows in a block. Returns `None` if the block is malformed or names an unknown column.
fn parse_rows(block: Bytes) -> Option<Vec<Change>> {
    let name_end = 1 + usize::from(*block.first()?);
    let name = block.get(1..name_end)?;
    let column = Column::ALL
        .into_iter()
        .find(|column| column.name().as_bytes() == name)?;
    let mut rows = Vec::new();
    let mut at = name_end;
    while at < block.len() {
        let length = |at: usize| {
            let bytes = block.get(at..at + 4)?.first_chunk::<4>()?;
            Some(u32::from_be_bytes(*bytes) as usize)
        };
        let key_end = (at + 8).checked_add(length(at)?)?;
        let value_end = key_end.checked_add(length(at + 4)?)?;
        if value_end > block.len() {
            return None;
        }
        rows.push(Change {
            column,
            key: block.slice(at + 8..key_end),
            value: Some(block.slice(key_end..value_end)),
        });
        at = value_end;
    }
    Some(rows)
}

/// The size of the last block.
pub const TAIL_BYTES: usize = BLOCK_HEAD_BYTES + blake3::OUT_LEN;

/// The prefix of the last block, which is followed by the digest.
const END_HEAD: [u8; BLOCK_HEAD_BYTES] = [END, 0, 0, 0, 32, 0, 0, 0, 32];
const _: () = assert!(blake3::OUT_LEN == 32);

/// Verifies the digest of a backup while it is streamed, to detect truncation and corruption in transit.
/// Unlike [`Reader`], it does not parse the rows.
#[derive(Debug, Default)]
pub struct StreamVerifier {
    digest: blake3::Hasher,
    /// The most recent bytes. They are not hashed yet, because they may be the last block.
    last: Vec<u8>,
    total_bytes: u64,
}

impl StreamVerifier {
    /// Processes the next bytes of the stream.
    pub fn update(&mut self, bytes: &[u8]) {
        self.total_bytes += bytes.len() as u64;
        let spare = (self.last.len() + bytes.len()).saturating_sub(TAIL_BYTES);
        let of_last = spare.min(self.last.len());
        self.digest.update(&self.last[..of_last]);
        self.last.drain(..of_last);
        let of_bytes = spare - of_last;
        self.digest.update(&bytes[..of_bytes]);
        self.last.extend_from_slice(&bytes[of_bytes..]);
    }

    #[must_use]
    pub fn total_bytes(&self) -> u64 {
        self.total_bytes
    }

    /// Checks that the complete backup was received.
    ///
    /// # Errors
    /// Fails if the stream was truncated or corrupted.
    pub fn finish(&self) -> Result<(), BackupError> {
        if !self.last.starts_with(&END_HEAD) || self.last.len() != TAIL_BYTES {
            return Err(BackupError::Truncated(self.total_bytes));
        }
        if self.last[BLOCK_HEAD_BYTES..] != *self.digest.finalize().as_bytes() {
            return Err(BackupError::Corrupt(
                "the digest does not match the content".to_owned(),
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{Decoder, Reader, StreamVerifier};
    use crate::backup::{BackupError, Header, write};
    use bytes::Bytes;
    use ullage_model::cluster_time::WallTime;
    use ullage_model::codec::FORMAT_LEVEL;
    use ullage_model::store::{Change, Column, Memory};

    fn header() -> Header {
        Header {
            cluster: format!("{:032x}", 7),
            epoch: 2,
            founded_ms: WallTime(0),
            format_level: FORMAT_LEVEL,
            log_index: 1234,
            term: 5,
            leader: "9".to_owned(),
            changes: "00".repeat(32),
            release: "0.2.0".to_owned(),
            time_ms: WallTime(1_766_000_000_000),
            authority: None,
            history: Default::default(),
        }
    }

    /// Returns a table with compressible, incompressible and empty rows, and with empty columns.
    fn table() -> Memory {
        let mut table = Memory::default();
        for number in 0..5000_u32 {
            let random = blake3::hash(&number.to_be_bytes());
            let value = match number % 4 {
                0 => Bytes::new(),
                1 => Bytes::from(vec![7; 3000]),
                2 => Bytes::from(random.as_bytes().repeat(20)),
                _ => Bytes::from(random.as_bytes().to_vec()),
            };
            let column = [Column::System, Column::Versions, Column::Inline][number as usize % 3];
            let key = Bytes::from(number.to_be_bytes().to_vec());
            table.apply([Change {
                column,
                key,
                value: Some(value),
            }]);
        }
        table
    }

    fn written(table: &Memory) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut sink = |block: Bytes| {
            bytes.extend_from_slice(&block);
            Ok(())
        };
        write(&header(), table, &mut sink).unwrap();
        bytes
    }

    fn read(bytes: &[u8]) -> Result<Memory, BackupError> {
        let mut reader = Reader::open(bytes)?;
        let mut table = Memory::default();
        while let Some(rows) = reader.rows()? {
            table.apply(rows);
        }
        assert_eq!(*reader.header(), header());
        Ok(table)
    }

    fn verify_stream(bytes: &[u8], piece: usize) -> Result<(), BackupError> {
        let mut verifier = StreamVerifier::default();
        for piece in bytes.chunks(piece) {
            verifier.update(piece);
        }
        verifier.finish()
    }

    #[test]
    fn backup_round_trips() {
        for table in [table(), Memory::default()] {
            let bytes = written(&table);
            assert_eq!(read(&bytes).unwrap(), table);
            for piece in [1, 40, 41, 42, 4096, bytes.len()] {
                verify_stream(&bytes, piece).unwrap();
                let mut decoder = Decoder::default();
                let mut decoded = Memory::default();
                for piece in bytes.chunks(piece) {
                    assert!(!decoder.is_complete());
                    decoder.push(piece);
                    while let Some(rows) = decoder.rows().unwrap() {
                        decoded.apply(rows);
                    }
                }
                assert!(decoder.is_complete() && decoded == table);
                decoder.push(b"\n");
                assert!(decoder.rows().is_err());
            }
        }
    }

    #[test]
    fn detects_any_corrupt_or_missing_byte() {
        let bytes = written(&table());
        let step = bytes.len() / 400;
        for at in (0..bytes.len())
            .step_by(step)
            .chain(bytes.len() - 60..bytes.len())
        {
            let truncated = read(&bytes[..at]).unwrap_err();
            assert!(
                matches!(truncated, BackupError::Truncated(_) | BackupError::NotABackup),
                "truncated at {at}: {truncated}"
            );
            assert!(verify_stream(&bytes[..at], 1000).is_err(), "truncated at {at}");
            let mut altered = bytes.clone();
            altered[at] ^= 0x10;
            assert!(read(&altered).is_err(), "corrupted at {at}");
            assert!(verify_stream(&altered, 1000).is_err(), "corrupted at {at}");
        }
        let longer = [&bytes[..], b"\n"].concat();
        assert!(matches!(read(&longer).unwrap_err(), BackupError::Corrupt(_)));
    }

    #[test]
    fn distinguishes_other_files_from_newer_formats() {
        for other in [&b""[..], b"PK\x03\x04 some archive or other", b"ullage"] {
            assert!(matches!(
                Reader::open(other).unwrap_err(),
                BackupError::NotABackup
            ));
        }
        let later = b"ullage backup 2\nwhatever comes then";
        assert!(matches!(
            Reader::open(&later[..]).unwrap_err(),
            BackupError::Newer(_)
        ));
        let mut bytes = Vec::new();
        let mut sink = |block: Bytes| {
            bytes.extend_from_slice(&block);
            Ok(())
        };
        let header = Header {
            format_level: FORMAT_LEVEL + 1,
            ..header()
        };
        write(&header, &Memory::default(), &mut sink).unwrap();
        let error = Reader::open(&*bytes).unwrap_err().to_string();
        assert!(
            error.contains("newer release") && error.contains("format level"),
            "{error}"
        );
    }
}
