//! Polls one `--disk` path, whose vendor runs for as long as the path holds a usable disk.
//!
//! The vendor stops when the path leads to something else, or when both the poll and the agent find that the disk has failed. A poll alone
//! can fail on a machine that is short of file descriptors. If only the agent finds a failure, it closes the device's files, reports its
//! copies as lost and keeps trying to reopen it; restarting it would postpone the repair again and again. A read-only disk keeps its
//! vendor too, because its copies can still be read and drained.
//!
//! In the preview of a restore, no disk is written: a disk with data gets a read-only vendor, and a blank one stays blank.

use super::admission::{Observation, Unusable};
use super::roster::{Conflict, Roster, drives_of};
use crate::disk::identity::{DiskId, Identity};
use crate::disk::{self, Contents, Disk};
use crate::supervisor::{Running, Slot, Starting, Vendor};
use futures::FutureExt as _;
use futures::future::OptionFuture;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use ullage_files::detached::{self, HUNG_TICKS, TICK, unless_hung};
use ullage_files::limits::SPIN_UP;
use ullage_files::mounts::Mount;
use ullage_files::spin_up;
use ullage_files::vfs::Vfs;
use ullage_metad::history::{DiskHistory, LocalReplica};
use ullage_model::limits::NAME_BYTES_MAX;
use ullage_protocol::machine::PathState;
use ullage_transport::ticks;
use ullage_vendor_agent::{AgentError, Config as AgentConfig, DeviceConfig, DeviceFailure, Host};

/// How often the agent's state is read. This needs no I/O.
const AGENT_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The same while the agent is idle.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(2);

pub(in crate::server) struct DiskSlot {
    pub(in crate::server) settings: DeviceConfig,
    /// Whether the path is also a `--device`.
    pub(in crate::server) is_device: bool,
    /// The settings that all vendors of the node share. The name is the machine's.
    pub(in crate::server) agent: AgentConfig,
    pub(in crate::server) host: Host,
    pub(in crate::server) roster: Arc<Roster>,
    /// `None` if the node stores no metadata.
    pub(in crate::server) replica: Option<LocalReplica>,
    pub(in crate::server) may_preview: bool,
    pub(in crate::server) stop: CancellationToken,
    /// The disk that the path last held.
    pub(in crate::server) previous: Option<DiskId>,
}

impl Slot for DiskSlot {
    type Contents = Disk;

    async fn until_ready(&mut self, retries: u32) -> Disk {
        loop {
            let disk = self.next_disk().await;
            if self.previous.replace(disk.identity.id) != Some(disk.identity.id) {
                self.roster.update(self.path(), &|report| report.errors = 0);
            }
            match disk.identity.is_removed {
                // The vendor is started once anyway, because restoring a backup can undo its removal.
                true => self.publish(&Unusable::removed(self.path())),
                false if retries == 0 => self.roster.set_state(self.path(), PathState::Starting, ""),
                false => {}
            }
            let is_preview = tokio::select! {
                biased;
                is_preview = Box::pin(self.until_startable(&disk)) => is_preview,
                () = Box::pin(self.until_gone(&disk, None)) => continue,
            };
            self.agent.is_read_only = is_preview;
            return disk;
        }
    }

    fn start(&mut self, disk: &Disk, shutdown: CancellationToken) -> anyhow::Result<Starting> {
        let config = self.agent_config(disk.identity.id);
        Ok(Running::service(self.host.start(config, None, shutdown)))
    }

    async fn until_lost(&self, disk: &Disk, vendor: Option<&Vendor>) {
        tokio::select! {
            () = self.until_gone(disk, vendor) => {}
            Some(()) = OptionFuture::from(vendor.map(|vendor| self.follow_agent(disk, vendor))) => {}
            Some(()) = OptionFuture::from(vendor.map(|vendor| self.wake_with_other_disks(vendor))) => {}
        }
    }

    async fn report(&mut self, disk: &Disk, error: AgentError, _retries: u32) -> anyhow::Result<()> {
        if let AgentError::Removed { vendor, .. } = error {
            self.roster.set_removed(self.path(), vendor);
            self.update_identity(disk, Box::new(|identity| identity.is_removed = true))
                .await;
        }
        self.publish(&self.explain(disk, &error));
        Ok(())
    }
}

