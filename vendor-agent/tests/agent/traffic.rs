//! Tests that the agent enforces its owner's traffic limits, regardless of what gateways and the leader know.

use crate::support::{
    self, FakeMetad, Peers, RunningAgent, check_copy, config, copy, environment, generate_chunk, header,
    parts, put_ok, start_with,
};
use futures::StreamExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tempfile::TempDir;
use ullage_model::ids::VendorId;
use ullage_protocol::chunk::{ChunkHeader, ChunkRejection, HopReport};
use ullage_vendor_agent::Config;

const BYTES: u64 = 100_000;

async fn start(vendor: u64, config: Config, peers: &Arc<Peers>) -> RunningAgent {
    let metad = FakeMetad::new(vendor);
    start_with(config, environment(metad.clone(), peers.clone()), metad, peers).await
}

/// Prepares the stopped agent in `dir` as if it had used `percent` of its monthly limit, and returns its settings.
pub fn config_at(percent: u64, dir: &Path) -> Config {
    let config = Config {
        monthly_traffic: 10_000_000_000,
        ..config(dir, 1)
    };
    let sent = percent * 100_000_000;
    let usage = format!(r#"{{"year": 2026, "month": 1, "sent_bytes": {sent}, "received_bytes": 0}}"#);
    std::fs::write(config.data.join("traffic"), usage).unwrap();
    config
}

async fn send(to: &RunningAgent, header: ChunkHeader) -> Vec<HopReport> {
    let parts = parts(&generate_chunk(BYTES, 1), 50_000);
    to.agent.put_chunk(header, parts).await.collect().await
}

#[tokio::test(flavor = "multi_thread")]
async fn forwarding_respects_the_upload_rate() {
    let (dir, peers) = (TempDir::new().unwrap(), Arc::default());
    let limited = Config {
        upload_rate: BYTES,
        ..config(&dir.path().join("1"), 1)
    };
    let first = start(1, limited, &peers).await;
    let _second = start(2, config(&dir.path().join("2"), 1), &peers).await;
    let [mut chain, last] = [1, 2].map(|vendor| header(VendorId(vendor), copy(1, 7), BYTES, 1));
    chain.route.extend(last.route);
    let started = Instant::now();
    let reports = send(&first, chain).await;
    assert!(started.elapsed() >= Duration::from_millis(900));
    assert!(
        matches!(reports[..], [HopReport::Stored { .. }, HopReport::Stored { .. }]),
        "{reports:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_client_writes_then_reads_then_moves_as_the_monthly_limit_is_used_up() {
    let dir = TempDir::new().unwrap();
    let running = start(1, config(dir.path(), 1), &Arc::default()).await;
    put_ok(&running.agent, copy(1, 0), BYTES, 1).await;
    running.stop().await;
    for (percent, serves_reads, accepts_moves) in [(85, true, true), (96, false, true), (100, false, false)] {
        let running = start(1, config_at(percent, dir.path()), &Arc::default()).await;
        let is_stored = async |request_id| {
            let header = ChunkHeader {
                request_id,
                ..header(VendorId(1), copy(1, percent as u32), BYTES, 1)
            };
            match &send(&running, header).await[..] {
                [HopReport::Stored { .. }] => true,
                [
                    HopReport::Failed {
                        refusal: ChunkRejection::Full { .. },
                        ..
                    },
                ] => false,
                other => panic!("{other:?}"),
            }
        };
        assert!(!is_stored(7).await, "{percent} %");
        assert_eq!(is_stored(0).await, accepts_moves, "{percent} %");
        if serves_reads {
            check_copy(&running.agent, copy(1, 0), BYTES).await;
        } else {
            let read = support::read(&running.agent, copy(1, 0), 0, 1).await;
            assert_eq!(read, Err(ChunkRejection::Overloaded), "{percent} %");
        }
        running.stop().await;
    }
}
