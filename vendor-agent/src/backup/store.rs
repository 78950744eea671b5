//! Presents the backup files of all devices as one set.
//!
//! A file is stored on one device. If that device fails, the leader writes the file again, so a device that returns can add
//! a second copy. One is then a prefix of the other: the longer one is used, and a deletion removes both.

use super::marks::Marks;
use super::reading;
use crate::storage::Storage;
use crate::storage::device::backup_files::{BackupFiles, FileLengths};
use crate::storage::device::monitor::unresponsive;
use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};
use ullage_model::ids::DeviceId;
use ullage_protocol::vendor_backup::{
    BackupListing, BackupMark, BackupName, BackupOrder, BackupOutcome, BackupRejection, BackupReport,
    BackupResult, FILES_MAX, TRANSFER_BYTES_MAX,
};

/// A device's watchdog does not notice a stuck sync of a backup file.
const CALL_TIMEOUT: Duration = ullage_files::limits::SPIN_UP_TIMEOUT;
/// How often the store checks for changed devices and unsaved marks. The check itself does no I/O.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How often a vendor saves a mark that has advanced, and lists its files again if it has any.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);
/// An idle vendor stops listing its files this long after the last change of the marks, because a listing that misses the
/// cache wakes the disk. The leader's daily verification still finds a missing file.
const LISTING_ENDS_AFTER: Duration = Duration::from_secs(120);
/// The number of devices that store the marks.
const MARK_COPIES: usize = 2;

pub(super) struct BackupStore {
    storage: Arc<Storage>,
    /// Held during I/O, so that a listing never overwrites the result of a later change.
    turn: tokio::sync::Mutex<()>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The devices that were online at the last listing. `None` before the first.
    online: Option<Vec<DeviceId>>,
    /// Those of them that could be listed.
    devices: BTreeMap<DeviceId, DeviceContent>,
    marks: Marks,
    revision: u64,
    is_saving_failed: bool,
}

struct DeviceContent {
    files: FileLengths,
    marks: Marks,
}

impl State {
    fn files(&self) -> FileLengths {
        let mut longest = FileLengths::new();
        for (name, bytes) in self.devices.values().flat_map(|device| &device.files) {
            let known = longest.entry(*name).or_default();
            *known = (*known).max(*bytes);
        }
        longest
    }

    fn unlisted_devices(&self) -> usize {
        self.online.as_ref().map_or(0, Vec::len) - self.devices.len()
    }
}

impl BackupStore {
    /// `revision` must differ from those of the agent's previous run.
    pub(super) fn new(storage: Arc<Storage>, revision: u64) -> Self {
        Self {
            storage,
            turn: tokio::sync::Mutex::default(),
            state: Mutex::new(State {
                revision,
                ..State::default()
            }),
        }
    }

    /// Follows the devices and saves the marks, until it is dropped.
    pub(super) async fn run(&self) {
        let mut last_round = Instant::now();
        let mut active_at = Instant::now();
        let mut last_marks = Marks::default();
        loop {
            let marks = self.state.lock().marks.clone();
            if !self.storage.devices.idleness.is_idle() || !marks.has_indexes_of(&last_marks) {
                active_at = Instant::now();
            }
            last_marks = marks;
            let is_holder = self.file_count() > 0 || self.state.lock().unlisted_devices() > 0;
            let is_due = last_round.elapsed() >= REFRESH_INTERVAL;
            if is_due {
                last_round = Instant::now();
            }
            if is_due && is_holder && active_at.elapsed() < LISTING_ENDS_AFTER || self.have_devices_changed()
            {
                let _turn = self.turn.lock().await;
                self.list_devices().await;
            }
            if is_due || self.have_holders_changed() {
                self.save_marks().await;
            }
            self.storage
                .devices
                .idleness
                .pause(POLL_INTERVAL, REFRESH_INTERVAL)
                .await;
        }
    }

    pub(super) fn file_count(&self) -> usize {
        self.state
            .lock()
            .devices
            .values()
            .map(|device| device.files.len())
            .sum()
    }

