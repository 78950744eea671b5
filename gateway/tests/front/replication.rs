//! Replication from one gateway's bucket `first` into another's.

use super::access::{send_as, user};
use super::client::Answer;
use super::encryption::{self, MINE, PAYROLL};
use super::notifications::{self, TAGS, VERSIONING, Webhook, admin, becomes, s3, target, until};
use super::{ACCESS_KEY, Gateway, SECRET_KEY};
use serde_json::{Value, json};

const STATUS: &str = "x-amz-replication-status";
const LOCK: &str =
    "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>";

/// Two stores, each the other's target `far`.
async fn start(queue_limit: u64) -> (Gateway, Gateway) {
    let (near, far) = (Gateway::start_upgraded().await, Gateway::start_upgraded().await);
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

fn everything() -> String {
    rule(1, "", "Enabled")
}

async fn replicate(gateway: &Gateway, rules: &str) -> Answer {
    s3(
        gateway,
        "PUT",
        "/first?replication",
        &format!("<ReplicationConfiguration><Role/>{rules}</ReplicationConfiguration>"),
    )
    .await
}

async fn put(gateway: &Gateway, key: &str, body: &str) -> Answer {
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

/// One element of each version, and of each delete marker that has it.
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
    until("the resync is through", async || {
        let told = admin(gateway, "GET", "/v1/replication/first", &Value::Null)
            .await
            .expect(200)
            .json();
        told["resync"].is_null() && told["targets"]["far"]["waiting"] == 0
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_version_waits_for_its_target_and_arrives_with_all_that_it_has() {
    let (near, far) = start(100).await;
    for gateway in [&near, &far] {
        s3(gateway, "PUT", "/first?object-lock", LOCK).await.expect(200);
    }
    connect(&near, &far, "a wrong secret", 100).await;
    replicate(&near, &everything()).await.expect(200);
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
    let made = near
        .client()
        .send("PUT", "/first/k", &headers, &body)
        .await
        .expect(200);
    becomes(&near, "far", "failing").await;
    assert_eq!(status(&near, "k").await, "PENDING");
    connect(&near, &far, SECRET_KEY, 100).await;
    becomes(&near, "far", "idle").await;
    let (here, there) = (
        s3(&near, "HEAD", "/first/k", "").await,
        s3(&far, "GET", "/first/k", "").await,
    );
    assert_eq!(
        (here.header(STATUS), there.header(STATUS)),
        (Some("COMPLETED"), Some("REPLICA"))
    );
    assert!(there.body == body);
    for (name, _) in headers {
        assert_eq!(there.header(name), here.header(name), "{name}");
    }
    assert_eq!(
        s3(&far, "GET", "/first/k?tagging", "").await.elements("Value"),
        ["c+d"]
    );

    // Later changes find their version, though it is current no more.
    put(&near, "k", "newer").await;
    let retention = "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2101-01-01T00:00:00Z</RetainUntilDate></Retention>";
    for (part, document) in [
        ("tagging", TAGS),
        ("retention", retention),
        ("legal-hold", "<LegalHold><Status>OFF</Status></LegalHold>"),
    ] {
        let of = |answer: &Answer| {
            format!(
                "/first/k?{part}&versionId={}",
                answer.header("x-amz-version-id").unwrap()
            )
        };
        s3(&near, "PUT", &of(&made), document).await.expect(200);
        becomes(&near, "far", "idle").await;
        assert_eq!(
            s3(&far, "GET", &of(&there), "").await.text(),
            s3(&near, "GET", &of(&made), "").await.text()
        );
    }
    assert_eq!(versions(&far, "ETag").await, versions(&near, "ETag").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_stores_that_replicate_to_each_other_send_nothing_back() {
    let (near, far) = start(100).await;
    for gateway in [&near, &far] {
        replicate(gateway, &everything()).await.expect(200);
    }
    for key in ["k", "k", "../second/k", "a/./b//", "%C3%BC%20%2B%3F%23%25%5C"] {
        put(&near, key, key).await;
    }
    put(&far, "back", "").await;
    s3(&near, "DELETE", "/first/k", "").await.expect(204);
    becomes(&near, "far", "idle").await;
    becomes(&far, "far", "idle").await;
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
    for (method, done) in [("PUT", 200), ("DELETE", 204)] {
        send_as(&near, "writer", method, "/first/w", &[(STATUS, "REPLICA")], "")
            .await
            .expect_error(403, "AccessDenied");
        send_as(&near, "writer", method, "/first/w", &[], "")
            .await
            .expect(done);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn filters_and_priorities_decide_and_removals_for_good_stay_here() {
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
    becomes(&near, "far", "idle").await;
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
    becomes(&near, "far", "idle").await;
    assert_eq!(
        s3(&far, "GET", "/first", "").await.elements("Key"),
        ["a/kept", "t/tagged"]
    );
    assert_eq!(status(&near, "t/plain").await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resync_brings_what_is_older_or_has_failed_and_the_newest_stays_current() {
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
        &everything().replace("</Bucket>", "</Bucket><StorageClass>UNKNOWN</StorageClass>"),
    )
    .await
    .expect(200);
    put(&near, "refused", "4444").await;
    replicate(&near, &everything()).await.expect(200);
    put(&near, "k", "55555").await;
    becomes(&near, "far", "idle").await;
    becomes(&near, "hook", "idle").await;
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
        assert_eq!(versions(&far, "Key").await.len(), 7, "with one delete marker");
    }
    assert_eq!(status(&near, "refused").await, "COMPLETED");
    resync(&near, true).await;
    assert_eq!(versions(&far, "Size").await.len(), 11);
    assert_eq!(s3(&far, "GET", "/first", "").await.elements("Size"), ["5", "4"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_go_on_when_the_queue_is_full_and_their_replication_has_failed() {
    let (near, far) = start(1).await;
    far.ready.set(false);
    replicate(&near, &everything()).await.expect(200);
    for (key, expected) in [("a", "PENDING"), ("b", "FAILED")] {
        put(&near, key, "x").await;
        assert_eq!(status(&near, key).await, expected);
    }
    assert_eq!(target(&near, "far").await["failed"], 1);
    admin(&near, "DELETE", "/v1/targets/far?force=true", &Value::Null)
        .await
        .expect(200);
    until("what waited has failed", async || {
        status(&near, "a").await == "FAILED"
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn configurations_are_judged_as_s3_does() {
    let (near, _far) = start(100).await;
    let tag = "<Tag><Key>k</Key><Value>v</Value></Tag>";
    let old = |prefix: &str| {
        format!(
            "<Rule><Prefix>{prefix}</Prefix><Status>Enabled</Status><Destination><Bucket>arn:aws:s3:::far</Bucket></Destination></Rule>"
        )
    };
    for (rules, code) in [
        (String::new(), "MalformedXML"),
        (rule(1, "", "On"), "MalformedXML"),
        (rule(1, &format!("<Prefix/>{tag}"), "Disabled"), "MalformedXML"),
        (rule(1, tag, "Enabled"), "InvalidRequest"),
        (everything().repeat(2), "InvalidRequest"),
        (everything() + &old("a"), "InvalidRequest"),
        (old("ab") + &old("b") + &old("a"), "InvalidRequest"),
        (everything().replace(":far", ":unknown"), "InvalidRequest"),
        (everything().replace("arn:aws:s3:::", ""), "InvalidArgument"),
    ] {
        replicate(&near, &rules).await.expect_error(400, code);
    }
    replicate(&near, &(old("a") + &old("b"))).await.expect(200);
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
    replicate(&near, &everything())
        .await
        .expect_error(400, "InvalidRequest");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_owner_of_the_bucket_may_not_read_is_not_replicated() {
    let (near, far) = start(100).await;
    let (_, other) = super::iam::account(&near, "other").await;
    near.client()
        .send("PUT", "/first?acl", &[("x-amz-acl", "public-read-write")], b"")
        .await
        .expect(200);
    replicate(&near, &everything()).await.expect(200);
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
async fn a_version_under_a_kms_key_goes_only_where_a_rule_names_another() {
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
    replicate(&near, &(with_key + &everything())).await.expect(200);
    for (key, headers) in [("a/kms", PAYROLL), ("a/customer", MINE), ("b/kms", PAYROLL)] {
        client
            .send("PUT", &format!("/first/{key}"), headers, b"wages")
            .await
            .expect(200);
    }
    becomes(&near, "far", "idle").await;
    assert_eq!(versions(&far, "Key").await, ["a/kms"]);
    assert_eq!(target(&near, "far").await["failed"], 0);
    let there = s3(&far, "GET", "/first/a/kms", "").await;
    assert_eq!(there.header("x-amz-server-side-encryption"), Some("aws:kms"));
    assert_eq!(there.text(), "wages");
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_sent_while_the_destination_keeps_no_versions() {
    let (near, far) = start(100).await;
    replicate(&near, &everything()).await.expect(200);
    put(&near, "k", "1").await;
    becomes(&near, "far", "idle").await;
    let suspended = VERSIONING.replace("Enabled", "Suspended");
    for (method, body, done) in [("PUT", "22", 200), ("DELETE", "", 204)] {
        let before = versions(&far, "VersionId").await;
        s3(&far, "PUT", "/first?versioning", &suspended).await.expect(200);
        s3(&near, method, "/first/k", body).await.expect(done);
        until("the reason shows", async || {
            target(&near, "far").await["error"]
                .to_string()
                .contains("versioning is not enabled")
        })
        .await;
        assert_eq!(versions(&far, "VersionId").await, before);
        s3(&far, "PUT", "/first?versioning", VERSIONING).await.expect(200);
        becomes(&near, "far", "idle").await;
        assert_eq!(versions(&far, "VersionId").await[1..], before);
    }
}
