//! Plans moves: repair, offloading and rebalancing.
//!
//! Chunks lose copies when vendors fail or leave, and vendors fill unevenly. A move corrects this: one vendor
//! sends its copy directly to another, and a copy that has become surplus is then deleted. A lost shard of an
//! erasure-coded chunk is rebuilt by its target from the other shards.
//! `ullage_model::fat::moves` determines what a chunk needs, and this task decides when to do it.
//!
//! The FAT keeps a queue of unhealthy chunks. This task scans it page by page in order of urgency (last copy,
//! under-replicated, misplaced), and starts a move for each chunk that needs another copy, or proposes a
//! command that drops its surplus copies. When repair has nothing more to start, the task offloads vendors
//! that requested it, and then rebalances from full vendors to empty ones. Like a gateway, the leader writes
//! under a session and leases, which this task opens, renews and returns. The moves in flight are tracked in
//! the `moves` module of `leader`.
//!
//! A pass over the queue can take days, and must not delay more urgent work. The scan returns to the chunks
//! on their last copy whenever their number grows, and restarts if the rate limit blocks it for long. When
//! the vendors of a chunk are busy, the scan periodically looks a few pages ahead for chunks that other
//! vendors can repair, and then returns to where it was. Lost chunks cannot be repaired, but a drain still
//! moves their remaining shards, which become useful again if a lost vendor returns.
//!
//! The chunks of deleted data are repaired last: see [`retained`]. Friends get their copies from [`off_site`].
//!
//! None of this state is replicated. A new leader scans the queue from the start.

mod balance;
mod limits;
mod off_site;
mod offloading;
mod rebuild;
mod retained;
mod send;

use super::{Task, TaskAction, TaskContext};
use crate::error::Error;
use crate::leader::moves::{IN_FLIGHT_MAX, Inner};
use crate::leader::roster::Roster;
use limits::pause_between_passes;
use send::SendOutcome;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use ullage_model::cluster_time::{ClusterTime, MonotonicTime};
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::chunks;
use ullage_model::fat::move_controls::{self, MoveControlsRow};
use ullage_model::fat::moves::{Need, Obstacle, Vendors};
use ullage_model::fat::query;
use ullage_model::fat::rows::{ChunkLocation, Health, VendorState};
use ullage_model::fat::tolerance::may_have_shards;
use ullage_model::ids::{LeaseId, SessionId, VendorId};
use ullage_model::limits::{CHUNKS_PER_SCAN_STEP, LEASE_MS, SESSION_MS};
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_model::store::Read;
use ullage_transport::rate_limiter::RateLimiter;

/// The number of chunks examined per step.
const PAGE: usize = 256;
/// Pages are shorter in a large cluster, where a chunk without a target costs a search of all vendors.
const PAGE_MIN: usize = 64;
/// The pause after a complete pass over the queue.
const RESCAN_INTERVAL: Duration = Duration::from_secs(1);
/// How often the scan looks ahead of chunks whose vendors are busy, to find chunks that can proceed in the
/// meantime.
const LOOKAHEAD_INTERVAL: Duration = Duration::from_secs(1);
/// The number of pages per health state that such a look-ahead examines.
const LOOKAHEAD_PAGES: usize = 16;
/// A scan that is blocked by the rate limit restarts after this long. It could otherwise last for days, and
/// chunks that have become more urgent must not wait for its end.
const THROTTLED_SCAN_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the unused allowance of a rate limit accumulates. This task may sleep as long between two rounds.
const RATE_LIMIT_BURST: Duration = Duration::from_secs(2);
/// How often the leader's session is renewed.
const SESSION_RENEWAL_INTERVAL: Duration = Duration::from_millis(SESSION_MS / 6);

