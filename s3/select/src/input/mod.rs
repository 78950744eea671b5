//! Decodes an object's bytes into records. This file contains the parts shared by CSV and JSON:
//! decompression, byte order marks, line splitting and scan ranges.

mod csv;
mod json;
mod parquet;

use super::limits::{BUFFER_BYTES, RECORD_BYTES_MAX};
use super::options::{Compression, Format, Request, ScanRange};
use super::sql::tree::{Statement, Step};
use super::value::{Value, too_large};
use super::{Code, Host, Result};
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::ops::{ControlFlow, Range};

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();
/// The number of leading bytes used to detect an object's compression and encoding.
const MAGIC_BYTES: u64 = 10;

#[derive(Clone, Copy)]
pub(super) enum Record<'a> {
    Value(&'a Value),
    /// CSV fields are converted to values only when the statement uses them.
    Csv(&'a csv::Row),
}

/// Receives each record, and returns `Break` to stop the scan.
pub(super) type Consumer<'a> = dyn FnMut(Record<'_>) -> Result<ControlFlow<()>> + 'a;

type Text<'a> = BufReader<Box<dyn Read + 'a>>;

/// One pass over an object.
pub(super) struct Scan<'a> {
    pub(super) request: &'a Request,
    pub(super) statement: &'a Statement,
    pub(super) host: &'a dyn Host,
}

impl<'a> Scan<'a> {
    pub(super) fn records(&self, consumer: &mut Consumer<'_>) -> Result<()> {
        match &self.request.format {
            Format::JsonLines | Format::JsonDocument => json::scan(self, consumer),
            _ if self.statement.source != [Step::AllItems] => {
                Err(Code::InvalidKeyPath
                    .error("A path in FROM is supported only for JSON. Use FROM S3Object."))
            }
            Format::Csv(options) => csv::scan(self, options, consumer),
            Format::Parquet => parquet::scan(self, consumer),
        }
    }

    /// Returns the byte range in which the requested records start.
    fn range(&self) -> Range<u64> {
        let bytes = self.host.object_bytes();
        match self.request.range {
            None => 0..bytes,
            Some(ScanRange::Between(first, last)) => first.min(bytes)..last.saturating_add(1).min(bytes),
            Some(ScanRange::Last(count)) => bytes.saturating_sub(count)..bytes,
        }
    }

    /// Returns the byte range of the lines that start within the scan range. Scan ranges that partition an
    /// object therefore also partition its lines.
    fn range_of_lines(&self, delimiter: &[u8]) -> Result<Range<u64>> {
        let bytes = self.host.object_bytes();
        let next_line = |offset: u64| -> Result<u64> {
            if offset == 0 || offset == bytes {
                return Ok(offset);
            }
            let from = offset.saturating_sub(delimiter.len() as u64);
            let near = from..bytes.min(offset + (RECORD_BYTES_MAX + BUFFER_BYTES) as u64);
            let mut line = Vec::new();
            read_line(&mut BufReader::new(self.host.read(near)), delimiter, &mut line)?;
            Ok(from + line.len() as u64)
        };
        let range = self.range();
        Ok(next_line(range.start)?..next_line(range.end)?)
    }

    /// Returns a decompressing reader for `range`, and the length of the byte order mark that was skipped.
    fn text(&self, range: Range<u64>) -> Result<(Text<'a>, u64)> {
        let is_beginning = range.start == 0 && !range.is_empty();
        let mut reader = self.host.read(range);
        if is_beginning {
            reader = self.decompressed(reader)?;
        }
        let mut reader = ProgressReader {
            reader,
            host: self.host,
        };
        let mut first = Cursor::new(first_bytes(&mut reader, BUFFER_BYTES as u64)?);
        if is_beginning && first.get_ref().starts_with(BYTE_ORDER_MARK) {
            first.set_position(BYTE_ORDER_MARK.len() as u64);
        } else if matches!(
            first.get_ref()[..],
            [0xFF, 0xFE, ..] | [0xFE, 0xFF, ..] | [1..=127, 0, 1..=127, 0, 1..=127, 0, ..]
        ) {
            return Err(Code::InvalidTextEncoding.error("The object is UTF-16. Save it as UTF-8."));
        }
        let skipped = first.position();
        let reader: Box<dyn Read + 'a> = Box::new(first.chain(reader));
        Ok((BufReader::with_capacity(BUFFER_BYTES, reader), skipped))
    }

    fn decompressed(&self, mut reader: Box<dyn Read + 'a>) -> Result<Box<dyn Read + 'a>> {
        let magic = first_bytes(&mut reader, MAGIC_BYTES)?;
        let (found, name) = match magic[..] {
            [0x1F, 0x8B, ..] => (Some(Compression::Gzip), "GZIP"),
            // The magic number of a block, or of the end-of-stream marker.
            [b'B', b'Z', b'h', _, 0x31, 0x41, 0x59, 0x26, ..] | [b'B', b'Z', b'h', _, 0x17, 0x72, ..] => {
                (Some(Compression::Bzip2), "BZIP2")
            }
            _ => (None, "NONE"),
        };
        if found != self.request.compression {
            return Err(Code::InvalidCompressionFormat.error(format!(
                "CompressionType does not match the object, whose first bytes indicate {name}."
            )));
        }
        let whole = Cursor::new(magic).chain(reader);
        Ok(match found {
            None => Box::new(whole),
            Some(Compression::Gzip) => Box::new(flate2::read::MultiGzDecoder::new(whole)),
            Some(Compression::Bzip2) => Box::new(bzip2::read::MultiBzDecoder::new(whole)),
        })
    }
}

fn first_bytes(reader: impl Read, max_bytes: u64) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    reader.take(max_bytes).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Reports the bytes read to the host, so that it can abort a query whose object decompresses indefinitely
/// without yielding a record.
struct ProgressReader<'a> {
    reader: Box<dyn Read + 'a>,
    host: &'a dyn Host,
}

impl Read for ProgressReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = self.reader.read(buffer)?;
        self.host.advance(bytes)?;
        Ok(bytes)
    }
}

/// Reads the next line into `line`, including its delimiter, which the last line may lack. At the end of the
/// input, `line` is empty.
fn read_line(reader: &mut impl BufRead, delimiter: &[u8], line: &mut Vec<u8>) -> Result<()> {
    line.clear();
    let last = delimiter.last().copied().unwrap_or(b'\n');
    while !line.ends_with(delimiter) {
        let buffered = reader.fill_buf()?;
        if buffered.is_empty() {
            break;
        }
        let bytes = memchr::memchr(last, buffered).map_or(buffered.len(), |at| at + 1);
        if line.len() + bytes > RECORD_BYTES_MAX + delimiter.len() {
            return Err(too_large());
        }
        line.extend_from_slice(&buffered[..bytes]);
        reader.consume(bytes);
    }
    Ok(())
}
