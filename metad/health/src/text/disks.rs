//! Findings about disks and machines.

use super::classes::Change;
use super::{after, duration, vendor, when};
use crate::commands::{CANCEL_DISK, DELETE_QUARANTINED, DRAIN_DISK, FORGET_DISK, INIT_DISK, LOST};
use crate::drives::DriveGroup;
use ullage_model::fat::rebuild_check::Obstacle;
use ullage_model::fat::rows::VendorRow;
use ullage_model::health::Subject::{Cluster, MetadataNode};
use ullage_model::units::{count, format_bytes};
use ullage_protocol::machine::{DiskState, DiskStatus, Drives};

/// What the operator can do about a failed disk, other than replace it.
pub(crate) enum Alternative {
    /// Nothing, because it may hold data that is unreadable.
    Keep,
    /// Its data cannot be rebuilt, except perhaps in another layout.
    Blocked(Obstacle, Option<Box<Narrower>>),
    Remove {
        is_rebuilt: bool,
    },
}

/// The conversion to a layout that fits on the working disks.
pub(crate) struct Narrower {
    pub(crate) change: Change,
    pub(crate) object_bytes: u64,
    /// In bytes per second.
    pub(crate) rate: u64,
}

findings! {
    fn machine_offline(name: &str, disks: &[&VendorRow], is_needed: bool, has_unreadable: bool) -> MachineOffline(Cluster) {
        let remedy = match is_needed {
            true => "add new disks, because the remaining ones cannot take their data".to_owned(),
            false if has_unreadable => format!("{LOST} lists the affected objects"),
            false => format!("forget each, starting with {}", FORGET_DISK.of(disks[0])),
        };
        let disks = count(disks.len(), "disk");
        "machine {name} is offline with {disks}",
        "Start its node, or check its log and its network. If the machine is broken, move its disks to another one. If they are lost too, \
         {remedy}."
    }
    fn starting(disk: &DiskStatus, row: &VendorRow) -> DiskStarting(vendor(row)) {
        let state = match disk.state {
            DiskState::Missing => "is not mounted yet".to_owned(),
            _ if disk.cause.is_empty() => "is starting".to_owned(),
            _ => format!("is starting: {}", disk.cause),
        };
        let disk = title(disk);
        "{disk} {state}", "Wait, and keep the other disks online. Requests that need this disk get 503 until then."
    }
    fn may_hold_unlisted(disk: &DiskStatus, row: &VendorRow) -> DiskDraining(vendor(row)) {
        let (disk, fate) = (title(disk), fate(disk));
        "{disk} was {fate} and rebuilt, but the old disk may hold data that the restored metadata does not list",
        "It is removed when you complete the restore with {DELETE_QUARANTINED}."
    }
    fn rebuilding(disk: &DiskStatus, row: &VendorRow, obstacle: Option<Obstacle>, has_unreadable: bool) -> DiskRebuilding(vendor(row)) {
        let next_step = match obstacle {
            Some(obstacle) => format!("The rebuild cannot finish, because {obstacle}. Add a disk, or mount the old one again. Do not erase it."),
            None if has_unreadable => format!("Some data is unreadable, so the rebuild may be unable to finish. Mount the old disk again if \
                you can, and do not erase it. {LOST} lists the affected objects."),
            None => "No action is needed. Keep the other disks online, and do not erase the old disk until this finding has cleared.".to_owned(),
        };
        let (disk, fate, left) = (title(disk), fate(disk), format_bytes(disk.used_bytes));
        "{disk} was {fate}, and {left} remain to be rebuilt", "{next_step}"
    }
    fn draining(disk: &DiskStatus, row: &VendorRow, obstacle: Option<Obstacle>, is_leaving: bool) -> DiskDraining(vendor(row)) {
        let (cancel, drain) = (CANCEL_DISK.of(row), DRAIN_DISK.of(row));
        let (next_step, command) = match obstacle {
            Some(obstacle) => (format!("The drain cannot finish, because {obstacle}. Run {cancel} to keep the disk, or add another."), Some(cancel)),
            None if is_leaving => (format!("It is removed when it is empty. {cancel} keeps it."), None),
            None => (format!("Run {drain} to have it removed when it is empty."), Some(drain)),
        };
        let (disk, left) = (title(disk), format_bytes(disk.used_bytes));
        "{disk} is being drained, with {left} left", "{next_step}", command
    }
    /// The disk does not finish starting.
    fn stuck(disk: &DiskStatus, row: &VendorRow) -> DiskFailed(vendor(row)) {
        let (disk, (fault, check)) = (title(disk), describe_fault(disk));
        "{disk} {fault}", "{check}"
    }
    fn failed(disk: &DiskStatus, row: &VendorRow, alternative: Alternative) -> DiskFailed(vendor(row)) {
        let (alternative, command) = match alternative {
            Alternative::Keep => {
                (format!("Do not erase it, because it may hold data that is unreadable now. {LOST} lists the affected objects."), None)
            }
            Alternative::Blocked(obstacle, narrower) => {
                let offer = narrower.as_ref().map(|it| format!("{}. {}", it.change.command, it.change.effect(it.object_bytes, it.rate)));
                let offer = after(" To continue on the remaining disks instead, run ", offer);
                (format!("Until then its data cannot be rebuilt, because {obstacle}.{offer}"), narrower.map(|it| it.change.command))
            }
            Alternative::Remove { is_rebuilt } => {
                let remove = if disk.state == DiskState::ReadOnly { DRAIN_DISK.of(row) } else { FORGET_DISK.of(row) };
                let rebuilt = when(is_rebuilt, " Its data has been rebuilt on the other disks.");
                (format!("To remove it without a replacement, run {remove}.{rebuilt}"), Some(remove))
            }
        };
        let (disk, (fault, check)) = (title(disk), describe_fault(disk));
        "{disk} {fault}",
        "{check} Keep the other disks online. If the disk is broken, mount a new one at its path. {alternative}",
        command
    }
    fn unused(disk: &DiskStatus, starting_ms: Option<u64>) -> DiskUnused(Cluster) {
        let (disk, (fault, check)) = (title(disk), describe_fault(disk));
        let time = after(" (for more than ", starting_ms.map(|ms| duration(ms) + ")"));
        "{disk} is not in use, because it {fault}{time}", "{check} If the path is not needed, remove it from `--disk`."
    }
    fn name_conflict(name: &str) -> MachineNameConflict(Cluster) {
        "several running nodes have the name {name}, so their disks count as those of one machine",
        "Restart all but one of them with their own `--name`. Their disks keep their data."
    }
    /// The `group` has at least two paths.
    fn shared_drive(machine: &str, group: DriveGroup<'_>) -> DisksShareDrive(Cluster) {
        let (paths, drives) = (Vec::from_iter(group.paths), Vec::from_iter(group.drives).join(", "));
        let drain = DRAIN_DISK.with(&[&format!("{machine}:{}", paths[1])]);
        let (number, paths) = (paths.len(), paths.join(", "));
        "{number} disks of machine {machine} share a drive or file system ({drives}), so they fail together",
        "Unless this is a trial, first add disks on separate drives. When the store is healthy, drain all but one of {paths}, starting \
         with {drain}."
    }
    fn unknown_drives(machine: &str, paths: &[(&str, &Drives)], node: Option<&str>)
        -> DrivesUnknown(node.map_or(Cluster, |address| MetadataNode(address.to_owned()))) {
        let paths = paths.iter().map(|(path, drives)| match drives.names.first() {
            Some(file_system) => format!("{path} ({file_system})"),
            None => (*path).to_owned(),
        });
        let paths = Vec::from_iter(paths).join(", ");
        "machine {machine} cannot identify the drives below {paths}, so it is unknown which disks fail together",
        "Check that each has drives of its own. Unless this is a trial, store nothing on tmpfs, which loses its data at every reboot."
    }
}

