//! Second step, per chunk: which vendors get it, in which order. Choosing is pure; room is taken here.

use crate::cluster::leases::Placement;
use crate::cluster::paths::{AvoidReason, Direction, Ranking};
use crate::cluster::session::ClusterView;
use crate::data::engine::Engine;
use crate::data::put::load_weights::LoadWeights;
use crate::data::put::plan::Plan;
use crate::error::Error;
use crate::limits::ROOM_WAIT;
use std::time::Duration;
use ullage_model::fat::capacity::{self, VendorSpace};
use ullage_model::fat::placement;
use ullage_model::fat::rows::{ClassRow, VendorState};
use ullage_model::fat::site::Site;
use ullage_model::fat::trust::Limits;
use ullage_model::ids::{ChunkId, VendorId};
use ullage_model::units::max_disk_space;

/// Requests for room that one chunk may cause.
const REQUESTS_FOR_ROOM: u32 = 3;
/// When too few vendors have room for a class, others may have come: the leader is asked again so much later.
const WIDENED_AFTER: Duration = Duration::from_secs(5);

/// A chunk that has its name, vendors for all its copies, and room there.
#[derive(Debug)]
pub struct Placed {
    /// Its name.
    pub chunk: ChunkId,
    /// Its copies to be, best vendor first.
    pub placements: Vec<Placement>,
    /// The vendors that came into question.
    pub ranking: Ranking,
}

/// What further copies of a chunk must respect.
#[derive(Clone, Copy, Debug)]
pub struct Wanted<'a> {
    /// Number of further copies.
    pub copies: usize,
    /// As many will do while vendors are away.
    pub least: usize,
    /// Vendors that were tried or have one.
    pub tried: &'a [VendorId],
    /// Vendors that have a copy, as far as zones go.
    pub kept: &'a [VendorId],
}

/// Takes room for all copies of a chunk of `plaintext_bytes` and names it; for as many as the class needs at least, if
/// vendors are away.
///
/// # Errors
/// `NoRoom` when the class has none; `NotStored` when too few vendors are usable; `Unavailable` when the metadata
/// service does not say.
pub async fn take_room(engine: &Engine, plan: &Plan, plaintext_bytes: u64) -> Result<Placed, Error> {
    let wanted = Wanted {
        copies: plan.class.copies as usize,
        least: plan.class.least as usize,
        tried: &[],
        kept: &[],
    };
    for _ in 0..REQUESTS_FOR_ROOM {
        let (mut placements, ranking) = place(engine, plan, plaintext_bytes, wanted).await?;
        placements.sort_by_key(|placement| std::cmp::Reverse(placement.score));
        let Some(lease) = placements.first().map(|placement| placement.lease) else {
            break;
        };
        // A lease may have been returned just now: then there is another one.
        if let Some(chunk) = plan.rooms.next_chunk_id(&plan.class.name, lease) {
            return Ok(Placed {
                chunk,
                placements,
                ranking,
            });
        }
    }
    Err(Error::Unavailable(format!(
        "leases of class {} end as soon as they come",
        plan.class.name
    )))
}

