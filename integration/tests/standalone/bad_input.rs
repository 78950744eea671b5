//! Tests that invalid input gets an S3 error with the right status, code and message, uses bounded memory,
//! and changes nothing. The requests are sent on raw sockets, because no client library would send them.

use std::time::Duration;

use ullage_integration::credentials::Credentials;
use ullage_integration::http1::{Body, Connection};
use ullage_integration::process::anonymous_bytes;
use ullage_integration::s3::{Request, Response, S3, content_md5};
use ullage_integration::standalone::{Options, Standalone};

const BUCKET: &str = "strict";
const MIB: u64 = 1 << 20;

/// A server that holds one object, with a check that it still holds nothing else.
struct TestServer {
    standalone: Standalone,
    s3: S3,
}

impl TestServer {
    async fn start() -> anyhow::Result<Self> {
        let standalone = Standalone::start(Options::single()).await?;
        let s3 = standalone.s3()?;
        s3.create_bucket(BUCKET).await?;
        s3.put(BUCKET, "kept", Body::Bytes(b"as it was")).await?;
        Ok(Self { standalone, s3 })
    }

    /// Sends raw bytes and reads the response. Returns `None` if the server closed the connection without
    /// responding.
    async fn send_raw(&self, bytes: &[u8]) -> anyhow::Result<Option<Response>> {
        let mut connection = Connection::open(self.s3.address()).await?;
        // A server that rejects the request early may close the connection before everything is sent.
        let _ = connection.send_raw(bytes).await;
        let response = tokio::time::timeout(
            Duration::from_secs(30),
            connection.read_head(bytes.starts_with(b"HEAD")),
        );
        let Ok(mut head) = response.await? else {
            return Ok(None);
        };
        let body = connection.read_body(&mut head).await?;
        Ok(Some(Response { head, body }))
    }

    /// Asserts that the response is a complete S3 error with the given status and code.
    async fn check(&self, case: &str, bytes: &[u8], status: u16, code: &str) -> anyhow::Result<()> {
        let response = self.send_raw(bytes).await?;
        let response =
            response.unwrap_or_else(|| panic!("{case}: the connection was closed without a response"));
        assert_error(case, &response, status, code);
        Ok(())
    }

    async fn check_signed(
        &self,
        case: &str,
        request: &Request<'_>,
        body: &[u8],
        status: u16,
        code: &str,
    ) -> anyhow::Result<()> {
        let response = self.s3.send(request, Body::Bytes(body)).await?;
        assert_error(case, &response, status, code);
        Ok(())
    }

    async fn assert_unchanged(&self) -> anyhow::Result<()> {
        assert_eq!(self.s3.list_keys(BUCKET, "").await?, ["kept"]);
        assert_eq!(self.s3.get(BUCKET, "kept").await?.body, b"as it was");
        let buckets = self
            .s3
            .send(&Request::list_buckets(), Body::Empty)
            .await?
            .expect(200)?;
        assert_eq!(ullage_integration::s3::elements(&buckets.body, "Name"), [BUCKET]);
        Ok(())
    }
}

