//! The second step of a write, which runs for each chunk: take space for its copies from the session's leases.
//!
//! [`super::select`] chooses among the vendors at which the leases have enough space. If the leases do not
//! suffice, the write requests another lease and waits for it.

use crate::cluster::leases::Placement;
use crate::cluster::paths::{Direction, Ranking};
use crate::data::engine::Engine;
use crate::data::put::load_weights::LoadWeights;
use crate::data::put::machines;
use crate::data::put::plan::Plan;
use crate::data::put::select::{Candidates, CopiesNeeded, Leases, select};
use crate::data::put::snapshot::{MORE_VENDORS_RETRY_AFTER, Snapshot};
use crate::error::Error;
use crate::limits::SPACE_WAIT_TIMEOUT;
use std::cmp::Reverse;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::fat::machines::has_machines;
use ullage_model::fat::placement;
use ullage_model::fat::rows::VendorState;
use ullage_model::fat::trust::Limits;
use ullage_model::ids::{ChunkId, VendorId};
use ullage_model::units::disk_space;

/// The maximum number of lease requests that one chunk may cause.
const LEASE_REQUESTS_MAX: u32 = 3;
/// The maximum while other chunks use up each new lease. Leases are that small while space is being reclaimed.
const CONTENDED_LEASE_REQUESTS_MAX: u32 = 32;

/// A chunk that has an id, and space at a vendor for each of its copies.
#[derive(Debug)]
pub struct PlacedChunk {
    pub chunk: ChunkId,
    /// One for each planned copy, best vendor first.
    pub placements: Vec<Placement>,
    /// The vendors that were considered.
    pub ranking: Ranking,
}

/// Takes space for all copies of a chunk of `plaintext_bytes`, and allocates its id and those of its `shards`. If
/// vendors are offline, takes space for at least the class's write quorum.
///
/// # Errors
/// `NoSpace` if the class has no space, `NotStored` if too few vendors are usable, or `Unavailable` if the
/// metadata service does not respond.
pub async fn place_chunk(
    engine: &Engine,
    plan: &Plan,
    plaintext_bytes: u64,
    shards: u8,
) -> Result<PlacedChunk, Error> {
    let needed = CopiesNeeded {
        copies: plan.class.copies as usize,
        write_quorum: plan.class.write_quorum as usize,
        tried: &[],
        failed: &[],
        holders: &[],
    };
    for _ in 0..LEASE_REQUESTS_MAX {
        let (mut placements, ranking) = place(engine, plan, plaintext_bytes, needed).await?;
        engine
            .context
            .paths
            .sort_by_hops(&mut placements, |placement| placement.vendor);
        // The first vendors get the data shards. The disks of a run keep their order, unless one is much worse than the others. This
        // node's own come first, because it reads those without TLS.
        let best = placements.iter().map(|it| it.score).max().unwrap_or(0);
        let is_run = keeps_runs(plan, placements.iter().map(|it| &it.vendor));
        placements.sort_by_cached_key(|it| match is_run && it.score > best / 2 {
            true => Reverse((best, engine.context.agents.is_local(it.vendor))),
            false => Reverse((it.score, false)),
        });
        let Some(lease) = placements.first().map(|placement| placement.lease) else {
            break;
        };
        // The lease may have just been returned, in which case the next iteration uses another one.
        if let Some(chunk) = plan.lease_pool.next_chunk_id(&plan.class.name, lease, shards) {
            return Ok(PlacedChunk {
                chunk,
                placements,
                ranking,
            });
        }
    }
    Err(Error::Unavailable(format!(
        "leases of class {} repeatedly ended before they could be used",
        plan.class.name
    )))
}

/// Whether the chunks of a run put each shard on the same one of these vendors. Whole copies and vendors on other links are
/// spread instead, because one disk or link would limit the transfer. A reservation is used evenly.
pub(super) fn keeps_runs<'a>(plan: &Plan, mut vendors: impl Iterator<Item = &'a VendorId>) -> bool {
    let view = plan.session.view();
    plan.class.is_stripe()
        && plan.lease_pool.reserved().is_none()
        && vendors.all(|vendor| view.is_disk(*vendor))
}

