//! Sends copies to other vendors on the leader's orders, for repair and rebalancing. Each copy is read,
//! verified, and sent through the target vendor's normal write path. No client waits for these transfers, so
//! client reads and writes have priority.
//!
//! Each heartbeat response replaces the orders that have not started, and urgent chunks are sent first. An
//! outcome is repeated in heartbeats until it is acknowledged, and its order is not started again before
//! then.
//!
//! A transfer has no overall timeout, and is aborted only when the target stops making progress. If the local
//! copy turns out to be missing or damaged, that is reported to the leader as well.

use crate::data_path::clients::ClientActivity;
use crate::data_path::read::Reader;
use crate::data_path::traffic::Traffic;
use crate::environment::{ChunkParts, HopReports, PeerSender};
use crate::metrics::Metrics;
use crate::storage::Storage;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};
use ullage_model::ids::{CopyId, Digest, LeaseId, VendorId};
use ullage_model::units::stored_bytes;
use ullage_protocol::chunk::{ChunkPart, ChunkRejection, HopReport, SignedReceipts};
use ullage_protocol::link::{MOVE_STALL_TIMEOUT, MOVE_STEP_BYTES, SendProgress};
use ullage_protocol::repair::{SendOrder, SendResult};

/// The number of concurrent transfers while no client is active.
const CONCURRENT_SENDS: usize = 4;

/// Identifies an order: the copy, its target, and the lease of the new copy.
type OrderKey = (CopyId, VendorId, LeaseId);

fn key(order: &SendOrder) -> Option<OrderKey> {
    let hop = order.header.route.first()?;
    Some((order.copy, hop.vendor, hop.lease))
}

/// The send orders and their outcomes.
#[derive(Default)]
pub(crate) struct SendQueue {
    inner: Mutex<Inner>,
    work: Notify,
}

#[derive(Default)]
struct Inner {
    waiting: BTreeMap<OrderKey, SendOrder>,
    /// Orders that are in flight, or finished but not acknowledged yet.
    started: BTreeSet<OrderKey>,
    /// Orders in flight, with the bytes that the target has received.
    progress: BTreeMap<OrderKey, u64>,
    /// Unacknowledged outcomes, oldest first.
    outcomes: Vec<SendResult>,
}

impl SendQueue {
    /// Replaces the orders with the leader's latest list. Orders that it no longer lists and that have not
    /// started are dropped.
    pub(crate) fn set_orders(&self, orders: Vec<SendOrder>) {
        let mut inner = self.inner.lock();
        let orders = orders.into_iter().filter_map(|order| Some((key(&order)?, order)));
        let waiting: BTreeMap<OrderKey, SendOrder> =
            orders.filter(|(key, _)| !inner.started.contains(key)).collect();
        let any = !waiting.is_empty();
        inner.waiting = waiting;
        drop(inner);
        if any {
            self.work.notify_one();
        }
    }

    /// Returns the outcomes for the next heartbeat.
    pub(crate) fn outcomes(&self) -> Vec<SendResult> {
        self.inner.lock().outcomes.clone()
    }

    /// Returns the progress of the moves in flight.
    pub(crate) fn progress(&self) -> Vec<SendProgress> {
        let report = |(&(copy, to, lease), &received_bytes): (&OrderKey, &u64)| SendProgress {
            copy,
            to,
            lease,
            received_bytes,
        };
        self.inner.lock().progress.iter().map(report).collect()
    }

    /// Waits for the outcome of the move `key` of `length` stored bytes, for as long as its target reports
    /// progress.
    async fn outcome(
        &self,
        key: OrderKey,
        length: u64,
        mut reports: HopReports,
    ) -> Result<SignedReceipts, ChunkRejection> {
        let (to, mut step_bytes, mut step_at) = (key.1, 0, Instant::now());
        loop {
            let Ok(report) = timeout_at(step_at + MOVE_STALL_TIMEOUT, reports.next()).await else {
                let waited = MOVE_STALL_TIMEOUT.as_secs();
                return Err(ChunkRejection::Link(format!(
                    "the move to {to} made no progress for {waited} s"
                )));
            };
            match report {
                Some(HopReport::Stored { vendor, receipts }) if vendor == to => return Ok(receipts),
                Some(HopReport::Failed { vendor, refusal, .. }) if vendor == to => return Err(refusal),
                Some(HopReport::Progress {
                    vendor,
                    received_bytes,
                }) if vendor == to => {
                    let bytes = received_bytes.min(length);
                    self.inner.lock().progress.insert(key, bytes);
                    if bytes >= step_bytes + MOVE_STEP_BYTES {
                        (step_bytes, step_at) = (bytes, Instant::now());
                    }
                }
                Some(_) => {}
                None => {
                    return Err(ChunkRejection::Link(
                        "the target vendor closed the stream without reporting an outcome".to_owned(),
                    ));
                }
            }
        }
    }

    /// Drops the first `number` outcomes, which the leader has acknowledged.
    pub(crate) fn acknowledged(&self, number: usize) {
        let mut inner = self.inner.lock();
        let acknowledged: Vec<SendResult> = inner.outcomes.drain(..number).collect();
        for sent in acknowledged {
            inner.started.remove(&(sent.copy, sent.to, sent.lease));
        }
    }

    /// Takes the next order, an urgent one if there is any.
    fn next(&self, traffic: &Traffic) -> Option<SendOrder> {
        let mut inner = self.inner.lock();
        let waiting = inner.waiting.iter();
        let (&key, _) = waiting.min_by_key(|(_, order)| !traffic.is_urgent(order.header.chunk))?;
        let order = inner.waiting.remove(&key)?;
        inner.started.insert(key);
        inner.progress.insert(key, 0);
        Some(order)
    }
}

