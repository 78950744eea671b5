//! The admin API's JSON of the cluster, its vendors and their room, one struct per document.

use super::handlers::targets::OutboxStatus;
use super::move_controls::Control;
use super::upkeep::Upkeep;
use super::vendor_limits::{LostAfterView, TrafficView};
use crate::api::reports::inventory::status::InventoryStatus;
use crate::cluster::paths::PathView;
use serde::Serialize;
use ullage_model::cluster_time::ClusterTime;
use ullage_model::fat::rows::{LeaseRow, LeaseState, LeaseVendorRow, RoomRow, VendorRow, VendorState};
use ullage_model::fat::trust::Probation;
use ullage_model::ids::{DeviceId, VendorId};
use ullage_model::namespace::lifecycle::LifecycleStatus;
use ullage_model::wire::agent::DeviceState;
use ullage_model::wire::disks::DeviceSpace;
use ullage_model::wire::metad::StatusReply;

/// Bytes of room by state.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct Room {
    free: u64,
    /// Kept for users who reserved it, and not leased by them yet.
    reserved: u64,
    leased: u64,
    used: u64,
    erasing: u64,
    capacity: u64,
}

impl Room {
    /// With another row's bytes.
    pub(super) fn plus(self, row: &RoomRow) -> Self {
        Self {
            free: self.free + row.free(),
            reserved: self.reserved + row.reserved,
            leased: self.leased + row.leased,
            used: self.used + row.used,
            erasing: self.erasing + row.erasing,
            capacity: self.capacity + row.capacity,
        }
    }
}

/// `/v1/status`
#[derive(Debug, Serialize)]
pub(super) struct Status {
    /// The store in a sentence, and what is behind it.
    #[serde(flatten)]
    upkeep: Option<Upkeep>,
    /// Where this gateway serves S3: a URL that the caller can reach; absent if nobody can tell.
    #[serde(skip_serializing_if = "Option::is_none")]
    s3: Option<String>,
    cluster: String,
    epoch: u16,
    node: String,
    leader: Option<String>,
    term: u64,
    applied_index: u64,
    cluster_time_ms: u64,
    sessions: u64,
    leases: u64,
    erase_backlog: u64,
    release_queue: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) inventories: Option<InventoryStatus>,
    /// Absent if no bucket ever had lifecycle rules.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) lifecycle: Option<LifecycleStatus>,
    /// Absent without targets of notifications or replication.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) outbox: Option<OutboxStatus>,
    pub(super) repair: Control,
    pub(super) rebalance: Control,
    room: Room,
}

impl Status {
    pub(super) fn new(reply: &StatusReply, room: Room, upkeep: Option<Upkeep>, s3: Option<String>) -> Self {
        Self {
            upkeep,
            s3,
            cluster: reply.cluster.to_string(),
            epoch: reply.epoch.0,
            node: format!("{:016x}", reply.node),
            leader: reply.leader.map(|node| format!("{node:016x}")),
            term: reply.term,
            applied_index: reply.applied_index,
            cluster_time_ms: reply.cluster_time.0,
            sessions: reply.sessions,
            leases: reply.leases,
            erase_backlog: reply.erase_backlog,
            release_queue: reply.release_backlog,
            inventories: None,
            repair: Control::default(),
            rebalance: Control::default(),
            lifecycle: None,
            outbox: None,
            room,
        }
    }
}

/// One entry of `/v1/vendors`.
#[derive(Debug, Serialize)]
pub(super) struct Vendor {
    vendor: u64,
    name: String,
    state: &'static str,
    /// It sends heartbeats, but no gateway can connect to its address. `state` is then `stale` or `dead`.
    pub(super) unreachable: bool,
    /// What is planned for it, in a word; `stay` if nothing is.
    plan: &'static str,
    /// The release of its agent; empty if it has not told.
    pub(super) version: String,
    /// It was told to end, and this is the leader's word; `null` if it was not.
    pub(super) leaving: Option<String>,
    address: String,
    owner: String,
    /// Whether the operator assigned `owner`. Otherwise it is the vendor's own claim, which placement ignores.
    pub(super) owner_assigned: bool,
    /// `null` if it is not on probation.
    pub(super) probation: Option<Probation>,
    region: String,
    zone: String,
    rack: String,
    price: u64,
    /// A higher price that waits for the operator's approval.
    pub(super) requested_price: Option<u64>,
    /// The price before an increase that was accepted automatically and is still reported.
    pub(super) previous_price: Option<u64>,
    room: Room,
    /// Copies of earlier epochs that it keeps and the metadata do not know, and the bytes they take.
    pub(super) quarantined_copies: u64,
    pub(super) quarantined_bytes: u64,
    /// `null` if the vendor has not reported it.
    pub(super) traffic: Option<TrafficView>,
    #[serde(flatten)]
    pub(super) lost_after: LostAfterView,
    rooms: Vec<ClassRoom>,
    devices: Vec<Device>,
}

#[derive(Debug, Serialize)]
struct ClassRoom {
    device_class: String,
    #[serde(flatten)]
    room: Room,
}

