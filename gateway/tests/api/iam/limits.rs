//! Tests of account quotas and reservation limits, including a tenant's attempts to circumvent them.

use super::{Gateway, Keys, SECRET, TestResponse, account, allow, start};
use crate::api::access;
use crate::api::client::Client;
use crate::api::console::Browser;
use crate::api::notifications::admin;
use serde_json::{Value, json};
use std::time::Instant;
use ullage_gateway::api::limits::{ADMIN_BODY_BYTES_MAX, DOCUMENT_MEMORY, ROOT_ADMIN_BODY_BYTES_MAX};
use ullage_gateway_core::limits::{BATCH_DEBT_MAX, RATE_LIMIT_BURST};
use ullage_s3_protocol::checksum::{Checksum, ChecksumAlgorithm};

const RATE_LIMIT: &str = "/v1/accounts/rate-limit";
const LIMITS: &str = "/v1/reservation-limits";

async fn set_quota(gateway: &Gateway, bytes: Value) -> Value {
    let body = json!({"account": "acme", "bytes": bytes});
    admin(gateway, "PUT", "/v1/accounts/quota", &body)
        .await
        .expect(200)
        .json()
}

async fn set_limit(gateway: &Gateway, body: Value) -> Value {
    admin(gateway, "PUT", LIMITS, &body).await.expect(200).json()
}

async fn reserve(caller: &Keys, size: &str) -> TestResponse {
    caller
        .send(
            "s3",
            "POST",
            &format!("/?ullage-reservation&size={size}&for=1h"),
            "",
        )
        .await
}

async fn expect_limit_exceeded(caller: &Keys, size: &str) -> String {
    let response = reserve(caller, size).await;
    response.expect_error(403, "ReservationLimitExceeded");
    response.text()
}

#[tokio::test(flavor = "multi_thread")]
async fn quota_covers_all_buckets_and_users_of_account() {
    let (gateway, root) = start().await;
    let (_, client) = account(&gateway, "acme").await;
    let ann = Keys::new(&gateway, "acme", SECRET)
        .user("ann", &[allow("s3:*", "*")])
        .await;
    client.send("PUT", "/first", &[], b"").await.expect(200);
    client.send("PUT", "/first/a", &[], b"123456").await.expect(200);
    let set = set_quota(&gateway, json!(10)).await;
    assert_eq!((&set["bytes"], &set["quota_bytes"]), (&json!(6), &json!(10)));

    assert_eq!(ann.put("/second").await, 200);
    let rejected = ann.send("s3", "PUT", "/second/b", "12345").await;
    rejected.expect_error(403, "QuotaExceeded");
    assert!(
        rejected.text().contains("ullage admin account quota"),
        "{}",
        rejected.text()
    );
    ann.send("s3", "PUT", "/second/b", "1234").await.expect(200);
    root.send("s3", "PUT", "/cellar/other", "another account")
        .await
        .expect(200);

    // A conditional write skips the early check, so the command rejects it.
    for (target, header, body) in [
        ("/first/c", ("if-none-match", "*"), "1"),
        ("/first/a", ("x-amz-write-offset-bytes", "6"), "1"),
        ("/first/c", ("x-amz-copy-source", "/second/b"), ""),
    ] {
        let response = client.send("PUT", target, &[header], body.as_bytes()).await;
        response.expect_error(403, "QuotaExceeded");
    }
    let head = client.head("PUT", "/first/large", &[("expect", "100-continue")], 1 << 30);
    let early = client
        .raw(head.as_bytes(), false)
        .await
        .expect("expected a response before the body was sent");
    early.expect_error(403, "QuotaExceeded");

    // When usage exceeds a lowered quota, operations that add no bytes still succeed.
    set_quota(&gateway, json!(5)).await;
    client.send("PUT", "/first/a", &[], b"654321").await.expect(200);
    client
        .send(
            "PUT",
            "/first/z?renameObject",
            &[("x-amz-rename-source", "a")],
            b"",
        )
        .await
        .expect(200);
    client.send("DELETE", "/first/z", &[], b"").await.expect(204);
    client.send("PUT", "/first/a", &[], b"1").await.expect(200);
    let listed = admin(&gateway, "GET", "/v1/accounts", &Value::Null)
        .await
        .expect(200)
        .json();
    assert_eq!(
        (&listed[0]["bytes"], &listed[1]["bytes"]),
        (&json!(15), &json!(5))
    );

    assert_eq!(set_quota(&gateway, Value::Null).await["quota_bytes"], Value::Null);
    client.send("PUT", "/first/c", &[], b"123456").await.expect(200);
    gateway.metad.check_invariants();
}

