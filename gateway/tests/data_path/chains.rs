//! Tests of chain replication, in which each vendor forwards a chunk to the next: how many times the gateway
//! sends each chunk, hops that corrupt what they forward, and hops that stall. Also tests when paths are
//! probed.

use super::CHUNK;
use crate::support::agents::Fault;
use crate::support::harness::{Harness, Setup};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;
use ullage_gateway_core::limits::{PROBE_INTERVAL, TRANSFER_STALL_TIMEOUT};
use ullage_model::command::Command;
use ullage_model::ids::{ChunkId, VendorId};
use ullage_model::namespace::request::Conditions;

async fn three_vendors() -> Harness {
    Harness::new(Setup {
        vendors: 3,
        ..Setup::default()
    })
    .await
}

async fn put_triple(harness: &Harness, key: &str, bytes: u64) {
    let body = harness.body(bytes);
    let put = harness.put_as(key, &body, "TRIPLE", Conditions::default()).await;
    put.unwrap_or_else(|error| panic!("{key}: {error}"));
    assert_eq!(harness.get(key).await.unwrap().unwrap(), body, "{key}");
}

fn links_failed(harness: &Harness, from: VendorId) -> u64 {
    let others = harness.agents.vendors().into_iter();
    let count = |to: VendorId| {
        let link = [from.0.to_string(), to.0.to_string()];
        harness
            .metrics
            .links_failed
            .with_label_values(&[&link[0], &link[1]])
            .get()
    };
    others.map(count).sum()
}

#[tokio::test(start_paused = true)]
async fn gateway_sends_each_byte_once_and_hop_sees_only_downstream_hops() {
    let harness = three_vendors().await;
    let bytes = 12 * CHUNK;
    put_triple(&harness, "key", bytes).await;
    let sent = harness.metrics.uplink_bytes.get();
    assert!(
        sent <= bytes + bytes / 10,
        "sent {sent} bytes for a body of {bytes} bytes"
    );
    assert!(
        harness.metrics.sent_bytes.get() >= 3 * bytes,
        "three copies should be stored"
    );
    let mut passed: BTreeMap<ChunkId, Vec<VendorId>> = BTreeMap::new();
    for (vendor, chunk, rest) in harness.agents.sent() {
        let passed = passed.entry(chunk).or_default();
        passed.push(vendor);
        assert_eq!(
            passed.len() + rest.len(),
            3,
            "each chunk should follow a single chain"
        );
        assert!(
            !rest.iter().any(|hop| passed.contains(hop)),
            "{passed:?}, {rest:?}"
        );
    }
    assert_eq!(passed.len(), 12);
}

#[tokio::test(start_paused = true)]
async fn corrupting_hop_is_identified_and_copy_is_resent_directly() {
    for fault in [
        Fault::AltersBytes,
        Fault::AltersBytesAndDigest,
        Fault::AltersHeader,
        Fault::AltersReports,
        Fault::BrokenLink,
    ] {
        let harness = three_vendors().await;
        let faulty_vendor = VendorId(2);
        harness.agents.set_faulty(faulty_vendor, fault);
        // Repeat until the faulty vendor has had to forward a chunk to other hops.
        for round in 0..20 {
            put_triple(&harness, &format!("key-{round}"), CHUNK).await;
            if links_failed(&harness, faulty_vendor) > 0 {
                break;
            }
        }
        assert!(
            links_failed(&harness, faulty_vendor) > 0,
            "{fault:?}: the failure should be attributed to the faulty vendor's link"
        );
        for healthy_vendor in [VendorId(1), VendorId(3)] {
            assert_eq!(
                links_failed(&harness, healthy_vendor),
                0,
                "{fault:?}: the failure was attributed to healthy vendor {healthy_vendor}"
            );
            let paths = harness.store.paths();
            let path = paths.iter().find(|path| path.vendor == healthy_vendor).unwrap();
            assert!(!path.cooling_down, "{fault:?}: {path:?}");
        }
        // From now on, the gateway sends chunks to each vendor directly.
        let before = harness.metrics.uplink_bytes.get();
        put_triple(&harness, "direct", CHUNK).await;
        assert!(
            harness.metrics.uplink_bytes.get() - before >= 3 * CHUNK,
            "{fault:?}"
        );
        harness.agents.set_write_faults(0, &[]);
        harness.wait_until_consistent().await;
    }
}

