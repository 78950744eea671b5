//! Everything that the checks may know: one consistent state of the rows, and plain data from the leader's memory, its clock, its
//! settings and Raft. The default of each type describes a store without faults, so a test sets only what it is about.

use crate::quorum::Nodes;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use ullage_model::cluster_time::{ClusterTime, MonotonicTime, WallTime};
use ullage_model::fat::choice::Outlook;
use ullage_model::fat::lineage::RollbackRow;
use ullage_model::fat::offline::{AtRisk, Offline, Weakened};
use ullage_model::fat::query::{self, VendorWithSpace};
use ullage_model::fat::rows::{ClassRow, SpaceRow, VendorPlan, VendorRow, VendorState};
use ullage_model::fat::written_off;
use ullage_model::health::Unreadable;
use ullage_model::ids::{Epoch, VendorId};
use ullage_model::store::{Read, StoreError};
use ullage_model::traffic::TrafficReport;
use ullage_protocol::cluster_ca::RotationStatus;
use ullage_protocol::condition::Condition;
use ullage_protocol::device_faults::DeviceFaultReport;
use ullage_protocol::disks::DiskReport;
use ullage_protocol::machine::{DiskStatus, Indexing, MachineReport, MirrorStatus};
use ullage_protocol::off_site::OffSiteStatus;
use ullage_protocol::reachability::FailedChecks;
use ullage_protocol::repair::{OffloadRequest, QuarantineUsage, ScrubState};
use ullage_protocol::scrub::{ScrubAges, ScrubReport};

pub struct Facts<'a> {
    pub leader: Leader<'a>,
    pub(crate) rows: &'a dyn Read,
    pub(crate) vendor_rows: &'a [VendorWithSpace],
    pub(crate) vendors: BTreeMap<VendorId, Vendor<'a>>,
    /// The disks that were absent when a restore was accepted, and still are.
    pub(crate) written_off: BTreeSet<VendorId>,
    /// Their data is being copied back or rebuilt, or the layout has yet to be adapted to their loss.
    pub(crate) is_restoring: bool,
    pub(crate) now: ClusterTime,
    /// What findings about the whole store call a vendor.
    pub(crate) noun: &'static str,
}

impl<'a> Facts<'a> {
    /// `vendor_rows` are all vendors in `rows`.
    pub fn new(
        rows: &'a dyn Read,
        vendor_rows: &'a [VendorWithSpace],
        mut seen: BTreeMap<VendorId, Seen>,
        leader: Leader<'a>,
    ) -> Result<Self, StoreError> {
        let mut vendors: BTreeMap<VendorId, Vendor<'a>> = BTreeMap::new();
        for (row, spaces) in vendor_rows {
            let plan = query::vendor_plan(rows, row.vendor)?;
            let seen = seen.remove(&row.vendor).unwrap_or_default();
            vendors.insert(
                row.vendor,
                Vendor {
                    row,
                    spaces,
                    plan,
                    seen,
                },
            );
        }
        let (written_off, counts) = (written_off::disks(rows)?, query::chunk_counts(rows)?);
        let mut old_disks = written_off.iter().filter_map(|disk| vendors.get(disk));
        // The counts are incomplete until the disks have been scanned.
        let lacks_copies = counts.last + counts.degraded > 0;
        let is_copying = old_disks.any(|it| it.holds_copies() && (lacks_copies || it.plan.scan.is_some()));
        Ok(Self {
            is_restoring: is_copying || leader.history.adaptation.is_some(),
            written_off,
            noun: crate::noun(vendor_rows.iter().map(|(row, _)| row), &leader.machines),
            now: query::cluster_time(rows)?,
            leader,
            rows,
            vendor_rows,
            vendors,
        })
    }

