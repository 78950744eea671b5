//! Checks for a rollback of the metadata, and guides the operator through the time after a restore or recovery.

use super::{Findings, data};
use crate::facts::{Facts, RestoreStage, Vendor};
use crate::protection::{DiskState, written_layout};
use crate::text::history::{self as text, Awaited, Restore};
use ullage_model::fat::cluster::STANDARD;
use ullage_model::fat::lineage::RollbackRow;
use ullage_model::fat::rows::VendorState;
use ullage_model::fat::{off_site, query, restore, vendor_backup};
use ullage_model::health::Finding;
use ullage_model::ids::Epoch;
use ullage_model::namespace::encryption::kek;
use ullage_model::store::StoreError;
use ullage_protocol::machine::DiskState::{Empty, Missing, Starting};

pub(super) fn rollback(facts: &Facts<'_>) -> Findings {
    let (history, noun) = (&facts.leader.history, facts.noun);
    if let Some(rollback) = &history.rollback {
        return Ok(vec![rolled_back(facts, rollback)?]);
    }
    let mut findings = Vec::from_iter(history.unconfirmed_timeout.map(text::unconfirmed));
    let mut leftover_bytes = 0_u64;
    // A dispute may be the reason why a disk that was written off cannot return.
    for vendor in facts
        .vendors
        .values()
        .filter(|it| it.row.state != VendorState::Revoked)
    {
        let row = vendor.row;
        let dispute = history.disputes.get(&row.vendor);
        findings.extend(dispute.map(|it| text::disputed(row, *it, noun)));
        if let Some(witness) = history.witnesses.get(&row.vendor) {
            leftover_bytes = leftover_bytes.saturating_add(witness.leftover_bytes);
            // An offline vendor has its own finding.
            findings.extend((witness.is_unsaved && vendor.is_online()).then(|| text::unsaved(row, noun)));
            let unknown = witness.unknown_copies;
            findings.extend((unknown > 0).then(|| text::unknown_copies(row, unknown, noun)));
        }
    }
    findings.extend((leftover_bytes > 0).then(|| text::leftovers(leftover_bytes, noun)));
    Ok(findings)
}

pub(super) fn restore(facts: &Facts<'_>) -> Findings {
    let mut findings = Vec::new();
    if let Some(restore) = last_restore(facts)? {
        findings.extend(
            facts
                .is_restoring
                .then(|| in_progress(facts, &restore))
                .transpose()?,
        );
        // A vendor that returns after the check may still have the lost chunks.
        let may_find_more = restore.is_open
            && !facts.leader.uncompared.is_empty()
            && query::chunk_counts(facts.rows)?.lost > 0;
        findings.extend((restore.is_checking || may_find_more).then(|| checking(facts)));
        findings.extend(restore.is_open.then(|| review(facts, &restore)).transpose()?);
    }
    Ok(findings)
}

/// Whether a restore waits for listed disks to come into service, or for its layout to be adapted.
pub(crate) fn awaits_disks(facts: &Facts<'_>) -> bool {
    let is_any_awaited = facts.leader.disks.iter().any(|disk| match disk.status.state {
        Starting => true,
        Missing | Empty => disk.row.is_none(),
        _ => false,
    });
    facts.is_restoring && (is_any_awaited || facts.leader.history.adaptation.is_some())
}

/// Whether the data of a restore cannot be copied yet. Unlike a new write, a chunk is copied only if all its shards can be stored.
pub(super) fn is_stalled_by_disks(facts: &Facts<'_>) -> bool {
    let mut impaired = facts.leader.impaired.iter();
    awaits_disks(facts) && impaired.any(|(class, _)| class.name == STANDARD)
}

pub(super) fn newer_backup(facts: &Facts<'_>) -> Findings {
    let newer = facts.leader.history.newer_backup.clone();
    let finding = newer.zip(last_restore(facts)?).map(|((id, name), restore)| {
        let is_friend = facts
            .vendors
            .get(&id)
            .is_some_and(|it| it.row.characteristics.is_off_site());
        text::missed_backup(
            id,
            name,
            &restore.row,
            restore.is_from_off_site && is_friend,
            facts.noun,
        )
    });
    Ok(Vec::from_iter(finding))
}

pub(super) fn quarantined(facts: &Facts<'_>) -> Findings {
    let bytes = facts.admitted().filter_map(|vendor| {
        let witness = facts.leader.history.witnesses.get(&vendor.row.vendor);
        let quarantined = vendor.seen.report.as_ref()?.quarantined;
        // Copies from the current epoch have their own finding.
        (quarantined.copies > witness.map_or(0, |it| it.unknown_copies)).then_some(quarantined.bytes)
    });
    let bytes = bytes.fold(0, u64::saturating_add);
    Ok(Vec::from_iter((bytes > 0).then(|| text::quarantined(bytes))))
}

