//! Repair and rebalancing, and the operator's plans for vendors: drain, maintenance and removal.

use crate::format::timestamp;
use crate::health::Finding;
use crate::route::routes;
use crate::summary::{SummaryInputs, Verdict, summary, time_left};
use serde::{Deserialize, Serialize};
use ullage_model::cluster_time::{ClusterTime, WallTime};
use ullage_model::fat::rows::{ChunkCounts, SpaceRow, StandingRow, VendorPlan, VendorRow, VendorState};
use ullage_model::health::Unreadable;
use ullage_model::ids::VendorId;
use ullage_model::units::{self, format_bytes};
use ullage_protocol::repair::ShutdownApproval;
use ullage_protocol::repair::{QuarantineUsage, RepairStatusReply, VendorPressure, VendorRepairStatus};

routes! {
    /// Returns the health of the cluster and the progress of repair and rebalancing.
    GetRepairOverview = GET "/v1/upkeep", Read -> RepairOverview;

    /// Starts moving all copies off a vendor.
    DrainVendor = POST "/v1/vendors/{}/drain", Root, path(vendor: VendorId), body(VendorPlanOptions = optional_json)
        -> VendorPlanStatus;

    /// Cancels a vendor's drain and ends its maintenance.
    CancelVendorPlan = POST "/v1/vendors/{}/cancel", Root, path(vendor: VendorId), body(VendorPlanOptions = optional_json)
        -> VendorPlanStatus;

    /// Announces that a vendor will be offline for maintenance. `for_ms` is required.
    StartMaintenance = POST "/v1/vendors/{}/maintenance", Root, path(vendor: VendorId), body(VendorPlanOptions = optional_json)
        -> VendorPlanStatus;

    /// Sets how long a vendor may be offline before it is declared lost. `for_ms` is required, and 0 restores the
    /// cluster's timeout.
    SetLostAfter = POST "/v1/vendors/{}/lost-after", Root, path(vendor: VendorId), body(VendorPlanOptions = optional_json)
        -> VendorPlanStatus;

    /// Removes a vendor permanently. Unless `forced` is set, this is rejected while the vendor is online and
    /// stores copies, or while it has the only readable copy of a chunk.
    RemoveVendor = POST "/v1/vendors/{}/remove", Root, path(vendor: VendorId), body(VendorPlanOptions = optional_json)
        -> VendorPlanStatus;
}

/// The options of a change to a vendor's plan.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct VendorPlanOptions {
    /// Skips the safety checks of a drain or a removal.
    pub forced: bool,
    /// The length of the maintenance or the timeout, in milliseconds.
    #[serde(
        deserialize_with = "units::milliseconds",
        skip_serializing_if = "Option::is_none"
    )]
    #[cfg_attr(test, schemars(with = "Option<crate::contract_tests::Quantity>"))]
    pub for_ms: Option<u64>,
}

// `summary` has no default, so that `Status` can detect whether these fields are present.
/// The health of the cluster and the progress of repair and rebalancing.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RepairOverview {
    /// The cluster's state in one sentence.
    pub summary: String,
    /// True if no finding makes the cluster unhealthy and `checking` is false.
    #[serde(default)]
    pub healthy: bool,
    /// No problem is known, but a placement scan is running, so the chunk counts are incomplete.
    #[serde(default)]
    pub checking: bool,
    /// The health findings, most severe first.
    #[serde(default)]
    pub findings: Vec<Finding>,
    /// The usable space and the failures that the store survives. Absent in a cluster without `--disk`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub protection: Option<crate::protection::Protection>,
    /// Chunk counts by redundancy.
    pub chunks: Option<ChunkHealth>,
    /// Whether a placement scan of all chunks is running.
    #[serde(default)]
    pub surveying: bool,
    /// The names of vendors that are shutting down. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leaving: Vec<String>,
    /// The names of vendors that failed repeated audits. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub distrusted: Vec<String>,
    /// The age of the oldest under-replicated chunk, in milliseconds.
    pub oldest_ms: Option<u64>,
    /// The estimated time until repair has finished, in milliseconds. Absent unless a repair is making progress.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repair_time_left_ms: Option<u64>,
    /// When the last metadata backup began (RFC 3339). Absent if there never was one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_backup: Option<String>,
    /// The backup of the metadata on the store's own vendors. Absent while it is disabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub vendor_backup: Option<crate::vendor_backup::VendorBackup>,
    /// The off-site copy. Absent in a store that has neither a friend nor an off-site class.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub off_site: Option<crate::off_site::OffSite>,
    /// Copies from earlier epochs that are not in the metadata. Absent if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quarantined_copies: Option<u64>,
    /// The bytes that those copies occupy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quarantined_bytes: Option<u64>,
    /// The moves since the current leader was elected, by reason.
    #[serde(default)]
    pub moves: Vec<MoveTotals>,
    /// The chunks that cannot be moved now, by reason.
    #[serde(default)]
    pub waiting: Vec<WaitingChunks>,
    /// The plan and progress of each vendor.
    #[serde(default)]
    pub vendors: Vec<VendorPlanStatus>,
}