/// The last proposed command, which is needed to interpret its reply.
#[derive(Debug, Default)]
enum PendingMoveCommand {
    #[default]
    Nothing,
    OpenSession,
    RenewSession,
    /// A renewal of this lease.
    RenewLease(LeaseId),
    /// A new lease with these rows, for copies of the class to one of the targets.
    Allocate {
        class: String,
        rows: Vec<(VendorId, String, u64)>,
        targets: Vec<VendorId>,
    },
    /// Any other command. It may be rejected if the FAT has changed.
    Other,
}

/// The progress of the current pass over the repair queue.
#[derive(Clone, Debug, Default)]
struct RepairQueueScan {
    /// The last visited chunk in each health state.
    after: BTreeMap<Health, ChunkLocation>,
    /// The health states whose chunks have all been visited.
    finished: Vec<Health>,
    /// The number of skipped chunks, by reason.
    waiting: BTreeMap<String, u64>,
    /// The number of chunks that were skipped because their vendors are expected back.
    postponed: u64,
    /// When the rate limit first blocked this pass.
    throttled: Option<MonotonicTime>,
    /// The number of chunks on their last copy at the previous step.
    last_copies: u64,
    /// The value of `waiting` before the last-copy chunks were reopened, so that no chunk is counted twice.
    waiting_before_reopening: Option<BTreeMap<String, u64>>,
}

impl RepairQueueScan {
    /// Records that the chunks of `health` have all been visited.
    fn finish(&mut self, health: Health) {
        self.after.remove(&health);
        self.finished.push(health);
        if let Some(waiting) = self.waiting_before_reopening.take() {
            self.waiting = waiting;
        }
    }

    /// Returns to the chunks on their last copy if their number has grown. The rest of the pass can take
    /// hours.
    fn reopen_last_copies(&mut self, count: u64) {
        let has_grown = count > std::mem::replace(&mut self.last_copies, count);
        if has_grown && self.finished.contains(&Health::Last) {
            self.finished.retain(|health| *health != Health::Last);
            self.waiting_before_reopening = Some(self.waiting.clone());
        }
    }
}

/// Plans moves, and maintains the session and the leases that they need.
#[derive(Debug, Default)]
pub(super) struct MovePlanner {
    pending: PendingMoveCommand,
    sequence: u64,
    renewed: MonotonicTime,
    scan: RepairQueueScan,
    retained: retained::RetainedScan,
    off_site: off_site::OffSiteSender,
    /// During a look-ahead: the position to return to, and the number of pages examined so far.
    lookahead: Option<(RepairQueueScan, usize)>,
    /// When the last look-ahead ended.
    lookahead_ended: MonotonicTime,
    /// When the last complete pass ended.
    pass_ended: Option<MonotonicTime>,
    /// When the planner last found no moves in flight and none to start. This avoids reading the vendors'
    /// rows in every round.
    idle: Option<MonotonicTime>,
    /// Where rebalancing continues among the copies of each vendor.
    cursors: BTreeMap<VendorId, balance::Cursor>,
    /// Rebalancing of a large cluster pauses until then.
    balance_paused_until: MonotonicTime,
    /// The operator's controls as of the last step.
    controls: MoveControlsRow,
    /// Both limiters start empty, so that a leader change allows no extra burst. Failed moves are not refunded,
    /// because they have used the network too.
    repair_throttle: RateLimiter,
    rebalance_throttle: RateLimiter,
}

/// The inputs for one planning step. In a large cluster, the vendors are a few seconds older than `rows`.
struct PlannerInputs<'a, R> {
    context: &'a TaskContext<'a>,
    rows: &'a R,
    vendors: &'a Vendors,
    roster: &'a Roster,
    now: MonotonicTime,
}

/// The result of a planning step.
enum PlanOutcome {
    /// No more moves can start now, or none are needed.
    Enough,
    /// There are more chunks to examine.
    More,
    /// This command must be committed first.
    Command(Box<Command>, PendingMoveCommand),
}

