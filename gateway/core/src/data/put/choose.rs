//! The second step of a write, which runs for each chunk: choose the vendors for its copies, and take space
//! for them from the session's leases.
//!
//! The candidates are the vendors at which the leases have enough space. They are shuffled with weights for
//! path score, free space and readiness, so that equally good vendors share the load. The first ones that
//! satisfy the class's placement rule are chosen. If the leases do not suffice, the write requests another
//! lease and waits for it. Disks are ordered by [`proportional`] instead.
//!
//! While vendors are offline, a chunk may be placed with fewer copies, down to the class's write quorum.
//! Vendors that seem to be offline are tried only if the quorum cannot be reached without them, and dead or
//! revoked ones never are.

use crate::cluster::leases::Placement;
use crate::cluster::paths::{AvoidReason, Direction, Ranking};
use crate::cluster::session::ClusterView;
use crate::data::engine::Engine;
use crate::data::put::load_weights::LoadWeights;
use crate::data::put::plan::Plan;
use crate::data::put::{machines, proportional, zones};
use crate::error::Error;
use crate::limits::SPACE_WAIT_TIMEOUT;
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::fat::capacity::{self, VendorSpace};
use ullage_model::fat::machines::has_disks;
use ullage_model::fat::placement;
use ullage_model::fat::rows::{ClassRow, VendorState};
use ullage_model::fat::site::Site;
use ullage_model::fat::tolerance::Tolerance;
use ullage_model::fat::trust::Limits;
use ullage_model::ids::{ChunkId, VendorId};
use ullage_model::units::max_disk_space;

/// The maximum number of lease requests that one chunk may cause.
const LEASE_REQUESTS_MAX: u32 = 3;
/// The maximum while other chunks use up each new lease. Leases are that small while space is being reclaimed.
const CONTENDED_LEASE_REQUESTS_MAX: u32 = 32;
/// If too few vendors have space for a class, another lease is requested after this long, in case more
/// vendors have become available.
const MORE_VENDORS_RETRY_AFTER: Duration = Duration::from_secs(5);

/// A chunk that has an id, and space at a vendor for each of its copies.
#[derive(Debug)]
pub struct PlacedChunk {
    pub chunk: ChunkId,
    /// One for each planned copy, best vendor first.
    pub placements: Vec<Placement>,
    /// The vendors that were considered.
    pub ranking: Ranking,
}

/// The constraints on additional copies of a chunk.
#[derive(Clone, Copy, Debug)]
pub struct CopiesNeeded<'a> {
    /// The number of additional copies.
    pub copies: usize,
    /// The number that is sufficient while vendors are offline.
    pub write_quorum: usize,
    /// Vendors that have already been tried or have a copy.
    pub tried: &'a [VendorId],
    /// The tried vendors that failed for another reason than load or space.
    pub failed: &'a [VendorId],
    /// Vendors that have a copy, which count towards the zone constraint.
    pub holders: &'a [VendorId],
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
        placements.sort_by_key(|placement| std::cmp::Reverse(placement.score));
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

