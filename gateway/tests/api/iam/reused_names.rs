//! Tests that a user or role does not inherit the grants of an earlier holder of its name, and that a secret can be replaced
//! without re-creating its user.

use super::{ADMINISTRATOR, FIRST_ACCOUNT_ARN, Gateway, Keys, SECRET, account, allow, policy, start};
use serde_json::{Value, json};

fn statement(effect: &str, element: &str, principal: &str, key: &str) -> Value {
    let resource = format!("arn:aws:s3:::cellar/{key}");
    json!({"Effect": effect, element: {"AWS": principal}, "Action": "s3:PutObject", "Resource": resource})
}

fn trusting(principal: &str) -> Value {
    json!({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": principal}})
}

async fn save(root: &Keys, statements: &[Value]) {
    root.send("s3", "PUT", "/cellar?policy", &policy(statements))
        .await
        .expect(204);
}

async fn delete_user(gateway: &Gateway, name: &str) {
    let target = format!("/v1/users?user={name}");
    gateway
        .admin_client()
        .send("DELETE", &target, &[], b"")
        .await
        .expect(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn new_holder_of_user_name_inherits_denies_but_no_grants() {
    let (gateway, root) = start().await;
    let (ann, bob) = (root.user("ann", &[]).await, root.user("bob", &[]).await);
    let arn = format!("{FIRST_ACCOUNT_ARN}:user/ann");
    let statements = [
        statement("Allow", "Principal", &arn, "granted"),
        statement("Allow", "Principal", "*", "open/*"),
        statement("Deny", "Principal", &arn, "open/denied"),
        statement("Deny", "NotPrincipal", &arn, "open/exempt"),
    ];
    save(&root, &statements).await;
    let role = root.role("r", trusting(&arn)).await;
    let assume = format!("AssumeRole RoleArn={role} RoleSessionName=visit");
    let access = async |keys: &Keys| {
        assert_eq!(keys.put("/cellar/open/denied").await, 403);
        assert_eq!(keys.put("/cellar/open/other").await, 200);
        [
            keys.put("/cellar/granted").await,
            keys.put("/cellar/open/exempt").await,
            keys.call(&assume).await.status,
        ]
    };
    root.expect_ok("TagUser UserName=ann Tags.member.1.Key=a Tags.member.1.Value=b")
        .await;
    assert_eq!(access(&ann).await, [200; 3]);
    let session = ann.get_credentials(&assume).await;

    delete_user(&gateway, "ann").await;
    let ann = root.user("ann", &[]).await;
    assert_eq!(access(&ann).await, [403; 3]);
    root.expect_ok("UpdateRole RoleName=r MaxSessionDuration=7200")
        .await;
    assert_eq!(session.put("/cellar/open/other").await, 403);
    save(&root, &statements).await;
    assert_eq!(access(&ann).await, [200, 200, 403]);
    let trust = policy(&[trusting(&arn)]);
    root.expect_ok(&format!(
        "UpdateAssumeRolePolicy RoleName=r PolicyDocument={trust}"
    ))
    .await;
    assert_eq!(access(&ann).await, [200; 3]);

    delete_user(&gateway, "ann").await;
    root.expect_ok("UpdateUser UserName=bob NewUserName=ann").await;
    gateway.store.settings_cache().invalidate_bucket("cellar");
    assert_eq!(access(&bob).await, [403; 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn recreated_role_of_another_account_inherits_no_grants() {
    let (gateway, root) = start().await;
    let (number, _) = account(&gateway, "acme").await;
    let acme = Keys::new(&gateway, "acme", SECRET);
    let caller = acme.user("ann", &[allow("sts:*", "*")]).await;
    for expected in [200, 403] {
        let role = acme.role("r", trusting(&number.to_string())).await;
        if expected == 200 {
            let session = format!("arn:aws:sts::{number}:assumed-role/r/visit");
            let by_session = statement("Allow", "Principal", &session, "session");
            save(
                &root,
                &[statement("Allow", "Principal", &role, "role"), by_session],
            )
            .await;
        }
        gateway.store.settings_cache().invalidate_bucket("cellar");
        let session = caller
            .get_credentials(&format!("AssumeRole RoleArn={role} RoleSessionName=visit"))
            .await;
        assert_eq!(
            [
                session.put("/cellar/role").await,
                session.put("/cellar/session").await
            ],
            [expected; 2]
        );
        acme.expect_ok(&format!("DetachRolePolicy RoleName=r PolicyArn={ADMINISTRATOR}"))
            .await;
        acme.expect_ok("DeleteRole RoleName=r").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn policy_applies_only_to_the_original_user_of_the_admin_api() {
    let gateway = Gateway::start().await;
    let root = Keys::root(&gateway);
    assert_eq!(root.put("/cellar").await, 200);
    let body =
        json!({"name": "ann", "access_key": "ann", "secret_key": SECRET, "policy": "none"}).to_string();
    let admin = gateway.admin_client();
    admin
        .send("POST", "/v1/users", &[], body.as_bytes())
        .await
        .expect(200);
    save(
        &root,
        &[statement("Allow", "Principal", "arn:aws:iam:::user/ann", "*")],
    )
    .await;
    root.expect_ok("TagUser UserName=ann Tags.member.1.Key=a Tags.member.1.Value=b")
        .await;
    for expected in [200, 403] {
        gateway.store.settings_cache().invalidate_bucket("cellar");
        assert_eq!(
            Keys::new(&gateway, "ann", SECRET).put("/cellar/key").await,
            expected
        );
        delete_user(&gateway, "ann").await;
        admin
            .send("POST", "/v1/users", &[], body.as_bytes())
            .await
            .expect(200);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn secret_is_replaced_atomically_and_ends_sessions_on_every_gateway() {
    let (gateway, root) = start().await;
    let other = super::start_another_gateway(&gateway, super::SECRET_KEY).await;
    let ann = root.user("ann", &[allow("s3:*", "*")]).await.at(other.s3);
    let bob = root.user("bob", &[]).await;
    let session = ann.get_credentials("GetSessionToken").await;
    let update = async |body: Value| {
        let admin = gateway.admin_client();
        admin
            .send("PUT", "/v1/iam/user", &[], body.to_string().as_bytes())
            .await
            .status
    };
    // The other user's key is rejected after the deactivation has been applied, which must be undone.
    let invalid = json!({"user": "ann", "keys": {(ann.access.as_str()): false}, "secrets": {(bob.access.as_str()): SECRET}});
    assert_eq!(update(invalid).await, 404);
    assert_eq!(
        [ann.put("/cellar/key").await, session.put("/cellar/key").await],
        [200; 2]
    );
    assert_eq!(
        update(json!({"user": "ann", "secrets": {(ann.access.as_str()): SECRET}})).await,
        200
    );
    assert_eq!(
        [ann.put("/cellar/key").await, session.put("/cellar/key").await],
        [403; 2]
    );
    assert_eq!(
        Keys::new(&gateway, &ann.access, SECRET).put("/cellar/key").await,
        200
    );
}