impl DiskSlot {
    /// Waits until the vendor may start, which would already write to the disk. Returns whether the node is a preview.
    async fn until_startable(&self, disk: &Disk) -> bool {
        let Some(replica) = self
            .replica
            .as_ref()
            .filter(|_| self.may_preview || disk.has_joined())
        else {
            return false;
        };
        if disk.has_joined() {
            self.until_accepted(replica).await;
        }
        let is_preview = replica.until_selected().await;
        if is_preview && !(disk.has_device && disk.has_data) {
            std::future::pending::<()>().await;
        }
        is_preview
    }

    /// Waits until the node has selected its history, and that accepts the disk.
    async fn until_accepted(&self, replica: &LocalReplica) {
        let history = loop {
            let path = self.path().to_owned();
            let is_registered = self.roster.has_registered(&path);
            let read = move |path: &Path| DiskHistory::read(&Vfs::default(), path, is_registered);
            match detached::run(path, read).await {
                Ok(history) => break history,
                Err(error) => self.publish(&Unusable::io("read", self.path(), &error)),
            }
            sleep(TICK).await;
        };
        let reject = || self.publish(&Unusable::restored_elsewhere(self.path()));
        replica.until_accepted(&history, &reject).await;
    }

    /// Waits until the path holds a disk that it may use, and claims the disk.
    async fn next_disk(&self) -> Disk {
        loop {
            match self.try_claim().await {
                Ok(disk) => return disk,
                Err(unusable) => self.publish(&unusable),
            }
            self.roster.release(self.path());
            sleep(TICK).await;
        }
    }

    async fn try_claim(&self) -> Result<Disk, Unusable> {
        let found = self.observe().await?;
        let disk = found.disk()?;
        match self.roster.claim(self.path(), &disk.identity) {
            Ok(()) => {
                self.roster
                    .update(self.path(), &|report| report.drives = drives_of(&found.location));
                Ok(disk.clone())
            }
            Err(Conflict::Foreign) => Err(Unusable::foreign(self.path())),
            Err(Conflict::InUseAt(other)) => Err(self.reject_duplicate(disk, other).await),
        }
    }

    /// Waits for a hung poll instead of starting more threads, unless the hung file system is unmounted.
    async fn observe(&self) -> Result<Observation, Unusable> {
        let path = self.path().to_owned();
        let is_device = self.is_device;
        let mount = Mount::containing(&path);
        // The replica needs the state of the paths for its selection, so the poll cannot wait for that.
        let replica = self.replica.as_ref().filter(|_| self.may_preview);
        let may_write = replica.is_none_or(|replica| replica.until_selected().now_or_never() == Some(false));
        let mut poll = Box::pin(detached::run(path, move |path| {
            let found = Observation::read(path.to_owned(), is_device);
            Ok(if may_write {
                found.and_then(Observation::initialize)
            } else {
                found
            })
        }));
        for tick in 1.. {
            if let Ok(found) = timeout(TICK, &mut poll).await {
                return found.map_err(|error| Unusable::io("poll", self.path(), &error))?;
            }
            if tick == HUNG_TICKS {
                self.publish(&Unusable::hung());
                self.roster.release(self.path());
            }
            if Mount::containing(self.path()) != mount {
                break;
            }
        }
        Err(Unusable::hung())
    }

    async fn reject_duplicate(&self, disk: &Disk, other: PathBuf) -> Unusable {
        let shown = other.display().to_string();
        match unless_hung(detached::run(other, disk::inspect)).await {
            Some(Ok(Contents::Disk(original))) if original.inode == disk.inode => Unusable::failed(format!(
                "it is the same directory as {shown}. Remove one of the two from --disk"
            )),
            Some(Ok(Contents::Disk(original))) if original.identity.id == disk.identity.id => {
                let clone = Unusable::failed(format!(
                    "it is a clone of the disk at {shown}. Take it out; to erase it, delete {}",
                    disk::directory(self.path()).display()
                ));
                self.publish(&clone);
                // The clone is out of date, so it must not take over if the original fails.
                self.until_gone(disk, None).await;
                clone
            }
            _ => Unusable {
                state: PathState::Starting,
                cause: format!("the disk has moved, and its vendor at {shown} is still stopping"),
            },
        }
    }

