//! The consequences of storage audits. A copy that a vendor fails to prove is marked damaged, and a vendor
//! that fails repeatedly is distrusted and drained. The drain waits while a class could not be satisfied
//! without that vendor.
//!
//! Each failed audit adds penalty points to the vendor, and each passed audit removes one. A disk that
//! corrupts one copy in a thousand never accumulates many. A vendor that is missing more than 2% of its
//! copies, or responds to fewer than 90% of audits, is certain to reach [`DISTRUST_POINTS`].
//!
//! A vendor cannot avoid an audit by timing out or by returning an inconclusive response. The challenge stays
//! outstanding, and the vendor is audited for the same copy again. The challenge counts as a failed proof
//! only after both [`CHALLENGE_TIMEOUT_MS`] and `CHALLENGE_MIN_ATTEMPTS` attempts. A restart or a
//! temporarily offline device therefore costs almost nothing, while a missing copy eventually fails. An audit
//! of a copy that has been deleted or moved in the meantime does not count.

use crate::cluster_time::ClusterTime;
use crate::fat::damage::DamagedCopy;
use crate::fat::rows::{
    AuditOutcome, ChunkLocation, CopyState, OutstandingChallenge, StandingRow, StoredChunk,
};
use crate::fat::{chunks, damage, keys, ledger, off_site, plan, query, trust, vendor};
use crate::ids::{CopyId, Epoch, VendorId};
use crate::levels::AUDITS_LEVEL;
use crate::rejection::ClusterReason;
use crate::reply::Reply;
use crate::step::{ReadRows as _, Step, TransitionError};
use crate::store::{Column, Read, StoreError};

/// A vendor with this many points is distrusted. Three failed proofs with at most thirty passed audits in
/// between reach it.
pub const DISTRUST_POINTS: u32 = 120;
/// The penalty for a copy that is missing or corrupted.
const FAILED_PROOF_POINTS: u32 = 50;
/// The penalty for a timeout from a vendor that is sending heartbeats.
const SLOW_POINTS: u32 = 10;
/// The penalty for a copy that the vendor reports as lost or damaged while its challenge is outstanding. One
/// failing device can cause several of these.
const REPORTED_LOST_POINTS: u32 = 10;
/// The penalty for the first inconclusive response about a copy. An occasional one is legitimate, but
/// constant ones are not.
const INCONCLUSIVE_POINTS: u32 = 3;
/// How long a challenge can stay outstanding, in ms of cluster time. This is longer than any device can be
/// offline before its copies are reported lost.
pub const CHALLENGE_TIMEOUT_MS: u64 = 12 * 3_600_000;
/// The minimum number of attempts before an outstanding challenge fails. This protects a vendor that is
/// rarely online or rarely audited.
const CHALLENGE_MIN_ATTEMPTS: u32 = 12;

/// Records the outcome of an audit of `copy` on `vendor`. The outcome counts only if the vendor is still
/// supposed to store the copy, because even an honest vendor cannot prove a copy that has since been deleted
/// or moved.
///
/// # Errors
/// Rejected if the vendor does not exist or is revoked, or below [`AUDITS_LEVEL`].
pub fn record(
    step: &mut Step<'_>,
    vendor: VendorId,
    copy: CopyId,
    outcome: AuditOutcome,
) -> Result<Reply, TransitionError> {
    if step.level < AUDITS_LEVEL {
        return Err(ClusterReason::AuditsNeedLevel { needed: AUDITS_LEVEL }.into());
    }
    let is_friend = vendor::require_admitted(step, vendor)?
        .characteristics
        .is_off_site();
    let Some(device_class) = expected_device_class(step, vendor, copy)? else {
        return Ok(Reply::Done);
    };
    let mut standing = query::standing(step, vendor)?;
    let now = step.at.cluster_time;
    if outcome == AuditOutcome::NoPart {
        standing.no_part = standing.no_part.or(Some(now));
        step.put(Column::Vendors, keys::standing(vendor), &standing);
        return Ok(Reply::Done);
    }
    let challenge = standing.owed.filter(|challenge| challenge.copy == copy);
    let is_unproven = matches!(outcome, AuditOutcome::Slow | AuditOutcome::Inconclusive);
    let outcome = match challenge {
        Some(challenge) if is_unproven && has_timed_out(&challenge, now) => AuditOutcome::Wrong,
        _ => outcome,
    };
    ledger::record_audit(step, vendor, &device_class, outcome)?;
    standing.audits.count(outcome);
    standing.last = now;
    if outcome != AuditOutcome::Offline {
        standing.no_part = None;
    }
    standing.points = match outcome {
        AuditOutcome::Passed => standing.points.saturating_sub(1),
        // A friend's link is slow, and may be busy with the copy itself. The challenge still stays outstanding.
        AuditOutcome::Slow | AuditOutcome::Inconclusive if is_friend => standing.points,
        AuditOutcome::Slow => standing.points.saturating_add(SLOW_POINTS),
        AuditOutcome::Inconclusive if challenge.is_none() => {
            standing.points.saturating_add(INCONCLUSIVE_POINTS)
        }
        AuditOutcome::Wrong => standing.points.saturating_add(FAILED_PROOF_POINTS),
        AuditOutcome::Offline | AuditOutcome::Inconclusive | AuditOutcome::NoPart => standing.points,
    };
    standing.owed = match outcome {
        AuditOutcome::Passed | AuditOutcome::Wrong => {
            standing.owed.filter(|challenge| challenge.copy != copy)
        }
        AuditOutcome::Slow | AuditOutcome::Inconclusive => Some(OutstandingChallenge {
            copy,
            since: challenge.map_or(now, |challenge| challenge.since),
            times: challenge.map_or(0, |challenge| challenge.times).saturating_add(1),
        }),
        // The vendor was not challenged.
        AuditOutcome::Offline | AuditOutcome::NoPart => standing.owed,
    };
    if outcome == AuditOutcome::Wrong {
        standing.last_wrong = Some(now);
    }
    if is_friend && outcome == AuditOutcome::Passed {
        off_site::record_proof(step, vendor)?;
    }
    store_and_enforce(step, vendor, standing)?;
    trust::count_audit(step, vendor, outcome)?;
    if outcome == AuditOutcome::Wrong {
        damage::report(step, vendor, &[DamagedCopy { copy, lost: false }])?;
    }
    Ok(Reply::Done)
}

