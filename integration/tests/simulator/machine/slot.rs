//! Runs the vendor of one `--disk` path, as the node's `DiskSlot` does with a real mount: it waits until the selected history accepts the
//! disk, publishes the state of the path, and stops the vendor after a fault. During a preview, the vendor is read-only.

use super::Machine;
use super::data_disk::DataDisk;
use crate::plan::Defect;
use futures::future::BoxFuture;
use parking_lot::{MappedMutexGuard, MutexGuard};
use rand::RngExt;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use ullage_files::detached::TICK;
use ullage_metad::backup::vendors::LocalVendor;
use ullage_metad::history::{DiskHistory, LocalReplica};
use ullage_model::ids::VendorId;
use ullage_node::supervisor::{Running, Slot, Starting, Vendor};
use ullage_protocol::machine::{MachineReport, PathReport, PathState};
use ullage_protocol::vendor_backup::{BackupOrder, BackupRejection, BackupResult};
use ullage_vendor_agent::storage::device::Device;
use ullage_vendor_agent::storage::local_fat::IndexBackend;
use ullage_vendor_agent::{AgentError, Config, DeviceConfig, Disk, Host, Media};

const AGENT_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The files of a vendor's data directory of which its disk has a copy.
const KEY_FILES: [&str; 2] = ["key", "credentials"];

pub(super) struct DiskSlot {
    pub(super) machine: Machine,
    pub(super) number: usize,
    pub(super) host: Host,
    pub(super) report: watch::Sender<MachineReport>,
    pub(super) replica: LocalReplica,
    pub(super) may_preview: bool,
}

pub(super) struct Contents {
    /// The number of faults that the disk has had.
    interruptions: u64,
    is_preview: bool,
}

impl Slot for DiskSlot {
    type Contents = Contents;

    async fn until_ready(&mut self, retries: u32) -> Contents {
        loop {
            let (state, interruptions) = self.observe();
            if retries == 0 || state != PathState::Starting {
                self.publish(state, "");
            }
            if state != PathState::Starting {
                sleep(TICK).await;
                continue;
            }
            let is_preview = tokio::select! {
                biased;
                is_preview = self.until_startable() => is_preview,
                () = self.until_gone(interruptions) => continue,
            };
            if self.observe().1 == interruptions {
                return Contents {
                    interruptions,
                    is_preview,
                };
            }
        }
    }

    fn start(&mut self, contents: &Contents, shutdown: CancellationToken) -> anyhow::Result<Starting> {
        self.restore_keys()?;
        let keeps_stamps = !self
            .machine
            .plan
            .defect
            .is_some_and(Defect::removes_device_stamps);
        let generation = self.machine.state().random.random();
        let shared = self.machine.agent_settings();
        let data = self.data_directory();
        let mut disk = self.disk();
        let previous = disk.identity.generation;
        if !contents.is_preview {
            disk.identity.generation = generation;
            disk.identity.vendor_name = format!("{}:{}#{:08x}", shared.name, disk.path, disk.identity.id);
        }
        let index = self
            .machine
            .system
            .open_index(&disk.path, previous, disk.identity.generation);
        let media = Media {
            index: IndexBackend::InMemory(index),
            devices: Some(vec![(
                DeviceConfig::default().class,
                disk.open_device(keeps_stamps),
            )]),
        };
        let config = Config {
            data,
            name: disk.identity.vendor_name.clone(),
            disk: Some(Disk {
                machine: shared.name.clone(),
                path: disk.path.clone(),
            }),
            is_read_only: contents.is_preview,
            ..shared
        };
        let host = self.host.clone().with_media(media);
        Ok(Running::service(host.start(config, None, shutdown)))
    }

    async fn until_lost(&self, contents: &Contents, vendor: Option<&Vendor>) {
        tokio::select! {
            biased;
            () = self.until_gone(contents.interruptions) => {}
            () = self.until_preview_ends(), if contents.is_preview => {}
            () = self.follow_agent(vendor) => {}
        }
    }

    async fn report(&mut self, _: &Contents, error: AgentError, _retries: u32) -> anyhow::Result<()> {
        let state = match error {
            AgentError::Enrol(_) if !self.disk().has_joined() => PathState::Starting,
            _ => PathState::Failed,
        };
        self.publish(state, &error.to_string());
        Ok(())
    }
}

