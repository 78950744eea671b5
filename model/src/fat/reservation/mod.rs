//! Reservations: space that is held for one user until a deadline.
//!
//! Space moves from free to reserved, then to leased, then to used. Space that a lease did not use returns to
//! its reservation, or becomes free if the reservation has ended. An ended reservation keeps its row for a
//! while, so that requests that use it get a specific error.
//!
//! | operation | initiated by | code |
//! |---|---|---|
//! | create, extend, return | the owner | this file |
//! | draw down | leases of gateways that write for the owner | [`draw`] |
//! | move off an unavailable vendor | a background task of the leader | [`relocate`], [`spread`] |
//! | expire | the tick | [`end_due`] |

pub mod draw;
pub mod spread;
mod state;

use crate::cluster_time::{ClusterTime, WallTime};
use crate::fat::ledger::DAY_MS;
use crate::fat::rows::{ClassRow, ReservationRow, VendorReservation, VendorRow};
use crate::fat::space::{Holder, SpaceBatch};
use crate::fat::{allocate, capacity, cluster, keys, placement, query};
use crate::ids::{ReservationId, UserId, VendorId};
use crate::levels::RESERVATION_LEVEL;
use crate::limits::{
    BUCKET_BYTES_MAX, ENDED_RESERVATION_KEPT_MS, RESERVATION_MS_MAX, RESERVATION_MS_MIN, RESERVATIONS_KEPT,
    RESERVATIONS_MAX, RESERVATIONS_PER_TICK, RESERVATIONS_PER_USER, VENDORS_PER_RESERVATION,
};
use crate::rejection::{self, LeaseReason, Rejection, ReservationProblem, Violation};
use crate::reply::Reply;
use crate::step::{Step, TransitionError};
use crate::store::{Column, Read, StoreError};
use serde::{Deserialize, Serialize};

pub use draw::unreserved_leases;
pub(crate) use state::free_with_and_without;
pub use state::{
    ReservationState, effective_class, leased_of_all, required_space, state, states, usable_bytes,
};

/// The headroom, in chunks, that each vendor holds in addition to its share. It prevents writes from failing
/// because of leftover fragments smaller than a chunk, or because of copies that were sent but never
/// committed.
pub const HEADROOM_CHUNKS: u64 = 2;

/// A request to create a reservation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewReservation {
    pub owner: UserId,
    /// See `ReservationRow::class`.
    pub class: String,
    /// See `ReservationRow::bytes`.
    pub bytes: u64,
    /// See `ReservationRow::max_price`.
    pub max_price: Option<u64>,
    /// The lifetime, in ms of cluster time.
    pub ttl_ms: u64,
    pub now: WallTime,
    /// Vendors to exclude, because their latency from the requesting gateway exceeds what the class allows.
    pub avoid: Vec<VendorId>,
}

/// A [`NewReservation`] whose class exists and whose size and lifetime are within their bounds.
pub(crate) struct Validated<'a> {
    new: &'a NewReservation,
    class: ClassRow,
    until: ClusterTime,
}

pub(crate) fn validate<'a>(
    step: &Step<'_>,
    new: &'a NewReservation,
) -> Result<Validated<'a>, TransitionError> {
    check_level(step)?;
    let class = query::class(step, &new.class)?.ok_or_else(|| Rejection::NoSuchClass(new.class.clone()))?;
    let class = with_max_price(class, new.max_price);
    if !(1..=BUCKET_BYTES_MAX).contains(&new.bytes) {
        return Err(LeaseReason::ReservationSize { bytes: new.bytes }.into());
    }
    let until = until(step.at.cluster_time, new.ttl_ms)?;
    Ok(Validated { new, class, until })
}

/// Reserves `rows`, which the leader has chosen, for a user. `counts_for_owner` selects the users whose
/// reservations count against the owner's `RESERVATIONS_PER_USER`.
///
/// # Errors
/// Rejected if there are too many reservations, or if the rows cannot hold the requested bytes.
pub(crate) fn create(
    step: &mut Step<'_>,
    validated: Validated<'_>,
    rows: &[(VendorId, String, u64)],
    counts_for_owner: impl Fn(UserId) -> bool,
) -> Result<ReservationId, TransitionError> {
    let Validated { new, class, until } = validated;
    ensure_slot(step, counts_for_owner)?;
    let mut batch = SpaceBatch::default();
    let mut reserved = Vec::with_capacity(rows.len());
    let mut vendors = Vec::with_capacity(rows.len());
    for row in rows {
        vendors.push(reserve_on_vendor(step, &mut batch, &class, &mut reserved, row)?);
    }
    let sites = query::sites(step, &vendors)?;
    let vendor_spaces = sites.into_iter().zip(rows.iter().map(|row| row.2));
    if capacity::space_per_copy(&class, vendor_spaces) < capacity::space_for(&class, new.bytes) {
        return Err(placement::violation(&class, Violation::ReservationTooSmall { bytes: new.bytes }).into());
    }
    batch.write(step);
    let reservation = ReservationId(cluster::mint(step, |counters| &mut counters.lease)?);
    let row = ReservationRow {
        reservation,
        owner: new.owner,
        class: class.name,
        bytes: new.bytes,
        max_price: new.max_price,
        until,
        created: new.now,
        ends: WallTime(new.now.0.saturating_add(new.ttl_ms)),
        ended: None,
        used: 0,
        leases: Vec::new(),
        spaces: reserved,
        avoid: new.avoid.clone(),
    };
    put(step, row);
    Ok(reservation)
}