    /// Returns the vendors that have been neither removed nor written off.
    pub(crate) fn admitted(&self) -> impl Iterator<Item = &Vendor<'a>> {
        self.vendors
            .values()
            .filter(|it| it.row.state != VendorState::Revoked && !self.written_off.contains(&it.row.vendor))
    }

    /// Returns the vendors that are not reserved for off-site copies.
    pub(crate) fn local(&self) -> impl Iterator<Item = &Vendor<'a>> {
        self.vendors
            .values()
            .filter(|it| !it.row.characteristics.is_off_site())
    }

    /// Whether the vendor's last report to this leader, if there is one, arrived within `stale_ms`.
    pub(crate) fn is_recent(&self, vendor: &Vendor<'_>) -> bool {
        let report = vendor.seen.report.as_ref();
        report.is_some_and(|report| report.silence(self.leader.now) < self.leader.stale)
    }

    /// Returns a gateway's error if the vendor is unreachable but still sends heartbeats. Without heartbeats, it is simply offline.
    pub(crate) fn unreachable<'v>(&self, vendor: &'v Vendor<'_>) -> Option<&'v str> {
        vendor
            .seen
            .connection_error
            .as_deref()
            .filter(|_| self.is_recent(vendor))
    }
}

pub(crate) struct Vendor<'a> {
    pub(crate) row: &'a VendorRow,
    pub(crate) spaces: &'a [(String, SpaceRow)],
    pub(crate) plan: VendorPlan,
    pub(crate) seen: Seen,
}

impl Vendor<'_> {
    pub(crate) fn is_online(&self) -> bool {
        self.row.state == VendorState::Healthy
    }

    pub(crate) fn holds_copies(&self) -> bool {
        self.spaces.iter().any(|(_, space)| space.used > 0)
    }

    /// Returns its last report, unless it has only registered and has not reported any device yet.
    pub(crate) fn heartbeat(&self) -> Option<&LastVendorReport> {
        self.seen.report.as_ref().filter(|report| !report.free.is_empty())
    }
}

/// The vendors of a standalone store have no address, and no agent that the operator could start or reconfigure.
pub(crate) fn is_of_standalone_store(row: &VendorRow) -> bool {
    row.characteristics.address.is_empty() || row.characteristics.is_former_standalone()
}

/// What the leader knows about a vendor beyond its rows.
#[derive(Debug, Default)]
pub struct Seen {
    pub report: Option<LastVendorReport>,
    /// The highest format level that its release supports.
    pub level: Option<u32>,
    /// The error of one gateway, if none can connect to it.
    pub connection_error: Option<String>,
    pub indexing: Option<Indexing>,
    /// The leader has approved its shutdown.
    pub has_stopped: bool,
    pub may_hold_quarantined: bool,
    /// It is a disk, and may hold copies that the restored FAT does not list.
    pub may_hold_unlisted: bool,
    /// It is out of service, and no stored data depends on it.
    pub is_dispensable: bool,
    /// It is one of the disks that make [`Leader::are_data_disks_full`] true.
    pub is_full_disk: bool,
    /// The address of a second agent with its key that was recently rejected.
    pub rejected_clone: Option<String>,
}

/// What the leader knows about the store beyond its rows.
#[derive(Default)]
pub struct Leader<'a> {
    pub now: MonotonicTime,
    pub wall: WallTime,
    /// When it became the leader.
    pub since: MonotonicTime,
    /// The address that it advertises.
    pub address: String,
    pub is_standalone: bool,
    /// `stale_ms`, `dead_ms` and `declare_lost_ms` are the settings for vendors.
    pub stale: Duration,
    pub dead_ms: u64,
    pub declare_lost_ms: u64,
    pub are_audits_off: bool,
    /// The connections that its limit on open files allows, in a large cluster.
    pub connection_limit: Option<usize>,

    /// The classes in use that are [impaired](crate::is_impaired).
    pub impaired: Vec<(ClassRow, Outlook)>,
    pub scan: Scan,
    pub repair: Repair,
    /// The online vendors that have not compared their copies with the FAT since they returned.
    pub uncompared: BTreeSet<VendorId>,
    /// The names under which new vendors keep failing to enrol.
    pub contested_vendor_names: BTreeSet<String>,

    /// One report for each running machine.
    pub machines: Vec<Arc<MachineReport>>,
    /// The report of its own node, if that has disks.
    pub own_machine: Option<MachineReport>,
    pub contested_machine_names: Vec<String>,
    /// Sorted by machine and path.
    pub disks: Vec<Disk<'a>>,
    /// How long it has seen each machine's path starting.
    pub starting_for: BTreeMap<(String, String), Duration>,
    /// The disks have no space for the metadata's mirrors or backup to grow.
    pub are_data_disks_full: bool,

    pub gateways: Vec<Gateway>,
    /// One failure from each gateway that cannot connect to any vendor.
    pub isolated_gateways: Vec<FailedChecks>,
    pub missing_vendors: Vec<MissingVendors>,
    /// The gateways' ports for outbound-only vendors.
    pub vendor_ports: Vec<String>,
    pub rotation: Option<RotationStatus>,

    pub nodes: Nodes,
    pub replicas: Vec<Condition>,
    pub mirrors: MirrorStatus,
    pub key: KeyStatus,
    pub history: History,
    pub backup: Backup,
    pub off_site: Option<OffSiteStatus>,
    /// The friends with a damaged device that has not been scrubbed since.
    pub damaged_friends: Vec<VendorId>,
}

