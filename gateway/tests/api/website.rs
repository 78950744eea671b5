//! Tests for static website hosting: which configurations are valid, and what visitors receive.

use super::Gateway;
use super::access::root;
use super::client::TestResponse;
use serde_json::json;
use ullage_gateway::config::GatewayConfig;
use ullage_s3_protocol::checksum::{Checksum, ChecksumAlgorithm};

pub(super) const INDEX: &str = "<IndexDocument><Suffix>index.html</Suffix></IndexDocument>";
const ERRORS: &str = "<ErrorDocument><Key>oops.html</Key></ErrorDocument>";
const REDIRECT: &str = "x-amz-website-redirect-location";

pub(super) async fn configure(gateway: &Gateway, bucket: &str, content: &str) -> TestResponse {
    let document = format!("<WebsiteConfiguration>{content}</WebsiteConfiguration>");
    root(gateway, "PUT", &format!("/{bucket}?website"), &[], &document).await
}

/// Creates the website `site`, in which each object's body is its key. Objects outside `secret/` are publicly
/// readable, and listing is not allowed.
async fn site(content: &str) -> Gateway {
    let gateway = Gateway::start().await;
    root(&gateway, "PUT", "/site", &[], "").await.expect(200);
    let policy = json!({"Statement": [
        {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::site/*"},
        {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::site/secret/*",
         "Condition": {"StringNotEquals": {"aws:Referer": "friend"}}},
    ]});
    root(&gateway, "PUT", "/site?policy", &[], &policy.to_string())
        .await
        .expect(204);
    for key in [
        "index.html",
        "oops.html",
        "a%20b/index.html",
        "secret/index.html",
        "/other.test/index.html",
    ] {
        root(&gateway, "PUT", &format!("/site/{key}"), &[], key)
            .await
            .expect(200);
    }
    configure(&gateway, "site", content).await.expect(200);
    gateway
}

/// `request` is a method and a target. `headers` consists of complete header lines.
pub(super) async fn visit(gateway: &Gateway, bucket: &str, request: &str, headers: &str) -> TestResponse {
    let head = format!("{request} HTTP/1.1\r\nhost: {bucket}.web.test:81\r\n{headers}\r\n");
    gateway
        .client()
        .raw(head.as_bytes(), request.starts_with("HEAD"))
        .await
        .unwrap()
}

/// Checks each path's status, and its `Location` header or, if there is none, its body.
async fn check(gateway: &Gateway, table: &[(&str, u16, &str)]) {
    for (path, status, expected) in table {
        let response = visit(gateway, "site", &format!("GET {path}"), "").await;
        let got = response
            .header("location")
            .map_or_else(|| response.text(), str::to_owned);
        assert_eq!((response.status, got.as_str()), (*status, *expected), "{path}");
        let head = visit(gateway, "site", &format!("HEAD {path}"), "").await;
        assert_eq!(head.status, *status, "HEAD {path}");
    }
}

fn rules(rules: &[(&str, &str)]) -> String {
    let rule = |(condition, redirect): &(&str, &str)| {
        format!(
            "<RoutingRule><Condition>{condition}</Condition><Redirect>{redirect}</Redirect></RoutingRule>"
        )
    };
    format!(
        "{INDEX}<RoutingRules>{}</RoutingRules>",
        rules.iter().map(rule).collect::<Vec<_>>().concat()
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn serves_index_documents_folder_redirects_and_the_error_document() {
    let gateway = site(&format!("{INDEX}{ERRORS}")).await;
    check(
        &gateway,
        &[
            ("/", 200, "index.html"),
            ("/?acl&versionId=1&sale=50%&X-Amz-Signature=1", 200, "index.html"),
            ("/a%20b/", 200, "a%20b/index.html"),
            ("/a%20b?x=1", 302, "/a%20b/?x=1"),
            ("//other.test", 302, "/%2Fother.test/"),
            ("/missing", 404, "oops.html"),
            ("/missing/", 404, "oops.html"),
            ("/secret", 404, "oops.html"),
            ("/secret/", 403, "oops.html"),
            ("/secret/missing", 403, "oops.html"),
        ],
    )
    .await;
    let missing = visit(
        &gateway,
        "site",
        "GET /missing",
        "range: bytes=0-1\r\nif-none-match: *\r\n",
    )
    .await;
    assert_eq!(missing.header("x-amz-error-code"), Some("NoSuchKey"));
    assert_eq!(missing.expect(404).text(), "oops.html");
}

#[tokio::test(flavor = "multi_thread")]
async fn visitors_are_anonymous_and_read_only() {
    let gateway = site(&format!("{INDEX}{ERRORS}")).await;
    visit(&gateway, "site", "GET /secret/", "referer: friend\r\n")
        .await
        .expect(200);
    let signed = gateway.client().at_host("site.web.test");
    signed.send("GET", "/secret/", &[], b"").await.expect(403);
    for method in ["PUT", "POST", "DELETE"] {
        signed.send(method, "/index.html", &[], b"").await.expect(405);
    }
    root(&gateway, "DELETE", "/site?policy", &[], "")
        .await
        .expect(204);
    root(
        &gateway,
        "PUT",
        "/site/open",
        &[("x-amz-acl", "public-read")],
        "open",
    )
    .await
    .expect(200);
    root(&gateway, "PUT", "/site/moved", &[(REDIRECT, "/open")], "")
        .await
        .expect(200);
    check(&gateway, &[("/open", 200, "open")]).await;
    for path in ["/", "/missing", "/a%20b", "/moved"] {
        let page = visit(&gateway, "site", &format!("GET {path}"), "")
            .await
            .expect(403)
            .text();
        assert!(
            page.contains("Custom Error Document") && !page.contains("oops"),
            "{page}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_are_html_with_the_key_escaped() {
    let gateway = site(INDEX).await;
    let missing = visit(&gateway, "site", "GET /%3Cb%3E%0D%0Ax:1", "")
        .await
        .expect(404);
    assert_eq!(missing.header("content-type"), Some("text/html; charset=utf-8"));
    assert_eq!(missing.element("h1").unwrap(), "404 Not Found");
    assert!(missing.text().contains("<li>Key: &lt;b&gt;") && missing.header("x").is_none());
    root(&gateway, "DELETE", "/site?website", &[], "")
        .await
        .expect(204);
    for (bucket, code) in [
        ("site", "NoSuchWebsiteConfiguration"),
        ("nowhere", "NoSuchBucket"),
    ] {
        let page = visit(&gateway, bucket, "GET /", "").await.expect(404);
        assert_eq!(page.element("li").unwrap(), format!("Code: {code}"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn supports_ranges_conditional_requests_and_cors() {
    let gateway = site(INDEX).await;
    let part = visit(&gateway, "site", "GET /", "range: bytes=0-4\r\n")
        .await
        .expect(206);
    assert_eq!(part.text(), "index");
    assert_eq!(part.header("x-amz-server-side-encryption"), None);
    let same = format!("if-none-match: {}\r\n", part.header("etag").unwrap());
    for (header, status) in [
        (same.as_str(), 304),
        ("if-match: \"0\"\r\n", 412),
        ("range: bytes=99-\r\n", 416),
    ] {
        visit(&gateway, "site", "GET /", header).await.expect(status);
    }
    let cors = "<CORSConfiguration><CORSRule><AllowedOrigin>http://a.test</AllowedOrigin>\
                <AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>";
    let sum = Checksum::of(ChecksumAlgorithm::Crc32, cors.as_bytes()).to_base64();
    root(
        &gateway,
        "PUT",
        "/site?cors",
        &[("x-amz-checksum-crc32", &sum)],
        cors,
    )
    .await
    .expect(200);
    for request in ["GET /?sale=50%", "GET /missing", "OPTIONS /"] {
        for (origin, is_allowed) in [("http://a.test", true), ("http://b.test", false)] {
            let headers = format!("origin: {origin}\r\naccess-control-request-method: GET\r\n");
            let response = visit(&gateway, "site", request, &headers).await;
            assert_eq!(
                response.header("access-control-allow-origin"),
                is_allowed.then_some(origin),
                "{request}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn routing_rules_and_object_metadata_redirect() {
    let content = rules(&[
        (
            "<KeyPrefixEquals>old/</KeyPrefixEquals>",
            "<ReplaceKeyPrefixWith>new ones/</ReplaceKeyPrefixWith>",
        ),
        (
            "<KeyPrefixEquals>o</KeyPrefixEquals>",
            "<ReplaceKeyWith>gone</ReplaceKeyWith><HttpRedirectCode>307</HttpRedirectCode>",
        ),
        (
            "<HttpErrorCodeReturnedEquals>404</HttpErrorCodeReturnedEquals>",
            "<Protocol>https</Protocol><HostName>app.test</HostName><ReplaceKeyPrefixWith>#!/</ReplaceKeyPrefixWith>",
        ),
    ]);
    let gateway = site(&content).await;
    assert!(
        root(&gateway, "GET", "/site?website", &[], "")
            .await
            .text()
            .contains(&content)
    );
    root(&gateway, "PUT", "/site/moved", &[(REDIRECT, "/there")], "kept")
        .await
        .expect(200);
    check(
        &gateway,
        &[
            ("/", 200, "index.html"),
            (
                "/old/%3F%0A?q=1",
                301,
                "http://site.web.test:81/new%20ones/%3F%0A?q=1",
            ),
            ("/oops.html", 307, "http://site.web.test:81/gone"),
            ("/missing", 301, "https://app.test/#!/missing"),
            ("/moved", 301, "/there"),
        ],
    )
    .await;
    visit(&gateway, "site", "GET /secret/", "").await.expect(403);
    let by_s3 = root(&gateway, "GET", "/site/moved", &[], "").await.expect(200);
    assert_eq!(by_s3.header(REDIRECT), Some("/there"));
    for location in ["there", "javascript:1", &"/".repeat(2049)] {
        let put = root(&gateway, "PUT", "/site/moved", &[(REDIRECT, location)], "").await;
        put.expect_error(400, "InvalidRedirectLocation");
    }
    let all = "<RedirectAllRequestsTo><HostName>www.test</HostName></RedirectAllRequestsTo>";
    configure(&gateway, "site", all).await.expect(200);
    check(
        &gateway,
        &[
            ("/", 301, "http://www.test/"),
            ("/secret/a?b", 301, "http://www.test/secret/a?b"),
        ],
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_invalid_website_configurations() {
    let gateway = site(INDEX).await;
    let (prefix, host) = (
        "<KeyPrefixEquals>a</KeyPrefixEquals>",
        "<HostName>a.test</HostName>",
    );
    for (content, code) in [
        (ERRORS.to_owned(), "InvalidArgument"),
        (INDEX.replace("index.html", ""), "InvalidArgument"),
        (INDEX.replace("index", "a/b"), "InvalidArgument"),
        (
            format!("{INDEX}<RedirectAllRequestsTo>{host}</RedirectAllRequestsTo>"),
            "InvalidArgument",
        ),
        ("<RedirectAllRequestsTo/>".to_owned(), "MalformedXML"),
        (rules(&[]), "MalformedXML"),
        (rules(&[(prefix, host); 51]), "InvalidRequest"),
        (rules(&[("", host)]), "InvalidRequest"),
        (rules(&[(prefix, "<Protocol>ftp</Protocol>")]), "InvalidRequest"),
        (
            rules(&[(prefix, "<HttpRedirectCode>200</HttpRedirectCode>")]),
            "InvalidRequest",
        ),
        (
            rules(&[(prefix, "<ReplaceKeyWith/><ReplaceKeyPrefixWith/>")]),
            "InvalidRequest",
        ),
    ] {
        configure(&gateway, "site", &content)
            .await
            .expect_error(400, code);
    }
    configure(&gateway, "site", &rules(&[(prefix, host); 50]))
        .await
        .expect(200);
}

#[test]
fn website_domain_cannot_shadow_the_s3_domain() {
    for (websites, is_valid) in [
        ("web.s3.test", true),
        ("3.test", true),
        ("S3.test", false),
        ("test", false),
    ] {
        let config = GatewayConfig {
            domain: vec!["s3.test".to_owned()],
            website_domain: vec![websites.to_owned()],
            ..GatewayConfig::default()
        };
        assert_eq!(config.check().is_ok(), is_valid, "{websites}");
    }
}
