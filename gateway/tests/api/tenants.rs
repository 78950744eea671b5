//! Nothing that the admin listener returns to one tenant reveals another tenant's names.

use crate::api::Gateway;
use crate::api::access::{root, send_as, user};
use crate::api::client::{Client, TestResponse};
use crate::api::console::Browser;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use ullage_admin_api::{Access, Route, routes};
use ullage_gateway::api::limits::{ADMIN_PAGE_OBJECTS, ADMIN_SCAN_ROWS};
use ullage_gateway_admin::{BUCKET_METRICS, PUBLIC_ROUTES};
use ullage_s3_protocol::checksum::{Checksum, ChecksumAlgorithm};

const SECRET: &str = "long enough";
/// A substring of every name that belongs to the protected tenant.
const PRIVATE: &str = "clinic";
/// A version ID that sorts before all versions of a key.
const NEWEST: &str = "ffffffffffffffffffffffffffffffff";

/// Starts a store with the accounts `clinic` and `shop`. The versioned bucket `clinic` has an object and `markers` delete markers.
async fn start(markers: usize) -> Gateway {
    let gateway = Gateway::start().await;
    for name in [PRIVATE, "shop"] {
        let account = json!({"name": name, "access_key": name, "secret_key": SECRET});
        post(&gateway, "/v1/accounts", account).await;
        let key = format!("{name}-clerk");
        let clerk =
            json!({"account": name, "name": key, "access_key": key, "secret_key": SECRET, "policy": "none"});
        post(&gateway, "/v1/users", clerk).await;
    }
    put(&gateway, PRIVATE, "/clinic", "").await;
    let versioning = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    put(&gateway, PRIVATE, "/clinic?versioning", versioning).await;
    put(&gateway, PRIVATE, "/clinic/clinic-scan.pdf", "image").await;
    for first in (0..markers).step_by(1000) {
        let keys = (first..first + 1000).map(|n| format!("<Object><Key>clinic-{n}</Key></Object>"));
        let body = format!("<Delete><Quiet>true</Quiet>{}</Delete>", keys.collect::<String>());
        let md5 = Checksum::of(ChecksumAlgorithm::Md5, body.as_bytes()).to_base64();
        let headers = [("content-md5", md5.as_str())];
        send_as(&gateway, PRIVATE, "POST", "/clinic?delete", &headers, &body)
            .await
            .expect(200);
    }
    gateway
}

async fn post(gateway: &Gateway, path: &str, body: Value) {
    let body = body.to_string();
    gateway
        .admin_client()
        .send("POST", path, &[], body.as_bytes())
        .await
        .expect(200);
}

async fn put(gateway: &Gateway, caller: &str, target: &str, body: &str) {
    let response = send_as(gateway, caller, "PUT", target, &[], body).await;
    assert!(response.status < 300, "{target}: {}", response.text());
}

async fn admin(gateway: &Gateway, caller: &str, method: &str, target: &str) -> TestResponse {
    Client::new(gateway.admin, "ullage", caller, SECRET)
        .send(method, target, &[], b"")
        .await
}

/// Pages through the whole listing. Returns `bucket/key` for each object, and the cursors.
async fn list(gateway: &Gateway, caller: &str, after: Option<&str>) -> (Vec<String>, Vec<String>) {
    let (mut names, mut cursors, mut after) = (Vec::new(), Vec::new(), after.map(str::to_owned));
    loop {
        let query = after.map(|after| format!("?after={}", after.replace('/', "%2F")));
        let target = format!("/v1/fat/user{}", query.unwrap_or_default());
        let page = admin(gateway, caller, "GET", &target).await.expect(200).json();
        let objects = page["objects"].as_array().unwrap();
        assert!(objects.len() <= ADMIN_PAGE_OBJECTS);
        names.extend(
            objects
                .iter()
                .map(|it| format!("{}/{}", it["bucket"], it["key"]).replace('"', "")),
        );
        let Some(next) = page["next"].as_str() else {
            return (names, cursors);
        };
        cursors.push(next.to_owned());
        after = Some(next.to_owned());
    }
}

