//! Reports a rollback of the metadata, and the copies that vendors keep in case there was one.

use super::Inputs;
use crate::history::{GRACE_PERIOD, LEFT_OVER_ADVICE, TIMEOUT};
use crate::leader::witnesses::Dispute;
use ullage_model::fat::lineage::RollbackRow;
use ullage_model::fat::rows::{VendorRow, VendorState};
use ullage_model::fat::vendor_backup;
use ullage_model::health::{Code, Finding, Subject};
use ullage_model::store::{Read, StoreError};
use ullage_model::units::format_bytes;

const RESTORE: &str = "Do not erase anything. Start any offline metadata node, because it may have the lost writes. If this advice \
    remains, stop all metadata nodes, and then start each with `--restore-from vendors` added to its usual command. That keeps \
    everything that was backed up, unless the store has served since the rollback: only one of the two histories can be kept. A single \
    server restores only when every --disk is mounted, so remove the flags of dead disks. See docs/operating/metadata-rollback.md.";
const AFTER_TRIAL: &str = "If a trial restore has used these disks, do not restore a backup, which would select the trial's history: \
    use --recover-alone, as docs/operating/backup.md#test-a-restore describes. Otherwise continue as follows. ";

pub(super) fn check(inputs: &Inputs<'_, impl Read>, findings: &mut Vec<Finding>) -> Result<(), StoreError> {
    let noun = inputs.noun();
    if let Some(rollback) = inputs.metad.rollback()? {
        let mut finding = rolled_back(&rollback, noun);
        // A metadata node that has the lost writes is better than any backup. It may itself be a snapshot, only a later one.
        let is_node = is_witness_a_node(&rollback);
        if rollback.replaced_cluster.is_none()
            && (!is_node || inputs.leadership.witnesses.lock().newest_lost_index() > Some(rollback.index))
            && inputs.metad.issuing().is_some()
            && vendor_backup::get(inputs.rows)?.enabled
        {
            RESTORE.clone_into(&mut finding.next_step);
            if is_node {
                finding.next_step += &format!(
                    " The {noun}s have seen later writes than the node that is named here, so recover from it only \
                     if you know that it was not rolled back."
                );
            }
        }
        let source = inputs.metad.config().restore_from.as_ref();
        if source.is_some_and(|source| source.vendors().is_some() && source.until().is_none()) {
            finding.next_step += &format!(" {LEFT_OVER_ADVICE}.");
        }
        let disputing = inputs.leadership.witnesses.lock().disputing.clone();
        if disputing
            .values()
            .any(|dispute| *dispute == Dispute::LaterIncarnation)
        {
            finding.next_step.insert_str(0, AFTER_TRIAL);
        }
        let has_backup = &inputs.metad.vendor_backups.has_found_lost_cluster;
        if has_backup.load(std::sync::atomic::Ordering::Relaxed) {
            finding.next_step += &format!(
                " The {noun}s hold a backup, which `--restore-from vendors` restores. If only friends have it, follow docs/tasks/lost-server.md instead."
            );
        }
        findings.push(finding);
        return Ok(());
    }
    // Requests wait for that long without failing.
    if !inputs.metad.is_witnessed() && inputs.leadership.health.started.elapsed() > 2 * GRACE_PERIOD {
        findings.push(Finding::new(
            Code::MetadataUnconfirmed,
            Subject::Cluster,
            "no object is served yet, because most disks have not reported since the start, and they may know of newer metadata",
            format!("Mount the missing disks, and start their nodes. The store continues without them after {} seconds.", TIMEOUT.as_secs()),
        ));
    }
    let witnesses = inputs.leadership.witnesses.lock().vendors.clone();
    let disputing = inputs.leadership.witnesses.lock().disputing.clone();
    let mut leftover_bytes = 0_u64;
    for (row, _) in inputs.vendors {
        if row.state == VendorState::Revoked {
            continue;
        }
        findings.extend(
            disputing
                .get(&row.vendor)
                .map(|dispute| disputed(row, *dispute, noun)),
        );
        let Some(witness) = witnesses.get(&row.vendor) else {
            continue;
        };
        let name = &row.name;
        leftover_bytes = leftover_bytes.saturating_add(witness.leftover_bytes);
        // An offline vendor has its own finding.
        if witness.is_unsaved && row.state == VendorState::Healthy {
            findings.push(Finding::new(
                Code::WitnessUnsaved,
                Subject::Vendor(row.vendor, name.clone()),
                format!("{noun} {name} cannot write the file `witness` or `ullage-stamp`, so it may miss a rollback of the metadata after a restart"),
                "Check that its data directory and devices are writable and have free space. Its log has the cause, and it retries automatically.",
            ));
        }
        if witness.unknown_copies > 0 {
            findings.push(Finding::new(
                Code::CopiesUnknown,
                Subject::Vendor(row.vendor, name.clone()),
                format!("{noun} {name} has quarantined committed copies that the metadata does not list ({})", witness.unknown_copies),
                "Either the metadata or the disk has returned to an older state. If objects are missing, follow \
                 docs/operating/metadata-rollback.md. Otherwise run `ullage admin vendor delete-quarantined --yes`, which applies \
                 to the whole store and also ends the quarantine after a restore.",
            ));
        }
    }
    if leftover_bytes > 0 {
        findings.push(Finding::new(
            Code::LeftoversHeld,
            Subject::Cluster,
            format!(
                "{noun}s keep {} of unfinished writes from before a restart or a change of leader",
                format_bytes(leftover_bytes)
            ),
            "They are deleted after six hours, or when space is short. If objects are missing, follow \
             docs/operating/metadata-rollback.md before then.",
        ));
    }
    Ok(())
}