pub(super) fn last_restore(facts: &Facts<'_>) -> Result<Option<Restore>, StoreError> {
    let (Some(row), Some(cluster)) = (restore::last(facts.rows)?, query::cluster(facts.rows)?) else {
        return Ok(None);
    };
    Ok(Some(Restore {
        epoch: cluster.epoch,
        is_checking: restore::needs_check(facts.rows)?,
        is_open: query::is_quarantining(facts.rows)?,
        is_from_off_site: off_site::get(facts.rows)?.restored_index == Some(row.origin.index),
        row,
    }))
}

fn rolled_back(facts: &Facts<'_>, rollback: &RollbackRow) -> Result<Finding, StoreError> {
    let history = &facts.leader.history;
    // A metadata node that has the lost writes is better than any backup. It may itself be a snapshot, only a later one.
    let is_node = rollback.witness.starts_with("metadata node");
    let should_restore = (!is_node || history.newest_lost_index > Some(rollback.index))
        && history.has_secret
        && vendor_backup::get(facts.rows)?.enabled;
    Ok(text::rolled_back(
        rollback,
        history,
        is_node,
        should_restore,
        facts.noun,
    ))
}

fn in_progress(facts: &Facts<'_>, restore: &Restore) -> Result<Finding, StoreError> {
    let counts = query::chunk_counts(facts.rows)?;
    let old_disks = facts
        .written_off
        .iter()
        .filter_map(|disk| facts.vendors.get(disk));
    let bytes: u64 = old_disks
        .flat_map(|disk| disk.spaces)
        .map(|(_, space)| space.used)
        .sum();
    let mut friends: Vec<&str> = Vec::new();
    if restore.is_from_off_site || data::needs_friends(facts.rows)? {
        let holders = facts
            .admitted()
            .filter(|it| it.holds_copies() && !it.plan.declared_lost);
        let off_site = holders.filter(|it| it.row.characteristics.is_off_site());
        friends.extend(off_site.map(|it| it.row.name.as_str()));
    }
    let mut impaired = facts.leader.impaired.iter();
    let is_refused = impaired.any(|(class, outlook)| class.name == STANDARD && !outlook.is_writable);
    let writes = match query::class(facts.rows, STANDARD)? {
        Some(class) if !is_refused => written_layout(&class, &DiskState::read_all(facts, &class)?),
        _ => None,
    };
    let chunks = counts.last + counts.degraded;
    let (is_stalled, adaptation) = (
        is_stalled_by_disks(facts),
        facts.leader.history.adaptation.as_ref(),
    );
    Ok(text::in_progress(
        chunks, bytes, &friends, writes, is_stalled, adaptation,
    ))
}

fn checking(facts: &Facts<'_>) -> Finding {
    let (stage, unchecked) = (
        facts.leader.history.restore_stage,
        &facts.leader.history.unchecked,
    );
    let mut awaited = Vec::from_iter(facts.admitted().filter(|it| unchecked.contains(&it.row.vendor)));
    // Only the leader's own scan waits for a vendor that was declared lost.
    awaited.retain(|it| !it.plan.declared_lost);
    awaited.sort_by_key(|it| it.is_online());
    let first = match awaited.first() {
        Some(vendor) if !vendor.is_online() => Awaited::Offline(vendor.row),
        Some(vendor) if vendor.heartbeat().is_none() => Awaited::Unreported(vendor.row),
        None if stage == RestoreStage::Converting => Awaited::Conversion,
        _ => Awaited::Working,
    };
    let names = Vec::from_iter(awaited.iter().map(|it| it.row.name.as_str()));
    text::checking(stage, &names, facts.admitted().count(), first, facts.noun)
}

/// Lists what the restore has undone and only the operator can repeat.
fn review(facts: &Facts<'_>, restore: &Restore) -> Result<Finding, StoreError> {
    let gateways = kek::status(facts.rows)?.gateways;
    let has_unused_kek = gateways.iter().any(|(_, next)| next.is_some());
    let mut joined = Vec::new();
    for Vendor { row, .. } in facts.admitted() {
        if Epoch::of(row.vendor.0) == restore.epoch
            && row.characteristics.disk().is_none()
            && !query::vendor_trust(facts.rows, row.vendor)?.owner_assigned
        {
            joined.push(row.name.as_str());
        }
    }
    let origin = &restore.row.origin;
    let has_skipped_backup = origin.newest_seen.is_none_or(|(_, index)| index == u64::MAX);
    let can_undo = !origin.is_recovery && has_skipped_backup && vendor_backup::get(facts.rows)?.enabled;
    let age_ms = facts.leader.wall.0.saturating_sub(restore.row.founded);
    Ok(text::review(
        restore,
        age_ms,
        has_unused_kek,
        &joined,
        can_undo,
        facts.noun,
    ))
}
