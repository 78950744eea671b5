//! Tests for checkout, in which a client takes an object back: the offer, the release request with a digest
//! of the downloaded bytes, and the vendors' deletion receipts.

use super::Gateway;
use super::access::user;
use super::client::{Client, TestResponse};
use crate::support::agents::DeletionBehaviour;
use serde_json::{Value, json};
use std::time::Duration;
use ullage_model::command::Command;
use ullage_model::ids::VendorId;
use ullage_model::limits::CHECKOUT_OFFER_MS;
use ullage_s3_protocol::checksum::{Checksum, ChecksumAlgorithm, parse_algorithm};

const OFFER: (&str, &str) = ("x-ullage-release", "offer");
const MIB: usize = 1 << 20;

fn content(bytes: usize) -> Vec<u8> {
    (0..bytes).map(|at| (at * 31 % 251) as u8).collect()
}

fn digest(algorithm: ChecksumAlgorithm, bytes: &[u8]) -> String {
    let digest = Checksum::of(algorithm, bytes);
    format!("{}={}", algorithm.as_str(), hex::encode(digest.bytes()))
}

/// Stores an object, downloads it with a checkout offer, and returns the offer's token.
async fn put_and_get_offer(client: &Client, target: &str, bytes: &[u8]) -> String {
    client.send("PUT", target, &[], bytes).await.expect(200);
    let got = client.send("GET", target, &[OFFER], b"").await.expect(200);
    assert!(got.body == bytes, "{target}");
    token(&got)
}

fn token(response: &TestResponse) -> String {
    let token = response.header("x-ullage-release-token");
    token.expect("missing release token").to_owned()
}

async fn release(client: &Client, target: &str, token: &str, digest: &str) -> TestResponse {
    let parameter = if target.contains('?') { '&' } else { '?' };
    let headers = [
        ("x-ullage-release-token", token),
        ("x-ullage-release-digest", digest),
    ];
    let target = format!("{target}{parameter}ullage-release");
    client.send("POST", &target, &headers, b"").await
}

async fn receipts(client: &Client, target: &str, token: &str) -> TestResponse {
    let id = token.split('.').next().unwrap();
    client
        .send("GET", &format!("{target}?ullage-release={id}"), &[], b"")
        .await
}

