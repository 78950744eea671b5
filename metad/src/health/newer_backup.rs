//! Reports that a restore from the vendors has missed a newer backup.

use super::Inputs;
use crate::backup::format_time;
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::{query, restore};
use ullage_model::health::{Code, Finding, Subject};
use ullage_model::store::{Read, StoreError};

pub(super) fn check(inputs: &Inputs<'_, impl Read>, findings: &mut Vec<Finding>) -> Result<(), StoreError> {
    let (Some(newer), Some(restored)) = (inputs.metad.newer_backup()?, restore::last(inputs.rows)?) else {
        return Ok(());
    };
    let noun = inputs.noun();
    let cause = format!(
        "the metadata was restored to {}, but {noun} {} has returned, and holds or knows of a newer backup",
        format_time(restored.origin.time),
        newer.name,
    );
    let is_off_site = super::restore::is_from_off_site(inputs.rows, &restored)?
        && query::vendor(inputs.rows, newer.vendor)?.is_some_and(|row| row.characteristics.is_off_site());
    // A friend also knows of writes that had not reached the off-site copy.
    let (source, goal) = match is_off_site {
        true => (
            "off-site",
            "Its off-site copy may be no newer. If the store lacks writes that were announced as off-site, get those writes back and lose the ones since the restore:",
        ),
        false => (
            "vendors",
            "To get the later writes back, and lose the ones since the restore,",
        ),
    };
    let next_step = format!(
        "{goal} stop all metadata nodes and start them with \
         `--restore-in-place --restore-from {source} --restore-until {}`. \
         To keep the current state, run `ullage admin vendor delete-quarantined --yes`.",
        format_time(WallTime(restored.founded).minus(1))
    );
    findings.push(Finding::new(
        Code::RestoreMissedBackup,
        Subject::Vendor(newer.vendor, newer.name),
        cause,
        next_step,
    ));
    Ok(())
}
