//! Starts the rebuild of a lost shard: chooses the target, ranks the sources, and builds the order for the
//! target.
//!
//! The order lists every readable shard, so that the target can replace a source that fails without another
//! round trip. Only the best `k` count towards the load of their vendors.
//!
//! If the chunk lacks further shards, the same target decodes them too and forwards them, which saves `k` reads
//! for each.

use super::send::{Destination, MoveRoute, SendOutcome};
use super::{MovePlanner, PlannerInputs};
use crate::error::Error;
use crate::leader::moves::{Candidate, InFlight, Inner, Order, Progress};
use std::collections::{BTreeMap, BTreeSet};
use ullage_model::fat::moves::{self, Need};
use ullage_model::fat::rows::{ChunkLocation, CopyState, Health, MoveReason, StoredChunk, VendorState};
use ullage_model::ids::{CopyId, VendorId};
use ullage_model::store::Read;
use ullage_model::traffic::TrafficState;
use ullage_protocol::chunk::TokenAction;
use ullage_protocol::rebuild::{RebuildOrder, RebuildSource};

/// A missing shard, and the vendors that can take part in its rebuild.
struct RebuildRoute {
    shard: u8,
    /// The readable copies of other shards, with their vendors.
    sources: Vec<(CopyId, VendorId)>,
    /// The eligible targets, best first.
    targets: Vec<VendorId>,
    reason: MoveReason,
}

/// A readable shard: its number, its copy and its vendor.
type Source = (u8, CopyId, VendorId);

impl MovePlanner {
    /// Starts the move that `need` calls for. Returns `None` if it calls for none.
    pub(super) fn start_repair(
        &mut self,
        inputs: &PlannerInputs<'_, impl Read>,
        inner: &mut Inner,
        stored: (ChunkLocation, &StoredChunk),
        need: Need,
    ) -> Result<Option<SendOutcome>, Error> {
        match need {
            Need::Copy {
                sources,
                targets,
                reason,
                shard,
            } => {
                let route = MoveRoute {
                    sources,
                    targets,
                    reason,
                    instead_of: None,
                };
                self.send_or_rebuild(inputs, inner, stored, shard, route)
                    .map(Some)
            }
            Need::Rebuild {
                shard,
                sources,
                targets,
            } => {
                let route = RebuildRoute {
                    shard,
                    sources,
                    targets,
                    reason: MoveReason::Repair,
                };
                self.rebuild(inputs, inner, stored, route).map(Some)
            }
            _ => Ok(None),
        }
    }

    /// Starts the move of a copy, or of `shard`. A shard usually has one holder, which could block its own drain.
    /// If that vendor has failed its audits or a recent transfer, the shard is rebuilt from the others instead.
    fn send_or_rebuild(
        &mut self,
        inputs: &PlannerInputs<'_, impl Read>,
        inner: &mut Inner,
        (place, chunk): (ChunkLocation, &StoredChunk),
        shard: Option<u8>,
        route: MoveRoute,
    ) -> Result<SendOutcome, Error> {
        let is_unreliable = |&(_, from): &(CopyId, VendorId)| {
            inputs.vendors.get(from).is_some_and(|view| view.distrusted)
                || route
                    .targets
                    .iter()
                    .any(|to| inner.has_failed(from, *to, inputs.now))
        };
        if let Some(shard) = shard
            && route.sources.iter().all(is_unreliable)
        {
            let mut sources = moves::sources(inputs.vendors, chunk);
            sources.retain(|source| !route.sources.contains(source));
            let instead = RebuildRoute {
                shard,
                sources,
                targets: route.targets.clone(),
                reason: route.reason,
            };
            match self.rebuild(inputs, inner, (place, chunk), instead)? {
                SendOutcome::Failed | SendOutcome::NoRebuilder => {}
                outcome => return Ok(outcome),
            }
        }
        self.send(inputs, inner, (place, chunk), route)
    }

