//! Tests of the S3 layer as the server uses it, from a signed request to its response, with aws-sigv4 as the
//! client.

use super::protocol_testing::{self, now, signed};
use super::request::Request;
use super::testing::{parse_request, request};
use bytes::Bytes;
use proptest::prelude::*;
use std::time::Duration;
use ullage_s3_protocol::body::BodyDigests;
use ullage_s3_protocol::checksum::{Checksum, ChecksumAlgorithm, ObjectChecksum};
use ullage_s3_protocol::conditions::{ReadConditions, WriteCondition};
use ullage_s3_protocol::etag::ETag;
use ullage_s3_protocol::percent::{self, Slash};
use ullage_s3_protocol::request_xml::DeleteObjectsBody;
use ullage_s3_protocol::requests::read::ReadObject;
use ullage_s3_protocol::requests::write::PutObject;
use ullage_s3_protocol::responses::{ObjectInfo, PutObjectResponse};
use ullage_s3_protocol::{Authenticated, BodyDecoder, Endpoint, ErrorCode, Head, RequiredDigests, Result};

fn receive(request: Request, wire: &[u8]) -> Result<(Vec<u8>, BodyDigests)> {
    let wanted = RequiredDigests {
        md5: true,
        checksum: Some(ChecksumAlgorithm::Crc64Nvme),
    };
    let mut decoder = BodyDecoder::new(request.body, wanted);
    let mut out = Vec::new();
    decoder.push(Bytes::copy_from_slice(wire), &mut out)?;
    Ok((out.concat(), decoder.finish()?))
}

#[test]
fn put_and_get() {
    let headers = [("content-length", "5"), ("content-type", "text/plain")];
    let put = request("PUT", "/buck/k", &headers).unwrap();
    let operation: PutObject = put.typed();
    let (bytes, digests) = receive(put, b"hello").unwrap();
    assert_eq!(bytes, b"hello");
    let etag = ETag::from_md5(&digests.md5.unwrap());
    let stored = PutObjectResponse {
        etag: etag.clone(),
        checksum: digests.checksum,
        headers: Vec::new(),
    }
    .into_reply();
    assert_eq!(stored.headers["etag"], "\"5d41402abc4b2a76b9719d911017c592\"");
    let expected = Checksum::of(ChecksumAlgorithm::Crc64Nvme, b"hello").to_base64();
    assert_eq!(stored.headers["x-amz-checksum-crc64nvme"], expected);

    let info = ObjectInfo {
        bytes: 5,
        etag,
        last_modified: now(),
        headers: operation.headers,
        tags: 0,
        storage_class: "STANDARD".into(),
        checksum: digests.checksum.map(ObjectChecksum::full),
        part: None,
    };
    let get = request("GET", "/buck/k", &[("range", "bytes=1-")]).unwrap();
    let read: ReadObject = get.typed();
    let Ok((reply, Some(range))) = info.respond(&read) else {
        panic!("expected a response with a byte range")
    };
    assert_eq!((range.start, range.length, reply.status.as_u16()), (1, 4, 206));
    assert_eq!(reply.headers["content-range"], "bytes 1-4/5");
    assert_eq!(reply.headers["content-type"], "text/plain");
}

#[test]
fn document_is_verified_before_it_is_parsed() {
    let document = b"<Delete><Object><Key>a&#x1;b</Key></Object><Quiet>true</Quiet></Delete>";
    let checksum = Checksum::of(ChecksumAlgorithm::Crc32, document).to_base64();
    let length = document.len().to_string();
    let headers = [
        ("content-length", length.as_str()),
        ("x-amz-checksum-crc32", checksum.as_str()),
    ];
    let (body, _) = receive(request("POST", "/buck?delete", &headers).unwrap(), document).unwrap();
    let delete = DeleteObjectsBody::parse(&body).unwrap();
    assert_eq!(delete.objects[0].key, "a\u{1}b");
    let mut tampered = document.to_vec();
    tampered[23] = b'z';
    let got = receive(request("POST", "/buck?delete", &headers).unwrap(), &tampered);
    assert_eq!(got.map_err(|e| e.code()), Err(ErrorCode::BadDigest));
}

#[test]
fn parses_presigned_urls_from_the_sdk() {
    let week = Some(Duration::from_secs(604_800));
    let parts = signed("GET", "/buck/a%20b/%C3%A9?response-content-type=a%2Fb", &[], week);
    let request = parse_request(&parts, &Endpoint::default()).unwrap();
    assert_eq!(request.typed::<ReadObject>().key, "a b/é");
}

