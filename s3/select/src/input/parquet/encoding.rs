//! Parquet's encodings. Values are decoded one at a time, so a run that claims billions of values uses no
//! memory. Functions return `None` for corrupt data.

use super::thrift::{length, zigzag};
use super::types::PhysicalType;
use bytes::{Buf as _, Bytes};

const PLAIN: u8 = 0;
const PLAIN_DICTIONARY: u8 = 2;
pub(super) const RLE: u8 = 3;
const DELTA_BINARY_PACKED: u8 = 5;
const DELTA_LENGTH_BYTE_ARRAY: u8 = 6;
pub(super) const DELTA_BYTE_ARRAY: u8 = 7;
const RLE_DICTIONARY: u8 = 8;
/// The highest supported encoding number.
pub(super) const BYTE_STREAM_SPLIT: u8 = 9;

/// The values of a page.
pub(super) enum Values {
    Plain(Bytes),
    Booleans(Bits),
    BooleanRuns(Runs),
    Indexes(Runs),
    Deltas(Deltas),
    /// Each value is a prefix of the previous value followed by a suffix.
    Strings {
        prefixes: Option<Box<Deltas>>,
        lengths: Deltas,
        bytes: Bytes,
        last: Vec<u8>,
    },
    /// The first bytes of all values, then all second bytes, and so on.
    Split {
        bytes: Bytes,
        index: usize,
    },
}

impl Values {
    pub(super) fn new(encoding: u8, physical: PhysicalType, mut bytes: Bytes) -> Option<Self> {
        Some(match encoding {
            PLAIN if physical == PhysicalType::Boolean => Self::Booleans(Bits::new(bytes, 1)),
            // A page of nulls may have no bytes, whatever its encoding.
            _ if encoding == PLAIN || bytes.is_empty() => Self::Plain(bytes),
            RLE => Self::BooleanRuns(Runs::new(prefixed(&mut bytes)?, 1)),
            PLAIN_DICTIONARY | RLE_DICTIONARY => {
                let width = bytes.try_get_u8().ok()?;
                Self::Indexes(Runs::new(bytes, width.into()))
            }
            DELTA_BINARY_PACKED => Self::Deltas(Deltas::new(bytes)?),
            DELTA_LENGTH_BYTE_ARRAY | DELTA_BYTE_ARRAY => {
                let prefixes = if encoding == DELTA_BYTE_ARRAY {
                    Some(Box::new(Deltas::take(&mut bytes)?))
                } else {
                    None
                };
                let lengths = Deltas::take(&mut bytes)?;
                Self::Strings {
                    prefixes,
                    lengths,
                    bytes,
                    last: Vec::new(),
                }
            }
            BYTE_STREAM_SPLIT => Self::Split { bytes, index: 0 },
            _ => return None,
        })
    }

    /// Decodes the next value and passes its plain-encoded bytes to `make`. If `width` is set, all values
    /// have that many bytes.
    pub(super) fn next<T>(
        &mut self,
        width: Option<usize>,
        dictionary: Option<&Dictionary>,
        make: impl FnOnce(&[u8]) -> T,
    ) -> Option<T> {
        Some(match self {
            Self::Plain(bytes) => make(&plain(bytes, width)?),
            Self::Booleans(bits) => make(&bits.next()?.to_le_bytes()[..1]),
            Self::BooleanRuns(runs) => make(&runs.next()?.to_le_bytes()[..1]),
            Self::Indexes(runs) => make(&dictionary?.get(runs.next()?.try_into().ok()?, width)?),
            Self::Deltas(deltas) => make(deltas.next()?.to_le_bytes().get(..width?)?),
            Self::Strings {
                prefixes: None,
                lengths,
                bytes,
                ..
            } => make(&take(bytes, lengths.next_length()?)?),
            Self::Strings {
                prefixes: Some(prefixes),
                lengths,
                bytes,
                last,
            } => {
                last.truncate(prefixes.next_length().filter(|prefix| *prefix <= last.len())?);
                let more = take(bytes, lengths.next_length()?)?;
                last.reserve_exact(more.len());
                last.extend_from_slice(&more);
                make(last)
            }
            Self::Split { bytes, index } => {
                let count = bytes.len().checked_div(width?).filter(|count| *index < *count)?;
                let value: Vec<u8> = bytes[*index..].iter().step_by(count).copied().collect();
                *index += 1;
                make(&value)
            }
        })
    }
}

/// A dictionary page.
pub(super) struct Dictionary {
    bytes: Bytes,
    /// The offset of each value, for variable-length values.
    starts: Vec<u32>,
}

impl Dictionary {
    /// `indexed` is the number of values if they are variable-length, and 0 otherwise. Each indexed value
    /// uses a `u32` of memory.
    pub(super) fn new(bytes: Bytes, indexed: usize) -> Option<Self> {
        let (mut rest, mut starts) = (bytes.clone(), Vec::with_capacity(indexed));
        for _ in 0..indexed {
            starts.push(u32::try_from(bytes.len() - rest.len()).ok()?);
            prefixed(&mut rest)?;
        }
        Some(Self { bytes, starts })
    }

    fn get(&self, index: usize, width: Option<usize>) -> Option<Bytes> {
        let start = match width {
            Some(width) => index.checked_mul(width)?,
            None => *self.starts.get(index)? as usize,
        };
        plain(&mut self.bytes.slice(start.min(self.bytes.len())..), width)
    }
}

