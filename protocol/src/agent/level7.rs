//! The layouts of heartbeats and their replies at format level 7.

use super::{CommandOutcome, Directory, Heartbeat, HeartbeatReply};
use crate::audit::{AuditOrder, AuditResponse};
use crate::device_faults::DeviceFaultReport;
use crate::disks::DiskReport;
use crate::link::LinkReport;
use crate::outbound::GatewayPorts;
use crate::rebuild::{RebuildOrder, RebuildReport};
use crate::repair::{OffloadRequest, QuarantineUsage, ScrubState, SendOrder, SendResult, ShutdownApproval};
use crate::scrub::{ScrubAges, ScrubOrders, ScrubReport};
use crate::witness::{WitnessOrders, WitnessReport};
use serde::{Deserialize, Serialize};
use ullage_model::cluster_time::ClusterTime;
use ullage_model::codec::{extends, follows};
use ullage_model::fat::damage::DamagedCopy;
use ullage_model::fat::query::ClosedLeases;
use ullage_model::fat::rows::DeviceReport;
use ullage_model::health::Finding;
use ullage_model::ids::{ChunkId, ClusterIncarnation, CopyId, Epoch, LeaseId, VendorId};
use ullage_model::signature::PublicKey;
use ullage_model::traffic::TrafficReport;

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
} by Heartbeat {
    faults: DeviceFaultReport::default(), scrub_ages: ScrubAges::default(), witness: WitnessReport::default(),
    instance: None
});
follows!(Heartbeat after Heartbeat7, level 8);
extends!(HeartbeatReply7 {
    epoch, term, cluster_time, issuers, revoked, directory, closed, close, deletions, interval_ms, leader,
    send, leave, quarantine_ends, founded, audits, receipts, findings, scrubs, gateways, urgent, rebuild,
    lost_chunks, compare_delay_ms
} by HeartbeatReply {
    witness: WitnessOrders::default()
});
follows!(HeartbeatReply after HeartbeatReply7, level 8);
