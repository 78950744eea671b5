//! Tests a bucket's default storage class: which writes it applies to, and that it bypasses no restriction.

use super::access::{root, send_as, user};
use super::client::TestResponse;
use super::forms::{FOREVER, Form};
use super::{Gateway, SECRET_KEY};
use serde_json::json;

const CLASS: &str = "x-amz-storage-class";
const OFFSET: &str = "x-amz-write-offset-bytes";
const SETTING: &str = "/first?default-storage-class";

async fn set_default(gateway: &Gateway, class: &str) -> TestResponse {
    let document = format!(
        "<DefaultStorageClassConfiguration xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">\
         <DefaultStorageClass>{class}</DefaultStorageClass></DefaultStorageClassConfiguration>"
    );
    root(gateway, "PUT", SETTING, &[], &document).await
}

async fn assert_default(gateway: &Gateway, class: &str) {
    let got = root(gateway, "GET", SETTING, &[], "").await.expect(200);
    assert_eq!(got.elements("DefaultStorageClass"), [class]);
}

async fn assert_class(gateway: &Gateway, key: &str, class: &str) {
    let got = root(gateway, "GET", &format!("/first/{key}"), &[], "")
        .await
        .expect(200);
    assert_eq!(got.header(CLASS).unwrap_or("STANDARD"), class, "{key}");
}

/// Starts a gateway whose bucket `first` has the `STANDARD` object `old`, and the default class `GLACIER`.
async fn start() -> Gateway {
    let gateway = Gateway::start().await;
    root(&gateway, "PUT", "/first", &[], "").await.expect(200);
    root(&gateway, "PUT", "/first/old", &[], &"x".repeat(200_000))
        .await
        .expect(200);
    set_default(&gateway, "GLACIER").await.expect(200);
    gateway
}

