//! Policy conditions are evaluated against the KMS key that actually encrypts the data.

use super::{Headers, Vault, statement};
use crate::api::encryption::{complete, initiate_upload, part};
use crate::api::forms::{FOREVER, Form};
use serde_json::{Value, json};

const CONDITION_KEY: &str = "s3:x-amz-server-side-encryption-aws-kms-key-id";

fn with_key(name: &str) -> [(&str, &str); 2] {
    [
        ("x-amz-server-side-encryption", "aws:kms"),
        ("x-amz-server-side-encryption-aws-kms-key-id", name),
    ]
}

/// Creates the keys `old` and `new`, and an object of the same name under each. Returns the ARN of `old`.
async fn start() -> (Vault, String) {
    let (vault, mut arn) = (Vault::start().await, String::new());
    for key in ["new", "old"] {
        let body = json!({"action": "create", "key": key}).to_string();
        let admin = vault.0.admin_client();
        admin
            .send("POST", "/v1/kms", &[], body.as_bytes())
            .await
            .expect(200);
        let alias = format!("alias/{key}");
        let stored = vault
            .check("ann", &format!("PUT /vault/{key}"), &with_key(&alias), 200)
            .await;
        arn = stored.header(&CONDITION_KEY[3..]).unwrap().to_owned();
    }
    (vault, arn)
}

fn deny(operator: &str, value: &str) -> Value {
    statement("Deny", "s3:PutObject", json!({operator: {CONDITION_KEY: value}}))
}

async fn set_default(vault: &Vault, key: &str) {
    let body = format!(
        "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>aws:kms</SSEAlgorithm>\
         <KMSMasterKeyID>{key}</KMSMasterKeyID></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>"
    );
    vault
        .send("root", "PUT /vault?encryption", &[], &body)
        .await
        .expect(200);
}

/// Checks that every method of creating an object returns `status`.
async fn check_writes(vault: &Vault, headers: Headers<'_>, status: u16) {
    vault.check("ann", "PUT /vault/k", headers, status).await;
    vault.check("ann", "POST /vault/k?uploads", headers, status).await;
    let copy = [headers, &[("x-amz-copy-source", "vault/new")]].concat();
    vault.check("ann", "PUT /vault/k", &copy, status).await;
    let append = [headers, &[("x-amz-write-offset-bytes", "0")]].concat();
    vault.check("root", "DELETE /vault/k", &[], 204).await;
    vault.check("ann", "PUT /vault/k", &append, status).await;
    let fields = [headers, &[("key", "k"), ("success_action_status", "200")]].concat();
    let mut conditions = vec![json!({"bucket": "vault"}).to_string()];
    conditions.extend(
        fields
            .iter()
            .map(|(name, value)| json!({*name: value}).to_string()),
    );
    let form = Form::signed_by(("ann", "long enough"), FOREVER, &conditions.join(","));
    let form = fields
        .iter()
        .fold(form, |form, (name, value)| form.with(name, value));
    form.post(&vault.0, "/vault").await.expect(status);
}

