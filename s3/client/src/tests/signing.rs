//! Tests the signer against Amazon's published example and against the signer of `aws-sigv4`.

use crate::signing::{Signer, ToSign, UNSIGNED_PAYLOAD, canonical_query, query, sha256_hex};
use aws_credential_types::Credentials;
use aws_sigv4::http_request::{
    PayloadChecksumKind, PercentEncodingMode, SignableBody, SignableRequest, SignatureLocation,
    SigningInstructions, SigningSettings, UriPathNormalizationMode, sign,
};
use aws_sigv4::sign::v4;
use http::HeaderValue;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use ullage_s3_protocol::percent::{Slash, encode};
use ullage_s3_protocol::time::UnixMs;

const ACCESS_KEY: &str = "AKIAIOSFODNN7EXAMPLE";
const SECRET_KEY: &str = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY";
/// 2013-05-24T00:00:00Z.
const NOW: UnixMs = UnixMs(1_369_353_600_000);
const URLS: [&str; 6] = [
    "http://example.com",
    "http://example.com:80/bucket?",
    "https://example.com:443/bucket/a/../b//c?versioning",
    "https://example.com:80/bucket/a%20b/%C3%BC?uploadId=a%2Bb&partNumber=1",
    "http://[::1]:9000/?a=2&a=1&a-b=&%C3%BC=x+y&&c=d=e",
    "http://127.0.0.1:9001/v1/users?prefix=a/b*~",
];

fn signer_at(now: UnixMs) -> Signer {
    Signer::new(ACCESS_KEY, SECRET_KEY, "us-east-1", "s3").with_clock(move || now)
}

/// The "GET object" example of the Amazon S3 API reference, "Signature Calculations for the Authorization Header: Transferring
/// Payload in a Single Chunk".
fn sign_example(signer: &Signer) -> (String, String) {
    signer.sign(&ToSign {
        method: "GET",
        path: "/test.txt",
        query: "",
        host: "examplebucket.s3.amazonaws.com",
        headers: &[("range", "bytes=0-9")],
        payload_hash: &sha256_hex(b""),
    })
}

/// Signs a GET with `aws-sigv4`.
fn reference(
    url: &str,
    headers: &[(&str, &str)],
    token: Option<&str>,
    mut settings: SigningSettings,
) -> SigningInstructions {
    settings.percent_encoding_mode = PercentEncodingMode::Single;
    settings.uri_path_normalization_mode = UriPathNormalizationMode::Disabled;
    let identity = Credentials::new(ACCESS_KEY, SECRET_KEY, token.map(str::to_owned), None, "tests").into();
    let parameters = v4::SigningParams::builder()
        .identity(&identity)
        .region("us-east-1")
        .name("s3")
        .time(NOW.to_system_time())
        .settings(settings)
        .build()
        .unwrap();
    let request = SignableRequest::new("GET", url, headers.iter().copied(), SignableBody::UnsignedPayload);
    let (instructions, _) = sign(request.unwrap(), &parameters.into()).unwrap().into_parts();
    instructions
}

fn typed_headers(instructions: &SigningInstructions) -> Vec<(&str, HeaderValue)> {
    let headers = instructions.headers();
    headers
        .map(|(name, value)| (name, value.parse().unwrap()))
        .collect()
}

#[test]
fn signs_the_published_example() {
    let (date, authorization) = sign_example(&signer_at(NOW));
    assert_eq!(date, "20130524T000000Z");
    assert_eq!(
        authorization,
        "AWS4-HMAC-SHA256 Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request, \
         SignedHeaders=host;range;x-amz-content-sha256;x-amz-date, \
         Signature=f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41"
    );
}

