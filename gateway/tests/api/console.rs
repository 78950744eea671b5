//! Tests of the console's server from a browser's point of view: sessions, tokens, and requests made on
//! behalf of a user.

use crate::api::access::user;
use crate::api::client::{Client, TestResponse};
use crate::api::{ACCESS_KEY, Gateway, SECRET_KEY};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use serde_json::json;
use std::fmt::Write as _;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use ullage_admin_api::{Access, Route, routes};
use ullage_gateway::proxies::TrustedProxies;
use ullage_gateway_core::data::settings::{Parent, Terms, Token};
use ullage_gateway_core::environment::{Clock as _, SystemClock};
use ullage_gateway_core::kek::Kek;
use ullage_model::cluster_time::WallTime;
use ullage_model::namespace::rows::ROOT_USER;
use ullage_s3_protocol::checksum::{Checksum, ChecksumAlgorithm};

const JSON: (&str, &str) = ("content-type", "application/json");
const FORM: (&str, &str) = ("content-type", "application/x-www-form-urlencoded");
const USER_SECRET: &str = "long enough";

#[derive(Clone)]
pub(super) struct Browser {
    client: Client,
    cookie: String,
    token: String,
}

impl Browser {
    fn new(gateway: &Gateway) -> Self {
        Self {
            client: gateway.admin_client(),
            cookie: String::new(),
            token: String::new(),
        }
    }

    pub(super) async fn signed_in(gateway: &Gateway, access_key: &str, secret: &str) -> Self {
        let mut browser = Self::new(gateway);
        let response = browser.sign_in(access_key, secret, &[JSON]).await.expect(200);
        browser.store_session(&response);
        browser
    }

    /// Signs in as the root user and creates the bucket `cellar`.
    async fn signed_in_as_root(gateway: &Gateway) -> Self {
        let root = Self::signed_in(gateway, ACCESS_KEY, SECRET_KEY).await;
        root.request("PUT", "s3?bucket=cellar").await.expect(200);
        root
    }

    fn store_session(&mut self, response: &TestResponse) {
        response
            .header("set-cookie")
            .unwrap()
            .split(';')
            .next()
            .unwrap()
            .clone_into(&mut self.cookie);
        response.json()["token"]
            .as_str()
            .unwrap()
            .clone_into(&mut self.token);
    }

    async fn sign_in(&self, access_key: &str, secret: &str, headers: &[(&str, &str)]) -> TestResponse {
        let keys = json!({"access_key": access_key, "secret_key": secret});
        self.send("POST", "session", headers, &keys.to_string()).await
    }

    pub(super) async fn request(&self, method: &str, route: &str) -> TestResponse {
        self.send(method, route, &[], "").await
    }

    pub(super) async fn send(
        &self,
        method: &str,
        route: &str,
        headers: &[(&str, &str)],
        body: &str,
    ) -> TestResponse {
        self.open(method, &format!("/console/api/{route}"), headers, body)
            .await
    }

