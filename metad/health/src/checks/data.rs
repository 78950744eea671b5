//! Checks the redundancy of stored chunks, and the work that restores it.

use super::{Findings, history};
use crate::facts::{Facts, Vendor};
use crate::text::data::{self as text, Progress, Wording};
use ullage_model::fat::offline::Weakened;
use ullage_model::fat::rows::{Health, VendorRow};
use ullage_model::fat::tolerance::may_have_shards;
use ullage_model::fat::written_off::OfflineHolders;
use ullage_model::fat::{chunks, conversion, move_controls, query, retained};
use ullage_model::health::Finding;
use ullage_model::limits::CONVERSION_CLAIM_MS;
use ullage_model::store::{Read, StoreError};
use ullage_model::traffic::TrafficState;

/// A failed conversion is reported only if no chunk was converted for this long, in ms of cluster time.
const FAILING_MS: u64 = 5000;
/// The same during a restore. A chunk can take minutes on a friend's link, and a gateway keeps reporting a failure from before the new
/// disks had started until it has passed over the whole queue.
const RESTORE_FAILING_MS: u64 = 600_000;

pub(super) fn unreadable(facts: &Facts<'_>) -> Findings {
    let (scan, words) = (&facts.leader.scan, wording(facts)?);
    let mut reports = facts
        .admitted()
        .filter(|it| it.is_online())
        .flat_map(|it| &it.seen.report);
    let is_any_at_limit = reports.any(|report| report.traffic.state() >= TrafficState::AtLimit);
    Ok(match (scan.unreadable.chunks, scan.at_risk.unreadable) {
        (0, 0) => Vec::new(),
        (0, chunks) => vec![text::maybe_unreadable(chunks, words)],
        _ => vec![text::unreadable(
            scan.unreadable,
            &offline_holders(facts)?,
            is_any_at_limit,
            words,
        )],
    })
}

/// Whether any chunk is lost, or may be unreadable.
pub(super) fn has_unreadable(facts: &Facts<'_>) -> Result<bool, StoreError> {
    let scan = &facts.leader.scan;
    Ok(scan.unreadable.chunks + scan.at_risk.unreadable + query::chunk_counts(facts.rows)?.lost > 0)
}

pub(super) fn redundancy(facts: &Facts<'_>) -> Findings {
    let (words, counts) = (wording(facts)?, query::chunk_counts(facts.rows)?);
    let (at_risk, weakened) = (facts.leader.scan.at_risk, weakened(facts));
    let mut findings = Vec::new();
    if counts.lost > 0 {
        findings.push(lost(facts, counts.lost, words)?);
    }
    let last = counts.last + at_risk.last + weakened.last;
    findings.extend((last > 0).then(|| text::on_last_copy(last, at_risk.last > 0, words)));
    let (repair, control) = (&facts.leader.repair, move_controls::get(facts.rows)?.repair);
    let missing = counts.last + counts.degraded;
    // The reasons are up to one pass old.
    let is_blocked = !control.paused && missing + counts.misplaced > 0 && !repair.waiting.is_empty();
    if missing > 0 || weakened.full > weakened.last {
        // Under a rate limit, nothing is in flight for most of the time.
        let is_running = !control.paused && (repair.time_left_ms.is_some() || repair.is_in_flight);
        let progress = match missing {
            _ if is_running => Progress::Running(repair.time_left_ms),
            _ if history::is_stalled_by_disks(facts) => Progress::AwaitsDisks,
            _ if counts.last > 0 && is_copying_back(facts)? => Progress::CopyingBack,
            _ if is_blocked => Progress::Blocked,
            _ if control.paused => Progress::Paused,
            0 => Progress::NotDue,
            _ if repair.postponed >= missing => Progress::Postponed,
            _ => Progress::Pending,
        };
        let chunks = missing + weakened.full;
        findings.push(text::under_replicated(chunks, progress, control.limit, words));
    }
    findings.extend(is_blocked.then(|| text::repair_blocked(&repair.waiting, facts.noun)));
    let uncompared = &facts.leader.uncompared;
    let is_scanned = |vendor: &Vendor<'_>| vendor.holds_copies() && vendor.plan.scan.is_some();
    if let Some(first) = uncompared.iter().find_map(|it| facts.vendors.get(it)) {
        findings.push(text::comparing(first.row, uncompared.len(), facts.noun));
    } else if query::placement_scan(facts.rows)?.is_some() || facts.vendors.values().any(is_scanned) {
        findings.push(text::scanning());
    }
    Ok(findings)
}

