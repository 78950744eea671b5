//! Tests of writes to vendors on slow links: timeouts that depend on progress rather than deadlines, the
//! choice of chains, and the grace period.

use super::network_links::{NetworkLink, Progress, SimulatedLinks};
use crate::support::agents::Fault;
use crate::support::harness::{Harness, Setup, parts};
use crate::support::metad::{MetadFaults, classes, copies_in_fat};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use ullage_files::limits::SPIN_UP_TIMEOUT;
use ullage_gateway_core::data::store::Store;
use ullage_gateway_core::limits::QUORUM_GRACE_MIN;
use ullage_model::admin::AdminCommand;
use ullage_model::command::Command;
use ullage_model::fat::query;
use ullage_model::fat::rows::OUTBOUND_ONLY_ADDRESS;
use ullage_model::fat::rows::{ClassRow, DiskLocation};
use ullage_model::fat::trust::TrustCommand;
use ullage_model::fat::vendor::RegisterRequest;
use ullage_model::ids::VendorId;
use ullage_model::namespace::request::Conditions;
use ullage_model::reply::Reply;
use ullage_model::traffic::TrafficReport;
use ullage_model::units::stored_bytes;

const MIB: u64 = 1 << 20;
const CHUNK: u64 = 4 * MIB;
const CLASS: &str = "WIDE";
const RESIDENTIAL: NetworkLink = NetworkLink::mbit(50, 5, 150);
const SLOW: NetworkLink = NetworkLink::mbit(2, 1, 300);
const THIRD: VendorId = VendorId(3);

/// Starts a gateway with one vendor on each of `links`, and a class with the given `copies` and
/// `write_quorum`.
async fn start(links: &[NetworkLink], copies: u32, write_quorum: u32) -> Harness {
    start_with(links, (copies, write_quorum), Setup::default(), async |_| {}).await
}

async fn start_with(
    links: &[NetworkLink],
    (copies, write_quorum): (u32, u32),
    setup: Setup,
    prepare: impl AsyncFnOnce(&Harness),
) -> Harness {
    let setup = Setup {
        vendors: links.len(),
        ..setup
    };
    let mut harness = Harness::new(Setup { ..setup }).await;
    let class = ClassRow {
        name: CLASS.to_owned(),
        copies,
        write_quorum,
        zones: 0,
        chunk_bytes: CHUNK,
        ..classes().remove(0)
    };
    harness
        .metad
        .apply(&Command::SetClassBounds((&class).into()))
        .await;
    prepare(&harness).await;
    let mut parts = parts(&harness.metad, &harness.agents, &setup);
    "gateway with lines".clone_into(&mut parts.name);
    parts.agents = Arc::new(SimulatedLinks::new(&harness, links));
    harness.metrics = parts.metrics.clone();
    harness.store = Store::start(parts).await.unwrap();
    harness
}

/// Stores `bytes` from each of `clients` clients concurrently, and returns how long that took.
async fn put(harness: &Harness, prefix: &str, clients: u64, bytes: u64) -> Duration {
    let (body, began) = (&harness.body(bytes), Instant::now());
    let put = |client| async move {
        let key = format!("{prefix}-{client}");
        let stored = harness.put_as(&key, body, CLASS, Conditions::default()).await;
        stored.unwrap_or_else(|error| panic!("{key}: {error}"));
    };
    futures::future::join_all((0..clients).map(put)).await;
    began.elapsed()
}

async fn put_on_probation(harness: &Harness, vendor: VendorId) {
    let command = AdminCommand::Trust(TrustCommand::SetProbation(vendor, Some(10)));
    harness.store.administer(command).await.unwrap();
}

fn copies_at(harness: &Harness, vendor: VendorId) -> usize {
    copies_in_fat(&harness.metad, &[vendor])[&vendor].len()
}

fn assert_no_vendor_is_penalized(harness: &Harness) {
    for path in harness.store.paths() {
        assert!(path.failures < 1e-9 && !path.cooling_down, "{path:?}");
    }
}

/// Returns the vendors that had to forward a chunk.
fn forwarders(harness: &Harness) -> Vec<VendorId> {
    let sent = harness.agents.sent().into_iter();
    sent.filter(|(_, _, rest)| !rest.is_empty())
        .map(|(vendor, ..)| vendor)
        .collect()
}