#[test]
fn presigned_put_may_repeat_unsigned_payload_header() {
    const EMPTY: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
    let expires_in = Some(Duration::from_secs(60));
    let put = |target: &str| {
        let mut parts = signed("PUT", target, &[("content-length", "5")], expires_in);
        let value = http::HeaderValue::from_static("UNSIGNED-PAYLOAD");
        parts.headers.insert("x-amz-content-sha256", value);
        parse_request(&parts, &Endpoint::default())
            .map(|request| request.operation.name)
            .map_err(|error| error.code())
    };
    assert_eq!(put("/buck/k"), Ok("PutObject"));
    assert_eq!(
        put("/buck/k?X-Amz-Content-Sha256=UNSIGNED-PAYLOAD"),
        Ok("PutObject")
    );
    let conflicting = format!("/buck/k?X-Amz-Content-Sha256={EMPTY}");
    assert_eq!(put(&conflicting), Err(ErrorCode::InvalidArgument));
}

#[test]
fn verifies_signature_of_virtual_hosted_request() {
    let parts = signed("GET", "/k", &[("host", "buck.s3.example.org")], None);
    let request = parse_request(&parts, &Endpoint::new(["s3.example.org"])).unwrap();
    let read: ReadObject = request.typed();
    assert_eq!((read.bucket.as_str(), read.key.as_str()), ("buck", "k"));
}

#[test]
fn rejects_anonymous_callers_regardless_of_headers() {
    for headers in [
        &[][..],
        &[("x-amz-content-sha256", "STREAMING-UNSIGNED-PAYLOAD-TRAILER")],
    ] {
        let parts = protocol_testing::parts("PUT", "/buck/k", headers);
        let got = parse_request(&parts, &Endpoint::default());
        assert_eq!(
            got.map(|_| ()).map_err(|e| e.code()),
            Err(ErrorCode::AccessDenied)
        );
    }
}

#[test]
fn only_signed_requests_may_override_response_headers() {
    let overridden = |target: &str| {
        let parts = protocol_testing::parts("GET", target, &[]);
        let head = Head::parse(&parts, &Endpoint::default())?;
        let operation = super::route::route(&head)?;
        Request::parse(&head, operation, &Authenticated::anonymous(&head)?).map(drop)
    };
    assert_eq!(overridden("/buck/k"), Ok(()));
    let rejected = overridden("/buck/k?response-content-type=text%2Fhtml").map_err(|error| error.code());
    assert_eq!(rejected, Err(ErrorCode::InvalidRequest));
}

proptest! {
    /// Requests with any key and query string verify when another implementation signs them.
    #[test]
    fn verifies_signatures_from_another_implementation(
        key in "[a-z%/+ ~*'()=&?#é€\u{1}.-]{1,30}",
        prefix in "[a-z%/+ ~*'()=&?#é.-]{0,20}",
        value in "[!-~]([ !-~]{0,20}[!-~])?",
        presigned in any::<bool>(),
    ) {
        let target = format!(
            "/buck/{}?x-note=.{}&content-type",
            percent::encode(&key, Slash::Keep),
            percent::encode(&prefix, Slash::Encode)
        );
        let expires_in = presigned.then_some(Duration::from_secs(60));
        let parts = signed("PUT", &target, &[("content-length", "0"), ("x-amz-meta-note", &value)], expires_in);
        let request = parse_request(&parts, &Endpoint::default());
        match request.map(|request| request.typed::<PutObject>()) {
            Ok(put) => {
                prop_assert_eq!(put.key, key);
                prop_assert_eq!(put.headers.metadata.get("note"), Some(&value));
            }
            other => prop_assert!(false, "{:?}", other),
        }
    }

    /// No request target or header value makes the layer panic.
    #[test]
    fn malformed_requests_do_not_panic(
        method in prop_oneof![Just("GET"), Just("PUT"), Just("POST"), Just("DELETE"), Just("HEAD")],
        target in "/[a-z%/0-9]{0,20}\\?[a-zA-Z%&=/0-9-]{0,60}",
        authorization in "(AWS4-HMAC-SHA256 )?[A-Za-z=,;/0-9 -]{0,60}",
        range in "[ -~]{0,30}",
    ) {
        let headers =
            [("authorization", authorization.as_str()), ("range", &range), ("if-match", &range), ("x-amz-date", &range)];
        let parts = protocol_testing::parts(method, &target, &headers);
        let endpoint = Endpoint::default();
        prop_assert!(parse_request(&parts, &endpoint).is_err());
        let parts = protocol_testing::parts(method, &target, &[("range", &range), ("if-match", &range)]);
        if let Ok(head) = Head::parse(&parts, &endpoint) {
            let _ = super::route::route(&head);
            let _ = ReadConditions::parse(&head);
            let _ = WriteCondition::parse(&head);
        }
    }
}
