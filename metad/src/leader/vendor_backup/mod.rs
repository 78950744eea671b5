//! The leader's view of the backup on vendors: which files exist, and how much of each file every holder has stored.
//! `tasks/vendor_backup/` changes this state, and heartbeats, findings and the status read it.

mod catalog;
mod file;
mod off_site;

pub use catalog::chain_entries_max;
pub(crate) use catalog::{Catalog, FileChain, is_needed_from};
pub(crate) use file::{BATCH_BYTES, File, READ_ATTEMPTS, name_of};
pub(crate) use off_site::{OffSiteFiles, Target};

use crate::store::activity::Activity;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::query;
use ullage_model::fat::vendor_backup::{BackupFileRow, Holders, IdleLog};
use ullage_model::ids::VendorId;
use ullage_model::store::{Read, StoreError};
use ullage_protocol::vendor_backup::{BackupMark, BackupName, BackupReport};

/// The longest wait for a change, after which timers and the FAT are checked again.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A holder that has failed for this long is no longer waited for, and is replaced if possible.
const FAILURE_TIMEOUT: Duration = Duration::from_secs(30);
/// Records that a quorum has stored stay in memory for slower holders up to this size. Beyond it, they are read back.
const BUFFER_BYTES: u64 = 16 * 1024 * 1024;
const HOLDERS_MIN: u32 = 3;

/// Returns how many vendors should hold the backup, so that it survives as many failures as any class.
pub(crate) fn required_holders(rows: &dyn Read) -> Result<usize, StoreError> {
    let classes = query::classes(rows)?;
    let copies = classes.iter().map(|class| class.parity_shards() + 1);
    Ok(copies.fold(HOLDERS_MIN, u32::max) as usize)
}

#[derive(Debug, Default)]
pub(crate) struct VendorBackup {
    state: Mutex<State>,
    changed: Notify,
    pub(crate) reports: Mutex<BTreeMap<VendorId, BackupReport>>,
    /// Each further reference is a reader, for which nothing may be deleted.
    pub(crate) pins: Arc<()>,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    /// When this leader first had a vendor for the backup.
    pub(crate) started: Option<Instant>,
    pub(crate) files: BTreeMap<u64, File>,
    pub(crate) holders: Holders,
    /// The copy of each vendor in `holders`, and of each friend.
    pub(crate) copies: BTreeMap<VendorId, HolderCopy>,
    pub(crate) off_site: OffSiteFiles,
    /// How far the log files reach.
    pub(crate) log: Option<LogPosition>,
    /// The newest position that continues a full backup, and can therefore be restored.
    pub(crate) covered: Option<LogPosition>,
    pub(crate) mark: Option<BackupMark>,
    /// A caller waits for the backup to include this index.
    pub(crate) flush_index: u64,
    pub(crate) needs_new_log_file: bool,
    pub(crate) needs_verification: bool,
    /// The size that the log may reach even if the full backup is smaller.
    pub(crate) log_bytes_min: u64,
    /// The space that each holder keeps free of chunks.
    pub(crate) reserved_bytes: u64,
    pub(crate) written_bytes: u64,
    pub(crate) repaired_bytes: u64,
    /// The activities whose last attempt failed.
    pub(crate) failures: BTreeMap<&'static str, Failure>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LogPosition {
    /// The index of the last entry in a log file.
    pub(crate) stored: u64,
    /// The entries after `stored` and up to this index are idle.
    pub(crate) scanned: u64,
    /// Every write that was acknowledged before this time is included.
    pub(crate) time: WallTime,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Role {
    #[default]
    Own,
    /// It has another owner or is outbound-only, so its link is probably slow.
    External,
    /// It is not among the holders, and gets only the [`OffSiteFiles`].
    Friend,
}

#[derive(Debug, Default)]
pub(crate) struct HolderCopy {
    pub(crate) role: Role,
    /// The file that names a friend's restorable state, if this leader has written it since the last listing.
    pub(crate) point: Option<BackupName>,
    pub(crate) is_online: bool,
    /// The vendor's revision when it was listed. `None` until then, and after a call has failed.
    pub(crate) listed: Option<u64>,
    /// All backup files on the vendor, including those that are not in the catalog.
    pub(crate) names: BTreeSet<BackupName>,
    /// The stored length of each file, which is always the end of a record.
    pub(crate) lengths: BTreeMap<u64, u64>,
    /// The index of the oldest full backup for which it has space.
    pub(crate) history_start: u64,
    pub(crate) is_out_of_space: bool,
    /// In the last verification, a range was still damaged after it had been rewritten.
    pub(crate) loses_data: bool,
    /// Damage that was found earlier may be in this copy, so it does not count until the next verification has ended.
    pub(crate) is_suspect: bool,
    /// It lasts until the copy is complete again.
    pub(crate) failure: Option<Failure>,
    pub(crate) behind_since: Option<Instant>,
}

#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub(crate) since: Instant,
    /// The time from the first to the latest failed attempt.
    pub(crate) duration: Duration,
    pub(crate) reason: String,
}

