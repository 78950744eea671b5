//! Unary calls: responses, rejections, size limits and connection sharing.

use crate::support::{
    self, CallCounter, Cluster, CountingNetwork, Echo, LONG, Server, echo, echo_api, metad, vendor,
};
use bytes::Bytes;
use futures::{StreamExt, stream};
use http::{HeaderMap, HeaderValue};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;
use ullage_model::codec::{DecodeError, FORMAT_LEVEL, OLDEST_SERVED_LEVEL, Versioned, decode, encode};
use ullage_protocol::routes;
use ullage_transport::api::{Api, read_message, unary_response};
use ullage_transport::client::{CallError, Client, ClientLimits};
use ullage_transport::identity::{Callers, Expect};
use ullage_transport::server::ServerLimits;

fn status<T: std::fmt::Debug>(outcome: Result<T, CallError<Bytes>>) -> u16 {
    match outcome {
        Err(CallError::Status { status, text, .. }) => {
            assert!(!text.contains('\n') && text.len() <= 1024, "{text:?}");
            status
        }
        other => panic!("expected an HTTP status error, got {other:?}"),
    }
}

#[tokio::test]
async fn application_error_is_returned_to_the_caller() {
    let cluster = Cluster::new(1);
    let server = cluster.serve(metad(7), echo_api(&CallCounter::default())).await;
    let outcome = echo(
        &cluster.client(vendor(3)),
        &server.target(Expect::AnyMetad),
        "fail",
    )
    .await;
    assert!(
        matches!(&outcome, Err(CallError::Application(error)) if error.text == "refused"),
        "{outcome:?}"
    );
    server.stop().await;
}

#[tokio::test]
async fn rejects_unknown_routes_and_invalid_bodies_with_one_line_of_text() {
    let cluster = Cluster::new(1);
    let calls_seen = CallCounter::default();
    let server = cluster.serve(metad(7), echo_api(&calls_seen)).await;
    let client = cluster.client(vendor(3));
    let target = server.target(Expect::AnyMetad);
    let send = |path: &'static str, body: Vec<u8>| {
        client.call_bytes(&target, path, HeaderMap::new(), body.into(), LONG)
    };
    assert_eq!(status(send("/nowhere", vec![]).await), 404);
    assert_eq!(status(send("/echo", vec![]).await), 400);
    assert_eq!(status(send("/echo", vec![9, 9, 9]).await), 400);
    assert_eq!(status(send("/echo", vec![1; 1025]).await), 413);
    assert_eq!(calls_seen.count(), 0);
    server.stop().await;
}

#[tokio::test]
async fn rejects_oversized_body_without_reading_it() {
    let cluster = Cluster::new(1);
    let server = cluster.serve(metad(7), echo_api(&CallCounter::default())).await;
    let client = cluster.client(vendor(3));
    let pulled = Arc::new(AtomicUsize::new(0));
    let counter = pulled.clone();
    // This body never ends.
    let endless = stream::repeat(Bytes::from(vec![0; 64 * 1024])).map(move |part| {
        counter.fetch_add(part.len(), SeqCst);
        Ok(Frame::data(part))
    });
    let body = StreamBody::new(endless).boxed_unsync();
    let target = server.target(Expect::AnyMetad);
    let opened = client.open(&target, "/echo", HeaderMap::new(), body);
    let response = tokio::time::timeout(LONG, opened).await.unwrap().unwrap();
    assert_eq!(response.status(), 413);
    drop(response);
    let windows = ServerLimits::default().stream_window_bytes as usize + 4 * 1024 * 1024;
    assert!(pulled.load(SeqCst) <= windows, "{} bytes", pulled.load(SeqCst));
    server.stop().await;
}

#[tokio::test]
async fn handler_receives_request_headers() {
    let cluster = Cluster::new(1);
    let api = Api::new(()).call_with(support::route("/who", Callers::METAD), |(), caller, _: Echo| {
        Box::pin(async move {
            let header = caller.headers.get("x-ullage-forwarded-for").unwrap();
            Ok::<Echo, Echo>(Echo::of(header.to_str().unwrap()))
        })
    });
    let server = cluster.serve(metad(7), api).await;
    let mut headers = HeaderMap::new();
    headers.insert(
        "x-ullage-forwarded-for",
        HeaderValue::from_static("ullage:vendor/1"),
    );
    let response: Result<Echo, CallError<Echo>> = cluster
        .client(metad(8))
        .call_with(
            &server.target(Expect::AnyMetad),
            "/who",
            headers,
            &Echo::of(""),
            LONG,
        )
        .await;
    assert_eq!(response.unwrap().text, "ullage:vendor/1");
    server.stop().await;
}

/// A message at the previous release's format level.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
struct Note1 {
    text: String,
}

/// The same message at this release's.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
struct Note {
    text: String,
    author: String,
}

impl Versioned for Note1 {
    const NAME: &'static str = "Note";
}

