//! Streaming bodies, in both directions at once.

use crate::support::{self, Cluster, LONG, gateway, route, vendor};
use axum::body::Body;
use bytes::Bytes;
use futures::{StreamExt, stream};
use http::{HeaderMap, Response};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;
use tokio::sync::{Notify, mpsc, oneshot};
use ullage_transport::api::{Api, StreamRequest};
use ullage_transport::client;
use ullage_transport::frame::{FrameError, FrameReader, framed, messages};
use ullage_transport::identity::{Callers, Expect};
use ullage_transport::server::ServerLimits;

const PART: usize = 64 * 1024;

/// Returns the byte at offset `at` of a long body.
fn byte(at: usize) -> u8 {
    (at / 251 + at).to_le_bytes()[0]
}

fn part(index: usize) -> Bytes {
    (index * PART..(index + 1) * PART)
        .map(byte)
        .collect::<Vec<u8>>()
        .into()
}

/// `/back` echoes the request body as it arrives.
fn echo_stream_api() -> Api<()> {
    Api::new(()).stream(
        route("/back", Callers::GATEWAY),
        |(), _, request: StreamRequest| Box::pin(async move { Response::new(request.into_body()) }),
    )
}

#[tokio::test]
async fn streams_100_mib_in_both_directions_at_once_in_bounded_memory() {
    let cluster = Cluster::new(1);
    let server = cluster.serve(vendor(1), echo_stream_api()).await;
    let client = cluster.client(gateway(1));
    let parts = 100 * 1024 * 1024 / PART;
    // Generate the data only once, because the test is about the transfer.
    let pattern = part(0);
    let sent = Arc::new(AtomicUsize::new(0));
    let counter = sent.clone();
    let sending = pattern.clone();
    let upload = stream::iter(0..parts).map(move |_| {
        counter.fetch_add(PART, SeqCst);
        Ok(Frame::data(sending.clone()))
    });
    let body = StreamBody::new(upload).boxed_unsync();
    let target = server.target(Expect::Exactly(vendor(1)));
    let mut response = client
        .open(&target, "/back", HeaderMap::new(), body)
        .await
        .unwrap()
        .into_body();
    let (mut received, mut max_in_flight) = (0, 0);
    while let Some(frame) = tokio::time::timeout(LONG, response.frame()).await.unwrap() {
        for part in frame.unwrap().data_ref().unwrap().chunks(PART) {
            let at = received % PART;
            let first = part.len().min(PART - at);
            assert!(
                part[..first] == pattern[at..at + first] && part[first..] == pattern[..part.len() - first]
            );
            received += part.len();
        }
        max_in_flight = max_in_flight.max(sent.load(SeqCst) - received);
    }
    assert_eq!(received, parts * PART);
    // This allows for two 2 MiB windows, two 1 MiB buffers and the socket buffers.
    assert!(
        max_in_flight <= 24 * 1024 * 1024,
        "{max_in_flight} bytes were in flight"
    );
    server.stop().await;
}

#[tokio::test]
async fn response_can_start_before_the_request_ends() {
    let cluster = Cluster::new(1);
    let server = cluster.serve(vendor(1), echo_stream_api()).await;
    let client = cluster.client(gateway(1));
    let (send, parts) = mpsc::channel::<Bytes>(1);
    let upload = stream::unfold(parts, |mut parts| async move {
        parts.recv().await.map(|part| (Ok(Frame::data(part)), parts))
    });
    let body = StreamBody::new(upload).boxed_unsync();
    let target = server.target(Expect::Exactly(vendor(1)));
    let mut response = client
        .open(&target, "/back", HeaderMap::new(), body)
        .await
        .unwrap()
        .into_body();
    for text in ["one", "two", "three"] {
        send.send(Bytes::from(text)).await.unwrap();
        let frame = tokio::time::timeout(LONG, response.frame())
            .await
            .unwrap()
            .unwrap()
            .unwrap();
        assert_eq!(frame.into_data().unwrap(), text);
    }
    drop(send);
    assert!(response.frame().await.is_none());
    server.stop().await;
}

/// How a request body ended: with its length in bytes, or with an error.
type BodyOutcome = Result<usize, String>;

/// `/watch` responds as soon as the first frame arrives, and reports how the request body ended.
fn watch_api(arrived: Arc<Notify>) -> (Api<mpsc::Sender<BodyOutcome>>, mpsc::Receiver<BodyOutcome>) {
    let (outcome_sender, outcomes) = mpsc::channel(4);
    let api = Api::new(outcome_sender).stream(
        route("/watch", Callers::GATEWAY),
        move |outcome_sender: mpsc::Sender<BodyOutcome>, _, request: StreamRequest| {
            arrived.notify_one();
            Box::pin(async move {
                let (began, first_frame) = oneshot::channel::<()>();
                tokio::spawn(async move {
                    let mut body = request.into_body();
                    let mut began = Some(began);
                    let mut bytes = 0;
                    let ended = loop {
                        match body.frame().await {
                            Some(Ok(frame)) => bytes += frame.data_ref().map_or(0, Bytes::len),
                            Some(Err(error)) => break Err(error.to_string()),
                            None => break Ok(bytes),
                        }
                        began.take().map(|began| began.send(()));
                    };
                    outcome_sender.send(ended).await.unwrap();
                });
                first_frame.await.unwrap();
                let open = stream::pending::<Result<Bytes, std::io::Error>>();
                Response::new(Body::from_stream(open))
            })
        },
    );
    (api, outcomes)
}

