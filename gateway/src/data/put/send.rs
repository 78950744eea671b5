//! Third step: a chunk goes out to its vendors, along a chain or directly, and every copy that does not get its
//! receipt goes to the next best vendor, within bounds. A copy that was lost between two vendors is first sent again,
//! directly, under its own name: a vendor that has it already answers the same. After the write quorum, slow
//! copies are waited for only during a grace period (`grace.rs`).

use crate::cluster::flow::Permit;
use crate::cluster::paths::{Fault, Ranking, Transfer, Way};
use crate::cluster::rooms::Placement;
use crate::data::chunker::SealedChunk;
use crate::data::engine::Engine;
use crate::data::put::chain;
use crate::data::put::choose::{Placed, Wanted, place, take_room};
use crate::data::put::grace::{Grace, is_quorum};
use crate::data::put::leg::{Event, Events, Leg};
use crate::data::put::plan::Plan;
use crate::data::put::validate::{ReceiptFault, SentCopy, Validated, ValidatedCopy, validate};
use crate::data::put::weigh::Weighing;
use crate::error::Error;
use crate::limits::{CHUNK_RESTARTS, RESENDS_PER_CHUNK, RESTART_PAUSE};
use futures::StreamExt as _;
use futures::stream::SelectAll;
use std::time::Duration;
use ullage_model::fat::rows::{ChunkNote, Selection, VendorState};
use ullage_model::ids::{ChunkId, CopyId, Digest, VendorId};
use ullage_model::rejection::{Rejection, ReservationProblem};
use ullage_model::wire::chunk::{ChunkHeader, ChunkRefusal, Hop, HopReport, SignedReceipts};

/// Stores the copies of `chunk`: all of them, or at least its write quorum if vendors are offline or slow.
///
/// # Errors
/// When the class has no room, or vendors failed more often than is tried.
pub async fn send(engine: &Engine, plan: &Plan, chunk: &SealedChunk) -> Result<Validated, Error> {
    let mut sent = send_as_planned(engine, plan, chunk).await;
    if let Some(elsewhere) = sent.as_ref().err().and_then(|error| plan.elsewhere(error)) {
        sent = send_as_planned(engine, &elsewhere, chunk).await;
    }
    let metrics = &engine.context.metrics;
    match sent {
        Ok(_) => metrics.chunks_stored.inc(),
        Err(_) => metrics.chunks_failed.inc(),
    }
    sent
}

async fn send_as_planned(engine: &Engine, plan: &Plan, chunk: &SealedChunk) -> Result<Validated, Error> {
    let digest = chunk.digest();
    let mut restarts = 0;
    loop {
        let probed = take_room(engine, plan, chunk.plaintext_bytes).await?;
        let mut sending = Sending::new(engine, plan, chunk, digest, probed.chunk);
        let error = match sending.run(probed, restarts > 0).await {
            Ok(validated) => return Ok(validated),
            Err(error) => error,
        };
        // A new id: what the vendors tried under the old one, whose copies may yet be written, does not matter.
        restarts += 1;
        if restarts > CHUNK_RESTARTS || !matches!(error, Error::NotStored(_)) {
            return Err(error);
        }
        tracing::debug!(blob = %plan.blob, index = chunk.index, %error, "sending a chunk again under a new id");
        tokio::time::sleep(RESTART_PAUSE).await;
    }
}

/// One chunk id on its way.
struct Sending<'a> {
    engine: &'a Engine,
    plan: &'a Plan,
    chunk: &'a SealedChunk,
    digest: Digest,
    id: ChunkId,
    waiting: Vec<Waiting>,
    done: Vec<ValidatedCopy>,
    tried: Vec<VendorId>,
    legs: Vec<Leg>,
    legs_started: usize,
    events: SelectAll<Events>,
    resends: usize,
    /// Vendors that are there, but were too busy or had no room for it.
    refused: Vec<VendorId>,
    /// Vendors whose copies were abandoned after the grace period.
    slow: Vec<VendorId>,
    /// Set once the write quorum is stored while other copies are missing.
    grace: Option<Grace>,
    /// Copies that the chunk is to have: fewer than the class wants while vendors are offline or slow.
    copies: usize,
    /// The vendors that came into question first.
    ranking: Ranking,
    last_fault: String,
}