    /// Starts a rebuild if enough sources, a target and leased space are available.
    fn rebuild(
        &mut self,
        inputs: &PlannerInputs<'_, impl Read>,
        inner: &mut Inner,
        (place, chunk): (ChunkLocation, &StoredChunk),
        route: RebuildRoute,
    ) -> Result<SendOutcome, Error> {
        let (needed, now) = (chunk.row.needed(), inputs.now);
        let mut sources = rank_sources(inputs, inner, chunk, &route.sources);
        let Some(stripe) = chunk.row.stripe.as_ref().filter(|_| sources.len() >= needed) else {
            return Ok(SendOutcome::Failed);
        };
        let targets = match free_targets(inputs, inner, place, route.targets) {
            Ok(targets) => targets,
            Err(outcome) => return Ok(outcome),
        };
        if !sources[..needed]
            .iter()
            .all(|source| inner.can_send(source.2, now))
        {
            return Ok(SendOutcome::Busy);
        }
        let contents = chunk.row.contents_of(Some(route.shard));
        let destination = match self.reserve(inputs, inner, (chunk, contents), targets)? {
            Ok(destination) => destination,
            Err(outcome) => return Ok(outcome),
        };
        let forwarded = match self.reserve_forwarded(inputs, inner, chunk, (route.shard, &destination))? {
            Ok(forwarded) => forwarded,
            Err(outcome) => return Ok(outcome),
        };
        let (reader, is_urgent) = (destination.placed.vendor, inputs.is_urgent(chunk));
        let authorized = inputs.authorize_sources(inner, chunk, &mut sources, &destination, is_urgent);
        let plan = |shard, destination: Destination, source, kind: fn(RebuildOrder) -> Order| InFlight {
            place,
            chunk: chunk.row.chunk,
            shard: Some(shard),
            source,
            placed: destination.placed,
            order: kind(RebuildOrder {
                sources: authorized.clone(),
                header: destination.header,
                digest: chunk.row.contents_of(Some(shard)).digest,
                code: stripe.code,
                shape: stripe.shape,
                shard,
            }),
            reason: route.reason,
            is_urgent,
            selection: destination.selection,
            instead_of: None,
            since: now,
            progress: Progress::default(),
            is_committing: false,
        };
        let rebuild = plan(
            route.shard,
            destination,
            (sources[0].1, sources[0].2),
            Order::Rebuild,
        );
        let mut bytes = rebuild.order.transfer_bytes();
        for (shard, destination) in forwarded {
            let forward = plan(shard, destination, (rebuild.new_copy(), reader), Order::Forward);
            bytes += forward.order.transfer_bytes();
            inner.begin(forward);
        }
        inner.begin(rebuild);
        Ok(SendOutcome::Started { bytes })
    }

    /// Takes space for the other shards that `chunk` lacks besides `first`. If that needs a short wait, returns all
    /// space including that of `first`, so that the whole chunk is planned again. A shard that has no target, or
    /// would wait for a slow link, is left to a later rebuild.
    fn reserve_forwarded(
        &mut self,
        inputs: &PlannerInputs<'_, impl Read>,
        inner: &mut Inner,
        chunk: &StoredChunk,
        (first_shard, first): (u8, &Destination),
    ) -> Result<Result<Vec<(u8, Destination)>, SendOutcome>, Error> {
        let rebuilder = first.placed.vendor;
        let mut forwarded: Vec<(u8, Destination)> = Vec::new();
        // Each further target is chosen as if the earlier shards had been committed.
        let mut planned = chunk.clone();
        assume_committed(&mut planned, first_shard, first);
        while !inputs.is_postponed(&planned)?
            && let Need::Rebuild {
                shard, mut targets, ..
            } = inputs.need(&planned)?
            && shard != first_shard
            && forwarded.iter().all(|(other, _)| *other != shard)
        {
            targets.retain(|to| !inner.has_failed(rebuilder, *to, inputs.now));
            let is_fast = |vendor: &VendorId| inner.links.window(*vendor).is_some();
            let is_worth_waiting = is_fast(&rebuilder) && targets.iter().any(is_fast);
            targets.retain(|to| inner.can_receive(*to, inputs.now));
            let reserved = if targets.is_empty() || !inner.can_send(rebuilder, inputs.now) {
                Err(SendOutcome::Busy)
            } else {
                self.reserve(
                    inputs,
                    inner,
                    (&planned, chunk.row.contents_of(Some(shard))),
                    targets,
                )?
            };
            match reserved {
                Ok(next) => {
                    assume_committed(&mut planned, shard, &next);
                    forwarded.push((shard, next));
                }
                Err(SendOutcome::Busy) if !is_worth_waiting => break,
                Err(outcome @ (SendOutcome::Busy | SendOutcome::NeedsCommand(..))) => {
                    for taken in forwarded.iter().map(|(_, taken)| taken).chain([first]) {
                        inner.leases.put_back(&taken.placed, taken.space);
                    }
                    return Ok(Err(outcome));
                }
                Err(_) => break,
            }
        }
        Ok(Ok(forwarded))
    }
}