/// Bit-packed integers of `width` bits, least significant bit first.
#[derive(Clone, Default)]
pub(super) struct Bits {
    bytes: Bytes,
    width: usize,
    /// In bits.
    position: usize,
}

impl Bits {
    fn new(bytes: Bytes, width: usize) -> Self {
        Self {
            bytes,
            width,
            position: 0,
        }
    }

    /// Takes `count` integers, or fewer if the input ends, because not all writers pad the last group of a
    /// page.
    fn take(bytes: &mut Bytes, count: usize, width: usize) -> Option<Self> {
        let length = count.checked_mul(width)?.div_ceil(8).min(bytes.len());
        (width <= 64).then(|| Self::new(bytes.split_to(length), width))
    }

    fn next(&mut self) -> Option<u64> {
        let first = self.position;
        self.position += self.width;
        let bytes = self.bytes.get(first / 8..self.position.div_ceil(8))?;
        let wide = bytes
            .iter()
            .rfold(0_u128, |wide, byte| (wide << 8) | u128::from(*byte));
        u64::try_from((wide >> (first % 8)) & ((1 << self.width) - 1)).ok()
    }
}

/// The RLE/bit-packing hybrid encoding. With a width of 0, it yields zeros indefinitely.
#[derive(Default)]
pub(super) struct Runs {
    bytes: Bytes,
    width: usize,
    /// The number of values remaining in the current run.
    left: usize,
    repeated: Option<u64>,
    packed: Bits,
}

impl Runs {
    pub(super) fn new(bytes: Bytes, width: usize) -> Self {
        Self {
            bytes,
            width,
            ..Self::default()
        }
    }

    pub(super) fn next(&mut self) -> Option<u64> {
        if self.width == 0 {
            return Some(0);
        }
        while self.left == 0 {
            let head = length(&mut self.bytes)?;
            if head & 1 == 0 {
                self.left = head >> 1;
                self.repeated = Some(Bits::take(&mut self.bytes, 1, self.width)?.next()?);
            } else {
                self.left = (head >> 1).checked_mul(8)?;
                self.repeated = None;
                self.packed = Bits::take(&mut self.bytes, self.left, self.width)?;
            }
        }
        self.left -= 1;
        self.repeated.or_else(|| self.packed.next())
    }
}

/// `DELTA_BINARY_PACKED`: a first value followed by blocks of deltas. Each block consists of miniblocks,
/// which have their own bit widths.
#[derive(Clone, Default)]
pub(super) struct Deltas {
    bytes: Bytes,
    miniblocks_per_block: usize,
    per_miniblock: usize,
    /// The number of values remaining in total, and in the current miniblock.
    left: usize,
    left_in_miniblock: usize,
    last: i64,
    min_delta: i64,
    /// The bit widths of the block's remaining miniblocks.
    widths: Bytes,
    packed: Bits,
}

impl Deltas {
    fn new(mut bytes: Bytes) -> Option<Self> {
        let (per_block, miniblocks_per_block) = (length(&mut bytes)?, length(&mut bytes)?);
        let per_miniblock = per_block
            .checked_div(miniblocks_per_block)
            .filter(|count| *count > 0)?;
        let (left, last) = (length(&mut bytes)?, zigzag(&mut bytes)?);
        // The first value is treated as a miniblock with a single delta of 0.
        Some(Self {
            bytes,
            miniblocks_per_block,
            per_miniblock,
            left,
            left_in_miniblock: 1,
            last,
            ..Self::default()
        })
    }

    /// Returns a decoder and advances `bytes` past the encoded values.
    fn take(bytes: &mut Bytes) -> Option<Self> {
        let deltas = Self::new(bytes.clone())?;
        let mut skipped = deltas.clone();
        for _ in 0..deltas.left.saturating_sub(1).div_ceil(deltas.per_miniblock) {
            skipped.next_miniblock()?;
        }
        *bytes = skipped.bytes;
        Some(deltas)
    }

    fn next_miniblock(&mut self) -> Option<()> {
        if self.widths.is_empty() {
            self.min_delta = zigzag(&mut self.bytes)?;
            self.widths = take(&mut self.bytes, self.miniblocks_per_block)?;
        }
        self.packed = Bits::take(
            &mut self.bytes,
            self.per_miniblock,
            self.widths.try_get_u8().ok()?.into(),
        )?;
        self.left_in_miniblock = self.per_miniblock;
        Some(())
    }

    fn next(&mut self) -> Option<i64> {
        self.left = self.left.checked_sub(1)?;
        if self.left_in_miniblock == 0 {
            self.next_miniblock()?;
        }
        self.left_in_miniblock -= 1;
        self.last = self
            .last
            .wrapping_add(self.min_delta)
            .wrapping_add_unsigned(self.packed.next()?);
        Some(self.last)
    }

    /// Lengths use 32-bit arithmetic.
    fn next_length(&mut self) -> Option<usize> {
        usize::try_from(self.next()? & i64::from(u32::MAX)).ok()
    }
}

fn plain(bytes: &mut Bytes, width: Option<usize>) -> Option<Bytes> {
    match width {
        Some(width) => take(bytes, width),
        None => prefixed(bytes),
    }
}

/// Takes a length-prefixed byte string.
pub(super) fn prefixed(bytes: &mut Bytes) -> Option<Bytes> {
    let length = bytes.try_get_u32_le().ok()?;
    take(bytes, length as usize)
}

pub(super) fn take(bytes: &mut Bytes, length: usize) -> Option<Bytes> {
    (length <= bytes.len()).then(|| bytes.split_to(length))
}
