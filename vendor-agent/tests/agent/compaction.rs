//! Tests that compaction loses no acknowledged copy, either during concurrent writes or across later
//! restarts.

use crate::support::cluster::until;
use crate::support::*;
use std::collections::BTreeMap;
use std::io::IoSliceMut;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use ullage_model::fat::rows::DeviceState;
use ullage_model::ids::{CopyId, DeviceId};
use ullage_vendor_agent::DeviceError;
use ullage_vendor_agent::storage::device::backup_files::BackupFiles;
use ullage_vendor_agent::storage::device::record::Record;
use ullage_vendor_agent::storage::device::scan::{ScanSummary, ScannedRecord};
use ullage_vendor_agent::storage::device::{
    Device, DurableBatch, Location, Position, SegmentInfo, Space, Wait, WritePurpose,
};
use ullage_vendor_agent_test_utils::MemoryDevice;

/// A device that delays its response to a write batch that spans two segments. The delay is long enough for
/// compaction to run while the records are durable but not yet in the index.
struct SlowResponseDevice(MemoryDevice);

const RESPONSE_DELAY: Duration = Duration::from_millis(300);

impl Device for SlowResponseDevice {
    fn backups(&self) -> &dyn BackupFiles {
        &self.0
    }

    fn id(&self) -> DeviceId {
        self.0.id()
    }

    fn put_batch(&self, records: &[Record], purpose: WritePurpose) -> Result<DurableBatch, DeviceError> {
        let durable = self.0.put_batch(records, purpose)?;
        if durable.locations.first().map(|first| first.segment) != Some(durable.end.segment) {
            std::thread::sleep(RESPONSE_DELAY);
        }
        Ok(durable)
    }

    fn read_into(
        &self,
        segment: u64,
        offset: u64,
        into: &mut [IoSliceMut<'_>],
        wait: Wait,
    ) -> Result<(), DeviceError> {
        self.0.read_into(segment, offset, into, wait)
    }

    fn release(&self, locations: &[Location]) -> Result<u64, DeviceError> {
        self.0.release(locations)
    }

    fn scan(
        &self,
        from: Option<Position>,
        each: &mut dyn FnMut(ScannedRecord) -> Result<(), DeviceError>,
    ) -> Result<ScanSummary, DeviceError> {
        self.0.scan(from, each)
    }

    fn scan_segment(
        &self,
        segment: u64,
        each: &mut dyn FnMut(ScannedRecord) -> Result<(), DeviceError>,
    ) -> Result<ScanSummary, DeviceError> {
        self.0.scan_segment(segment, each)
    }

    fn remove_segment(&self, segment: u64) -> Result<(), DeviceError> {
        self.0.remove_segment(segment)
    }

    fn segments(&self) -> Vec<SegmentInfo> {
        self.0.segments()
    }

    /// A summary that is always due keeps the compactor awake.
    fn next_unsummarized(&self) -> Option<u64> {
        Some(0)
    }

    fn summarize(&self, _segment: u64) -> Result<u64, DeviceError> {
        Ok(1 << 20)
    }

    fn has_segment(&self, segment: u64) -> bool {
        self.0.has_segment(segment)
    }

    fn space(&self) -> Space {
        self.0.space()
    }

    fn segment_bytes(&self) -> u64 {
        self.0.segment_bytes()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn compaction_keeps_records_that_are_durable_but_not_yet_indexed() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let device = Arc::new(SlowResponseDevice(MemoryDevice::new(
        DeviceId(0),
        1 << 30,
        1 << 20,
    )));
    let running = start_on(dir.path(), vec![device.clone() as Arc<dyn Device>], &metad).await;
    // Each round writes more than one segment, so some of its batches cross a segment boundary.
    let mut stored = Vec::new();
    for round in 0..3u32 {
        let puts = (0..100u32).map(|number| {
            let agent = running.agent.clone();
            tokio::spawn(async move { put_ok(&agent, copy(1, round * 1000 + number), 30_000, 1).await })
        });
        for put in puts.collect::<Vec<_>>() {
            put.await.unwrap();
        }
        stored.extend((0..100).map(|number| copy(1, round * 1000 + number)));
    }
    assert!(device.0.segments().len() > 3);
    for name in &stored {
        check_copy(&running.agent, *name, 30_000).await;
    }
    running.stop().await;
    std::fs::remove_dir_all(dir.path().join("agent/index")).unwrap();
    let restarted = Arc::new(device.0.restarted());
    let running = start_on(dir.path(), vec![restarted as Arc<dyn Device>], &metad).await;
    for name in &stored {
        check_copy(&running.agent, *name, 30_000).await;
    }
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn churn_leaves_contiguous_space_for_new_segments() {
    const SEGMENT_BYTES: u64 = 1 << 20;
    const COPIES: u32 = 100;
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let device = Arc::new(MemoryDevice::new(DeviceId(0), 18 * SEGMENT_BYTES, SEGMENT_BYTES));
    let running = start_on(dir.path(), vec![device.clone() as Arc<dyn Device>], &metad).await;
    for counter in 0..COPIES {
        put_ok(&running.agent, copy(1, counter), 128 << 10, 1).await;
    }
    let deleted: Vec<CopyId> = (0..COPIES).step_by(2).map(|counter| copy(1, counter)).collect();
    metad.delete_and_wait(&running.agent, &deleted).await;
    let holes = || device.segments().iter().map(|info| info.holes).sum::<u64>();
    for counter in 0..COPIES / 2 {
        until("two segments fit outside the holes", || {
            device.space().file_system_free >= holes() + 2 * SEGMENT_BYTES
        })
        .await;
        metad.exchange(&running.agent).await;
        put_ok(&running.agent, copy(2, counter), 128 << 10, 1).await;
    }
    for counter in (1..COPIES).step_by(2) {
        check_copy(&running.agent, copy(1, counter), 128 << 10).await;
    }
    running.stop().await;
}

/// Returns the files under `directory` with their lengths. The length is `None` if the file has just been
/// deleted.
fn files(directory: &Path) -> BTreeMap<PathBuf, Option<u64>> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files(&path));
        } else {
            let bytes = path.metadata().ok().map(|file| file.len());
            found.insert(path, bytes);
        }
    }
    found
}

