//! Tests of the graceful shutdown of a gateway whose clients can move to other gateways.

use crate::api::Gateway;
use std::time::Duration;
use tokio::time::{Instant, timeout};
use ullage_gateway::http::ShutdownTiming;

/// Longer than any test runs.
const LONG: Duration = Duration::from_secs(600);
/// The timeout for events that should happen promptly.
const SOON: Duration = Duration::from_secs(20);

async fn start_gateway(delay: Duration, grace: Duration) -> Gateway {
    let gateway =
        Gateway::start_with_settings(|settings| settings.shutdown_timing = ShutdownTiming { delay, grace })
            .await;
    let created = gateway.client().send("PUT", "/cellar", &[], b"").await;
    created.expect(200);
    gateway
}

#[tokio::test(flavor = "multi_thread")]
async fn gateway_reports_not_ready_but_keeps_serving_during_shutdown_delay() {
    let gateway = start_gateway(LONG, LONG).await;
    let (client, admin) = (gateway.client(), gateway.admin_client());
    let list = client.head("GET", "/", &[], 0).into_bytes();
    let mut open_connection = client.connect().await;
    open_connection.send(&list).await;
    let response = open_connection
        .response(false)
        .await
        .expect("expected a response")
        .expect(200);
    assert_eq!(response.header("connection"), None);

    gateway.shutdown.cancel();
    let shutdown_at = Instant::now();
    while admin.unsigned("GET", "/health/ready").await.status != 503 {
        assert!(
            shutdown_at.elapsed() < SOON,
            "the gateway still reports that it is ready"
        );
    }
    admin.unsigned("GET", "/health/live").await.expect(200);
    // New connections are still accepted. Existing ones are closed after their next response, so that clients
    // reconnect elsewhere.
    client.send("PUT", "/cellar/late", &[], b"late").await.expect(200);
    open_connection.send(&list).await;
    let response = open_connection
        .response(false)
        .await
        .expect("expected a response")
        .expect(200);
    assert_eq!(response.header("connection"), Some("close"));
    assert!(open_connection.is_closed().await);
    assert!(!gateway.server_task.is_finished());
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_waits_for_requests_in_progress() {
    let mut gateway = start_gateway(Duration::ZERO, LONG).await;
    let (client, admin) = (gateway.client(), gateway.admin_client());
    let mut upload = client.connect().await;
    let head = client.head("PUT", "/cellar/slow", &[("expect", "100-continue")], 8);
    upload.send(head.as_bytes()).await;
    // The request is in progress once the server has sent 100 Continue.
    let interim_response = upload.read_some().await;
    assert!(
        interim_response.starts_with(b"HTTP/1.1 100"),
        "{}",
        String::from_utf8_lossy(&interim_response)
    );

    gateway.shutdown.cancel();
    let shutdown_at = Instant::now();
    while tokio::net::TcpStream::connect(gateway.s3).await.is_ok() {
        assert!(
            shutdown_at.elapsed() < SOON,
            "the gateway still accepts connections"
        );
    }
    // The liveness endpoint responds until the gateway exits.
    admin.unsigned("GET", "/health/live").await.expect(200);
    assert!(!gateway.server_task.is_finished());
    upload.send(b"a barrel").await;
    upload
        .response(false)
        .await
        .expect("expected a response")
        .expect(200);
    let served = timeout(SOON, &mut gateway.server_task).await;
    served
        .expect("the gateway should exit after the last request")
        .expect("the gateway should exit cleanly");
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_aborts_requests_that_exceed_grace_period() {
    let mut gateway = start_gateway(Duration::ZERO, Duration::from_millis(300)).await;
    let client = gateway.client();
    let mut upload = client.connect().await;
    let head = client.head("PUT", "/cellar/never", &[("expect", "100-continue")], 8);
    upload.send(head.as_bytes()).await;
    upload.read_some().await;
    gateway.shutdown.cancel();
    let served = timeout(SOON, &mut gateway.server_task).await;
    served
        .expect("the gateway should exit after the grace period")
        .expect("the gateway should exit cleanly");
    assert!(upload.response(false).await.is_none());
}