/// Chunk counts by redundancy.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ChunkHealth {
    /// Fully replicated chunks, including `moving` ones.
    pub full: u64,
    /// Under-replicated chunks that have more than one copy left.
    pub degraded: u64,
    /// Chunks with only one of several copies left.
    pub last: u64,
    /// Chunks without a readable copy.
    pub lost: u64,
    /// Chunks with a copy that must move to another vendor.
    pub moving: u64,
    /// Chunks whose copies are all offline but not declared lost. They are also included in the other counts.
    pub unreadable: u64,
    /// The leader is still counting `unreadable`, or its release does not count it.
    pub unreadable_is_lower_bound: bool,
}

/// The moves for one reason since the current leader was elected.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct MoveTotals {
    /// `repair`, `drain`, `placement`, `relief` (offloading) or `balance`.
    pub reason: String,
    /// Copies that were moved.
    pub copies: u64,
    /// Bytes that were moved.
    pub bytes: u64,
    /// Moves that failed.
    pub failed: u64,
    /// Moves in progress.
    pub in_flight: u64,
}

/// Chunks that cannot be moved for the same reason.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct WaitingChunks {
    /// What prevents the move.
    pub reason: String,
    /// The number of such chunks among those most recently examined.
    pub chunks: u64,
}

/// The plan for a vendor and its progress.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct VendorPlanStatus {
    /// The vendor's ID.
    pub vendor: u64,
    /// The vendor's name.
    pub name: String,
    /// `stay`, `drain`, `maintenance`, `given up` (declared lost) or `removed`.
    pub plan: String,
    /// Bytes of the copies that it still stores.
    pub used: u64,
    /// The recent rate at which copies moved off it.
    pub bytes_per_second: u64,
    /// Copies that are being moved off it.
    pub in_flight: u64,
    /// The estimated time until a drain completes, in human-readable form, or null if there is no estimate.
    pub time_left: Option<String>,
    /// The kind of pressure for which the vendor requests offloading: `full`, `device` or `queue`. Null if
    /// there is none.
    pub strain: Option<String>,
    /// Seconds since the oldest of its devices' last complete scrubs, or null if a device has had none.
    pub scrubbed_ago_s: Option<u64>,
    /// Copies from earlier epochs that it stores and that are not in the metadata.
    pub quarantined_copies: u64,
    /// The bytes that those copies occupy.
    pub quarantined_bytes: u64,
    /// When its maintenance ends (RFC 3339). Absent outside maintenance.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub maintenance_until: Option<String>,
    /// Its own timeout before it is declared lost, in milliseconds. Absent if it uses the cluster's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost_after_ms: Option<u64>,
    /// The remainder of that timeout in milliseconds. Present only while the vendor is dead.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost_in_ms: Option<u64>,
    /// Human-readable details, or empty.
    pub note: String,
}

