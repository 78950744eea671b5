//! Tests of server-side copies.

use super::Gateway;
use super::client::{Client, TestResponse};
use crate::support::metad::MetadFaults;

async fn copy(client: &Client, target: &str, source: &str, headers: &[(&str, &str)]) -> TestResponse {
    let headers = [&[("x-amz-copy-source", source)], headers].concat();
    client.send("PUT", target, &headers, b"").await
}

/// Returns the text of an element, with `&quot;` unescaped.
fn unescaped(response: &TestResponse, name: &str) -> Option<String> {
    response.element(name).map(|text| text.replace("&quot;", "\""))
}

async fn body(client: &Client, target: &str) -> Vec<u8> {
    client.send("GET", target, &[], b"").await.expect(200).body
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_is_identical_to_source_and_outlives_it() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/from", "/goal"]).await;
    let headers = [("content-type", "text/odd"), ("x-amz-meta-cask", "12")];
    // These lengths cover both inline objects and objects stored on vendors.
    for length in [0, 5, 100_000, 9 << 20] {
        let bytes: Vec<u8> = (0..length).map(|at: usize| (at % 251) as u8).collect();
        let stored = client
            .send("PUT", "/from/a%20b", &headers, &bytes)
            .await
            .expect(200);
        let copied = copy(&client, "/goal/copy", "/from/a%20b", &[]).await.expect(200);
        assert_eq!(
            unescaped(&copied, "ETag"),
            stored.header("etag").map(str::to_owned)
        );
        assert!(
            copied
                .element("LastModified")
                .is_some_and(|time| time.ends_with('Z'))
        );
        assert_eq!(
            copied.element("ChecksumCRC64NVME").as_deref(),
            stored.header("x-amz-checksum-crc64nvme")
        );
        client.send("DELETE", "/from/a%20b", &[], b"").await.expect(204);
        let got = client.send("GET", "/goal/copy", &[], b"").await.expect(200);
        assert!(got.body == bytes, "{length} bytes");
        for (name, value) in headers {
            assert_eq!(got.header(name), Some(value), "{name}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn replace_directive_replaces_headers_and_is_required_for_self_copy() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/from", "/goal"]).await;
    let old = [("x-amz-meta-cask", "12"), ("content-type", "text/old")];
    client.send("PUT", "/from/key", &old, b"hello").await.expect(200);
    copy(&client, "/from/key", "from/key", &[])
        .await
        .expect_error(400, "InvalidRequest");
    let new = [
        ("x-amz-metadata-directive", "REPLACE"),
        ("x-amz-meta-colour", "red"),
        ("content-type", "text/new"),
    ];
    for target in ["/goal/key", "/from/key"] {
        copy(&client, target, "from/key", &new).await.expect(200);
        let got = client.send("GET", target, &[], b"").await.expect(200);
        assert_eq!(got.body, b"hello");
        assert_eq!(got.header("x-amz-meta-colour"), Some("red"));
        assert_eq!(
            (got.header("x-amz-meta-cask"), got.header("content-type")),
            (None, Some("text/new"))
        );
    }
    let list = client
        .send("GET", "/from?list-type=2", &[], b"")
        .await
        .expect(200);
    assert_eq!(list.elements("Key"), ["key"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_to_another_class_rewrites_the_data() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/from", "/goal"]).await;
    let bytes: Vec<u8> = (0..5 << 20).map(|at: usize| (at % 241) as u8).collect();
    let stored = client.send("PUT", "/from/key", &[], &bytes).await.expect(200);
    let class = [("x-amz-storage-class", "SINGLE")];
    let before = gateway.agents.vendors().len();
    let copied = copy(&client, "/goal/key", "from/key", &class).await.expect(200);
    assert_eq!(
        unescaped(&copied, "ETag"),
        stored.header("etag").map(str::to_owned)
    );
    assert_eq!(gateway.agents.vendors().len(), before);
    client.send("DELETE", "/from/key", &[], b"").await.expect(204);
    let got = client.send("GET", "/goal/key", &[], b"").await.expect(200);
    assert!(got.body == bytes);
    assert_eq!(got.header("x-amz-storage-class"), Some("SINGLE"));
    // Copy it back. A request without a storage class selects STANDARD.
    copy(
        &client,
        "/goal/key",
        "goal/key",
        &[("x-amz-metadata-directive", "REPLACE")],
    )
    .await
    .expect(200);
    let back = client.send("GET", "/goal/key", &[], b"").await.expect(200);
    assert!(back.body == bytes && back.header("x-amz-storage-class").is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_has_requested_checksum() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/from", "/goal"]).await;
    let class = ("x-amz-storage-class", "SINGLE");
    for length in [0, 5, 5 << 20] {
        let bytes = vec![7; length];
        client.send("PUT", "/from/key", &[], &bytes).await.expect(200);
        for algorithm in ["CRC32", "CRC32C", "CRC64NVME", "SHA1", "SHA256"] {
            let header = format!("x-amz-checksum-{}", algorithm.to_lowercase());
            let requested = ("x-amz-checksum-algorithm", algorithm);
            for headers in [vec![requested], vec![requested, class]] {
                let copied = copy(&client, "/goal/key", "from/key", &headers).await.expect(200);
                let element = copied.element(&format!("Checksum{algorithm}"));
                assert!(element.is_some(), "{algorithm}: {}", copied.text());
                assert_eq!(copied.element("ChecksumType").as_deref(), Some("FULL_OBJECT"));
                let mode = [("x-amz-checksum-mode", "ENABLED")];
                let got = client.send("GET", "/goal/key", &mode, b"").await.expect(200);
                assert!(got.body == bytes);
                assert_eq!(got.header(&header), element.as_deref());
                // The gateway verifies checksums that clients send, so a successful PUT proves that the value
                // is correct.
                let sent = [(header.as_str(), element.as_deref().unwrap_or_default())];
                client.send("PUT", "/goal/same", &sent, &bytes).await.expect(200);
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_enforces_source_and_destination_conditions() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/from", "/goal"]).await;
    let stored = client.send("PUT", "/from/key", &[], b"hello").await.expect(200);
    let etag = stored.header("etag").expect("missing ETag").to_owned();
    for (header, value, status) in [
        ("x-amz-copy-source-if-match", etag.as_str(), 200),
        ("x-amz-copy-source-if-match", "\"other\"", 412),
        ("x-amz-copy-source-if-none-match", etag.as_str(), 412),
        ("x-amz-copy-source-if-none-match", "\"other\"", 200),
        ("if-none-match", "*", 412),
        ("if-match", etag.as_str(), 200),
        ("if-match", "\"other\"", 412),
    ] {
        let response = copy(&client, "/goal/key", "from/key", &[(header, value)]).await;
        assert_eq!(response.status, status, "{header}: {value}: {}", response.text());
    }
    copy(&client, "/goal/new", "from/key", &[("if-none-match", "*")])
        .await
        .expect(200);
    assert_eq!(body(&client, "/goal/new").await, b"hello");
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_copies_are_rejected_with_s3_error_codes() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/from", "/goal"]).await;
    client.send("PUT", "/from/key", &[], b"hello").await.expect(200);
    for (source, headers, status, code) in [
        ("from/none", &[][..], 404, "NoSuchKey"),
        ("nowhere/key", &[], 404, "NoSuchBucket"),
        ("from/key?versionId=abc", &[], 400, "InvalidArgument"),
        (
            "from/key",
            &[("x-amz-checksum-algorithm", "ADLER32")],
            400,
            "InvalidRequest",
        ),
        (
            "from/key",
            &[("x-amz-storage-class", "FROZEN")],
            400,
            "InvalidStorageClass",
        ),
        (
            "from/key",
            &[("x-amz-source-expected-bucket-owner", "other-owner")],
            403,
            "AccessDenied",
        ),
        (
            "from/key",
            &[("x-amz-copy-source-server-side-encryption-customer-key", "k")],
            400,
            "InvalidArgument",
        ),
    ] {
        copy(&client, "/goal/key", source, headers)
            .await
            .expect_error(status, code);
    }
    copy(&client, "/nowhere/key", "from/key", &[])
        .await
        .expect_error(404, "NoSuchBucket");
    client
        .send("GET", "/goal/key", &[], b"")
        .await
        .expect_error(404, "NoSuchKey");
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_reads_source_once_even_if_settings_change_meanwhile() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/from", "/goal"]).await;
    let bytes: Vec<u8> = (0..3 << 20).map(|at: usize| (at % 239) as u8).collect();
    client.send("PUT", "/from/key", &[], &bytes).await.expect(200);
    let crc32 = ("x-amz-checksum-algorithm", "CRC32");
    let initiated = client.send("POST", "/goal/parts?uploads=", &[crc32], b"").await;
    let upload = initiated.expect_upload_id();
    let part = format!("/goal/parts?partNumber=1&uploadId={upload}");
    let single = ("x-amz-storage-class", "SINGLE");
    let initiated = client.send("POST", "/goal/single?uploads=", &[single], b"").await;
    let upload = initiated.expect_upload_id();
    let moved_part = format!("/goal/single?partNumber=1&uploadId={upload}");
    let range = ("x-amz-copy-source-range", "bytes=1-3000000");
    let changing = |settings_changes| MetadFaults {
        settings_changes,
        ..MetadFaults::default()
    };
    for (target, headers) in [
        ("/goal/copy", vec![crc32]),
        ("/goal/copy", vec![single]),
        (&part, vec![range]),
        (&moved_part, vec![]),
    ] {
        let before = read_bytes(&gateway).await;
        copy(&client, target, "from/key", &headers).await.expect(200);
        let once = read_bytes(&gateway).await - before;
        assert!(once > 0, "{target}: the copy should read the source");
        // Whether or not the settings stop changing, the source is not read again for each attempt.
        for (changes, status) in [(2, 200), (1000, 409)] {
            gateway.metad.set_faults(changing(changes));
            let before = read_bytes(&gateway).await;
            let copied = copy(&client, target, "from/key", &headers).await;
            let reads = read_bytes(&gateway).await - before;
            assert_eq!(copied.status, status, "{target}: {}", copied.text());
            assert!(reads < 2 * once, "{target}: read {reads} bytes instead of {once}");
            gateway.metad.set_faults(MetadFaults::default());
        }
    }
    assert!(body(&client, "/goal/copy").await == bytes);
}

#[tokio::test(flavor = "multi_thread")]
async fn plus_in_copy_source_is_decoded_as_space() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/from", "/goal"]).await;
    client
        .send("PUT", "/from/my%20file.txt", &[], b"blank")
        .await
        .expect(200);
    for source in ["from%2Fmy+file.txt", "/from/my+file.txt", "from/my%20file.txt"] {
        copy(&client, "/goal/copy", source, &[]).await.expect(200);
        assert_eq!(body(&client, "/goal/copy").await, b"blank", "{source}");
    }
    // A literal plus in the key is sent as %2B, and the error contains the key that was looked up.
    let absent = copy(&client, "/goal/copy", "from/my%2Bfile.txt", &[]).await;
    absent.expect_error(404, "NoSuchKey");
    assert_eq!(absent.element("Key").as_deref(), Some("my+file.txt"));
    client
        .send("PUT", "/from/my%2Bfile.txt", &[], b"plus")
        .await
        .expect(200);
    copy(&client, "/goal/copy", "from/my%2Bfile.txt", &[])
        .await
        .expect(200);
    assert_eq!(body(&client, "/goal/copy").await, b"plus");
    let absent = copy(&client, "/goal/copy", "from/no+file.txt", &[]).await;
    absent.expect_error(404, "NoSuchKey");
    assert_eq!(absent.element("Key").as_deref(), Some("no file.txt"));
}

/// Returns the number of bytes that the gateway has read. Counting requests to vendors would be unreliable,
/// because a slow request is hedged with a second one.
async fn read_bytes(gateway: &Gateway) -> u64 {
    let metrics = gateway.admin_client().unsigned("GET", "/metrics").await.text();
    let value = metrics
        .lines()
        .find_map(|line| line.strip_prefix("ullage_gateway_read_bytes_total "));
    value
        .expect("the metric should be present")
        .parse()
        .expect("the metric should be a number")
}
