//! Tests the parsing of CORS rules, and the responses to tables of requests.

use super::*;
use crate::head::Endpoint;
use crate::testing::parts;

fn document(rules: &str) -> String {
    format!("<CORSConfiguration>{rules}</CORSConfiguration>")
}

fn check(rules: &str, expected: std::result::Result<usize, ErrorCode>) {
    let got = CorsRules::parse(document(rules).as_bytes());
    let got = got.map(|rules| rules.0.len()).map_err(|error| error.code());
    assert_eq!(got, expected, "{rules:.150}");
}

const RULE: &str =
    "<CORSRule><AllowedOrigin>http://*.test</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule>";

#[test]
fn accepts_only_documents_that_s3_accepts() {
    check(RULE, Ok(1));
    check(&RULE.repeat(100), Ok(100));
    check(&RULE.repeat(101), Err(ErrorCode::InvalidRequest));
    let with = |element: &str, text: &str| {
        RULE.replace(
            "</CORSRule>",
            &format!("<{element}>{text}</{element}></CORSRule>"),
        )
    };
    for (element, text, expected) in [
        ("ID", "a rule", Ok(1)),
        ("ID", &*"i".repeat(256), Err(ErrorCode::MalformedXML)),
        ("AllowedMethod", "DELETE", Ok(1)),
        ("AllowedMethod", "OPTIONS", Err(ErrorCode::InvalidRequest)),
        ("AllowedMethod", "get", Err(ErrorCode::InvalidRequest)),
        ("AllowedOrigin", "*", Ok(1)),
        ("AllowedOrigin", "http://*.*", Err(ErrorCode::InvalidRequest)),
        ("AllowedOrigin", "", Ok(1)),
        ("AllowedOrigin", "http://a b", Err(ErrorCode::InvalidRequest)),
        ("AllowedMethod", "", Err(ErrorCode::InvalidRequest)),
        ("AllowedHeader", "", Err(ErrorCode::InvalidRequest)),
        ("ID", "", Ok(1)),
        ("ID", &*"ä".repeat(255), Ok(1)),
        ("AllowedHeader", "X-Amz-*", Ok(1)),
        ("AllowedHeader", "*-*", Err(ErrorCode::InvalidRequest)),
        ("AllowedHeader", "a&#10;b", Err(ErrorCode::InvalidRequest)),
        ("ExposeHeader", "ETag", Ok(1)),
        ("ExposeHeader", "x-*", Err(ErrorCode::InvalidRequest)),
        ("ExposeHeader", "a&#13;b", Err(ErrorCode::InvalidRequest)),
        ("MaxAgeSeconds", "3000", Ok(1)),
        ("MaxAgeSeconds", "-1", Err(ErrorCode::MalformedXML)),
        ("Other", "x", Err(ErrorCode::MalformedXML)),
    ] {
        check(&with(element, text), expected);
    }
    for malformed in [
        "",
        "<CORSRule/>",
        "<X/>",
        "<CORSRule><AllowedMethod>GET</AllowedMethod></CORSRule>",
    ] {
        check(malformed, Err(ErrorCode::MalformedXML));
    }
}

#[test]
fn rules_round_trip_through_xml() {
    let rules = RULE.replace(
        "</CORSRule>",
        "<ID>one</ID><AllowedHeader>X-*</AllowedHeader><ExposeHeader>ETag</ExposeHeader>\
         <MaxAgeSeconds>5</MaxAgeSeconds></CORSRule>",
    );
    let rules = CorsRules::parse(document(&rules).as_bytes()).unwrap();
    assert_eq!(CorsRules::parse(rules.to_xml().as_bytes()), Ok(rules.clone()));
    assert!(rules.to_xml().contains(
        "<CORSRule><AllowedHeader>X-*</AllowedHeader><AllowedMethod>GET</AllowedMethod>\
         <AllowedOrigin>http://*.test</AllowedOrigin><ExposeHeader>ETag</ExposeHeader><ID>one</ID>\
         <MaxAgeSeconds>5</MaxAgeSeconds></CORSRule>"
    ));
}

