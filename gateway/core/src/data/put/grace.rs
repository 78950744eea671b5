//! The grace period that follows the write quorum. When it is over, a chunk is stored without its slow
//! copies, and repair adds them later.
//!
//! The period is as long as the quorum took, so that vendors on equal links, or on one overloaded machine,
//! normally all finish. Only a copy that is evidently slow is abandoned: it is still queued, or still
//! arriving. A copy without progress reports runs into the stall timeout instead. That identifies a frozen
//! vendor, so the next chunks avoid it, and sends the copy to another one.

use super::transfer::WriteTransfer;
use crate::cluster::session::ClusterView;
use crate::limits::QUORUM_GRACE_MIN;
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::fat::placement;
use ullage_model::fat::rows::ClassRow;
use ullage_model::ids::VendorId;

/// Whether a chunk with copies at `stored` may be committed without waiting for the others.
pub(super) fn is_quorum(class: &ClassRow, view: &ClusterView, stored: &[VendorId]) -> bool {
    let rows = stored.iter().filter_map(|vendor| view.vendors.get(vendor));
    stored.len() >= class.write_quorum as usize
        && stored
            .iter()
            .any(|vendor| !view.trust.on_probation.contains(vendor))
        && placement::check_zones(class, rows.map(|info| &info.row)).is_ok()
}

/// The grace period of one chunk.
#[derive(Clone, Copy, Debug)]
pub(super) struct Grace {
    quorum_at: MonotonicTime,
    length: Duration,
}

impl Grace {
    /// Starts the period for a chunk that began at `began` and reached its quorum `now`.
    pub(super) fn new(began: MonotonicTime, now: MonotonicTime) -> Self {
        Self {
            quorum_at: now,
            length: now.since(began).max(QUORUM_GRACE_MIN),
        }
    }

    /// When the period ends for a copy that was started at `since`. A replacement for a failed copy gets a
    /// full period.
    pub(super) fn end(&self, since: MonotonicTime) -> MonotonicTime {
        self.quorum_at.max(since) + self.length
    }

    /// Whether to stop waiting for the copy that `transfer` has been carrying to `vendor` since `since`.
    pub(super) fn abandons(
        &self,
        transfer: &WriteTransfer,
        vendor: VendorId,
        since: MonotonicTime,
        now: MonotonicTime,
    ) -> bool {
        let is_over = now >= self.end(since);
        if transfer.is_queued() {
            // Waiting is pointless if the link could not even carry this copy alone in time.
            return is_over
                || transfer
                    .measured_transfer_time()
                    .is_some_and(|time| time > 2 * self.length);
        }
        is_over
            && transfer
                .receiving_at(vendor)
                .is_some_and(|at| at >= self.quorum_at)
    }
}
