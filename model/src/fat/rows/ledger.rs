//! The rows of vendor ledgers: each vendor's activity in its open period, and the closed periods.

use crate::cluster_time::{ClusterTime, WallTime};
use crate::codec::versioned;
use crate::ids::VendorId;
use serde::{Deserialize, Serialize};

/// The replicated wall clock: one reading of the leader's clock, paired with the cluster time at that moment.
/// It is used only for human-readable dates. Durations are measured in cluster time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WallRow {
    /// The reading of the leader's clock.
    pub wall: WallTime,
    /// The cluster time of that reading.
    pub at: ClusterTime,
    /// The cluster time at which the cluster started to keep ledgers.
    pub since: ClusterTime,
    /// The leader's wall-clock time at `since`.
    pub first: WallTime,
}

/// Audits of a vendor's copies, counted by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Audits {
    /// The vendor proved that it stores the copy.
    pub passed: u64,
    /// The vendor was offline.
    pub offline: u64,
    /// The proof arrived too late.
    pub slow: u64,
    /// The proof was invalid.
    pub wrong: u64,
    /// Inconclusive: the data against which the proof is checked was missing.
    pub cannot_tell: u64,
}

/// The outcome of one audit, named after the field of [`Audits`] that counts it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AuditOutcome {
    /// See [`Audits::passed`].
    Passed,
    /// See [`Audits::offline`].
    Offline,
    /// See [`Audits::slow`].
    Slow,
    /// See [`Audits::wrong`].
    Wrong,
    /// See [`Audits::cannot_tell`].
    Inconclusive,
    /// The vendor was not challenged, because it does not support audits or claims not to. This is not
    /// counted: see `StandingRow::no_part`.
    NoPart,
}

/// The traffic to and from a vendor's devices of one class. Bytes are counted as stored: encrypted, with
/// their authentication tags.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    pub device_class: String,
    /// Written by gateways, which hold the vendor's receipts.
    pub written_bytes: u64,
    /// Read and verified by gateways.
    pub read_bytes: u64,
    /// Received from other vendors for re-replication and other moves.
    pub moved_in_bytes: u64,
    /// Sent to other vendors.
    pub moved_out_bytes: u64,
    pub audits: Audits,
}

/// A vendor's uptime during some period.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UptimeSample {
    /// The time for which it was healthy.
    pub online_ms: u64,
    /// The length of the period.
    pub of_ms: u64,
}

/// A vendor's open ledger period. Its storage time is accrued in its `SpaceRow`s.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenPeriodRow {
    /// The start of the period, in cluster time.
    pub opened: ClusterTime,
    /// The start by the leader's wall clock, which is also the end of the previous period.
    pub from: WallTime,
    /// The time for which the vendor was healthy, from the start up to `counted_to`.
    pub online_ms: u64,
    /// The time up to which `online_ms` is accrued.
    pub counted_to: ClusterTime,
    /// One for each device class that had activity.
    pub tallies: Vec<Tally>,
    /// The uptime in the periods closed during the last seven days, oldest first. Periods within one day are
    /// merged.
    pub recent: Vec<UptimeSample>,
}

/// The usage of a vendor's devices of one class during a closed ledger period.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceClassUsage {
    /// The space that copies occupied, integrated over time, in bytes × ms.
    pub byte_ms: u128,
    /// Their traffic and audits.
    pub tally: Tally,
}

/// A closed ledger period: one day for one vendor, or the part of a day with one price and one owner.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClosedPeriodRow {
    pub vendor: VendorId,
    /// The vendor's name at the time.
    pub name: String,
    /// The vendor's owner at the time.
    pub owner: String,
    /// In micro-units of the cluster's currency per GiB per month.
    pub price: u64,
    /// The start of the period, by the leader's clock.
    pub from: WallTime,
    /// The end of the period, by the leader's clock.
    pub to: WallTime,
    /// The end of the period, in cluster time.
    pub closed: ClusterTime,
    /// The length in cluster time. It may be less than `to` − `from`, because cluster time stops while there
    /// is no leader.
    pub of_ms: u64,
    /// The part of `of_ms` during which the vendor was healthy.
    pub online_ms: u64,
    /// The usage by device class.
    pub held: Vec<DeviceClassUsage>,
}

versioned!(WallRow, OpenPeriodRow as "AccountRow", ClosedPeriodRow as "SettledRow");