impl RepairOverview {
    /// Combines the leader's report with the vendors' rows and audit results. The caller adds `off_site`, which needs further queries.
    #[must_use]
    pub fn new(
        mut reply: RepairStatusReply,
        vendors: Vec<(VendorRow, Vec<(String, SpaceRow)>)>,
        standings: &[(VendorId, StandingRow)],
        now: (ClusterTime, WallTime),
    ) -> Self {
        let mut report = reply.health.take().unwrap_or_default();
        let (mut vendor_count, mut statuses) = (0, Vec::new());
        let (mut used, mut capacity) = (0, 0);
        let has_vendor_scan = |vendor| report_of(&reply, vendor).is_some_and(|it| it.plan.scan.is_some());
        let mut is_scanning_vendor = false;
        let mut are_disks = reply.protection.is_some();
        let (mut leaving, mut distrusted) = (Vec::new(), Vec::new());
        let standing = |vendor| find_by_vendor(standings, vendor).copied().unwrap_or_default();
        for (row, spaces) in vendors {
            if report_of(&reply, row.vendor).is_some_and(|it| it.leaving.is_some()) {
                leaving.push(row.name.clone());
            }
            let is_distrusted =
                row.state != VendorState::Revoked && standing(row.vendor).distrusted.is_some();
            if is_distrusted {
                distrusted.push(row.name.clone());
            }
            let stored: u64 = spaces.iter().map(|(_, space)| space.used).sum();
            let leased: u64 = spaces.iter().map(|(_, space)| space.leased).sum();
            is_scanning_vendor |= stored > 0 && has_vendor_scan(row.vendor);
            let is_lost_disk = row.characteristics.disk().is_some()
                && report_of(&reply, row.vendor).is_some_and(|it| it.plan.declared_lost);
            // Neither these nor friends add to the space that the store can use.
            if row.state != VendorState::Revoked && !is_lost_disk && !row.characteristics.is_off_site() {
                vendor_count += 1;
                are_disks &= row.characteristics.disk().is_some();
                used += stored;
                capacity += spaces.iter().map(|(_, space)| space.capacity).sum::<u64>();
            }
            let mut vendor =
                vendor_plan_status(&reply, (row.vendor, row.name, row.state), (stored, leased), now);
            if is_distrusted {
                vendor.note = match vendor.note.as_str() {
                    "" => {
                        "failed repeated audits, but storage class rules cannot be met without it".to_owned()
                    }
                    note => format!("failed repeated audits; {note}"),
                };
            }
            statuses.push(vendor);
        }
        for (finding, annotation) in report.findings.iter_mut().zip(reply.annotations) {
            finding.annotation = annotation;
        }
        let inputs = SummaryInputs {
            vendors: vendor_count,
            are_disks,
            used,
            capacity,
            checking: reply.scanning || is_scanning_vendor,
            report: &report,
            chunks: reply.chunks.unwrap_or_default(),
        };
        let (summary, verdict) = summary(&inputs);
        let mut quarantined = QuarantineUsage::default();
        for vendor in &reply.vendors {
            quarantined.copies += vendor.quarantined.copies;
            quarantined.bytes += vendor.quarantined.bytes;
        }
        let moves = reply.moves.into_iter().map(|totals| MoveTotals {
            reason: totals.reason.name().to_owned(),
            copies: totals.copies,
            bytes: totals.bytes,
            failed: totals.failed,
            in_flight: totals.in_flight,
        });
        let waiting = reply
            .waiting
            .into_iter()
            .map(|(reason, chunks)| WaitingChunks { reason, chunks });
        Self {
            summary,
            healthy: verdict == Verdict::Healthy,
            checking: verdict == Verdict::Checking,
            protection: reply
                .protection
                .map(|protection| crate::protection::Protection::new(protection, &report)),
            chunks: reply
                .chunks
                .map(|counts| ChunkHealth::new(counts, report.unreadable)),
            findings: report.findings.into_iter().map(Finding::from).collect(),
            surveying: reply.scanning,
            leaving,
            distrusted,
            oldest_ms: reply.oldest_ms,
            repair_time_left_ms: reply.repair_time_left_ms,
            last_backup: reply.backup.map(timestamp),
            vendor_backup: reply.vendor_backup.map(Into::into),
            off_site: None,
            quarantined_copies: Some(quarantined.copies).filter(|copies| *copies > 0),
            quarantined_bytes: Some(quarantined.bytes).filter(|bytes| *bytes > 0),
            moves: moves.collect(),
            waiting: waiting.collect(),
            vendors: statuses,
        }
    }
}

impl ChunkHealth {
    fn new(counts: ChunkCounts, unreadable: Unreadable) -> Self {
        Self {
            full: counts.full + counts.misplaced,
            degraded: counts.degraded,
            last: counts.last,
            lost: counts.lost,
            moving: counts.misplaced,
            unreadable: unreadable.chunks,
            unreadable_is_lower_bound: unreadable.scanning,
        }
    }
}

