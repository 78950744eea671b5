//! Reads from vendors on slow and distant lines. Each vendor has one uplink that all of its responses share.

use super::lines::{Line, Lines};
use crate::support::harness::{Harness, Setup, parts};
use crate::support::metad::{classes, copies_in_fat};
use bytes::Bytes;
use futures::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};
use ullage_gateway::data::get::ObjectStream;
use ullage_gateway::data::store::Store;
use ullage_gateway::error::Error;
use ullage_gateway::limits::{READ_MEMORY, READ_REGISTRATION_TTL, SEGMENT_BYTES};
use ullage_gateway::metrics::Metrics;
use ullage_model::command::Command;
use ullage_model::fat::rows::{ClassRow, ClassRow1};
use ullage_model::ids::VendorId;
use ullage_model::limits::{CHUNK_BYTES_DEFAULT, FRAME_BYTES};
use ullage_model::namespace::lookup::ByteRange;
use ullage_model::namespace::request::Conditions;
use ullage_model::units::stored_bytes;

const MIB: u64 = 1 << 20;
const SECOND: Duration = Duration::from_secs(1);
const TRICKLE: Line = Line {
    from_vendor: 50,
    ..line(0, 50)
};

const fn line(mbit_per_s: u64, round_trip_ms: u64) -> Line {
    Line::mbit(mbit_per_s, mbit_per_s, round_trip_ms)
}

/// Objects that were stored over a fast network, and a new gateway that reaches their vendors over lines.
struct Scene {
    writer: Harness,
    reader: Store,
    metrics: Metrics,
    lines: Arc<Lines>,
    body: Bytes,
}

impl Scene {
    async fn new(lines: &[Line], copies: u32, objects: usize, bytes: u64) -> Self {
        let setup = || Setup {
            vendors: lines.len(),
            ..Setup::default()
        };
        let writer = Harness::new(setup()).await;
        let class = ClassRow {
            name: "LINES".to_owned(),
            copies,
            least: copies,
            zones: 0,
            chunk_bytes: CHUNK_BYTES_DEFAULT,
            ..classes().remove(0)
        };
        writer
            .metad
            .apply(&Command::SetClass(ClassRow1::from(&class)))
            .await;
        sleep(30 * SECOND).await;
        let body = writer.body(bytes);
        for object in 0..objects {
            let key = object.to_string();
            writer
                .put_as(&key, &body, "LINES", Conditions::default())
                .await
                .unwrap();
        }
        let lines = Arc::new(Lines::new(&writer, lines));
        let mut parts = parts(&writer.metad, &writer.agents, &setup());
        parts.name = "reader".to_owned();
        parts.agents = Arc::<Lines>::clone(&lines);
        let metrics = parts.metrics.clone();
        let reader = Store::start(parts).await.unwrap();
        Self {
            writer,
            reader,
            metrics,
            lines,
            body,
        }
    }

    async fn open(&self, object: usize, bytes: u64) -> ObjectStream {
        let name = self.writer.name(&object.to_string());
        let opened = self
            .reader
            .open(&self.writer.bucket, name, ByteRange::From { first: 0, bytes });
        opened.await.unwrap().found().unwrap().read(0, bytes)
    }

    /// Reads and verifies the first `bytes` of an object, and returns how long that took.
    async fn get(&self, object: usize, bytes: u64) -> Result<Duration, Error> {
        let began = Instant::now();
        let mut stream = self.open(object, bytes).await;
        let mut expected = self.body.slice(..bytes as usize);
        while let Some(piece) = stream.next().await? {
            assert!(piece == expected.split_to(piece.len()));
        }
        assert!(expected.is_empty());
        Ok(began.elapsed())
    }

    /// Reads `objects` whole and at once. Returns the share of all uplinks that carried results, and the bytes sent
    /// per byte read.
    async fn measure(&self, objects: usize) -> (f64, f64) {
        let bytes = self.body.len() as u64;
        let (began, before) = (Instant::now(), self.lines.sent().iter().sum::<u64>());
        for outcome in join_all((0..objects).map(|object| self.get(object, bytes))).await {
            outcome.unwrap();
        }
        let read = (objects as u64 * bytes) as f64;
        let share = read / began.elapsed().as_secs_f64() / self.lines.total_uplink_rate() as f64;
        (
            share,
            (self.lines.sent().iter().sum::<u64>() - before) as f64 / read,
        )
    }