/// A copy that has no receipt yet.
struct Waiting {
    placement: Placement,
    /// When it was queued, and later when it was sent.
    since: Duration,
    leg: usize,
    /// Another hop passes it on.
    relayed: bool,
    _in_flight: InFlight,
}

impl<'a> Sending<'a> {
    fn new(engine: &'a Engine, plan: &'a Plan, chunk: &'a SealedChunk, digest: Digest, id: ChunkId) -> Self {
        Self {
            engine,
            plan,
            chunk,
            digest,
            id,
            waiting: Vec::new(),
            done: Vec::new(),
            tried: Vec::new(),
            legs: Vec::new(),
            legs_started: 0,
            events: SelectAll::new(),
            resends: 0,
            refused: Vec::new(),
            slow: Vec::new(),
            grace: None,
            copies: plan.class.copies as usize,
            ranking: Ranking::default(),
            last_fault: String::new(),
        }
    }

    async fn run(&mut self, probed: Placed, direct: bool) -> Result<Validated, Error> {
        self.copies = probed.placements.len();
        self.ranking = probed.ranking;
        let routes = if direct {
            chain::direct(probed.placements)
        } else {
            let (view, bytes) = (self.plan.session.view(), self.chunk.plaintext_bytes);
            chain::routes(&self.engine.context, &view, probed.placements, bytes).await
        };
        let began = self.now();
        for route in routes {
            self.start_leg(route);
        }
        while self.done.len() < self.copies {
            let event = match self.next_timeout() {
                Some(left) => tokio::time::timeout(left, self.events.next()).await,
                None => Ok(self.events.next().await),
            };
            match event {
                Ok(Some(event)) => self.take(event),
                Ok(None) => self.fail_all_waiting("its reports ended"),
                Err(_) => self.fail_overdue(),
            }
            self.abandon_slow_copies(began);
            self.legs
                .retain(|leg| self.waiting.iter().any(|it| it.leg == leg.number));
            self.replace_missing().await?;
        }
        if self.copies < self.plan.class.copies as usize {
            self.engine.context.metrics.chunks_short.inc();
        }
        let note = ChunkNote {
            selection: self.selection(),
        };
        let done = std::mem::take(&mut self.done);
        let chunk = (self.id, self.chunk.plaintext_bytes, self.digest);
        Validated::new(chunk, note, done, self.copies)
            .ok_or_else(|| Error::NotStored("too few copies".to_owned()))
    }

    /// The time until a leg is overdue or a grace period ends.
    fn next_timeout(&self) -> Option<Duration> {
        let now = self.now();
        let due = self.legs.iter().filter_map(|leg| leg.due(now));
        let grace_ends = self
            .waiting
            .iter()
            .filter_map(|it| Some(self.grace?.end(it.since)));
        let next = due.chain(grace_ends.filter(|end| *end > now)).min()?;
        Some(next.saturating_sub(now))
    }

    /// Starts the grace period at the write quorum, and gives up the copies that are too slow for it. Their vendors have done
    /// nothing wrong. What they have received is deleted when the lease closes.
    fn abandon_slow_copies(&mut self, began: Duration) {
        if self.waiting.is_empty() || self.done.len() < self.plan.class.least as usize {
            return;
        }
        let now = self.now();
        let stored: Vec<VendorId> = self.done.iter().map(ValidatedCopy::vendor).collect();
        if !is_quorum(&self.plan.class, &self.plan.session.view(), &stored) {
            return;
        }
        let grace = *self.grace.get_or_insert_with(|| Grace::new(began, now));
        let (context, legs) = (&self.engine.context, &self.legs);
        self.waiting.retain(|it| {
            let vendor = it.placement.vendor;
            let leg = legs.iter().find(|leg| leg.number == it.leg);
            let Some(leg) = leg.filter(|leg| grace.abandons(leg, vendor, it.since, now)) else {
                return true;
            };
            if !leg.is_queued() && !it.relayed {
                context
                    .paths
                    .outwaited(vendor, Way::Write, now, now.saturating_sub(it.since));
            }
            tracing::debug!(%vendor, chunk = %self.id, "leaving a slow copy to repair");
            context.metrics.copies_abandoned.inc();
            self.slow.push(vendor);
            self.copies -= 1;
            false
        });
    }

