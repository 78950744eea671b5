//! Tests of MinIO-specific routes: health probes, and the requests of `mc admin` and `mc watch`.

use super::Gateway;
use super::access::root;
use crate::support::metad::MetadFaults;
use std::time::Duration;

const LIVE: &str = "/minio/health/live";
const READY: [&str; 3] = [
    "/minio/health/ready",
    "/minio/health/cluster?maintenance=true",
    "/minio/health/cluster/read",
];

#[tokio::test(flavor = "multi_thread")]
async fn minio_health_routes_respond_like_native_ones() {
    let gateway = Gateway::start().await;
    for (is_ready, status) in [(true, 200), (false, 503)] {
        gateway.ready.set(is_ready);
        for method in ["GET", "HEAD"] {
            gateway.client().unsigned(method, LIVE).await.expect(200);
            for target in READY {
                gateway.client().unsigned(method, target).await.expect(status);
            }
        }
    }
    // While it is not ready, the gateway cannot determine whether this path is an object.
    root(&gateway, "GET", LIVE, &[], "")
        .await
        .expect_error(503, "ServiceUnavailable");
}

#[tokio::test(flavor = "multi_thread")]
async fn liveness_does_not_wait_for_the_metadata_service() {
    let gateway = Gateway::start().await;
    gateway.metad.set_faults(MetadFaults {
        slow: Duration::from_secs(3600),
        ..MetadFaults::default()
    });
    assert_eq!(
        gateway.client().unsigned("GET", LIVE).await.expect(200).text(),
        "live\n"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn bucket_named_minio_takes_precedence() {
    let gateway = Gateway::start().await;
    let admin = "/minio/admin/v3/info";
    root(&gateway, "GET", admin, &[], "")
        .await
        .expect_error(501, "NotImplemented");
    root(&gateway, "PUT", "/minio", &[], "").await.expect(200);
    for target in [LIVE, admin] {
        root(&gateway, "PUT", target, &[], "an object").await.expect(200);
        assert_eq!(root(&gateway, "GET", target, &[], "").await.text(), "an object");
        gateway
            .client()
            .unsigned("GET", target)
            .await
            .expect_error(403, "AccessDenied");
    }
    gateway.ready.set(false);
    gateway
        .client()
        .unsigned("GET", LIVE)
        .await
        .expect_error(503, "ServiceUnavailable");
}

#[tokio::test(flavor = "multi_thread")]
async fn minio_paths_are_object_keys_under_virtual_host() {
    let gateway = Gateway::start().await;
    root(&gateway, "PUT", "/first", &[], "").await.expect(200);
    let client = gateway.client().at_host("first.s3.test");
    for target in [LIVE, "/minio/admin/v3/info"] {
        client
            .send("GET", target, &[], b"")
            .await
            .expect_error(404, "NoSuchKey");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn listening_for_events_is_not_implemented() {
    let gateway = Gateway::start().await;
    for target in ["/?events=a", "/first/?events=b&events=a&ping=10"] {
        let rejected = root(&gateway, "GET", target, &[], "").await;
        rejected.expect_error(501, "NotImplemented");
        assert!(rejected.text().contains("ullage admin target add"));
    }
}
