//! Room kept for users: who may ask for it, what is answered, and which writes are stored in it.

use super::Gateway;
use super::client::{Answer, Client};
use serde_json::json;
use std::time::{Duration, Instant};
use ullage_model::command::Command;
use ullage_model::fat::rows::{ClassRow, PlacementConstraints};

const MIB: usize = 1 << 20;
/// How long the gateway has to hear of something.
const PATIENCE: Duration = Duration::from_secs(20);
const HEADER: &str = "x-ullage-reservation";

/// A gateway with a bucket and users: `anna` and `bert`, and `eva`, who may only read.
async fn start() -> Gateway {
    let gateway = Gateway::start_upgraded().await;
    gateway
        .client()
        .send("PUT", "/cellar", &[], b"")
        .await
        .expect(200);
    for (name, policy) in [("anna", "readwrite"), ("bert", "readwrite"), ("eva", "readonly")] {
        let user = json!({"name": name, "access_key": name, "secret_key": "long enough", "policy": policy});
        let (admin, user) = (gateway.admin_client(), user.to_string());
        let made = admin.send("POST", "/v1/users", &[], user.as_bytes());
        made.await.expect(200);
    }
    gateway
}

fn user(gateway: &Gateway, name: &str) -> Client {
    Client::new(gateway.s3, "s3", name, "long enough")
}

/// Has room kept; the reservation's name.
async fn reserve(client: &Client, parameters: &str) -> String {
    let target = format!("/?ullage-reservation&{parameters}");
    let answer = client.send("POST", &target, &[], b"").await.expect(200);
    answer.element("Id").expect("an id")
}