#[tokio::test(flavor = "multi_thread")]
async fn creating_users_does_not_raise_reservation_limit() {
    let (gateway, root) = start().await;
    account(&gateway, "acme").await;
    let acme = Keys::new(&gateway, "acme", SECRET);
    let everything = [allow("s3:*", "*")];
    let listed = admin(&gateway, "GET", LIMITS, &Value::Null)
        .await
        .expect(200)
        .json();
    assert_eq!(
        (&listed[0]["scope"], &listed[0]["share"]),
        (&json!("default"), &json!(0.5))
    );
    set_limit(&gateway, json!({"limit": "10MiB"})).await;

    for creator in [&acme, &root] {
        let (ann, bob) = (
            creator.user("ann", &everything).await,
            creator.user("bob", &everything).await,
        );
        reserve(&ann, "8MiB").await.expect(200);
        let message = expect_limit_exceeded(&bob, "3MiB").await;
        assert!(
            message.contains("11 MiB") && message.contains("10 MiB"),
            "{message}"
        );
    }

    // A user that the operator created has its own limit, and the operator has no limit.
    let user = json!({"name": "cy", "access_key": "cyril", "secret_key": SECRET, "policy": "readwrite"});
    admin(&gateway, "POST", "/v1/users", &user).await.expect(200);
    let cy = Keys::new(&gateway, "cyril", SECRET);
    reserve(&cy, "10MiB").await.expect(200);
    expect_limit_exceeded(&cy, "1").await;
    let for_cy = json!({"bytes": "20MiB", "seconds": 60, "user": "cy"});
    admin(&gateway, "POST", "/v1/reservations", &for_cy)
        .await
        .expect(200);
    reserve(&root, "20MiB").await.expect(200);
    expect_limit_exceeded(&root.get_credentials("GetSessionToken").await, "20MiB").await;

    set_limit(&gateway, json!({"user": "cy", "limit": "none"})).await;
    reserve(&cy, "1").await.expect(200);
    let listed = set_limit(&gateway, json!({"account": "acme", "limit": "1GiB"})).await;
    assert_eq!(
        (&listed[1]["name"], &listed[2]["name"]),
        (&json!("acme"), &json!("cy"))
    );
    reserve(&acme, "3MiB").await.expect(200);
    set_quota(&gateway, json!("12MiB")).await;
    assert!(
        expect_limit_exceeded(&acme, "2MiB")
            .await
            .contains("storage quota of 12 MiB")
    );
    set_limit(&gateway, json!({"user": "cy", "limit": "inherit"})).await;
    expect_limit_exceeded(&cy, "1").await;

    // An account's limits are deleted with it.
    let rates = json!({"account": "acme", "requests_per_second": 5, "bytes_per_second": "8Mbit/s"});
    let set = admin(&gateway, "PUT", RATE_LIMIT, &rates)
        .await
        .expect(200)
        .json();
    assert_eq!(
        (&set["requests_per_second"], &set["bytes_per_second"]),
        (&json!(5), &json!(1_000_000))
    );
    set_limit(&gateway, json!({"user": "000000000001/ann", "limit": "5%"})).await;
    admin(&gateway, "DELETE", "/v1/accounts?account=acme", &Value::Null)
        .await
        .expect(200);
    let listed = admin(&gateway, "GET", LIMITS, &Value::Null).await.json();
    assert_eq!(listed.as_array().map(Vec::len), Some(1), "{listed}");
    gateway.metad.check_invariants();
}

pub(super) async fn limit_to_one_request_a_second(gateway: &Gateway, account: &str) {
    let rates = json!({"account": account, "requests_per_second": 1});
    admin(gateway, "PUT", RATE_LIMIT, &rates).await.expect(200);
}

/// Checks that a rate limit of one request a second rejects all other requests with `code`.
pub(super) async fn expect_throttled(code: &str, send: impl AsyncFn(u64) -> TestResponse) {
    let (began, mut served) = (Instant::now(), 0);
    for number in 0..20 {
        let response = send(number).await;
        assert!(
            response.status == 200 || response.text().contains(code),
            "{}",
            response.text()
        );
        served += u64::from(response.status == 200);
    }
    assert!(served <= began.elapsed().as_secs() + 2, "{served} were served");
}

