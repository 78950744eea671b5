//! Writes the files of one mirror. Everything here blocks, and runs on the disk's thread.
//!
//! The log is filled with zeros ahead of its end, so that most syncs need no commit of the file system's journal. A preallocated
//! reserve shrinks as the files grow, so that chunks cannot take the space for the log and for the next full backup. No parent
//! directory is ever created, so nothing is written to a bare mount point.

use super::format::{self, Extent, FULL, LOG, MARK, STAMP_OFFSET, encode_record};
use crate::history::Stamp;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::Instant;
use ullage_files::vfs::{File, Open, Vfs};

const RESERVE: &str = "reserve";
const ZEROS_BYTES: usize = 128 * 1024;
/// A full backup is synced in steps, so that it never delays the syncs of a log for long.
const FULL_SYNC_BYTES: u64 = 8 * 1024 * 1024;
/// The mark can be this far behind after a power cut, like the stamps on the disks.
const MARK_SYNC_INTERVAL: Duration = Duration::from_secs(4);

pub(super) struct Files {
    vfs: Vfs,
    directory: PathBuf,
    full: Box<dyn File>,
    log: Box<dyn File>,
    mark: Box<dyn File>,
    extent: Extent,
    /// The length of the log file, including the zeros.
    zeroed_bytes: u64,
    mark_synced: Instant,
    is_mark_dirty: bool,
}

impl Files {
    /// Opens the mirror in `directory` and discards what follows `extent`. Creates it if `extent` is empty.
    pub(super) fn open(vfs: &Vfs, directory: PathBuf, extent: Extent) -> io::Result<Self> {
        if extent.log_bytes == 0 {
            create_directory(vfs, &directory)?;
        }
        let files = Self {
            full: vfs.open(&directory.join(FULL), Open::UpdatePrivate)?,
            log: vfs.open(&directory.join(LOG), Open::UpdatePrivate)?,
            mark: vfs.open(&directory.join(MARK), Open::UpdatePrivate)?,
            vfs: vfs.clone(),
            directory,
            extent,
            zeroed_bytes: extent.log_bytes,
            mark_synced: Instant::now(),
            is_mark_dirty: false,
        };
        files.check_presence()?;
        files.log.set_len(extent.log_bytes)?;
        Ok(files)
    }

    pub(super) fn append_full(&mut self, block: &[u8]) -> io::Result<()> {
        let offset = self.extent.full_bytes;
        self.release(block.len() as u64)?;
        self.full.write_all_at(block, offset)?;
        self.extent.full_bytes += block.len() as u64;
        if offset / FULL_SYNC_BYTES != self.extent.full_bytes / FULL_SYNC_BYTES {
            self.full.sync_data()?;
            self.log.sync_data()?;
        }
        Ok(())
    }

    pub(super) fn append_log(&mut self, mut record: Vec<u8>, last_index: u64) -> io::Result<()> {
        let offset = self.extent.log_bytes;
        self.extent.log_bytes += record.len() as u64;
        self.extent.last_index = last_index;
        if self.extent.log_bytes > self.zeroed_bytes {
            record.resize(record.len() + ZEROS_BYTES, 0);
            let end = offset + record.len() as u64;
            self.release(end - self.zeroed_bytes)?;
            self.zeroed_bytes = end;
        }
        self.log.write_all_at(&record, offset)
    }

    pub(super) fn sync_log(&mut self) -> io::Result<()> {
        self.log.sync_data()?;
        self.mark.write_all_at(&encode_record(&self.extent)?, 0)?;
        self.is_mark_dirty = true;
        self.check_presence()
    }

    pub(super) fn write_stamp(&mut self, stamp: &Stamp) -> io::Result<()> {
        self.is_mark_dirty = true;
        self.mark.write_all_at(&encode_record(stamp)?, STAMP_OFFSET)
    }

