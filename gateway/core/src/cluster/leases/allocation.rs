//! The space for one copy, from when it is taken from a lease until it is committed or released.

use super::{LeasePool, Now, find};
use crate::limits::TOKEN_EXPIRY_MARGIN_MS;
use std::sync::Arc;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::fat::rows::ClassRow;
use ullage_model::ids::{LeaseId, VendorId};
use ullage_protocol::chunk::AccessToken;

/// Space for one copy, taken from a lease. What happens to the space when this is dropped depends on its
/// [`Stage`].
#[derive(Debug)]
pub struct Placement {
    pub vendor: VendorId,
    /// The lease that the space was taken from.
    pub lease: LeaseId,
    /// The device class that provides the space.
    pub device_class: String,
    /// The access token for this vendor and lease.
    pub access_token: AccessToken,
    /// The vendor's score when it was chosen.
    pub score: u16,
    pub(super) space: u64,
    pub(super) stage: Stage,
    pub(super) class: String,
    pub(super) lease_pool: Arc<LeasePool>,
    pub(super) local: MonotonicTime,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// Nothing is stored at the vendor, so the space can be reused.
    Reserved,
    /// The vendor may hold the copy, so the space is freed only when the lease is closed.
    Sent,
    Committed,
}

impl Placement {
    /// Moves the copy to a newer lease at the same vendor if it has waited so long that its access token is
    /// about to expire. Without such a lease the old token is tried; if the vendor rejects it, the copy is
    /// sent to another vendor.
    pub fn refresh(&mut self, class: &ClassRow, now: Now) {
        let is_expiring = {
            let mut classes = self.lease_pool.lock();
            let lease = find(&mut classes, &self.class, self.lease);
            lease.is_none_or(|lease| now.cluster.plus(TOKEN_EXPIRY_MARGIN_MS) >= lease.token_deadline)
        };
        if is_expiring && let Some(mut fresh) = self.lease_pool.take(class, self.vendor, self.space, now) {
            fresh.score = self.score;
            *self = fresh;
        }
    }

    /// Records that the access token is being sent to the vendor.
    pub fn sent(&mut self, now: MonotonicTime) {
        self.stage = Stage::Sent;
        self.local = now;
    }

    /// Records that the vendor definitely stored nothing, so the space can be reused.
    pub fn rejected(&mut self) {
        self.stage = Stage::Reserved;
    }

    /// Records that the vendor has no space for this lease or has stopped accepting its access tokens.
    /// Nothing more is placed at that vendor under this lease.
    pub fn exhausted(&mut self) {
        self.stage = Stage::Reserved;
        self.space = 0;
        let mut classes = self.lease_pool.lock();
        if let Some(lease) = find(&mut classes, &self.class, self.lease)
            && let Some(row) = lease.row(self.vendor)
        {
            row.unused = 0;
        }
    }

    /// Records that the copy was committed and uses `space` bytes. The rest is returned to the lease.
    pub fn committed(&mut self, space: u64) {
        self.stage = Stage::Committed;
        let unused = self.space.saturating_sub(space);
        self.space = 0;
        if unused > 0 {
            let mut classes = self.lease_pool.lock();
            if let Some(row) = find(&mut classes, &self.class, self.lease).and_then(|it| it.row(self.vendor))
            {
                row.unused += unused;
            }
        }
    }
}

impl Drop for Placement {
    fn drop(&mut self) {
        let mut classes = self.lease_pool.lock();
        let Some(lease) = find(&mut classes, &self.class, self.lease) else {
            return;
        };
        lease.outstanding = lease.outstanding.saturating_sub(1);
        match self.stage {
            Stage::Reserved => {
                let space = self.space;
                if let Some(row) = lease.row(self.vendor) {
                    row.unused += space;
                }
            }
            Stage::Sent => {
                lease.dirty_since.get_or_insert(self.local);
            }
            Stage::Committed => {}
        }
    }
}