/// The results of the scan for chunks on offline vendors and devices.
#[derive(Debug, Default)]
pub struct Scan {
    /// The vendors and devices that serve no reads.
    pub offline: Offline,
    pub unreadable: Unreadable,
    pub at_risk: AtRisk,
    pub weakened: Weakened,
}

#[derive(Debug, Default)]
pub struct Repair {
    /// The number of chunks that the last pass over the queue skipped, by reason.
    pub waiting: BTreeMap<String, u64>,
    /// The chunks that wait for vendors that are expected back.
    pub postponed: u64,
    pub time_left_ms: Option<u64>,
    pub is_in_flight: bool,
}

/// A gateway with a live session.
#[derive(Debug, Default)]
pub struct Gateway {
    pub name: String,
    pub instance: u64,
    /// The time since it last renewed its session.
    pub silent_ms: u64,
    /// Why its request log has recently lost records.
    pub log_problem: Option<String>,
    /// A gateway that was started later on a copy of its data directory.
    pub clone: Option<String>,
}

/// The evidence of rollbacks, and the progress after a restore.
#[derive(Debug, Default)]
pub struct History {
    pub rollback: Option<RollbackRow>,
    pub witnesses: BTreeMap<VendorId, VendorWitness>,
    pub disputes: BTreeMap<VendorId, Dispute>,
    /// The highest index that a vendor has seen in a fork or a lost part of this history.
    pub newest_lost_index: Option<u64>,
    /// The leader has the cluster secret, which a restore from the vendors needs.
    pub has_secret: bool,
    /// The names of the vendors that hold or know of a backup of another cluster with this secret, by the value of `--restore-from`
    /// that finds it.
    pub lost_cluster_backups: BTreeMap<&'static str, BTreeSet<String>>,
    /// If requests fail because most disks have not confirmed the history, the timeout after which the leader continues without them.
    pub unconfirmed_timeout: Option<Duration>,
    /// A vendor that knows of a newer backup than the restored one, and its name.
    pub newer_backup: Option<(VendorId, String)>,
    pub restore_stage: RestoreStage,
    /// The vendors that have not completed that stage.
    pub unchecked: BTreeSet<VendorId>,
    pub adaptation: Option<Adaptation>,
}

/// The change of a restored layout that does not fit the disks that have reported.
#[derive(Debug)]
pub struct Adaptation {
    /// The new rule.
    pub class: ClassRow,
    /// How much longer the leader waits for more disks. `None` while it has no disk at all.
    pub time_left: Option<Duration>,
}

