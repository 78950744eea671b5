//! The set of the vendor's devices: chooses devices for new pieces, reports their state, and runs their
//! workers. The local FAT tracks their contents, and `configured_devices` detects when they are added or
//! removed.

use crate::error::{AgentError, DeviceError, DeviceFailure};
use crate::metrics::Metrics;
use crate::storage::capacity;
use crate::storage::capacity::SpaceUsage;
use crate::storage::compact::Compactor;
use crate::storage::device::monitor::{Monitor, RetiredDevice};
use crate::storage::device::{Device, Fault, Location, Space};
use crate::storage::idleness::Idleness;
use crate::storage::local_fat::LocalFat;
use crate::storage::move_reader::MoveReader;
use crate::storage::move_writer::MoveWriter;
use crate::storage::signer::Signer;
use crate::storage::worker::Worker;
use crate::storage::writer::DeviceWriter;
use crate::workers::Workers;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use tokio::sync::Notify;
use ullage_model::fat::rows::{DeviceReport, DeviceState};
use ullage_model::ids::DeviceId;
use ullage_model::units::format_bytes;
use ullage_protocol::disks::DiskReport;
use ullage_transport::supervisor::Supervisor;

/// A device and its workers, from when it is added until it is removed or its settings change.
struct Slot {
    id: DeviceId,
    class: String,
    /// `None` if the device is offline.
    opened: Option<Arc<OpenDevice>>,
    /// The bytes available for pieces at the last poll, minus those sent to the device since.
    free: AtomicU64,
    /// The device accepted pieces at the last poll.
    usable: AtomicBool,
}

impl Slot {
    fn new(id: DeviceId, class: String, opened: Option<Arc<OpenDevice>>) -> Arc<Self> {
        Arc::new(Self {
            id,
            class,
            opened,
            free: AtomicU64::new(0),
            usable: AtomicBool::new(false),
        })
    }
}

pub struct OpenDevice {
    /// Calls that may block must use `monitor`.
    pub device: Arc<dyn Device>,
    /// The device's threads and watchdog.
    pub monitor: Arc<Monitor>,
    pub writer: Arc<DeviceWriter>,
    pub compactor: Arc<Compactor>,
    pub(super) move_reader: Arc<MoveReader>,
    pub(super) move_writer: Arc<MoveWriter>,
    pub(super) supervisor: Supervisor,
    workers: Mutex<Vec<Worker>>,
}

impl OpenDevice {
    /// Returns the current space and state. Blocks only briefly, even if the device hangs.
    fn space(&self) -> Space {
        self.monitor.query_space();
        self.monitor.space()
    }

    /// Signals the workers to stop after writing all queued records, and returns them so that the caller can
    /// join them.
    fn stop(&self) -> Vec<Worker> {
        self.compactor.stop();
        self.writer.stop();
        std::mem::take(&mut *self.workers.lock())
    }
}

/// All devices of the vendor.
pub struct Devices {
    /// In the order in which they were configured.
    slots: Mutex<Arc<Vec<Arc<Slot>>>>,
    links: Arc<DeviceLinks>,
    round_robin: AtomicUsize,
    spaces: Mutex<BTreeMap<DeviceId, Space>>,
    retired: Mutex<BTreeMap<DeviceId, RetiredDevice>>,
    /// Why each offline device could not be reopened at the last attempt.
    offline_causes: Mutex<BTreeMap<DeviceId, String>>,
    /// The bytes that the leader has reserved for backups of the metadata.
    backup_reserved: AtomicU64,
    pub(crate) idleness: Idleness,
    parts: DeviceParts,
}

/// A device whose workers have not been started yet.
pub struct DeviceToStart {
    pub id: DeviceId,
    pub class: String,
    /// `None` if the device could not be opened. Its copies are still in the index.
    pub device: Option<Arc<dyn Device>>,
}

/// Connects the device writers and compactors to each other and to the agent.
pub struct DeviceLinks {
    /// The references are weak, because the writers and compactors hold this struct.
    opened: Mutex<BTreeMap<DeviceId, Weak<OpenDevice>>>,
    signer: Arc<Signer>,
    report: Arc<Notify>,
}

impl DeviceLinks {
    fn opened(&self, device: DeviceId) -> Option<Arc<OpenDevice>> {
        self.opened.lock().get(&device)?.upgrade()
    }

