//! Tests for replication from the bucket `first` of one store to that of another.

use super::access::{send_as, user};
use super::client::TestResponse;
use super::encryption::{self, PAYROLL, SSE_C};
use super::notifications::{
    self, TAGS, VERSIONING, Webhook, admin, s3, target, until, wait_for_target_state,
};
use super::{ACCESS_KEY, Gateway, SECRET_KEY};
use serde_json::{Value, json};

const STATUS: &str = "x-amz-replication-status";
const LOCK: &str =
    "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>";

/// Starts two stores. Each has the other as its target `far`.
async fn start(queue_limit: u64) -> (Gateway, Gateway) {
    let (near, far) = (Gateway::start().await, Gateway::start().await);
    for (from, to) in [(&near, &far), (&far, &near)] {
        s3(from, "PUT", "/first", "").await.expect(200);
        s3(from, "PUT", "/first?versioning", VERSIONING).await.expect(200);
        connect(from, to, SECRET_KEY, queue_limit).await;
    }
    (near, far)
}

async fn connect(from: &Gateway, to: &Gateway, secret: &str, queue_limit: u64) {
    let target = json!({
        "kind": "s3", "url": format!("http://{}", to.s3), "bucket": "first", "access_key": ACCESS_KEY, "secret": secret,
        "queue_limit": queue_limit, "replace": true,
    });
    admin(from, "PUT", "/v1/targets/far", &target).await.expect(200);
}

fn rule(priority: u32, filter: &str, markers: &str) -> String {
    format!(
        "<Rule><Priority>{priority}</Priority><Status>Enabled</Status><Filter>{filter}</Filter>\
         <DeleteMarkerReplication><Status>{markers}</Status></DeleteMarkerReplication>\
         <Destination><Bucket>arn:aws:s3:::far</Bucket></Destination></Rule>"
    )
}

fn replicate_all_rule() -> String {
    rule(1, "", "Enabled")
}

async fn replicate(gateway: &Gateway, rules: &str) -> TestResponse {
    s3(
        gateway,
        "PUT",
        "/first?replication",
        &format!("<ReplicationConfiguration><Role/>{rules}</ReplicationConfiguration>"),
    )
    .await
}

async fn put(gateway: &Gateway, key: &str, body: &str) -> TestResponse {
    s3(gateway, "PUT", &format!("/first/{key}"), body)
        .await
        .expect(200)
}

async fn status(gateway: &Gateway, key: &str) -> String {
    let head = s3(gateway, "HEAD", &format!("/first/{key}"), "")
        .await
        .expect(200);
    head.header(STATUS).unwrap_or_default().to_owned()
}

/// Returns the value of `element` for each version, and for each delete marker that has it.
async fn versions(gateway: &Gateway, element: &str) -> Vec<String> {
    s3(gateway, "GET", "/first?versions", "")
        .await
        .expect(200)
        .elements(element)
}

