//! Tests for the `s3:if-none-match` and `s3:if-match` condition keys.

use super::{Vault, statement};
use crate::api::encryption::{complete, initiate_upload, part};
use crate::api::forms::{FOREVER, Form};
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn only_if_none_match_star_satisfies_a_write_once_policy() {
    let vault = Vault::start().await;
    for key in ["kept", "source"] {
        vault
            .send("ann", &format!("PUT /vault/{key}"), &[], key)
            .await
            .expect(200);
    }
    let condition =
        json!({"Null": {"s3:if-none-match": "true"}, "Bool": {"s3:ObjectCreationOperation": "true"}});
    vault
        .set_policy(statement("Deny", "s3:PutObject", condition))
        .await;
    let ann = vault.ann();
    let upload = initiate_upload(&ann, "/vault/kept", &[]).await;
    let stored = part(&ann, &upload, &[], b"new").await.expect(200);
    for (value, status) in [
        ("\"0\"", 403),
        ("\"*\"", 403),
        ("*, \"0\"", 403),
        ("W/\"0\"", 403),
        ("*", 412),
    ] {
        let condition = ("if-none-match", value);
        vault.check("ann", "PUT /vault/kept", &[condition], status).await;
        for (request, header) in [
            ("PUT /vault/kept", ("x-amz-copy-source", "vault/source")),
            ("PUT /vault/kept?renameObject", ("x-amz-rename-source", "source")),
            ("PUT /vault/kept", ("x-amz-write-offset-bytes", "4")),
        ] {
            vault.check("ann", request, &[condition, header], status).await;
        }
        complete(&ann, &upload, &[condition], &stored)
            .await
            .expect(status);
    }
    // Form uploads do not support preconditions, so this field must not satisfy the policy.
    let fields = r#"{"bucket": "vault"}, {"key": "kept"}, {"if-none-match": "*"}"#;
    let form = Form::signed_by(("ann", "long enough"), FOREVER, fields).with("key", "kept");
    form.with("if-none-match", "*")
        .post(&vault.0, "/vault")
        .await
        .expect(403);
    assert_eq!(
        vault.check("ann", "GET /vault/kept", &[], 200).await.text(),
        "kept"
    );
    vault
        .check("ann", "PUT /vault/new", &[("if-none-match", "*")], 200)
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn if_match_applies_only_to_the_object_that_it_protects() {
    let vault = Vault::start().await;
    for key in ["a", "b", "c", "d"] {
        vault.check("ann", &format!("PUT /vault/{key}"), &[], 200).await;
    }
    let condition = json!({"Null": {"s3:if-match": "true"}});
    vault
        .set_policy(statement("Deny", "s3:DeleteObject", condition))
        .await;
    for (header, status) in [("if-match", 403), ("x-amz-rename-source-if-match", 200)] {
        let headers = [("x-amz-rename-source", "a"), (header, "*")];
        vault
            .check("ann", "PUT /vault/b?renameObject", &headers, status)
            .await;
    }
    vault.check("ann", "DELETE /vault/b", &[], 403).await;
    vault
        .check("ann", "DELETE /vault/b", &[("if-match", "*")], 204)
        .await;
    let objects = ["<Key>c</Key><ETag>*</ETag>", "<Key>d</Key>"].map(str::to_owned);
    assert_eq!(
        vault.delete("ann", &[], &objects).await.elements("Code"),
        ["AccessDenied"]
    );
    assert_eq!(
        vault.check("ann", "GET /vault", &[], 200).await.elements("Key"),
        ["d"]
    );
}
