//! Chooses the vendors that hold a reservation's space, so that everything written under it can get all its
//! copies and zones.
//!
//! The code first calculates how many bytes per copy fit into the eligible vendors. It then assigns that
//! space in small increments, each to the vendor that has the most left and still contributes a missing copy
//! or zone. Space that the reservation already holds is used first. If this greedy pass fails to cover the
//! zones because of a limit per owner, it starts again from an assignment that covers them. In an
//! erasure-coded class, a copy means one shard, and a zone takes no more than its limit of shards. A machine
//! gets more than its share only when the others have no space left.
//!
//! The choice is pure and runs on the leader. `decide` validates a new reservation with the same measure,
//! [`crate::fat::capacity::space_per_copy`].

use super::{HEADROOM_CHUNKS, effective_class, leased_of_all, required_space, state, usable_bytes};
use crate::fat::capacity::{Pool, chunk_space, full_chunk_rule, share_space};
use crate::fat::choice::{SpaceView, VendorLoad};
use crate::fat::rows::{ClassRow, ReservationRow, TrustRow, VendorReservation, VendorRow};
use crate::fat::site::Site;
use crate::fat::trust::Limits;
use crate::fat::trust::flow::index_of;
use crate::fat::{choice, machines, placement, query};
use crate::ids::VendorId;
use crate::limits::VENDORS_PER_RESERVATION;
use crate::store::{Read, StoreError};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The space is divided into this many increments, each assigned to the vendor that has the most left.
const PARTS: u64 = 256;

/// The inputs of a search for space.
#[derive(Clone, Copy)]
pub struct Search<'a> {
    /// The load that each vendor last reported.
    pub load: &'a dyn Fn(VendorId) -> VendorLoad,
    /// Vendors to exclude.
    pub avoid: &'a [VendorId],
    /// Counts leased space as free, except for space that was leased from reservations.
    pub after_recall: bool,
}

/// The space that one vendor can contribute to a reservation.
#[derive(Clone, Debug)]
struct Offer {
    row: VendorRow,
    trust: TrustRow,
    device_class: String,
    /// Bytes that the reservation already holds, or that its owner has leased.
    reserved: u64,
    /// Additional bytes that the vendor could reserve.
    free: u64,
    /// Bytes assigned so far.
    assigned: u64,
}

impl Offer {
    fn site(&self) -> Site<'_> {
        Site::new(&self.row, self.trust)
    }

    fn total(&self) -> u64 {
        self.reserved.saturating_add(self.free)
    }
}

/// The space to reserve, and the shortfall.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReservationPlacement {
    /// (vendor, device class, bytes), sorted by vendor.
    pub rows: Vec<(VendorId, String, u64)>,
    /// The bytes per copy for which no vendors were found.
    pub shortfall: u64,
}

/// A relocation of reserved space, as carried by `Command::PlaceReserved`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReservationChange {
    /// The bytes to release on each vendor.
    pub less: Vec<(VendorId, u64)>,
    /// The (vendor, device class, bytes) to reserve instead.
    pub more: Vec<(VendorId, String, u64)>,
}

/// Chooses the space for a new reservation of `bytes_per_copy`.
pub fn choose_new(
    rows: &dyn Read,
    class: &ClassRow,
    bytes_per_copy: u64,
    search: Search<'_>,
) -> Result<ReservationPlacement, StoreError> {
    let offers = offers(rows, class, &[], search)?;
    Ok(spread(class, offers, bytes_per_copy))
}

/// Returns where `bytes_per_copy` would be stored if they were written now. This is the placement of a
/// reservation without its headroom.
pub fn simulate_placement(
    rows: &dyn Read,
    class: &ClassRow,
    bytes_per_copy: u64,
    load: &dyn Fn(VendorId) -> VendorLoad,
) -> Result<ReservationPlacement, StoreError> {
    let headroom = chunk_space(class).saturating_mul(HEADROOM_CHUNKS);
    let search = Search {
        load,
        avoid: &[],
        after_recall: false,
    };
    let mut chosen = choose_new(rows, class, bytes_per_copy, search)?;
    for (_, _, bytes) in &mut chosen.rows {
        *bytes = bytes.saturating_sub(headroom);
    }
    Ok(chosen)
}