/// Takes room for `wanted` copies, waiting for a provisional FAT if need be. Tells which vendors came into question, too.
///
/// # Errors
/// As [`take_room`].
pub async fn place(
    engine: &Engine,
    plan: &Plan,
    plaintext_bytes: u64,
    wanted: Wanted<'_>,
) -> Result<(Vec<Placement>, Ranking), Error> {
    let class = &plan.class;
    let rooms = &plan.rooms;
    let room = max_disk_space(plaintext_bytes, class.pieces);
    let changed = rooms.mark_in_use(&class.name, engine.context.clock.monotonic());
    let until = tokio::time::Instant::now() + ROOM_WAIT;
    for _ in 0..REQUESTS_FOR_ROOM {
        // Registered before looking, so that what comes in between is not missed.
        let mut arrived = std::pin::pin!(changed.notified());
        arrived.as_mut().enable();
        if let Some(placements) = take(engine, plan, room, wanted) {
            if runs_low(plan, room) {
                plan.session.request_lease(rooms, class);
            }
            return Ok(placements);
        }
        // A vendor that registered a moment ago has room, but its zone and its key are not known here yet.
        let with_room = plan.session.vendors_with_space(rooms, class, room);
        let vendors: Vec<VendorId> = with_room.into_iter().map(|(vendor, _)| vendor).collect();
        if engine.keeper.ensure_vendors_known(&vendors).await?
            && let Some(placements) = take(engine, plan, room, wanted)
        {
            return Ok(placements);
        }
        if let Some(error) = rooms.cached_rejection(&class.name, engine.context.clock.monotonic()) {
            return Err(error);
        }
        if plan.session.has_ended() {
            return Err(Error::SessionLost);
        }
        plan.session.request_lease(rooms, class);
        if tokio::time::timeout_at(until, arrived).await.is_err() {
            // Who is full says so. Nobody said anything, so asking again may help.
            return Err(Error::Unavailable(format!(
                "no provisional FAT for class {} came in time",
                class.name
            )));
        }
    }
    match take(engine, plan, room, wanted) {
        Some(placements) => Ok(placements),
        None => Err(rooms
            .cached_rejection(&class.name, engine.context.clock.monotonic())
            .unwrap_or_else(|| {
                Error::NotStored(format!(
                    "too few usable vendors with room for class {}",
                    class.name
                ))
            })),
    }
}

/// Whether the next provisional FAT should be asked for now: little is left in all, or too few vendors, or vendors
/// in too few zones, have room for two more copies.
fn runs_low(plan: &Plan, room: u64) -> bool {
    let (class, rooms, now) = (&plan.class, &plan.rooms, plan.session.now());
    let roomy = plan
        .session
        .vendors_with_space(rooms, class, room.saturating_mul(2));
    let view = plan.session.view();
    let rows = roomy.iter().filter_map(|(vendor, _)| view.vendors.get(vendor));
    let sites = view.sites(roomy.iter().map(|(vendor, _)| vendor));
    let narrow = Limits::of(class).capacity(&[], &sites) < class.copies as usize
        || placement::zones(rows.map(|info| &info.row)) < placement::required_zones(class);
    // The leader named all that there were a moment ago.
    let lately = |(opened, _): &(Duration, Vec<VendorId>)| now.local.saturating_sub(*opened) < WIDENED_AFTER;
    (narrow && !rooms.newest(&class.name).as_ref().is_some_and(lately)) || rooms.is_low(&class.name, now)
}

fn take(engine: &Engine, plan: &Plan, room: u64, wanted: Wanted<'_>) -> Option<(Vec<Placement>, Ranking)> {
    let session = &plan.session;
    let now = session.now();
    let view = session.view();
    let with_room: Vec<(VendorId, u64)> = session
        .vendors_with_space(&plan.rooms, &plan.class, room)
        .into_iter()
        .filter(|(vendor, _)| !wanted.tried.contains(vendor))
        .collect();
    let states: Vec<(VendorId, VendorState)> = with_room
        .iter()
        .map(|&(vendor, _)| (vendor, view.state(vendor)))
        .collect();
    let ranking = engine.context.paths.rank(&states, Direction::Write, now.local);
    let random = |_: VendorId| engine.context.random.number();
    let readiness = LoadWeights::of(&engine.context.flows, &ranking, room);
    let mut order = order(&ranking, &with_room, &readiness, random);
    if plan.rooms.reserved().is_some() {
        most_urgent_first(&plan.class, &view, &mut order, &with_room);
    }
    let newest = plan
        .rooms
        .newest(&plan.class.name)
        .map_or_else(Vec::new, |(_, vendors)| vendors);
    let is_there = |vendor: &&VendorId| {
        !wanted.kept.contains(vendor)
            && !wanted.tried.contains(vendor)
            && !engine
                .context
                .paths
                .seems_offline(**vendor, view.state(**vendor), now.local)
    };
    let there = view.sites(newest.iter().filter(is_there));
    let there = Limits::of(&plan.class).capacity(&view.sites(wanted.kept), &there);
    let wanted = Wanted {
        // Who is there and has no room left in the leases held gets new ones.
        least: if there < wanted.copies {
            wanted.least
        } else {
            wanted.copies
        },
        ..wanted
    };
    let chosen = choose(&plan.class, &view, &order, wanted)?;
    let mut placements = Vec::with_capacity(chosen.len());
    for (vendor, score) in chosen {
        let mut placement = plan.rooms.take(&plan.class, vendor, room, now)?;
        placement.score = score;
        placements.push(placement);
    }
    Some((placements, ranking))
}

