//! Authorization tests: a matrix of operations, principals and resources, with each expected result written
//! by hand.

use super::Gateway;
use super::client::{Client, TestResponse};
use serde_json::json;
use ullage_s3_protocol::checksum::{Checksum, ChecksumAlgorithm};

/// A user policy that allows all actions under one prefix, and listing that prefix.
pub(super) const TEAM_POLICY: &str = r#"{"Version":"2012-10-17","Statement":[
    {"Effect":"Allow","Action":"s3:*","Resource":"arn:aws:s3:::private/team/*"},
    {"Effect":"Allow","Action":"s3:ListBucket","Resource":"arn:aws:s3:::private",
     "Condition":{"StringLike":{"s3:prefix":"team/*"}}}]}"#;

/// A bucket policy with these effects:
/// - Everyone can read `public/`.
/// - Everyone can write to `inbox/` with the `bucket-owner-full-control` ACL, and to `listed/` with any
///   canned ACL.
/// - Only root can access `secret/`.
/// - The user `none` can list `public/`.
const BUCKET_POLICY: &str = r#"{"Version":"2012-10-17","Statement":[
    {"Sid":"read","Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::ruled/public/*"},
    {"Sid":"no","Effect":"Deny","Principal":"*","Action":"s3:*","Resource":"arn:aws:s3:::ruled/secret/*"},
    {"Sid":"inbox","Effect":"Allow","Principal":"*","Action":["s3:PutObject","s3:PutObjectAcl"],
     "Resource":"arn:aws:s3:::ruled/inbox/*",
     "Condition":{"StringEquals":{"s3:x-amz-acl":"bucket-owner-full-control"}}},
    {"Sid":"listed","Effect":"Allow","Principal":"*","Action":["s3:PutObject","s3:PutObjectAcl"],
     "Resource":"arn:aws:s3:::ruled/listed/*","Condition":{"StringLike":{"s3:x-amz-acl":"*"}}},
    {"Sid":"list","Effect":"Allow","Principal":{"AWS":"arn:aws:iam::123456789012:user/none"},
     "Action":"s3:ListBucket","Resource":"arn:aws:s3:::ruled","Condition":{"StringEquals":{"s3:prefix":"public/"}}}]}"#;

/// A policy that applies to no existing object.
pub(super) const NO_OP_POLICY: &str = r#"{"Statement":{"Effect":"Deny","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::private/never"}}"#;

/// A public access block that blocks nothing.
const EMPTY_ACCESS_BLOCK: &str = "<PublicAccessBlockConfiguration></PublicAccessBlockConfiguration>";

const TAGS: &str = "<Tagging><TagSet><Tag><Key>k</Key><Value>v</Value></Tag></TagSet></Tagging>";
const TAGS_MD5: (&str, &str) = ("content-md5", "EbdZDxVT2OADmYhaGBi6mA==");

/// The callers, in the order of the columns of [`MATRIX`].
const PRINCIPALS: [&str; 6] = ["root", "writer", "reader", "team", "none", "anonymous"];

/// The headers of a request in a matrix.
pub type Headers = &'static [(&'static str, &'static str)];

const SIZE: Headers = &[("x-amz-object-attributes", "ObjectSize")];

const ACL: Headers = &[("x-amz-acl", "bucket-owner-full-control")];