/// Chooses the additional space that a reservation needs because a vendor is offline, is draining or has lost
/// capacity, and the space to release in exchange. Returns no change if no vendor has space.
pub fn choose_replacement(
    rows: &dyn Read,
    row: &ReservationRow,
    load: &dyn Fn(VendorId) -> VendorLoad,
) -> Result<ReservationChange, StoreError> {
    let Some(class) = effective_class(rows, row)? else {
        return Ok(ReservationChange::default());
    };
    let now = state(rows, row)?;
    let reserved: Vec<VendorReservation> = now.usable_spaces(rows, &class)?;
    let search = Search {
        load,
        avoid: &row.avoid,
        after_recall: false,
    };
    let offers = offers(rows, &class, &reserved, search)?;
    let chosen = spread(&class, offers, required_space(&class, row, now.used_space));
    if chosen.rows.is_empty() {
        return Ok(ReservationChange::default());
    }
    Ok(ReservationChange {
        less: space_to_release(rows, &class, row, &chosen)?,
        more: chosen.rows,
    })
}

/// Returns the vendors that already hold space for the reservation, and the best of the others.
fn offers(
    rows: &dyn Read,
    class: &ClassRow,
    reserved: &[VendorReservation],
    search: Search<'_>,
) -> Result<Vec<Offer>, StoreError> {
    let now = query::cluster_time(rows)?;
    let headroom = chunk_space(class).saturating_mul(HEADROOM_CHUNKS);
    let of_reservations = match search.after_recall {
        true => leased_of_all(rows)?,
        false => Vec::new(),
    };
    let view = match search.after_recall {
        true => SpaceView::AfterRecall(&of_reservations),
        false => SpaceView::Free,
    };
    let mut offers = Vec::new();
    for row in query::vendor_rows(rows, query::Kinds::All)? {
        let held = reserved.iter().find(|space| space.vendor == row.vendor);
        let takes_more = !search.avoid.contains(&row.vendor)
            && placement::check_vendor(class, &row).is_ok()
            && placement::check_availability(rows, class, row.vendor)?.is_ok()
            && query::vendor_plan(rows, row.vendor)?.accepts_copies(now);
        let spaces = query::spaces(rows, row.vendor)?.into_iter();
        let spaces = spaces.filter(|(name, _)| held.is_none_or(|held| held.device_class == *name));
        let spaces = spaces.map(|(name, space)| {
            let space = view.space(row.vendor, &name, space);
            (name, space)
        });
        let best = match takes_more {
            true => choice::best_devices(class, &row, spaces, &(search.load)(row.vendor)).ok(),
            false => None,
        };
        let (free, device_class) = match (best, held) {
            (Some((free, device_class)), None) => (free.saturating_sub(headroom), device_class),
            (Some((free, device_class)), Some(_)) => (free, device_class),
            (None, Some(held)) => (0, held.device_class.clone()),
            (None, None) => continue,
        };
        let reserved = held.map_or(0, |held| held.bytes);
        if reserved > 0 || free > 0 {
            offers.push(Offer {
                trust: query::vendor_trust(rows, row.vendor)?,
                row,
                device_class,
                reserved,
                free,
                assigned: 0,
            });
        }
    }
    offers.sort_by_key(|offer| (Reverse(offer.reserved), Reverse(offer.free), offer.row.vendor));
    Ok(narrow(class, offers))
}

