//! `/v1/status` when the metadata service does not respond.
//! Also the liveness check after a background task has panicked.

use super::Gateway;
use crate::support::metad::MetadFaults;
use std::time::Duration;
use tokio::time::{sleep, timeout};

#[tokio::test(flavor = "multi_thread")]
async fn lost_quorum_returns_503_with_finding_for_root_user() {
    let gateway = Gateway::start().await;
    let admin = gateway.admin_client();
    gateway.metad.set_faults(MetadFaults {
        unavailable: 100,
        ..MetadFaults::default()
    });
    let status = admin.send("GET", "/v1/status", &[], b"").await.expect(503).json();
    assert_eq!(status["code"], "Unavailable", "{status}");
    assert_eq!(status["healthy"], false, "{status}");
    assert_eq!(status["findings"][0]["code"], "metadata_no_quorum", "{status}");

    let unsigned = admin.unsigned("GET", "/v1/status").await.expect(403).json();
    assert!(unsigned.get("findings").is_none(), "{unsigned}");
}

#[tokio::test(flavor = "multi_thread")]
async fn panic_in_session_renewal_fails_liveness_and_stops_gateway() {
    const LIMIT: Duration = Duration::from_secs(60);
    let draining = Gateway::start_with_settings(|it| it.shutdown_timing.delay = 10 * LIMIT).await;
    let stopping = Gateway::start_with_settings(|it| it.shutdown_timing.delay = Duration::ZERO).await;
    for gateway in [&draining, &stopping] {
        gateway
            .admin_client()
            .unsigned("GET", "/health/live")
            .await
            .expect(200);
        gateway.metad.set_faults(MetadFaults {
            panic_on_renewal: true,
            ..MetadFaults::default()
        });
    }
    let ended = timeout(LIMIT, stopping.server_task)
        .await
        .expect("the gateway should stop");
    let error = ended.unwrap_err().to_string();
    assert!(error.contains("deliberate panic for the test"), "{error}");

    let leaving = async {
        while draining.ready.is_ready_and_not_leaving() {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(LIMIT, leaving).await.expect("the shutdown should begin");
    draining
        .admin_client()
        .unsigned("GET", "/health/live")
        .await
        .expect(503);
    draining
        .client()
        .unsigned("GET", "/minio/health/live")
        .await
        .expect(503);
}