async fn resync(gateway: &Gateway, all: bool) {
    admin(
        gateway,
        "POST",
        "/v1/replication/first/resync",
        &json!({"all": all}),
    )
    .await
    .expect(200);
    until("the resync has finished", async || {
        let progress = admin(gateway, "GET", "/v1/replication/first", &Value::Null)
            .await
            .expect(200)
            .json();
        progress["resync"].is_null() && progress["targets"]["far"]["waiting"] == 0
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_requires_permission_to_read_its_whole_prefix() {
    let (near, _far) = start(100).await;
    let read = |effect: &str, field: &str, keys: &str| json!({"Effect": effect, "Action": "s3:GetObject", field: format!("arn:aws:s3:::first/{keys}")});
    let all = || read("Allow", "Resource", "*");
    let mut tagged = read("Deny", "Resource", "b/*");
    tagged["Condition"] = json!({"StringEquals": {"s3:ExistingObjectTag/secret": "yes"}});
    for (name, mut statements, expected) in [
        ("none", vec![], [403, 403]),
        ("all", vec![all()], [200, 200]),
        ("one-key", vec![read("Allow", "Resource", "a/")], [403, 403]),
        ("prefix", vec![read("Allow", "Resource", "a/*")], [403, 200]),
        ("except", vec![read("Allow", "NotResource", "b/*")], [403, 200]),
        ("denied", vec![all(), read("Deny", "Resource", "b/*")], [403, 200]),
        (
            "suffix",
            vec![all(), read("Deny", "Resource", "*.key")],
            [403, 403],
        ),
        (
            "only",
            vec![all(), read("Deny", "NotResource", "a/*")],
            [403, 200],
        ),
        ("tagged", vec![all(), tagged], [403, 200]),
    ] {
        statements
            .push(json!({"Effect": "Allow", "Action": "s3:PutReplicationConfiguration", "Resource": "*"}));
        user(
            &near,
            name,
            json!({"Version": "2012-10-17", "Statement": statements}),
        )
        .await;
        for (filter, status) in ["", "<Prefix>a/</Prefix>"].into_iter().zip(expected) {
            let rule = rule(1, filter, "Enabled");
            let body = format!("<ReplicationConfiguration><Role/>{rule}</ReplicationConfiguration>");
            let response = send_as(&near, name, "PUT", "/first?replication", &[], &body).await;
            assert_eq!(response.status, status, "{name} {filter}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn version_waits_for_its_target_and_is_replicated_with_all_metadata() {
    let (near, far) = start(100).await;
    for gateway in [&near, &far] {
        s3(gateway, "PUT", "/first?object-lock", LOCK).await.expect(200);
    }
    connect(&near, &far, "a wrong secret", 100).await;
    replicate(&near, &replicate_all_rule()).await.expect(200);
    let headers = [
        ("content-type", "text/odd"),
        ("cache-control", "max-age=5"),
        ("x-amz-meta-animal", "Kühe"),
        ("x-amz-tagging", "a%20b=c%2Bd"),
        ("x-amz-object-lock-mode", "GOVERNANCE"),
        ("x-amz-object-lock-retain-until-date", "2100-01-01T00:00:00Z"),
        ("x-amz-object-lock-legal-hold", "ON"),
    ];
    let body: Vec<u8> = (0..1_100_000_u32).map(|at| (at % 251) as u8).collect();
    let stored = near
        .client()
        .send("PUT", "/first/k", &headers, &body)
        .await
        .expect(200);
    wait_for_target_state(&near, "far", "failing").await;
    assert_eq!(status(&near, "k").await, "PENDING");
    connect(&near, &far, SECRET_KEY, 100).await;
    wait_for_target_state(&near, "far", "idle").await;
    let (source, replica) = (
        s3(&near, "HEAD", "/first/k", "").await,
        s3(&far, "GET", "/first/k", "").await,
    );
    assert_eq!(
        (source.header(STATUS), replica.header(STATUS)),
        (Some("COMPLETED"), Some("REPLICA"))
    );
    assert!(replica.body == body);
    for (name, _) in headers {
        assert_eq!(replica.header(name), source.header(name), "{name}");
    }
    assert_eq!(
        s3(&far, "GET", "/first/k?tagging", "").await.elements("Value"),
        ["c+d"]
    );

    // Later changes are applied to the right replica, although the version is no longer current.
    put(&near, "k", "newer").await;
    let retention = "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2101-01-01T00:00:00Z</RetainUntilDate></Retention>";
    for (part, document) in [
        ("tagging", TAGS),
        ("retention", retention),
        ("legal-hold", "<LegalHold><Status>OFF</Status></LegalHold>"),
    ] {
        let version_target = |response: &TestResponse| {
            format!(
                "/first/k?{part}&versionId={}",
                response.header("x-amz-version-id").unwrap()
            )
        };
        s3(&near, "PUT", &version_target(&stored), document)
            .await
            .expect(200);
        wait_for_target_state(&near, "far", "idle").await;
        assert_eq!(
            s3(&far, "GET", &version_target(&replica), "").await.text(),
            s3(&near, "GET", &version_target(&stored), "").await.text()
        );
    }
    assert_eq!(versions(&far, "ETag").await, versions(&near, "ETag").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn bidirectional_replication_does_not_send_replicas_back() {
    let (near, far) = start(100).await;
    for gateway in [&near, &far] {
        replicate(gateway, &replicate_all_rule()).await.expect(200);
    }
    for key in ["k", "k", "../second/k", "a/./b//", "%C3%BC%20%2B%3F%23%25%5C"] {
        put(&near, key, key).await;
    }
    put(&far, "back", "").await;
    s3(&near, "DELETE", "/first/k", "").await.expect(204);
    wait_for_target_state(&near, "far", "idle").await;
    wait_for_target_state(&far, "far", "idle").await;
    assert_eq!(versions(&far, "Key").await, versions(&near, "Key").await);
    s3(&far, "GET", "/first/k", "").await.expect(404);
    assert_eq!(target(&near, "far").await["delivered"], 6);
    assert_eq!(target(&far, "far").await["delivered"], 1);

    let statement =
        json!({"Effect": "Allow", "Action": ["s3:PutObject", "s3:DeleteObject"], "Resource": "*"});
    user(
        &near,
        "writer",
        json!({"Version": "2012-10-17", "Statement": [statement]}),
    )
    .await;
    for (method, success_status) in [("PUT", 200), ("DELETE", 204)] {
        send_as(&near, "writer", method, "/first/w", &[(STATUS, "REPLICA")], "")
            .await
            .expect_error(403, "AccessDenied");
        send_as(&near, "writer", method, "/first/w", &[], "")
            .await
            .expect(success_status);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn filters_and_priorities_apply_and_permanent_deletes_are_not_replicated() {
    let (near, far) = start(100).await;
    let rules = [
        rule(1, "<Prefix>a</Prefix>", "Enabled"),
        rule(2, "<Prefix>a/kept</Prefix>", "Disabled"),
        rule(
            3,
            "<And><Prefix>t</Prefix><Tag><Key>k</Key><Value>v</Value></Tag></And>",
            "Disabled",
        ),
        rule(4, "", "Disabled").replace("Enabled", "Disabled"),
    ];
    replicate(&near, &rules.concat()).await.expect(200);
    for key in ["a/gone", "a/kept", "t/plain"] {
        put(&near, key, "x").await;
    }
    let tagged = near
        .client()
        .send("PUT", "/first/t/tagged", &[("x-amz-tagging", "k=v")], b"x")
        .await
        .expect(200);
    wait_for_target_state(&near, "far", "idle").await;
    for key in [
        "a/gone",
        "a/kept",
        &format!(
            "t/tagged?versionId={}",
            tagged.header("x-amz-version-id").unwrap()
        ),
    ] {
        s3(&near, "DELETE", &format!("/first/{key}"), "")
            .await
            .expect(204);
    }
    wait_for_target_state(&near, "far", "idle").await;
    assert_eq!(
        s3(&far, "GET", "/first", "").await.elements("Key"),
        ["a/kept", "t/tagged"]
    );
    assert_eq!(status(&near, "t/plain").await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn resync_replicates_older_and_failed_versions_and_keeps_the_newest_current() {
    let (near, far) = start(8).await;
    let hook = Webhook::start(&near, 100).await;
    notifications::notify(&near, &notifications::rule("hook", &["Replication:*"], &[]))
        .await
        .expect(200);
    for (key, body) in [("k", "1"), ("k", "22"), ("deleted", "333")] {
        put(&near, key, body).await;
    }
    s3(&near, "DELETE", "/first/deleted", "").await.expect(204);
    replicate(
        &near,
        &replicate_all_rule().replace("</Bucket>", "</Bucket><StorageClass>UNKNOWN</StorageClass>"),
    )
    .await
    .expect(200);
    put(&near, "refused", "4444").await;
    replicate(&near, &replicate_all_rule()).await.expect(200);
    put(&near, "k", "55555").await;
    wait_for_target_state(&near, "far", "idle").await;
    wait_for_target_state(&near, "hook", "idle").await;
    assert_eq!(status(&near, "refused").await, "FAILED");
    assert!(
        target(&near, "far").await["last_failure"]
            .to_string()
            .contains("InvalidStorageClass")
    );
    assert_eq!(hook.events("refused"), ["Replication:OperationFailedReplication"]);

    for _ in 0..2 {
        resync(&near, false).await;
        assert_eq!(versions(&far, "Size").await, ["3", "5", "2", "1", "5", "4"]);
        assert_eq!(
            versions(&far, "Key").await.len(),
            7,
            "expected six versions and one delete marker"
        );
    }
    assert_eq!(status(&near, "refused").await, "COMPLETED");
    resync(&near, true).await;
    assert_eq!(versions(&far, "Size").await.len(), 11);
    assert_eq!(s3(&far, "GET", "/first", "").await.elements("Size"), ["5", "4"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_succeed_with_failed_replication_status_when_the_queue_is_full() {
    let (near, far) = start(1).await;
    far.ready.set(false);
    replicate(&near, &replicate_all_rule()).await.expect(200);
    for (key, expected) in [("a", "PENDING"), ("b", "FAILED")] {
        put(&near, key, "x").await;
        assert_eq!(status(&near, key).await, expected);
    }
    assert_eq!(target(&near, "far").await["failed"], 1);
    admin(&near, "DELETE", "/v1/targets/far?force=true", &Value::Null)
        .await
        .expect(200);
    until("the pending replication is marked as failed", async || {
        status(&near, "a").await == "FAILED"
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replication_configurations_are_validated_as_in_s3() {
    let (near, _far) = start(100).await;
    let tag = "<Tag><Key>k</Key><Value>v</Value></Tag>";
    let legacy_rule = |prefix: &str| {
        format!(
            "<Rule><Prefix>{prefix}</Prefix><Status>Enabled</Status><Destination><Bucket>arn:aws:s3:::far</Bucket></Destination></Rule>"
        )
    };
    for (rules, code) in [
        (String::new(), "MalformedXML"),
        (rule(1, "", "On"), "MalformedXML"),
        (rule(1, &format!("<Prefix/>{tag}"), "Disabled"), "MalformedXML"),
        (rule(1, tag, "Enabled"), "InvalidRequest"),
        (replicate_all_rule().repeat(2), "InvalidRequest"),
        (replicate_all_rule() + &legacy_rule("a"), "InvalidRequest"),
        (
            legacy_rule("ab") + &legacy_rule("b") + &legacy_rule("a"),
            "InvalidRequest",
        ),
        (replicate_all_rule().replace(":far", ":unknown"), "InvalidRequest"),
        (
            replicate_all_rule().replace("arn:aws:s3:::", ""),
            "InvalidArgument",
        ),
    ] {
        replicate(&near, &rules).await.expect_error(400, code);
    }
    replicate(&near, &(legacy_rule("a") + &legacy_rule("b")))
        .await
        .expect(200);
    assert_eq!(
        s3(&near, "GET", "/first?replication", "")
            .await
            .elements("ID")
            .len(),
        2
    );
    let suspended = VERSIONING.replace("Enabled", "Suspended");
    s3(&near, "PUT", "/first?versioning", &suspended)
        .await
        .expect_error(409, "InvalidBucketState");
    s3(&near, "DELETE", "/first?replication", "").await.expect(204);
    s3(&near, "GET", "/first?replication", "")
        .await
        .expect_error(404, "ReplicationConfigurationNotFoundError");
    s3(&near, "PUT", "/first?versioning", &suspended)
        .await
        .expect(200);
    replicate(&near, &replicate_all_rule())
        .await
        .expect_error(400, "InvalidRequest");
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_that_the_bucket_owner_cannot_read_are_not_replicated() {
    let (near, far) = start(100).await;
    let (_, other) = super::iam::account(&near, "other").await;
    near.client()
        .send("PUT", "/first?acl", &[("x-amz-acl", "public-read-write")], b"")
        .await
        .expect(200);
    replicate(&near, &replicate_all_rule()).await.expect(200);
    for acl in ["private", "bucket-owner-read"] {
        other
            .send("PUT", &format!("/first/{acl}"), &[("x-amz-acl", acl)], b"x")
            .await
            .expect(200);
    }
    resync(&near, false).await;
    assert_eq!(versions(&far, "Key").await, ["bucket-owner-read"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn sse_kms_version_is_replicated_only_by_a_rule_with_a_replica_key() {
    let ((near, client), (far, _)) = (encryption::start().await, encryption::start().await);
    for gateway in [&near, &far] {
        s3(gateway, "PUT", "/first", "").await.expect(200);
        s3(gateway, "PUT", "/first?versioning", VERSIONING)
            .await
            .expect(200);
    }
    connect(&near, &far, SECRET_KEY, 100).await;
    let with_key = rule(2, "<Prefix>a/</Prefix>", "Enabled").replace(
        "</Destination>",
        "<EncryptionConfiguration><ReplicaKmsKeyID>payroll</ReplicaKmsKeyID></EncryptionConfiguration></Destination>\
         <SourceSelectionCriteria><SseKmsEncryptedObjects><Status>Enabled</Status></SseKmsEncryptedObjects>\
         </SourceSelectionCriteria>",
    );
    replicate(&near, &(with_key + &replicate_all_rule()))
        .await
        .expect(200);
    for (key, headers) in [("a/kms", PAYROLL), ("a/customer", SSE_C), ("b/kms", PAYROLL)] {
        client
            .send("PUT", &format!("/first/{key}"), headers, b"wages")
            .await
            .expect(200);
    }
    wait_for_target_state(&near, "far", "idle").await;
    assert_eq!(versions(&far, "Key").await, ["a/kms"]);
    assert_eq!(target(&near, "far").await["failed"], 0);
    let replica = s3(&far, "GET", "/first/a/kms", "").await;
    assert_eq!(replica.header("x-amz-server-side-encryption"), Some("aws:kms"));
    assert_eq!(replica.text(), "wages");
}

#[tokio::test(flavor = "multi_thread")]
async fn replication_pauses_while_destination_versioning_is_suspended() {
    let (near, far) = start(100).await;
    replicate(&near, &replicate_all_rule()).await.expect(200);
    put(&near, "k", "1").await;
    wait_for_target_state(&near, "far", "idle").await;
    let suspended = VERSIONING.replace("Enabled", "Suspended");
    for (method, body, success_status) in [("PUT", "22", 200), ("DELETE", "", 204)] {
        let before = versions(&far, "VersionId").await;
        s3(&far, "PUT", "/first?versioning", &suspended).await.expect(200);
        s3(&near, method, "/first/k", body).await.expect(success_status);
        until("the target reports the error", async || {
            target(&near, "far").await["error"]
                .to_string()
                .contains("versioning is not enabled")
        })
        .await;
        assert_eq!(versions(&far, "VersionId").await, before);
        s3(&far, "PUT", "/first?versioning", VERSIONING).await.expect(200);
        wait_for_target_state(&near, "far", "idle").await;
        assert_eq!(versions(&far, "VersionId").await[1..], before);
    }
}