impl Versioned for Note {
    const VERSION: u8 = 2;
    const LEVEL: u32 = FORMAT_LEVEL;
    const NAME: &'static str = "Note";

    fn decode_older(bytes: &[u8]) -> Result<Self, DecodeError> {
        let Note1 { text } = decode(bytes)?;
        let author = "unknown".to_owned();
        Ok(Self { text, author })
    }

    fn encode_older(&self, _level: u32) -> Bytes {
        encode(&Note1 {
            text: self.text.clone(),
        })
    }
}

fn note(author: &str) -> Note {
    Note {
        text: "what".to_owned(),
        author: author.to_owned(),
    }
}

/// `/old` decodes messages as the previous release did, and `/new` as the current one does. Both echo the
/// request.
fn notes_api() -> Api<()> {
    Api::new(())
        .call(support::route("/old", Callers::METAD), |(), _, note: Note1| {
            Box::pin(async move { Ok::<Note1, Echo>(note) })
        })
        .call(support::route("/new", Callers::METAD), |(), _, note: Note| {
            Box::pin(async move { Ok::<Note, Echo>(note) })
        })
}

#[tokio::test]
async fn messages_are_encoded_for_the_readers_format_level() {
    let cluster = Cluster::new(1);
    let server = cluster.serve(metad(7), notes_api()).await;
    let (client, target) = (cluster.client(metad(8)), server.target(Expect::AnyMetad));
    let call = async |path: &str, headers: HeaderMap| -> Note {
        let response = client
            .call_with(&target, path, headers, &note("alice"), LONG)
            .await;
        response.map_err(|error: CallError<Echo>| error).unwrap()
    };
    // The first request on a connection carries all its fields, as later ones do.
    assert_eq!(call("/new", HeaderMap::new()).await, note("alice"));
    assert_eq!(call("/new", HeaderMap::new()).await, note("alice"));
    // The server advertises the new level but cannot decode the new layout. The call therefore had no effect,
    // and is retried with the old layout.
    assert_eq!(call("/old", HeaderMap::new()).await, note("unknown"));
    let old = HeaderMap::from_iter([(
        routes::FORMAT_LEVEL.parse().unwrap(),
        HeaderValue::from(OLDEST_SERVED_LEVEL),
    )]);
    assert_eq!(
        call("/new", old).await,
        note("unknown"),
        "an older caller should receive the older layout"
    );
    server.stop().await;
}

#[tokio::test]
async fn releases_before_the_previous_one_are_refused_as_callers_and_as_servers() {
    let too_old = HeaderValue::from(OLDEST_SERVED_LEVEL - 1);
    let level = too_old.clone();
    let api = notes_api().stream(
        support::route("/ancient", Callers::METAD),
        move |(), _, request| {
            let level = level.clone();
            Box::pin(async move {
                let note = read_message::<Note>(request.into_body(), 1024).await.unwrap();
                let mut response = unary_response(Ok::<Note, Echo>(note), FORMAT_LEVEL);
                response.headers_mut().insert(routes::FORMAT_LEVEL, level);
                response
            })
        },
    );
    let cluster = Cluster::new(1);
    let server = cluster.serve(metad(7), api).await;
    let (client, target) = (cluster.client(metad(8)), server.target(Expect::AnyMetad));
    let as_old_caller = HeaderMap::from_iter([(routes::FORMAT_LEVEL.parse().unwrap(), too_old)]);
    for (path, headers, expected) in [
        ("/new", as_old_caller, "the caller runs"),
        ("/ancient", HeaderMap::new(), "the server runs"),
    ] {
        let response: Result<Note, CallError<Echo>> = client
            .call_with(&target, path, headers, &note("alice"), LONG)
            .await;
        let message = format!("{:?}", response.unwrap_err());
        assert!(
            message.contains(expected) && message.contains("too old"),
            "{message}"
        );
    }
    server.stop().await;
}

#[tokio::test]
async fn rejects_oversized_response() {
    let cluster = Cluster::new(1);
    let server = cluster.serve(metad(7), echo_api(&CallCounter::default())).await;
    let limits = ClientLimits {
        response_bytes: 16,
        ..ClientLimits::default()
    };
    let client = Client::new(
        Arc::new(CountingNetwork::default()),
        cluster.credentials(vendor(3)),
        limits,
    );
    let response = echo(&client, &server.target(Expect::AnyMetad), "hello").await;
    assert!(matches!(response, Err(CallError::Unknown { .. })), "{response:?}");
    server.stop().await;
}

