//! Guards the free space on the metadata disk. Below a low watermark, commands that add data are rejected. If
//! the disk fills up anyway, a ballast file is deleted so that deletes, which also write, can continue.
//!
//! The free space above the watermark is the *headroom*. Whatever is optional on this disk is limited to a share of it, so that it
//! gives way before a write is rejected: the Raft log, old files of the snapshot, deleted inline objects and new inline objects.

use crate::activity::Activity;
use crate::error::Error;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use ullage_files::file_system::{self, Preallocation};
use ullage_protocol::members::MemberSpace;

/// How often the file system's free space is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The watermark is at most 1/N of the file system.
const WATERMARK_DIVISOR: u64 = 8;
/// The ballast is at most 1/N of the file system.
const BALLAST_DIVISOR: u64 = 32;
/// The ballast is deleted when free space drops below 1/N of the watermark.
const BALLAST_RELEASE_DIVISOR: u64 = 4;
/// Hysteresis: writes are accepted again when free space exceeds the watermark by 1/N of it.
const HYSTERESIS_DIVISOR: u64 = 16;
/// Where the ballast must be written, it grows by this much per check, so that it does not delay the checks.
const BALLAST_STEP_BYTES: u64 = 4 * 1024 * 1024;
const BALLAST: &str = "ballast";
/// [`Available`] is rounded down to this, so that small changes wake no task.
const AVAILABLE_STEP_BYTES: u64 = 1024 * 1024;

/// The space that a replica may still use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Available {
    pub free_bytes: u64,
    /// The part of `free_bytes` that is above the watermark.
    pub headroom_bytes: u64,
}

impl Available {
    /// For a disk that is not monitored, such as a simulated one.
    pub const UNLIMITED: Self = Self {
        free_bytes: u64::MAX,
        headroom_bytes: u64::MAX,
    };
}

/// Monitors the free space of one data directory.
#[derive(Debug)]
pub struct Space {
    directory: PathBuf,
    watermark: u64,
    ballast_bytes: u64,
    capacity: AtomicU64,
    free: AtomicU64,
    available: watch::Sender<Available>,
    low: AtomicBool,
    is_known_full: bool,
    has_ballast_failed: AtomicBool,
}

impl Space {
    /// Checks the file system of `directory`, and creates the ballast if there is space for it.
    ///
    /// # Errors
    /// Fails if the file system cannot be queried.
    pub fn open(directory: &Path, mark_bytes: u64, ballast_bytes: u64) -> Result<Self, Error> {
        let (capacity, free) = query_file_system(directory)?;
        let space = Self {
            directory: directory.to_path_buf(),
            watermark: mark_bytes.min(capacity / WATERMARK_DIVISOR),
            ballast_bytes: ballast_bytes.min(capacity / BALLAST_DIVISOR),
            capacity: AtomicU64::new(capacity),
            free: AtomicU64::new(free),
            available: watch::Sender::new(Available::UNLIMITED),
            low: AtomicBool::new(false),
            is_known_full: false,
            has_ballast_failed: AtomicBool::new(false),
        };
        // On ZFS, earlier releases left a sparse file.
        let ballast = space.ballast();
        if fs::metadata(&ballast).is_ok_and(|found| found.blocks() * 512 < found.len() / 2) {
            fs::remove_file(&ballast).map_err(Error::io("remove", &ballast))?;
        }
        space.refresh()?;
        Ok(space)
    }

    /// Makes the space count as low whatever the file system reports, for a replica that was opened on a full disk.
    pub fn known_full(self, is_known_full: bool) -> Self {
        Self {
            is_known_full,
            ..self
        }
    }

