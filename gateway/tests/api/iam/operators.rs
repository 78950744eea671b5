//! Tests of accounts and users created through the admin API, and of how they appear in IAM.

use super::{FIRST_ACCOUNT_ARN, Gateway, Keys, SECRET, TestResponse, account, allow, policy, start};
use futures::{StreamExt as _, stream};
use serde_json::{Value, json};
use std::ops::ControlFlow;
use ullage_model::limits::{BUCKETS_PER_USER, RESERVATIONS_PER_USER};
use ullage_model::namespace::rows::BucketAccess;
use ullage_model::store::{Column, Direction, KeyRange, Read as _};

/// Sends an admin API request, with a key pair added to its body.
async fn with_key(
    gateway: &Gateway,
    (method, path): (&str, &str),
    access_key: &str,
    mut body: Value,
) -> TestResponse {
    body["access_key"] = access_key.into();
    body["secret_key"] = SECRET.into();
    gateway
        .admin_client()
        .send(method, path, &[], body.to_string().as_bytes())
        .await
}

const ACCOUNTS: (&str, &str) = ("POST", "/v1/accounts");
const USERS: (&str, &str) = ("POST", "/v1/users");

#[tokio::test(flavor = "multi_thread")]
async fn accounts_have_their_own_names_keys_and_users() {
    let (gateway, root) = start().await;
    let created = with_key(
        &gateway,
        ACCOUNTS,
        "acme",
        json!({"name": "acme", "email": "a@example.com"}),
    )
    .await;
    assert_eq!(created.expect(200).json()["account"], "000000000001");
    for (key, body, status) in [
        ("new", json!({"name": "ACME"}), 409),
        ("new", json!({"name": "root"}), 409),
        ("new", json!({"name": "b", "email": "A@example.com"}), 409),
        ("acme", json!({"name": "b"}), 409),
        (crate::api::ACCESS_KEY, json!({"name": "b"}), 409),
        ("new", json!({"name": "000000000007"}), 400),
        ("new", json!({"name": "b", "email": "b"}), 400),
    ] {
        with_key(&gateway, ACCOUNTS, key, body).await.expect(status);
    }
    let acme = Keys::new(&gateway, "acme", SECRET);
    root.expect_ok("CreateUser UserName=ann").await;
    with_key(
        &gateway,
        USERS,
        "ann",
        json!({"name": "ann", "account": "acme", "policy": "readwrite"}),
    )
    .await
    .expect(200);
    assert_eq!(
        acme.expect_ok("ListUsers").await.elements("Arn"),
        ["arn:aws:iam::000000000001:user/ann"]
    );
    assert_eq!(
        root.expect_ok("ListUsers").await.elements("Arn"),
        [format!("{FIRST_ACCOUNT_ARN}:user/ann")]
    );
    root.expect_error("CreateAccessKey UserName=000000000001/ann", "NoSuchEntity")
        .await;
    acme.expect_error("CreateAccessKey UserName=root", "NoSuchEntity")
        .await;
    root.expect_ok(&format!(
        "CreatePolicy PolicyName=p PolicyDocument={}",
        policy(&[allow("*", "*")])
    ))
    .await;
    for action in ["GetPolicy", "DeletePolicy", "AttachUserPolicy UserName=ann"] {
        acme.expect_error(
            &format!("{action} PolicyArn={FIRST_ACCOUNT_ARN}:policy/p"),
            "NoSuchEntity",
        )
        .await;
    }
    let ann = Keys::new(&gateway, "ann", SECRET);
    assert_eq!(
        (ann.put("/attic").await, ann.put("/cellar/key").await),
        (200, 403)
    );
    acme.at(gateway.admin)
        .send("ullage", "GET", "/v1/users", "")
        .await
        .expect(403);

    let (second, session) = (
        acme.get_credentials("CreateAccessKey").await,
        acme.get_credentials("GetSessionToken").await,
    );
    with_key(
        &gateway,
        ("PUT", "/v1/accounts/key"),
        "fresh",
        json!({"account": "000000000001"}),
    )
    .await
    .expect(200);
    for revoked in [acme, second, session] {
        assert_eq!(revoked.put("/attic/key").await, 403);
    }
    assert_eq!(Keys::new(&gateway, "fresh", SECRET).put("/attic/key").await, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_account_without_buckets_deletes_everything_in_it() {
    let (gateway, _) = start().await;
    let (number, s3) = account(&gateway, "acme").await;
    let acme = Keys::new(&gateway, "acme", SECRET);
    let ann = acme.user("ann", &[allow("s3:*", "*")]).await;
    // Create more entities than a single command deletes.
    for group in 0..130 {
        acme.expect_ok(&format!("CreateGroup GroupName=g{group}")).await;
    }
    acme.expect_ok("AddUserToGroup GroupName=g99 UserName=ann").await;
    acme.expect_ok("UpdateUser UserName=ann NewUserName=anna").await;
    acme.role(
        "r",
        json!({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": "*"}}),
    )
    .await;
    assert_eq!(ann.put("/attic").await, 200);
    let admin = gateway.admin_client();
    admin
        .send("DELETE", "/v1/accounts?account=root", &[], b"")
        .await
        .expect(400);
    let delete = || admin.send("DELETE", "/v1/accounts?account=acme", &[], b"");
    delete().await.expect(409);
    s3.send("DELETE", "/attic", &[], b"").await.expect(204);
    delete().await.expect(200);
    delete().await.expect(404);
    assert_eq!(ann.put("/attic").await, 403);
    let mut remaining = Vec::new();
    let scanned = gateway.metad.read(|rows| {
        rows.scan(
            Column::Users,
            &KeyRange::all(),
            Direction::Forward,
            &mut |key, _| {
                remaining.push(key.to_vec());
                ControlFlow::Continue(())
            },
        )
    });
    scanned.expect("rows");
    remaining.retain(|key| *key != format!("Iu{}", crate::api::ACCESS_KEY).as_bytes());
    assert_eq!(
        remaining,
        [b"Ic", b"Ig", b"Is", b"Qr"],
        "only the counters and the default reservation limit should remain"
    );
    assert_ne!(account(&gateway, "acme").await.0, number);
}

#[tokio::test(flavor = "multi_thread")]
async fn user_of_the_admin_api_keeps_its_permissions_and_gains_none() {
    let gateway = Gateway::start().await;
    let everything = json!({"Version": "2012-10-17", "Statement": [allow("*", "*")]});
    with_key(
        &gateway,
        USERS,
        "old",
        json!({"name": "Jo Doe", "policy": everything}),
    )
    .await
    .expect(200);
    let (root, old) = (Keys::root(&gateway), Keys::new(&gateway, "old", SECRET));
    assert_eq!(
        old.expect_ok("GetCallerIdentity").await.elements("Arn"),
        [format!("{FIRST_ACCOUNT_ARN}:user/Jo Doe")]
    );

    old.expect_error("CreateUser UserName=eve", "AccessDenied").await;
    assert_eq!(root.expect_ok("ListUsers").await.elements("UserName"), ["Jo Doe"]);
    assert_eq!(
        root.expect_ok("ListUserPolicies UserName=Jo+Doe")
            .await
            .elements("member"),
        ["ullage-user-policy"]
    );
    let new = root.get_credentials("CreateAccessKey UserName=Jo+Doe").await;
    assert_eq!((old.put("/attic").await, new.put("/attic/key").await), (200, 200));
    let keys = async || {
        root.expect_ok("ListAccessKeys UserName=Jo+Doe")
            .await
            .elements("AccessKeyId")
    };
    assert_eq!(keys().await, [new.access.as_str(), "old"]);
    gateway
        .admin_client()
        .send("DELETE", "/v1/keys/old", &[], b"")
        .await
        .expect(200);
    assert_eq!(keys().await, [new.access.as_str()]);
    root.expect_ok("DeleteUserPolicy UserName=Jo+Doe PolicyName=ullage-user-policy")
        .await;
    assert_eq!(new.put("/attic/key").await, 403);
}

#[tokio::test(flavor = "multi_thread")]
async fn creating_users_does_not_raise_account_bucket_or_reservation_count_limits() {
    let (gateway, root) = start().await;
    account(&gateway, "acme").await;
    let acme = Keys::new(&gateway, "acme", SECRET);
    let ann = acme.user("ann", &[allow("s3:*", "*")]).await;
    let (store, actor) = (&gateway.store, gateway.store.user("acme").await.unwrap().actor());
    let create = |number| async move {
        let name = format!("bucket-{number}");
        let created = store.create_bucket(actor, &name, "us-east-1", BucketAccess::default());
        created.await.unwrap();
    };
    stream::iter(1..BUCKETS_PER_USER)
        .for_each_concurrent(256, create)
        .await;
    assert_eq!(acme.put("/last").await, 200);
    let reserve = async |caller: &Keys| {
        caller
            .send("s3", "POST", "/?ullage-reservation&size=1&for=1h", "")
            .await
            .status
    };
    for _ in 0..RESERVATIONS_PER_USER {
        assert_eq!(reserve(&acme).await, 200);
    }
    assert_eq!((ann.put("/more").await, reserve(&ann).await), (400, 400));
    assert_eq!((root.put("/other").await, reserve(&root).await), (200, 200));
    acme.send("s3", "DELETE", "/last", "").await.expect(204);
    assert_eq!(ann.put("/more").await, 200);
}