#[tokio::test(flavor = "multi_thread")]
async fn rate_limit_covers_iam_sts_the_admin_api_and_the_console() {
    let (gateway, root) = start().await;
    account(&gateway, "acme").await;
    let acme = Keys::new(&gateway, "acme", SECRET);
    let browser = Browser::signed_in(&gateway, "acme", SECRET).await;
    let tenant = Client::new(gateway.admin, "ullage", "acme", SECRET);
    limit_to_one_request_a_second(&gateway, "acme").await;
    expect_throttled("Throttling", async |at| {
        acme.call(&format!("CreateUser UserName=u{at}")).await
    })
    .await;
    expect_throttled("Throttling", async |_| acme.call("GetSessionToken").await).await;
    expect_throttled("SlowDown", async |_| {
        tenant.send("GET", "/v1/reservations", &[], b"").await
    })
    .await;
    expect_throttled("SlowDown", async |_| browser.request("PUT", "session").await).await;
    let keys = json!({"access_key": "acme", "secret_key": SECRET}).to_string();
    let headers = [("content-type", "application/json")];
    expect_throttled("SlowDown", async |_| {
        browser.send("POST", "session", &headers, &keys).await
    })
    .await;
    browser.request("DELETE", "session").await.expect(200);

    limit_to_one_request_a_second(&gateway, "000000000000").await;
    for _ in 0..5 {
        root.expect_ok("GetCallerIdentity").await;
        admin(&gateway, "GET", LIMITS, &Value::Null).await.expect(200);
    }
}

