//! Everything that the vendor stores on disk: the data directory, the devices with their segments, and the
//! local FAT, which indexes the segments. Only [`device`] and [`local_fat`] access files.
//!
//! Each device has a writer (`writer`) and a compactor (`compact`). The writer makes a group of records
//! durable, adds it to the index and only then acknowledges it. The `signer` signs the receipts after each
//! group. This layer does not use the network or the metadata service.

mod capacity;
mod compact;
pub(crate) mod configured_devices;
pub(crate) mod damage;
pub(crate) mod delete;
pub mod device;
pub(crate) mod devices;
pub(crate) mod disk_opening;
pub(crate) mod idleness;
pub(crate) mod listing;
pub mod local_fat;
mod matching;
mod move_reader;
pub(crate) mod move_writer;
pub(crate) mod opening;
pub(crate) mod scrub_inbox;
pub(crate) mod signer;
mod source_shards;
mod worker;
pub(crate) mod writer;

use crate::config::Config;
use crate::error::{AgentError, DeviceError};
use crate::metrics::Metrics;
use crate::workers::Workers;
use damage::Damage;
use device::Wait;
use device::data_dir::DataDir;
use device::record::RecordBody;
use device::time_share::{Priority, Turn};
use devices::{DeviceParts, DeviceToStart, Devices};
use local_fat::{CopyEntry, IndexUpdate, LocalFat, LookupError};
use parking_lot::Mutex;
use signer::Signer;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicU16;
use tokio::sync::{Notify, oneshot};
use ullage_model::fat::rows::{DeviceReport, DeviceState};
use ullage_model::ids::{CopyId, DeviceId, LeaseId};
use ullage_protocol::chunk::ChunkRejection;
use ullage_protocol::device_faults::{DeviceFault, DeviceFaultReport, WIPE_FAILURE};
use ullage_transport::supervisor::Supervisor;
use worker::Worker;
use writer::WriteJob;

/// The open disks and their workers. Every task that needs a disk holds a reference to this, so the workers
/// keep running and the data directory stays locked until the last such task has finished.
pub(crate) struct Storage {
    pub(crate) data_dir: Mutex<DataDir>,
    pub(crate) fat: Arc<LocalFat>,
    pub(crate) devices: Devices,
    pub(crate) signer: Arc<Signer>,
    pub(crate) damage: Damage,
    pub(crate) arrivals: Arc<move_writer::Arrivals>,
    pub(crate) source_shards: Mutex<source_shards::SourceShards>,
    /// The epoch that is written into new records.
    pub(crate) epoch: Arc<AtomicU16>,
    pub(crate) workers: Workers,
    report: Arc<Notify>,
    metrics: Arc<Metrics>,
}

impl Storage {
    /// Starts the workers of `devices`, which must already have been replayed into `fat`.
    /// `report` requests a heartbeat.
    pub(crate) fn start(
        data_dir: DataDir,
        fat: Arc<LocalFat>,
        devices: Vec<DeviceToStart>,
        config: &Config,
        workers: Workers,
        report: Arc<Notify>,
        metrics: Arc<Metrics>,
    ) -> Result<Self, AgentError> {
        let identity = data_dir.identity()?;
        let supervisor = Supervisor::default();
        let signer = Arc::new(Signer::new(data_dir.key().clone(), Arc::clone(&metrics)));
        if let Some((cluster, vendor)) = identity {
            signer.set_identity(cluster, vendor);
        }
        let epoch = Arc::new(AtomicU16::new(data_dir.incarnation().epoch.0));
        let parts = DeviceParts {
            fat: Arc::clone(&fat),
            epoch: Arc::clone(&epoch),
            signer: Arc::clone(&signer),
            report: Arc::clone(&report),
            metrics: Arc::clone(&metrics),
            compact_rate: config.compact_rate,
            is_read_only: config.is_read_only,
            supervisor,
            workers,
        };
        Ok(Self {
            devices: Devices::start(devices, parts)?,
            data_dir: Mutex::new(data_dir),
            fat,
            signer,
            arrivals: Arc::default(),
            source_shards: Mutex::default(),
            damage: Damage::new(Arc::clone(&report), Arc::clone(&metrics)),
            epoch,
            workers,
            report,
            metrics,
        })
    }

    /// Runs `work` in a context where it may block.
    pub(crate) async fn blocking<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> Result<T, AgentError> {
        let storage = Arc::clone(self);
        self.workers.blocking(move || work(&storage)).await
    }

    /// Runs `write` on the locked data directory, in a context where it may block.
    pub(crate) async fn save(
        self: &Arc<Self>,
        write: impl FnOnce(&mut DataDir) -> Result<(), AgentError> + Send + 'static,
    ) -> Result<(), AgentError> {
        self.blocking(move |storage| write(&mut storage.data_dir.lock()))
            .await?
    }

    /// See [`Devices::reports`].
    pub(crate) async fn device_reports(self: &Arc<Self>) -> Result<Vec<DeviceReport>, AgentError> {
        self.blocking(|storage| storage.devices.reports()).await
    }