/// Limits the offers to the maximum number of vendors per reservation. Machines, zones and owners are interleaved, so
/// that all those needed are included.
fn narrow(class: &ClassRow, offers: Vec<Offer>) -> Vec<Offer> {
    if offers.len() <= VENDORS_PER_RESERVATION {
        return offers;
    }
    let offers = machines::interleave(offers, Offer::site);
    let mut zone_counts = std::collections::BTreeMap::new();
    let rounds = Limits::of(class).rounds(&offers.iter().map(Offer::site).collect::<Vec<_>>());
    let mut turns: Vec<(bool, (usize, usize), Offer)> = Vec::with_capacity(offers.len());
    for (offer, round) in offers.into_iter().zip(rounds) {
        let zone = placement::zone(&offer.row).map(|(region, zone)| (region.to_owned(), zone.to_owned()));
        let turn = zone_counts.entry(zone).or_insert(0usize);
        turns.push((offer.reserved == 0, (round, *turn), offer));
        *turn += 1;
    }
    turns.sort_by_key(|(is_new, turn, _)| (*is_new, *turn));
    let kept = turns.into_iter().take(VENDORS_PER_RESERVATION);
    kept.map(|(_, _, offer)| offer).collect()
}

/// Assigns as much space per copy as fits, up to `bytes_per_copy`. Uses the space that is already reserved,
/// and adds no more than is needed for the copies and the headroom.
fn spread(class: &ClassRow, mut offers: Vec<Offer>, bytes_per_copy: u64) -> ReservationPlacement {
    let pool = Pool::new(class, offers.iter().map(|offer| (offer.site(), offer.total())));
    let fits = pool.space_per_copy().min(bytes_per_copy);
    let reserved: Vec<u64> = offers.iter().map(|offer| offer.reserved.min(fits)).collect();
    if !assign(class, &pool, &mut offers, &reserved, fits) {
        // An owner's share was used up outside the zone that only this owner can cover.
        let covering = pool.cover_zones(fits, pool.required_zones);
        if !assign(class, &pool, &mut offers, &covering, fits) {
            // The limits per owner and per zone overlap. Together these two assignments satisfy both, at the
            // cost of reserving some more space than is needed.
            for ((offer, filled), covered) in offers.iter_mut().zip(pool.fill(fits)).zip(covering) {
                offer.assigned = filled.max(covered);
            }
        }
    }
    let headroom = chunk_space(class).saturating_mul(HEADROOM_CHUNKS);
    offers.sort_by_key(|offer| offer.row.vendor);
    let is_complete = fits == bytes_per_copy && offers.iter().any(|offer| offer.assigned > offer.reserved);
    let row = |offer: Offer| {
        let with_headroom = offer.assigned.saturating_add(headroom);
        let wanted = match (offer.assigned, offer.reserved) {
            (0, _) => 0,
            (_, 0) => with_headroom,
            // The assignment has used this vendor's earlier headroom.
            _ if is_complete => with_headroom.min(offer.total()),
            _ => offer.assigned,
        };
        (wanted > offer.reserved).then(|| (offer.row.vendor, offer.device_class, wanted - offer.reserved))
    };
    ReservationPlacement {
        rows: offers.into_iter().filter_map(row).collect(),
        shortfall: bytes_per_copy - fits,
    }
}

