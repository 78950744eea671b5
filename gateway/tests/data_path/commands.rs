//! Tests of the commands that the metadata service decides: unknown outcomes, sessions, settings, multipart
//! uploads and leases.

use super::CHUNK;
use crate::support::harness::{Harness, ROOT, Setup, TestUpload, into_error, parts, unknown_length_request};
use crate::support::metad::{MetadFaults, classes};
use std::time::Duration;
use ullage_gateway_core::data::settings::bucket_ref;
use ullage_gateway_core::data::store::{CompleteRequest, NewUpload, Store};
use ullage_gateway_core::error::Error;
use ullage_gateway_core::limits::SPACE_WAIT_TIMEOUT;
use ullage_model::checksum::Etag;
use ullage_model::codec::OLDEST_SERVED_LEVEL;
use ullage_model::command::Command;
use ullage_model::fat::query;
use ullage_model::limits::PART_BYTES_MIN;
use ullage_model::namespace::request::{Conditions, EtagMatch, ListedPart};
use ullage_model::namespace::rows::{BucketAccess, Metadata, UserPolicy};
use ullage_model::rejection::Rejection;

#[tokio::test(start_paused = true)]
async fn unknown_outcomes_are_queried_and_commands_never_apply_twice() {
    let harness = Harness::new(Setup::default()).await;
    let faults = MetadFaults {
        lost_before: 20,
        lost_after: 20,
        unavailable: 20,
        ..MetadFaults::default()
    };
    harness.metad.set_faults(faults);
    let absent = Conditions {
        if_none_match: Some(EtagMatch::Any),
        ..Conditions::default()
    };
    for round in 0..40 {
        let key = format!("key-{round}");
        let body = harness.body(if round % 4 == 0 { CHUNK + 1 } else { 100 });
        // A client must never get a precondition failure that was caused by its own successful write.
        harness
            .put_as(&key, &body, "STANDARD", absent.clone())
            .await
            .unwrap();
        assert_eq!(harness.get(&key).await.unwrap().unwrap(), body);
        let again = harness.put_as(&key, &body, "STANDARD", absent.clone()).await;
        assert_eq!(again.unwrap_err(), Error::Rejected(Rejection::PreconditionFailed));
    }
    harness.metad.set_faults(MetadFaults::default());
    harness.wait_until_consistent().await;
}

#[tokio::test(start_paused = true)]
async fn lost_session_is_replaced_and_its_writes_fail_without_effect() {
    let harness = Harness::new(Setup::default()).await;
    let body = harness.body(3 * CHUNK);
    harness.put("before", &body).await.unwrap();
    let mut reading = harness.open_stream("before").await;
    let first = reading.next().await.unwrap().unwrap();
    let mut slow = harness.upload("slow", &body, Conditions::default());
    slow.pause = Duration::from_millis(300);
    let request = unknown_length_request();
    let end = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let sessions = harness.metad.read(|rows| query::sessions(rows).unwrap());
        for row in sessions {
            harness
                .metad
                .apply(&Command::EndSession { session: row.session })
                .await;
        }
    };
    let (stored, ()) = tokio::join!(harness.store.put(&request, &mut slow), end);
    assert_eq!(into_error(stored.unwrap_err()), Error::SessionLost);
    tokio::time::sleep(Duration::from_secs(15)).await;
    harness.put("after", &body).await.unwrap();
    assert_eq!(harness.get("slow").await.unwrap(), None);
    let mut whole = first.to_vec();
    while let Some(bytes) = reading.next().await.unwrap() {
        whole.extend_from_slice(&bytes);
    }
    assert_eq!(whole, body, "the read should continue under the new session");
    harness.wait_until_consistent().await;
    assert_eq!(harness.copies_stored(), 2 * 3 * 2);
}

