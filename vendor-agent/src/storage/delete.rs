//! Deletes copies by writing tombstones, and overwrites their bytes where a deletion receipt requires it.

use super::device::Wait;
use super::device::record::{RecordBody, Tombstone};
use super::local_fat::{CopyEntry, IndexUpdate};
use super::{Storage, wait_control};
use crate::error::{AgentError, DeviceError};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::time::Instant;
use ullage_model::ids::{CopyId, DeviceId};
use ullage_model::limits::COPIES_PER_BATCH;

/// The maximum number of lookups in one deletion before it fails. Each lookup after the first checks the
/// tombstones written before it.
const MAX_DELETE_LOOKUPS: u32 = 8;

/// Durably deletes copies. Idempotent: a copy that is not stored here counts as deleted.
///
/// # Errors
/// Fails if a tombstone cannot be written. Some of the copies may already be deleted in that case.
pub(crate) async fn delete_copies(storage: &Arc<Storage>, copies: Vec<CopyId>) -> Result<(), AgentError> {
    // Compaction may move a piece between the lookup and the write of its tombstone, which only covers the
    // old location. Only another lookup can detect that.
    for attempt in 0..MAX_DELETE_LOOKUPS {
        let entries = present(storage, copies.clone()).await?;
        if attempt == 0 {
            storage.metrics.deleted_copies.inc_by(entries.len() as u64);
        }
        if entries.is_empty() {
            storage.damage.forget(&copies);
            return Ok(());
        }
        write_tombstones(storage, &entries).await?;
    }
    Err(AgentError::Index(
        "cannot delete pieces because compaction keeps moving them".to_owned(),
    ))
}

/// Returns those of the deleted `copies` that still have pieces on an offline device. The pieces are never
/// served after the device returns, but until then they remain on it.
pub(crate) async fn remaining(
    storage: &Arc<Storage>,
    copies: Vec<CopyId>,
) -> Result<BTreeSet<CopyId>, AgentError> {
    let offline = storage.devices.offline();
    if offline.is_empty() {
        return Ok(BTreeSet::new());
    }
    // An aborted write of any of the copies may still complete on a hung device, and would not be in the
    // index.
    if offline.iter().any(|device| storage.devices.is_hung(*device)) {
        return Ok(copies.into_iter().collect());
    }
    storage
        .blocking(move |storage| {
            let mut remaining = BTreeSet::new();
            for copy in copies {
                let tombstones = storage
                    .fat
                    .lookup(copy, Wait::ForMedium)?
                    .map_or_else(Vec::new, |entry| entry.tombstones);
                let mut killed = tombstones.iter().flat_map(|(_, row)| &row.killed);
                if killed.any(|(device, _)| offline.contains(device)) {
                    remaining.insert(copy);
                }
            }
            Ok::<BTreeSet<CopyId>, AgentError>(remaining)
        })
        .await?
}

/// Punches out the records of the deleted `copies`, or overwrites them where that is impossible. Returns the copies for
/// which that failed; no deletion receipt may be signed for them yet. The tombstones list the segments, so
/// this also works after a restart, and for a device that was offline during the deletion.
pub(crate) async fn wipe(
    storage: &Arc<Storage>,
    copies: Vec<CopyId>,
) -> Result<BTreeSet<CopyId>, AgentError> {
    let mut failed = BTreeSet::new();
    if copies.is_empty() {
        return Ok(failed);
    }
    let by_segment = move |storage: &Storage| {
        let mut segments: BTreeMap<(DeviceId, u64), BTreeSet<CopyId>> = BTreeMap::new();
        for copy in copies {
            let entry = storage.fat.lookup(copy, Wait::ForMedium)?;
            let tombstones = entry.iter().flat_map(|entry| &entry.tombstones);
            for segment in tombstones.flat_map(|(_, row)| &row.killed) {
                segments.entry(*segment).or_default().insert(copy);
            }
        }
        Ok::<_, AgentError>(segments)
    };
    for ((device, segment), copies) in storage.blocking(by_segment).await?? {
        let Ok(opened) = storage.devices.get(device) else {
            // A device that was removed from the settings does not delay the receipt.
            if storage.devices.class_of(device).is_some() {
                failed.extend(copies);
            }
            continue;
        };
        let wiped = copies.clone();
        let wiping = opened.monitor.call(move |device| device.wipe(segment, &wiped));
        let result = wiping.await;
        let mut unwiped = storage.damage.unwiped.lock();
        match result {
            Err(DeviceError::Read { .. }) => unwiped.insert((device, segment), Instant::now()),
            _ => unwiped.remove(&(device, segment)),
        };
        if let Err(error) = result {
            tracing::debug!(%device, segment, %error, "cannot overwrite deleted records yet");
            failed.extend(copies);
        }
    }
    Ok(failed)
}

