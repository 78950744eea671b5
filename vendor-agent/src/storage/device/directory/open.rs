//! Opens or creates a directory device, and lists its segments.

use super::bad_sectors::BadSectors;
use super::checks::LastCheck;
use super::{DirectoryDevice, DirectoryOptions, scrub_date, stamp};
use crate::error::{AgentError, DeviceError};
use crate::keep_free::KeepFree;
use crate::storage::device::backup_files::BackupDirectory;
use crate::storage::device::files::sync_directory;
use crate::storage::device::owner_space::OwnerGuard;
use crate::storage::device::read_ahead::ReadAhead;
use crate::storage::device::reclaim::Reclaim;
use crate::storage::device::summary::trailer_start;
use crate::storage::device::{Fault, lock, marker, segment};
use parking_lot::Mutex;
use std::fs::{DirEntry, File};
use std::io;
use std::os::unix::fs::{DirEntryExt as _, MetadataExt as _};
use std::sync::atomic::AtomicU64;
use ullage_files::drive::BlockDevice;
use ullage_files::file_system::{self, FileSystem};

impl DirectoryDevice {
    /// Opens the device, or creates it if it is new. Nothing is written to a directory that does not belong
    /// to this vendor.
    ///
    /// # Errors
    /// Fails if the device is missing, in use or belongs to another vendor, or if it has no `capacity` and its file
    /// system reports no size.
    pub fn open(mut options: DirectoryOptions) -> Result<Self, AgentError> {
        let path = &options.path.clone();
        let is_read_only = options.is_read_only;
        if options.is_new && !is_read_only {
            marker::create_device(path, &options.marker)?;
        } else {
            marker::check_device(path, &options.marker, is_read_only)?;
        }
        let lock = lock::acquire(path, is_read_only)?;
        let segments_path = path.join("segments");
        if !is_read_only {
            match std::fs::create_dir(&segments_path) {
                Ok(()) => sync_directory(path)?,
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                Err(error) => return Err(AgentError::file("create", &segments_path)(error)),
            }
        }
        let id = options.marker.device;
        let file_system_bytes = file_system::space(&segments_path)
            .map_err(AgentError::file("query the file system of", &segments_path))?
            .capacity_bytes;
        if file_system_bytes == 0 && options.capacity == 0 {
            return Err(DeviceError::Unusable {
                path: path.display().to_string(),
                reason: "its file system reports no size; set `capacity` for this device".to_owned(),
            }
            .into());
        }
        let file_system = match is_read_only {
            true => FileSystem::by_type(&segments_path),
            false => FileSystem::of(&segments_path),
        };
        let file_system = file_system.map_err(AgentError::file("test the file system of", &segments_path))?;
        let reclaim = Reclaim::of(file_system);
        if reclaim == Reclaim::RewriteSegments {
            tracing::info!(device = %id, path = %path.display(), "compaction alone reclaims space on this file system");
        }
        let marker = path.join(marker::DEVICE_MARKER);
        let pinned_marker = file_system.may_renumber_inodes().then(|| File::open(&marker));
        let pinned_marker = pinned_marker
            .transpose()
            .map_err(AgentError::file("open", &marker))?;
        let metadata = std::fs::metadata(&marker).map_err(AgentError::file("stat", &marker))?;
        let share = file_system.share(path, metadata.dev());
        let configured_capacity = options.capacity;
        options.fit(share, file_system_bytes);
        // If the file system reports no size, its free space is unknown too.
        let keep_free = if file_system_bytes == 0 {
            KeepFree::Bytes(0)
        } else {
            options.keep_free
        };
        let block_device = BlockDevice::of(metadata.dev());
        let mut device = Self {
            id,
            file_system,
            reclaim,
            file_system_bytes: AtomicU64::new(file_system_bytes),
            share,
            owner: OwnerGuard::new(keep_free, share),
            marker_inode: (metadata.dev(), metadata.ino()),
            pinned_marker,
            lock,
            segments_path,
            table: Mutex::default(),
            active: Mutex::default(),
            staging: Mutex::default(),
            write_rate: Mutex::default(),
            files: Mutex::default(),
            fault: Mutex::new(is_read_only.then(|| Fault::Poisoned("it was opened read-only".to_owned()))),
            shortage: Mutex::default(),
            is_solid_state: block_device.as_ref().is_some_and(BlockDevice::is_solid_state),
            has_share: options.capacity != configured_capacity,
            read_ahead: ReadAhead::of(block_device.as_ref()),
            bad_sectors: BadSectors::default(),
            block_device,
            last_marker_read: LastCheck::default(),
            last_trial_write: LastCheck::default(),
            backups: Mutex::new(BackupDirectory::of(path)),
            backup_bytes: AtomicU64::new(0),
            opening_stamp: stamp::read(&options.path).map(|slot| slot.seen),
            recorded_scrub_s: scrub_date::read(&options.path),
            options,
        };
        device.load()?;
        // A device that already holds more than its share keeps its old capacity.
        if device.table.lock().allocated() > device.capacity() {
            device.options.capacity = configured_capacity;
            device.has_share = false;
        }
        Ok(device)
    }

    fn load(&self) -> Result<(), AgentError> {
        let mut table = self.table.lock();
        let entries: io::Result<Vec<DirEntry>> =
            std::fs::read_dir(&self.segments_path).and_then(Iterator::collect);
        let mut entries = entries.map_err(AgentError::file("list", &self.segments_path))?;
        // In the order of the listing, every `stat` could cost a seek.
        entries.sort_by_key(DirEntry::ino);
        for entry in entries {
            let path = entry.path();
            let name = path
                .file_name()
                .and_then(|name| name.to_str())
                .unwrap_or_default();
            if let Some(segment) = segment::parse_name(name) {
                let metadata = std::fs::metadata(&path).map_err(AgentError::file("stat", &path))?;
                table.set_size(segment, self.size_of(&metadata));
                if trailer_start(metadata.len()).is_none() {
                    table.request_summary(segment);
                }
            } else if name.ends_with(".tmp") && !self.options.is_read_only {
                std::fs::remove_file(&path).map_err(AgentError::file("remove", &path))?;
            }
        }
        let newest = table.newest();
        table.next = newest.map_or(1, |newest| newest + 1);
        table.unsynced = newest;
        Ok(())
    }
}
