//! Reads a vendor's queue of deletion orders: the next ones to send, and those that the vendor has acknowledged.

use crate::leader::leadership::Leadership;
use crate::leader::soft_state::DeletionOrderPosition;
use crate::node::Metad;
use std::collections::BTreeMap;
use ullage_model::fat::query::{self, DeletionPermit};
use ullage_model::fat::retained::erasing;
use ullage_model::ids::{CopyId, VendorId};
use ullage_model::limits::COPIES_PER_BATCH;
use ullage_model::store::{Read, StoreError};
use ullage_protocol::metad::MetadError;

/// Maximum number of orders to search for an acknowledged copy whose order this leader did not send.
const ORDERS_SEARCHED_MAX: usize = 4 * COPIES_PER_BATCH;

impl Metad {
    /// Returns the deletion orders for `copies`, skipping those that were already acknowledged. A copy whose
    /// order is further down the queue than any that was sent is skipped too. It will be ordered and
    /// acknowledged again.
    pub(super) fn deletion_orders_for(
        &self,
        leadership: &Leadership,
        vendor: VendorId,
        copies: &[CopyId],
    ) -> Result<Vec<DeletionOrderPosition>, MetadError> {
        let (mut found, others) = leadership.soft.issued_positions(vendor, copies);
        if others.is_empty() {
            return Ok(found);
        }
        let first = leadership.soft.first_order(vendor);
        let (state, limit) = (self.stale(), ORDERS_SEARCHED_MAX);
        let open = query::deletion_orders_from(&**state, vendor, first, &DeletionPermit::ALL, limit)?;
        let by_copy: BTreeMap<CopyId, u64> = open.into_iter().map(|(index, copy)| (copy, index)).collect();
        found.extend(
            others
                .iter()
                .filter_map(|copy| by_copy.get(copy).map(|index| (*index, *copy))),
        );
        Ok(found)
    }
}

impl Leadership {
    /// Returns the first permitted deletion orders for `vendor`. Remembers where the queue starts, so that
    /// the next scan skips the acknowledged orders. A vendor with a faulty device may be unable to complete
    /// some orders, so it gets all orders in rotation and those do not block the rest.
    pub(super) fn next_deletion_orders(
        &self,
        rows: &impl Read,
        (vendor, has_device_fault): (VendorId, bool),
        permit: &DeletionPermit,
    ) -> Result<Vec<DeletionOrderPosition>, StoreError> {
        let soft = &self.soft;
        let known = soft.first_order(vendor);
        let from = soft.next_order(vendor).filter(|_| has_device_fault).max(known);
        let deletions = query::deletion_orders_from(rows, vendor, from, permit, COPIES_PER_BATCH)?;
        let is_all = deletions.len() < COPIES_PER_BATCH;
        soft.set_next_order(vendor, deletions.last().copied().filter(|_| !is_all));
        let first = match deletions.first() {
            Some(first) if from == known => Some(*first),
            _ => query::deletion_orders_from(rows, vendor, known, &DeletionPermit::ALL, 1)?.pop(),
        };
        // Garbage at the index that is being collected may still add orders ahead of the existing ones.
        let next_possible = (erasing::lowest_new_order(rows)?, CopyId::default());
        soft.no_order_before(
            vendor,
            first.map_or(next_possible, |first| first.min(next_possible)),
        );
        soft.issued(vendor, &deletions);
        Ok(deletions)
    }
}
