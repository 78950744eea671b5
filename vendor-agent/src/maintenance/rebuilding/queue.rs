//! The rebuild orders and their results.
//!
//! Each heartbeat response replaces the orders that have not started. A result is repeated in heartbeats
//! until it is acknowledged, and its order is not started again before then.

use crate::data_path::traffic::Traffic;
use crate::maintenance::move_window::start_order;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use tokio::sync::Notify;
use ullage_model::ids::{CopyId, VendorId};
use ullage_model::limits::SENDS_PER_REPLY;
use ullage_protocol::rebuild::{
    RebuildFailure, RebuildOrder, RebuildProgress, RebuildReport, RebuildResult, WHOLE_CHUNK,
};

/// The orders for the missing shards of one chunk, with the ids of their new copies. They share one read.
pub(super) struct Rebuild {
    /// The shard that this vendor stores.
    pub(super) copy: CopyId,
    pub(super) order: RebuildOrder,
    /// The shards that it forwards to other vendors.
    pub(super) forwarded: Vec<(CopyId, RebuildOrder)>,
}

impl Rebuild {
    pub(super) fn copies(&self) -> impl Iterator<Item = CopyId> {
        std::iter::once(self.copy).chain(self.forwarded.iter().map(|(copy, _)| *copy))
    }
}

/// Orders are identified by the id of the new copy.
#[derive(Default)]
pub(crate) struct RebuildQueue {
    inner: Mutex<Inner>,
    pub(super) work: Notify,
}

#[derive(Default)]
struct Inner {
    waiting: Vec<Rebuild>,
    /// The bytes that each running rebuild has received.
    running: BTreeMap<CopyId, u64>,
    /// Unacknowledged results, oldest first.
    finished: Vec<RebuildResult>,
}

impl RebuildQueue {
    /// Replaces the waiting orders with the leader's latest list.
    pub(crate) fn set_orders(&self, orders: Vec<RebuildOrder>, local: VendorId, traffic: &Traffic) {
        let mut inner = self.inner.lock();
        let finished: BTreeSet<CopyId> = inner.finished.iter().map(|result| result.copy).collect();
        let (own, others): (Vec<_>, Vec<_>) = orders
            .into_iter()
            .filter_map(|order| Some((order.copy()?, order)))
            .filter(|(copy, _)| !inner.running.contains_key(copy) && !finished.contains(copy))
            .partition(|(_, order)| order.header.route.iter().all(|hop| hop.vendor == local));
        let first_source = |order: &RebuildOrder| order.sources.first().map(|source| source.copy);
        let mut forwarded: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (copy, order) in others {
            forwarded
                .entry(first_source(&order))
                .or_default()
                .push((copy, order));
        }
        let rebuilds = own.into_iter().map(|(copy, order)| Rebuild {
            copy,
            forwarded: forwarded.remove(&first_source(&order)).unwrap_or_default(),
            order,
        });
        // Off-site orders start in the order of arrival. Lower chunk IDs could otherwise starve one on a busy link.
        let off_site = inner.waiting.iter().filter(|it| it.order.shard == WHOLE_CHUNK);
        let places: BTreeMap<CopyId, usize> = off_site.map(|it| it.copy).zip(0..).collect();
        inner.waiting = rebuilds.collect();
        inner.waiting.sort_by_cached_key(|rebuild| {
            let place = places.get(&rebuild.copy).copied().unwrap_or(usize::MAX);
            (place, start_order(traffic, rebuild.copy.chunk))
        });
        // The agent has restarted since it stored its own shard. The leader plans the others again.
        let orphans = forwarded.into_values().flatten().map(|(copy, _)| RebuildResult {
            copy,
            faults: Vec::new(),
            result: Err(RebuildFailure::TooFewSources),
        });
        inner.finished.extend(orphans);
        if !inner.waiting.is_empty() {
            self.work.notify_one();
        }
    }

    /// Returns the report for the next heartbeat.
    pub(crate) fn report(&self) -> RebuildReport {
        let inner = self.inner.lock();
        let progress = |(&copy, &received_bytes)| RebuildProgress { copy, received_bytes };
        let mut running: Vec<RebuildProgress> = inner.running.iter().map(progress).collect();
        running.sort_by_key(|report| report.received_bytes == 0);
        running.truncate(SENDS_PER_REPLY);
        RebuildReport {
            running,
            finished: inner.finished.iter().take(SENDS_PER_REPLY).cloned().collect(),
        }
    }

    /// Drops the first `number` results, which the leader has acknowledged.
    pub(crate) fn acknowledged(&self, number: usize) {
        self.inner.lock().finished.drain(..number);
    }

    /// Takes the rebuilds for which `admit` returns the resources.
    pub(super) fn start<T>(&self, admit: impl Fn(&Rebuild) -> Option<T>) -> Vec<(Rebuild, T)> {
        let mut inner = self.inner.lock();
        let mut started = Vec::new();
        for rebuild in std::mem::take(&mut inner.waiting) {
            match admit(&rebuild) {
                Some(resources) => {
                    inner.running.extend(rebuild.copies().map(|copy| (copy, 0)));
                    started.push((rebuild, resources));
                }
                None => inner.waiting.push(rebuild),
            }
        }
        started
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
