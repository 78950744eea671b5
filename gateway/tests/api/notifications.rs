//! Tests of notifications: targets, configurations, and the events that a local webhook receives.

use super::access::{send_as, user};
use super::client::TestResponse;
use super::forms::{self, Form};
use super::{Gateway, SECRET_KEY};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::net::TcpListener;
use ullage_s3_protocol::checksum::{Checksum, ChecksumAlgorithm};

pub(super) const VERSIONING: &str =
    "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
pub(super) const TAGS: &str =
    "<Tagging><TagSet><Tag><Key>later</Key><Value>yes</Value></Tag></TagSet></Tagging>";

#[derive(Default)]
struct WebhookState {
    /// Messages that contain this text are rejected with this status.
    rejection: Option<(&'static str, u16)>,
    accepted: Vec<Value>,
    /// The path and `Authorization` header of each request.
    requests: Vec<String>,
}

pub(super) struct Webhook {
    url: String,
    state: Arc<Mutex<WebhookState>>,
}

impl Webhook {
    /// Starts a webhook and registers it as the target `hook`.
    pub(super) async fn start(gateway: &Gateway, queue_limit: u64) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/events", listener.local_addr().unwrap());
        let state = Arc::<Mutex<WebhookState>>::default();
        let shared = Arc::clone(&state);
        let service = service_fn(move |request: Request<Incoming>| {
            let state = Arc::clone(&shared);
            async move {
                let (head, body) = request.into_parts();
                let message: Value = serde_json::from_slice(&body.collect().await?.to_bytes()).unwrap();
                let mut state = state.lock();
                state.requests.push(format!(
                    "{} {}",
                    head.uri,
                    str::from_utf8(head.headers["authorization"].as_bytes()).unwrap()
                ));
                let rejection = state
                    .rejection
                    .filter(|(text, _)| message.to_string().contains(text));
                state.accepted.extend(rejection.is_none().then_some(message));
                let response = Response::builder()
                    .status(rejection.map_or(200, |it| it.1))
                    .header("location", "/elsewhere");
                Ok::<_, hyper::Error>(response.body(String::new()).unwrap())
            }
        });
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service.clone()));
            }
        });
        let target = json!({"kind": "webhook", "url": url, "secret": "sesame-ü", "queue_limit": queue_limit});
        admin(gateway, "PUT", "/v1/targets/hook", &target)
            .await
            .expect(200);
        Self { url, state }
    }

    fn set_rejection(&self, rejection: Option<(&'static str, u16)>) {
        self.state.lock().rejection = rejection;
    }

    fn records(&self, key: &str) -> Vec<Value> {
        let state = self.state.lock();
        let records = state.accepted.iter().map(|it| it["Records"][0].clone());
        records.filter(|it| it["s3"]["object"]["key"] == key).collect()
    }

    pub(super) fn events(&self, key: &str) -> Vec<String> {
        self.records(key)
            .iter()
            .map(|it| it["eventName"].as_str().unwrap().to_owned())
            .collect()
    }
}

