//! Distinguishes a data directory from its copies, which no stored value can do.
//!
//! The ID of a lock is derived from the kernel's boot ID and the locked file's device and inode. A process that
//! holds the lock therefore knows that every earlier process with the same ID has ended. A different ID proves
//! nothing: the directory may be a clone, but it may also have been moved, or its machine rebooted.

use crate::whole_file;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use ullage_model::ids::Digest;

const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// Returns the ID of the lock on `file`.
///
/// # Errors
/// If the file's metadata cannot be read.
pub fn of(file: &File) -> io::Result<u64> {
    let metadata = file.metadata()?;
    let mut bytes = whole_file::read(BOOT_ID.as_ref(), whole_file::SMALL).unwrap_or_else(|error| {
        tracing::info!(%error, "cannot read {BOOT_ID}, so a clone of this machine's disk image may go undetected");
        Vec::new()
    });
    bytes.extend(metadata.dev().to_be_bytes());
    bytes.extend(metadata.ino().to_be_bytes());
    let digest = Digest::of(&bytes);
    Ok(digest.0.first_chunk().map_or(0, |head| u64::from_be_bytes(*head)))
}
