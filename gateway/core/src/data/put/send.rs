//! Step 3 of a PUT: sends a chunk to its vendors, along a chain or directly, and collects a receipt for each
//! copy.
//!
//! A copy that gets no valid receipt is sent to the next best vendor, up to `RESENDS_PER_CHUNK` times. A copy
//! that was lost between two vendors of a chain is first resent directly under the same copy ID, which is
//! safe because a vendor that already has it returns the same receipt. If the replacements fail too, the
//! whole chunk is sent again under a new chunk ID, without chains, up to `CHUNK_RESTARTS` times. A copy whose
//! vendor has stopped responding is sent to a spare vendor even before it fails (`send/race.rs`).
//!
//! A chunk can be stored with fewer copies than its class requires, but never with fewer than the write
//! quorum. Once the quorum is stored, slow copies get only a grace period (`grace.rs`). A copy that cannot be
//! placed is skipped only if no online vendor rejected it and at least one copy is at a vendor that is not on
//! probation. Repair adds the missing copies later.
//!
//! The stored copies must also survive the zone losses that the class promises (`zones.rs`), and the loss of a
//! machine (`machines.rs`). Until they do, slow copies are waited for. A stripe that cannot get there is
//! sent again with fewer data shards.
//!
//! Each shard of an erasure-coded chunk counts as a copy (`layout.rs`).

pub mod complete;
mod failures;
mod race;

use crate::cluster::flow::Permit;
use crate::cluster::leases::Placement;
use crate::cluster::paths::{Direction, Ranking, TransferSample};
use crate::data::chunker::SealedChunk;
use crate::data::engine::Engine;
use crate::data::put::chain;
use crate::data::put::choose::{PlacedChunk, keeps_runs, place, place_chunk};
use crate::data::put::grace::{Grace, is_quorum};
use crate::data::put::layout::{self, EncodedChunk};
use crate::data::put::plan::Plan;
use crate::data::put::select::CopiesNeeded;
use crate::data::put::selection_record::SelectionInput;
use crate::data::put::snapshot::Snapshot;
use crate::data::put::transfer::{Event, Events, Payload, WriteTransfer};
use crate::data::put::validate::{ValidatedChunk, ValidatedCopy, validate};
use crate::data::put::{machines, zones};
use crate::error::Error;
use crate::limits::{CHUNK_RESTART_DELAY, CHUNK_RESTARTS, RESENDS_PER_CHUNK};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::SelectAll;
use std::borrow::Cow;
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::fat::rows::{ChunkNote, ChunkRow, Selection, StripeShape, VendorState};
use ullage_model::ids::{ChunkId, CopyId, VendorId};
use ullage_model::rejection::{Rejection, ReservationProblem};
use ullage_protocol::chunk::{ChunkHeader, ChunkRejection, Hop, HopReport, SignedReceipts};
use ullage_protocol::receipt_verifier::{ReceiptFault, SentCopy};
use ullage_protocol::sequence::{Sequence, WaitFor};

/// How long a failed write waits to learn whether its class has changed.
const CLASS_REFRESH_TIMEOUT: Duration = Duration::from_secs(2);

/// Stores all copies of `chunk`, or at least its write quorum if vendors are offline or slow.
///
/// # Errors
/// Fails if the class has no space, or if vendors keep failing after all retries.
pub fn send<'a>(
    engine: &'a Engine,
    plan: &'a Plan,
    chunk: &'a SealedChunk,
) -> BoxFuture<'a, Result<ValidatedChunk, Error>> {
    Box::pin(async move {
        let lowered = plan.with_lowered_quorum();
        let plan = lowered.as_ref().unwrap_or(plan);
        let mut sent = send_as_planned(engine, plan, chunk).await;
        if matches!(sent, Err(Error::NotStored(_))) {
            // The class may have been changed through another gateway. If the refresh fails, the first error stands.
            let _ = tokio::time::timeout(CLASS_REFRESH_TIMEOUT, engine.keeper.refresh()).await;
            if let Some(current) = plan.with_lowered_quorum() {
                sent = send_as_planned(engine, &current, chunk).await;
            }
        }
        if let Some(fallback) = sent
            .as_ref()
            .err()
            .and_then(|error| plan.without_reservation(error))
        {
            sent = send_as_planned(engine, &fallback, chunk).await;
        }
        let metrics = &engine.context.metrics;
        match sent {
            Ok(_) => metrics.chunks_stored.inc(),
            Err(_) => metrics.chunks_failed.inc(),
        }
        sent
    })
}

