//! Samples of vendors, which keep the cost of a placement independent of the size of the cluster. In a small
//! cluster, a sample is all vendors in the order of their ids.

use super::{VendorView, Vendors};
use crate::fat::choice::SpaceRequest;
use crate::fat::placement;
use crate::fat::rows::{ClassRow, Health, StoredChunk};
use crate::ids::{Digest, VendorId};
use crate::limits::{SMALL_CLUSTER_VENDORS, VENDORS_MAX};
use std::collections::BTreeSet;

/// Primes above any number of vendors, so that a walk with such a stride visits each vendor exactly once.
const STRIDES: [usize; 4] = [65_537, 104_729, 611_953, 1_299_709];
const _: () = assert!(VENDORS_MAX < STRIDES[0] as u64);

impl Vendors {
    /// Whether a sample omits some vendors.
    #[must_use]
    pub fn is_large(&self) -> bool {
        self.all.len() > SMALL_CLUSTER_VENDORS
    }

    /// Returns a sample of the vendors that are suitable for `request`.
    #[must_use]
    pub fn sample_for_lease(&self, class: &ClassRow, request: &SpaceRequest<'_>, seed: u64) -> Vec<VendorId> {
        let avoid: BTreeSet<VendorId> = request.avoid.iter().copied().collect();
        let suitable = self.shuffled(seed).filter(|view| {
            view.takes_copies(self.now)
                && !view.distrusted
                && placement::has_devices_for(class, &view.row)
                && !avoid.contains(&view.row.vendor)
                && placement::check_price_and_region(class, &view.row).is_ok()
                && placement::check_availability_value(class, view.availability).is_ok()
                && view.free_for(class) >= request.min_bytes
        });
        suitable
            .take(SMALL_CLUSTER_VENDORS)
            .map(|view| view.row.vendor)
            .collect()
    }

    /// Returns the sample for offloading and rebalancing. It is the same for all chunks.
    pub fn sample(&self) -> impl Iterator<Item = &VendorView> {
        self.shuffled(0).take(SMALL_CLUSTER_VENDORS)
    }

    /// Returns the sample for a new copy of `chunk`. Each chunk that needs repair has its own, so that a large
    /// repair spreads over the whole cluster.
    pub(crate) fn sample_for_chunk(&self, chunk: &StoredChunk) -> impl Iterator<Item = &VendorView> {
        let id = chunk.row.chunk;
        let seed = match chunk.health {
            Health::Full => 0,
            _ => id.lease.0.rotate_left(32) ^ u64::from(id.counter),
        };
        self.shuffled(seed).take(SMALL_CLUSTER_VENDORS)
    }

    /// Returns all vendors in an order that depends on `seed` and on the time of the snapshot.
    fn shuffled(&self, seed: u64) -> impl Iterator<Item = &VendorView> {
        let count = self.all.len();
        let (start, stride) = if self.is_large() {
            let [a, b, c, d, ..] = Digest::of([seed, self.now.0].map(u64::to_le_bytes).as_flattened()).0;
            (
                u32::from_le_bytes([a, b, c, 0]) as usize,
                STRIDES[usize::from(d) % STRIDES.len()] % count,
            )
        } else {
            (0, 1)
        };
        (0..count).map(move |step| &self.all[(start + step * stride) % count])
    }
}