#[tokio::test(start_paused = true)]
async fn slow_metadata_service_is_not_reported_as_out_of_space() {
    let harness = Harness::new(Setup::default()).await;
    let body = harness.body(CHUNK + 1);
    harness.metad.set_faults(MetadFaults {
        slow: 2 * SPACE_WAIT_TIMEOUT,
        ..MetadFaults::default()
    });
    // Clients retry after `Unavailable`, but not after an out-of-space error.
    match harness.put("key", &body).await {
        Err(Error::Unavailable(reason)) => {
            assert!(reason.contains("timed out waiting for a lease"), "{reason}");
        }
        other => panic!("{other:?}"),
    }
    harness.metad.set_faults(MetadFaults::default());
    tokio::time::sleep(2 * SPACE_WAIT_TIMEOUT).await;
    harness.put("key", &body).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn write_waits_for_stalled_allocation_even_if_its_response_is_lost() {
    let stall = Duration::from_secs(15);
    for lost_after in [0, 100] {
        let harness = Harness::new(Setup::default()).await;
        let body = harness.body(CHUNK + 1);
        harness.metad.set_faults(MetadFaults {
            slow: stall,
            ..MetadFaults::default()
        });
        let recover = async {
            // The allocation has begun by now, so it is the only request that stalls.
            tokio::time::sleep(Duration::from_secs(1)).await;
            harness.metad.set_faults(MetadFaults {
                lost_after,
                ..MetadFaults::default()
            });
            tokio::time::sleep(stall).await;
            harness.metad.set_faults(MetadFaults::default());
        };
        let (stored, ()) = tokio::join!(harness.put("key", &body), recover);
        stored.unwrap();
        harness.wait_until_consistent().await;
    }
}

#[tokio::test(start_paused = true)]
async fn upload_is_reevaluated_when_settings_change_during_it() {
    let harness = Harness::new(Setup::default()).await;
    let body = harness.body(CHUNK / 2);
    let mut upload: TestUpload = harness.upload("key", &body, Conditions::default());
    upload.pause = Duration::from_millis(500);
    let request = unknown_length_request();
    let change = async {
        tokio::time::sleep(Duration::from_millis(700)).await;
        let mut class = classes()[0].clone();
        class.max_price = Some(1_000_000);
        harness.metad.apply(&Command::SetClass((&class).into())).await;
    };
    let (stored, ()) = tokio::join!(harness.store.put(&request, &mut upload), change);
    stored.unwrap();
    assert_eq!(
        upload.stale_retries, 1,
        "the caller should be called back once for the stale settings"
    );
    assert_eq!(harness.get("key").await.unwrap().unwrap(), body);
}

#[tokio::test(start_paused = true)]
async fn bucket_recreated_on_another_gateway_is_not_served_from_cache() {
    let harness = Harness::new(Setup::default()).await;
    let other = Store::start(parts(&harness.metad, &harness.agents, &Setup::default()))
        .await
        .unwrap();
    let bucket = other.settings_cache().bucket("bucket").await.unwrap();
    other.delete_bucket(ROOT, &bucket).await.unwrap();
    let no_such_bucket = Error::Rejected(Rejection::NoSuchBucket);
    assert_eq!(harness.get("key").await.unwrap_err(), no_such_bucket);
    assert_eq!(
        other.settings_cache().bucket("bucket").await.unwrap_err(),
        no_such_bucket,
        "a missing bucket should not be cached"
    );
    other
        .create_bucket(ROOT, "bucket", "us-east-1", BucketAccess::default())
        .await
        .unwrap();
    assert_eq!(harness.get("key").await.unwrap_err(), Error::StaleSettings);
    let put = harness.put("key", &harness.body(10)).await.unwrap_err();
    assert!(
        matches!(
            put,
            Error::Rejected(Rejection::NoSuchBucket) | Error::StaleSettings
        ),
        "{put:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn looks_up_user_and_secret_by_access_key() {
    let harness = Harness::new(Setup::default()).await;
    harness
        .store
        .create_user("ann", UserPolicy::ReadWrite, "AKIA1", "secret")
        .await
        .unwrap();
    let user = harness.store.user("AKIA1").await.unwrap();
    assert_eq!((user.secret.as_str(), user.row.name.as_str()), ("secret", "ann"));
    harness.store.delete_access_key("AKIA1").await.unwrap();
    let error = harness.store.user("AKIA1").await.unwrap_err();
    assert_eq!(error, Error::Rejected(Rejection::NoSuchAccessKey));
}

#[tokio::test(start_paused = true)]
async fn multipart_upload_becomes_one_object_and_complete_is_idempotent() {
    let harness = Harness::new(Setup::default()).await;
    let bucket = bucket_ref(&harness.bucket);
    let new = NewUpload {
        actor: ROOT,
        bucket,
        key: "key".to_owned(),
        class: "STANDARD".to_owned(),
        metadata: Metadata::default(),
        checksum: None,
        reservation: None,
    };
    let upload = harness.store.create_upload(new).await.unwrap();
    let mut whole = Vec::new();
    let mut listed = Vec::new();
    for number in 1..=4 {
        let bytes = if number == 4 {
            100
        } else {
            PART_BYTES_MIN + u64::from(number)
        };
        let body = harness.body(bytes);
        harness
            .put_part("key", upload, number, &harness.body(PART_BYTES_MIN))
            .await
            .unwrap();
        let part = harness.put_part("key", upload, number, &body).await.unwrap();
        whole.extend_from_slice(&body);
        listed.push(ListedPart {
            number,
            etag: part.etag,
            checksum: None,
        });
    }
    assert_eq!(harness.store.parts(upload, 1, 10).await.unwrap().0.len(), 3);
    let request = CompleteRequest {
        actor: ROOT,
        bucket,
        key: "key".to_owned(),
        upload,
        parts: listed,
        conditions: Conditions::default(),
        expected_bytes: Some(whole.len() as u64),
    };
    let combine = |parts: &[ullage_gateway_core::data::store::PartSummary]| {
        Ok::<_, std::convert::Infallible>((Etag::Multipart([9; 16], parts.len() as u32), None))
    };
    let completed = harness
        .store
        .complete_upload(&request, combine)
        .await
        .map_err(into_error)
        .unwrap();
    assert_eq!(completed.etag, Etag::Multipart([9; 16], 4));
    assert_eq!(harness.get("key").await.unwrap().unwrap(), whole);
    let across = harness
        .get_range("key", PART_BYTES_MIN - 10, 50)
        .await
        .unwrap()
        .unwrap();
    assert_eq!(
        across,
        whole[PART_BYTES_MIN as usize - 10..PART_BYTES_MIN as usize + 40]
    );
    let again = harness
        .store
        .complete_upload(&request, combine)
        .await
        .map_err(into_error)
        .unwrap();
    assert_eq!(again, completed);
    let aborted = harness
        .store
        .abort_upload(ROOT, bucket, "key".to_owned(), upload)
        .await
        .unwrap_err();
    assert_eq!(aborted, Error::Rejected(Rejection::NoSuchUpload));
    harness.wait_until_consistent().await;
}

#[tokio::test(start_paused = true)]
async fn leases_are_rotated_or_renewed_before_expiry_and_returned_when_idle() {
    for seed in [1, 2] {
        let harness = Harness::new(Setup {
            seed,
            ..Setup::default()
        })
        .await;
        let body = harness.body(CHUNK);
        for round in 0..30 {
            harness.put(&format!("key-{round}"), &body).await.unwrap();
            tokio::time::sleep(Duration::from_secs(9)).await;
            assert!(harness.store.leases().await.unwrap().len() < 6);
        }
        tokio::time::sleep(Duration::from_secs(300)).await;
        assert_eq!(harness.store.leases().await.unwrap().len(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn newly_created_class_is_usable_immediately() {
    let harness = Harness::new(Setup::default()).await;
    let body = harness.body(2 * CHUNK);
    for number in 0..3 {
        // The gateway has just refreshed its list of classes, so in each round only this class is missing
        // from it.
        let mut class = classes()[0].clone();
        class.name = format!("CLASS-{number}");
        harness.metad.apply(&Command::SetClass((&class).into())).await;
        let stored = harness
            .put_as("key", &body, &class.name, Conditions::default())
            .await;
        assert!(stored.is_ok(), "{}: {stored:?}", class.name);
    }
}

#[tokio::test(start_paused = true)]
async fn gateway_does_not_serve_a_store_below_the_previous_level() {
    let harness = Harness::new(Setup::default()).await;
    harness.metad.set_faults(MetadFaults {
        format_level: Some(OLDEST_SERVED_LEVEL - 1),
        ..MetadFaults::default()
    });
    let started = Store::start(parts(&harness.metad, &harness.agents, &Setup::default())).await;
    assert!(
        matches!(&started, Err(Error::Unavailable(reason)) if reason.contains("upgrade the metadata nodes")),
        "{started:?}"
    );
}