    pub(super) fn sync_all(&mut self) -> io::Result<()> {
        self.full.sync_data()?;
        self.sync_log()?;
        self.mark.sync_data()?;
        self.vfs.sync_directory(&self.directory)
    }

    pub(super) fn sync_mark_if_due(&mut self) -> io::Result<()> {
        if self.is_mark_dirty && self.mark_synced.elapsed() >= MARK_SYNC_INTERVAL {
            self.mark.sync_data()?;
            self.is_mark_dirty = false;
            self.mark_synced = Instant::now();
        }
        Ok(())
    }

    /// Writes to an open file still succeed after it was deleted or lazily unmounted.
    pub(super) fn check_presence(&self) -> io::Result<()> {
        let log = self.vfs.metadata(&self.directory.join(LOG))?;
        let open = self.log.metadata()?;
        let is_present = (log.device, log.inode) == (open.device, open.inode)
            && log.bytes >= self.zeroed_bytes
            && self.mark.metadata()?.links > 0
            && self.vfs.metadata(&self.directory.join(FULL))?.bytes == self.extent.full_bytes;
        match is_present {
            true => Ok(()),
            false => Err(io::Error::other(
                "a file of the mirror was deleted, truncated or replaced",
            )),
        }
    }

    fn release(&self, bytes: u64) -> io::Result<()> {
        let reserve = self
            .vfs
            .open(&self.directory.with_file_name(RESERVE), Open::UpdatePrivate)?;
        reserve.set_len(reserve.metadata()?.bytes.saturating_sub(bytes))
    }
}

pub(super) fn create_directory(vfs: &Vfs, path: &Path) -> io::Result<()> {
    vfs.create_directory(path)?;
    vfs.sync_parent(path)
}

/// Returns the size that a log in `directory` may reach even if its full backup is smaller.
pub(super) fn log_allowance(vfs: &Vfs, directory: &Path) -> io::Result<u64> {
    Ok((vfs.space(directory)?.capacity_bytes / 512).clamp(256 * 1024, 64 * 1024 * 1024))
}

/// The size of a reserve.
#[derive(Clone, Copy, Default)]
pub(super) struct Reserve {
    pub(super) wanted_bytes: u64,
    /// The mirror cannot be rewritten with less, so this much is taken even from the space that the vendor keeps free.
    pub(super) needed_bytes: u64,
    /// Otherwise the mirror takes at most this much more of the disk than it has.
    pub(super) growth_bytes: u64,
}

/// Deletes the mirrors in a disk's `directory` except `keep`, and resizes the reserve. Returns the reserve's size.
pub(super) fn tidy(vfs: &Vfs, directory: &Path, keep: Option<u64>, size: Reserve) -> io::Result<u64> {
    let mut deleted = 0;
    for number in format::list(vfs, directory)? {
        if Some(number) != keep {
            let mirror = directory.join(format::directory_name(number));
            // An interrupted mirror may lack its files.
            let files = [FULL, LOG]
                .into_iter()
                .flat_map(|name| vfs.metadata(&mirror.join(name)));
            deleted += files.map(|file| file.bytes).sum::<u64>();
            vfs.remove_tree(&mirror)?;
            vfs.sync_directory(directory)?;
        }
    }
    let reserve = vfs.open(&directory.join(RESERVE), Open::UpdatePrivate)?;
    let held = reserve.metadata()?.bytes;
    let free = vfs.space(directory)?.free_bytes;
    let allowed = size
        .growth_bytes
        .saturating_add(held + deleted)
        .max(size.needed_bytes);
    let possible = (held + free).saturating_sub(ZEROS_BYTES as u64);
    let bytes = size.wanted_bytes.min(allowed).min(possible);
    if bytes <= held {
        reserve.set_len(bytes)?;
    } else if let Err(error) = reserve.allocate(bytes) {
        tracing::info!(%error, directory = %directory.display(), "cannot reserve space for the metadata mirror; it relies on keep_free");
    }
    Ok(bytes)
}
