//! The layouts of heartbeats and their replies at format levels 5 and 6.

use super::{CommandOutcome, Directory, Heartbeat7, HeartbeatReply7};
use crate::audit::{AuditOrder, AuditResponse};
use crate::disks::DiskReport;
use crate::link::LinkReport;
use crate::outbound::GatewayPorts;
use crate::repair::{OffloadRequest, QuarantineUsage, ScrubState, SendOrder, SendResult, ShutdownApproval};
use crate::scrub::{ScrubOrders, ScrubReport};
use serde::{Deserialize, Serialize};
use ullage_model::cluster_time::ClusterTime;
use ullage_model::codec::{extends, follows};
use ullage_model::fat::damage::DamagedCopy;
use ullage_model::fat::query::ClosedLeases;
use ullage_model::fat::rows::DeviceReport;
use ullage_model::ids::{ClusterIncarnation, CopyId, Epoch, LeaseId, VendorId};
use ullage_model::signature::PublicKey;
use ullage_model::traffic::TrafficReport;

/// [`super::Heartbeat`] at format level 5.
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

/// [`super::HeartbeatReply`] at format level 5.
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
follows!(Heartbeat7 after Heartbeat5, level 7);
extends!(HeartbeatReply5 {
    epoch, term, cluster_time, issuers, revoked, directory, closed, close, deletions, interval_ms, leader, send,
    leave, quarantine_ends, founded, audits, receipts
} by HeartbeatReply7 {
    findings: Vec::new(), scrubs: ScrubOrders::default(), gateways: GatewayPorts::default(),
    urgent: Vec::new(), rebuild: Vec::new(), lost_chunks: 0, compare_delay_ms: 0
});
follows!(HeartbeatReply7 after HeartbeatReply5, level 7);