    /// Returns when the path no longer holds `disk` in working order.
    async fn until_gone(&self, disk: &Disk, vendor: Option<&Vendor>) {
        let can_serve = || vendor.is_some_and(Vendor::can_serve);
        let mut was_read_only = disk.is_read_only;
        loop {
            sleep(TICK).await;
            // The agent checks its disk too, and stops being idle if it finds a fault.
            while vendor.is_some_and(Vendor::is_idle) {
                ticks::pause(IDLE_POLL_INTERVAL).await;
            }
            // A working disk is not read, so that it can spin down.
            let read = match vendor
                .and_then(Vendor::agent)
                .and_then(|agent| agent.device_failure())
            {
                Some(_) => disk::inspect_uncached,
                None => disk::inspect,
            };
            let mut poll = Box::pin(detached::run(self.path().to_owned(), read));
            let mut waited = 0;
            let found = loop {
                match timeout(TICK, &mut poll).await {
                    Ok(found) => break found,
                    Err(_) => waited += 1,
                }
                if waited >= HUNG_TICKS && !can_serve() {
                    return self.publish(&Unusable::hung());
                }
            };
            match found {
                Ok(Contents::Disk(now))
                    if now.identity.id == disk.identity.id && now.inode == disk.inode && !now.is_wiped() =>
                {
                    // A device accepts writes again only after it has been reopened.
                    if std::mem::replace(&mut was_read_only, now.is_read_only) && !now.is_read_only {
                        return;
                    }
                }
                Err(_) | Ok(Contents::Unidentified) if can_serve() => {}
                Err(error) => return self.publish(&Unusable::io("read", self.path(), &error)),
                Ok(_) if vendor.is_none() => return,
                Ok(_) => {
                    return self.publish(&Unusable {
                        state: PathState::Missing,
                        cause: "the disk was unmounted, emptied or replaced".to_owned(),
                    });
                }
            }
        }
    }

    /// Publishes the agent's state until the future is dropped.
    async fn follow_agent(&self, disk: &Disk, vendor: &Vendor) {
        let mut recorded = None;
        let mut counted = 0;
        loop {
            let interval = if vendor.is_idle() {
                IDLE_POLL_INTERVAL
            } else {
                AGENT_POLL_INTERVAL
            };
            ticks::pause(interval).await;
            if recorded.is_none() {
                self.publish_indexing(disk, vendor);
            }
            let Some(agent) = vendor.agent().filter(|_| !self.stop.is_cancelled()) else {
                continue;
            };
            let before = std::mem::replace(&mut counted, agent.error_count());
            if counted > before {
                self.roster
                    .update(self.path(), &|report| report.errors += counted - before);
            }
            match (agent.device_failure(), agent.cluster().zip(agent.vendor())) {
                (Some(DeviceFailure::Hung), _) => self.publish(&Unusable::hung()),
                (Some(DeviceFailure::Gone(cause)), _) => self.publish(&Unusable::failed(cause)),
                (_, Some((cluster, id))) if agent.is_ready() => {
                    // A restored cluster may give the vendor another ID.
                    if recorded.replace(id) != Some(id) {
                        if let Some(replica) = &self.replica {
                            replica.forget_mirror_stamp(id);
                        }
                        let store = self.roster.set_registered(self.path(), cluster, id);
                        let edit = |identity: &mut Identity| {
                            identity.store = Some(store);
                            identity.is_removed = false;
                        };
                        self.update_identity(disk, Box::new(edit)).await;
                    }
                    self.roster.set_state(self.path(), PathState::Running, "");
                }
                // The path may still show an earlier failure.
                _ if self.agent.is_read_only && !disk.identity.is_removed => {
                    self.roster.set_state(self.path(), PathState::Starting, "");
                }
                _ => {}
            }
        }
    }

