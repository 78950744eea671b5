//! Findings about nodes whose settings give a wrong picture of the failure domains.

use super::Inputs;
use std::collections::BTreeSet;
use ullage_model::health::{Advice, Code, Finding, Subject};
use ullage_model::store::Read;
use ullage_protocol::machine::{Drives, MachineReport, PathReport, PathState};

pub(super) fn check(inputs: &Inputs<'_, impl Read>, findings: &mut Vec<Finding>) {
    for name in inputs
        .leadership
        .soft
        .machines
        .contested_names(inputs.metad.clock().now())
    {
        findings.push(Finding::new(
            Code::MachineNameConflict,
            Subject::Cluster,
            format!(
                "several running nodes have the name {name}, so their disks count as those of one machine"
            ),
            "Restart all but one of them with their own `--name`. Their disks keep their data.",
        ));
    }
    for report in inputs.machines {
        shared_drives(report, findings);
        unknown_drives(report, findings);
    }
}

/// Paths that are connected by the drives that they share. No drive belongs to two groups.
pub struct DriveGroup<'a> {
    drives: BTreeSet<&'a str>,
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
pub(super) fn running(report: &MachineReport) -> impl Iterator<Item = &PathReport> {
    report
        .disks
        .iter()
        .filter(|disk| disk.state == PathState::Running)
}

fn shared_drives(report: &MachineReport, findings: &mut Vec<Finding>) {
    for DriveGroup { drives, paths } in drive_groups(report) {
        let Some(second) = paths.iter().nth(1) else {
            continue;
        };
        let drain = Advice::new(&["disk", "drain", &format!("{}:{second}", report.machine)]);
        findings.push(Finding::new(
            Code::DisksShareDrive,
            Subject::Cluster,
            format!(
                "{} disks of machine {} share a drive or file system ({}), so they fail together",
                paths.len(),
                report.machine,
                Vec::from_iter(drives).join(", ")
            ),
            format!(
                "Unless this is a trial, add disks on separate drives, and drain all but one of {}, starting with {drain}.",
                Vec::from_iter(paths).join(", ")
            ),
        ));
    }
}

fn unknown_drives(report: &MachineReport, findings: &mut Vec<Finding>) {
    let describe = |path: &str, drives: &Drives| match drives.names.first() {
        Some(file_system) => format!("{path} ({file_system})"),
        None => path.to_owned(),
    };
    let mut add = |subject, paths: String| {
        findings.push(Finding::new(
            Code::DrivesUnknown,
            subject,
            format!(
                "machine {} cannot identify the drives below {paths}, so it is unknown which disks fail together",
                report.machine
            ),
            "Check that each has drives of its own. Unless this is a trial, store nothing on tmpfs, which loses its data at every reboot.",
        ));
    };
    let unknown = running(report).filter(|disk| !disk.drives.is_known);
    let paths = Vec::from_iter(unknown.map(|disk| describe(&disk.path, &disk.drives)));
    if !paths.is_empty() {
        add(Subject::Cluster, paths.join(", "));
    }
    if let Some(address) = report.metad.as_ref().filter(|_| !report.data_drives.is_known) {
        add(
            Subject::MetadataNode(address.clone()),
            describe("--data", &report.data_drives),
        );
    }
}
