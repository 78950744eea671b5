//! What vendors have reported to this leader about the history of the metadata.

use crate::history::Stamp;
use std::collections::BTreeMap;
use tokio::time::Instant;
pub(crate) use ullage_metad_health::facts::{Dispute, VendorWitness};
use ullage_model::fat::lineage::RollbackRow;
use ullage_model::fat::query::ClosedLeases;
use ullage_model::ids::VendorId;
use ullage_protocol::witness::SignedPosition;

#[derive(Debug, Default)]
pub(crate) struct Witnesses {
    pub(crate) vendors: BTreeMap<VendorId, VendorWitness>,
    /// The vendors whose last report contradicts this history without proof.
    pub(crate) disputing: BTreeMap<VendorId, Dispute>,
    /// The last stamp of each vendor that has reported, unless it contradicts this history without a valid signature.
    pub(crate) stamps: BTreeMap<VendorId, Option<Stamp>>,
    /// The stamps of another cluster with this secret, in which the IDs mean different vendors.
    pub(crate) of_other_clusters: BTreeMap<VendorId, Stamp>,
    /// A rollback that a vendor has proven. It counts even before it has been replicated.
    pub(crate) rollback: Option<RollbackRow>,
    /// The leases that were closed when the operator last ended the quarantine. The order is not replicated, so
    /// that it cannot outlive the history that the operator was looking at.
    pub(crate) released: ClosedLeases,
    /// The last signed position, and when it was signed.
    pub(crate) signed: Option<(Instant, SignedPosition)>,
}

impl Witnesses {
    /// Returns the highest index that a vendor has seen in a fork or a lost part of this history.
    pub(crate) fn newest_lost_index(&self) -> Option<u64> {
        let forks = self
            .disputing
            .iter()
            .filter(|(_, dispute)| **dispute == Dispute::Fork);
        forks
            .filter_map(|(vendor, _)| Some(self.stamps.get(vendor)?.as_ref()?.position?.index))
            .max()
    }

    pub(crate) fn dispute(&mut self, vendor: VendorId, dispute: Option<Dispute>) {
        let earlier = match dispute {
            Some(dispute) => self.disputing.insert(vendor, dispute),
            None => self.disputing.remove(&vendor),
        };
        if dispute.is_some() && dispute != earlier {
            // The operator did not have this evidence when ordering the deletion.
            self.released = ClosedLeases::default();
        }
    }
}
