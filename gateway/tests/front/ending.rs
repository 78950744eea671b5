//! How a gateway ends that others can take over from.

use crate::front::Gateway;
use std::time::Duration;
use tokio::time::{Instant, timeout};
use ullage_gateway::http::ShutdownTiming;

/// Longer than any test.
const LONG: Duration = Duration::from_secs(600);
/// For what is to happen soon.
const SOON: Duration = Duration::from_secs(20);

async fn started(delay: Duration, grace: Duration) -> Gateway {
    let gateway =
        Gateway::start_set(|settings| settings.shutdown_timing = ShutdownTiming { delay, grace }).await;
    let made = gateway.client().send("PUT", "/cellar", &[], b"").await;
    made.expect(200);
    gateway
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gateway_that_leaves_says_so_and_serves_on() {
    let gateway = started(LONG, LONG).await;
    let (client, admin) = (gateway.client(), gateway.admin_client());
    let list = client.head("GET", "/", &[], 0).into_bytes();
    let mut kept = client.connect().await;
    kept.send(&list).await;
    let answer = kept.answer(false).await.expect("an answer").expect(200);
    assert_eq!(answer.header("connection"), None);

    gateway.shutdown.cancel();
    let asked = Instant::now();
    while admin.unsigned("GET", "/health/ready").await.status != 503 {
        assert!(asked.elapsed() < SOON, "still ready");
    }
    admin.unsigned("GET", "/health/live").await.expect(200);
    // New connections are taken; those that were open are to be opened elsewhere.
    client.send("PUT", "/cellar/late", &[], b"late").await.expect(200);
    kept.send(&list).await;
    let answer = kept.answer(false).await.expect("an answer").expect(200);
    assert_eq!(answer.header("connection"), Some("close"));
    assert!(kept.is_closed().await);
    assert!(!gateway.served.is_finished());
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_in_progress_end_before_the_gateway_does() {
    let mut gateway = started(Duration::ZERO, LONG).await;
    let (client, admin) = (gateway.client(), gateway.admin_client());
    let mut upload = client.connect().await;
    let head = client.head("PUT", "/cellar/slow", &[("expect", "100-continue")], 8);
    upload.send(head.as_bytes()).await;
    // The request has begun: the server wants its body.
    let leave = upload.some_bytes().await;
    assert!(
        leave.starts_with(b"HTTP/1.1 100"),
        "{}",
        String::from_utf8_lossy(&leave)
    );

    gateway.shutdown.cancel();
    let asked = Instant::now();
    while tokio::net::TcpStream::connect(gateway.s3).await.is_ok() {
        assert!(asked.elapsed() < SOON, "connections are still taken");
    }
    // Who watches it sees it to its end.
    admin.unsigned("GET", "/health/live").await.expect(200);
    assert!(!gateway.served.is_finished());
    upload.send(b"a barrel").await;
    upload.answer(false).await.expect("an answer").expect(200);
    let served = timeout(SOON, &mut gateway.served).await;
    served
        .expect("nothing is left to wait for")
        .expect("it ended well");
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_that_do_not_end_in_time_are_cut() {
    let mut gateway = started(Duration::ZERO, Duration::from_millis(300)).await;
    let client = gateway.client();
    let mut upload = client.connect().await;
    let head = client.head("PUT", "/cellar/never", &[("expect", "100-continue")], 8);
    upload.send(head.as_bytes()).await;
    upload.some_bytes().await;
    gateway.shutdown.cancel();
    let served = timeout(SOON, &mut gateway.served).await;
    served.expect("it does not wait").expect("it ended well");
    assert!(upload.answer(false).await.is_none());
}
