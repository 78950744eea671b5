//! Reports a rollback of the metadata, and the copies that vendors keep in case there was one.

use super::Inputs;
use ullage_model::fat::lineage::RollbackRow;
use ullage_model::fat::rows::VendorState;
use ullage_model::health::{Code, Finding, Subject};
use ullage_model::store::{Read, StoreError};
use ullage_model::units::format_bytes;

pub(super) fn check(inputs: &Inputs<'_, impl Read>, findings: &mut Vec<Finding>) -> Result<(), StoreError> {
    if let Some(RollbackRow { witness, index }) = inputs.metad.rollback()? {
        findings.push(Finding::new(
            Code::MetadataRolledBack,
            Subject::Cluster,
            format!(
                "the metadata was rolled back: {witness} has seen committed writes up to log index {index} that the \
                 leader does not have, so no object is served and no copy is deleted"
            ),
            "Do not erase any metadata directory. Stop all metadata nodes, and add `--recover-alone` to the command of \
             the one with the newest data, or restore a backup. A standalone store can continue without those writes \
             after `ullage standalone --data DIR --accept-loss`. See docs/operating/metadata-rollback.md.",
        ));
        return Ok(());
    }
    let witnesses = inputs.leadership.witnesses.lock().vendors.clone();
    let mut leftover_bytes = 0_u64;
    for (row, _) in inputs.vendors {
        let Some(witness) = witnesses
            .get(&row.vendor)
            .filter(|_| row.state != VendorState::Revoked)
        else {
            continue;
        };
        let name = &row.name;
        leftover_bytes = leftover_bytes.saturating_add(witness.leftover_bytes);
        if witness.disputes {
            findings.push(Finding::new(
                Code::MetadataHistoryDisputed,
                Subject::Vendor(row.vendor, name.clone()),
                format!("vendor {name} deletes nothing, because it reports newer metadata that an unknown metadata node has signed"),
                "If an older copy of the metadata was put back, follow docs/operating/metadata-rollback.md. Otherwise \
                 stop the vendor, delete the file `witness` in its data directory, and start it again.",
            ));
        }
        if witness.unknown_copies > 0 {
            findings.push(Finding::new(
                Code::CopiesUnknown,
                Subject::Vendor(row.vendor, name.clone()),
                format!("vendor {name} has quarantined committed copies that the metadata does not list ({})", witness.unknown_copies),
                "Either the metadata or the vendor's disk has returned to an older state. If objects are missing, follow \
                 docs/operating/metadata-rollback.md. Otherwise run `ullage admin vendor delete-quarantined`, which applies \
                 to all vendors and also ends the quarantine after a restore.",
            ));
        }
    }
    if leftover_bytes > 0 {
        findings.push(Finding::new(
            Code::LeftoversHeld,
            Subject::Cluster,
            format!(
                "vendors keep {} of unfinished writes from before a restart or a change of leader",
                format_bytes(leftover_bytes)
            ),
            "They are deleted after six hours, or when space is short. If objects are missing, follow \
             docs/operating/metadata-rollback.md before then.",
        ));
    }
    Ok(())
}
