//! Tests for file systems without hole punching, full disks, and devices that hang or are merely slow.

use crate::support::cluster::until;
use crate::support::*;
use parking_lot::{Condvar, Mutex};
use std::io::{IoSliceMut, Write as _};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use tempfile::TempDir;
use ullage_model::fat::rows::DeviceState;
use ullage_model::ids::{CopyId, DeviceId, LeaseId};
use ullage_protocol::chunk::ChunkRejection;
use ullage_vendor_agent::DeviceError;
use ullage_vendor_agent::storage::device::backup_files::BackupFiles;
use ullage_vendor_agent::storage::device::record::Record;
use ullage_vendor_agent::storage::device::scan::{ScanSummary, ScannedRecord};
use ullage_vendor_agent::storage::device::{
    Device, DurableBatch, Location, Position, SegmentInfo, Space, Wait, WritePurpose,
};
use ullage_vendor_agent::{Agent, Config};
use ullage_vendor_agent_test_utils::MemoryDevice;

const MIB: u64 = 1 << 20;

/// An in-memory file system. It is unmounted when dropped.
struct Mount(PathBuf);

/// Announces that a test is skipped. Under `CI=true` that is a failure.
fn skip(reason: &str) -> Option<Mount> {
    assert_ne!(std::env::var("CI").as_deref(), Ok("true"), "{reason}");
    eprintln!("SKIPPED: {reason}");
    None
}

impl Mount {
    /// Returns `None` unless the test runs as root.
    fn new(path: PathBuf, kind: &str, options: &str) -> Option<Self> {
        if !rustix::process::geteuid().is_root() {
            return skip("mounting needs root");
        }
        std::fs::create_dir_all(&path).unwrap();
        let mut mount = Command::new("mount");
        mount.args(["-t", kind, "-o", options, kind]).arg(&path);
        assert!(mount.status().unwrap().success());
        Some(Self(path))
    }

    /// Serves this file system at `path` through FUSE, which has no `fallocate`. The server ends with the unmount.
    fn through_fuse(&self, path: PathBuf) -> Option<Self> {
        std::fs::create_dir_all(&path).unwrap();
        let Ok(status) = Command::new("bindfs").arg(&self.0).arg(&path).status() else {
            return skip("bindfs is not installed");
        };
        assert!(status.success());
        Some(Self(path))
    }

    /// Uses up all free space, as the disk's owner might.
    fn fill(&self) {
        let mut options = std::fs::File::options();
        let mut file = options
            .create(true)
            .append(true)
            .open(self.0.join("filler"))
            .unwrap();
        let block = vec![0; MIB as usize];
        while file.write_all(&block).is_ok() {}
        assert_eq!(self.free(), 0);
    }

    fn empty(&self) {
        std::fs::remove_file(self.0.join("filler")).unwrap();
    }