#[test]
fn headers_equal_those_of_aws_sigv4() {
    let header_lists: [&[(&str, &str)]; 4] = [
        &[],
        &[
            ("x-amz-meta-b", "  a  b ü "),
            ("Content-MD5", "x"),
            ("x-amz-meta-a", ""),
        ],
        &[
            ("x-amz-meta-a", "2"),
            ("x-amz-meta-a-b", "3"),
            ("x-amz-meta-a", "1"),
        ],
        &[("host", "other.example.com:80"), ("x-amz-date", "replaced")],
    ];
    for token in [None, Some("a/token+")] {
        let signer = signer_at(NOW).with_session_token(token);
        for url in URLS {
            for headers in header_lists {
                let mut settings = SigningSettings::default();
                settings.payload_checksum_kind = PayloadChecksumKind::XAmzSha256;
                let reference = reference(url, headers, token, settings);
                let expected = typed_headers(&reference);
                let signed = signer.headers("GET", url, headers, UNSIGNED_PAYLOAD).unwrap();
                assert_eq!(signed, expected, "{url} {headers:?}");
            }
        }
    }
}

#[test]
fn tab_is_signed_as_given_although_aws_sigv4_signs_a_space() {
    let sign = |value| {
        let headers = [("x-amz-meta-a", value)];
        let signed = signer_at(NOW).headers("GET", URLS[0], &headers, UNSIGNED_PAYLOAD);
        signed.unwrap()
    };
    let mut settings = SigningSettings::default();
    settings.payload_checksum_kind = PayloadChecksumKind::XAmzSha256;
    let reference = reference(URLS[0], &[("x-amz-meta-a", "a\tb")], None, settings);
    let expected = typed_headers(&reference);
    assert_eq!(sign("a b"), expected);
    assert_ne!(sign("a\tb"), expected);
}

#[test]
fn presigned_parameters_equal_those_of_aws_sigv4() {
    let ttl = Duration::from_secs(3600);
    for token in [None, Some("a/token+")] {
        let signer = signer_at(NOW).with_session_token(token);
        for url in URLS {
            let mut settings = SigningSettings::default();
            settings.signature_location = SignatureLocation::QueryParams;
            settings.expires_in = Some(ttl);
            let signed = reference(url, &[], token, settings);
            let expected = query(signed.params().iter().map(|(name, value)| (*name, &**value)));
            assert_eq!(signer.presign(url, ttl).unwrap(), expected, "{url}");
        }
    }
}

#[test]
fn rejects_invalid_urls_and_headers() {
    for (url, header) in [
        ("/no/host", ("a", "b")),
        ("http://example.com/a b", ("a", "b")),
        ("http://example.com/", ("a b", "c")),
        ("http://example.com/", ("a", "b\nc")),
    ] {
        let result = signer_at(NOW).headers("GET", url, &[header], UNSIGNED_PAYLOAD);
        assert!(result.is_err(), "{url} {header:?}");
    }
}

#[test]
fn date_and_cached_key_follow_the_clock() {
    static SECONDS: AtomicU64 = AtomicU64::new(0);
    let signer = signer_at(NOW).with_clock(|| UnixMs::from_seconds(SECONDS.load(Ordering::Relaxed)));
    for (seconds, date) in [
        (0, "19700101T000000Z"),
        (951_782_399, "20000228T235959Z"),
        (951_782_400, "20000229T000000Z"),
        (1_709_251_199, "20240229T235959Z"),
        (4_102_444_800, "21000101T000000Z"),
    ] {
        SECONDS.store(seconds, Ordering::Relaxed);
        let signed = sign_example(&signer);
        assert_eq!(signed.0, date);
        assert_eq!(signed, sign_example(&signer_at(UnixMs::from_seconds(seconds))));
    }
}

#[test]
fn encodes_paths_and_sorts_queries() {
    assert_eq!(encode("a b/../ü+~%", Slash::Keep), "a%20b/../%C3%BC%2B~%25");
    assert_eq!(
        canonical_query(&[("prefix", "a/b c"), ("list-type", "2"), ("uploads", "")]),
        "list-type=2&prefix=a%2Fb%20c&uploads="
    );
}