/// Returns the entries of those `copies` that have pieces on this vendor.
async fn present(storage: &Arc<Storage>, copies: Vec<CopyId>) -> Result<Vec<CopyEntry>, AgentError> {
    storage
        .blocking(move |storage| {
            let mut entries = Vec::new();
            for copy in copies {
                entries.extend(storage.fat.lookup(copy, Wait::ForMedium)?);
            }
            entries.retain(|entry| !entry.pieces.is_empty());
            Ok::<Vec<CopyEntry>, AgentError>(entries)
        })
        .await?
}

async fn write_tombstones(storage: &Arc<Storage>, entries: &[CopyEntry]) -> Result<(), AgentError> {
    let mut writable = storage.devices.writable();
    loop {
        match write_tombstones_to(storage, entries, &writable).await {
            // If a device has no space for tombstones, write them to another one, so that the full device can
            // still be emptied.
            Err(AgentError::Device(DeviceError::Full { device })) if writable.len() > 1 => {
                writable.retain(|other| *other != device);
            }
            written => return written,
        }
    }
}

async fn write_tombstones_to(
    storage: &Arc<Storage>,
    entries: &[CopyEntry],
    writable: &[DeviceId],
) -> Result<(), AgentError> {
    let mut by_device: BTreeMap<DeviceId, Vec<Tombstone>> = BTreeMap::new();
    for entry in entries {
        for (device, item) in tombstones(entry, writable)? {
            by_device.entry(device).or_default().push(item);
        }
    }
    let mut completions = Vec::new();
    for (device, items) in by_device {
        for batch in items.chunks(COPIES_PER_BATCH) {
            let update = IndexUpdate::Deleted(batch.to_vec());
            completions.push(storage.submit_control(device, RecordBody::Deleted(batch.to_vec()), update)?);
        }
    }
    for completion in completions {
        wait_control(completion).await?;
    }
    Ok(())
}

/// Returns the tombstones for a copy, each with the device to write it to. That is normally the device with
/// the pieces. If it is not writable, the tombstone is written to another device, so that the pieces are dead
/// when the first one returns.
fn tombstones(entry: &CopyEntry, writable: &[DeviceId]) -> Result<Vec<(DeviceId, Tombstone)>, AgentError> {
    let mut by_device: BTreeMap<DeviceId, Vec<(DeviceId, u64)>> = BTreeMap::new();
    for (_, piece) in &entry.pieces {
        let own = std::iter::once((piece.device, piece.segment));
        for killed in own.chain(piece.stale.iter().copied()) {
            let target = if writable.contains(&piece.device) {
                piece.device
            } else {
                let elsewhere = writable.first().copied();
                elsewhere.ok_or(AgentError::NoDevice("tombstones"))?
            };
            let list = by_device.entry(target).or_default();
            if !list.contains(&killed) {
                list.push(killed);
            }
        }
    }
    Ok(by_device
        .into_iter()
        .map(|(target, killed)| {
            (
                target,
                Tombstone {
                    copy: entry.copy,
                    killed,
                },
            )
        })
        .collect())
}
