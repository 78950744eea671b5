//! Findings about slow, damaged, rebuilt, cloned and misconfigured metadata replicas.

use super::Inputs;
use crate::backup::format_time;
use crate::raft::SyncProblem;
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::restore;
use ullage_model::health::{Code, Finding, Subject};
use ullage_model::store::{Read, StoreError};

pub(super) fn check(inputs: &Inputs<'_, impl Read>, findings: &mut Vec<Finding>) -> Result<(), StoreError> {
    for condition in inputs.metad.group.conditions() {
        let address = if condition.address.is_empty() {
            "standalone"
        } else {
            &condition.address
        };
        findings.extend(
            condition
                .sync_problem
                .map(|problem| sync_finding(address, problem)),
        );
        if let Some(clones) = &condition.clones {
            findings.push(Finding::new(
                Code::MetadataCloned,
                Subject::MetadataNode(address.to_owned()),
                format!("metadata node {address} has found two nodes that have the same ID, at {clones}, so no copy is deleted"),
                "Cloned data directories have probably formed a second cluster. Stop all machines of the one that clients do not use, \
                 and keep their data. If the finding remains, delete the file known-clones in this node's metadata directory. \
                 See docs/operating/scaling.md.",
            ));
        }
        if let Some(damage) = &condition.damage {
            findings.push(Finding::new(
                Code::MetadataNodeDamaged,
                Subject::MetadataNode(address.to_owned()),
                format!("the replica of metadata node {address} is damaged: {damage}"),
                "Keep it running, and start all other metadata nodes. It is rebuilt automatically once they have a majority without \
                 it, its disk has space for a second replica, and it keeps fewer than three old ones. If all replicas are damaged, \
                 restore a backup.",
            ));
        } else if let Some(error) = &condition.known_clones_error {
            findings.push(Finding::new(
                Code::MetadataNodeDamaged,
                Subject::MetadataNode(address.to_owned()),
                format!("no leader can start replicating to metadata node {address}: {error}"),
                "Check its disk, stop any cloned cluster, and delete the file known-clones in this node's metadata directory.",
            ));
        }
        if let Some(error) = &condition.scrub_error {
            findings.push(Finding::new(
                Code::MetadataScrubFailing,
                Subject::MetadataNode(address.to_owned()),
                format!("metadata node {address} cannot scrub its replica, so damage may go unnoticed: {error}"),
                "Check its disk, its free space and its limit of open files. The scrub is retried every 10 minutes.",
            ));
        }
        if let Some(until) = condition.restore_until.map(format_time) {
            findings.push(Finding::new(
                Code::RestoreUntilSet,
                Subject::MetadataNode(address.to_owned()),
                format!("metadata node {address} has restore_until set, so its next restore would omit all writes after {until}"),
                "Once the restore has succeeded, remove restore_until and restore_in_place from its settings, and restart it.",
            ));
        }
        if !condition.replaced.is_empty() {
            findings.push(rebuilt_finding(address, &condition.replaced, inputs.rows)?);
        }
    }
    Ok(())
}

fn rebuilt_finding(address: &str, kept: &[String], rows: &dyn Read) -> Result<Finding, StoreError> {
    let mut finding = Finding::new(
        Code::MetadataNodeRebuilt,
        Subject::MetadataNode(address.to_owned()),
        format!(
            "metadata node {address} has replaced an unusable replica, and keeps it in {}",
            kept.join(", ")
        ),
        "Read the cause in the file `quarantine` there, and check the disk. Delete that directory once the store is healthy.",
    );
    // A leftover setting may have started the restore without the operator's knowledge.
    if let Some(restored) = restore::last(rows)?.filter(|row| !row.origin.is_recovery) {
        finding.cause += &format!(
            "; the store's last restore undid any writes between {} and {}",
            format_time(restored.origin.time),
            format_time(WallTime(restored.founded))
        );
        finding.next_step += " Remove restore_from if it is still set.";
    }
    Ok(finding)
}

fn sync_finding(address: &str, problem: SyncProblem) -> Finding {
    let subject = Subject::MetadataNode(address.to_owned());
    match problem {
        SyncProblem::Slow { mean } => Finding::new(
            Code::MetadataSyncSlow,
            subject,
            format!(
                "metadata node {address} takes {} ms to sync its log, which can delay every write",
                mean.as_millis()
            ),
            "Check its disk, and any disk with a metadata mirror, for errors and other load. If the disk is too busy, move the \
             metadata to an SSD or a disk of its own.",
        ),
        SyncProblem::Stalled { running } => Finding::new(
            Code::MetadataSyncStalled,
            subject,
            format!(
                "metadata node {address} has waited {} s for a sync of its log, and cannot store writes",
                running.as_secs()
            ),
            "Check its disk and the kernel log. If the disk has failed, replace the node.",
        ),
    }
}
