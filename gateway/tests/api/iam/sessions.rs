//! Tests of temporary credentials: who can obtain them, what they allow, and when they become invalid.

use super::{
    ADMINISTRATOR, FIRST_ACCOUNT_ARN, Keys, SECRET, SECRET_KEY, account, allow, policy, start,
    start_another_gateway, with_string_equals,
};
use serde_json::{Value, json};

fn trusting(principal: &str, action: &str) -> Value {
    json!({"Effect": "Allow", "Action": action, "Principal": {"AWS": principal}})
}

fn assume(role: &str) -> String {
    format!("AssumeRole RoleArn={role} RoleSessionName=visit")
}

#[tokio::test(flavor = "multi_thread")]
async fn assuming_role_requires_both_trust_policy_and_caller_permission() {
    let (gateway, root) = start().await;
    let (number, _) = account(&gateway, "acme").await;
    let acme = Keys::new(&gateway, "acme", SECRET);
    let allow_sts = [allow("sts:*", "*")];
    let (ann, bob) = (root.user("ann", &[]).await, root.user("bob", &allow_sts).await);
    let (guest, other_ann) = (acme.user("guest", &allow_sts).await, acme.user("ann", &[]).await);
    let by_name = assume(
        &root
            .role(
                "named",
                trusting(&format!("{FIRST_ACCOUNT_ARN}:user/ann"), "sts:AssumeRole"),
            )
            .await,
    );
    let by_account = assume(
        &root
            .role(
                "ours",
                trusting(&format!("{FIRST_ACCOUNT_ARN}:root"), "sts:AssumeRole"),
            )
            .await,
    );
    let outside = with_string_equals(
        trusting(&number.to_string(), "sts:AssumeRole"),
        json!({"sts:ExternalId": "word"}),
    );
    let outside = assume(&root.role("theirs", outside).await);
    for (request, expected) in [
        (by_name.clone(), [403, 200, 403, 403, 403]),
        (by_account.clone(), [200, 403, 200, 403, 403]),
        (format!("{outside} ExternalId=word"), [403, 403, 403, 200, 403]),
        (outside.clone(), [403; 5]),
        (assume(&format!("{FIRST_ACCOUNT_ARN}:role/none")), [403; 5]),
        (format!("{by_account} Tags.member.1.Key=team"), [403; 5]),
        (format!("{by_account} SourceIdentity=me"), [403; 5]),
        (
            format!("{by_name} DurationSeconds=3601"),
            [403, 400, 403, 403, 403],
        ),
    ] {
        let mut statuses = Vec::new();
        for caller in [&root, &ann, &bob, &guest, &other_ann] {
            statuses.push(caller.call(&request).await.status);
        }
        assert_eq!(statuses, expected, "{request}");
    }
    let session = guest.get_credentials(&format!("{outside} ExternalId=word")).await;
    assert_eq!(
        session.expect_ok("GetCallerIdentity").await.elements("Arn"),
        ["arn:aws:sts::000000000000:assumed-role/theirs/visit"]
    );
    assert_eq!(session.put("/cellar/key").await, 200);
    acme.expect_ok(&format!(
        "DeleteAccessKey UserName=guest AccessKeyId={}",
        guest.access
    ))
    .await;
    assert_eq!(session.put("/cellar/key").await, 403);
}

