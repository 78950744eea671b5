//! Tests that checksums of every algorithm are verified, computed, stored and returned.

mod framing;

use super::Gateway;
use super::client::{Client, TestResponse};
use base64::Engine as _;
use ullage_s3_protocol::checksum::{Checksum, parse_algorithm};

const MIB: usize = 1 << 20;
const ALGORITHMS: [&str; 10] = [
    "CRC32",
    "CRC32C",
    "CRC64NVME",
    "SHA1",
    "SHA256",
    "MD5",
    "SHA512",
    "XXHASH64",
    "XXHASH3",
    "XXHASH128",
];
const CHECKSUM_MODE: [(&str, &str); 1] = [("x-amz-checksum-mode", "ENABLED")];

fn header(algorithm: &str) -> String {
    format!("x-amz-checksum-{}", algorithm.to_lowercase())
}

fn checksum_of(algorithm: &str, bytes: &[u8]) -> String {
    let algorithm = parse_algorithm(algorithm).expect("unknown checksum algorithm");
    Checksum::of(algorithm, bytes).to_base64()
}

fn decode(text: &String) -> Vec<u8> {
    base64::engine::general_purpose::STANDARD
        .decode(text)
        .expect("base64")
}

fn checksum_headers<'a>(response: &'a TestResponse, algorithm: &str) -> (Option<&'a str>, Option<&'a str>) {
    (
        response.header(&header(algorithm)),
        response.header("x-amz-checksum-type"),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn client_checksum_is_verified_stored_and_returned() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/first"]).await;
    for algorithm in ALGORITHMS {
        let right = checksum_of(algorithm, b"hello");
        let wrong = checksum_of(algorithm, b"other");
        let name = header(algorithm);
        let rejected = client
            .send("PUT", "/first/key", &[(name.as_str(), &wrong)], b"hello")
            .await;
        rejected.expect_error(400, "BadDigest");
        let rejected = client
            .send("PUT", "/first/key", &[(name.as_str(), "AAAA")], b"hello")
            .await;
        rejected.expect_error(400, "InvalidRequest");
        let stored = client
            .send("PUT", "/first/key", &[(name.as_str(), &right)], b"hello")
            .await;
        assert_eq!(
            checksum_headers(&stored.expect(200), algorithm),
            (Some(right.as_str()), Some("FULL_OBJECT"))
        );
        for method in ["GET", "HEAD"] {
            let read = client
                .send(method, "/first/key", &CHECKSUM_MODE, b"")
                .await
                .expect(200);
            assert_eq!(
                checksum_headers(&read, algorithm),
                (Some(right.as_str()), Some("FULL_OBJECT")),
                "{method}"
            );
            let without_mode = client.send(method, "/first/key", &[], b"").await.expect(200);
            assert_eq!(checksum_headers(&without_mode, algorithm), (None, None));
        }
        let list = client
            .send("GET", "/first?list-type=2&prefix=key", &[], b"")
            .await
            .expect(200);
        assert_eq!(list.element("ChecksumAlgorithm").as_deref(), Some(algorithm));
        assert_eq!(list.element("ChecksumType").as_deref(), Some("FULL_OBJECT"));
    }
}

/// The checksum follows a body of unsigned chunks, which is how the SDKs send it.
#[tokio::test(flavor = "multi_thread")]
async fn trailing_checksum_is_equivalent_to_header_checksum() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/first"]).await;
    for algorithm in ALGORITHMS {
        let right = checksum_of(algorithm, b"hello");
        let wrong = checksum_of(algorithm, b"other");
        let name = header(algorithm);
        let send = async |announced: &str, trailer: &str, value: &str| {
            let body = format!("5\r\nhello\r\n0\r\n{trailer}:{value}\r\n\r\n");
            let headers = [
                ("content-encoding", "aws-chunked"),
                ("x-amz-content-sha256", "STREAMING-UNSIGNED-PAYLOAD-TRAILER"),
                ("x-amz-decoded-content-length", "5"),
                ("x-amz-trailer", announced),
            ];
            client.send("PUT", "/first/key", &headers, body.as_bytes()).await
        };
        client.send("DELETE", "/first/key", &[], b"").await.expect(204);
        send(&name, &name, &wrong).await.expect_error(400, "BadDigest");
        // The trailer must be the one that `x-amz-trailer` announced.
        let other = if algorithm == "CRC32" {
            "x-amz-checksum-sha1"
        } else {
            "x-amz-checksum-crc32"
        };
        let broken = send(&name, other, &right).await;
        assert_eq!(broken.status, 400, "{}", broken.text());
        let broken = send("x-amz-meta-checksum", "x-amz-meta-checksum", &right).await;
        assert!((400..=501).contains(&broken.status), "{}", broken.text());
        client
            .send("GET", "/first/key", &[], b"")
            .await
            .expect_error(404, "NoSuchKey");
        send(&name, &name, &right).await.expect(200);
        let read = client
            .send("GET", "/first/key", &CHECKSUM_MODE, b"")
            .await
            .expect(200);
        assert_eq!(read.body, b"hello");
        assert_eq!(
            checksum_headers(&read, algorithm),
            (Some(right.as_str()), Some("FULL_OBJECT"))
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn multipart_upload_with_checksum_algorithm_rejects_other_or_missing_checksums() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/first"]).await;
    let requested = [
        ("x-amz-checksum-algorithm", "SHA256"),
        ("x-amz-checksum-type", "COMPOSITE"),
    ];
    let initiated = client
        .send("POST", "/first/whole?uploads=", &requested, b"")
        .await;
    let initiated = initiated.expect(200);
    assert_eq!(initiated.header("x-amz-checksum-algorithm"), Some("SHA256"));
    assert_eq!(initiated.header("x-amz-checksum-type"), Some("COMPOSITE"));
    let upload = initiated.element("UploadId").expect("missing UploadId");
    let right = checksum_of("SHA256", b"hello");
    let wrong = checksum_of("SHA256", b"other");
    let other = checksum_of("CRC32", b"hello");
    let part = |number: u32| format!("/first/whole?partNumber={number}&uploadId={upload}");
    let send =
        async |number, headers: &[(&str, &str)]| client.send("PUT", &part(number), headers, b"hello").await;
    let rejected = send(1, &[("x-amz-checksum-sha256", &wrong)]).await;
    rejected.expect_error(400, "BadDigest");
    let rejected = send(1, &[("x-amz-checksum-crc32", &other)]).await;
    rejected.expect_error(400, "InvalidRequest");
    let missing = send(1, &[]).await;
    missing.expect_error(400, "InvalidRequest");
    assert!(missing.text().contains(
        "Checksum Type mismatch occurred, expected checksum Type: sha256, actual checksum Type: null"
    ));
    let sent = send(1, &[("x-amz-checksum-sha256", &right)]).await.expect(200);
    send(2, &[("x-amz-checksum-sha256", &right)]).await.expect(200);
    let etag = sent.header("etag").expect("missing ETag");

    let whole = format!("/first/whole?uploadId={upload}");
    let complete = async |parts: &[(u32, &str)], headers: &[(&str, &str)]| {
        let part = |(number, checksum): &(u32, &str)| {
            format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag>{checksum}</Part>")
        };
        let parts: String = parts.iter().map(part).collect();
        let document = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
        client.send("POST", &whole, headers, document.as_bytes()).await
    };
    let sha256 = |value: &str| format!("<ChecksumSHA256>{value}</ChecksumSHA256>");
    let crc32 = format!("<ChecksumCRC32>{other}</ChecksumCRC32>");
    let part_checksum = right;
    let (right, wrong) = (sha256(&part_checksum), sha256(&wrong));
    let missing = complete(&[(1, "")], &[]).await;
    missing.expect_error(400, "InvalidRequest");
    assert!(missing.text().contains(
        "The upload was created using a sha256 checksum. The complete request must include the checksum for each \
         part. It was missing for part 1 in the request."
    ));
    for (parts, headers, code) in [
        (&[(1, wrong.as_str())][..], &[][..], "InvalidPart"),
        (&[(1, &crc32)], &[], "InvalidPart"),
        (
            &[(1, "<ChecksumSHA256>AAAA</ChecksumSHA256>")],
            &[],
            "InvalidRequest",
        ),
        (&[(2, &right)], &[], "InvalidPartOrder"),
        (&[(1, &right), (3, &right)], &[], "InvalidPartOrder"),
        (&[(1, &right), (2, &right)], &[], "EntityTooSmall"),
        (
            &[(1, &right)],
            &[("x-amz-checksum-type", "FULL_OBJECT")],
            "InvalidRequest",
        ),
        (&[(1, &right)], &[("x-amz-mp-object-size", "6")], "InvalidRequest"),
    ] {
        complete(parts, headers).await.expect_error(400, code);
    }
    client
        .send("GET", "/first/whole", &[], b"")
        .await
        .expect_error(404, "NoSuchKey");
    complete(&[(1, &right)], &[("x-amz-mp-object-size", "5")])
        .await
        .expect(200);
    let attributes = [("x-amz-object-attributes", "Checksum,ObjectParts")];
    let attributes_response = client
        .send("GET", "/first/whole?attributes=", &attributes, b"")
        .await
        .expect(200);
    assert_eq!(
        attributes_response.element("ChecksumType").as_deref(),
        Some("COMPOSITE")
    );
    let checksums = attributes_response.elements("ChecksumSHA256");
    assert_eq!(checksums.len(), 2, "{}", attributes_response.text());
    // This is the only response in which S3 omits the part count from the checksum.
    assert_eq!(checksums[0], checksum_of("SHA256", &decode(&part_checksum)));
    assert_eq!(checksums[1], part_checksum);
}

/// Uploads two parts and completes the upload, first with a wrong checksum and then with the right one.
/// Returns the checksums of the parts.
async fn multipart(
    client: &Client,
    (algorithm, kind): (&str, &str),
    parts: &[Vec<u8>],
    (wrong, right): (&str, &str),
) -> Vec<String> {
    let requested = [
        ("x-amz-checksum-algorithm", algorithm),
        ("x-amz-checksum-type", kind),
    ];
    let initiated = client
        .send("POST", "/first/whole?uploads=", &requested, b"")
        .await
        .expect(200);
    let upload = initiated.element("UploadId").expect("missing UploadId");
    let (mut document, mut checksums) = (String::new(), Vec::new());
    for (number, bytes) in (1..).zip(parts) {
        let target = format!("/first/whole?partNumber={number}&uploadId={upload}");
        let sent = checksum_of(algorithm, bytes);
        let sent = [(header(algorithm), sent)];
        let sent = sent
            .each_ref()
            .map(|(name, value)| (name.as_str(), value.as_str()));
        // With a full-object checksum, the client may omit the part checksum, and the gateway computes it.
        let sent = if kind == "COMPOSITE" { &sent[..] } else { &[] };
        let part = client.send("PUT", &target, sent, bytes).await.expect(200);
        let checksum = part
            .header(&header(algorithm))
            .expect("missing checksum for the upload's algorithm")
            .to_owned();
        let etag = part.header("etag").expect("missing ETag");
        document += &format!(
            "<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag>\
             <Checksum{algorithm}>{checksum}</Checksum{algorithm}></Part>"
        );
        checksums.push(checksum);
    }
    let document = format!("<CompleteMultipartUpload>{document}</CompleteMultipartUpload>");
    let name = header(algorithm);
    let target = format!("/first/whole?uploadId={upload}");
    let complete = async |claimed: &str| {
        let claims = [(name.as_str(), claimed), ("x-amz-checksum-type", kind)];
        client.send("POST", &target, &claims, document.as_bytes()).await
    };
    complete(wrong).await.expect_error(400, "BadDigest");
    let completed = complete(right).await.expect(200);
    assert_eq!(
        completed.element(&format!("Checksum{algorithm}")).as_deref(),
        Some(right)
    );
    let read = client
        .send("HEAD", "/first/whole", &CHECKSUM_MODE, b"")
        .await
        .expect(200);
    assert_eq!(checksum_headers(&read, algorithm), (Some(right), Some(kind)));
    checksums
}

#[tokio::test(flavor = "multi_thread")]
async fn part_checksums_are_combined_into_object_checksum() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/first"]).await;
    let parts = [vec![7; 5 * MIB], vec![9; 1000]];
    let whole = parts.concat();
    for (algorithm, full, composite) in [
        ("CRC32", true, true),
        ("CRC32C", true, true),
        ("CRC64NVME", true, false),
        ("SHA1", false, true),
        ("SHA256", false, true),
        ("MD5", false, true),
        ("SHA512", false, true),
        ("XXHASH64", false, true),
        ("XXHASH3", false, true),
        ("XXHASH128", false, true),
    ] {
        let wrong = checksum_of(algorithm, b"other");
        if full {
            let claims = (wrong.as_str(), &*checksum_of(algorithm, &whole));
            multipart(&client, (algorithm, "FULL_OBJECT"), &parts, claims).await;
        }
        let requested = [
            ("x-amz-checksum-algorithm", algorithm),
            ("x-amz-checksum-type", "COMPOSITE"),
        ];
        if !composite {
            let rejected = client
                .send("POST", "/first/whole?uploads=", &requested, b"")
                .await;
            rejected.expect_error(400, "InvalidRequest");
            continue;
        }
        let part_checksums = [
            checksum_of(algorithm, &parts[0]),
            checksum_of(algorithm, &parts[1]),
        ];
        let joined: Vec<u8> = part_checksums.iter().flat_map(decode).collect();
        let expected = format!("{}-2", checksum_of(algorithm, &joined));
        let claims = (&*format!("{wrong}-2"), expected.as_str());
        let sent = multipart(&client, (algorithm, "COMPOSITE"), &parts, claims).await;
        assert_eq!(sent, part_checksums);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn completion_cannot_claim_a_newer_algorithm_than_its_upload() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/first"]).await;
    let initiated = client.send("POST", "/first/plain?uploads=", &[], b"").await;
    let upload = initiated.expect_upload_id();
    let part = format!("/first/plain?partNumber=1&uploadId={upload}");
    let whole = format!("/first/plain?uploadId={upload}");
    // The object can have a checksum of a newer algorithm only if the upload was created with that algorithm.
    let sent = client.send("PUT", &part, &[], b"hello").await.expect(200);
    let document = format!(
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part></CompleteMultipartUpload>",
        sent.header("etag").expect("missing ETag")
    );
    let claimed = [("x-amz-checksum-sha512", &*checksum_of("SHA512", b"hello"))];
    let rejected = client.send("POST", &whole, &claimed, document.as_bytes()).await;
    rejected.expect_error(400, "InvalidRequest");
    client
        .send("POST", &whole, &[], document.as_bytes())
        .await
        .expect(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn empty_checksum_header_is_ignored() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/first"]).await;
    for algorithm in ALGORITHMS {
        let empty = [(&*header(algorithm), "")];
        client
            .send("PUT", "/first/key", &empty, b"hello")
            .await
            .expect(200);
    }
}
