//! Processes vendors' reports that they have deleted copies. The signed receipt is stored only for objects
//! that a user checked out.

use crate::leader::leadership::Leadership;
use crate::node::Metad;
use ullage_model::codec;
use ullage_model::command::Command;
use ullage_model::fat::query;
use ullage_model::fat::rows::{DeletionReceipt, VendorRow};
use ullage_model::ids::CopyId;
use ullage_model::limits::{CHECKOUT_COPIES_PER_BATCH, COPIES_PER_BATCH};
use ullage_model::signature::Signature;
use ullage_protocol::agent::{DELETION_CONTEXT, DeletedCopies};
use ullage_protocol::ed25519::verify_strict;
use ullage_protocol::metad::MetadError;

impl Metad {
    /// Processes a vendor's report that it has deleted `copies`. Returns false if any part of it was
    /// rejected.
    pub(super) async fn record_deletions(
        &self,
        leadership: &Leadership,
        row: &VendorRow,
        (copies, signature): (Vec<CopyId>, Signature),
    ) -> Result<bool, MetadError> {
        let vendor = row.vendor;
        if !self.is_deletion_signature_valid(row, &copies, &signature) {
            tracing::error!(%vendor, name = row.name, "deletion receipt has an invalid signature");
            return Ok(false);
        }
        let orders = self.deletion_orders_for(leadership, vendor, &copies)?;
        // Do not store a receipt whose list is longer than any agent would send.
        let (needing_receipt, others) = match copies.len() {
            0..=COPIES_PER_BATCH => query::partition_by_receipt(&**self.stale(), vendor, orders)?,
            _ => (Vec::new(), orders),
        };
        let mut all_accepted = true;
        for copies in others.chunks(COPIES_PER_BATCH) {
            let copies = copies.to_vec();
            all_accepted &= self
                .propose_from_report(vendor, Command::AcknowledgeDeleted { vendor, copies })
                .await?;
        }
        for orders in needing_receipt.chunks(CHECKOUT_COPIES_PER_BATCH) {
            let signed = Command::AcknowledgeSigned {
                vendor,
                copies: orders.to_vec(),
                receipt: DeletionReceipt {
                    copies: copies.clone(),
                    signature: signature.clone(),
                },
            };
            all_accepted &= self.propose_from_report(vendor, signed).await?;
        }
        Ok(all_accepted)
    }

    fn is_deletion_signature_valid(&self, row: &VendorRow, copies: &[CopyId], signature: &Signature) -> bool {
        let list = DeletedCopies {
            cluster: self.cluster(),
            vendor: row.vendor,
            copies: copies.to_vec(),
        };
        let signed = [DELETION_CONTEXT, &codec::encode(&list)].concat();
        verify_strict(&row.public_key, &signed, signature)
    }
}