    /// A group was written or has failed, and its callers have been notified.
    pub(super) fn group_ended(&self) {
        self.signer.sign_pending();
    }

    /// The records at these locations are dead, so their devices may free the space.
    pub(super) fn records_died(&self, locations: Vec<(DeviceId, Location)>) {
        let mut by_device: BTreeMap<DeviceId, Vec<Location>> = BTreeMap::new();
        for (device, location) in locations {
            by_device.entry(device).or_default().push(location);
        }
        for (device, locations) in by_device {
            if let Some(opened) = self.opened(device) {
                opened.compactor.queue_dead(locations);
            }
        }
    }

    /// The device has started a new segment, and the previous one is completely in the index.
    pub(super) fn segment_started(&self, device: DeviceId) {
        if let Some(opened) = self.opened(device) {
            opened.compactor.kick();
        }
    }

    pub(super) fn failed(&self, device: DeviceId) {
        self.report.notify_one();
        if let Some(opened) = self.opened(device) {
            opened.compactor.kick();
        }
    }

    /// Returns false only if the device is online and does not have the segment.
    pub(super) fn may_exist(&self, device: DeviceId, segment: u64) -> bool {
        self.opened(device)
            .is_none_or(|opened| opened.device.has_segment(segment))
    }
}

/// The shared state that the devices' workers need.
pub struct DeviceParts {
    pub fat: Arc<LocalFat>,
    /// The current epoch.
    pub epoch: Arc<AtomicU16>,
    /// Signs receipts after each group.
    pub signer: Arc<Signer>,
    /// Requests a heartbeat.
    pub report: Arc<Notify>,
    pub metrics: Arc<Metrics>,
    /// The rate limit for compaction, in bytes per second.
    pub compact_rate: u64,
    /// No device is compacted or counts as writable.
    pub is_read_only: bool,
    pub supervisor: Supervisor,
    pub workers: Workers,
}

impl Devices {
    /// Starts the workers of the devices.
    ///
    /// # Errors
    /// Fails if a worker cannot be started.
    pub fn start(devices: Vec<DeviceToStart>, parts: DeviceParts) -> Result<Self, AgentError> {
        let links = Arc::new(DeviceLinks {
            opened: Mutex::default(),
            signer: Arc::clone(&parts.signer),
            report: Arc::clone(&parts.report),
        });
        let started = Self {
            slots: Mutex::default(),
            links,
            round_robin: AtomicUsize::new(0),
            spaces: Mutex::default(),
            retired: Mutex::default(),
            offline_causes: Mutex::default(),
            backup_reserved: AtomicU64::new(0),
            idleness: Idleness::default(),
            parts,
        };
        // Compactors query each other's devices. The segments of a device that is not linked yet are assumed
        // to exist.
        for start in devices {
            started.put(start).inspect_err(|_| drop(started.stop()))?;
        }
        started.poll();
        Ok(started)
    }

    /// Starts the workers of a device. It replaces any device with the same id, which must have been retired.
    ///
    /// # Errors
    /// Fails if a worker cannot be started.
    pub fn put(&self, start: DeviceToStart) -> Result<(), AgentError> {
        let opened = start.device.map(|device| self.open(device)).transpose()?;
        let link = opened.as_ref().map(Arc::downgrade);
        let slot = Slot::new(start.id, start.class, opened);
        if let Some(opened) = &slot.opened {
            let space = opened.space();
            self.update(&slot, Some(&space));
            self.spaces.lock().insert(start.id, space);
        }
        self.replace(slot);
        if let Some(link) = link {
            self.links.opened.lock().insert(start.id, link);
        }
        self.parts.report.notify_one();
        Ok(())
    }

