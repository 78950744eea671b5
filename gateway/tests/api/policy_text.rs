//! Tests for JSON in requests: numbers in policies keep their original text, and errors do not echo values.

use crate::api::Gateway;
use crate::api::access::{root, send_as};

#[tokio::test(flavor = "multi_thread")]
async fn unquoted_numbers_in_a_policy_are_compared_as_written() {
    let gateway = Gateway::start().await;
    root(&gateway, "PUT", "/releases", &[], "").await.expect(200);
    let user = r#"{"name": "ann", "access_key": "ann", "secret_key": "long enough", "policy": {"Statement": {
        "Effect": "Allow", "Action": "s3:ListBucket", "Resource": "*", "Condition": {
            "StringEquals": {"s3:prefix": [1.10, 1e3]},
            "NumericLessThan": {"s3:max-keys": 1e2},
            "DateGreaterThan": {"aws:CurrentTime": 1.7e9}}}}}"#;
    let admin = gateway.admin_client();
    admin
        .send("POST", "/v1/users", &[], user.as_bytes())
        .await
        .expect(200);
    for (prefix, keys, status) in [
        ("1.10", 99, 200),
        ("1e3", 99, 200),
        ("1.1", 99, 403),
        ("1000", 99, 403),
        ("1e3", 100, 403),
    ] {
        let target = format!("/releases?max-keys={keys}&prefix={prefix}");
        assert_eq!(
            send_as(&gateway, "ann", "GET", &target, &[], "").await.status,
            status,
            "{target}"
        );
    }
    let stored_policy = admin.send("GET", "/v1/users/policy?user=ann", &[], b"").await;
    assert!(
        stored_policy.text().contains(r#"["1.10","1e3"]"#),
        "{}",
        stored_policy.text()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn request_body_parse_error_does_not_echo_the_secret() {
    let gateway = Gateway::start().await;
    for body in [
        r#"{"name": "ann", "access_key": "ann", "secret_key": 73196428, "policy": "none"}"#,
        r#"{"name": "ann", "access_key": "ann", "secret_key: 73196428": "", "policy": "none"}"#,
        r#""{\"secret_key\": \"73196428\"}""#,
    ] {
        let response = gateway
            .admin_client()
            .send("POST", "/v1/users", &[], body.as_bytes())
            .await;
        let text = response.expect(400).text();
        assert!(
            text.contains("line 1 column") && !text.contains("73196428") && !text.contains("struct"),
            "{text}"
        );
    }
}