impl Task for MovePlanner {
    fn next(&mut self, context: &TaskContext<'_>) -> Result<TaskAction, Error> {
        let now = context.metad.clock().now();
        // Lock before taking the snapshot, so that every move that is no longer in flight is reflected in the
        // snapshot.
        let mut inner = context.leadership.moves.lock();
        if (self.idle).is_some_and(|idle| now.since(idle) < RESCAN_INTERVAL) {
            return Ok(TaskAction::Idle);
        }
        self.idle = None;
        let state = context.metad.stale();
        let rows = state.snapshot();
        let timeouts = context.metad.config().vendor_timeouts();
        let roster = match context.leadership.roster() {
            Some(roster) => roster,
            None => Arc::new(Roster::read(&rows, &context.leadership.soft, timeouts)?),
        };
        let vendors = &roster.vendors;
        inner.abort_stalled(now, |vendor| {
            let view = vendors.get(vendor);
            view.is_some_and(|view| view.row.state == VendorState::Healthy)
        });
        self.apply_controls(move_controls::get(&rows)?, &mut inner, now);
        let inputs = PlannerInputs {
            context,
            rows: &rows,
            vendors,
            roster: &roster,
            now,
        };
        let outcome = match self.keep_alive(&inner, &inputs) {
            Some((command, pending)) => PlanOutcome::Command(Box::new(command), pending),
            None => self.plan(&inputs, &mut inner)?,
        };
        let (command, pending) = match outcome {
            PlanOutcome::Command(command, pending) => (command, pending),
            PlanOutcome::More => return Ok(TaskAction::Continue),
            PlanOutcome::Enough => {
                let idle = inner.len() == 0;
                let unused = match inner.session {
                    Some(session) => {
                        (inner.leases.take_unused(vendors.now, idle)).map(|lease| (session, lease))
                    }
                    None => None,
                };
                let Some((session, lease)) = unused else {
                    self.idle = idle.then_some(now);
                    return Ok(TaskAction::Idle);
                };
                let command = self.in_session(session, SessionCommand::ReturnLease { lease });
                (Box::new(command), PendingMoveCommand::Other)
            }
        };
        self.pending = pending;
        Ok(TaskAction::Step(*command))
    }

    fn handle_reply(&mut self, context: &TaskContext<'_>, reply: Reply) -> bool {
        let now = context.metad.clock().now();
        let mut inner = context.leadership.moves.lock();
        match (std::mem::take(&mut self.pending), reply) {
            (PendingMoveCommand::OpenSession, Reply::Session(session)) => {
                tracing::debug!(%session, "opened the leader's session for moves");
                inner.session = Some(session);
                inner.leases.clear();
                (self.sequence, self.renewed) = (0, now);
            }
            (PendingMoveCommand::RenewLease(lease), Reply::Deadline(deadline)) => {
                inner.leases.renewed(lease, deadline)
            }
            (PendingMoveCommand::RenewLease(lease), Reply::Refused(rejection)) => {
                // Mark the lease as expired. Otherwise its renewal would be retried ahead of all other work.
                tracing::debug!(%rejection, %lease, "lease for moves ended early");
                inner.leases.renewed(lease, ClusterTime::default());
                forget_ended_session(&mut inner, &rejection);
            }
            (PendingMoveCommand::Allocate { class, rows, .. }, Reply::Lease { lease, deadline }) => {
                inner.leases.add(lease, class, deadline, rows);
            }
            (PendingMoveCommand::Allocate { class, targets, .. }, Reply::Refused(rejection)) => {
                tracing::debug!(%rejection, class, "cannot lease space for moves");
                inner.leases.record_rejection(&class, targets, now);
                forget_ended_session(&mut inner, &rejection);
            }
            (_, Reply::Refused(rejection)) => {
                // The FAT has changed since the snapshot, which is harmless.
                tracing::debug!(%rejection, "move command was rejected");
                forget_ended_session(&mut inner, &rejection);
                return false;
            }
            (_, _) => {}
        }
        true
    }
}

