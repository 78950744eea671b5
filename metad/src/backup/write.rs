use super::BackupError;
use super::format::{BLOCK_BYTES, BLOCK_HEAD_BYTES, END, FIRST_LINE, HEADER, Header, ROWS};
use bytes::Bytes;
use std::ops::ControlFlow;
use ullage_model::store::{Column, Direction, KeyRange, Read};

/// Receives the backup, one block at a time.
type Sink<'a> = dyn FnMut(Bytes) -> std::io::Result<()> + 'a;

struct Writer<'a> {
    sink: &'a mut Sink<'a>,
    digest: blake3::Hasher,
}

impl Writer<'_> {
    fn put(&mut self, bytes: Vec<u8>) -> std::io::Result<()> {
        self.digest.update(&bytes);
        (self.sink)(Bytes::from(bytes))
    }

    fn block(&mut self, kind: u8, content: &[u8], length: usize) -> std::io::Result<()> {
        let mut block = Vec::with_capacity(BLOCK_HEAD_BYTES + content.len());
        block.push(kind);
        for length in [content.len(), length] {
            let length = u32::try_from(length).map_err(std::io::Error::other)?;
            block.extend_from_slice(&length.to_be_bytes());
        }
        block.extend_from_slice(content);
        self.put(block)
    }

    fn rows(&mut self, rows: &[u8]) -> std::io::Result<()> {
        let packed = lz4::block::compress(rows, None, false)?;
        if packed.len() < rows.len() {
            self.block(ROWS, &packed, rows.len())
        } else {
            self.block(ROWS, rows, rows.len())
        }
    }
}

/// Writes `header`, followed by all of `rows`. Buffers at most two blocks.
///
/// # Errors
/// Fails if the table cannot be read or `sink` returns an error.
pub fn write<'a>(header: &Header, rows: &impl Read, sink: &'a mut Sink<'a>) -> Result<(), BackupError> {
    let mut writer = Writer {
        sink,
        digest: blake3::Hasher::new(),
    };
    writer.put(FIRST_LINE.to_vec())?;
    let text = serde_json::to_vec(header).map_err(std::io::Error::other)?;
    writer.block(HEADER, &text, text.len())?;
    for column in Column::ALL {
        let start = |block: &mut Vec<u8>| {
            let name = column.name().as_bytes();
            block.push(u8::try_from(name.len()).unwrap_or(u8::MAX));
            block.extend_from_slice(name);
            block.len()
        };
        let mut block = Vec::new();
        let empty = start(&mut block);
        let mut failed = None;
        let visited = rows.scan(column, &KeyRange::all(), Direction::Forward, &mut |key, value| {
            for bytes in [key, value] {
                // The length fits, because a row is shorter than a command.
                let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
                block.extend_from_slice(&length.to_be_bytes());
            }
            block.extend_from_slice(key);
            block.extend_from_slice(value);
            if block.len() >= BLOCK_BYTES {
                if let Err(error) = writer.rows(&block) {
                    failed = Some(error);
                    return ControlFlow::Break(());
                }
                block.clear();
                start(&mut block);
            }
            ControlFlow::Continue(())
        });
        visited.map_err(std::io::Error::other)?;
        if let Some(error) = failed {
            return Err(error.into());
        }
        if block.len() > empty {
            writer.rows(&block)?;
        }
    }
    let digest = *writer.digest.finalize().as_bytes();
    writer.block(END, &digest, digest.len())?;
    Ok(())
}