fn endless() -> client::StreamBody {
    let parts = stream::unfold((), |()| async {
        tokio::time::sleep(Duration::from_millis(5)).await;
        Some((Ok(Frame::data(Bytes::from_static(b"more"))), ()))
    });
    StreamBody::new(parts).boxed_unsync()
}

#[tokio::test]
async fn dropping_the_response_or_the_call_resets_the_stream() {
    let cluster = Cluster::new(1);
    let (api, mut outcomes) = watch_api(Arc::default());
    let server = cluster.serve(vendor(1), api).await;
    let client = cluster.client(gateway(1));
    let target = server.target(Expect::Exactly(vendor(1)));
    let response = client
        .open(&target, "/watch", HeaderMap::new(), endless())
        .await
        .unwrap();
    assert!(
        outcomes.try_recv().is_err(),
        "the request body should still be streaming"
    );
    drop(response);
    let ended = tokio::time::timeout(LONG, outcomes.recv())
        .await
        .unwrap()
        .unwrap();
    assert!(
        ended.is_err(),
        "an aborted body must not look complete: {ended:?}"
    );

    let arrived = Arc::new(Notify::new());
    let (api, mut outcomes) = watch_api(Arc::clone(&arrived));
    let other = cluster.serve(vendor(2), api).await;
    let target = other.target(Expect::Exactly(vendor(2)));
    // Hold back the first bytes, so that the call is dropped after the request was sent but before there is a
    // response.
    let (send, mut parts) = mpsc::channel::<Bytes>(1);
    let upload = stream::poll_fn(move |cx| parts.poll_recv(cx)).map(|part| Ok(Frame::data(part)));
    let body = StreamBody::new(upload).boxed_unsync();
    let opening = client.open(&target, "/watch", HeaderMap::new(), body);
    tokio::select! {
        _ = opening => panic!("the call ended before its first bytes"),
        arrival = tokio::time::timeout(LONG, arrived.notified()) => arrival.unwrap(),
    }
    let ended = tokio::time::timeout(LONG, outcomes.recv())
        .await
        .unwrap()
        .unwrap();
    assert!(ended.is_err(), "{ended:?}");
    drop(send);
    server.stop().await;
    other.stop().await;
}

#[tokio::test]
async fn failing_body_resets_the_stream() {
    let cluster = Cluster::new(1);
    let (api, mut outcomes) = watch_api(Arc::default());
    let server = cluster.serve(vendor(1), api).await;
    let client = cluster.client(gateway(1));
    let target = server.target(Expect::Exactly(vendor(1)));
    let parts = [
        Ok(Frame::data(Bytes::from_static(b"begun"))),
        Err(std::io::Error::other("upstream broke")),
    ];
    let body = StreamBody::new(stream::iter(parts)).boxed_unsync();
    let _outcome = client.open(&target, "/watch", HeaderMap::new(), body).await;
    let ended = tokio::time::timeout(LONG, outcomes.recv())
        .await
        .unwrap()
        .unwrap();
    assert!(ended.is_err(), "{ended:?}");
    server.stop().await;
}

#[tokio::test]
async fn empty_body_frames_are_harmless() {
    let cluster = Cluster::new(1);
    let api = Api::new(()).stream(
        route("/empty", Callers::GATEWAY),
        |(), _, request: StreamRequest| {
            Box::pin(async move {
                let all = request.into_body().collect().await.unwrap().to_bytes();
                let parts = (0..500)
                    .map(|_| Ok::<_, std::io::Error>(Bytes::new()))
                    .chain([Ok(all)]);
                Response::new(Body::from_stream(stream::iter(parts)))
            })
        },
    );
    let server = cluster.serve(vendor(1), api).await;
    let client = cluster.client(gateway(1));
    let target = server.target(Expect::Exactly(vendor(1)));
    let parts = (0..500).map(|_| Bytes::new()).chain([Bytes::from_static(b"end")]);
    let body = StreamBody::new(stream::iter(parts.map(|part| Ok(Frame::data(part))))).boxed_unsync();
    let response = client
        .open(&target, "/empty", HeaderMap::new(), body)
        .await
        .unwrap();
    assert_eq!(response.into_body().collect().await.unwrap().to_bytes(), "end");
    server.stop().await;
}