    async fn open(&self, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> TestResponse {
        // The host is under the bucket domain, and the request also carries another application's cookie.
        let mut text = format!(
            "{method} {path} HTTP/1.1\r\nhost: console.s3.test:9001\r\ncontent-length: {}\r\n\
             cookie: other=ü; {}\r\nx-ullage-token: {}\r\n",
            body.len(),
            self.cookie,
            self.token
        );
        for (name, value) in headers {
            write!(text, "{name}: {value}\r\n").unwrap();
        }
        self.client
            .raw(format!("{text}\r\n{body}").as_bytes(), method == "HEAD")
            .await
            .unwrap()
    }
}

fn read_policy(prefix: &str) -> serde_json::Value {
    json!({"Version": "2012-10-17", "Statement": [
        {"Effect": "Allow", "Action": "s3:GetObject", "Resource": format!("arn:aws:s3:::cellar/{prefix}*")}
    ]})
}

#[tokio::test(flavor = "multi_thread")]
async fn page_is_public_and_has_strict_content_security_policy() {
    let browser = Browser::new(&Gateway::start().await);
    let redirect = browser
        .open("GET", "/", &[("accept", "text/html,*/*")], "")
        .await
        .expect(302);
    assert_eq!(redirect.header("location"), Some("console/"));
    for path in [
        "/console/",
        "/console/app.js",
        "/console/app.css",
        "/console/icon.svg",
    ] {
        let file = browser.open("GET", path, &[], "").await.expect(200);
        let policy = file.header("content-security-policy").unwrap();
        assert!(policy.starts_with("default-src 'none'") && !policy.contains("unsafe"));
        let cached = [("if-none-match", file.header("etag").unwrap())];
        browser.open("GET", path, &cached, "").await.expect(304);
    }
    browser
        .open("GET", "/console/../Cargo.toml", &[], "")
        .await
        .expect(403);
}

#[tokio::test(flavor = "multi_thread")]
async fn sign_in_requires_correct_keys() {
    let browser = Browser::new(&Gateway::start().await);
    let long = "k".repeat(2000);
    for (key, secret) in [
        (ACCESS_KEY, "wrong"),
        (ACCESS_KEY, ""),
        ("nobody", SECRET_KEY),
        ("", ""),
        (&long, "x"),
    ] {
        let rejected = browser.sign_in(key, secret, &[JSON]).await.expect(403);
        assert_eq!(
            (rejected.json()["code"].as_str(), rejected.header("set-cookie")),
            (Some("WrongKeys"), None)
        );
    }
    browser
        .sign_in(ACCESS_KEY, &long.repeat(5), &[JSON])
        .await
        .expect(400);
    let form_content_type = [("content-type", "text/plain; application/json")];
    browser
        .sign_in(ACCESS_KEY, SECRET_KEY, &form_content_type)
        .await
        .expect(400);

    let (key, secret) = (format!(" {ACCESS_KEY}"), format!("{SECRET_KEY}\r\n"));
    let pasted = browser
        .sign_in(&key, &secret, &[JSON, ("origin", "https://console.test")])
        .await
        .expect(200);
    assert!(
        pasted
            .header("set-cookie")
            .unwrap()
            .ends_with("; HttpOnly; SameSite=Strict; Secure")
    );
    assert!(!pasted.text().contains(SECRET_KEY));
}

#[tokio::test(flavor = "multi_thread")]
async fn single_sign_on_routes_are_public_but_only_for_the_same_origin() {
    let browser = Browser::new(&Gateway::start().await);
    let described = browser.request("GET", "sso").await.expect(200);
    assert_eq!(described.json(), json!({"console_url": null}));
    let body = r#"{"secret": "a", "code": "b", "state": "c"}"#;
    for method in ["POST", "PUT"] {
        browser.send(method, "sso", &[JSON], body).await.expect(404);
        browser.send(method, "sso", &[FORM], body).await.expect(400);
        let cross_origin = [JSON, ("sec-fetch-site", "same-site")];
        browser.send(method, "sso", &cross_origin, body).await.expect(403);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn temporary_credentials_are_a_session_only_if_from_single_sign_on_and_not_expired() {
    const UNUSED_ISSUER: &str = "http://127.0.0.1:0";
    let gateway = Gateway::start_with_settings(|settings| {
        let config = &mut settings.config;
        config.oidc_issuers = vec![UNUSED_ISSUER.to_owned()];
        config.console_oidc_issuer = Some(UNUSED_ISSUER.to_owned());
        config.console_oidc_client_id = Some("ullage".to_owned());
        config.console_oidc_redirect_url = Some("http://127.0.0.1/console/".to_owned());
        config.console_oidc_root_claims = vec!["sub=ann".to_owned()];
    })
    .await;
    let settings = json!([UNUSED_ISSUER, "ullage", [["sub", "ann"]], []]);
    let digest = blake3::hash(settings.to_string().as_bytes()).to_string();
    let person = json!([{"name": "Ann", "subject": "ann"}, digest]).to_string();
    let now = SystemClock::default().wall().0;
    for (fact, expires, status) in [
        ("ullage-console-person", now + 600_000, 200),
        ("ullage-console-person", now - 600_000, 401),
        ("aws:SourceIdentity", now + 600_000, 401),
    ] {
        let token = Token {
            secret: USER_SECRET.to_owned(),
            issued: WallTime(now),
            expires: WallTime(expires),
            terms: Terms {
                principal: ROOT_USER,
                parent: Some(Parent::new(ROOT_USER, ACCESS_KEY, SECRET_KEY)),
                facts: vec![(fact.to_owned(), person.clone())],
                ..Terms::default()
            },
        };
        let sealed = gateway.store.seal_session_token("ASIA1", &token);
        let fields = format!("{}.1.{now}.{now}.{sealed}", BASE64.encode("ASIA1"));
        let key = blake3::derive_key("ullage console cookie 1", USER_SECRET.as_bytes());
        let mac = BASE64.encode(blake3::keyed_hash(&key, fields.as_bytes()).as_bytes());
        let browser = Browser {
            cookie: format!("ullage-session-9001={fields}.{mac}"),
            ..Browser::new(&gateway)
        };
        browser.request("GET", "session").await.expect(status);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_requires_session_and_every_change_requires_token() {
    let gateway = Gateway::start().await;
    let root = Browser::signed_in_as_root(&gateway).await;
    let other_token = Browser::signed_in(&gateway, ACCESS_KEY, SECRET_KEY).await.token;
    let console_routes = [
        ("GET", "/session"),
        ("PUT", "/session"),
        ("DELETE", "/session"),
        ("POST", "/link"),
        ("POST", "/iam"),
        ("GET", "/s3"),
        ("DELETE", "/s3?bucket=cellar"),
        ("OPTIONS", "/s3"),
        ("GET", "/zip?bucket=cellar"),
        ("GET", "/read-only"),
        ("GET", "/pdf?bucket=cellar&key=k"),
        ("DELETE", "/pdf?bucket=cellar&key=k"),
        ("DELETE", "/sso"),
    ];
    let admin: Vec<_> = routes().map(|route| (route.method, route.path)).collect();
    for (method, path) in admin.iter().chain(&console_routes) {
        let route = path[1..].replace("{}", "1");
        Browser::new(&gateway).request(method, &route).await.expect(401);
        root.send(method, &route, &[("sec-fetch-site", "same-site")], "")
            .await
            .expect(403);
        for token in [String::new(), other_token.clone()]
            .into_iter()
            .filter(|_| *method != "GET" || route.starts_with("v1/"))
        {
            let rejected = Browser {
                token,
                ..root.clone()
            }
            .request(method, &route)
            .await;
            assert_eq!(rejected.json()["code"], "InvalidToken", "{method} {route}");
        }
    }
    root.send("GET", "session", &[("cookie", &root.cookie)], "")
        .await
        .expect(400);
    // The cookie is not valid outside the console, or if any of its characters is changed.
    root.open("GET", "/v1/status", &[], "").await.expect(403);
    for (at, letter) in root.cookie.char_indices() {
        let mut forged = root.clone();
        forged
            .cookie
            .replace_range(at..=at, if letter == '9' { "8" } else { "9" });
        forged.request("GET", "session").await.expect(401);
    }
    root.request("HEAD", "s3?bucket=cellar").await.expect(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn session_ends_on_idle_timeout_max_age_sign_out_and_key_deletion() {
    let gateway = Gateway::start().await;
    let advance_minutes = |minutes: u64| {
        gateway
            .clock
            .ahead_ms
            .fetch_add(minutes * 60_000, Ordering::Relaxed)
    };
    user(&gateway, "anna", read_policy("")).await;
    let anna = Browser::signed_in(&gateway, "anna", USER_SECRET).await;
    let root = Browser::signed_in(&gateway, ACCESS_KEY, SECRET_KEY).await;
    root.request("DELETE", "v1/keys/anna").await.expect(200);
    anna.request("GET", "session").await.expect(401);
    let signed_out = root.request("DELETE", "session").await.expect(200);
    assert!(signed_out.header("set-cookie").unwrap().ends_with("Max-Age=0"));
    root.request("GET", "session").await.expect(401);

    let idle = Browser::signed_in(&gateway, ACCESS_KEY, SECRET_KEY).await;
    advance_minutes(20);
    assert_eq!(
        idle.request("GET", "session")
            .await
            .expect(200)
            .header("set-cookie"),
        None
    );
    advance_minutes(10);
    idle.request("PUT", "session").await.expect(401);

    let mut busy = Browser::signed_in(&gateway, ACCESS_KEY, SECRET_KEY).await;
    for _ in 1..36 {
        advance_minutes(20);
        let renewed = busy.request("PUT", "session").await.expect(200);
        busy.store_session(&renewed);
    }
    advance_minutes(20);
    busy.request("GET", "session").await.expect(401);
}

#[tokio::test(flavor = "multi_thread")]
async fn second_gateway_accepts_session_and_keeps_its_own_counters() {
    let first = Gateway::start().await;
    let cluster = (Arc::clone(&first.agents), Arc::clone(&first.metad));
    let second = Gateway::start_in_cluster(cluster, Kek::new(&[7; 32]), "127.0.0.1:0", |_| {}).await;
    let on_first = Browser::signed_in_as_root(&first).await;
    let on_second = Browser {
        client: second.admin_client(),
        ..on_first.clone()
    };
    on_second
        .send("PUT", "s3?bucket=cellar&key=k", &[], "wine")
        .await
        .expect(200);
    second.ready.set(false);
    on_second.request("GET", "s3").await.expect(503);
    let totals = on_second.request("GET", "v1/rates").await.expect(200).json();
    assert_eq!(
        ["requests", "errors", "received_bytes"].map(|name| totals[name].as_u64().unwrap()),
        [2, 1, 4]
    );
    assert_ne!(
        totals["gateway"],
        on_first.request("GET", "v1/rates").await.json()["gateway"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn user_is_limited_to_what_policies_allow() {
    let gateway = Gateway::start().await;
    let root = Browser::signed_in_as_root(&gateway).await;
    user(&gateway, "anna", read_policy("anna/")).await;
    let anna = Browser::signed_in(&gateway, "anna", USER_SECRET).await;
    assert_eq!(anna.request("GET", "session").await.json()["root"], false);
    for (key, status) in [("anna/k", 200), ("bert/k", 403)] {
        let object = format!("s3?bucket=cellar&key={key}");
        root.send("PUT", &object, &[], "wine").await.expect(200);
        anna.request("GET", &object).await.expect(status);
        anna.request("DELETE", &object)
            .await
            .expect_error(403, "AccessDenied");
    }
    for Route { method, path, .. } in routes().filter(|route| route.access != Access::User) {
        let rejected = anna.request(method, &path[1..].replace("{}", "1")).await;
        assert_eq!(rejected.json()["code"], "AccessDenied", "{method} {path}");
    }
    let form = "Action=ListUsers&Version=2010-05-08";
    assert_eq!(
        root.send("POST", "iam", &[FORM], form)
            .await
            .expect(200)
            .elements("UserName"),
        ["anna"]
    );
    assert_eq!(
        anna.send("POST", "iam", &[FORM], form)
            .await
            .element("Code")
            .unwrap(),
        "AccessDenied"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn policies_see_browser_address_behind_trusted_proxy() {
    let proxies = TrustedProxies::parse(&["127.0.0.1"]).unwrap();
    let gateway = Gateway::start_with_settings(|settings| settings.config.trusted_proxies = proxies).await;
    let object = "s3?bucket=cellar&key=k";
    Browser::signed_in_as_root(&gateway)
        .await
        .request("PUT", object)
        .await
        .expect(200);
    let mut policy = read_policy("");
    policy["Statement"][0]["Condition"] = json!({"IpAddress": {"aws:SourceIp": "192.0.2.1"}});
    user(&gateway, "anna", policy).await;
    let anna = Browser::signed_in(&gateway, "anna", USER_SECRET).await;
    for (address, status) in [("192.0.2.1", 200), ("192.0.2.2", 403)] {
        anna.send("GET", object, &[("x-forwarded-for", address)], "")
            .await
            .expect(status);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_are_never_executable_and_bucket_cors_rules_do_not_apply() {
    let gateway = Gateway::start().await;
    let root = Browser::signed_in_as_root(&gateway).await;
    let rules = "<CORSConfiguration><CORSRule><AllowedOrigin>http://other.test</AllowedOrigin>\
        <AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>";
    let md5 = Checksum::of(ChecksumAlgorithm::Md5, rules.as_bytes()).to_base64();
    root.send("PUT", "s3?bucket=cellar&cors", &[("content-md5", &md5)], rules)
        .await
        .expect(200);
    let stored = [
        ("content-type", "Text/JavaScript"),
        ("content-disposition", "inline"),
        ("cache-control", "public"),
    ];
    gateway
        .client()
        .send("PUT", "/cellar/k", &stored, b"alert(1)")
        .await
        .expect(200);
    let got = root
        .send(
            "GET",
            "s3?bucket=cellar&key=k",
            &[("origin", "http://other.test")],
            "",
        )
        .await
        .expect(200);
    assert_eq!(
        stored.map(|(name, _)| got.header(name).unwrap()),
        ["application/octet-stream", "attachment", "no-store"]
    );
    assert_eq!(got.header("access-control-allow-origin"), None);
    assert_eq!(got.header("cross-origin-resource-policy"), Some("same-origin"));
    assert!(got.header("content-security-policy").unwrap().contains("sandbox"));
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_with_special_characters_can_be_stored_and_shared() {
    let gateway = Gateway::start().await;
    let root = Browser::signed_in_as_root(&gateway).await;
    root.request("DELETE", "s3?bucket=cellar&key=").await.expect(400);
    for (key, encoded) in [
        ("a/../b", "a%2F..%2Fb"),
        ("/x//y ", "%2Fx%2F%2Fy%20"),
        ("é+%#?&", "%C3%A9%2B%25%23%3F%26"),
    ] {
        let note = [("x-amz-meta-note", "süß")];
        root.send("PUT", &format!("s3?bucket=cellar&key={encoded}"), &note, key)
            .await
            .expect(200);
        for version in [None, Some("null")] {
            let link_request =
                json!({"bucket": "cellar", "key": key, "seconds": 3600, "version_id": version});
            let link = root
                .send("POST", "link", &[JSON], &link_request.to_string())
                .await
                .expect(200)
                .json();
            let url = reqwest::Url::parse(link["url"].as_str().unwrap()).unwrap();
            let target = format!("{}?{}", url.path(), url.query().unwrap());
            assert_eq!(
                gateway.client().unsigned("GET", &target).await.expect(200).text(),
                key
            );
        }
    }
    for (field, value) in [
        ("seconds", json!(604_801)),
        ("key", json!("")),
        ("key", json!("..")),
        ("endpoint", json!("javascript:alert(1)")),
    ] {
        let mut link_request = json!({"bucket": "cellar", "key": "k", "seconds": 60});
        link_request[field] = value;
        root.send("POST", "link", &[JSON], &link_request.to_string())
            .await
            .expect(400);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn s3_errors_never_echo_session_cookie() {
    let gateway = Gateway::start().await;
    let cookies = format!("other=1; {}", Browser::signed_in_as_root(&gateway).await.cookie);
    let page = Client::new(gateway.s3, "s3", ACCESS_KEY, "not the secret");
    let rejected = page
        .send("GET", "/console/api/x", &[("cookie", &cookies)], b"")
        .await;
    rejected.expect_error(403, "SignatureDoesNotMatch");
    assert!(!rejected.text().contains("ullage-session"), "{}", rejected.text());
    // A client may sign other cookies, such as a load balancer's.
    gateway
        .client()
        .send("GET", "/", &[("cookie", "other=1")], b"")
        .await
        .expect(200);
}
