//! Tests with clients that disconnect, send slowly or not at all, or do not read the response.

use super::CHUNK;
use crate::support::harness::{Harness, Setup, TestUpload, into_error, unknown_length_request};
use bytes::Bytes;
use std::convert::Infallible;
use std::time::Duration;
use ullage_gateway_core::data::put::Upload;
use ullage_gateway_core::data::put::finalize::ObjectFinish;
use ullage_gateway_core::data::put::plan::PutRequest;
use ullage_gateway_core::error::Error;
use ullage_model::limits::CHUNKS_PER_SLICE;
use ullage_model::namespace::lookup::ByteRange;
use ullage_model::namespace::request::Conditions;

#[tokio::test(start_paused = true)]
async fn disconnected_client_leaves_no_data_behind() {
    let harness = Harness::new(Setup::default()).await;
    let body = harness.body((CHUNKS_PER_SLICE as u64 + 20) * CHUNK);
    for cut_ms in [1, 50, 300, 1000, 2500, 4000] {
        let mut upload = harness.upload("key", &body, Conditions::default());
        upload.pause = Duration::from_millis(10);
        let request = unknown_length_request();
        let cut = Duration::from_millis(cut_ms);
        let put = tokio::time::timeout(cut, harness.store.put(&request, &mut upload)).await;
        assert!(put.is_err(), "the upload should be cancelled after {cut_ms} ms");
    }
    harness.wait_until_consistent().await;
    assert_eq!(harness.copies_stored(), 0);
    assert_eq!(harness.get("key").await.unwrap(), None);
}

#[tokio::test(start_paused = true)]
async fn overwrite_and_delete_do_not_affect_slow_read() {
    let harness = Harness::new(Setup::default()).await;
    let body = harness.body(12 * CHUNK);
    harness.put("key", &body).await.unwrap();
    let object = harness.store.open(
        &harness.bucket,
        harness.name("key"),
        ByteRange::From { first: 0, bytes: 1 },
    );
    let mut reading = object.await.unwrap().found().unwrap().read(0, u64::MAX);
    let mut whole = Vec::new();
    harness.put("key", &harness.body(CHUNK)).await.unwrap();
    harness.delete("key").await.unwrap();
    while let Some(bytes) = reading.next().await.unwrap() {
        whole.extend_from_slice(&bytes);
        tokio::time::sleep(Duration::from_secs(5)).await;
    }
    assert_eq!(whole, body);
    drop(reading);
    harness.wait_until_consistent().await;
    assert_eq!(
        harness.copies_stored(),
        0,
        "the copies should be deleted once the read has finished"
    );
}

#[tokio::test(start_paused = true)]
async fn rejects_body_that_is_too_slow_or_has_wrong_length() {
    let harness = Harness::new(Setup::default()).await;
    let body = harness.body(2 * CHUNK);
    let mut upload = harness.upload("key", &body, Conditions::default());
    upload.pause = Duration::from_secs(60);
    let request = unknown_length_request();
    assert_eq!(
        into_error(harness.store.put(&request, &mut upload).await.unwrap_err()),
        Error::SlowBody
    );
    for announced in [2 * CHUNK - 1, 2 * CHUNK + 1, 10, 0] {
        let mut upload = harness.upload("key", &body, Conditions::default());
        let request = PutRequest {
            bytes: Some(announced),
            ..request.clone()
        };
        let rejected = into_error(harness.store.put(&request, &mut upload).await.unwrap_err());
        assert_eq!(rejected, Error::BodyLength { declared: announced });
    }
    harness.wait_until_consistent().await;
    assert_eq!(harness.copies_stored(), 0);
}

struct ServerSideCopy(TestUpload);

impl Upload for ServerSideCopy {
    type Finish = ObjectFinish;
    type Rejection = Infallible;

    const IS_SERVER_SIDE_COPY: bool = true;

    async fn next(&mut self) -> Result<Option<Bytes>, Infallible> {
        self.0.next().await
    }

    async fn finish(&mut self, stale: bool) -> Result<ObjectFinish, Infallible> {
        self.0.finish(stale).await
    }
}

#[tokio::test(start_paused = true)]
async fn server_side_copy_from_slow_vendor_is_not_treated_as_slow_client() {
    let harness = Harness::new(Setup {
        upload_memory: CHUNK,
        ..Setup::default()
    })
    .await;
    let body = harness.body(2 * CHUNK);
    let mut copy = ServerSideCopy(harness.upload("copy", &body, Conditions::default()));
    copy.0.pause = Duration::from_secs(25);
    let request = unknown_length_request();
    let compete_for_memory = async {
        tokio::time::sleep(Duration::from_secs(2)).await;
        harness.put("other", &body).await
    };
    let (copied, other) = tokio::join!(harness.store.put(&request, &mut copy), compete_for_memory);
    copied.unwrap();
    assert!(matches!(other, Err(Error::SlowDown(_))), "{other:?}");
    assert_eq!(harness.get("copy").await.unwrap().unwrap(), body);
}

