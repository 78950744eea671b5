//! Findings about rollbacks, restores and recoveries.

use super::{duration, estimate, names, time, vendor, when};
use crate::commands::{
    CONVERSION_STATUS, DELETE_QUARANTINED, DISKS, FORCE_FORGET_DISK, FORCE_REMOVE_VENDOR, RESTORE_STATUS,
    ROTATE_KEK, SET_OWNER, START_PROBATION,
};
use crate::facts::{Adaptation, Dispute, History, RestoreStage};
use std::time::Duration;
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::layout::Layout;
use ullage_model::fat::lineage::RollbackRow;
use ullage_model::fat::restore::RestoreRow;
use ullage_model::fat::rows::VendorRow;
use ullage_model::health::Subject::{Cluster, Vendor};
use ullage_model::ids::{Epoch, VendorId};
use ullage_model::units::{count, format_bytes};

const GUIDE: &str = "docs/operating/metadata-rollback.md";

/// The last restore or recovery.
pub(crate) struct Restore {
    pub(crate) row: RestoreRow,
    pub(crate) epoch: Epoch,
    /// It is not known yet whether the restored objects have their chunks.
    pub(crate) is_checking: bool,
    /// The operator has not ended its quarantine.
    pub(crate) is_open: bool,
    pub(crate) is_from_off_site: bool,
}

