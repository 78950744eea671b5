//! Tests with clients that disconnect, send slowly or not at all, or do not read the response.

use super::CHUNK;
use crate::support::harness::{Harness, Setup, TestUpload, into_error, unknown_length_request};
use bytes::Bytes;
use futures::future::join_all;
use std::convert::Infallible;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use ullage_gateway_core::data::put::Upload;
use ullage_gateway_core::data::put::finalize::ObjectFinish;
use ullage_gateway_core::data::put::plan::PutRequest;
use ullage_gateway_core::error::Error;
use ullage_gateway_core::limits::{CLIENT_IDLE_TIMEOUT, READ_REGISTRATION_TTL, UPLOAD_ADMISSION_TIMEOUT};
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
async fn rejects_body_that_stops_or_has_wrong_length() {
    let harness = Harness::new(Setup::default()).await;
    let body = harness.body(2 * CHUNK);
    let mut upload = harness.upload("key", &body, Conditions::default());
    upload.pause = CLIENT_IDLE_TIMEOUT + Duration::from_secs(1);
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

pub(super) struct ServerSideCopy(pub(super) TestUpload);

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
    let stored = join_all(uploads).await;
    assert!(
        stored.iter().all(Result::is_ok),
        "{:?}",
        stored.iter().find(|it| it.is_err())
    );
    // Copies keep their memory however slow they are.
    let copies: Vec<_> = (0..16)
        .map(|_| tokio::spawn(hold_chunk(&harness, ServerSideCopy)))
        .collect();
    sleep(Duration::from_secs(1)).await;
    let began = Instant::now();
    let rejected = harness.put("one too many", &body).await.unwrap_err();
    assert!(matches!(rejected, Error::SlowDown(_)), "{rejected:?}");
    assert_eq!(began.elapsed().as_secs(), UPLOAD_ADMISSION_TIMEOUT.as_secs());
    copies.iter().for_each(JoinHandle::abort);
    harness.put("one too many", &body).await.unwrap();
}

/// An upload whose first bytes arrive at once.
struct FastStart<U> {
    first: Option<Bytes>,
    rest: U,
}

impl<U: Upload> Upload for FastStart<U> {
    type Finish = U::Finish;
    type Rejection = U::Rejection;

    const IS_SERVER_SIDE_COPY: bool = U::IS_SERVER_SIDE_COPY;

    async fn next(&mut self) -> Result<Option<Bytes>, U::Rejection> {
        match self.first.take() {
            Some(first) => Ok(Some(first)),
            None => self.rest.next().await,
        }
    }

    async fn finish(&mut self, stale: bool) -> Result<U::Finish, U::Rejection> {
        self.rest.finish(stale).await
    }
}

/// Returns an upload that fills most of a chunk, and so needs all of its memory. It then sends ten bytes a second for
/// 100 seconds.
pub(super) fn hold_chunk<U, W>(harness: &Harness, wrap: W) -> impl Future<Output = Option<Error>> + use<U, W>
where
    U: Upload<Finish = ObjectFinish, Rejection = Infallible>,
    W: Fn(TestUpload) -> U,
{
    let mut rest = harness.upload("held", &Bytes::new(), Conditions::default());
    rest.parts = std::iter::repeat_n(Bytes::from_static(b"x"), 1000).collect();
    rest.pause = Duration::from_millis(100);
    let mut upload = FastStart {
        first: Some(harness.body(CHUNK * 3 / 4)),
        rest: wrap(rest),
    };
    let store = harness.store.clone();
    async move {
        let request = unknown_length_request();
        store.put(&request, &mut upload).await.err().map(into_error)
    }
}

#[tokio::test(start_paused = true)]
async fn slow_upload_is_evicted_only_when_another_waits_for_its_memory() {
    let harness = Harness::new(Setup {
        upload_memory: 16 << 20,
        ..Setup::default()
    })
    .await;
    let slow_uploads: Vec<_> = (0..16)
        .map(|_| tokio::spawn(hold_chunk(&harness, |upload| upload)))
        .collect();
    sleep(Duration::from_secs(60)).await;
    assert!(
        slow_uploads.iter().all(|it| !it.is_finished()),
        "no upload should be evicted while none is waiting for memory"
    );
    harness.put("quick", &harness.body(100)).await.unwrap();
    let evicted: Vec<_> = join_all(slow_uploads)
        .await
        .into_iter()
        .filter_map(Result::unwrap)
        .collect();
    assert!(matches!(evicted[..], [Error::SlowDown(_)]), "{evicted:?}");
}

