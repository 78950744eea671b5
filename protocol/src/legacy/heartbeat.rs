//! The earlier layouts of heartbeats and their replies. Each is named for the level that introduced it.

use crate::agent::{CommandOutcome, Directory, Heartbeat, HeartbeatReply};
use crate::audit::{AuditOrder, AuditResponse};
use crate::device_faults::DeviceFaultReport;
use crate::disks::DiskReport;
use crate::link::LinkReport;
use crate::outbound::GatewayPorts;
use crate::rebuild::{RebuildOrder, RebuildReport};
use crate::registration::AgentInstance;
use crate::repair::{
    MoveHints, OffloadRequest, QuarantineUsage, ScrubState, SendOrder, SendResult, ShutdownApproval,
};
use crate::scrub::{ScrubAges, ScrubOrders, ScrubReport};
use crate::vendor_backup::{BackupOrders, BackupReport};
use crate::witness::{WitnessOrders, WitnessReport};
use serde::{Deserialize, Serialize};
use ullage_model::cluster_time::ClusterTime;
use ullage_model::codec::{extends, follows, versioned};
use ullage_model::fat::damage::DamagedCopy;
use ullage_model::fat::query::ClosedLeases;
use ullage_model::fat::rows::DeviceReport;
use ullage_model::health::Finding;
use ullage_model::ids::{ChunkId, ClusterIncarnation, CopyId, Epoch, LeaseId, VendorId};
use ullage_model::levels::{
    AUDITS_LEVEL, BACKUP_LEVEL, HEALTH_LEVEL, HISTORY_LEVEL, LINEAGE_LEVEL, MEMBERS_LEVEL, REPAIR_LEVEL,
};
use ullage_model::signature::PublicKey;
use ullage_model::traffic::TrafficReport;

versioned!(Heartbeat1 as "Heartbeat", HeartbeatReply1 as "HeartbeatReply");

/// [`Heartbeat`] at format level 3.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heartbeat3 {
    pub vendor: VendorId,
    pub devices: Vec<DeviceReport>,
    pub in_flight_bytes: u64,
    pub outcomes: Vec<CommandOutcome>,
    pub damaged: Vec<DamagedCopy>,
    pub found: Vec<CopyId>,
    pub directory: u64,
    pub sent: Vec<SendResult>,
    pub offload: Option<OffloadRequest>,
    pub scrub: ScrubState,
}

/// [`Heartbeat`] at format level 1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heartbeat1 {
    pub vendor: VendorId,
    pub devices: Vec<DeviceReport>,
    pub in_flight_bytes: u64,
    pub outcomes: Vec<CommandOutcome>,
    pub damaged: Vec<DamagedCopy>,
    pub found: Vec<CopyId>,
    pub directory: u64,
}

extends!(Heartbeat1 {
    vendor, devices, in_flight_bytes, outcomes, damaged, found, directory
} by Heartbeat3 { sent: Vec::new(), offload: None, scrub: ScrubState::default() });
follows!(Heartbeat3 after Heartbeat1, level REPAIR_LEVEL);

extends!(Heartbeat3 {
    vendor, devices, in_flight_bytes, outcomes, damaged, found, directory, sent, offload, scrub
} by Heartbeat4 { release: String::new(), leaving: false, quarantined: QuarantineUsage::default(), incarnation: None });
follows!(Heartbeat4 after Heartbeat3, level BACKUP_LEVEL);

/// [`HeartbeatReply`] at format level 3.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeartbeatReply3 {
    pub epoch: Epoch,
    pub term: u64,
    pub cluster_time: ClusterTime,
    pub issuers: Vec<PublicKey>,
    pub revoked: Vec<VendorId>,
    pub directory: Option<Directory>,
    pub closed: ClosedLeases,
    pub close: Vec<LeaseId>,
    pub deletions: Vec<CopyId>,
    pub interval_ms: u64,
    pub leader: u64,
    pub send: Vec<SendOrder>,
}

/// [`HeartbeatReply`] at format level 2.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeartbeatReply2 {
    pub epoch: Epoch,
    pub term: u64,
    pub cluster_time: ClusterTime,
    pub issuers: Vec<PublicKey>,
    pub revoked: Vec<VendorId>,
    pub directory: Option<Directory>,
    pub closed: ClosedLeases,
    pub close: Vec<LeaseId>,
    pub deletions: Vec<CopyId>,
    pub interval_ms: u64,
    pub leader: u64,
}

/// [`HeartbeatReply`] at format level 1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeartbeatReply1 {
    pub epoch: Epoch,
    pub term: u64,
    pub cluster_time: ClusterTime,
    pub issuers: Vec<PublicKey>,
    pub revoked: Vec<VendorId>,
    pub directory: Option<Directory>,
    pub closed: ClosedLeases,
    pub close: Vec<LeaseId>,
    pub deletions: Vec<CopyId>,
    pub interval_ms: u64,
}

extends!(HeartbeatReply1 {
    epoch, term, cluster_time, issuers, revoked, directory, closed, close, deletions, interval_ms
} by HeartbeatReply2 { leader: 0 });
follows!(HeartbeatReply2 after HeartbeatReply1, level MEMBERS_LEVEL);