#[tokio::test(start_paused = true)]
async fn uploads_beyond_memory_limit_wait_or_get_slow_down() {
    let harness = Harness::new(Setup {
        upload_memory: 16 << 20,
        ..Setup::default()
    })
    .await;
    let body = harness.body(4 * CHUNK);
    let uploads = (0..40).map(|at| {
        let harness = &harness;
        let body = &body;
        async move { harness.put(&format!("key-{at}"), body).await }
    });
    let stored = futures::future::join_all(uploads).await;
    assert!(
        stored.iter().all(Result::is_ok),
        "{:?}",
        stored.iter().find(|it| it.is_err())
    );
    // Uploads keep their memory as long as they send at the minimum rate or faster.
    let slow_uploads = start_slow_uploads(&harness, Duration::from_millis(900));
    tokio::time::sleep(Duration::from_secs(1)).await;
    let rejected = harness.put("one too many", &body).await.unwrap_err();
    assert!(matches!(rejected, Error::SlowDown(_)), "{rejected:?}");
    slow_uploads.iter().for_each(tokio::task::JoinHandle::abort);
    tokio::time::sleep(Duration::from_secs(1)).await;
    harness.put("one too many", &body).await.unwrap();
}

/// Starts enough uploads to use all upload memory. Each one waits for `pause` between the parts of its body.
fn start_slow_uploads(harness: &Harness, pause: Duration) -> Vec<tokio::task::JoinHandle<Option<Error>>> {
    let body = harness.body(4 * CHUNK);
    let start_upload = |at| {
        let mut upload = harness.upload(&format!("held-{at}"), &body, Conditions::default());
        upload.pause = pause;
        let store = harness.store.clone();
        tokio::spawn(async move {
            let request = unknown_length_request();
            store.put(&request, &mut upload).await.err().map(into_error)
        })
    };
    (0..16).map(start_upload).collect()
}

#[tokio::test(start_paused = true)]
async fn idle_upload_is_evicted_when_another_waits_for_memory() {
    let harness = Harness::new(Setup {
        upload_memory: 16 << 20,
        ..Setup::default()
    })
    .await;
    let slow_uploads = start_slow_uploads(&harness, Duration::from_secs(15));
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!(
        slow_uploads.iter().all(|it| !it.is_finished()),
        "no upload should be evicted while none is waiting for memory"
    );
    harness.put("quick", &harness.body(100)).await.unwrap();
    let evicted = slow_uploads.iter().filter(|it| it.is_finished()).count();
    assert_eq!(evicted, 1, "exactly one upload should be evicted");
    for ended in slow_uploads
        .into_iter()
        .filter(tokio::task::JoinHandle::is_finished)
    {
        assert!(matches!(ended.await.unwrap(), Some(Error::SlowDown(_))));
    }
}

#[tokio::test(start_paused = true)]
async fn stalled_reads_yield_memory_and_resume_without_data_loss() {
    let harness = Harness::new(Setup::default()).await;
    let body = harness.body(3 * CHUNK + 5);
    harness.put("key", &body).await.unwrap();
    let range = ByteRange::From {
        first: 0,
        bytes: u64::MAX,
    };
    let mut stalled = Vec::new();
    for at in 0..600 {
        let object = harness.store.open(&harness.bucket, harness.name("key"), range);
        let mut stream = object.await.unwrap().found().unwrap().read(0, u64::MAX);
        // Keep the first bytes, as a connection does when its client stops reading.
        match stream.next().await {
            Ok(first) => stalled.push((stream, first.unwrap())),
            Err(error) => panic!("read {at}: {error}"),
        }
    }
    assert_eq!(harness.get("key").await.unwrap().unwrap(), body);
    // Clients that were only slow resume, while the others still hold their first bytes.
    for at in [599, 400, 250, 0] {
        let (mut stream, first) = stalled.swap_remove(at);
        let mut whole = first.to_vec();
        drop(first);
        while let Some(bytes) = stream.next().await.unwrap() {
            whole.extend_from_slice(&bytes);
        }
        assert!(whole == body, "read {at}");
    }
}

struct SlowlyHashed(TestUpload);

impl Upload for SlowlyHashed {
    type Finish = ObjectFinish;
    type Rejection = Infallible;

    async fn ready(&mut self) -> Result<(), Infallible> {
        tokio::time::sleep(Duration::from_secs(25)).await;
        Ok(())
    }

    async fn next(&mut self) -> Result<Option<Bytes>, Infallible> {
        self.0.next().await
    }

    async fn finish(&mut self, stale: bool) -> Result<ObjectFinish, Infallible> {
        self.0.finish(stale).await
    }
}

#[tokio::test(start_paused = true)]
async fn slow_hashing_does_not_count_against_the_client() {
    let harness = Harness::new(Setup::default()).await;
    let body = harness.body(2 * CHUNK);
    let mut upload = SlowlyHashed(harness.upload("key", &body, Conditions::default()));
    upload.0.parts = body.chunks(body.len() / 4).map(Bytes::copy_from_slice).collect();
    upload.0.pause = Duration::from_millis(10);
    let (request, began) = (unknown_length_request(), tokio::time::Instant::now());
    harness.store.put(&request, &mut upload).await.unwrap();
    assert!(began.elapsed() >= Duration::from_secs(100));
    assert_eq!(harness.get("key").await.unwrap().unwrap(), body);
}
