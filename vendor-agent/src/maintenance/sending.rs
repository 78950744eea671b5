//! Sends copies to other vendors on the leader's orders, for repair and rebalancing. Each copy is read,
//! verified, and sent through the target vendor's normal write path. `move_window` decides how many run at once.
//!
//! Each heartbeat response replaces the orders that have not started, and urgent chunks are sent first. An
//! outcome is repeated in heartbeats until it is acknowledged, and its order is not started again before
//! then.
//!
//! A transfer has no overall timeout, and is aborted only when the target stops making progress. If the local
//! copy turns out to be missing or damaged, that is reported to the leader as well.

use super::move_window::{MoveSlot, MoveWindow, start_order};
use crate::data_path::clients::ClientActivity;
use crate::data_path::read::Reader;
use crate::data_path::traffic::Traffic;
use crate::environment::{ChunkParts, HopReports, PeerSender};
use crate::metrics::Metrics;
use crate::storage::Storage;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};
use ullage_model::ids::{CopyId, Digest, LeaseId, VendorId};
use ullage_model::limits::SENDS_PER_REPLY;
use ullage_model::units::stored_bytes;
use ullage_protocol::chunk::{ChunkPart, ChunkRejection, HopReport, SignedReceipts};
use ullage_protocol::link::{MOVE_STALL_TIMEOUT, MOVE_STEP_BYTES, SendProgress};
use ullage_protocol::repair::{SendOrder, SendResult};

/// The number of concurrent transfers over slow links while no client is active.
pub(super) const PACED_SENDS: usize = 4;
/// The number of outcomes that the leader accepts in one heartbeat.
const OUTCOMES_MAX: usize = 4 * SENDS_PER_REPLY;
/// Keeps a heartbeat with that many receipts within its size limit, whatever the targets return.
const RECEIPTS_BYTES_MAX: usize = 16 * 1024;
const REJECTION_CHARS_MAX: usize = 512;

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
    waiting: Vec<(OrderKey, SendOrder)>,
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
    pub(crate) fn set_orders(&self, mut orders: Vec<SendOrder>, traffic: &Traffic) {
        orders.sort_by_cached_key(|order| start_order(traffic, order.header.chunk));
        let mut inner = self.inner.lock();
        let orders = orders.into_iter().filter_map(|order| Some((key(&order)?, order)));
        let waiting: Vec<(OrderKey, SendOrder)> =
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
        self.inner
            .lock()
            .outcomes
            .iter()
            .take(OUTCOMES_MAX)
            .cloned()
            .collect()
    }

    /// Returns the progress of the moves in flight.
    pub(crate) fn progress(&self) -> Vec<SendProgress> {
        let report = |(&(copy, to, lease), &received_bytes): (&OrderKey, &u64)| SendProgress {
            copy,
            to,
            lease,
            received_bytes,
        };
        let mut reports: Vec<SendProgress> = self.inner.lock().progress.iter().map(report).collect();
        // Only moves that take longer than a second have progress, and only they need to report it.
        reports.sort_by_key(|report| report.received_bytes == 0);
        reports.truncate(SENDS_PER_REPLY);
        reports
    }

    /// Drops the first `number` outcomes, which the leader has acknowledged.
    pub(crate) fn acknowledged(&self, number: usize) {
        let mut inner = self.inner.lock();
        let acknowledged: Vec<SendResult> = inner.outcomes.drain(..number).collect();
        for sent in acknowledged {
            inner.started.remove(&(sent.copy, sent.to, sent.lease));
        }
    }

    /// Takes the orders for which `window` has space.
    fn start<'a>(&self, window: &'a MoveWindow) -> Vec<(OrderKey, SendOrder, MoveSlot<'a>)> {
        let mut inner = self.inner.lock();
        let mut started = Vec::new();
        for (key, order) in std::mem::take(&mut inner.waiting) {
            match window.try_start(order.header.chunk, stored_bytes(order.header.plaintext_bytes)) {
                Some(slot) => {
                    inner.started.insert(key);
                    inner.progress.insert(key, 0);
                    started.push((key, order, slot));
                }
                None => inner.waiting.push((key, order)),
            }
        }
        started
    }

    fn finish(&self, key: OrderKey, result: Result<SignedReceipts, ChunkRejection>) {
        let (copy, to, lease) = key;
        let mut inner = self.inner.lock();
        inner.progress.remove(&key);
        inner.outcomes.push(SendResult {
            copy,
            to,
            lease,
            result,
        });
    }
}

