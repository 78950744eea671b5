//! The agent: it connects the parts, runs their tasks, and is the interface for callers in the same process.

use crate::backup::Backups;
use crate::config::{Config, DeviceConfig};
use crate::config_checks::check_config;
use crate::data_path::ingest::Sender;
use crate::data_path::read::PlainBytes;
use crate::data_path::{DataPath, SharedMemory};
use crate::environment::{ChunkParts, Environment, HopReports};
use crate::error::{AgentError, DeviceFailure};
use crate::heartbeat::Heartbeats;
use crate::maintenance::Maintenance;
use crate::maintenance::compare::ComparisonSummary;
use crate::membership::Membership;
use crate::metrics::Metrics;
use crate::storage::configured_devices::{ConfiguredDevice, ConfiguredDevices};
use crate::storage::device::data_dir::DataDir;
use crate::storage::device::mounts::Mounts;
use crate::storage::devices::DeviceToStart;
use crate::storage::listing::LocalCopy;
use crate::storage::local_fat::LocalFat;
use crate::storage::{Storage, opening};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use parking_lot::Mutex;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use ullage_model::ids::{ClusterId, CopyId, DeviceId, VendorId};
use ullage_model::signature::PublicKey;
use ullage_protocol::chunk::{ChunkHeader, ChunkRejection, DownloadConfirmation, ReadRequest};
use ullage_protocol::frames::CopyKey;
use ullage_protocol::machine::Indexing;
use ullage_protocol::proof::{ProveReply, ProveRequest};
use ullage_protocol::rebuild::ShardReadRequest;

/// How often a shutdown checks whether the remaining work has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub struct Agent {
    pub(crate) config: Arc<Config>,
    pub(crate) storage: Arc<Storage>,
    pub(crate) membership: Arc<Membership>,
    pub(crate) data_path: Arc<DataPath>,
    pub(crate) heartbeats: Arc<Heartbeats>,
    maintenance: Arc<Maintenance>,
    devices: ConfiguredDevices,
}

/// What the threads of a stopped agent still hold if they hang in its device. Clones share the state.
#[derive(Clone, Default)]
pub(crate) struct OpenFiles {
    pub(crate) mounts: Mounts,
    index: Arc<Mutex<Weak<LocalFat>>>,
    vendor: Arc<Mutex<Option<VendorId>>>,
}

impl OpenFiles {
    /// Every thread that may still write or remove a segment holds the index.
    pub(crate) fn is_index_open(&self) -> bool {
        self.index.lock().strong_count() > 0
    }

    pub(crate) fn indexing(&self) -> Option<Indexing> {
        let index = self.index.lock().upgrade()?;
        Some(Indexing {
            seconds_left: index.replay_seconds_left()?,
            vendor: (*self.vendor.lock())?,
        })
    }
}

impl Agent {
    /// Opens the data directory and the devices, and brings the local FAT up to date. Blocks. Chunks are
    /// rejected until [`Agent::run`] has received a response from the metadata service.
    ///
    /// # Errors
    /// If the configuration is invalid or the data directory cannot be used. An unusable device is reported
    /// as offline and does not prevent startup, unless it belongs to another vendor.
    pub fn open(config: Config, environment: Environment) -> Result<Arc<Self>, AgentError> {
        // Validate before anything is written.
        check_config(&config, environment.devices.is_some())?;
        let data_dir = DataDir::open(&config.data, |known| {
            opening::choose_identity(&config, known, &*environment.key_seed)
        })?;
        Self::open_in(
            config,
            data_dir,
            environment,
            SharedMemory::default(),
            OpenFiles::default(),
        )
    }

