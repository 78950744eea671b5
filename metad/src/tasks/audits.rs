//! Schedules storage audits and commits their outcomes.
//!
//! A vendor could claim to store copies that it has lost or discarded. The leader therefore challenges each
//! vendor at random times to prove that it has a random part of a random copy, so that the vendor cannot
//! prepare for the challenge. The order is sent in a heartbeat response, and the proof arrives with a later
//! heartbeat, where the `audits` module of `leader` verifies it. This task commits each outcome with
//! `Command::NoteAudit`, and orders a scrub after a wrong proof. `ullage_model::fat::audit` applies the
//! penalties.
//!
//! A vendor has at most one open audit. An audit that times out counts as slow, and one whose vendor goes
//! offline is inconclusive. If the vendor is already offline when its audit is due, that is recorded without
//! a challenge or a penalty. A vendor that still owes the proof for an earlier audit is challenged for the
//! same copy again. Vendors that are revoked, declared lost or in maintenance are not audited. The schedule
//! is not replicated, so a new leader picks new times.

mod schedule;

use super::vendor_pages::VendorPages;
use super::{Task, TaskAction, TaskContext};
use crate::error::Error;
use crate::leader::audits::OpenAudit;
use schedule::{Condition, Schedule, Timing};
use std::collections::BTreeMap;
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::fat::chunks;
use ullage_model::fat::query;
use ullage_model::fat::rows::{AuditOutcome, ChunkRow, Contents, VendorRow, VendorState};
use ullage_model::ids::{CopyId, VendorId};
use ullage_model::reply::Reply;
use ullage_model::store::{Read, StoreError};
use ullage_model::units;
use ullage_protocol::audit::AuditOrder;

const DAY: Duration = Duration::from_secs(24 * 3600);
/// The maximum number of random picks to find a readable copy.
const PICK_ATTEMPTS: usize = 8;
/// The minimum time between two requested audits of a vendor, which bounds the work that false accusations
/// can cause.
const REQUESTED_AUDIT_INTERVAL: Duration = Duration::from_secs(60);

/// Chooses the copies to audit and commits the outcomes.
#[derive(Debug, Default)]
pub(super) struct AuditScheduler {
    pages: VendorPages,
    schedule: Schedule,
    /// When each vendor's last requested audit started.
    last_requested: BTreeMap<VendorId, MonotonicTime>,
}

impl Task for AuditScheduler {
    fn next(&mut self, context: &TaskContext<'_>) -> Result<TaskAction, Error> {
        if let Some(finished) = context.leadership.audits.take_finished() {
            return Ok(TaskAction::Propose(context.leadership.conclude_audit(finished)));
        }
        let state = context.metad.stale();
        let rows = state.snapshot();
        let per_day = context.metad.config().audits_per_day;
        if per_day == 0 {
            return Ok(TaskAction::Idle);
        }
        let Some(vendors) = self.pages.current(context, &rows)? else {
            return Ok(TaskAction::Idle);
        };
        let mut any_ended = false;
        for row in &vendors {
            any_ended |= self.poll_vendor(context, &rows, row, DAY / per_day)?;
        }
        let next = self.pages.advance(context, &vendors);
        // Run again to commit the outcomes of the audits that just ended.
        Ok(if any_ended { TaskAction::Continue } else { next })
    }

    fn handle_reply(&mut self, _context: &TaskContext<'_>, reply: Reply) -> bool {
        if let Reply::Refused(reason) = reply {
            // The vendor was revoked in the meantime.
            tracing::debug!(%reason, "audit outcome was rejected and is ignored");
        }
        true
    }
}

impl AuditScheduler {
    /// Starts the audit of a copy that a rebuilder has reported as wrong, if there is one. It is in addition
    /// to the scheduled audits.
    fn begin_requested_audit(
        &mut self,
        context: &TaskContext<'_>,
        rows: &impl Read,
        vendor: VendorId,
    ) -> Result<(), Error> {
        let (metad, audits) = (context.metad, &context.leadership.audits);
        let now = metad.clock().now();
        let last = self.last_requested.get(&vendor);
        let is_too_soon = last.is_some_and(|at| now.since(*at) < REQUESTED_AUDIT_INTERVAL);
        if is_too_soon || !audits.has_reported(vendor) {
            return Ok(());
        }
        let Some(copy) = audits.take_request(vendor) else {
            return Ok(());
        };
        // A proof that the vendor still owes comes first, so that another copy cannot replace it.
        let copy = query::challenged_copy(rows, vendor)?.map_or(copy, |(owed, _)| owed);
        let place = query::copy_place(rows, vendor, copy)?;
        let chunk = place.map(|place| chunks::get(rows, place)).transpose()?.flatten();
        let Some(contents) = chunk.and_then(|chunk| {
            let row = chunk
                .row
                .find(vendor, copy)
                .filter(|row| row.state.is_readable())?;
            Some(chunk.row.contents(row))
        }) else {
            return Ok(());
        };
        let audit = OpenAudit {
            is_requested: true,
            ..challenge(context, copy, &contents)
        };
        audits.begin(vendor, audit);
        self.last_requested.insert(vendor, now);
        Ok(())
    }

