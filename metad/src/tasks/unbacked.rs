//! Reserved space that exists only on paper: a vendor reports less free space than is reserved there, for
//! example because one of its devices has failed or hangs. The FAT still counts the capacity of such a
//! device.
//!
//! Only the leader knows this, from heartbeats, but any node lists reservations from the FAT. So the leader
//! releases such space in the FAT. The reservation is then short, and is topped up like any other: elsewhere,
//! or at the same vendor when its space returns.

use super::TaskContext;
use crate::error::Error;
use std::collections::BTreeMap;
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::command::Command;
use ullage_model::fat::reservation::{self, ReservationState};
use ullage_model::fat::rows::{ClassRow, LeaseState, VendorReservation};
use ullage_model::fat::{capacity, query};
use ullage_model::ids::{ReservationId, VendorId};
use ullage_model::store::Read;

/// How long space must be missing before it is released. Others may take released space, so a single bad
/// heartbeat must not trigger this.
const GRACE: Duration = Duration::from_secs(3);

/// For each reservation and vendor, the time since which the reserved space has been missing.
#[derive(Debug, Default)]
pub(super) struct Unbacked(BTreeMap<ReservationId, BTreeMap<VendorId, MonotonicTime>>);

impl Unbacked {
    /// Forgets reservations that no longer exist.
    pub(super) fn retain(&mut self, existing: &[ReservationId]) {
        self.0.retain(|id, _| existing.contains(id));
    }

    /// Returns the next command that withdraws a reservation from missing space, if one is due.
    pub(super) fn withdraw(
        &mut self,
        context: &TaskContext<'_>,
        rows: &impl Read,
        state: &ReservationState,
    ) -> Result<Option<Command>, Error> {
        let (row, now) = (&state.row, context.metad.clock().now());
        let before = self.0.remove(&row.reservation).unwrap_or_default();
        let Some(class) = reservation::effective_class(rows, row)? else {
            return Ok(None);
        };
        let mut is_overdue = |vendor| {
            let since = before.get(&vendor).copied().unwrap_or(now);
            self.0.entry(row.reservation).or_default().insert(vendor, since);
            now.since(since) >= GRACE + context.leadership.soft.heartbeat_stretch()
        };
        let (mut less, mut useless) = (Vec::new(), Vec::new());
        for space in &row.spaces {
            let Some(free) = reported_free(context, rows, &class, space)? else {
                continue;
            };
            // Leases are excluded, because the data written under them has already been subtracted from
            // `free`.
            let reserved = query::space(rows, space.vendor, &space.device_class)?.map_or(0, |it| it.reserved);
            if reserved > free && is_overdue(space.vendor) {
                less.push((space.vendor, space.bytes.min(reserved - free)));
            }
        }
        let chunk = capacity::chunk_space(&class);
        for space in state.leased.iter().filter(|space| space.bytes >= chunk) {
            if reported_free(context, rows, &class, space)?.is_some_and(|free| free < chunk)
                && is_overdue(space.vendor)
            {
                useless.push(space.vendor);
            }
        }
        if !less.is_empty() {
            tracing::warn!(reservation = %row.reservation, ?less, "releasing reserved space that vendors no longer have");
            return Ok(Some(Command::PlaceReserved {
                reservation: row.reservation,
                less,
                more: Vec::new(),
            }));
        }
        // The unused part of a recalled lease returns to the reservation, and is released in a later round.
        for &lease in row.leases.iter().filter(|_| !useless.is_empty()) {
            let is_open =
                query::lease(rows, lease)?.is_some_and(|it| it.state == LeaseState::Open && !it.recalled);
            if is_open
                && query::lease_rows(rows, lease)?
                    .iter()
                    .any(|(vendor, _)| useless.contains(vendor))
            {
                return Ok(Some(Command::RecallLease { lease }));
            }
        }
        Ok(None)
    }
}

/// Returns the free bytes that the vendor reports for the devices behind `space`, plus those that reclaiming
/// will free. Returns `None` without a
/// report, or if the FAT already shows that the space is unusable: the reservation then keeps its claim in
/// case the vendor returns.
fn reported_free(
    context: &TaskContext<'_>,
    rows: &impl Read,
    class: &ClassRow,
    space: &VendorReservation,
) -> Result<Option<u64>, Error> {
    let is_counted = reservation::usable_bytes(rows, class, space)? > 0;
    let reported = context.leadership.load_of(space.vendor).reported_free;
    let mut free = reported.get(&space.device_class).copied().unwrap_or(0);
    if ullage_model::fat::retained::state(rows)?.was_enabled() {
        let row = query::space(rows, space.vendor, &space.device_class)?.unwrap_or_default();
        free = free.saturating_add(row.retained + row.deleting);
    }
    Ok((is_counted && !reported.is_empty()).then_some(free))
}
