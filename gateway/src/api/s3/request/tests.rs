//! Tests that each field of a client's request is parsed correctly.

use super::*;
use crate::api::s3::testing::request;
use ullage_model::namespace::rows::{CannedAcl, ObjectOwnership};
use ullage_s3_protocol::acl::RequestAcl;
use ullage_s3_protocol::checksum::ChecksumKind;
use ullage_s3_protocol::conditions::WriteCondition;
use ullage_s3_protocol::etag::{ETag, ETagCondition};
use ullage_s3_protocol::range::RangeRequest;
use ullage_s3_protocol::requests::buckets::{CreateBucket, ListBuckets};
use ullage_s3_protocol::requests::listing::{ListObjects, ListObjectsV2};
use ullage_s3_protocol::requests::multipart::{CompleteMultipartUpload, CreateMultipartUpload};
use ullage_s3_protocol::requests::read::ReadObject;
use ullage_s3_protocol::requests::write::{PutObject, UploadPart};
use ullage_s3_protocol::requests::{BucketRequest, UploadRequest};
use ullage_s3_protocol::token::Position;
use ullage_s3_protocol::{BodyUse, ErrorCode};

fn parse_ok(method: &str, target: &str, headers: &[(&str, &str)]) -> Request {
    match request(method, target, headers) {
        Ok(request) => request,
        Err(error) => panic!("{method} {target} {headers:?}: {error}"),
    }
}

fn assert_rejected(method: &str, target: &str, headers: &[(&str, &str)], code: ErrorCode) {
    let got = request(method, target, headers)
        .map(|request| request.operation.name)
        .map_err(|e| e.code());
    assert_eq!(got, Err(code), "{method} {target} {headers:?}");
}

fn upload() -> UploadRequest {
    UploadRequest {
        bucket: "buck".into(),
        key: "a/b".into(),
        upload_id: "up+1".into(),
    }
}

#[test]
fn put_object_parses_all_fields() {
    let request = request(
        "PUT",
        "/buck/a%20b?x-id=PutObject",
        &[
            ("content-length", "5"),
            ("content-type", "text/plain"),
            ("x-amz-meta-colour", "blue"),
            ("x-amz-storage-class", "COLD"),
            ("x-amz-server-side-encryption", "AES256"),
            ("x-amz-acl", "private"),
            ("if-none-match", "*"),
            ("x-amz-expected-bucket-owner", "me"),
            ("x-amz-user-agent", "sdk"),
        ],
    )
    .unwrap();
    let put: PutObject = request.typed();
    assert_eq!((put.bucket.as_str(), put.key.as_str()), ("buck", "a b"));
    assert_eq!(
        put.headers.system[0],
        ("content-type".into(), "text/plain".into())
    );
    assert_eq!(
        put.headers.metadata.get("colour").map(String::as_str),
        Some("blue")
    );
    assert_eq!(put.storage_class.as_deref(), Some("COLD"));
    assert_eq!(put.condition, WriteCondition::if_absent());
    assert_eq!(request.expected_bucket_owner.as_deref(), Some("me"));
    assert_eq!(request.body.decoded_length(), Some(5));
    assert_eq!(request.operation.body, BodyUse::Object);
}