impl VendorBackup {
    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Returns the last report of `vendor`. Before the first one, it is not [present](BackupReport::is_present).
    pub(crate) fn report(&self, vendor: VendorId) -> BackupReport {
        self.reports.lock().get(&vendor).cloned().unwrap_or_default()
    }

    /// Changes the state, and wakes everything that waits for a change.
    pub(crate) fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let result = change(&mut self.lock());
        self.changed.notify_waiters();
        result
    }

    /// Waits for the next change, but not for long.
    pub(crate) async fn wait(&self, activity: &Activity) {
        tokio::select! {
            biased;
            () = self.changed.notified() => {}
            () = activity.pause(POLL_INTERVAL) => {}
        }
    }
}

impl State {
    /// Returns the recorded files that can currently be read.
    pub(crate) fn catalog(&self) -> Catalog {
        let readable = self
            .files
            .values()
            .filter(|file| file.row.bytes > 0 && self.is_readable(file.row.id));
        Catalog::new(readable.map(|file| file.row).collect())
    }

    /// Returns the newest chain if it reaches the end of the stored log.
    pub(crate) fn current_chain(&self) -> Option<FileChain> {
        let stored = self.log?.stored;
        self.catalog()
            .newest_chain()
            .filter(|chain| chain.end().last >= stored)
    }

    /// Returns the time up to which the backup includes all writes.
    pub(crate) fn restorable_time(&self) -> Option<WallTime> {
        let end = *self.catalog().newest_chain()?.end();
        let covered = self.covered.filter(|covered| covered.stored <= end.last);
        Some(covered.map_or(end.until, |covered| covered.time))
    }

    /// Whether every record of the file is in memory or on a reachable holder.
    pub(crate) fn is_readable(&self, id: u64) -> bool {
        self.files.get(&id).is_some_and(|file| {
            let has_rest = |copy: &HolderCopy| copy.is_reachable() && copy.length(id) >= file.buffered_from;
            file.read_failures < READ_ATTEMPTS
                && (file.buffered_from == 0 || self.copies.values().any(has_rest))
        })
    }

    /// Returns the vendors from which a file is read. External ones are left out while the store's own suffice.
    pub(crate) fn sources(&self, id: u64) -> Vec<(VendorId, u64)> {
        let mut sources = self.holders_of(id);
        if self
            .files
            .get(&id)
            .is_some_and(|file| self.is_on_own_holder(file))
        {
            sources.retain(|(vendor, _)| self.is_own(*vendor));
        }
        sources
    }

    pub(crate) fn is_own(&self, vendor: VendorId) -> bool {
        self.copies
            .get(&vendor)
            .is_some_and(|copy| copy.role == Role::Own)
    }

    /// Whether an own holder has all of `file` that is recorded or no longer in memory, and reading it has not failed.
    pub(crate) fn is_on_own_holder(&self, file: &File) -> bool {
        let length = file.row.bytes.max(file.buffered_from);
        let has_it = |copy: &HolderCopy| {
            copy.role == Role::Own && copy.is_reachable() && copy.length(file.row.id) >= length
        };
        file.read_failures == 0 && self.copies.values().any(has_it)
    }

    pub(crate) fn friends(&self) -> impl Iterator<Item = (VendorId, &HolderCopy)> {
        let copies = self.copies.iter().map(|(vendor, copy)| (*vendor, copy));
        copies.filter(|(_, copy)| copy.role == Role::Friend)
    }

    /// Returns the reachable holders of a file with the lengths of their copies, in order of preference.
    pub(crate) fn holders_of(&self, id: u64) -> Vec<(VendorId, u64)> {
        let source = |vendor| {
            let copy = self.copies.get(&vendor).filter(|copy| copy.is_reachable())?;
            Some((vendor, copy.length(id))).filter(|(_, length)| *length > 0)
        };
        let friends = self.friends().map(|(vendor, _)| vendor);
        self.holders.all().chain(friends).filter_map(source).collect()
    }

    pub(crate) fn chosen(&self) -> impl Iterator<Item = &HolderCopy> {
        self.holders
            .chosen
            .iter()
            .filter_map(|vendor| self.copies.get(vendor))
    }

