//! Findings about the backup of the metadata on the store's own vendors.

use super::Inputs;
use super::text::duration;
use crate::leader::vendor_backup::{Failure, HolderCopy};
use std::time::Duration;
use ullage_model::fat::{query, retained, vendor_backup};
use ullage_model::health::{Advice, Code, Finding, Subject};
use ullage_model::store::{Read, StoreError};

/// A problem is reported once this leader has seen it for so long, which outlasts a start, an election or a vendor's restart.
const GRACE: Duration = Duration::from_secs(30);
const NEXT_STEP: &str = "Check that the holders in `ullage admin status` are online, and have free space and traffic left, or add \
    storage. The backup continues automatically.";

pub(super) fn check(inputs: &Inputs<'_, impl Read>, findings: &mut Vec<Finding>) -> Result<(), StoreError> {
    if !vendor_backup::get(inputs.rows)?.enabled {
        findings.push(disabled(inputs.rows)?);
        return Ok(());
    }
    // A rollback stops the backup on purpose, and has its own finding.
    if inputs.metad.rollback()?.is_some() {
        return Ok(());
    }
    let state = inputs.leadership.backup.lock();
    let mut report = |code, predicate: String| {
        let cause = format!("the store's own backup of its metadata {predicate}");
        findings.push(Finding::new(code, Subject::Cluster, cause, NEXT_STEP));
    };
    let now = inputs.metad.clock().wall();
    let was_current = state
        .covered
        .is_some_and(|covered| Duration::from_millis(covered.time.age_ms(now)) <= GRACE);
    if !was_current && state.started.is_some_and(|started| started.elapsed() > GRACE) {
        match state
            .restorable_time()
            .map(|time| Duration::from_millis(time.age_ms(now)))
        {
            None => report(
                Code::VendorBackupLagging,
                "has no complete copy online".to_owned(),
            ),
            Some(lag) if lag > GRACE => report(
                Code::VendorBackupLagging,
                format!("is {} behind", duration(lag.as_secs())),
            ),
            Some(_) => {}
        }
    }
    let mut behind = Vec::new();
    for (row, _) in inputs
        .vendors
        .iter()
        .filter(|(row, _)| state.holders.chosen.contains(&row.vendor))
    {
        let in_maintenance =
            query::vendor_plan(inputs.rows, row.vendor)?.in_maintenance(query::cluster_time(inputs.rows)?);
        if let Some(copy) = state.copies.get(&row.vendor)
            && copy.behind_since.is_some_and(|since| since.elapsed() > GRACE)
            && !in_maintenance
        {
            behind.push(format!("{} ({})", row.name, reason(copy)));
        }
    }
    if !behind.is_empty() {
        report(
            Code::VendorBackupDegraded,
            format!("has no current copy on {}", behind.join(", ")),
        );
    }
    if let Some((activity, failure)) = state
        .failures
        .iter()
        .find(|(_, failure)| failure.since.elapsed() > GRACE)
    {
        report(
            Code::VendorBackupFailing,
            format!("cannot {activity}: {}", failure.reason),
        );
    }
    Ok(())
}

fn reason(copy: &HolderCopy) -> &str {
    match &copy.failure {
        _ if !copy.is_online => "it is offline",
        _ if copy.loses_data => "its copy was still damaged after a repair",
        Some(Failure { reason, .. }) => reason,
        None if copy.is_suspect => "its copy is being verified again, because the backup was damaged",
        None => "it is still receiving its copy",
    }
}

fn disabled(rows: &impl Read) -> Result<Finding, StoreError> {
    let enable = Advice::new(&["backup", "enable"]);
    let next_step = match retained::state(rows)?.was_enabled() {
        false => {
            format!(
                "Run {enable}. To keep deleted data recoverable, also run `ullage admin deletion-delay set 14d`."
            )
        }
        true => format!("Run {enable}."),
    };
    Ok(Finding::new(
        Code::VendorBackupDisabled,
        Subject::Cluster,
        "the store does not back up its own metadata, so its data disks alone cannot restore it",
        next_step,
    )
    .with_command(Some(enable)))
}
