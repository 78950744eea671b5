//! Tests of the admin API: its authorization and its responses.

use super::Gateway;
use super::client::{Client, TestResponse};
use super::{Agents, Kek, Metad};
use crate::support::metad::MetadFaults;
use serde_json::{Value, json};
use std::time::{SystemTime, UNIX_EPOCH};
use ullage_model::codec::{FORMAT_LEVEL, OLDEST_SERVED_LEVEL};
use ullage_protocol::members::Member;
use ullage_s3_protocol::time::UnixMs;

#[tokio::test(flavor = "multi_thread")]
async fn only_health_and_metrics_are_public() {
    let gateway = Gateway::start().await;
    let admin = gateway.admin_client();
    gateway.client().send("GET", "/", &[], b"").await.expect(200);
    assert_eq!(admin.unsigned("GET", "/health/live").await.status, 200);
    assert_eq!(admin.unsigned("GET", "/health/ready").await.status, 200);
    let metrics = admin.unsigned("GET", "/metrics").await.expect(200).text();
    assert!(
        metrics.contains("ullage_gateway_requests_total{operation=\"ListBuckets\",status=\"200\"} 1"),
        "{metrics}"
    );
    // Per-bucket metrics are served only if the settings enable them.
    for target in [
        "/v1/status",
        "/v1/users",
        "/v1/keys",
        "/",
        "/debug",
        "/metrics/x",
        "/metrics/buckets",
    ] {
        assert_eq!(admin.unsigned("GET", target).await.status, 403, "{target}");
    }
    // A signature for S3 is not valid for the admin API.
    let s3 = Client::new(gateway.admin, "s3", super::ACCESS_KEY, super::SECRET_KEY);
    assert_eq!(s3.send("GET", "/v1/status", &[], b"").await.status, 400);
    assert_eq!(admin.send("GET", "/v1/nothing", &[], b"").await.status, 404);
}

#[tokio::test(flavor = "multi_thread")]
async fn created_users_have_the_permissions_of_their_policies() {
    let gateway = Gateway::start().await;
    let admin = gateway.admin_client();
    gateway
        .client()
        .send("PUT", "/bucket", &[], b"")
        .await
        .expect(200);
    for (name, policy) in [("writer", "readwrite"), ("reader", "readonly")] {
        let new = json!({"name": name, "access_key": name, "secret_key": "long enough", "policy": policy});
        let created = admin
            .send("POST", "/v1/users", &[], new.to_string().as_bytes())
            .await
            .expect(200)
            .json();
        assert_eq!(created["name"], name);
        let again = admin
            .send("POST", "/v1/users", &[], new.to_string().as_bytes())
            .await;
        assert_eq!(again.status, 409, "{}", again.text());
    }
    let invalid =
        json!({"name": "x", "access_key": "a/b", "secret_key": "long enough", "policy": "readwrite"});
    assert_eq!(
        admin
            .send("POST", "/v1/users", &[], invalid.to_string().as_bytes())
            .await
            .status,
        400
    );
    let without_policy = json!({"name": "x", "access_key": "xxx", "secret_key": "long enough"}).to_string();
    let refused = admin
        .send("POST", "/v1/users", &[], without_policy.as_bytes())
        .await;
    assert!(refused.expect(400).text().contains("readwrite, readonly, none"));
    let names = admin.send("GET", "/v1/users", &[], b"").await.expect(200).json();
    assert_eq!(names.as_array().map(Vec::len), Some(2), "{names}");

    let user = |name: &str| Client::new(gateway.s3, "s3", name, "long enough");
    user("writer")
        .send("PUT", "/bucket/k", &[], b"mine")
        .await
        .expect(200);
    assert_eq!(
        user("reader")
            .send("GET", "/bucket/k", &[], b"")
            .await
            .expect(200)
            .body,
        b"mine"
    );
    user("reader")
        .send("GET", "/bucket?list-type=2", &[], b"")
        .await
        .expect(200);
    user("reader")
        .send("PUT", "/bucket/k", &[], b"no")
        .await
        .expect_error(403, "AccessDenied");
    user("reader")
        .send("DELETE", "/bucket/k", &[], b"")
        .await
        .expect_error(403, "AccessDenied");

    let admin_client_for = |name: &str| Client::new(gateway.admin, "ullage", name, "long enough");
    let own = admin_client_for("writer")
        .send("GET", "/v1/fat/user", &[], b"")
        .await
        .expect(200)
        .json();
    assert_eq!(own["objects"][0]["key"], "k");
    assert_eq!(own["objects"][0]["place"], "inline");
    assert_eq!(own["next"], Value::Null);
    assert_eq!(
        admin_client_for("reader")
            .send("GET", "/v1/fat/user?user=writer", &[], b"")
            .await
            .status,
        403
    );
    assert_eq!(
        admin_client_for("writer")
            .send("GET", "/v1/status", &[], b"")
            .await
            .status,
        403
    );
    let all = admin
        .send("GET", "/v1/fat/user?user=writer", &[], b"")
        .await
        .expect(200)
        .json();
    assert_eq!(all["objects"], own["objects"]);

    admin
        .send("DELETE", "/v1/keys/writer", &[], b"")
        .await
        .expect(200);
    let rejected = user("writer").send("GET", "/bucket/k", &[], b"").await;
    rejected.expect_error(403, "InvalidAccessKeyId");
    assert_eq!(
        admin.send("DELETE", "/v1/keys/writer", &[], b"").await.status,
        404
    );
    let keys = admin.send("GET", "/v1/keys", &[], b"").await.expect(200).json();
    assert_eq!(keys[0]["access_key"], "reader");
}

