//! The status of a reservation: which vendors hold how much, how much is used, and whether it can still be
//! honoured.

use super::with_max_price;
use crate::fat::rows::{ClassRow, ReservationRow, VendorReservation, VendorState};
use crate::fat::{capacity, placement, query, retained};
use crate::ids::{ReservationId, UserId, VendorId};
use crate::store::{Read, StoreError};
use serde::{Deserialize, Serialize};

/// The current status of a reservation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReservationState {
    pub row: ReservationRow,
    /// Its space that gateways have leased but not used, by vendor.
    pub leased: Vec<VendorReservation>,
    /// The bytes that its copies occupy, summed over all vendors.
    pub used_space: u64,
    /// The plaintext equivalent of the used space, assuming full chunks. At most the requested size.
    pub used_bytes: u64,
    /// The plaintext bytes that can still be written under it.
    pub left_bytes: u64,
    /// The plaintext bytes for which no space is reserved, because a vendor is unavailable and no other has
    /// space.
    pub short_bytes: u64,
}

/// Returns the current status of a reservation.
pub fn state(rows: &dyn Read, row: &ReservationRow) -> Result<ReservationState, StoreError> {
    let (leased, committed) = leased(rows, row)?;
    let used_space = row.used.saturating_add(committed);
    let mut state = ReservationState {
        row: row.clone(),
        leased,
        used_space,
        used_bytes: 0,
        left_bytes: 0,
        short_bytes: 0,
    };
    if let Some(class) = effective_class(rows, row)? {
        let used = capacity::plaintext_of(&class, per_copy(&class, used_space));
        state.used_bytes = used.min(row.bytes);
        if row.ended.is_none() {
            let unused = row.bytes - state.used_bytes;
            let fits = state.fits(rows, &class)?;
            state.left_bytes = capacity::plaintext_of(&class, fits).min(unused);
            // A partial last chunk takes slightly more than its proportional share.
            state.short_bytes = match fits >= required_space(&class, row, used_space) {
                true => 0,
                false => unused - state.left_bytes,
            };
        }
    }
    Ok(state)
}

/// Returns the uncommitted space that a reservation's leases hold, with one entry per vendor and device
/// class, and the total bytes that they have committed.
fn leased(rows: &dyn Read, row: &ReservationRow) -> Result<(Vec<VendorReservation>, u64), StoreError> {
    let (mut leased, mut committed) = (Vec::new(), 0u64);
    for lease in &row.leases {
        for (vendor, held) in query::lease_rows(rows, *lease)? {
            if held.confirmed {
                continue;
            }
            committed = committed.saturating_add(held.settled);
            let space = VendorReservation {
                vendor,
                device_class: held.device_class,
                bytes: held.locked.saturating_sub(held.settled),
            };
            add(&mut leased, space);
        }
    }
    Ok((leased, committed))
}

/// Adds `space` to the entry for the same vendor and device class.
fn add(spaces: &mut Vec<VendorReservation>, space: VendorReservation) {
    let is_same =
        |it: &&mut VendorReservation| it.vendor == space.vendor && it.device_class == space.device_class;
    match spaces.iter_mut().find(is_same) {
        Some(known) => known.bytes = known.bytes.saturating_add(space.bytes),
        None if space.bytes > 0 => spaces.push(space),
        None => {}
    }
}

/// Returns the space that is leased from all active reservations, and that will return to them if unused.
pub fn leased_of_all(rows: &dyn Read) -> Result<Vec<VendorReservation>, StoreError> {
    let mut all = Vec::new();
    for row in query::reservations(rows)?
        .iter()
        .filter(|row| row.ended.is_none())
    {
        for space in leased(rows, row)?.0 {
            add(&mut all, space);
        }
    }
    Ok(all)
}

/// Returns the free space for `class` in bytes per copy, both as it is and as it would be without the
/// reservations `held`. Leases outside reservations count as free, because the leader recalls them when space
/// is short.
pub(crate) fn free_with_and_without(
    rows: &dyn Read,
    class: &ClassRow,
    held: &[ReservationRow],
) -> Result<(u64, u64), StoreError> {
    let mut taken = Vec::new();
    for row in held {
        for space in row.spaces.iter().cloned().chain(leased(rows, row)?.0) {
            add(&mut taken, space);
        }
    }
    let leased = leased_of_all(rows)?;
    let mut by_vendor = Vec::new();
    for (vendor, space_rows) in query::vendors(rows, query::Kinds::All)? {
        let (mut free, mut free_without) = (0u64, 0u64);
        for (device_class, space) in space_rows {
            let bytes_in = |all: &[VendorReservation]| {
                let is_here =
                    |it: &&VendorReservation| it.vendor == vendor.vendor && it.device_class == device_class;
                all.iter().find(is_here).map_or(0, |it| it.bytes)
            };
            let unavailable = [space.used, space.deleting, space.reserved, bytes_in(&leased)];
            let available = unavailable.into_iter().fold(space.capacity, u64::saturating_sub);
            let usable = |bytes| {
                let space = VendorReservation {
                    vendor: vendor.vendor,
                    device_class: device_class.clone(),
                    bytes,
                };
                usable_bytes(rows, class, &space)
            };
            free = free.saturating_add(usable(available)?);
            free_without = free_without.saturating_add(usable(available.saturating_add(bytes_in(&taken)))?);
        }
        by_vendor.push((vendor, free, free_without));
    }
    let trust = query::trust_rules(rows)?;
    Ok((
        capacity::space_per_copy(class, by_vendor.iter().map(|it| (trust.site(&it.0), it.1))),
        capacity::space_per_copy(class, by_vendor.iter().map(|it| (trust.site(&it.0), it.2))),
    ))
}

