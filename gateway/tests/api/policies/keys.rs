//! Tests for the condition keys that a policy may use, and for the case sensitivity of tag keys.

use super::{Vault, statement};
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn tag_keys_are_case_insensitive_and_conflicting_tags_never_grant_access() {
    let vault = Vault::start().await;
    let is_prod = |key: &str| json!({"StringEquals": {key: "prod"}});
    vault
        .set_policy(statement(
            "Deny",
            "s3:PutObject",
            is_prod("s3:RequestObjectTag/env"),
        ))
        .await;
    for (tags, status) in [("Env=prod", 403), ("env=test&ENV=prod", 403), ("Env=Prod", 200)] {
        vault
            .check("ann", "PUT /vault/k", &[("x-amz-tagging", tags)], status)
            .await;
    }
    vault
        .set_policy(statement(
            "Allow",
            "s3:GetObject",
            is_prod("s3:ExistingObjectTag/\u{e4}"),
        ))
        .await;
    for (tags, status) in [
        ("%C3%84=prod", 200),
        ("%C3%84=prod&%C3%A4=test", 403),
        ("%C3%84=prod&%C3%A4=prod", 200),
    ] {
        vault
            .check("ann", "PUT /vault/k", &[("x-amz-tagging", tags)], 200)
            .await;
        vault.check("anonymous", "GET /vault/k", &[], status).await;
    }
    let by_variable = json!({"StringEquals": {"aws:username": "${s3:RequestObjectTag/not}"}});
    vault
        .set_policy(statement("Deny", "s3:PutObject", by_variable))
        .await;
    for (tags, status) in [("Not=bob", 200), ("Not=ann", 403), ("not=bob&Not=ann", 403)] {
        vault
            .check("ann", "PUT /vault/k", &[("x-amz-tagging", tags)], status)
            .await;
    }
    vault
        .set_policy(statement("Deny", "s3:TagResource", is_prod("aws:RequestTag/env")))
        .await;
    for (value, status) in [("prod", 403), ("test", 204)] {
        let body = format!(
            "<TagResourceRequest><Tags><Tag><Key>Env</Key><Value>{value}</Value></Tag></Tags></TagResourceRequest>"
        );
        let request = "POST /v20180820/tags/arn%3Aaws%3As3%3A%3A%3Avault";
        vault
            .send("ann", request, &[("x-amz-account-id", "000000000000")], &body)
            .await
            .expect(status);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bucket_policies_accept_global_and_role_condition_keys() {
    let vault = Vault::start().await;
    for key in [
        "aws:ResourceOrgID",
        "AWS:principalorgpaths",
        "aws:CalledVia",
        "aws:ResourceTag/team",
        "aws:SourceIdentity",
        "aws:FederatedProvider",
        "ec2:SourceInstanceArn",
        "sts:RoleSessionName",
        "id.example.com:sub",
    ] {
        for (operator, status) in [("StringEquals", 200), ("StringNotEquals", 403)] {
            vault
                .set_policy(statement("Deny", "s3:*", json!({operator: {key: "x"}})))
                .await;
            vault.check("ann", "GET /vault", &[], status).await;
        }
    }
    vault
        .set_policy(statement(
            "Deny",
            "s3:*",
            json!({"Bool": {"aws:ViaAWSMCPService": false}}),
        ))
        .await;
    vault.check("ann", "GET /vault", &[], 403).await;
    for key in [
        "aws:ResourceOrg",
        "aws:ResourceTag/",
        "id.example.com:email",
        "https://id.example.com:sub",
        "aws:sub",
    ] {
        let rejected = vault
            .try_policy(statement("Deny", "s3:*", json!({"Null": {key: true}})))
            .await;
        rejected.expect_error(400, "MalformedPolicy");
    }
}
