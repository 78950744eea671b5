//! The requests that a vendor's owner can send to the metadata service.
//!
//! No request names a vendor: the caller's certificate identifies it. No response contains anything about
//! another vendor.

use serde::{Deserialize, Serialize};
use ullage_model::cluster_time::WallTime;
use ullage_model::codec::versioned;
use ullage_model::fat::departure::DepartureRow;
use ullage_model::fat::rows::{Audits, Characteristics, VendorState};
use ullage_model::health::Finding;
use ullage_model::ids::VendorId;
use ullage_model::traffic::TrafficReport;

/// A vendor as the leader sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnStatus {
    pub vendor: VendorId,
    pub name: String,
    /// Its state in the FAT.
    pub state: VendorState,
    /// The values that it registered, except that the price is the one currently in effect.
    pub characteristics: Characteristics,
    /// At least one gateway has a port for outbound-only vendors.
    pub gateways_accept_vendors: bool,
    pub space: OwnSpace,
    /// From its last heartbeat; `None` if this leader has received none.
    pub traffic: Option<TrafficReport>,
    /// Its audits since it joined.
    pub audits: Audits,
    /// The share of the last seven days in which it was online, in parts per million.
    pub availability: Option<u32>,
    /// How many more audits it must pass, if it is on probation.
    pub probation_audits_left: Option<u64>,
    /// Its copies are being moved to other vendors.
    pub is_draining: bool,
    /// Its owner's request to leave.
    pub departure: Option<DepartureRow>,
    /// Why the departure makes no progress.
    pub obstacle: Option<DepartureObstacle>,
    /// The health findings about it and its devices.
    pub findings: Vec<Finding>,
}

/// A vendor's space in bytes, summed over its device classes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnSpace {
    /// Offered in total.
    pub capacity: u64,
    /// Taken by copies.
    pub used: u64,
    /// Taken by copies that are to be deleted.
    pub erasing: u64,
    /// Available for further copies.
    pub free: u64,
}

/// Why a departure makes no progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DepartureObstacle {
    /// The other vendors are too few or too full.
    NoReplacement,
    /// The operator has paused repair.
    RepairPaused,
    /// The vendor is offline.
    Offline,
    /// The vendor keeps quarantined copies from before a restore of the metadata.
    QuarantinedCopies,
}

/// Starts or cancels the caller's departure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DepartureRequest {
    /// `false` cancels.
    pub leave: bool,
}

/// Requests the periods of the caller's ledger that opened at `from` or later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EarningsRequest {
    /// 0, or `EarningsPage::next`.
    pub from: WallTime,
}

versioned!(OwnStatus, DepartureRequest, EarningsRequest);
