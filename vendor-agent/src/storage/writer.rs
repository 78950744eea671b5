//! The device writer: one worker per device that collects the writes of many callers, makes them durable as
//! one group, adds them to the local FAT and then notifies the callers. It does not interpret the records for
//! their senders.
//!
//! A group contains either new pieces, or control records, or a single compaction job. If the index fails,
//! the writer rejects all further jobs, because the device then has durable records that only a replay can
//! add to the index. If the device hangs, [`DeviceWriter::abort`] fails all jobs, including those that are
//! being written, so that their callers can use another device.

mod schedule;

use super::devices::{DeviceLinks, DeviceParts};
use crate::error::{AgentError, DeviceError};
use crate::metrics::{DeviceErrorKind, Metrics};
use crate::storage::device::monitor::{Monitor, unresponsive};
use crate::storage::device::record::{PieceHeader, Record, RecordBody};
use crate::storage::device::{Device, DurableBatch, Location, WritePurpose};
use crate::storage::local_fat::{IndexUpdate, LocalFat};
use crate::storage::worker::Worker;
use crate::workers::Workers;
use bytes::Bytes;
use parking_lot::Mutex;
use schedule::Schedule;
pub use schedule::UploadChunk;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, AtomicU64, Ordering};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;
use ullage_model::ids::Epoch;

/// Called by the writer with the result of writing a piece. It must not block.
pub type PutCallback = Box<dyn FnOnce(Result<Location, DeviceError>) + Send>;

/// A piece that compaction rewrites.
#[derive(Clone, Debug)]
pub struct MovedPiece {
    pub header: PieceHeader,
    /// The current location of the piece.
    pub from: Location,
    /// The record's payload, exactly as it is stored.
    pub payload: Bytes,
}

/// A write request.
pub enum WriteJob {
    /// A new piece.
    Put {
        header: PieceHeader,
        payload: Vec<Bytes>,
        /// Called when the piece is durable and in the local FAT.
        done: PutCallback,
    },
    /// A control record, which is any record other than a piece.
    Control {
        body: RecordBody,
        /// The record's effect on the index.
        update: IndexUpdate,
        /// Notified when the record is durable and in the local FAT.
        done: oneshot::Sender<Result<(), DeviceError>>,
    },
    /// Pieces to rewrite, unless they have become dead in the meantime.
    Move {
        pieces: Vec<MovedPiece>,
        /// Notified when the pieces are durable and in the local FAT.
        done: oneshot::Sender<Result<(), DeviceError>>,
    },
}

#[derive(Default)]
struct Queue {
    schedule: Schedule,
    /// The completions of the group that is being written. They are kept here so that [`DeviceWriter::abort`]
    /// can reach them.
    writing: Option<Vec<Completion>>,
    stopping: bool,
}

/// The write queue of one device.
pub struct DeviceWriter {
    device: Arc<dyn Device>,
    monitor: Arc<Monitor>,
    fat: Arc<LocalFat>,
    epoch: Arc<AtomicU16>,
    queue: Mutex<Queue>,
    wake: Notify,
    workers: Workers,
    queued_bytes: AtomicU64,
    stored_bytes: AtomicU64,
    index_failure: Mutex<Option<String>>,
    links: Arc<DeviceLinks>,
    metrics: Arc<Metrics>,
}

impl DeviceWriter {
    /// Starts the writer for `device`. Its worker exits after [`DeviceWriter::stop`].
    ///
    /// # Errors
    /// Fails if the worker cannot be started.
    pub fn start(
        device: Arc<dyn Device>,
        monitor: Arc<Monitor>,
        links: Arc<DeviceLinks>,
        parts: &DeviceParts,
    ) -> Result<(Arc<Self>, Worker), AgentError> {
        let name = format!("writer-{}", device.id().0);
        let writer = Arc::new(Self {
            device,
            monitor,
            fat: Arc::clone(&parts.fat),
            epoch: Arc::clone(&parts.epoch),
            queue: Mutex::default(),
            wake: Notify::new(),
            workers: parts.workers,
            queued_bytes: AtomicU64::new(0),
            stored_bytes: AtomicU64::new(0),
            index_failure: Mutex::default(),
            links,
            metrics: Arc::clone(&parts.metrics),
        });
        let runner = Arc::clone(&writer);
        let worker = Worker::start(parts.workers, &parts.supervisor, name, async move {
            runner.run().await
        })?;
        Ok((writer, worker))
    }

    /// Queues a job. The queue has no limit of its own: pieces are limited by the ingest memory, and other
    /// jobs by the protocol's batch sizes.
    pub fn submit(&self, job: WriteJob) {
        self.submit_all(vec![job], None);
    }