    /// How its vendors were selected, for the chunk's row.
    fn selection(&self) -> Selection {
        let view = self.plan.session.view();
        let stored: Vec<VendorId> = self.done.iter().map(ValidatedCopy::vendor).collect();
        let what = Weighing {
            ranking: &self.ranking,
            stored: &stored,
            tried: &self.tried,
            slow: &self.slow,
        };
        what.selection(&self.plan.class, &view, &self.engine.context.paths)
    }

    /// Sends the chunk along `placements`, as soon as the first vendor's link has capacity.
    fn start_leg(&mut self, placements: Vec<Placement>) {
        let number = self.legs_started;
        self.legs_started += 1;
        let route: Vec<VendorId> = placements.iter().map(|it| it.vendor).collect();
        let bytes = self.chunk.stored.len() as u64;
        let Some(mut leg) = Leg::new(&self.engine.context, number, &route, bytes) else {
            return;
        };
        let now = self.now();
        for placement in placements {
            if !self.tried.contains(&placement.vendor) {
                self.tried.push(placement.vendor);
            }
            self.waiting.push(Waiting {
                relayed: leg.is_relayed(placement.vendor),
                _in_flight: InFlight::new(self.engine, placement.vendor),
                placement,
                since: now,
                leg: number,
            });
        }
        if let Some(permit) = leg.try_admit() {
            self.legs.push(leg);
            self.send_leg(number, permit);
        } else {
            self.events.push(leg.enqueue());
            self.legs.push(leg);
        }
    }

    /// Replaces grants that have come close to their deadline while their leg was queued.
    fn refresh_grants(&mut self, leg: usize) {
        let now = self.plan.session.now();
        for waiting in self.waiting.iter_mut().filter(|it| it.leg == leg) {
            waiting.placement.refresh(&self.plan.class, now);
        }
    }

    fn send_leg(&mut self, number: usize, permit: Permit) {
        let now = self.now();
        let Some(leg) = self.legs.iter_mut().find(|it| it.number == number) else {
            return;
        };
        let mut route = Vec::new();
        for waiting in self.waiting.iter_mut().filter(|it| it.leg == number) {
            waiting.since = now;
            waiting.placement.sent(now);
            route.push(Hop {
                vendor: waiting.placement.vendor,
                lease: waiting.placement.lease,
                grant: waiting.placement.grant.clone(),
            });
        }
        let header = ChunkHeader {
            owner: self.plan.session.id,
            chunk: self.id,
            route,
            pieces: self.plan.class.pieces,
            plaintext_bytes: self.chunk.plaintext_bytes,
            request_id: self.plan.request_id,
        };
        self.events
            .push(leg.send(permit, header, self.chunk, self.digest));
    }

    fn take(&mut self, event: Event) {
        match event {
            Event::Report(leg, report) => match report {
                HopReport::Stored { vendor, receipts } => self.receipt(vendor, &receipts),
                HopReport::Failed {
                    vendor,
                    from,
                    refusal,
                } => self.failed(leg, vendor, from, &refusal),
                HopReport::Progress {
                    vendor,
                    received_bytes,
                } => {
                    if let Some(leg) = self.legs.iter_mut().find(|it| it.number == leg) {
                        leg.progressed(vendor, received_bytes);
                    }
                }
            },
            Event::Admitted(leg, permit) => {
                self.refresh_grants(leg);
                self.send_leg(leg, permit);
            }
            Event::Refused(leg, refusal) => self.fail_leg(leg, &refusal),
            Event::Ended(leg) => self.fail_leg(leg, &ChunkRefusal::Cut),
        }
    }

    /// A hop says that it, or the one behind it, has not stored its copy.
    fn failed(&mut self, leg: usize, vendor: VendorId, from: Option<VendorId>, refusal: &ChunkRefusal) {
        // A leg that was given up may still speak of copies that are on another one now.
        let of_leg = |it: &Waiting| it.leg == leg && it.placement.vendor == vendor;
        let Some(at) = self.waiting.iter().position(of_leg) else {
            return;
        };
        let waiting = self.waiting.remove(at);
        let came_wrong = matches!(
            refusal,
            ChunkRefusal::Damaged
                | ChunkRefusal::Cut
                | ChunkRefusal::Header(_)
                | ChunkRefusal::Grant(_)
                | ChunkRefusal::Link(_)
        );
        if waiting.relayed && (from.is_some() || came_wrong) {
            self.send_again(waiting, refusal);
        } else {
            self.fail(waiting, from.is_none(), refusal);
        }
    }