    /// Like [`Agent::open`], with a data directory that is already open.
    pub(crate) fn open_in(
        config: Config,
        mut data_dir: DataDir,
        mut environment: Environment,
        memory: SharedMemory,
        files: OpenFiles,
    ) -> Result<Arc<Self>, AgentError> {
        check_config(&config, environment.devices.is_some())?;
        if let (Some(theirs), Some((ours, _))) = (config.cluster, data_dir.identity()?)
            && ours != theirs
        {
            return Err(AgentError::OtherCluster { ours, theirs });
        }
        let config = Arc::new(config);
        let index = LocalFat::open(&data_dir.index_path(), &environment.index, config.index_memory)?;
        let fat = Arc::new(index);
        let metrics = Arc::new(Metrics::register(&environment.registry)?);
        *files.index.lock() = Arc::downgrade(&fat);
        *files.vendor.lock() = environment.certified_vendor;
        let mounts = files.mounts;
        let (configured, to_start) = match environment.devices.take() {
            Some(devices) => {
                let given = devices.into_iter().map(|(class, device)| DeviceToStart {
                    id: device.id(),
                    class,
                    device: Some(device),
                });
                let replayed = given.map(|start| opening::replay(&fat, start, &metrics));
                (Vec::new(), replayed.collect())
            }
            None => ConfiguredDevice::open_all(&config, &mut data_dir, &mounts, &fat, &metrics)?,
        };
        if mounts.is_stopping() {
            return Err(AgentError::Stopped);
        }
        let report = Arc::new(Notify::new());
        let storage = Arc::new(Storage::start(
            data_dir,
            fat,
            to_start,
            &config,
            environment.workers,
            Arc::clone(&report),
            Arc::clone(&metrics),
        )?);
        let devices = ConfiguredDevices::new(Arc::clone(&storage), Arc::clone(&config), configured, mounts);
        let clock = Arc::clone(&environment.clock);
        let membership = Arc::new(Membership::load(Arc::clone(&storage), &config, clock)?);
        let data_path = DataPath::new(
            &config,
            &environment,
            &storage,
            &membership,
            memory,
            &metrics,
            &report,
        )?;
        let maintenance = Maintenance::new(
            &config,
            &environment,
            &storage,
            &membership,
            &data_path,
            &metrics,
            &report,
        );
        let backups = Backups::new(
            Arc::clone(&config),
            &environment,
            &storage,
            &membership,
            &data_path.traffic,
            &metrics,
            &report,
        );
        let data_path = Arc::new(data_path);
        let maintenance = Arc::new(maintenance);
        let heartbeats = Arc::new(Heartbeats {
            config: Arc::clone(&config),
            metad: environment.metad,
            peers: environment.peers,
            storage: Arc::clone(&storage),
            membership: Arc::clone(&membership),
            data_path: Arc::clone(&data_path),
            maintenance: Arc::clone(&maintenance),
            backups,
            metrics,
            report,
        });
        Ok(Arc::new(Self {
            config,
            storage,
            membership,
            data_path,
            heartbeats,
            maintenance,
            devices,
        }))
    }

