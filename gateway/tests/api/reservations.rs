//! Tests for space reservations: who may create them, what the API returns, and which writes use them.

use super::Gateway;
use super::client::{Client, TestResponse};
use serde_json::json;
use std::time::{Duration, Instant};
use ullage_model::command::Command;
use ullage_model::fat::rows::{ClassRow, PlacementConstraints};

const MIB: usize = 1 << 20;
/// How long to wait for the gateway to learn of a change.
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
const HEADER: &str = "x-ullage-reservation";

/// Starts a gateway with a bucket, the read-write users `anna` and `bert`, and the read-only user `eva`.
async fn start() -> Gateway {
    let gateway = Gateway::start().await;
    gateway
        .client()
        .send("PUT", "/cellar", &[], b"")
        .await
        .expect(200);
    for (name, policy) in [("anna", "readwrite"), ("bert", "readwrite"), ("eva", "readonly")] {
        let user = json!({"name": name, "access_key": name, "secret_key": "long enough", "policy": policy});
        let (admin, user) = (gateway.admin_client(), user.to_string());
        let created = admin.send("POST", "/v1/users", &[], user.as_bytes());
        created.await.expect(200);
    }
    gateway
}

fn user(gateway: &Gateway, name: &str) -> Client {
    Client::new(gateway.s3, "s3", name, "long enough")
}

/// Creates a reservation and returns its ID.
async fn reserve(client: &Client, parameters: &str) -> String {
    let target = format!("/?ullage-reservation&{parameters}");
    let response = client.send("POST", &target, &[], b"").await.expect(200);
    response.element("Id").expect("missing reservation ID")
}