#[tokio::test]
async fn framed_messages_and_trailing_bytes_arrive_unchanged() {
    let cluster = Cluster::new(1);
    let api = echo_stream_api();
    let server = cluster.serve(vendor(1), api).await;
    let client = cluster.client(gateway(1));
    let target = server.target(Expect::Exactly(vendor(1)));
    let all = [
        framed(b"header"),
        framed(b""),
        framed(&part(0)),
        Bytes::from_static(b"tail"),
    ]
    .concat();
    // Send the first bytes one at a time, to split the length prefixes.
    let mut parts: Vec<Bytes> = all[..30].iter().map(|byte| Bytes::from(vec![*byte])).collect();
    parts.push(Bytes::copy_from_slice(&all[30..]));
    let body =
        StreamBody::new(stream::iter(parts.into_iter().map(|part| Ok(Frame::data(part))))).boxed_unsync();
    let response = client
        .open(&target, "/back", HeaderMap::new(), body)
        .await
        .unwrap();
    let mut reader = FrameReader::new(response.into_body());
    assert_eq!(reader.message(PART).await.unwrap().unwrap(), "header");
    assert_eq!(reader.message(PART).await.unwrap().unwrap(), "");
    assert_eq!(reader.message(PART).await.unwrap().unwrap(), part(0));
    assert_eq!(reader.read_exact(4).await.unwrap(), "tail");
    assert!(reader.data().await.unwrap().is_none());
    server.stop().await;
}

#[tokio::test]
async fn message_stream_ends_with_its_body_or_at_the_first_error() {
    let body = |bytes: Vec<u8>| http_body_util::Full::new(Bytes::from(bytes));
    let whole = [framed(b"one"), framed(b"two")].concat();
    let found: Vec<_> = messages(body(whole.clone()), 3).collect().await;
    assert_eq!(found.len(), 2);
    assert!(found.iter().all(Result::is_ok));
    let found: Vec<_> = messages(body(whole[..12].to_vec()), 3).collect().await;
    assert!(
        matches!(found.as_slice(), [Ok(_), Err(FrameError::Broken(_))]),
        "{found:?}"
    );
    let found: Vec<_> = messages(body(whole), 2).collect().await;
    assert!(
        matches!(
            found.as_slice(),
            [Err(FrameError::TooLong { bytes: 3, limit: 2 })]
        ),
        "{found:?}"
    );
    // A length prefix alone must not cause an allocation.
    let found: Vec<_> = messages(body(u32::MAX.to_be_bytes().to_vec()), usize::MAX)
        .collect()
        .await;
    assert!(
        matches!(found.as_slice(), [Err(FrameError::Broken(_))]),
        "{found:?}"
    );
}

#[tokio::test]
async fn unread_streams_do_not_block_other_streams() {
    let cluster = Cluster::new(1);
    // This route sends response headers but never reads the request body.
    let api = echo_stream_api().stream(
        route("/deaf", Callers::GATEWAY),
        |(), _, request: StreamRequest| {
            Box::pin(async move {
                let never = stream::once(async move {
                    let _unread = request;
                    std::future::pending::<Result<Bytes, std::io::Error>>().await
                });
                Response::new(Body::from_stream(never))
            })
        },
    );
    let server = cluster.serve(vendor(1), api).await;
    let limits = client::ClientLimits {
        connections_per_target: 1,
        ..client::ClientLimits::default()
    };
    let credentials = cluster.credentials(gateway(1));
    let client = client::Client::new(Arc::new(support::CountingNetwork::default()), credentials, limits);
    let target = server.target(Expect::Exactly(vendor(1)));
    let sent = Arc::new(AtomicUsize::new(0));
    let mut stuck = Vec::new();
    for _ in 0..20 {
        let counter = sent.clone();
        let part = Bytes::from(vec![0; PART]);
        let parts = stream::repeat(part).map(move |part| {
            counter.fetch_add(part.len(), SeqCst);
            Ok(Frame::data(part))
        });
        let body = StreamBody::new(parts).boxed_unsync();
        stuck.push(
            client
                .open(&target, "/deaf", HeaderMap::new(), body)
                .await
                .unwrap(),
        );
    }
    // Wait until the flow-control windows are full and nothing more is being sent.
    let (mut before, began) = (0, std::time::Instant::now());
    while before <= 20 * 2 * 1024 * 1024 || before < sent.load(SeqCst) {
        assert!(began.elapsed() < LONG, "{before} bytes were sent");
        before = sent.load(SeqCst);
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    let body = http_body_util::Full::from("through")
        .map_err(|never| match never {})
        .boxed_unsync();
    let opened = client.open(&target, "/back", HeaderMap::new(), body);
    let response = tokio::time::timeout(LONG, opened).await.unwrap().unwrap();
    let echoed = tokio::time::timeout(LONG, response.into_body().collect())
        .await
        .unwrap()
        .unwrap();
    assert_eq!(echoed.to_bytes(), "through");
    // Streams that are dropped while blocked are reset, so they do not delay the server's shutdown.
    drop(stuck);
    let stopping = std::time::Instant::now();
    server.stop().await;
    let stopped = stopping.elapsed();
    assert!(stopped < ServerLimits::default().drain, "{stopped:?}");
}