/// Starts from the amounts `first`, and assigns more until `fits` bytes have all their copies. Returns
/// whether they also have all their zones.
fn assign(class: &ClassRow, pool: &Pool, offers: &mut [Offer], first: &[u64], fits: u64) -> bool {
    let mut allowance = pool.allowance(fits);
    for (at, offer) in offers.iter_mut().enumerate() {
        offer.assigned = allowance.take(at, first[at]);
    }
    let part = (fits / PARTS).max(share_space(class, class.chunk_bytes));
    let sites: Vec<Site<'_>> = offers.iter().map(Offer::site).collect();
    let mut known = BTreeMap::new();
    let machine: Vec<usize> = sites
        .iter()
        .map(|site| index_of(&mut known, site.machine_id()))
        .collect();
    let share = fits.saturating_mul(machines::share(&full_chunk_rule(class)) as u64);
    for limit in machines::has_machines(&sites)
        .then_some(share)
        .into_iter()
        .chain([u64::MAX])
    {
        let mut spare = vec![limit; offers.len()];
        for (offer, machine) in offers.iter().zip(&machine) {
            spare[*machine] = spare[*machine].saturating_sub(offer.assigned);
        }
        while let Some((at, bytes)) = next_assignment(pool, offers, fits, &|at| {
            allowance.spare(at).min(spare[machine[at]])
        }) {
            let taken = allowance.take(at, bytes.min(part));
            offers[at].assigned += taken;
            spare[machine[at]] -= taken;
        }
    }
    let assigned = Pool::new(class, offers.iter().map(|offer| (offer.site(), offer.assigned)));
    assigned.space_per_copy() >= fits
}

/// Returns the offer to assign more space to, and the maximum useful amount, until `fits` bytes have all
/// their copies and zones. Among the vendors whose space helps, it picks the one with the most left. `spare`
/// returns how much more an offer's group and zone may hold.
fn next_assignment(
    pool: &Pool,
    offers: &[Offer],
    fits: u64,
    spare: &dyn Fn(usize) -> u64,
) -> Option<(usize, u64)> {
    let mut zones: BTreeMap<(&str, &str), u64> = BTreeMap::new();
    for offer in offers {
        if let Some(zone) = placement::zone(&offer.row) {
            let assigned = zones.entry(zone).or_default();
            *assigned = assigned.saturating_add(offer.assigned);
        }
    }
    let missing = |times: u64, assigned: u128| {
        let missing = (u128::from(times) * u128::from(fits)).saturating_sub(assigned);
        u64::try_from(missing).unwrap_or(u64::MAX)
    };
    // Each vendor and each zone counts for at most one copy of the data here, so space beyond that is
    // useless.
    let in_zones = zones
        .values()
        .map(|assigned| u128::from(*assigned.min(&fits)))
        .sum();
    let of_zones = missing(pool.required_zones as u64, in_zones);
    let of_copies = missing(
        u64::from(pool.copies),
        offers.iter().map(|offer| u128::from(offer.assigned)).sum(),
    );
    let helpful = |offer: &Offer| {
        let left = offer.total().min(fits).saturating_sub(offer.assigned);
        // A copy in a missing zone also counts towards the total number of copies.
        match (of_zones, placement::zone(&offer.row)) {
            (0, _) => left.min(of_copies),
            (_, Some(zone)) => left.min(of_zones).min(fits.saturating_sub(zones[&zone])),
            (_, None) => 0,
        }
    };
    let all = offers.iter().enumerate();
    all.map(|(at, offer)| (at, helpful(offer).min(spare(at))))
        .filter(|(_, bytes)| *bytes > 0)
        .max_by_key(|(at, _)| {
            let offer = &offers[*at];
            (offer.total() - offer.assigned, Reverse(offer.row.vendor))
        })
}

/// Returns the reserved space on unusable vendors that is released in exchange for `chosen`. An offline
/// vendor may return, so its space is released only once it is fully replaced. A vendor that holds the
/// replacement itself, on another device class, always releases its old space.
fn space_to_release(
    rows: &dyn Read,
    class: &ClassRow,
    row: &ReservationRow,
    chosen: &ReservationPlacement,
) -> Result<Vec<(VendorId, u64)>, StoreError> {
    let mut found = Vec::new();
    for space in &row.spaces {
        let mut others = chosen.rows.iter();
        let is_moved =
            others.any(|(vendor, devices, _)| *vendor == space.vendor && *devices != space.device_class);
        let backed = usable_bytes(rows, class, space)?;
        if backed < space.bytes && (chosen.shortfall == 0 || is_moved) {
            found.push((space.vendor, space.bytes - backed));
        }
    }
    Ok(found)
}