async fn send_as(
    gateway: &Gateway,
    caller: &str,
    method: &str,
    target: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> TestResponse {
    if matches!(caller, "root" | "anonymous") {
        return access::send_as(gateway, caller, method, target, headers, body).await;
    }
    let client = Client::new(gateway.s3, "s3", caller, SECRET);
    client.send(method, target, headers, body.as_bytes()).await
}

async fn delete_batch(gateway: &Gateway, caller: &str, bucket: &str, prefix: &str) -> TestResponse {
    let keys = (0..200).map(|at| format!("<Object><Key>{prefix}{at}</Key></Object>"));
    let body = format!("<Delete>{}</Delete>", keys.collect::<String>());
    let md5 = Checksum::of(ChecksumAlgorithm::Md5, body.as_bytes()).to_base64();
    let target = format!("/{bucket}?delete");
    send_as(gateway, caller, "POST", &target, &[("content-md5", &md5)], &body).await
}

#[tokio::test(flavor = "multi_thread")]
async fn each_key_of_a_batch_counts_against_the_rate_limit() {
    let (gateway, _) = start().await;
    for name in ["signed", "public", "renaming"] {
        let (_, client) = account(&gateway, name).await;
        client
            .send("PUT", &format!("/{name}"), &[], b"")
            .await
            .expect(200);
    }
    let statement = json!({"Effect": "Allow", "Principal": "*", "Action": "s3:DeleteObject", "Resource": "arn:aws:s3:::public/open/*"});
    let policy = json!({"Version": "2012-10-17", "Statement": [statement]}).to_string();
    send_as(&gateway, "root", "PUT", "/public?policy", &[], &policy)
        .await
        .expect(204);
    for at in 0..30 {
        send_as(&gateway, "renaming", "PUT", &format!("/renaming/a/{at}"), &[], "")
            .await
            .expect(200);
    }
    for name in ["signed", "public", "renaming"] {
        limit_to_one_request_a_second(&gateway, name).await;
    }

    // Keys that a stranger may not delete cost the owner nothing.
    let denied = delete_batch(&gateway, "anonymous", "public", "closed/").await;
    assert_eq!(denied.expect(200).elements("Error").len(), 200);
    let wait_until_admitted = async |name: &str, began: Instant| {
        while send_as(&gateway, name, "GET", "/", &[], "").await.status == 503 {
            assert!(began.elapsed() < 25 * RATE_LIMIT_BURST, "{name} is locked out");
            tokio::time::sleep(RATE_LIMIT_BURST / 10).await;
        }
        // A single request would be paid for after one second.
        assert!(
            began.elapsed() >= BATCH_DEBT_MAX,
            "{name} has not paid for its batch"
        );
    };
    for (caller, bucket) in [("signed", "signed"), ("anonymous", "public")] {
        let began = Instant::now();
        let deleted = delete_batch(&gateway, caller, bucket, "open/").await;
        assert_eq!(deleted.expect(200).elements("Deleted").len(), 200);
        wait_until_admitted(bucket, began).await;
    }
    let headers = [("x-amz-rename-source", "a/"), ("x-ullage-rename", "prefix")];
    let began = Instant::now();
    send_as(
        &gateway,
        "renaming",
        "PUT",
        "/renaming/b/?renameObject",
        &headers,
        "",
    )
    .await
    .expect(200);
    wait_until_admitted("renaming", began).await;
    delete_batch(&gateway, "root", "signed", "open/")
        .await
        .expect(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn account_that_holds_all_document_memory_yields_to_another() {
    let (gateway, _) = start().await;
    let mut started = Vec::new();
    // The first account takes the whole budget, and the second needs more than the reserve.
    for (name, requests) in [("heavy", 16), ("light", 3)] {
        let (_, client) = account(&gateway, name).await;
        client
            .send("PUT", &format!("/{name}"), &[], b"")
            .await
            .expect(200);
        let target = format!("/{name}/key?uploadId={}", "0".repeat(32));
        let head = client.head("POST", &target, &[("expect", "100-continue")], 4 << 20);
        for _ in 0..requests {
            let mut connection = client.connect().await;
            connection.send(head.as_bytes()).await;
            assert!(connection.read_some().await.starts_with(b"HTTP/1.1 100"));
            started.push(connection);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn account_has_its_own_share_of_the_memory_of_the_admin_api() {
    let (gateway, _) = start().await;
    account(&gateway, "acme").await;
    let (operator, tenant) = (
        gateway.admin_client(),
        Client::new(gateway.admin, "ullage", "acme", SECRET),
    );
    let operator_requests = DOCUMENT_MEMORY / ROOT_ADMIN_BODY_BYTES_MAX as u64;
    let mut started = Vec::new();
    // The operator takes the whole budget. Only another user is within its share, and may use the reserve.
    for (client, requests, bytes) in [
        (&operator, operator_requests, ROOT_ADMIN_BODY_BYTES_MAX),
        (&tenant, 1, ADMIN_BODY_BYTES_MAX),
    ] {
        let head = client.head("POST", "/v1/reservations", &[("expect", "100-continue")], bytes);
        for _ in 0..requests {
            let mut connection = client.connect().await;
            connection.send(head.as_bytes()).await;
            assert!(connection.read_some().await.starts_with(b"HTTP/1.1 100"));
            started.push(connection);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn limits_are_validated_and_only_operator_can_set_them() {
    let gateway = Gateway::start().await;
    account(&gateway, "acme").await;
    let (quota, limit) = (json!({"account": "acme", "bytes": 1}), json!({"limit": "1GiB"}));
    let tenant = Client::new(gateway.admin, "ullage", "acme", SECRET);
    for (path, body) in [
        ("/v1/accounts/quota", &quota),
        (LIMITS, &limit),
        (RATE_LIMIT, &json!({"account": "acme"})),
    ] {
        tenant
            .send("PUT", path, &[], body.to_string().as_bytes())
            .await
            .expect(403);
    }

    let listed = admin(&gateway, "GET", LIMITS, &Value::Null).await.expect(200);
    assert_eq!(listed.json()[0]["limit"], "50 % of the free space");
    for (path, body, status) in [
        (
            RATE_LIMIT,
            json!({"account": "acme", "requests_per_second": 0}),
            400,
        ),
        (
            RATE_LIMIT,
            json!({"account": "acme", "bytes_per_second": 65_535}),
            400,
        ),
        (RATE_LIMIT, json!({"account": "nobody"}), 404),
        (LIMITS, json!({"limit": "101%"}), 400),
        (LIMITS, json!({"limit": "plenty"}), 400),
        (LIMITS, json!({"limit": "inherit"}), 400),
        (
            LIMITS,
            json!({"limit": "1", "account": "acme", "user": "ann"}),
            400,
        ),
        (LIMITS, json!({"limit": "1", "user": "nobody"}), 404),
        ("/v1/accounts/quota", json!({"account": "acme"}), 400),
        (
            "/v1/accounts/quota",
            json!({"account": "nobody", "bytes": 1}),
            404,
        ),
    ] {
        admin(&gateway, "PUT", path, &body).await.expect(status);
    }
}
