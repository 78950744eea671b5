//! Connections over slow, high-latency and high-bandwidth links, with paused time.

mod link;

use crate::support::{CallCounter, Cluster, Echo, echo, echo_api, metad, route, target, vendor};
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http::{HeaderMap, StatusCode};
use http_body_util::{BodyExt as _, Full};
use link::{LinkNetwork, LinkShape, SimulatedLink};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use ullage_transport::api::{StreamRequest, streaming_response, text_response};
use ullage_transport::client::{CallError, Client, ClientLimits, IncomingBody, Target};
use ullage_transport::identity::{Callers, Expect};
use ullage_transport::server::{ServerLimits, serve};

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;
/// The size of each download and upload.
const BODY_BYTES: usize = MIB;

const LOCAL: LinkShape = LinkShape {
    bytes_per_s: 125_000_000,
    round_trip: Duration::ZERO,
    window: MIB,
    packet: 64 * KIB,
};
/// 1 Mbit/s. Each busy connection adds a second to the queue.
const SLOW: LinkShape = LinkShape {
    bytes_per_s: 125_000,
    round_trip: Duration::from_millis(300),
    window: 160 * KIB,
    packet: 8 * KIB,
};
/// 1 Gbit/s, with a window equal to the data that a 4 MiB send buffer holds.
const WIDE: LinkShape = LinkShape {
    bytes_per_s: 125_000_000,
    round_trip: Duration::from_millis(100),
    window: 3 * MIB,
    packet: 256 * KIB,
};

struct Setup {
    link: Arc<SimulatedLink>,
    client: Client,
    target: Target,
}

impl Setup {
    fn new(shape: LinkShape) -> Self {
        let (cluster, (link, listener)) = (Cluster::new(1), SimulatedLink::new(shape));
        let body = Bytes::from(vec![7; BODY_BYTES]);
        let api = echo_api(&CallCounter::default())
            .stream(route("/download", Callers::VENDOR), move |_, _, _| {
                let response = streaming_response(stream::iter([Ok(body.clone())]));
                Box::pin(async move { response })
            })
            .stream(
                route("/upload", Callers::VENDOR),
                |_, _, request: StreamRequest| {
                    Box::pin(async move {
                        let body = request.into_body().collect().await.unwrap();
                        assert_eq!(body.to_bytes().len(), BODY_BYTES);
                        text_response(StatusCode::OK, "")
                    })
                },
            );
        let (credentials, stop) = (cluster.credentials(metad(7)), CancellationToken::new());
        tokio::spawn(serve(
            Box::new(listener),
            credentials,
            api.into_router(),
            ServerLimits::default(),
            stop,
        ));
        let network = Arc::new(LinkNetwork(link.clone()));
        let client = Client::new(network, cluster.credentials(vendor(3)), ClientLimits::default());
        Self {
            link,
            client: client.for_slow_links(),
            target: target("server:1", Expect::AnyMetad),
        }
    }

    async fn open(&self, path: &str, bytes: usize) -> IncomingBody {
        let body = Full::from(vec![7; bytes]).map_err(|never| match never {});
        let opened = self
            .client
            .open(&self.target, path, HeaderMap::new(), body.boxed_unsync());
        let response = opened.await.unwrap();
        assert_eq!(response.status(), StatusCode::OK);
        response.into_body()
    }

    /// Downloads one body, and returns the longest time without data.
    async fn download(&self) -> Duration {
        let mut body = self.open("/download", 0).await;
        let (mut bytes, mut longest, mut last) = (0, Duration::ZERO, Instant::now());
        while let Some(frame) = body.frame().await {
            bytes += frame.unwrap().into_data().unwrap().len();
            (longest, last) = (longest.max(last.elapsed()), Instant::now());
        }
        assert_eq!(bytes, BODY_BYTES);
        longest
    }

    /// Makes a call on `channel` with a timeout that suits a local network.
    async fn call(&self, channel: u8, text: &str) -> Result<Echo, CallError<Echo>> {
        let target = Target {
            channel,
            ..self.target.clone()
        };
        self.client
            .call(&target, "/echo", &Echo::of(text), Duration::from_secs(1))
            .await
    }
}

