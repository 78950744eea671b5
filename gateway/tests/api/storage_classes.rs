//! Amazon's storage class names are accepted without being defined. Objects in its archive classes are
//! reported as restored.

use super::access::root;
use super::forms::{FOREVER, Form};
use super::{Gateway, SECRET_KEY};
use serde_json::{Value, json};
use ullage_model::fat::class::BUILT_IN;
use ullage_model::fat::query;

const CLASS: &str = "x-amz-storage-class";
const GLACIER: [(&str, &str); 1] = [(CLASS, "GLACIER")];

async fn start() -> Gateway {
    let gateway = Gateway::start().await;
    root(&gateway, "PUT", "/first", &[], "").await.expect(200);
    gateway
}

/// Returns a body that is too large to be stored inline.
fn body() -> String {
    "x".repeat(200_000)
}

async fn assert_stored(gateway: &Gateway, target: &str, class: &str, body: &str) {
    let got = root(gateway, "GET", target, &[], "").await.expect(200);
    assert_eq!(got.header(CLASS), Some(class), "{target}");
    assert!(got.text() == body, "{target}");
}

async fn admin_get(gateway: &Gateway, target: &str) -> Value {
    gateway
        .admin_client()
        .send("GET", target, &[], b"")
        .await
        .expect(200)
        .json()
}

#[tokio::test(flavor = "multi_thread")]
async fn amazon_class_names_are_built_in_and_others_need_a_definition() {
    let gateway = Gateway::start().await;
    root(&gateway, "PUT", "/first", &[], "").await.expect(200);
    for class in BUILT_IN {
        root(&gateway, "PUT", "/first/k", &[(CLASS, class)], &body())
            .await
            .expect(200);
        assert_stored(&gateway, "/first/k", class, &body()).await;
        assert_eq!(
            root(&gateway, "GET", "/first", &[], "")
                .await
                .elements("StorageClass"),
            [class]
        );
    }
    for class in ["glacier", "EXPRESS_ONEZONE"] {
        root(&gateway, "PUT", "/first/k", &[(CLASS, class)], "x")
            .await
            .expect_error(400, "InvalidStorageClass");
    }
    assert!(
        !admin_get(&gateway, "/v1/classes")
            .await
            .to_string()
            .contains("GLACIER")
    );
    gateway.metad.check_invariants();
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_write_accepts_a_built_in_class() {
    let (gateway, body) = (start().await, body());
    root(&gateway, "PUT", "/first/source", &[], &body)
        .await
        .expect(200);
    let copy = [GLACIER[0], ("x-amz-copy-source", "first/source")];
    root(&gateway, "PUT", "/first/copy", &copy, "").await.expect(200);

    let created = root(&gateway, "POST", "/first/parts?uploads", &GLACIER, "").await;
    let upload = format!("/first/parts?uploadId={}", created.expect_upload_id());
    let part = root(&gateway, "PUT", &format!("{upload}&partNumber=1"), &[], &body).await;
    let parts = format!(
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part></CompleteMultipartUpload>",
        part.expect(200).header("etag").unwrap()
    );
    root(&gateway, "POST", &upload, &[], &parts).await.expect(200);

    let reserve = "/?ullage-reservation&size=16MiB&for=1d&class=GLACIER";
    let reserved = root(&gateway, "POST", reserve, &[], "").await.expect(200);
    let id = reserved.element("Id").unwrap();
    root(
        &gateway,
        "PUT",
        "/first/reserved",
        &[GLACIER[0], ("x-ullage-reservation", &id)],
        &body,
    )
    .await
    .expect(200);
    for target in ["/first/copy", "/first/parts", "/first/reserved"] {
        assert_stored(&gateway, target, "GLACIER", &body).await;
    }

    let conditions = r#"{"bucket": "first"}, {"key": "form"}, {"x-amz-storage-class": "GLACIER"}"#;
    let form = Form::signed(SECRET_KEY, FOREVER, conditions)
        .with("key", "form")
        .with(CLASS, "GLACIER");
    form.post(&gateway, "/first").await.expect(204);
    assert_stored(&gateway, "/first/form", "GLACIER", "hello").await;
    gateway.metad.check_invariants();
}

#[tokio::test(flavor = "multi_thread")]
async fn class_defined_like_standard_does_not_follow_later_changes_to_standard() {
    let gateway = start().await;
    let define = async |name: &str, copies: u32| {
        let rule = json!({"copies": copies, "zones": 0, "device_class": null, "max_price": null, "pieces": 1, "chunk_bytes": 1 << 20});
        let (admin, target) = (gateway.admin_client(), format!("/v1/classes/{name}"));
        admin
            .send("PUT", &target, &[], rule.to_string().as_bytes())
            .await
            .expect(200);
    };
    define("STANDARD", 2).await;
    define("GLACIER", 2).await;
    define("STANDARD", 3).await;
    let copies = |name| {
        gateway
            .metad
            .read(|rows| query::class(rows, name).unwrap().unwrap().copies)
    };
    assert_eq!((copies("GLACIER"), copies("GLACIER_IR")), (2, 3));
    assert!(
        admin_get(&gateway, "/v1/classes")
            .await
            .to_string()
            .contains("GLACIER")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn archive_classes_are_reported_as_restored() {
    let gateway = start().await;
    let restored = "ongoing-request=\"false\", expiry-date=\"Fri, 01 Jan 2100 00:00:00 GMT\"";
    let days = "<RestoreRequest><Days>1</Days></RestoreRequest>";
    for (class, header, status) in [
        ("GLACIER_IR", None, 403),
        ("GLACIER", Some(restored), 200),
        ("DEEP_ARCHIVE", Some(restored), 200),
    ] {
        root(&gateway, "PUT", "/first/k", &[(CLASS, class)], "x")
            .await
            .expect(200);
        for method in ["GET", "HEAD"] {
            let got = root(&gateway, method, "/first/k", &[], "").await.expect(200);
            assert_eq!(got.header("x-amz-restore"), header, "{method} {class}");
        }
        root(&gateway, "POST", "/first/k?restore", &[], days)
            .await
            .expect(status);
        for target in ["/first", "/first?list-type=2", "/first?versions"] {
            let attribute_headers = [("x-amz-optional-object-attributes", "RestoreStatus")];
            let listed = root(&gateway, "GET", target, &attribute_headers, "")
                .await
                .expect(200);
            assert_eq!(
                listed.element("IsRestoreInProgress").as_deref(),
                header.map(|_| "false"),
                "{target}"
            );
            assert_eq!(
                root(&gateway, "GET", target, &[], "")
                    .await
                    .element("RestoreStatus"),
                None
            );
        }
    }
    let select = "<RestoreRequest><Type>SELECT</Type></RestoreRequest>";
    root(&gateway, "POST", "/first/k?restore", &[], select)
        .await
        .expect_error(501, "NotImplemented");
}
