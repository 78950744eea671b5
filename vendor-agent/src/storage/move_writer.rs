//! Collects the pieces of moved copies, and passes them to the device writer in batches: one turn and one sync
//! each. Clients' pieces go to the writer directly, so they wait for at most one batch.
//!
//! No client waits for a move, so a batch that is not full waits for the moves that are still arriving. That
//! wait is limited to a multiple of the device's last write, because a fast device gains little from it.
//! Copies arrive in bursts, so a spinning disk also waits briefly for those that the leader has announced, until it
//! has half of them. The other half keeps the sources busy during the write.

use super::device::monitor::Monitor;
use super::device::record::PieceHeader;
use super::device::time_share::Priority;
use super::devices::OpenDevice;
use super::writer::{DeviceWriter, PutCallback, WriteJob};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, timeout, timeout_at};

/// A batch waits for at most this many times the duration of the previous one, and at most [`WAIT_MAX`].
const WAIT_FACTOR: u32 = 8;
const WAIT_MAX: Duration = Duration::from_millis(750);
/// How long a batch waits for announced copies while none arrives: about one turn of a source.
const BURST_GAP: Duration = Duration::from_millis(250);
/// How long a spinning disk waits for copies that nothing has announced, such as those of a conversion. A sync takes longer.
const SHORT_GAP: Duration = Duration::from_millis(25);
/// After this time a batch is written without a turn. A stuck read may hold it, and the watchdog times only writes.
const TURN_TIMEOUT: Duration = Duration::from_secs(5);

/// Counts the moved copies that a vendor is receiving or rebuilding.
#[derive(Default)]
pub(crate) struct Arrivals {
    count: AtomicUsize,
    announced_bytes: AtomicU64,
    changed: Notify,
}

/// One of the [`Arrivals`], until it is submitted or dropped.
pub(crate) struct Arrival {
    arrivals: Arc<Arrivals>,
    priority: Priority,
    has_ended: AtomicBool,
}

/// A piece of a moved copy.
struct ArrivedPiece {
    header: PieceHeader,
    payload: Vec<Bytes>,
    done: PutCallback,
}

/// The pieces that wait for one device. The intake memory bounds them.
#[derive(Default)]
pub(super) struct MoveWriter(Mutex<Queue>);

#[derive(Default)]
struct Queue {
    pieces: VecDeque<ArrivedPiece>,
    bytes: u64,
    last_write: Duration,
    /// The priority of the latest piece, or `None` while the task is not running.
    priority: Option<Priority>,
}

impl Arrivals {
    /// Sets the bytes per device that other vendors have been ordered to send in batched moves.
    pub(crate) fn announce(&self, bytes: u64) {
        if self.announced_bytes.swap(bytes, Ordering::SeqCst) > bytes {
            self.changed.notify_waiters();
        }
    }

    pub(crate) fn begin(self: &Arc<Self>, priority: Priority) -> Arrival {
        self.count.fetch_add(1, Ordering::SeqCst);
        Arrival {
            arrivals: Arc::clone(self),
            priority,
            has_ended: AtomicBool::new(false),
        }
    }
}

impl Arrival {
    /// Queues the copy's pieces for the next batch of `device`.
    pub(crate) fn submit(&self, device: &OpenDevice, jobs: Vec<WriteJob>) {
        let mut queue = device.move_writer.0.lock();
        for job in jobs {
            match job {
                WriteJob::Put {
                    header,
                    payload,
                    done,
                } => {
                    queue.bytes += header.payload_bytes();
                    queue.pieces.push_back(ArrivedPiece {
                        header,
                        payload,
                        done,
                    });
                }
                other => device.writer.submit(other),
            }
        }
        if queue.priority.replace(self.priority).is_none() {
            let writing = Arc::clone(&device.move_writer).run(
                Arc::clone(&device.monitor),
                Arc::clone(&device.writer),
                Arc::clone(&self.arrivals),
                device.device.is_spinning(),
            );
            device.supervisor.spawn_detached("move writer", Box::pin(writing));
        }
        drop(queue);
        self.end();
    }

    fn end(&self) {
        if !self.has_ended.swap(true, Ordering::SeqCst) {
            self.arrivals.count.fetch_sub(1, Ordering::SeqCst);
            self.arrivals.changed.notify_waiters();
        }
    }
}