/// Each row has the method, the target, the headers, the body and the expected results. In the target, `{}`
/// is the principal and `{upload}` is an upload to `/private/team/parts`. There is one result per principal:
/// `+` success, `-` AccessDenied, `0` not found, `4` InvalidRequest.
const MATRIX: &[(&str, &str, Headers, &str, &str)] = &[
    // A private bucket.
    ("HEAD", "/private", &[], "", "+++---"),
    // A parameter that the operation ignores is not visible to policy conditions.
    ("HEAD", "/private?prefix=team/", &[], "", "+++---"),
    ("GET", "/private/absent?prefix=team/", &[], "", "000---"),
    ("GET", "/private?location", &[], "", "+++---"),
    ("GET", "/private", &[], "", "+++---"),
    ("GET", "/private?prefix=team/", &[], "", "++++--"),
    ("GET", "/private?list-type=2&prefix=team/a", &[], "", "++++--"),
    ("GET", "/private?list-type=2&prefix=t", &[], "", "+++---"),
    ("GET", "/private?uploads", &[], "", "+++---"),
    ("GET", "/private?policy", &[], "", "000---"),
    ("GET", "/private?policyStatus", &[], "", "000---"),
    ("GET", "/private?acl", &[], "", "+++---"),
    ("GET", "/private?ownershipControls", &[], "", "+++---"),
    ("GET", "/private?publicAccessBlock", &[], "", "000---"),
    (
        "PUT",
        "/private?publicAccessBlock",
        &[],
        EMPTY_ACCESS_BLOCK,
        "++----",
    ),
    ("GET", "/private?publicAccessBlock", &[], "", "+++---"),
    ("DELETE", "/private?publicAccessBlock", &[], "", "++----"),
    ("GET", "/private?tagging", &[], "", "000---"),
    ("GET", "/private?cors", &[], "", "000---"),
    ("PUT", "/private?policy", &[], NO_OP_POLICY, "++----"),
    ("GET", "/private?policy", &[], "", "+++---"),
    ("DELETE", "/private?policy", &[], "", "++----"),
    ("PUT", "/private?acl", &[("x-amz-acl", "private")], "", "++----"),
    ("PUT", "/private?tagging", &[TAGS_MD5], TAGS, "++----"),
    ("DELETE", "/private?tagging", &[], "", "++----"),
    ("DELETE", "/private?cors", &[], "", "++----"),
    ("DELETE", "/private?ownershipControls", &[], "", "++----"),
    ("PUT", "/made-{}", &[], "", "++----"),
    ("DELETE", "/made-{}", &[], "", "++0000"),
    // Objects in the private bucket.
    ("GET", "/private/plain", &[], "", "+++---"),
    ("HEAD", "/private/plain", &[], "", "+++---"),
    ("GET", "/private/plain?tagging", &[], "", "+++---"),
    ("GET", "/private/plain?acl", &[], "", "+++---"),
    ("GET", "/private/plain?attributes", SIZE, "", "+++---"),
    ("GET", "/private/team/a?attributes", SIZE, "", "++++--"),
    ("GET", "/private/team/absent?attributes", SIZE, "", "0000--"),
    ("GET", "/private/open", &[], "", "++++++"),
    (
        "GET",
        "/private/open?response-content-type=text/html",
        &[],
        "",
        "+++++4",
    ),
    (
        "HEAD",
        "/private/open?response-content-type=text/html",
        &[],
        "",
        "+++++4",
    ),
    // The ACL allows reading the object, and nothing more.
    ("GET", "/private/open?attributes", SIZE, "", "+++---"),
    ("HEAD", "/private/open", &[], "", "++++++"),
    ("GET", "/private/open?acl", &[], "", "+++---"),
    ("GET", "/private/authenticated", &[], "", "+++++-"),
    ("GET", "/private/team/a", &[], "", "++++--"),
    ("GET", "/private/absent", &[], "", "000---"),
    ("HEAD", "/private/absent", &[], "", "000---"),
    ("GET", "/private/team/absent", &[], "", "0000--"),
    ("GET", "/private/team/absent?tagging", &[], "", "0000--"),
    ("GET", "/private/team/absent?acl", &[], "", "0000--"),
    ("PUT", "/private/team/absent?tagging", &[TAGS_MD5], TAGS, "00-0--"),
    (
        "PUT",
        "/private/team/absent?acl",
        &[("x-amz-acl", "private")],
        "",
        "00-0--",
    ),
    ("PUT", "/private/new", &[], "new", "++----"),
    ("PUT", "/private/team/new", &[], "new", "++-+--"),
    (
        "PUT",
        "/private/team/new",
        &[("x-amz-acl", "public-read")],
        "new",
        "++-+--",
    ),
    (
        "PUT",
        "/private/team/new?acl",
        &[("x-amz-acl", "private")],
        "",
        "++-+--",
    ),
    ("PUT", "/private/team/new?tagging", &[TAGS_MD5], TAGS, "++-+--"),
    ("DELETE", "/private/team/new?tagging", &[], "", "++-+--"),
    ("POST", "/private/new?uploads", &[], "", "++----"),
    ("POST", "/private/team/new?uploads", &[], "", "++-+--"),
    ("DELETE", "/private/team/new", &[], "", "++-+--"),
    ("DELETE", "/private/new", &[], "", "++----"),
    // CopyObject checks both the source and the destination.
    (
        "PUT",
        "/private/copy",
        &[("x-amz-copy-source", "private/plain")],
        "",
        "++----",
    ),
    (
        "PUT",
        "/private/team/copy",
        &[("x-amz-copy-source", "private/plain")],
        "",
        "++----",
    ),
    (
        "PUT",
        "/private/team/copy",
        &[("x-amz-copy-source", "private/team/a")],
        "",
        "++-+--",
    ),
    (
        "PUT",
        "/private/team/copy",
        &[("x-amz-copy-source", "private/open")],
        "",
        "++-+--",
    ),
    (
        "PUT",
        "/private/team/copy",
        &[("x-amz-copy-source", "ruled/public/a")],
        "",
        "++-+--",
    ),
    (
        "PUT",
        "/private/team/copy",
        &[("x-amz-copy-source", "ruled/secret/a")],
        "",
        "+-----",
    ),
    (
        "PUT",
        "/private/team/copy",
        &[("x-amz-copy-source", "/ruled/s%65cret%2Fa")],
        "",
        "+-----",
    ),
    (
        "PUT",
        "/private/team/copy",
        &[("x-amz-copy-source", "private/absent")],
        "",
        "00----",
    ),
    (
        "PUT",
        "/private/new",
        &[("x-amz-copy-source", "private/team/a")],
        "",
        "++----",
    ),
    // So does UploadPartCopy.
    (
        "PUT",
        "/private/team/parts?partNumber=1&uploadId={upload}",
        &[("x-amz-copy-source", "private/team/a")],
        "",
        "++-+--",
    ),
    (
        "PUT",
        "/private/team/parts?partNumber=1&uploadId={upload}",
        &[("x-amz-copy-source", "private/plain")],
        "",
        "++----",
    ),
    (
        "PUT",
        "/private/team/parts?partNumber=1&uploadId={upload}",
        &[("x-amz-copy-source", "private/open")],
        "",
        "++-+--",
    ),
    (
        "PUT",
        "/private/team/parts?partNumber=1&uploadId={upload}",
        &[("x-amz-copy-source", "ruled/public/a")],
        "",
        "++-+--",
    ),
    (
        "PUT",
        "/private/team/parts?partNumber=1&uploadId={upload}",
        &[("x-amz-copy-source", "ruled/secret/a")],
        "",
        "+-----",
    ),
    (
        "PUT",
        "/private/team/parts?partNumber=1&uploadId={upload}",
        &[("x-amz-copy-source", "private/absent")],
        "",
        "00----",
    ),
    (
        "PUT",
        "/private/new?partNumber=1&uploadId={upload}",
        &[("x-amz-copy-source", "private/team/a")],
        "",
        "00----",
    ),
    // A bucket that everyone can list. Its objects have their own ACLs.
    ("GET", "/shown", &[], "", "++++++"),
    ("HEAD", "/shown", &[], "", "++++++"),
    ("GET", "/shown?location", &[], "", "+++---"),
    ("GET", "/shown/plain", &[], "", "+++---"),
    ("GET", "/shown/absent", &[], "", "000000"),
    ("PUT", "/shown/new", &[], "new", "++----"),
    // A bucket that everyone can write to.
    ("PUT", "/drop/{}", &[], "new", "++++++"),
    ("PUT", "/drop/{}", ACL, "new", "++++++"),
    ("GET", "/drop/{}", &[], "", "+++---"),
    ("GET", "/drop", &[], "", "++++++"),
    ("DELETE", "/drop/{}", &[], "", "++++++"),
    // A bucket with ACLs disabled, so the ACLs of its objects are ignored.
    ("GET", "/enforced/open", &[], "", "+++---"),
    // A bucket with a policy.
    ("GET", "/ruled/public/a", &[], "", "++++++"),
    ("GET", "/ruled/public/absent", &[], "", "000---"),
    ("GET", "/ruled/public/a?attributes", SIZE, "", "+++---"),
    ("GET", "/ruled/secret/a?attributes", SIZE, "", "+-----"),
    ("GET", "/ruled/secret/a", &[], "", "+-----"),
    ("HEAD", "/ruled/secret/a", &[], "", "+-----"),
    ("GET", "/ruled/secret/absent", &[], "", "0-----"),
    ("GET", "/ruled?prefix=public/", &[], "", "+++-+-"),
    ("GET", "/ruled?prefix=public/a", &[], "", "+++---"),
    ("PUT", "/ruled/inbox/a", &[], "new", "++----"),
    ("PUT", "/ruled/inbox/a", ACL, "new", "++++++"),
    // An empty header does not specify an ACL.
    ("PUT", "/ruled/listed/{}", ACL, "new", "++++++"),
    ("PUT", "/ruled/listed/{}", &[("x-amz-acl", "")], "new", "++----"),
    ("PUT", "/ruled/secret/new", &[], "new", "+-----"),
    ("PUT", "/ruled/secret/new", ACL, "new", "+-----"),
    ("DELETE", "/ruled/secret/a", &[], "", "+-----"),
];