    fn open(&self, device: Arc<dyn Device>) -> Result<Arc<OpenDevice>, AgentError> {
        let parts = &self.parts;
        parts.fat.check_segments(&*device);
        self.offline_causes.lock().remove(&device.id());
        let monitor = Monitor::new(Arc::clone(&device), parts.workers)?;
        let (device_writer, writer_worker) = DeviceWriter::start(
            Arc::clone(&device),
            Arc::clone(&monitor),
            Arc::clone(&self.links),
            parts,
        )?;
        let watched = Arc::downgrade(&device_writer);
        let abort = move || {
            if let Some(device_writer) = watched.upgrade() {
                device_writer.abort();
            }
        };
        monitor
            .watch(&parts.supervisor, abort)
            .inspect_err(|_| device_writer.stop())?;
        let compactor = Arc::new(Compactor::new(
            Arc::clone(&monitor.timed_device),
            Arc::clone(&monitor),
            Arc::clone(&device_writer),
            Arc::clone(&parts.fat),
            Arc::clone(&self.links),
            parts.compact_rate,
        ));
        if parts.is_read_only {
            compactor.stop();
        }
        let runner = Arc::clone(&compactor);
        let name = format!("compactor-{}", device.id().0);
        let compactor_worker = Worker::start(parts.workers, &parts.supervisor, name, async move {
            runner.run().await
        });
        let compactor_worker = compactor_worker.inspect_err(|_| device_writer.stop())?;
        Ok(Arc::new(OpenDevice {
            device,
            writer: device_writer,
            move_reader: Arc::default(),
            move_writer: Arc::default(),
            supervisor: parts.supervisor.sibling(),
            compactor,
            workers: Mutex::new(vec![
                compactor_worker.on_device(&monitor),
                writer_worker.on_device(&monitor),
            ]),
            monitor,
        }))
    }

    fn replace(&self, slot: Arc<Slot>) {
        let mut slots = self.slots.lock();
        let mut changed: Vec<Arc<Slot>> = slots.as_ref().clone();
        match changed.iter_mut().find(|known| known.id == slot.id) {
            Some(known) => *known = slot,
            None => changed.push(slot),
        }
        *slots = Arc::new(changed);
    }

    /// Takes a device out of service, so that it counts as offline. Its workers stop once the queued records
    /// are written or have failed, and it must not be reopened before then.
    pub fn retire(&self, id: DeviceId) -> Vec<Worker> {
        let Some(slot) = self.slot(id) else {
            return Vec::new();
        };
        self.replace(Slot::new(id, slot.class.clone(), None));
        self.links.opened.lock().remove(&id);
        self.spaces.lock().remove(&id);
        self.parts.report.notify_one();
        let Some(opened) = &slot.opened else {
            return Vec::new();
        };
        self.retired.lock().insert(id, opened.monitor.retired());
        opened.stop()
    }

    /// Returns whether the device `id` is in service and has been declared hung.
    pub(crate) fn is_hung(&self, id: DeviceId) -> bool {
        self.get(id).is_ok_and(|opened| opened.monitor.is_hung())
    }

    /// Returns whether calls on the retired device `id` are still blocked. It must not be reopened before
    /// they have returned.
    pub(crate) fn is_blocked(&self, id: DeviceId) -> bool {
        self.retired
            .lock()
            .get(&id)
            .is_some_and(RetiredDevice::is_blocked)
    }

    /// Returns whether the index can record new pieces on `opened`.
    fn can_index(&self, opened: &OpenDevice) -> bool {
        opened.writer.index_failure().is_none() && !self.parts.fat.is_degraded()
    }

    /// Stops reporting a retired device. Its copies remain in the index and count as lost.
    pub(crate) fn forget(&self, id: DeviceId) {
        let mut slots = self.slots.lock();
        let others = slots.iter().filter(|slot| slot.id != id).cloned().collect();
        *slots = Arc::new(others);
        drop(slots);
        self.record_activity();
        self.parts.metrics.forget_device(id);
        self.parts.report.notify_one();
    }

    fn slots(&self) -> Arc<Vec<Arc<Slot>>> {
        Arc::clone(&self.slots.lock())
    }

    fn slot(&self, id: DeviceId) -> Option<Arc<Slot>> {
        self.slots().iter().find(|slot| slot.id == id).cloned()
    }

    /// Returns the device `id`.
    ///
    /// # Errors
    /// Fails if the device is offline.
    pub fn get(&self, id: DeviceId) -> Result<Arc<OpenDevice>, DeviceError> {
        let slot = self.slot(id);
        slot.and_then(|slot| slot.opened.clone())
            .ok_or_else(|| DeviceError::Gone {
                device: id,
                reason: "it is not in service".to_owned(),
            })
    }