/// A vendor that may be tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Candidate {
    vendor: VendorId,
    score: u16,
    /// It seems to be away: tried only if the class cannot do without it.
    away: bool,
}

/// Vendors in the order in which they are to be tried: a random one by weight (score, free space and readiness) among
/// those chosen, so that equals share the load; then discarded ones that may be better than nothing.
fn order(
    ranking: &Ranking,
    with_room: &[(VendorId, u64)],
    readiness: &LoadWeights,
    mut random: impl FnMut(VendorId) -> u64,
) -> Vec<Candidate> {
    let most = with_room
        .iter()
        .map(|&(_, unused)| unused)
        .max()
        .unwrap_or(1)
        .max(1);
    let mut keyed: Vec<(f64, VendorId, u16)> = Vec::with_capacity(ranking.chosen.len());
    for &(vendor, score) in &ranking.chosen {
        let unused = with_room
            .iter()
            .find(|(with, _)| *with == vendor)
            .map_or(0, |(_, unused)| *unused);
        let weight = (f64::from(score) / 1000.0).powi(2) * (0.1 + 0.9 * ratio(unused, most));
        let weight = weight * readiness.weight(vendor);
        // Efraimidis and Spirakis: sorting by u^(1/w) draws without replacement by weight w.
        let drawn = ratio(random(vendor), u64::MAX);
        keyed.push((
            drawn.max(f64::MIN_POSITIVE).ln() / weight.max(1e-6),
            vendor,
            score,
        ));
    }
    keyed.sort_by(|a, b| b.0.total_cmp(&a.0));
    let usable = |why: &AvoidReason| {
        !matches!(
            why,
            AvoidReason::State(VendorState::Dead | VendorState::Revoked) | AvoidReason::AlreadyTried
        )
    };
    let discarded = ranking.avoided.iter().filter(|(_, _, why)| usable(why));
    let chosen = keyed.into_iter().map(|(_, vendor, score)| Candidate {
        vendor,
        score,
        away: false,
    });
    let discarded = discarded.map(|&(vendor, score, why)| Candidate {
        vendor,
        score,
        away: why.implies_offline(),
    });
    chosen.chain(discarded).collect()
}

/// What is kept for a user is used up evenly, so that its last bytes still find vendors and zones for all their copies.
fn most_urgent_first(
    class: &ClassRow,
    view: &ClusterView,
    order: &mut [Candidate],
    with_room: &[(VendorId, u64)],
) {
    let space = |(vendor, unused): &(VendorId, u64)| {
        let info = view.vendors.get(vendor);
        (
            info.map(|info| view.trust.site(&info.row)).unwrap_or_default(),
            *unused,
        )
    };
    let spaces: Vec<VendorSpace<'_>> = with_room.iter().map(space).collect();
    let urgency = capacity::urgency(class, &spaces);
    order.sort_by_key(|it| {
        let at = with_room.iter().position(|(with, _)| *with == it.vendor);
        let left = at.map_or((0, 0), |at| (urgency[at], with_room[at].1));
        (it.away, std::cmp::Reverse(left))
    });
}

