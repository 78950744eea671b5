//! An agent without threads, as a simulator runs it: tasks on one thread, paused time, everything in memory.
//!
//! This is a separate program because it checks that the process has no worker threads, which other tests start.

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
use support::{FakeMetad, Peers, Running, check_copy, config, copy, environment, header, put_ok, start_with};
use tokio::runtime::Runtime;
use tokio::time::Instant;
use ullage_model::ids::{DeviceId, LeaseId, VendorId};
use ullage_protocol::chunk::{ChunkPart, ChunkRejection, HopReport};
use ullage_vendor_agent::storage::device::Device;
use ullage_vendor_agent::storage::device::memory::MemoryDevice;
use ullage_vendor_agent::storage::local_fat::{IndexBackend, MemoryIndex};
use ullage_vendor_agent::{Environment, Workers};

const FLUSH: Duration = Duration::from_millis(8);
const PLAINTEXT: u64 = 100_000;

struct Machine {
    devices: Vec<Arc<MemoryDevice>>,
    /// How long a group takes to become durable.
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

    async fn start(&self, home: &Path) -> Running {
        let peers = Arc::new(Peers::default());
        let environment = self.environment(&peers);
        start_with(config(home, 0), environment, Arc::clone(&self.metad), &peers).await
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

    /// Loses what was not durable.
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

/// Threads of this process that agents start.
fn workers() -> usize {
    let tasks = std::fs::read_dir("/proc/self/task").unwrap();
    let names =
        tasks.map(|task| std::fs::read_to_string(task.unwrap().path().join("comm")).unwrap_or_default());
    names
        .filter(|name| {
            ["writer-", "compactor-", "signer"]
                .iter()
                .any(|kind| name.starts_with(kind))
        })
        .count()
}

async fn run(machine: &Machine, home: &Path, first: u32, count: u32) {
    let running = machine.start(home).await;
    for counter in 0..first {
        check_copy(&running.agent, copy(1, counter), PLAINTEXT).await;
    }
    for counter in first..first + count {
        let before = Instant::now();
        put_ok(&running.agent, copy(1, counter), PLAINTEXT, 2).await;
        assert!(before.elapsed() >= FLUSH, "becoming durable takes its time");
        check_copy(&running.agent, copy(1, counter), PLAINTEXT).await;
    }
    assert_eq!(workers(), 0, "nothing runs on threads");
    // Nothing is said to the agent: it goes with the runtime and all its tasks.
}

/// A sender who lets a byte go now and then is never silent for long, and holds the memory of a whole chunk.
#[test]
fn a_sender_who_only_drips_is_given_up() {
    let home = tempfile::tempdir().unwrap();
    let machine = Machine::new();
    runtime().block_on(async {
        let running = machine.start(home.path()).await;
        let drip = futures::stream::unfold((), |()| async {
            tokio::time::sleep(Duration::from_secs(10)).await;
            Some((Ok(ChunkPart::Data(Bytes::from_static(b"x"))), ()))
        });
        let header = header(VendorId(1), copy(1, 1), 1 << 20, 1);
        let began = Instant::now();
        let reports = running.agent.put_chunk(header, drip.boxed()).await;
        let reports: Vec<HopReport> = tokio::time::timeout(Duration::from_secs(600), reports.collect())
            .await
            .unwrap();
        assert!(
            matches!(
                reports[..],
                [HopReport::Failed {
                    refusal: ChunkRejection::Cut,
                    ..
                }]
            ),
            "{reports:?}"
        );
        assert!(
            began.elapsed() > Duration::from_secs(60),
            "a slow line has its time"
        );
        assert_eq!(running.agent.in_flight_bytes(), 0);
    });
}

/// Eight chunks share a line of 16 KiB/s, so each takes more than eight minutes.
#[test]
fn chunks_that_share_a_slow_line_are_all_stored() {
    let home = tempfile::tempdir().unwrap();
    let machine = Machine::new();
    runtime().block_on(async {
        let running = machine.start(home.path()).await;
        let (agent, bytes) = (&running.agent, &support::stored(1 << 20, 1));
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
            assert!(matches!(reports[..], [HopReport::Stored { .. }]), "{reports:?}");
        }
    });
}

#[test]
fn what_was_acknowledged_is_there_after_each_crash() {
    let home = tempfile::tempdir().unwrap();
    let mut machine = Machine::new();
    let mut stored = 0;
    for _ in 0..4 {
        runtime().block_on(run(&machine, home.path(), stored, 3));
        stored += 3;
        machine.crash();
    }
}

/// A session ends while its objects are being deleted: a copy is judged "keep", and is ordered erased before that is
/// written. Both records become durable in one group.
#[test]
fn a_copy_that_is_kept_and_erased_in_one_group_leaves_nothing() {
    let home = tempfile::tempdir().unwrap();
    let mut machine = Machine::new();
    machine.flush = Duration::from_secs(1);
    let metad = Arc::clone(&machine.metad);
    let (erased, other) = (copy(1, 0), copy(2, 0));
    runtime().block_on(async {
        let running = machine.start(home.path()).await;
        put_ok(&running.agent, erased, 30_000, 1).await;
        metad.with(|state| state.named.insert(erased));
        metad.order_close(LeaseId(1));
        running.agent.trigger_heartbeat();
        // While the close becomes durable a chunk comes for both devices: they write it when the copy is judged.
        tokio::time::sleep(machine.flush / 2).await;
        let agent = Arc::clone(&running.agent);
        let put = tokio::spawn(async move { put_ok(&agent, other, 40_000, 2).await });
        metad
            .until("a judgement", |state| state.judged.contains(&erased))
            .await;
        assert!(!put.is_finished());
        metad.erase_and_wait(&running.agent, &[erased]).await;
        metad
            .until("a closed lease", |state| state.close.is_empty())
            .await;
        put.await.unwrap();
        let listed = running.agent.list_copies(None, 10).await.unwrap();
        let left = listed.iter().find(|listed| listed.copy == erased).unwrap();
        assert!(left.erased && !left.kept, "{left:?}");
        running.stop().await;

        // Compaction takes the tombstone away when it is not needed any more.
        machine.restart();
        let running = machine.start(home.path()).await;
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