fn title(disk: &DiskStatus) -> String {
    format!("disk {}:{}", disk.machine, disk.path)
}

fn fate(disk: &DiskStatus) -> &'static str {
    match disk.state {
        DiskState::Replaced => "replaced",
        _ => "declared lost",
    }
}

/// Returns the predicate of the cause, and what to check. The node's own advice follows the first sentence of its report, and
/// takes precedence.
fn describe_fault(disk: &DiskStatus) -> (String, String) {
    let init = INIT_DISK.with(&[&disk.path]);
    let mount_or_init = format!("Mount the disk, or run {init} to use the path as it is");
    let (predicate, check) = match disk.state {
        DiskState::Starting => ("is still starting", "Check the kernel log and the node's log"),
        DiskState::Missing => ("is missing", "Mount the disk"),
        DiskState::Empty => ("is empty", mount_or_init.as_str()),
        DiskState::Hung => (
            "does not respond",
            "Check the kernel log, the cable and the controller",
        ),
        DiskState::ReadOnly => (
            "accepts no writes",
            "Check the kernel log and the disk's free space",
        ),
        DiskState::Failed => ("has failed", "Check the kernel log and the node's log"),
        _ => (
            "is offline",
            "Check that the disk is mounted at a `--disk` path, and read the node's log",
        ),
    };
    let (cause, check) = disk.cause.split_once(". ").unwrap_or((&disk.cause, check));
    let fault = format!("{predicate}{}{cause}", when(!cause.is_empty(), ": "));
    (
        fault,
        format!("On {}: {}.", disk.machine, check.trim_end_matches('.')),
    )
}