/// Requests every route of the route table, so a route that is opened to users later is covered too.
#[tokio::test(flavor = "multi_thread")]
async fn no_route_reveals_the_names_of_another_tenant() {
    let gateway = start(2000).await;
    user(&gateway, "neighbour", json!("readwrite")).await;
    let reserve = "/?ullage-reservation&size=1MiB&for=1h";
    let reserved = send_as(&gateway, PRIVATE, "POST", reserve, &[], "")
        .await
        .expect(200);
    let reservation = reserved.element("Id").unwrap();
    let control = gateway
        .admin_client()
        .send("GET", "/v1/fat/user?user=000000000001%2Fclinic-clerk", &[], b"")
        .await;
    assert!(
        control.expect(200).text().contains(PRIVATE),
        "root's response should contain the other tenant's name"
    );

    let queries_for = |name: &str| {
        let object = format!("bucket={name}&key={name}-scan.pdf&nonce={}", "0".repeat(64));
        [
            format!("?{object}"),
            format!("?{object}&user=000000000001%2F{name}-clerk&account={name}"),
            format!("?after={name}%2F{NEWEST}%2F{name}-scan.pdf"),
        ]
    };
    for caller in ["shop", "shop-clerk", "neighbour"] {
        let browser = Browser::signed_in(&gateway, caller, SECRET).await;
        for route @ Route { method, path, .. } in routes() {
            let send = async |target: String| {
                let direct = admin(&gateway, caller, method, &target).await;
                let via_console = browser.request(method, &target[1..]).await;
                assert_eq!(direct.status, via_console.status, "{caller}: {method} {target}");
                direct.text() + &via_console.text()
            };
            let target = path.replace("{}", "1");
            let mut text = send(target.clone()).await;
            assert_eq!(
                text.contains("AccessDenied"),
                route.access != Access::User,
                "{route:?}: {text}"
            );
            text += &send(path.replace("{}", &reservation)).await;
            assert!(!text.contains(PRIVATE), "{caller}: {route:?}: {text}");

            // A correct guess gets the same response as a wrong one, apart from the random cursor.
            for (right, wrong) in queries_for(PRIVATE).into_iter().zip(queries_for("zzzzzz")) {
                let (right, wrong) = (
                    send(format!("{target}{right}")).await,
                    send(format!("{target}{wrong}")).await,
                );
                assert!(!right.contains(PRIVATE), "{caller}: {route:?}: {right}");
                assert_eq!(right.len(), wrong.len(), "{caller}: {route:?}: {right} {wrong}");
            }
        }
        let mut text = browser.request("GET", "session").await.expect(200).text();
        text += &browser.request("GET", "s3").await.text();
        for action in [
            "ListUsers",
            "ListGroups",
            "ListRoles",
            "ListPolicies",
            "ListAccessKeys",
        ] {
            let form = [("content-type", "application/x-www-form-urlencoded")];
            let body = format!("Action={action}&Version=2010-05-08");
            text += &browser.send("POST", "iam", &form, &body).await.text();
        }
        assert!(!text.contains(PRIVATE), "{caller}: {text}");
    }
    for path in PUBLIC_ROUTES.iter().chain(&[BUCKET_METRICS]) {
        let text = gateway.admin_client().unsigned("GET", path).await.text();
        assert!(!text.contains(PRIVATE), "{path}: {text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cursors_are_opaque_and_bound_to_their_user() {
    let gateway = start(2 * ADMIN_SCAN_ROWS).await;
    for target in ["/bakery", "/bakery/bread", "/winery", "/winery/red"] {
        put(&gateway, "shop", target, "").await;
    }
    let (names, cursors) = list(&gateway, "shop", None).await;
    assert_eq!(names, ["bakery/bread", "winery/red"]);
    assert!(
        !cursors.is_empty(),
        "a single request must not scan the whole store"
    );

    // The cursor has the same length wherever the scan stopped.
    let mut lengths = BTreeSet::new();
    for cursor in cursors.iter().chain(&list(&gateway, "shop-clerk", None).await.1) {
        let bytes = URL_SAFE_NO_PAD.decode(cursor).unwrap();
        assert!(!String::from_utf8_lossy(&bytes).contains(PRIVATE));
        lengths.insert(bytes.len());
    }
    assert!(lengths.len() == 1 && lengths.first() > Some(&1024), "{lengths:?}");
    for (caller, cursor) in [("shop-clerk", &cursors[0][..]), ("shop", &cursors[0][4..])] {
        admin(&gateway, caller, "GET", &format!("/v1/fat/user?after={cursor}"))
            .await
            .expect(400);
    }
    // A cursor from a gateway of the previous release continues the listing.
    let plain = format!("clinic/{NEWEST}/clinic-5");
    assert_eq!(list(&gateway, "shop", Some(&plain)).await.0, ["winery/red"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_depend_only_on_the_callers_own_objects() {
    let gateway = start(2000).await;
    put(&gateway, "shop", "/winery", "").await;
    let keys: Vec<String> = (0..ADMIN_PAGE_OBJECTS + 2)
        .map(|n| format!("winery/{n:04}"))
        .collect();
    for batch in keys.chunks(50) {
        let targets: Vec<String> = batch.iter().map(|key| format!("/{key}")).collect();
        let puts = targets.iter().map(|target| put(&gateway, "shop", target, ""));
        futures::future::join_all(puts).await;
    }
    let first = admin(&gateway, "shop", "GET", "/v1/fat/user").await.json();
    assert_eq!(first["objects"].as_array().unwrap().len(), ADMIN_PAGE_OBJECTS);
    assert_eq!(list(&gateway, "shop", None).await.0, keys);
    assert_eq!(list(&gateway, "shop-clerk", None).await, (vec![], vec![]));

    // The console looks up a single key by its position.
    let position = format!("winery/{NEWEST}/0999");
    assert_eq!(list(&gateway, "shop", Some(&position)).await.0, keys[999..]);
    let target = format!("/v1/fat/user?after={}", position.replace('/', "%2F"));
    assert_eq!(
        admin(&gateway, "shop", "GET", &target).await.json()["objects"][0]["key"],
        "0999"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn uploader_cannot_see_the_new_key_after_another_account_renames_its_object() {
    let gateway = start(0).await;
    let ownership = [("x-amz-object-ownership", "BucketOwnerEnforced")];
    send_as(&gateway, PRIVATE, "PUT", "/inbox", &ownership, "")
        .await
        .expect(200);
    let statement = json!({"Effect": "Allow", "Principal": {"AWS": "000000000002"}, "Action": "s3:PutObject", "Resource": "arn:aws:s3:::inbox/*"});
    let policy = json!({"Version": "2012-10-17", "Statement": [statement]}).to_string();
    root(&gateway, "PUT", "/inbox?policy", &[], &policy)
        .await
        .expect(204);
    for target in ["/inbox/kept", "/inbox/moved", "/own", "/own/moved"] {
        put(&gateway, "shop", target, "").await;
    }
    for (caller, bucket, key) in [(PRIVATE, "inbox", "clinic-patient"), ("shop", "own", "renamed")] {
        let (source, target) = (
            format!("/{bucket}/moved"),
            format!("/{bucket}/{key}?renameObject"),
        );
        send_as(
            &gateway,
            caller,
            "PUT",
            &target,
            &[("x-amz-rename-source", &source)],
            "",
        )
        .await
        .expect(200);
    }
    assert_eq!(
        list(&gateway, "shop", None).await.0,
        ["inbox/kept", "own/renamed"]
    );
}
