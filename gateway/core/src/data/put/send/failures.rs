//! Handles copies that were not stored: decides which vendor or link is at fault, and records that for
//! placement.
//!
//! A copy that was lost between two vendors of a chain is sent again directly, because either of them may be
//! the cause. Any other failed copy is only removed here, and `send.rs` replaces it at another vendor.

use super::{ChunkSender, PendingCopy};
use crate::cluster::paths::{Direction, Fault};
use crate::data::put::transfer::WriteTransfer;
use std::time::Duration;
use ullage_model::ids::VendorId;
use ullage_protocol::chunk::ChunkRejection;
use ullage_protocol::receipt_verifier::ReceiptFault;

impl ChunkSender<'_> {
    /// Handles a hop's report that it, or the next hop, did not store its copy.
    pub(super) fn failed(
        &mut self,
        transfer: usize,
        vendor: VendorId,
        from: Option<VendorId>,
        refusal: &ChunkRejection,
    ) {
        // An aborted transfer may still report on copies that have since moved to another transfer.
        let Some(at) = self.position_in(transfer, vendor) else {
            return;
        };
        let pending = self.pending.remove(at);
        let arrived_invalid = matches!(
            refusal,
            ChunkRejection::Damaged
                | ChunkRejection::Cut
                | ChunkRejection::Header(_)
                | ChunkRejection::AccessToken(_)
                | ChunkRejection::Link(_)
        );
        if pending.relayed && (from.is_some() || arrived_invalid) {
            self.resend_directly(pending, refusal);
        } else {
            self.fail(pending, from.is_none(), refusal);
        }
    }

    /// Resends a copy directly after it was lost or damaged between two vendors.
    pub(super) fn resend_directly(&mut self, pending: PendingCopy, cause: &dyn std::fmt::Display) {
        self.update_transfer(pending.transfer, |transfer| {
            transfer.lost(pending.placement.vendor, cause)
        });
        let metrics = &self.engine.context.metrics;
        metrics.copies_resent.with_label_values(&["relay"]).inc();
        self.start_transfer(vec![pending.placement]);
    }

    /// Records the outcome of a hop. If that identifies a broken link, chains avoid both of its vendors for a
    /// while.
    pub(super) fn update_transfer(&mut self, transfer: usize, update: impl FnOnce(&mut WriteTransfer)) {
        let Some(transfer) = self.transfers.iter_mut().find(|it| it.number == transfer) else {
            return;
        };
        update(transfer);
        let Some((from, to, reason)) = transfer.broken_link() else {
            return;
        };
        tracing::warn!(%from, %to, chunk = %self.row.chunk, reason, "forwarding a chunk between vendors failed");
        let context = &self.engine.context;
        let link = [from.0.to_string(), to.0.to_string()];
        context
            .metrics
            .links_failed
            .with_label_values(&[&link[0], &link[1]])
            .inc();
        for vendor in [from, to] {
            context.paths.relay_failed(vendor, self.now());
        }
    }

    pub(super) fn reject_receipt(&mut self, pending: PendingCopy, fault: ReceiptFault) {
        let vendor = pending.placement.vendor;
        let metrics = &self.engine.context.metrics;
        tracing::warn!(%vendor, chunk = %self.row.chunk, %fault, "rejected an invalid receipt from a vendor");
        metrics.receipts_rejected.inc();
        self.last_fault = format!("{vendor}: {fault}");
        if pending.relayed && matches!(fault, ReceiptFault::Signature | ReceiptFault::Layout(_)) {
            // An earlier hop may have tampered with the receipt.
            self.resend_directly(pending, &fault);
            return;
        }
        metrics.copies_resent.with_label_values(&["receipt"]).inc();
        if pending.relayed {
            // The vendor signed for what it received, which an earlier hop may have changed. It now stores
            // other data under this copy ID, so the copy needs another vendor or another ID.
            self.update_transfer(pending.transfer, |transfer| transfer.lost(vendor, &fault));
        } else {
            self.engine
                .context
                .paths
                .failed(vendor, self.now(), Fault::InvalidData);
        }
    }

    /// Ends a failed transfer. The first hop is at fault unless it stored its copy; the other copies are sent
    /// again.
    pub(super) fn fail_transfer(&mut self, transfer: usize, refusal: &ChunkRejection) {
        while let Some(at) = self.pending.iter().position(|it| it.transfer == transfer) {
            let pending = self.pending.remove(at);
            if pending.relayed {
                self.resend_directly(pending, refusal);
            } else {
                self.fail(pending, true, refusal);
            }
        }
        self.transfers.retain(|it| it.number != transfer);
    }

    pub(super) fn fail_all_pending(&mut self, cause: &str) {
        for pending in std::mem::take(&mut self.pending) {
            self.fail(pending, true, &ChunkRejection::Link(cause.to_owned()));
        }
    }

    /// Aborts stalled transfers. The first hop without an outcome counts as failed, and the copies behind it
    /// are sent directly.
    pub(super) fn fail_overdue(&mut self) {
        let now = self.now();
        let overdue: Vec<(usize, Duration)> = self
            .transfers
            .iter_mut()
            .filter_map(|transfer| {
                transfer
                    .is_overdue(now)
                    .then_some((transfer.number, transfer.stall_timeout()))
            })
            .collect();
        let timed_out = ChunkRejection::Link("timed out waiting for progress or a receipt".to_owned());
        for (transfer, silence_limit) in overdue {
            if let Some(at) = self.pending.iter().position(|it| it.transfer == transfer) {
                let pending = self.pending.remove(at);
                let (vendor, waited) = (pending.placement.vendor, now.since(pending.since));
                let paths = &self.engine.context.paths;
                // The link may have stalled before this transfer began.
                paths.timed_out(vendor, Direction::Write, now, waited.max(silence_limit));
                paths.failed(vendor, now, Fault::Unresponsive);
                if pending.relayed {
                    // The vendor may have responded, and an earlier hop may have dropped its report.
                    self.update_transfer(transfer, |transfer| transfer.lost(vendor, &timed_out));
                }
                self.fail(pending, false, &timed_out);
            }
            self.fail_transfer(transfer, &timed_out);
        }
    }

    fn fail(&mut self, mut pending: PendingCopy, blamed: bool, refusal: &ChunkRejection) {
        let vendor = pending.placement.vendor;
        if blamed {
            self.update_transfer(pending.transfer, |transfer| transfer.failed(vendor));
        }
        let reason = reason(refusal);
        tracing::debug!(%vendor, chunk = %self.row.chunk, %refusal, blamed, "failed to store a copy");
        self.engine
            .context
            .metrics
            .copies_resent
            .with_label_values(&[reason])
            .inc();
        self.last_fault = format!("{vendor}: {refusal}");
        if matches!(
            refusal,
            ChunkRejection::Overloaded | ChunkRejection::Full { .. } | ChunkRejection::LeaseClosed(_)
        ) {
            self.rejected_by.push(vendor);
        }
        match refusal {
            ChunkRejection::Full { .. } | ChunkRejection::AccessToken(_) | ChunkRejection::LeaseClosed(_)
                if blamed =>
            {
                pending.placement.exhausted();
            }
            // The vendor rejected the copy before it accepted any data.
            ChunkRejection::Overloaded | ChunkRejection::NotReady if blamed => pending.placement.rejected(),
            _ => {}
        }
        if blamed {
            let fault = match refusal {
                ChunkRejection::Overloaded | ChunkRejection::NotReady | ChunkRejection::Full { .. } => {
                    Fault::Busy
                }
                ChunkRejection::LeaseClosed(_) => Fault::Busy,
                _ => Fault::Failed,
            };
            self.engine.context.paths.failed(vendor, self.now(), fault);
        }
    }
}

fn reason(refusal: &ChunkRejection) -> &'static str {
    match refusal {
        ChunkRejection::AccessToken(_) => "grant",
        ChunkRejection::LeaseClosed(_) => "lease_closed",
        ChunkRejection::Header(_) => "header",
        ChunkRejection::Damaged => "damaged",
        ChunkRejection::Full { .. } => "full",
        ChunkRejection::Devices(_) => "devices",
        ChunkRejection::NotFound(_) | ChunkRejection::CopyDamaged(_) => "copy",
        ChunkRejection::Overloaded => "overloaded",
        ChunkRejection::NotReady => "not_ready",
        ChunkRejection::Cut => "cut",
        ChunkRejection::Link(_) => "link",
    }
}
