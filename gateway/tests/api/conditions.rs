//! Tests of conditional requests, driven by one table of operations, conditions and expected statuses.

use super::Gateway;
use super::client::{Client, TestResponse};
use ullage_s3_protocol::checksum::{Checksum, ChecksumAlgorithm};

const LONG_AGO: &str = "Wed, 21 Oct 2015 07:28:00 GMT";
const FAR_FUTURE: &str = "Fri, 21 Oct 2095 07:28:00 GMT";

/// The operation that a request performs on the key.
#[derive(Clone, Copy, Debug)]
enum Operation {
    Get,
    Head,
    Put,
    CopyTo,
    CopyFrom,
    PartFrom,
    Complete,
    Delete,
}

/// The operations, the conditional headers, the expected status if the key contains `hello`, and the expected
/// status if the key does not exist.
type Row<'a> = (&'a [Operation], &'a [(&'a str, &'a str)], u16, u16);

async fn perform(client: &Client, operation: Operation, key: &str, headers: &[(&str, &str)]) -> TestResponse {
    let target = format!("/first/{key}");
    match operation {
        Operation::Get => client.send("GET", &target, headers, b"").await,
        Operation::Head => client.send("HEAD", &target, headers, b"").await,
        Operation::Put => client.send("PUT", &target, headers, b"hello").await,
        Operation::Delete => client.send("DELETE", &target, headers, b"").await,
        Operation::CopyTo => {
            let headers = [&[("x-amz-copy-source", "first/other")], headers].concat();
            client.send("PUT", &target, &headers, b"").await
        }
        Operation::CopyFrom => copy(client, key, "/first/goal", headers).await,
        Operation::PartFrom => {
            let initiated = client.send("POST", "/first/goal?uploads=", &[], b"").await;
            let upload = initiated.expect_upload_id();
            let part = format!("/first/goal?partNumber=1&uploadId={upload}");
            let response = copy(client, key, &part, headers).await;
            let listed = client
                .send("GET", &format!("/first/goal?uploadId={upload}"), &[], b"")
                .await;
            let parts = usize::from(response.status == 200);
            assert_eq!(listed.expect(200).elements("Part").len(), parts, "{headers:?}");
            response
        }
        Operation::Complete => {
            let initiated = client
                .send("POST", &format!("{target}?uploads="), &[], b"")
                .await
                .expect(200);
            let upload = initiated.element("UploadId").expect("missing UploadId");
            let part = format!("{target}?partNumber=1&uploadId={upload}");
            let part = client.send("PUT", &part, &[], b"hello").await.expect(200);
            let document = format!(
                "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part>\
                 </CompleteMultipartUpload>",
                part.header("etag").expect("missing ETag")
            );
            let whole = format!("{target}?uploadId={upload}");
            let response = client.send("POST", &whole, headers, document.as_bytes()).await;
            if response.status != 200 {
                client.send("DELETE", &whole, &[], b"").await.expect(204);
            }
            response
        }
    }
}

/// Copies `key` to `target`, with `headers` as conditions on the source.
async fn copy(client: &Client, key: &str, target: &str, headers: &[(&str, &str)]) -> TestResponse {
    let source = format!("first/{key}");
    let prefixed = headers
        .iter()
        .map(|(name, value)| (format!("x-amz-copy-source-{name}"), *value));
    let prefixed: Vec<_> = prefixed.collect();
    let mut all = vec![("x-amz-copy-source", source.as_str())];
    all.extend(prefixed.iter().map(|(name, value)| (name.as_str(), *value)));
    client.send("PUT", target, &all, b"").await
}

