//! Writes full backups, one block at a time.

use super::BackupError;
use super::format::{BLOCK_BYTES, BLOCK_HEAD_BYTES, END, FIRST_LINE, HEADER, Header, ROWS};
use bytes::Bytes;
use std::io;
use std::ops::{Bound, ControlFlow};
use ullage_model::store::{Column, Direction, KeyRange, Read};

/// Writes `header`, followed by all of `rows`. Buffers at most two blocks.
///
/// # Errors
/// Fails if the table cannot be read or `sink` returns an error.
pub fn write(
    header: &Header,
    rows: &impl Read,
    sink: &mut dyn FnMut(Bytes) -> io::Result<()>,
) -> Result<(), BackupError> {
    let mut encoder = Encoder::new(header.clone());
    while let Some(block) = encoder.next_block(rows)? {
        sink(block)?;
    }
    Ok(())
}

/// The position in a backup that is being written. It holds no iterator, so a slow consumer pins no memtable.
#[derive(Debug)]
pub struct Encoder {
    /// `None` once it is written.
    header: Option<Header>,
    /// The columns that are not completely written.
    columns: &'static [Column],
    /// Where the first of them continues.
    start: Bound<Bytes>,
    digest: blake3::Hasher,
    is_complete: bool,
}

impl Encoder {
    pub fn new(header: Header) -> Self {
        Self {
            header: Some(header),
            columns: &Column::ALL,
            start: Bound::Unbounded,
            digest: blake3::Hasher::new(),
            is_complete: false,
        }
    }

    /// Returns `None` after the last block. `rows` must be the same snapshot in every call.
    pub fn next_block(&mut self, rows: &impl Read) -> io::Result<Option<Bytes>> {
        let bytes = if let Some(header) = self.header.take() {
            let text = serde_json::to_vec(&header)?;
            [&FIRST_LINE[..], &block(HEADER, &text, text.len())?].concat()
        } else if let Some(rows) = self.next_rows(rows)? {
            let packed = lz4::block::compress(&rows, None, false)?;
            block(
                ROWS,
                if packed.len() < rows.len() { &packed } else { &rows },
                rows.len(),
            )?
        } else if self.is_complete {
            return Ok(None);
        } else {
            self.is_complete = true;
            block(END, self.digest.finalize().as_bytes(), blake3::OUT_LEN)?
        };
        self.digest.update(&bytes);
        Ok(Some(bytes.into()))
    }

    /// Returns the uncompressed content of the next block of rows.
    fn next_rows(&mut self, rows: &impl Read) -> io::Result<Option<Vec<u8>>> {
        while let Some((column, others)) = self.columns.split_first() {
            let name = column.name().as_bytes();
            let mut content = vec![u8::try_from(name.len()).map_err(io::Error::other)?];
            content.extend_from_slice(name);
            let empty = content.len();
            let range = KeyRange::all().from(std::mem::replace(&mut self.start, Bound::Unbounded));
            let scanned = rows.scan(*column, &range, Direction::Forward, &mut |key, value| {
                for bytes in [key, value] {
                    // The length fits, because a row is shorter than a command.
                    let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
                    content.extend_from_slice(&length.to_be_bytes());
                }
                content.extend_from_slice(key);
                content.extend_from_slice(value);
                if content.len() < BLOCK_BYTES {
                    return ControlFlow::Continue(());
                }
                self.start = Bound::Excluded(Bytes::copy_from_slice(key));
                ControlFlow::Break(())
            });
            scanned.map_err(io::Error::other)?;
            if matches!(self.start, Bound::Unbounded) {
                self.columns = others;
            }
            if content.len() > empty {
                return Ok(Some(content));
            }
        }
        Ok(None)
    }
}

/// Frames `content`, whose decompressed size is `length`.
fn block(kind: u8, content: &[u8], length: usize) -> io::Result<Vec<u8>> {
    let mut block = Vec::with_capacity(BLOCK_HEAD_BYTES + content.len());
    block.push(kind);
    for length in [content.len(), length] {
        let length = u32::try_from(length).map_err(io::Error::other)?;
        block.extend_from_slice(&length.to_be_bytes());
    }
    block.extend_from_slice(content);
    Ok(block)
}
