//! The earlier layouts of the replies about enrolment, membership and repair.

use crate::agent::RegisterReply;
use crate::disks::SpaceReport;
use crate::enrol::{EnrolReply, InviteReply, JoinToken};
use crate::members::{Member, MembersReply};
use crate::repair::{
    MoveStatistics, QuarantineUsage, RepairStatusReply, ScrubState, VendorPressure, VendorRepairStatus,
};
use crate::scrub::ScrubReport;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use ullage_model::cluster_time::WallTime;
use ullage_model::codec::{extends, follows, versioned};
use ullage_model::fat::lost_after::LostAfter;
use ullage_model::fat::rows::{ChunkCounts, VendorPlan};
use ullage_model::health::HealthReport;
use ullage_model::ids::VendorId;
use ullage_model::levels::{
    ANNOTATIONS_LEVEL, BACKUP_LEVEL, CA_LEVEL, DISKS_LEVEL, HEALTH_LEVEL, INVITATION_PORTS_LEVEL,
    MEMBERS_LEVEL,
};
use ullage_model::signature::PublicKey;
use ullage_model::traffic::TrafficReport;

versioned!(
    EnrolReply1 as "EnrolReply",
    InviteReply1 as "InviteReply",
    MembersReply1 as "MembersReply",
    RepairStatusReply1 as "UpkeepReply",
);

/// [`EnrolReply`] at format level 1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnrolReply1 {
    pub registered: RegisterReply,
    pub certificate: Bytes,
    pub authority: Bytes,
    pub metad: Vec<String>,
}

extends!(EnrolReply1 { registered, certificate, authority, metad } by EnrolReply { next: None, retired: Vec::new() });
follows!(EnrolReply after EnrolReply1, level CA_LEVEL);

/// [`InviteReply`] at format levels 1 to 7.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InviteReply1 {
    pub token: JoinToken,
}

extends!(InviteReply1 { token } by InviteReply { gateways: None });
follows!(InviteReply after InviteReply1, level INVITATION_PORTS_LEVEL);

/// [`Member`] at format level 1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member1 {
    pub node: u64,
    pub address: String,
    pub voter: bool,
    pub leads: bool,
    pub matched_index: Option<u64>,
    pub silent_ms: Option<u64>,
    pub issuer: Option<PublicKey>,
}

extends!(Member1 { node, address, voter, leads, matched_index, silent_ms, issuer } by Member {
    format_level: None,
    release: String::new(),
});

/// [`MembersReply`] at format level 1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MembersReply1 {
    pub members: Vec<Member1>,
    pub joint: bool,
}

impl From<MembersReply1> for MembersReply {
    fn from(old: MembersReply1) -> Self {
        Self {
            members: old.members.into_iter().map(Member::from).collect(),
            joint: old.joint,
            format_level: None,
        }
    }
}

impl From<&MembersReply> for MembersReply1 {
    fn from(new: &MembersReply) -> Self {
        Self {
            members: new.members.iter().map(Member1::from).collect(),
            joint: new.joint,
        }
    }
}

follows!(MembersReply after MembersReply1, level MEMBERS_LEVEL);

/// [`VendorRepairStatus`] at format level 3.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VendorRepairStatus1 {
    pub vendor: VendorId,
    pub plan: VendorPlan,
    pub bytes_per_second: u64,
    pub in_flight: u64,
    pub scrub: ScrubState,
    pub pressure: Option<VendorPressure>,
}

extends!(VendorRepairStatus1 { vendor, plan, bytes_per_second, in_flight, scrub, pressure } by VendorRepairStatus {
    release: String::new(), leaving: None, quarantined: QuarantineUsage::default()
});

/// [`RepairStatusReply`] at format level 8.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairStatusReply4 {
    pub chunks: Option<ChunkCounts>,
    pub scanning: bool,
    pub vendors: Vec<VendorRepairStatus>,
    pub moves: Vec<MoveStatistics>,
    pub waiting: Vec<(String, u64)>,
    pub oldest_ms: Option<u64>,
    pub backup: Option<WallTime>,
    pub health: Option<HealthReport>,
    pub space: SpaceReport,
    pub scrubs: Vec<(VendorId, ScrubReport)>,
    pub traffic: Vec<(VendorId, TrafficReport)>,
    pub lost_after: Vec<(VendorId, LostAfter)>,
    pub quarantine_holders: Vec<VendorId>,
    pub protection: Option<crate::protection::ProtectionReport>,
    pub vendor_backup: Option<crate::backup::VendorBackupStatus>,
    pub repair_time_left_ms: Option<u64>,
}

