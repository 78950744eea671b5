//! Lists the backups on this machine's disks, and on every vendor that polls the node, for as long as a preview runs.
//!
//! The node knows no vendor at first. Vendors whose heartbeats fail poll it, and it takes an inventory of each. Nothing is changed on them.

use crate::backup::LOG_TARGET;
use crate::backup::vendors::{BackupKeys, Catalog, Exchange, Inventories, Inventory};
use futures::stream::{FuturesUnordered, StreamExt as _};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use ullage_model::ids::VendorId;

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How soon a failed inventory is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Responses {
    inventories: Inventories,
    /// The vendors whose inventory is being taken, except after a failure.
    pub(super) pending: BTreeSet<VendorId>,
    /// Rises whenever the inventories may lead to another state.
    pub(super) revision: u64,
}

/// Runs until it is dropped.
pub(super) async fn take(exchange: &Exchange, keys: &BackupKeys, responses: &Mutex<Responses>) -> Infallible {
    let mut running = FuturesUnordered::new();
    // `None` while an inventory is being taken, and after it has succeeded.
    let mut retry_at: BTreeMap<VendorId, Option<Instant>> = BTreeMap::new();
    loop {
        let present = BTreeSet::from_iter(exchange.polling().into_keys().chain(exchange.local_disks()));
        // A vendor that returns may have been with the original meanwhile. One with an order is only busy.
        retry_at.retain(|vendor, _| present.contains(vendor) || exchange.is_wanted(*vendor));
        for vendor in present {
            match retry_at.get(&vendor) {
                None => responses.lock().pending.extend([vendor]),
                Some(Some(at)) if *at <= Instant::now() => {}
                Some(_) => continue,
            }
            retry_at.insert(vendor, None);
            running.push(async move { (vendor, Inventory::collect(exchange, keys, vendor).await) });
        }
        let mut tick = std::pin::pin!(sleep(POLL_INTERVAL));
        loop {
            let (vendor, inventory) = tokio::select! {
                biased;
                Some(taken) = running.next() => taken,
                () = &mut tick => break,
            };
            retry_at.insert(
                vendor,
                inventory
                    .failure
                    .as_ref()
                    .map(|_| Instant::now() + RETRY_INTERVAL),
            );
            responses.lock().record(exchange, vendor, inventory);
        }
    }
}

impl Responses {
    pub(super) fn catalog(&self, exchange: &Arc<Exchange>, keys: &BackupKeys) -> Catalog {
        Catalog::new(exchange, keys, &self.inventories)
    }

    /// Whether all backups of `source` are known.
    pub(super) fn is_complete(&self, source: VendorId) -> bool {
        let inventory = self
            .inventories
            .get(&source)
            .filter(|_| !self.pending.contains(&source));
        inventory.is_some_and(|it| it.failure.is_none())
    }

    fn record(&mut self, exchange: &Exchange, source: VendorId, inventory: Inventory) {
        let files = inventory.file_count();
        if self.pending.remove(&source) {
            let vendor = exchange.describe(source);
            match &inventory.failure {
                Some(reason) => {
                    tracing::warn!(target: LOG_TARGET, vendor, reason, "cannot list all backup files of a vendor")
                }
                None if files > 0 => tracing::info!(target: LOG_TARGET, vendor, files, "found backup files"),
                None => {}
            }
        }
        if files == 0 {
            exchange.release(source);
        }
        let earlier = self.inventories.get(&source);
        if inventory.failure.is_none() || earlier.is_none_or(|earlier| earlier.file_count() < files) {
            self.inventories.insert(source, inventory);
            self.revision += 1;
        }
    }
}