fn vendor_plan_status(
    reply: &RepairStatusReply,
    (vendor, name, state): (VendorId, String, VendorState),
    (used, leased): (u64, u64),
    (now, wall): (ClusterTime, WallTime),
) -> VendorPlanStatus {
    let report = report_of(reply, vendor);
    let plan = report.map(|it| it.plan).unwrap_or_default();
    let rate = report.map_or(0, |it| it.bytes_per_second);
    let quarantined = report.map(|it| it.quarantined).unwrap_or_default();
    let draining = plan.drain.is_some();
    let time_left = time_left(used, rate).filter(|_| draining && used > 0);
    let waiting: Vec<String> = reply
        .waiting
        .iter()
        .map(|(reason, chunks)| format!("{chunks} chunks are waiting: {reason}"))
        .collect();
    let mut holders = reply.vendor_backup.iter().flat_map(|backup| &backup.holders);
    let holds_backup = holders.any(|holder| holder.vendor == vendor);
    let note = match (draining, used, rate) {
        (false, _, _) => describe_shutdown(report.and_then(|it| it.leaving.as_ref()))
            .map_or_else(String::new, |status| format!("shutting down: {status}")),
        (true, 0, _) if leased > 0 => {
            "empty, but gateways may still write to it: wait before switching it off".to_owned()
        }
        (true, 0, _) if holds_backup => "waiting for the backup of the metadata to move".to_owned(),
        (true, 0, _) => "empty: it can be switched off and removed".to_owned(),
        (true, _, 0) if !waiting.is_empty() => waiting.join(", "),
        (true, used, _) => format!("{} left to move", format_bytes(used)),
    };
    let lost_after = find_by_vendor(&reply.lost_after, vendor);
    let lost_in_ms = lost_after.and_then(|it| it.remaining_ms);
    VendorPlanStatus {
        vendor: vendor.0,
        name,
        plan: plan_label(&plan, state, lost_in_ms, now).to_owned(),
        lost_after_ms: lost_after.map(|it| it.offline_ms),
        lost_in_ms,
        used,
        bytes_per_second: rate,
        in_flight: report.map_or(0, |it| it.in_flight),
        time_left,
        strain: report.and_then(|it| it.pressure).map(|pressure| match pressure {
            VendorPressure::Full => "full".to_owned(),
            VendorPressure::Device => "device".to_owned(),
            VendorPressure::Queue => "queue".to_owned(),
        }),
        scrubbed_ago_s: report.and_then(|it| it.scrub.finished_ago_s),
        quarantined_copies: quarantined.copies,
        quarantined_bytes: quarantined.bytes,
        maintenance_until: plan.maintenance.filter(|_| plan.in_maintenance(now)).map(|it| {
            let remaining = it.until.since(now);
            timestamp(wall.plus(remaining))
        }),
        note,
    }
}

/// Describes the leader's response to a vendor's shutdown request. Returns `None` if the vendor is not
/// shutting down.
pub(crate) fn describe_shutdown(leave: Option<&ShutdownApproval>) -> Option<String> {
    leave.map(|leave| match leave {
        ShutdownApproval::Now => "approved by the leader".to_owned(),
        ShutdownApproval::NotYet(reason) => format!("waiting for the leader's approval: {reason}"),
    })
}

/// Returns the value of the `plan` field for a vendor.
pub(crate) fn plan_label(
    plan: &VendorPlan,
    state: VendorState,
    lost_in_ms: Option<u64>,
    now: ClusterTime,
) -> &'static str {
    if state == VendorState::Revoked {
        "removed"
    } else if plan.drain.is_some() {
        "drain"
    } else if plan.declared_lost && lost_in_ms.is_none() {
        "given up"
    } else if plan.in_maintenance(now) {
        "maintenance"
    } else {
        "stay"
    }
}

/// Returns a vendor's entry in a per-vendor list from the leader, which is sorted by ID.
pub(crate) fn find_by_vendor<T>(entries: &[(VendorId, T)], vendor: VendorId) -> Option<&T> {
    let found = entries.binary_search_by_key(&vendor, |(id, _)| *id);
    found.ok().map(|at| &entries[at].1)
}

pub(crate) fn report_of(reply: &RepairStatusReply, vendor: VendorId) -> Option<&VendorRepairStatus> {
    let found = reply.vendors.binary_search_by_key(&vendor, |it| it.vendor);
    found.ok().map(|at| &reply.vendors[at])
}