async fn send_as_planned(engine: &Engine, plan: &Plan, chunk: &SealedChunk) -> Result<ValidatedChunk, Error> {
    let mut restarts = 0;
    let mut vendors_max = u32::MAX;
    loop {
        let shape = layout::available_shape(engine, plan, chunk.plaintext_bytes, vendors_max).await?;
        let encoded = EncodedChunk::new(engine, plan, chunk, shape).await?;
        let adapted = match plan.class.rule_for(encoded.shape()) {
            Cow::Borrowed(_) => None,
            Cow::Owned(rule) => Some(plan.with_rule(rule)),
        };
        let plan = adapted.as_ref().unwrap_or(plan);
        let shards = encoded.shape().map_or(0, StripeShape::shards);
        let placed = place_chunk(engine, plan, encoded.copy_plaintext_bytes(), shards).await?;
        // Shards differ from each other, so they cannot be sent along a chain.
        let direct = restarts > 0 || shards > 0;
        let mut sender = ChunkSender::new(engine, plan, &encoded, placed.chunk);
        sender.is_last_attempt = restarts == CHUNK_RESTARTS;
        let error = match sender.run(placed, direct).await {
            Ok(validated) => return Ok(validated),
            Err(error) => error,
        };
        // This is bounded without counting as a restart, because the stripe gets narrower each time.
        if let Some(vendors) = sender.narrow_to {
            vendors_max = vendors;
            continue;
        }
        drop(sender);
        // Restart under a new chunk ID, so that copies that vendors may still write under the old ID cannot
        // interfere.
        restarts += 1;
        if restarts > CHUNK_RESTARTS || !matches!(error, Error::NotStored(_)) {
            return Err(error);
        }
        tracing::debug!(blob = %plan.blob, index = chunk.index, %error, "resending chunk under a new ID");
        drop(encoded);
        tokio::time::sleep(CHUNK_RESTART_DELAY).await;
        // The vendors may have restarted at other addresses. If not, the retry can succeed without a new view.
        if let Err(error) = engine.keeper.refresh().await {
            tracing::debug!(%error, "cannot refresh the vendors' addresses before resending a chunk");
        }
    }
}

/// The state of sending a chunk under one chunk ID.
struct ChunkSender<'a> {
    engine: &'a Engine,
    plan: &'a Plan,
    chunk: &'a EncodedChunk,
    /// The chunk's row, without its copies.
    row: ChunkRow,
    pending: Vec<PendingCopy>,
    validated: Vec<ValidatedCopy>,
    tried: Vec<VendorId>,
    transfers: Vec<WriteTransfer>,
    transfers_started: usize,
    events: SelectAll<Events>,
    resends: usize,
    /// Vendors that responded, but were overloaded or had no space for the chunk.
    rejected_by: Vec<VendorId>,
    /// Vendors whose copies were abandoned after the grace period.
    slow: Vec<VendorId>,
    /// Set once the write quorum is stored while other copies are missing.
    grace: Option<Grace>,
    /// The target number of copies. It is below the replication factor while vendors are offline or slow.
    copies: usize,
    /// The candidate vendors, as ranked for the initial placement.
    ranking: Ranking,
    last_fault: String,
    /// The width of the next attempt, if this stripe would not survive the loss of a zone or machine.
    narrow_to: Option<u32>,
    race: Option<race::Race>,
    races_started: usize,
    is_last_attempt: bool,
}

/// A copy that has no receipt yet.
struct PendingCopy {
    placement: Placement,
    shard: Option<u8>,
    /// When the copy was queued. Reset when it is sent.
    since: MonotonicTime,
    transfer: usize,
    /// Whether an earlier hop forwards the copy to its vendor.
    relayed: bool,
    _in_flight: InFlight,
}

impl<'a> ChunkSender<'a> {
    fn new(engine: &'a Engine, plan: &'a Plan, chunk: &'a EncodedChunk, id: ChunkId) -> Self {
        Self {
            engine,
            plan,
            chunk,
            row: chunk.row(id),
            pending: Vec::new(),
            validated: Vec::new(),
            tried: Vec::new(),
            transfers: Vec::new(),
            transfers_started: 0,
            events: SelectAll::new(),
            resends: 0,
            rejected_by: Vec::new(),
            slow: Vec::new(),
            grace: None,
            copies: plan.class.copies as usize,
            ranking: Ranking::default(),
            last_fault: String::new(),
            narrow_to: None,
            race: None,
            races_started: 0,
            is_last_attempt: false,
        }
    }