/// Returns how many shards of one chunk the vendors that are online could hold, up to those of the class.
///
/// # Errors
/// If the vendors of a new lease cannot be looked up.
pub(super) async fn online_vendors(engine: &Engine, plan: &Plan) -> Result<u32, Error> {
    let class = &plan.class;
    let count = || {
        let (opened, vendors) = plan.lease_pool.newest(&class.name)?;
        let (view, now) = (plan.session.view(), plan.session.now().local);
        let is_online = |vendor: &&VendorId| {
            !engine
                .context
                .paths
                .seems_offline(**vendor, view.state(**vendor), now)
        };
        let online = Limits::of(class).capacity(&[], &view.sites(vendors.iter().filter(is_online)));
        let online = online.min(machines::width_max(engine, plan, class, &[]));
        let online = u32::try_from(online).unwrap_or(u32::MAX);
        Some((online, now.since(opened) < MORE_VENDORS_RETRY_AFTER))
    };
    match count() {
        Some((online, is_recent)) if online >= class.copies || is_recent => return Ok(online),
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
    let space = max_disk_space(plaintext_bytes, class.pieces);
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
            let has_disks = has_disks(&plan.session.view().sites(&vendors));
            let crowded = has_disks.then(|| try_place(engine, plan, space, needed, Leases::Final));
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
    let space = max_disk_space(plaintext_bytes, plan.class.pieces);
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

/// Whether a chunk can still wait for a lease with space on more machines.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Leases {
    MayGrow,
    Final,
}

fn try_place(
    engine: &Engine,
    plan: &Plan,
    space: u64,
    needed: CopiesNeeded<'_>,
    leases: Leases,
) -> Option<(Vec<Placement>, Ranking)> {
    let session = &plan.session;
    let now = session.now();
    let view = session.view();
    let with_space: Vec<(VendorId, u64)> = session
        .vendors_with_space(&plan.lease_pool, &plan.class, space)
        .into_iter()
        .filter(|(vendor, _)| !needed.tried.contains(vendor))
        .collect();
    let states: Vec<(VendorId, VendorState)> = with_space
        .iter()
        .map(|&(vendor, _)| (vendor, view.state(vendor)))
        .collect();
    let mut ranking = engine.context.paths.rank(&states, Direction::Write, now.local);
    ranking.remove_local_advantage(|vendor| engine.context.agents.is_local(vendor));
    let random = |_: VendorId| engine.context.random.number();
    let readiness = LoadWeights::of(&engine.context.flows, &ranking, space);
    let mut order = order(&ranking, &with_space, &readiness, random);
    let is_disk = |vendor: &VendorId| {
        view.vendors
            .get(vendor)
            .is_some_and(|info| info.row.characteristics.disk().is_some())
    };
    if plan.lease_pool.reserved().is_some() {
        most_urgent_first(&plan.class, &view, &mut order, &with_space);
    } else if with_space.iter().all(|(vendor, _)| is_disk(vendor)) {
        proportional::reorder(&mut order, &ranking, &with_space, needed.copies, random);
    }
    let (opened, newest) = plan.lease_pool.newest(&plan.class.name).unwrap_or_default();
    let is_online = |vendor: &&VendorId| {
        !needed.holders.contains(vendor)
            && !needed.tried.contains(vendor)
            && !engine
                .context
                .paths
                .seems_offline(**vendor, view.state(**vendor), now.local)
    };
    let online = view.sites(newest.iter().filter(is_online));
    let (limits, held) = (Limits::of(&plan.class), view.sites(needed.holders));
    let are_too_few_online = match placement::required_zones(&plan.class) {
        0 => limits.capacity(&held, &online) < needed.copies,
        zones => limits.select(&held, &online, needed.copies, zones).is_none(),
    };
    let needed = CopiesNeeded {
        // If enough vendors are online but the leases have no space left at them, request a new lease instead
        // of writing fewer copies.
        write_quorum: if are_too_few_online {
            needed.write_quorum
        } else {
            needed.copies
        },
        ..needed
    };
    let chosen = choose(&plan.class, &view, &order, needed)?;
    let mut holders = needed.holders.to_vec();
    holders.extend(chosen.iter().map(|(vendor, _)| *vendor));
    // If the leases have no space left in a zone or on a machine that is up, the chunk waits for the next lease.
    if chosen.len() < needed.copies
        && !plan.class.is_stripe()
        && !zones::is_safe(engine, plan, &holders, needed.tried)
    {
        return None;
    }
    let is_current =
        now.local.since(opened) < MORE_VENDORS_RETRY_AFTER || plan.lease_pool.reserved().is_some();
    if leases == Leases::MayGrow && machines::new_lease_helps(engine, plan, &holders, needed, is_current) {
        return None;
    }
    let mut placements = Vec::with_capacity(chosen.len());
    for (vendor, score) in chosen {
        let mut placement = plan.lease_pool.take(&plan.class, vendor, space, now)?;
        placement.score = score;
        placements.push(placement);
    }
    Some((placements, ranking))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Candidate {
    pub(super) vendor: VendorId,
    pub(super) score: u16,
    /// The vendor seems to be offline, and is tried only if the class's rule cannot be met without it.
    pub(super) offline: bool,
}

/// Returns the vendors in the order in which to try them. The preferred vendors come first, shuffled by
/// weight (score, free space and readiness) so that equally good ones share the load. Avoided vendors follow
/// as a last resort.
fn order(
    ranking: &Ranking,
    with_space: &[(VendorId, u64)],
    readiness: &LoadWeights,
    mut random: impl FnMut(VendorId) -> u64,
) -> Vec<Candidate> {
    let max_unused = with_space
        .iter()
        .map(|&(_, unused)| unused)
        .max()
        .unwrap_or(1)
        .max(1);
    let mut keyed: Vec<(f64, VendorId, u16)> = Vec::with_capacity(ranking.chosen.len());
    for &(vendor, score) in &ranking.chosen {
        let unused = with_space
            .iter()
            .find(|(with, _)| *with == vendor)
            .map_or(0, |(_, unused)| *unused);
        let weight = (f64::from(score) / 1000.0).powi(2) * (0.1 + 0.9 * ratio(unused, max_unused));
        let weight = weight * readiness.weight(vendor);
        // Weighted random sampling without replacement (Efraimidis and Spirakis): sort by u^(1/w), where w is
        // the weight.
        let sample = ratio(random(vendor), u64::MAX);
        keyed.push((
            sample.max(f64::MIN_POSITIVE).ln() / weight.max(1e-6),
            vendor,
            score,
        ));
    }
    keyed.sort_by(|a, b| b.0.total_cmp(&a.0));
    let usable = |reason: &AvoidReason| {
        !matches!(
            reason,
            AvoidReason::State(VendorState::Dead | VendorState::Revoked) | AvoidReason::AlreadyTried
        )
    };
    let avoided = ranking.avoided.iter().filter(|(_, _, reason)| usable(reason));
    let chosen = keyed.into_iter().map(|(_, vendor, score)| Candidate {
        vendor,
        score,
        offline: false,
    });
    let avoided = avoided.map(|&(vendor, score, reason)| Candidate {
        vendor,
        score,
        offline: reason.implies_offline(),
    });
    chosen.chain(avoided).collect()
}

/// Orders the vendors so that a reservation is consumed evenly. Its last bytes then still have enough vendors
/// and zones for all their copies.
fn most_urgent_first(
    class: &ClassRow,
    view: &ClusterView,
    order: &mut [Candidate],
    with_space: &[(VendorId, u64)],
) {
    let vendor_space = |(vendor, unused): &(VendorId, u64)| {
        let info = view.vendors.get(vendor);
        (
            info.map(|info| view.trust.site(&info.row)).unwrap_or_default(),
            *unused,
        )
    };
    let spaces: Vec<VendorSpace<'_>> = with_space.iter().map(vendor_space).collect();
    let urgency = capacity::urgency(class, &spaces);
    order.sort_by_key(|it| {
        let at = with_space.iter().position(|(with, _)| *with == it.vendor);
        let left = at.map_or((0, 0), |at| (urgency[at], with_space[at].1));
        (it.offline, std::cmp::Reverse(left))
    });
}

/// Returns the first vendors of `order` that satisfy `needed`. It chooses all copies if enough vendors are
/// online, and otherwise as many as possible, down to the write quorum. Vendors that seem to be offline are
/// used only if that fails.
fn choose(
    class: &ClassRow,
    view: &ClusterView,
    order: &[Candidate],
    needed: CopiesNeeded<'_>,
) -> Option<Vec<(VendorId, u16)>> {
    let online: Vec<Candidate> = order.iter().copied().filter(|it| !it.offline).collect();
    let write_quorum = needed.write_quorum.clamp(1, needed.copies.max(1));
    for order in [&online[..], order] {
        for copies in (write_quorum..=needed.copies).rev() {
            let chosen = choose_all(class, view, order, CopiesNeeded { copies, ..needed });
            if chosen.is_some() {
                return chosen;
            }
        }
    }
    None
}

/// Returns the first vendors of `order` that can hold all of `needed.copies` under the class's zone rule and
/// its [`Limits`], spread over machines.
fn choose_all(
    class: &ClassRow,
    view: &ClusterView,
    order: &[Candidate],
    needed: CopiesNeeded<'_>,
) -> Option<Vec<(VendorId, u16)>> {
    // Skip vendors that no longer meet the class's terms, which may have changed since the space was leased.
    let allowed = order.iter().filter_map(|candidate| {
        let row = &view.vendors.get(&candidate.vendor)?.row;
        placement::check_price_and_region(class, row).ok()?;
        Some(((candidate.vendor, candidate.score), view.trust.site(row)))
    });
    let (vendors, sites): (Vec<(VendorId, u16)>, Vec<Site<'_>>) = allowed.unzip();
    let total = needed.holders.len() + needed.copies;
    let required = placement::required_zones_for(class, total);
    // A chunk that lacks copies may lack zones too, but only those that it cannot get.
    let preferred = match Tolerance::of(class).zones {
        losses if losses > 0 && total < class.copies as usize => required.max(losses + 1),
        _ => required,
    };
    let held = view.sites(needed.holders);
    let order = machines::order(class, &held, &sites, needed.copies, &view.sites(needed.failed));
    let sites: Vec<Site<'_>> = order.iter().map(|at| sites[*at]).collect();
    let select = |zones| Limits::of(class).select(&held, &sites, needed.copies, zones);
    let chosen = (required..=preferred).rev().find_map(select)?;
    Some(chosen.into_iter().map(|at| vendors[order[at]]).collect())
}

#[expect(clippy::cast_precision_loss, reason = "a weight needs no more than 53 bits")]
pub(super) fn ratio(part: u64, whole: u64) -> f64 {
    part as f64 / whole as f64
}

#[cfg(test)]
mod tests {
    use super::{Candidate, CopiesNeeded, choose, order};
    use crate::cluster::class_verdicts::ClassVerdictCache;
    use crate::cluster::paths::{AvoidReason, Ranking};
    use crate::cluster::session::ClusterView;
    use bytes::Bytes;
    use std::collections::BTreeMap;
    use std::sync::Arc;
    use ullage_model::cluster_time::{ClusterTime, MonotonicTime};
    use ullage_model::fat::rows::Characteristics;
    use ullage_model::fat::rows::{ClassRow, InlineRow, PlacementConstraints, VendorRow, VendorState};
    use ullage_model::ids::VendorId;
    use ullage_model::signature::{PublicKey, Signature};
    use ullage_protocol::chunk::AccessToken;
    use ullage_protocol::metad::VendorInfo;

    fn view(zones: &[&str]) -> ClusterView {
        let info = |(at, zone): (usize, &&str)| {
            let vendor = VendorId(at as u64 + 1);
            let row = VendorRow {
                vendor,
                name: String::new(),
                public_key: PublicKey::default(),
                characteristics: Characteristics {
                    zone: (*zone).to_owned(),
                    ..Characteristics::default()
                },
                devices: Vec::new(),
                state: VendorState::Healthy,
                registered: ClusterTime(0),
            };
            let read_grant = AccessToken {
                body: Bytes::new(),
                issuer: PublicKey::default(),
                signature: Signature(Bytes::new()),
            };
            (
                vendor,
                Arc::new(VendorInfo {
                    row,
                    read_token: read_grant,
                }),
            )
        };
        ClusterView {
            cluster_time: ClusterTime(0),
            received_at: MonotonicTime::ORIGIN,
            requested_at: MonotonicTime::ORIGIN,
            vendors: zones.iter().enumerate().map(info).collect(),
            classes: BTreeMap::new(),
            undefined_classes: Vec::new(),
            inline: InlineRow {
                cap_bytes: 0,
                budget_bytes: 0,
                used_bytes: 0,
            },
            format_level: 0,
            class_verdicts: ClassVerdictCache::default(),
            traffic: BTreeMap::new(),
            trust: ullage_model::fat::site::TrustRules::default(),
            unconverted: 0,
            is_partial: false,
        }
    }

    fn class(copies: u32, zones: u32) -> ClassRow {
        ClassRow {
            name: "A".to_owned(),
            copies,
            write_quorum: copies,
            zones,
            device_class: None,
            max_price: None,
            chunk_bytes: 1 << 20,
            pieces: 1,
            settings_version: 1,
            bounds: PlacementConstraints::default(),
            data_shards: None,
        }
    }

    fn check(zones: &[&str], class: &ClassRow, holders: &[u64], copies: usize, expected: Option<&[u64]>) {
        let holders: Vec<VendorId> = holders.iter().map(|&vendor| VendorId(vendor)).collect();
        let order = candidates(
            (1..=zones.len() as u64).filter(|vendor| !holders.contains(&VendorId(*vendor))),
            &[],
        );
        let needed = CopiesNeeded {
            copies,
            write_quorum: copies,
            tried: &holders,
            failed: &[],
            holders: &holders,
        };
        let chosen = choose(class, &view(zones), &order, needed);
        let chosen = chosen.map(|chosen| chosen.iter().map(|(vendor, _)| vendor.0).collect::<Vec<_>>());
        assert_eq!(chosen.as_deref(), expected);
    }

    fn candidates(vendors: impl Iterator<Item = u64>, offline: &[u64]) -> Vec<Candidate> {
        let candidate = |vendor| Candidate {
            vendor: VendorId(vendor),
            score: 1000,
            offline: offline.contains(&vendor),
        };
        vendors.map(candidate).collect()
    }

    #[test]
    fn writes_continue_with_fewer_copies_while_vendors_are_offline() {
        let chosen = |class: &ClassRow, zones: &[&str], offline: &[u64], write_quorum| {
            let needed = CopiesNeeded {
                copies: class.copies as usize,
                write_quorum,
                tried: &[],
                failed: &[],
                holders: &[],
            };
            let order = candidates(1..=zones.len() as u64, offline);
            let chosen = choose(class, &view(zones), &order, needed)?;
            Some(chosen.iter().map(|(vendor, _)| vendor.0).collect::<Vec<_>>())
        };
        let any = class(3, 0);
        assert_eq!(chosen(&any, &["a", "b", "c"], &[], 2), Some(vec![1, 2, 3]));
        assert_eq!(chosen(&any, &["a", "b", "c"], &[2], 2), Some(vec![1, 3]));
        assert_eq!(chosen(&any, &["a", "b", "c", "d"], &[2], 2), Some(vec![1, 3, 4]));
        // If the quorum cannot be reached without the vendors that seem to be offline, they are tried.
        assert_eq!(chosen(&any, &["a", "b", "c"], &[1, 2], 2), Some(vec![1, 2, 3]));
        assert_eq!(chosen(&any, &["a", "b", "c"], &[2], 3), Some(vec![1, 2, 3]));
        assert_eq!(chosen(&any, &["a"], &[], 2), None);
        // An offline zone does not block writes either.
        let zoned = class(3, 2);
        assert_eq!(chosen(&zoned, &["a", "a", "b"], &[3], 2), Some(vec![1, 2]));
        assert_eq!(chosen(&class(3, 3), &["a", "a", "b"], &[], 2), Some(vec![1, 3]));
    }

    #[test]
    fn copies_are_spread_over_the_required_number_of_zones() {
        check(&["a", "a", "b"], &class(2, 0), &[], 2, Some(&[1, 2]));
        check(&["a", "a", "b"], &class(2, 2), &[], 2, Some(&[1, 3]));
        check(&["a", "a", "a", "b"], &class(3, 2), &[], 3, Some(&[1, 2, 4]));
        check(&["a", "a", "a"], &class(2, 2), &[], 2, None);
        check(&["a", "a", "b"], &class(2, 2), &[1], 1, Some(&[3]));
        check(&["a", "a", "b"], &class(2, 1), &[3], 1, Some(&[1]));
        check(&["a", "a", "b"], &class(3, 2), &[], 2, Some(&[1, 3]));
        check(&["a"], &class(2, 0), &[], 2, None);
        check(&["", "a", "", "b"], &class(2, 2), &[], 2, Some(&[2, 4]));
        check(&["", "a", "", "b"], &class(3, 2), &[], 3, Some(&[1, 2, 4]));
        check(&["", "a", ""], &class(2, 2), &[], 2, None);
        check(&["", ""], &class(2, 1), &[], 2, Some(&[1, 2]));
        check(&["", "a", "b"], &class(3, 2), &[1, 2], 1, Some(&[3]));
    }

    #[test]
    fn avoided_vendors_come_last_and_dead_ones_are_excluded() {
        let ranking = Ranking {
            chosen: vec![(VendorId(1), 900)],
            avoided: vec![
                (VendorId(2), 500, AvoidReason::CoolingDown),
                (VendorId(3), 500, AvoidReason::State(VendorState::Dead)),
            ],
        };
        let with_space = [(VendorId(1), 10), (VendorId(2), 10), (VendorId(3), 10)];
        let candidate = |vendor, score, offline| Candidate {
            vendor: VendorId(vendor),
            score,
            offline,
        };
        assert_eq!(
            order(&ranking, &with_space, &super::LoadWeights::default(), |_| 1),
            [candidate(1, 900, false), candidate(2, 500, true)]
        );
    }
}
