//! Findings about nodes whose settings give a wrong picture of the failure domains.

use super::Inputs;
use std::collections::BTreeMap;
use ullage_model::health::{Code, Finding, Subject};
use ullage_model::store::Read;
use ullage_protocol::machine::{MachineReport, PathState};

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
    }
}

fn shared_drives(report: &MachineReport, findings: &mut Vec<Finding>) {
    let mut by_drive: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    // Unmounted mount points are all on the root file system.
    for disk in report
        .disks
        .iter()
        .filter(|disk| disk.state == PathState::Running)
    {
        if let Some(drive) = &disk.drive {
            by_drive.entry(drive).or_default().push(&disk.path);
        }
    }
    for (drive, paths) in by_drive.iter().filter(|(_, paths)| paths.len() > 1) {
        findings.push(Finding::new(
            Code::DisksShareDrive,
            Subject::Cluster,
            format!(
                "{} disks of machine {} are on one drive or file system ({drive}), so they fail together",
                paths.len(),
                report.machine
            ),
            format!(
                "Unless this is a trial, add disks on separate drives, and run `ullage admin disk drain` for all but one of {}.",
                paths.join(", ")
            ),
        ));
    }
}
