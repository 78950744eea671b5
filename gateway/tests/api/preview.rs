//! What the listeners serve in the preview of a restore, and the routes that describe and accept it.

use super::access::{root, send_as, user};
use super::client::{Client, TestResponse};
use super::console::Browser;
use super::iam::Keys;
use super::{ACCESS_KEY, Gateway, InMemoryLocalFats, REGION, SECRET_KEY, website};
use crate::support::agents::Agents;
use crate::support::metad::{Metad, MetadFaults, real_time};
use serde_json::json;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use ullage_gateway::api::context::{Readiness, RootKeys, StoreSlot};
use ullage_gateway::config::GatewayConfig;
use ullage_gateway::http::{Listeners, ServerParts, ServerSettings};
use ullage_gateway_core::environment::{SystemClock, SystemRandomness};
use ullage_model::cluster_time::WallTime;
use ullage_protocol::restore::{Consent, ObjectCounts, PreviewReport, RestoreStatus};
use ullage_transport::startup::{Startup, Step};

const SELECT: &str = "<SelectRequest><Expression>SELECT * FROM S3Object</Expression><ExpressionType>SQL</ExpressionType>\
    <InputSerialization><CSV/></InputSerialization><OutputSerialization><CSV/></OutputSerialization></SelectRequest>";
const ACCEPTANCE: &[u8] = br#"{"id": "a1b2", "without_absent": true}"#;

async fn set_preview(gateway: &Gateway, is_preview: bool) {
    gateway.metad.set_preview(is_preview).await;
    gateway.store.refresh().await.unwrap();
}

#[track_caller]
fn expect_refusal(response: TestResponse) {
    let text = response.expect(503).text();
    assert!(text.contains("read-only preview of a restore"), "{text}");
}

fn with_status(status: RestoreStatus) -> MetadFaults {
    MetadFaults {
        restore: Some(status),
        ..MetadFaults::default()
    }
}

fn preview() -> RestoreStatus {
    RestoreStatus::Preview(Box::new(PreviewReport {
        id: "a1b2".to_owned(),
        time: WallTime(8000),
        source: "the vendors".to_owned(),
        objects: Some(ObjectCounts {
            total: 12,
            unreadable: 3,
        }),
        absent: vec!["v1 is absent.".to_owned()],
        needs: Consent {
            without_absent: true,
            ..Consent::default()
        },
        ..PreviewReport::default()
    }))
}

