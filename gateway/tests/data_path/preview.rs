//! The data path in the preview of a restore.

use crate::support::harness::{Harness, Setup};
use crate::support::metad::{MetadFaults, holders};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use ullage_gateway_core::error::{Error, ReadFault};
use ullage_model::namespace::rows::{ROOT_USER, UserPolicy};
use ullage_protocol::restore::PREVIEW_REASON;

const OBJECT_BYTES: u64 = 100_000;

#[tokio::test(start_paused = true)]
async fn preview_sends_no_change_or_probe_and_the_gateway_resumes_after_it() {
    let harness = Harness::new(Setup::default()).await;
    let body = harness.body(OBJECT_BYTES);
    harness.put("key", &body).await.unwrap();
    let vendors = holders(&harness.metad);
    harness.metad.set_preview(true).await;
    harness.store.refresh().await.unwrap();
    assert!(harness.store.is_preview());
    let activity = || (harness.metad.changes(), harness.agents.probes(vendors[0]).len());
    // The tasks of the ended session finish their last round.
    sleep(Duration::from_secs(2)).await;
    let before = activity();

    harness
        .store
        .record_key_use("AKROOT", ROOT_USER, "s3", "us-east-1");
    assert_eq!(harness.get("key").await.unwrap().unwrap(), body);
    let refusal = Error::Unavailable(PREVIEW_REASON.to_owned());
    assert_eq!(harness.delete("key").await, Err(refusal));
    vendors
        .iter()
        .for_each(|vendor| harness.agents.damage_all(*vendor));
    assert!(matches!(harness.get("key").await, Err(Error::Unreadable { .. })));
    sleep(Duration::from_secs(600)).await;
    assert_eq!(activity(), before);

    harness.metad.set_preview(false).await;
    sleep(Duration::from_secs(6)).await;
    assert!(!harness.store.is_preview());
    assert!(activity().1 > before.1, "the probes should have resumed");
    harness.put("other", &body).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn read_fails_at_once_without_contacting_absent_vendors_and_succeeds_when_they_arrive() {
    let harness = Harness::new(Setup::default()).await;
    let body = harness.body(OBJECT_BYTES);
    harness.put("key", &body).await.unwrap();
    harness.metad.set_faults(MetadFaults {
        are_vendors_absent: true,
        ..MetadFaults::default()
    });
    harness.metad.set_preview(true).await;
    harness.store.refresh().await.unwrap();
    let began = Instant::now();
    let Err(Error::Unreadable { reason, .. }) = harness.get("key").await else {
        panic!("the read should fail");
    };
    assert_eq!(reason.last_fault(), Some(&ReadFault::AbsentFromPreview));
    assert!(began.elapsed() < Duration::from_secs(1));
    assert_eq!(harness.agents.reads(), 0);

    harness.metad.set_faults(MetadFaults::default());
    assert_eq!(harness.get("key").await.unwrap().unwrap(), body);
}

#[tokio::test(start_paused = true)]
async fn user_lookup_that_began_before_the_preview_is_not_answered_from_it() {
    let harness = Harness::new(Setup::default()).await;
    let store = &harness.store;
    store
        .create_user("ann", UserPolicy::ReadWrite, "AKIA1", "secret")
        .await
        .unwrap();
    harness.metad.set_faults(MetadFaults {
        slow: Duration::from_secs(5),
        ..MetadFaults::default()
    });
    // Only the lookup is slow, because it is polled first.
    let (lookup, ()) = futures::future::join(store.user("AKIA1"), async {
        harness.metad.set_faults(MetadFaults::default());
        harness.metad.set_preview(true).await;
        store.refresh().await.unwrap();
    })
    .await;
    assert_eq!(lookup.unwrap_err(), Error::Unavailable(PREVIEW_REASON.to_owned()));

    harness.metad.set_preview(false).await;
    store.refresh().await.unwrap();
    assert_eq!(store.user("AKIA1").await.unwrap().row.name, "ann");
}