#[tokio::test(flavor = "multi_thread")]
async fn wildcard_s3_address_is_reported_with_host_that_caller_used() {
    let gateway = Gateway::start_at("0.0.0.0:0", |_| ()).await;
    let port = gateway.s3.port();
    for (host, expected) in [
        ("127.0.0.1:9001", format!("http://127.0.0.1:{port}")),
        (
            "gateway.example.com",
            format!("http://gateway.example.com:{port}"),
        ),
    ] {
        let admin = gateway.admin_client().at_host(host);
        let status = admin.send("GET", "/v1/status", &[], b"").await.expect(200).json();
        assert_eq!(status["s3"], expected, "{status}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn maintenance_response_includes_end_time() {
    let gateway = Gateway::start().await;
    let admin = gateway.admin_client();
    for seconds in [3600, 86_400] {
        let terms = json!({ "for_ms": seconds * 1000 }).to_string();
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
        let vendor = admin
            .send("POST", "/v1/vendors/1/maintenance", &[], terms.as_bytes())
            .await
            .expect(200)
            .json();
        assert_eq!(vendor["plan"], "maintenance", "{vendor}");
        // Timestamps in this format sort chronologically.
        let until = vendor["maintenance_until"].as_str().unwrap_or_default();
        let [earliest, latest] =
            [now - 60, now + 60].map(|from| UnixMs::from_seconds(from + seconds).iso8601());
        assert!(
            *earliest < *until && *until < *latest,
            "maintenance should end between {earliest} and {latest}: {vendor}"
        );
    }
    let cancelled = admin
        .send("POST", "/v1/vendors/1/cancel", &[], b"")
        .await
        .expect(200)
        .json();
    assert!(
        cancelled["maintenance_until"].is_null() && cancelled["plan"] == "stay",
        "{cancelled}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn responses_have_the_fields_that_the_cli_reads() {
    let gateway = Gateway::start().await;
    let admin = gateway.admin_client();
    let status = admin.send("GET", "/v1/status", &[], b"").await.expect(200).json();
    for field in [
        "cluster",
        "epoch",
        "leases",
        "sessions",
        "erase_backlog",
        "release_queue",
        "cluster_time_ms",
    ] {
        assert!(!status[field].is_null(), "{field} is missing from {status}");
    }
    assert!(
        status["room"]["free"].as_u64().is_some_and(|free| free > 1 << 30),
        "{status}"
    );
    let vendors = admin
        .send("GET", "/v1/vendors", &[], b"")
        .await
        .expect(200)
        .json();
    let vendor = &vendors[0];
    assert_eq!(
        (&vendor["state"], &vendor["zone"]),
        (&json!("alive"), &json!("zone-0")),
        "{vendor}"
    );
    assert_eq!(vendor["devices"][0]["state"], "ready");
    assert_eq!(vendor["devices"][0]["path"], "/nowhere/d0");
    assert_eq!(vendor["rooms"][0]["device_class"], "ssd");
    let rule = json!({"copies": 2, "zones": 2, "device_class": "ssd", "max_price": null, "pieces": 2, "chunk_bytes": 1 << 20});
    let set = admin
        .send("PUT", "/v1/classes/FAST", &[], rule.to_string().as_bytes())
        .await
        .expect(200)
        .json();
    assert_eq!((&set["name"], &set["copies"]), (&json!("FAST"), &json!(2)));
    let classes = admin
        .send("GET", "/v1/classes", &[], b"")
        .await
        .expect(200)
        .json();
    assert_eq!(classes.as_array().map(Vec::len), Some(4), "{classes}");
    let bad = json!({"copies": 0, "zones": 0, "device_class": null, "max_price": null, "pieces": 1, "chunk_bytes": 5});
    assert_eq!(
        admin
            .send("PUT", "/v1/classes/BAD", &[], bad.to_string().as_bytes())
            .await
            .status,
        400
    );
    assert_eq!(
        admin
            .send("PUT", "/v1/classes/BAD", &[], b"{\"copies\": 1, \"odd\": 2}")
            .await
            .status,
        400
    );

    let s3 = gateway.client();
    s3.send("PUT", "/bucket", &[], b"").await.expect(200);
    s3.send("PUT", "/bucket/k", &[], b"bytes").await.expect(200);
    let fat = admin
        .send("GET", "/v1/fat/object?bucket=bucket&key=k", &[], b"")
        .await
        .expect(200)
        .json();
    assert_eq!(
        (&fat["length"], &fat["inline"], &fat["chunks"]),
        (&json!(5), &json!(true), &json!([]))
    );
    assert_eq!(
        admin
            .send("GET", "/v1/fat/object?bucket=bucket&key=x", &[], b"")
            .await
            .status,
        404
    );
    s3.send("PUT", "/bucket/chunks", &[], &vec![1; 3 << 20])
        .await
        .expect(200);
    let fat = admin
        .send("GET", "/v1/fat/object?bucket=bucket&key=chunks", &[], b"")
        .await
        .expect(200)
        .json();
    assert_eq!(
        (&fat["inline"], fat["chunks"].as_array().map(Vec::len)),
        (&json!(false), Some(3)),
        "{fat}"
    );
    assert_eq!(
        (&fat["chunks"][1]["offset"], &fat["chunks"][1]["length"]),
        (&json!(1 << 20), &json!(1 << 20))
    );
    let copy = &fat["chunks"][0]["copies"][0];
    assert_eq!(
        (&copy["state"], &copy["pieces"]),
        (&json!("good"), &json!(2)),
        "{fat}"
    );
    let leases = admin.send("GET", "/v1/leases", &[], b"").await.expect(200).json();
    assert_eq!(leases[0]["state"], "open", "{leases}");
    assert!(
        leases[0]["rows"][0]["locked"]
            .as_u64()
            .is_some_and(|bytes| bytes > 0),
        "{leases}"
    );
    let paths = admin.send("GET", "/v1/paths", &[], b"").await.expect(200).json();
    assert!(paths[0]["score"].is_number(), "{paths}");

    // Every vendor's local FAT matches the FAT.
    for vendor in vendors.as_array().expect("vendors") {
        let number = &vendor["vendor"];
        let copy_ids = |list: Value| {
            let copies = list["copies"].as_array().cloned().expect("copies");
            copies
                .into_iter()
                .map(|copy| (copy["chunk"].clone(), copy["lease"].clone()))
                .collect::<Vec<_>>()
        };
        let table = admin
            .send("GET", &format!("/v1/fat/vendor/{number}"), &[], b"")
            .await
            .expect(200)
            .json();
        let local_fat = admin
            .send("GET", &format!("/v1/vendors/{number}/copies"), &[], b"")
            .await
            .expect(200)
            .json();
        assert_eq!(copy_ids(table), copy_ids(local_fat));
    }
    assert_eq!(
        admin.send("GET", "/v1/vendors/999/copies", &[], b"").await.status,
        404
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn membership_invitations_and_revocations_require_root_keys() {
    let agents = Agents::new(4, 1 << 30, 1);
    let metad = Metad::start(&agents, 1, |config| config.first_level = OLDEST_SERVED_LEVEL).await;
    let gateway = Gateway::start_in_cluster((agents, metad), Kek::new(&[7; 32]), "127.0.0.1:0", |_| {}).await;
    let admin = gateway.admin_client();
    let node = format!("{:016x}", gateway.metad.node());
    let members = admin.send("GET", "/v1/metad", &[], b"").await.expect(200).json();
    assert_eq!(
        (&members["members"][0]["node"], &members["members"][0]["leads"]),
        (&json!(node), &json!(true)),
        "{members}"
    );
    let post = async |target: &str, document: Value| {
        let document = document.to_string();
        admin.send("POST", target, &[], document.as_bytes()).await
    };
    // A single node rejects every membership change. The error messages show that the requests reached it.
    let expect_rejection = |response: TestResponse, reason: &str| {
        let error = response.expect(400).json();
        assert_eq!(error["code"], "Refused", "{error}");
        assert!(error.to_string().contains(reason), "{error}");
    };
    let added = post("/v1/metad", json!({"address": "b:9310", "replaces": null})).await;
    expect_rejection(added, "not started as a member of a group");
    for bad in [
        json!({"address": "nowhere"}),
        json!({"address": "b:99999"}),
        json!({"address": "b:1", "replaces": "x"}),
        json!({}),
    ] {
        let error = post("/v1/metad", bad.clone()).await.expect(400).json();
        assert_ne!(error["code"], "Refused", "{bad}");
    }
    let transferred = post("/v1/metad/transfer", json!({"to": node})).await;
    expect_rejection(transferred, "is already the leader");
    let before = admin
        .send("GET", "/v1/upgrade", &[], b"")
        .await
        .expect(200)
        .json();
    assert_eq!(
        (&before["format_level"], &before["known_by_all"]),
        (&json!(OLDEST_SERVED_LEVEL), &json!(FORMAT_LEVEL)),
        "{before}"
    );
    gateway.metad.set_faults(MetadFaults {
        edit_member: Some(|member: &mut Member| member.silent_ms = Some(20_000)),
        ..MetadFaults::default()
    });
    let rejected = post("/v1/upgrade", json!({})).await;
    assert_eq!(
        (rejected.status, &rejected.json()["code"]),
        (409, &json!("NodeSilent"))
    );
    // The metadata service checks the format level itself, regardless of what the gateway has read.
    gateway.metad.set_faults(MetadFaults {
        edit_member: Some(|member: &mut Member| member.format_level = Some(FORMAT_LEVEL + 1)),
        ..MetadFaults::default()
    });
    expect_rejection(post("/v1/upgrade", json!({})).await, "format level");
    gateway.metad.set_faults(MetadFaults::default());
    let removed = admin.send("DELETE", &format!("/v1/metad/{node}"), &[], b"").await;
    expect_rejection(removed, "it is the only voter");

    let invited = post("/v1/invitations", json!({"life_ms": 60_000})).await;
    let token = invited.expect(200).json()["token"].as_str().map(str::to_owned);
    assert!(token.is_some_and(|token| token.starts_with("ullage-join-")));
    for ttl_ms in [0, u64::MAX] {
        let invitation = post("/v1/invitations", json!({"life_ms": ttl_ms})).await;
        assert_eq!(invitation.status, 400, "{ttl_ms}");
    }
    post("/v1/vendors/4/revoke", json!({})).await.expect(200);
    let vendors = admin
        .send("GET", "/v1/vendors", &[], b"")
        .await
        .expect(200)
        .json();
    assert_eq!(vendors[3]["state"], "revoked", "{vendors}");
    assert_eq!(post("/v1/vendors/99/revoke", json!({})).await.status, 404);
    let paths = admin.send("GET", "/v1/paths", &[], b"").await.expect(200).json();
    assert!(
        paths[3]["discarded"]
            .as_str()
            .is_some_and(|cause| cause.starts_with("revoked")),
        "{paths}"
    );

    let new = json!({"name": "ann", "access_key": "ann", "secret_key": "long enough", "policy": "readwrite"});
    post("/v1/users", new).await.expect(200);
    let user = Client::new(gateway.admin, "ullage", "ann", "long enough");
    for (method, target) in [
        ("GET", "/v1/metad"),
        ("POST", "/v1/metad"),
        ("GET", "/v1/upgrade"),
        ("POST", "/v1/upgrade"),
        ("POST", "/v1/invitations"),
        ("POST", "/v1/vendors/1/revoke"),
    ] {
        assert_eq!(
            user.send(method, target, &[], b"{}").await.status,
            403,
            "{target}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn panic_in_handler_fails_only_that_request_with_500() {
    let gateway = Gateway::start().await;
    let admin = gateway.admin_client();
    let mut connection = admin.connect().await;
    connection
        .send(admin.head("GET", "/v1/vendors/666/copies", &[], 0).as_bytes())
        .await;
    let response = connection.response(false).await.expect("expected a response");
    assert_eq!(
        (response.status, &response.json()["code"]),
        (500, &json!("InternalError"))
    );
    connection
        .send(admin.head("GET", "/v1/status", &[], 0).as_bytes())
        .await;
    assert_eq!(
        connection
            .response(false)
            .await
            .expect("expected a response")
            .status,
        200
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn error_suggests_account_number_when_user_is_qualified_by_account_name() {
    let gateway = Gateway::start().await;
    for (user, has_hint) in [("winery%2Fcooper", true), ("000000000001%2Fcooper", false)] {
        let path = format!("/v1/users/policy?user={user}");
        let rejected = gateway.admin_client().send("GET", &path, &[], b"").await;
        assert_eq!(rejected.expect(404).text().contains("NUMBER/NAME"), has_hint);
    }
}