    /// Whether a watermark or ballast is configured, so that monitoring is useful.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.watermark > 0 || self.ballast_bytes > 0
    }

    /// Whether free space is so low that no data may be added.
    #[must_use]
    pub fn is_low(&self) -> bool {
        self.is_known_full || self.low.load(Ordering::Relaxed)
    }

    /// Whether free space is less than a quarter above the watermark.
    #[must_use]
    pub fn is_nearly_low(&self) -> bool {
        self.free_bytes() < self.watermark + self.watermark / 4
    }

    /// Whether free space is so near the watermark that temporary databases must make way for writes.
    #[must_use]
    pub fn is_tight(&self) -> bool {
        self.free_bytes() < self.watermark + self.watermark / 2
    }

    /// Returns the state for the leader's findings and its inline budget.
    pub fn report(&self) -> MemberSpace {
        MemberSpace {
            is_full: self.is_low(),
            is_filling: self.free_bytes() < 2 * self.watermark,
            headroom_bytes: self.available().headroom_bytes,
        }
    }

    /// Whether a bucket recovery may continue. It may use half of the space below the watermark, because it cannot wait for a
    /// larger disk: the deleted data is erased meanwhile.
    #[must_use]
    pub fn allows_recovery(&self) -> bool {
        !self.is_known_full && self.free_bytes() >= self.watermark / 2
    }

    #[must_use]
    pub fn available(&self) -> Available {
        *self.available.borrow()
    }

    pub fn watch_available(&self) -> watch::Receiver<Available> {
        self.available.subscribe()
    }

    /// The size of the file system at the last check.
    #[must_use]
    pub fn capacity_bytes(&self) -> u64 {
        self.capacity.load(Ordering::Relaxed)
    }

    /// The free space at the last check.
    #[must_use]
    pub fn free_bytes(&self) -> u64 {
        self.free.load(Ordering::Relaxed)
    }

    /// Queries the file system, and deletes or re-creates the ballast as needed.
    ///
    /// # Errors
    /// Fails if the file system cannot be queried.
    pub fn refresh(&self) -> Result<(), Error> {
        let (capacity, mut free) = query_file_system(&self.directory)?;
        if free < self.watermark / BALLAST_RELEASE_DIVISOR && self.delete_ballast() {
            free = query_file_system(&self.directory)?.1;
        }
        self.capacity.store(capacity, Ordering::Relaxed);
        self.free.store(free, Ordering::Relaxed);
        if self.is_enabled() {
            let free_bytes = free - free % AVAILABLE_STEP_BYTES;
            let now = Available {
                free_bytes,
                headroom_bytes: free_bytes.saturating_sub(self.watermark),
            };
            self.available
                .send_if_modified(|available| std::mem::replace(available, now) != now);
        }
        let was_low = self.low.load(Ordering::Relaxed);
        let low =
            free < self.watermark || (was_low && free < self.watermark + self.watermark / HYSTERESIS_DIVISOR);
        self.low.store(low, Ordering::Relaxed);
        if low && !was_low {
            tracing::error!(free_bytes = free, mark_bytes = self.watermark, directory = %self.directory.display(),
                "the metadata disk is nearly full; writes are rejected, but deletes are still accepted");
        } else if was_low && !low {
            tracing::info!(free_bytes = free, "the metadata disk has enough free space again");
        }
        let held = fs::metadata(self.ballast()).map_or(0, |found| found.len());
        let missing = self.ballast_bytes.saturating_sub(held);
        if missing > 0 && free >= self.watermark + self.watermark / HYSTERESIS_DIVISOR + missing {
            self.grow_ballast(missing);
        }
        Ok(())
    }

    /// Checks the free space periodically until `stop` is set.
    pub async fn watch(self: Arc<Self>, activity: Arc<Activity>, mut stop: watch::Receiver<bool>) {
        loop {
            tokio::select! {
                _ = stop.wait_for(|stopped| *stopped) => return,
                () = activity.pause(POLL_INTERVAL) => {}
            }
            let space = Arc::clone(&self);
            let result = tokio::task::spawn_blocking(move || space.refresh()).await;
            if let Ok(Err(error)) = result {
                tracing::error!(%error, "cannot determine the free space on the metadata disk");
            }
        }
    }

    fn ballast(&self) -> PathBuf {
        self.directory.join(BALLAST)
    }

    /// Returns whether there was a ballast file.
    fn delete_ballast(&self) -> bool {
        let deleted = fs::remove_file(self.ballast()).is_ok();
        if deleted {
            tracing::error!(
                "deleted the ballast file so that deletes can continue on the nearly full metadata disk"
            );
        }
        deleted
    }

    /// Creates or extends the ballast file. Without it, deletes may fail on a full disk, but no data is lost.
    fn grow_ballast(&self, missing: u64) {
        let path = self.ballast();
        let grow = || -> io::Result<()> {
            let file = File::options().create(true).append(true).open(&path)?;
            if missing == self.ballast_bytes
                && file_system::preallocate(&file, missing)? == Preallocation::Reserved
            {
                return Ok(());
            }
            file_system::write_incompressible(&file, missing.min(BALLAST_STEP_BYTES))
        };
        let grown = grow();
        if !self.has_ballast_failed.swap(grown.is_err(), Ordering::Relaxed)
            && let Err(error) = grown
        {
            tracing::warn!(%error, path = %path.display(), "cannot create the ballast file");
        }
    }
}

/// Returns the capacity of the file system of `directory` and the space available to this process, in bytes.
pub fn query_file_system(directory: &Path) -> Result<(u64, u64), Error> {
    let found = file_system::space(directory).map_err(Error::io("inspect", directory))?;
    Ok((found.capacity_bytes, found.free_bytes))
}
