//! The rebuild orders and their results.
//!
//! Each heartbeat response replaces the orders that have not started. A result is repeated in heartbeats
//! until it is acknowledged, and its order is not started again before then.

use crate::data_path::traffic::Traffic;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use tokio::sync::Notify;
use ullage_model::ids::CopyId;
use ullage_model::limits::SENDS_PER_REPLY;
use ullage_protocol::rebuild::{RebuildOrder, RebuildProgress, RebuildReport, RebuildResult};

/// Orders are identified by the id of the new copy.
#[derive(Default)]
pub(crate) struct RebuildQueue {
    inner: Mutex<Inner>,
    pub(super) work: Notify,
}

#[derive(Default)]
struct Inner {
    waiting: BTreeMap<CopyId, RebuildOrder>,
    /// The bytes that each running rebuild has received.
    running: BTreeMap<CopyId, u64>,
    /// Unacknowledged results, oldest first.
    finished: Vec<RebuildResult>,
}

impl RebuildQueue {
    /// Replaces the waiting orders with the leader's latest list.
    pub(crate) fn set_orders(&self, orders: Vec<RebuildOrder>) {
        let mut inner = self.inner.lock();
        let is_started = |copy: &CopyId| {
            inner.running.contains_key(copy) || inner.finished.iter().any(|result| result.copy == *copy)
        };
        let orders = orders
            .into_iter()
            .filter_map(|order| Some((order.copy()?, order)));
        inner.waiting = orders.filter(|(copy, _)| !is_started(copy)).collect();
        if !inner.waiting.is_empty() {
            self.work.notify_one();
        }
    }

    /// Returns the report for the next heartbeat.
    pub(crate) fn report(&self) -> RebuildReport {
        let inner = self.inner.lock();
        let progress = |(&copy, &received_bytes)| RebuildProgress { copy, received_bytes };
        RebuildReport {
            running: inner.running.iter().map(progress).collect(),
            finished: inner.finished.iter().take(SENDS_PER_REPLY).cloned().collect(),
        }
    }

    /// Drops the first `number` results, which the leader has acknowledged.
    pub(crate) fn acknowledged(&self, number: usize) {
        self.inner.lock().finished.drain(..number);
    }

    /// Takes the next order, an urgent one if there is any.
    pub(super) fn start_next(&self, traffic: &Traffic) -> Option<(CopyId, RebuildOrder)> {
        let mut inner = self.inner.lock();
        let waiting = inner.waiting.keys().copied();
        let copy = waiting.min_by_key(|copy| !traffic.is_urgent(copy.chunk))?;
        inner.running.insert(copy, 0);
        inner.waiting.remove_entry(&copy)
    }

    pub(super) fn count_received(&self, copy: CopyId, bytes: u64) {
        if let Some(received) = self.inner.lock().running.get_mut(&copy) {
            *received += bytes;
        }
    }

    pub(super) fn finish(&self, result: RebuildResult) {
        let mut inner = self.inner.lock();
        inner.running.remove(&result.copy);
        inner.finished.push(result);
    }
}
