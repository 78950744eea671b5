//! Giving copies up: erase orders, and closing leases (refuse, wait, list, judge, erase or keep). When these
//! run, and how their outcomes are told, is the heartbeat's.

use crate::agent::Agent;
use crate::device::record::{ErasedItem, RecordBody};
use crate::device::{DeviceError, Wait};
use crate::error::AgentError;
use crate::lane::Job;
use crate::local_fat::{Applied, CopyEntry};
use crate::sync::lock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::oneshot;
use ullage_model::ids::{CopyId, DeviceId, LeaseId};
use ullage_model::limits::COPIES_PER_BATCH;
use ullage_model::wire::agent::Judgement;

/// Looks at what is to be erased before it is given up for now: each but the last follows tombstones.
const ERASE_LOOKS: u32 = 8;

impl Agent {
    /// Erases copies, durably. Idempotent: a copy that is not here counts as erased.
    ///
    /// # Errors
    /// When a tombstone cannot be written; some of the copies may be erased then.
    pub(crate) async fn erase(self: &Arc<Self>, copies: Vec<CopyId>) -> Result<(), AgentError> {
        // Compaction may move a piece between the look and its tombstone, which kills it where it lay: only
        // another look tells.
        for look in 0..ERASE_LOOKS {
            let entries = self.present(copies.clone()).await?;
            if look == 0 {
                self.metrics.erased.inc_by(entries.len() as u64);
            }
            if entries.is_empty() {
                let mut damaged = lock(&self.damaged);
                for copy in &copies {
                    damaged.remove(copy);
                }
                return Ok(());
            }
            self.write_tombstones(&entries).await?;
        }
        Err(AgentError::Index("pieces to be erased keep moving".to_owned()))
    }

    /// Those of `copies`, which are erased, of which a device that is away has pieces. Nobody gets them when it is back, but until then
    /// they are there.
    pub(crate) async fn remaining(&self, copies: Vec<CopyId>) -> Result<BTreeSet<CopyId>, AgentError> {
        let away = self.devices.away();
        if away.is_empty() {
            return Ok(BTreeSet::new());
        }
        // An aborted write of any of them may still complete on a hung device, and is in no index.
        if away.iter().any(|device| self.devices.is_hung(*device)) {
            return Ok(copies.into_iter().collect());
        }
        let fat = Arc::clone(&self.fat);
        self.workers
            .blocking(move || {
                let mut remaining = BTreeSet::new();
                for copy in copies {
                    let erased = fat
                        .lookup(copy, Wait::ForMedium)?
                        .map_or_else(Vec::new, |entry| entry.erased);
                    let mut killed = erased.iter().flat_map(|(_, row)| &row.killed);
                    if killed.any(|(device, _)| away.contains(device)) {
                        remaining.insert(copy);
                    }
                }
                Ok::<BTreeSet<CopyId>, AgentError>(remaining)
            })
            .await?
    }

    /// Overwrites the records of `copies`, which are erased, on devices that cannot punch holes. Returns the copies for which
    /// that failed; no deletion receipt may be signed for them yet. The tombstones name the segments, so this also works after
    /// a restart, and for a device that was offline at the deletion.
    pub(crate) async fn wipe(&self, copies: Vec<CopyId>) -> Result<BTreeSet<CopyId>, AgentError> {
        let mut failed = BTreeSet::new();
        if copies.is_empty() {
            return Ok(failed);
        }
        let fat = Arc::clone(&self.fat);
        let by_segment = move || {
            let mut segments: BTreeMap<(DeviceId, u64), BTreeSet<CopyId>> = BTreeMap::new();
            for copy in copies {
                let entry = fat.lookup(copy, Wait::ForMedium)?;
                let tombstones = entry.iter().flat_map(|entry| &entry.erased);
                for segment in tombstones.flat_map(|(_, row)| &row.killed) {
                    segments.entry(*segment).or_default().insert(copy);
                }
            }
            Ok::<_, AgentError>(segments)
        };
        for ((device, segment), copies) in self.workers.blocking(by_segment).await?? {
            let Ok(opened) = self.devices.get(device) else {
                // A device that was removed from the settings does not delay the receipt.
                if self.devices.class_of(device).is_some() {
                    failed.extend(copies);
                }
                continue;
            };
            let wiped = copies.clone();
            let wiping = opened.monitor.call(move |device| device.wipe(segment, &wiped));
            if let Err(error) = wiping.await {
                tracing::debug!(%device, segment, %error, "cannot overwrite deleted records yet");
                failed.extend(copies);
            }
        }
        Ok(failed)
    }

