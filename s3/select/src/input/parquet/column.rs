//! Reads one column of one row group as a sequence of entries. Each entry has definition and repetition
//! levels, and a value if the levels indicate one.

use super::MemoryGuard;
use super::encoding::{BYTE_STREAM_SPLIT, DELTA_BYTE_ARRAY, Dictionary, Runs, Values, prefixed, take};
use super::pages::{Kind, LevelBytes, Page, Pages};
use super::schema::Leaf;
use crate::limits::RECORD_BYTES_MAX;
use crate::value::{Value, too_large};
use crate::{Code, Error, Result};
use bytes::Bytes;

#[derive(Clone, Copy, Default)]
pub(super) struct Levels {
    /// The number of optional and repeated fields on the value's path that are present.
    pub(super) definition: u64,
    /// Which repeated field on the value's path this entry continues. 0 starts a new record.
    pub(super) repetition: u64,
}

pub(super) struct Column<'a> {
    leaf: &'a Leaf,
    pages: Pages<'a>,
    dictionary: Option<(Dictionary, [MemoryGuard<'a>; 2])>,
    page: Option<DataPage<'a>>,
    /// The levels of the next entry, if they have already been read.
    levels: Option<Levels>,
}

struct DataPage<'a> {
    entries_left: usize,
    repetitions: Runs,
    definitions: Runs,
    values: Values,
    _guards: [MemoryGuard<'a>; 2],
}

impl<'a> Column<'a> {
    pub(super) fn new(leaf: &'a Leaf, pages: Pages<'a>) -> Self {
        Self {
            leaf,
            pages,
            dictionary: None,
            page: None,
            levels: None,
        }
    }

    /// Returns the levels of the next entry, if there is one.
    pub(super) fn peek(&mut self) -> Result<Option<Levels>> {
        while self.levels.is_none() {
            if let Some(page) = self.page.as_mut().filter(|page| page.entries_left > 0) {
                page.entries_left -= 1;
                let levels = page.definitions.next().zip(page.repetitions.next());
                let (definition, repetition) = levels.ok_or_else(|| self.corrupt())?;
                self.levels = Some(Levels {
                    definition,
                    repetition,
                });
            } else {
                self.page = None;
                let Some(page) = self.pages.next()? else { break };
                self.open(page)?;
            }
        }
        Ok(self.levels)
    }

    /// Consumes an entry that has no value.
    pub(super) fn skip(&mut self) -> Result<()> {
        if self.take_has_value()? {
            Err(self.corrupt())
        } else {
            Ok(())
        }
    }

    /// Consumes an entry and returns its value.
    pub(super) fn value(&mut self) -> Result<Value> {
        let (has_value, leaf) = (self.take_has_value()?, self.leaf);
        let make = |bytes: &[u8]| {
            if bytes.len() > RECORD_BYTES_MAX {
                return Err(too_large());
            }
            leaf.physical
                .value(leaf.logical_type, bytes)
                .ok_or_else(|| unsupported(leaf, "a value that is out of range"))
        };
        let dictionary = self.dictionary.as_ref().map(|(dictionary, _)| dictionary);
        let page = self.page.as_mut().filter(|_| has_value);
        let value = page.and_then(|page| page.values.next(leaf.physical.width(), dictionary, make));
        value.ok_or_else(|| self.corrupt())?
    }

    fn take_has_value(&mut self) -> Result<bool> {
        let levels = self.peek()?.ok_or_else(|| self.corrupt())?;
        self.levels = None;
        Ok(levels.definition == self.leaf.levels.definition)
    }

    fn open(&mut self, mut page: Page<'a>) -> Result<()> {
        let (memory, leaf) = (self.pages.memory, self.leaf);
        let Kind::Data {
            encoding,
            repetitions,
            definitions,
        } = page.kind
        else {
            let indexed = if leaf.physical.width().is_some() {
                0
            } else {
                page.entries
            };
            let guards = [
                page.guard,
                memory.acquire(indexed.saturating_mul(size_of::<u32>()))?,
            ];
            self.dictionary = Some((
                Dictionary::new(page.bytes, indexed).ok_or_else(|| self.corrupt())?,
                guards,
            ));
            return Ok(());
        };
        // These two encodings reassemble each value in a buffer, which may be as large as the page.
        let value_bytes = match encoding {
            DELTA_BYTE_ARRAY | BYTE_STREAM_SPLIT => page.bytes.len(),
            ..BYTE_STREAM_SPLIT => 0,
            _ => return Err(unsupported(leaf, &format!("the unknown encoding {encoding}"))),
        };
        self.page = Some(DataPage {
            entries_left: page.entries,
            repetitions: self.take_levels(&mut page.bytes, repetitions, leaf.levels.repetition)?,
            definitions: self.take_levels(&mut page.bytes, definitions, leaf.levels.definition)?,
            values: Values::new(encoding, leaf.physical, page.bytes).ok_or_else(|| self.corrupt())?,
            _guards: [page.guard, memory.acquire(value_bytes)?],
        });
        Ok(())
    }

    fn take_levels(&self, page: &mut Bytes, stored: LevelBytes, max_level: u64) -> Result<Runs> {
        let bytes = match stored {
            LevelBytes::Known(length) => take(page, length),
            _ if max_level == 0 => Some(Bytes::new()),
            LevelBytes::Prefixed => prefixed(page),
            LevelBytes::Unsupported => return Err(unsupported(self.leaf, "levels in a deprecated encoding")),
        };
        let width = u64::BITS - max_level.leading_zeros();
        Ok(Runs::new(bytes.ok_or_else(|| self.corrupt())?, width as usize))
    }

    fn corrupt(&self) -> Error {
        super::corrupt(&format!("the column \"{:.64}\"", self.leaf.name))
    }
}

fn unsupported(leaf: &Leaf, what: &str) -> Error {
    Code::UnsupportedParquetType.error(format!(
        "The column \"{:.64}\" has {what}. Select the other columns by name.",
        leaf.name
    ))
}