/// Reports stalled work, and also paused work, so that a forgotten pause is noticed.
pub(super) fn background_work(facts: &Facts<'_>) -> Findings {
    let (controls, counts) = (move_controls::get(facts.rows)?, query::chunk_counts(facts.rows)?);
    let mut findings = Vec::new();
    let state = conversion::state(facts.rows)?;
    let claimed = state
        .claim
        .map_or(state.progressed, |(_, at)| at.max(state.progressed));
    let (queued, has_lost) = (state.queued, counts.lost > 0);
    let may_be_stalled =
        queued > 0 && (!facts.is_restoring || facts.now.since(state.progressed) > RESTORE_FAILING_MS);
    if queued > 0 && controls.conversion.paused {
        findings.push(text::conversion_paused(queued, has_lost));
    } else if may_be_stalled && facts.now.since(claimed) > CONVERSION_CLAIM_MS {
        findings.push(text::conversion_unclaimed(queued, has_lost));
    } else if may_be_stalled && !state.failure.is_empty() && facts.now.since(state.progressed) > FAILING_MS {
        findings.push(text::conversion_failing(
            queued,
            has_lost,
            &state.failure,
            facts.noun,
        ));
    }
    findings.extend((facts.now < retained::state(facts.rows)?.short_until).then(text::erased_early));
    if controls.repair.paused {
        findings.push(text::repair_paused(&counts, wording(facts)?));
    }
    findings.extend(
        controls
            .rebalance
            .paused
            .then(|| text::rebalancing_paused(facts.noun)),
    );
    Ok(findings)
}

fn wording(facts: &Facts<'_>) -> Result<Wording, StoreError> {
    let (noun, has_shards) = (facts.noun, may_have_shards(facts.rows)?);
    Ok(Wording { noun, has_shards })
}

fn lost(facts: &Facts<'_>, chunks: u64, words: Wording) -> Result<Finding, StoreError> {
    Ok(match history::last_restore(facts)? {
        Some(restore) if restore.is_checking => text::not_found_yet(chunks),
        restore => {
            let restore = restore.filter(|it| it.is_open);
            text::lost(chunks, &offline_holders(facts)?, restore.as_ref(), words)
        }
    })
}

fn offline_holders(facts: &Facts<'_>) -> Result<Vec<VendorRow>, StoreError> {
    Ok(OfflineHolders::read(facts.rows)?.vendors.into_values().collect())
}

/// Returns the chunks whose copies on offline disks already count as missing. Those on other vendors count only once the vendor
/// is declared lost, because such outages are routine. The same applies while all offline disks are in maintenance.
fn weakened(facts: &Facts<'_>) -> Weakened {
    let scan = &facts.leader.scan;
    let mut offline = facts.local().filter(|it| scan.offline.affects(it.row.vendor));
    match facts.noun == "disk" && offline.any(|it| !it.plan.in_maintenance(facts.now)) {
        true => scan.weakened,
        false => Weakened::default(),
    }
}

/// Whether gateways are converting, and need the friends for it.
fn is_copying_back(facts: &Facts<'_>) -> Result<bool, StoreError> {
    let state = conversion::state(facts.rows)?;
    let is_working = (state.failure.is_empty() || facts.is_restoring)
        && !move_controls::get(facts.rows)?.conversion.paused;
    Ok(state.queued > 0 && is_working && needs_friends(facts.rows)?)
}

/// Whether the first chunk on its last copy has only its off-site copy.
pub(super) fn needs_friends(rows: &dyn Read) -> Result<bool, StoreError> {
    let first = query::unhealthy(rows, Health::Last, None, 1)?.pop();
    let chunk = first.map(|(place, _)| chunks::require(rows, place)).transpose()?;
    Ok(chunk.is_some_and(|chunk| !chunk.row.is_locally_readable()))
}