/// What the check after a restore waits for.
pub(crate) enum Awaited<'a> {
    Offline(&'a VendorRow),
    Unreported(&'a VendorRow),
    Working,
    Conversion,
}

findings! {
    fn preview() -> RestorePreview(Cluster) {
        "this is the read-only preview of a restore, which has not been accepted",
        "Run {RESTORE_STATUS}, which shows what it contains and how to accept it."
    }
    /// The `bytes` on the old disks include parity and lost objects. Without `friends`, the data comes from the other disks. `writes` is the
    /// layout that new objects get.
    fn in_progress(chunks: u64, bytes: u64, friends: &[&str], writes: Option<Layout>, is_stalled: bool, adaptation: Option<&Adaptation>)
        -> RestoreInProgress(Cluster) {
        let (work, sources) = match friends.is_empty() {
            true => ("rebuild from the other disks".to_owned(), "disks"),
            false => (format!("copy back from {}", names(friends)), "friends"),
        };
        let left = when(chunks > 0, format!(", with {} (at most {}) left to {work}", count(chunks, "chunk"), format_bytes(bytes)));
        let writes = match writes {
            Some(Layout { parity: 0, .. }) => "are stored as 1 copy, which is not protected".to_owned(),
            Some(layout) => format!("are protected as {layout}"),
            None => "are refused".to_owned(),
        };
        let state = if is_stalled { "waiting for disks" } else { "in progress" };
        let waiting = match adaptation {
            Some(Adaptation { class, time_left: Some(wait) }) => format!("The restored layout does not fit these disks. Unless more disks \
                start, it is changed to {} in {}, and the data is then copied. ", Layout::of(class),
                estimate(wait.as_secs().saturating_mul(1000))),
            Some(_) => "The store has no disk, so start a node with `--disk`. ".to_owned(),
            None => when(is_stalled, format!("The copying begins when enough `--disk` paths have started, and {DISKS} shows them. Remove \
                the flags of disks that you do not have. ")),
        };
        "the restore is {state}{left}; new writes {writes}",
        "{waiting}Keep the {sources} online, and follow any other findings. Objects can be read meanwhile."
    }
    fn rolled_back(row: &RollbackRow, history: &History, is_node: bool, should_restore: bool, noun: &str) -> MetadataRolledBack(Cluster) {
        let RollbackRow { witness, index, replaced_cluster } = row;
        let cause = match replaced_cluster {
            Some(cluster) => format!("the metadata nodes started empty and founded a new cluster, but a disk or vendor belongs to cluster \
                {cluster}, which has the same secret, so no object is served"),
            None => format!("the metadata was rolled back: {witness} has seen committed writes up to log index {index} that the leader does \
                not have, so no object is served and no copy is deleted"),
        };
        let survivor = match is_node {
            true => format!("{witness}, even if another node has a longer log"),
            false => "the last leader. That discards the lost writes, so do it only if you have no backup".to_owned(),
        };
        let later = when(is_node, format!(" The {noun}s have seen later writes than the node that is named here, so recover from it only if \
            you know that it was not rolled back."));
        let backups = String::from_iter(history.lost_cluster_backups.iter().map(|(source, vendors)| format!("A backup was reported by {}, \
            and `--restore-from {source}` gives a preview of it. ", names(&Vec::from_iter(vendors)))));
        let remedy = match replaced_cluster {
            Some(_) => format!("Do not empty any disk or vendor. To return to that cluster, stop all gateways and metadata nodes, and mount \
                its original directories in place of the new ones. To restore it instead, use an empty `--data`, and no `--disk` that the \
                new cluster has used. {backups}If you want a new cluster, give it a new cluster secret in another file, and keep the old \
                file."),
            None if should_restore => format!("Do not erase anything. Start any offline metadata node, because it may have the lost writes. \
                If this advice remains, stop all metadata nodes, and then start each with `--restore-from vendors` added to its usual \
                command. That gives a read-only preview, which you can check and accept. It has everything that was backed up, unless the \
                store has served since the rollback: only one of the two histories can be kept. See {GUIDE}.{later}"),
            None => format!("Do not erase any metadata directory. First bring all nodes and {noun}s online. If this advice remains, stop all \
                metadata nodes, and add `--recover-alone` to the command of {survivor}. With a backup, you can restore that instead. A \
                standalone store can continue without those writes after `ullage standalone --data DIR --accept-loss`. See {GUIDE}."),
        };
        "{cause}", "{remedy}"
    }
    fn unconfirmed(timeout: Duration) -> MetadataUnconfirmed(Cluster) {
        let seconds = timeout.as_secs();
        "no object is served yet, because most disks have not reported since the start, and they may know of newer metadata",
        "Mount the missing disks, and start their nodes. The store continues without them after {seconds} seconds."
    }
    fn disputed(row: &VendorRow, dispute: Dispute, noun: &str) -> MetadataHistoryDisputed(vendor(row)) {
        let predicate = match dispute {
            Dispute::UnknownSigner => "deletes nothing, because it reports newer metadata that was signed with an unknown key",
            Dispute::LaterIncarnation => "follows metadata that was restored or recovered later, so this metadata is probably stale",
            Dispute::Fork => "is not used, because it has followed a clone or an older copy of the metadata",
            Dispute::LostLeases => "has seen writes that the metadata has forgotten, so the metadata was probably rolled back",
        };
        let next_step = match dispute {
            Dispute::UnknownSigner => format!("If an older copy of the metadata was put back, follow {GUIDE}. Otherwise stop it, delete the \
                file `witness` in its data directory and `ullage-stamp` on its devices, and start it again."),
            Dispute::LaterIncarnation => format!("If an older copy of the metadata was put back, follow {GUIDE}. If it belongs to a restored \
                copy of the store that you do not want, remove it, unless data is unreadable."),
            Dispute::Fork => format!("It may hold the only copy of what was written there, so it is left untouched. See {GUIDE} before you \
                replace it."),
            Dispute::LostLeases => format!("Follow {GUIDE}. The copies of those writes are kept until then. If there was no rollback, run \
                {DELETE_QUARANTINED}."),
        };
        let name = &row.name;
        "{noun} {name} {predicate}", "{next_step}"
    }
    fn unsaved(row: &VendorRow, noun: &str) -> WitnessUnsaved(vendor(row)) {
        let name = &row.name;
        "{noun} {name} cannot write the file `witness` or `ullage-stamp`, so it may miss a rollback of the metadata after a restart",
        "Check that its data directory and devices are writable and have free space. Its log has the cause, and it retries automatically."
    }
    fn unknown_copies(row: &VendorRow, copies: u64, noun: &str) -> CopiesUnknown(vendor(row)) {
        let name = &row.name;
        "{noun} {name} has quarantined committed copies that the metadata does not list ({copies})",
        "Either the metadata or the disk has returned to an older state. If objects are missing, follow {GUIDE}. Otherwise run \
         {DELETE_QUARANTINED}, which applies to the whole store and also ends the quarantine after a restore."
    }
    fn leftovers(bytes: u64, noun: &str) -> LeftoversHeld(Cluster) {
        let size = format_bytes(bytes);
        "{noun}s keep {size} of unfinished writes from before a restart or a change of leader",
        "They are deleted after six hours, or when space is short. If objects are missing, follow {GUIDE} before then."
    }
    fn quarantined(bytes: u64) -> CopiesQuarantined(Cluster) {
        let size = format_bytes(bytes);
        "{size} of copies have been quarantined since a restore or recovery",
        "They may belong to lost objects that another backup, or another time in the same backup, would restore. When you are sure that you \
         need none, run {DELETE_QUARANTINED}."
    }
    fn missed_backup(id: VendorId, name: String, restored: &RestoreRow, is_off_site: bool, noun: &str)
        -> RestoreMissedBackup(Vendor(id, name.clone())) {
        // A friend also knows of writes that had not reached the off-site copy.
        let goal = match is_off_site {
            true => "Its off-site copy may be no newer. If the store lacks writes that were announced as off-site, get those writes back and \
                lose the ones since the restore:",
            false => "To get the later writes back, and lose the ones since the restore,",
        };
        let (state, undo) = (time(restored.origin.time), undo(restored, if is_off_site { "off-site" } else { "vendors" }));
        "the metadata was restored to {state}, but {noun} {name} has returned, and holds or knows of a newer backup",
        "{goal} {undo}. To keep the current state, run {DELETE_QUARANTINED}."
    }
    fn checking(stage: RestoreStage, awaited: &[&str], total: usize, first: Awaited<'_>, noun: &str) -> RestoreChecking(Cluster) {
        let done = format!("{} of {}", total - awaited.len(), count(total, noun));
        let stage = match stage {
            RestoreStage::Comparing | RestoreStage::Finished => format!("copies were compared on {done}"),
            RestoreStage::Searching(_) => format!("missing chunks were searched for on {done}"),
            RestoreStage::Converting => "chunks that were converted since are being recovered".to_owned(),
        };
        let waiting = when(!awaited.is_empty(), format!("; waiting for {}", names(awaited)));
        let next_step = match first {
            Awaited::Offline(row) => {
                let remove = match row.characteristics.disk() {
                    Some(_) => FORCE_FORGET_DISK.of(row).to_string(),
                    None => format!("{}, which cannot be undone", FORCE_REMOVE_VENDOR.of(row)),
                };
                format!("Start the offline {noun}s. The check continues without them once they are declared lost. If {} was removed or \
                    destroyed, you need not wait: run {remove}.", row.name)
            }
            Awaited::Unreported(row) => format!("Check that {} is running or mounted, because it has not reported yet. If it is gone, this \
                finding shows how to continue once it counts as offline.", row.name),
            Awaited::Conversion => format!("Wait, and follow any other findings. {CONVERSION_STATUS} shows the progress."),
            Awaited::Working => format!("Wait; the store serves requests meanwhile. If one {noun} takes long, read its log. It must run a \
                current release, and must be drained and removed if it has a failed device that will not return."),
        };
        "the restored objects are being checked: {stage}{waiting}", "{next_step}"
    }
    fn review(restore: &Restore, age_ms: u64, has_unused_kek: bool, joined: &[&str], can_undo: bool, noun: &str)
        -> RestoreNeedsReview(Cluster) {
        let (origin, age) = (&restore.row.origin, duration(age_ms));
        let event = match origin.is_recovery {
            true => format!("recovered from one node {age} ago, and may lack the last changes"),
            false => format!("restored {age} ago, to its state of {}", time(origin.time)),
        };
        let unasked = when(!origin.unasked.is_empty(), format!("; {} could not be queried for backups", names(&origin.unasked)));
        let kek = when(has_unused_kek, format!("The gateways have a KEK that the metadata does not use: keep both keys, and run {ROTATE_KEK}. "));
        let owners = when(!joined.is_empty(), format!("If {} had an assigned owner or was on probation, run {SET_OWNER} or {START_PROBATION} \
            again. ", names(joined)));
        // A restore to an earlier time could read the later revocations, and has kept them.
        let keys = when(origin.newest_seen.is_none_or(|(_, index)| index != u64::MAX), "A deleted access key is valid again if no backup has \
            recorded its deletion. ");
        let later_writes = match restore.is_from_off_site {
            true => "Give every current friend this server's address, because one of them may have a later state. ".to_owned(),
            false => when(can_undo, format!("The {noun}s keep any later writes for a week. To undo this restore, {}. ",
                undo(&restore.row, "vendors"))),
        };
        "the metadata was {event}{unasked}",
        "Repeat any later changes to users, policies, classes and locks. {keys}{kek}{owners}{later_writes}When you are sure that you will \
         not restore another backup or time, complete the restore with {DELETE_QUARANTINED}."
    }
}

/// Describes how to return to the state before a restore.
fn undo(restored: &RestoreRow, source: &str) -> String {
    let until = time(WallTime(restored.founded).minus(1));
    format!(
        "stop all metadata nodes, start them with `--restore-from {source} --restore-until {until}`, and accept the preview that this gives"
    )
}