/// Returns how many shards of one chunk the vendors that are online could hold, up to those of the class. If they
/// are fewer than `wanted`, it first checks whether a new lease has more.
///
/// # Errors
/// If the vendors of a new lease cannot be looked up.
pub(super) async fn online_vendors(engine: &Engine, plan: &Plan, wanted: u32) -> Result<u32, Error> {
    let class = &plan.class;
    let count = || {
        let snapshot = Snapshot::take(engine, plan);
        if snapshot.leased.is_empty() {
            return None;
        }
        let online = snapshot
            .leased
            .iter()
            .filter(|vendor| !snapshot.seems_offline(**vendor));
        let online = Limits::of(class).capacity(&[], &snapshot.view.sites(online));
        let online = online.min(machines::width_max(&snapshot, class, &[]));
        Some((
            u32::try_from(online).unwrap_or(u32::MAX),
            snapshot.is_lease_recent,
        ))
    };
    match count() {
        Some((online, is_recent)) if online >= wanted || is_recent => return Ok(online),
        // The newest lease may lack vendors that have since returned or joined.
        Some(_) | None => {}
    }
    let now = engine.context.clock.monotonic();
    let changed = plan.lease_pool.mark_in_use(&class.name, now);
    let mut notified = std::pin::pin!(changed.notified());
    notified.as_mut().enable();
    if plan.lease_pool.cached_rejection(&class.name, now).is_none() {
        plan.session.request_lease(&plan.lease_pool, class);
        let _wait = crate::request_times::wait_for_metadata();
        // Without a response the leases that exist are used, and `place` reports any shortage.
        let _ = tokio::time::timeout(MORE_VENDORS_RETRY_AFTER, notified).await;
    }
    if let Some((_, vendors)) = plan.lease_pool.newest(&class.name) {
        engine.keeper.ensure_vendors_known(&vendors).await?;
    }
    Ok(count().map_or(class.copies, |(online, _)| online))
}

/// Takes space for the copies in `needed`, and waits for a lease if necessary. Also returns the vendors that
/// were considered.
///
/// # Errors
/// As [`place_chunk`].
pub async fn place(
    engine: &Engine,
    plan: &Plan,
    plaintext_bytes: u64,
    needed: CopiesNeeded<'_>,
) -> Result<(Vec<Placement>, Ranking), Error> {
    let class = &plan.class;
    let lease_pool = &plan.lease_pool;
    let space = disk_space(plaintext_bytes, class.pieces);
    let changed = lease_pool.mark_in_use(&class.name, engine.context.clock.monotonic());
    let deadline = tokio::time::Instant::now() + SPACE_WAIT_TIMEOUT;
    let is_used_up = || {
        plan.session
            .vendors_with_space(lease_pool, class, space)
            .is_empty()
    };
    for requests in 0..CONTENDED_LEASE_REQUESTS_MAX {
        if requests >= LEASE_REQUESTS_MAX && !is_used_up() {
            break;
        }
        // Subscribe before checking, so that a lease that arrives in between is not missed.
        let mut notified = std::pin::pin!(changed.notified());
        notified.as_mut().enable();
        if let Some(placements) = try_place(engine, plan, space, needed, Leases::MayGrow) {
            if runs_low(plan, space) {
                plan.session.request_lease(lease_pool, class);
            }
            return Ok(placements);
        }
        // A vendor that has just registered may be in a lease before this gateway knows its zone and key.
        let with_space = plan.session.vendors_with_space(lease_pool, class, space);
        let vendors: Vec<VendorId> = with_space.into_iter().map(|(vendor, _)| vendor).collect();
        if engine.keeper.ensure_vendors_known(&vendors).await?
            && let Some(placements) = try_place(engine, plan, space, needed, Leases::MayGrow)
        {
            return Ok(placements);
        }
        if let Some(error) = lease_pool.cached_rejection(&class.name, engine.context.clock.monotonic()) {
            let has_machines = has_machines(&plan.session.view().sites(&vendors));
            let crowded = has_machines.then(|| try_place(engine, plan, space, needed, Leases::Final));
            return crowded.flatten().ok_or(error);
        }
        if plan.session.has_ended() {
            return Err(Error::SessionLost);
        }
        plan.session.request_lease(lease_pool, class);
        let _wait = crate::request_times::wait_for_metadata();
        if tokio::time::timeout_at(deadline, notified).await.is_err() {
            // A full cluster would have rejected the request. There was no response at all, so a retry may
            // succeed.
            return Err(Error::Unavailable(format!(
                "timed out waiting for a lease of space for class {}",
                class.name
            )));
        }
    }
    // The leader leases no space at dead vendors, so such a vendor has returned since the last renewal.
    let is_dead = |vendor: &VendorId| plan.session.view().state(*vendor) == VendorState::Dead;
    if lease_pool
        .newest(&class.name)
        .is_some_and(|(_, vendors)| vendors.iter().any(is_dead))
    {
        engine.keeper.refresh().await?;
    }
    match try_place(engine, plan, space, needed, Leases::Final) {
        Some(placements) => Ok(placements),
        None => Err(lease_pool
            .cached_rejection(&class.name, engine.context.clock.monotonic())
            .unwrap_or_else(|| {
                Error::NotStored(format!(
                    "too few usable vendors have free space for class {}",
                    class.name
                ))
            })),
    }
}

