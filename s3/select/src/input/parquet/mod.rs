//! The Parquet reader. It reads only the columns that the statement uses, keeps one page of each in memory,
//! and decodes one value at a time.
//!
//! Sizes and counts in the file are untrusted, so nothing is allocated for them until it has been reserved in
//! the [`MemoryBudget`]. Field IDs and type numbers come from `parquet.thrift` in the format specification.
//! `docs/internals/decisions/select.md` explains why the `parquet` crate is not used.

mod column;
mod encoding;
mod pages;
mod schema;
mod thrift;
mod types;

use super::{Consumer, Record, Scan};
use crate::limits::{FOOTER_BYTES_MAX, PARQUET_MEMORY_MAX};
use crate::names::NameIndex;
use crate::value::Value;
use crate::{Code, Error, Host, Result};
use column::Column;
use pages::{Chunk, Pages};
use schema::{Node, RecordSize, Schema};
use std::cell::Cell;
use std::io::Read as _;
use std::rc::Rc;
use thrift::Struct;

const FILE_SCHEMA: usize = 2;
const FILE_ROW_GROUPS: usize = 4;
const GROUP_COLUMNS: usize = 1;
const GROUP_ROWS: usize = 3;

/// The total read-ahead for all columns, which avoids fetching small pages one at a time.
const READ_AHEAD_BYTES: usize = 2 * 1024 * 1024;
/// Memory is reserved from the host in multiples of this size.
const RESERVATION_BYTES: usize = 1024 * 1024;

pub(super) fn scan(scan: &Scan<'_>, consumer: &mut Consumer<'_>) -> Result<()> {
    let memory = MemoryBudget {
        host: scan.host,
        in_use: Cell::new(0),
        reserved: Cell::new(0),
    };
    let (footer, _footer_guard) = footer(&memory)?;
    let file = Struct::read(&mut &footer[..]).ok_or_else(|| corrupt("its footer"))?;
    let schema = Schema::read(file.list(FILE_SCHEMA).ok_or_else(|| corrupt("its schema"))?)?;
    let names = &scan.statement.columns;
    let index = NameIndex::new(names.iter().map(|name| name.text.as_str()));
    let mut selected = Vec::new();
    for field in &schema.fields {
        scan.host.advance(0)?;
        if scan.statement.reads_all
            || index
                .candidates(&field.name)
                .any(|at| names[at].matches(&field.name))
        {
            selected.push(field);
        }
    }
    let leaves: Vec<usize> = selected.iter().flat_map(|field| field.leaves.clone()).collect();
    for group in file.list(FILE_ROW_GROUPS).ok_or_else(|| corrupt("its footer"))? {
        let (rows, chunks) = row_group(&group, schema.leaves.len()).ok_or_else(|| corrupt("a row group"))?;
        let start = chunks.iter().map(|chunk| chunk.bytes.start).min();
        if rows > 0
            && chunks
                .iter()
                .any(|chunk| chunk.bytes.end > scan.host.object_bytes())
        {
            return Err(corrupt("the location of a column chunk"));
        }
        if rows == 0 || !start.is_some_and(|start| scan.range().contains(&start)) {
            continue;
        }
        let columns = leaves.iter().map(|leaf| {
            let pages = Pages::new(&chunks[*leaf], READ_AHEAD_BYTES / leaves.len(), &memory)?;
            Ok(Column::new(&schema.leaves[*leaf], pages))
        });
        let mut columns = columns.collect::<Result<Vec<_>>>()?;
        for _ in 0..rows {
            let record = object(selected.iter().copied(), &mut columns, &mut RecordSize::default())?;
            if consumer(Record::Value(&record))?.is_break() {
                return Ok(());
            }
        }
    }
    Ok(())
}

fn footer<'a>(memory: &'a MemoryBudget<'a>) -> Result<(Vec<u8>, MemoryGuard<'a>)> {
    let host = memory.host;
    let mut tail = Vec::new();
    let end = host.object_bytes().saturating_sub(8);
    host.read(end..host.object_bytes()).read_to_end(&mut tail)?;
    let Some(Ok(length)) = tail.strip_suffix(b"PAR1").map(<[u8; 4]>::try_from) else {
        return Err(Code::ParquetParsingError.error(
            "The object does not end with PAR1: it is not a Parquet file, or it is truncated or encrypted.",
        ));
    };
    let length = u32::from_le_bytes(length) as usize;
    let start = end
        .checked_sub(length as u64)
        .ok_or_else(|| corrupt("the length of its footer"))?;
    if length > FOOTER_BYTES_MAX {
        return Err(Code::OverMaxParquetBlockSize.error(format!(
            "The Parquet footer is larger than {FOOTER_BYTES_MAX} bytes. Write the file with fewer row groups."
        )));
    }
    // Reserve twice the length, because the names in the footer are copied.
    let guard = memory.acquire(2 * length)?;
    let mut footer = vec![0; length];
    host.read(start..end).read_exact(&mut footer)?;
    host.advance(length + tail.len())?;
    Ok((footer, guard))
}

fn row_group(group: &Struct<'_>, leaves: usize) -> Option<(u64, Vec<Chunk>)> {
    let chunks = group
        .list(GROUP_COLUMNS)?
        .take(leaves + 1)
        .map(|chunk| Chunk::read(&chunk));
    let chunks = chunks.collect::<Option<Vec<_>>>()?;
    (chunks.len() == leaves).then_some((group.int(GROUP_ROWS)?, chunks))
}

/// Reads the next value of each field into an object. The fields' columns are consecutive in `columns`.
fn object<'n>(
    fields: impl Iterator<Item = &'n Node>,
    columns: &mut [Column<'_>],
    size: &mut RecordSize,
) -> Result<Value> {
    let mut first = 0;
    let values = fields.map(|field| {
        let own = first..first + field.leaves.len();
        first = own.end;
        Ok((Rc::clone(&field.name), field.read(&mut columns[own], size)?))
    });
    values.collect::<Result<_>>().map(Value::Object)
}

fn corrupt(what: &str) -> Error {
    Code::ParquetParsingError.error(format!("The object is not valid Parquet: {what} cannot be read."))
}

/// Tracks the bytes in use and the bytes reserved from the host. The latter follows the peak usage and never
/// shrinks.
struct MemoryBudget<'a> {
    host: &'a dyn Host,
    in_use: Cell<usize>,
    reserved: Cell<usize>,
}

impl MemoryBudget<'_> {
    fn acquire(&self, bytes: usize) -> Result<MemoryGuard<'_>> {
        let in_use = self.in_use.get().saturating_add(bytes);
        if in_use > PARQUET_MEMORY_MAX {
            return Err(Code::OverMaxParquetBlockSize.error(format!(
                "The pages of these columns need more than {PARQUET_MEMORY_MAX} bytes at once. Select fewer columns, or write \
                 the file with smaller pages."
            )));
        }
        if in_use > self.reserved.get() {
            let reserved = in_use.next_multiple_of(RESERVATION_BYTES);
            self.host.reserve(reserved - self.reserved.get())?;
            self.reserved.set(reserved);
        }
        self.in_use.set(in_use);
        Ok(MemoryGuard {
            in_use: &self.in_use,
            bytes,
        })
    }
}

struct MemoryGuard<'a> {
    in_use: &'a Cell<usize>,
    bytes: usize,
}

impl Drop for MemoryGuard<'_> {
    fn drop(&mut self) {
        self.in_use.set(self.in_use.get() - self.bytes);
    }
}
