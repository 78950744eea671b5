//! Tests of basic bucket, object, listing and delete operations.

use super::Gateway;
use crate::support::metad::MetadFaults;
use ullage_model::namespace::request::Actor;
use ullage_model::namespace::rows::{BucketAccess, ROOT_USER};

#[tokio::test(flavor = "multi_thread")]
async fn objects_round_trip_with_their_headers() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/first"]).await;
    let headers = [
        ("content-type", "text/odd"),
        ("x-amz-meta-cask", "12"),
        ("x-amz-storage-class", "SINGLE"),
    ];
    let stored = client
        .send("PUT", "/first/a%20b", &headers, b"hello")
        .await
        .expect(200);
    assert_eq!(
        stored.header("etag"),
        Some("\"5d41402abc4b2a76b9719d911017c592\"")
    );
    assert_eq!(stored.header("x-amz-server-side-encryption"), Some("AES256"));
    assert!(
        stored.header("x-amz-checksum-crc64nvme").is_some(),
        "a checksum should be computed if the client sends none"
    );

    let got = client
        .send("GET", "/first/a%20b", &[("x-amz-checksum-mode", "ENABLED")], b"")
        .await
        .expect(200);
    assert_eq!(got.body, b"hello");
    for (name, value) in [
        ("content-type", "text/odd"),
        ("x-amz-meta-cask", "12"),
        ("x-amz-storage-class", "SINGLE"),
        ("accept-ranges", "bytes"),
        ("content-length", "5"),
    ] {
        assert_eq!(got.header(name), Some(value), "{name}");
    }
    assert_eq!(
        got.header("x-amz-checksum-crc64nvme"),
        stored.header("x-amz-checksum-crc64nvme")
    );
    let head = client.send("HEAD", "/first/a%20b", &[], b"").await.expect(200);
    assert_eq!((head.header("content-length"), head.body.len()), (Some("5"), 0));

    let part = client
        .send("GET", "/first/a%20b", &[("range", "bytes=1-3")], b"")
        .await
        .expect(206);
    assert_eq!(
        (part.body.as_slice(), part.header("content-range")),
        (&b"ell"[..], Some("bytes 1-3/5"))
    );
    let beyond = client
        .send("GET", "/first/a%20b", &[("range", "bytes=9-")], b"")
        .await;
    beyond.expect_error(416, "InvalidRange");
    let etag = stored.header("etag").expect("missing ETag").to_owned();
    let same = client
        .send("GET", "/first/a%20b", &[("if-none-match", &etag)], b"")
        .await
        .expect(304);
    assert_eq!((same.header("etag"), same.body.len()), (Some(etag.as_str()), 0));
    let other = [("if-range", "\"other\""), ("range", "bytes=1-3")];
    assert_eq!(
        client
            .send("GET", "/first/a%20b", &other, b"")
            .await
            .expect(200)
            .body,
        b"hello"
    );

    client
        .send("GET", "/first/none", &[], b"")
        .await
        .expect_error(404, "NoSuchKey");
    client
        .send("GET", "/nowhere/none", &[], b"")
        .await
        .expect_error(404, "NoSuchBucket");
    let class = [("x-amz-storage-class", "FROZEN")];
    client
        .send("PUT", "/first/x", &class, b"1")
        .await
        .expect_error(400, "InvalidStorageClass");
    client.send("PUT", "/first/empty", &[], b"").await.expect(200);
    assert!(
        client
            .send("GET", "/first/empty", &[], b"")
            .await
            .expect(200)
            .body
            .is_empty()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn buckets_support_virtual_hosted_style_requests() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/first"]).await;
    let virtual_host = client.at_host("first.s3.test");
    virtual_host.send("PUT", "/a/b", &[], b"hello").await.expect(200);
    assert_eq!(
        client.send("GET", "/first/a/b", &[], b"").await.expect(200).body,
        b"hello"
    );
    let list = virtual_host
        .send("GET", "/?list-type=2", &[], b"")
        .await
        .expect(200);
    assert_eq!(list.elements("Key"), ["a/b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn create_bucket_retries_when_settings_change_meanwhile() {
    let gateway = Gateway::start().await;
    let stale = |stale_creates| MetadFaults {
        stale_creates,
        ..MetadFaults::default()
    };
    gateway.metad.set_faults(stale(2));
    let client = gateway.client();
    client.send("PUT", "/settled", &[], b"").await.expect(200);
    gateway.metad.set_faults(stale(1000));
    let never = client.send("PUT", "/unsettled", &[], b"").await;
    never.expect_error(409, "OperationAborted");
}

#[tokio::test(flavor = "multi_thread")]
async fn write_conditions_are_evaluated_atomically_with_write() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/first"]).await;
    let absent = [("if-none-match", "*")];
    client
        .send("PUT", "/first/once", &absent, b"one")
        .await
        .expect(200);
    let late = client.send("PUT", "/first/once", &absent, b"two").await;
    late.expect_error(412, "PreconditionFailed");
    assert_eq!(late.element("Condition").as_deref(), Some("If-None-Match"));
    let other = [("if-match", "\"00000000000000000000000000000000\"")];
    client
        .send("PUT", "/first/once", &other, b"two")
        .await
        .expect_error(412, "PreconditionFailed");
    let missing = client.send("PUT", "/first/missing", &other, b"two").await;
    missing.expect_error(404, "NoSuchKey");
    assert_eq!(missing.element("Key").as_deref(), Some("missing"));
    client
        .send("DELETE", "/first/once", &other, b"")
        .await
        .expect_error(412, "PreconditionFailed");
    assert_eq!(
        client.send("GET", "/first/once", &[], b"").await.expect(200).body,
        b"one"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn buckets_can_be_created_listed_and_deleted() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/first"]).await;
    client.send("PUT", "/first", &[], b"").await.expect(200);
    client.send("PUT", "/second", &[], b"").await.expect(200);
    let elsewhere = b"<CreateBucketConfiguration><LocationConstraint>mars-1</LocationConstraint></CreateBucketConfiguration>";
    let rejected = client.send("PUT", "/third", &[], elsewhere).await;
    rejected.expect_error(400, "InvalidLocationConstraint");
    let all = client.send("GET", "/", &[], b"").await.expect(200);
    assert_eq!(all.elements("Name"), ["first", "second"]);
    let page = client.send("GET", "/?max-buckets=1", &[], b"").await.expect(200);
    assert_eq!(page.elements("Name"), ["first"]);
    let token = page
        .element("ContinuationToken")
        .expect("missing ContinuationToken");
    let page = client
        .send(
            "GET",
            &format!("/?continuation-token={token}&max-buckets=1"),
            &[],
            b"",
        )
        .await;
    assert_eq!(page.expect(200).elements("Name"), ["second"]);
    let head = client.send("HEAD", "/first", &[], b"").await.expect(200);
    assert_eq!(head.header("x-amz-bucket-region"), Some(super::REGION));
    let owner = [("x-amz-expected-bucket-owner", "123456789012")];
    assert_eq!(client.send("HEAD", "/first", &owner, b"").await.status, 403);
    client.send("PUT", "/first/kept", &[], b"x").await.expect(200);
    let not_empty = client.send("DELETE", "/first", &[], b"").await;
    not_empty.expect_error(409, "BucketNotEmpty");
    assert_eq!(not_empty.element("BucketName").as_deref(), Some("first"));
    client.send("DELETE", "/second", &[], b"").await.expect(204);
    client
        .send("DELETE", "/second", &[], b"")
        .await
        .expect_error(404, "NoSuchBucket");
    client
        .send("GET", "/second?list-type=2", &[], b"")
        .await
        .expect_error(404, "NoSuchBucket");
}

#[tokio::test(flavor = "multi_thread")]
async fn listings_paginate_group_by_delimiter_and_reflect_deletes() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/first"]).await;
    for key in ["a/1", "a/2", "b", "c/1", "d"] {
        client
            .send("PUT", &format!("/first/{key}"), &[], b"x")
            .await
            .expect(200);
    }
    let (mut keys, mut prefixes, mut token) = (Vec::new(), Vec::new(), None::<String>);
    for _ in 0..10 {
        let mut target = String::from("/first?");
        if let Some(token) = &token {
            target += &format!("continuation-token={token}&");
        }
        target += "delimiter=%2F&list-type=2&max-keys=1";
        let page = client.send("GET", &target, &[], b"").await.expect(200);
        assert_eq!(page.element("KeyCount").as_deref(), Some("1"));
        keys.extend(page.elements("Key"));
        prefixes.extend(
            page.elements("Prefix")
                .into_iter()
                .filter(|prefix| !prefix.is_empty()),
        );
        token = page.element("NextContinuationToken");
        assert_eq!(
            page.element("IsTruncated").as_deref(),
            Some(if token.is_some() { "true" } else { "false" })
        );
        if token.is_none() {
            break;
        }
    }
    assert_eq!(
        (keys, prefixes),
        (vec!["b".into(), "d".into()], vec!["a/".to_owned(), "c/".into()])
    );
    let none = client
        .send("GET", "/first?list-type=2&max-keys=0", &[], b"")
        .await
        .expect(200);
    assert_eq!(
        (none.elements("Key").len(), none.element("IsTruncated").as_deref()),
        (0, Some("false"))
    );
    let old = client
        .send("GET", "/first?delimiter=%2F&max-keys=2", &[], b"")
        .await
        .expect(200);
    assert_eq!(old.element("NextMarker").as_deref(), Some("b"));

    let document = b"<Delete><Object><Key>a/1</Key></Object><Object><Key>none</Key></Object>\
        <Object><Key>b</Key><ETag>\"00\"</ETag></Object></Delete>";
    let checksum = [("x-amz-checksum-crc32", crc32(document))];
    let checksum = [(checksum[0].0, checksum[0].1.as_str())];
    let deleted = client
        .send("POST", "/first?delete=", &checksum, document)
        .await
        .expect(200);
    assert_eq!(deleted.elements("Key"), ["a/1", "none", "b"]);
    assert_eq!(deleted.elements("Code"), ["PreconditionFailed"]);
    client.send("DELETE", "/first/d", &[], b"").await.expect(204);
    client.send("DELETE", "/first/d", &[], b"").await.expect(204);
    let remaining = client
        .send("GET", "/first?list-type=2", &[], b"")
        .await
        .expect(200);
    assert_eq!(remaining.elements("Key"), ["a/2", "b", "c/1"]);
}

fn crc32(bytes: &[u8]) -> String {
    use ullage_s3_protocol::checksum::{Checksum, ChecksumAlgorithm};
    Checksum::of(ChecksumAlgorithm::Crc32, bytes).to_base64()
}

#[tokio::test(flavor = "multi_thread")]
async fn multipart_uploads_can_be_created_completed_and_aborted() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/first"]).await;
    let initiated = client
        .send("POST", "/first/parts?uploads=", &[], b"")
        .await
        .expect(200);
    let upload = initiated.element("UploadId").expect("missing UploadId");
    assert_eq!(upload.len(), 32);
    let part = client
        .send(
            "PUT",
            &format!("/first/parts?partNumber=1&uploadId={upload}"),
            &[],
            b"",
        )
        .await;
    let etag = part.expect(200).header("etag").expect("missing ETag").to_owned();
    let target = format!("/first/parts?uploadId={upload}");
    let document = |etag: &str| {
        format!(
            "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part></CompleteMultipartUpload>"
        )
    };
    let unknown = client
        .send("POST", &target, &[], document("\"x\"").as_bytes())
        .await;
    unknown.expect_error(400, "InvalidPart");
    let size = [("x-amz-mp-object-size", "7")];
    let wrong = client
        .send("POST", &target, &size, document(&etag).as_bytes())
        .await;
    wrong.expect_error(400, "InvalidRequest");
    let done = client
        .send("POST", &target, &[], document(&etag).as_bytes())
        .await
        .expect(200);
    assert!(
        done.element("ETag").is_some_and(|etag| etag.contains("-1")),
        "{}",
        done.text()
    );
    let at = |host: &str| Some(format!("http://{host}/first/parts"));
    assert_eq!(done.element("Location"), at(&gateway.s3.to_string()));
    let again = client
        .send("POST", &target, &[], document(&etag).as_bytes())
        .await
        .expect(200);
    assert_eq!(again.element("ETag"), done.element("ETag"));
    client
        .send("DELETE", &target, &[], b"")
        .await
        .expect_error(404, "NoSuchUpload");
    assert_eq!(client.send("GET", "/first/parts", &[], b"").await.status, 200);

    let initiated = client
        .send("POST", "/first/given-up?uploads=", &[], b"")
        .await
        .expect(200);
    let target = format!(
        "/first/given-up?uploadId={}",
        initiated.element("UploadId").expect("missing UploadId")
    );
    client.send("DELETE", &target, &[], b"").await.expect(204);
    client
        .send("DELETE", &target, &[], b"")
        .await
        .expect_error(404, "NoSuchUpload");
    let guessed = client
        .send("DELETE", "/first/given-up?uploadId=1", &[], b"")
        .await;
    guessed.expect_error(404, "NoSuchUpload");
}

