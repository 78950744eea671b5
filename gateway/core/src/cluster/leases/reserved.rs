//! Each reservation has its own pool of leases, separate from the session's general pool.

use super::{LeasePool, Now};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use ullage_model::ids::{ReservationId, UserId};

/// A reservation, and the user who writes under it. The metadata service checks whether that user is allowed
/// to.
pub type ReservationKey = (ReservationId, UserId);

/// The lease pools of the reservations that one session uses.
#[derive(Debug, Default)]
pub struct ReservationPools(Mutex<BTreeMap<ReservationKey, Arc<LeasePool>>>);

impl ReservationPools {
    /// Returns the pool for `reserved`, and creates it if necessary.
    #[must_use]
    pub fn get_or_create(&self, reserved: ReservationKey) -> Arc<LeasePool> {
        let mut all = self.0.lock();
        let pool = all
            .entry(reserved)
            .or_insert_with(|| Arc::new(LeasePool::for_reservation(reserved)));
        Arc::clone(pool)
    }

    #[must_use]
    pub fn all(&self) -> Vec<Arc<LeasePool>> {
        self.0.lock().values().map(Arc::clone).collect()
    }

    /// Removes pools that no write is using and that hold nothing. Otherwise clients could exhaust memory by
    /// naming reservations that do not exist.
    pub fn forget_unused(&self, now: Now) {
        self.0
            .lock()
            .retain(|_, pool| Arc::strong_count(pool) > 1 || !pool.is_unused(now));
    }
}
