//! Tests for an agent without threads, as the simulator runs it: tasks on one thread, paused time, and
//! everything in memory.
//!
//! This is a separate binary because it checks that the process has no worker threads, and other tests start
//! such threads.

#![allow(
    clippy::unwrap_used,
    clippy::cast_possible_truncation,
    reason = "a test fails by panicking"
)]

#[allow(dead_code, reason = "this program uses only some of the helpers")]
#[path = "agent/support/mod.rs"]
mod support;

use bytes::Bytes;
use futures::StreamExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use support::{
    FakeMetad, Peers, RunningAgent, check_copy, config, copy, environment, header, put_ok, start_with,
};
use tokio::runtime::Runtime;
use tokio::time::Instant;
use ullage_model::ids::{DeviceId, LeaseId, VendorId};
use ullage_protocol::chunk::{ChunkPart, ChunkRejection, HopReport};
use ullage_protocol::sequence::{Sequence, WaitFor};
use ullage_vendor_agent::storage::device::Device;
use ullage_vendor_agent::storage::local_fat::{IndexBackend, MemoryIndex};
use ullage_vendor_agent::{Environment, Workers};
use ullage_vendor_agent_test_utils::MemoryDevice;

const FLUSH: Duration = Duration::from_millis(8);
const PLAINTEXT: u64 = 100_000;

struct Machine {
    devices: Vec<Arc<MemoryDevice>>,
    /// How long a write batch takes to become durable.
    flush: Duration,
    index: MemoryIndex,
    metad: Arc<FakeMetad>,
}

impl Machine {
    fn new() -> Self {
        let device = |id| Arc::new(MemoryDevice::new(DeviceId(id), 64 << 20, 1 << 20));
        Self {
            devices: (0..2).map(device).collect(),
            flush: FLUSH,
            index: MemoryIndex::default(),
            metad: FakeMetad::new(1),
        }
    }

    async fn start(&self, dir: &Path) -> RunningAgent {
        let peers = Arc::new(Peers::default());
        let environment = self.environment(&peers);
        start_with(config(dir, 0), environment, Arc::clone(&self.metad), &peers).await
    }

    fn environment(&self, peers: &Arc<Peers>) -> Environment {
        let devices = self.devices.iter().cloned();
        Environment {
            index: IndexBackend::InMemory(self.index.clone()),
            devices: Some(
                devices
                    .map(|device| ("ssd".to_owned(), device as Arc<dyn Device>))
                    .collect(),
            ),
            workers: Workers::Tasks { flush: self.flush },
            ..environment(Arc::clone(&self.metad), Arc::clone(peers))
        }
    }

    /// Discards everything that was not durable.
    fn crash(&mut self) {
        self.index.crash();
        self.restart();
    }

    fn restart(&mut self) {
        for device in &mut self.devices {
            *device = Arc::new(device.restarted());
        }
    }
}

fn runtime() -> Runtime {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_time().start_paused(true).build().unwrap()
}

/// Counts the agent worker threads in this process.
fn workers() -> usize {
    let tasks = std::fs::read_dir("/proc/self/task").unwrap();
    let names =
        tasks.map(|task| std::fs::read_to_string(task.unwrap().path().join("comm")).unwrap_or_default());
    names
        .filter(|name| {
            ["writer-", "compactor-"]
                .iter()
                .any(|kind| name.starts_with(kind))
        })
        .count()
}

async fn run(machine: &Machine, dir: &Path, first: u32, count: u32) {
    let running = machine.start(dir).await;
    for counter in 0..first {
        check_copy(&running.agent, copy(1, counter), PLAINTEXT).await;
    }
    for counter in first..first + count {
        let before = Instant::now();
        put_ok(&running.agent, copy(1, counter), PLAINTEXT, 2).await;
        assert!(before.elapsed() >= FLUSH, "a put must wait for the flush");
        check_copy(&running.agent, copy(1, counter), PLAINTEXT).await;
    }
    assert_eq!(workers(), 0, "the agent must not start worker threads");
    // The agent is not shut down: it is dropped with the runtime and all its tasks.
}