    /// Returns the devices of `class` that can accept `bytes` more, best first: by fewest queued bytes, with
    /// ties in round-robin order. A device with a stalled write is returned only if there is no other.
    #[must_use]
    pub fn choose(&self, class: &str, bytes: u64, excluded: &[DeviceId]) -> Vec<DeviceId> {
        let mut candidates: Vec<(u64, DeviceId)> = self
            .slots()
            .iter()
            .filter(|slot| slot.class == class && !excluded.contains(&slot.id))
            .filter_map(|slot| {
                let opened = slot.opened.as_ref()?;
                (slot.usable.load(Ordering::Relaxed) && slot.free.load(Ordering::Relaxed) >= bytes).then(
                    || {
                        (
                            opened.writer.queued_bytes() + opened.move_writer.queued_bytes(),
                            slot.id,
                        )
                    },
                )
            })
            .collect();
        let is_responsive =
            |(_, id): &(u64, DeviceId)| self.get(*id).is_ok_and(|opened| !opened.monitor.is_stalled());
        let responsive: Vec<(u64, DeviceId)> = candidates.iter().copied().filter(is_responsive).collect();
        if !responsive.is_empty() {
            candidates = responsive;
        }
        if !candidates.is_empty() {
            let rotation = self.round_robin.fetch_add(1, Ordering::Relaxed) % candidates.len();
            candidates.rotate_left(rotation);
        }
        candidates.sort_by_key(|(waiting, _)| *waiting);
        candidates.into_iter().map(|(_, id)| id).collect()
    }

    /// Subtracts `bytes` from a device's free space until the next poll measures it again.
    pub fn debit(&self, id: DeviceId, bytes: u64) {
        if let Some(slot) = self.slot(id) {
            // The closure always returns `Some`, so this cannot fail.
            let _ = slot
                .free
                .try_update(Ordering::Relaxed, Ordering::Relaxed, |free| {
                    Some(free.saturating_sub(bytes))
                });
        }
    }

    /// Returns the devices that currently accept control records.
    #[must_use]
    pub fn writable(&self) -> Vec<DeviceId> {
        if self.parts.is_read_only {
            return Vec::new();
        }
        let slots = self.slots();
        let spaces = self.spaces.lock();
        slots
            .iter()
            .filter(|slot| {
                slot.opened
                    .as_ref()
                    .is_some_and(|opened| opened.writer.index_failure().is_none())
                    && matches!(
                        spaces.get(&slot.id).map(|space| &space.fault),
                        Some(None | Some(Fault::Full))
                    )
            })
            .map(|slot| slot.id)
            .collect()
    }

    /// Returns the configured devices that were offline at the last poll.
    #[must_use]
    pub fn offline(&self) -> BTreeSet<DeviceId> {
        let slots = self.slots();
        let spaces = self.spaces.lock();
        let is_offline = |id: &DeviceId| {
            let space = spaces.get(id);
            space.is_none_or(|space| matches!(space.fault, Some(Fault::Gone(_))))
        };
        slots.iter().map(|slot| slot.id).filter(is_offline).collect()
    }

    pub(crate) fn online(&self) -> Vec<DeviceId> {
        let offline = self.offline();
        self.slots()
            .iter()
            .map(|slot| slot.id)
            .filter(|id| !offline.contains(id))
            .collect()
    }

    pub(crate) fn reserve_for_backups(&self, bytes: u64) {
        self.backup_reserved.store(bytes, Ordering::Relaxed);
    }

    /// See [`capacity::unused_backup_space`].
    pub(crate) fn unused_backup_space(&self) -> Option<(DeviceId, u64)> {
        capacity::unused_backup_space(&self.spaces.lock(), self.backup_reserved.load(Ordering::Relaxed))
    }

    /// Returns the space for backup files on each writable device, as of the last poll.
    pub(crate) fn backup_space(&self) -> BTreeMap<DeviceId, u64> {
        let spaces = self.spaces.lock().clone();
        let free = |id: DeviceId| {
            let opened = self.get(id).ok()?;
            Some((
                id,
                self.space_usage(&opened, spaces.get(&id)?, spaces.values())
                    .backup_free,
            ))
        };
        self.writable().into_iter().filter_map(free).collect()
    }

    pub(crate) fn is_any_online(&self) -> bool {
        self.offline().len() < self.slots().len()
    }

    /// Returns the devices that have pieces but were offline at the last poll.
    #[must_use]
    pub fn gone(&self) -> BTreeSet<DeviceId> {
        let mut with_pieces = self.parts.fat.devices();
        let spaces = self.spaces.lock();
        with_pieces.retain(|id| {
            let space = spaces.get(id);
            space.is_none_or(|space| matches!(space.fault, Some(Fault::Gone(_))))
        });
        with_pieces
    }

