//! The messages between a vendor agent and the metadata service: registration, heartbeats whose replies carry
//! commands, and the evaluation of copies whose lease has closed.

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
use ullage_model::codec::versioned;
use ullage_model::fat::damage::DamagedCopy;
use ullage_model::fat::query::ClosedLeases;
use ullage_model::fat::rows::DeviceReport;
use ullage_model::health::Finding;
use ullage_model::ids::{ChunkId, ClusterId, ClusterIncarnation, CopyId, Digest, Epoch, LeaseId, VendorId};
use ullage_model::signature::{PublicKey, Signature};
use ullage_model::traffic::TrafficReport;

/// The shortest interval between a vendor's routine comparisons of its copies with the FAT.
pub const COMPARE_INTERVAL_MS: u64 = 3_600_000;

/// The reply to an agent's registration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterReply {
    pub vendor: VendorId,
    /// An agent stops if its data directory belongs to a different cluster.
    pub cluster: ClusterId,
    pub epoch: Epoch,
}

/// The outcome of a command from the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CommandOutcome {
    /// The vendor has persisted the close of `lease`, has had its copies evaluated, and has durably deleted
    /// those that are not kept.
    LeaseClosed { lease: LeaseId },
    /// The copies are durably deleted, or did not exist.
    Deleted {
        copies: Vec<CopyId>,
        /// The signature over [`DELETION_CONTEXT`] and `codec::encode(&DeletedCopies)`.
        signature: Signature,
    },
}

/// The data that a deletion receipt's signature covers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedCopies {
    pub cluster: ClusterId,
    /// The signer.
    pub vendor: VendorId,
    /// The deleted copies.
    pub copies: Vec<CopyId>,
}

/// The signing context that prefixes the signed data of a deletion receipt.
pub const DELETION_CONTEXT: &[u8] = b"ullage erased v1\0";

/// An agent's periodic report. It always sets `audits`, `rebuilds`, `compared` and `move_window`; a missing one counts as empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heartbeat {
    pub vendor: VendorId,
    /// The current state of its devices.
    pub devices: Vec<DeviceReport>,
    /// Bytes of chunks being received or waiting to be written.
    pub in_flight_bytes: u64,
    /// The outcomes of commands since the last acknowledged heartbeat.
    pub outcomes: Vec<CommandOutcome>,
    /// Copies found damaged since the last acknowledged heartbeat.
    pub damaged: Vec<DamagedCopy>,
    /// Copies that were reported lost, but have reappeared and been fully verified since the last
    /// acknowledged heartbeat.
    pub found: Vec<CopyId>,
    /// The revision of the agent's [`Directory`], or 0 if it has none.
    pub directory: u64,
    /// The results of send orders since the last acknowledged heartbeat.
    pub sent: Vec<SendResult>,
    /// Its offload request, repeated for as long as it needs one.
    pub offload: Option<OffloadRequest>,
    /// The progress of its scrubber.
    pub scrub: ScrubState,
    /// Its software release, as printed by `ullage --version`.
    pub release: String,
    /// The agent has received SIGTERM and requests approval to shut down: see [`HeartbeatReply::leave`].
    pub leaving: bool,
    /// Copies from earlier epochs that it stores but the FAT does not list.
    pub quarantined: QuarantineUsage,
    /// The incarnation of the metadata that it follows.
    pub incarnation: Option<ClusterIncarnation>,
    /// Responses to [`HeartbeatReply::audits`], repeated until a heartbeat that carries them is acknowledged.
    pub audits: Option<Vec<AuditResponse>>,
    /// The file systems that its devices are on.
    pub disks: DiskReport,
    /// Its urgent scrubs.
    pub scrubs: ScrubReport,
    /// Its owner's traffic limits, and its usage.
    pub traffic: TrafficReport,
    /// The state of its network link, and the progress of its moves.
    pub line: LinkReport,
    /// Its rebuilds of shards.
    pub rebuilds: Option<RebuildReport>,
    /// The epoch in which its last complete comparison with the FAT began, or epoch 0 before the first.
    pub compared: Option<Epoch>,
    /// The agent rejects reads and writes, for example because it is still starting.
    pub is_unready: bool,
    /// Why devices are unusable.
    pub faults: DeviceFaultReport,
    /// When each device was last scrubbed.
    pub scrub_ages: ScrubAges,
    /// What it has seen of the metadata's history.
    pub witness: WitnessReport,
    /// Distinguishes the agent from its clones. `None` in a standalone store.
    pub instance: Option<AgentInstance>,
    /// The backups of the metadata that it stores.
    pub backup: BackupReport,
    /// The bytes of batched moves that it can have in flight in each direction, or 0 on a slow or limited link.
    pub move_window: Option<u64>,
    /// It has started or a device has returned, and it has yet to report the copies that it lacks.
    pub is_uncompared: bool,
}

