//! Tests for features that are not configured on a bucket: what requests for them return, who may send those
//! requests, and that attempts to configure them are rejected.

use super::Gateway;
use super::access::{root, send_as, user};
use super::client::Client;
use serde_json::json;

const NAMESPACE: &str = "xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"";

#[rustfmt::skip]
/// Columns: the method, the target's suffix after `/plain`, the policy action, the status, and the error code
/// or response document.
const TABLE: &[(&str, &str, &str, u16, &str)] = &[
    ("GET", "?requestPayment", "GetBucketRequestPayment", 200, "<RequestPaymentConfiguration NS><Payer>BucketOwner</Payer></RequestPaymentConfiguration>"),
    ("GET", "?accelerate", "GetAccelerateConfiguration", 200, "<AccelerateConfiguration NS></AccelerateConfiguration>"),
    ("GET", "?logging", "GetBucketLogging", 200, "<BucketLoggingStatus NS></BucketLoggingStatus>"),
    ("GET", "?notification", "GetBucketNotification", 200, "<NotificationConfiguration NS></NotificationConfiguration>"),
    ("GET", "?encryption", "GetEncryptionConfiguration", 200, "<ServerSideEncryptionConfiguration NS><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault><BucketKeyEnabled>false</BucketKeyEnabled></Rule></ServerSideEncryptionConfiguration>"),
    ("GET", "?replication", "GetReplicationConfiguration", 404, "ReplicationConfigurationNotFoundError"),
    ("GET", "?website", "GetBucketWebsite", 404, "NoSuchWebsiteConfiguration"),
    ("GET", "?lifecycle", "GetLifecycleConfiguration", 404, "NoSuchLifecycleConfiguration"),
    ("GET", "?object-lock", "GetBucketObjectLockConfiguration", 404, "ObjectLockConfigurationNotFoundError"),
    ("GET", "?analytics", "GetAnalyticsConfiguration", 200, "<ListBucketAnalyticsConfigurationResult NS><IsTruncated>false</IsTruncated></ListBucketAnalyticsConfigurationResult>"),
    ("GET", "?inventory", "GetInventoryConfiguration", 200, "<ListInventoryConfigurationsResult NS><IsTruncated>false</IsTruncated></ListInventoryConfigurationsResult>"),
    ("GET", "?metrics", "GetMetricsConfiguration", 200, "<ListMetricsConfigurationsResult NS><IsTruncated>false</IsTruncated></ListMetricsConfigurationsResult>"),
    ("GET", "?intelligent-tiering", "GetIntelligentTieringConfiguration", 200, "<ListBucketIntelligentTieringConfigurationsOutput NS><IsTruncated>false</IsTruncated></ListBucketIntelligentTieringConfigurationsOutput>"),
    ("GET", "?analytics&id=a", "GetAnalyticsConfiguration", 404, "NoSuchConfiguration"),
    ("GET", "?inventory&id=a", "GetInventoryConfiguration", 404, "NoSuchConfiguration"),
    ("GET", "?metrics&id=a", "GetMetricsConfiguration", 404, "NoSuchConfiguration"),
    ("GET", "?intelligent-tiering&id=a", "GetIntelligentTieringConfiguration", 404, "NoSuchConfiguration"),
    ("GET", "/kept?retention", "GetObjectRetention", 400, "InvalidRequest"),
    ("GET", "/kept?legal-hold&versionId=null", "GetObjectLegalHold", 400, "InvalidRequest"),
    ("DELETE", "?encryption", "PutEncryptionConfiguration", 204, ""),
    ("DELETE", "?lifecycle", "PutLifecycleConfiguration", 204, ""),
    ("DELETE", "?replication", "PutReplicationConfiguration", 204, ""),
    ("DELETE", "?website", "DeleteBucketWebsite", 204, ""),
];

/// Requests SSE-KMS although no KMS key exists. For the other features it serves as an arbitrary document.
const KMS: &str = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>\
    <SSEAlgorithm>aws:kms</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";