    /// Returns the capacity and free space of the device in `opened`. `all` covers all devices, including
    /// this one.
    fn space_usage<'a>(
        &self,
        opened: &OpenDevice,
        space: &Space,
        all: impl Iterator<Item = &'a Space> + Clone,
    ) -> SpaceUsage {
        let live = self.parts.fat.live_bytes(opened.device.id());
        capacity::space_usage(space, all, opened.device.segment_bytes(), live)
    }

    fn update(&self, slot: &Slot, space: Option<&Space>) {
        let (Some(opened), Some(space)) = (&slot.opened, space) else {
            return;
        };
        let free = self
            .space_usage(opened, space, std::iter::once(space))
            .free
            .saturating_sub(opened.writer.queued_bytes());
        slot.free.store(free, Ordering::Relaxed);
        let usable = space.fault.is_none() && self.can_index(opened);
        slot.usable.store(usable, Ordering::Relaxed);
        opened.compactor.space_polled(space);
    }

    /// Queries the space and state of every device.
    fn poll(&self) -> BTreeMap<DeviceId, Space> {
        let slots = self.slots();
        // The queries run in parallel, so that slow devices delay the caller only once.
        for opened in slots.iter().filter_map(|slot| slot.opened.as_ref()) {
            opened.monitor.query_space();
        }
        let fresh: BTreeMap<DeviceId, Space> = slots
            .iter()
            .filter_map(|slot| Some((slot.id, slot.opened.as_ref()?.monitor.space())))
            .collect();
        for slot in slots.iter() {
            self.update(slot, fresh.get(&slot.id));
        }
        *self.spaces.lock() = fresh.clone();
        fresh
    }

    /// Returns the class of a configured device.
    pub(crate) fn class_of(&self, device: DeviceId) -> Option<String> {
        let slots = self.slots();
        let slot = slots.iter().find(|slot| slot.id == device);
        slot.map(|slot| slot.class.clone())
    }

    /// Polls every device, updates the metrics, and returns a report for each.
    #[must_use]
    pub fn reports(&self) -> Vec<DeviceReport> {
        let reports = self.reports_of(self.poll());
        for report in &reports {
            self.parts.metrics.set_device_state(report.device, report.state);
        }
        reports
    }

    /// Returns the reports without blocking if all devices are idle, and suspends or resumes the polling tasks.
    pub(crate) fn idle_reports(&self) -> Option<Vec<DeviceReport>> {
        let idle_space = |slot: &Arc<Slot>| {
            let opened = slot.opened.as_ref()?;
            let space = opened.monitor.idle_space()?;
            self.can_index(opened).then_some((slot.id, space))
        };
        let slots = self.slots();
        // Every device is visited, because this is what notices that an idle one hangs.
        let spaces: BTreeMap<_, _> = slots.iter().filter_map(idle_space).collect();
        let is_idle = !slots.is_empty() && spaces.len() == slots.len();
        self.idleness.set(is_idle);
        is_idle.then(|| self.reports_of(spaces))
    }

    /// Resumes the polling tasks for a while, because one of them has work.
    pub(crate) fn record_activity(&self) {
        for opened in self.slots().iter().filter_map(|slot| slot.opened.as_ref()) {
            opened.monitor.record_activity();
        }
        self.idleness.set(false);
    }

    fn reports_of(&self, spaces: BTreeMap<DeviceId, Space>) -> Vec<DeviceReport> {
        let fresh = capacity::with_backup_space(spaces, self.backup_reserved.load(Ordering::Relaxed));
        self.slots()
            .iter()
            .map(|slot| {
                let (Some(opened), Some(space)) = (&slot.opened, fresh.get(&slot.id)) else {
                    return DeviceReport {
                        device: slot.id,
                        class: slot.class.clone(),
                        capacity: 0,
                        free: 0,
                        state: DeviceState::Gone,
                    };
                };
                let state = match &space.fault {
                    Some(Fault::Gone(_)) => DeviceState::Gone,
                    Some(_) => DeviceState::ReadOnly,
                    None if !self.can_index(opened) => DeviceState::ReadOnly,
                    None => DeviceState::Healthy,
                };
                let usage = self.space_usage(opened, space, fresh.values());
                let free = match state {
                    DeviceState::Healthy => usage.free,
                    _ => 0,
                };
                DeviceReport {
                    device: slot.id,
                    class: slot.class.clone(),
                    capacity: usage.capacity,
                    free,
                    state,
                }
            })
            .collect()
    }

    /// Returns the state of the devices' file systems as of the last poll.
    pub(crate) fn disks(&self) -> DiskReport {
        let spaces = self.spaces.lock().clone();
        let reserved =
            capacity::with_backup_space(spaces.clone(), self.backup_reserved.load(Ordering::Relaxed));
        let disk = |slot: &Arc<Slot>| {
            let space = spaces
                .get(&slot.id)
                .filter(|it| !matches!(it.fault, Some(Fault::Gone(_))))?;
            let usage = self.space_usage(slot.opened.as_ref()?, reserved.get(&slot.id)?, reserved.values());
            Some(usage.disk(slot.id, space))
        };
        DiskReport {
            devices: self.slots().iter().filter_map(disk).collect(),
        }
    }

    /// Records why the device `id` cannot be reopened. Returns whether the cause has changed.
    pub(crate) fn set_offline_cause(&self, id: DeviceId, cause: &str) -> bool {
        self.offline_causes.lock().insert(id, cause.to_owned()).as_deref() != Some(cause)
    }

    /// Returns why the device `id` was offline or accepted no writes at the last poll.
    pub(crate) fn fault_cause(&self, id: DeviceId) -> Option<String> {
        let Ok(opened) = self.get(id) else {
            let cause = self.offline_causes.lock().get(&id).cloned();
            return Some(cause.unwrap_or_else(|| "it cannot be opened".to_owned()));
        };
        let space = self.spaces.lock().get(&id)?.clone();
        match space.fault {
            Some(Fault::Gone(cause) | Fault::Poisoned(cause)) => Some(cause),
            Some(Fault::Full) => Some(format!(
                "writes fail with \"No space left on device\" or exceed a quota, and `df` shows {} free",
                format_bytes(space.file_system_free)
            )),
            None if self.parts.fat.is_degraded() => {
                Some("the index in the vendor's data directory cannot be written".to_owned())
            }
            None => opened.writer.index_failure(),
        }
    }

    /// See [`crate::Agent::device_failure`].
    pub(crate) fn first_failure(&self) -> Option<DeviceFailure> {
        self.slots().iter().find_map(|slot| {
            if self.is_hung(slot.id) || self.is_blocked(slot.id) {
                return Some(DeviceFailure::Hung);
            }
            let Some(opened) = &slot.opened else {
                return self.fault_cause(slot.id).map(DeviceFailure::Gone);
            };
            let fault = self.spaces.lock().get(&slot.id)?.fault.clone();
            match fault {
                Some(Fault::Gone(cause)) => Some(DeviceFailure::Gone(cause)),
                Some(Fault::Poisoned(cause)) => Some(DeviceFailure::ReadOnly(cause)),
                Some(Fault::Full) | None => opened.writer.index_failure().map(DeviceFailure::ReadOnly),
            }
        })
    }

    /// See [`Device::recent_shortage`].
    pub(crate) fn recent_shortage(&self) -> Option<String> {
        self.slots()
            .iter()
            .find_map(|slot| slot.opened.as_ref()?.device.recent_shortage())
    }

    /// Polls a device immediately after a failure, so that nothing more is sent to it.
    pub fn poll_device(&self, id: DeviceId) {
        let Some(slot) = self.slot(id) else { return };
        let Some(opened) = &slot.opened else { return };
        let space = opened.space();
        self.update(&slot, Some(&space));
        self.spaces.lock().insert(id, space);
    }

    /// Signals all workers to stop after writing all queued records, and returns them so that the caller can
    /// join them.
    pub fn stop(&self) -> Vec<Worker> {
        let slots = self.slots();
        let opened = slots.iter().filter_map(|slot| slot.opened.as_ref());
        opened.flat_map(|opened| opened.stop()).collect()
    }

    /// Waits until one of a device's tasks panics. All waiting writes then fail, because a compactor
    /// that waits for a dead writer would block the shutdown.
    pub async fn worker_failure(&self) -> AgentError {
        let failure = self.parts.supervisor.failed().await;
        for opened in self.slots().iter().filter_map(|slot| slot.opened.as_ref()) {
            opened.writer.abort();
        }
        failure.into()
    }
}