/// Returns the status of all reservations, of one user's, or of a single one.
pub fn states(
    rows: &dyn Read,
    owner: Option<UserId>,
    only: Option<ReservationId>,
) -> Result<Vec<ReservationState>, StoreError> {
    let found = match only {
        Some(only) => query::reservation(rows, only)?.into_iter().collect(),
        None => query::reservations(rows)?,
    };
    let wanted = found
        .iter()
        .filter(|row| owner.is_none_or(|owner| row.owner == owner));
    wanted.map(|row| state(rows, row)).collect()
}

impl ReservationState {
    /// Returns the usable space that vendors hold for the reservation or its leases, with one entry per
    /// vendor.
    pub fn usable_spaces(
        &self,
        rows: &dyn Read,
        class: &ClassRow,
    ) -> Result<Vec<VendorReservation>, StoreError> {
        let mut all = self.row.spaces.clone();
        for space in &self.leased {
            add(&mut all, space.clone());
        }
        let mut usable: Vec<VendorReservation> = Vec::with_capacity(all.len());
        for space in all {
            let bytes = usable_bytes(rows, class, &space)?;
            match usable.iter_mut().find(|known| known.vendor == space.vendor) {
                // The leased space may be on a different device class than the space that is now reserved.
                Some(known) => known.bytes = known.bytes.saturating_add(bytes),
                None if bytes > 0 => usable.push(VendorReservation { bytes, ..space }),
                None => {}
            }
        }
        Ok(usable)
    }

    /// Returns the bytes per copy that fit into the reservation.
    fn fits(&self, rows: &dyn Read, class: &ClassRow) -> Result<u64, StoreError> {
        let mut vendors = Vec::new();
        for space in self.usable_spaces(rows, class)? {
            if let Some(vendor) = query::vendor(rows, space.vendor)? {
                vendors.push((vendor, space.bytes));
            }
        }
        let sites = query::sites(rows, vendors.iter().map(|(vendor, _)| vendor))?;
        let spaces = sites.into_iter().zip(vendors.iter().map(|(_, bytes)| *bytes));
        Ok(capacity::space_per_copy(class, spaces))
    }
}

/// Returns the bytes per copy that a reservation must still hold after its copies have used `used_space`.
#[must_use]
pub fn required_space(class: &ClassRow, row: &ReservationRow, used_space: u64) -> u64 {
    capacity::space_for(class, row.bytes).saturating_sub(per_copy(class, used_space))
}

/// Divides space that is summed over all vendors by the number of copies or shards of a full chunk.
fn per_copy(class: &ClassRow, space: u64) -> u64 {
    space / u64::from(capacity::full_chunk_rule(class).copies.max(1))
}

/// Returns the reservation's class, with its maximum price capped at the reservation's. Returns `None` if the
/// class does not exist.
pub fn effective_class(rows: &dyn Read, row: &ReservationRow) -> Result<Option<ClassRow>, StoreError> {
    let class = query::class(rows, &row.class)?;
    Ok(class.map(|class| with_max_price(class, row.max_price)))
}

/// Returns how much of `space` is usable. None of it is if the vendor is stale, dead, revoked, in maintenance
/// or draining, has become too expensive, or has devices that the class does not allow. Capacity that its
/// devices have lost is subtracted.
pub fn usable_bytes(rows: &dyn Read, class: &ClassRow, space: &VendorReservation) -> Result<u64, StoreError> {
    let Some(vendor) = query::vendor(rows, space.vendor)? else {
        return Ok(0);
    };
    let plan = query::vendor_plan(rows, space.vendor)?;
    // This must match the condition for leasing space, because space that cannot be leased must not be
    // counted.
    let takes_copies =
        vendor.state == VendorState::Healthy && plan.accepts_copies(query::cluster_time(rows)?);
    let is_allowed = placement::check_price_and_region(class, &vendor)
        .and_then(|()| placement::check_devices(class, &vendor, &space.device_class))
        .is_ok();
    if !takes_copies || !is_allowed {
        return Ok(0);
    }
    Ok(space
        .bytes
        .saturating_sub(overcommitted(rows, space.vendor, &space.device_class)?))
}

/// Returns the bytes that a vendor has promised in excess of the capacity of this device class.
fn overcommitted(rows: &dyn Read, vendor: VendorId, device_class: &str) -> Result<u64, StoreError> {
    let space = query::space(rows, vendor, device_class)?.unwrap_or_default();
    // Retained space can be reserved, and must stay usable while it is being reclaimed.
    let deleting = if retained::state(rows)?.was_enabled() {
        0
    } else {
        space.deleting
    };
    let parts = [space.reserved, space.leased, space.used, deleting];
    let promised = parts.into_iter().fold(0u64, u64::saturating_add);
    Ok(promised.saturating_sub(space.capacity))
}
