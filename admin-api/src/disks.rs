//! The disks of nodes that run with `--disk`. Each is a vendor, so the routes for vendors cancel its drain or remove it.

use crate::repair::{VendorPlanOptions, VendorPlanStatus};
use crate::route::routes;
use serde::{Deserialize, Serialize};
use ullage_model::ids::VendorId;
use ullage_protocol::machine::DiskStatus;

routes! {
    /// Lists the disks of all nodes, and the `--disk` paths that have no working disk.
    ListDisks = GET "/v1/disks", Read -> Vec<Disk>;

    /// Starts moving all data off a disk, which is removed from the store when it is empty.
    DrainDisk = POST "/v1/disks/{}/drain", Root, path(vendor: VendorId) -> Disk;

    /// Rebuilds the data of a disk on the others, and then removes the disk.
    /// Unless `forced` is set, this is rejected if the disk is online or its data cannot be rebuilt.
    ForgetDisk = POST "/v1/disks/{}/forget", Root, path(vendor: VendorId), body(VendorPlanOptions = optional_json)
        -> VendorPlanStatus;
}

/// A disk of a node, or a `--disk` path without one.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Disk {
    /// The name of the node.
    pub machine: String,
    /// The path that was given to `--disk`.
    pub path: String,
    /// `online`, `starting`, `draining`, `read-only`, `offline`, `missing`, `empty`, `hung`, `failed`, `replaced` or `removed`.
    pub state: String,
    /// Why it is not working or why its drain is blocked, or empty.
    pub cause: String,
    /// The ID of its vendor, or null if the path has none.
    pub vendor: Option<u64>,
    /// The name of that vendor, or empty.
    pub name: String,
    /// Whether it is being drained, also if `state` shows a fault.
    pub draining: bool,
    /// Its capacity in bytes.
    pub capacity: u64,
    /// Bytes that copies and shards occupy.
    pub used: u64,
    /// I/O errors and damaged copies since its node started, or null if the node does not report it.
    pub errors: Option<u64>,
    /// Seconds since its last complete scrub, or null if none is known.
    pub scrubbed_ago_s: Option<u64>,
    /// Whether it holds a current mirror of the metadata.
    pub metadata_mirror: bool,
}

impl From<DiskStatus> for Disk {
    fn from(disk: DiskStatus) -> Self {
        Self {
            machine: disk.machine,
            path: disk.path,
            state: disk.state.name().to_owned(),
            cause: disk.cause,
            vendor: disk.vendor.map(|vendor| vendor.0),
            name: disk.name,
            draining: disk.is_draining,
            capacity: disk.capacity_bytes,
            used: disk.used_bytes,
            errors: disk.errors,
            scrubbed_ago_s: disk.scrubbed_ago_s,
            metadata_mirror: disk.has_mirror,
        }
    }
}