#[test]
fn rejects_unsupported_headers_and_parameters() {
    let length = ("content-length", "0");
    for (name, value) in [
        ("x-amz-server-side-encryption", "aws:kms:dsse"),
        ("x-amz-object-lock-event-hold", "ON"),
        ("x-amz-account-id", "1"),
        ("x-ullage-release", "offer"),
        ("content-range", "bytes 0-1/2"),
        ("if-unmodified-since", "Wed, 21 Oct 2015 07:28:00 GMT"),
    ] {
        assert_rejected(
            "PUT",
            "/buck/k",
            &[length, (name, value)],
            ErrorCode::NotImplemented,
        );
    }
    assert_rejected(
        "PUT",
        "/buck/k",
        &[length, ("x-amz-server-side-encryption", "x")],
        ErrorCode::InvalidArgument,
    );
    assert_rejected(
        "PUT",
        "/buck/k",
        &[length, ("x-amz-storage-class", "")],
        ErrorCode::InvalidStorageClass,
    );
    for target in [
        "/buck/k?versionId=1",
        "/buck/k?uploadId=1",
        "/buck/k?partNumber=1",
        "/buck/k?uploads",
        "/buck/k?x-ullage-release",
    ] {
        assert_rejected("PUT", target, &[length], ErrorCode::NotImplemented);
    }
    assert_rejected("GET", "/buck/k?uploads", &[], ErrorCode::NotImplemented);
    assert_rejected("HEAD", "/buck/k?uploads", &[], ErrorCode::NotImplemented);
    let key = ("x-amz-server-side-encryption-customer-key", "k");
    for (method, target) in [
        ("GET", "/buck/k"),
        ("HEAD", "/buck/k"),
        ("PUT", "/buck/k?partNumber=1&uploadId=u"),
    ] {
        assert_rejected(method, target, &[length, key], ErrorCode::InvalidArgument);
    }
    assert_rejected(
        "DELETE",
        "/buck/k",
        &[("if-none-match", "*")],
        ErrorCode::NotImplemented,
    );
    // A conditional write must never be applied unconditionally.
    for (method, target) in [
        ("PUT", "/buck/k?partNumber=1&uploadId=u"),
        ("PUT", "/buck/k?tagging"),
        ("POST", "/buck/k?uploads"),
        ("DELETE", "/buck/k?uploadId=u"),
    ] {
        assert_rejected(
            method,
            target,
            &[length, ("if-match", "a")],
            ErrorCode::NotImplemented,
        );
    }
    let time = ("x-amz-if-match-last-modified-time", "yesterday");
    assert_rejected("DELETE", "/buck/k", &[time], ErrorCode::InvalidArgument);
    let size = ("x-amz-if-match-size", "-1");
    assert_rejected("DELETE", "/buck/k", &[size], ErrorCode::InvalidArgument);
    assert_rejected("DELETE", "/buck", &[("if-match", "a")], ErrorCode::NotImplemented);
    assert_rejected("GET", "/buck/k?torrent", &[], ErrorCode::NotImplemented);
    assert_rejected("GET", "/BUCK/k", &[], ErrorCode::InvalidBucketName);
    assert_rejected("PUT", "/buck/k", &[], ErrorCode::MissingContentLength);
    assert_rejected(
        "GET",
        "/buck/k",
        &[("content-length", "3")],
        ErrorCode::UnexpectedContent,
    );
}

#[test]
fn ignores_unknown_and_inapplicable_headers() {
    let length = ("content-length", "0");
    let unknown = [
        ("x-amz-never-heard-of", "1"),
        ("x-amz-te", "append-md5"),
        ("x-amz-request-payer", "requester"),
        ("x-amz-mfa", "1"),
        ("x-amz-bypass-governance-retention", "true"),
        ("x-amz-optional-object-attributes", "RestoreStatus"),
        ("x-amz-confirm-remove-self-bucket-access", "true"),
        ("x-amz-api-version", "1999-12-31"),
        ("x-amz-meta-name", "M\u{fc}ller"),
    ];
    // Each of these applies to a different operation.
    let inapplicable = [
        ("x-amz-grant-read", "id=1"),
        ("x-amz-object-lock-mode", "GOVERNANCE"),
        ("x-amz-server-side-encryption", "aws:kms"),
        ("x-amz-copy-source-range", "nonsense"),
        ("x-amz-object-attributes", "Colour"),
        ("x-amz-checksum-crc32", "nonsense"),
        ("x-amz-mp-object-size", "many"),
    ];
    for (method, target, operation) in [
        ("GET", "/", "ListBuckets"),
        ("GET", "/buck?list-type=2", "ListObjectsV2"),
        ("GET", "/buck?versions", "ListObjectVersions"),
        ("GET", "/buck?policy", "GetBucketPolicy"),
        ("DELETE", "/buck", "DeleteBucket"),
        ("GET", "/buck/k", "GetObject"),
        ("HEAD", "/buck/k", "HeadObject"),
        ("DELETE", "/buck/k", "DeleteObject"),
        ("DELETE", "/buck/k?uploadId=u", "AbortMultipartUpload"),
    ] {
        for header in unknown.into_iter().chain(inapplicable) {
            if header.0 == "x-amz-server-side-encryption" && matches!(operation, "GetObject" | "HeadObject") {
                assert_rejected(method, target, &[header], ErrorCode::InvalidArgument);
                continue;
            }
            let request = parse_ok(method, target, &[header]);
            assert_eq!(request.operation.name, operation, "{header:?}");
        }
    }
    for header in unknown.into_iter().chain([
        ("x-amz-checksum-mode", "MAYBE"),
        ("x-amz-copy-source-range", "nonsense"),
        ("x-amz-metadata-directive", "COPY"),
        ("x-amz-metadata-directive", "REPLACE"),
        ("x-amz-object-lock-legal-hold", "OFF"),
        ("x-amz-grant-read", ""),
    ]) {
        parse_ok("PUT", "/buck/k", &[length, header]);
    }
    // Reads ignore conditional headers that they do not support.
    for target in [
        "/buck?tagging",
        "/buck?list-type=2",
        "/buck/k?acl",
        "/buck/k?uploadId=u",
    ] {
        parse_ok("GET", target, &[("if-none-match", "\"a\""), ("if-match", "b")]);
    }
}