async fn check_equal_links(link: NetworkLink, copies: u32) {
    let harness = start(&[link; 3], copies, 2).await;
    let took = put(&harness, "key", 4, 2 * CHUNK).await;
    let sent = 8 * u64::from(copies) * stored_bytes(CHUNK);
    assert_eq!(
        harness.metrics.uplink_bytes.get(),
        sent,
        "{link:?}, {copies} copies"
    );
    assert_eq!(
        harness.metrics.chunks_under_replicated.get(),
        0,
        "{link:?}, {copies} copies"
    );
    assert_eq!(forwarders(&harness), []);
    assert_no_vendor_is_penalized(&harness);
    // No link carries more than one copy of each of the eight chunks.
    let busy = Duration::from_millis(8 * stored_bytes(CHUNK) * 1000 / link.to_vendor);
    assert!(took < busy * 5 / 4 + Duration::from_secs(2), "{link:?}: {took:?}");
}

#[tokio::test(start_paused = true)]
async fn every_copy_is_sent_once_and_directly_on_residential_links() {
    for link in [RESIDENTIAL, NetworkLink::mbit(10, 1, 300), SLOW] {
        check_equal_links(link, 2).await;
        check_equal_links(link, 3).await;
    }
}

#[tokio::test(start_paused = true)]
async fn vendors_that_report_no_progress_work_on_slow_links() {
    for link in [RESIDENTIAL, SLOW] {
        let progress = Progress::Never;
        check_equal_links(NetworkLink { progress, ..link }, 3).await;
    }
}

#[tokio::test(start_paused = true)]
async fn slow_write_outlasts_leases_access_tokens_and_minimum_client_rate() {
    // At 256 kbit/s, each chunk takes over two minutes, and reading the body waits for the earlier chunks.
    let link = NetworkLink {
        to_vendor: 32_000,
        from_vendor: 32_000,
        ..SLOW
    };
    let harness = start(&[link; 2], 2, 2).await;
    let took = put(&harness, "key", 1, 6 * CHUNK).await;
    assert!(took > Duration::from_secs(700), "{took:?}");
    assert_eq!(harness.metrics.uplink_bytes.get(), 12 * stored_bytes(CHUNK));
    assert_no_vendor_is_penalized(&harness);
    harness.wait_until_consistent().await;
    assert_eq!(harness.copies_stored(), 12);
}

#[tokio::test(start_paused = true)]
async fn chunks_keep_flowing_during_slow_commit() {
    let link = NetworkLink::mbit(8, 8, 150);
    let harness = start(&[link; 2], 2, 2).await;
    put(&harness, "first", 1, MIB).await;
    let slow = Duration::from_secs(10);
    harness.metad.set_faults(MetadFaults {
        slow,
        ..MetadFaults::default()
    });
    let took = put(&harness, "key", 1, 10 * CHUNK).await;
    // Only the final commit adds to the transfer time.
    let busy = Duration::from_millis(10 * stored_bytes(CHUNK) * 1000 / link.to_vendor);
    assert!(took < busy + slow + Duration::from_secs(4), "{took:?}");
    assert_no_vendor_is_penalized(&harness);
}

#[tokio::test(start_paused = true)]
async fn slow_uploads_leave_memory_for_new_ones() {
    let setup = Setup {
        upload_memory: 8 * CHUNK,
        ..Setup::default()
    };
    let harness = start_with(&[SLOW; 2], (2, 2), setup, async |_| {}).await;
    let later = async {
        // The first eight chunks allocated their memory before any chunk was queued. Each takes 17 s.
        sleep(Duration::from_secs(145)).await;
        put(&harness, "later", 3, CHUNK).await
    };
    tokio::join!(put(&harness, "first", 2, 8 * CHUNK), later);
}