impl Drop for Arrival {
    fn drop(&mut self) {
        self.end();
    }
}

impl MoveWriter {
    pub(super) fn queued_bytes(&self) -> u64 {
        self.0.lock().bytes
    }

    async fn run(
        self: Arc<Self>,
        monitor: Arc<Monitor>,
        writer: Arc<DeviceWriter>,
        arrivals: Arc<Arrivals>,
        is_spinning: bool,
    ) {
        while let Some(priority) = self.priority_or_stop() {
            self.wait_for_batch(&arrivals, monitor.time_share.turn_bytes(), is_spinning)
                .await;
            let _turn = timeout(TURN_TIMEOUT, monitor.turn(priority)).await;
            let started_at = Instant::now();
            let (unfinished, mut finished) = mpsc::channel(1);
            writer.submit_all(
                self.take_batch(monitor.time_share.turn_bytes(), &unfinished),
                None,
            );
            drop(unfinished);
            finished.recv().await;
            self.0.lock().last_write = started_at.elapsed();
        }
    }

    fn priority_or_stop(&self) -> Option<Priority> {
        let mut queue = self.0.lock();
        if queue.pieces.is_empty() {
            queue.priority = None;
        }
        queue.priority
    }

    async fn wait_for_batch(&self, arrivals: &Arrivals, bytes: u64, is_spinning: bool) {
        let started_at = Instant::now();
        let arrival_wait = self.0.lock().last_write * WAIT_FACTOR;
        loop {
            let changed = arrivals.changed.notified();
            let queued = self.queued_bytes();
            let mut wait = Duration::ZERO;
            if arrivals.count.load(Ordering::SeqCst) > 0 {
                wait = arrival_wait;
            }
            if is_spinning {
                wait = wait.max(started_at.elapsed() + SHORT_GAP);
            }
            if is_spinning && queued < arrivals.announced_bytes.load(Ordering::SeqCst) / 2 {
                wait = wait.max(started_at.elapsed() + BURST_GAP);
            }
            let is_ready = queued >= bytes || wait.is_zero();
            if is_ready
                || timeout_at(started_at + wait.min(WAIT_MAX), changed)
                    .await
                    .is_err()
            {
                return;
            }
        }
    }

    /// Returns the jobs that fill `limit` bytes. Each holds a clone of `unfinished` until it is done.
    fn take_batch(&self, limit: u64, unfinished: &mpsc::Sender<()>) -> Vec<WriteJob> {
        let mut queue = self.0.lock();
        let mut bytes = 0;
        let fitting = queue.pieces.iter().take_while(|piece| {
            let has_space = bytes < limit;
            bytes += piece.header.payload_bytes();
            has_space
        });
        let count = fitting.count();
        let mut pieces: Vec<ArrivedPiece> = queue.pieces.drain(..count).collect();
        queue.bytes -= pieces
            .iter()
            .map(|piece| piece.header.payload_bytes())
            .sum::<u64>();
        drop(queue);
        // This restores the order in which the chunks were uploaded, and in which clients read them.
        pieces.sort_by_key(|piece| (piece.header.copy.chunk, piece.header.first_frame));
        let job = |ArrivedPiece {
                       header,
                       payload,
                       done,
                   }| {
            let unfinished = unfinished.clone();
            WriteJob::Put {
                header,
                payload,
                done: Box::new(move |result| {
                    done(result);
                    drop(unfinished);
                }),
            }
        };
        pieces.into_iter().map(job).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::{Arrivals, BURST_GAP, Instant, MoveWriter};

    #[tokio::test(start_paused = true)]
    async fn only_a_spinning_disk_waits_for_announced_copies() {
        let (writer, arrivals) = (MoveWriter::default(), Arrivals::default());
        writer.0.lock().bytes = 10;
        for (announced, is_spinning, waits) in [(100, true, true), (100, false, false), (20, true, false)] {
            arrivals.announce(announced);
            let started_at = Instant::now();
            writer.wait_for_batch(&arrivals, 1000, is_spinning).await;
            assert_eq!(started_at.elapsed() >= BURST_GAP, waits);
        }
    }
}
