//! Findings about the backups of the metadata, and about the off-site copy.

use super::{after, duration, when};
use crate::commands::{
    ABANDON_OFF_SITE, BACK_UP, DELAY_DELETION, ENABLE_BACKUP, FOLLOW_BACKUP, INVITE_FRIEND, LIMIT_OFF_SITE,
    OFF_SITE_STATUS, STATUS, STOP_MONITORING,
};
use crate::facts::HolderLag;
use ullage_model::fat::rows::VendorRow;
use ullage_model::health::{Code, Finding, Subject::Cluster};
use ullage_model::units::format_bytes;
use ullage_protocol::off_site::{OffSiteObstacle, OffSiteStatus};

const NIGHTLY: &str = "every night, with a directory that does not fail together with the metadata nodes. To back up continuously, add \
    --follow and run it as a service.";

findings! {
    fn missing() -> BackupMissing(Cluster) {
        "the metadata has never been backed up", "Run {BACK_UP} {NIGHTLY}"
    }
    fn dated_in_future() -> BackupOld(Cluster) {
        "the last external backup of the metadata is dated in the future, so its age is unknown", "Run {BACK_UP} {NIGHTLY}"
    }
    fn old(age_ms: u64) -> BackupOld(Cluster) {
        let age = duration(age_ms);
        "the last external backup of the metadata is {age} old", "Run {BACK_UP} {NIGHTLY}"
    }
    fn lagging(place: &str, lag_ms: u64) -> BackupLagging(Cluster) {
        let (backup, lag) = (continuous(place), duration(lag_ms));
        "{backup} is {lag} behind",
        "Check that {FOLLOW_BACKUP} is running, and read its log. If you have retired or moved it, run {STOP_MONITORING}."
    }
    fn failing(place: &str) -> BackupFailing(Cluster) {
        let backup = continuous(place);
        "{backup} cannot take a full backup or delete expired files, or has found that the metadata was rolled back",
        "The log of {FOLLOW_BACKUP} has the cause. It retries automatically, but a rollback needs the steps in \
         docs/operating/metadata-rollback.md."
    }
    fn disabled(had_deletion_delay: bool) -> VendorBackupDisabled(Cluster) {
        let delay = when(!had_deletion_delay, format!(" To keep deleted data recoverable, also run {DELAY_DELETION}."));
        "the store does not back up its own metadata, so its data disks alone cannot restore it",
        "Run {ENABLE_BACKUP}.{delay}",
        ENABLE_BACKUP.with(&[])
    }
    fn friend_damaged(name: &str) -> OffSiteDamaged(Cluster) {
        "{name} has a damaged disk, so the off-site copy may be incomplete until the scrub of that disk has ended",
        "Keep that friend online. Damaged copies are sent again automatically as the scrub finds them. If the disk keeps failing, invite \
         another friend, and drain this one."
    }
    fn withdrawn() -> OffSiteDamaged(Cluster) {
        "a friend has lost part of the off-site copy, so it can no longer restore everything",
        "Whatever your own disks still have is sent again automatically, and {OFF_SITE_STATUS} shows the progress. Keep the friends online, \
         and have them check their disks. If objects are lost here too, the copy is complete once they are deleted."
    }
    fn friends_cannot_connect(host: &str) -> OffSiteUnreachable(Cluster) {
        "the off-site copy has stopped: no friend has connected, and other machines cannot reach a server whose address is {host}",
        "Set `address` to the name that your friends know, and restart the node. If they connect through a tunnel, check it and their \
         agents instead. See docs/tasks/off-site-copy.md."
    }
    fn no_friend(obstacle: OffSiteObstacle) -> OffSiteBlocked(Cluster) {
        "the off-site copy cannot advance: {obstacle}",
        "Invite a friend with {INVITE_FRIEND}. It must be within the price limit and the regions of the class, and not be draining."
    }
    fn friends_full(obstacle: OffSiteObstacle) -> OffSiteBlocked(Cluster) {
        "the off-site copy cannot advance: {obstacle}",
        "Have a friend offer more space, or invite another with {INVITE_FRIEND}. If deleted data fills the friends, {ABANDON_OFF_SITE} frees \
         it, but nothing is promised until the copy has caught up."
    }
    fn off_site_behind(status: &OffSiteStatus) -> OffSiteBehind(Cluster) {
        let (lag, waiting) = (duration(status.behind_ms), format_bytes(status.row.waiting_bytes));
        let reason = after("; ", status.obstacle);
        "the off-site copy is {lag} behind, with {waiting} waiting{reason}",
        "Check with {OFF_SITE_STATUS} that the friends are online, and that the waiting data shrinks. If it does not, raise the limit with \
         {LIMIT_OFF_SITE}, or keep fewer buckets off-site."
    }
}

pub(crate) fn own_lagging(lag_ms: Option<u64>) -> Finding {
    let lag = lag_ms.map(|ms| format!("is {} behind", duration(ms)));
    own(
        Code::VendorBackupLagging,
        lag.as_deref().unwrap_or("has no complete copy online"),
    )
}

pub(crate) fn own_degraded(holders: &[(&VendorRow, &HolderLag)]) -> Finding {
    let holders = holders.iter().map(|(row, lag)| {
        let reason = match lag {
            HolderLag::Offline => "it is offline",
            HolderLag::StillDamaged => "its copy was still damaged after a repair",
            HolderLag::Failing(reason) => reason,
            HolderLag::Verifying => "its copy is being verified again, because the backup was damaged",
            HolderLag::Receiving => "it is still receiving its copy",
        };
        format!("{} ({reason})", row.name)
    });
    let predicate = format!("has no current copy on {}", Vec::from_iter(holders).join(", "));
    own(Code::VendorBackupDegraded, &predicate)
}

pub(crate) fn own_failing(activity: &str, reason: &str) -> Finding {
    own(Code::VendorBackupFailing, &format!("cannot {activity}: {reason}"))
}

fn own(code: Code, predicate: &str) -> Finding {
    let cause = format!("the store's own backup of its metadata {predicate}");
    let next_step = format!(
        "Check that the holders in {STATUS} are online, and have free space and traffic left, or add storage. The backup continues \
         automatically."
    );
    Finding::new(code, Cluster, cause, next_step)
}

fn continuous(place: &str) -> String {
    match place {
        "" => "the continuous backup of the metadata".to_owned(),
        _ => format!("the continuous backup to {place:?}"),
    }
}