/// Returns the response to a preflight: either its sorted headers as `name: value`, or the error's code and
/// details.
fn preflight(bucket: BucketCors<'_>, target: &str, headers: &[(&str, &str)]) -> Vec<String> {
    let parts = parts("OPTIONS", target, headers);
    let endpoint = Endpoint::default();
    let head = Head::parse(&parts, &endpoint).unwrap();
    match Preflight::parse(&head).and_then(|preflight| preflight.evaluate(bucket)) {
        Ok(headers) => header_lines(&headers),
        Err(error) => ["Method", "ResourceType"]
            .into_iter()
            .filter_map(|name| error.detail(name).map(str::to_owned))
            .fold(vec![error.code().as_str().to_owned()], |mut all, detail| {
                all.push(detail);
                all
            }),
    }
}

fn header_lines(headers: &HeaderMap) -> Vec<String> {
    let mut header_lines: Vec<String> = headers
        .iter()
        .map(|(name, value)| {
            let name = name.as_str().replace("access-control-", "");
            let value = value.to_str().unwrap();
            format!("{name}: {}", if name == "vary" { "…" } else { value })
        })
        .collect();
    header_lines.sort();
    header_lines
}

/// The rules for the table-driven tests below.
const TABLE_RULES: &str = "<CORSRule><AllowedOrigin>http://*.test</AllowedOrigin><AllowedMethod>PUT</AllowedMethod>\
     <AllowedHeader>X-Amz-*</AllowedHeader><AllowedHeader>Content-Type</AllowedHeader>\
     <ExposeHeader>ETag</ExposeHeader></CORSRule>\
     <CORSRule><AllowedOrigin>http://two</AllowedOrigin><AllowedMethod>DELETE</AllowedMethod>\
     <AllowedMethod>GET</AllowedMethod></CORSRule>\
     <CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod>\
     <MaxAgeSeconds>9</MaxAgeSeconds></CORSRule>";
const PUTS: &[&str] = &[
    "allow-credentials: true",
    "allow-methods: PUT",
    "allow-origin: http://a.test",
    "expose-headers: ETag",
    "vary: …",
];
const TWO: &[&str] = &[
    "allow-credentials: true",
    "allow-methods: DELETE, GET",
    "allow-origin: http://two",
    "vary: …",
];
const ALL: &[&str] = &["allow-methods: GET", "allow-origin: *", "max-age: 9", "vary: …"];
const BAD: &[&str] = &["BadRequest"];

fn fields<'a>(origin: &'a str, method: &'a str, headers: &'a str) -> Vec<(&'static str, &'a str)> {
    let all = [
        ("origin", origin),
        ("access-control-request-method", method),
        ("access-control-request-headers", headers),
    ];
    all.into_iter().filter(|(_, value)| !value.is_empty()).collect()
}

#[test]
fn preflight_uses_first_matching_rule() {
    let rules = CorsRules::parse(document(TABLE_RULES).as_bytes()).unwrap();
    let puts_with = |headers| {
        let mut all = vec![headers];
        all.extend(PUTS);
        all.sort_unstable();
        all
    };
    let many = "x-amz-a,".repeat(limits::HEADERS_MAX + 1);
    for (origin, method, headers, expected) in [
        ("http://a.test", "PUT", "", PUTS),
        (
            "http://a.test",
            "PUT",
            "X-Amz-Date,  x-amz-meta-a,content-TYPE",
            &puts_with("allow-headers: x-amz-date, x-amz-meta-a, content-type"),
        ),
        ("http://.test", "PUT", "", &PUTS_WITH_EMPTY_HOST),
        // The first rule matches the origin, but not the method.
        ("http://a.test", "GET", "", ALL),
        ("http://two", "GET", "", TWO),
        ("http://two", "DELETE", "", TWO),
        ("https://b", "GET", "", ALL),
        ("null", "GET", "", ALL),
        // No single rule allows the whole request.
        (
            "http://a.test",
            "PUT",
            "x-amz-date, authorization",
            &["AccessForbidden", "PUT", "OBJECT"],
        ),
        (
            "http://a.test",
            "PUT",
            &many,
            &["AccessForbidden", "PUT", "OBJECT"],
        ),
        ("http://a.test/", "PUT", "", &["AccessForbidden", "PUT", "OBJECT"]),
        ("HTTP://A.TEST", "PUT", "", &["AccessForbidden", "PUT", "OBJECT"]),
        // A pattern's prefix and suffix must not overlap.
        ("http://.tes", "PUT", "", &["AccessForbidden", "PUT", "OBJECT"]),
        (
            "https://b",
            "GET",
            "x-amz-date",
            &["AccessForbidden", "GET", "OBJECT"],
        ),
        ("https://b", "HEAD", "", &["AccessForbidden", "HEAD", "OBJECT"]),
        // The origin or the method is missing or invalid.
        ("", "PUT", "", BAD),
        ("http://a.test", "", "", BAD),
        ("http://a.test", "TRACE", "", BAD),
        ("http://a.test", "put", "", BAD),
    ] {
        let request = fields(origin, method, headers);
        let got = preflight(BucketCors::Rules(&rules), "/bucket/key", &request);
        assert_eq!(got, expected, "{origin} {method} {headers:.40}");
    }
}