extends!(RepairStatusReply4 {
    chunks, scanning, vendors, moves, waiting, oldest_ms, backup, health, space, scrubs, traffic, lost_after, quarantine_holders,
    protection, vendor_backup, repair_time_left_ms
} by RepairStatusReply { annotations: Vec::new(), off_site: None });

/// [`RepairStatusReply`] at format level 7.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairStatusReply3 {
    pub chunks: Option<ChunkCounts>,
    pub scanning: bool,
    pub vendors: Vec<VendorRepairStatus>,
    pub moves: Vec<MoveStatistics>,
    pub waiting: Vec<(String, u64)>,
    pub oldest_ms: Option<u64>,
    pub backup: Option<WallTime>,
    pub health: Option<HealthReport>,
    pub space: SpaceReport,
    pub scrubs: Vec<(VendorId, ScrubReport)>,
    pub traffic: Vec<(VendorId, TrafficReport)>,
    pub lost_after: Vec<(VendorId, LostAfter)>,
    pub quarantine_holders: Vec<VendorId>,
}

extends!(RepairStatusReply3 {
    chunks, scanning, vendors, moves, waiting, oldest_ms, backup, health, space, scrubs, traffic, lost_after, quarantine_holders
} by RepairStatusReply4 { protection: None, vendor_backup: None, repair_time_left_ms: None });

/// [`RepairStatusReply`] at format level 4.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairStatusReply2 {
    pub chunks: Option<ChunkCounts>,
    pub scanning: bool,
    pub vendors: Vec<VendorRepairStatus>,
    pub moves: Vec<MoveStatistics>,
    pub waiting: Vec<(String, u64)>,
    pub oldest_ms: Option<u64>,
    pub backup: Option<WallTime>,
}

extends!(RepairStatusReply2 { chunks, scanning, vendors, moves, waiting, oldest_ms, backup } by RepairStatusReply3 {
    health: None, space: SpaceReport::default(), scrubs: Vec::new(), traffic: Vec::new(),
    lost_after: Vec::new(), quarantine_holders: Vec::new()
});

/// [`RepairStatusReply`] at format level 3.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairStatusReply1 {
    pub chunks: Option<ChunkCounts>,
    pub scanning: bool,
    pub vendors: Vec<VendorRepairStatus1>,
    pub moves: Vec<MoveStatistics>,
    pub waiting: Vec<(String, u64)>,
    pub oldest_ms: Option<u64>,
}

impl From<RepairStatusReply1> for RepairStatusReply2 {
    fn from(old: RepairStatusReply1) -> Self {
        Self {
            chunks: old.chunks,
            scanning: old.scanning,
            vendors: old.vendors.into_iter().map(VendorRepairStatus::from).collect(),
            moves: old.moves,
            waiting: old.waiting,
            oldest_ms: old.oldest_ms,
            backup: None,
        }
    }
}

impl From<&RepairStatusReply2> for RepairStatusReply1 {
    fn from(new: &RepairStatusReply2) -> Self {
        Self {
            chunks: new.chunks,
            scanning: new.scanning,
            vendors: new.vendors.iter().map(VendorRepairStatus1::from).collect(),
            moves: new.moves.clone(),
            waiting: new.waiting.clone(),
            oldest_ms: new.oldest_ms,
        }
    }
}

follows!(RepairStatusReply2 after RepairStatusReply1, level BACKUP_LEVEL);
follows!(RepairStatusReply3 after RepairStatusReply2, level HEALTH_LEVEL);
follows!(RepairStatusReply4 after RepairStatusReply3, level DISKS_LEVEL);
follows!(RepairStatusReply after RepairStatusReply4, level ANNOTATIONS_LEVEL);