extends!(HeartbeatReply2 {
    epoch, term, cluster_time, issuers, revoked, directory, closed, close, deletions, interval_ms, leader
} by HeartbeatReply3 { send: Vec::new() });
follows!(HeartbeatReply3 after HeartbeatReply2, level REPAIR_LEVEL);

extends!(HeartbeatReply3 {
    epoch, term, cluster_time, issuers, revoked, directory, closed, close, deletions, interval_ms, leader, send
} by HeartbeatReply4 { leave: None, quarantine_ends: Epoch(0), founded: 0 });
follows!(HeartbeatReply4 after HeartbeatReply3, level BACKUP_LEVEL);

/// [`Heartbeat`] at format level 4.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heartbeat4 {
    pub vendor: VendorId,
    pub devices: Vec<DeviceReport>,
    pub in_flight_bytes: u64,
    pub outcomes: Vec<CommandOutcome>,
    pub damaged: Vec<DamagedCopy>,
    pub found: Vec<CopyId>,
    pub directory: u64,
    pub sent: Vec<SendResult>,
    pub offload: Option<OffloadRequest>,
    pub scrub: ScrubState,
    pub release: String,
    pub leaving: bool,
    pub quarantined: QuarantineUsage,
    pub incarnation: Option<ClusterIncarnation>,
}

/// [`HeartbeatReply`] at format level 4.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeartbeatReply4 {
    pub epoch: Epoch,
    pub term: u64,
    pub cluster_time: ClusterTime,
    pub issuers: Vec<PublicKey>,
    pub revoked: Vec<VendorId>,
    pub directory: Option<Directory>,
    pub closed: ClosedLeases,
    pub close: Vec<LeaseId>,
    pub deletions: Vec<CopyId>,
    pub interval_ms: u64,
    pub leader: u64,
    pub send: Vec<SendOrder>,
    pub leave: Option<ShutdownApproval>,
    pub quarantine_ends: Epoch,
    pub founded: u64,
}

extends!(Heartbeat4 {
    vendor, devices, in_flight_bytes, outcomes, damaged, found, directory, sent, offload, scrub, release, leaving, quarantined, incarnation
} by Heartbeat5 { audits: None });
follows!(Heartbeat5 after Heartbeat4, level AUDITS_LEVEL);

extends!(HeartbeatReply4 {
    epoch, term, cluster_time, issuers, revoked, directory, closed, close, deletions, interval_ms, leader, send, leave, quarantine_ends, founded
} by HeartbeatReply5 { audits: Vec::new(), receipts: Vec::new() });
follows!(HeartbeatReply5 after HeartbeatReply4, level AUDITS_LEVEL);

/// [`Heartbeat`] at format level 5.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heartbeat5 {
    pub vendor: VendorId,
    pub devices: Vec<DeviceReport>,
    pub in_flight_bytes: u64,
    pub outcomes: Vec<CommandOutcome>,
    pub damaged: Vec<DamagedCopy>,
    pub found: Vec<CopyId>,
    pub directory: u64,
    pub sent: Vec<SendResult>,
    pub offload: Option<OffloadRequest>,
    pub scrub: ScrubState,
    pub release: String,
    pub leaving: bool,
    pub quarantined: QuarantineUsage,
    pub incarnation: Option<ClusterIncarnation>,
    pub audits: Option<Vec<AuditResponse>>,
}

/// [`HeartbeatReply`] at format level 5.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeartbeatReply5 {
    pub epoch: Epoch,
    pub term: u64,
    pub cluster_time: ClusterTime,
    pub issuers: Vec<PublicKey>,
    pub revoked: Vec<VendorId>,
    pub directory: Option<Directory>,
    pub closed: ClosedLeases,
    pub close: Vec<LeaseId>,
    pub deletions: Vec<CopyId>,
    pub interval_ms: u64,
    pub leader: u64,
    pub send: Vec<SendOrder>,
    pub leave: Option<ShutdownApproval>,
    pub quarantine_ends: Epoch,
    pub founded: u64,
    pub audits: Vec<AuditOrder>,
    pub receipts: Vec<CopyId>,
}

extends!(Heartbeat5 {
    vendor, devices, in_flight_bytes, outcomes, damaged, found, directory, sent, offload, scrub, release,
    leaving, quarantined, incarnation, audits
} by Heartbeat7 {
    disks: DiskReport::default(), scrubs: ScrubReport::default(), traffic: TrafficReport::default(),
    line: LinkReport::default(), rebuilds: None, compared: None, is_unready: false
});
follows!(Heartbeat7 after Heartbeat5, level HEALTH_LEVEL);

extends!(HeartbeatReply5 {
    epoch, term, cluster_time, issuers, revoked, directory, closed, close, deletions, interval_ms, leader, send,
    leave, quarantine_ends, founded, audits, receipts
} by HeartbeatReply7 {
    findings: Vec::new(), scrubs: ScrubOrders::default(), gateways: GatewayPorts::default(),
    urgent: Vec::new(), rebuild: Vec::new(), lost_chunks: 0, compare_delay_ms: 0
});
follows!(HeartbeatReply7 after HeartbeatReply5, level HEALTH_LEVEL);

