//! What vendors have reported to this leader about the history of the metadata.

use std::collections::{BTreeMap, BTreeSet};
use tokio::time::Instant;
use ullage_model::fat::lineage::RollbackRow;
use ullage_model::fat::query::ClosedLeases;
use ullage_model::ids::{ClusterId, VendorId};
use ullage_protocol::witness::SignedPosition;

#[derive(Debug, Default)]
pub(crate) struct Witnesses {
    pub(crate) vendors: BTreeMap<VendorId, VendorWitness>,
    /// The vendors whose last report contradicts this history without proof.
    pub(crate) disputing: BTreeMap<VendorId, Dispute>,
    /// The vendors that have proven that they follow a later incarnation, or another cluster with this secret.
    pub(crate) elsewhere: BTreeSet<(ClusterId, VendorId)>,
    /// A rollback that a vendor has proven. Below format level 8 it cannot be replicated.
    pub(crate) rollback: Option<RollbackRow>,
    /// The leases that were closed when the operator last ended the quarantine. The order is not replicated, so
    /// that it cannot outlive the history that the operator was looking at.
    pub(crate) released: ClosedLeases,
    /// The last signed position, and when it was signed.
    pub(crate) signed: Option<(Instant, SignedPosition)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dispute {
    /// The vendor presents a position that this history lacks, signed with an unknown key.
    UnknownSigner,
    /// The vendor has seen leases that this history lacks.
    LostLeases,
    /// The vendor follows a later incarnation, but too few others do.
    LaterIncarnation,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct VendorWitness {
    /// It has presented a position, and has no dispute.
    pub(crate) confirms: bool,
    pub(crate) is_unsaved: bool,
    pub(crate) unknown_copies: u64,
    pub(crate) leftover_bytes: u64,
}