#[tokio::test(start_paused = true)]
async fn write_completes_without_slow_copy_and_penalizes_no_vendor() {
    let harness = start(&[NetworkLink::LOCAL, NetworkLink::LOCAL, SLOW], 3, 2).await;
    let took = put(&harness, "key", 1, 8 * CHUNK).await;
    assert!(took < 3 * QUORUM_GRACE_MIN, "{took:?}");
    assert_eq!(harness.metrics.chunks_under_replicated.get(), 8);
    assert_eq!(harness.metrics.copies_abandoned.get(), 8);
    assert_eq!(copies_at(&harness, THIRD), 0);
    assert_no_vendor_is_penalized(&harness);
    assert!(harness.get("key-0").await.unwrap().is_some());

    // A copy that completes within the grace period is still stored.
    put(&harness, "small", 1, 200_000).await;
    assert_eq!(copies_at(&harness, THIRD), 1);
    harness.wait_until_consistent().await;
    assert_eq!(harness.copies_stored(), 8 * 2 + 3);
}

#[tokio::test(start_paused = true)]
async fn write_waits_for_slow_copy_needed_for_quorum() {
    let harness = start(&[NetworkLink::LOCAL, NetworkLink::LOCAL, SLOW], 3, 3).await;
    put(&harness, "key", 1, 2 * CHUNK).await;
    assert_eq!(copies_at(&harness, THIRD), 2);
    assert_no_vendor_is_penalized(&harness);
}

#[tokio::test(start_paused = true)]
async fn write_waits_for_a_slow_disk_beyond_the_quorum() {
    let register_as_disks = async |harness: &Harness| {
        for (mut row, _) in harness
            .metad
            .read(|rows| query::vendors(rows, query::Kinds::All).unwrap())
        {
            row.characteristics.location = DiskLocation {
                machine: "server",
                path: &row.name,
            }
            .in_rack("");
            let request = RegisterRequest {
                public_key: row.public_key,
                name: row.name,
                characteristics: row.characteristics,
                devices: row.devices,
            };
            let reply = harness.metad.command(&Command::RegisterVendor(request)).await;
            assert_eq!(reply, Reply::Vendor(row.vendor));
        }
    };
    let links = [NetworkLink::LOCAL, NetworkLink::LOCAL, SLOW];
    let harness = start_with(&links, (3, 2), Setup::default(), register_as_disks).await;
    put(&harness, "key", 1, 2 * CHUNK).await;
    assert_eq!(harness.metrics.chunks_under_replicated.get(), 0);
    assert_eq!(copies_at(&harness, THIRD), 2);
}

/// Starts a gateway whose class must survive the loss of a zone. Vendors alternate between two zones.
async fn start_in_zones(links: &[NetworkLink], data_shards: Option<u32>) -> Harness {
    let copies = u32::try_from(links.len()).unwrap();
    let class = ClassRow {
        name: CLASS.to_owned(),
        copies,
        write_quorum: copies - 1,
        zones: 2,
        chunk_bytes: CHUNK,
        data_shards,
        ..classes().remove(0)
    };
    let set_class = async |harness: &Harness| {
        let command = AdminCommand::SetClass(Box::new(class));
        harness.store.administer(command).await.unwrap();
    };
    start_with(links, (copies, copies), Setup::default(), set_class).await
}