/// Sends copies to other vendors for repair and rebalancing.
pub(crate) struct Sender {
    pub(crate) queue: SendQueue,
    pub(crate) window: MoveWindow,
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
            for (key, order, slot) in self.queue.start(&self.window) {
                in_flight.push(self.send_copy(key, order, slot));
            }
            tokio::select! {
                biased;
                Some(()) = in_flight.next(), if !in_flight.is_empty() => {}
                () = self.queue.work.notified() => {}
            }
            // The moves of a batch finish together, and the next batch starts together.
            while in_flight.next().now_or_never().flatten().is_some() {}
        }
    }

    async fn send_copy(&self, key: OrderKey, order: SendOrder, slot: MoveSlot<'_>) {
        let is_urgent = self.traffic.is_urgent(order.header.chunk);
        let result = self.transfer(order, key).await.inspect(|_| slot.record_success());
        let outcome = if result.is_ok() { "sent" } else { "failed" };
        self.metrics.copies_sent.with_label_values(&[outcome]).inc();
        self.queue.finish(key, result);
        self.report.notify_one();
        slot.finish(is_urgent).await;
    }

    async fn transfer(&self, order: SendOrder, key: OrderKey) -> Result<SignedReceipts, ChunkRejection> {
        self.traffic.check_move(order.header.chunk)?;
        self.storage
            .prefetch(order.copy, self.clients.move_priority())
            .await;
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
        let record = |bytes| {
            self.queue.inner.lock().progress.insert(key, bytes);
        };
        let outcome = wait_for_outcome(key.1, length, reports, record).await;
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

/// Waits for the outcome of a move of `length` stored bytes, for as long as its target reports progress.
pub(super) async fn wait_for_outcome(
    to: VendorId,
    length: u64,
    mut reports: HopReports,
    mut record_progress: impl FnMut(u64) + Send,
) -> Result<SignedReceipts, ChunkRejection> {
    let (mut step_bytes, mut step_at) = (0, Instant::now());
    loop {
        let Ok(report) = timeout_at(step_at + MOVE_STALL_TIMEOUT, reports.next()).await else {
            let waited = MOVE_STALL_TIMEOUT.as_secs();
            return Err(ChunkRejection::Link(format!(
                "the move to {to} made no progress for {waited} s"
            )));
        };
        match report {
            Some(HopReport::Stored { receipts, .. })
                if receipts.body.len() + receipts.signature.0.len() > RECEIPTS_BYTES_MAX =>
            {
                return Err(ChunkRejection::Link(format!("the receipt of {to} is too long")));
            }
            Some(HopReport::Stored { vendor, receipts }) if vendor == to => return Ok(receipts),
            Some(HopReport::Failed { vendor, refusal, .. }) if vendor == to => {
                return Err(shortened(refusal));
            }
            Some(HopReport::Progress {
                vendor,
                received_bytes,
            }) if vendor == to => {
                let bytes = received_bytes.min(length);
                record_progress(bytes);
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

/// Limits the text of another vendor's rejection, which a heartbeat will carry.
pub(super) fn shortened(refusal: ChunkRejection) -> ChunkRejection {
    let text = refusal.to_string();
    match text.char_indices().nth(REJECTION_CHARS_MAX) {
        Some((end, _)) => ChunkRejection::Link(text[..end].to_owned()),
        None => refusal,
    }
}

#[cfg(test)]
mod tests {
    use super::{ChunkRejection, HopReport, Instant, VendorId, wait_for_outcome};
    use futures::StreamExt as _;
    use std::time::Duration;
    use tokio::time::sleep;

    /// The seconds until a move of 1 MiB is aborted, if its target reports `bytes_per_s` forever.
    async fn aborted_after(bytes_per_s: u64) -> u64 {
        let (vendor, began) = (VendorId(2), Instant::now());
        let reports = futures::stream::iter(1..).then(move |second: u64| async move {
            sleep(Duration::from_secs(1)).await;
            let received_bytes = second * bytes_per_s;
            HopReport::Progress {
                vendor,
                received_bytes,
            }
        });
        let mut received = 0;
        let outcome = wait_for_outcome(vendor, 1 << 20, reports.boxed(), |bytes| received = bytes).await;
        assert!(matches!(outcome, Err(ChunkRejection::Link(_))));
        assert!(received > 0);
        began.elapsed().as_secs()
    }

    #[tokio::test]
    async fn target_cannot_inflate_the_heartbeat() {
        let vendor = VendorId(2);
        let refusal = ChunkRejection::Devices("é".repeat(100_000));
        let reports = futures::stream::iter([HopReport::Failed {
            vendor,
            from: None,
            refusal,
        }]);
        let outcome = wait_for_outcome(vendor, 1, reports.boxed(), drop).await;
        assert!(outcome.is_err_and(|refusal| refusal.to_string().len() < 2048));
    }

    #[tokio::test(start_paused = true)]
    async fn move_is_aborted_only_when_progress_stalls() {
        assert_eq!(aborted_after(4096).await, 256 + 120);
        assert_eq!(aborted_after(10).await, 120);
        assert_eq!(aborted_after(1 << 30).await, 121);
    }
}