impl DiskSlot {
    fn disk(&self) -> MappedMutexGuard<'_, DataDisk> {
        MutexGuard::map(self.machine.state(), |state| &mut state.disks[self.number])
    }

    fn observe(&self) -> (PathState, u64) {
        let disk = self.disk();
        (disk.path_state(), disk.interruptions)
    }

    /// Returns whether the node is a preview, in which a blank disk gets no vendor.
    async fn until_startable(&self) -> bool {
        let has_joined = self.disk().has_joined();
        if !has_joined && !self.may_preview {
            return false;
        }
        loop {
            self.until_accepted().await;
            let is_preview = self.replica.until_selected().await;
            if has_joined || !is_preview {
                return is_preview;
            }
            self.until_preview_ends().await;
        }
    }

    async fn until_preview_ends(&self) {
        while self.replica.is_preview() {
            sleep(AGENT_POLL_INTERVAL).await;
        }
    }

    async fn until_accepted(&self) {
        if !self.disk().has_joined() {
            return;
        }
        let path = self.disk().path.clone();
        let is_registered = self.machine.system.vendor_at(&path).is_some();
        let history = loop {
            match DiskHistory::read(&self.machine.files.vfs(), Path::new(&path), is_registered) {
                Ok(history) => break history,
                Err(error) => self.publish(PathState::Failed, &error.to_string()),
            }
            sleep(TICK).await;
        };
        let reject = || self.publish(PathState::Failed, "it belongs to a restored copy of the store");
        self.replica.until_accepted(&history, &reject).await;
    }

    async fn until_gone(&self, interruptions: u64) {
        while self.observe().1 == interruptions {
            sleep(TICK).await;
        }
        self.publish(self.observe().0, "");
    }

    /// Publishes the agent's state until the future is dropped.
    async fn follow_agent(&self, vendor: Option<&Vendor>) {
        let mut recorded = None;
        loop {
            sleep(AGENT_POLL_INTERVAL).await;
            let Some(agent) = vendor.and_then(Vendor::agent) else {
                continue;
            };
            match (agent.device_failure(), agent.vendor()) {
                (Some(failure), _) => self.publish(PathState::Failed, &format!("{failure:?}")),
                (None, Some(id)) if agent.is_ready() => {
                    if recorded.replace(id) != Some(id) {
                        self.register(id);
                    }
                    self.publish(PathState::Running, "");
                }
                _ => {}
            }
        }
    }

    fn register(&self, vendor: VendorId) {
        self.replica.forget_mirror_stamp(vendor);
        let data = self.data_directory();
        let read = |name| {
            (
                name,
                fs::read(data.join(name)).expect("read the keys of a registered vendor"),
            )
        };
        let mut disk = self.disk();
        disk.identity.vendor = Some(vendor);
        disk.identity.keys = KEY_FILES.map(read).into();
        self.machine.system.register(&disk.path, vendor);
        self.update(&|path| path.vendor = Some(vendor));
    }

    /// A real agent reads the keys from its device when its data directory is lost.
    fn restore_keys(&self) -> io::Result<()> {
        let data = self.data_directory();
        if data.exists() {
            return Ok(());
        }
        fs::create_dir_all(&data)?;
        let keys = self.disk().identity.keys.clone();
        keys.iter()
            .try_for_each(|(name, bytes)| fs::write(data.join(name), bytes))
    }

    fn data_directory(&self) -> PathBuf {
        self.machine
            .system
            .root()
            .join(format!("disks/{:08x}", self.disk().identity.id))
    }

    fn publish(&self, state: PathState, cause: &str) {
        let is_changed = self.update(&|path| {
            path.state = state;
            cause.clone_into(&mut path.cause);
        });
        if is_changed {
            tracing::info!(target: "ullage_simulator", disk = self.number, ?state, cause, "the state of a disk has changed");
        }
    }

    fn update(&self, edit: &dyn Fn(&mut PathReport)) -> bool {
        self.report.send_if_modified(|report| {
            let path = &mut report.disks[self.number];
            let before = path.clone();
            edit(path);
            *path != before
        })
    }
}

/// Reads the backups on a disk for a restore, without its vendor.
pub(super) struct BackupReader {
    machine: Machine,
    number: usize,
    path: String,
    vendor_name: String,
}

impl BackupReader {
    pub(super) fn new(machine: &Machine, number: usize, disk: &DataDisk) -> Self {
        Self {
            machine: machine.clone(),
            number,
            path: disk.path.clone(),
            vendor_name: disk.identity.vendor_name.clone(),
        }
    }
}

impl std::fmt::Display for BackupReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.path)
    }
}

impl std::fmt::Debug for BackupReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("BackupReader").field(&self.path).finish()
    }
}

impl LocalVendor for BackupReader {
    fn call(&self, order: BackupOrder) -> BoxFuture<'_, BackupResult> {
        let state = self.machine.state();
        let disk = &state.disks[self.number];
        let result = match disk.works() {
            true => ullage_vendor_agent::backup::read(disk.device.backups(), &order),
            false => Err(BackupRejection::Device(format!("{self} is not readable"))),
        };
        Box::pin(std::future::ready(result))
    }

    fn vendor_name(&self) -> Option<&str> {
        Some(&self.vendor_name)
    }
}