/// [`Heartbeat`] at format level 7.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heartbeat7 {
    pub vendor: VendorId,
    pub devices: Vec<DeviceReport>,
    pub in_flight_bytes: u64,
    pub outcomes: Vec<CommandOutcome>,
    pub damaged: Vec<DamagedCopy>,
    pub found: Vec<CopyId>,
    pub directory: u64,
    pub sent: Vec<SendResult>,
    pub offload: Option<OffloadRequest>,
    pub scrub: ScrubState,
    pub release: String,
    pub leaving: bool,
    pub quarantined: QuarantineUsage,
    pub incarnation: Option<ClusterIncarnation>,
    pub audits: Option<Vec<AuditResponse>>,
    pub disks: DiskReport,
    pub scrubs: ScrubReport,
    pub traffic: TrafficReport,
    pub line: LinkReport,
    pub rebuilds: Option<RebuildReport>,
    pub compared: Option<Epoch>,
    pub is_unready: bool,
}

/// [`HeartbeatReply`] at format level 7.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeartbeatReply7 {
    pub epoch: Epoch,
    pub term: u64,
    pub cluster_time: ClusterTime,
    pub issuers: Vec<PublicKey>,
    pub revoked: Vec<VendorId>,
    pub directory: Option<Directory>,
    pub closed: ClosedLeases,
    pub close: Vec<LeaseId>,
    pub deletions: Vec<CopyId>,
    pub interval_ms: u64,
    pub leader: u64,
    pub send: Vec<SendOrder>,
    pub leave: Option<ShutdownApproval>,
    pub quarantine_ends: Epoch,
    pub founded: u64,
    pub audits: Vec<AuditOrder>,
    pub receipts: Vec<CopyId>,
    pub findings: Vec<Finding>,
    pub scrubs: ScrubOrders,
    pub gateways: GatewayPorts,
    pub urgent: Vec<ChunkId>,
    pub rebuild: Vec<RebuildOrder>,
    pub lost_chunks: u64,
    pub compare_delay_ms: u64,
}

extends!(Heartbeat7 {
    vendor, devices, in_flight_bytes, outcomes, damaged, found, directory, sent, offload, scrub, release,
    leaving, quarantined, incarnation, audits, disks, scrubs, traffic, line, rebuilds, compared, is_unready
} by Heartbeat8 {
    faults: DeviceFaultReport::default(), scrub_ages: ScrubAges::default(), witness: WitnessReport::default(),
    instance: None, backup: BackupReport::default(), move_window: None
});
follows!(Heartbeat8 after Heartbeat7, level LINEAGE_LEVEL);

extends!(HeartbeatReply7 {
    epoch, term, cluster_time, issuers, revoked, directory, closed, close, deletions, interval_ms, leader,
    send, leave, quarantine_ends, founded, audits, receipts, findings, scrubs, gateways, urgent, rebuild,
    lost_chunks, compare_delay_ms
} by HeartbeatReply {
    witness: WitnessOrders::default(), backup: BackupOrders::default(), moves: MoveHints::default()
});
follows!(HeartbeatReply after HeartbeatReply7, level LINEAGE_LEVEL);

/// [`Heartbeat`] at format level 8.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heartbeat8 {
    pub vendor: VendorId,
    pub devices: Vec<DeviceReport>,
    pub in_flight_bytes: u64,
    pub outcomes: Vec<CommandOutcome>,
    pub damaged: Vec<DamagedCopy>,
    pub found: Vec<CopyId>,
    pub directory: u64,
    pub sent: Vec<SendResult>,
    pub offload: Option<OffloadRequest>,
    pub scrub: ScrubState,
    pub release: String,
    pub leaving: bool,
    pub quarantined: QuarantineUsage,
    pub incarnation: Option<ClusterIncarnation>,
    pub audits: Option<Vec<AuditResponse>>,
    pub disks: DiskReport,
    pub scrubs: ScrubReport,
    pub traffic: TrafficReport,
    pub line: LinkReport,
    pub rebuilds: Option<RebuildReport>,
    pub compared: Option<Epoch>,
    pub is_unready: bool,
    pub faults: DeviceFaultReport,
    pub scrub_ages: ScrubAges,
    pub witness: WitnessReport,
    pub instance: Option<AgentInstance>,
    pub backup: BackupReport,
    pub move_window: Option<u64>,
}

extends!(Heartbeat8 {
    vendor, devices, in_flight_bytes, outcomes, damaged, found, directory, sent, offload, scrub, release,
    leaving, quarantined, incarnation, audits, disks, scrubs, traffic, line, rebuilds, compared, is_unready,
    faults, scrub_ages, witness, instance, backup, move_window
} by Heartbeat { is_uncompared: false });
follows!(Heartbeat after Heartbeat8, level HISTORY_LEVEL);
