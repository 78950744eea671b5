//! Typed reasons about which vendors may store a copy.

use crate::ids::{ChunkId, CopyId, LeaseId, VendorId};
use crate::limits::{COPIES_MAX, PIECES_MAX, VENDORS_PER_LEASE, VENDORS_PER_RESERVATION};
use crate::units::{count, percent};
use serde::{Deserialize, Serialize};

/// Why space cannot be locked, or a copy cannot be added or deleted, whatever the storage class.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum PlacementReason {
    #[error("{vendor} is offline")]
    VendorOffline { vendor: VendorId },
    #[error("vendor {name} is being drained")]
    VendorDraining { name: String },
    #[error("too many vendors: a lease can include at most {VENDORS_PER_LEASE}")]
    TooManyVendors,
    #[error("{vendor} is listed twice")]
    DuplicateVendor { vendor: VendorId },
    #[error("{chunk} already has a copy on {vendor}")]
    AlreadyOnVendor { chunk: ChunkId, vendor: VendorId },
    #[error("{copy} on {vendor} is still needed and cannot be deleted")]
    CopyNeeded { copy: CopyId, vendor: VendorId },
    #[error("the object's storage class has changed")]
    ClassChanged,
}

/// The rule of a storage class that a placement violates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Violation {
    #[error("{copies} copies need as many vendors, but the placement has {vendors}")]
    TooFewVendors { vendors: usize, copies: u32 },
    #[error("the copies must be in {required} zones, but the vendors cover {zones}")]
    TooFewZones { zones: usize, required: usize },
    #[error("cannot use the {device_class:?} devices of {vendor}: {reason}")]
    CannotLock {
        device_class: String,
        vendor: VendorId,
        reason: ExclusionReason,
    },
    #[error("cannot use {vendor}: {reason}")]
    Unreliable {
        vendor: VendorId,
        reason: ExclusionReason,
    },
    #[error("cannot store a copy on {vendor}: {reason}")]
    CannotCommit {
        vendor: VendorId,
        reason: ExclusionReason,
    },
    #[error("{chunk} has {bytes} bytes, more than the chunk size of {max}")]
    ChunkTooLarge { chunk: ChunkId, bytes: u64, max: u64 },
    #[error("{chunk} has {copies} copies, but needs {write_quorum} to {COPIES_MAX}")]
    CopyCount {
        chunk: ChunkId,
        copies: usize,
        write_quorum: u32,
    },
    #[error("{chunk} has two copies on {vendor}")]
    TwoCopiesOnVendor { chunk: ChunkId, vendor: VendorId },
    #[error("{chunk} is on {device_class:?} devices of {vendor}, which the class does not allow")]
    DeviceClass {
        chunk: ChunkId,
        device_class: String,
        vendor: VendorId,
    },
    #[error("{chunk} has {pieces} pieces on {vendor}, but needs {min} to {PIECES_MAX}")]
    PieceCount {
        chunk: ChunkId,
        pieces: u32,
        vendor: VendorId,
        min: u64,
    },
    #[error("{lease} has no space on {device_class:?} devices of {vendor}")]
    LeaseDeviceClass {
        lease: LeaseId,
        device_class: String,
        vendor: VendorId,
    },
    #[error("{lease} was allocated for class {class}")]
    LeaseClass { lease: LeaseId, class: String },
    #[error(
        "without {name}, only {} in {} would remain for {}",
        count(*.vendors, "vendor"),
        count(*.zones, "zone"),
        count(*.copies, "copy")
    )]
    VendorNeeded {
        name: String,
        vendors: usize,
        zones: usize,
        copies: u32,
    },
    #[error("without {name} the other vendors cannot hold {copies} copies: {limit}")]
    VendorNeededForLimit {
        name: String,
        copies: usize,
        limit: PlacementLimit,
    },
    #[error("{limit}")]
    Limit { limit: PlacementLimit },
    #[error("the selected vendors cannot hold {bytes} bytes")]
    ReservationTooSmall { bytes: u64 },
    #[error("the reservation already has space on {device_class:?} devices of {vendor}")]
    ReservedDeviceClass { vendor: VendorId, device_class: String },
    #[error("too many vendors: a reservation can include at most {VENDORS_PER_RESERVATION}")]
    TooManyReservedVendors,
    #[error("{chunk} is not erasure-coded as the class requires")]
    Layout { chunk: ChunkId },
}

/// The rule of a class that a vendor, or one of its device classes, does not meet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ExclusionReason {
    #[error("it is stale")]
    Stale,
    #[error("it is dead")]
    Dead,
    #[error("it is revoked")]
    Revoked,
    #[error("it costs {price}, more than the maximum price of {max}")]
    Price { price: u64, max: u64 },
    /// The region is empty if the vendor has not reported one.
    #[error("its region {region:?} is not one of the class's regions")]
    Region { region: String },
    /// Both values are in parts per million.
    #[error("its recent availability of {} is below the minimum of {}", percent(*.parts), percent(*.min))]
    Availability { parts: u32, min: u32 },
    #[error("the class requires {required:?} devices")]
    DeviceClass { required: String },
    /// Each piece of a chunk needs its own device.
    #[error("it has {}, but {pieces} pieces need one each", count(*.working, "working device"))]
    Devices { working: u32, pieces: u32 },
    #[error("off-site copies, and only those, are stored on off-site vendors")]
    OffSite,
}

/// The limit on the copies of one chunk that prevents a placement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, thiserror::Error)]
pub enum PlacementLimit {
    /// The class allows this many copies per owner.
    #[error(
        "the class allows {0} {noun} per owner, and vendors without an assigned owner count as one owner",
        noun = if *.0 == 1 { "copy" } else { "copies" }
    )]
    Owner(u32),
    #[error("vendors on probation together hold at most one copy of a chunk, and never its only copy")]
    Probation,
    /// A zone may hold this many shards of an erasure-coded chunk.
    #[error("a zone may hold at most {} of a chunk, so that the chunk survives the loss of the zone", count(*.0, "shard"))]
    Zone(u32),
}