/// Rejects a new reservation if there are too many. If the table is full, deletes the reservation that ended
/// first.
fn ensure_slot(
    step: &mut Step<'_>,
    counts_for_owner: impl Fn(UserId) -> bool,
) -> Result<(), TransitionError> {
    let all = query::reservations(step)?;
    let live = all.iter().filter(|row| row.ended.is_none());
    let of_owner = live.clone().filter(|row| counts_for_owner(row.owner)).count();
    if of_owner >= RESERVATIONS_PER_USER {
        return Err(LeaseReason::TooManyUserReservations.into());
    }
    if live.count() >= RESERVATIONS_MAX {
        return Err(LeaseReason::TooManyReservations.into());
    }
    if all.len() >= RESERVATIONS_KEPT {
        let ended = all.iter().filter(|row| row.ended.is_some());
        if let Some(first) = ended.min_by_key(|row| (row.ended, row.reservation)) {
            step.delete(Column::Leases, keys::reservation(first.reservation));
        }
    }
    Ok(())
}

/// Reserves space on one vendor, and adds it to `reserved`.
fn reserve_on_vendor(
    step: &Step<'_>,
    spaces: &mut SpaceBatch,
    class: &ClassRow,
    reserved: &mut Vec<VendorReservation>,
    row: &(VendorId, String, u64),
) -> Result<VendorRow, TransitionError> {
    let (vendor, device_class, bytes) = row;
    let vendor_count = reserved.len();
    match reserved.iter_mut().find(|space| space.vendor == *vendor) {
        Some(space) if space.device_class == *device_class => {
            space.bytes = space.bytes.saturating_add(*bytes);
        }
        Some(space) => {
            return Err(placement::violation(
                class,
                Violation::ReservedDeviceClass {
                    vendor: *vendor,
                    device_class: space.device_class.clone(),
                },
            )
            .into());
        }
        None if vendor_count >= VENDORS_PER_RESERVATION => {
            return Err(placement::violation(class, Violation::TooManyReservedVendors).into());
        }
        None => reserved.push(VendorReservation {
            vendor: *vendor,
            device_class: device_class.clone(),
            bytes: *bytes,
        }),
    }
    allocate::lock(step, spaces, class, row, (Holder::Free, Holder::Reserved))
}

/// Extends a reservation, whose end never moves earlier. Returns the end, and whether it has changed.
///
/// # Errors
/// Rejected if the reservation belongs to another user, has ended, or would last too long.
pub(crate) fn extend(
    step: &mut Step<'_>,
    user: UserId,
    reservation: ReservationId,
    lifetime_ms: u64,
    now: WallTime,
) -> Result<(ClusterTime, bool), TransitionError> {
    let mut row = live(step, user, reservation)?;
    let later = until(step.at.cluster_time, lifetime_ms)?;
    let is_extended = later > row.until;
    if is_extended {
        row.until = later;
        row.ends = WallTime(now.0.saturating_add(lifetime_ms));
    }
    let until = row.until;
    put(step, row);
    Ok((until, is_extended))
}

/// Returns a reservation, which frees its remaining space. Idempotent.
///
/// # Errors
/// Rejected if the reservation does not exist or belongs to another user.
pub fn return_reservation(
    step: &mut Step<'_>,
    user: UserId,
    reservation: ReservationId,
) -> Result<Reply, TransitionError> {
    let row = of_user(step, user, reservation)?;
    if row.ended.is_none() {
        let mut spaces = SpaceBatch::default();
        end(step, &mut spaces, row, step.at.cluster_time)?;
        spaces.write(step);
    }
    Ok(Reply::Done)
}

/// Moves reserved space between vendors: releases `less` and reserves `more`. The leader has chosen both.
///
/// # Errors
/// Rejected if the reservation has ended or does not hold `less`, or if `more` is not free.
pub fn relocate(
    step: &mut Step<'_>,
    reservation: ReservationId,
    less: &[(VendorId, u64)],
    more: &[(VendorId, String, u64)],
) -> Result<Reply, TransitionError> {
    check_level(step)?;
    let row = query::reservation(step, reservation)?.filter(|row| row.ended.is_none());
    let mut row = row.ok_or_else(|| ReservationProblem::Unknown.of(reservation))?;
    let class = query::class(step, &row.class)?.ok_or_else(|| Rejection::NoSuchClass(row.class.clone()))?;
    let class = with_max_price(class, row.max_price);
    let mut spaces = SpaceBatch::default();
    for (vendor, bytes) in less {
        let held = row.spaces.iter_mut().find(|space| space.vendor == *vendor);
        let Some(held) = held.filter(|space| space.bytes >= *bytes) else {
            return Err(LeaseReason::NotReservedOnVendor {
                reservation,
                bytes: *bytes,
                vendor: *vendor,
            }
            .into());
        };
        held.bytes -= bytes;
        spaces.shift(
            step,
            (*vendor, &held.device_class),
            *bytes,
            Holder::Reserved,
            Holder::Free,
        )?;
    }
    row.spaces.retain(|space| space.bytes > 0);
    for added in more {
        reserve_on_vendor(step, &mut spaces, &class, &mut row.spaces, added)?;
    }
    spaces.write(step);
    put(step, row);
    Ok(Reply::Done)
}