    /// Queues jobs of one kind, which are written contiguously and share a sync. If they are the pieces of an
    /// upload's `chunk`, they are stored next to its other chunks where possible.
    pub fn submit_all(&self, jobs: Vec<WriteJob>, chunk: Option<UploadChunk>) {
        let bytes: usize = jobs.iter().map(job_bytes).sum();
        let mut queue = self.queue.lock();
        if queue.stopping {
            drop(queue);
            jobs.into_iter().for_each(|job| reject(job, &self.stopped()));
            return;
        }
        self.queued_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        queue.schedule.push(jobs, chunk);
        drop(queue);
        self.wake.notify_one();
    }

    /// Returns the number of bytes waiting to be written.
    #[must_use]
    pub fn queued_bytes(&self) -> u64 {
        self.queued_bytes.load(Ordering::Relaxed)
    }

    /// Returns the total size of the new pieces that this writer has written.
    #[must_use]
    pub fn stored_bytes(&self) -> u64 {
        self.stored_bytes.load(Ordering::Relaxed)
    }

    /// Returns the index error that has stopped this writer, if any. A full disk is not such an error: the
    /// index becomes degraded and later recovers.
    #[must_use]
    pub fn index_failure(&self) -> Option<String> {
        self.index_failure.lock().clone()
    }

    /// Stops the worker once the queue is empty. Later jobs are rejected.
    pub fn stop(&self) {
        self.queue.lock().stopping = true;
        self.wake.notify_one();
    }

    /// Fails all waiting jobs, including those being written, because the device is hung. Their callers
    /// release their memory and use other devices. If the blocked write completes later, its records are
    /// found by the replay when the device returns.
    pub fn abort(&self) {
        let mut queue = self.queue.lock();
        queue.stopping = true;
        let mut schedule = std::mem::take(&mut queue.schedule);
        let writing = queue.writing.take();
        drop(queue);
        let error = self.stopped();
        for done in writing.into_iter().flatten() {
            done.complete(Err(error.clone()));
        }
        schedule.release_all();
        for job in std::iter::from_fn(|| schedule.take_group()).flatten() {
            self.queued_bytes
                .fetch_sub(job_bytes(&job) as u64, Ordering::Relaxed);
            reject(job, &error);
        }
        self.wake.notify_one();
        self.links.failed(self.device.id());
    }

    fn stopped(&self) -> DeviceError {
        let device = self.device.id();
        if self.monitor.is_hung() {
            return unresponsive(device);
        }
        DeviceError::Gone {
            device,
            reason: "the agent is shutting down".to_owned(),
        }
    }

    /// Returns the error that currently prevents writes, if any.
    fn write_blocker(&self) -> Option<DeviceError> {
        let device = self.device.id();
        match self.index_failure() {
            Some(reason) => Some(DeviceError::Poisoned { device, reason }),
            None => self.fat.is_backlogged().then_some(DeviceError::Full { device }),
        }
    }

    async fn run(&self) {
        while let Some(group) = self.next_group().await {
            let bytes: usize = group.iter().map(job_bytes).sum();
            if let Some(error) = self.write_blocker() {
                group.into_iter().for_each(|job| reject(job, &error));
            } else {
                self.write(group).await;
            }
            self.queued_bytes.fetch_sub(bytes as u64, Ordering::Relaxed);
            self.links.group_ended();
        }
    }

    /// Waits for the next group of jobs. Returns `None` once the writer is stopped and the queue is empty.
    async fn next_group(&self) -> Option<Vec<WriteJob>> {
        loop {
            let due = {
                let mut queue = self.queue.lock();
                if queue.stopping {
                    queue.schedule.release_all();
                }
                let due = queue.schedule.release_overdue(Instant::now());
                let group = queue.schedule.take_group();
                if group.is_some() || queue.stopping {
                    return group;
                }
                due
            };
            match due {
                Some(due) => tokio::time::timeout_at(due, self.wake.notified())
                    .await
                    .unwrap_or_default(),
                None => self.wake.notified().await,
            }
        }
    }

