//! Collects the triggers for urgent scrubs: damage that a read has detected, and the leader's orders. The
//! scrub task consumes them.

use parking_lot::Mutex;
use std::collections::BTreeSet;
use tokio::sync::Notify;
use ullage_model::ids::{CopyId, DeviceId, LeaseId};
use ullage_protocol::scrub::{DAMAGED_PER_ORDER, ScrubOrders};

/// The maximum number of damaged copies waiting for the scrub task. Any more are dropped.
const WAITING_MAX: usize = 1024;

/// Damaged copies, with the device if it is known.
type DamagedCopies = BTreeSet<(CopyId, Option<DeviceId>)>;

#[derive(Default)]
pub(crate) struct ScrubInbox {
    inbox: Mutex<Inbox>,
    /// Notified whenever something is added.
    pub(crate) work: Notify,
}

#[derive(Default)]
struct Inbox {
    damaged: DamagedCopies,
    orders: ScrubOrders,
    next_lease: LeaseId,
}

impl ScrubInbox {
    /// Starts a scrub of `device`, or of all devices that store a piece of `copy`, unless the damage is
    /// already known.
    pub(crate) fn damage_found(&self, copy: CopyId, device: Option<DeviceId>) {
        let mut inbox = self.inbox.lock();
        if inbox.damaged.len() < WAITING_MAX {
            inbox.damaged.insert((copy, device));
        }
        self.work.notify_one();
    }

    /// Stores the leader's orders from a heartbeat response.
    pub(crate) fn set_orders(&self, mut orders: ScrubOrders, next_lease: LeaseId) {
        orders.damaged.truncate(DAMAGED_PER_ORDER);
        let mut inbox = self.inbox.lock();
        inbox.next_lease = next_lease;
        inbox.orders = orders;
        // Notify even without new orders, because a device that has returned may have damaged records.
        self.work.notify_one();
    }

    /// Returns the next lease id as of the last heartbeat. No lease with this or a higher id existed then.
    pub(crate) fn next_lease(&self) -> LeaseId {
        self.inbox.lock().next_lease
    }

    /// Returns the number of the operator's latest request for a scrub of all devices.
    pub(crate) fn request(&self) -> u64 {
        self.inbox.lock().orders.request
    }

    /// Removes and returns the damage that was found locally, and returns the damaged copies that the leader
    /// lists.
    pub(crate) fn take_damage(&self) -> (DamagedCopies, Vec<CopyId>) {
        let mut inbox = self.inbox.lock();
        (std::mem::take(&mut inbox.damaged), inbox.orders.damaged.clone())
    }
}
