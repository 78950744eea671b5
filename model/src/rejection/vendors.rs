//! Typed reasons about vendors, leases, reservations and chunks.

use crate::ids::{ChunkId, CopyId, DeviceId, LeaseId, ReservationId, VendorId};
use crate::limits::{
    BUCKET_BYTES_MAX, CHUNKS_PER_SCAN_STEP, CHUNKS_PER_SLICE, COPIES_PER_BATCH, DEVICE_BYTES_MAX,
    DEVICES_PER_VENDOR, INVITE_MS_MAX, INVITES_MAX, LEASE_MS_MAX, LEASES_PER_RESERVATION, LEASES_PER_SESSION,
    MAINTENANCE_MS_MAX, RESERVATIONS_MAX, RESERVATIONS_PER_USER, TRANSFERS_PER_REPORT, VENDORS_MAX,
    VENDORS_PER_LEASE,
};
use crate::units::format_bytes;
use serde::{Deserialize, Serialize};

/// Why a command about a vendor or an invitation is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum VendorReason {
    #[error("too many vendors: the limit is {VENDORS_MAX}")]
    TooManyVendors,
    #[error("too many devices: a vendor can have at most {DEVICES_PER_VENDOR}")]
    TooManyDevices,
    #[error("{device} reports a capacity above the limit of {DEVICE_BYTES_MAX} bytes")]
    DeviceTooLarge { device: DeviceId },
    #[error("{device} is listed twice")]
    DuplicateDevice { device: DeviceId },
    #[error("a vendor cannot be revoked by setting its state: only the operator can revoke it")]
    RevokeByState,
    #[error("maintenance can last at most {MAINTENANCE_MS_MAX} ms, but {duration_ms} ms were requested")]
    MaintenanceTooLong { duration_ms: u64 },
    #[error("{vendor} cannot be declared lost: it is not dead, or it is in maintenance")]
    NotDeclarableLost { vendor: VendorId },
    #[error("a vendor can be offline for at most 30 days before it is declared lost")]
    LostAfterTooLong,
    #[error("the TTL of an invitation must be 1 to {INVITE_MS_MAX} ms, not {ttl_ms} ms")]
    InvitationTtl { ttl_ms: u64 },
    #[error("an invitation with this secret already exists")]
    InvitationExists,
    #[error("too many invitations: the limit is {INVITES_MAX}. Wait until some are used or expire")]
    TooManyInvitations,
    #[error("the owner's name begins or ends with white space")]
    OwnerWhitespace,
    #[error("a probation must require at least 1 audit")]
    ProbationWithoutAudits,
    #[error("too many transfers in one report: the limit is {TRANSFERS_PER_REPORT}")]
    TooManyTransfers,
    #[error(
        "a disk of one of the store's own nodes cannot hold the off-site copy; use `ullage vendor run` on the friend's machine"
    )]
    DiskOffSite,
    #[error(
        "the off-site copy needs the metadata backup on the vendors; to end both, first run \
         `ullage admin class update NAME --off-site=false` for each class that has one"
    )]
    BackupNeededOffSite,
}

/// Why a command about a lease or a reservation is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum LeaseReason {
    #[error("too many leases: a session can have at most {LEASES_PER_SESSION}")]
    TooManyLeases,
    #[error("the TTL of a lease must be 1 to {LEASE_MS_MAX} ms, not {duration_ms} ms")]
    Ttl { duration_ms: u64 },
    #[error("{lease} has not expired, and its session is live")]
    NotExpired { lease: LeaseId },
    #[error("{lease} is still open, so a vendor cannot confirm that it is closed")]
    StillOpen { lease: LeaseId },
    #[error("{lease} does not include {vendor}")]
    VendorNotInLease { lease: LeaseId, vendor: VendorId },
    #[error("too many vendors in one request to shrink a lease: the limit is {VENDORS_PER_LEASE}")]
    TooManyRows,
    #[error("{reservation} has too many leases: the limit is {LEASES_PER_RESERVATION}")]
    TooManyReservedLeases { reservation: ReservationId },
    #[error(
        "the size of a reservation must be 1 byte to {}, not {bytes} bytes",
        format_bytes(BUCKET_BYTES_MAX)
    )]
    ReservationSize { bytes: u64 },
    #[error(
        "too many reservations: a user can have at most {RESERVATIONS_PER_USER} at a time, so return one \
         that is no longer needed"
    )]
    TooManyUserReservations,
    #[error("too many reservations: the store can have at most {RESERVATIONS_MAX} at a time")]
    TooManyReservations,
    #[error("{reservation} holds less than {bytes} bytes on {vendor}")]
    NotReservedOnVendor {
        reservation: ReservationId,
        bytes: u64,
        vendor: VendorId,
    },
    #[error("the TTL of a reservation must be {min_seconds} s to {max_days} days, not {seconds} s")]
    ReservationTtl {
        min_seconds: u64,
        max_days: u64,
        seconds: u64,
    },
}

/// Why a command about chunks or their copies is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ChunkReason {
    #[error("too many copies offered in one command: the limit is {CHUNKS_PER_SCAN_STEP}")]
    TooManyOffered,
    #[error("too many chunks to trim in one command: the limit is {CHUNKS_PER_SCAN_STEP}")]
    TooManyToTrim,
    #[error("too many chunks to commit in one command: the limit is {CHUNKS_PER_SLICE}")]
    TooManyToCommit,
    #[error("too many copies in one command: the limit is {COPIES_PER_BATCH}")]
    TooManyCopies,
    #[error("too many copies in one command with a deletion receipt")]
    TooManyWithReceipt,
    #[error(
        "the command has {notes} placement notes for {chunks} chunks, but needs one for each chunk or none"
    )]
    NoteCount { notes: usize, chunks: usize },
    #[error(
        "the placement record is too large: it has {evaluated} evaluated vendors and {others} counts of \
         other vendors"
    )]
    SelectionTooLarge { evaluated: usize, others: usize },
    #[error("{chunk} is empty")]
    Empty { chunk: ChunkId },
    #[error("{copy} already exists")]
    CopyExists { copy: CopyId },
    #[error("{copy} can no longer be used as the source of a new copy")]
    SourceUnusable { copy: CopyId },
    #[error("{copy} is not on {vendor}")]
    NoSuchCopy { copy: CopyId, vendor: VendorId },
    #[error("{chunk} was deleted")]
    Deleted { chunk: ChunkId },
    #[error("{copy} cannot be committed, because it is marked as {state}")]
    NewCopyState { copy: CopyId, state: BadCopyState },
    #[error("the shards of {chunk} do not match its layout")]
    Shards { chunk: ChunkId },
    #[error("{chunk} has changed since its conversion began")]
    ConversionOutdated { chunk: ChunkId },
    #[error("{chunk} cannot be converted until its copies from earlier conversions have been deleted")]
    TooManySuperseded { chunk: ChunkId },
}

/// A state that a new copy must not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum BadCopyState {
    #[error("damaged")]
    Damaged,
    #[error("being deleted")]
    Deleting,
    #[error("leaving its vendor")]
    Leaving,
    #[error("offline")]
    Offline,
}