    /// Those of `copies` that have pieces here.
    async fn present(&self, copies: Vec<CopyId>) -> Result<Vec<CopyEntry>, AgentError> {
        let fat = Arc::clone(&self.fat);
        self.workers
            .blocking(move || {
                let mut entries = Vec::new();
                for copy in copies {
                    entries.extend(fat.lookup(copy, Wait::ForMedium)?);
                }
                entries.retain(|entry| !entry.pieces.is_empty());
                Ok::<Vec<CopyEntry>, AgentError>(entries)
            })
            .await?
    }

    async fn write_tombstones(&self, entries: &[CopyEntry]) -> Result<(), AgentError> {
        let mut writable = self.devices.writable();
        loop {
            match self.write_tombstones_to(entries, &writable).await {
                // A device without room for them is emptied by tombstones on another.
                Err(AgentError::Device(DeviceError::Full { device })) if writable.len() > 1 => {
                    writable.retain(|other| *other != device);
                }
                written => return written,
            }
        }
    }

    async fn write_tombstones_to(
        &self,
        entries: &[CopyEntry],
        writable: &[DeviceId],
    ) -> Result<(), AgentError> {
        let mut homes: BTreeMap<DeviceId, Vec<ErasedItem>> = BTreeMap::new();
        for entry in entries {
            for (home, item) in tombstones(entry, writable)? {
                homes.entry(home).or_default().push(item);
            }
        }
        let mut waiting = Vec::new();
        for (home, items) in homes {
            for batch in items.chunks(COPIES_PER_BATCH) {
                let applied = Applied::Erased(batch.to_vec());
                waiting.push(self.submit_control(home, RecordBody::Erased(batch.to_vec()), applied)?);
            }
        }
        for told in waiting {
            wait_control(told).await?;
        }
        Ok(())
    }

    fn submit_control(
        &self,
        device: DeviceId,
        body: RecordBody,
        applied: Applied,
    ) -> Result<oneshot::Receiver<Result<(), DeviceError>>, AgentError> {
        let (done, told) = oneshot::channel();
        self.devices
            .get(device)?
            .lane
            .submit(Job::Control { body, applied, done });
        Ok(told)
    }

    /// Records which leases are closed on every device that takes it. From before this call on, chunks under
    /// them are refused.
    ///
    /// # Errors
    /// When no device took it; `Full` only if nothing else was the matter with any.
    pub(crate) async fn persist_closed(&self) -> Result<(), AgentError> {
        let state = self.leases.closed();
        let mut waiting = Vec::new();
        for device in self.devices.writable() {
            let applied = Applied::Closed(state.clone());
            waiting.push(self.submit_control(device, RecordBody::Closed(state.clone()), applied)?);
        }
        let mut taken = false;
        let mut failed: Option<AgentError> = None;
        for told in waiting {
            match wait_control(told).await {
                Ok(()) => taken = true,
                Err(error) => {
                    tracing::debug!(%error, "a device did not take the record of closed leases");
                    if failed.as_ref().is_none_or(AgentError::is_full) {
                        failed = Some(error);
                    }
                }
            }
        }
        let nobody = || AgentError::NoDevice("the record of closed leases");
        if taken {
            Ok(())
        } else {
            Err(failed.unwrap_or_else(nobody))
        }
    }

