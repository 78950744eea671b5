//! Findings that guide the operator through the time after a restore or recovery.

use super::Inputs;
use super::text::{chunks_have, duration};
use crate::backup::format_time;
use crate::leader::restore_check::RestoreStage;
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::restore::{self, RestoreRow};
use ullage_model::fat::rows::{VendorRow, VendorState};
use ullage_model::fat::{names, off_site, query, vendor_backup};
use ullage_model::health::{Code, Finding, Subject};
use ullage_model::ids::Epoch;
use ullage_model::namespace::encryption::kek;
use ullage_model::store::{Read, StoreError};
use ullage_model::units::count;

/// The number of vendors that a finding names.
const NAMES_MAX: usize = 5;

/// Runs after [`super::data::check`], whose finding about lost chunks it adapts.
pub(super) fn check(inputs: &Inputs<'_, impl Read>, findings: &mut Vec<Finding>) -> Result<(), StoreError> {
    let rows = inputs.rows;
    let noun = inputs.noun();
    let (Some(restored), Some(cluster)) = (restore::last(rows)?, query::cluster(rows)?) else {
        return Ok(());
    };
    let stage = *inputs.leadership.restore_stage.lock();
    let lost = query::chunk_counts(rows)?.lost;
    let data_lost = findings.iter_mut().find(|finding| finding.is(Code::DataLost));
    let is_open = query::quarantine_ends(rows)? < cluster.epoch;
    if restore::needs_check(rows)? {
        if let Some(finding) = data_lost {
            *finding = Finding::new(
                Code::DataUnreadable,
                Subject::Cluster,
                format!("{} not been found yet since the restore", chunks_have(lost)),
                "Delete nothing. Chunks that were moved or converted after the restored state are found automatically.",
            );
        }
        findings.insert(0, progress(inputs, stage)?);
    } else if let Some(finding) = data_lost.filter(|_| is_open) {
        let deletion = match is_from_off_site(rows, &restored)? {
            // The old disks never report, so the command cannot confirm that they lack the chunks.
            true => {
                "run `ullage admin fat delete-lost --yes --force`, but only while all friends and all of the new disks are online"
            }
            false => "run `ullage admin fat delete-lost --yes`",
        };
        finding.next_step = format!(
            "The search after the restore has ended. `ullage admin fat lost` lists the objects, which may have been deleted or \
             overwritten after the restored state. Start all {noun}s that still exist, including those that joined later. \
             If the objects stay lost, {deletion}."
        );
    }
    if is_open {
        findings.push(review(inputs, &restored, cluster.epoch)?);
    }
    Ok(())
}

fn progress(inputs: &Inputs<'_, impl Read>, stage: RestoreStage) -> Result<Finding, StoreError> {
    let mut awaited = inputs
        .leadership
        .unchecked_vendors(inputs.rows, inputs.vendors, stage.search())?;
    awaited.retain(|row| row.state != VendorState::Revoked);
    awaited.sort_by_key(|row| row.state == VendorState::Healthy);
    let noun = inputs.noun();
    let total = admitted(inputs).count();
    let done = format!("{} of {}", total - awaited.len(), count(total as u64, noun));
    let mut cause = "the restored objects are being checked: ".to_owned();
    cause += &match stage {
        RestoreStage::Comparing | RestoreStage::Finished => format!("copies were compared on {done}"),
        RestoreStage::Searching(_) => format!("missing chunks were searched for on {done}"),
        RestoreStage::Converting => "chunks that were converted since are being recovered".to_owned(),
    };
    if !awaited.is_empty() {
        cause += &format!(
            "; waiting for {}",
            list(awaited.iter().map(|row| row.name.as_str()))
        );
    }
    let mut next_step = match awaited.first() {
        Some(row) if row.state != VendorState::Healthy => {
            let argument = names::argument(row.vendor, &row.name);
            let (command, warning) = match row.characteristics.disk() {
                Some(_) => ("disk forget", ""),
                None => ("vendor remove", ", which cannot be undone"),
            };
            format!(
                "Start the offline {noun}s. The check continues without them once they are declared lost. If {} was removed or \
                 destroyed, you need not wait: run `ullage admin {command} {argument} --force`{warning}.",
                row.name
            )
        }
        Some(row) if inputs.leadership.soft.last_heartbeat(row.vendor).is_none() => format!(
            "Check that {} is running or mounted, because it has not reported yet. If it is gone, this finding shows how to continue \
             once it counts as offline.",
            row.name
        ),
        None if stage == RestoreStage::Converting => {
            "Wait, and follow any other findings. `ullage admin conversion status` shows the progress."
                .to_owned()
        }
        _ => format!(
            "Wait; the store serves requests meanwhile. If one {noun} takes long, read its log. It must run a current release, and \
              must be drained and removed if it has a failed device that will not return."
        ),
    };
    if awaited
        .iter()
        .any(|row| inputs.leadership.soft.last_heartbeat(row.vendor).is_none())
    {
        next_step = format!(
            "If this restore is only a trial, offline {noun}s are expected: never give it the original's {noun}s. The rest applies to a real restore. {next_step}"
        );
    }
    Ok(Finding::new(
        Code::RestoreChecking,
        Subject::Cluster,
        cause,
        next_step,
    ))
}