#[tokio::test(start_paused = true)]
async fn write_waits_for_slow_copy_only_if_its_zone_is_needed() {
    let fast = NetworkLink::LOCAL;
    for (links, data_shards, stored) in [
        (&[fast, SLOW, fast][..], None, 3),
        (&[fast, fast, SLOW], None, 2),
        (&[fast, fast, fast, SLOW], Some(2), 4),
    ] {
        let harness = start_in_zones(links, data_shards).await;
        put(&harness, "key", 1, CHUNK).await;
        let copies = (1..=links.len() as u64).map(|vendor| copies_at(&harness, VendorId(vendor)));
        assert_eq!(copies.sum::<usize>(), stored, "{links:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn write_continues_when_a_whole_zone_freezes() {
    let harness = start_in_zones(&[NetworkLink::LOCAL; 3], None).await;
    harness.agents.set_stopped(VendorId(2), true);
    put(&harness, "key", 1, CHUNK).await;
    assert_eq!(harness.metrics.chunks_under_replicated.get(), 1);
}

#[tokio::test(start_paused = true)]
async fn copy_on_probation_vendor_alone_does_not_satisfy_quorum() {
    let on_probation = async |harness: &Harness| put_on_probation(harness, VendorId(1)).await;
    let harness = start_with(
        &[NetworkLink::LOCAL, SLOW],
        (2, 1),
        Setup::default(),
        on_probation,
    )
    .await;
    put(&harness, "key", 1, CHUNK).await;
    assert_eq!(copies_at(&harness, VendorId(2)), 1);
}

#[tokio::test(start_paused = true)]
async fn slower_vendor_receives_less_data_but_still_some() {
    let harness = start(&[RESIDENTIAL, RESIDENTIAL, NetworkLink::mbit(20, 2, 150)], 2, 2).await;
    for round in 0..15 {
        put(&harness, &format!("key-{round}"), 4, MIB).await;
    }
    let copies = [1, 2, 3].map(|vendor| copies_at(&harness, VendorId(vendor)));
    assert!(
        copies[2] >= 6 && copies[2] < copies[0].min(copies[1]),
        "{copies:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn spare_vendor_replaces_a_frozen_one_within_a_second() {
    for (data_shards, bytes) in [(None, 10_000), (None, MIB), (Some(2), MIB)] {
        let harness = start_with_spare(3, 1, data_shards).await;
        harness.agents.set_stopped(THIRD, true);
        let took = put(&harness, "key", 12, bytes).await;
        assert!(
            took < Duration::from_secs(1),
            "{data_shards:?}, {bytes}: {took:?}"
        );
        let raced = races(&harness);
        assert!(raced > 0);
        put(&harness, "later", 4, bytes).await;
        assert_eq!(races(&harness), raced, "later writes should avoid the vendor");
        harness.agents.set_stopped(THIRD, false);
        harness.wait_until_consistent().await;
        assert_eq!(harness.copies_stored(), 16 * 3);
    }
}

#[tokio::test(start_paused = true)]
async fn slow_disk_that_responds_to_pings_is_not_raced() {
    let harness = start_with_spare(3, 0, None).await;
    harness.agents.set_faulty(THIRD, Fault::Slow);
    assert!(put(&harness, "key", 8, 10_000).await >= Duration::from_secs(3));
    assert_eq!(harness.agents.sent().len(), 8 * 3);
}

#[tokio::test(start_paused = true)]
async fn paused_vendor_keeps_its_copy_if_the_spare_fails_or_is_slower() {
    for fault in [Fault::Overloaded, Fault::Slow] {
        let harness = start_with_spare(3, 0, None).await;
        harness.agents.set_stopped(THIRD, true);
        tokio::join!(put(&harness, "key", 8, 10_000), async {
            sleep(Duration::from_millis(500)).await;
            harness.agents.set_write_faults(100, &[fault]);
            sleep(Duration::from_millis(500)).await;
            harness.agents.set_write_faults(0, &[]);
            harness.agents.set_stopped(THIRD, false);
        });
        assert!(races(&harness) > 0);
        assert_eq!(copies_at(&harness, THIRD) as u64, races(&harness), "{fault:?}");
        harness.wait_until_consistent().await;
        assert_eq!(harness.copies_stored(), 8 * 3);
    }
}

#[tokio::test(start_paused = true)]
async fn spare_vendor_in_the_wrong_zone_is_not_used() {
    let harness = start_with_spare(2, 2, None).await;
    harness.agents.set_stopped(VendorId(2), true);
    tokio::join!(put(&harness, "key", 4, MIB), async {
        sleep(Duration::from_secs(2)).await;
        harness.agents.set_stopped(VendorId(2), false);
    });
    assert_eq!(races(&harness), 0);
    assert_eq!(copies_at(&harness, VendorId(2)), 4);
}

/// Starts one vendor more than the class needs, and lets the gateway probe them.
async fn start_with_spare(copies: u32, zones: u32, data_shards: Option<u32>) -> Harness {
    let class = ClassRow {
        name: CLASS.to_owned(),
        copies,
        write_quorum: copies,
        zones,
        chunk_bytes: CHUNK,
        data_shards,
        ..classes().remove(0)
    };
    let set_class = async |harness: &Harness| {
        let command = AdminCommand::SetClass(Box::new(class));
        harness.store.administer(command).await.unwrap();
    };
    let links = vec![NetworkLink::LOCAL; copies as usize + 1];
    let harness = start_with(&links, (copies, copies), Setup::default(), set_class).await;
    sleep(Duration::from_secs(3)).await;
    harness
}

fn races(harness: &Harness) -> u64 {
    harness
        .metrics
        .copies_resent
        .with_label_values(&["unresponsive"])
        .get()
}

#[tokio::test(start_paused = true)]
async fn frozen_vendor_without_a_spare_delays_write_by_five_seconds() {
    let harness = start(&[NetworkLink::LOCAL; 3], 3, 2).await;
    for round in 0..20 {
        put(&harness, &format!("warm-{round}"), 1, 10_000 + round % 2 * MIB).await;
    }
    harness.agents.set_stopped(THIRD, true);
    let took = put(&harness, "key", 4, 3 * CHUNK).await;
    assert!(took < Duration::from_millis(5100), "{took:?}");
    assert!(
        harness.store.paths()[2].cooling_down,
        "later writes should avoid the frozen vendor"
    );
}

#[tokio::test(start_paused = true)]
async fn fabricated_progress_does_not_keep_write_alive() {
    for per_second in [1, 1000, u64::MAX >> 20] {
        let progress = Progress::Fabricated(per_second);
        let harness = start(
            &[
                RESIDENTIAL,
                RESIDENTIAL,
                NetworkLink {
                    progress,
                    ..RESIDENTIAL
                },
            ],
            3,
            3,
        )
        .await;
        let began = Instant::now();
        let stored = harness
            .put_as("key", &harness.body(MIB), CLASS, Conditions::default())
            .await;
        assert!(stored.is_err());
        // There are three attempts, and each ends with the inactivity timeout. One also allows for a disk that spins up.
        assert!(
            began.elapsed() < SPIN_UP_TIMEOUT + Duration::from_secs(30),
            "{per_second}: {:?}",
            began.elapsed()
        );
    }
}

#[tokio::test(start_paused = true)]
async fn nearby_vendors_with_slow_uplinks_stop_forwarding_after_first_chunk() {
    let harness = start(&[NetworkLink::mbit(100, 2, 3); 2], 2, 2).await;
    put(&harness, "first", 1, CHUNK).await;
    assert_eq!(forwarders(&harness).len(), 1);
    assert_no_vendor_is_penalized(&harness);
    let took = put(&harness, "second", 1, 2 * CHUNK).await;
    assert_eq!(forwarders(&harness).len(), 1);
    assert!(took < Duration::from_secs(2), "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn vendors_with_limits_or_on_probation_do_not_forward() {
    let upload_rate = TrafficReport {
        upload_rate: Some(1 << 30),
        ..TrafficReport::default()
    };
    let monthly_limit = TrafficReport {
        monthly_limit: Some(1 << 40),
        ..TrafficReport::default()
    };
    for limits in [None, Some(upload_rate), Some(monthly_limit)] {
        let restrict = async |harness: &Harness| match limits {
            None => put_on_probation(harness, THIRD).await,
            Some(limits) => {
                harness.agents.set_traffic(THIRD, limits);
                // The next heartbeat reports the limits.
                sleep(Duration::from_secs(2)).await;
            }
        };
        let harness = start_with(&[NetworkLink::LOCAL; 3], (3, 3), Setup::default(), restrict).await;
        put(&harness, "key", 12, MIB).await;
        assert!(!forwarders(&harness).contains(&THIRD));
        assert_eq!(
            harness.metrics.uplink_bytes.get(),
            12 * stored_bytes(MIB),
            "the restricted vendor should be the last hop"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn outbound_only_vendor_is_never_part_of_chain() {
    let outbound_only =
        async |harness: &Harness| harness.metad.set_address(THIRD, OUTBOUND_ONLY_ADDRESS).await;
    let harness = start_with(&[NetworkLink::LOCAL; 3], (3, 3), Setup::default(), outbound_only).await;
    put(&harness, "key", 6, MIB).await;
    for (vendor, _, rest) in harness.agents.sent() {
        assert!(!rest.contains(&THIRD) && (vendor != THIRD || rest.is_empty()));
    }
    assert_eq!(harness.metrics.uplink_bytes.get(), 2 * 6 * stored_bytes(MIB));
}
