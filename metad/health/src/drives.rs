//! Finds the `--disk` paths of a machine that fail together.

use std::collections::BTreeSet;
use ullage_protocol::machine::{MachineReport, PathReport, PathState};

/// Paths that are connected by the drives that they share. No drive belongs to two groups.
pub struct DriveGroup<'a> {
    pub(crate) drives: BTreeSet<&'a str>,
    pub paths: BTreeSet<&'a str>,
}

/// Groups the running disks of a machine by drive.
#[must_use]
pub fn drive_groups(report: &MachineReport) -> Vec<DriveGroup<'_>> {
    let mut groups: Vec<DriveGroup<'_>> = Vec::new();
    for disk in running(report) {
        let names = &disk.drives.names;
        let mut joined = DriveGroup {
            drives: names.iter().map(String::as_str).collect(),
            paths: [disk.path.as_str()].into(),
        };
        for group in groups.extract_if(.., |group| {
            group.drives.iter().any(|drive| names.contains(*drive))
        }) {
            joined.drives.extend(group.drives);
            joined.paths.extend(group.paths);
        }
        groups.push(joined);
    }
    groups
}

/// Unmounted mount points are all on the root file system, so only the drives of these paths count.
pub(crate) fn running(report: &MachineReport) -> impl Iterator<Item = &PathReport> {
    report
        .disks
        .iter()
        .filter(|disk| disk.state == PathState::Running)
}