    fn publish_indexing(&self, disk: &Disk, vendor: &Vendor) {
        let indexing = self.host.indexing(&self.roster.index_directory(disk.identity.id));
        if indexing.is_some() && vendor.agent().is_none() {
            // The path may still show the failure of the previous attempt.
            self.roster.set_state(self.path(), PathState::Starting, "");
        }
        self.roster.update(self.path(), &|report| {
            report.indexing = indexing.filter(|_| report.state == PathState::Starting);
        });
    }

    /// Runs until the future is dropped.
    async fn wake_with_other_disks(&self, vendor: &Vendor) {
        loop {
            spin_up::until_wake_request().await;
            if !vendor.can_serve() {
                continue;
            }
            let wake = detached::run(self.path().to_owned(), |path| {
                spin_up::wake(&disk::directory(path))
            });
            // The pause limits what busy disks cost the others.
            if let (Err(error), ()) = tokio::join!(wake, sleep(SPIN_UP)) {
                tracing::debug!(path = %self.path().display(), %error, "cannot wake the disk; its first request will");
            }
        }
    }

    /// Edits the disk's identity, and repairs a damaged copy. A full or read-only disk stays usable without the update.
    async fn update_identity(&self, disk: &Disk, edit: Box<dyn FnOnce(&mut Identity) + Send>) {
        let path = self.path().to_owned();
        let id = disk.identity.id;
        let update = detached::run(path, move |path| match disk::inspect(path)? {
            Contents::Disk(now) if now.identity.id == id => {
                let mut identity = now.identity.clone();
                edit(&mut identity);
                if !now.is_intact {
                    tracing::warn!(path = %path.display(), "restoring a damaged identity file of the disk from its copy");
                } else if identity == now.identity {
                    return Ok(());
                }
                identity.write(path, now.inode, None)
            }
            _ => Err(std::io::Error::other("the path no longer holds the disk")),
        });
        if let Err(error) = unless_hung(update)
            .await
            .unwrap_or_else(|| Err(std::io::ErrorKind::TimedOut.into()))
        {
            tracing::warn!(path = %self.path().display(), %error, "cannot update the disk's identity");
        }
    }

    fn explain(&self, disk: &Disk, error: &AgentError) -> Unusable {
        match error {
            AgentError::Removed { .. } => Unusable::removed(self.path()),
            AgentError::Unresponsive(_) => Unusable::hung(),
            AgentError::OtherCluster { .. } => Unusable::foreign(self.path()),
            AgentError::Enrol(reason) if disk.has_joined() => Unusable::failed(format!(
                "the store rejects the disk, which may belong to another store: {reason}"
            )),
            AgentError::Enrol(reason) => Unusable {
                state: PathState::Starting,
                cause: format!("the store does not accept the disk yet: {reason}"),
            },
            AgentError::Cloned { marker, .. } => Unusable::failed(format!(
                "a clone of the disk is in use on another machine. Take one of them out; if this is the original, then delete {}",
                marker.display()
            )),
            other => Unusable::failed(other.to_string()),
        }
    }

    fn agent_config(&self, id: DiskId) -> AgentConfig {
        let machine = self.agent.name.clone();
        let path = self.path().display().to_string();
        AgentConfig {
            data: self.roster.index_directory(id),
            name: vendor_name(&machine, &path, id),
            disk: Some(ullage_vendor_agent::Disk { machine, path }),
            device: vec![DeviceConfig {
                path: disk::device_directory(self.path()),
                ..self.settings.clone()
            }],
            ..self.agent.clone()
        }
    }

    fn publish(&self, unusable: &Unusable) {
        self.roster
            .set_state(self.path(), unusable.state, &unusable.cause);
    }

    fn path(&self) -> &Path {
        &self.settings.path
    }
}

fn vendor_name(machine: &str, path: &str, id: DiskId) -> String {
    let name = format!("{machine}:{path}{}", id.name_suffix());
    name[name.ceil_char_boundary(name.len().saturating_sub(NAME_BYTES_MAX))..].to_owned()
}
