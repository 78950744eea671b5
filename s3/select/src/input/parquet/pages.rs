//! Fetches, verifies and decompresses the pages of one column in one row group. A page must decompress to
//! exactly the size that was reserved for it.

use super::encoding::RLE;
use super::thrift::Struct;
use super::{MemoryBudget, MemoryGuard, corrupt};
use crate::{Code, Result};
use bytes::{Buf as _, Bytes};
use crc_fast::CrcAlgorithm;
use std::io::Read as _;
use std::ops::Range;

const CHUNK_METADATA: usize = 3;
const METADATA_CODEC: usize = 4;
const METADATA_STORED_BYTES: usize = 7;
const METADATA_DATA_OFFSET: usize = 9;
const METADATA_DICTIONARY_OFFSET: usize = 11;

const PAGE_PLAIN_BYTES: usize = 2;
const PAGE_STORED_BYTES: usize = 3;
const PAGE_CRC: usize = 4;
const PAGE_V1: usize = 5;
const PAGE_DICTIONARY: usize = 7;
const PAGE_V2: usize = 8;
/// This field ID is the same in all three page types.
const ENTRIES: usize = 1;
const V1_ENCODING: usize = 2;
const V1_DEFINITION_ENCODING: usize = 3;
const V1_REPETITION_ENCODING: usize = 4;
const V2_ENCODING: usize = 4;
const V2_DEFINITION_BYTES: usize = 5;
const V2_REPETITION_BYTES: usize = 6;
const V2_IS_COMPRESSED: usize = 7;

const UNCOMPRESSED: u8 = 0;
const SNAPPY: u8 = 1;
const GZIP: u8 = 2;
const ZSTD: u8 = 6;

/// Maximum size of a page header, which may include the page's minimum and maximum values.
const HEADER_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The location and codec of a column chunk.
pub(super) struct Chunk {
    pub(super) bytes: Range<u64>,
    codec: u8,
}

impl Chunk {
    pub(super) fn read(chunk: &Struct<'_>) -> Option<Self> {
        let metadata = chunk.child(CHUNK_METADATA)?;
        // Some writers use 0 for an absent offset.
        let offsets = [METADATA_DATA_OFFSET, METADATA_DICTIONARY_OFFSET].map(|id| metadata.int::<u64>(id));
        let start = offsets
            .into_iter()
            .flatten()
            .filter(|offset| *offset > 0)
            .min()
            .unwrap_or(0);
        Some(Self {
            bytes: start..start.checked_add(metadata.int(METADATA_STORED_BYTES)?)?,
            codec: metadata.int(METADATA_CODEC)?,
        })
    }
}

/// How the levels that precede a data page's values are delimited.
#[derive(Clone, Copy)]
pub(super) enum LevelBytes {
    /// With a length prefix, in version 1 pages.
    Prefixed,
    /// By this length from the header, in version 2 pages.
    Known(usize),
    /// The deprecated `BIT_PACKED` encoding, which writers still declare for pages without levels.
    Unsupported,
}

#[derive(Clone, Copy)]
pub(super) enum Kind {
    Dictionary,
    Data {
        encoding: u8,
        repetitions: LevelBytes,
        definitions: LevelBytes,
    },
}

pub(super) struct Page<'a> {
    pub(super) kind: Kind,
    /// The number of values and nulls according to the header.
    pub(super) entries: usize,
    pub(super) bytes: Bytes,
    pub(super) guard: MemoryGuard<'a>,
}

struct Header {
    kind: Kind,
    entries: usize,
    stored_bytes: usize,
    plain_bytes: usize,
    /// The number of leading bytes that are not compressed.
    raw_bytes: usize,
    crc: Option<i32>,
}

impl Header {
    fn read(page: &Struct<'_>) -> Option<Self> {
        let plain_bytes = page.int(PAGE_PLAIN_BYTES)?;
        let (kind, raw_bytes, details) = if let Some(v1) = page.child(PAGE_V1) {
            let [repetitions, definitions] = [V1_REPETITION_ENCODING, V1_DEFINITION_ENCODING].map(|id| {
                if v1.int(id) == Some(RLE) {
                    LevelBytes::Prefixed
                } else {
                    LevelBytes::Unsupported
                }
            });
            (
                Kind::Data {
                    encoding: v1.int(V1_ENCODING)?,
                    repetitions,
                    definitions,
                },
                0,
                v1,
            )
        } else if let Some(v2) = page.child(PAGE_V2) {
            let levels: [usize; 2] = [v2.int(V2_REPETITION_BYTES)?, v2.int(V2_DEFINITION_BYTES)?];
            let [repetitions, definitions] = levels.map(LevelBytes::Known);
            let is_compressed = v2.int::<u8>(V2_IS_COMPRESSED) != Some(0);
            let raw_bytes = if is_compressed {
                levels[0].checked_add(levels[1])?
            } else {
                plain_bytes
            };
            (
                Kind::Data {
                    encoding: v2.int(V2_ENCODING)?,
                    repetitions,
                    definitions,
                },
                raw_bytes,
                v2,
            )
        } else {
            (Kind::Dictionary, 0, page.child(PAGE_DICTIONARY)?)
        };
        Some(Self {
            kind,
            entries: details.int(ENTRIES)?,
            stored_bytes: page.int(PAGE_STORED_BYTES)?,
            plain_bytes,
            raw_bytes,
            crc: page.int(PAGE_CRC),
        })
    }