#[tokio::test(flavor = "multi_thread")]
async fn every_operation_enforces_the_conditions_it_supports() {
    use Operation::{Complete, CopyFrom, CopyTo, Delete, Get, Head, PartFrom, Put};
    let gateway = Gateway::start().await;
    let client = gateway.client();
    client.send("PUT", "/first", &[], b"").await.expect(200);
    client
        .send("PUT", "/first/other", &[], b"other")
        .await
        .expect(200);
    let etag = "\"5d41402abc4b2a76b9719d911017c592\"";
    let bare = "5d41402abc4b2a76b9719d911017c592";
    let weak = "W/\"5d41402abc4b2a76b9719d911017c592\"";
    let list = "\"a\", \"5d41402abc4b2a76b9719d911017c592\"";
    let (reads, writes) = ([Get, Head].as_slice(), [Put, CopyTo, Complete].as_slice());
    let copies = [CopyFrom, PartFrom].as_slice();
    let deletes = [Delete].as_slice();
    let table: &[Row<'_>] = &[
        (reads, &[("if-match", "")], 200, 404),
        (reads, &[("if-match", etag)], 200, 404),
        (reads, &[("if-match", bare)], 200, 404),
        (reads, &[("if-match", list)], 200, 404),
        (reads, &[("if-match", "*")], 200, 404),
        (reads, &[("if-match", weak)], 412, 404),
        (reads, &[("if-match", "\"a\"")], 412, 404),
        (reads, &[("if-none-match", etag)], 304, 404),
        (reads, &[("if-none-match", weak)], 304, 404),
        (reads, &[("if-none-match", list)], 304, 404),
        (reads, &[("if-none-match", "*")], 304, 404),
        (reads, &[("if-none-match", "\"a\"")], 200, 404),
        (reads, &[("if-modified-since", LONG_AGO)], 200, 404),
        (reads, &[("if-modified-since", FAR_FUTURE)], 304, 404),
        (reads, &[("if-unmodified-since", LONG_AGO)], 412, 404),
        (reads, &[("if-unmodified-since", FAR_FUTURE)], 200, 404),
        (
            reads,
            &[("if-match", etag), ("if-unmodified-since", LONG_AGO)],
            200,
            404,
        ),
        (
            reads,
            &[("if-none-match", "\"a\""), ("if-modified-since", FAR_FUTURE)],
            200,
            404,
        ),
        (reads, &[("if-match", "\"a\""), ("if-none-match", etag)], 412, 404),
        (copies, &[("if-match", list)], 200, 404),
        (copies, &[("if-match", "\"a\"")], 412, 404),
        (copies, &[("if-none-match", list)], 412, 404),
        (copies, &[("if-none-match", "\"a\"")], 200, 404),
        (copies, &[("if-modified-since", FAR_FUTURE)], 412, 404),
        (copies, &[("if-modified-since", LONG_AGO)], 200, 404),
        (copies, &[("if-unmodified-since", LONG_AGO)], 412, 404),
        (
            copies,
            &[("if-match", etag), ("if-unmodified-since", LONG_AGO)],
            200,
            404,
        ),
        (
            copies,
            &[("if-none-match", etag), ("if-modified-since", LONG_AGO)],
            412,
            404,
        ),
        (writes, &[("if-match", etag)], 200, 404),
        (writes, &[("if-match", list)], 200, 404),
        (writes, &[("if-match", "*")], 200, 404),
        (writes, &[("if-match", "\"a\"")], 412, 404),
        (writes, &[("if-none-match", "*")], 412, 200),
        (writes, &[("if-match", "")], 200, 200),
        (writes, &[("if-none-match", "")], 200, 200),
        (writes, &[("if-none-match", etag)], 412, 200),
        (writes, &[("if-none-match", weak)], 412, 200),
        (writes, &[("if-none-match", "\"a\"")], 200, 200),
        (
            writes,
            &[("if-match", etag), ("if-none-match", "\"a\"")],
            200,
            404,
        ),
        (writes, &[("if-match", "*"), ("if-none-match", etag)], 412, 404),
        // Date conditions on writes: `If-Modified-Since` applies only to reads, and `If-Unmodified-Since` is
        // not supported.
        (writes, &[("if-modified-since", FAR_FUTURE)], 200, 200),
        (writes, &[("if-unmodified-since", FAR_FUTURE)], 501, 501),
        (deletes, &[("if-match", list)], 204, 404),
        (deletes, &[("if-match", "*")], 204, 404),
        (deletes, &[("if-match", "\"a\"")], 412, 404),
        (deletes, &[("if-none-match", "*")], 501, 501),
        (deletes, &[("x-amz-if-match-size", "5")], 204, 204),
        (deletes, &[("x-amz-if-match-size", "4")], 412, 204),
        (deletes, &[("x-amz-if-match-size", "")], 204, 204),
        (deletes, &[("x-amz-if-match-size", "five")], 400, 400),
        (
            deletes,
            &[("x-amz-if-match-size", "5"), ("if-match", "*")],
            204,
            404,
        ),
        (
            deletes,
            &[("x-amz-if-match-size", "5"), ("if-match", etag)],
            204,
            404,
        ),
        (
            deletes,
            &[("x-amz-if-match-size", "5"), ("if-match", "\"a\"")],
            412,
            404,
        ),
        (
            deletes,
            &[("x-amz-if-match-size", "4"), ("if-match", etag)],
            412,
            404,
        ),
        (
            deletes,
            &[("x-amz-if-match-last-modified-time", LONG_AGO)],
            412,
            204,
        ),
    ];
    for (operations, headers, status_if_present, status_if_absent) in table {
        for operation in *operations {
            client.send("PUT", "/first/key", &[], b"hello").await.expect(200);
            let response = perform(&client, *operation, "key", headers).await;
            assert_eq!(
                response.status,
                *status_if_present,
                "{operation:?} {headers:?}: {}",
                response.text()
            );
            if *status_if_present >= 400 {
                let kept = client.send("GET", "/first/key", &[], b"").await.expect(200);
                assert_eq!(
                    kept.body, b"hello",
                    "{operation:?} {headers:?} failed but changed the object"
                );
            }
            client.send("DELETE", "/first/none", &[], b"").await.expect(204);
            let response = perform(&client, *operation, "none", headers).await;
            assert_eq!(
                response.status,
                *status_if_absent,
                "{operation:?} {headers:?} on a missing key: {}",
                response.text()
            );
        }
    }
}

