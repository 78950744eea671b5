//! What vendors have reported to this leader about the history of the metadata.

use std::collections::BTreeMap;
use tokio::time::Instant;
use ullage_model::fat::lineage::RollbackRow;
use ullage_model::fat::query::ClosedLeases;
use ullage_model::ids::VendorId;
use ullage_protocol::witness::SignedPosition;

#[derive(Debug, Default)]
pub(crate) struct Witnesses {
    pub(crate) vendors: BTreeMap<VendorId, VendorWitness>,
    /// A rollback that a vendor has proven. Below format level 8 it cannot be replicated.
    pub(crate) rollback: Option<RollbackRow>,
    /// The leases that were closed when the operator last ended the quarantine. The order is not replicated, so
    /// that it cannot outlive the history that the operator was looking at.
    pub(crate) released: ClosedLeases,
    /// The last signed position, and when it was signed.
    pub(crate) signed: Option<(Instant, SignedPosition)>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct VendorWitness {
    /// It presents a position that this history lacks, with the signature of an unknown metadata node.
    pub(crate) disputes: bool,
    pub(crate) has_position: bool,
    pub(crate) unknown_copies: u64,
    pub(crate) leftover_bytes: u64,
}