/// Sends copies to other vendors for repair and rebalancing.
pub(crate) struct Sender {
    pub(crate) queue: SendQueue,
    pub(super) storage: Arc<Storage>,
    pub(super) reader: Arc<Reader>,
    pub(super) traffic: Arc<Traffic>,
    pub(super) clients: Arc<ClientActivity>,
    pub(super) peers: Arc<dyn PeerSender>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) report: Arc<Notify>,
}

impl Sender {
    /// Carries out orders as they arrive, until it is dropped.
    pub(crate) async fn run(&self) {
        let mut in_flight = FuturesUnordered::new();
        loop {
            let limit = if self.clients.has_priority() {
                1
            } else {
                CONCURRENT_SENDS
            };
            while in_flight.len() < limit
                && let Some(order) = self.queue.next(&self.traffic)
            {
                in_flight.push(self.send_copy(order));
            }
            tokio::select! {
                biased;
                Some(sent) = in_flight.next(), if !in_flight.is_empty() => {
                    let mut inner = self.queue.inner.lock();
                    inner.progress.remove(&(sent.copy, sent.to, sent.lease));
                    inner.outcomes.push(sent);
                    drop(inner);
                    self.report.notify_one();
                }
                () = self.queue.work.notified() => {}
            }
        }
    }

    async fn send_copy(&self, order: SendOrder) -> SendResult {
        let started = Instant::now();
        let (copy, hop) = (order.copy, order.header.route.first());
        let (to, lease) = hop.map_or_else(Default::default, |hop| (hop.vendor, hop.lease));
        let result = self.transfer(order, (copy, to, lease)).await;
        let outcome = if result.is_ok() { "sent" } else { "failed" };
        self.metrics.copies_sent.with_label_values(&[outcome]).inc();
        self.clients.yield_after(started).await;
        SendResult {
            copy,
            to,
            lease,
            result,
        }
    }

    async fn transfer(&self, order: SendOrder, key: OrderKey) -> Result<SignedReceipts, ChunkRejection> {
        self.traffic.check_move(order.header.chunk)?;
        // Records a problem with the local copy, which the target sees only as a truncated stream.
        let fault = Arc::new(Mutex::default());
        let parts = match self.verified_parts(order.copy, order.digest, &fault).await {
            Err(refusal @ ChunkRejection::NotFound(_)) => {
                // The FAT relies on this copy, so the leader must learn that it is missing.
                self.storage.damage.record_damaged(order.copy, true);
                return Err(refusal);
            }
            parts => parts?,
        };
        let length = stored_bytes(order.header.plaintext_bytes);
        let parts = self.traffic.pace_upload(order.header.chunk, parts);
        let reports = self.peers.move_chunk(key.1, order.header, parts).await;
        let outcome = self.queue.outcome(key, length, reports).await;
        outcome.map_err(|refusal| fault.lock().take().unwrap_or(refusal))
    }

    /// Streams the stored bytes of a copy with each frame verified, followed by their digest if it equals
    /// `expected`. If the stream ends early, the reason is stored in `fault`.
    async fn verified_parts(
        &self,
        copy: CopyId,
        expected: Digest,
        fault: &Arc<Mutex<Option<ChunkRejection>>>,
    ) -> Result<ChunkParts, ChunkRejection> {
        let bytes = self.reader.read_own(copy).await?;
        let (storage, fault) = (Arc::clone(&self.storage), Arc::clone(fault));
        let state = (Some(bytes), blake3::Hasher::new());
        let parts = futures::stream::unfold(state, move |(bytes, mut digest)| {
            let (storage, fault) = (Arc::clone(&storage), Arc::clone(&fault));
            async move {
                let mut bytes = bytes?;
                let part = match bytes.next().await {
                    Some(Ok(part)) => {
                        digest.update(&part);
                        return Some((Ok(ChunkPart::Data(part)), (Some(bytes), digest)));
                    }
                    Some(Err(refusal)) => Err(refusal),
                    None if Digest(*digest.finalize().as_bytes()) == expected => Ok(ChunkPart::End(expected)),
                    None => {
                        // Every frame matches its checksum, but the data does not match the digest in the
                        // FAT.
                        storage.damage.record_damaged(copy, false);
                        storage.damage.scrubs.damage_found(copy, None);
                        Err(ChunkRejection::CopyDamaged(copy))
                    }
                };
                *fault.lock() = part.as_ref().err().cloned();
                Some((part, (None, digest)))
            }
        });
        Ok(parts.boxed())
    }
}

#[cfg(test)]
mod tests {
    use super::{ChunkRejection, CopyId, HopReport, Instant, LeaseId, SendQueue, VendorId};
    use futures::StreamExt as _;
    use std::time::Duration;
    use tokio::time::sleep;

    /// The seconds until a move of 1 MiB is aborted, if its target reports `bytes_per_s` forever.
    async fn aborted_after(bytes_per_s: u64) -> u64 {
        let (sending, vendor, began) = (SendQueue::default(), VendorId(2), Instant::now());
        let reports = futures::stream::iter(1..).then(move |second: u64| async move {
            sleep(Duration::from_secs(1)).await;
            let received_bytes = second * bytes_per_s;
            HopReport::Progress {
                vendor,
                received_bytes,
            }
        });
        let key = (CopyId::default(), vendor, LeaseId(1));
        let outcome = sending.outcome(key, 1 << 20, reports.boxed()).await;
        assert!(matches!(outcome, Err(ChunkRejection::Link(_))));
        assert!(sending.progress()[0].received_bytes > 0);
        began.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn move_is_aborted_only_when_progress_stalls() {
        assert_eq!(aborted_after(4096).await, 256 + 120);
        assert_eq!(aborted_after(10).await, 120);
        assert_eq!(aborted_after(1 << 30).await, 121);
    }
}