/// Ends the reservations that have expired at `now`, and deletes those that ended long ago. Handles a bounded
/// number of each.
pub(crate) fn end_due(step: &mut Step<'_>, now: ClusterTime) -> Result<(), TransitionError> {
    if step.level < RESERVATION_LEVEL {
        return Ok(());
    }
    let all = query::reservations(step)?;
    let is_stale = |row: &&ReservationRow| {
        row.ended
            .is_some_and(|ended| now.since(ended) > ENDED_RESERVATION_KEPT_MS)
    };
    for row in all.iter().filter(is_stale).take(RESERVATIONS_PER_TICK) {
        step.delete(Column::Leases, keys::reservation(row.reservation));
    }
    let mut spaces = SpaceBatch::default();
    let due = |row: &ReservationRow| row.ended.is_none() && row.until <= now;
    for row in all.into_iter().filter(due).take(RESERVATIONS_PER_TICK) {
        let until = row.until;
        end(step, &mut spaces, row, until)?;
    }
    spaces.write(step);
    Ok(())
}

fn end(
    step: &mut Step<'_>,
    spaces: &mut SpaceBatch,
    mut row: ReservationRow,
    at: ClusterTime,
) -> Result<(), StoreError> {
    for space in std::mem::take(&mut row.spaces) {
        let space_key = (space.vendor, space.device_class.as_str());
        spaces.shift(step, space_key, space.bytes, Holder::Reserved, Holder::Free)?;
    }
    row.ended = Some(at);
    put(step, row);
    Ok(())
}

/// Returns the reservation if `user` is its owner or the root user.
fn of_user(
    rows: &dyn Read,
    user: UserId,
    reservation: ReservationId,
) -> Result<ReservationRow, TransitionError> {
    let row = query::reservation(rows, reservation)?;
    let row = row.ok_or_else(|| ReservationProblem::Unknown.of(reservation))?;
    if row.owner != user && user != UserId::default() {
        return Err(ReservationProblem::Foreign.of(reservation).into());
    }
    Ok(row)
}

/// Like [`of_user`], but also rejects a reservation that has ended.
fn live(
    rows: &dyn Read,
    user: UserId,
    reservation: ReservationId,
) -> Result<ReservationRow, TransitionError> {
    let row = of_user(rows, user, reservation)?;
    match row.ended {
        None => Ok(row),
        Some(at) if at < row.until => Err(ReservationProblem::Returned.of(reservation).into()),
        Some(_) => Err(ReservationProblem::Expired.of(reservation).into()),
    }
}

/// Returns the reservation if `user` may write under it with `class`.
///
/// # Errors
/// Rejected if the reservation has ended, belongs to another user, or is for another class.
pub fn usable(
    rows: &dyn Read,
    user: UserId,
    reservation: ReservationId,
    class: &str,
) -> Result<ReservationRow, TransitionError> {
    let row = live(rows, user, reservation)?;
    if row.class != class {
        return Err(ReservationProblem::OfClass(row.class).of(reservation).into());
    }
    Ok(row)
}

/// Returns `class` with its maximum price capped at `max_price`.
#[must_use]
pub fn with_max_price(class: ClassRow, max_price: Option<u64>) -> ClassRow {
    let max_price = match (class.max_price, max_price) {
        (Some(class), Some(own)) => Some(class.min(own)),
        (class, own) => class.or(own),
    };
    ClassRow { max_price, ..class }
}

fn until(now: ClusterTime, lifetime_ms: u64) -> Result<ClusterTime, Rejection> {
    if !(RESERVATION_MS_MIN..=RESERVATION_MS_MAX).contains(&lifetime_ms) {
        let (min_seconds, max_days) = (RESERVATION_MS_MIN / 1000, RESERVATION_MS_MAX / DAY_MS);
        return Err(LeaseReason::ReservationTtl {
            min_seconds,
            max_days,
            seconds: lifetime_ms / 1000,
        }
        .into());
    }
    Ok(now.plus(lifetime_ms))
}

fn check_level(step: &Step<'_>) -> Result<(), Rejection> {
    rejection::check_level(step.level, RESERVATION_LEVEL)
}

/// Writes the row, omitting vendors that have no reserved space left.
fn put(step: &mut Step<'_>, mut row: ReservationRow) {
    row.spaces.retain(|space| space.bytes > 0);
    step.put(Column::Leases, keys::reservation(row.reservation), &row);
}