/// Returns whether a challenge has been outstanding for long enough to count as failed.
fn has_timed_out(challenge: &OutstandingChallenge, now: ClusterTime) -> bool {
    challenge.times >= CHALLENGE_MIN_ATTEMPTS && now.since(challenge.since) >= CHALLENGE_TIMEOUT_MS
}

/// Handles a report that `copies` on `vendor` are damaged or lost. An outstanding challenge for one of them
/// is dropped with a penalty, because that chunk will be re-replicated.
pub(crate) fn on_copies_lost(
    step: &mut Step<'_>,
    vendor: VendorId,
    copies: &[DamagedCopy],
) -> Result<(), TransitionError> {
    if step.level < AUDITS_LEVEL {
        return Ok(());
    }
    let standing = query::standing(step, vendor)?;
    match standing.owed {
        Some(challenge) if copies.iter().any(|damaged| damaged.copy == challenge.copy) => {
            let standing = StandingRow {
                points: standing.points.saturating_add(REPORTED_LOST_POINTS),
                owed: None,
                ..standing
            };
            store_and_enforce(step, vendor, standing)
        }
        _ => Ok(()),
    }
}

/// Stores the vendor's audit record, and starts a drain if the vendor is distrusted.
fn store_and_enforce(
    step: &mut Step<'_>,
    vendor: VendorId,
    mut standing: StandingRow,
) -> Result<(), TransitionError> {
    if standing.points >= DISTRUST_POINTS {
        standing.distrusted = standing.distrusted.or(Some(step.at.cluster_time));
        if vendor::require(step, vendor)?.characteristics.is_off_site() {
            off_site::withdraw(step)?;
        }
    }
    step.put(Column::Vendors, keys::standing(vendor), &standing);
    if standing.distrusted.is_some() && query::vendor_plan(step, vendor)?.drain.is_none() {
        // If a class cannot be satisfied without this vendor, it stays until a replacement is available: a
        // doubtful copy is better than none.
        match plan::drain(step, vendor, true, false) {
            Ok(_) | Err(TransitionError::Rejected(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Clears the penalty points because an operator wants `vendor` to keep its copies. It is trusted until it
/// fails again.
pub(crate) fn reset_penalties(step: &mut Step<'_>, vendor: VendorId) -> Result<(), StoreError> {
    let standing = query::standing(step, vendor)?;
    if standing.points > 0 || standing.distrusted.is_some() {
        let cleared = StandingRow {
            points: 0,
            distrusted: None,
            ..standing
        };
        step.put(Column::Vendors, keys::standing(vendor), &cleared);
    }
    Ok(())
}

/// Returns the device class of a copy, if `vendor` is still supposed to store it.
fn expected_device_class(
    rows: &dyn Read,
    vendor: VendorId,
    copy: CopyId,
) -> Result<Option<String>, StoreError> {
    let Some(place) = rows.row::<ChunkLocation>(Column::Copies, &keys::copy(vendor, copy))? else {
        return Ok(None);
    };
    let chunk = chunks::require(rows, place)?;
    if may_have_expired(rows, &chunk, copy)? {
        return Ok(None);
    }
    // Damaged copies count too, because the vendor may have reported the damage in response to this audit.
    let found = chunk
        .row
        .find(vendor, copy)
        .filter(|row| row.state != CopyState::Deleting);
    Ok(found.map(|row| row.device_class.clone()))
}

/// Returns whether `copy` is retained and was written before a restore. The lost metadata may have had it erased.
pub(crate) fn may_have_expired(
    rows: &dyn Read,
    chunk: &StoredChunk,
    copy: CopyId,
) -> Result<bool, StoreError> {
    Ok(chunk.retained.is_some() && Epoch::of(copy.lease.0) < query::incarnation(rows)?.epoch)
}