/// Polls the receipts until `condition` holds, and returns them.
async fn wait_for_receipts(
    gateway: &Gateway,
    target: &str,
    token: &str,
    condition: impl Fn(&Value) -> bool,
) -> Value {
    let client = &gateway.client();
    for _ in 0..400 {
        // Copies are deleted only after the gateway reports that it has finished reading them. Without this
        // refresh, it reports only every ten seconds.
        gateway.store.refresh().await.unwrap();
        let document = receipts(client, target, token).await.expect(200).json();
        if condition(&document) {
            return document;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("{}", receipts(client, target, token).await.text());
}

fn is_done(document: &Value) -> bool {
    document["state"] == "done"
}

fn sum(document: &Value, field: &str) -> u64 {
    let vendors = document["vendors"].as_array().unwrap();
    vendors.iter().map(|vendor| vendor[field].as_u64().unwrap()).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn downloaded_object_is_released_and_vendors_sign_deletion_receipts() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/cellar"]).await;
    let bytes = content(3 * MIB + 5);
    for algorithm in [
        ChecksumAlgorithm::Md5,
        ChecksumAlgorithm::Sha256,
        ChecksumAlgorithm::Crc64Nvme,
    ] {
        let token = put_and_get_offer(&client, "/cellar/a%20cask", &bytes).await;
        let digest = digest(algorithm, &bytes);
        let done = release(&client, "/cellar/a%20cask", &token, &digest)
            .await
            .expect(200);
        assert_eq!(done.element("Key").as_deref(), Some("a cask"));
        assert_eq!(done.element("Size"), Some(bytes.len().to_string()));
        assert_eq!(done.element("SizeThatStays").as_deref(), Some("0"));
        let gone = client.send("GET", "/cellar/a%20cask", &[], b"").await;
        gone.expect_error(404, "NoSuchKey");
        let document = wait_for_receipts(&gateway, "/cellar/a%20cask", &token, is_done).await;
        // Four chunks with two copies each.
        assert_eq!(
            (sum(&document, "copies"), sum(&document, "signed")),
            (8, 8),
            "{document}"
        );
        for vendor in document["vendors"].as_array().unwrap() {
            assert_eq!(vendor["asked_again"], "gone", "{document}");
        }
        // A client that missed the response can retry.
        let again = release(&client, "/cellar/a%20cask", &token, &digest).await;
        assert_eq!(again.expect(200).element("State").as_deref(), Some("done"));
    }
    gateway.metad.check_invariants();
}

#[tokio::test(flavor = "multi_thread")]
async fn offer_specifies_a_digest_algorithm_that_the_store_has() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/cellar"]).await;
    client.send("PUT", "/cellar/key", &[], b"red").await.expect(200);
    for method in ["GET", "HEAD"] {
        let plain = client.send(method, "/cellar/key", &[], b"").await.expect(200);
        assert_eq!(
            plain.header("x-ullage-release-token"),
            None,
            "no offer was requested"
        );
        let response = client
            .send(method, "/cellar/key", &[OFFER], b"")
            .await
            .expect(200);
        assert_eq!(response.header("x-ullage-release-digest"), Some("MD5"));
        let range = [OFFER, ("range", "bytes=1-")];
        let part = client.send(method, "/cellar/key", &range, b"").await.expect(206);
        assert!(part.header("x-ullage-release-token").is_some());
        let etag = response.header("etag").expect("missing ETag");
        let same = [OFFER, ("if-none-match", etag)];
        let unchanged = client.send(method, "/cellar/key", &same, b"").await.expect(304);
        assert_eq!(unchanged.header("x-ullage-release-token"), None);
    }
    let invalid_header = [("x-ullage-release", "now")];
    client
        .send("GET", "/cellar/key", &invalid_header, b"")
        .await
        .expect_error(400, "InvalidArgument");
}

#[tokio::test(flavor = "multi_thread")]
async fn release_requires_a_valid_token_and_digest() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/cellar"]).await;
    let bytes = content(100_000);
    let valid_digest = digest(ChecksumAlgorithm::Sha256, &bytes);
    let token = put_and_get_offer(&client, "/cellar/key", &bytes).await;
    let other = put_and_get_offer(&client, "/cellar/other", &bytes).await;
    client.send("PUT", "/second", &[], b"").await.expect(200);
    client.send("PUT", "/second/key", &[], &bytes).await.expect(200);

    let truncated = digest(ChecksumAlgorithm::Sha256, &bytes[1..]);
    let (id, sealed) = token.split_once('.').unwrap();
    let mut changed = sealed.to_owned();
    changed.replace_range(3..4, if sealed.as_bytes()[3] == b'A' { "B" } else { "A" });
    let (changed, renamed) = (format!("{id}.{changed}"), format!("{}.{sealed}", "0".repeat(32)));
    for (target, token, digest, status, code) in [
        (
            "/cellar/key",
            token.as_str(),
            truncated.as_str(),
            400,
            "BadDigest",
        ),
        ("/cellar/key", &token, "sha256=00", 400, "InvalidArgument"),
        ("/cellar/key", &token, "crc32=00000000", 400, "InvalidArgument"),
        ("/cellar/key", &token, "", 400, "MissingSecurityHeader"),
        ("/cellar/key", "", &valid_digest, 400, "MissingSecurityHeader"),
        ("/cellar/key", "x", &valid_digest, 400, "InvalidToken"),
        ("/cellar/key", &changed, &valid_digest, 400, "InvalidToken"),
        ("/cellar/key", &renamed, &valid_digest, 400, "InvalidToken"),
        ("/cellar/key", &other, &valid_digest, 400, "InvalidToken"),
        ("/second/key", &token, &valid_digest, 400, "InvalidToken"),
        ("/nowhere/key", &token, &valid_digest, 404, "NoSuchBucket"),
    ] {
        let response = release(&client, target, token, digest).await;
        response.expect_error(status, code);
    }
    for target in ["/cellar/key", "/cellar/other", "/second/key"] {
        let got = client.send("GET", target, &[], b"").await.expect(200);
        assert!(got.body == bytes, "{target}");
    }
    receipts(&client, "/cellar/key", &token)
        .await
        .expect_error(404, "NoSuchKey");
    release(&client, "/cellar/key", &token, &valid_digest)
        .await
        .expect(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn release_does_not_affect_an_object_replaced_or_deleted_since_the_offer() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/cellar"]).await;
    let bytes = content(100_000);
    let valid_digest = digest(ChecksumAlgorithm::Md5, &bytes);
    let token = put_and_get_offer(&client, "/cellar/key", &bytes).await;
    // The object is overwritten after the offer, although with the same bytes.
    client.send("PUT", "/cellar/key", &[], &bytes).await.expect(200);
    release(&client, "/cellar/key", &token, &valid_digest)
        .await
        .expect_error(412, "PreconditionFailed");
    client.send("GET", "/cellar/key", &[], b"").await.expect(200);
    client.send("DELETE", "/cellar/key", &[], b"").await.expect(204);
    release(&client, "/cellar/key", &token, &valid_digest)
        .await
        .expect_error(412, "PreconditionFailed");
    // Retrying a successful release does not release a newer object with the same key.
    let token = put_and_get_offer(&client, "/cellar/key", &bytes).await;
    release(&client, "/cellar/key", &token, &valid_digest)
        .await
        .expect(200);
    client.send("PUT", "/cellar/key", &[], b"new").await.expect(200);
    release(&client, "/cellar/key", &token, &valid_digest)
        .await
        .expect(200);
    let got = client.send("GET", "/cellar/key", &[], b"").await.expect(200);
    assert_eq!(got.body, b"new");
}

#[tokio::test(flavor = "multi_thread")]
async fn offer_expires_after_one_day() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/cellar"]).await;
    let bytes = content(5000);
    let valid_digest = digest(ChecksumAlgorithm::Md5, &bytes);
    let token = put_and_get_offer(&client, "/cellar/key", &bytes).await;
    let later = gateway.metad.now().plus(CHECKOUT_OFFER_MS + 60_000);
    gateway.metad.apply(&Command::Tick { to: later }).await;
    // Advancing the clock this far also expires the gateway's session, so retry until it has opened a new
    // one.
    let mut response = release(&client, "/cellar/key", &token, &valid_digest).await;
    for _ in 0..100 {
        if response.status < 500 {
            break;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
        response = release(&client, "/cellar/key", &token, &valid_digest).await;
    }
    response.expect_error(400, "InvalidToken");
    assert!(
        response.text().contains("offer has expired"),
        "{}",
        response.text()
    );
    client.send("GET", "/cellar/key", &[], b"").await.expect(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn offer_requires_delete_permission_and_is_bound_to_its_user() {
    let gateway = Gateway::start().await;
    let root = gateway.client_with_buckets(&["/cellar"]).await;
    user(&gateway, "reader", json!("readonly")).await;
    user(&gateway, "writer", json!("readwrite")).await;
    let as_user = |name: &str| Client::new(gateway.s3, "s3", name, "long enough");
    let (reader, writer) = (as_user("reader"), as_user("writer"));
    let bytes = content(100_000);
    let valid_digest = digest(ChecksumAlgorithm::Md5, &bytes);
    let root_token = put_and_get_offer(&root, "/cellar/key", &bytes).await;
    let open = [("x-amz-acl", "public-read")];
    root.send("PUT", "/cellar/key?acl", &open, b"").await.expect(200);

    reader.send("GET", "/cellar/key", &[], b"").await.expect(200);
    let rejected = reader.send("GET", "/cellar/key", &[OFFER], b"").await;
    rejected.expect_error(403, "AccessDenied");
    reader
        .send("HEAD", "/cellar/key", &[OFFER], b"")
        .await
        .expect(403);
    let head = format!(
        "GET /cellar/key HTTP/1.1\r\nhost: {}\r\nx-ullage-release: offer\r\n\r\n",
        gateway.s3
    );
    let anonymous = root.raw(head.as_bytes(), false).await.expect("no response");
    anonymous.expect_error(403, "AccessDenied");
    root.unsigned("GET", "/cellar/key").await.expect(200);

    for other_user in [&reader, &writer] {
        let response = release(other_user, "/cellar/key", &root_token, &valid_digest).await;
        response.expect_error(400, "InvalidToken");
    }
    let anonymous = root.unsigned("POST", "/cellar/key?ullage-release").await;
    assert!(anonymous.status >= 400, "{}", anonymous.text());
    // A user who loses the delete permission cannot use an earlier offer.
    let writer_offer = writer.send("GET", "/cellar/key", &[OFFER], b"").await.expect(200);
    let policy = json!({"user": "writer", "policy": "readonly"}).to_string();
    let admin = gateway.admin_client();
    admin
        .send("PUT", "/v1/users/policy", &[], policy.as_bytes())
        .await
        .expect(200);
    release(&writer, "/cellar/key", &token(&writer_offer), &valid_digest)
        .await
        .expect_error(403, "AccessDenied");
    root.send("GET", "/cellar/key", &[], b"").await.expect(200);

    // Only root and the user who released the object can read the receipts.
    let policy = json!({"user": "writer", "policy": "readwrite"}).to_string();
    admin
        .send("PUT", "/v1/users/policy", &[], policy.as_bytes())
        .await
        .expect(200);
    release(&writer, "/cellar/key", &token(&writer_offer), &valid_digest)
        .await
        .expect(200);
    for (client, status) in [(&writer, 200), (&root, 200), (&reader, 404)] {
        receipts(client, "/cellar/key", &token(&writer_offer))
            .await
            .expect(status);
    }
    receipts(&writer, "/cellar/another", &token(&writer_offer))
        .await
        .expect_error(404, "NoSuchKey");
}

#[tokio::test(flavor = "multi_thread")]
async fn release_deletes_only_the_downloaded_version() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/cellar"]).await;
    let status = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    client
        .send("PUT", "/cellar?versioning", &[], status)
        .await
        .expect(200);
    let mut ids = Vec::new();
    for bytes in [content(50_000), content(60_000), content(70_000)] {
        let stored = client.send("PUT", "/cellar/key", &[], &bytes).await.expect(200);
        ids.push(stored.header("x-amz-version-id").unwrap().to_owned());
    }
    client.send("DELETE", "/cellar/key", &[], b"").await.expect(204);
    // Release a noncurrent version by its ID, while the newest entry is a delete marker.
    let middle = format!("/cellar/key?versionId={}", ids[1]);
    let got = client.send("GET", &middle, &[OFFER], b"").await.expect(200);
    let md5 = digest(ChecksumAlgorithm::Md5, &got.body);
    let done = release(&client, &middle, &token(&got), &md5).await.expect(200);
    assert_eq!(done.element("VersionId").as_ref(), Some(&ids[1]));
    client
        .send("GET", &middle, &[], b"")
        .await
        .expect_error(404, "NoSuchVersion");
    let listed = client.send("GET", "/cellar?versions", &[], b"").await.expect(200);
    let mut remaining = listed.elements("VersionId");
    let marker = remaining.remove(0);
    assert_eq!(remaining, [ids[2].clone(), ids[0].clone()]);
    // A delete marker cannot be checked out.
    let marked = format!("/cellar/key?versionId={marker}");
    client.send("GET", &marked, &[OFFER], b"").await.expect(405);
    // Releasing the current version makes the previous one current.
    client.send("DELETE", &marked, &[], b"").await.expect(204);
    let got = client.send("GET", "/cellar/key", &[OFFER], b"").await.expect(200);
    let md5 = digest(ChecksumAlgorithm::Md5, &got.body);
    release(&client, "/cellar/key", &token(&got), &md5)
        .await
        .expect(200);
    let now = client.send("GET", "/cellar/key", &[], b"").await.expect(200);
    assert_eq!(now.header("x-amz-version-id"), Some(ids[0].as_str()));
}

#[tokio::test(flavor = "multi_thread")]
async fn data_shared_with_a_copied_object_is_retained_and_reported() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/cellar"]).await;
    let bytes = content(2 * MIB);
    let token = put_and_get_offer(&client, "/cellar/key", &bytes).await;
    let source = [("x-amz-copy-source", "cellar/key")];
    client.send("PUT", "/cellar/copy", &source, b"").await.expect(200);
    let md5 = digest(ChecksumAlgorithm::Md5, &bytes);
    let done = release(&client, "/cellar/key", &token, &md5).await.expect(200);
    assert_eq!(done.element("SizeThatStays"), Some(bytes.len().to_string()));
    let document = wait_for_receipts(&gateway, "/cellar/key", &token, is_done).await;
    assert_eq!(document["vendors"], json!([]), "{document}");
    let copy = client.send("GET", "/cellar/copy", &[], b"").await.expect(200);
    assert!(copy.body == bytes);
    // The copy holds the last reference, so releasing it deletes the data.
    let got = client
        .send("GET", "/cellar/copy", &[OFFER], b"")
        .await
        .expect(200);
    release(&client, "/cellar/copy", &self::token(&got), &md5)
        .await
        .expect(200);
    let document = wait_for_receipts(&gateway, "/cellar/copy", &self::token(&got), is_done).await;
    assert_eq!(sum(&document, "signed"), 4, "{document}");
}

#[tokio::test(flavor = "multi_thread")]
async fn multipart_object_is_reread_only_for_a_digest_that_is_not_stored() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/cellar"]).await;
    let created = client.send("POST", "/cellar/key?uploads", &[], b"").await;
    let upload = created.expect_upload_id();
    let bytes = content(11 * MIB);
    let mut parts = String::new();
    for (number, part) in (1..).zip(bytes.chunks(6 * MIB)) {
        let target = format!("/cellar/key?partNumber={number}&uploadId={upload}");
        let sent = client.send("PUT", &target, &[], part).await.expect(200);
        let etag = sent.header("etag").unwrap();
        parts.push_str(&format!(
            "<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>"
        ));
    }
    let document = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
    let target = format!("/cellar/key?uploadId={upload}");
    client
        .send("POST", &target, &[], document.as_bytes())
        .await
        .expect(200);
    let got = client.send("GET", "/cellar/key", &[OFFER], b"").await.expect(200);
    let algorithm = got.header("x-ullage-release-digest").unwrap();
    let algorithm = parse_algorithm(algorithm).expect("unknown checksum algorithm");
    let wrong = digest(ChecksumAlgorithm::Sha256, &bytes[..6 * MIB]);
    release(&client, "/cellar/key", &token(&got), &wrong)
        .await
        .expect_error(400, "BadDigest");
    let reads = gateway.agents.reads();
    release(&client, "/cellar/key", &token(&got), &digest(algorithm, &bytes))
        .await
        .expect(200);
    assert_eq!(
        gateway.agents.reads(),
        reads,
        "verifying the offered digest must not read any chunks"
    );
    let document = wait_for_receipts(&gateway, "/cellar/key", &token(&got), is_done).await;
    assert_eq!(sum(&document, "signed"), 22, "{document}");
}

