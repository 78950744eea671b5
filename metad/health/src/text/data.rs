//! Findings about the redundancy of stored chunks, and about repair, rebalancing and conversion.

use super::history::Restore;
use super::{after, chunks_have, estimate, names, vendor, when};
use crate::commands::{
    CLASSES, DELETE_LOST, FORCE_DELETE_LOST, FORCE_FORGET_DISK, FORCE_REMOVE_VENDOR, LIMIT_CONVERSION,
    LIMIT_REPAIR, LOST, RESUME_CONVERSION, RESUME_REBALANCING, RESUME_REPAIR, SET_SHARDS, STATUS, list,
};
use std::collections::BTreeMap;
use std::num::NonZeroU64;
use ullage_model::fat::rows::{ChunkCounts, VendorRow, VendorState};
use ullage_model::health::{Subject::Cluster, Unreadable};
use ullage_model::units::{count, format_bytes};

/// Why chunks still lack copies.
#[derive(Clone, Copy)]
pub(crate) enum Progress {
    /// With the time left in ms, if it is known.
    Running(Option<u64>),
    AwaitsDisks,
    CopyingBack,
    Blocked,
    Paused,
    NotDue,
    Postponed,
    Pending,
}

findings! {
    fn unreadable(found: Unreadable, holders: &[VendorRow], is_any_at_limit: bool, words: Wording) -> DataUnreadable(Cluster) {
        let bound = when(found.scanning, "at least ");
        let (chunks, restore_access) = (words.offline(found.chunks), words.restore_access(holders));
        let limited = when(is_any_at_limit, ", or on vendors at their monthly traffic limit");
        let omitted = when(is_any_at_limit, " It omits those on vendors at their limit, which can be read again next month, or when an \
            owner raises `monthly_traffic`.");
        "{bound}{chunks}{limited}", "{restore_access}{omitted}"
    }
    fn maybe_unreadable(chunks: u64, words: Wording) -> DataUnreadable(Cluster) {
        let (chunks, list) = (words.offline(chunks), list(words.noun));
        "up to {chunks}",
        "Bring the offline devices back ({list} shows them), and wipe none of them. After the agent's `lost_after_s`, {LOST} lists the \
         affected objects."
    }
    fn not_found_yet(chunks: u64) -> DataUnreadable(Cluster) {
        let chunks = chunks_have(chunks);
        "{chunks} not been found yet since the restore",
        "Delete nothing. Chunks that were moved or converted after the restored state are found automatically."
    }
    /// The `holders` are merely offline.
    fn lost(chunks: u64, holders: &[VendorRow], restore: Option<&Restore>, words: Wording) -> DataLost(Cluster) {
        let (cause, restore_access) = (words.lost(chunks), words.restore_access(holders));
        let origin = match restore {
            Some(restore) if restore.is_from_off_site => " The friends that are online have no copy of them.".to_owned(),
            Some(_) => format!(" They may have been deleted or overwritten after the restored state. Start all {}s that still exist, \
                including those that joined later.", words.noun),
            None => String::new(),
        };
        let delete = match holders.first() {
            Some(row) => format!("{FORCE_DELETE_LOST} deletes only those that have no offline holder. If {} is gone for good, {}, and then \
                run {DELETE_LOST}.", row.name, give_up(row)),
            None => format!("To delete them permanently, run {DELETE_LOST}."),
        };
        "{cause}", "{restore_access}{origin} {delete}"
    }
    fn on_last_copy(chunks: u64, is_bound: bool, words: Wording) -> DataOnLastCopy(Cluster) {
        let (bound, chunks) = (when(is_bound, "up to "), chunks_have(chunks));
        let (last, watch_repair) = (words.last(), words.watch_repair());
        "{bound}{chunks} {last}", "{watch_repair}"
    }
    fn under_replicated(chunks: u64, progress: Progress, limit: Option<NonZeroU64>, words: Wording) -> DataUnderReplicated(Cluster) {
        let (chunks, shards) = (chunks_have(chunks), words.pick("", " or shards"));
        let (progress, watch_repair) = (words.progress(progress), words.watch_repair());
        let limit = after("; the repair limit is ", limit.map(|limit| format_bytes(limit.get()) + "/s"));
        let raise = when(!limit.is_empty(), format!(" {LIMIT_REPAIR} changes the limit."));
        "{chunks} too few copies{shards}; {progress}{limit}", "{watch_repair}{raise}"
    }
    fn repair_blocked(waiting: &BTreeMap<String, u64>, noun: &str) -> RepairBlocked(Cluster) {
        let reasons = waiting.iter().map(|(reason, chunks)| format!("{} ({reason})", count(*chunks, "chunk")));
        let reasons = Vec::from_iter(reasons).join(", ");
        "copies cannot be placed for {reasons}",
        "If this lasts, add or bring back a {noun} that suits the storage class of these chunks ({CLASSES}). Relaxing the class can lower \
         the protection of all its data."
    }
    fn comparing(first: &VendorRow, vendors: usize, noun: &str) -> PlacementScanRunning(vendor(first)) {
        let (vendors, name) = (count(vendors, &format!("returning {noun}")), &first.name);
        "the copies on {vendors} are being compared with the metadata, and do not count as protection yet",
        "Take no other {noun} offline. If this lasts, read the log of {name}."
    }
    fn scanning() -> PlacementScanRunning(Cluster) {
        "copies are being evaluated after a change, so the chunk counts are incomplete", "Wait for the scan to end."
    }
    fn repair_paused(counts: &ChunkCounts, words: Wording) -> RepairPaused(Cluster) {
        let effect = match counts.last + counts.degraded + counts.misplaced {
            0 => ": lost copies will not be rebuilt, and drains will not proceed".to_owned(),
            waiting => format!(" (chunks waiting: {waiting}; with {}: {})", words.last(), counts.last),
        };
        "repair is paused{effect}",
        "Run {RESUME_REPAIR}. To keep the load low, set a rate with {LIMIT_REPAIR}.",
        RESUME_REPAIR.with(&[])
    }
    fn rebalancing_paused(noun: &str) -> RebalancingPaused(Cluster) {
        "rebalancing is paused: copies do not move from full {noun}s to empty ones",
        "Run {RESUME_REBALANCING} when copies may move again.",
        RESUME_REBALANCING.with(&[])
    }
    fn conversion_paused(chunks: u64, has_lost: bool) -> ConversionPaused(Cluster) {
        let (chunks, meanwhile) = (count(chunks, "chunk"), until_converted(has_lost));
        "conversion is paused with {chunks} still in the previous layout",
        "Run {RESUME_CONVERSION}. To keep the load low, set a rate with {LIMIT_CONVERSION}. {meanwhile}",
        RESUME_CONVERSION.with(&[])
    }
    fn conversion_unclaimed(chunks: u64, has_lost: bool) -> ConversionStalled(Cluster) {
        let (chunks, meanwhile) = (count(chunks, "chunk"), until_converted(has_lost));
        "no gateway is converting, which leaves {chunks} in the previous layout",
        "Start a gateway of the current release. {meanwhile}"
    }
    /// Writes during an outage also queue chunks, so the operator may never have requested a conversion.
    fn conversion_failing(chunks: u64, has_lost: bool, failure: &str, noun: &str) -> ConversionStalled(Cluster) {
        let (chunks, meanwhile) = (count(chunks, "chunk"), until_converted(has_lost));
        let failure = with_noun(failure, noun);
        "{chunks} cannot be converted to the class's layout yet: {failure}",
        "Bring {noun}s back, add {noun}s or free space, or choose fewer data shards with {SET_SHARDS}. {meanwhile}"
    }
    fn erased_early() -> DeletedDataErasedEarly(Cluster) {
        "some deleted data was erased or lost before the deletion delay had passed, and cannot be recovered",
        "No action is needed: the line `undo` in {STATUS} shows how far back you can recover. If the store overwrites more than its spare \
         space holds, more capacity extends that time."
    }
}

