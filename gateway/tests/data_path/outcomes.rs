//! Tests that clients get correct results when responses to commands are lost and when sessions end without
//! notice.

use super::CHUNK;
use crate::support::harness::{Harness, Setup, unknown_length_request};
use crate::support::metad::{Loss, MetadFaults};
use std::time::Duration;
use tokio::time::Instant;
use ullage_gateway_core::error::Error;
use ullage_gateway_core::limits::RESOLVE_TIMEOUT;
use ullage_model::namespace::request::{Conditions, EtagMatch};
use ullage_model::rejection::Rejection;

fn absent() -> Conditions {
    Conditions {
        if_none_match: Some(EtagMatch::Any),
        ..Conditions::default()
    }
}

fn faults(finalizes: &[Loss], unresolved: u64) -> MetadFaults {
    MetadFaults {
        finalizes: finalizes.iter().copied().collect(),
        unresolved,
        ..MetadFaults::default()
    }
}

/// Sends a create-only PUT while `losses` are injected. Checks the result with `is_expected_result`, and that
/// the object exists if and only if `should_exist` is set.
async fn check_put(
    losses: &[Loss],
    unresolved: u64,
    is_expected_result: impl FnOnce(&Result<(), Error>) -> bool,
    should_exist: bool,
) {
    for bytes in [100, CHUNK + 1] {
        let harness = Harness::new(Setup::default()).await;
        let body = harness.body(bytes);
        harness.metad.set_faults(faults(losses, unresolved));
        let put = harness
            .put_as("key", &body, "STANDARD", absent())
            .await
            .map(|_| ());
        harness.metad.set_faults(MetadFaults::default());
        assert_eq!(
            harness.get("key").await.unwrap().is_some(),
            should_exist,
            "{losses:?}: {put:?}"
        );
        if bytes > CHUNK {
            assert!(is_expected_result(&put), "{losses:?}: {put:?}");
            harness.wait_until_consistent().await;
            return;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn applied_command_with_unknown_outcome_succeeds() {
    check_put(&[Loss::After], 0, Result::is_ok, true).await;
    // It also succeeds after a long election, provided that the request has not timed out.
    check_put(&[Loss::After], 80, Result::is_ok, true).await;
}

#[tokio::test(start_paused = true)]
async fn unapplied_command_with_unknown_outcome_is_retried_with_new_sequence() {
    check_put(&[Loss::Before], 0, Result::is_ok, true).await;
    check_put(
        &[Loss::Before, Loss::Before, Loss::After],
        50,
        Result::is_ok,
        true,
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn outcome_is_reported_after_session_ends_and_unapplied_write_is_not_stored() {
    check_put(&[Loss::AfterAndEnded], 0, Result::is_ok, true).await;
    let lost = |put: &Result<(), Error>| *put == Err(Error::SessionLost);
    check_put(&[Loss::BeforeAndEnded], 0, lost, false).await;
}

#[tokio::test(start_paused = true)]
async fn unresolvable_outcome_is_reported_as_unknown_not_as_failed_precondition() {
    let began = Instant::now();
    let unknown = |put: &Result<(), Error>| matches!(put, Err(Error::OutcomeUnknown(_)));
    check_put(&[Loss::After], 100, unknown, true).await;
    assert!(began.elapsed() < 4 * RESOLVE_TIMEOUT, "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn partition_beyond_session_expiry_fails_pending_write_but_not_later_ones() {
    let harness = Harness::new(Setup::default()).await;
    let body = harness.body(6 * CHUNK);
    harness.put("before", &body).await.unwrap();
    let mut reading = harness.open_stream("before").await;
    let mut read = reading.next().await.unwrap().unwrap().to_vec();
    let mut slow = harness.upload("slow", &body, absent());
    slow.pause = Duration::from_secs(3);
    let request = unknown_length_request();
    let outage = async {
        tokio::time::sleep(Duration::from_secs(2)).await;
        harness.metad.set_faults(MetadFaults {
            unavailable: 100,
            ..MetadFaults::default()
        });
        tokio::time::sleep(Duration::from_secs(45)).await;
        harness.metad.set_faults(MetadFaults::default());
        // The very first request detects that the session has ended, and is stored under a new session.
        harness
            .put_as("after", &body, "STANDARD", absent())
            .await
            .unwrap();
    };
    let (stored, ()) = tokio::join!(harness.store.put(&request, &mut slow), outage);
    assert!(
        stored.is_err(),
        "the upload should fail because its session ended"
    );
    assert_eq!(harness.get("slow").await.unwrap(), None);
    while let Some(bytes) = reading.next().await.unwrap() {
        read.extend_from_slice(&bytes);
    }
    assert!(
        read == body,
        "the read should locate its chunks again and complete"
    );
    let again = harness.put_as("after", &body, "STANDARD", absent()).await;
    assert_eq!(again.unwrap_err(), Error::Rejected(Rejection::PreconditionFailed));
    harness.wait_until_consistent().await;
    assert_eq!(harness.copies_stored(), 2 * 2 * 6);
}

#[tokio::test(start_paused = true)]
async fn requests_do_not_queue_behind_unavailable_metadata_service() {
    let harness = Harness::new(Setup::default()).await;
    let body = harness.body(10);
    harness.metad.set_faults(MetadFaults {
        unavailable: 100,
        slow: Duration::from_secs(6),
        ..MetadFaults::default()
    });
    // Wait long enough that the session may have expired.
    tokio::time::sleep(Duration::from_secs(45)).await;
    let began = tokio::time::Instant::now();
    let puts = (0..50).map(|_| harness.put("key", &body));
    let outcomes = futures::future::join_all(puts).await;
    assert!(
        outcomes
            .iter()
            .all(|outcome| matches!(outcome, Err(Error::Unavailable(_)))),
        "{outcomes:?}"
    );
    let took = began.elapsed();
    assert!(
        took < Duration::from_secs(30),
        "requests took {took:?} to fail while the metadata service was unavailable"
    );
    harness.metad.set_faults(MetadFaults::default());
    harness.put("key", &body).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn panic_in_lease_request_reaches_supervisor() {
    let harness = Harness::new(Setup::default()).await;
    harness.metad.set_faults(MetadFaults {
        panic_on_lease: true,
        ..MetadFaults::default()
    });
    let body = harness.body(CHUNK + 1);
    let failure = tokio::select! {
        biased;
        failure = harness.store.tasks().failed() => failure.to_string(),
        put = harness.put("key", &body) => panic!("the upload ended first: {:?}", put.err()),
    };
    assert!(failure.contains("\"lease request\" panicked"), "{failure}");
}