#[test]
fn ignores_parameters_that_the_operation_does_not_use() {
    let length = ("content-length", "0");
    for (method, path, suffix, operation) in [
        ("GET", "/", "", "ListBuckets"),
        ("PUT", "/buck", "", "CreateBucket"),
        ("HEAD", "/buck", "", "HeadBucket"),
        ("GET", "/buck", "", "ListObjects"),
        ("GET", "/buck", "&list-type=2", "ListObjectsV2"),
        ("GET", "/buck", "&versions", "ListObjectVersions"),
        ("GET", "/buck", "&replication", "GetBucketReplication"),
        ("PUT", "/buck/k", "", "PutObject"),
        ("PUT", "/buck/k", "&partNumber=1&uploadId=u", "UploadPart"),
        ("GET", "/buck/k", "", "GetObject"),
        ("HEAD", "/buck/k", "", "HeadObject"),
        ("DELETE", "/buck/k", "", "DeleteObject"),
    ] {
        for ignored in [
            "include_user_meta=true",
            "foo=bar&foo=baz",
            "x-id=Whatever",
            "x-trace=1",
            "part=1",
            "Content-Type=",
            "x-amz-meta-note=",
            // S3 defines these, but none of them selects another operation on its own.
            "upload-id-marker=a",
            "id=1",
            "annotationName=a",
        ] {
            let target = format!("{path}?{ignored}{suffix}");
            let parsed = request(method, &target, &[length]).map(|request| request.operation.name);
            assert_eq!(parsed, Ok(operation), "{method} {target}");
        }
    }
    // Any value other than 2 selects ListObjects version 1.
    for other in ["1", "0", "", "two"] {
        let operation = parse_ok("GET", &format!("/buck?list-type={other}"), &[]);
        assert_eq!(operation.operation.name, "ListObjects", "{other}");
    }
    for read in ["/?strange", "/buck?strange", "/buck/k?strange"] {
        parse_ok("GET", read, &[]);
    }
    parse_ok("HEAD", "/buck/k?strange", &[]);
    parse_ok("GET", "/buck?list-type=2&marker=a", &[]);
    parse_ok("PUT", "/buck/k?list-type=2", &[length]);
}

#[test]
fn never_ignores_parameter_that_selects_an_operation() {
    let length = ("content-length", "0");
    for (method, target) in [
        ("PUT", "/buck/k?annotation&foo=1"),
        ("PUT", "/buck/k?foo=1&torrent"),
        ("PUT", "/buck/k?versions&foo=1"),
        ("PUT", "/buck/k?foo=1&versionId=1"),
        ("PUT", "/buck?foo=1&uploads"),
        ("GET", "/buck?foo=1&delete"),
        ("DELETE", "/buck?foo=1&versioning"),
        ("DELETE", "/buck/k?foo=1&partNumber=1"),
        ("DELETE", "/buck/k?legal-hold&foo=1"),
        ("GET", "/buck/k?foo=1&select"),
        ("PUT", "/buck/k?foo=1&x-ullage-release"),
        ("PUT", "/buck/k?foo=1&x-amz-object-lock-event-hold=ON"),
        // The client's intent is clear, and ignoring these parameters would write or delete the wrong thing.
        ("DELETE", "/buck/k?versionid=1"),
        ("PUT", "/buck/k?partnumber=1&uploadid=u"),
        ("DELETE", "/buck?ownershipcontrols"),
        ("PUT", "/buck/k?append&position=8"),
        ("PUT", "/buck/k?compose"),
    ] {
        assert_rejected(method, target, &[length], ErrorCode::NotImplemented);
    }
}

