//! Rows that record the space reserved for users.

use crate::cluster_time::{ClusterTime, WallTime};
use crate::codec::versioned;
use crate::ids::{LeaseId, ReservationId, UserId, VendorId};
use serde::{Deserialize, Serialize};

/// Space that is reserved for one user until a deadline. From format level 5 on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReservationRow {
    pub reservation: ReservationId,
    /// The user who may write to it.
    pub owner: UserId,
    /// The name of its class.
    pub class: String,
    /// The requested size in plaintext bytes.
    pub bytes: u64,
    /// The maximum vendor price, in addition to the class's own limit.
    pub max_price: Option<u64>,
    /// When it expires, unless it is extended.
    pub until: ClusterTime,
    /// The creation time by the gateway's clock, for display.
    pub created: WallTime,
    /// The expiry time by the gateway's clock, for display. It can differ from `until`, because cluster time
    /// stops while there is no leader.
    pub ends: WallTime,
    /// When it ended. This is before `until` if it was returned early.
    pub ended: Option<ClusterTime>,
    /// The space used by copies stored under it, in bytes summed over all vendors. Only closed leases are
    /// counted.
    pub used: u64,
    /// The open and closing leases that take their space from it, oldest first.
    pub leases: Vec<LeaseId>,
    /// The space that is still reserved. There are at most `limits::VENDORS_PER_RESERVATION` entries, one per
    /// vendor, and none is empty.
    pub spaces: Vec<VendorReservation>,
    /// See `NewReservation::avoid`.
    pub avoid: Vec<VendorId>,
}

/// One vendor's share of a reservation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VendorReservation {
    pub vendor: VendorId,
    pub device_class: String,
    /// The bytes that are neither leased nor used.
    pub bytes: u64,
}

/// Links a lease to the reservation that it takes its space from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseOriginRow {
    pub reservation: ReservationId,
}

versioned!(ReservationRow, LeaseOriginRow);