#[tokio::test(flavor = "multi_thread")]
async fn session_policies_can_only_restrict_permissions() {
    let (_gateway, root) = start().await;
    let role = assume(&root.role("r", trusting("*", "sts:AssumeRole")).await);
    let only_a = allow("s3:PutObject", "arn:aws:s3:::cellar/a");
    let ann = root.user("ann", &[only_a.clone(), allow("sts:*", "*")]).await;
    let (only_a, all) = (policy(&[only_a]), policy(&[allow("*", "*")]));
    root.expect_ok(&format!("CreatePolicy PolicyName=p PolicyDocument={only_a}"))
        .await;
    let managed = format!("{role} PolicyArns.member.1.arn={FIRST_ACCOUNT_ARN}:policy/p");
    for (caller, request, expected) in [
        (&ann, role.clone(), (200, 200, 200)),
        (&ann, format!("{role} Policy={only_a}"), (200, 403, 403)),
        (&ann, managed.clone(), (200, 403, 403)),
        (&ann, "GetSessionToken".to_owned(), (200, 403, 403)),
        (&root, "GetSessionToken".to_owned(), (200, 200, 403)),
        (
            &ann,
            format!("GetFederationToken Name=app Policy={all}"),
            (200, 403, 403),
        ),
        (
            &root,
            format!("GetFederationToken Name=app Policy={all}"),
            (200, 200, 403),
        ),
        (
            &root,
            format!("GetFederationToken Name=app Policy={only_a}"),
            (200, 403, 403),
        ),
        (&root, "GetFederationToken Name=app".to_owned(), (403, 403, 403)),
    ] {
        let session = caller.get_credentials(&request).await;
        let in_iam = session.call("ListUsers").await.status;
        assert_eq!(
            (
                session.put("/cellar/a").await,
                session.put("/cellar/b").await,
                in_iam
            ),
            expected,
            "{request}"
        );
        session.expect_error("GetSessionToken", "AccessDenied").await;
        session
            .expect_error("GetFederationToken Name=app", "AccessDenied")
            .await;
    }
    let session = ann.get_credentials(&managed).await;
    // This fails even for a role that trusts everyone.
    session.expect_error(&role, "AccessDenied").await;
    root.expect_ok(&format!("DeletePolicy PolicyArn={FIRST_ACCOUNT_ARN}:policy/p"))
        .await;
    assert_eq!(
        (session.put("/cellar/a").await, session.put("/cellar/b").await),
        (403, 403)
    );
    ann.expect_error(&managed, "MalformedPolicyDocument").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn transitive_tags_and_source_identity_propagate_through_role_chains() {
    let (_gateway, root) = start().await;
    let account_trust = trusting(&format!("{FIRST_ACCOUNT_ARN}:root"), "sts:*");
    let first = assume(&root.role("first", account_trust.clone()).await);
    let second = assume(
        &root
            .role(
                "second",
                with_string_equals(account_trust, json!({"aws:PrincipalTag/team": "red"})),
            )
            .await,
    );
    root.expect_ok("UpdateRole RoleName=second MaxSessionDuration=7200")
        .await;
    let tagged = format!("{first} SourceIdentity=ann Tags.member.1.Key=team Tags.member.1.Value=red");
    root.get_credentials(&tagged)
        .await
        .get_credentials(&first)
        .await
        .expect_error(&second, "AccessDenied")
        .await;
    let session = root
        .get_credentials(&format!("{tagged} TransitiveTagKeys.member.1=team"))
        .await
        .get_credentials(&first)
        .await;
    assert_eq!(
        session.expect_ok(&second).await.elements("SourceIdentity"),
        ["ann"]
    );
    session
        .expect_error(&format!("{second} SourceIdentity=bob"), "ValidationError")
        .await;
    session
        .expect_error(&format!("{second} Tags.member.1.Key=TEAM"), "InvalidInput")
        .await;
    session
        .expect_error(&format!("{second} DurationSeconds=7200"), "ValidationError")
        .await;
    let value = "v".repeat(256);
    let many: Vec<_> = (1..30)
        .map(|it| format!("Tags.member.{it}.Key={it} Tags.member.{it}.Value={value}"))
        .collect();
    root.expect_error(&format!("{first} {}", many.join(" ")), "PackedPolicyTooLarge")
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sessions_are_valid_on_every_gateway_until_their_key_or_role_is_revoked() {
    let (gateway, root) = start().await;
    let other = start_another_gateway(&gateway, SECRET_KEY).await;
    let ann = root.user("ann", &[allow("*", "*")]).await;
    let role = assume(&root.role("r", trusting("*", "sts:AssumeRole")).await);
    let own = ann.get_credentials("GetSessionToken").await.at(other.s3);
    let assumed = ann.get_credentials(&role).await.at(other.s3);
    assert_eq!(assumed.put("/cellar/key").await, 200);
    root.expect_ok(&format!("DetachRolePolicy RoleName=r PolicyArn={ADMINISTRATOR}"))
        .await;
    assert_eq!(assumed.put("/cellar/key").await, 403);
    root.expect_ok("DeleteRole RoleName=r").await;
    root.role("r", trusting("*", "sts:AssumeRole")).await;
    assumed
        .expect_error("GetCallerIdentity", "InvalidClientTokenId")
        .await;

    assert_eq!(own.put("/cellar/key").await, 200);
    root.expect_ok(&format!(
        "UpdateAccessKey UserName=ann AccessKeyId={} Status=Inactive",
        ann.access
    ))
    .await;
    assert_eq!(own.put("/cellar/key").await, 403);

    let root_session = root.get_credentials("GetSessionToken").await;
    let rekeyed = start_another_gateway(&gateway, "another secret of the root").await;
    assert_eq!(root_session.at(other.s3).put("/cellar/key").await, 200);
    assert_eq!(root_session.at(rekeyed.s3).put("/cellar/key").await, 403);
}

#[tokio::test(flavor = "multi_thread")]
async fn session_token_needs_its_own_keys_expires_and_never_acts_as_cluster_root() {
    let (gateway, root) = start().await;
    let session = root.get_credentials("GetSessionToken DurationSeconds=7200").await;
    assert_eq!(session.put("/cellar/key").await, 200);
    let text = session.token.clone().expect("missing session token");
    let mut token = gateway
        .store
        .open_session_token(&session.access, &text)
        .expect("the token should decrypt");
    assert_eq!(
        token.expires.0 - token.issued.0,
        3_600_000,
        "a root user's session should be limited to one hour"
    );
    let issued = token.issued;
    token.issued = issued.plus(3 * 3_600_000);
    token.expires = token.issued.plus(3_600_000);
    let from_the_future = gateway.store.seal_session_token(&session.access, &token);
    (token.issued, token.expires) = (issued, issued.minus(60_000));
    for (token, status, code) in [
        (Some(from_the_future), 400, "ExpiredToken"),
        (
            Some(gateway.store.seal_session_token(&session.access, &token)),
            400,
            "ExpiredToken",
        ),
        (
            root.get_credentials("GetSessionToken").await.token,
            400,
            "InvalidToken",
        ),
        (Some(text[4..].to_owned()), 400, "InvalidToken"),
        (None, 403, "InvalidAccessKeyId"),
    ] {
        Keys {
            token,
            ..session.clone()
        }
        .send("s3", "GET", "/cellar/key", "")
        .await
        .expect_error(status, code);
    }
    let guessed = Keys {
        secret: SECRET.to_owned(),
        ..session.clone()
    };
    guessed
        .send("s3", "GET", "/cellar/key", "")
        .await
        .expect_error(403, "SignatureDoesNotMatch");
    for path in ["/v1/users", "/v1/fat/user"] {
        let response = session.at(gateway.admin).send("ullage", "GET", path, "").await;
        assert_eq!(response.json()["code"], "InvalidToken");
    }
    account(&gateway, "acme")
        .await
        .1
        .send("PUT", "/attic", &[], b"")
        .await
        .expect(200);
    assert_eq!(session.put("/attic/key").await, 403);
}

#[tokio::test(flavor = "multi_thread")]
async fn root_key_session_cannot_access_reservations_of_other_accounts() {
    let (gateway, root) = start().await;
    account(&gateway, "acme").await;
    let session = root.get_credentials("GetSessionToken").await;
    let client = crate::api::client::Client::new(gateway.s3, "s3", &session.access, &session.secret);
    for (owner, expected) in [
        (Keys::new(&gateway, "acme", SECRET), [403; 4]),
        (root, [200, 200, 200, 204]),
    ] {
        let created = owner
            .send("s3", "POST", "/?ullage-reservation&size=1MiB&for=1h", "")
            .await;
        let id = created.expect(200).element("Id").expect("missing reservation ID");
        let headers = [
            (
                "x-amz-security-token",
                session.token.as_deref().expect("missing session token"),
            ),
            ("x-ullage-reservation", id.as_str()),
        ];
        let mut statuses = vec![
            client
                .send("PUT", "/cellar/key", &headers, &vec![1; 100_000])
                .await
                .status,
        ];
        for (method, more) in [("GET", ""), ("POST", "&for=2h"), ("DELETE", "")] {
            let target = format!("/?ullage-reservation&id={id}{more}");
            statuses.push(session.send("s3", method, &target, "").await.status);
        }
        assert_eq!(statuses, expected);
    }
}