/// Forgets the session and its leases if the session has ended, because it expired or another leader opened
/// its own.
fn forget_ended_session(inner: &mut Inner, rejection: &Rejection) {
    if *rejection == Rejection::SessionGone {
        inner.session = None;
        inner.leases.clear();
    }
}

impl MovePlanner {
    fn in_session(&mut self, session: SessionId, command: SessionCommand) -> Command {
        let sequence = self.sequence;
        self.sequence += 1;
        Command::InSession {
            session,
            sequence,
            command,
        }
    }

    /// Returns the command that renews the session or a lease of the moves in flight, if a renewal is due.
    fn keep_alive(
        &mut self,
        inner: &Inner,
        inputs: &PlannerInputs<'_, impl Read>,
    ) -> Option<(Command, PendingMoveCommand)> {
        let session = inner.session.filter(|_| inner.len() > 0)?;
        if inputs.now.since(self.renewed) >= SESSION_RENEWAL_INTERVAL {
            self.renewed = inputs.now;
            let command = Command::RenewSession {
                session,
                acknowledged_below: self.sequence,
                observed_index: u64::MAX,
            };
            return Some((command, PendingMoveCommand::RenewSession));
        }
        let lease = inner.leases.to_renew(inputs.vendors.now)?;
        let renewal = SessionCommand::RenewLease {
            lease,
            duration_ms: 2 * LEASE_MS,
        };
        Some((
            self.in_session(session, renewal),
            PendingMoveCommand::RenewLease(lease),
        ))
    }

    fn apply_controls(&mut self, controls: MoveControlsRow, inner: &mut Inner, now: MonotonicTime) {
        if controls.repair != self.controls.repair {
            // The recorded reasons for skipping chunks are out of date.
            (self.scan, self.lookahead, self.pass_ended) = (RepairQueueScan::default(), None, None);
            inner.waiting.clear();
            inner.estimate.reset_rate();
        }
        self.controls = controls;
        self.repair_throttle
            .set_rate(controls.repair.limit, RATE_LIMIT_BURST, now);
        self.rebalance_throttle
            .set_rate(controls.rebalance.limit, RATE_LIMIT_BURST, now);
    }

    /// Starts moves until a command is needed or enough are in flight. Plans each kind of move in order of
    /// urgency.
    fn plan(
        &mut self,
        inputs: &PlannerInputs<'_, impl Read>,
        inner: &mut Inner,
    ) -> Result<PlanOutcome, Error> {
        let mut outcome = self.plan_repair(inputs, inner)?;
        if matches!(outcome, PlanOutcome::Enough) {
            outcome = self.plan_offloading(inputs, inner)?;
        }
        if matches!(outcome, PlanOutcome::Enough) {
            outcome = self.plan_off_site(inputs, inner)?;
        }
        if matches!(outcome, PlanOutcome::Enough) {
            outcome = self.plan_balance(inputs, inner)?;
        }
        if matches!(outcome, PlanOutcome::Enough) {
            outcome = self.plan_retained(inputs, inner)?;
        }
        Ok(outcome)
    }

    /// Adapts the scan to changes in the queue. Returns false during the pause between two passes.
    fn prepare_scan(
        &mut self,
        inputs: &PlannerInputs<'_, impl Read>,
        inner: &mut Inner,
    ) -> Result<bool, Error> {
        if inputs.roster.expected_back.is_empty() {
            // The pass that would correct these counts may last as long as the repair itself.
            (inner.postponed, self.scan.postponed) = (0, 0);
        }
        let counts = query::chunk_counts(inputs.rows)?;
        if counts.last + counts.degraded == 0 {
            inner.estimate.reset_rate();
        }
        let pause = pause_between_passes(&counts, inner.postponed);
        if (self.pass_ended).is_some_and(|pass_ended| inputs.now.since(pass_ended) < pause) {
            return Ok(false);
        }
        self.pass_ended = None;
        // During a look-ahead, the scan position is temporary.
        if self.lookahead.is_none() {
            self.scan.reopen_last_copies(counts.last);
        }
        Ok(true)
    }