/// Lists what the restore has undone and only the operator can repeat.
fn review(
    inputs: &Inputs<'_, impl Read>,
    restored: &RestoreRow,
    epoch: Epoch,
) -> Result<Finding, StoreError> {
    let noun = inputs.noun();
    let origin = &restored.origin;
    let age = duration(inputs.metad.clock().wall().0.saturating_sub(restored.founded) / 1000);
    let time = format_time(origin.time);
    let mut cause = match origin.is_recovery {
        true => format!("the metadata was recovered from one node {age} ago, and may lack the last changes"),
        false => format!("the metadata was restored {age} ago, to its state of {time}"),
    };
    if !origin.unasked.is_empty() {
        cause += &format!(
            "; {} could not be queried for backups",
            list(origin.unasked.iter().map(String::as_str))
        );
    }
    let mut next_step = "Repeat any later changes to users, policies, classes and locks: an access key that was deleted since is valid again. ".to_owned();
    if kek::status(inputs.rows)?
        .gateways
        .iter()
        .any(|(_, next)| next.is_some())
    {
        next_step += "The gateways have a KEK that the metadata does not use: keep both keys, and run `ullage admin kek rotate`. ";
    }
    let mut joined = Vec::new();
    for row in admitted(inputs)
        .filter(|row| Epoch::of(row.vendor.0) == epoch && row.characteristics.disk().is_none())
    {
        if !query::vendor_trust(inputs.rows, row.vendor)?.owner_assigned {
            joined.push(row.name.as_str());
        }
    }
    if !joined.is_empty() {
        next_step += &format!(
            "If {} had an assigned owner or was on probation, run `ullage admin vendor set-owner NAME OWNER` or \
             `ullage admin vendor probation NAME --audits N` again. ",
            list(joined.into_iter())
        );
    }
    let has_skipped_backup = origin.newest_seen.is_none_or(|(_, index)| index == u64::MAX);
    if is_from_off_site(inputs.rows, restored)? {
        next_step += "Check that the restored time is that of your last change to the store. A friend whom you have removed has only an old state, so \
            give every current friend this server's address before you go on. ";
    } else if !origin.is_recovery && has_skipped_backup && vendor_backup::get(inputs.rows)?.enabled {
        next_step += &format!(
            "The {noun}s keep any later writes for a week. To undo this restore, for example if a trial was given the original's disks, \
             stop all metadata nodes and start them with `--restore-in-place --restore-from vendors --restore-until {}`. ",
            format_time(WallTime(restored.founded).minus(1))
        );
    }
    next_step += "When you are sure that you will not restore another backup or time, complete the restore with \
        `ullage admin vendor delete-quarantined --yes`.";
    Ok(Finding::new(
        Code::RestoreNeedsReview,
        Subject::Cluster,
        cause,
        next_step,
    ))
}

pub(super) fn is_from_off_site(rows: &impl Read, restored: &RestoreRow) -> Result<bool, StoreError> {
    Ok(off_site::get(rows)?.restored_index == Some(restored.origin.index))
}

fn admitted<'a, R>(inputs: &Inputs<'a, R>) -> impl Iterator<Item = &'a VendorRow> {
    let rows = inputs.vendors.iter().map(|(row, _)| row);
    rows.filter(|row| row.state != VendorState::Revoked)
}

fn list<'a>(mut names: impl Iterator<Item = &'a str>) -> String {
    let shown = Vec::from_iter(names.by_ref().take(NAMES_MAX)).join(", ");
    match names.count() {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}