#[tokio::test(flavor = "multi_thread")]
async fn offline_vendor_signs_later_and_false_deletion_receipt_is_detected() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/cellar"]).await;
    let bytes = content(8 * MIB);
    let token = put_and_get_offer(&client, "/cellar/key", &bytes).await;
    let holders = crate::support::metad::holders(&gateway.metad);
    let (offline, dishonest) = (holders[0], holders[1]);
    gateway
        .agents
        .set_deletion_behaviour(offline, DeletionBehaviour::Offline);
    gateway
        .agents
        .set_deletion_behaviour(dishonest, DeletionBehaviour::SignsWithoutDeleting);
    let md5 = digest(ChecksumAlgorithm::Md5, &bytes);
    release(&client, "/cellar/key", &token, &md5).await.expect(200);
    let vendor_entry = |document: &Value, vendor: VendorId| {
        let all = document["vendors"].as_array().unwrap().clone();
        all.into_iter().find(|it| it["vendor"] == vendor.0)
    };
    let only_offline_is_pending = |document: &Value| {
        sum(document, "signed") > 0
            && document["vendors"]
                .as_array()
                .unwrap()
                .iter()
                .all(|it| (it["waiting"] == 0) == (it["vendor"] != offline.0))
    };
    let document = wait_for_receipts(&gateway, "/cellar/key", &token, only_offline_is_pending).await;
    assert_eq!(document["state"], "erasing");
    assert_eq!(
        vendor_entry(&document, offline).unwrap()["asked_again"],
        Value::Null
    );
    assert_eq!(
        vendor_entry(&document, dishonest).unwrap()["asked_again"],
        "still there",
        "{document}"
    );
    gateway
        .agents
        .set_deletion_behaviour(offline, DeletionBehaviour::Honest);
    let document = wait_for_receipts(&gateway, "/cellar/key", &token, is_done).await;
    assert_eq!(
        vendor_entry(&document, offline).unwrap()["asked_again"],
        "gone",
        "{document}"
    );
    assert_eq!(sum(&document, "copies"), 16);
    let metrics = gateway.admin_client().unsigned("GET", "/metrics").await;
    let is_counted = metrics.text().lines().any(|line| {
        line.strip_prefix("ullage_gateway_erased_copies_served_total ")
            .is_some_and(|count| count != "0")
    });
    assert!(
        is_counted,
        "the metric did not count the deleted copies that were still served"
    );
}
