//! The layouts of heartbeats and their replies at format level 4.

use super::{CommandOutcome, Directory, Heartbeat5, HeartbeatReply5};
use crate::repair::{OffloadRequest, QuarantineUsage, ScrubState, SendOrder, SendResult, ShutdownApproval};
use serde::{Deserialize, Serialize};
use ullage_model::cluster_time::ClusterTime;
use ullage_model::codec::{extends, follows};
use ullage_model::fat::damage::DamagedCopy;
use ullage_model::fat::query::ClosedLeases;
use ullage_model::fat::rows::DeviceReport;
use ullage_model::ids::{ClusterIncarnation, CopyId, Epoch, LeaseId, VendorId};
use ullage_model::signature::PublicKey;

/// [`super::Heartbeat`] at format level 4.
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

/// [`super::HeartbeatReply`] at format level 4.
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
follows!(Heartbeat5 after Heartbeat4, level 5);
extends!(HeartbeatReply4 {
    epoch, term, cluster_time, issuers, revoked, directory, closed, close, deletions, interval_ms, leader, send, leave, quarantine_ends, founded
} by HeartbeatReply5 { audits: Vec::new(), receipts: Vec::new() });
follows!(HeartbeatReply5 after HeartbeatReply4, level 5);