/// Runs `write` while the gateway renews its session often. The last space of a reservation is scattered over leases, which
/// the leader recalls. The gateway learns of that when it renews, which it otherwise does every ten seconds.
async fn with_quick_recalls(gateway: &Gateway, write: impl Future<Output = Answer>) -> Answer {
    let renew = async {
        loop {
            tokio::time::sleep(Duration::from_millis(100)).await;
            gateway.store.refresh().await.unwrap();
        }
    };
    tokio::select! {
        answer = write => answer,
        answer = renew => answer,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn users_see_and_change_their_own() {
    let gateway = start().await;
    let (anna, bert) = (user(&gateway, "anna"), user(&gateway, "bert"));
    let made = anna
        .send("POST", "/?ullage-reservation&size=100MiB&for=7d", &[], b"")
        .await
        .expect(200);
    let field = |name: &str| made.element(name).unwrap_or_default();
    assert_eq!(
        (field("State"), field("StorageClass"), field("Size")),
        (
            "active".to_owned(),
            "STANDARD".to_owned(),
            (100 * MIB).to_string()
        )
    );
    let kept: usize = made
        .elements("Reserved")
        .iter()
        .map(|bytes| bytes.parse::<usize>().unwrap())
        .sum();
    assert!(kept >= 100 * MIB, "{}", made.text());
    let id = field("Id");
    let of_bert = reserve(&bert, "size=1MiB&for=1h").await;

    // Vendors have ids, too.
    let listed = |answer: Answer| {
        let mut ids = answer.expect(200).elements("Id");
        ids.retain(|id| id.starts_with("reservation-"));
        ids
    };
    let all = "/?ullage-reservation";
    assert_eq!(
        listed(anna.send("GET", all, &[], b"").await),
        std::slice::from_ref(&id)
    );
    let root = gateway.client();
    assert_eq!(
        listed(root.send("GET", all, &[], b"").await),
        [id.clone(), of_bert]
    );

    let one = format!("/?ullage-reservation&id={id}");
    anna.send("GET", &one, &[], b"").await.expect(200);
    bert.send("GET", &one, &[], b"")
        .await
        .expect_error(403, "AccessDenied");
    bert.send("DELETE", &one, &[], b"")
        .await
        .expect_error(403, "AccessDenied");
    let longer = format!("{one}&for=30d");
    bert.send("POST", &longer, &[], b"")
        .await
        .expect_error(403, "AccessDenied");
    let extended = anna.send("POST", &longer, &[], b"").await.expect(200);
    assert!(extended.element("Until") > made.element("Until"));
    anna.send("DELETE", &one, &[], b"").await.expect(204);
    let returned = anna.send("GET", &one, &[], b"").await.expect(200);
    assert_eq!(returned.element("State").as_deref(), Some("returned"));
    assert!(returned.elements("Reserved").is_empty(), "{}", returned.text());
    anna.send("POST", &longer, &[], b"")
        .await
        .expect_error(400, "ReservationEnded");
}

#[tokio::test(flavor = "multi_thread")]
async fn policies_say_who_may_reserve() {
    let gateway = start().await;
    let (eva, all) = (user(&gateway, "eva"), "/?ullage-reservation");
    eva.send("GET", all, &[], b"").await.expect(200);
    let new = "/?ullage-reservation&size=1MiB&for=1h";
    eva.send("POST", new, &[], b"")
        .await
        .expect_error(403, "AccessDenied");
    for (method, target) in [
        ("GET", all),
        ("POST", new),
        ("DELETE", "/?ullage-reservation&id=1"),
    ] {
        let answer = gateway.client().unsigned(method, target).await;
        answer.expect_error(403, "AccessDenied");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_wrong_is_named() {
    let gateway = start().await;
    let anna = user(&gateway, "anna");
    for (parameters, status, code, said) in [
        ("for=1h", 400, "InvalidArgument", "parameter size is missing"),
        ("size=1MiB", 400, "InvalidArgument", "parameter for is missing"),
        ("size=1XB&for=1h", 400, "InvalidArgument", "no unit"),
        ("size=1MiB&for=soon", 400, "InvalidArgument", "parameter for"),
        (
            "size=1MiB&for=1h&max-price=cheap",
            400,
            "InvalidArgument",
            "whole number",
        ),
        ("size=0&for=1h", 400, "InvalidRequest", "1 byte to"),
        ("size=1MiB&for=900d", 400, "InvalidRequest", "lasts"),
        ("id=x&for=1h", 400, "InvalidArgument", "no reservation"),
        ("id=999&for=1h", 404, "NoSuchReservation", "not known"),
    ] {
        let target = format!("/?ullage-reservation&{parameters}");
        let answer = anna.send("POST", &target, &[], b"").await;
        answer.expect_error(status, code);
        assert!(answer.text().contains(said), "{parameters}: {}", answer.text());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_name_the_reservation_that_they_are_stored_in() {
    let gateway = start().await;
    let (anna, bert) = (user(&gateway, "anna"), user(&gateway, "bert"));
    let id = reserve(&anna, "size=8MiB&for=1h").await;
    // In whole MiB: what stands around the bytes counts, too.
    let used = async || {
        let one = format!("/?ullage-reservation&id={id}");
        let shown = anna.send("GET", &one, &[], b"").await.expect(200);
        shown.element("Used").unwrap().parse::<usize>().unwrap() / MIB
    };
    let body = vec![7; MIB];
    let under = [(HEADER, id.as_str())];
    anna.send("PUT", "/cellar/a", &under, &body).await.expect(200);
    assert_eq!(used().await, 1);
    anna.send("PUT", "/cellar/b", &[], &body).await.expect(200);
    assert_eq!(used().await, 1, "what names none is stored elsewhere");
    // Parts, and what is copied with its bytes read anew.
    let upload = anna
        .send("POST", "/cellar/parts?uploads", &[], b"")
        .await
        .expect(200);
    let upload = upload.element("UploadId").unwrap();
    let part = format!("/cellar/parts?partNumber=1&uploadId={upload}");
    anna.send("PUT", &part, &under, &body).await.expect(200);
    assert_eq!(used().await, 2);
    // Many clients say it once, when they begin, and others with every request.
    let upload = anna
        .send("POST", "/cellar/parts?uploads", &under, b"")
        .await
        .expect(200);
    let upload = upload.element("UploadId").unwrap();
    let part = format!("/cellar/parts?partNumber=1&uploadId={upload}");
    let etag = anna.send("PUT", &part, &[], &body).await.expect(200);
    assert_eq!(used().await, 3);
    let list = format!(
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part></CompleteMultipartUpload>",
        etag.header("etag").unwrap()
    );
    let whole = format!("/cellar/parts?uploadId={upload}");
    anna.send("POST", &whole, &under, list.as_bytes())
        .await
        .expect(200);
    let read = anna.send("GET", "/cellar/parts", &under, b"").await.expect(200);
    assert!(read.body == body);

    let refused = async |client: &Client, headers: &[(&str, &str)], status, code: &str| {
        let answer = client.send("PUT", "/cellar/refused", headers, &body).await;
        answer.expect_error(status, code);
    };
    refused(&bert, &under, 403, "AccessDenied").await;
    refused(&anna, &[(HEADER, "bottle")], 400, "InvalidArgument").await;
    refused(&anna, &[(HEADER, "reservation-999")], 404, "NoSuchReservation").await;
    let root = gateway.admin_client();
    let cold = json!({
        "copies": 1, "zones": 0, "device_class": null, "max_price": null, "pieces": 1, "chunk_bytes": MIB,
    });
    root.send("PUT", "/v1/classes/COLD", &[], cold.to_string().as_bytes())
        .await
        .expect(200);
    let cold = [(HEADER, id.as_str()), ("x-amz-storage-class", "COLD")];
    refused(&anna, &cold, 400, "InvalidStorageClass").await;
    let mut stored = 3;
    let last = loop {
        let key = format!("/cellar/more/{stored}");
        let answer = with_quick_recalls(&gateway, anna.send("PUT", &key, &under, &body)).await;
        if answer.status != 200 {
            break answer;
        }
        stored += 1;
    };
    last.expect_error(403, "ReservationUsedUp");
    assert!(
        (8..32).contains(&stored),
        "{stored} MiB were stored in 8 that were reserved"
    );
    anna.send("DELETE", &format!("/?ullage-reservation&id={id}"), &[], b"")
        .await
        .expect(204);
    // That it is used up is remembered for a moment.
    let began = Instant::now();
    let ended = loop {
        let answer = anna.send("PUT", "/cellar/refused", &under, &body).await;
        if answer.status != 403 || began.elapsed() > PATIENCE {
            break answer;
        }
    };
    ended.expect_error(400, "ReservationEnded");
}

/// Vendor N of these tests is N ms away.
#[tokio::test(flavor = "multi_thread")]
async fn vendors_that_are_too_far_for_the_class_keep_nothing() {
    let gateway = start().await;
    let anna = user(&gateway, "anna");
    let near = ClassRow {
        name: "NEAR".to_owned(),
        copies: 2,
        least: 2,
        zones: 0,
        device_class: None,
        max_price: None,
        chunk_bytes: 1 << 20,
        pieces: 1,
        settings_version: 0,
        bounds: PlacementConstraints {
            max_latency_ms: Some(2),
            ..PlacementConstraints::default()
        },
    };
    gateway
        .metad
        .apply(&Command::SetClassBounds((&near).into()))
        .await;
    // The gateway hears of the class, and how far vendors are, in its own time.
    let began = Instant::now();
    let id = loop {
        let target = "/?ullage-reservation&class=NEAR&size=20MiB&for=1h";
        let made = anna.send("POST", target, &[], b"").await.expect(200);
        let [id, vendors @ ..] = &made.elements("Id")[..] else {
            panic!("{}", made.text());
        };
        if vendors == ["1", "2"] {
            break id.clone();
        }
        assert!(began.elapsed() < PATIENCE, "{}", made.text());
        let one = format!("/?ullage-reservation&id={id}");
        anna.send("DELETE", &one, &[], b"").await.expect(204);
    };
    let under = [(HEADER, id.as_str()), ("x-amz-storage-class", "NEAR")];
    anna.send("PUT", "/cellar/near", &under, &vec![7; MIB])
        .await
        .expect(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_is_stored_elsewhere_when_its_reservation_is_no_use() {
    let gateway = start().await;
    let (anna, bert) = (user(&gateway, "anna"), user(&gateway, "bert"));
    let id = reserve(&anna, "size=8MiB&for=1h").await;
    let one = format!("/?ullage-reservation&id={id}");
    let used = async || {
        let shown = anna.send("GET", &one, &[], b"").await.expect(200);
        shown.element("Used").unwrap().parse::<usize>().unwrap() / MIB
    };
    let (body, under) = (vec![7; MIB], [(HEADER, id.as_str())]);
    let begin = async |client: &Client, key: &str| {
        let target = format!("/cellar/{key}?uploads");
        client.send("POST", &target, &under, b"").await
    };
    begin(&bert, "foreign").await.expect_error(403, "AccessDenied");
    let upload = begin(&anna, "parts")
        .await
        .expect(200)
        .element("UploadId")
        .unwrap();
    let listed = anna.send("GET", "/cellar?uploads", &[], b"").await.expect(200);
    assert_eq!(listed.elements("UploadId"), std::slice::from_ref(&upload));
    let part = |number| format!("/cellar/parts?partNumber={number}&uploadId={upload}");

    anna.send("PUT", &part(1), &[], &body).await.expect(200);
    assert_eq!(used().await, 1);
    // Whoever else may add parts has no part in the reservation.
    bert.send("PUT", &part(2), &[], &body).await.expect(200);
    assert_eq!(used().await, 1);
    bert.send("PUT", &part(2), &under, &body)
        .await
        .expect_error(403, "AccessDenied");
    // Its owner is told when it is used up, and goes on when it is over.
    let last = loop {
        let answer = with_quick_recalls(&gateway, anna.send("PUT", &part(3), &[], &body)).await;
        if answer.status != 200 {
            break answer;
        }
    };
    last.expect_error(403, "ReservationUsedUp");
    anna.send("DELETE", &one, &[], b"").await.expect(204);
    let sent = async |headers: &[(&str, &str)]| anna.send("PUT", &part(4), headers, &body).await;
    let began = Instant::now();
    while sent(&[]).await.status != 200 {
        let waited = began.elapsed();
        assert!(waited < PATIENCE, "it is remembered as used up");
    }
    sent(&under).await.expect_error(400, "ReservationEnded");
    begin(&anna, "late").await.expect_error(400, "ReservationEnded");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_that_is_not_upgraded_says_so() {
    let gateway = Gateway::start().await;
    let root = gateway.client();
    root.send("PUT", "/cellar", &[], b"").await.expect(200);
    let new = "/?ullage-reservation&size=1MiB&for=1h";
    root.send("POST", new, &[], b"")
        .await
        .expect_error(501, "NotImplemented");
    let under = [(HEADER, "reservation-1")];
    root.send("PUT", "/cellar/a", &under, b"x")
        .await
        .expect_error(501, "NotImplemented");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_post_with_the_content_type_of_a_form_reserves_too() {
    let gateway = start().await;
    let form = [("content-type", "application/x-www-form-urlencoded")];
    user(&gateway, "anna")
        .send("POST", "/?ullage-reservation&size=1MiB&for=1h", &form, b"")
        .await
        .expect(200);
}