    async fn run(&mut self, probed: PlacedChunk, direct: bool) -> Result<ValidatedChunk, Error> {
        self.copies = probed.placements.len();
        self.ranking = probed.ranking;
        self.check_domains(probed.placements.iter().map(|it| it.vendor))?;
        let routes = if direct {
            chain::direct(probed.placements)
        } else {
            let (view, bytes) = (self.plan.session.view(), self.row.plaintext_bytes);
            chain::routes(&self.engine.context, &view, probed.placements, bytes).await
        };
        let began = self.now();
        for route in routes {
            self.start_transfer(route);
        }
        while self.validated.len() < self.copies {
            let event = match self.next_timeout() {
                Some(left) => tokio::time::timeout(left, self.events.next()).await,
                None => Ok(self.events.next().await),
            };
            match event {
                Ok(Some(event)) => self.handle_event(event),
                Ok(None) => self.fail_all_pending("the report stream ended without a receipt"),
                Err(_) => self.fail_overdue(),
            }
            self.abandon_slow_copies(began);
            self.update_race();
            let raced = self.race.as_ref().map(|race| &race.original);
            self.transfers.retain(|transfer| {
                self.pending
                    .iter()
                    .chain(raced)
                    .any(|it| it.transfer == transfer.number)
            });
            self.events
                .extend(self.transfers.iter_mut().filter_map(WriteTransfer::ping_if_due));
            self.replace_missing().await?;
        }
        if self.copies < self.plan.class.copies as usize {
            self.engine.context.metrics.chunks_under_replicated.inc();
        }
        let note = ChunkNote {
            selection: self.selection(),
        };
        let done = std::mem::take(&mut self.validated);
        ValidatedChunk::new(self.row.clone(), note, done, self.copies)
            .ok_or_else(|| Error::NotStored("too few copies were stored".to_owned()))
    }

    /// Fails unless the chunk may be acknowledged once `holders` have stored it.
    fn check_domains(&mut self, holders: impl IntoIterator<Item = VendorId>) -> Result<(), Error> {
        let holders: Vec<VendorId> = holders.into_iter().collect();
        let Some(domains) = self.too_few_domains(&holders) else {
            return Ok(());
        };
        let rule = &self.plan.class;
        if rule.is_stripe() {
            let snapshot = Snapshot::take(self.engine, self.plan);
            let width = machines::width_max(&snapshot, rule, &self.broken_vendors());
            self.narrow_to = u32::try_from(width.min(holders.len()).min(rule.copies as usize - 1)).ok();
        }
        Err(Error::NotStored(format!(
            "the vendors that accepted a chunk are {domains} for class {}; see `ullage admin status`",
            self.plan.class.name
        )))
    }

