//! No policy, session or IAM call leads to admin rights.

use super::{FIRST_ACCOUNT_ARN, Keys, SECRET, account, allow, start};
use crate::api::Gateway;
use serde_json::json;
use ullage_gateway_core::error::Error;
use ullage_model::namespace::identity::{AdminRights, Change, IdentityCommand, SetAdminRights};
use ullage_model::namespace::rows::ROOT_USER;

async fn grant(gateway: &Gateway, user: &str) -> u16 {
    let body = json!({"user": user, "admin": "full"}).to_string();
    gateway
        .admin_client()
        .send("PUT", "/v1/users/rights", &[], body.as_bytes())
        .await
        .status
}

async fn list_users(gateway: &Gateway, keys: &Keys) -> u16 {
    keys.at(gateway.admin)
        .send("ullage", "GET", "/v1/users", "")
        .await
        .status
}

#[tokio::test(flavor = "multi_thread")]
async fn iam_administrator_cannot_obtain_admin_rights() {
    let (gateway, root) = start().await;
    let olga = root.user("olga", &[allow("*", "*")]).await;
    let ivan = root.user("ivan", &[allow("*", "*")]).await;
    assert_eq!(grant(&gateway, "olga").await, 200);
    assert_eq!(list_users(&gateway, &olga).await, 200);
    assert_eq!(list_users(&gateway, &ivan).await, 403);
    let (tenant, _) = account(&gateway, "shop").await;
    assert_eq!(grant(&gateway, &format!("{tenant}/root")).await, 400);

    let principal = json!({"AWS": format!("{FIRST_ACCOUNT_ARN}:root")});
    let role = root
        .role(
            "all",
            json!({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": principal}),
        )
        .await;
    let mut callers = vec![ivan.clone(), root.get_credentials("GetSessionToken").await];
    for request in [
        "GetSessionToken",
        "GetFederationToken Name=olga",
        &format!("AssumeRole RoleArn={role} RoleSessionName=olga"),
    ] {
        let session = olga.get_credentials(request).await;
        assert_eq!(list_users(&gateway, &session).await, 400, "{request}");
        callers.push(session);
    }
    for caller in callers {
        for request in [
            "CreateAccessKey",
            "DeleteUser",
            "UpdateUser NewUserName=other",
            &format!("DeleteAccessKey AccessKeyId={}", olga.access),
            &format!("UpdateAccessKey Status=Active AccessKeyId={}", olga.access),
        ] {
            caller
                .expect_error(&format!("{request} UserName=olga"), "AccessDenied")
                .await;
        }
    }

    // The state machine also rejects the commands of an older gateway, and those that lost a race.
    let store = &gateway.store;
    let operator = store.user(&olga.access).await.unwrap().actor();
    let other = store.user(&ivan.access).await.unwrap().actor();
    let add_key = IdentityCommand::Change {
        actor: other,
        entity: operator.user,
        revision: 0,
        change: Change::AddKey(store.new_access_key("added", SECRET)),
    };
    assert_eq!(
        store.change_identities(add_key.clone()).await,
        Err(Error::StaleSettings)
    );
    for (caller, settings_version) in [(other.user, other.settings_version), (ROOT_USER, 0)] {
        let command = SetAdminRights {
            caller,
            user: other.user,
            settings_version,
            rights: AdminRights::Full,
        };
        assert_eq!(store.set_admin_rights(command).await, Err(Error::StaleSettings));
    }

    let rotated = olga.get_credentials("CreateAccessKey").await;
    rotated
        .expect_ok(&format!("DeleteAccessKey AccessKeyId={}", olga.access))
        .await;
    assert_eq!(list_users(&gateway, &rotated).await, 200);
    let revoke = SetAdminRights {
        caller: ROOT_USER,
        user: operator.user,
        settings_version: 0,
        rights: AdminRights::None,
    };
    store.set_admin_rights(revoke).await.unwrap();
    assert_eq!(list_users(&gateway, &rotated).await, 403);
    store.change_identities(add_key).await.unwrap();
}