    /// A copy did not come from one vendor to the next as it should: whoever of them is to blame, it is sent again,
    /// directly.
    fn send_again(&mut self, waiting: Waiting, why: &dyn std::fmt::Display) {
        self.tell_leg(waiting.leg, |leg| leg.lost(waiting.placement.vendor, why));
        let metrics = &self.engine.context.metrics;
        metrics.copies_resent.with_label_values(&["relay"]).inc();
        self.start_leg(vec![waiting.placement]);
    }

    /// Something became of a hop. When that shows which link of a chain broke, chains do without it for a while.
    fn tell_leg(&mut self, leg: usize, tell: impl FnOnce(&mut Leg)) {
        let Some(leg) = self.legs.iter_mut().find(|it| it.number == leg) else {
            return;
        };
        tell(leg);
        let Some((from, to, reason)) = leg.broken_link() else {
            return;
        };
        tracing::warn!(%from, %to, chunk = %self.id, reason, "a chunk did not come through between vendors");
        let context = &self.engine.context;
        let link = [from.0.to_string(), to.0.to_string()];
        context
            .metrics
            .links_failed
            .with_label_values(&[&link[0], &link[1]])
            .inc();
        for vendor in [from, to] {
            context.paths.relay_failed(vendor, self.now());
        }
    }

    fn receipt(&mut self, vendor: VendorId, receipts: &SignedReceipts) {
        // One that comes after its vendor was given up, or for somebody else, changes nothing.
        let Some(at) = self.position(vendor) else { return };
        let view = self.plan.session.view();
        let waiting = self.waiting.remove(at);
        let Some(info) = view.vendors.get(&vendor) else {
            // Nobody's key: nothing can be signed with it.
            return self.receipt_refused(waiting, ReceiptFault::Signature);
        };
        let sent = SentCopy {
            cluster: self.plan.session.cluster,
            session: self.plan.session.id,
            vendor,
            public_key: &info.row.public_key,
            copy: CopyId {
                chunk: self.id,
                lease: waiting.placement.lease,
            },
            digest: self.digest,
            plaintext_bytes: self.chunk.plaintext_bytes,
            pieces: self.plan.class.pieces,
        };
        match validate(&self.engine.verified, receipts, &sent) {
            Ok(receipt) => {
                self.stored(vendor, &waiting);
                self.tell_leg(waiting.leg, |leg| leg.stored(vendor));
                self.done.push(receipt.of(waiting.placement));
            }
            Err(fault) => self.receipt_refused(waiting, fault),
        }
    }

    fn stored(&self, vendor: VendorId, waiting: &Waiting) {
        let (context, now) = (&self.engine.context, self.now());
        let bytes = self.chunk.stored.len() as u64;
        context.metrics.sent_bytes.inc_by(bytes);
        let device_class = &waiting.placement.device_class;
        context.transfers.written(vendor, device_class, bytes);
        let took = now.saturating_sub(waiting.since);
        if waiting.relayed {
            context.paths.succeeded_by_relay(vendor, now, took);
            return;
        }
        let way = Way::Write;
        context
            .paths
            .succeeded(vendor, now, Transfer { way, bytes, took });
    }

    fn receipt_refused(&mut self, waiting: Waiting, fault: ReceiptFault) {
        let vendor = waiting.placement.vendor;
        let metrics = &self.engine.context.metrics;
        tracing::warn!(%vendor, chunk = %self.id, %fault, "a vendor's receipt does not count");
        metrics.receipts_refused.inc();
        self.last_fault = format!("{vendor}: {fault}");
        if waiting.relayed && matches!(fault, ReceiptFault::Signature | ReceiptFault::Layout(_)) {
            // A hop before it may have changed its receipt.
            self.send_again(waiting, &fault);
            return;
        }
        metrics.copies_resent.with_label_values(&["receipt"]).inc();
        if waiting.relayed {
            // It has signed for what it got, and a hop before it may have changed that. It holds something else under
            // the copy's name now, so the copy goes elsewhere or gets another name.
            self.tell_leg(waiting.leg, |leg| leg.lost(vendor, &fault));
        } else {
            self.engine.context.paths.failed(vendor, self.now(), Fault::Lied);
        }
    }