    /// `founded` identifies the incarnation that the vendor follows.
    pub(super) fn report(&self, founded: u64) -> BackupReport {
        let free_bytes = self.free_space().into_values().max().unwrap_or(0);
        let state = self.state.lock();
        let files = state.files();
        BackupReport {
            is_present: state.online.is_some(),
            files: files.len() as u64,
            stored_bytes: files.values().sum(),
            free_bytes,
            is_traffic_limited: false,
            revision: state.revision,
            earlier_mark: state.marks.before(founded),
        }
    }

    pub(super) fn keep_mark(&self, mark: BackupMark) {
        self.state.lock().marks.merge(mark);
        if self.have_holders_changed() {
            self.storage.devices.record_activity();
        }
    }

    pub(super) async fn execute(&self, order: BackupOrder) -> BackupResult {
        let _turn = self.turn.lock().await;
        if matches!(order, BackupOrder::List { after: None }) || self.have_devices_changed() {
            self.list_devices().await;
        }
        let result = match order {
            BackupOrder::List { after } => Ok(self.page(after)),
            BackupOrder::FindCopies(_) => Err(BackupRejection::NotFound),
            BackupOrder::Read { name, .. } | BackupOrder::Digest { name, .. } => {
                let (device, _) = self.copies(name).pop().ok_or(BackupRejection::NotFound)?;
                self.call(device, move |files| reading::read(files, &order)).await
            }
            BackupOrder::Append { name, offset, data } => self.append(name, offset, data).await,
            BackupOrder::Delete { name } => self.delete(name).await,
        };
        if result.is_err() {
            self.list_devices().await;
        }
        result
    }

    /// Writes the marks to those of their devices that have older ones.
    pub(super) async fn save_marks(&self) {
        let _turn = self.turn.lock().await;
        let marks = self.state.lock().marks.clone();
        let mut failure = None;
        for (device, saved) in self.saved_marks() {
            if saved.has_holders_of(&marks) && saved.has_indexes_of(&marks) {
                continue;
            }
            let encoded = marks.encode();
            match self.call(device, move |files| files.write_marks(&encoded)).await {
                Ok(()) => self.update(device, |content| content.marks = marks.clone()),
                Err(error) => failure = Some(error),
            }
        }
        let had_failed = std::mem::replace(&mut self.state.lock().is_saving_failed, failure.is_some());
        if let Some(error) = failure.filter(|_| !had_failed) {
            tracing::warn!(%error, "cannot save the position of the newest metadata backup; retrying");
        }
    }

    /// Returns the devices that should store the marks, with those that they have.
    fn saved_marks(&self) -> Vec<(DeviceId, Marks)> {
        let writable = self.storage.devices.writable();
        let state = self.state.lock();
        let saved = |id| Some((id, state.devices.get(&id)?.marks.clone()));
        writable.into_iter().filter_map(saved).take(MARK_COPIES).collect()
    }

    fn have_holders_changed(&self) -> bool {
        let saved = self.saved_marks();
        let state = self.state.lock();
        !state.is_saving_failed && saved.iter().any(|(_, saved)| !saved.has_holders_of(&state.marks))
    }

    fn have_devices_changed(&self) -> bool {
        let online = Some(self.storage.devices.online());
        self.state.lock().online != online
    }

    async fn list_devices(&self) {
        let online = self.storage.devices.online();
        let calls = online.iter().map(|device| self.list_device(*device));
        let results = join_all(calls.collect::<Vec<_>>()).await;
        let mut state = self.state.lock();
        let before = state.files();
        let had_failed = state.unlisted_devices() > 0;
        state.devices.clear();
        for (device, result) in online.iter().zip(results) {
            match result {
                Ok(content) => {
                    // The marks in memory are merged last, so that they win a tie.
                    for mark in std::mem::replace(&mut state.marks, content.marks.clone()).0 {
                        state.marks.merge(mark);
                    }
                    state.devices.insert(*device, content);
                }
                Err(_) if had_failed => {}
                Err(error) => {
                    tracing::warn!(%device, %error, "cannot list the metadata backups on a device; retrying")
                }
            }
        }
        state.online = Some(online);
        if state.files() != before {
            state.revision = state.revision.wrapping_add(1);
        }
    }

    async fn list_device(&self, device: DeviceId) -> Result<DeviceContent, BackupRejection> {
        self.call(device, |files| {
            Ok(DeviceContent {
                files: files.list()?,
                marks: Marks::read(files),
            })
        })
        .await
    }