/// Amazon S3 supports these conditions for directory buckets.
#[tokio::test(flavor = "multi_thread")]
async fn conditional_delete_checks_size_and_modification_time() {
    let gateway = Gateway::start().await;
    let client = gateway.client();
    client.send("PUT", "/first", &[], b"").await.expect(200);
    let put = async || client.send("PUT", "/first/key", &[], b"hello").await.expect(200);
    put().await;
    let by_size = ("x-amz-if-match-size", "5");

    let modified = async |target: &str| {
        let head = client.send("HEAD", target, &[], b"").await.expect(200);
        head.header("last-modified")
            .expect("missing Last-Modified")
            .to_owned()
    };
    let now = modified("/first/key").await;
    let by_time = "x-amz-if-match-last-modified-time";
    for (headers, failed) in [
        ([("x-amz-if-match-size", "4"), (by_time, &*now)], by_time),
        ([by_size, (by_time, LONG_AGO)], by_time),
        (
            [("x-amz-if-match-size", "4"), (by_time, "")],
            "x-amz-if-match-size",
        ),
    ] {
        let rejected = client.send("DELETE", "/first/key", &headers, b"").await;
        rejected.expect_error(412, "PreconditionFailed");
        assert_eq!(rejected.element("Condition").as_deref(), Some(failed));
    }
    client
        .send("DELETE", "/first/key", &[by_size, (by_time, &now)], b"")
        .await
        .expect(204);
    client
        .send("GET", "/first/key", &[], b"")
        .await
        .expect_error(404, "NoSuchKey");

    // DeleteObjects evaluates the conditions of each key separately.
    put().await;
    client
        .send("PUT", "/first/long", &[], b"longer")
        .await
        .expect(200);
    let now = modified("/first/key").await;
    let object = |key: &str, size: u64, time: &str| {
        format!(
            "<Object><Key>{key}</Key><Size>{size}</Size><LastModifiedTime>{time}</LastModifiedTime></Object>"
        )
    };
    let document = format!(
        "<Delete>{}{}{}</Delete>",
        object("key", 5, &now),
        object("long", 5, &modified("/first/long").await),
        object("absent", 5, LONG_AGO)
    );
    let sum = Checksum::of(ChecksumAlgorithm::Crc32, document.as_bytes()).to_base64();
    let headers = [("x-amz-checksum-crc32", sum.as_str())];
    let response = client
        .send("POST", "/first?delete=", &headers, document.as_bytes())
        .await;
    let response = response.expect(200);
    assert_eq!(response.elements("Deleted").len(), 2, "{}", response.text());
    assert_eq!(response.elements("Code"), ["PreconditionFailed"]);
    let remaining = client
        .send("GET", "/first?list-type=2", &[], b"")
        .await
        .expect(200);
    assert_eq!(remaining.elements("Key"), ["long"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn conditional_delete_with_version_id_checks_that_version() {
    let gateway = Gateway::start().await;
    let client = gateway.client();
    client.send("PUT", "/first", &[], b"").await.expect(200);
    let enabled = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    client
        .send("PUT", "/first?versioning=", &[], enabled)
        .await
        .expect(200);
    let mut versions = Vec::new();
    for body in [&b"old"[..], b"newer"] {
        let stored = client.send("PUT", "/first/key", &[], body).await.expect(200);
        versions.push(
            stored
                .header("x-amz-version-id")
                .expect("missing version ID")
                .to_owned(),
        );
    }
    let old = format!("/first/key?versionId={}", versions[0]);
    let rejected = client
        .send("DELETE", &old, &[("x-amz-if-match-size", "5")], b"")
        .await;
    rejected.expect_error(412, "PreconditionFailed");
    client
        .send("DELETE", &old, &[("x-amz-if-match-size", "3")], b"")
        .await
        .expect(204);
    let current = client.send("GET", "/first/key", &[], b"").await.expect(200);
    assert_eq!(current.body, b"newer");
}