pub(super) async fn until(what: &str, condition: impl AsyncFn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(120);
    while !condition().await {
        assert!(Instant::now() < deadline, "timed out waiting for: {what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

pub(super) async fn admin(gateway: &Gateway, method: &str, path: &str, document: &Value) -> TestResponse {
    let body = if document.is_null() {
        String::new()
    } else {
        document.to_string()
    };
    gateway
        .admin_client()
        .send(method, path, &[], body.as_bytes())
        .await
}

pub(super) async fn s3(gateway: &Gateway, method: &str, target: &str, body: &str) -> TestResponse {
    send_as(gateway, "root", method, target, &[], body).await
}

/// Returns a target's entry in the listing, or `null` if it is not listed.
pub(super) async fn target(gateway: &Gateway, name: &str) -> Value {
    let all = admin(gateway, "GET", "/v1/targets", &Value::Null)
        .await
        .expect(200)
        .json();
    all.as_array()
        .unwrap()
        .iter()
        .find(|it| it["name"] == name)
        .cloned()
        .unwrap_or_default()
}

pub(super) async fn wait_for_target_state(gateway: &Gateway, name: &str, state: &str) {
    until(state, async || target(gateway, name).await["state"] == state).await;
}

pub(super) fn rule(target: &str, events: &[&str], filter: &[(&str, &str)]) -> String {
    let events: String = events
        .iter()
        .map(|it| format!("<Event>s3:{it}</Event>"))
        .collect();
    let filter: String = filter
        .iter()
        .map(|(name, value)| format!("<FilterRule><Name>{name}</Name><Value>{value}</Value></FilterRule>"))
        .collect();
    format!(
        "<QueueConfiguration><Queue>arn:aws:sqs:us-east-1:000000000000:{target}</Queue>{events}\
         <Filter><S3Key>{filter}</S3Key></Filter></QueueConfiguration>"
    )
}

pub(super) async fn notify(gateway: &Gateway, rules: &str) -> TestResponse {
    s3(
        gateway,
        "PUT",
        "/first?notification",
        &format!("<NotificationConfiguration>{rules}</NotificationConfiguration>"),
    )
    .await
}

const WRITES: &[&str] = &["ObjectCreated:*", "ObjectRemoved:*", "ObjectTagging:*"];

/// Starts a gateway with a bucket whose writes are reported to a webhook.
async fn start(queue_limit: u64) -> (Gateway, Webhook) {
    let gateway = Gateway::start().await;
    let hook = Webhook::start(&gateway, queue_limit).await;
    s3(&gateway, "PUT", "/first", "").await.expect(200);
    notify(&gateway, &rule("hook", WRITES, &[])).await.expect(200);
    (gateway, hook)
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_missing_key_emits_event() {
    let gateway = Gateway::start().await;
    let hook = Webhook::start(&gateway, 100).await;
    s3(&gateway, "PUT", "/first", "").await.expect(200);
    notify(&gateway, &rule("hook", WRITES, &[])).await.expect(200);

    s3(&gateway, "DELETE", "/first/one", "").await.expect(204);
    let body = b"<Delete><Object><Key>two</Key></Object><Object><Key>three</Key></Object></Delete>";
    let checksum = Checksum::of(ChecksumAlgorithm::Crc32, body).to_base64();
    let headers = [("x-amz-checksum-crc32", checksum.as_str())];
    gateway
        .client()
        .send("POST", "/first?delete", &headers, body)
        .await
        .expect(200);
    wait_for_target_state(&gateway, "hook", "idle").await;
    for key in ["one", "two", "three"] {
        assert_eq!(hook.events(key), ["ObjectRemoved:Delete"], "{key}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_change_and_nothing_else_is_reported_once_and_in_order() {
    let (gateway, hook) = start(100).await;
    let client = gateway.client();
    s3(&gateway, "DELETE", "/first/k", "").await.expect(204);
    s3(&gateway, "PUT", "/first?versioning", VERSIONING)
        .await
        .expect(200);
    let put = s3(&gateway, "PUT", "/first/k", "12345").await.expect(200);
    let version = put.header("x-amz-version-id").unwrap();
    client
        .send("PUT", "/first/k", &[("if-none-match", "*")], b"x")
        .await
        .expect(412);
    let form = Form::signed(
        SECRET_KEY,
        "2999-01-01T00:00:00Z",
        r#"{"bucket": "first"}, {"key": "k"}"#,
    )
    .with("key", "k");
    client
        .raw(&forms::request(&client, "/first", &[], &form.body()), false)
        .await
        .unwrap()
        .expect(204);
    let copy = [
        ("x-amz-copy-source", "/first/k"),
        ("x-amz-metadata-directive", "REPLACE"),
    ];
    client.send("PUT", "/first/k", &copy, b"").await.expect(200);
    let upload = s3(&gateway, "POST", "/first/k?uploads", "")
        .await
        .element("UploadId")
        .unwrap();
    let part = s3(
        &gateway,
        "PUT",
        &format!("/first/k?partNumber=1&uploadId={upload}"),
        "part",
    )
    .await;
    let parts = format!(
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part></CompleteMultipartUpload>",
        part.header("etag").unwrap()
    );
    for _ in 0..2 {
        s3(&gateway, "POST", &format!("/first/k?uploadId={upload}"), &parts)
            .await
            .expect(200);
    }
    s3(&gateway, "PUT", "/first/k?tagging", TAGS).await.expect(200);
    for target in ["?tagging", "", &format!("?versionId={version}")] {
        s3(&gateway, "DELETE", &format!("/first/k{target}"), "")
            .await
            .expect(204);
    }
    wait_for_target_state(&gateway, "hook", "idle").await;

    assert_eq!(
        hook.events("k"),
        [
            "ObjectRemoved:Delete",
            "ObjectCreated:Put",
            "ObjectCreated:Post",
            "ObjectCreated:Copy",
            "ObjectCreated:CompleteMultipartUpload",
            "ObjectTagging:Put",
            "ObjectTagging:Delete",
            "ObjectRemoved:DeleteMarkerCreated",
            "ObjectRemoved:Delete",
        ]
    );
    let records = hook.records("k");
    assert!(
        records
            .iter()
            .map(|it| it["s3"]["object"]["sequencer"].as_str())
            .is_sorted_by(|a, b| a < b)
    );
    for (field, expected) in [
        ("/eventSource", json!("aws:s3")),
        ("/requestParameters/sourceIPAddress", json!("127.0.0.1")),
        (
            "/responseElements/x-amz-request-id",
            json!(put.header("x-amz-request-id")),
        ),
        ("/s3/bucket/arn", json!("arn:aws:s3:::first")),
        ("/s3/object/size", json!(5)),
        ("/s3/object/eTag", json!("827ccb0eea8a706c4c34a16891f84e7b")),
        ("/s3/object/versionId", json!(version)),
    ] {
        assert_eq!(records[1].pointer(field), Some(&expected), "{field}");
    }
    let state = hook.state.lock();
    assert!(
        state
            .accepted
            .iter()
            .any(|it| it["Event"] == "s3:TestEvent" && it["Bucket"] == "first")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn filters_select_keys_and_events_outlive_their_bucket() {
    let (gateway, hook) = start(100).await;
    hook.set_rejection(Some(("", 500)));
    notify(
        &gateway,
        &rule(
            "hook",
            &["ObjectCreated:Put"],
            &[("prefix", "a+b/"), ("Suffix", ".jpg")],
        ),
    )
    .await
    .expect(200);
    let configuration = s3(&gateway, "GET", "/first?notification", "").await.expect(200);
    assert_eq!(configuration.elements("Name"), ["Prefix", "Suffix"]);
    for key in ["a%20b/%C3%BC%22.jpg", "a%20b/x.png", "c/x.jpg"] {
        s3(&gateway, "PUT", &format!("/first/{key}"), "x")
            .await
            .expect(200);
        s3(&gateway, "DELETE", &format!("/first/{key}"), "")
            .await
            .expect(204);
    }
    s3(&gateway, "DELETE", "/first", "").await.expect(204);
    hook.set_rejection(None);
    wait_for_target_state(&gateway, "hook", "idle").await;
    assert_eq!(
        hook.records("a+b/%C3%BC%22.jpg")[0]["s3"]["configurationId"],
        json!(configuration.element("Id").unwrap())
    );
    assert_eq!(
        target(&gateway, "hook").await["delivered"],
        3,
        "the count should include two test events"
    );
    admin(&gateway, "DELETE", "/v1/targets/hook", &Value::Null)
        .await
        .expect(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_event_blocks_only_its_key_and_unresponsive_target_only_itself() {
    let (gateway, hook) = start(100).await;
    let unresponsive = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", unresponsive.local_addr().unwrap());
    admin(
        &gateway,
        "PUT",
        "/v1/targets/silent",
        &json!({"kind": "webhook", "url": url}),
    )
    .await
    .expect(200);
    let rules = rule("silent", WRITES, &[("prefix", "s")]) + &rule("hook", WRITES, &[("prefix", "k")]);
    notify(&gateway, &rules).await.expect(200);
    hook.set_rejection(Some((r#""size":7"#, 307)));
    for (key, body) in [("s", ""), ("k", "refused"), ("k", "next"), ("k2", "")] {
        s3(&gateway, "PUT", &format!("/first/{key}"), body)
            .await
            .expect(200);
    }
    wait_for_target_state(&gateway, "hook", "failing").await;
    until("the event for the other key", async || {
        !hook.events("k2").is_empty()
    })
    .await;
    assert!(hook.events("k").is_empty());
    assert_eq!(
        target(&gateway, "hook").await["error"],
        "the webhook returned 307 Temporary Redirect"
    );
    hook.set_rejection(None);
    wait_for_target_state(&gateway, "hook", "idle").await;
    let sizes: Vec<Value> = hook
        .records("k")
        .iter()
        .map(|it| it["s3"]["object"]["size"].clone())
        .collect();
    assert_eq!(sizes, [7, 4]);
    assert!(
        hook.state
            .lock()
            .requests
            .iter()
            .all(|it| it == "/events Bearer sesame-ü")
    );
    assert_eq!(target(&gateway, "silent").await["waiting"], 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn full_queue_rejects_changes_until_operator_force_deletes_target() {
    let (gateway, hook) = start(1).await;
    wait_for_target_state(&gateway, "hook", "idle").await;
    hook.set_rejection(Some(("", 503)));
    s3(&gateway, "PUT", "/first/k", "old").await.expect(200);
    s3(&gateway, "PUT", "/first/k", "new")
        .await
        .expect_error(503, "SlowDown");
    s3(&gateway, "DELETE", "/first/k", "")
        .await
        .expect_error(503, "SlowDown");
    assert_eq!(s3(&gateway, "GET", "/first/k", "").await.text(), "old");
    let status = admin(&gateway, "GET", "/v1/status", &Value::Null).await.json();
    assert_eq!(status["outbox"]["full"], json!(["hook"]));
    until("the metric to report the full target", async || {
        let metrics = gateway.admin_client().unsigned("GET", "/metrics").await.text();
        metrics.contains(r#"ullage_gateway_outbox_full_targets{kind="notification"} 1"#)
    })
    .await;
    admin(&gateway, "POST", "/v1/targets/hook/test", &Value::Null)
        .await
        .expect(502);
    admin(&gateway, "DELETE", "/v1/targets/hook", &Value::Null)
        .await
        .expect(400);
    admin(&gateway, "DELETE", "/v1/targets/hook?force=true", &Value::Null)
        .await
        .expect(200);
    s3(&gateway, "PUT", "/first/k", "new").await.expect(200);
    until("the target to be deleted", async || {
        target(&gateway, "hook").await.is_null()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_configurations_are_rejected_and_change_nothing() {
    let (gateway, hook) = start(100).await;
    super::iam::account(&gateway, "other").await;
    let foreign = json!({"kind": "webhook", "url": hook.url, "account": "other"});
    admin(&gateway, "PUT", "/v1/targets/foreign", &foreign)
        .await
        .expect(200);
    let before = s3(&gateway, "GET", "/first?notification", "").await.text();
    for rules in [
        rule("unknown", WRITES, &[]),
        rule("foreign", WRITES, &[]),
        rule(&hook.url, WRITES, &[]),
        rule("hook", &["ObjectMade:*"], &[]),
        rule("hook", &["*"], &[]),
        rule("hook", WRITES, &[("infix", "a")]),
        rule("hook", WRITES, &[("prefix", "a"), ("prefix", "b")]),
        rule("hook", WRITES, &[("prefix", &"a".repeat(1025))]),
        rule("hook", WRITES, &[("prefix", "a")]) + &rule("hook", &["ObjectCreated:Put"], &[("suffix", "z")]),
    ] {
        notify(&gateway, &rules)
            .await
            .expect_error(400, "InvalidArgument");
    }
    notify(&gateway, &rule("hook", &[], &[]))
        .await
        .expect_error(400, "MalformedXML");
    notify(&gateway, "<EventBridgeConfiguration/>")
        .await
        .expect_error(501, "NotImplemented");
    user(&gateway, "reader", json!("readonly")).await;
    for caller in ["reader", "anonymous"] {
        for target in ["/first?notification", "/first?replication"] {
            send_as(&gateway, caller, "PUT", target, &[], &before)
                .await
                .expect_error(403, "AccessDenied");
        }
    }
    assert_eq!(
        s3(&gateway, "GET", "/first?notification", "").await.text(),
        before
    );
    notify(&gateway, "").await.expect(200);
    assert_eq!(
        s3(&gateway, "GET", "/first?notification", "")
            .await
            .element("Queue"),
        None
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_targets_are_rejected_and_secrets_are_not_shown() {
    let (gateway, hook) = start(100).await;
    let url = &hook.url;
    let plain = json!({"kind": "webhook", "url": url});
    for (name, wrong) in [
        ("hook", plain.clone()),
        ("a%3Ab", plain.clone()),
        (
            "new",
            json!({"kind": "webhook", "url": url.replace("http:", "ftp:")}),
        ),
        (
            "new",
            json!({"kind": "webhook", "url": url.replace("//", "//me:secret@")}),
        ),
        (
            "new",
            json!({"kind": "webhook", "url": url, "secret": "a\r\nb: c"}),
        ),
        ("new", json!({"kind": "webhook", "url": url, "queue_limit": 0})),
        ("new", json!({"kind": "webhook", "url": url, "ca": "none"})),
        ("new", json!({"kind": "webhook", "url": url, "bucket": "first"})),
    ] {
        admin(&gateway, "PUT", &format!("/v1/targets/{name}"), &wrong)
            .await
            .expect(400);
    }
    assert!(!target(&gateway, "hook").await.to_string().contains("sesame"));
    assert!(!format!("{:?}", gateway.store.outbox().await.unwrap()).contains("sesame"));
    admin(&gateway, "POST", "/v1/targets/hook/test", &Value::Null)
        .await
        .expect(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn backlog_longer_than_one_page_is_delivered_in_full() {
    let (gateway, hook) = start(1000).await;
    hook.set_rejection(Some(("", 503)));
    for number in 0..300 {
        s3(
            &gateway,
            "PUT",
            &format!("/first/{}", number % 30),
            &"x".repeat(number / 30),
        )
        .await
        .expect(200);
    }
    hook.set_rejection(None);
    wait_for_target_state(&gateway, "hook", "idle").await;
    for key in 0..30 {
        let records = hook.records(&key.to_string());
        assert!(
            records
                .iter()
                .map(|it| it["s3"]["object"]["size"].as_u64())
                .eq((0..10).map(Some)),
            "{key}"
        );
    }
}
