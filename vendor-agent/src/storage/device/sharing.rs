//! Divides a small file system between the devices and the metadata of one process, as in a trial store.
//!
//! Each vendor sees only the file system's free space, and assumes that two segments of it are enough for headroom. On a small file
//! system that is wrong twice: the other vendors preallocate segments too, and the metadata service refuses writes long before the
//! devices reach `keep_free`. Each device therefore gets a capacity that includes its own headroom and leaves space for the metadata,
//! and segments that suit this capacity. On a large file system, the default `keep_free` covers all of that.

use super::directory::{DirectoryOptions, SEGMENT_BYTES_MIN};
use crate::keep_free::KeepFree;
use std::path::Path;
use ullage_files::mounts::Mount;
use ullage_model::fair_share;
use ullage_model::limits::SEGMENT_BYTES;

const SMALL_FILE_SYSTEM_BYTES: u64 = 16 << 30;
/// The metadata gets half of the file system, up to this. It needs three times its low watermark to work without a warning.
const METADATA_BYTES_MAX: u64 = 768 << 20;
/// Other files may leave less than that. The default `keep_free` then stops the devices a quarter above the watermark, which is an
/// eighth of the file system and at most 256 MiB.
const KEEP_FREE_BYTES_MAX: u64 = 320 << 20;
const SEGMENTS_PER_DEVICE: u64 = 32;

impl DirectoryOptions {
    /// Adapts the options to a file system of `size` bytes with the number `share`. No neighbour is accessed, because it may hang.
    pub(super) fn fit(&mut self, share: u64, size: u64) {
        if !(1..SMALL_FILE_SYSTEM_BYTES).contains(&size) {
            return;
        }
        let is_here = |path: &Path| {
            let mount = std::path::absolute(path)
                .ok()
                .and_then(|path| Mount::containing(&path));
            mount.and_then(|mount| mount.share()) == Some(share)
        };
        let demand = |capacity: u64| if capacity == 0 { size } else { capacity };
        let devices = self.neighbours.devices.iter().filter(|(path, _)| is_here(path));
        let demands: Vec<u64> = devices.map(|(_, capacity)| demand(*capacity)).collect();
        let mut for_devices = size;
        if self.neighbours.metadata.as_deref().is_some_and(is_here) {
            for_devices -= (size / 2).min(METADATA_BYTES_MAX);
            if self.keep_free == KeepFree::Default {
                let bytes = (size / 32 * 5).min(KEEP_FREE_BYTES_MAX);
                self.keep_free = KeepFree::Bytes(bytes.max(KeepFree::Default.bytes_of(size)));
            }
        } else if demands.len() < 2 {
            return;
        }
        let limit = fair_share::limit(for_devices, demands.into_iter());
        self.capacity = demand(self.capacity).min(limit).min(for_devices);
        let segment_bytes = (self.capacity / SEGMENTS_PER_DEVICE).next_multiple_of(SEGMENT_BYTES_MIN);
        self.segment_bytes = segment_bytes.clamp(SEGMENT_BYTES_MIN, SEGMENT_BYTES);
    }
}