/// The first vendors of `order` that make `wanted` possible: all copies where so many vendors are there, then as many as
/// are, down to the least that is wanted; vendors that seem to be away only if it must be.
fn choose(
    class: &ClassRow,
    view: &ClusterView,
    order: &[Candidate],
    wanted: Wanted<'_>,
) -> Option<Vec<(VendorId, u16)>> {
    let there: Vec<Candidate> = order.iter().copied().filter(|it| !it.away).collect();
    let least = wanted.least.clamp(1, wanted.copies.max(1));
    for order in [&there[..], order] {
        for copies in (least..=wanted.copies).rev() {
            let chosen = choose_all(class, view, order, Wanted { copies, ..wanted });
            if chosen.is_some() {
                return chosen;
            }
        }
    }
    None
}

/// The first vendors of `order` that can hold all of `wanted.copies` under the class's zone rule and its [`Limits`].
fn choose_all(
    class: &ClassRow,
    view: &ClusterView,
    order: &[Candidate],
    wanted: Wanted<'_>,
) -> Option<Vec<(VendorId, u16)>> {
    // Skip vendors that no longer meet the class's terms, which may have changed since the space was leased.
    let allowed = order.iter().filter_map(|candidate| {
        let row = &view.vendors.get(&candidate.vendor)?.row;
        placement::check_price_and_region(class, row).ok()?;
        Some(((candidate.vendor, candidate.score), view.trust.site(row)))
    });
    let (vendors, sites): (Vec<(VendorId, u16)>, Vec<Site<'_>>) = allowed.unzip();
    let zones = placement::required_zones_for(class, wanted.kept.len() + wanted.copies);
    let chosen = Limits::of(class).select(&view.sites(wanted.kept), &sites, wanted.copies, zones)?;
    Some(chosen.into_iter().map(|at| vendors[at]).collect())
}

#[expect(clippy::cast_precision_loss, reason = "a weight needs no more than 53 bits")]
fn ratio(part: u64, whole: u64) -> f64 {
    part as f64 / whole as f64
}

#[cfg(test)]
mod tests {
    use super::{Candidate, Wanted, choose, order};
    use crate::cluster::class_verdicts::ClassVerdictCache;
    use crate::cluster::paths::{AvoidReason, Ranking};
    use crate::cluster::session::ClusterView;
    use bytes::Bytes;
    use std::collections::BTreeMap;
    use std::sync::Arc;
    use std::time::Duration;
    use ullage_model::cluster_time::ClusterTime;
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
            (vendor, Arc::new(VendorInfo { row, read_grant }))
        };
        ClusterView {
            cluster_time: ClusterTime(0),
            received_at: Duration::ZERO,
            requested_at: Duration::ZERO,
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
        }
    }

    fn class(copies: u32, zones: u32) -> ClassRow {
        ClassRow {
            name: "A".to_owned(),
            copies,
            least: copies,
            zones,
            device_class: None,
            max_price: None,
            chunk_bytes: 1 << 20,
            pieces: 1,
            settings_version: 1,
            bounds: PlacementConstraints::default(),
        }
    }

    fn check(zones: &[&str], class: &ClassRow, kept: &[u64], copies: usize, expected: Option<&[u64]>) {
        let kept: Vec<VendorId> = kept.iter().map(|&vendor| VendorId(vendor)).collect();
        let order = candidates(
            (1..=zones.len() as u64).filter(|vendor| !kept.contains(&VendorId(*vendor))),
            &[],
        );
        let wanted = Wanted {
            copies,
            least: copies,
            tried: &kept,
            kept: &kept,
        };
        let chosen = choose(class, &view(zones), &order, wanted);
        let chosen = chosen.map(|chosen| chosen.iter().map(|(vendor, _)| vendor.0).collect::<Vec<_>>());
        assert_eq!(chosen.as_deref(), expected);
    }

    fn candidates(vendors: impl Iterator<Item = u64>, away: &[u64]) -> Vec<Candidate> {
        let candidate = |vendor| Candidate {
            vendor: VendorId(vendor),
            score: 1000,
            away: away.contains(&vendor),
        };
        vendors.map(candidate).collect()
    }

    #[test]
    fn writes_go_on_with_fewer_copies_while_vendors_are_away() {
        let chosen = |class: &ClassRow, zones: &[&str], away: &[u64], least| {
            let wanted = Wanted {
                copies: class.copies as usize,
                least,
                tried: &[],
                kept: &[],
            };
            let order = candidates(1..=zones.len() as u64, away);
            let chosen = choose(class, &view(zones), &order, wanted)?;
            Some(chosen.iter().map(|(vendor, _)| vendor.0).collect::<Vec<_>>())
        };
        let any = class(3, 0);
        assert_eq!(chosen(&any, &["a", "b", "c"], &[], 2), Some(vec![1, 2, 3]));
        assert_eq!(chosen(&any, &["a", "b", "c"], &[2], 2), Some(vec![1, 3]));
        assert_eq!(chosen(&any, &["a", "b", "c", "d"], &[2], 2), Some(vec![1, 3, 4]));
        // Two are too few without one that seems to be away: then it is tried.
        assert_eq!(chosen(&any, &["a", "b", "c"], &[1, 2], 2), Some(vec![1, 2, 3]));
        assert_eq!(chosen(&any, &["a", "b", "c"], &[2], 3), Some(vec![1, 2, 3]));
        assert_eq!(chosen(&any, &["a"], &[], 2), None);
        // A zone that is away stops nothing either.
        let zoned = class(3, 2);
        assert_eq!(chosen(&zoned, &["a", "a", "b"], &[3], 2), Some(vec![1, 2]));
        assert_eq!(chosen(&class(3, 3), &["a", "a", "b"], &[], 2), Some(vec![1, 3]));
    }

    #[test]
    fn copies_lie_in_as_many_zones_as_the_class_says() {
        check(&["a", "a", "b"], &class(2, 0), &[], 2, Some(&[1, 2]));
        check(&["a", "a", "b"], &class(2, 2), &[], 2, Some(&[1, 3]));
        check(&["a", "a", "a", "b"], &class(3, 2), &[], 3, Some(&[1, 2, 4]));
        check(&["a", "a", "a"], &class(2, 2), &[], 2, None);
        check(&["a", "a", "b"], &class(2, 2), &[1], 1, Some(&[3]));
        check(&["a", "a", "b"], &class(2, 1), &[3], 1, Some(&[1]));
        check(&["a"], &class(2, 0), &[], 2, None);
        check(&["", "a", "", "b"], &class(2, 2), &[], 2, Some(&[2, 4]));
        check(&["", "a", "", "b"], &class(3, 2), &[], 3, Some(&[1, 2, 4]));
        check(&["", "a", ""], &class(2, 2), &[], 2, None);
        check(&["", ""], &class(2, 1), &[], 2, Some(&[1, 2]));
        check(&["", "a", "b"], &class(3, 2), &[1, 2], 1, Some(&[3]));
    }

    #[test]
    fn discarded_vendors_come_last_and_dead_ones_never() {
        let ranking = Ranking {
            chosen: vec![(VendorId(1), 900)],
            avoided: vec![
                (VendorId(2), 500, AvoidReason::CoolingDown),
                (VendorId(3), 500, AvoidReason::State(VendorState::Dead)),
            ],
        };
        let with_room = [(VendorId(1), 10), (VendorId(2), 10), (VendorId(3), 10)];
        let candidate = |vendor, score, away| Candidate {
            vendor: VendorId(vendor),
            score,
            away,
        };
        assert_eq!(
            order(&ranking, &with_room, &super::LoadWeights::default(), |_| 1),
            [candidate(1, 900, false), candidate(2, 500, true)]
        );
    }
}
