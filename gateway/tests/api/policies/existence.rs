//! A caller learns whether an object exists only if it could list that object.

use super::Vault;
use crate::api::access::{TEAM_POLICY, user};
use crate::api::encryption::initiate_upload;
use serde_json::json;

/// Starts a vault with the user `team`, who may access and list only `team/*`.
async fn start() -> Vault {
    let vault = Vault::start().await;
    let policy = serde_json::from_str(&TEAM_POLICY.replace("private", "vault")).unwrap();
    user(&vault.0, "team", policy).await;
    vault.check("root", "PUT /vault/bob/secret", &[], 200).await;
    vault
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_object_is_404_inside_the_listable_prefix_and_403_outside() {
    let vault = start().await;
    let upload = initiate_upload(&vault.ann(), "/vault/team/to", &[]).await;
    for (key, status) in [("bob/secret", 403), ("bob/nothing", 403), ("team/nothing", 404)] {
        let source = format!("vault/{key}");
        for (request, header) in [
            (format!("GET /{source}"), None),
            (format!("HEAD /{source}"), None),
            (
                format!("GET /{source}?attributes"),
                Some(("x-amz-object-attributes", "ETag")),
            ),
            (format!("GET /{source}?tagging"), None),
            (
                "PUT /vault/team/to".to_owned(),
                Some(("x-amz-copy-source", source.as_str())),
            ),
            (
                format!("PUT {upload}&partNumber=1"),
                Some(("x-amz-copy-source", source.as_str())),
            ),
            (
                "PUT /vault/team/to?renameObject".to_owned(),
                Some(("x-amz-rename-source", key)),
            ),
        ] {
            vault.check("team", &request, header.as_slice(), status).await;
        }
    }
    for (prefix, status) in [("bob/", 403), ("nobody/", 403), ("team/nothing/", 404)] {
        let headers = [("x-amz-rename-source", prefix), ("x-ullage-rename", "prefix")];
        vault
            .check("team", "PUT /vault/team/to/?renameObject", &headers, status)
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn list_permission_is_checked_for_the_missing_object() {
    let vault = start().await;
    vault.check("root", "PUT /vault/team/a", &[], 200).await;
    let resources = ["arn:aws:s3:::vault/inbox/*"];
    let inbox = json!({"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": resources});
    vault.set_policy(inbox).await;
    for (from, to, status) in [("team/nothing", "inbox/a", 404), ("inbox/nothing", "team/b", 403)] {
        let source = format!("vault/{from}");
        for (query, header) in [
            ("", "x-amz-copy-source"),
            ("?renameObject", "x-amz-rename-source"),
        ] {
            let request = format!("PUT /vault/{to}{query}");
            vault.check("team", &request, &[(header, &source)], status).await;
        }
    }
    let headers = [("x-amz-copy-source", "vault/team/a"), ("if-match", "*")];
    vault
        .check("team", "PUT /vault/inbox/nothing", &headers, 403)
        .await;
    vault
        .check("team", "PUT /vault/team/nothing", &headers, 404)
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_does_not_reveal_a_delete_marker() {
    let vault = start().await;
    let suspended = "<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>";
    vault
        .send("root", "PUT /vault?versioning", &[], suspended)
        .await
        .expect(200);
    vault.check("root", "DELETE /vault/bob/secret", &[], 204).await;
    let source = [("x-amz-copy-source", "vault/bob/secret?versionId=null")];
    vault.check("team", "PUT /vault/team/to", &source, 403).await;
    vault.check("ann", "PUT /vault/team/to", &source, 400).await;
}