impl<R: Read> PlannerInputs<'_, R> {
    /// Moves the `sources` that have recently failed for the vendor of `destination` to the end, and allows it to read them all.
    pub(super) fn authorize_sources(
        &self,
        inner: &Inner,
        chunk: &StoredChunk,
        sources: &mut [Source],
        destination: &Destination,
        is_urgent: bool,
    ) -> Vec<RebuildSource> {
        let reader = destination.placed.vendor;
        sources.sort_by_key(|source| inner.has_failed(source.2, reader, self.now));
        let authorize = |&(shard, copy, vendor): &Source| {
            let contents = chunk.row.contents_of(Some(shard));
            let action = TokenAction::ReadShard {
                copy,
                reader,
                is_urgent,
            };
            RebuildSource {
                shard,
                vendor,
                copy,
                plaintext_bytes: contents.plaintext_bytes,
                digest: contents.digest,
                access_token: self.sign_token(destination.header.owner, vendor, action),
            }
        };
        sources.iter().map(authorize).collect()
    }
}

/// Changes `chunk` as the commit of its rebuilt `shard` will.
fn assume_committed(chunk: &mut StoredChunk, shard: u8, destination: &Destination) {
    let copies = &mut chunk.row.copies;
    for replaced in copies.iter_mut().filter(|copy| copy.shard() == Some(shard)) {
        replaced.state = CopyState::Deleting;
    }
    copies.push(
        destination
            .placed
            .copy_row(Some(shard), destination.header.pieces),
    );
    if chunk.health == Health::Last {
        chunk.health = Health::Degraded;
    }
}

/// Returns those of `targets` that can start a rebuild now, or the reason why none can.
fn free_targets(
    inputs: &PlannerInputs<'_, impl Read>,
    inner: &Inner,
    place: ChunkLocation,
    mut targets: Vec<VendorId>,
) -> Result<Vec<VendorId>, SendOutcome> {
    let or_else = |targets: &[VendorId], outcome| if targets.is_empty() { Err(outcome) } else { Ok(()) };
    or_else(&targets, SendOutcome::NoSpace)?;
    targets.retain(|to| inner.links.has_reported(*to));
    or_else(&targets, SendOutcome::NoRebuilder)?;
    targets.retain(|to| !inner.has_failed(*to, *to, inputs.now));
    inner.rebuilders.keep_reliable(&mut targets, place, inputs.now);
    or_else(&targets, SendOutcome::Failed)?;
    targets.retain(|to| inner.can_receive(*to, inputs.now));
    or_else(&targets, SendOutcome::Busy)?;
    Ok(targets)
}

/// Returns one copy of each readable shard, best first. The preferences are those for the source of any move:
/// online, without traffic limits, fast, and then least busy. Whole copies are numbered by their position.
pub(super) fn rank_sources(
    inputs: &PlannerInputs<'_, impl Read>,
    inner: &Inner,
    chunk: &StoredChunk,
    sources: &[(CopyId, VendorId)],
) -> Vec<Source> {
    let view = |vendor| inputs.vendors.get(vendor);
    let candidate = |&(_, vendor): &(CopyId, VendorId)| Candidate {
        vendor,
        is_online: view(vendor).is_some_and(|view| view.row.state == VendorState::Healthy),
        is_leaving: view(vendor).is_some_and(|view| view.plan.drain.is_some()),
    };
    let mut remaining: Vec<Candidate> = sources.iter().map(candidate).collect();
    let mut tiers = BTreeMap::new();
    for tier in 0..sources.len() {
        let mut best = remaining.clone();
        inner.links.keep_best(&mut best, inputs.now);
        tiers.extend(best.iter().map(|it| (it.vendor, (!it.is_online, tier))));
        remaining.retain(|it| !tiers.contains_key(&it.vendor));
    }
    let numbered = |(&(copy, vendor), position): (&(CopyId, VendorId), u8)| {
        let shard = chunk.row.find(vendor, copy)?.shard().unwrap_or(position);
        Some((shard, copy, vendor))
    };
    let mut ranked: Vec<Source> = sources.iter().zip(0..u8::MAX).filter_map(numbered).collect();
    ranked.sort_by_cached_key(|&(_, _, vendor)| {
        let (is_offline, tier) = tiers.get(&vendor).copied().unwrap_or_default();
        let is_near_limit = view(vendor).is_none_or(|view| view.traffic != TrafficState::Normal);
        let is_busy = !inner.can_send(vendor, inputs.now);
        (
            is_offline,
            is_near_limit,
            tier,
            is_busy,
            inner.source_rank(vendor),
        )
    });
    let mut seen = BTreeSet::new();
    ranked.retain(|source| seen.insert(source.0));
    ranked
}