#[tokio::test(flavor = "multi_thread")]
async fn preview_serves_only_reads_with_the_root_keys() {
    let gateway = Gateway::start().await;
    let (client, admin) = (
        gateway.client_with_buckets(&["/site"]).await,
        gateway.admin_client(),
    );
    let body = "1,2\n".repeat(10_000);
    root(&gateway, "PUT", "/site/index.html", &[], &body)
        .await
        .expect(200);
    let public = json!({"Statement": {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::site/*"}});
    root(&gateway, "PUT", "/site?policy", &[], &public.to_string())
        .await
        .expect(204);
    website::configure(&gateway, "site", website::INDEX)
        .await
        .expect(200);
    user(&gateway, "anna", json!("readwrite")).await;
    let keys = Keys::root(&gateway);
    let temporary = keys.get_credentials("GetSessionToken").await;
    set_preview(&gateway, true).await;

    assert_eq!(
        root(&gateway, "GET", "/site/index.html", &[], "")
            .await
            .expect(200)
            .text(),
        body
    );
    assert_eq!(
        root(&gateway, "GET", "/site", &[], "")
            .await
            .expect(200)
            .elements("Key"),
        ["index.html"]
    );
    root(
        &gateway,
        "POST",
        "/site/index.html?select&select-type=2",
        &[],
        SELECT,
    )
    .await
    .expect(200);
    keys.expect_ok(&format!("GetAccessKeyLastUsed AccessKeyId={ACCESS_KEY}"))
        .await;
    admin.send("GET", "/v1/users", &[], b"").await.expect(200);
    for probe in ["/health/ready", "/health/cluster"] {
        admin.unsigned("GET", probe).await.expect(200);
    }
    let browser = Browser::signed_in(&gateway, ACCESS_KEY, SECRET_KEY).await;
    browser.request("GET", "s3?bucket=site").await.expect(200);
    browser.request("DELETE", "session").await.expect(200);
    browser.request("GET", "session").await.expect(401);

    for caller in ["anna", "unknown", "anonymous"] {
        expect_refusal(send_as(&gateway, caller, "GET", "/site/index.html", &[], "").await);
    }
    expect_refusal(website::visit(&gateway, "site", "GET /", "").await);
    for (method, target) in [
        ("PUT", "/new"),
        ("DELETE", "/site/index.html"),
        ("POST", "/site/k?uploads"),
        ("POST", "/site"),
    ] {
        expect_refusal(root(&gateway, method, target, &[], "").await);
    }
    let head = client.head("PUT", "/site/k", &[("expect", "100-continue")], 1 << 20);
    let without_body = client.raw(head.as_bytes(), false).await.unwrap();
    assert_eq!(without_body.interim, 0);
    expect_refusal(without_body);
    for request in ["CreateUser UserName=ben", "GetSessionToken"] {
        keys.expect_error(request, "ServiceUnavailable").await;
    }
    temporary
        .expect_error("GetCallerIdentity", "ServiceUnavailable")
        .await;
    expect_refusal(admin.send("POST", "/v1/users", &[], br#"{"name": "ben"}"#).await);
    let anna = Client::new(gateway.admin, "ullage", "anna", "long enough");
    expect_refusal(anna.send("GET", "/v1/reservations", &[], b"").await);

    set_preview(&gateway, false).await;
    send_as(&gateway, "anna", "PUT", "/site/k", &[], "wine")
        .await
        .expect(200);
    website::visit(&gateway, "site", "GET /", "").await.expect(200);
    temporary.expect_ok("GetCallerIdentity").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_is_complete_only_when_the_gateway_has_left_the_preview() {
    let gateway = Gateway::start().await;
    let admin = gateway.admin_client();
    let status = async || {
        admin
            .send("GET", "/v1/restore", &[], b"")
            .await
            .expect(200)
            .json()
    };
    gateway.metad.set_faults(with_status(preview()));
    set_preview(&gateway, true).await;
    let expected = json!({
        "state": "preview", "id": "a1b2", "message": null, "source": "the vendors", "time_ms": 8000, "objects": 12, "unreadable_objects": 3,
        "absent": ["v1 is absent."], "later": [], "access": [], "lacks_disks": false,
        "needs": {"discard_later": false, "without_absent": true, "widen_access": false},
    });
    assert_eq!(status().await, expected);
    admin
        .send("POST", "/v1/restore/accept", &[], br#"{"id": "a1b2"}"#)
        .await
        .expect(409);
    let accepting = admin.send("POST", "/v1/restore/accept", &[], ACCEPTANCE).await;
    assert_eq!(accepting.expect(200).json()["state"], "accepting");

    let accepted = Some("a1b2".to_owned());
    gateway
        .metad
        .set_faults(with_status(RestoreStatus::None { accepted }));
    assert_eq!(status().await["state"], "loading");
    set_preview(&gateway, false).await;
    let done = status().await;
    assert_eq!((&done["state"], &done["id"]), (&json!("none"), &json!("a1b2")));
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_routes_work_for_the_root_keys_without_a_session() {
    let agents = Agents::new(1, 1 << 30, 1);
    let metad = Metad::start_without_vendors(&agents, 1, real_time).await;
    let listeners = Listeners {
        s3: TcpListener::bind("127.0.0.1:0").await.unwrap(),
        admin: TcpListener::bind("127.0.0.1:0").await.unwrap(),
    };
    let address = listeners.admin.local_addr().unwrap();
    let config = GatewayConfig {
        region: REGION.to_owned(),
        ..GatewayConfig::default()
    };
    let keys = RootKeys {
        access_key: ACCESS_KEY.to_owned(),
        secret_key: SECRET_KEY.to_owned().into(),
    };
    let settings = ServerSettings::new(config, keys.into()).unwrap();
    let startup = Startup::default();
    let parts = ServerParts {
        store: StoreSlot::default(),
        metad: metad.clone(),
        start_admin: ullage_gateway_admin::start,
        local_fats: Arc::new(InMemoryLocalFats(agents)),
        registry: prometheus::Registry::new(),
        ready: Readiness::default(),
        startup: startup.clone(),
        clock: Arc::new(SystemClock::default()),
        random: Arc::new(SystemRandomness),
    };
    tokio::spawn(ullage_gateway::http::run(
        listeners,
        settings,
        parts,
        CancellationToken::new(),
    ));
    let admin = Client::new(address, "ullage", ACCESS_KEY, SECRET_KEY);
    let status = async || admin.send("GET", "/v1/restore", &[], b"").await;

    status().await.expect(503);
    startup.set(Step::Restoring);
    let loading = status().await.expect(200).json();
    assert_eq!(loading["state"], "loading");
    assert_eq!(loading["message"], format!("This node {}.", Step::Restoring));

    metad.set_faults(with_status(preview()));
    let connecting = status().await.expect(200).json();
    assert_eq!(
        connecting["message"],
        "The gateway is connecting to the metadata service."
    );
    for (access_key, secret_key, expected) in [
        (ACCESS_KEY, "wrong", 503),
        ("other", SECRET_KEY, 503),
        (ACCESS_KEY, SECRET_KEY, 200),
    ] {
        let client = Client::new(address, "ullage", access_key, secret_key);
        client
            .send("POST", "/v1/restore/accept", &[], ACCEPTANCE)
            .await
            .expect(expected);
    }
    admin.send("GET", "/v1/status", &[], b"").await.expect(503);
}