    /// Returns how much of a file a quorum has stored. That is half of the holders, or all that work if those are fewer, so neither
    /// a slow nor a dead holder delays the backup. External holders count only while none of the store's own works.
    pub(crate) fn quorum_length(&self, id: u64) -> u64 {
        let has_own = self
            .chosen()
            .any(|copy| copy.role == Role::Own && copy.is_working());
        let counted = || self.chosen().filter(|copy| copy.role == Role::Own || !has_own);
        let mut lengths = Vec::from_iter(counted().map(|copy| copy.length(id)));
        lengths.sort_unstable();
        let working = counted().filter(|copy| copy.is_working()).count();
        let quorum = lengths.len().div_ceil(2).min(working).max(1);
        lengths.into_iter().nth_back(quorum - 1).unwrap_or(0)
    }

    /// Whether `copy` is reachable, and has all of `catalog` for which it has space.
    pub(crate) fn is_complete(copy: &HolderCopy, catalog: &Catalog) -> bool {
        let Some(newest) = catalog.fulls().next_back() else {
            return false;
        };
        let start = copy.history_start.min(newest.last);
        copy.is_reachable()
            && !copy.loses_data
            && !copy.is_suspect
            && catalog
                .0
                .iter()
                .all(|row| !is_needed_from(row, start) || copy.has(row))
    }

    /// Whether the backup is current, and complete on at least half of the chosen holders and on all that can store it.
    pub(crate) fn is_replicated(&self) -> bool {
        let catalog = self.catalog();
        let (complete, incomplete): (Vec<&HolderCopy>, Vec<&HolderCopy>) =
            self.chosen().partition(|copy| Self::is_complete(copy, &catalog));
        self.current_chain().is_some()
            && complete.len() >= incomplete.len().max(1)
            && incomplete
                .iter()
                .all(|copy| !copy.is_online || copy.keeps_failing())
    }

    /// Whether a former holder may have a recorded file that no chosen holder has.
    pub(crate) fn may_have_only_copy(&self, copy: &HolderCopy) -> bool {
        self.files.values().any(|file| {
            !self.chosen().any(|chosen| chosen.has(&file.row))
                && (!copy.is_reachable() || copy.has(&file.row) && file.read_failures < READ_ATTEMPTS)
        })
    }

    /// Frees the buffered records that no working holder needs, and those beyond [`BUFFER_BYTES`] that a quorum has.
    pub(crate) fn release_buffers(&mut self) {
        let mut budget = BUFFER_BYTES;
        let buffered = self.files.values().filter(|file| file.buffered_bytes() > 0);
        let mut rows = Vec::from_iter(buffered.map(|file| file.row));
        rows.sort_unstable_by_key(|row| (row.is_full, std::cmp::Reverse(row.after)));
        for row in rows {
            let quorum = self.quorum_length(row.id);
            let working = self.chosen().filter(|copy| copy.is_working());
            let slowest = working.map(|copy| copy.length(row.id)).min().unwrap_or(quorum);
            if let Some(file) = self.files.get_mut(&row.id) {
                let quorum = quorum.max(file.row.bytes);
                let kept = quorum.saturating_sub(slowest).min(budget);
                budget -= kept;
                file.release(quorum - kept);
            }
        }
    }

    pub(crate) fn remove_file(&mut self, id: u64) {
        self.files.remove(&id);
        for copy in self.copies.values_mut() {
            copy.lengths.remove(&id);
        }
    }
}

impl LogPosition {
    pub(crate) fn idle(self) -> IdleLog {
        IdleLog {
            after: self.stored,
            last: self.scanned,
        }
    }
}

impl HolderCopy {
    pub(crate) fn is_reachable(&self) -> bool {
        self.is_online && self.listed.is_some()
    }

    pub(crate) fn keeps_failing(&self) -> bool {
        self.loses_data
            || self
                .failure
                .as_ref()
                .is_some_and(|failure| failure.duration >= FAILURE_TIMEOUT)
    }

    pub(crate) fn is_working(&self) -> bool {
        self.is_online && self.failure.is_none()
    }

    pub(crate) fn length(&self, id: u64) -> u64 {
        self.lengths.get(&id).copied().unwrap_or(0)
    }

    pub(crate) fn has(&self, row: &BackupFileRow) -> bool {
        self.length(row.id) >= row.bytes
    }
}

impl Failure {
    /// Returns the failure that follows `previous` without a success in between.
    pub(crate) fn after(previous: Option<&Self>, reason: String) -> Self {
        let since = previous.map_or_else(Instant::now, |failure| failure.since);
        Self {
            since,
            duration: since.elapsed(),
            reason,
        }
    }
}
