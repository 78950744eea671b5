//! An open file.

use crate::state::{State, Step};
use crate::tree::{Change, Inode};
use parking_lot::Mutex;
use rustix::io::Errno;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;
use ullage_files::vfs::{File, Metadata};

pub(crate) struct MemoryFile {
    pub(crate) state: Arc<Mutex<State>>,
    /// The path by which it was opened, which selects its faults.
    pub(crate) path: PathBuf,
    pub(crate) inode: Inode,
    pub(crate) boot: u64,
    pub(crate) is_writable: bool,
    pub(crate) position: u64,
}

impl MemoryFile {
    fn step<T>(&self, call: impl FnOnce(&mut State, &Step<'_>) -> io::Result<T>) -> io::Result<T> {
        let mut state = self.state.lock();
        if state.boots != self.boot {
            return Err(Errno::BADF.into());
        }
        let step = state.step(&self.path)?;
        call(&mut state, &step)
    }

    /// `describe` gets the file's length.
    fn change(&self, describe: impl FnOnce(usize) -> Change) -> io::Result<()> {
        if !self.is_writable {
            return Err(Errno::BADF.into());
        }
        self.step(|state, step| {
            let change = describe(state.tree.bytes(self.inode)?.len());
            state.change(step, self.inode, change)
        })
    }
}

impl File for MemoryFile {
    fn metadata(&self) -> io::Result<Metadata> {
        self.step(|state, step| step.check().map(|()| state.tree.metadata(self.inode)))
    }

    fn set_len(&self, bytes: u64) -> io::Result<()> {
        let bytes = index(bytes)?;
        self.change(|_| Change::SetLength { bytes })
    }

    fn sync_data(&self) -> io::Result<()> {
        self.step(|state, step| state.sync(step, self.inode))
    }

    fn sync_all(&self) -> io::Result<()> {
        self.sync_data()
    }

    fn allocate(&self, bytes: u64) -> io::Result<()> {
        let bytes = index(bytes)?;
        self.change(|length| Change::SetLength {
            bytes: bytes.max(length),
        })
    }

    fn drop_cache(&self, _: u64) -> io::Result<()> {
        Ok(())
    }
}

impl FileExt for MemoryFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.step(|state, step| {
            step.check()?;
            let mut rest = state
                .tree
                .bytes(self.inode)?
                .get(index(offset)?..)
                .unwrap_or_default();
            rest.read(buffer)
        })
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        let offset = index(offset)?;
        self.change(|_| Change::Write {
            offset,
            bytes: bytes.to_vec(),
        })?;
        Ok(bytes.len())
    }
}

impl Read for MemoryFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.read_at(buffer, self.position)?;
        self.position += count as u64;
        Ok(count)
    }
}

impl Write for MemoryFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.write_at(bytes, self.position)?;
        self.position += count as u64;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for MemoryFile {
    fn seek(&mut self, target: SeekFrom) -> io::Result<u64> {
        let position = match target {
            SeekFrom::Start(position) => Some(position),
            SeekFrom::Current(distance) => self.position.checked_add_signed(distance),
            SeekFrom::End(distance) => self.metadata()?.bytes.checked_add_signed(distance),
        };
        self.position = position.ok_or(Errno::INVAL)?;
        Ok(self.position)
    }
}

fn index(offset: u64) -> io::Result<usize> {
    usize::try_from(offset).map_err(io::Error::other)
}
