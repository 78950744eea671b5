//! Which vendors a gateway reads from, and how it confirms those reads.

use crate::support::agents::MockAgentClient;
use crate::support::harness::{Harness, Setup, parts};
use futures::FutureExt as _;
use futures::future::{BoxFuture, ready};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::sleep;
use ullage_gateway_core::cluster::agent_client::{
    AgentClient, ChunkStream, PathMeasurement, ReportStream, StoredStream,
};
use ullage_gateway_core::data::store::Store;
use ullage_model::ids::VendorId;
use ullage_model::namespace::request::Conditions;
use ullage_model::units::stored_bytes;
use ullage_protocol::chunk::{ChunkHeader, ChunkRejection, DownloadConfirmation, ReadRequest};

const OBJECT_BYTES: u64 = 40_000;
const BATCH_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug)]
struct Client {
    inner: MockAgentClient,
    hops: [Option<u8>; 3],
    loses_responses: AtomicBool,
    confirmations: Mutex<Vec<(VendorId, u64)>>,
}

impl AgentClient for Client {
    fn put_chunk(
        &self,
        to: VendorId,
        header: ChunkHeader,
        parts: ChunkStream,
    ) -> BoxFuture<'static, Result<ReportStream, ChunkRejection>> {
        self.inner.put_chunk(to, header, parts)
    }

    fn read(
        &self,
        to: VendorId,
        request: ReadRequest,
    ) -> BoxFuture<'static, Result<StoredStream, ChunkRejection>> {
        // The mock vendors differ by a few milliseconds, which would decide before the hop count does.
        let read = self.inner.read(to, request);
        sleep(Duration::from_millis(40)).then(|()| read).boxed()
    }

    fn confirm_downloads(
        &self,
        to: VendorId,
        confirmation: DownloadConfirmation,
    ) -> BoxFuture<'static, Result<(), ChunkRejection>> {
        self.confirmations.lock().push((to, confirmation.total_bytes));
        let is_lost = self.loses_responses.load(Ordering::Relaxed);
        ready(if is_lost { Err(ChunkRejection::Cut) } else { Ok(()) }).boxed()
    }

    fn probe(&self, to: VendorId) -> Option<BoxFuture<'static, Result<PathMeasurement, ChunkRejection>>> {
        let measurement = PathMeasurement {
            round_trip: Duration::from_millis(1),
            hops: self.hops[to.0 as usize - 1],
            lost: 0,
        };
        Some(ready(Ok(measurement)).boxed())
    }
}

impl Client {
    /// Returns the confirmations that are sent until the gateway has been idle for `intervals`.
    async fn take(&self, intervals: u32) -> Vec<(VendorId, u64)> {
        sleep(intervals * BATCH_INTERVAL).await;
        std::mem::take(&mut *self.confirmations.lock())
    }
}

/// Stores numbered objects on each of three vendors, and starts a gateway that has probed them.
async fn start(hops: [Option<u8>; 3], objects: u32) -> (Harness, Arc<Client>) {
    let setup = || Setup {
        vendors: 3,
        ..Setup::default()
    };
    let mut gateway = Harness::new(setup()).await;
    let body = gateway.body(OBJECT_BYTES);
    for key in 0..objects {
        gateway
            .put_as(&key.to_string(), &body, "TRIPLE", Conditions::default())
            .await
            .unwrap();
    }
    gateway.store.shutdown().await.unwrap();
    let client = Arc::new(Client {
        inner: MockAgentClient(Arc::clone(&gateway.agents)),
        hops,
        loses_responses: AtomicBool::new(false),
        confirmations: Mutex::default(),
    });
    let mut parts = parts(&gateway.metad, &gateway.agents, &setup());
    parts.agents = Arc::<Client>::clone(&client);
    gateway.store = Store::start(parts).await.unwrap();
    sleep(Duration::from_secs(3)).await;
    (gateway, client)
}

#[tokio::test(start_paused = true)]
async fn reads_of_a_preview_are_never_confirmed() {
    let (gateway, client) = start([None; 3], 1).await;
    for is_preview in [true, false] {
        gateway.metad.set_preview(is_preview).await;
        gateway.store.refresh().await.unwrap();
        gateway.get("0").await.unwrap().unwrap();
        let confirmed: u64 = client.take(2).await.iter().map(|(_, bytes)| bytes).sum();
        assert_eq!(confirmed, if is_preview { 0 } else { stored_bytes(OBJECT_BYTES) });
    }
}

#[tokio::test(start_paused = true)]
async fn reads_spread_over_the_equal_paths_with_the_fewest_hops() {
    for (hops, expected) in [
        ([Some(4), Some(4), Some(4)], vec![1, 2, 3]),
        ([Some(5), Some(4), Some(4)], vec![2, 3]),
        ([None, Some(9), Some(4)], vec![1, 3]),
    ] {
        let (gateway, client) = start(hops, 24).await;
        for key in 0..24 {
            gateway.get(&key.to_string()).await.unwrap();
        }
        let used: BTreeSet<u64> = client.take(2).await.iter().map(|(vendor, _)| vendor.0).collect();
        assert_eq!(Vec::from_iter(used), expected, "{hops:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn confirmations_are_batched_retried_unchanged_and_end_when_idle() {
    let (gateway, client) = start([Some(2), Some(1), Some(2)], 1).await;
    let total = |reads: u64| (VendorId(2), reads * stored_bytes(OBJECT_BYTES));
    for _ in 0..3 {
        gateway.get("0").await.unwrap();
    }
    assert_eq!(client.take(3).await, [total(3)]);

    client.loses_responses.store(true, Ordering::Relaxed);
    gateway.get("0").await.unwrap();
    assert_eq!(client.take(27).await, [total(4); 24]);

    client.loses_responses.store(false, Ordering::Relaxed);
    gateway.get("0").await.unwrap();
    gateway.store.shutdown().await.unwrap();
    assert_eq!(client.take(0).await, [total(5)]);
}