const MIB: usize = 1 << 20;

fn content(bytes: usize) -> Vec<u8> {
    (0..bytes).map(|at| (at / 7 % 251) as u8).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_with_many_chunks_or_parts_round_trip() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/first"]).await;
    let body = content(9 * MIB + 77);
    client.send("PUT", "/first/large", &[], &body).await.expect(200);
    assert!(
        client
            .send("GET", "/first/large", &[], b"")
            .await
            .expect(200)
            .body
            == body
    );
    let range = [("range", "bytes=1048570-5242890")];
    let part = client.send("GET", "/first/large", &range, b"").await.expect(206);
    assert!(part.body == body[1_048_570..=5_242_890]);

    let algorithm = [("x-amz-checksum-algorithm", "CRC32")];
    let initiated = client
        .send("POST", "/first/parts?uploads=", &algorithm, b"")
        .await
        .expect(200);
    let upload = initiated.element("UploadId").expect("missing UploadId");
    let mut listed = String::new();
    for (index, part) in body.chunks(5 * MIB).enumerate() {
        let number = index + 1;
        let target = format!("/first/parts?partNumber={number}&uploadId={upload}");
        let checksum = crc32(part);
        let sent = [("x-amz-checksum-crc32", checksum.as_str())];
        let stored = client.send("PUT", &target, &sent, part).await.expect(200);
        let etag = stored.header("etag").expect("missing ETag");
        assert_eq!(stored.header("x-amz-checksum-crc32"), Some(checksum.as_str()));
        listed += &format!(
            "<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag><ChecksumCRC32>{checksum}</ChecksumCRC32></Part>"
        );
    }
    let document = format!("<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>");
    let target = format!("/first/parts?uploadId={upload}");
    let size = [("x-amz-mp-object-size", "9437261")];
    let done = client
        .send("POST", &target, &size, document.as_bytes())
        .await
        .expect(200);
    assert_eq!(done.element("ChecksumType").as_deref(), Some("COMPOSITE"));
    assert!(
        done.element("ChecksumCRC32")
            .is_some_and(|value| value.ends_with("-2")),
        "{}",
        done.text()
    );
    let got = client
        .send("GET", "/first/parts", &[("x-amz-checksum-mode", "ENABLED")], b"")
        .await
        .expect(200);
    assert!(got.body == body);
    assert_eq!(
        got.header("x-amz-checksum-crc32"),
        done.element("ChecksumCRC32").as_deref()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_data_causes_error_or_closed_connection_never_short_response() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/first"]).await;
    // Several times the size of the read-ahead window and the socket buffers.
    let body = content(32 * MIB);
    client.send("PUT", "/first/large", &[], &body).await.expect(200);
    client
        .send("PUT", "/first/one-frame", &[], &body[..10_000])
        .await
        .expect(200);
    let mut connection = client.connect().await;
    connection
        .send(client.head("GET", "/first/large", &[], 0).as_bytes())
        .await;
    let mut received = connection.read_some().await;
    for vendor in gateway.agents.vendors() {
        gateway.agents.damage_all(vendor);
    }
    received.extend(connection.read_to_end().await);
    let text = String::from_utf8_lossy(&received[..received.len().min(2000)]).into_owned();
    assert!(text.starts_with("HTTP/1.1 200"), "{text}");
    let start = received
        .windows(4)
        .position(|window| window == b"\r\n\r\n")
        .expect("missing response head")
        + 4;
    let sent = &received[start..];
    assert!(
        sent.len() < body.len(),
        "the response should be cut off, but {} bytes arrived",
        sent.len()
    );
    assert!(
        *sent == body[..sent.len()],
        "all bytes that arrived should be correct"
    );
    let none = client.send("GET", "/first/one-frame", &[], b"").await;
    none.expect_error(500, "InternalError");
}

#[tokio::test(flavor = "multi_thread")]
async fn expect_100_continue_with_empty_body_closes_connection() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/first"]).await;
    let expect = [("expect", "100-continue")];
    let mut connection = client.connect().await;
    let head = client.head("PUT", "/first/full", &expect, 4);
    connection.send(head.as_bytes()).await;
    assert_eq!(connection.read_some().await, b"HTTP/1.1 100 Continue\r\n\r\n");
    connection.send(b"four").await;
    let stored = connection
        .response(false)
        .await
        .expect("expected a response")
        .expect(200);
    assert_eq!(
        stored.header("connection"),
        None,
        "the connection should stay open after 100 Continue"
    );
    let head = client.head("PUT", "/first/empty", &expect, 0);
    connection.send(head.as_bytes()).await;
    let stored = connection
        .response(false)
        .await
        .expect("expected a response")
        .expect(200);
    assert_eq!((stored.interim, stored.header("connection")), (0, Some("close")));
    assert!(connection.is_closed().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn content_encoding_is_returned_as_sent_except_for_aws_chunked() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/first"]).await;
    let plain = [("content-encoding", "deflate, gzip")];
    client
        .send("PUT", "/first/plain", &plain, b"hello")
        .await
        .expect(200);
    let crc32 = crc32(b"hello");
    let chunked = [
        ("content-encoding", "deflate, gzip, aws-chunked"),
        ("x-amz-content-sha256", "STREAMING-UNSIGNED-PAYLOAD-TRAILER"),
        ("x-amz-decoded-content-length", "5"),
        ("x-amz-trailer", "x-amz-checksum-crc32"),
    ];
    let body = format!("5\r\nhello\r\n0\r\nx-amz-checksum-crc32:{crc32}\r\n\r\n");
    let stored = client
        .send("PUT", "/first/chunked", &chunked, body.as_bytes())
        .await;
    stored.expect(200);
    for target in ["/first/plain", "/first/chunked"] {
        let got = client.send("GET", target, &[], b"").await.expect(200);
        assert_eq!(got.header("content-encoding"), Some("deflate, gzip"), "{target}");
        assert_eq!(got.body, b"hello", "{target}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn non_ascii_metadata_is_returned_in_encoding_that_all_clients_can_read() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/first"]).await;
    let headers = [("x-amz-meta-name", "Müller"), ("x-amz-meta-cask", "No. 12")];
    client
        .send("PUT", "/first/key", &headers, b"hello")
        .await
        .expect(200);
    let copy = [("x-amz-copy-source", "first/key")];
    client.send("PUT", "/first/copy", &copy, b"").await.expect(200);
    for (method, target) in [
        ("GET", "/first/key"),
        ("HEAD", "/first/key"),
        ("HEAD", "/first/copy"),
    ] {
        let got = client.send(method, target, &[], b"").await.expect(200);
        assert_eq!(got.header("x-amz-meta-name"), Some("=?UTF-8?B?TcO8bGxlcg==?="));
        assert_eq!(got.header("x-amz-meta-cask"), Some("No. 12"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn name_that_is_invalid_for_new_buckets_still_works_for_existing_bucket() {
    let gateway = Gateway::start().await;
    let client = gateway.client();
    let expect_invalid_name = async |name: &str| {
        let target = format!("/{}", name.replace(':', "%3A"));
        let response = client.send("PUT", &target, &[], b"").await;
        response.expect_error(400, "InvalidBucketName");
        assert_eq!(response.element("BucketName").as_deref(), Some(name));
    };
    expect_invalid_name("tenant:bucket").await;
    let root = Actor {
        user: ROOT_USER,
        settings_version: 0,
    };
    for name in ["foo-.bar", "foo.-bar"] {
        expect_invalid_name(name).await;
        let (bucket, key) = (format!("/{name}"), format!("/{name}/key"));
        let absent = client.send("GET", &bucket, &[], b"").await;
        absent.expect_error(404, "NoSuchBucket");

        // Release 0.1.0 accepted such names.
        let created = gateway
            .store
            .create_bucket(root, name, super::REGION, BucketAccess::default());
        created.await.expect("failed to create the bucket");
        client.send("PUT", &bucket, &[], b"").await.expect(200);
        client.send("PUT", &key, &[], b"hello").await.expect(200);
        let copy = [("x-amz-copy-source", &key[1..])];
        client
            .send("PUT", &format!("{key}2"), &copy, b"")
            .await
            .expect(200);
        let listed = client.send("GET", &bucket, &[], b"").await.expect(200);
        assert_eq!(listed.elements("Key"), ["key", "key2"]);
        client.send("DELETE", &key, &[], b"").await.expect(204);
        client
            .send("DELETE", &format!("{key}2"), &[], b"")
            .await
            .expect(204);
        client.send("DELETE", &bucket, &[], b"").await.expect(204);
        expect_invalid_name(name).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sse_s3_header_is_accepted_only_on_writes() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/first"]).await;
    for (method, status) in [("PUT", 200), ("GET", 400), ("HEAD", 400)] {
        client
            .send(
                method,
                "/first/key",
                &[("x-amz-server-side-encryption", "AES256")],
                b"",
            )
            .await
            .expect(status);
    }
}

/// Clients send headers that S3 does not define, or defines for other operations. For example, the Java SDK
/// requests a trailer with every read.
#[tokio::test(flavor = "multi_thread")]
async fn irrelevant_headers_are_ignored_but_meaningful_ones_never_are() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/first"]).await;
    let (put, target) = (("x-amz-foo", "bar"), "/first/key");
    client.send("PUT", target, &[put], b"hello").await.expect(200);
    for (method, target, header, status) in [
        ("GET", target, ("x-amz-te", "append-md5"), 200),
        ("GET", target, ("x-amz-meta-name", "a"), 200),
        ("HEAD", target, ("x-amz-object-lock-mode", "GOVERNANCE"), 200),
        (
            "GET",
            "/first?list-type=2",
            ("x-amz-optional-object-attributes", "RestoreStatus"),
            200,
        ),
        ("GET", "/first?versioning", ("if-none-match", "*"), 200),
        (
            "GET",
            target,
            ("x-amz-server-side-encryption-customer-algorithm", "AES256"),
            400,
        ),
        ("PUT", target, ("x-amz-object-lock-mode", "GOVERNANCE"), 400),
        ("PUT", target, ("x-amz-object-lock-legal-hold", "ON"), 400),
        ("PUT", target, ("x-amz-write-offset-bytes", "4"), 400),
        ("DELETE", target, ("x-amz-if-match-size", "four"), 400),
        ("DELETE", "/first", ("if-match", "*"), 501),
    ] {
        let response = client.send(method, target, &[header], b"").await;
        assert_eq!(
            response.status,
            status,
            "{method} {target} {header:?}: {}",
            response.text()
        );
    }
    let kept = client.send("GET", target, &[], b"").await.expect(200);
    assert_eq!(kept.body, b"hello");
    assert_eq!(kept.header("x-amz-foo"), None);
    let bypass = ("x-amz-bypass-governance-retention", "true");
    client.send("DELETE", target, &[bypass], b"").await.expect(204);
}