/// Uploads `body` in pieces of `step` bytes, with `pause` before each, and reads it back.
async fn put_slowly(harness: &Harness, key: &str, body: &Bytes, step: usize, pause: Duration) {
    let mut upload = harness.upload(key, body, Conditions::default());
    upload.parts = body.chunks(step).map(|part| body.slice_ref(part)).collect();
    upload.pause = pause;
    let stored = harness.store.put(&unknown_length_request(), &mut upload).await;
    stored.map_err(into_error).unwrap();
    assert!(harness.get(key).await.unwrap().unwrap() == body, "{key}");
}

#[tokio::test(start_paused = true)]
async fn slow_transfers_outlast_leases_tokens_and_read_registrations() {
    let harness = Harness::new(Setup::default()).await;
    put_slowly(
        &harness,
        "small",
        &harness.body(450_000),
        10_000,
        Duration::from_secs(1),
    )
    .await;
    let body = harness.body(7 * CHUNK / 2);
    put_slowly(&harness, "large", &body, 500_000, Duration::from_secs(100)).await;
    let mut stream = harness.open_stream("large").await;
    let mut whole = stream.next().await.unwrap().unwrap().to_vec();
    sleep(READ_REGISTRATION_TTL).await;
    while let Some(bytes) = stream.next().await.unwrap() {
        whole.extend_from_slice(&bytes);
    }
    assert!(whole == body);
}

#[tokio::test(start_paused = true)]
async fn slow_uploads_hold_only_the_memory_for_what_they_have_sent() {
    let harness = Harness::new(Setup {
        upload_memory: 16 * CHUNK,
        ..Setup::default()
    })
    .await;
    let body = harness.body(60_000);
    let began = Instant::now();
    let upload = async |at| {
        put_slowly(
            &harness,
            &format!("key-{at}"),
            &body,
            1000,
            Duration::from_secs(1),
        )
        .await
    };
    join_all((0..150).map(upload)).await;
    assert!(began.elapsed() < Duration::from_secs(70), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn slow_uploads_that_exceed_the_memory_together_all_complete() {
    let harness = Harness::new(Setup {
        upload_memory: 8 * CHUNK,
        ..Setup::default()
    })
    .await;
    let body = harness.body(3 * CHUNK / 2);
    let upload = async |at| {
        put_slowly(
            &harness,
            &format!("key-{at}"),
            &body,
            10_001,
            Duration::from_millis(100),
        )
        .await
    };
    join_all((0..24).map(upload)).await;
}

/// Clients send a chunk each in 16 seconds, as at 2 Mbit/s with the default chunk size.
#[tokio::test(start_paused = true)]
async fn hundreds_of_slow_uploads_fit_into_the_default_memory() {
    // The defaults of machines with 512 MiB and 8 GiB, in chunks.
    for (chunks, clients) in [(32, 100), (448, 400)] {
        if clients > 100 && std::env::var_os("ULLAGE_TEST_ALL").is_none() {
            continue;
        }
        let harness = Harness::new(Setup {
            upload_memory: chunks * CHUNK,
            ..Setup::default()
        })
        .await;
        let (body, began) = (harness.body(CHUNK), Instant::now());
        let pause = Duration::from_millis(500);
        let upload = async |at| put_slowly(&harness, &format!("key-{at}"), &body, 32 << 10, pause).await;
        join_all((0..clients).map(upload)).await;
        println!("{clients} uploads took {:?}", began.elapsed());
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
    let (request, began) = (unknown_length_request(), Instant::now());
    harness.store.put(&request, &mut upload).await.unwrap();
    assert!(began.elapsed() >= Duration::from_secs(100));
    assert_eq!(harness.get("key").await.unwrap().unwrap(), body);
}