#[test]
fn get_object_parses_all_fields() {
    let operation = parse_ok(
        "GET",
        "/buck/k?response-content-type=text%2Fhtml&x-id=GetObject",
        &[
            ("range", "bytes=-5"),
            ("if-match", "\"e\""),
            ("x-amz-checksum-mode", "ENABLED"),
            ("x-amz-request-payer", "requester"),
        ],
    );
    let read: ReadObject = operation.typed();
    assert_eq!(read.range, Some(RangeRequest::Last(5)));
    assert_eq!(
        read.conditions.if_match,
        Some(ETagCondition::OneOf(vec![ETag::parse("e")]))
    );
    assert_eq!(read.overrides.0[0], ("content-type".into(), "text/html".into()));
    assert!(read.checksum_mode);
    let read: ReadObject = parse_ok("HEAD", "/buck/k", &[("range", "bytes=1-2,4-5")]).typed();
    assert_eq!((read.range, read.checksum_mode), (None, false));
    assert_rejected(
        "GET",
        "/buck/k",
        &[("x-amz-checksum-mode", "MAYBE")],
        ErrorCode::InvalidArgument,
    );
}

#[test]
fn parses_bucket_requests() {
    let of_bucket = |method, target| {
        let request = parse_ok(method, target, &[]);
        (request.operation.name, request.typed::<BucketRequest>().bucket)
    };
    let buck = |operation| (operation, "buck".to_owned());
    let acl = [
        ("x-amz-acl", "private"),
        ("x-amz-object-ownership", "BucketOwnerEnforced"),
    ];
    let expected = CreateBucket {
        bucket: "buck".into(),
        acl: Some(RequestAcl::Canned(CannedAcl::Private.grants())),
        object_lock: false,
        ownership: Some(ObjectOwnership::BucketOwnerEnforced),
    };
    assert_eq!(parse_ok("PUT", "/buck", &acl).typed::<CreateBucket>(), expected);
    let empty = parse_ok("PUT", "/buck", &[("x-amz-acl", "")]);
    assert_eq!(empty.typed::<CreateBucket>().acl, None);
    assert_eq!(of_bucket("HEAD", "/buck/"), buck("HeadBucket"));
    assert_eq!(of_bucket("DELETE", "/buck"), buck("DeleteBucket"));
    assert_eq!(of_bucket("GET", "/buck?location"), buck("GetBucketLocation"));
    assert_rejected(
        "PUT",
        "/buck",
        &[("x-amz-bucket-object-lock-enabled", "perhaps")],
        ErrorCode::InvalidArgument,
    );
    assert_rejected(
        "PUT",
        "/buck",
        &[("x-amz-object-ownership", "Mine")],
        ErrorCode::InvalidArgument,
    );
    let list = ListBuckets {
        prefix: None,
        max_buckets: None,
        after: None,
        bucket_region: None,
    };
    assert_eq!(parse_ok("GET", "/", &[]).typed::<ListBuckets>(), list);
    let empty = parse_ok("GET", "/?continuation-token=", &[]);
    assert_eq!(empty.typed::<ListBuckets>(), list);
    let after = Position::AfterKey("b".into());
    let target = format!("/?prefix=a&max-buckets=5&continuation-token={}", after.encode());
    let paged = ListBuckets {
        prefix: Some("a".into()),
        max_buckets: Some(5),
        after: Some(after),
        ..list.clone()
    };
    assert_eq!(parse_ok("GET", &target, &[]).typed::<ListBuckets>(), paged);
    assert_rejected("GET", "/?max-buckets=0", &[], ErrorCode::InvalidArgument);
    assert_rejected("GET", "/?max-buckets=10001", &[], ErrorCode::InvalidArgument);
}

