//! Storage audits. The metadata service requests a part of a copy, and the agent returns it with a proof. The
//! agent reads the whole copy to do so, because the proof contains the digests of all other parts. Audits
//! yield to client traffic.
//!
//! Orders arrive in heartbeat responses and are processed one at a time. Each result is repeated in every
//! heartbeat until the leader stops listing its order.
//!
//! A copy that cannot be read in time, or whose device is offline, is reported as temporarily unavailable. A
//! copy is reported missing only if all devices are online, because the index may be incomplete otherwise.

use crate::data_path::read::Reader;
use crate::metrics::Metrics;
use crate::storage::Storage;
use futures::StreamExt as _;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::timeout;
use ullage_model::digest_tree::{Excerpt, ExcerptBuilder};
use ullage_protocol::audit::{AuditOrder, AuditReadError, AuditResponse, ORDERS_MAX};
use ullage_protocol::chunk::ChunkRejection;

/// The timeout for reading a copy. It is shorter than the leader's default timeout of one minute, so that a
/// hung device is reported instead of causing no response.
const AUDIT_TIMEOUT: Duration = Duration::from_secs(40);

/// The pending audit orders, and the results that the leader has not acknowledged yet.
#[derive(Default)]
pub(crate) struct Audits {
    inner: Mutex<Inner>,
    work: Notify,
}

#[derive(Default)]
struct Inner {
    waiting: Vec<AuditOrder>,
    results: Vec<AuditResponse>,
}

impl Audits {
    /// Replaces the orders with the leader's latest list. Results for orders that it no longer lists are
    /// dropped.
    pub(crate) fn set_orders(&self, mut orders: Vec<AuditOrder>) {
        let mut inner = self.inner.lock();
        orders.truncate(ORDERS_MAX);
        let is_ordered = |nonce| orders.iter().any(|order| order.nonce == nonce);
        inner.results.retain(|result| is_ordered(result.nonce));
        orders.retain(|order| !inner.results.iter().any(|result| result.nonce == order.nonce));
        let any = !orders.is_empty();
        inner.waiting = orders;
        drop(inner);
        if any {
            self.work.notify_one();
        }
    }

    /// Returns the results for the next heartbeat. They are repeated until the leader stops listing their
    /// orders.
    pub(crate) fn results(&self) -> Vec<AuditResponse> {
        self.inner.lock().results.clone()
    }

    fn next(&self) -> Option<AuditOrder> {
        self.inner.lock().waiting.first().copied()
    }

    fn record(&self, record: AuditResponse) {
        let mut inner = self.inner.lock();
        inner.waiting.retain(|order| order.nonce != record.nonce);
        inner.results.retain(|other| other.nonce != record.nonce);
        if inner.results.len() == ORDERS_MAX {
            inner.results.remove(0);
        }
        inner.results.push(record);
    }
}

/// Responds to the leader's audits.
pub(crate) struct Auditor {
    pub(crate) audits: Audits,
    pub(super) storage: Arc<Storage>,
    pub(super) reader: Arc<Reader>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) report: Arc<Notify>,
}

impl Auditor {
    /// Processes audits one at a time, until it is dropped.
    pub(crate) async fn run(&self) {
        loop {
            let Some(order) = self.audits.next() else {
                self.audits.work.notified().await;
                continue;
            };
            let excerpt = timeout(AUDIT_TIMEOUT, self.read_excerpt(&order)).await;
            let result = excerpt.unwrap_or(Err(AuditReadError::NotNow));
            let outcome = if result.is_ok() { "shown" } else { "not_shown" };
            self.metrics.audits.with_label_values(&[outcome]).inc();
            self.audits.record(AuditResponse {
                nonce: order.nonce,
                result,
            });
            self.report.notify_one();
        }
    }

    async fn read_excerpt(&self, order: &AuditOrder) -> Result<Excerpt, AuditReadError> {
        // After a crash, the index lacks the newest copies of a device until that device is mounted and
        // replayed.
        let is_index_complete = self.storage.devices.offline().is_empty();
        let to_audit_error = |refusal| match refusal {
            ChunkRejection::NotFound(_) if is_index_complete => AuditReadError::NotHere,
            ChunkRejection::CopyDamaged(_) => AuditReadError::Damaged,
            _ => AuditReadError::NotNow,
        };
        let _turn = self.storage.turn_to_read(order.copy).await;
        let mut bytes = self.reader.read_own(order.copy).await.map_err(to_audit_error)?;
        let mut excerpting = ExcerptBuilder::new(order.stored_bytes, order.at);
        while let Some(part) = bytes.next().await {
            excerpting.update(&part.map_err(to_audit_error)?);
        }
        excerpting.finish().ok_or(AuditReadError::Damaged)
    }
}