    /// Registers the vendor, then runs heartbeats and background tasks until `shutdown` becomes true, and
    /// stops everything. A [read-only](Config::is_read_only) agent only polls for backup orders and watches its devices.
    ///
    /// # Errors
    /// If the metadata service rejects this agent or belongs to another cluster.
    pub fn run(
        self: Arc<Self>,
        mut shutdown: watch::Receiver<bool>,
    ) -> BoxFuture<'static, Result<(), AgentError>> {
        Box::pin(async move {
            if self.config.is_read_only {
                tokio::select! {
                    biased;
                    () = self.heartbeats.backups.run() => {}
                    () = self.devices.watch_forever(|| {}) => {}
                    () = stopped(&mut shutdown) => {}
                }
                self.stop_accepting();
                return self.storage.shut_down().await;
            }
            // A restoring node needs the backups before any vendor can register.
            let mut backups = self.heartbeats.backups.run();
            let mut registered = tokio::select! {
                biased;
                registered = self.heartbeats.register() => registered,
                () = &mut backups => Ok(()),
                () = stopped(&mut shutdown) => Ok(()),
            };
            if registered.is_ok() && !*shutdown.borrow() {
                let tasks = &self.maintenance;
                // A returning device may have pieces of writes that were aborted, or lack copies.
                let on_return = || {
                    tasks.orders.trigger_reconciliation();
                    tasks.return_check.request();
                };
                // The fixed polling order keeps a simulation deterministic.
                tokio::select! {
                    biased;
                    ended = self.heartbeats.run() => registered = ended,
                    error = self.storage.devices.worker_failure() => registered = Err(error),
                    () = tasks.deleter.run() => {}
                    () = tasks.lease_closer.run() => {}
                    () = tasks.scrubber.run() => {}
                    () = tasks.lost_devices.run() => {}
                    () = self.devices.watch_forever(on_return) => {}
                    () = tasks.sender.run() => {}
                    () = tasks.rebuilder.run() => {}
                    () = tasks.auditor.run() => {}
                    () = tasks.offload.run() => {}
                    () = tasks.comparer.run() => {}
                    () = tasks.return_check.run() => {}
                    () = &mut backups => {}
                    () = self.membership.witness.run() => {}
                    () = self.data_path.downloads.keep_saving() => {}
                    () = stopped(&mut shutdown) => {}
                }
            }
            self.stop_accepting();
            self.heartbeats.backups.shut_down(backups).await;
            self.membership.witness.shut_down().await;
            self.data_path.downloads.save().await;
            let closed = self.storage.shut_down().await;
            registered.and(closed)
        })
    }

    /// Waits for `stop`.
    ///
    /// # Errors
    /// [`AgentError::Removed`] as soon as the metadata service reports that the vendor was removed.
    pub fn watch_removal(
        self: Arc<Self>,
        stop: CancellationToken,
    ) -> BoxFuture<'static, Result<(), AgentError>> {
        Box::pin(async move {
            self.membership
                .removal
                .watch(self.config.directories(), stop)
                .await
        })
    }

    /// Stores a chunk. The first hop of the header's route is this vendor; the chunk is forwarded to the
    /// remaining hops while it is still arriving. The returned stream yields one report per hop as it becomes
    /// available, and the work continues if the caller drops it. The caller is in this process, so it gets no
    /// progress reports.
    pub async fn put_chunk(&self, header: ChunkHeader, parts: ChunkParts) -> HopReports {
        self.data_path.ingest.put_chunk(header, parts, Sender::Other)
    }

    /// As [`Agent::put_chunk`], for the gateway of this process, which has computed the digest from the buffer that it passes.
    /// The buffer is not hashed again, and the receipt needs no signature unless the chunk is forwarded.
    pub fn put_local_chunk(&self, header: ChunkHeader, parts: ChunkParts) -> HopReports {
        self.data_path.ingest.put_chunk(header, parts, Sender::OwnGateway)
    }

    /// Streams the stored bytes of a copy, several frames at a time, without the vendor's own checksums.
    ///
    /// # Errors
    /// If the access token is invalid, or the copy or the frames are not found. A frame that fails
    /// verification ends the stream with `CopyDamaged`, and none of its bytes are sent.
    pub async fn read(
        &self,
        request: ReadRequest,
    ) -> Result<BoxStream<'static, Result<Bytes, ChunkRejection>>, ChunkRejection> {
        self.data_path.reader.read(request).await
    }

    /// Like [`Agent::read`], but streams verified plaintext in whole frames to a gateway in this process. The inner error is a
    /// frame that fails authentication although its checksum is correct. Returns `None` if the owner limits the upload rate,
    /// because pacing splits frames.
    #[must_use]
    pub fn read_plain(&self, request: &ReadRequest, key: CopyKey) -> Option<PlainBytes> {
        self.data_path.reader.read_plain(request, key)
    }

    /// Records how many bytes a gateway has received and verified. This is idempotent, and does no disk I/O.
    pub fn confirm_downloads(&self, confirmation: DownloadConfirmation) {
        // The downloads of a preview are not counted.
        if self.membership.preview().is_none() {
            self.data_path.downloads.confirm(confirmation);
        }
    }

    /// Streams all stored bytes of a shard to a vendor that rebuilds another shard of its chunk. The caller
    /// must have checked that the request comes from its reader.
    ///
    /// # Errors
    /// As for [`Agent::read`], and if the owner's monthly traffic limit is reached.
    pub async fn read_shard(
        &self,
        request: ShardReadRequest,
    ) -> Result<BoxStream<'static, Result<Bytes, ChunkRejection>>, ChunkRejection> {
        self.data_path.reader.read_shard(request).await
    }

    /// Reads copies and signs a storage receipt for those that are intact. Requests are served one at a time
    /// and yield to client traffic.
    ///
    /// # Errors
    /// If the access token is invalid or too many copies are requested. Problems with individual copies are
    /// reported in the response.
    pub fn prove(&self, request: ProveRequest) -> BoxFuture<'_, Result<ProveReply, ChunkRejection>> {
        Box::pin(self.data_path.prover.prove(request))
    }

    /// Lists up to `limit` copies of the local FAT in ID order, starting after `after`.
    pub fn list_copies(
        &self,
        after: Option<CopyId>,
        limit: usize,
    ) -> BoxFuture<'_, Result<Vec<LocalCopy>, AgentError>> {
        Box::pin(async move {
            let entries = self.storage.list(after, limit).await?;
            Ok(entries.into_iter().map(LocalCopy::from).collect())
        })
    }

    /// Applies reloaded device settings: removes, adds and reopens devices. A failure of one does not affect
    /// the others.
    ///
    /// # Errors
    /// The first failure.
    pub fn set_devices(&self, devices: Vec<DeviceConfig>) -> BoxFuture<'_, Result<(), AgentError>> {
        Box::pin(self.devices.set(devices))
    }

    /// Compares the whole local FAT with the FAT. Returns `None` while a device is offline or the agent is
    /// not ready.
    ///
    /// # Errors
    /// If the local FAT cannot be listed, or the metadata service does not respond.
    pub fn compare_once(&self) -> BoxFuture<'_, Result<Option<ComparisonSummary>, AgentError>> {
        Box::pin(self.maintenance.comparer.compare_once())
    }

    #[must_use]
    pub fn public_key(&self) -> PublicKey {
        self.storage.signer.public_key()
    }

    /// Returns the vendor's ID, once it is registered or serves a preview.
    #[must_use]
    pub fn vendor(&self) -> Option<VendorId> {
        let in_preview = || Some(self.membership.preview()?.vendor);
        self.membership.vendor().or_else(in_preview)
    }

    /// Returns the ID of the vendor's cluster, once it is registered.
    #[must_use]
    pub fn cluster(&self) -> Option<ClusterId> {
        self.membership.identity().ok().map(|(cluster, _)| cluster)
    }

    /// Whether the agent accepts chunks and reads: it has registered, received a response from the metadata
    /// service, and reconciled its copies.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.membership.is_ready()
    }

    /// Whether the agent is ready, or serves the preview of a restore.
    pub(crate) fn accepts_reads(&self) -> bool {
        self.is_ready() || self.membership.preview().is_some()
    }

    /// Whether the agent accepts reads and has a device that is online. This does no disk I/O.
    #[must_use]
    pub fn can_serve(&self) -> bool {
        self.accepts_reads() && self.storage.devices.is_any_online()
    }

    /// Whether all devices are healthy, and have not changed for a while. This does no disk I/O.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.storage.devices.idleness.is_idle()
    }

    /// Returns the state of the first device that had failed at the last poll. A full device has not failed. This does no disk I/O.
    #[must_use]
    pub fn device_failure(&self) -> Option<DeviceFailure> {
        self.storage.devices.first_failure()
    }

    /// Returns the number of failed reads and writes and of checksum mismatches since this agent was opened.
    #[must_use]
    pub fn error_count(&self) -> u64 {
        self.heartbeats.metrics.error_count.load(Ordering::Relaxed)
    }

    /// Lets a current or later shutdown proceed without the leader's approval, for a vendor that cannot serve anyway.
    pub fn skip_shutdown_approval(&self) {
        self.membership.shutdown_approval.skipped.cancel();
    }

    /// Whether this agent acts as its vendor. Otherwise another agent with the same key may do so.
    #[must_use]
    pub fn is_active(&self) -> bool {
        self.membership.is_active()
    }

    /// Whether the leader last reported that no gateway can connect to this vendor.
    #[must_use]
    pub fn is_unreachable(&self) -> bool {
        self.membership.findings.is_unreachable()
    }

    /// Bytes of chunks being received or waiting to be written.
    #[must_use]
    pub fn in_flight_bytes(&self) -> u64 {
        self.data_path.intake.in_use()
    }

    /// Returns the paths of the devices, ordered by ID.
    #[must_use]
    pub fn device_paths(&self) -> Vec<(DeviceId, PathBuf)> {
        self.storage.data_dir.lock().device_paths()
    }

    /// Triggers a heartbeat immediately.
    pub fn trigger_heartbeat(&self) {
        self.heartbeats.report.notify_one();
    }

    /// Rejects new chunks and reads from now on. Those in flight continue.
    pub fn stop_accepting(&self) {
        self.membership.stop_serving();
    }

    /// Returns when no chunk is in flight, or after `max_wait`.
    pub(crate) async fn wait_idle(&self, max_wait: Duration) {
        let until = Instant::now() + max_wait;
        while self.in_flight_bytes() > 0 && Instant::now() < until {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Drops this reference to a stopped agent, and waits until all other references and all of its tasks are
    /// gone too. The data directory is unlocked when this returns, so another agent can open it.
    pub fn release(self: Arc<Self>) -> BoxFuture<'static, ()> {
        let storage = Arc::clone(&self.storage);
        drop(self);
        Box::pin(async move {
            while Arc::strong_count(&storage) > 1 {
                sleep(POLL_INTERVAL).await;
            }
            let workers = storage.workers;
            if let Err(error) = workers.blocking(move || drop(storage)).await {
                tracing::warn!(%error, "cannot close the vendor's files");
            }
        })
    }
}

async fn stopped(shutdown: &mut watch::Receiver<bool>) {
    // A dropped sender also stops the agent.
    let _ = shutdown.wait_for(|stop| *stop).await;
}