#[test]
fn parses_listing_requests() {
    let token = Position::AfterPrefix("p/".into());
    let target = format!(
        "/buck?list-type=2&prefix=p%2F&delimiter=%2F&max-keys=2000&encoding-type=url&fetch-owner=true\
         &start-after=p%2Fa&continuation-token={}",
        token.encode()
    );
    let list: ListObjectsV2 = parse_ok("GET", &target, &[]).typed();
    assert_eq!(list.after, Some(token));
    assert_eq!(list.start_after.as_deref(), Some("p/a"));
    assert!(list.fetch_owner && list.scope.encode_urls);
    assert_eq!(list.scope.max_keys, 1000);
    assert_eq!(
        (list.scope.prefix.as_str(), list.scope.delimiter.as_deref()),
        ("p/", Some("/"))
    );
    let first: ListObjectsV2 = parse_ok("GET", "/buck?list-type=2&continuation-token=", &[]).typed();
    assert_eq!((first.after, first.continuation_token), (None, None));
    let list: ListObjects = parse_ok("GET", "/buck?max-keys=0&marker=m&delimiter=", &[]).typed();
    assert_eq!(
        (list.scope.max_keys, list.marker.as_str(), list.scope.delimiter),
        (0, "m", None)
    );
    for target in [
        "/buck?max-keys=-1",
        "/buck?max-keys=x",
        "/buck?max-keys=2147483648",
        "/buck?encoding-type=base64",
        "/buck?list-type=2&continuation-token=nonsense",
        "/buck?list-type=2&fetch-owner=maybe",
        "/buck?prefix=a&prefix=b",
    ] {
        assert_rejected("GET", target, &[], ErrorCode::InvalidArgument);
    }
}

#[test]
fn parses_multipart_upload_requests() {
    let create = |headers: &[(&str, &str)]| match request("POST", "/buck/k?uploads", headers) {
        Ok(request) => Ok(request.typed::<CreateMultipartUpload>().checksum),
        Err(error) => Err(error.code()),
    };
    use ullage_s3_protocol::checksum::{ChecksumAlgorithm as A, ChecksumKind as T};
    let algorithm = |name| ("x-amz-checksum-algorithm", name);
    let kind = |name| ("x-amz-checksum-type", name);
    assert_eq!(create(&[]), Ok(None));
    assert_eq!(
        create(&[algorithm("CRC64NVME")]),
        Ok(Some((A::Crc64Nvme, T::FullObject)))
    );
    assert_eq!(create(&[algorithm("CRC32")]), Ok(Some((A::Crc32, T::Composite))));
    assert_eq!(
        create(&[algorithm("CRC32"), kind("FULL_OBJECT")]),
        Ok(Some((A::Crc32, T::FullObject)))
    );
    let rejected = Err(ErrorCode::InvalidRequest);
    assert_eq!(create(&[algorithm("SHA256"), kind("FULL_OBJECT")]), rejected);
    assert_eq!(create(&[algorithm("CRC64NVME"), kind("COMPOSITE")]), rejected);
    assert_eq!(create(&[kind("COMPOSITE")]), rejected);
    assert_eq!(create(&[algorithm("MD6")]), rejected);
    assert_eq!(
        create(&[algorithm("SHA512")]),
        Ok(Some((A::Sha512, T::Composite)))
    );
    assert_eq!(create(&[algorithm("XXHASH3"), kind("FULL_OBJECT")]), rejected);

    let part = parse_ok(
        "PUT",
        "/buck/a/b?partNumber=10000&uploadId=up%2B1",
        &[("content-length", "1")],
    );
    assert_eq!(
        part.typed::<UploadPart>(),
        UploadPart {
            upload: upload(),
            part_number: 10_000,
            customer_key: None,
        }
    );
    for number in ["0", "10001", "+1", "x", ""] {
        let target = format!("/buck/a/b?partNumber={number}&uploadId=u");
        assert_rejected(
            "PUT",
            &target,
            &[("content-length", "1")],
            ErrorCode::InvalidArgument,
        );
    }
    assert_rejected("DELETE", "/buck/a/b?uploadId=", &[], ErrorCode::NoSuchUpload);
    let abort = parse_ok("DELETE", "/buck/a/b?uploadId=up%2B1", &[]);
    assert_eq!(abort.operation.name, "AbortMultipartUpload");
    assert_eq!(abort.typed::<UploadRequest>(), upload());
}