async fn put_multipart(gateway: &Gateway, caller: &str, key: &str) {
    let created = send_as(gateway, caller, "POST", &format!("/first/{key}?uploads"), &[], "").await;
    let upload = format!("/first/{key}?uploadId={}", created.expect_upload_id());
    let part = send_as(
        gateway,
        caller,
        "PUT",
        &format!("{upload}&partNumber=1"),
        &[],
        "x",
    )
    .await;
    let parts = format!(
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part></CompleteMultipartUpload>",
        part.expect(200).header("etag").unwrap()
    );
    send_as(gateway, caller, "POST", &upload, &[], &parts)
        .await
        .expect(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_write_uses_the_default_unless_it_names_a_class() {
    let gateway = start().await;
    assert_default(&gateway, "GLACIER").await;
    let (source, standard) = (("x-amz-copy-source", "first/old"), (CLASS, "STANDARD"));
    for (key, headers, body, class) in [
        ("put", &[][..], "x", "GLACIER"),
        ("named", &[standard], "x", "STANDARD"),
        ("copy", &[source], "", "GLACIER"),
        ("named-copy", &[source, standard], "", "STANDARD"),
        ("appended", &[(OFFSET, "0")], "x", "GLACIER"),
        ("old", &[(OFFSET, "200000")], "x", "STANDARD"),
        ("old", &[source], "", "GLACIER"),
    ] {
        root(&gateway, "PUT", &format!("/first/{key}"), headers, body)
            .await
            .expect(200);
        assert_class(&gateway, key, class).await;
    }
    put_multipart(&gateway, "root", "parts").await;
    assert_class(&gateway, "parts", "GLACIER").await;
    let form = Form::signed(SECRET_KEY, FOREVER, r#"{"bucket": "first"}, {"key": "form"}"#);
    form.with("key", "form")
        .post(&gateway, "/first")
        .await
        .expect(204);
    assert_class(&gateway, "form", "GLACIER").await;

    set_default(&gateway, "STANDARD").await.expect(200);
    assert_default(&gateway, "STANDARD").await;
    assert_class(&gateway, "put", "GLACIER").await;
    root(&gateway, "PUT", "/first/put", &[], "x").await.expect(200);
    assert_class(&gateway, "put", "STANDARD").await;
    gateway.metad.check_invariants();
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_unknown_class_and_keeps_the_default() {
    let gateway = start().await;
    for class in ["glacier", "", &"X".repeat(100)] {
        set_default(&gateway, class)
            .await
            .expect_error(400, "InvalidStorageClass");
    }
    root(
        &gateway,
        "PUT",
        SETTING,
        &[],
        "<DefaultStorageClassConfiguration/>",
    )
    .await
    .expect_error(400, "MalformedXML");
    assert_default(&gateway, "GLACIER").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn admin_api_sets_the_default_class_which_then_cannot_be_deleted() {
    let gateway = Gateway::start().await;
    root(&gateway, "PUT", "/first", &[], "").await.expect(200);
    let admin = gateway.admin_client();
    let rule = json!({"copies": 1, "zones": 0, "device_class": null, "max_price": null, "pieces": 1, "chunk_bytes": 1 << 20});
    admin
        .send("PUT", "/v1/classes/COLD", &[], rule.to_string().as_bytes())
        .await
        .expect(200);
    let policy = r#"{"Statement": {"Effect": "Deny", "Principal": "*", "Action": "s3:PutBucketDefaultStorageClass", "Resource": "arn:aws:s3:::first"}}"#;
    let set_by_admin = async |class: &str| {
        let body = json!({"storage_class": class}).to_string();
        admin.send("PUT", "/v1/buckets/first", &[], body.as_bytes()).await
    };
    set_by_admin("STANDARD").await.expect(200);
    set_default(&gateway, "STANDARD").await.expect(200);
    assert_default(&gateway, "STANDARD").await;

    assert_eq!(
        set_by_admin("COLD").await.expect(200).json()["storage_class"],
        "COLD"
    );
    root(&gateway, "PUT", "/first?policy", &[], policy)
        .await
        .expect(204);
    assert_default(&gateway, "COLD").await;
    let refused = admin.send("DELETE", "/v1/classes/COLD", &[], b"").await.text();
    assert!(
        refused.contains("default storage class of bucket first"),
        "{refused}"
    );
    gateway.metad.check_invariants();
}

#[tokio::test(flavor = "multi_thread")]
async fn policy_conditions_see_the_default() {
    let gateway = start().await;
    let is_glacier = json!({"StringEquals": {"s3:x-amz-storage-class": "GLACIER"}});
    let denied = json!({"Statement": [
        {"Effect": "Allow", "Action": "s3:*", "Resource": "*"},
        {"Effect": "Deny", "Action": "s3:PutObject", "Resource": "*", "Condition": is_glacier}]});
    user(&gateway, "denied", denied).await;
    let source = ("x-amz-copy-source", "first/old");
    for (method, target, headers) in [
        ("PUT", "/first/k", &[][..]),
        ("PUT", "/first/k", &[(OFFSET, "0")]),
        ("PUT", "/first/k", &[source]),
        ("PUT", "/first/k", &[source, (OFFSET, "1")]),
        ("POST", "/first/k?uploads", &[]),
        ("POST", "/first/k?uploads", &[(OFFSET, "1")]),
    ] {
        send_as(&gateway, "denied", method, target, headers, "")
            .await
            .expect_error(403, "AccessDenied");
    }
    send_as(&gateway, "denied", "PUT", "/first/k", &[(CLASS, "STANDARD")], "x")
        .await
        .expect(200);
    send_as(&gateway, "denied", "PUT", "/first/k", &[(OFFSET, "1")], "x")
        .await
        .expect(200);

    let confined = json!({"Statement": {"Effect": "Allow", "Action": "s3:PutObject", "Resource": "*", "Condition": is_glacier}});
    user(&gateway, "confined", confined).await;
    send_as(&gateway, "confined", "PUT", "/first/k", &[], "x")
        .await
        .expect(200);
    put_multipart(&gateway, "confined", "parts").await;
    send_as(
        &gateway,
        "confined",
        "PUT",
        "/first/old",
        &[(OFFSET, "200000")],
        "x",
    )
    .await
    .expect_error(403, "AccessDenied");
}

#[tokio::test(flavor = "multi_thread")]
async fn default_does_not_use_a_reservation_for_another_class() {
    let gateway = start().await;
    let reserved = root(
        &gateway,
        "POST",
        "/?ullage-reservation&size=16MiB&for=1d",
        &[],
        "",
    )
    .await;
    let id = reserved.expect(200).element("Id").unwrap();
    let headers = [("x-ullage-reservation", id.as_str())];
    root(&gateway, "PUT", "/first/k", &headers, &"x".repeat(200_000))
        .await
        .expect_error(400, "InvalidStorageClass");
}

#[tokio::test(flavor = "multi_thread")]
async fn upload_must_be_retried_if_the_default_changes_meanwhile() {
    let gateway = start().await;
    let client = gateway.client();
    let mut connection = client.connect().await;
    let head = client.head("PUT", "/first/k", &[("expect", "100-continue")], 4);
    connection.send(head.as_bytes()).await;
    assert!(connection.read_some().await.starts_with(b"HTTP/1.1 100"));
    set_default(&gateway, "STANDARD_IA").await.expect(200);
    connection.send(b"late").await;
    connection
        .response(false)
        .await
        .unwrap()
        .expect_error(503, "ServiceUnavailable");
    root(&gateway, "GET", "/first/k", &[], "").await.expect(404);
    gateway.metad.check_invariants();
}