/// Returns the reports that follow the progress reports, which a slow transfer must begin with.
fn after_progress(reports: &[HopReport]) -> &[HopReport] {
    let count = reports
        .iter()
        .take_while(|it| matches!(it, HopReport::Progress { .. }))
        .count();
    assert!(count > 0, "{reports:?}");
    &reports[count..]
}

/// A sender that trickles single bytes is never idle for long, but it holds the memory of a whole chunk.
#[test]
fn trickling_upload_is_aborted() {
    let dir = tempfile::tempdir().unwrap();
    let machine = Machine::new();
    runtime().block_on(async {
        let running = machine.start(dir.path()).await;
        let trickle = futures::stream::unfold((), |()| async {
            tokio::time::sleep(Duration::from_secs(10)).await;
            Some((Ok(ChunkPart::Data(Bytes::from_static(b"x"))), ()))
        });
        let header = header(VendorId(1), copy(1, 1), 1 << 20, 1);
        let started = Instant::now();
        let reports = running.agent.put_chunk(header, trickle.boxed()).await;
        let reports: Vec<HopReport> = tokio::time::timeout(Duration::from_secs(600), reports.collect())
            .await
            .unwrap();
        assert!(
            matches!(
                after_progress(&reports),
                [HopReport::Failed {
                    refusal: ChunkRejection::Cut,
                    ..
                }]
            ),
            "{reports:?}"
        );
        assert!(
            started.elapsed() > Duration::from_secs(60),
            "a slow link must get enough time before the upload is aborted"
        );
        assert_eq!(running.agent.in_flight_bytes(), 0);
    });
}

/// Eight chunks share a link of 16 KiB/s, so each takes more than eight minutes.
#[test]
fn chunks_that_share_a_slow_link_are_all_stored() {
    let dir = tempfile::tempdir().unwrap();
    let machine = Machine::new();
    runtime().block_on(async {
        let running = machine.start(dir.path()).await;
        let (agent, bytes) = (&running.agent, &support::generate_chunk(1 << 20, 1));
        let send = |counter| async move {
            let slowly = support::parts(bytes, 16 * 1024).then(|part| async {
                tokio::time::sleep(Duration::from_secs(8)).await;
                part
            });
            let header = header(VendorId(1), copy(1, counter), 1 << 20, 1);
            let reports = agent.put_chunk(header, slowly.boxed()).await;
            reports.collect::<Vec<HopReport>>().await
        };
        for reports in futures::future::join_all((1..=8).map(send)).await {
            assert!(
                matches!(after_progress(&reports), [HopReport::Stored { .. }]),
                "{reports:?}"
            );
        }
    });
}

#[test]
fn acknowledged_copies_survive_repeated_crashes() {
    let dir = tempfile::tempdir().unwrap();
    let mut machine = Machine::new();
    let mut stored = 0;
    for _ in 0..4 {
        runtime().block_on(run(&machine, dir.path(), stored, 3));
        stored += 3;
        machine.crash();
    }
}