#[tokio::test(flavor = "multi_thread")]
async fn kms_key_is_recognized_by_arn_id_or_alias() {
    let (vault, arn) = start().await;
    let (prefix, id) = arn.split_once("key/").unwrap();
    let (alias_arn, forged) = (
        format!("{prefix}alias/old"),
        format!("arn:aws:kms:mars:000000000009:key/{id}"),
    );
    for (policy, old_key_status, other_key_status) in [
        (deny("StringEquals", &arn), 403, 200),
        (deny("ArnNotEquals", &arn), 200, 403),
        // Earlier releases compared the header's text, so stored policies may refer to an alias.
        (deny("StringEquals", "alias/old"), 403, 200),
        (deny("ArnNotLike", "arn:aws:kms:*:000000000009:key/*"), 403, 403),
    ] {
        vault.set_policy(policy).await;
        for name in [arn.as_str(), id, "old", "alias/old", &alias_arn, &forged] {
            check_writes(&vault, &with_key(name), old_key_status).await;
        }
        check_writes(&vault, &with_key("new"), other_key_status).await;
        set_default(&vault, "old").await;
        check_writes(&vault, &[], old_key_status).await;
        check_writes(
            &vault,
            &[("x-amz-server-side-encryption", "AES256")],
            other_key_status,
        )
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn kms_key_can_be_used_as_a_policy_variable() {
    let (vault, arn) = start().await;
    let condition = json!({"StringEquals": {"aws:Referer": format!("${{{CONDITION_KEY}}}")}});
    vault
        .set_policy(statement("Deny", "s3:PutObject", condition))
        .await;
    for (key, status) in [("old", 403), ("new", 200)] {
        let headers = [&with_key(key)[..], &[("referer", arn.as_str())]].concat();
        vault.check("ann", "PUT /vault/k", &headers, status).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn parts_appends_and_renames_are_checked_against_the_inherited_key() {
    let (vault, arn) = start().await;
    let ann = vault.ann();
    let mut uploads = Vec::new();
    for (key, status) in [("old", 403), ("new", 200)] {
        let created = vault
            .check("ann", "POST /vault/k?uploads", &with_key(key), 200)
            .await;
        let upload = format!("/vault/k?uploadId={}", created.element("UploadId").unwrap());
        let stored = part(&ann, &upload, &[], b"x").await.expect(200);
        uploads.push((key, status, upload, stored));
    }
    // The bucket's default key applies to none of these requests.
    set_default(&vault, "old").await;
    for policy in [deny("StringEquals", &arn), deny("StringNotEquals", "alias/new")] {
        vault.set_policy(policy).await;
        for (_, status, upload, _) in &uploads {
            part(&ann, upload, &[], b"x").await.expect(*status);
            let source = [("x-amz-copy-source", "vault/new")];
            vault
                .check("ann", &format!("PUT {upload}&partNumber=2"), &source, *status)
                .await;
        }
    }
    for (key, status, upload, stored) in uploads {
        complete(&ann, &upload, &[], &stored).await.expect(status);
        let offset = [("x-amz-write-offset-bytes", "0")];
        vault
            .send("ann", &format!("PUT /vault/{key}"), &offset, "more")
            .await
            .expect(status);
        let headers = [("x-amz-rename-source", key), ("x-ullage-rename", "prefix")];
        for headers in [&headers[..1], &headers] {
            vault
                .check("root", &format!("PUT /vault/{key}"), &with_key(key), 200)
                .await;
            vault
                .check("ann", "PUT /vault/moved?renameObject", headers, status)
                .await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn multipart_upload_can_satisfy_the_policy_without_a_kms_key() {
    let (vault, arn) = start().await;
    let condition =
        json!({"StringNotEquals": {CONDITION_KEY: arn, "s3:x-amz-server-side-encryption": "AES256"}});
    vault
        .set_policy(statement("Deny", "s3:PutObject", condition))
        .await;
    let ann = vault.ann();
    let upload = initiate_upload(&ann, "/vault/k", &[("x-amz-server-side-encryption", "AES256")]).await;
    let stored = part(&ann, &upload, &[], b"x").await.expect(200);
    complete(&ann, &upload, &[], &stored).await.expect(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn update_object_encryption_is_checked_with_the_new_key() {
    let (vault, arn) = start().await;
    let condition = json!({"StringEquals": {CONDITION_KEY: arn}});
    vault.set_policy(statement("Deny", "s3:*", condition)).await;
    for (object, key, status) in [("new", "old", 403), ("old", "new", 200)] {
        let body =
            format!("<ObjectEncryption><SSE-KMS><KMSKeyArn>{key}</KMSKeyArn></SSE-KMS></ObjectEncryption>");
        vault
            .send("ann", &format!("PUT /vault/{object}?encryption"), &[], &body)
            .await
            .expect(status);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn configuring_access_logs_requires_permission_to_use_the_target_bucket_key() {
    let (vault, arn) = start().await;
    vault.check("root", "PUT /logged", &[], 200).await;
    vault.set_policy(deny("StringEquals", &arn)).await;
    let body = "<BucketLoggingStatus><LoggingEnabled><TargetBucket>vault</TargetBucket><TargetPrefix>log/</TargetPrefix>\
                </LoggingEnabled></BucketLoggingStatus>";
    for (key, status) in [("old", 403), ("new", 200)] {
        set_default(&vault, key).await;
        vault
            .send("ann", "PUT /logged?logging", &[], body)
            .await
            .expect(status);
    }
}