    async fn write(&self, group: Vec<WriteJob>) {
        let epoch = Epoch(self.epoch.load(Ordering::Relaxed));
        let mut records = Vec::with_capacity(group.len());
        let mut updates = Vec::with_capacity(group.len());
        let mut completions = Vec::with_capacity(group.len());
        let mut purpose = WritePurpose::Maintenance;
        for job in group {
            match job {
                WriteJob::Put {
                    header,
                    payload,
                    done,
                } => {
                    purpose = WritePurpose::Store;
                    records.push(Record {
                        epoch,
                        body: RecordBody::Piece(header, payload),
                    });
                    updates.push(IndexUpdate::NewPiece(header));
                    completions.push(Completion::Put(done));
                }
                WriteJob::Control { body, update, done } => {
                    records.push(Record { epoch, body });
                    updates.push(update);
                    completions.push(Completion::Channel(done));
                }
                WriteJob::Move { pieces, done } => {
                    for piece in pieces {
                        if !self.is_current(&piece) {
                            continue;
                        }
                        let body = RecordBody::Piece(piece.header, vec![piece.payload]);
                        records.push(Record { epoch, body });
                        updates.push(IndexUpdate::MovedPiece(piece.header, piece.from));
                    }
                    completions.push(Completion::Channel(done));
                }
            }
        }
        {
            let mut queue = self.queue.lock();
            if self.monitor.is_hung() {
                drop(queue);
                return completions
                    .into_iter()
                    .for_each(|done| done.complete(Err(self.stopped())));
            }
            queue.writing = Some(completions);
        }
        let durable = self.write_records(&records, purpose).await;
        // After an abort, the pieces may have been stored on another device, and the index must keep pointing
        // there.
        let Some(completions) = self.queue.lock().writing.take() else {
            return;
        };
        let indexed = durable
            .and_then(|durable| durable.map_or(Ok(Vec::new()), |durable| self.index(durable, updates)));
        match indexed {
            Ok(locations) => {
                for (index, done) in completions.into_iter().enumerate() {
                    done.complete(Ok(locations.get(index).copied().unwrap_or_default()));
                }
            }
            Err(error) => {
                if !matches!(error, DeviceError::Full { .. }) {
                    self.metrics
                        .count_device_error(self.device.id(), DeviceErrorKind::Write);
                }
                completions
                    .into_iter()
                    .for_each(|done| done.complete(Err(error.clone())));
                self.links.failed(self.device.id());
            }
        }
    }

    /// Returns `None` if there are no records.
    async fn write_records(
        &self,
        records: &[Record],
        purpose: WritePurpose,
    ) -> Result<Option<DurableBatch>, DeviceError> {
        if records.is_empty() {
            return Ok(None);
        }
        let started_at = Instant::now();
        self.simulate_flush_delay().await;
        let durable = self.monitor.write(|| self.device.put_batch(records, purpose))?;
        self.simulate_flush_delay().await;
        let took = started_at.elapsed();
        let bytes = durable.locations.iter().map(|it| u64::from(it.bytes)).sum();
        self.queue.lock().schedule.group_written(bytes, took);
        if purpose == WritePurpose::Store {
            self.stored_bytes.fetch_add(bytes, Ordering::Relaxed);
        }
        self.metrics.group_written(records.len(), took);
        Ok(Some(durable))
    }

    fn index(&self, durable: DurableBatch, updates: Vec<IndexUpdate>) -> Result<Vec<Location>, DeviceError> {
        let entries: Vec<(Location, IndexUpdate)> = durable.locations.iter().copied().zip(updates).collect();
        match self.fat.apply(self.device.id(), &entries, durable.end) {
            Ok(dead) => {
                if !dead.is_empty() {
                    self.links.records_died(dead);
                }
                if durable.locations.iter().any(|location| location.offset == 0) {
                    self.links.segment_started(self.device.id());
                }
                Ok(durable.locations)
            }
            Err(error) => {
                let reason = error.to_string();
                tracing::error!(device = %self.device.id(), reason, "index update failed; the device accepts no more writes");
                *self.index_failure.lock() = Some(reason.clone());
                Err(DeviceError::Poisoned {
                    device: self.device.id(),
                    reason,
                })
            }
        }
    }

    /// Sleeps for half of the simulated flush time. It is called once before the write and once before the
    /// acknowledgement.
    async fn simulate_flush_delay(&self) {
        if let Some(flush) = self.workers.simulated_flush_time() {
            tokio::time::sleep(flush / 2).await;
        }
    }

    fn is_current(&self, piece: &MovedPiece) -> bool {
        // After an error the piece stays where it is, which keeps its segment from being removed.
        matches!(
            self.fat.is_live(self.device.id(), piece.from, &piece.header),
            Ok(true)
        )
    }
}

enum Completion {
    Put(PutCallback),
    Channel(oneshot::Sender<Result<(), DeviceError>>),
}

impl Completion {
    fn complete(self, result: Result<Location, DeviceError>) {
        match self {
            Self::Put(done) => done(result),
            Self::Channel(done) => {
                // The caller may have stopped waiting.
                let _ = done.send(result.map(drop));
            }
        }
    }
}

pub(crate) fn reject(job: WriteJob, error: &DeviceError) {
    match job {
        WriteJob::Put { done, .. } => done(Err(error.clone())),
        WriteJob::Control { done, .. } | WriteJob::Move { done, .. } => {
            Completion::Channel(done).complete(Err(error.clone()))
        }
    }
}

fn job_bytes(job: &WriteJob) -> usize {
    match job {
        WriteJob::Put { payload, .. } => payload.iter().map(Bytes::len).sum(),
        WriteJob::Control { .. } => 0,
        WriteJob::Move { pieces, .. } => pieces.iter().map(|piece| piece.payload.len()).sum(),
    }
}