    /// A leg is over. The first hop is to blame, unless it has stored; what it should have passed on is sent again.
    fn fail_leg(&mut self, leg: usize, refusal: &ChunkRefusal) {
        while let Some(at) = self.waiting.iter().position(|it| it.leg == leg) {
            let waiting = self.waiting.remove(at);
            if waiting.relayed {
                self.send_again(waiting, refusal);
            } else {
                self.fail(waiting, true, refusal);
            }
        }
        self.legs.retain(|it| it.number != leg);
    }

    fn fail_all_waiting(&mut self, why: &str) {
        for waiting in std::mem::take(&mut self.waiting) {
            self.fail(waiting, true, &ChunkRefusal::Link(why.to_owned()));
        }
    }

    /// Legs that have stalled: the first hop that was not heard of is given up,
    /// what should have passed it goes on directly.
    fn fail_overdue(&mut self) {
        let now = self.now();
        let overdue: Vec<(usize, Duration)> = self
            .legs
            .iter_mut()
            .filter_map(|leg| leg.is_overdue(now).then_some((leg.number, leg.silence_limit())))
            .collect();
        let silent = ChunkRefusal::Link("nothing was heard of it in time".to_owned());
        for (leg, silence_limit) in overdue {
            if let Some(at) = self.waiting.iter().position(|it| it.leg == leg) {
                let waiting = self.waiting.remove(at);
                let (vendor, waited) = (waiting.placement.vendor, now.saturating_sub(waiting.since));
                let paths = &self.engine.context.paths;
                // The link may have stalled before this leg began.
                paths.outwaited(vendor, Way::Write, now, waited.max(silence_limit));
                paths.failed(vendor, now, Fault::Silent);
                if waiting.relayed {
                    // Not heard of may also be: not told of.
                    self.tell_leg(leg, |leg| leg.lost(vendor, &silent));
                }
                self.fail(waiting, false, &silent);
            }
            self.fail_leg(leg, &silent);
        }
    }

    fn fail(&mut self, mut waiting: Waiting, blamed: bool, refusal: &ChunkRefusal) {
        let vendor = waiting.placement.vendor;
        if blamed {
            self.tell_leg(waiting.leg, |leg| leg.failed(vendor));
        }
        let reason = reason(refusal);
        tracing::debug!(%vendor, chunk = %self.id, %refusal, blamed, "a copy was not stored");
        self.engine
            .context
            .metrics
            .copies_resent
            .with_label_values(&[reason])
            .inc();
        self.last_fault = format!("{vendor}: {refusal}");
        if matches!(
            refusal,
            ChunkRefusal::Overloaded | ChunkRefusal::Full { .. } | ChunkRefusal::LeaseClosed(_)
        ) {
            self.refused.push(vendor);
        }
        match refusal {
            ChunkRefusal::Full { .. } | ChunkRefusal::Grant(_) | ChunkRefusal::LeaseClosed(_) if blamed => {
                waiting.placement.exhausted();
            }
            // Refused before a byte was taken.
            ChunkRefusal::Overloaded | ChunkRefusal::NotReady if blamed => waiting.placement.refused(),
            _ => {}
        }
        if blamed {
            let fault = match refusal {
                ChunkRefusal::Overloaded | ChunkRefusal::NotReady | ChunkRefusal::Full { .. } => Fault::Busy,
                ChunkRefusal::LeaseClosed(_) => Fault::Busy,
                _ => Fault::Failed,
            };
            self.engine.context.paths.failed(vendor, self.now(), fault);
        }
    }

