//! Sends off-site copies. The friend fetches the shards or a copy like a rebuilder, so it may be outbound-only.
//!
//! Two scans go through the queue: one for the chunks that the running round waits for, and one for all others, which keeps the links
//! busy between rounds. These moves have their own slots and rate limit, so they delay no local move.

use super::rebuild::rank_sources;
use super::send::SendOutcome;
use super::{
    MovePlanner, PAGE, PendingMoveCommand, PlanOutcome, PlannerInputs, RATE_LIMIT_BURST, RESCAN_INTERVAL,
};
use crate::error::Error;
use crate::leader::moves::{InFlight, Inner, Order, Progress};
use std::cmp::Reverse;
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::command::Command;
use ullage_model::fat::moves::{self, VendorView};
use ullage_model::fat::off_site::{self, Moment};
use ullage_model::fat::off_site_queue as queue;
use ullage_model::fat::rows::{ChunkLocation, ErasureCode, MoveReason, StoredChunk, StripeShape};
use ullage_model::fat::{chunks, placement, query, restore};
use ullage_model::ids::VendorId;
use ullage_model::limits::CHUNKS_PER_SCAN_STEP;
use ullage_model::store::Read;
use ullage_model::units::disk_space;
use ullage_protocol::off_site::OffSiteObstacle;
use ullage_protocol::rebuild::{RebuildOrder, WHOLE_CHUNK};
use ullage_transport::rate_limiter::RateLimiter;

/// Enough to keep a link busy between two heartbeats. A friend that stalls holds no more than this.
const IN_FLIGHT_PER_FRIEND: usize = 16;
/// The pause after a pass, for each entry that it did not send. A full friend can leave a long queue.
const PAUSE_PER_SKIPPED_ENTRY: Duration = Duration::from_micros(200);
/// The shape under which a friend fetches a replicated chunk.
const ONE_COPY: StripeShape = StripeShape {
    data_shards: 1,
    parity_shards: 0,
    shard_frames: 0,
};

#[derive(Debug, Default)]
pub(super) struct OffSiteSender {
    round: Option<Moment>,
    /// For the chunks of that round, and for the others.
    scans: [QueueScan; 2],
    throttle: RateLimiter,
}

#[derive(Clone, Copy, Debug, Default)]
struct QueueScan {
    after: Option<ChunkLocation>,
    skipped: u32,
    /// Why this pass has last skipped a chunk.
    obstacle: Option<OffSiteObstacle>,
    paused_until: MonotonicTime,
}

impl MovePlanner {
    pub(super) fn plan_off_site(
        &mut self,
        inputs: &PlannerInputs<'_, impl Read>,
        inner: &mut Inner,
    ) -> Result<PlanOutcome, Error> {
        let state = off_site::get(inputs.rows)?;
        let round = state.round.map(|round| round.at);
        let sender = &mut self.off_site;
        sender
            .throttle
            .set_rate(state.limit, RATE_LIMIT_BURST, inputs.now);
        if state.queued == 0 || std::mem::replace(&mut sender.round, round) != round {
            sender.scans = Default::default();
            inner.off_site_obstacle.take_if(|_| state.queued == 0);
        }
        // After a restore, the friends may already have the queued chunks, and have yet to offer them.
        if state.queued == 0 || restore::needs_check(inputs.rows)? {
            return Ok(PlanOutcome::Enough);
        }
        let friends = || {
            state
                .friends
                .iter()
                .filter_map(|friend| inputs.vendors.get(*friend))
        };
        if !friends().any(|view| view.takes_copies(inputs.vendors.now)) {
            let has_friends = friends().any(|view| view.plan.drain.is_none());
            inner.off_site_obstacle = Some(if has_friends {
                OffSiteObstacle::Offline
            } else {
                OffSiteObstacle::NoFriend
            });
            return Ok(PlanOutcome::Enough);
        }
        let is_round_waiting = state.round.is_some_and(|round| round.waiting_chunks > 0);
        let is_due = |which: &usize| inputs.now >= self.off_site.scans[*which].paused_until;
        let Some(which) = (usize::from(!is_round_waiting)..2).find(is_due) else {
            return Ok(PlanOutcome::Enough);
        };
        let mut scan = self.off_site.scans[which];
        let round = round.filter(|_| which == 0);
        let outcome = self.scan_page(inputs, inner, &mut scan, round)?;
        if inputs.now < scan.paused_until && (which == 0 || !is_round_waiting) {
            inner.off_site_obstacle = scan.obstacle;
        }
        self.off_site.scans[which] = scan;
        Ok(outcome)
    }

