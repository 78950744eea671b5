//! Chooses the route of a chunk to another vendor: directly to its address, or relayed through a gateway's
//! vendor port.
//!
//! A gateway relays to vendors that have no address because they are outbound-only, and to vendors whose
//! address this agent cannot reach, such as one in the cluster's private network.

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, timeout};
use ullage_model::fat::rows::OUTBOUND_ONLY_ADDRESS;
use ullage_model::ids::VendorId;
use ullage_protocol::chunk::ChunkRejection;
use ullage_transport::client::Target;
use ullage_transport::identity::{Expect, Identity};

/// How long to wait for a vendor's address: two heartbeats.
const ADDRESS_WAIT: Duration = Duration::from_secs(2);
/// How long to wait for any route. A new leader needs a few seconds to learn the gateways' ports.
const ROUTE_WAIT: Duration = Duration::from_secs(4);
/// For this long after a failure, a route is tried after the others.
const AVOID_FOR: Duration = Duration::from_secs(60);
/// The maximum number of routes to try for one copy.
const ROUTES_MAX: usize = 3;
/// Chunks do not share their connections with other traffic.
const CHUNK_CHANNEL: u8 = 0;
/// A batch of moves can use all streams of a connection, so clients' chunks must not depend on the same one.
const MOVE_CHANNEL: u8 = 1;
/// Relayed sends, and relayed reads, that run at once. Together they are what a gateway allows one vendor.
const RELAYS_MAX: usize = 4;
const RELAY_WAIT: Duration = Duration::from_secs(10);

/// Queues the relayed transfers that a gateway would reject.
pub(super) struct RelaySlots(Arc<Semaphore>);

impl Default for RelaySlots {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(RELAYS_MAX)))
    }
}

impl RelaySlots {
    /// Runs `open`. If `route` is a gateway, first waits for a slot, which the stream then holds.
    pub(super) async fn open<T: 'static>(
        &self,
        route: &Target,
        open: BoxFuture<'_, Result<BoxStream<'static, T>, ChunkRejection>>,
    ) -> Result<BoxStream<'static, T>, ChunkRejection> {
        if route.expect != Expect::AnyGateway {
            return open.await;
        }
        // Without a timeout, a batch for a frozen vendor would pass through the slots a few at a time.
        let slot = timeout(RELAY_WAIT, Arc::clone(&self.0).acquire_owned()).await;
        let slot = slot.map_err(|_| ChunkRejection::Overloaded)?;
        let stream = open.await?.map(move |item| {
            let _held = &slot;
            item
        });
        Ok(stream.boxed())
    }
}

#[derive(Default)]
pub(super) struct Routes {
    vendors: Mutex<BTreeMap<VendorId, String>>,
    gateways: watch::Sender<Vec<String>>,
    /// Wakes waiting transfers in a fixed order. A `watch` channel wakes them in random order, which a
    /// simulation cannot replay.
    changed: Notify,
    /// Triggers a heartbeat.
    pub(super) address_needed: Notify,
    /// The time of each route's last failure, by destination and by the address that was called.
    failures: Mutex<BTreeMap<(VendorId, String), Instant>>,
    /// Distributes relayed copies over the gateways in round-robin order.
    next_gateway: AtomicUsize,
    pub(super) relayed_sends: RelaySlots,
    pub(super) relayed_reads: RelaySlots,
}

impl Routes {
    pub(super) fn learn_vendors(&self, addresses: &[(VendorId, String)]) {
        let addresses = addresses
            .iter()
            .filter(|(_, address)| address != OUTBOUND_ONLY_ADDRESS);
        *self.vendors.lock() = addresses.cloned().collect();
        self.changed.notify_waiters();
    }

    pub(super) fn learn_gateways(&self, addresses: Vec<String>) {
        if *self.gateways.borrow() != addresses {
            self.gateways.send_replace(addresses);
            self.changed.notify_waiters();
        }
    }

    pub(super) fn gateways(&self) -> watch::Receiver<Vec<String>> {
        self.gateways.subscribe()
    }