/// Simulates a kill: copies the running agent's files, stops that agent, and starts a new one on the copy.
async fn kill_and_start(
    running: RunningAgent,
    from: &TempDir,
    metad: &Arc<FakeMetad>,
) -> (RunningAgent, TempDir) {
    // A real kill is instantaneous. If compaction changed the files during the copy, it is not a
    // point-in-time snapshot, so retry.
    let to = loop {
        let (before, to) = (files(from.path()), TempDir::new().unwrap());
        copy_tree(from.path(), to.path());
        if files(from.path()) == before {
            break to;
        }
    };
    running.stop().await;
    let running = start(to.path(), 2, metad).await;
    (running, to)
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_stored_after_compaction_removed_the_newest_segment_survive_kills() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let device = dir.path().join("device-0");
    let running = start(dir.path(), 2, &metad).await;
    let first: Vec<CopyId> = (0..40).map(|counter| copy(1, counter)).collect();
    for name in &first {
        put_ok(&running.agent, *name, 30_000, 1).await;
    }
    // Delete the copies while their device is offline. The tombstones go to the other device, so nothing more
    // is written to this one.
    std::fs::rename(&device, dir.path().join("pulled")).unwrap();
    running.agent.trigger_heartbeat();
    metad
        .until("the device is reported as gone", |state| {
            let last = state.heartbeats.last();
            last.is_some_and(|beat| beat.devices[0].state == DeviceState::Gone)
        })
        .await;
    metad.delete_and_wait(&running.agent, &first).await;
    running.stop().await;
    std::fs::rename(dir.path().join("pulled"), &device).unwrap();
    let running = start(dir.path(), 2, &metad).await;
    until("all segments are removed", || segments(&device).is_empty()).await;
    let (running, second_dir) = kill_and_start(running, &dir, &metad).await;
    let mut devices = std::collections::BTreeSet::new();
    let second: Vec<CopyId> = (100..110).map(|counter| copy(1, counter)).collect();
    for name in &second {
        let receipt = put_ok(&running.agent, *name, 30_000, 1).await;
        devices.extend(receipt.pieces.iter().map(|piece| piece.device));
    }
    assert!(devices.contains(&DeviceId(0)), "{devices:?}");
    let (running, _third_dir) = kill_and_start(running, &second_dir, &metad).await;
    for name in &second {
        check_copy(&running.agent, *name, 30_000).await;
    }
    running.stop().await;
}