    /// Judges every copy under a lease whose close is persisted, erases what the FAT does not name and marks
    /// the rest. Returns whether nothing is left undecided.
    ///
    /// # Errors
    /// When the metadata service does not answer, or a device or the index fails: nothing is lost, try again.
    pub(crate) async fn settle_lease(self: &Arc<Self>, lease: LeaseId) -> Result<bool, AgentError> {
        self.leases.wait_idle(lease).await;
        let arrivals = self.fat.arrivals(lease);
        let mut settled = true;
        let mut after = None;
        loop {
            let fat = Arc::clone(&self.fat);
            let page = self
                .workers
                .blocking(move || fat.list_lease(lease, after, COPIES_PER_BATCH))
                .await??;
            let Some(last) = page.last() else { break };
            after = Some(last.copy);
            let unjudged: Vec<&CopyEntry> = page
                .iter()
                .filter(|entry| entry.kept.is_empty() && !entry.pieces.is_empty())
                .collect();
            if !unjudged.is_empty() {
                settled &= self.judge(&unjudged).await?;
            }
        }
        if settled {
            let fat = Arc::clone(&self.fat);
            let settling = move || fat.settle(lease, arrivals);
            settled = self.workers.blocking(settling).await??;
        }
        Ok(settled)
    }

    async fn judge(self: &Arc<Self>, entries: &[&CopyEntry]) -> Result<bool, AgentError> {
        let judgements = self
            .judged(entries.iter().map(|entry| entry.copy).collect())
            .await?;
        let mut erase = Vec::new();
        let mut keep: BTreeMap<DeviceId, Vec<CopyId>> = BTreeMap::new();
        let mut decided = true;
        let writable = self.devices.writable();
        for (entry, judgement) in entries.iter().zip(judgements) {
            match judgement {
                Judgement::Erase => erase.push(entry.copy),
                Judgement::Keep => {
                    let homes = entry.pieces.iter().map(|(_, piece)| piece.device);
                    // On a device that takes no records the mark is made later: it only saves a question.
                    match homes.into_iter().find(|device| writable.contains(device)) {
                        Some(home) => keep.entry(home).or_default().push(entry.copy),
                        None => tracing::debug!(copy = %entry.copy, "kept, but not marked"),
                    }
                    if !entry.is_complete() {
                        self.note_damaged(entry.copy, true);
                    }
                }
                // Nothing will ever be decided of it but that it may go: its lease is settled.
                Judgement::Undecided if self.is_quarantined(entry.copy) => self.quarantine.look.notify_one(),
                Judgement::Undecided => decided = false,
            }
        }
        if !erase.is_empty() {
            self.erase(erase).await?;
        }
        let mut waiting = Vec::new();
        for (home, copies) in keep {
            waiting.push(self.submit_control(
                home,
                RecordBody::Kept(copies.clone()),
                Applied::Kept(copies),
            )?);
        }
        for told in waiting {
            match wait_control(told).await {
                Err(error) if error.is_full() => tracing::debug!(%error, "kept, but not marked"),
                told => told?,
            }
        }
        Ok(decided)
    }
}

async fn wait_control(told: oneshot::Receiver<Result<(), DeviceError>>) -> Result<(), AgentError> {
    match told.await {
        Ok(result) => Ok(result?),
        Err(_) => Err(AgentError::Index("a device's lane has ended".to_owned())),
    }
}

/// Where the tombstones of a copy go: to each device that has pieces of it; those of a device that takes no
/// records to another one, so that they are dead when that device comes back.
fn tombstones(entry: &CopyEntry, writable: &[DeviceId]) -> Result<Vec<(DeviceId, ErasedItem)>, AgentError> {
    let mut homes: BTreeMap<DeviceId, Vec<(DeviceId, u64)>> = BTreeMap::new();
    for (_, piece) in &entry.pieces {
        let own = std::iter::once((piece.device, piece.segment));
        for killed in own.chain(piece.stale.iter().copied()) {
            let home = if writable.contains(&piece.device) {
                piece.device
            } else {
                let elsewhere = writable.first().copied();
                elsewhere.ok_or(AgentError::NoDevice("tombstones"))?
            };
            let list = homes.entry(home).or_default();
            if !list.contains(&killed) {
                list.push(killed);
            }
        }
    }
    Ok(homes
        .into_iter()
        .map(|(home, killed)| {
            (
                home,
                ErasedItem {
                    copy: entry.copy,
                    killed,
                },
            )
        })
        .collect())
}
