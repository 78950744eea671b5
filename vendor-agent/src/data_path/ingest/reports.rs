//! The reports returned to the sender of a chunk: the outcome of each hop, preceded by progress reports.

use crate::environment::HopReports;
use futures::StreamExt as _;
use tokio::sync::mpsc;
use ullage_model::ids::VendorId;
use ullage_protocol::chunk::HopReport;

/// The sending end of a chunk's reports.
#[derive(Clone)]
pub(super) struct Reports {
    sender: mpsc::Sender<HopReport>,
}

impl Reports {
    /// Creates both ends for a route of `hops` vendors.
    pub(super) fn new(hops: usize) -> (Self, HopReports) {
        let (sender, mut receiver) = mpsc::channel(2 * hops.max(1));
        let stream = futures::stream::poll_fn(move |context| receiver.poll_recv(context));
        let reports = Self { sender };
        (reports, stream.boxed())
    }

    /// Reports the outcome of a hop.
    pub(super) async fn outcome(&self, report: HopReport) {
        // If the sender has disconnected, closing its lease cleans up what it wrote.
        let _ = self.sender.send(report).await;
    }

    /// Whether the caller has dropped the report stream.
    pub(super) fn is_abandoned(&self) -> bool {
        self.sender.is_closed()
    }

    /// Reports progress without waiting. Half of the queue stays free for outcomes.
    pub(super) fn progress(&self, vendor: VendorId, received_bytes: u64) {
        if self.sender.capacity() > self.sender.max_capacity() / 2 {
            // A lost report does no harm, because the next one contains the total.
            let _ = self.sender.try_send(HopReport::Progress {
                vendor,
                received_bytes,
            });
        }
    }
}