    /// Returns the direct route. A gateway may learn of a new vendor before this agent does, so this
    /// requests a heartbeat and waits briefly.
    pub(super) async fn direct(&self, vendor: VendorId) -> Result<Target, ChunkRejection> {
        if !self.has_address(vendor) {
            self.address_needed.notify_one();
        }
        // After a timeout there is no address, which is reported below.
        let _ = timeout(ADDRESS_WAIT, self.wait_until(|| self.has_address(vendor))).await;
        let unknown = || ChunkRejection::Link(format!("the address of {vendor} is not known"));
        self.direct_now(vendor).ok_or_else(unknown)
    }

    /// Returns the route to try last, and the routes to try before it, in order.
    pub(super) async fn all(&self, vendor: VendorId) -> Result<(Target, Vec<Target>), ChunkRejection> {
        let has_route = || self.has_address(vendor) || !self.gateways.borrow().is_empty();
        // After a timeout there is no route, which is reported below.
        let _ = timeout(ROUTE_WAIT, self.wait_until(has_route)).await;
        let mut gateways = self.gateways.borrow().clone();
        let first = self
            .next_gateway
            .fetch_add(1, Ordering::Relaxed)
            .checked_rem(gateways.len());
        gateways.rotate_left(first.unwrap_or(0));
        let relayed = gateways.into_iter().map(|address| Target {
            address,
            expect: Expect::AnyGateway,
            channel: CHUNK_CHANNEL,
        });
        let direct = self.direct_now(vendor).map(|route| Target {
            channel: MOVE_CHANNEL,
            ..route
        });
        let mut routes: Vec<Target> = direct.into_iter().chain(relayed).collect();
        let mut failures = self.failures.lock();
        failures.retain(|_, at| at.elapsed() < AVOID_FOR);
        routes.sort_by_key(|route| failures.get(&(vendor, route.address.clone())).copied());
        // The direct route is always tried, because a firewall may block the vendor ports that nodes open by default.
        if let Some(direct) = routes
            .iter()
            .position(|route| matches!(route.expect, Expect::Exactly(_)))
        {
            routes.swap(direct, direct.min(ROUTES_MAX - 1));
        }
        routes.truncate(ROUTES_MAX);
        let last = routes.pop().ok_or_else(|| {
            ChunkRejection::Link(format!(
                "the address of {vendor} is not known, and no gateway has vendor_listen to relay the chunk"
            ))
        })?;
        Ok((last, routes))
    }

    /// Records that `vendor` could not be reached through `route`.
    pub(super) fn failed(&self, vendor: VendorId, route: &Target) {
        self.failures
            .lock()
            .insert((vendor, route.address.clone()), Instant::now());
    }

    async fn wait_until(&self, condition: impl Fn() -> bool + Send) {
        loop {
            let changed = self.changed.notified();
            if condition() {
                return;
            }
            changed.await;
        }
    }

    fn has_address(&self, vendor: VendorId) -> bool {
        self.vendors.lock().contains_key(&vendor)
    }

    fn direct_now(&self, vendor: VendorId) -> Option<Target> {
        Some(Target {
            address: self.vendors.lock().get(&vendor)?.clone(),
            expect: Expect::Exactly(Identity::Vendor(vendor)),
            channel: CHUNK_CHANNEL,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{AVOID_FOR, ChunkRejection, Routes, VendorId};

    const VENDOR: VendorId = VendorId(1);

    async fn order(routes: &Routes) -> Result<Vec<String>, ChunkRejection> {
        let (last, others) = routes.all(VENDOR).await?;
        Ok(others
            .into_iter()
            .chain([last])
            .map(|route| route.address)
            .collect())
    }

    #[tokio::test(start_paused = true)]
    async fn prefers_direct_route_unless_it_failed_recently() -> Result<(), ChunkRejection> {
        let routes = Routes::default();
        assert!(order(&routes).await.is_err());
        routes.learn_gateways(vec!["g1:1".to_owned(), "g2:1".to_owned()]);
        assert_eq!(order(&routes).await?, ["g2:1", "g1:1"]);
        routes.learn_vendors(&[(VENDOR, "v:1".to_owned())]);
        assert_eq!(order(&routes).await?, ["v:1", "g1:1", "g2:1"]);
        routes.failed(VENDOR, &routes.direct(VENDOR).await?);
        assert_eq!(order(&routes).await?, ["g2:1", "g1:1", "v:1"]);
        tokio::time::sleep(AVOID_FOR).await;
        assert_eq!(order(&routes).await?, ["v:1", "g1:1", "g2:1"]);
        Ok(())
    }
}
