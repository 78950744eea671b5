//! Keeps the bytes after the last valid record of a segment before startup truncates them.
//!
//! They are usually a write that a crash interrupted, but an acknowledged record that was damaged before the
//! index stored it looks the same. A tail therefore raises no alarm: if the FAT lists its copy, the comparison
//! reports that as lost.

use super::DirectoryDevice;
use crate::error::AgentError;
use crate::storage::device::files::{create_directories, replace};
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

/// The number of tails that a device keeps.
const TAILS_MAX: usize = 4;
const TAIL_BYTES_MAX: u64 = 16 << 20;
const STEP_BYTES: usize = 64 << 10;

impl DirectoryDevice {
    /// A failure is only logged, because a full disk must not keep the intact copies offline.
    pub(super) fn keep_tail(&self, segment: u64, file: &File, offset: u64) {
        let path = self.segments_path.join(super::segment::file_name(segment));
        let saved = match read_tail(file, offset) {
            Ok(tail) if tail.is_empty() => return,
            Ok(tail) => save(&self.path().join("tails"), segment, &tail),
            Err(error) => Err(AgentError::file("read", path)(error)),
        };
        match saved {
            Ok(path) => {
                tracing::info!(device = %self.id, segment, offset, path = %path.display(), "kept the unreadable end of a segment, which is normal after a crash")
            }
            Err(error) => {
                tracing::warn!(device = %self.id, segment, offset, %error, "cannot keep the unreadable end of a segment")
            }
        }
    }
}

/// Whether the file is known to have only zeros in `range`. An unreadable sector may hold data.
pub(super) fn is_blank(file: &File, mut range: Range<u64>) -> bool {
    let mut buffer = vec![0; STEP_BYTES];
    while !range.is_empty() {
        match file.read_at(&mut buffer, range.start) {
            Ok(0) => break,
            Ok(read) if buffer[..read].iter().all(|byte| *byte == 0) => range.start += read as u64,
            _ => return false,
        }
    }
    true
}

/// Returns the bytes from `offset` on, without the zeros of preallocated space.
fn read_tail(file: &File, offset: u64) -> io::Result<Vec<u8>> {
    let zeros = vec![0; STEP_BYTES];
    let mut buffer = zeros.clone();
    let mut tail = Vec::new();
    let mut at = 0;
    while (at as u64) < TAIL_BYTES_MAX {
        let read = file.read_at(&mut buffer, offset + at as u64)?;
        if read == 0 {
            break;
        }
        if buffer[..read] != zeros[..read] {
            tail.resize(at, 0);
            tail.extend_from_slice(&buffer[..read]);
        }
        at += read;
    }
    Ok(tail)
}

fn save(directory: &Path, segment: u64, tail: &[u8]) -> Result<PathBuf, AgentError> {
    create_directories(directory)?;
    let listed = fs::read_dir(directory).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut older: Vec<PathBuf> = listed.map_err(AgentError::file("list", directory))?;
    let path = directory.join(format!("{segment:016x}.tail"));
    let temporary = path.with_extension("tmp");
    let written = replace(&path, tail);
    // A partial file would keep the last free bytes of a full disk.
    if temporary.exists() {
        fs::remove_file(&temporary).map_err(AgentError::file("remove", &temporary))?;
    }
    written?;
    older.retain(|other| *other != path && *other != temporary);
    older.sort();
    for path in older.iter().rev().skip(TAILS_MAX - 1) {
        fs::remove_file(path).map_err(AgentError::file("remove", path))?;
    }
    Ok(path)
}