    /// Starts the vendor's next audit if it is due, or ends an open audit that will get no response. Returns
    /// true if an audit ended.
    fn poll_vendor(
        &mut self,
        context: &TaskContext<'_>,
        rows: &impl Read,
        row: &VendorRow,
        interval: Duration,
    ) -> Result<bool, Error> {
        let (metad, audits, vendor) = (context.metad, &context.leadership.audits, row.vendor);
        let now = metad.clock().now();
        let is_online = row.state == VendorState::Healthy;
        if let Some(open) = audits.open(vendor) {
            // The order and the response each travel with a heartbeat, so the link's allowance counts twice.
            let report = context.leadership.soft.vendor(vendor);
            let link_allowance = 2 * report.map_or(Duration::ZERO, |report| report.allowance);
            let has_timed_out = now.since(open.since)
                >= Duration::from_millis(metad.config().audit_timeout_ms) + link_allowance;
            let outcome = match is_online {
                true if !has_timed_out => return Ok(false),
                true => AuditOutcome::Slow,
                // The vendor went offline after the challenge. It will be challenged again.
                false => AuditOutcome::Inconclusive,
            };
            audits.end(vendor, &open, outcome);
            return Ok(true);
        }
        let timing = Timing {
            now,
            interval,
            random: &|| metad.random(),
        };
        if !self.schedule.take_due(vendor, &timing, || condition(rows, row))? {
            // A scheduled audit comes first, so that a stream of accusations cannot shield a vendor from it.
            if is_online {
                self.begin_requested_audit(context, rows, vendor)?;
            }
            return Ok(false);
        }
        let plan = query::vendor_plan(rows, vendor)?;
        let is_expected_online = !plan.declared_lost && !plan.in_maintenance(query::cluster_time(rows)?);
        if row.state == VendorState::Revoked
            || !is_expected_online
            || is_online && !audits.has_reported(vendor)
        {
            return Ok(false);
        }
        let Some((copy, contents)) = choose_copy(rows, vendor, &|| metad.random())? else {
            return Ok(false);
        };
        let open = challenge(context, copy, &contents);
        match is_online {
            true => audits.begin(vendor, open),
            false => audits.end(vendor, &open, AuditOutcome::Offline),
        }
        Ok(!is_online)
    }
}

fn condition(rows: &impl Read, row: &VendorRow) -> Result<Condition, StoreError> {
    let is_watched = row.state != VendorState::Healthy
        || query::standing(rows, row.vendor)?.points > 0
        || query::probation(rows, row.vendor)?.is_some();
    if is_watched {
        return Ok(Condition::Watched);
    }
    let spaces = query::spaces(rows, row.vendor)?;
    Ok(Condition::Trusted {
        used_bytes: spaces.iter().map(|(_, space)| space.used).sum(),
    })
}

/// Returns an audit of a random part of `copy`, which starts now.
fn challenge(context: &TaskContext<'_>, copy: CopyId, contents: &Contents) -> OpenAudit {
    let (metad, stored_bytes) = (context.metad, units::stored_bytes(contents.plaintext_bytes));
    OpenAudit {
        order: AuditOrder {
            nonce: metad.random(),
            copy,
            stored_bytes,
            at: metad.random() % stored_bytes.max(1),
        },
        digest: contents.digest,
        since: metad.clock().now(),
        is_requested: false,
    }
}

/// Chooses the copy to audit: the one for which `vendor` still owes a proof, or else a random one. Returns it
/// with its expected contents, which for a shard differ from those of its chunk.
fn choose_copy(
    rows: &impl Read,
    vendor: VendorId,
    random: &dyn Fn() -> u64,
) -> Result<Option<(CopyId, Contents)>, StoreError> {
    let if_readable = |(copy, chunk): (CopyId, ChunkRow)| {
        let row = chunk.find(vendor, copy).filter(|row| row.state.is_readable())?;
        Some((copy, chunk.contents(row)))
    };
    if let Some(owed) = query::challenged_copy(rows, vendor)?.and_then(if_readable) {
        return Ok(Some(owed));
    }
    for _ in 0..PICK_ATTEMPTS {
        let Some(picked) = query::random_copy(rows, vendor, random)? else {
            break;
        };
        if let Some(picked) = if_readable(picked) {
            return Ok(Some(picked));
        }
    }
    Ok(None)
}