#[tokio::test(start_paused = true)]
async fn downloads_that_saturate_a_link_progress_steadily_and_calls_still_succeed() {
    let setup = Setup::new(SLOW);
    setup.call(0, "connect").await.unwrap();
    let downloads = futures::future::join_all((0..6).map(|_| setup.download()));
    let calls = async {
        // Call on the busy connection, and on new ones whose handshake has to pass through the queue.
        for channel in [0, 1, 0, 2] {
            sleep(Duration::from_secs(3)).await;
            setup.call(channel, "hello").await.unwrap();
        }
    };
    let (pauses, ()) = tokio::join!(downloads, calls);
    assert!(
        pauses.iter().all(|pause| *pause < Duration::from_secs(3)),
        "{pauses:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn uploads_that_saturate_a_link_do_not_close_their_connection() {
    let setup = Setup::new(SLOW);
    futures::future::join_all((0..6).map(|_| setup.open("/upload", BODY_BYTES))).await;
}

#[tokio::test(start_paused = true)]
async fn cancelled_download_wastes_little_bandwidth() {
    let setup = Setup::new(SLOW);
    let mut body = setup.open("/download", 0).await;
    // Long enough for a ping, which the server must acknowledge before it reads the cancellation.
    let until = Instant::now() + Duration::from_secs(3);
    while Instant::now() < until {
        body.frame().await.unwrap().unwrap();
    }
    drop(body);
    let before = setup.link.delivered.load(SeqCst);
    sleep(Duration::from_secs(20)).await;
    let wasted = setup.link.delivered.load(SeqCst) - before;
    assert!(wasted < SLOW.window + 96 * KIB, "{wasted} bytes");
}

#[tokio::test(start_paused = true)]
async fn round_trip_longer_than_the_connect_timeout_costs_one_attempt() {
    let round_trip = Duration::from_secs(4);
    let setup = Setup::new(LinkShape { round_trip, ..SLOW });
    let first = echo(&setup.client, &setup.target, "hello").await;
    assert!(matches!(first, Err(CallError::NotSent { .. })), "{first:?}");
    echo(&setup.client, &setup.target, "hello").await.unwrap();
    setup.call(1, "hello").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn frozen_peer_is_detected_within_four_seconds_locally_and_later_on_a_slow_link() {
    for (shape, seconds) in [(LOCAL, 2..=4), (SLOW, 9..=12)] {
        let setup = Setup::new(shape);
        let freeze = async {
            sleep(Duration::from_secs(5)).await;
            setup.link.frozen.store(true, SeqCst);
            Instant::now()
        };
        let (outcome, frozen) = tokio::join!(echo(&setup.client, &setup.target, "hang"), freeze);
        assert!(matches!(outcome, Err(CallError::Unknown { .. })), "{outcome:?}");
        assert!(
            seconds.contains(&frozen.elapsed().as_secs()),
            "{:?}",
            frozen.elapsed()
        );
    }
}

#[tokio::test(start_paused = true)]
async fn deadlines_are_not_extended_on_a_local_network() {
    let (setup, began) = (Setup::new(LOCAL), Instant::now());
    setup.call(0, "hang").await.unwrap_err();
    assert!(began.elapsed() < Duration::from_millis(1010));
}

#[tokio::test(start_paused = true)]
async fn only_connections_to_distant_peers_are_kept_warm() {
    for (shape, connects) in [(LOCAL, 2), (SLOW, 1)] {
        let setup = Setup::new(shape);
        setup.call(0, "hello").await.unwrap();
        sleep(Duration::from_secs(300)).await;
        setup.call(0, "hello").await.unwrap();
        assert_eq!(setup.link.connects.load(SeqCst), connects);
        sleep(Duration::from_secs(700)).await;
        setup.call(0, "hello").await.unwrap();
        assert_eq!(setup.link.connects.load(SeqCst), connects + 1);
    }
}

#[tokio::test(start_paused = true)]
async fn high_bandwidth_link_gets_enough_connections_to_saturate_it() {
    let setup = Setup::new(WIDE);
    let download = |count, ahead| {
        stream::repeat_with(|| setup.download())
            .take(count)
            .buffered(ahead)
            .count()
    };
    // A stream stays on the connection that it started on, so the first downloads only serve to measure the
    // link.
    download(32, 8).await;
    sleep(Duration::from_secs(1)).await;
    assert_eq!(setup.link.connects.load(SeqCst), 8);
    let began = Instant::now();
    let bytes = download(128, 64).await * BODY_BYTES;
    let share = bytes as f64 / began.elapsed().as_secs_f64() / f64::from(WIDE.bytes_per_s);
    println!("{share:.2} of the link");
    assert!(share >= 0.7, "{share:.2} of the link");
}

#[tokio::test(start_paused = true)]
async fn concurrent_transfers_share_one_connection_on_a_slow_link() {
    let setup = Setup::new(SLOW);
    let downloads = stream::repeat_with(|| setup.download()).take(12);
    assert_eq!(downloads.buffered(6).count().await, 12);
    assert_eq!(setup.link.connects.load(SeqCst), 1);
}

#[tokio::test(start_paused = true)]
async fn busy_channel_does_not_add_connections_to_another_channel() {
    let setup = Setup::new(WIDE);
    let downloads = stream::repeat_with(|| setup.download()).take(32);
    downloads.buffered(8).count().await;
    sleep(Duration::from_secs(1)).await;
    setup.call(1, "hello").await.unwrap();
    futures::future::try_join_all((0..8).map(|_| setup.call(1, "hello")))
        .await
        .unwrap();
    sleep(Duration::from_secs(1)).await;
    assert_eq!(setup.link.connects.load(SeqCst), 8 + 1);
}

#[tokio::test(start_paused = true)]
async fn periodic_calls_on_a_local_network_cause_no_pings() {
    let setup = Setup::new(LOCAL);
    // The minimum leaves out the handshake, and responses with a new `Date` header.
    let fewest_bytes = async |interval_ms| {
        let mut fewest = usize::MAX;
        for _ in 0..5 {
            let before = setup.link.delivered.load(SeqCst);
            setup.call(0, "hello").await.unwrap();
            sleep(Duration::from_millis(interval_ms)).await;
            fewest = fewest.min(setup.link.delivered.load(SeqCst) - before);
        }
        fewest
    };
    // No ping is due between the frequent calls.
    let frequent = fewest_bytes(100).await;
    sleep(Duration::from_secs(8)).await;
    assert_eq!(fewest_bytes(8000).await, frequent);
}

#[tokio::test(start_paused = true)]
async fn new_connection_soon_stops_pinging_a_peer_that_responds_slowly() {
    let setup = Setup::new(SLOW);
    setup.call(0, "hello").await.unwrap();
    sleep(Duration::from_secs(1)).await;
    let before = setup.link.delivered.load(SeqCst);
    sleep(Duration::from_secs(5)).await;
    assert_eq!(setup.link.delivered.load(SeqCst), before);
}