/// Allows the user only `action` if `only` is true, and otherwise every action except `action`.
async fn set_user_policy(gateway: &Gateway, name: &str, action: &str, only: bool) {
    let everywhere = json!(["arn:aws:s3:::plain", "arn:aws:s3:::plain/*"]);
    let one = json!({"Effect": if only { "Allow" } else { "Deny" }, "Action": format!("s3:{action}"), "Resource": everywhere});
    let all = json!({"Effect": "Allow", "Action": "s3:*", "Resource": everywhere});
    let statements = if only { json!([one]) } else { json!([one, all]) };
    let body =
        json!({"user": name, "policy": {"Version": "2012-10-17", "Statement": statements}}).to_string();
    let admin = gateway.admin_client();
    let set = admin.send("PUT", "/v1/users/policy", &[], body.as_bytes());
    set.await.expect(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn unconfigured_features_return_s3_defaults_to_authorized_callers() {
    let gateway = Gateway::start().await;
    root(&gateway, "PUT", "/plain", &[], "").await.expect(200);
    root(&gateway, "PUT", "/plain/kept", &[], "x").await.expect(200);
    for name in ["only", "but"] {
        user(&gateway, name, json!("none")).await;
    }
    for (method, suffix, action, status, content) in TABLE {
        let target = format!("/plain{suffix}");
        set_user_policy(&gateway, "only", action, true).await;
        set_user_policy(&gateway, "but", action, false).await;
        let response = send_as(&gateway, "only", method, &target, &[], "").await;
        if *status < 300 {
            let text = response.expect(*status).text();
            assert!(
                text.ends_with(&content.replace("NS", NAMESPACE)),
                "{target}: {text}"
            );
        } else {
            response.expect_error(*status, content);
        }
        for caller in ["but", "anonymous"] {
            let rejected = send_as(&gateway, caller, method, &target, &[], "").await;
            rejected.expect_error(403, "AccessDenied");
        }
        let no_bucket = root(&gateway, method, &format!("/nowhere{suffix}"), &[], "").await;
        no_bucket.expect_error(404, "NoSuchBucket");
        let owner = [("x-amz-expected-bucket-owner", "other-owner")];
        let wrong_owner = root(&gateway, method, &target, &owner, "").await;
        wrong_owner.expect_error(403, "AccessDenied");
    }
    let plain = KMS.replace("aws:kms", "AES256");
    set_user_policy(&gateway, "only", "PutEncryptionConfiguration", true).await;
    set_user_policy(&gateway, "but", "PutEncryptionConfiguration", false).await;
    for (caller, target, expected) in [
        ("only", "/plain?encryption", 200),
        ("but", "/plain?encryption", 403),
        ("anonymous", "/plain?encryption", 403),
        ("root", "/nowhere?encryption", 404),
    ] {
        send_as(&gateway, caller, "PUT", target, &[], &plain)
            .await
            .expect(expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_operation_is_not_mistaken_for_a_plain_write() {
    let gateway = Gateway::start().await;
    for (target, body) in [("/empty", ""), ("/plain", ""), ("/plain/kept", "old")] {
        root(&gateway, "PUT", target, &[], body).await.expect(200);
    }
    for query in ["future-setting", "future-setting=", "id=1&future-setting"] {
        for (method, path) in [
            ("PUT", "/plain/kept"),
            ("DELETE", "/plain/kept"),
            ("PUT", "/new"),
            ("DELETE", "/empty"),
            ("POST", "/plain"),
        ] {
            let response = root(&gateway, method, &format!("{path}?{query}"), &[], "").await;
            response.expect_error(501, "NotImplemented");
        }
        let read = root(&gateway, "GET", &format!("/plain/kept?{query}"), &[], "").await;
        assert_eq!(read.expect(200).text(), "old");
    }
    root(&gateway, "HEAD", "/empty", &[], "").await.expect(200);
    root(&gateway, "HEAD", "/new", &[], "").await.expect(404);
    let listing = root(&gateway, "GET", "/plain?abac", &[], "").await;
    listing.expect_error(501, "NotImplemented");
    let express = Client::new(gateway.s3, "s3express", "any", "any secret");
    express
        .send("GET", "/", &[], b"")
        .await
        .expect_error(501, "NotImplemented");

    let extras = "/plain/kept?x-id=PutObject&trace=1&Content-Type=&x-amz-meta-note=";
    root(&gateway, "PUT", extras, &[], "new").await.expect(200);
}