    /// The requests that the gateway held against a vendor.
    fn faults(&self) -> u64 {
        let count = |label: &str| self.metrics.reads.with_label_values(&[label]).get();
        ["damaged", "not_found", "failed", "silent"]
            .map(count)
            .iter()
            .sum()
    }
}

/// Measures with a gateway that knows nothing about the lines, and then again.
async fn assert_uses_the_uplinks(lines: &[Line], copies: u32, objects: usize, bytes: u64, least: f64) {
    let scene = Scene::new(lines, copies, objects, bytes).await;
    for round in ["cold", "warm"] {
        let (share, sent) = scene.measure(objects).await;
        let result = format!("{lines:?}, {round}: {share:.3} of the uplinks, {sent:.3} bytes per byte");
        println!("{result}");
        assert!(share >= least && sent <= 1.05, "{result}");
    }
    assert_eq!(scene.faults(), 0);
}

#[tokio::test(start_paused = true)]
async fn four_clients_fill_the_uplinks_of_home_lines() {
    for line in [line(20, 50), line(10, 30), line(5, 150), line(1, 300)] {
        assert_uses_the_uplinks(&[line; 3], 2, 4, 8 * MIB, 0.85).await;
    }
}

#[tokio::test(start_paused = true)]
async fn unequal_lines_are_read_in_proportion_to_their_rates() {
    // With three copies, placement does not limit which vendor can serve a chunk.
    assert_uses_the_uplinks(&[line(20, 50), line(10, 30), line(5, 150)], 3, 4, 8 * MIB, 0.85).await;
    assert_uses_the_uplinks(&[line(1, 300), line(20, 50), line(2, 100)], 3, 4, 8 * MIB, 0.85).await;
    assert_uses_the_uplinks(&[line(1, 300), line(20, 50), line(5, 150)], 3, 1, 48 * MIB, 0.85).await;
}

#[tokio::test(start_paused = true)]
async fn one_client_fills_a_distant_gigabit_link() {
    assert_uses_the_uplinks(&[line(1000, 100)], 1, 1, 320 * MIB, 0.7).await;
}

#[tokio::test(start_paused = true)]
async fn a_near_copy_is_preferred_on_a_fast_network() {
    let scene = Scene::new(&[line(1000, 40), line(1000, 1)], 2, 1, 32 * MIB).await;
    sleep(5 * SECOND).await;
    scene.measure(1).await;
    let far = scene.lines.sent()[0];
    scene.measure(1).await;
    assert_eq!(scene.lines.sent()[0], far);
}