#[tokio::test]
async fn many_calls_share_few_connections_and_idle_ones_close() {
    let cluster = Cluster::new(1);
    let server = cluster.serve(metad(7), echo_api(&CallCounter::default())).await;
    let network = CountingNetwork::default();
    let limits = ClientLimits {
        idle: Duration::from_millis(200),
        ..ClientLimits::default()
    };
    let client = Client::new(Arc::new(network.clone()), cluster.credentials(vendor(3)), limits);
    let target = server.target(Expect::AnyMetad);
    let calls = (0..300).map(|_| echo(&client, &target, "hello"));
    for response in futures::future::join_all(calls).await {
        response.unwrap();
    }
    assert!((1..=2).contains(&network.connects()), "{}", network.connects());
    let before = network.connects();
    tokio::time::timeout(LONG, async {
        // The poll interval is shorter than the idle timeout, and polling does not use the connection.
        while !format!("{client:?}").contains("targets: 0") {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await
    .unwrap();
    echo(&client, &target, "hello").await.unwrap();
    assert_eq!(network.connects(), before + 1);
    server.stop().await;
}

#[tokio::test]
async fn calls_queue_when_all_streams_are_in_use() {
    let cluster = Cluster::new(1);
    let calls_seen = CallCounter::default();
    let server = cluster.serve(metad(7), echo_api(&calls_seen)).await;
    let network = CountingNetwork::default();
    let limits = ClientLimits {
        connections_per_target: 1,
        streams_per_connection: 1,
        ..ClientLimits::default()
    };
    let client = Client::new(Arc::new(network.clone()), cluster.credentials(vendor(3)), limits);
    let target = server.target(Expect::AnyMetad);
    let calls = (0..20).map(|_| echo(&client, &target, "hello"));
    for response in futures::future::join_all(calls).await {
        response.unwrap();
    }
    let hanging = {
        let (client, target) = (client.clone(), target.clone());
        tokio::spawn(async move { echo(&client, &target, "hang").await })
    };
    tokio::time::timeout(LONG, async {
        while calls_seen.count() < 21 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await
    .unwrap();
    // The only stream is in use, so a call that times out while it waits was definitely not sent.
    let short_timeout = Duration::from_millis(50);
    let waited: Result<Echo, CallError<Echo>> = client
        .call(&target, "/echo", &Echo::of("hello"), short_timeout)
        .await;
    assert!(matches!(waited, Err(CallError::NotSent { .. })), "{waited:?}");
    hanging.abort();
    echo(&client, &target, "hello").await.unwrap();
    assert_eq!(network.connects(), 1);
    server.stop().await;
}

#[tokio::test]
async fn shutdown_lets_calls_finish_and_aborts_those_that_hang() {
    let cluster = Cluster::new(1);
    let calls_seen = CallCounter::default();
    let limits = ServerLimits {
        drain: Duration::from_secs(2),
        ..ServerLimits::default()
    };
    let slow = Api::new(()).call(
        support::route("/slow", Callers::VENDOR),
        |(), _, message: Echo| {
            Box::pin(async move {
                tokio::time::sleep(Duration::from_millis(100)).await;
                Ok::<Echo, Echo>(message)
            })
        },
    );
    let router = echo_api(&calls_seen).into_router().merge(slow.into_router());
    let server = Server::start("127.0.0.1:0", cluster.credentials(metad(7)), router, limits).await;
    let client = cluster.client(vendor(3));
    let target = server.target(Expect::AnyMetad);
    echo(&client, &target, "warm").await.unwrap();
    let hello = Echo::of("hello");
    let finishing = client.call::<Echo, Echo, Echo>(&target, "/slow", &hello, LONG);
    let hanging = echo(&client, &target, "hang");
    let stopped = async {
        while calls_seen.count() < 2 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        server.stop().await;
    };
    let (ended, hung, ()) = tokio::join!(finishing, hanging, stopped);
    assert_eq!(ended.unwrap(), hello);
    assert!(matches!(hung, Err(CallError::Unknown { .. })), "{hung:?}");
}

#[tokio::test]
#[should_panic(expected = "is already registered")]
async fn registering_a_path_twice_panics() {
    let _ = echo_api(&CallCounter::default()).stream(support::route("/echo", Callers::METAD), |_, _, _| {
        Box::pin(async { http::Response::new(axum::body::Body::empty()) })
    });
}

#[tokio::test]
async fn burst_of_calls_beyond_the_stream_limit_is_served_completely() {
    let cluster = Cluster::new(1);
    let calls_seen = CallCounter::default();
    let server = cluster.serve(metad(7), echo_api(&calls_seen)).await;
    let limits = ClientLimits {
        connections_per_target: 3,
        streams_per_connection: 2,
        ..ClientLimits::default()
    };
    let network = Arc::new(ullage_transport::network::TokioNetwork);
    let client = Client::new(network, cluster.credentials(vendor(3)), limits);
    let target = server.target(Expect::AnyMetad);
    let calls = (0..200).map(|_| echo(&client, &target, "hello"));
    for response in futures::future::join_all(calls).await {
        assert!(response.unwrap().starts_with("hello"));
    }
    assert_eq!(calls_seen.count(), 200);
    server.stop().await;
}