impl Heartbeat {
    /// Creates a heartbeat that reports only `devices`.
    #[must_use]
    pub fn new(vendor: VendorId, devices: Vec<DeviceReport>) -> Self {
        Self {
            vendor,
            devices,
            ..Self::default()
        }
    }
}

/// The addresses of the other services.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Directory {
    /// Changes whenever another field does. It is never 0.
    pub revision: u64,
    /// The addresses of the vendors that this vendor may have to send chunks to, by id.
    pub vendors: Vec<(VendorId, String)>,
    /// Addresses of the metadata nodes.
    pub metad: Vec<String>,
}

impl Directory {
    /// Creates a directory of these addresses and computes its revision.
    #[must_use]
    pub fn new(vendors: Vec<(VendorId, String)>, metad: Vec<String>) -> Self {
        let mut directory = Self {
            revision: 0,
            vendors,
            metad,
        };
        let digest = Digest::of(&ullage_model::codec::encode(&directory));
        let head = digest.0.first_chunk().map_or(0, |head| u64::from_be_bytes(*head));
        directory.revision = head.max(1);
        directory
    }
}

/// The leader's orders for the agent. A reply lists at most `limits::COPIES_PER_BATCH` copies in total, and
/// later replies carry the rest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeartbeatReply {
    /// Agents reject replies from an older epoch.
    pub epoch: Epoch,
    /// The Raft term of the responding leader.
    pub term: u64,
    /// The current cluster time. Agents extrapolate at most 10 s beyond it with their own monotonic clock.
    pub cluster_time: ClusterTime,
    /// The keys whose access tokens are valid.
    pub issuers: Vec<PublicKey>,
    /// Revoked vendors. The agent accepts nothing from them, whatever certificate they present.
    pub revoked: Vec<VendorId>,
    /// The addresses of the other services, if the agent reported a different revision.
    pub directory: Option<Directory>,
    /// Which leases are closed.
    pub closed: ClosedLeases,
    /// Leases whose close this vendor has yet to confirm.
    pub close: Vec<LeaseId>,
    /// Copies to delete.
    pub deletions: Vec<CopyId>,
    /// The time until the next heartbeat in ms, unless the agent has something to report sooner.
    pub interval_ms: u64,
    /// The leader's node id. Two nodes may lead in the same
    /// term, the one with the greater id second, because openraft orders leaders by (term, node).
    pub leader: u64,
    /// Copies to send to other vendors; at most `limits::BATCHED_MOVES_MAX`.
    pub send: Vec<SendOrder>,
    /// Whether the vendor may shut down, if it requested approval.
    pub leave: Option<ShutdownApproval>,
    /// Copies from epochs before this one may be deleted once the metadata service confirms that the FAT does
    /// not list them.
    pub quarantine_ends: Epoch,
    /// When the leader's incarnation of the metadata was founded: see [`ClusterIncarnation`].
    pub founded: u64,
    /// Copies that the vendor must prove it stores; at most `audit::ORDERS_MAX`. They are repeated until it
    /// responds.
    pub audits: Vec<AuditOrder>,
    /// The copies in [`HeartbeatReply::deletions`] that need a signed deletion receipt. The vendor does not
    /// sign while an offline device has pieces of them.
    pub receipts: Vec<CopyId>,
    /// Health findings about this vendor and its devices, for its own log.
    pub findings: Vec<Finding>,
    /// Scrubs that the vendor must run.
    pub scrubs: ScrubOrders,
    /// Where the gateways accept connections from vendors.
    pub gateways: GatewayPorts,
    /// The chunks that the vendor must send or receive and that are down to their last copy.
    pub urgent: Vec<ChunkId>,
    /// Shards to rebuild and store; at most twice `limits::BATCHED_MOVES_MAX`.
    pub rebuild: Vec<RebuildOrder>,
    /// The number of lost chunks, if the vendor has quarantined copies. It offers them again when this rises.
    pub lost_chunks: u64,
    /// How much longer than [`COMPARE_INTERVAL_MS`] the vendor waits between comparisons with the FAT, in ms.
    pub compare_delay_ms: u64,
    /// What the vendor must remember of the metadata's history.
    pub witness: WitnessOrders,
    /// The vendor's part in the backup of the metadata.
    pub backup: BackupOrders,
    /// How to schedule the moves.
    pub moves: MoveHints,
}

versioned!(
    Heartbeat = 7, HeartbeatReply = 7, RegisterReply,
    DeletedCopies as "ErasedList",
    Directory,
);