#[tokio::test(start_paused = true)]
async fn upload_fails_over_from_stalled_vendor_within_seconds() {
    let harness = Harness::new(Setup::default()).await;
    put_triple(&harness, "warm", 20 * CHUNK).await;
    for vendor in harness.agents.vendors() {
        let mut body = harness.upload("key", &harness.body(20 * CHUNK), Conditions::default());
        body.pause = Duration::from_millis(5);
        let request = ullage_gateway_core::data::put::plan::PutRequest {
            class: "TRIPLE".to_owned(),
            bytes: None,
            reserved: None,
            request_id: 8,
        };
        let began = Instant::now();
        let stop = async {
            tokio::time::sleep(Duration::from_millis(150)).await;
            harness.agents.set_stopped(vendor, true);
        };
        let (stored, ()) = tokio::join!(harness.store.put(&request, &mut body), stop);
        stored.unwrap_or_else(|error| panic!("{vendor}: {error}"));
        let took = began.elapsed();
        // Depending on the random placement, up to three consecutive chunks hit the stalled vendor. The
        // upload itself takes less than a second.
        let time_limit = 3 * TRANSFER_STALL_TIMEOUT.initial + Duration::from_secs(1);
        assert!(took < time_limit, "{vendor}: {took:?}");
        harness.agents.set_stopped(vendor, false);
        tokio::time::sleep(Duration::from_secs(40)).await;
    }
    harness.wait_until_consistent().await;
}

#[tokio::test(start_paused = true)]
async fn reads_fail_over_from_stalled_vendor() {
    let harness = Harness::new(Setup::default()).await;
    let body = harness.body(10 * CHUNK);
    harness.put("key", &body).await.unwrap();
    harness.agents.set_stopped(VendorId(1), true);
    for _ in 0..3 {
        let began = Instant::now();
        assert_eq!(harness.get("key").await.unwrap().unwrap(), body);
        assert!(began.elapsed() < Duration::from_secs(6), "{:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn probes_are_staggered_and_stop_for_revoked_vendors() {
    let harness = Harness::new(Setup::default()).await;
    tokio::time::sleep(20 * PROBE_INTERVAL).await;
    let mut starts = Vec::new();
    let mut earlier_schedules: Vec<Vec<Instant>> = Vec::new();
    for vendor in harness.agents.vendors() {
        let probes = harness.agents.probes(vendor);
        assert!(
            (14..=40).contains(&probes.len()),
            "{vendor}: {} probes",
            probes.len()
        );
        for pair in probes.windows(2) {
            let interval = pair[1] - pair[0];
            assert!(
                interval >= PROBE_INTERVAL / 2 && interval <= 2 * PROBE_INTERVAL,
                "{interval:?}"
            );
        }
        for other in &earlier_schedules {
            let shared = probes.iter().filter(|at| other.contains(at)).count();
            assert!(
                3 * shared < probes.len(),
                "{vendor}: {shared} probes coincide with those of another vendor"
            );
        }
        starts.push(probes[0]);
        earlier_schedules.push(probes);
    }
    starts.dedup();
    // Probes that are due within the same tenth of a second share a wake-up.
    assert!(starts.len() > 2, "the first probes should be staggered");
    let paths = harness.store.paths();
    assert_eq!(paths[2].hops, Some(3));
    assert!(paths[3].round_trip_ms.unwrap() > paths[0].round_trip_ms.unwrap());

    harness.agents.set_down(VendorId(2), true);
    harness
        .metad
        .apply(&Command::RevokeVendor { vendor: VendorId(4) })
        .await;
    tokio::time::sleep(2 * PROBE_INTERVAL).await;
    let probes = harness.agents.probes(VendorId(4)).len();
    tokio::time::sleep(10 * PROBE_INTERVAL).await;
    assert_eq!(
        harness.agents.probes(VendorId(4)).len(),
        probes,
        "a revoked vendor should not be probed"
    );
    let paths = harness.store.paths();
    assert!(
        paths[1].loss > 0.5 && paths[1].avoided.is_some(),
        "{:?}",
        paths[1]
    );
}