    /// Works on the next page of the queue, or only on its entries that `round` waits for.
    fn scan_page(
        &mut self,
        inputs: &PlannerInputs<'_, impl Read>,
        inner: &mut Inner,
        scan: &mut QueueScan,
        round: Option<Moment>,
    ) -> Result<PlanOutcome, Error> {
        if scan.after.is_none() {
            *scan = QueueScan::default();
        }
        let page = queue::page(inputs.rows, scan.after, PAGE)?;
        if page.is_empty() {
            scan.after = None;
            scan.paused_until = inputs.now + RESCAN_INTERVAL + PAUSE_PER_SKIPPED_ENTRY * scan.skipped;
        }
        let mut with_surplus = Vec::new();
        let mut outcome = PlanOutcome::More;
        for (place, entry) in page {
            if round.is_none_or(|at| entry.delays(at)) && !inner.is_moving(place) {
                let chunk = chunks::require(inputs.rows, place)?;
                // Writing the row also drops the entry of a deleted chunk that only a cancelled round needed.
                let is_needless = chunk.retained.is_some()
                    && !self.off_site.round.is_some_and(|at| entry.is_awaited(at, &chunk));
                if is_needless || !queue::surplus(inputs.rows, place, &chunk, None)?.is_empty() {
                    with_surplus.push(place);
                } else {
                    match self.send_off_site(inputs, inner, (place, &chunk), None)? {
                        Ok(SendOutcome::Started { .. }) => {
                            inner.off_site_obstacle = scan.obstacle;
                            scan.after = Some(place);
                            continue;
                        }
                        Ok(SendOutcome::NeedsCommand(command, pending)) => {
                            outcome = PlanOutcome::Command(command, pending);
                            break;
                        }
                        Ok(SendOutcome::Busy) => {
                            outcome = PlanOutcome::Enough;
                            break;
                        }
                        Ok(SendOutcome::NoSpace) => scan.obstacle = Some(OffSiteObstacle::NoSpace),
                        Ok(SendOutcome::Failed | SendOutcome::NoRebuilder) => {
                            scan.obstacle = Some(OffSiteObstacle::Failed)
                        }
                        Err(obstacle) => scan.obstacle = Some(obstacle),
                    }
                }
            }
            scan.after = Some(place);
            scan.skipped = scan.skipped.saturating_add(1);
            if with_surplus.len() == CHUNKS_PER_SCAN_STEP {
                break;
            }
        }
        // A command for a lease is simply planned again.
        Ok(
            match with_surplus.is_empty() || matches!(outcome, PlanOutcome::Command(..)) {
                true => outcome,
                false => PlanOutcome::Command(
                    Box::new(Command::RemoveSurplusCopies(with_surplus)),
                    PendingMoveCommand::Other,
                ),
            },
        )
    }