    /// Starts the moves that chunks in the queue need.
    fn plan_repair(
        &mut self,
        inputs: &PlannerInputs<'_, impl Read>,
        inner: &mut Inner,
    ) -> Result<PlanOutcome, Error> {
        if !self.prepare_scan(inputs, inner)? {
            return Ok(PlanOutcome::Enough);
        }
        let scale = inputs.roster.move_scale();
        let noun = crate::leader::disks::noun(inputs.vendors.all.iter().map(|view| &view.row), &[]);
        // A lost chunk can still have shards, which a drain must move.
        let drains_shards = inputs.roster.is_draining && may_have_shards(inputs.rows)?;
        let lost = drains_shards.then_some(Health::Lost);
        for health in [Health::Last, Health::Degraded, Health::Misplaced]
            .into_iter()
            .chain(lost)
        {
            if inner.len() >= IN_FLIGHT_MAX {
                self.end_lookahead(inputs.now);
                return Ok(PlanOutcome::Enough);
            }
            if self.scan.finished.contains(&health) {
                continue;
            }
            let after = self.scan.after.get(&health).copied();
            let mut page = query::unhealthy(inputs.rows, health, after, (PAGE / scale).max(PAGE_MIN))?;
            let Some((last, _)) = page.last().copied() else {
                self.scan.finish(health);
                continue;
            };
            let mut with_surplus = Vec::new();
            let (mut busy, mut throttled, mut postponed) = (false, false, 0);
            let waiting_before = self.scan.waiting.clone();
            page.retain(|(place, _)| !inner.is_moving(*place));
            for (place, _) in page {
                let Some(chunk) = chunks::get(inputs.rows, place)? else {
                    continue;
                };
                if inputs.is_postponed(&chunk)? {
                    postponed += 1;
                    continue;
                }
                let need = match inputs.need(&chunk)? {
                    Need::Nothing => continue,
                    Need::Blocked(_) if health == Health::Lost => continue,
                    Need::TrimSurplus => {
                        with_surplus.push(place);
                        continue;
                    }
                    Need::DropCopy { .. } | Need::Copy { .. } | Need::Rebuild { .. }
                        if self.controls.repair.paused =>
                    {
                        self.count_waiting("repair is paused");
                        continue;
                    }
                    Need::Copy { .. } | Need::Rebuild { .. } if !self.repair_throttle.allows() => {
                        throttled = true;
                        break;
                    }
                    Need::DropCopy { copy, vendor } => {
                        let command = Command::DropCopy { place, copy, vendor };
                        self.scan.after.insert(health, place);
                        return Ok(PlanOutcome::Command(Box::new(command), PendingMoveCommand::Other));
                    }
                    Need::Blocked(obstacle) => {
                        self.count_waiting(&obstacle.describe(noun));
                        continue;
                    }
                    need @ (Need::Copy { .. } | Need::Rebuild { .. }) => need,
                };
                let Some(attempt) = self.start_repair(inputs, inner, (place, &chunk), need)? else {
                    continue;
                };
                match self.record_attempt(attempt, noun) {
                    Ok(is_busy) => busy |= is_busy,
                    // The same chunk is planned again after the command.
                    Err((command, pending)) => return Ok(PlanOutcome::Command(command, pending)),
                }
            }
            if !with_surplus.is_empty() {
                // The remaining chunks are found again in the next step.
                with_surplus.truncate(CHUNKS_PER_SCAN_STEP);
                let command = Box::new(Command::RemoveSurplusCopies(with_surplus));
                return Ok(PlanOutcome::Command(command, PendingMoveCommand::Other));
            }
            if throttled {
                self.wait_for_allowance(inner, waiting_before, inputs.now);
                return Ok(PlanOutcome::Enough);
            }
            if busy && self.lookahead.is_none() {
                if inputs.now.since(self.lookahead_ended) < LOOKAHEAD_INTERVAL {
                    // Retry these chunks after a vendor has reported the result of its moves.
                    return Ok(PlanOutcome::Enough);
                }
                self.lookahead = Some((self.scan.clone(), 0));
            }
            self.scan.after.insert(health, last);
            self.scan.postponed += postponed;
            if let Some((_, pages)) = &mut self.lookahead {
                *pages += 1;
                if *pages >= LOOKAHEAD_PAGES * scale {
                    *pages = 0;
                    self.scan.finished.push(health);
                }
            }
            return Ok(PlanOutcome::More);
        }
        if !self.end_lookahead(inputs.now) {
            let scan = std::mem::take(&mut self.scan);
            (inner.waiting, inner.postponed) = (scan.waiting, scan.postponed);
            self.pass_ended = Some(inputs.now);
        }
        Ok(PlanOutcome::Enough)
    }

