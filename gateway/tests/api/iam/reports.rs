//! Tests of GetAccessKeyLastUsed, GetAccessKeyInfo and GetAccountSummary.

use super::{
    ADMINISTRATOR, FIRST_ACCOUNT_ARN, Keys, SECRET, TestResponse, account, allow, policy, start,
    start_another_gateway,
};
use crate::api::notifications::until;
use crate::api::{ACCESS_KEY, SECRET_KEY};
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use ullage_gateway_core::limits::KEY_USE_RESOLUTION;

fn last_used(keys: &Keys) -> String {
    format!("GetAccessKeyLastUsed AccessKeyId={}", keys.access)
}

fn service_and_date(response: &TestResponse) -> (String, Option<String>) {
    (
        response.element("ServiceName").expect("missing ServiceName"),
        response.element("LastUsedDate"),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn first_key_use_in_each_interval_is_recorded_for_all_gateways() {
    let (gateway, root) = start().await;
    let ann = root.user("ann", &[allow("s3:*", "*")]).await;
    let unused = root.expect_ok(&last_used(&ann)).await;
    assert_eq!(service_and_date(&unused), ("N/A".to_owned(), None));
    assert_eq!(unused.element("UserName").as_deref(), Some("ann"));

    let wrong_secret = Keys::new(&gateway, &ann.access, SECRET);
    assert_eq!(wrong_secret.put("/cellar/key").await, 403);
    assert_eq!(service_and_date(&root.expect_ok(&last_used(&ann)).await).1, None);

    assert_eq!(ann.put("/cellar/key").await, 200);
    let first = service_and_date(&root.expect_ok(&last_used(&ann)).await);
    assert!(first.0 == "s3" && first.1.is_some(), "{first:?}");

    // Requests are signed with the system clock, and the gateway's clock may be up to 15 minutes ahead of it.
    let half = u64::try_from(KEY_USE_RESOLUTION.as_millis() / 2).unwrap();
    gateway.clock.ahead_ms.store(half, Ordering::Relaxed);
    ann.expect_ok("GetCallerIdentity").await;
    assert_eq!(service_and_date(&root.expect_ok(&last_used(&ann)).await), first);

    // Another gateway reports key usage in the background, without being queried.
    let other = start_another_gateway(&gateway, SECRET_KEY).await;
    other.clock.ahead_ms.store(half, Ordering::Relaxed);
    ann.at(other.s3).expect_ok("GetCallerIdentity").await;
    until("the other gateway's report", async || {
        let (service, date) = service_and_date(&root.expect_ok(&last_used(&ann)).await);
        service == "sts" && date > first.1
    })
    .await;

    assert_eq!(service_and_date(&root.expect_ok(&last_used(&root)).await).0, "s3");
    root.expect_ok(&format!(
        "DeleteAccessKey UserName=ann AccessKeyId={}",
        ann.access
    ))
    .await;
    root.expect_error(&last_used(&ann), "NoSuchEntity").await;
    gateway.metad.check_invariants();
}

#[tokio::test(flavor = "multi_thread")]
async fn key_last_used_reveals_no_names_to_unauthorized_callers() {
    let (gateway, root) = start().await;
    account(&gateway, "acme").await;
    let acme = Keys::new(&gateway, "acme", SECRET);
    let own_keys = allow(
        "iam:GetAccessKeyLastUsed",
        &format!("{FIRST_ACCOUNT_ARN}:user/ann"),
    );
    let (ann, bob) = (root.user("ann", &[own_keys]).await, root.user("bob", &[]).await);
    let unknown = Keys::new(&gateway, "AKIAUNKNOWNUNKNOWN00", SECRET);
    ann.expect_ok(&last_used(&ann)).await;
    for (caller, key, code) in [
        (&acme, &bob, "NoSuchEntity"),
        (&acme, &root, "NoSuchEntity"),
        (&ann, &bob, "AccessDenied"),
    ] {
        let message = async |key: &Keys| {
            let response = caller.call(&last_used(key)).await;
            assert_eq!(
                response.element("Code").as_deref(),
                Some(code),
                "{}",
                response.text()
            );
            response.element("Message").unwrap().replace(&key.access, "KEY")
        };
        assert_eq!(message(key).await, message(&unknown).await);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn key_info_returns_only_the_account_number() {
    let (gateway, root) = start().await;
    account(&gateway, "acme").await;
    let acme = Keys::new(&gateway, "acme", SECRET);
    let ann = acme.user("ann", &[]).await;
    let trust = json!({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": format!("{FIRST_ACCOUNT_ARN}:root")}});
    let role = root.role("reader", trust).await;
    let session = root
        .get_credentials(&format!("AssumeRole RoleArn={role} RoleSessionName=night"))
        .await;
    let info = |key: &str| format!("GetAccessKeyInfo AccessKeyId={key}");
    for (caller, key, number) in [
        (&root, ann.access.as_str(), "000000000001"),
        (&acme, "acme", "000000000001"),
        (&session, ACCESS_KEY, "000000000000"),
        (&session, session.access.as_str(), "000000000000"),
    ] {
        let response = caller.expect_ok(&info(key)).await;
        assert_eq!(response.element("Account").as_deref(), Some(number), "{key}");
    }
    // A short key of another account may be a name, so it is treated like an unknown key.
    for key in ["acme", "AKIAUNKNOWNUNKNOWN00"] {
        root.expect_error(&info(key), "ValidationError").await;
    }
    ann.expect_error(&info(&ann.access), "AccessDenied").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn account_summary_counts_only_callers_account() {
    let (gateway, root) = start().await;
    account(&gateway, "acme").await;
    let acme = Keys::new(&gateway, "acme", SECRET);
    let by_operator = json!({"name": "old", "access_key": "old", "secret_key": SECRET, "policy": "none"});
    crate::api::notifications::admin(&gateway, "POST", "/v1/users", &by_operator)
        .await
        .expect(200);
    let ann = acme.user("ann", &[]).await;
    acme.user("bob", &[]).await;
    acme.expect_ok("CreateGroup GroupName=staff").await;
    let document = policy(&[allow("s3:*", "*")]);
    acme.expect_ok(&format!(
        "CreatePolicy PolicyName=unused PolicyDocument={document}"
    ))
    .await;
    for holder in [
        "AttachUserPolicy UserName=bob",
        "AttachGroupPolicy GroupName=staff",
    ] {
        acme.expect_ok(&format!("{holder} PolicyArn={ADMINISTRATOR}"))
            .await;
    }
    let keys = [
        "Users",
        "Groups",
        "Roles",
        "Policies",
        "PolicyVersionsInUse",
        "AccountAccessKeysPresent",
        "UsersQuota",
    ];
    for (caller, expected) in [
        (&acme, ["2", "1", "0", "1", "1", "1", "3000"]),
        (&root, ["1", "0", "0", "0", "0", "1", "3000"]),
    ] {
        let response = caller.expect_ok("GetAccountSummary").await;
        let map: BTreeMap<String, String> = response
            .elements("key")
            .into_iter()
            .zip(response.elements("value"))
            .collect();
        assert_eq!(keys.map(|key| map[key].as_str()), expected);
    }
    ann.expect_error("GetAccountSummary", "AccessDenied").await;
}