#[tokio::test(flavor = "multi_thread")]
async fn users_can_view_and_change_only_their_own_reservations() {
    let gateway = start().await;
    let (anna, bert) = (user(&gateway, "anna"), user(&gateway, "bert"));
    let created = anna
        .send("POST", "/?ullage-reservation&size=100MiB&for=7d", &[], b"")
        .await
        .expect(200);
    let field = |name: &str| created.element(name).unwrap_or_default();
    assert_eq!(
        (field("State"), field("StorageClass"), field("Size")),
        (
            "active".to_owned(),
            "STANDARD".to_owned(),
            (100 * MIB).to_string()
        )
    );
    let reserved_bytes: usize = created
        .elements("Reserved")
        .iter()
        .map(|bytes| bytes.parse::<usize>().unwrap())
        .sum();
    assert!(reserved_bytes >= 100 * MIB, "{}", created.text());
    let id = field("Id");
    let berts_id = reserve(&bert, "size=1MiB&for=1h").await;

    // The response also contains the `Id` elements of vendors.
    let listed = |response: TestResponse| {
        let mut ids = response.expect(200).elements("Id");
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
        [id.clone(), berts_id]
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
    assert!(extended.element("Until") > created.element("Until"));
    anna.send("DELETE", &one, &[], b"").await.expect(204);
    let returned = anna.send("GET", &one, &[], b"").await.expect(200);
    assert_eq!(returned.element("State").as_deref(), Some("returned"));
    assert!(returned.elements("Reserved").is_empty(), "{}", returned.text());
    anna.send("POST", &longer, &[], b"")
        .await
        .expect_error(400, "ReservationEnded");
}

#[tokio::test(flavor = "multi_thread")]
async fn policies_control_who_may_reserve() {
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
        let response = gateway.client().unsigned(method, target).await;
        response.expect_error(403, "AccessDenied");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_parameters_are_named_in_the_error() {
    let gateway = start().await;
    let anna = user(&gateway, "anna");
    for (parameters, status, code, expected_message) in [
        ("for=1h", 400, "InvalidArgument", "parameter size is missing"),
        ("size=1MiB", 400, "InvalidArgument", "parameter for is missing"),
        ("size=1XB&for=1h", 400, "InvalidArgument", "not a valid size unit"),
        ("size=1MiB&for=soon", 400, "InvalidArgument", "parameter for"),
        (
            "size=1MiB&for=1h&max-price=cheap",
            400,
            "InvalidArgument",
            "whole number",
        ),
        ("size=0&for=1h", 400, "InvalidRequest", "1 byte to"),
        (
            "size=1MiB&for=900d",
            400,
            "InvalidRequest",
            "TTL of a reservation",
        ),
        ("id=x&for=1h", 400, "InvalidArgument", "Invalid reservation ID"),
        ("id=999&for=1h", 404, "NoSuchReservation", "is unknown"),
    ] {
        let target = format!("/?ullage-reservation&{parameters}");
        let response = anna.send("POST", &target, &[], b"").await;
        response.expect_error(status, code);
        assert!(
            response.text().contains(expected_message),
            "{parameters}: {}",
            response.text()
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_use_the_reservation_given_in_their_header() {
    let gateway = start().await;
    let (anna, bert) = (user(&gateway, "anna"), user(&gateway, "bert"));
    let id = reserve(&anna, "size=8MiB&for=1h").await;
    // Rounded down to whole MiB, because the usage includes storage overhead.
    let used = async || {
        let one = format!("/?ullage-reservation&id={id}");
        let details = anna.send("GET", &one, &[], b"").await.expect(200);
        details.element("Used").unwrap().parse::<usize>().unwrap() / MIB
    };
    let body = vec![7; MIB];
    let reservation_headers = [(HEADER, id.as_str())];
    anna.send("PUT", "/cellar/a", &reservation_headers, &body)
        .await
        .expect(200);
    assert_eq!(used().await, 1);
    anna.send("PUT", "/cellar/b", &[], &body).await.expect(200);
    assert_eq!(
        used().await,
        1,
        "a write without the header must not use the reservation"
    );
    // Uploaded parts can use a reservation too, as can copies that rewrite their data.
    let upload = anna
        .send("POST", "/cellar/parts?uploads", &[], b"")
        .await
        .expect(200);
    let upload = upload.element("UploadId").unwrap();
    let part = format!("/cellar/parts?partNumber=1&uploadId={upload}");
    anna.send("PUT", &part, &reservation_headers, &body)
        .await
        .expect(200);
    assert_eq!(used().await, 2);
    // Many clients send the header only when they create the upload. Others send it with every request.
    let upload = anna
        .send("POST", "/cellar/parts?uploads", &reservation_headers, b"")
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
    anna.send("POST", &whole, &reservation_headers, list.as_bytes())
        .await
        .expect(200);
    let read = anna
        .send("GET", "/cellar/parts", &reservation_headers, b"")
        .await
        .expect(200);
    assert!(read.body == body);

    let rejected = async |client: &Client, headers: &[(&str, &str)], status, code: &str| {
        let response = client.send("PUT", "/cellar/refused", headers, &body).await;
        response.expect_error(status, code);
    };
    rejected(&bert, &reservation_headers, 403, "AccessDenied").await;
    rejected(&anna, &[(HEADER, "bottle")], 400, "InvalidArgument").await;
    rejected(&anna, &[(HEADER, "reservation-999")], 404, "NoSuchReservation").await;
    let root = gateway.admin_client();
    let cold = json!({
        "copies": 1, "zones": 0, "device_class": null, "max_price": null, "pieces": 1, "chunk_bytes": MIB,
    });
    root.send("PUT", "/v1/classes/COLD", &[], cold.to_string().as_bytes())
        .await
        .expect(200);
    let cold = [(HEADER, id.as_str()), ("x-amz-storage-class", "COLD")];
    rejected(&anna, &cold, 400, "InvalidStorageClass").await;
    let mut stored = 3;
    let last = loop {
        let key = format!("/cellar/more/{stored}");
        let response = anna.send("PUT", &key, &reservation_headers, &body).await;
        if response.status != 200 {
            break response;
        }
        stored += 1;
    };
    last.expect_error(403, "ReservationUsedUp");
    assert!(
        (8..32).contains(&stored),
        "stored {stored} MiB in a reservation of 8 MiB"
    );
    anna.send("DELETE", &format!("/?ullage-reservation&id={id}"), &[], b"")
        .await
        .expect(204);
    // The gateway briefly caches that the reservation is used up.
    let started = Instant::now();
    let ended = loop {
        let response = anna
            .send("PUT", "/cellar/refused", &reservation_headers, &body)
            .await;
        if response.status != 403 || started.elapsed() > WAIT_TIMEOUT {
            break response;
        }
    };
    ended.expect_error(400, "ReservationEnded");
}

/// In these tests, vendor N has a latency of N ms.
#[tokio::test(flavor = "multi_thread")]
async fn vendors_above_the_class_latency_limit_reserve_no_space() {
    let gateway = start().await;
    let anna = user(&gateway, "anna");
    let near = ClassRow {
        name: "NEAR".to_owned(),
        data_shards: None,
        copies: 2,
        write_quorum: 2,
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
    // The gateway learns of the class and measures the vendors' latency asynchronously.
    let started = Instant::now();
    let id = loop {
        let target = "/?ullage-reservation&class=NEAR&size=20MiB&for=1h";
        let created = anna.send("POST", target, &[], b"").await.expect(200);
        let [id, vendors @ ..] = &created.elements("Id")[..] else {
            panic!("{}", created.text());
        };
        if vendors == ["1", "2"] {
            break id.clone();
        }
        assert!(started.elapsed() < WAIT_TIMEOUT, "{}", created.text());
        let one = format!("/?ullage-reservation&id={id}");
        anna.send("DELETE", &one, &[], b"").await.expect(204);
    };
    let reservation_headers = [(HEADER, id.as_str()), ("x-amz-storage-class", "NEAR")];
    anna.send("PUT", "/cellar/near", &reservation_headers, &vec![7; MIB])
        .await
        .expect(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn multipart_upload_uses_unreserved_space_when_its_reservation_does_not_apply() {
    let gateway = start().await;
    let (anna, bert) = (user(&gateway, "anna"), user(&gateway, "bert"));
    let id = reserve(&anna, "size=8MiB&for=1h").await;
    let one = format!("/?ullage-reservation&id={id}");
    let used = async || {
        let details = anna.send("GET", &one, &[], b"").await.expect(200);
        details.element("Used").unwrap().parse::<usize>().unwrap() / MIB
    };
    let (body, reservation_headers) = (vec![7; MIB], [(HEADER, id.as_str())]);
    let begin = async |client: &Client, key: &str| {
        let target = format!("/cellar/{key}?uploads");
        client.send("POST", &target, &reservation_headers, b"").await
    };
    begin(&bert, "foreign").await.expect_error(403, "AccessDenied");
    let upload = begin(&anna, "parts").await.expect_upload_id();
    let listed = anna.send("GET", "/cellar?uploads", &[], b"").await.expect(200);
    assert_eq!(listed.elements("UploadId"), std::slice::from_ref(&upload));
    let part = |number| format!("/cellar/parts?partNumber={number}&uploadId={upload}");

    anna.send("PUT", &part(1), &[], &body).await.expect(200);
    assert_eq!(used().await, 1);
    // Parts that another user uploads do not use the reservation.
    bert.send("PUT", &part(2), &[], &body).await.expect(200);
    assert_eq!(used().await, 1);
    bert.send("PUT", &part(2), &reservation_headers, &body)
        .await
        .expect_error(403, "AccessDenied");
    // The owner gets an error when the reservation is used up, and can continue the upload after the
    // reservation has ended.
    let last = loop {
        let response = anna.send("PUT", &part(3), &[], &body).await;
        if response.status != 200 {
            break response;
        }
    };
    last.expect_error(403, "ReservationUsedUp");
    anna.send("DELETE", &one, &[], b"").await.expect(204);
    let sent = async |headers: &[(&str, &str)]| anna.send("PUT", &part(4), headers, &body).await;
    let started = Instant::now();
    while sent(&[]).await.status != 200 {
        let waited = started.elapsed();
        assert!(
            waited < WAIT_TIMEOUT,
            "the reservation is still cached as used up"
        );
    }
    sent(&reservation_headers)
        .await
        .expect_error(400, "ReservationEnded");
    begin(&anna, "late").await.expect_error(400, "ReservationEnded");
}

#[tokio::test(flavor = "multi_thread")]
async fn post_with_form_content_type_creates_a_reservation() {
    let gateway = start().await;
    let form = [("content-type", "application/x-www-form-urlencoded")];
    user(&gateway, "anna")
        .send("POST", "/?ullage-reservation&size=1MiB&for=1h", &form, b"")
        .await
        .expect(200);
}