/// The backup of the metadata on the store's own vendors.
#[derive(Debug, Default)]
pub struct Backup {
    /// The time since this leader first had a vendor for it.
    pub running_for: Duration,
    /// The time of the newest log position that continues a full backup.
    pub covered: Option<WallTime>,
    /// The time up to which the online holders can restore it.
    pub restorable: Option<WallTime>,
    /// The holders without a current copy, and for how long.
    pub behind: BTreeMap<VendorId, (Duration, HolderLag)>,
    /// For how long an activity has been failing, its name, and the reason.
    pub failures: Vec<(Duration, &'static str, String)>,
}

/// Why a holder has no current copy of the backup.
#[derive(Debug)]
pub enum HolderLag {
    Offline,
    StillDamaged,
    Failing(String),
    Verifying,
    Receiving,
}

/// The latest report from a vendor.
#[derive(Clone, Debug, Default)]
pub struct LastVendorReport {
    /// When it arrived, by the leader's monotonic clock.
    pub at: MonotonicTime,
    /// How much longer the vendor's heartbeats may take than on the local network of a small cluster.
    pub allowance: Duration,
    /// The free bytes, by device class.
    pub free: BTreeMap<String, u64>,
    /// The bytes that the vendor was receiving or writing.
    pub in_flight_bytes: u64,
    /// The vendor's offload request.
    pub offload_request: Option<OffloadRequest>,
    /// The progress of the vendor's scrubber.
    pub scrub: ScrubState,
    /// The quarantined copies from earlier epochs.
    pub quarantined: QuarantineUsage,
    /// The epoch for which the vendor has reported all of its missing copies.
    pub compared: Epoch,
    /// See [`ullage_protocol::agent::Heartbeat::is_uncompared`]. It is also true between a registration and the next heartbeat.
    pub is_uncompared: bool,
    /// The last search that the vendor has completed.
    pub searched: Option<u64>,
    /// The first of the consecutive heartbeats in which the vendor reported that it rejects reads and writes.
    pub unready_since: Option<MonotonicTime>,
    /// The file systems that hold the vendor's devices.
    pub disks: DiskReport,
    pub faults: DeviceFaultReport,
    /// The vendor's urgent scrubs.
    pub scrubs: ScrubReport,
    pub scrub_ages: ScrubAges,
    /// When it last reported a corrupted copy. It starts the scrub only after the response to that heartbeat.
    pub corruption_at: Option<MonotonicTime>,
    /// The vendor's traffic limits and usage.
    pub traffic: TrafficReport,
}

impl LastVendorReport {
    /// Returns the time since the last heartbeat, minus the allowance for the vendor's link.
    #[must_use]
    pub fn silence(&self, now: MonotonicTime) -> Duration {
        now.since(self.at + self.allowance)
    }
}

/// A disk of the store, or a `--disk` path that has none.
pub struct Disk<'a> {
    pub status: DiskStatus,
    /// `None` unless the disk is a member of the store.
    pub row: Option<&'a VendorRow>,
    /// Its node has just started, and it is not in service yet.
    pub is_booting: bool,
    pub is_indexing: bool,
}

/// A gateway to which outbound-only vendors do not connect, although they connect to another one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingVendors {
    /// The gateway's instance number.
    pub gateway: u64,
    pub vendor_port: Option<String>,
    /// Whether another gateway announces the same address.
    pub port_is_shared: bool,
    /// Never empty.
    pub vendors: Vec<VendorId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dispute {
    /// The vendor presents a position that this history lacks, signed with an unknown key.
    UnknownSigner,
    /// The vendor has seen leases that this history lacks.
    LostLeases,
    /// The vendor follows a later incarnation, but too few others do.
    LaterIncarnation,
    /// The vendor has followed a fork of this incarnation.
    Fork,
}

#[derive(Clone, Copy, Debug)]
pub struct VendorWitness {
    pub is_unsaved: bool,
    pub unknown_copies: u64,
    pub leftover_bytes: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RestoreStage {
    #[default]
    Comparing,
    /// The ID is random, so that a search for an earlier leader does not count.
    Searching(u64),
    Converting,
    Finished,
}

impl RestoreStage {
    #[must_use]
    pub fn search(self) -> Option<u64> {
        match self {
            Self::Searching(search) => Some(search),
            _ => None,
        }
    }
}

#[derive(Clone, Debug, Default)]
pub struct KeyStatus {
    /// The node has not read the shares yet.
    pub is_checking: bool,
    /// The failed disks that the key survives, including the one with the secret file. `None` if it does not depend on any.
    pub tolerated: Option<u32>,
    /// The disks on which that figure relies.
    pub holders: Vec<VendorId>,
    pub problem: Option<KeyProblem>,
}

/// Why the key survives fewer failures than the store is meant to.
#[derive(Clone, Debug)]
pub enum KeyProblem {
    /// The secret file is on a drive other than those of `/` and `--data`.
    KeptElsewhere,
    TooFewDrives,
    AwaitsPeers,
    /// The secret file can no longer be read.
    Unreadable,
    /// The disk and the cause.
    WriteFailed(String),
}