    /// Sends the copies that are neither stored nor on their way to the next best vendors, directly.
    async fn replace_missing(&mut self) -> Result<(), Error> {
        let there = self.done.len() + self.waiting.len();
        let missing = self.copies.saturating_sub(there);
        if missing == 0 {
            return Ok(());
        }
        match self.send_further(missing).await {
            Err(
                Error::NotStored(_)
                | Error::VendorsAway(_)
                | Error::Rejected(Rejection::Reservation {
                    problem: ReservationProblem::Short,
                    ..
                }),
            ) if there >= self.plan.class.least as usize
                && self.others_are_away()
                && self.has_proven_vendor() =>
            {
                // As many as the class needs at least. The others follow when vendors are there that can take them.
                tracing::debug!(chunk = %self.id, copies = there, fault = self.last_fault, "a chunk is stored short");
                self.copies = there;
                Ok(())
            }
            sent => sent,
        }
    }

    /// Whether a copy is stored at, or on its way to, a vendor that is not on probation.
    fn has_proven_vendor(&self) -> bool {
        let view = self.plan.session.view();
        let waiting = self.waiting.iter().map(|it| it.placement.vendor);
        let mut vendors = self.done.iter().map(ValidatedCopy::vendor).chain(waiting);
        vendors.any(|vendor| !view.trust.on_probation.contains(&vendor))
    }

    /// Whether all who have not taken it are away: only that excuses a copy.
    fn others_are_away(&self) -> bool {
        let (view, now) = (self.plan.session.view(), self.now());
        let paths = &self.engine.context.paths;
        self.refused
            .iter()
            .all(|vendor| paths.is_away(*vendor, view.state(*vendor), now))
    }

    async fn send_further(&mut self, missing: usize) -> Result<(), Error> {
        self.resends += missing;
        let others = self.plan.session.view();
        let untried = |vendor: &VendorId| {
            !self.tried.contains(vendor)
                && !matches!(others.state(*vendor), VendorState::Dead | VendorState::Revoked)
        };
        if self.resends > RESENDS_PER_CHUNK || !others.vendors.keys().any(untried) {
            return Err(Error::NotStored(self.last_fault.clone()));
        }
        let kept: Vec<VendorId> = self
            .done
            .iter()
            .map(ValidatedCopy::vendor)
            .chain(self.waiting.iter().map(|it| it.placement.vendor))
            .collect();
        let wanted = Wanted {
            copies: missing,
            least: missing,
            tried: &self.tried,
            kept: &kept,
        };
        let (placements, _) = place(self.engine, self.plan, self.chunk.plaintext_bytes, wanted)
            .await
            .map_err(|error| {
                match error {
                    // There is room, but not where it could help: the whole chunk may yet be placed.
                    Error::NoRoom(_) | Error::NotStored(_) => Error::NotStored(self.last_fault.clone()),
                    error => error,
                }
            })?;
        for placement in placements {
            self.start_leg(vec![placement]);
        }
        Ok(())
    }

    fn position(&self, vendor: VendorId) -> Option<usize> {
        let is_sent = |leg: usize| self.legs.iter().any(|it| it.number == leg && !it.is_queued());
        self.waiting
            .iter()
            .position(|it| it.placement.vendor == vendor && is_sent(it.leg))
    }

    fn now(&self) -> Duration {
        self.engine.context.clock.monotonic()
    }
}

fn reason(refusal: &ChunkRefusal) -> &'static str {
    match refusal {
        ChunkRefusal::Grant(_) => "grant",
        ChunkRefusal::LeaseClosed(_) => "lease_closed",
        ChunkRefusal::Header(_) => "header",
        ChunkRefusal::Damaged => "damaged",
        ChunkRefusal::Full { .. } => "full",
        ChunkRefusal::Devices(_) => "devices",
        ChunkRefusal::NotFound(_) | ChunkRefusal::CopyDamaged(_) => "copy",
        ChunkRefusal::Overloaded => "overloaded",
        ChunkRefusal::NotReady => "not_ready",
        ChunkRefusal::Cut => "cut",
        ChunkRefusal::Link(_) => "link",
    }
}

/// Counts a transfer in flight to a vendor.
struct InFlight {
    context: std::sync::Arc<crate::cluster::session::GatewayContext>,
    vendor: VendorId,
}

impl InFlight {
    fn new(engine: &Engine, vendor: VendorId) -> Self {
        engine.context.paths.began(vendor);
        Self {
            context: std::sync::Arc::clone(&engine.context),
            vendor,
        }
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.context.paths.ended(self.vendor);
    }
}