    fn page(&self, after: Option<BackupName>) -> BackupOutcome {
        let offline = self.storage.devices.offline().len();
        let state = self.state.lock();
        BackupOutcome::Listed(BackupListing {
            unreadable_devices: u32::try_from(offline + state.unlisted_devices()).unwrap_or(u32::MAX),
            ..reading::page(&state.files(), after, state.marks.clone())
        })
    }

    async fn append(&self, name: BackupName, offset: u64, data: Bytes) -> BackupResult {
        if data.len() > TRANSFER_BYTES_MAX as usize {
            return Err(BackupRejection::TooLarge);
        }
        // This measures the space that earlier appends have left.
        let polled = self.storage.device_reports().await;
        polled.map_err(|error| BackupRejection::Device(error.to_string()))?;
        let device = self.choose_device(name, offset, data.len() as u64)?;
        let bytes = self
            .call(device, move |files| files.write(name, offset, &data))
            .await?;
        self.update(device, |content| content.files.insert(name, bytes));
        Ok(BackupOutcome::Stored { bytes })
    }

    fn choose_device(&self, name: BackupName, offset: u64, bytes: u64) -> Result<DeviceId, BackupRejection> {
        let free = self.free_space();
        let has_space = |device: &DeviceId, needed: u64| free.get(device).is_some_and(|free| *free >= needed);
        let existing = self
            .copies(name)
            .into_iter()
            .rfind(|(device, _)| free.contains_key(device));
        let length = existing.map_or(0, |(_, length)| length);
        if offset > length {
            return Err(BackupRejection::TooShort { bytes: length });
        }
        // `NoSpace` would make the leader shorten this vendor's backup history.
        if free.is_empty() {
            return Err(BackupRejection::Device("it is offline or read-only".to_owned()));
        }
        let chosen = match existing {
            Some((device, _)) => Some(device),
            None if self.file_count() >= FILES_MAX => None,
            None => match self.storage.devices.unused_backup_space() {
                Some((device, unused)) if unused >= bytes && has_space(&device, unused) => Some(device),
                _ => free
                    .iter()
                    .max_by_key(|(_, free)| **free)
                    .map(|(device, _)| *device),
            },
        };
        let growth = (offset + bytes).saturating_sub(length);
        chosen
            .filter(|device| has_space(device, growth))
            .ok_or(BackupRejection::NoSpace)
    }

    async fn delete(&self, name: BackupName) -> BackupResult {
        let mut result = Ok(BackupOutcome::Deleted);
        for (device, _) in self.copies(name) {
            match self.call(device, move |files| files.remove(name)).await {
                Ok(()) => self.update(device, |content| content.files.remove(&name)),
                Err(error) => result = Err(error),
            }
        }
        result
    }

    /// Returns the space for backups on each device that is listed and writable.
    fn free_space(&self) -> BTreeMap<DeviceId, u64> {
        let mut free = self.storage.devices.backup_space();
        let state = self.state.lock();
        free.retain(|device, _| state.devices.contains_key(device));
        free
    }

    /// Returns the devices that have the file, with its length on each. The best copy is the last.
    fn copies(&self, name: BackupName) -> Vec<(DeviceId, u64)> {
        let writable = self.storage.devices.writable();
        let state = self.state.lock();
        let found = state
            .devices
            .iter()
            .filter_map(|(id, content)| Some((*id, *content.files.get(&name)?)));
        let mut copies: Vec<_> = found.collect();
        copies.sort_by_key(|(device, length)| (*length, writable.contains(device)));
        copies
    }

    fn update<T>(&self, device: DeviceId, change: impl FnOnce(&mut DeviceContent) -> T) {
        if let Some(content) = self.state.lock().devices.get_mut(&device) {
            change(content);
        }
    }

    async fn call<T: Send + 'static>(
        &self,
        device: DeviceId,
        work: impl FnOnce(&dyn BackupFiles) -> Result<T, BackupRejection> + Send + 'static,
    ) -> Result<T, BackupRejection> {
        let monitor = Arc::clone(&self.storage.devices.get(device)?.monitor);
        let call = monitor.call(move |device| work(device.backups()));
        timeout(CALL_TIMEOUT, call)
            .await
            .map_err(|_| unresponsive(device))?
    }
}