/// Removes the other findings about vendors that hold evidence of another history. They would advise replacing those.
pub(super) fn hide_consequences(inputs: &Inputs<'_, impl Read>, findings: &mut Vec<Finding>) {
    let disputing = inputs.leadership.witnesses.lock().disputing.clone();
    findings.retain(|finding| match &finding.subject {
        Subject::Vendor(vendor, _) if finding.code != Code::MetadataHistoryDisputed.name() => !matches!(
            disputing.get(vendor),
            Some(Dispute::Fork | Dispute::LaterIncarnation)
        ),
        _ => true,
    });
}

fn is_witness_a_node(rollback: &RollbackRow) -> bool {
    rollback.witness.starts_with("metadata node")
}

fn rolled_back(rollback: &RollbackRow, noun: &str) -> Finding {
    let RollbackRow {
        witness,
        index,
        replaced_cluster,
    } = rollback;
    let survivor = if is_witness_a_node(rollback) {
        format!("{witness}, even if another node has a longer log")
    } else {
        "the last leader. That discards the lost writes, so do it only if you have no backup".to_owned()
    };
    let (cause, next_step) = match replaced_cluster {
        None => (
            format!(
                "the metadata was rolled back: {witness} has seen committed writes up to log index {index} that the \
                 leader does not have, so no object is served and no copy is deleted"
            ),
            format!(
                "Do not erase any metadata directory. First bring all nodes and {noun}s online. If this advice remains, \
                 stop all metadata nodes, and add `--recover-alone` to the command of {survivor}. With a backup, you can restore that instead. \
                 A standalone store can continue without those writes after `ullage standalone --data DIR --accept-loss`. \
                 See docs/operating/metadata-rollback.md."
            ),
        ),
        Some(cluster) => (
            format!(
                "the metadata nodes started empty and founded a new cluster, but the {noun}s belong to cluster {cluster}, \
                 so no object is served"
            ),
            format!(
                "Do not empty the {noun}s. Stop all gateways and metadata nodes, and move the new metadata away. Then mount the \
             original directories, or restore a backup. To start a new cluster instead, give it a new cluster secret in \
             another file, and keep the old file."
            ),
        ),
    };
    Finding::new(Code::MetadataRolledBack, Subject::Cluster, cause, next_step)
}

fn disputed(row: &VendorRow, dispute: Dispute, noun: &str) -> Finding {
    let name = &row.name;
    let (cause, next_step) = match dispute {
        Dispute::UnknownSigner => (
            format!(
                "{noun} {name} deletes nothing, because it reports newer metadata that was signed with an unknown key"
            ),
            "If an older copy of the metadata was put back, follow docs/operating/metadata-rollback.md. Otherwise \
             stop it, delete the file `witness` in its data directory and `ullage-stamp` on its devices, and start it again.",
        ),
        Dispute::LaterIncarnation => (
            format!(
                "{noun} {name} follows metadata that was restored or recovered later, so this metadata is probably stale"
            ),
            "If an older copy of the metadata was put back, follow docs/operating/metadata-rollback.md. If it only \
             took part in a trial restore, remove it, unless data is unreadable. In that case, see docs/operating/backup.md#test-a-restore.",
        ),
        Dispute::Fork => (
            format!(
                "{noun} {name} is not used, because it has followed a clone or an older copy of the metadata"
            ),
            "It may hold the only copy of what was written there, so it is left untouched. See docs/operating/metadata-rollback.md \
             before you replace it.",
        ),
        Dispute::LostLeases => (
            format!(
                "{noun} {name} has seen writes that the metadata has forgotten, so the metadata was probably rolled back"
            ),
            "Follow docs/operating/metadata-rollback.md. The copies of those writes are kept until then. If there was \
             no rollback, run `ullage admin vendor delete-quarantined --yes`.",
        ),
    };
    Finding::new(
        Code::MetadataHistoryDisputed,
        Subject::Vendor(row.vendor, name.clone()),
        cause,
        next_step,
    )
}
