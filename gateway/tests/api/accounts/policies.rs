//! Tests of principals and condition keys in bucket policies.

use super::{Accounts, allow};
use crate::api::access::user;
use serde_json::{Value, json};

fn allow_if(condition: Value) -> Value {
    let mut statement = allow("*");
    statement["Condition"] = condition;
    statement
}

#[tokio::test(flavor = "multi_thread")]
async fn principal_name_matches_user_in_one_account_only() {
    let accounts = Accounts::start().await;
    user(&accounts.gateway, "plain", json!("none")).await;
    accounts.check("root", "PUT /first", &[], 200).await;
    for (bucket, arn, allowed, denied) in [
        (
            "shared",
            "arn:aws:iam:::user/plain".to_owned(),
            "owner-plain",
            "plain",
        ),
        (
            "shared",
            format!("arn:aws:iam::{}:user/admin", accounts.guest),
            "guest-admin",
            "guest",
        ),
        (
            "first",
            format!("arn:aws:iam::{}:user/admin", accounts.guest),
            "guest-admin",
            "owner-admin",
        ),
        (
            "first",
            format!("arn:aws:iam::{}:user/plain", accounts.guest),
            "root",
            "plain",
        ),
        (
            "first",
            "arn:aws:iam::123456789012:user/plain".to_owned(),
            "plain",
            "guest-plain",
        ),
    ] {
        accounts.put_policy(bucket, allow(&arn)).await.expect(204);
        accounts.check(allowed, &format!("GET /{bucket}"), &[], 200).await;
        accounts.check(denied, &format!("GET /{bucket}"), &[], 403).await;
    }
    for unknown_principal in [
        "123456789012",
        "arn:aws:iam:::role/plain",
        "arn:aws:iam:::user/team/plain",
    ] {
        accounts
            .put_policy("shared", allow(unknown_principal))
            .await
            .expect_error(400, "MalformedPolicy");
    }
    let mut statement = allow("*");
    statement["Principal"] = json!({"CanonicalUser": accounts.guest.canonical_id()});
    accounts.put_policy("first", statement).await.expect(204);
    accounts.check("guest-admin", "GET /first", &[], 200).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn conditions_can_match_write_request_headers() {
    let accounts = Accounts::start().await;
    accounts
        .check(
            "owner",
            "PUT /vault",
            &[("x-amz-bucket-object-lock-enabled", "true")],
            200,
        )
        .await;
    let owner = format!("id={}", accounts.owner.canonical_id());
    let lock = [
        ("x-amz-object-lock-mode", "GOVERNANCE"),
        ("x-amz-object-lock-retain-until-date", "2099-01-01T00:00:00Z"),
    ];
    let customer = [
        ("x-amz-server-side-encryption-customer-algorithm", "AES256"),
        (
            "x-amz-server-side-encryption-customer-key",
            "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=",
        ),
        (
            "x-amz-server-side-encryption-customer-key-md5",
            "cLyPS3KoaSFGi/joRB3OUQ==",
        ),
    ];
    let kms = [
        ("x-amz-server-side-encryption", "aws:kms"),
        ("x-amz-server-side-encryption-aws-kms-key-id", "alias/aws/s3"),
    ];
    for (operator, key, value, headers) in [
        ("Null", "s3:if-none-match", "false", &[("if-none-match", "*")][..]),
        ("Null", "s3:if-match", "false", &[("if-match", "*")]),
        (
            "StringEquals",
            "s3:x-amz-grant-full-control",
            &owner,
            &[("x-amz-grant-full-control", &owner)],
        ),
        (
            "StringLike",
            "s3:x-amz-website-redirect-location",
            "/*",
            &[("x-amz-website-redirect-location", "/a")],
        ),
        (
            "StringEquals",
            "s3:object-lock-legal-hold",
            "ON",
            &[("x-amz-object-lock-legal-hold", "ON")],
        ),
        ("StringEquals", "s3:object-lock-mode", "GOVERNANCE", &lock),
        ("DateEquals", "s3:object-lock-retain-until-date", lock[1].1, &lock),
        (
            "NumericLessThan",
            "s3:object-lock-remaining-retention-days",
            "36500",
            &lock,
        ),
        (
            "StringEquals",
            "s3:x-amz-server-side-encryption-customer-algorithm",
            "AES256",
            &customer,
        ),
        (
            "StringEquals",
            "s3:x-amz-server-side-encryption-aws-kms-key-id",
            kms[1].1,
            &kms,
        ),
    ] {
        accounts
            .put_policy("vault", allow_if(json!({operator: {key: value}})))
            .await
            .expect(204);
        accounts.check("guest", "PUT /vault/k", &[], 403).await;
        accounts.check("guest", "PUT /vault/k", headers, 200).await;
        // A header that the operation ignores grants no access.
        accounts.check("guest", "GET /vault", headers, 403).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn conditions_can_match_caller_and_request_context() {
    let accounts = Accounts::start().await;
    let (owner, guest) = (accounts.owner.to_string(), accounts.guest.to_string());
    for (operator, key, right, wrong) in [
        (
            "StringEquals",
            "aws:PrincipalAccount",
            guest.as_str(),
            owner.as_str(),
        ),
        ("StringEquals", "aws:ResourceAccount", &owner, &guest),
        ("StringEquals", "aws:PrincipalType", "User", "Account"),
        ("StringEquals", "aws:RequestedRegion", "us-east-1", "eu-west-1"),
        ("Bool", "aws:PrincipalIsAWSService", "false", "true"),
        ("Bool", "s3:ObjectCreationOperation", "true", "false"),
        ("NumericLessThan", "s3:signatureAge", "900000", "0"),
        ("Null", "s3:TlsVersion", "true", "false"),
        ("Null", "aws:SourceArn", "true", "false"),
    ] {
        for (value, status) in [(right, 200), (wrong, 403)] {
            accounts
                .put_policy("shared", allow_if(json!({operator: {key: value}})))
                .await
                .expect(204);
            accounts
                .check(
                    "guest-admin",
                    &format!("PUT /shared/{operator}-{value}"),
                    &[],
                    status,
                )
                .await;
        }
    }
    accounts
        .put_policy("shared", allow_if(json!({"StringLike": {"s3:prefix": "open/*"}})))
        .await
        .expect(204);
    accounts.check("guest", "GET /shared/open/absent", &[], 404).await;
    accounts.check("guest", "GET /shared/absent", &[], 403).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn headers_required_by_policy_are_needed_only_when_upload_is_created() {
    let accounts = Accounts::start().await;
    let mut deny = allow_if(json!({"Null": {"s3:x-amz-server-side-encryption": "true"}}));
    (deny["Effect"], deny["Action"]) = (json!("Deny"), json!("s3:PutObject"));
    let requirements = json!([
        allow_if(json!({"StringEquals": {"s3:x-amz-acl": "bucket-owner-read"}})),
        deny
    ]);
    accounts
        .put_policy("shared", requirements.clone())
        .await
        .expect(204);
    let headers = [
        ("x-amz-server-side-encryption", "AES256"),
        ("x-amz-acl", "bucket-owner-read"),
    ];
    for one in headers {
        accounts
            .check("guest", "POST /shared/k?uploads", &[one], 403)
            .await;
    }
    let initiated = accounts
        .check("guest", "POST /shared/k?uploads", &headers, 200)
        .await;
    let upload = format!(
        "/shared/k?uploadId={}",
        initiated.element("UploadId").expect("missing UploadId")
    );
    let part = format!("PUT {upload}&partNumber=1");
    accounts.check("guest-admin", &part, &[], 403).await;
    accounts.put_policy("shared", deny).await.expect(204);
    accounts.check("guest", &part, &[], 403).await;
    accounts.put_policy("shared", requirements).await.expect(204);
    let stored = accounts.send("guest", &part, &[], "bytes").await.expect(200);
    let etag = stored.header("etag").expect("missing ETag");
    let parts = format!(
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part></CompleteMultipartUpload>"
    );
    accounts
        .send("guest", &format!("POST {upload}"), &[], &parts)
        .await
        .expect(200);
    assert_eq!(
        accounts.check("owner", "GET /shared/k", &[], 200).await.text(),
        "bytes"
    );
    accounts.check("owner", "GET /shared/k?acl", &[], 403).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn username_in_wildcard_statement_does_not_match_user_of_another_account() {
    let accounts = Accounts::start().await;
    let by_name = |principal: &str, effect: &str, operator: &str| {
        let mut statement = allow(principal);
        statement["Effect"] = effect.into();
        statement["Condition"] = json!({operator: {"aws:username": "admin"}});
        statement
    };
    let mut home_directories = allow("*");
    home_directories["Resource"] = "arn:aws:s3:::shared/${aws:username}/*".into();
    for (statements, guest_status) in [
        (home_directories, 403),
        (by_name("*", "Allow", "StringEquals"), 403),
        (by_name("*", "Allow", "StringNotEquals"), 403),
        (json!([allow("*"), by_name("*", "Deny", "StringNotEquals")]), 403),
        (by_name(&accounts.guest.to_string(), "Allow", "StringEquals"), 200),
    ] {
        accounts.put_policy("shared", statements).await.expect(204);
        for (caller, status) in [("owner-admin", 200), ("guest-admin", guest_status)] {
            accounts.check(caller, "PUT /shared/admin/key", &[], status).await;
        }
    }
}