    fn decompress(&self, codec: u8, stored: &[u8]) -> Option<Vec<u8>> {
        let is_wrong = |crc: i32| {
            crc_fast::checksum(CrcAlgorithm::Crc32IsoHdlc, stored) != u64::from(crc.cast_unsigned())
        };
        if self.crc.is_some_and(is_wrong) {
            return None;
        }
        let raw_bytes = if codec == UNCOMPRESSED {
            self.plain_bytes
        } else {
            self.raw_bytes
        };
        let (raw, packed) = stored.split_at_checked(raw_bytes)?;
        let mut plain = vec![0; self.plain_bytes];
        let (beginning, rest) = plain.split_at_mut_checked(raw_bytes)?;
        beginning.copy_from_slice(raw);
        let is_exact = match codec {
            _ if rest.is_empty() => true,
            SNAPPY => snap::raw::Decoder::new().decompress(packed, rest).ok()? == rest.len(),
            // Decoding in one call uses `rest` as the window, so the window size that the frame claims is never allocated.
            ZSTD => zstd::bulk::decompress_to_buffer(packed, rest).ok()? == rest.len(),
            _ => {
                let mut gzip = flate2::bufread::MultiGzDecoder::new(packed);
                gzip.read_exact(rest).is_ok() && gzip.read(&mut [0]).ok()? == 0
            }
        };
        is_exact.then_some(plain)
    }
}

pub(super) struct Pages<'a> {
    pub(super) memory: &'a MemoryBudget<'a>,
    codec: u8,
    unread: Range<u64>,
    buffered: Bytes,
    guard: MemoryGuard<'a>,
    read_ahead_bytes: usize,
}

impl<'a> Pages<'a> {
    pub(super) fn new(chunk: &Chunk, read_ahead_bytes: usize, memory: &'a MemoryBudget<'a>) -> Result<Self> {
        if !matches!(chunk.codec, UNCOMPRESSED | SNAPPY | GZIP | ZSTD) {
            let name = match chunk.codec {
                3 => "LZO",
                4 => "Brotli",
                5 | 7 => "LZ4",
                _ => "an unknown codec",
            };
            return Err(Code::ParquetUnsupportedCompressionCodec.error(format!(
                "The file is compressed with {name}. Write it with Snappy, Zstandard or GZIP, or without compression."
            )));
        }
        Ok(Self {
            memory,
            codec: chunk.codec,
            unread: chunk.bytes.clone(),
            buffered: Bytes::new(),
            guard: memory.acquire(0)?,
            read_ahead_bytes,
        })
    }

    pub(super) fn next(&mut self) -> Result<Option<Page<'a>>> {
        if self.buffered.is_empty() && self.unread.is_empty() {
            return Ok(None);
        }
        let header = self.header()?;
        if self.buffered.len() < header.stored_bytes {
            self.fetch((header.stored_bytes - self.buffered.len()).saturating_add(self.read_ahead_bytes))?;
        }
        let guard = self.memory.acquire(header.plain_bytes)?;
        let plain = self
            .buffered
            .get(..header.stored_bytes)
            .and_then(|stored| header.decompress(self.codec, stored));
        let bytes = plain.ok_or_else(|| corrupt("a page"))?.into();
        self.buffered.advance(header.stored_bytes);
        if header.stored_bytes > self.read_ahead_bytes {
            // Frees the compressed page.
            self.fetch(0)?;
        }
        self.memory.host.advance(header.plain_bytes)?;
        Ok(Some(Page {
            kind: header.kind,
            entries: header.entries,
            bytes,
            guard,
        }))
    }

    /// Headers have no length prefix, so this fetches more data until the header can be parsed.
    fn header(&mut self) -> Result<Header> {
        loop {
            let mut rest = &self.buffered[..];
            if let Some(header) = Struct::read(&mut rest).and_then(|page| Header::read(&page)) {
                let bytes = self.buffered.len() - rest.len();
                self.buffered.advance(bytes);
                return self.memory.host.advance(bytes).map(|()| header);
            }
            if self.unread.is_empty() || self.buffered.len() > HEADER_BYTES_MAX {
                return Err(corrupt("a page header"));
            }
            self.fetch(self.buffered.len().max(self.read_ahead_bytes))?;
        }
    }

    /// Replaces the buffer with its unread bytes plus up to `more` newly fetched bytes.
    fn fetch(&mut self, more: usize) -> Result<()> {
        let more = more.min(usize::try_from(self.unread.end - self.unread.start).unwrap_or(usize::MAX));
        let guard = self.memory.acquire(self.buffered.len().saturating_add(more))?;
        let mut buffer = vec![0; guard.bytes];
        let (old, new) = buffer.split_at_mut(self.buffered.len());
        old.copy_from_slice(&self.buffered);
        if more > 0 {
            let range = self.unread.start..self.unread.start + more as u64;
            self.unread.start = range.end;
            self.memory.host.read(range).read_exact(new)?;
        }
        (self.buffered, self.guard) = (buffer.into(), guard);
        Ok(())
    }
}