    /// Records the attempt to start a repair move. Returns whether the vendors are busy, or the command that
    /// must be committed first.
    fn record_attempt(
        &mut self,
        attempt: SendOutcome,
        noun: &str,
    ) -> Result<bool, (Box<Command>, PendingMoveCommand)> {
        match attempt {
            SendOutcome::Started { bytes } => self.repair_throttle.charge(bytes),
            SendOutcome::Busy => return Ok(true),
            SendOutcome::NoSpace => self.count_waiting(&Obstacle::NoSpace(Vec::new()).describe(noun)),
            SendOutcome::Failed => self.count_waiting("recent transfers failed"),
            SendOutcome::NoRebuilder => {
                self.count_waiting(&format!("no eligible {noun} has reported to this leader yet"));
            }
            SendOutcome::NeedsCommand(command, pending) => return Err((command, pending)),
        }
        Ok(false)
    }

    /// Handles a scan that the rate limit has stopped at a page that will be read again. `waiting` holds the
    /// counts from before that page.
    fn wait_for_allowance(&mut self, inner: &mut Inner, waiting: BTreeMap<String, u64>, now: MonotonicTime) {
        let counted = std::mem::replace(&mut self.scan.waiting, waiting);
        self.end_lookahead(now);
        if now.since(*self.scan.throttled.get_or_insert(now)) >= THROTTLED_SCAN_TIMEOUT {
            inner.waiting = counted;
            self.scan = RepairQueueScan::default();
        }
    }

    /// Ends a look-ahead, and returns to the first chunk whose vendors were busy. Returns false if no
    /// look-ahead was running.
    fn end_lookahead(&mut self, now: MonotonicTime) -> bool {
        let Some((scan, _)) = self.lookahead.take() else {
            return false;
        };
        (self.scan, self.lookahead_ended) = (scan, now);
        true
    }

    fn count_waiting(&mut self, reason: &str) {
        match self.scan.waiting.get_mut(reason) {
            Some(chunks) => *chunks += 1,
            None => drop(self.scan.waiting.insert(reason.to_owned(), 1)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Health, RepairQueueScan};

    #[test]
    fn new_last_copy_chunk_does_not_wait_for_end_of_pass() {
        let mut scan = RepairQueueScan::default();
        scan.reopen_last_copies(2);
        scan.waiting.insert("no space".to_owned(), 2);
        scan.finish(Health::Last);
        for count in [2, 1] {
            scan.reopen_last_copies(count);
            assert_eq!(scan.finished, [Health::Last]);
        }
        scan.reopen_last_copies(2);
        assert!(scan.finished.is_empty());
        scan.waiting.insert("no space".to_owned(), 3);
        scan.finish(Health::Last);
        assert_eq!(scan.waiting["no space"], 2);
    }
}