#[derive(Debug, Serialize)]
struct Device {
    device: u32,
    class: String,
    capacity: u64,
    free: u64,
    state: &'static str,
    path: String,
    /// What `df` shows; `null` if the vendor has not reported it.
    file_system_free: Option<u64>,
    /// What the device leaves free there; `null` if the vendor has not reported it.
    keep_free: Option<u64>,
}

impl Vendor {
    pub(super) fn new(
        row: VendorRow,
        rooms: Vec<(String, RoomRow)>,
        paths: &[(DeviceId, String)],
        plan: &'static str,
    ) -> Self {
        let path = |device| {
            let known = paths.iter().find(|(known, _)| *known == device);
            known.map_or_else(String::new, |(_, path)| path.clone())
        };
        Self {
            vendor: row.vendor.0,
            name: row.name,
            state: match row.state {
                VendorState::Healthy => "alive",
                VendorState::Stale => "stale",
                VendorState::Dead => "dead",
                VendorState::Revoked => "revoked",
            },
            plan,
            unreachable: false,
            version: String::new(),
            leaving: None,
            address: row.characteristics.address,
            owner: row.characteristics.owner,
            owner_assigned: false,
            probation: None,
            region: row.characteristics.region,
            zone: row.characteristics.zone,
            rack: row.characteristics.rack,
            price: row.characteristics.price,
            requested_price: None,
            previous_price: None,
            room: rooms.iter().fold(Room::default(), |sum, (_, row)| sum.plus(row)),
            quarantined_copies: 0,
            quarantined_bytes: 0,
            traffic: None,
            lost_after: LostAfterView::default(),
            rooms: rooms
                .into_iter()
                .map(|(device_class, row)| ClassRoom {
                    device_class,
                    room: Room::default().plus(&row),
                })
                .collect(),
            devices: row
                .devices
                .into_iter()
                .map(|report| Device {
                    device: report.device.0,
                    class: report.class,
                    capacity: report.capacity,
                    free: report.free,
                    state: match report.state {
                        DeviceState::Healthy => "ready",
                        DeviceState::ReadOnly => "read-only",
                        DeviceState::Gone => "gone",
                    },
                    path: path(report.device),
                    file_system_free: None,
                    keep_free: None,
                })
                .collect(),
        }
    }

    /// Replaces the devices' figures in the FAT with those of the last heartbeat.
    pub(super) fn show_space(&mut self, reported: &[DeviceSpace]) {
        for device in &mut self.devices {
            if let Some(space) = reported.iter().find(|space| space.device.0 == device.device) {
                (device.capacity, device.free) = (space.capacity, space.free);
                (device.file_system_free, device.keep_free) = (space.file_system_free, space.keep_free);
            }
        }
    }
}

/// An entry of `/v1/leases`.
#[derive(Debug, Serialize)]
pub(super) struct Lease {
    lease: u64,
    session: u64,
    class: String,
    state: &'static str,
    left_ms: u64,
    recalled: bool,
    rows: Vec<LeaseVendor>,
}

#[derive(Debug, Serialize)]
struct LeaseVendor {
    vendor: u64,
    device_class: String,
    locked: u64,
    settled: u64,
    confirmed: bool,
}

impl Lease {
    pub(super) fn new(row: LeaseRow, rows: Vec<(VendorId, LeaseVendorRow)>, now: ClusterTime) -> Self {
        let rows = rows.into_iter().map(|(vendor, row)| LeaseVendor {
            vendor: vendor.0,
            device_class: row.device_class,
            locked: row.locked,
            settled: row.settled,
            confirmed: row.confirmed,
        });
        Self {
            lease: row.lease.0,
            session: row.session.0,
            class: row.class,
            state: match row.state {
                LeaseState::Open => "open",
                LeaseState::Closing => "closing",
            },
            left_ms: row.deadline.since(now),
            recalled: row.recalled,
            rows: rows.collect(),
        }
    }
}

/// An entry of `/v1/paths`.
#[derive(Debug, Serialize)]
pub(super) struct Path {
    vendor: u64,
    score: u16,
    rtt_us: Option<f64>,
    hops: Option<u8>,
    loss: f64,
    latency_us: f64,
    read_latency_us: f64,
    bytes_per_second: f64,
    read_bytes_per_second: f64,
    failure_rate: f64,
    in_flight: u32,
    /// Chunks go to it directly, not by way of other vendors.
    direct: bool,
    /// Why it is not used for writes while others are there.
    discarded: Option<String>,
}

impl From<PathView> for Path {
    fn from(view: PathView) -> Self {
        Self {
            vendor: view.vendor.0,
            score: view.score,
            rtt_us: view.round_trip_ms.map(|ms| (ms * 1000.0).round()),
            hops: view.hops,
            loss: view.loss,
            latency_us: (view.write_ms * 1000.0).round(),
            read_latency_us: (view.read_ms * 1000.0).round(),
            bytes_per_second: view.write_bytes_per_s.round(),
            read_bytes_per_second: view.read_bytes_per_s.round(),
            failure_rate: view.failures,
            in_flight: view.in_flight,
            direct: view.direct,
            discarded: view.discarded.map(|why| why.to_string()),
        }
    }
}