    fn free(&self) -> u64 {
        let found = rustix::fs::statvfs(&self.0).unwrap();
        found.f_bavail * found.f_frsize
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

async fn start_with_config(config: Config, metad: &Arc<FakeMetad>) -> RunningAgent {
    let peers = Arc::new(Peers::default());
    let environment = environment(Arc::clone(metad), Arc::clone(&peers));
    start_with(config, environment, Arc::clone(metad), &peers).await
}

/// Waits until a new heartbeat reports the first device in the state `expected`.
async fn wait_for_state(running: &RunningAgent, expected: DeviceState) {
    running.metad.exchange(&running.agent).await;
    let reported = |state: &MetadState| state.heartbeats.last().unwrap().devices[0].state == expected;
    running.metad.until(&format!("{expected:?}"), reported).await;
}

/// Whether any segment contains the first bytes of a copy that `put_ok` stored.
fn has_bytes_of(device: &Path, copy: CopyId) -> bool {
    let bytes = generate_chunk(32, u64::from(copy.chunk.counter) + copy.lease.0 * 1000);
    segments(device).iter().any(|segment| {
        let content = std::fs::read(segment).unwrap();
        content.windows(32).any(|window| window == &bytes[..32])
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn ramfs_device_overwrites_and_compacts_deleted_copies() {
    let dir = TempDir::new().unwrap();
    let device = dir.path().join("device-0");
    let Some(_ramfs) = Mount::new(device.clone(), "ramfs", "mode=700") else {
        return;
    };
    let metad = FakeMetad::new(1);
    let mut unbounded = config(dir.path(), 1);
    unbounded.device[0].capacity = 0;
    let rejected = Agent::open(unbounded, environment(Arc::clone(&metad), Arc::default()));
    let message = rejected.err().unwrap().to_string();
    assert!(message.contains("set `capacity`"), "{message}");

    let running = start(dir.path(), 1, &metad).await;
    let copies: Vec<CopyId> = (0..40).map(|counter| copy(1, counter)).collect();
    let size = |copy: CopyId| [100_000, 5000][copy.chunk.counter as usize % 2];
    for copy in &copies {
        put_ok(&running.agent, *copy, size(*copy), 1).await;
    }
    metad.exchange(&running.agent).await;
    let report = metad.with(|state| state.heartbeats.last().unwrap().devices[0].clone());
    let used = report.capacity - report.free;
    assert!((2 * MIB..3 * MIB).contains(&used), "{report:?}");

    // Too little garbage for compaction: only overwriting can remove these bytes before the receipt is signed.
    assert!(copies[..2].iter().all(|copy| has_bytes_of(&device, *copy)));
    metad.with(|state| state.receipts.extend(&copies[..2]));
    metad.delete_and_wait(&running.agent, &copies[..2]).await;
    assert!(!copies[..2].iter().any(|copy| has_bytes_of(&device, *copy)));
    metad.delete_and_wait(&running.agent, &copies[2..36]).await;
    running.stop().await;

    // The first start seals the segment, which is then compacted.
    for _ in 0..2 {
        std::fs::remove_dir_all(dir.path().join("agent/index")).unwrap();
        let running = start(dir.path(), 1, &metad).await;
        assert_eq!(running.stored_copies().await, copies[36..]);
        until("the segment is compacted", || {
            du(&device.join("segments")) < MIB / 2
        })
        .await;
        for copy in &copies[36..] {
            check_copy(&running.agent, *copy, size(*copy)).await;
        }
        running.stop().await;
    }
    assert!(metad.with(|state| state.damaged.is_empty()));
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_starts_reads_and_deletes_on_a_full_disk_and_becomes_writable_again() {
    for has_index in [true, false] {
        let dir = TempDir::new().unwrap();
        let Some(data) = Mount::new(dir.path().join("data"), "tmpfs", "size=32m") else {
            return;
        };
        let disk = Mount::new(dir.path().join("disk"), "tmpfs", "size=200m").unwrap();
        let mut config = config(&disk.0, 1);
        config.data = data.0.join("agent");
        let metad = FakeMetad::new(1);
        let running = start_with_config(config.clone(), &metad).await;
        let copies: Vec<CopyId> = (0..10).map(|counter| copy(1, counter)).collect();
        for copy in &copies {
            put_ok(&running.agent, *copy, 200_000, 1).await;
        }
        running.stop().await;
        // This start frees the preallocated end of the segment, so that nothing but the reserve is left for tombstones.
        start_with_config(config.clone(), &metad).await.stop().await;
        if !has_index {
            std::fs::remove_dir_all(config.data.join("index")).unwrap();
        }
        data.fill();
        disk.fill();

        let running = start_with_config(config.clone(), &metad).await;
        check_copy(&running.agent, copies[0], 200_000).await;
        metad.delete_and_wait(&running.agent, &copies[..5]).await;
        until("the deletion frees space", || disk.free() > 0).await;
        running.stop().await;

        disk.empty();
        let running = start_with_config(config.clone(), &metad).await;
        assert_eq!(running.stored_copies().await, copies[5..]);
        wait_for_state(&running, DeviceState::ReadOnly).await;
        data.empty();
        wait_for_state(&running, DeviceState::Healthy).await;
        put_ok(&running.agent, copy(1, 10), 200_000, 1).await;
        let expected = running.stored_copies().await;
        assert_eq!(expected.len(), 6);
        running.stop().await;
        let running = start_with_config(config, &metad).await;
        assert_eq!(running.stored_copies().await, expected);
        running.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn devices_become_writable_again_after_the_index_ran_out_of_space() {
    let dir = TempDir::new().unwrap();
    let Some(data) = Mount::new(dir.path().to_owned(), "tmpfs", "size=64m") else {
        return;
    };
    let metad = FakeMetad::new(1);
    let device = Arc::new(MemoryDevice::new(DeviceId(0), 1 << 30, MIB));
    let running = start_on(dir.path(), vec![device.clone()], &metad).await;
    data.fill();
    // The index is flushed when the first segment is sealed.
    let copies = [copy(1, 0), copy(1, 1)];
    for copy in copies {
        put_ok(&running.agent, copy, 700_000, 1).await;
    }
    wait_for_state(&running, DeviceState::ReadOnly).await;
    check_copy(&running.agent, copies[1], 700_000).await;
    metad.delete_and_wait(&running.agent, &copies[..1]).await;
    data.empty();
    wait_for_state(&running, DeviceState::Healthy).await;
    put_ok(&running.agent, copy(1, 2), 5000, 1).await;
    assert_eq!(running.stored_copies().await, [copies[1], copy(1, 2)]);
    running.stop().await;
    let running = start_on(dir.path(), vec![Arc::new(device.restarted())], &metad).await;
    assert_eq!(running.stored_copies().await, [copies[1], copy(1, 2)]);
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn full_file_system_without_preallocation_rejects_writes_and_still_deletes() {
    let dir = TempDir::new().unwrap();
    let Some(disk) = Mount::new(dir.path().join("disk"), "tmpfs", "size=200m") else {
        return;
    };
    let Some(_fuse) = disk.through_fuse(dir.path().join("device-0")) else {
        return;
    };
    let metad = FakeMetad::new(1);
    let running = start(dir.path(), 1, &metad).await;
    let copies: Vec<CopyId> = (0..10).map(|counter| copy(1, counter)).collect();
    for copy in &copies {
        put_ok(&running.agent, *copy, 200_000, 1).await;
    }
    disk.fill();
    let rejected = put(
        &running.agent,
        copy(1, 10),
        &generate_chunk(200_000, 1),
        200_000,
        1,
    )
    .await;
    assert!(
        matches!(rejected, Err(ChunkRejection::Full { .. })),
        "{rejected:?}"
    );
    // The segment ends at a block boundary, so the tombstones need the reserve, as does moving the last copy.
    metad.delete_and_wait(&running.agent, &copies[..9]).await;
    until("compaction frees space", || disk.free() > MIB).await;
    disk.empty();
    wait_for_state(&running, DeviceState::Healthy).await;
    put_ok(&running.agent, copy(1, 11), 200_000, 1).await;
    running.stop().await;

    std::fs::remove_dir_all(dir.path().join("agent/index")).unwrap();
    let running = start(dir.path(), 1, &metad).await;
    assert_eq!(running.stored_copies().await, [copies[9], copy(1, 11)]);
    check_copy(&running.agent, copies[9], 200_000).await;
    running.stop().await;
}

/// A device whose calls can be blocked or delayed.
struct BlockableDevice {
    inner: MemoryDevice,
    hangs: Mutex<bool>,
    released: Condvar,
    blocked_writes: AtomicUsize,
    delay_ms: AtomicU64,
    panics_on_write: AtomicBool,
}

impl BlockableDevice {
    fn new(id: u32) -> Arc<Self> {
        Arc::new(Self {
            inner: MemoryDevice::new(DeviceId(id), 1 << 30, 8 * MIB),
            hangs: Mutex::default(),
            released: Condvar::new(),
            blocked_writes: AtomicUsize::new(0),
            delay_ms: AtomicU64::new(0),
            panics_on_write: AtomicBool::new(false),
        })
    }

    fn set_hanging(&self, hangs: bool) {
        *self.hangs.lock() = hangs;
        self.released.notify_all();
    }

    fn medium(&self) -> &MemoryDevice {
        self.released.wait_while(&mut self.hangs.lock(), |hangs| *hangs);
        std::thread::sleep(Duration::from_millis(self.delay_ms.load(Ordering::Relaxed)));
        &self.inner
    }
}

type Each<'a> = &'a mut dyn FnMut(ScannedRecord) -> Result<(), DeviceError>;

impl Device for BlockableDevice {
    fn backups(&self) -> &dyn BackupFiles {
        self.medium()
    }

    fn id(&self) -> DeviceId {
        self.inner.id()
    }

    fn put_batch(&self, records: &[Record], purpose: WritePurpose) -> Result<DurableBatch, DeviceError> {
        assert!(!self.panics_on_write.load(Ordering::SeqCst), "deliberate panic");
        self.blocked_writes.fetch_add(1, Ordering::SeqCst);
        let medium = self.medium();
        self.blocked_writes.fetch_sub(1, Ordering::SeqCst);
        medium.put_batch(records, purpose)
    }

    fn read_into(
        &self,
        segment: u64,
        offset: u64,
        into: &mut [IoSliceMut<'_>],
        wait: Wait,
    ) -> Result<(), DeviceError> {
        if wait == Wait::Never {
            return Err(DeviceError::WouldWait { device: self.id() });
        }
        self.medium().read_into(segment, offset, into, wait)
    }

    fn release(&self, locations: &[Location]) -> Result<u64, DeviceError> {
        self.medium().release(locations)
    }

    fn scan(&self, from: Option<Position>, each: Each<'_>) -> Result<ScanSummary, DeviceError> {
        self.medium().scan(from, each)
    }

    fn scan_segment(&self, segment: u64, each: Each<'_>) -> Result<ScanSummary, DeviceError> {
        self.medium().scan_segment(segment, each)
    }

    fn remove_segment(&self, segment: u64) -> Result<(), DeviceError> {
        self.medium().remove_segment(segment)
    }

    fn segments(&self) -> Vec<SegmentInfo> {
        self.inner.segments()
    }

    fn has_segment(&self, segment: u64) -> bool {
        self.inner.has_segment(segment)
    }

    fn space(&self) -> Space {
        self.medium().space()
    }

    fn segment_bytes(&self) -> u64 {
        self.inner.segment_bytes()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn panic_of_device_writer_fails_its_write_and_stops_agent() {
    let dir = TempDir::new().unwrap();
    let device = BlockableDevice::new(0);
    let running = start_on(dir.path(), vec![device.clone()], &FakeMetad::new(1)).await;
    device.panics_on_write.store(true, Ordering::SeqCst);
    let bytes = generate_chunk(5000, 0);
    let both = futures::future::join(put(&running.agent, copy(1, 0), &bytes, 5000, 1), running.task);
    let (written, ended) = tokio::time::timeout(Duration::from_secs(60), both).await.unwrap();
    assert!(written.is_err());
    let error = ended.unwrap().unwrap_err().to_string();
    assert!(
        error.contains("\"writer-0\" panicked: deliberate panic"),
        "{error}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn hung_device_unblocks_its_callers_and_slow_device_stays_in_service() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let (hung, slow, fast) = (
        BlockableDevice::new(0),
        BlockableDevice::new(1),
        BlockableDevice::new(2),
    );
    let mut config = config(dir.path(), 0);
    config.lost_after_s = 3600;
    let peers = Arc::new(Peers::default());
    let mut environment = environment(Arc::clone(&metad), Arc::clone(&peers));
    let devices =
        [&hung, &slow, &fast].map(|device| ("ssd".to_owned(), Arc::clone(device) as Arc<dyn Device>));
    environment.devices = Some(devices.into());
    let running = start_with(config, environment, Arc::clone(&metad), &peers).await;
    let mut copy_per_device = [None; 3];
    let mut counter = 0;
    while copy_per_device.contains(&None) {
        let receipt = put_ok(&running.agent, copy(1, counter), 5000, 1).await;
        copy_per_device[receipt.pieces[0].device.0 as usize] = Some(receipt.copy);
        counter += 1;
    }
    let [on_hung, _, on_fast] = copy_per_device.map(Option::unwrap);

    hung.set_hanging(true);
    slow.delay_ms.store(2000, Ordering::Relaxed);
    let agent = Arc::clone(&running.agent);
    let writing = tokio::spawn(async move { put_ok(&agent, copy(2, 0), 300_000, 3).await });
    // More reads than the runtime has blocking threads.
    let readers: Vec<_> = (0..600)
        .map(|_| Arc::clone(&running.agent))
        .map(|agent| tokio::spawn(async move { read(&agent, on_hung, 0, 1).await }))
        .collect();
    until("a write is blocked", || {
        hung.blocked_writes.load(Ordering::SeqCst) == 1
    })
    .await;
    check_copy(&running.agent, on_fast, 5000).await;
    wait_for_state(&running, DeviceState::Gone).await;
    slow.delay_ms.store(0, Ordering::Relaxed);

    for reader in readers {
        let rejection = reader.await.unwrap();
        assert!(
            matches!(rejection, Err(ChunkRejection::Devices(_))),
            "{rejection:?}"
        );
    }
    let receipt = writing.await.unwrap();
    assert!(receipt.pieces.iter().all(|piece| piece.device != DeviceId(0)));
    until("the intake memory is free", || {
        running.agent.in_flight_bytes() == 0
    })
    .await;
    metad.delete_and_wait(&running.agent, &[on_hung, on_fast]).await;
    metad.close_and_wait(&running.agent, LeaseId(1)).await;
    assert_eq!(running.stored_copies().await, [copy(2, 0)]);
    metad.with(|state| {
        assert!(state.damaged.is_empty());
        let mut slow_reports = state.heartbeats.iter().map(|beat| beat.devices[1].state);
        assert!(slow_reports.all(|state| state == DeviceState::Healthy));
    });
    // The device stays hung. Its writer would otherwise close the index while the process exits, which aborts RocksDB.
    running.stop().await;
}