    /// Starts the transfer of `chunk` to a friend that has no copy of it.
    pub(super) fn send_off_site(
        &mut self,
        inputs: &PlannerInputs<'_, impl Read>,
        inner: &mut Inner,
        (place, chunk): (ChunkLocation, &StoredChunk),
        instead_of: Option<VendorId>,
    ) -> Result<Result<SendOutcome, OffSiteObstacle>, Error> {
        let mut targets = match friends_for(inputs, chunk)? {
            Ok(targets) => targets,
            Err(obstacle) => return Ok(Err(obstacle)),
        };
        let mut sources = rank_sources(inputs, inner, chunk, &moves::sources(inputs.vendors, chunk));
        let needed = chunk.row.needed();
        if sources.len() < needed {
            return Ok(Err(OffSiteObstacle::Unreadable));
        }
        targets.retain(|to| !inner.has_failed(*to, *to, inputs.now));
        inner.rebuilders.keep_reliable(&mut targets, place, inputs.now);
        if targets.is_empty() {
            return Ok(Err(OffSiteObstacle::Failed));
        }
        let eligible = targets.len();
        targets.retain(|to| {
            inner.involving(*to).count() < IN_FLIGHT_PER_FRIEND && inner.can_receive(*to, inputs.now)
        });
        let is_any_busy = targets.len() < eligible;
        let can_send = sources[..needed]
            .iter()
            .all(|source| inner.can_send(source.2, inputs.now));
        if targets.is_empty() || !can_send || !self.off_site.throttle.allows() {
            return Ok(Ok(SendOutcome::Busy));
        }
        let contents = chunk.row.off_site_contents();
        let destination = match self.reserve(inputs, inner, (chunk, contents), targets)? {
            Ok(destination) => destination,
            Err(SendOutcome::NoSpace) if is_any_busy => return Ok(Ok(SendOutcome::Busy)),
            Err(outcome) => return Ok(Ok(outcome)),
        };
        let authorized = inputs.authorize_sources(inner, chunk, &mut sources, &destination, false);
        let stripe = chunk.row.stripe.as_ref();
        let order = Order::Rebuild(RebuildOrder {
            sources: authorized,
            header: destination.header,
            digest: contents.digest,
            code: stripe.map_or(ErasureCode::CauchyGf256, |stripe| stripe.code),
            shape: stripe.map_or(ONE_COPY, |stripe| stripe.shape),
            shard: WHOLE_CHUNK,
        });
        let bytes = order.transfer_bytes();
        self.off_site.throttle.charge(bytes);
        inner.begin(InFlight {
            place,
            chunk: chunk.row.chunk,
            shard: None,
            source: (sources[0].1, sources[0].2),
            placed: destination.placed,
            order,
            reason: MoveReason::OffSite,
            is_urgent: false,
            selection: destination.selection,
            instead_of,
            since: inputs.now,
            progress: Progress::default(),
            is_committing: false,
        });
        Ok(Ok(SendOutcome::Started { bytes }))
    }
}

/// What a friend must satisfy, and the obstacle if none does.
type Condition<'a> = (&'a dyn Fn(&VendorView) -> bool, OffSiteObstacle);

/// Returns the friends that could take `chunk`, starting with the one that has the most space.
fn friends_for(
    inputs: &PlannerInputs<'_, impl Read>,
    chunk: &StoredChunk,
) -> Result<Result<Vec<VendorId>, OffSiteObstacle>, Error> {
    let class = query::class(inputs.rows, &chunk.class)?;
    let rule = class
        .as_ref()
        .map_or_else(off_site::lease_rule, off_site::rule_for);
    let needed_bytes = disk_space(chunk.row.plaintext_bytes, rule.pieces);
    let mut friends = Vec::from_iter(
        off_site::get(inputs.rows)?
            .friends
            .iter()
            .filter_map(|friend| inputs.vendors.get(*friend)),
    );
    let has_copy = |view: &VendorView| chunk.row.copies.iter().any(|copy| copy.vendor == view.row.vendor);
    let leadership = inputs.context.leadership;
    // The FAT still lists a friend as online that has yet to report to a new leader.
    let has_reported = |view: &VendorView| leadership.soft.last_contact(view.row.vendor).is_some();
    let conditions: [Condition<'_>; 4] = [
        (
            &|view| placement::check_price_and_region(&rule, &view.row).is_ok() && view.plan.drain.is_none(),
            OffSiteObstacle::NoFriend,
        ),
        (
            &|view| view.free_for(&rule) >= needed_bytes || has_copy(view),
            OffSiteObstacle::NoSpace,
        ),
        (&|view| !has_copy(view), OffSiteObstacle::Replacing),
        (
            &|view| view.takes_copies(inputs.vendors.now) && has_reported(view),
            OffSiteObstacle::Offline,
        ),
    ];
    for (condition, obstacle) in conditions {
        friends.retain(|view| condition(view));
        if friends.is_empty() {
            return Ok(Err(obstacle));
        }
    }
    friends.sort_by_key(|view| Reverse(view.free_for(&rule)));
    Ok(Ok(friends.iter().map(|view| view.row.vendor).collect()))
}