const PUTS_WITH_EMPTY_HOST: [&str; 5] = [
    "allow-credentials: true",
    "allow-methods: PUT",
    "allow-origin: http://.test",
    "expose-headers: ETag",
    "vary: …",
];

#[test]
fn preflight_errors_for_missing_bucket_rules_or_method() {
    let rules = CorsRules::parse(document(TABLE_RULES).as_bytes()).unwrap();
    let put = fields("http://b", "PUT", "");
    let origin_only = fields("http://b", "", "");
    for (bucket, target, request, expected) in [
        (
            BucketCors::NoBucket,
            "/bucket/key",
            &put,
            vec!["AccessForbidden", "PUT", "BUCKET"],
        ),
        (
            BucketCors::NoRules,
            "/bucket/key",
            &put,
            vec!["AccessForbidden", "PUT", "BUCKET"],
        ),
        (
            BucketCors::NoRules,
            "/bucket",
            &origin_only,
            vec!["AccessForbidden", "OPTIONS", "BUCKET"],
        ),
        (
            BucketCors::Rules(&rules),
            "/bucket",
            &put,
            vec!["AccessForbidden", "PUT", "BUCKET"],
        ),
        (
            BucketCors::Rules(&rules),
            "/bucket",
            &origin_only,
            vec!["BadRequest"],
        ),
        (BucketCors::NoRules, "/bucket", &vec![], vec!["BadRequest"]),
    ] {
        assert_eq!(
            preflight(bucket, target, request),
            expected,
            "{bucket:?} {target}"
        );
    }
}

#[test]
fn responses_include_headers_of_matching_rule() {
    let rules = CorsRules::parse(document(TABLE_RULES).as_bytes()).unwrap();
    const NONE: &[&str] = &["vary: …"];
    for (method, request, expected) in [
        ("PUT", fields("http://a.test", "", ""), PUTS),
        ("GET", fields("http://a.test", "", ""), ALL),
        ("DELETE", fields("http://two", "", ""), TWO),
        ("HEAD", fields("http://two", "", ""), NONE),
        ("DELETE", fields("http://a.test", "", ""), NONE),
        // As in S3, the preflight request headers are honoured here too.
        ("GET", fields("http://a.test", "PUT", ""), PUTS),
        ("PUT", fields("http://a.test", "DELETE", ""), NONE),
        ("PUT", fields("http://a.test", "", "x-amz-date"), PUTS),
        ("PUT", fields("http://a.test", "", "authorization"), NONE),
    ] {
        let parts = parts(method, "/bucket/key", &request);
        let mut headers = HeaderMap::new();
        rules.add_to(
            &CrossOrigin::from_headers(&parts.headers).unwrap(),
            method,
            &mut headers,
        );
        assert_eq!(header_lines(&headers), expected, "{method} {request:?}");
    }
}

proptest::proptest! {
    #[test]
    fn parser_never_panics(text in "(<(/?)(CORSRule|ID|AllowedOrigin|AllowedMethod)>|[*a<>&;]){0,20}") {
        if let Ok(rules) = CorsRules::parse(document(&text).as_bytes()) {
            proptest::prop_assert_eq!(CorsRules::parse(rules.to_xml().as_bytes()), Ok(rules));
        }
    }
}
