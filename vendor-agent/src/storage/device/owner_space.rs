//! Gives the owner of a file system priority: a device leaves `keep_free` bytes of it unused.
//!
//! The device never allocates that space for new data. When other files grow into it, the device starts
//! *offloading*: it accepts no data, and the vendor requests that the leader move its copies. Offloading ends
//! only when the free space exceeds `keep_free` by a quarter, so that a file system near the threshold does
//! not switch it on and off with every write.

use crate::keep_free::KeepFree;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use ullage_files::{file_system, whole_file};
use ullage_model::units::format_bytes;
use ullage_protocol::disks::FileSystemId;

/// Offloading continues until the free space exceeds `keep_free` by `keep_free` divided by this.
const HYSTERESIS_SHARE: u64 = 4;
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// The space that a device leaves to the owner of its file system.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OwnerSpace {
    /// `None` if the file system cannot be identified.
    pub file_system: Option<FileSystemId>,
    /// Bytes that must stay free.
    pub keep_free: u64,
    /// Free space has fallen below `keep_free` and has not recovered.
    pub offloading: bool,
}

/// Enforces `keep_free` for one device.
pub(super) struct OwnerGuard {
    setting: KeepFree,
    file_system: Option<FileSystemId>,
    offloading: AtomicBool,
}

impl OwnerGuard {
    /// Creates a guard for the file system with the device number `device`.
    pub(super) fn new(setting: KeepFree, device: u64) -> Self {
        let boot = boot_id().inspect_err(|error| {
            tracing::warn!(%error, "cannot read {BOOT_ID}; space that this vendor shares with another is counted twice");
        });
        Self {
            setting,
            file_system: boot.ok().map(|boot| FileSystemId { boot, device }),
            offloading: AtomicBool::new(false),
        }
    }

    /// Records that the file system of the device at `path` has `free` of `size` bytes free.
    pub(super) fn observe(&self, path: &Path, size: u64, free: u64) -> OwnerSpace {
        let keep_free = self.setting.bytes_of(size);
        let before = self.offloading.load(Ordering::Relaxed);
        let margin = if before { keep_free / HYSTERESIS_SHARE } else { 0 };
        let offloading = free < keep_free.saturating_add(margin);
        if self.offloading.swap(offloading, Ordering::Relaxed) != offloading {
            let (path, free, keep_free) = (path.display(), format_bytes(free), format_bytes(keep_free));
            if offloading {
                tracing::warn!(%path, free, keep_free, "free space is below keep_free; the device accepts no data and offloads its copies");
            } else {
                tracing::info!(%path, free, keep_free, "free space is above keep_free again; offloading has ended");
            }
        }
        OwnerSpace {
            file_system: self.file_system,
            keep_free,
            offloading,
        }
    }

    /// Returns whether `bytes` can be allocated in `directory` now without using the owner's space.
    pub(super) fn allows(&self, directory: &Path, bytes: u64) -> io::Result<bool> {
        let found = file_system::space(directory)?;
        let keep_free = self.setting.bytes_of(found.capacity_bytes);
        Ok(keep_free == 0 || found.free_bytes >= keep_free.saturating_add(bytes))
    }
}

fn boot_id() -> io::Result<u128> {
    let digits = whole_file::read_text(BOOT_ID.as_ref(), whole_file::SMALL)?
        .trim()
        .replace('-', "");
    u128::from_str_radix(&digits, 16).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use super::{KeepFree, OwnerGuard, Path};

    #[test]
    fn offloading_ends_well_above_keep_free() {
        let guard = OwnerGuard::new(KeepFree::Bytes(100), 1);
        let states =
            [100, 99, 124, 125, 100].map(|free| guard.observe(Path::new("d"), 1000, free).offloading);
        assert_eq!(states, [false, true, true, false, false]);
    }
}