/// Like [`place`] for a single copy, but only from the leases that exist.
pub(super) fn place_now(
    engine: &Engine,
    plan: &Plan,
    plaintext_bytes: u64,
    needed: CopiesNeeded<'_>,
) -> Option<Placement> {
    let space = disk_space(plaintext_bytes, plan.class.pieces);
    let (mut placements, _) = try_place(engine, plan, space, needed, Leases::Final)?;
    placements.pop()
}

/// Whether the next lease should be requested now. That is the case if little space is left in total, or if
/// the vendors with space for two more copies are too few or in too few zones.
fn runs_low(plan: &Plan, space: u64) -> bool {
    let (class, lease_pool, now) = (&plan.class, &plan.lease_pool, plan.session.now());
    let with_spare_space = plan
        .session
        .vendors_with_space(lease_pool, class, space.saturating_mul(2));
    let view = plan.session.view();
    let rows = with_spare_space
        .iter()
        .filter_map(|(vendor, _)| view.vendors.get(vendor));
    let sites = view.sites(with_spare_space.iter().map(|(vendor, _)| vendor));
    let too_few = Limits::of(class).capacity(&[], &sites) < class.copies as usize
        || placement::zones(rows.map(|info| &info.row)) < placement::required_zones(class);
    // A recent lease already lists all the vendors that were available.
    let is_recent =
        |(opened, _): &(MonotonicTime, Vec<VendorId>)| now.local.since(*opened) < MORE_VENDORS_RETRY_AFTER;
    (too_few && !lease_pool.newest(&class.name).as_ref().is_some_and(is_recent))
        || lease_pool.is_low(&class.name, now)
}

/// Chooses vendors from the present state of the leases and paths, and takes `space` bytes at each.
fn try_place(
    engine: &Engine,
    plan: &Plan,
    space: u64,
    needed: CopiesNeeded<'_>,
    leases: Leases,
) -> Option<(Vec<Placement>, Ranking)> {
    let (context, now) = (&engine.context, plan.session.now());
    let mut with_space = plan
        .session
        .vendors_with_space(&plan.lease_pool, &plan.class, space);
    with_space.retain(|(vendor, _)| !needed.tried.contains(vendor));
    let snapshot = Snapshot::take(engine, plan);
    let states: Vec<(VendorId, VendorState)> = with_space
        .iter()
        .map(|&(vendor, _)| (vendor, snapshot.view.state(vendor)))
        .collect();
    let mut ranking = context.paths.rank(&states, Direction::Write, now.local);
    ranking.remove_local_advantage(|vendor| context.agents.is_local(vendor));
    let is_run = keeps_runs(plan, with_space.iter().map(|(vendor, _)| vendor));
    let candidates = Candidates {
        readiness: LoadWeights::of(&context.flows, &ranking, space),
        with_space,
        ranking,
    };
    let random = |vendor: VendorId| match is_run {
        true => plan.run_sample(vendor),
        false => context.random.number(),
    };
    let chosen = select(&snapshot, &plan.class, &candidates, needed, leases, random)?;
    let mut placements = Vec::with_capacity(chosen.len());
    for (vendor, score) in chosen {
        let mut placement = plan.lease_pool.take(&plan.class, vendor, space, now)?;
        placement.score = score;
        placements.push(placement);
    }
    Some((placements, candidates.ranking))
}