pub(super) async fn send_as(
    gateway: &Gateway,
    caller: &str,
    method: &str,
    target: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> TestResponse {
    if caller == "anonymous" {
        return anonymous(&gateway.client(), method, target, headers, body.as_bytes()).await;
    }
    let client = match caller {
        "root" => gateway.client(),
        user => Client::new(gateway.s3, "s3", user, "long enough"),
    };
    client.send(method, target, headers, body.as_bytes()).await
}

/// Sends a request without credentials.
pub(super) async fn anonymous(
    client: &Client,
    method: &str,
    target: &str,
    headers: &[(&str, &str)],
    body: &[u8],
) -> TestResponse {
    let mut request = format!(
        "{method} {target} HTTP/1.1\r\nhost: {}\r\ncontent-length: {}\r\n",
        client.address(),
        body.len()
    );
    for (name, value) in headers {
        request += &format!("{name}: {value}\r\n");
    }
    request += "\r\n";
    let bytes = [request.as_bytes(), body].concat();
    client
        .raw(&bytes, method == "HEAD")
        .await
        .expect("expected a response")
}

pub(super) async fn user(gateway: &Gateway, name: &str, policy: serde_json::Value) {
    let new = json!({"name": name, "access_key": name, "secret_key": "long enough", "policy": policy});
    let admin = gateway.admin_client();
    admin
        .send("POST", "/v1/users", &[], new.to_string().as_bytes())
        .await
        .expect(200);
}

pub(super) async fn root(
    gateway: &Gateway,
    method: &str,
    target: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> TestResponse {
    send_as(gateway, "root", method, target, headers, body).await
}

#[tokio::test(flavor = "multi_thread")]
async fn principals_have_exactly_the_permissions_in_the_matrix() {
    let gateway = Gateway::start().await;
    for (name, policy) in [
        ("writer", json!("readwrite")),
        ("reader", json!("readonly")),
        ("team", serde_json::from_str(TEAM_POLICY).unwrap()),
        ("none", json!("none")),
    ] {
        user(&gateway, name, policy).await;
    }
    for (bucket, acl) in [
        ("private", "private"),
        ("shown", "public-read"),
        ("drop", "public-read-write"),
        ("ruled", "private"),
        ("enforced", "private"),
    ] {
        let target = format!("/{bucket}");
        root(&gateway, "PUT", &target, &[("x-amz-acl", acl)], "")
            .await
            .expect(200);
    }
    for (target, acl) in [
        ("/private/plain", "private"),
        ("/private/open", "public-read"),
        ("/private/authenticated", "authenticated-read"),
        ("/private/team/a", "bucket-owner-read"),
        ("/shown/plain", "private"),
        ("/enforced/open", "public-read"),
        ("/ruled/public/a", "private"),
        ("/ruled/secret/a", "private"),
    ] {
        root(&gateway, "PUT", target, &[("x-amz-acl", acl)], "old")
            .await
            .expect(200);
    }
    let enforced = "<OwnershipControls><Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership></Rule></OwnershipControls>";
    root(&gateway, "PUT", "/enforced?ownershipControls", &[], enforced)
        .await
        .expect(200);
    root(&gateway, "PUT", "/ruled?policy", &[], BUCKET_POLICY)
        .await
        .expect(204);
    let initiated = root(&gateway, "POST", "/private/team/parts?uploads", &[], "").await;
    let upload = initiated.expect_upload_id();

    let fill = |target: &str, caller: &str| target.replace("{}", caller).replace("{upload}", &upload);
    let principals: Vec<(usize, &str)> = PRINCIPALS.into_iter().enumerate().collect();
    check_matrix(&gateway, MATRIX, &principals, fill).await;
}

/// Sends each request of a matrix as each principal, and compares the result with that principal's column.
///
/// Each row has the method, the target (expanded by `fill`), the headers, the body, and one result per
/// principal: `+` success, `-` AccessDenied, `0` not found, `4` InvalidRequest.
pub async fn check_matrix(
    gateway: &Gateway,
    matrix: &[(&str, &str, Headers, &str, &str)],
    principals: &[(usize, &str)],
    fill: impl Fn(&str, &str) -> String,
) {
    let mut mismatches = Vec::new();
    for (method, target, headers, body, expected) in matrix {
        assert_eq!(expected.len(), principals.len(), "{target}");
        for (column, caller) in principals {
            let response = send_as(gateway, caller, method, &fill(target, caller), headers, body).await;
            let code = response.element("Code");
            let has_code = |expected_code: &str| *method == "HEAD" || code.as_deref() == Some(expected_code);
            let got = match response.status {
                200..300 => '+',
                403 if has_code("AccessDenied") => '-',
                404 => '0',
                400 if has_code("InvalidRequest") => '4',
                _ => '!',
            };
            if expected.chars().nth(*column) != Some(got) {
                mismatches.push(format!(
                    "{caller}: {method} {target} {headers:?}: got {got}, expected row {expected}: {} {}",
                    response.status,
                    response.text()
                ));
            }
        }
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn delete_objects_authorizes_each_key_separately() {
    let gateway = Gateway::start().await;
    root(&gateway, "PUT", "/private", &[], "").await.expect(200);
    user(&gateway, "team", serde_json::from_str(TEAM_POLICY).unwrap()).await;
    let keys = ["team/a", "b", "team/c", "d"];
    for key in keys {
        root(&gateway, "PUT", &format!("/private/{key}"), &[], "old")
            .await
            .expect(200);
    }
    let objects: String = keys
        .iter()
        .map(|key| format!("<Object><Key>{key}</Key></Object>"))
        .collect();
    let document = format!("<Delete>{objects}</Delete>");
    let sum = Checksum::of(ChecksumAlgorithm::Crc32, document.as_bytes()).to_base64();
    let headers = [("x-amz-checksum-crc32", sum.as_str())];
    let response = send_as(&gateway, "team", "POST", "/private?delete", &headers, &document)
        .await
        .expect(200);
    let keys_in = |element: &str| {
        let parts = response.elements(element);
        let key = |part: &String| {
            part.split("<Key>")
                .nth(1)?
                .split("</Key>")
                .next()
                .map(str::to_owned)
        };
        parts.iter().filter_map(key).collect::<Vec<_>>()
    };
    assert_eq!(keys_in("Deleted"), ["team/a", "team/c"], "{}", response.text());
    assert_eq!(keys_in("Error"), ["b", "d"], "{}", response.text());
    assert_eq!(response.elements("Code"), ["AccessDenied", "AccessDenied"]);
    for (key, status) in [("team/a", 404), ("b", 200), ("team/c", 404), ("d", 200)] {
        root(&gateway, "GET", &format!("/private/{key}"), &[], "")
            .await
            .expect(status);
    }
    let response = send_as(
        &gateway,
        "anonymous",
        "POST",
        "/private?delete",
        &headers,
        &document,
    )
    .await
    .expect(200);
    assert_eq!(response.elements("Code").len(), 4, "{}", response.text());
    root(&gateway, "GET", "/private/b", &[], "").await.expect(200);
}

/// The bucket is checked before the body is read, and before memory is reserved for the body and the
/// response.
#[tokio::test(flavor = "multi_thread")]
async fn missing_bucket_is_reported_before_request_body_is_read() {
    let gateway = Gateway::start().await;
    const MD5: (&str, &str) = ("content-md5", "AAAAAAAAAAAAAAAAAAAAAA==");
    for (method, target) in [("POST", "/absent?delete"), ("PUT", "/absent/k?tagging")] {
        for caller in ["root", "anonymous"] {
            let response = send_as(&gateway, caller, method, target, &[MD5], "no document").await;
            response.expect_error(404, "NoSuchBucket");
        }
    }
}
