//! Region discovery: the gateway is in `eu-west-1`, and the client signs for `us-east-1`.

use super::Gateway;
use super::access::{root, send_as, user};
use super::client::Client;
use serde_json::json;
use std::sync::Arc;
use ullage_gateway_core::kek::Kek;

const REGION: &str = "eu-west-1";
const HEADER: &str = "x-amz-bucket-region";
const REQUESTS_RETURNING_REGION: [(&str, &str); 3] = [
    ("HEAD", "/first"),
    ("GET", "/first"),
    ("GET", "/first?list-type=2"),
];

#[tokio::test(flavor = "multi_thread")]
async fn only_discovery_accepts_a_signature_for_us_east_1() {
    let gateway = Gateway::start_with_settings(|settings| settings.config.region = REGION.to_owned()).await;
    root(&gateway, "PUT", "/first", &[], "").await.expect(200);
    let again = root(&gateway, "PUT", "/first", &[], "").await;
    again.expect_error(409, "BucketAlreadyOwnedByYou");
    assert_eq!(again.header(HEADER), Some(REGION));
    let location = root(&gateway, "GET", "/first?location", &[], "")
        .await
        .expect(200);
    assert!(location.text().contains(">eu-west-1<"), "{}", location.text());
    assert_eq!(
        root(&gateway, "GET", "/", &[], "").await.elements("Name"),
        ["first"]
    );

    let forger = Client::new(gateway.s3, "s3", super::ACCESS_KEY, "another secret");
    for (method, target) in [("GET", "/"), ("GET", "/first?location"), ("PUT", "/second")] {
        forger
            .send(method, target, &[], b"")
            .await
            .expect_error(403, "SignatureDoesNotMatch");
    }
    let presigned = format!(
        "/first/k?X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential=A%2F20260101%2Fus-east-1%2Fs3%2Faws4_request\
         &X-Amz-SignedHeaders=host&X-Amz-Signature={:064}",
        0
    );
    let rejected = gateway.client().unsigned("GET", &presigned).await.expect(400);
    assert_eq!(rejected.header(HEADER), Some(REGION));
    for (method, target) in [("PUT", "/first/k"), ("HEAD", "/first/k"), ("DELETE", "/first")]
        .into_iter()
        .chain(REQUESTS_RETURNING_REGION)
    {
        let rejected = root(&gateway, method, target, &[], "").await.expect(400);
        assert_eq!(rejected.header(HEADER), Some(REGION), "{method} {target}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn head_bucket_and_listings_return_the_region_even_when_denied() {
    let gateway = Gateway::start().await;
    root(&gateway, "PUT", "/first", &[], "").await.expect(200);
    user(&gateway, "nobody", json!("none")).await;
    for (method, target) in REQUESTS_RETURNING_REGION {
        for (caller, status) in [
            ("root", 200),
            ("nobody", 403),
            ("anonymous", 403),
            ("unknown", 403),
        ] {
            let response = send_as(&gateway, caller, method, target, &[], "")
                .await
                .expect(status);
            assert_eq!(
                response.header(HEADER),
                Some(super::REGION),
                "{caller}: {method} {target}"
            );
        }
    }
    let missing = root(&gateway, "HEAD", "/missing", &[], "").await.expect(404);
    assert_eq!(missing.header(HEADER), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn existing_buckets_report_the_new_region_after_it_changes() {
    let before = Gateway::start().await;
    root(&before, "PUT", "/first", &[], "").await.expect(200);
    let cluster = (Arc::clone(&before.agents), Arc::clone(&before.metad));
    let gateway = Gateway::start_in_cluster(cluster, Kek::new(&[7; 32]), "127.0.0.1:0", |settings| {
        settings.config.region = REGION.to_owned();
    })
    .await;
    let location = root(&gateway, "GET", "/first?location", &[], "")
        .await
        .expect(200);
    assert!(location.text().contains(">eu-west-1<"), "{}", location.text());
    for (region, expected_regions) in [(REGION, vec![REGION]), (super::REGION, vec![])] {
        let target = format!("/?max-buckets=10&bucket-region={region}");
        let listing = root(&gateway, "GET", &target, &[], "").await.expect(200);
        assert_eq!(listing.elements("BucketRegion"), expected_regions);
    }
}