#[tokio::test(start_paused = true)]
async fn a_frozen_vendor_costs_a_long_read_on_a_fast_network_little() {
    for is_measured in [false, true] {
        let scene = Scene::new(&[line(1000, 1); 2], 2, 1, 64 * MIB).await;
        if is_measured {
            scene.measure(1).await;
        }
        scene.writer.agents.set_stopped(VendorId(1), true);
        let took = scene.get(0, 64 * MIB).await.unwrap();
        assert!(took < 3 * SECOND, "{took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_vendor_that_trickles_is_left_and_cannot_hold_a_request() {
    let scene = Scene::new(&[TRICKLE, line(10, 50)], 2, 1, 4 * MIB).await;
    let took = scene.get(0, 4 * MIB).await.unwrap();
    assert!(took < 6 * SECOND, "{took:?}");
    scene.lines.set_line(VendorId(2), TRICKLE);
    let outcome = tokio::time::timeout(90 * SECOND, scene.get(0, 4 * MIB)).await;
    assert!(
        matches!(outcome, Ok(Err(Error::Unreadable { .. }))),
        "{outcome:?}"
    );
    assert_eq!(scene.metrics.reads.with_label_values(&["damaged"]).get(), 0);
    let copies = copies_in_fat(&scene.writer.metad, &scene.writer.agents.vendors());
    assert!(copies.values().all(|copies| copies.len() == 1));
}

#[tokio::test(start_paused = true)]
async fn a_line_that_becomes_much_slower_fails_no_read() {
    let scene = Scene::new(&[line(100, 30)], 1, 1, 16 * MIB).await;
    scene.measure(1).await;
    scene.lines.set_line(VendorId(1), line(1, 30));
    let (share, sent) = scene.measure(1).await;
    assert!(share > 0.9 && sent < 1.05, "{share}, {sent}");
    assert_eq!(scene.faults(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_retry_requests_only_the_missing_frames() {
    let cut = Line {
        cut_after: Some(stored_bytes(3 * FRAME_BYTES)),
        ..line(10, 50)
    };
    let scene = Scene::new(&[cut; 2], 2, 1, MIB + 5).await;
    scene.get(0, MIB + 5).await.unwrap();
    assert_eq!(scene.lines.sent().iter().sum::<u64>(), stored_bytes(MIB + 5));
}

#[tokio::test(start_paused = true)]
async fn a_short_read_passes_the_read_ahead_of_long_ones() {
    let scene = Scene::new(&[line(2, 100)], 1, 4, 8 * MIB).await;
    let short = async {
        sleep(10 * SECOND).await;
        scene.get(0, FRAME_BYTES).await.unwrap()
    };
    let (_, took) = tokio::join!(scene.measure(4), short);
    // It waits for the bytes in flight and for at most one segment, of about a second, of each other client.
    assert!(took < 8 * SECOND, "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn a_client_that_pauses_does_not_block_the_link_for_others() {
    let scene = Scene::new(&[line(10, 50)], 1, 1, 8 * MIB).await;
    let mut paused = scene.open(0, 8 * MIB).await;
    paused.next().await.unwrap();
    sleep(20 * SECOND).await;
    assert!(scene.get(0, MIB).await.unwrap() < 2 * SECOND);
    while paused.next().await.unwrap().is_some() {}
    assert_eq!(scene.faults(), 0);
}

#[tokio::test(start_paused = true)]
async fn reads_wait_for_memory_that_slow_vendors_hold() {
    let bytes = SEGMENT_BYTES.0;
    let scene = Scene::new(&[line(20, 50)], 1, 1, bytes).await;
    // The last of them gets its memory after about ten seconds.
    let clients = READ_MEMORY / bytes + 100;
    for outcome in join_all((0..clients).map(|_| scene.get(0, bytes))).await {
        outcome.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_may_outlast_its_registration_unless_the_object_is_deleted() {
    let scene = Scene::new(&[line(10, 50)], 1, 2, 2 * MIB).await;
    let (mut kept, mut deleted) = (scene.open(0, 2 * MIB).await, scene.open(1, 2 * MIB).await);
    let mut read = kept.next().await.unwrap().unwrap().to_vec();
    deleted.next().await.unwrap();
    scene.writer.delete("1").await.unwrap();
    sleep(READ_REGISTRATION_TTL).await;
    while let Some(piece) = kept.next().await.unwrap() {
        read.extend_from_slice(&piece);
    }
    assert!(read == scene.body);
    assert!(matches!(deleted.next().await, Err(Error::ReadAborted(_))));
}

#[tokio::test(start_paused = true)]
async fn a_segment_that_fails_after_the_registration_has_expired_is_located_again() {
    let scene = Scene::new(&[line(10, 50)], 1, 1, FRAME_BYTES * 8).await;
    let mut stream = scene.open(0, FRAME_BYTES * 8).await;
    scene.writer.delete("0").await.unwrap();
    sleep(READ_REGISTRATION_TTL.saturating_sub(SECOND)).await;
    scene.lines.set_line(VendorId(1), TRICKLE);
    let outcome = stream.next().await;
    assert!(
        matches!(outcome, Err(Error::ReadAborted(reason)) if reason.contains("replaced or deleted")),
        "{outcome:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_read_that_waits_for_memory_outlasts_its_registration() {
    let bytes = SEGMENT_BYTES.0;
    let scene = Scene::new(&[line(1, 50)], 1, 1, 2 * MIB).await;
    let mut stream = scene.open(0, 2 * MIB).await;
    let expires = Instant::now() + READ_REGISTRATION_TTL;
    let mut read = stream.next().await.unwrap().unwrap().to_vec();
    sleep_until(expires - 4 * SECOND).await;
    // These reads take the memory of the idle stream, and hold it until they are cancelled.
    let others = join_all((0..READ_MEMORY / bytes + 100).map(|_| scene.get(0, bytes)));
    let resumed = async {
        sleep(2 * SECOND).await;
        while let Some(piece) = stream.next().await.unwrap() {
            read.extend_from_slice(&piece);
        }
    };
    let (_cancelled, ()) = tokio::join!(tokio::time::timeout(15 * SECOND, others), resumed);
    assert!(read == scene.body);
}
