//! Tests of object lock: who may do what with a locked version, and which requests are valid. Clock behaviour
//! is covered by the model's tests.

use super::Gateway;
use super::access::{root, send_as, user};
use serde_json::json;
use ullage_s3_protocol::checksum::{Checksum, ChecksumAlgorithm};

const BYPASS: &[(&str, &str)] = &[("x-amz-bypass-governance-retention", "true")];
const MODE: &str = "x-amz-object-lock-mode";
const UNTIL: &str = "x-amz-object-lock-retain-until-date";
const DATE: &str = "2140-01-01T00:00:00.000Z";

async fn start_with_lock_bucket() -> Gateway {
    let gateway = Gateway::start().await;
    root(
        &gateway,
        "PUT",
        "/vault",
        &[("x-amz-bucket-object-lock-enabled", "true")],
        "",
    )
    .await
    .expect(200);
    gateway
}

/// Stores an object, and returns the request target for its version.
async fn put_version(gateway: &Gateway, headers: &[(&str, &str)]) -> String {
    let response = root(gateway, "PUT", "/vault/deed", headers, "deed")
        .await
        .expect(200);
    format!(
        "/vault/deed?versionId={}",
        response.header("x-amz-version-id").unwrap()
    )
}

fn retention(mode: &str, year: u32) -> String {
    format!(
        "<Retention><Mode>{mode}</Mode><RetainUntilDate>{year}-01-01T00:00:00Z</RetainUntilDate></Retention>"
    )
}

fn configuration(default: &str) -> String {
    format!(
        "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>\
         <Rule><DefaultRetention>{default}</DefaultRetention></Rule></ObjectLockConfiguration>"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_can_be_weakened_only_in_governance_mode_with_bypass() {
    let gateway = start_with_lock_bucket().await;
    let policy = json!({"Version": "2012-10-17", "Statement": [
        {"Effect": "Allow", "NotAction": ["s3:BypassGovernanceRetention", "s3:GetObjectRetention"], "Resource": "*"}]});
    user(&gateway, "clerk", policy).await;
    for (mode, other) in [("GOVERNANCE", "COMPLIANCE"), ("COMPLIANCE", "GOVERNANCE")] {
        for (method, subresource, body) in [
            ("DELETE", "", String::new()),
            ("PUT", "&retention", retention(mode, 2139)),
            ("PUT", "&retention", retention(other, 2150)),
            ("PUT", "&retention", "<Retention/>".to_owned()),
        ] {
            let version = put_version(&gateway, &[(MODE, mode), (UNTIL, DATE)]).await;
            let target = format!("{version}{subresource}");
            root(&gateway, method, &target, &[], &body)
                .await
                .expect_error(403, "AccessDenied");
            send_as(&gateway, "clerk", method, &target, BYPASS, &body)
                .await
                .expect_error(403, "AccessDenied");
            let head = root(&gateway, "HEAD", &version, &[], "").await;
            assert_eq!((head.header(MODE), head.header(UNTIL)), (Some(mode), Some(DATE)));
            assert_eq!(
                send_as(&gateway, "clerk", "HEAD", &version, &[], "")
                    .await
                    .expect(200)
                    .header(MODE),
                None
            );
            send_as(
                &gateway,
                "clerk",
                "PUT",
                &format!("{version}&retention"),
                &[],
                &retention(mode, 2141),
            )
            .await
            .expect(200);
            let bypassed = root(&gateway, method, &target, BYPASS, &body).await;
            assert_eq!(
                bypassed.status < 300,
                mode == "GOVERNANCE",
                "{mode} {method} {body}"
            );
        }
    }
    gateway.metad.check_invariants();
}

#[tokio::test(flavor = "multi_thread")]
async fn legal_hold_cannot_be_circumvented() {
    let gateway = start_with_lock_bucket().await;
    let version = put_version(&gateway, &[("x-amz-object-lock-legal-hold", "ON")]).await;
    let offer = root(
        &gateway,
        "GET",
        "/vault/deed",
        &[("x-ullage-release", "offer")],
        "",
    )
    .await;
    let digest = format!(
        "CRC64NVME={}",
        hex::encode(Checksum::of(ChecksumAlgorithm::Crc64Nvme, b"deed").bytes())
    );
    let release = [
        (
            "x-ullage-release-token",
            offer.header("x-ullage-release-token").unwrap(),
        ),
        ("x-ullage-release-digest", digest.as_str()),
    ];
    root(&gateway, "POST", "/vault/deed?ullage-release", &release, "")
        .await
        .expect_error(403, "AccessDenied");
    root(&gateway, "DELETE", &version, BYPASS, "").await.expect(403);
    let suspended = "<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>";
    root(&gateway, "PUT", "/vault?versioning", &[], suspended)
        .await
        .expect_error(409, "InvalidBucketState");
    root(&gateway, "PUT", "/vault/deed", &[], "forged")
        .await
        .expect(200);
    root(&gateway, "DELETE", "/vault/deed", &[], "").await.expect(204);
    root(&gateway, "DELETE", "/vault", &[], "").await.expect(409);
    assert_eq!(root(&gateway, "GET", &version, &[], "").await.text(), "deed");

    root(
        &gateway,
        "PUT",
        &format!("{version}&legal-hold"),
        &[],
        "<LegalHold><Status>OFF</Status></LegalHold>",
    )
    .await
    .expect(200);
    root(&gateway, "DELETE", &version, &[], "").await.expect(204);
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_invalid_lock_settings() {
    let gateway = start_with_lock_bucket().await;
    for (default, code) in [
        (
            "<Mode>GOVERNANCE</Mode><Days>1</Days><Years>1</Years>",
            "MalformedXML",
        ),
        ("<Mode>governance</Mode><Days>1</Days>", "MalformedXML"),
        ("<Mode>GOVERNANCE</Mode><Days>0</Days>", "InvalidRetentionPeriod"),
        (
            "<Mode>GOVERNANCE</Mode><Years>-1</Years>",
            "InvalidRetentionPeriod",
        ),
    ] {
        root(
            &gateway,
            "PUT",
            "/vault?object-lock",
            &[],
            &configuration(default),
        )
        .await
        .expect_error(400, code);
    }
    for (mode, until) in [
        ("COMPLIANCE", ""),
        ("", DATE),
        ("STRICT", DATE),
        ("COMPLIANCE", "3h"),
        ("COMPLIANCE", "2001-01-01T00:00:00Z"),
    ] {
        root(
            &gateway,
            "PUT",
            "/vault/deed",
            &[(MODE, mode), (UNTIL, until)],
            "",
        )
        .await
        .expect_error(400, "InvalidArgument");
    }
    root(&gateway, "PUT", "/plain", &[], "").await.expect(200);
    root(
        &gateway,
        "PUT",
        "/plain/deed",
        &[(MODE, "COMPLIANCE"), (UNTIL, DATE)],
        "",
    )
    .await
    .expect_error(400, "InvalidRequest");
    root(
        &gateway,
        "PUT",
        "/plain?object-lock",
        &[],
        &configuration("<Mode>GOVERNANCE</Mode><Days>1</Days>"),
    )
    .await
    .expect_error(409, "InvalidBucketState");
}