    /// Returns the faults for a heartbeat that reports `devices`. May block.
    pub(crate) fn faults(&self, devices: &[DeviceReport], offline_copies: u64) -> DeviceFaultReport {
        let fault = |report: &DeviceReport| {
            let cause = match report.state {
                DeviceState::Healthy if self.damage.withholds_receipts(report.device) => {
                    WIPE_FAILURE.to_owned()
                }
                DeviceState::Healthy => return None,
                _ => self.devices.fault_cause(report.device)?,
            };
            let paths = self.data_dir.lock().device_paths();
            let (device, path) = paths.into_iter().find(|(id, _)| *id == report.device)?;
            Some(DeviceFault {
                device,
                path: path.display().to_string(),
                cause,
            })
        };
        DeviceFaultReport {
            devices: devices.iter().filter_map(fault).collect(),
            offline_copies,
            shortage: self.devices.recent_shortage(),
            index_damage: self.fat.damage(),
        }
    }

    /// See [`Devices::gone`].
    pub(crate) async fn gone_devices(self: &Arc<Self>) -> Result<BTreeSet<DeviceId>, AgentError> {
        self.blocking(|storage| storage.devices.gone()).await
    }

    /// See [`LocalFat::list`].
    pub(crate) async fn list(
        self: &Arc<Self>,
        after: Option<CopyId>,
        limit: usize,
    ) -> Result<Vec<CopyEntry>, AgentError> {
        self.blocking(move |storage| storage.fat.list(after, limit))
            .await?
    }

    /// See [`LocalFat::list_lease`].
    pub(crate) async fn list_lease(
        self: &Arc<Self>,
        lease: LeaseId,
        after: Option<CopyId>,
        limit: usize,
    ) -> Result<Vec<CopyEntry>, AgentError> {
        self.blocking(move |storage| storage.fat.list_lease(lease, after, limit))
            .await?
    }

    /// Returns the local FAT's entry for `copy` without blocking the caller's thread.
    pub(crate) async fn lookup(self: &Arc<Self>, copy: CopyId) -> Result<Option<CopyEntry>, ChunkRejection> {
        match self.fat.lookup(copy, Wait::Never) {
            Ok(entry) => return Ok(entry),
            Err(LookupError::WouldWait) => {}
            Err(error) => return Err(ChunkRejection::Devices(error.to_string())),
        }
        match self
            .blocking(move |storage| storage.fat.lookup(copy, Wait::ForMedium))
            .await
        {
            Ok(Ok(entry)) => Ok(entry),
            Ok(Err(error)) => Err(ChunkRejection::Devices(error.to_string())),
            Err(error) => Err(ChunkRejection::Devices(error.to_string())),
        }
    }

    /// [`Storage::lookup`] with the error type of background tasks.
    pub(crate) async fn find(self: &Arc<Self>, copy: CopyId) -> Result<Option<CopyEntry>, AgentError> {
        let entry = self.lookup(copy).await;
        entry.map_err(|error| AgentError::Index(error.to_string()))
    }

    /// Waits for a routine turn on the first device of `copy`. If there is no such device, the read reports why.
    pub(crate) async fn turn_to_read(self: &Arc<Self>, copy: CopyId) -> Option<Turn> {
        let device = self.lookup(copy).await.ok()??.pieces.first()?.1.device;
        let monitor = Arc::clone(&self.devices.get(device).ok()?.monitor);
        monitor.turn(Priority::Routine).await
    }

    /// Queues a control record, which is any record other than a piece. Pass the result to [`wait_control`].
    pub(crate) fn submit_control(
        &self,
        device: DeviceId,
        body: RecordBody,
        update: IndexUpdate,
    ) -> Result<oneshot::Receiver<Result<(), DeviceError>>, AgentError> {
        let (done, written) = oneshot::channel();
        self.devices
            .get(device)?
            .writer
            .submit(WriteJob::Control { body, update, done });
        Ok(written)
    }

    /// Stops the workers after they have written all queued records, and flushes the index. Blocks.
    fn close(&self) {
        self.devices.stop().into_iter().for_each(Worker::join);
        self.fat.flush();
    }

    /// Like [`Storage::close`], for callers that must not block.
    pub(crate) async fn shut_down(self: &Arc<Self>) -> Result<(), AgentError> {
        self.join_workers(self.devices.stop()).await?;
        self.blocking(|storage| storage.fat.flush()).await
    }

    /// Waits for workers that have been signalled to stop.
    async fn join_workers(&self, workers: impl IntoIterator<Item = Worker>) -> Result<(), AgentError> {
        let mut threads = Vec::new();
        for worker in workers {
            threads.extend(worker.join_if_task().await);
        }
        if threads.is_empty() {
            return Ok(());
        }
        let join_all = move || threads.into_iter().for_each(Worker::join);
        self.workers.blocking(join_all).await
    }
}

impl Drop for Storage {
    fn drop(&mut self) {
        match self.workers {
            Workers::Threads => self.close(),
            // A drop without a shutdown simulates a crash, so nothing more is written.
            Workers::Tasks { .. } => {
                self.devices.stop();
            }
        }
    }
}

/// Waits until a record from [`Storage::submit_control`] is durable and in the index.
pub(crate) async fn wait_control(
    written: oneshot::Receiver<Result<(), DeviceError>>,
) -> Result<(), AgentError> {
    match written.await {
        Ok(result) => Ok(result?),
        Err(_) => Err(AgentError::Task("the device writer has stopped".to_owned())),
    }
}
