//! Reads the copies that are about to be moved into the page cache, in disk order.
//!
//! Many moves run at once, and each reads at the pace of its network stream, so a spinning disk would seek for
//! every part. A move therefore first queues its records here. In the device's turns, one task sweeps over the
//! queued records like an elevator, and reads through gaps that cost less than a seek. The move then streams
//! and verifies its copy as usual, from the cache, so a batch needs no heap memory.
//!
//! A prefetch affects only speed. If it fails, or its pages are evicted, the move's own read goes to the disk
//! and reports any error.

use super::Storage;
use super::device::monitor::Monitor;
use super::device::time_share::Priority;
use super::device::{Device, Location, Wait};
use super::devices::OpenDevice;
use crate::error::DeviceError;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;
use ullage_model::ids::CopyId;
use ullage_model::limits::BLOCK_BYTES;

/// A spinning disk reads this much in the time of one seek.
const GAP_BYTES_MAX: u64 = 1_200_000;
/// The size of one read from a device that cannot prefetch.
const BUFFER_BYTES: usize = 256 * 1024;
/// A turn ends after the time that its bytes take at this rate, even if scattered records have filled it less.
const BYTES_PER_MS: u64 = 150_000;

/// Each receiver completes when a record has been read. Dropping it cancels the read.
pub(super) type QueuedReads = Vec<oneshot::Receiver<()>>;

impl Storage {
    /// Returns when the devices of `copy` have read it.
    pub(crate) async fn prefetch(self: &Arc<Self>, copy: CopyId, priority: Priority) {
        futures::future::join_all(self.queue_reads(copy, priority).await).await;
    }

    pub(super) async fn queue_reads(self: &Arc<Self>, copy: CopyId, priority: Priority) -> QueuedReads {
        let Ok(Some(entry)) = self.lookup(copy).await else {
            return Vec::new();
        };
        let mut reads = Vec::new();
        for (_, piece) in &entry.pieces {
            if let Ok(opened) = self.devices.get(piece.device) {
                reads.push(opened.move_reader.push(&opened, piece.location(), priority));
            }
        }
        reads
    }
}

/// The records that one device has to read. The moves in flight bound their number.
#[derive(Default)]
pub(super) struct MoveReader(Mutex<Queue>);

#[derive(Default)]
struct Queue {
    /// Dropping a sender resumes its move.
    records: BTreeMap<Location, Vec<oneshot::Sender<()>>>,
    last_read: Location,
    /// The priority of the latest request, or `None` while the task is not running.
    priority: Option<Priority>,
}

/// Neighbouring records, with the short gaps before and between them.
struct Read {
    segment: u64,
    range: Range<u64>,
    waiters: Vec<oneshot::Sender<()>>,
}

impl MoveReader {
    fn push(
        self: &Arc<Self>,
        device: &OpenDevice,
        record: Location,
        priority: Priority,
    ) -> oneshot::Receiver<()> {
        let (waiter, read) = oneshot::channel();
        let mut queue = self.0.lock();
        let waiters = queue.records.entry(record).or_default();
        waiters.retain(|waiter| !waiter.is_closed());
        waiters.push(waiter);
        if queue.priority.replace(priority).is_none() {
            let reading = Arc::clone(self).run(Arc::clone(&device.monitor));
            device.supervisor.spawn_detached("move reader", Box::pin(reading));
        }
        read
    }

    async fn run(self: Arc<Self>, monitor: Arc<Monitor>) {
        while let Some(priority) = self.priority_or_stop() {
            let _turn = monitor.turn(priority).await;
            let bytes = monitor.time_share.turn_bytes();
            let this = Arc::clone(&self);
            // The waiters are kept outside the call, which never returns if the device hangs.
            let waiters = Arc::new(Mutex::new(Vec::new()));
            let served = Arc::clone(&waiters);
            if let Err(error) = monitor
                .call(move |device| this.read_batch(device, bytes, &served))
                .await
            {
                tracing::debug!(%error, "cannot prefetch copies; each move reads its own");
                self.0.lock().records.clear();
            }
            // The moves resume together, so that their targets can write them with one sync.
            waiters.lock().clear();
        }
    }

    fn priority_or_stop(&self) -> Option<Priority> {
        let mut queue = self.0.lock();
        if queue.records.is_empty() {
            queue.priority = None;
        }
        queue.priority
    }

    fn read_batch(
        &self,
        device: &dyn Device,
        mut bytes: u64,
        served: &Mutex<Vec<oneshot::Sender<()>>>,
    ) -> Result<(), DeviceError> {
        let end = Instant::now() + Duration::from_millis(bytes / BYTES_PER_MS);
        let gap_bytes = if device.is_spinning() {
            GAP_BYTES_MAX
        } else {
            BLOCK_BYTES
        };
        while bytes > 0 && Instant::now() < end {
            let Some(Read {
                segment,
                range,
                waiters,
            }) = self.0.lock().next_read(bytes, gap_bytes)
            else {
                break;
            };
            if waiters.iter().all(oneshot::Sender::is_closed) {
                continue;
            }
            served.lock().extend(waiters);
            bytes = bytes.saturating_sub(range.end - range.start);
            if device.prefetch(segment, range.clone(), range.end)? {
                continue;
            }
            for offset in range.clone().step_by(BUFFER_BYTES) {
                let length =
                    usize::try_from(range.end - offset).map_or(BUFFER_BYTES, |left| left.min(BUFFER_BYTES));
                device.read(segment, offset, length, Wait::ForMedium)?;
            }
        }
        Ok(())
    }
}

impl Queue {
    /// Takes the next record after the last one that was read, or else the first, and its neighbours until they
    /// span `bytes`.
    fn next_read(&mut self, bytes: u64, gap_bytes: u64) -> Option<Read> {
        let end_of = |record: Location| u64::from(record.offset) + u64::from(record.bytes);
        let is_near = |last: Location, next: Location| {
            next.segment == last.segment
                && (end_of(last)..=end_of(last) + gap_bytes).contains(&next.offset.into())
        };
        let (&first, _) = self.records.range(self.last_read..).chain(&self.records).next()?;
        let start = if is_near(self.last_read, first) {
            end_of(self.last_read)
        } else {
            first.offset.into()
        };
        let mut waiters = self.records.remove(&first)?;
        self.last_read = first;
        while end_of(self.last_read) - start < bytes
            && let Some((&next, _)) = self.records.range(self.last_read..).next()
            && is_near(self.last_read, next)
        {
            waiters.extend(self.records.remove(&next)?);
            self.last_read = next;
        }
        Some(Read {
            segment: first.segment,
            range: start..end_of(self.last_read),
            waiters,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{Location, Queue};

    #[test]
    fn sweeps_in_disk_order_and_reads_through_short_gaps() {
        let at = |segment, offset| Location {
            segment,
            offset,
            bytes: 100,
        };
        let records = [at(2, 0), at(1, 0), at(1, 9_000_000), at(1, 5000), at(1, 3000)];
        let mut queue = Queue {
            records: records.into_iter().map(|record| (record, Vec::new())).collect(),
            last_read: at(1, 1000),
            priority: None,
        };
        let reads =
            std::iter::from_fn(|| queue.next_read(1 << 24, 1 << 20)).map(|read| (read.segment, read.range));
        assert_eq!(
            Vec::from_iter(reads),
            [
                (1, 1100..5100),
                (1, 9_000_000..9_000_100),
                (2, 0..100),
                (1, 0..100)
            ]
        );
    }
}
