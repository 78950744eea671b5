//! Tests with vendors that fail, return false receipts, fill up or disappear. Requests either succeed anyway
//! or fail without side effects.

use super::CHUNK;
use crate::support::agents::{Agents, Fault, WRITE_FAULTS};
use crate::support::harness::{Harness, ROOT, Setup};
use crate::support::metad::{Metad, MetadFaults, classes};
use std::sync::Arc;
use std::time::Duration;
use ullage_gateway_core::data::outage::VendorOutage;
use ullage_gateway_core::error::Error;
use ullage_gateway_core::limits::OUTDATED_CHOICE_RETRIES;
use ullage_model::command::Command;
use ullage_model::fat::query;
use ullage_model::fat::reservation::NewReservation;
use ullage_model::fat::rows::VendorState;
use ullage_model::ids::VendorId;
use ullage_model::rejection::Rejection;

#[tokio::test(start_paused = true)]
async fn vendors_in_other_processes_must_sign_their_receipts() {
    let harness = Harness::new(Setup::default()).await;
    harness.agents.set_write_faults(100, &[Fault::NoSignature]);
    let error = harness.put("key", &harness.body(CHUNK)).await.unwrap_err();
    assert!(error.to_string().contains("signature"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn write_recovers_from_every_vendor_fault_within_same_request() {
    for fault in WRITE_FAULTS {
        let harness = Harness::new(Setup::default()).await;
        harness.agents.set_write_faults(30, &[fault]);
        for round in 0..6 {
            let body = harness.body(2 * CHUNK + round);
            harness
                .put("key", &body)
                .await
                .unwrap_or_else(|error| panic!("{fault:?}: {error}"));
            assert_eq!(harness.get("key").await.unwrap().unwrap(), body, "{fault:?}");
        }
        harness.agents.set_write_faults(0, &[]);
        harness.wait_until_consistent().await;
        assert_eq!(
            harness.copies_stored(),
            3 * 2,
            "{fault:?}: the failed copies should be cleaned up"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn write_succeeds_right_after_another_gateway_lowers_the_copies() {
    let harness = Harness::new(Setup {
        vendors: 1,
        ..Setup::default()
    })
    .await;
    let mut class = classes().remove(0);
    (class.copies, class.write_quorum, class.zones) = (1, 1, 1);
    harness.metad.apply(&Command::SetClass((&class).into())).await;
    let body = harness.body(2 * CHUNK);
    harness.put("key", &body).await.unwrap();
    assert_eq!(harness.get("key").await.unwrap().unwrap(), body);
}

#[tokio::test(start_paused = true)]
async fn vendor_that_reports_wrong_digest_loses_score() {
    let harness = Harness::new(Setup::default()).await;
    harness.agents.set_write_faults(100, &[Fault::WrongDigest]);
    assert!(matches!(
        harness.put("key", &harness.body(CHUNK)).await,
        Err(Error::NotStored(_))
    ));
    assert!(
        harness
            .store
            .paths()
            .iter()
            .any(|path| path.cooling_down && path.score < 100)
    );
    assert!(harness.metrics.receipts_rejected.get() > 0);
}

#[tokio::test(start_paused = true)]
async fn full_cluster_rejects_writes_quickly_and_accepts_them_after_deletes() {
    let harness = Harness::new(Setup {
        vendors: 2,
        capacity: 40 << 20,
        ..Setup::default()
    })
    .await;
    let body = harness.body(2 * CHUNK);
    let mut stored = 0;
    let error = loop {
        match harness.put(&format!("key-{stored}"), &body).await {
            Ok(_) => stored += 1,
            Err(error) => break error,
        }
        assert!(stored < 40, "stored more than the vendors' capacity");
    };
    assert!(matches!(error, Error::NoSpace(_)), "{error:?}");
    assert!(stored >= 12, "only {stored} bodies of 2 MiB fit into 40 MiB");
    let began = tokio::time::Instant::now();
    for _ in 0..20 {
        assert!(matches!(harness.put("more", &body).await, Err(Error::NoSpace(_))));
    }
    assert!(began.elapsed() < Duration::from_secs(2), "{:?}", began.elapsed());
    harness.put("small", &harness.body(100)).await.unwrap();
    for key in 0..stored {
        harness.delete(&format!("key-{key}")).await.unwrap();
    }
    tokio::time::sleep(Duration::from_secs(30)).await;
    harness.put("more", &body).await.unwrap();
    assert_eq!(harness.get("more").await.unwrap().unwrap(), body);
}

#[tokio::test(start_paused = true)]
async fn damaged_copies_are_skipped_and_reported_and_never_returned() {
    let harness = Harness::new(Setup {
        vendors: 2,
        ..Setup::default()
    })
    .await;
    let body = harness.body(2 * CHUNK + 9);
    harness.put("key", &body).await.unwrap();
    let vendors = harness.agents.vendors();
    harness.agents.damage_all(vendors[0]);
    // All chunks may prefer the intact vendor, so it stalls until the damaged one has been tried.
    harness.agents.set_stopped(vendors[1], true);
    let (read, ()) = tokio::join!(harness.get("key"), async {
        tokio::time::sleep(Duration::from_secs(2)).await;
        harness.agents.set_stopped(vendors[1], false);
    });
    assert_eq!(read.unwrap().unwrap(), body);
    for _ in 0..4 {
        assert_eq!(harness.get("key").await.unwrap().unwrap(), body);
    }
    tokio::time::sleep(Duration::from_secs(3)).await;
    let version = harness
        .store
        .head(&harness.bucket, &harness.name("key"))
        .await
        .unwrap()
        .found()
        .unwrap()
        .version;
    let damaged = |span: &ullage_model::namespace::lookup::LocatedSpan| match &span.place {
        ullage_model::namespace::lookup::SpanLocation::Chunk { row, .. } => row
            .copies
            .iter()
            .any(|copy| copy.vendor == vendors[0] && copy.state != ullage_model::fat::rows::CopyState::Good),
        ullage_model::namespace::lookup::SpanLocation::Inline(_) => false,
    };
    assert!(
        harness
            .store
            .locate(&version, 0)
            .await
            .unwrap()
            .iter()
            .any(damaged)
    );
    harness.agents.damage_all(vendors[1]);
    assert!(matches!(harness.get("key").await, Err(Error::Unreadable { .. })));
}

#[tokio::test(start_paused = true)]
async fn newly_registered_vendors_are_usable_immediately_for_writes_and_reads() {
    let setup = Setup::default();
    let agents = Agents::new(setup.vendors, setup.capacity, setup.seed);
    let metad = Metad::start_without_vendors(&agents, setup.seed, |_| {}).await;
    let gateway = || Harness::on_cluster(Arc::clone(&agents), Arc::clone(&metad), Setup::default());
    let (one, other) = (gateway().await, gateway().await);
    let vendor_count = |gateway: &Harness| gateway.store.view().vendors.len();
    metad.register_vendors().await;
    assert_eq!(
        (vendor_count(&one), vendor_count(&other)),
        (0, 0),
        "neither gateway should know about the vendors yet"
    );
    let body = one.body(3 * CHUNK);
    one.put("key", &body).await.unwrap();
    assert_eq!(vendor_count(&one), setup.vendors);
    assert_eq!(other.get("key").await.unwrap().unwrap(), body);
}

#[tokio::test(start_paused = true)]
async fn reads_and_writes_avoid_offline_vendor() {
    let harness = Harness::new(Setup::default()).await;
    let body = harness.body(5 * CHUNK);
    harness.put("key", &body).await.unwrap();
    harness.agents.set_down(VendorId(1), true);
    assert_eq!(harness.get("key").await.unwrap().unwrap(), body);
    harness.put("key", &body).await.unwrap();
    harness.agents.set_down(VendorId(2), true);
    harness.agents.set_down(VendorId(1), false);
    assert_eq!(harness.get("key").await.unwrap().unwrap(), body);
}

#[tokio::test(start_paused = true)]
async fn slow_reads_are_hedged() {
    let harness = Harness::new(Setup {
        vendors: 2,
        ..Setup::default()
    })
    .await;
    let body = harness.body(CHUNK);
    harness.put("key", &body).await.unwrap();
    harness.agents.set_read_faults(30);
    for _ in 0..30 {
        assert_eq!(harness.get("key").await.unwrap().unwrap(), body);
    }
}

#[tokio::test(start_paused = true)]
async fn write_falls_back_to_vendors_in_same_request_when_inline_budget_is_exceeded() {
    let harness = Harness::new(Setup {
        inline_budget: 10_000,
        ..Setup::default()
    })
    .await;
    for at in 0..10 {
        let key = format!("key-{at}");
        let body = harness.body(4000);
        harness.put(&key, &body).await.unwrap();
        assert_eq!(harness.get(&key).await.unwrap().unwrap(), body);
    }
    assert!(harness.copies_stored() >= 2 * 7);
}

#[tokio::test(start_paused = true)]
async fn revoked_vendor_fails_at_most_one_write() {
    let harness = Harness::new(Setup::default()).await;
    let body = harness.body(2 * CHUNK);
    harness.put("before", &body).await.unwrap();
    // The gateway refreshes its vendor list only every few seconds, and its leases still include space on
    // this vendor.
    harness
        .metad
        .apply(&Command::RevokeVendor { vendor: VendorId(1) })
        .await;
    let mut rejected = Vec::new();
    for number in 0..10 {
        if let Err(error) = harness.put(&format!("after {number}"), &body).await {
            rejected.push(error);
        }
    }
    assert_eq!(rejected.len(), 1, "{rejected:?}");
}

/// Starts eight vendors, of which `stale_after_choice` become stale, each just after the leader has chosen
/// it.
async fn with_outdated_choices(stale_after_choice: u32) -> Harness {
    let harness = Harness::new(Setup {
        vendors: 8,
        ..Setup::default()
    })
    .await;
    harness.metad.set_faults(MetadFaults {
        stale_after_choice,
        ..MetadFaults::default()
    });
    harness
}

fn stale_vendors(harness: &Harness) -> u32 {
    let vendors = harness
        .metad
        .read(|rows| query::vendor_rows(rows, query::Kinds::All).unwrap());
    vendors
        .iter()
        .filter(|row| row.state == VendorState::Stale)
        .count() as u32
}

async fn reserve(harness: &Harness) -> Result<(), Error> {
    let reserve = NewReservation {
        owner: ROOT.user,
        class: "STANDARD".to_owned(),
        bytes: 16 * CHUNK,
        max_price: None,
        ttl_ms: 3_600_000,
        now: harness.store.wall(),
        avoid: Vec::new(),
    };
    harness.store.reserve(reserve, false).await.map(drop)
}

#[tokio::test(start_paused = true)]
async fn write_succeeds_if_vendor_becomes_stale_just_after_being_chosen() {
    let harness = with_outdated_choices(OUTDATED_CHOICE_RETRIES).await;
    let body = harness.body(2 * CHUNK);
    harness.put("key", &body).await.unwrap();
    assert_eq!(stale_vendors(&harness), OUTDATED_CHOICE_RETRIES);
    assert_eq!(harness.get("key").await.unwrap().unwrap(), body);
}

#[tokio::test(start_paused = true)]
async fn reservation_succeeds_if_vendor_becomes_stale_just_after_being_chosen() {
    let harness = with_outdated_choices(OUTDATED_CHOICE_RETRIES).await;
    reserve(&harness).await.unwrap();
    assert_eq!(stale_vendors(&harness), OUTDATED_CHOICE_RETRIES);
}

#[tokio::test(start_paused = true)]
async fn allocation_retries_are_limited() {
    let harness = with_outdated_choices(u32::MAX).await;
    let put = harness.put("key", &harness.body(CHUNK)).await;
    assert!(
        matches!(put, Err(Error::Rejected(Rejection::Placement(_)))),
        "{put:?}"
    );
    assert_eq!(stale_vendors(&harness), OUTDATED_CHOICE_RETRIES + 1);

    let harness = with_outdated_choices(u32::MAX).await;
    let reserved = reserve(&harness).await;
    assert!(
        matches!(reserved, Err(Error::Rejected(Rejection::Placement(_)))),
        "{reserved:?}"
    );
    assert_eq!(stale_vendors(&harness), OUTDATED_CHOICE_RETRIES + 1);
}

#[tokio::test(start_paused = true)]
async fn write_succeeds_as_soon_as_dead_vendors_return() {
    let harness = Harness::new(Setup::default()).await;
    let set_states = async |state| {
        for vendor in harness.agents.vendors() {
            harness
                .metad
                .apply(&Command::SetVendorState { vendor, state })
                .await;
        }
    };
    for vendor in harness.agents.vendors() {
        harness.metad.make_stale(vendor).await;
    }
    set_states(VendorState::Dead).await;
    harness.store.refresh().await.unwrap();
    assert_eq!(
        harness.store.vendor_outage().await,
        Ok(Some(VendorOutage::Offline))
    );
    set_states(VendorState::Healthy).await;
    harness.put("key", &harness.body(CHUNK)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn idle_gateway_returns_recalled_space_while_the_leader_waits() {
    let harness = Harness::new(Setup::default()).await;
    harness.put("key", &harness.body(CHUNK)).await.unwrap();
    // After this, the next renewal is a whole interval away.
    harness.store.refresh().await.unwrap();
    let with_unused_space = || harness.metad.read(|rows| query::recallable_leases(rows).unwrap());
    let (lease, _) = with_unused_space()[0];
    harness.metad.apply(&Command::RecallLease { lease }).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(with_unused_space().iter().all(|(other, _)| *other != lease));
}