    /// Describes the failure domains that `holders` do not cover well enough, if there are any.
    fn too_few_domains(&self, holders: &[VendorId]) -> Option<&'static str> {
        let (snapshot, rule) = (Snapshot::take(self.engine, self.plan), &self.plan.class);
        if !zones::is_safe(&snapshot, rule, holders, &self.failed_vendors()) {
            return Some("in too few zones");
        }
        (!machines::is_safe(
            &snapshot,
            rule,
            holders,
            &self.broken_vendors(),
            &self.rejected_by,
        ))
        .then_some("on too few machines or disks")
    }

    /// Returns the vendors that have stored a copy or are being sent one.
    fn holders(&self) -> Vec<VendorId> {
        let pending = self.pending.iter().map(|it| it.placement.vendor);
        self.validated
            .iter()
            .map(ValidatedCopy::vendor)
            .chain(pending)
            .collect()
    }

    fn failed_vendors(&self) -> Vec<VendorId> {
        let holders = self.holders();
        self.tried
            .iter()
            .copied()
            .filter(|vendor| !holders.contains(vendor))
            .collect()
    }

    /// Returns the failed vendors that were not merely overloaded, full or slow.
    fn broken_vendors(&self) -> Vec<VendorId> {
        let mut vendors = self.failed_vendors();
        vendors.retain(|vendor| !self.rejected_by.contains(vendor) && !self.slow.contains(vendor));
        vendors
    }

    /// Returns the time until the next transfer is overdue, a ping is due or a grace period ends.
    fn next_timeout(&self) -> Option<Duration> {
        let now = self.now();
        let due = self
            .transfers
            .iter()
            .flat_map(|transfer| transfer.deadline(now).into_iter().chain(transfer.ping_at()));
        let grace_ends = self
            .pending
            .iter()
            .filter_map(|it| Some(self.grace?.end(it.since)));
        let next = due.chain(grace_ends.filter(|end| *end > now)).min()?;
        Some(next.since(now))
    }

    /// Starts the grace period once the write quorum is stored, and aborts the copies that are too slow for
    /// it. This does not count as a failure of their vendors. Any data that they have received is deleted
    /// when the lease closes.
    fn abandon_slow_copies(&mut self, began: MonotonicTime) {
        if self.pending.is_empty() || self.validated.len() < self.plan.class.write_quorum as usize {
            return;
        }
        let now = self.now();
        let stored: Vec<VendorId> = self.validated.iter().map(ValidatedCopy::vendor).collect();
        let view = self.plan.session.view();
        if !is_quorum(&self.plan.class, &view, &stored) || self.too_few_domains(&stored).is_some() {
            return;
        }
        let grace = *self.grace.get_or_insert_with(|| Grace::new(began, now));
        let (context, transfers) = (&self.engine.context, &self.transfers);
        self.pending.retain(|it| {
            let vendor = it.placement.vendor;
            // A layout promises to survive any M disks from the acknowledgement on, so a slow disk is waited for.
            if view.is_disk(vendor) {
                return true;
            }
            let transfer = transfers.iter().find(|transfer| transfer.number == it.transfer);
            let Some(transfer) = transfer.filter(|transfer| grace.abandons(transfer, vendor, it.since, now))
            else {
                return true;
            };
            if !transfer.is_queued() && !it.relayed {
                context
                    .paths
                    .timed_out(vendor, Direction::Write, now, now.since(it.since));
            }
            tracing::debug!(%vendor, chunk = %self.row.chunk, "abandoning a slow copy; repair will replace it");
            context.metrics.copies_abandoned.inc();
            self.slow.push(vendor);
            self.copies -= 1;
            false
        });
    }

    /// Returns the record of how the vendors were selected, which is stored in the chunk's row.
    fn selection(&self) -> Selection {
        let view = self.plan.session.view();
        let stored: Vec<VendorId> = self.validated.iter().map(ValidatedCopy::vendor).collect();
        let input = SelectionInput {
            ranking: &self.ranking,
            stored: &stored,
            tried: &self.tried,
            slow: &self.slow,
        };
        input.selection(&self.plan.class, &view, &self.engine.context.paths)
    }

    /// Sends the chunk along `placements`, as soon as the first vendor's link has capacity.
    fn start_transfer(&mut self, placements: Vec<Placement>) {
        self.start_shard_transfer(placements, self.next_shard());
    }

    fn start_shard_transfer(&mut self, placements: Vec<Placement>, shard: Option<u8>) {
        let number = self.transfers_started;
        self.transfers_started += 1;
        let route: Vec<VendorId> = placements.iter().map(|it| it.vendor).collect();
        let bytes = self.chunk.stored(shard).len() as u64;
        let Some(mut transfer) = WriteTransfer::new(&self.engine.context, number, &route, bytes) else {
            return;
        };
        if self.is_last_attempt {
            transfer.allow_spin_up();
        }
        let now = self.now();
        for placement in placements {
            if !self.tried.contains(&placement.vendor) {
                self.tried.push(placement.vendor);
            }
            self.pending.push(PendingCopy {
                relayed: transfer.is_relayed(placement.vendor),
                _in_flight: InFlight::new(self.engine, placement.vendor),
                placement,
                shard,
                since: now,
                transfer: number,
            });
        }
        if let Some(permit) = transfer.try_admit() {
            self.transfers.push(transfer);
            self.send_transfer(number, permit);
        } else {
            self.events.push(transfer.enqueue());
            self.transfers.push(transfer);
        }
    }

    /// Returns the first shard that is neither stored nor in flight. Data shards come first, so that a chunk which
    /// lacks a vendor can still be read without decoding.
    fn next_shard(&self) -> Option<u8> {
        let stored = self.validated.iter().map(ValidatedCopy::shard);
        let taken = stored.chain(self.pending.iter().map(|it| it.shard));
        (0..self.row.shape()?.shards()).find(|shard| !taken.clone().any(|it| it == Some(*shard)))
    }

    /// Replaces access tokens that have come close to expiry while their transfer was queued.
    fn refresh_access_tokens(&mut self, transfer: usize) {
        let now = self.plan.session.now();
        for pending in self.pending.iter_mut().filter(|it| it.transfer == transfer) {
            pending.placement.refresh(&self.plan.class, now);
        }
    }

    fn send_transfer(&mut self, number: usize, permit: Permit) {
        let now = self.now();
        let Some(transfer) = self.transfers.iter_mut().find(|it| it.number == number) else {
            return;
        };
        let (mut route, mut shard) = (Vec::new(), None);
        for pending in self.pending.iter_mut().filter(|it| it.transfer == number) {
            shard = pending.shard;
            pending.since = now;
            pending.placement.sent(now);
            route.push(Hop {
                vendor: pending.placement.vendor,
                lease: pending.placement.lease,
                access_token: pending.placement.access_token.clone(),
            });
        }
        let (engine, plan) = (self.engine, self.plan);
        let payload = Payload::new(self.chunk.stored(shard), &engine.upload_memory, || {
            let view = plan.session.view();
            route
                .iter()
                .take_while(|hop| engine.context.agents.is_local(hop.vendor))
                .any(|hop| view.is_disk(hop.vendor))
        });
        let contents = self.row.contents_of(shard);
        // A vendor may wait for the upload's other chunks only if they will reach it, and soon.
        let may_wait = (self.ranking.chosen.len() <= self.copies
            || keeps_runs(plan, self.ranking.chosen.iter().map(|(vendor, _)| vendor)))
            && transfer.has_headroom(&permit);
        let header = ChunkHeader {
            owner: self.plan.session.id,
            chunk: contents.chunk,
            route,
            pieces: self.plan.class.pieces,
            plaintext_bytes: contents.plaintext_bytes,
            request_id: self.plan.request_id,
            sequence: plan.wait_for.map(|wait_for| Sequence {
                index: plan.index,
                wait_for: if may_wait { wait_for } else { WaitFor::Nothing },
            }),
        };
        self.events
            .push(transfer.send(permit, header, payload, contents.digest));
    }

    fn handle_event(&mut self, event: Event) {
        match event {
            Event::Report(transfer, report) => match report {
                HopReport::Stored { vendor, receipts } => self.handle_receipt(transfer, vendor, &receipts),
                HopReport::Failed {
                    vendor,
                    from,
                    refusal,
                } => self.failed(transfer, vendor, from, &refusal),
                HopReport::Progress {
                    vendor,
                    received_bytes,
                } => {
                    if let Some(transfer) = self.transfers.iter_mut().find(|it| it.number == transfer) {
                        transfer.progressed(vendor, received_bytes);
                    }
                }
            },
            Event::Admitted(transfer, permit) => {
                self.refresh_access_tokens(transfer);
                self.send_transfer(transfer, permit);
            }
            Event::Pinged(transfer, unresponsive) => self.pinged(transfer, unresponsive),
            Event::Refused(transfer, refusal) => self.fail_transfer(transfer, &refusal),
            Event::Ended(transfer) => self.fail_transfer(transfer, &ChunkRejection::Cut),
        }
    }

    fn handle_receipt(&mut self, transfer: usize, vendor: VendorId, receipts: &SignedReceipts) {
        self.cancel_spare_of(vendor);
        // Ignore a receipt from a vendor whose copy was already aborted, or that was never sent one.
        let Some(at) = self.position(vendor) else { return };
        let view = self.plan.session.view();
        let pending = self.pending.remove(at);
        let Some(info) = view.vendors.get(&vendor) else {
            // The vendor is unknown, so there is no public key to verify its signature with.
            return self.reject_receipt(pending, ReceiptFault::Signature);
        };
        let contents = self.row.contents_of(pending.shard);
        let sent = SentCopy {
            cluster: self.plan.session.cluster,
            session: self.plan.session.id,
            vendor,
            public_key: &info.row.public_key,
            copy: CopyId {
                chunk: contents.chunk,
                lease: pending.placement.lease,
            },
            digest: contents.digest,
            plaintext_bytes: contents.plaintext_bytes,
            pieces: self.plan.class.pieces,
        };
        let in_process = self
            .transfers
            .iter()
            .any(|it| it.number == transfer && it.calls_in_process(vendor));
        match validate(&self.engine.verified, receipts, &sent, in_process) {
            Ok(receipt) => {
                self.stored(vendor, &pending);
                self.update_transfer(pending.transfer, |transfer| transfer.stored(vendor));
                self.validated
                    .push(receipt.into_copy(pending.placement, pending.shard));
            }
            Err(fault) => self.reject_receipt(pending, fault),
        }
    }

    fn stored(&self, vendor: VendorId, pending: &PendingCopy) {
        let (context, now) = (&self.engine.context, self.now());
        let bytes = self.chunk.stored(pending.shard).len() as u64;
        context.metrics.sent_bytes.inc_by(bytes);
        let device_class = &pending.placement.device_class;
        context.transfers.written(vendor, device_class, bytes);
        let took = now.since(pending.since);
        if pending.relayed {
            context.paths.succeeded_by_relay(vendor, now, took);
            return;
        }
        let way = Direction::Write;
        context.paths.succeeded(
            vendor,
            now,
            TransferSample {
                direction: way,
                bytes,
                took,
            },
        );
    }

    /// Sends the copies that are neither stored nor in flight directly to the next best vendors.
    async fn replace_missing(&mut self) -> Result<(), Error> {
        let stored_or_pending = self.validated.len() + self.pending.len();
        let missing = self.copies.saturating_sub(stored_or_pending);
        if missing == 0 {
            return Ok(());
        }
        match self.send_replacements(missing).await {
            Err(
                Error::NotStored(_)
                | Error::VendorsOffline(_)
                | Error::Rejected(Rejection::Reservation {
                    problem: ReservationProblem::Short,
                    ..
                }),
            ) if stored_or_pending >= self.plan.class.write_quorum as usize
                && self.rejecting_vendors_are_offline()
                && self.has_proven_vendor() =>
            {
                // The write quorum is met. Repair adds the other copies when vendors are available for them.
                tracing::debug!(chunk = %self.row.chunk, copies = stored_or_pending, fault = self.last_fault, "storing an under-replicated chunk");
                self.copies = stored_or_pending;
            }
            sent => sent?,
        }
        self.check_domains(self.holders())
    }

    /// Returns whether a copy is stored at, or being sent to, a vendor that is not on probation.
    fn has_proven_vendor(&self) -> bool {
        let view = self.plan.session.view();
        self.holders()
            .iter()
            .any(|vendor| !view.trust.on_probation.contains(vendor))
    }

    /// Returns whether every vendor that rejected the chunk is now offline. Only then may a copy be skipped.
    fn rejecting_vendors_are_offline(&self) -> bool {
        let (view, now) = (self.plan.session.view(), self.now());
        let paths = &self.engine.context.paths;
        self.rejected_by
            .iter()
            .all(|vendor| paths.seems_offline(*vendor, view.state(*vendor), now))
    }

    async fn send_replacements(&mut self, missing: usize) -> Result<(), Error> {
        self.resends += missing;
        let view = self.plan.session.view();
        let untried = |vendor: &VendorId| {
            !self.tried.contains(vendor)
                && !matches!(view.state(*vendor), VendorState::Dead | VendorState::Revoked)
        };
        if self.resends > RESENDS_PER_CHUNK || !(view.is_partial || view.vendors.keys().any(untried)) {
            return Err(Error::NotStored(self.last_fault.clone()));
        }
        let kept = self.holders();
        let wanted = CopiesNeeded {
            copies: missing,
            write_quorum: missing,
            tried: &self.tried,
            failed: &self.broken_vendors(),
            holders: &kept,
        };
        let (placements, _) = place(self.engine, self.plan, self.chunk.copy_plaintext_bytes(), wanted)
            .await
            .map_err(|error| {
                match error {
                    // No suitable vendor has space for this copy, but a new placement of the whole chunk may
                    // still succeed.
                    Error::NoSpace(_) | Error::NotStored(_) => Error::NotStored(self.last_fault.clone()),
                    error => error,
                }
            })?;
        for placement in placements {
            self.start_transfer(vec![placement]);
        }
        Ok(())
    }

    fn position(&self, vendor: VendorId) -> Option<usize> {
        let is_sent = |transfer: usize| {
            self.transfers
                .iter()
                .any(|it| it.number == transfer && !it.is_queued())
        };
        self.pending
            .iter()
            .position(|it| it.placement.vendor == vendor && is_sent(it.transfer))
    }

    fn now(&self) -> MonotonicTime {
        self.engine.context.clock.monotonic()
    }
}

/// Counts a transfer to a vendor as in flight until dropped.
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