fn assert_error(case: &str, response: &Response, status: u16, code: &str) {
    let actual = (response.status(), response.element("Code").unwrap_or_default());
    assert_eq!(actual, (status, code.to_owned()), "{case}: {}", response.text());
    assert!(
        response
            .element("Message")
            .is_some_and(|message| !message.is_empty()),
        "{case}: no message"
    );
    let id = response.head.header("x-amz-request-id").unwrap_or_default();
    assert!(!id.is_empty(), "{case}: no request ID");
    assert_eq!(
        response.element("RequestId").as_deref(),
        Some(id),
        "{case}: the request IDs in the body and the header differ"
    );
    assert!(
        response.head.header("x-amz-id-2").is_some(),
        "{case}: no x-amz-id-2"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_malformed_http() -> anyhow::Result<()> {
    let server = TestServer::start().await?;
    let host = server.s3.address();
    // Malformed HTTP must get a 4xx or 505 response, or a closed connection.
    let long_header = format!(
        "GET / HTTP/1.1\r\nhost: x\r\nx-long: {}\r\n\r\n",
        "y".repeat(1 << 20)
    );
    let many_headers = format!("GET / HTTP/1.1\r\nhost: x\r\n{}\r\n", "a: b\r\n".repeat(20_000));
    let long_target = format!("GET /{} HTTP/1.1\r\nhost: x\r\n\r\n", "k".repeat(1 << 20));
    for bytes in [
        b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03".as_slice(),
        b"GET\r\n\r\n",
        b"GET / HTTP/9.9\r\nhost: x\r\n\r\n",
        b"GET / HTTP/1.1\r\nno colon\r\n\r\n",
        b"GET / HTTP/1.1\r\nhost: x\r\ncontent-length: -1\r\n\r\n",
        b"GET / HTTP/1.1\r\nhost: x\r\ncontent-length: 1\r\ncontent-length: 2\r\n\r\n",
        b"PUT /strict/smuggled HTTP/1.1\r\nhost: x\r\ncontent-length: 5\r\ntransfer-encoding: chunked\r\n\r\n0\r\n\r\n",
        b"PUT /strict/smuggled HTTP/1.1\r\nhost: x\r\ntransfer-encoding: chunked, gzip\r\n\r\n0\r\n\r\n",
        b"GET / HTTP/1.1\r\n\r\n",
        b"GET / HTTP/1.1\r\nhost: x\r\nhost: y\r\n\r\n",
        long_header.as_bytes(),
        many_headers.as_bytes(),
        long_target.as_bytes(),
    ] {
        let start = String::from_utf8_lossy(&bytes[..bytes.len().min(60)]).into_owned();
        if let Some(response) = server.send_raw(bytes).await? {
            assert!((400..500).contains(&response.status()) || response.status() == 505, "{start:?}: {}", response.status());
        }
    }
    let no_host = format!("GET /?x={host} HTTP/1.1\r\nconnection: close\r\n\r\n");
    let response = server
        .send_raw(no_host.as_bytes())
        .await?
        .expect("the server must respond");
    assert_eq!(response.status(), 400);
    server.assert_unchanged().await
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_requests_without_valid_signature() -> anyhow::Result<()> {
    let server = TestServer::start().await?;
    let s3 = &server.s3;
    let put = Request::object("PUT", BUCKET, "forged");
    let mut anonymous = s3.anonymous_head_bytes(&put, 1);
    anonymous.push(b'x');
    server.check("anonymous", &anonymous, 403, "AccessDenied").await?;

    let root = s3.credentials().clone();
    let unknown_client = S3::new(
        s3.address(),
        Credentials {
            access_key: "AKIANOBODY".into(),
            secret_key: root.secret_key.clone(),
        },
    );
    assert_error(
        "unknown key",
        &unknown_client.send(&put, Body::Bytes(b"x")).await?,
        403,
        "InvalidAccessKeyId",
    );
    let wrong_secret_client = S3::new(
        s3.address(),
        Credentials {
            access_key: root.access_key,
            secret_key: "not it".into(),
        },
    );
    assert_error(
        "wrong secret",
        &wrong_secret_client.send(&put, Body::Bytes(b"x")).await?,
        403,
        "SignatureDoesNotMatch",
    );

    let signed = String::from_utf8(s3.head_bytes(&put, 1))?;
    let altered = |from: &str, to: &str| {
        assert!(signed.contains(from), "{from} not in {signed}");
        format!("{}x", signed.replacen(from, to, 1)).into_bytes()
    };
    server
        .check(
            "altered key",
            &altered("/forged ", "/other "),
            403,
            "SignatureDoesNotMatch",
        )
        .await?;
    server
        .check(
            "altered method",
            &altered("PUT ", "POST "),
            403,
            "SignatureDoesNotMatch",
        )
        .await?;
    let added = altered(
        "authorization:",
        "x-amz-copy-source: /strict/kept\r\nauthorization:",
    );
    let response = server.send_raw(&added).await?.expect("the server must respond");
    assert_eq!(
        response.status(),
        403,
        "an unsigned x-amz- header that changes the operation must be rejected: {}",
        response.text()
    );
    server
        .check(
            "malformed",
            &altered("AWS4-HMAC-SHA256 ", "AWS4-HMAC-SHA256 nonsense"),
            400,
            "AuthorizationHeaderMalformed",
        )
        .await?;
    server
        .check(
            "wrong region",
            &altered("/us-east-1/", "/eu-west-1/"),
            400,
            "AuthorizationHeaderMalformed",
        )
        .await?;
    let stamp = signed
        .lines()
        .find_map(|line| line.strip_prefix("x-amz-date: "))
        .unwrap_or_default()
        .to_owned();
    // 2000 is a leap year, so today's month and day are always valid in it.
    let old = format!("2000{}", &stamp[4..]);
    let response = server
        .send_raw(&altered(&stamp, &old))
        .await?
        .expect("the server must respond");
    assert_eq!(
        response.status(),
        403,
        "an old date must be rejected: {}",
        response.text()
    );
    server.assert_unchanged().await
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_names_and_parameters_return_their_error_codes() -> anyhow::Result<()> {
    let server = TestServer::start().await?;
    let object = |method, key| Request::object(method, BUCKET, key);
    let long = "k".repeat(1025);
    for (case, request, status, code) in [
        (
            "GET from a missing bucket",
            Request::object("GET", "nowhere", "x"),
            404,
            "NoSuchBucket",
        ),
        (
            "PUT to a missing bucket",
            Request::object("PUT", "nowhere", "x"),
            404,
            "NoSuchBucket",
        ),
        ("missing key", object("GET", "nothing"), 404, "NoSuchKey"),
        (
            "upper-case bucket name",
            Request::object("PUT", "Capital", ""),
            400,
            "InvalidBucketName",
        ),
        (
            "bucket name too short",
            Request::object("PUT", "ab", ""),
            400,
            "InvalidBucketName",
        ),
        (
            "IP address as bucket name",
            Request::object("PUT", "192.168.5.4", ""),
            400,
            "InvalidBucketName",
        ),
        ("key too long", object("PUT", &long), 400, "KeyTooLongError"),
        (
            "DELETE of a non-empty bucket",
            Request::object("DELETE", BUCKET, ""),
            409,
            "BucketNotEmpty",
        ),
        ("unknown method", object("PATCH", "kept"), 405, "MethodNotAllowed"),
    ] {
        server.check_signed(case, &request, b"", status, code).await?;
    }
    let listing = Request::object("GET", BUCKET, "");
    let upload = server.s3.create_upload(BUCKET, "kept").await?;
    let part = |number| [("partNumber", number), ("uploadId", upload.as_str())];
    for (case, request, status, code) in [
        (
            "max-keys",
            listing.clone().query(&[("list-type", "2"), ("max-keys", "many")]),
            400,
            "InvalidArgument",
        ),
        (
            "negative max-keys",
            listing.clone().query(&[("list-type", "2"), ("max-keys", "-1")]),
            400,
            "InvalidArgument",
        ),
        (
            "invalid continuation token",
            listing
                .clone()
                .query(&[("list-type", "2"), ("continuation-token", "\u{1}")]),
            400,
            "InvalidArgument",
        ),
        (
            "encoding",
            listing.clone().query(&[("encoding-type", "rot13")]),
            400,
            "InvalidArgument",
        ),
        (
            "part 0",
            object("PUT", "kept").query(&part("0")),
            400,
            "InvalidArgument",
        ),
        (
            "part 10001",
            object("PUT", "kept").query(&part("10001")),
            400,
            "InvalidArgument",
        ),
        (
            "no such upload",
            object("PUT", "kept").query(&[("partNumber", "1"), ("uploadId", "x")]),
            404,
            "NoSuchUpload",
        ),
        (
            "known but unsupported operation",
            listing.clone().query(&[("metadataTable", "")]),
            501,
            "NotImplemented",
        ),
        (
            "known but unsupported operation",
            listing.query(&[("abac", "")]),
            501,
            "NotImplemented",
        ),
    ] {
        server.check_signed(case, &request, b"", status, code).await?;
    }
    let query = [("uploadId", upload.as_str())];
    server
        .s3
        .send(&object("DELETE", "kept").query(&query), Body::Empty)
        .await?
        .expect(204)?;
    server.assert_unchanged().await
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_body_that_does_not_match_its_headers() -> anyhow::Result<()> {
    let server = TestServer::start().await?;
    let put = Request::object("PUT", BUCKET, "wrong");
    let md5 = |value| [("content-md5", value)];
    let crc = |value| [("x-amz-checksum-crc32", value)];
    let zeros = "0".repeat(64);
    for (case, request, status, code) in [
        (
            "malformed MD5",
            put.clone().headers(&md5("nonsense")),
            400,
            "InvalidDigest",
        ),
        (
            "wrong MD5",
            put.clone().headers(&md5("1B2M2Y8AsgTpgAmY7PhCfg==")),
            400,
            "BadDigest",
        ),
        (
            "malformed CRC32",
            put.clone().headers(&crc("nonsense")),
            400,
            "InvalidRequest",
        ),
        (
            "wrong CRC32",
            put.clone().headers(&crc("AAAAAA==")),
            400,
            "BadDigest",
        ),
        (
            "wrong SHA-256",
            Request {
                payload_hash: &zeros,
                ..put.clone()
            },
            400,
            "XAmzContentSHA256Mismatch",
        ),
        (
            "malformed SHA-256",
            Request {
                payload_hash: "nonsense",
                ..put.clone()
            },
            400,
            "InvalidArgument",
        ),
    ] {
        server.check_signed(case, &request, b"body", status, code).await?;
    }
    // A body of several chunks has already been stored in full when its digest turns out to be wrong.
    let large = vec![7; 9 << 20];
    let request = put
        .clone()
        .headers(&[("content-md5", "1B2M2Y8AsgTpgAmY7PhCfg==")]);
    server
        .check_signed("large body with a wrong MD5", &request, &large, 400, "BadDigest")
        .await?;

    let head = String::from_utf8(server.s3.head_bytes(&put, 4))?;
    let no_length = head.replacen("content-length: 4\r\n", "", 1);
    server
        .check(
            "missing Content-Length",
            no_length.as_bytes(),
            411,
            "MissingContentLength",
        )
        .await?;
    let huge = String::from_utf8(server.s3.head_bytes(&put, 6 << 40))?;
    server
        .check("six terabytes", huge.as_bytes(), 400, "EntityTooLarge")
        .await?;

    let mut connection = Connection::open(server.s3.address()).await?;
    connection.send_raw(&server.s3.head_bytes(&put, 1000)).await?;
    connection.send_raw(b"only a little").await?;
    connection.finish_sending().await?;
    if let Ok(mut head) = connection.read_head(false).await {
        let body = connection.read_body(&mut head).await?;
        assert_eq!(
            head.status,
            400,
            "truncated body: {}",
            String::from_utf8_lossy(&body)
        );
    }
    server.assert_unchanged().await
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_malformed_or_malicious_xml() -> anyhow::Result<()> {
    let server = TestServer::start().await?;
    let delete = Request::object("POST", BUCKET, "").query(&[("delete", "")]);
    let too_many = format!(
        "<Delete>{}</Delete>",
        "<Object><Key>kept</Key></Object>".repeat(1001)
    );
    let bomb = "<!DOCTYPE x [<!ENTITY a \"kept\"><!ENTITY b \"&a;&a;&a;&a;\">]><Delete><Object><Key>&b;</Key></Object></Delete>";
    let file = "<!DOCTYPE x [<!ENTITY f SYSTEM \"file:///etc/passwd\">]><Delete><Object><Key>&f;</Key></Object></Delete>";
    let deep = format!("{}{}", "<a>".repeat(100_000), "</a>".repeat(100_000));
    for (case, xml) in [
        ("nothing", ""),
        ("not XML", "what?"),
        ("truncated", "<Delete><Object><Key>kept</Key>"),
        ("wrong root element", "<Other/>"),
        ("no objects", "<Delete></Delete>"),
        ("too many objects", too_many.as_str()),
        ("entity expansion bomb", bomb),
        ("external entity", file),
        ("deeply nested", deep.as_str()),
    ] {
        let md5 = content_md5(xml.as_bytes());
        let headers = [("content-md5", md5.as_str())];
        let delete = delete.clone().headers(&headers);
        server
            .check_signed(case, &delete, xml.as_bytes(), 400, "MalformedXML")
            .await?;
    }
    let valid = b"<Delete><Object><Key>kept</Key></Object></Delete>";
    server
        .check_signed("missing Content-MD5", &delete, valid, 400, "InvalidRequest")
        .await?;
    let headers = [("content-md5", "1B2M2Y8AsgTpgAmY7PhCfg==")];
    server
        .check_signed(
            "wrong Content-MD5",
            &delete.headers(&headers),
            valid,
            400,
            "BadDigest",
        )
        .await?;
    let upload = server.s3.create_upload(BUCKET, "parts").await?;
    let query = [("uploadId", upload.as_str())];
    let complete = Request::object("POST", BUCKET, "parts").query(&query);
    let unknown = "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>\"x\"</ETag></Part></CompleteMultipartUpload>";
    server
        .check_signed("unknown part", &complete, unknown.as_bytes(), 400, "InvalidPart")
        .await?;
    server
        .check_signed(
            "no parts",
            &complete,
            b"<CompleteMultipartUpload/>",
            400,
            "MalformedXML",
        )
        .await?;
    server
        .s3
        .send(
            &Request::object("DELETE", BUCKET, "parts").query(&query),
            Body::Empty,
        )
        .await?
        .expect(204)?;
    server.assert_unchanged().await
}

#[tokio::test(flavor = "multi_thread")]
async fn flood_of_bad_requests_uses_bounded_memory() -> anyhow::Result<()> {
    let server = TestServer::start().await?;
    let pid = server.standalone.pid()?;
    let before = anonymous_bytes(pid)?;
    let head = format!("GET / HTTP/1.1\r\nhost: x\r\nx-long: {}", "y".repeat(100_000));
    let huge_xml = server.s3.head_bytes(
        &Request::object("POST", BUCKET, "").query(&[("delete", "")]),
        1 << 30,
    );
    let mut connections = Vec::new();
    for index in 0..200 {
        let mut connection = Connection::open(server.s3.address()).await?;
        if index % 2 == 0 {
            let _ = connection.send_raw(head.as_bytes()).await;
        } else {
            let _ = connection.send_raw(&huge_xml).await;
            for _ in 0..64 {
                if connection.send_raw(&[b'<'; 64 << 10]).await.is_err() {
                    break;
                }
            }
        }
        connections.push(connection);
    }
    let after = anonymous_bytes(pid)?;
    assert!(
        after <= before + 200 * MIB,
        "memory grew from {before} to {after} bytes with {} bad connections",
        connections.len()
    );
    drop(connections);
    server.assert_unchanged().await
}

/// A lone upload is hashed on another core, one read behind the encryption.
#[tokio::test(flavor = "multi_thread")]
async fn checks_the_signed_hash_of_a_large_body() -> anyhow::Result<()> {
    let server = TestServer::start().await?;
    let mut body = ullage_integration::content::Content::new(1, "large", (24 << 20) + 1).to_vec();
    let payload_hash = ullage_s3_client::signing::sha256_hex(&body);
    let request = |key| {
        let mut request = Request::object("PUT", BUCKET, key);
        request.payload_hash = &payload_hash;
        request
    };
    let stored = server.s3.send(&request("large"), Body::Bytes(&body)).await?;
    stored.expect(200)?;
    assert!(server.s3.get(BUCKET, "large").await?.body == body);
    server.s3.delete(BUCKET, "large").await?;
    for at in [0, body.len() / 2, body.len() - 1] {
        body[at] ^= 1;
        let code = "XAmzContentSHA256Mismatch";
        server
            .check_signed("a flipped bit", &request("kept"), &body, 400, code)
            .await?;
        body[at] ^= 1;
    }
    server.assert_unchanged().await
}