/// The counts do not distinguish replicated from erasure-coded chunks, so shards are mentioned whenever the cluster may have any.
#[derive(Clone, Copy)]
pub(crate) struct Wording {
    pub(crate) noun: &'static str,
    pub(crate) has_shards: bool,
}

impl Wording {
    fn pick(self, copies: &'static str, shards: &'static str) -> &'static str {
        if self.has_shards { shards } else { copies }
    }

    fn last(self) -> &'static str {
        self.pick("only one copy left", "no spare copy or shard left")
    }

    fn lost(self, chunks: u64) -> String {
        let shards = self.pick("", ", or too few shards to be decoded");
        format!("{} no readable copy left{shards}", chunks_have(chunks))
    }

    fn offline(self, chunks: u64) -> String {
        let copies = self.pick("copies only", "all copies or too many shards");
        let (chunks, devices) = (chunks_have(chunks), when(self.noun != "disk", " or devices"));
        format!("{chunks} {copies} on offline {}s{devices}", self.noun)
    }

    fn restore_access(self, holders: &[VendorRow]) -> String {
        let (noun, list) = (self.noun, list(self.noun));
        let names = names(&Vec::from_iter(holders.iter().map(|row| &row.name)));
        let bring_back = format!(
            "Bring the offline holders back: {names}. Do not remove or erase them, because they may hold the last copies. {list} shows the \
             {noun}s, and "
        );
        format!(
            "{}{LOST} lists the affected objects.",
            when(!holders.is_empty(), bring_back)
        )
    }

    fn watch_repair(self) -> String {
        let noun = self.noun;
        format!(
            "Repair is automatic if other {noun}s can take the data. Bring offline {noun}s back, and take no other {noun} offline until it ends."
        )
    }

    fn progress(self, progress: Progress) -> String {
        let (noun, repaired) = (self.noun, self.pick("re-replicated", "rebuilt"));
        match progress {
            Progress::Running(Some(ms)) => format!("they are being {repaired}, {} left", estimate(ms)),
            Progress::Running(None) => format!("they are being {repaired}"),
            Progress::AwaitsDisks => "copying waits for disks".to_owned(),
            Progress::CopyingBack => "they are being copied back from the friends".to_owned(),
            Progress::Blocked => "repair is blocked".to_owned(),
            Progress::Paused => "repair is paused".to_owned(),
            Progress::NotDue => format!("repair waits in case the offline {noun}s return"),
            Progress::Postponed => format!("repair waits for offline {noun}s that are expected back"),
            Progress::Pending => "repair is pending".to_owned(),
        }
    }
}

/// Describes how the operator declares that the copies of an offline holder will not return.
fn give_up(row: &VendorRow) -> String {
    match row.characteristics.disk() {
        Some(_) => format!("run {}", FORCE_FORGET_DISK.of(row)),
        None if row.state == VendorState::Healthy => "remove its failed device from its settings".to_owned(),
        None => format!("run {}", FORCE_REMOVE_VENDOR.of(row)),
    }
}

fn until_converted(has_lost: bool) -> &'static str {
    match has_lost {
        true => "Until then, lost chunks that await recovery after a restore stay unreadable.",
        false => "Until then these chunks keep their previous protection.",
    }
}

/// The gateway that reports a `failure` always calls a disk a vendor.
fn with_noun(failure: &str, noun: &str) -> String {
    let words = failure.split(' ').map(|word| match word.trim_end_matches(':') {
        "vendor" | "vendors" => word.replace("vendor", noun),
        _ => word.to_owned(),
    });
    Vec::from_iter(words).join(" ")
}