/// A session ends while its objects are being deleted. A copy gets the verdict "keep", and its deletion order
/// arrives before that verdict is written. Both records become durable in the same batch.
#[test]
fn copy_kept_and_deleted_in_the_same_batch_leaves_nothing_behind() {
    let dir = tempfile::tempdir().unwrap();
    let mut machine = Machine::new();
    machine.flush = Duration::from_secs(1);
    let metad = Arc::clone(&machine.metad);
    let (deleted, other) = (copy(1, 0), copy(2, 0));
    runtime().block_on(async {
        let running = machine.start(dir.path()).await;
        put_ok(&running.agent, deleted, 30_000, 1).await;
        metad.with(|state| state.referenced.insert(deleted));
        metad.order_close(LeaseId(1));
        running.agent.trigger_heartbeat();
        // While the close is being flushed, a chunk arrives for both devices, so they are busy writing it
        // when the copy is evaluated.
        tokio::time::sleep(machine.flush / 2).await;
        let agent = Arc::clone(&running.agent);
        let put = tokio::spawn(async move { put_ok(&agent, other, 40_000, 2).await });
        metad
            .until("the copy has been evaluated", |state| {
                state.evaluated.contains(&deleted)
            })
            .await;
        assert!(!put.is_finished());
        metad.delete_and_wait(&running.agent, &[deleted]).await;
        metad
            .until("the lease is closed", |state| state.close.is_empty())
            .await;
        put.await.unwrap();
        let listed = running.agent.list_copies(None, 10).await.unwrap();
        let left = listed.iter().find(|listed| listed.copy == deleted).unwrap();
        assert!(left.erased && !left.kept, "{left:?}");
        running.stop().await;

        // Compaction removes the tombstone once it is no longer needed.
        machine.restart();
        let running = machine.start(dir.path()).await;
        for _ in 0..100 {
            tokio::time::sleep(machine.flush).await;
            let listed = running.agent.list_copies(None, 10).await.unwrap();
            if listed.iter().all(|listed| !listed.erased) {
                break;
            }
        }
        let listed = running.agent.list_copies(None, 10).await.unwrap();
        let left: Vec<_> = listed.iter().map(|listed| listed.copy).collect();
        assert_eq!(left, [other]);
        running.stop().await;
    });
}

/// Sends chunk `index` of an upload's four after `delay_ms`, and returns how long its receipt took.
async fn put_in_sequence(running: &RunningAgent, upload: u32, index: u32, delay_ms: u32) -> Duration {
    tokio::time::sleep(Duration::from_millis(delay_ms.into())).await;
    let mut header = header(VendorId(1), copy(1, 10 * upload + index), PLAINTEXT, 2);
    let wait_for = if index < 3 {
        WaitFor::Next
    } else {
        WaitFor::Earlier
    };
    header.request_id = upload.into();
    header.sequence = Some(Sequence { index, wait_for });
    let parts = support::parts(&support::generate_chunk(PLAINTEXT, 1), 100_000);
    let started = Instant::now();
    let reports: Vec<HopReport> = running.agent.put_chunk(header, parts).await.collect().await;
    assert!(matches!(reports[..], [HopReport::Stored { .. }]), "{reports:?}");
    started.elapsed()
}

#[test]
fn slow_device_keeps_uploads_apart_and_fast_device_never_waits() {
    for flush in [FLUSH, FLUSH / 4] {
        let dir = tempfile::tempdir().unwrap();
        let mut machine = Machine {
            flush,
            ..Machine::new()
        };
        machine.devices.truncate(1);
        runtime().block_on(async {
            let running = machine.start(dir.path()).await;
            for counter in 0..2 {
                put_ok(&running.agent, copy(1, counter), PLAINTEXT, 1).await;
            }
            // Upload 1 stalls, and the last chunk of upload 3 overtakes its predecessor.
            let arrivals = [
                (1, 0),
                (2, 0),
                (3, 0),
                (2, 1),
                (3, 1),
                (2, 2),
                (3, 3),
                (2, 3),
                (3, 2),
            ];
            let puts = (0..)
                .zip(arrivals)
                .map(|(turn, (upload, index))| put_in_sequence(&running, upload, index, 20 * turn));
            let times = futures::future::join_all(puts).await;
            if flush < FLUSH {
                assert_eq!(times, [flush; 9]);
                return;
            }
            assert_eq!(times[7], flush, "a complete upload waits only for its sync");
            assert!(times[0] < Duration::from_millis(500), "{times:?}");
            let mut copies = running.agent.list_copies(None, 100).await.unwrap();
            copies.sort_by_key(|it| (it.pieces[0].segment, it.pieces[0].offset));
            let order = copies
                .iter()
                .map(|it| it.copy.chunk.counter)
                .filter(|counter| *counter >= 20);
            assert_eq!(order.collect::<Vec<_>>(), [20, 21, 22, 23, 30, 31, 32, 33]);
        });
    }
}