#[test]
fn complete_upload_checksum_applies_to_object_not_request_body() {
    let request = request(
        "POST",
        "/buck/a/b?uploadId=up%2B1",
        &[
            ("content-length", "100"),
            ("x-amz-checksum-crc64nvme", "AAAAAAAAAAA="),
            ("x-amz-checksum-type", "FULL_OBJECT"),
            ("x-amz-mp-object-size", "12"),
            ("if-match", "\"e\""),
        ],
    )
    .unwrap();
    assert!(!request.body.has_integrity_check());
    let complete: CompleteMultipartUpload = request.typed();
    assert_eq!(complete.upload, upload());
    assert_eq!(
        complete.checksum.map(|c| c.value()).as_deref(),
        Some("AAAAAAAAAAA=")
    );
    assert_eq!(complete.checksum_type, Some(ChecksumKind::FullObject));
    assert_eq!(complete.object_bytes, Some(12));
    assert_eq!(
        complete.condition,
        WriteCondition::if_match(ETagCondition::OneOf(vec![ETag::parse("e")]))
    );
}

#[test]
fn delete_objects_requires_body_digest() {
    let length = ("content-length", "10");
    assert_rejected("POST", "/buck?delete", &[length], ErrorCode::InvalidRequest);
    for check in [
        ("content-md5", "1B2M2Y8AsgTpgAmY7PhCfg=="),
        ("x-amz-checksum-crc32", "AAAAAA=="),
    ] {
        parse_ok("POST", "/buck?delete", &[length, check]);
    }
    let trailer = [
        ("x-amz-content-sha256", "STREAMING-UNSIGNED-PAYLOAD-TRAILER"),
        ("x-amz-decoded-content-length", "10"),
        ("x-amz-trailer", "x-amz-checksum-crc32"),
        ("x-amz-sdk-checksum-algorithm", "CRC32"),
    ];
    parse_ok("POST", "/buck?delete", &trailer);
    let large = ("content-length", "2097153");
    assert_rejected(
        "POST",
        "/buck?delete",
        &[large, trailer[2]],
        ErrorCode::MaxMessageLengthExceeded,
    );
}

#[test]
fn rejects_unsupported_s3_control_requests() {
    let account = ("x-amz-account-id", "123456789012");
    for method in ["GET", "PUT", "DELETE"] {
        let error = request(method, "/v20180820/accesspoint/name", &[account]).unwrap_err();
        assert_eq!(error.code(), ErrorCode::NotImplemented, "{method}");
        assert_eq!(error.detail("Header"), Some("x-amz-account-id"), "{method}");
    }
}

#[test]
fn routes_copy_attributes_and_upload_and_version_listings() {
    let (source, etag) = (
        ("x-amz-copy-source", "from/key"),
        ("x-amz-object-attributes", "ETag"),
    );
    let part = "/buck/to?partNumber=3&uploadId=up";
    let check = |method: &str, target: &str, headers: &[(&str, &str)], operation: &str| {
        assert_eq!(parse_ok(method, target, headers).operation.name, operation);
    };
    check("PUT", "/buck/to", &[source], "CopyObject");
    check(
        "PUT",
        part,
        &[source, ("x-amz-metadata-directive", "MERGE")],
        "UploadPartCopy",
    );
    check(
        "GET",
        "/buck/k?attributes",
        &[etag, ("if-match", "x")],
        "GetObjectAttributes",
    );
    let uploads =
        "/buck?uploads&prefix=a&delimiter=b&key-marker=c&upload-id-marker=u&max-uploads=5&encoding-type=url";
    check("GET", uploads, &[], "ListMultipartUploads");
    check(
        "GET",
        "/buck/k?uploadId=up&part-number-marker=7&max-parts=2&x-id=ListParts",
        &[],
        "ListParts",
    );
    let versions = "/buck?versions=&prefix=a&delimiter=b&key-marker=c&version-id-marker=null&max-keys=5&encoding-type=url";
    check("GET", versions, &[], "ListObjectVersions");
    assert_rejected(
        "PUT",
        part,
        &[source, ("if-match", "b")],
        ErrorCode::NotImplemented,
    );
}
