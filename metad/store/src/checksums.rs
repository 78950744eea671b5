//! Checksums of snapshot files. Consecutive snapshots share most of their files, and hashing a large state
//! takes minutes. The checksums of immutable files are therefore cached, so that a transfer which is resumed
//! reads only the new files, on both sides.

use super::files::is_immutable;
use crate::error::Error;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::SystemTime;

/// Identifies a file's content. A name is not enough, because each node numbers its own files.
#[derive(Debug, PartialEq, Eq)]
struct Stamp {
    inode: u64,
    bytes: u64,
    modified: SystemTime,
}

/// A cache of BLAKE3 checksums, by file name.
#[derive(Debug, Default)]
pub struct Checksums(Mutex<BTreeMap<String, (Stamp, [u8; 32])>>);

impl Checksums {
    /// Returns the checksum of the file `name` in `directory`.
    pub fn of(&self, directory: &Path, name: &str) -> Result<[u8; 32], Error> {
        let path = directory.join(name);
        let hash = || {
            let file = File::open(&path)?;
            let metadata = file.metadata()?;
            let stamp = Stamp {
                inode: metadata.ino(),
                bytes: metadata.len(),
                modified: metadata.modified()?,
            };
            if let Some((_, checksum)) = self.cached().get(name).filter(|(cached, _)| *cached == stamp) {
                return Ok(*checksum);
            }
            let checksum = *blake3::Hasher::new().update_reader(file)?.finalize().as_bytes();
            if is_immutable(&path) {
                self.cached().insert(name.to_owned(), (stamp, checksum));
            }
            Ok(checksum)
        };
        hash().map_err(Error::io("read", &path))
    }

    /// Evicts the files for which `keep` returns false.
    pub fn retain(&self, keep: impl Fn(&str) -> bool) {
        self.cached().retain(|name, _| keep(name));
    }

    /// Evicts a file that has been rewritten. Its new timestamp may be too coarse to show that.
    pub fn evict(&self, name: &str) {
        self.cached().remove(name);
    }

    fn cached(&self) -> MutexGuard<'_, BTreeMap<String, (Stamp, [u8; 32])>> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::{Checksums, File, SystemTime};

    #[test]
    fn reads_an_immutable_file_again_only_if_it_was_replaced_or_evicted() {
        let directory = tempfile::tempdir().unwrap();
        let checksums = Checksums::default();
        // The timestamp stays the same, so only reading the file reveals new content of the same length.
        let is_read = |name: &str, content: &[u8]| {
            let path = directory.path().join(name);
            std::fs::write(&path, content).unwrap();
            File::open(&path)
                .unwrap()
                .set_modified(SystemTime::UNIX_EPOCH)
                .unwrap();
            blake3::hash(content) == checksums.of(directory.path(), name).unwrap()
        };
        assert!(is_read("1.sst", b"a") && !is_read("1.sst", b"b"));
        assert!(is_read("1.sst", b"longer"));
        checksums.evict("1.sst");
        assert!(is_read("1.sst", b"LONGER"));
        assert!(is_read("CURRENT", b"a") && is_read("CURRENT", b"b"));
    }
}
