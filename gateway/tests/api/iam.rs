//! Tests of IAM, and of accounts that operators create. The responses as a real client sees them are checked
//! in `integration/tests/clients/features/iam.py`.

mod admin_rights;
mod limits;
mod operators;
mod reports;
mod reused_names;
mod sessions;
mod web_identity;

use super::client::{Client, TestResponse};
use super::{ACCESS_KEY, Gateway, SECRET_KEY};
use aws_lc_rs::digest::{SHA256, digest};
use serde_json::{Value, json};
use std::net::SocketAddr;
use ullage_gateway_core::error::Error;
use ullage_gateway_core::kek::Kek;
use ullage_model::ids::AccountId;
use ullage_model::namespace::identity::IdentityCommand;
use ullage_model::namespace::rows::BucketAccess;

pub const SECRET: &str = "a secret of an account";
const FORM: &str = "application/x-www-form-urlencoded; charset=utf-8";
const FIRST_ACCOUNT_ARN: &str = "arn:aws:iam::000000000000";
const ADMINISTRATOR: &str = "arn:aws:iam::aws:policy/AdministratorAccess";

/// Creates an account with the email address `NAME@example.com`. Returns its ID and an S3 client for its root
/// user, whose access key is `name` and whose secret is [`SECRET`].
pub async fn account(gateway: &Gateway, name: &str) -> (AccountId, Client) {
    let command = IdentityCommand::CreateAccount {
        name: name.to_owned(),
        email: Some(format!("{name}@example.com")),
        key: gateway.store.new_access_key(name, SECRET),
    };
    let root = gateway
        .store
        .create_identity(command)
        .await
        .expect("failed to create the account");
    (AccountId::of(root), Client::new(gateway.s3, "s3", name, SECRET))
}

/// Credentials, and the address of the gateway to use them with.
#[derive(Clone)]
pub struct Keys {
    at: SocketAddr,
    access: String,
    secret: String,
    token: Option<String>,
}

impl Keys {
    pub fn new(gateway: &Gateway, access: &str, secret: &str) -> Self {
        Self {
            at: gateway.s3,
            access: access.to_owned(),
            secret: secret.to_owned(),
            token: None,
        }
    }

    pub fn root(gateway: &Gateway) -> Self {
        Self::new(gateway, ACCESS_KEY, SECRET_KEY)
    }

    fn at(&self, at: SocketAddr) -> Self {
        Self { at, ..self.clone() }
    }

    fn from_response(at: SocketAddr, response: &TestResponse) -> Self {
        let field = |name| {
            response
                .element(name)
                .unwrap_or_else(|| panic!("{}", response.text()))
        };
        Self {
            at,
            access: field("AccessKeyId"),
            secret: field("SecretAccessKey"),
            token: response.element("SessionToken"),
        }
    }

    async fn send(&self, service: &'static str, method: &str, target: &str, body: &str) -> TestResponse {
        let hash = hex::encode(digest(&SHA256, body.as_bytes()));
        let mut headers = vec![("content-type", FORM), ("x-amz-content-sha256", &hash)];
        headers.extend(self.token.as_deref().map(|token| ("x-amz-security-token", token)));
        Client::new(self.at, service, &self.access, &self.secret)
            .send(method, target, &headers, body.as_bytes())
            .await
    }

    /// `request` is an action and its parameters, separated by spaces.
    async fn call(&self, request: &str) -> TestResponse {
        let is_sts = [
            "Assume",
            "GetCaller",
            "GetSession",
            "GetFederation",
            "GetAccessKeyInfo",
        ]
        .iter()
        .any(|it| request.starts_with(it));
        self.send(if is_sts { "sts" } else { "iam" }, "POST", "/", &form(request))
            .await
    }

    pub async fn expect_ok(&self, request: &str) -> TestResponse {
        let response = self.call(request).await;
        assert_eq!(response.status, 200, "{request}: {}", response.text());
        response
    }

    pub async fn expect_error(&self, request: &str, code: &str) {
        let response = self.call(request).await;
        assert_eq!(
            response.element("Code").as_deref(),
            Some(code),
            "{request}: {}",
            response.text()
        );
    }

    /// Sends a request and returns the credentials in its response.
    pub async fn get_credentials(&self, request: &str) -> Self {
        Self::from_response(self.at, &self.expect_ok(request).await)
    }

    /// Creates a user, with an inline policy of `statements` unless that is empty.
    pub async fn user(&self, name: &str, statements: &[Value]) -> Self {
        self.expect_ok(&format!("CreateUser UserName={name}")).await;
        if !statements.is_empty() {
            let document = policy(statements);
            self.expect_ok(&format!(
                "PutUserPolicy UserName={name} PolicyName=own PolicyDocument={document}"
            ))
            .await;
        }
        self.get_credentials(&format!("CreateAccessKey UserName={name}"))
            .await
    }

    /// Creates a role with administrator access and `trust` as its trust policy statement. Returns its ARN.
    async fn role(&self, name: &str, trust: Value) -> String {
        let trust = policy(&[trust]);
        let created = self
            .expect_ok(&format!(
                "CreateRole RoleName={name} AssumeRolePolicyDocument={trust}"
            ))
            .await;
        self.expect_ok(&format!(
            "AttachRolePolicy RoleName={name} PolicyArn={ADMINISTRATOR}"
        ))
        .await;
        created.element("Arn").expect("missing Arn")
    }

    /// Sends an empty S3 PUT and returns its status.
    pub async fn put(&self, target: &str) -> u16 {
        self.send("s3", "PUT", target, "").await.status
    }
}

fn form(request: &str) -> String {
    format!("Action={}", request.replace(' ', "&"))
}

fn allow(action: &str, resource: &str) -> Value {
    json!({"Effect": "Allow", "Action": action, "Resource": resource})
}

fn with_string_equals(mut statement: Value, equal: Value) -> Value {
    statement["Condition"]["StringEquals"] = equal;
    statement
}

fn policy(statements: &[Value]) -> String {
    json!({"Version": "2012-10-17", "Statement": statements}).to_string()
}

/// Starts a gateway with the bucket `cellar`, and returns it with the root keys.
async fn start() -> (Gateway, Keys) {
    let gateway = Gateway::start().await;
    let root = Keys::root(&gateway);
    assert_eq!(root.put("/cellar").await, 200);
    (gateway, root)
}

/// Starts another gateway in the same cluster, with `root_secret` as the root user's secret.
async fn start_another_gateway(gateway: &Gateway, root_secret: &str) -> Gateway {
    let cluster = (gateway.agents.clone(), gateway.metad.clone());
    Gateway::start_in_cluster(cluster, Kek::new(&[7; 32]), "127.0.0.1:0", |it| {
        let mut keys = it.root.get().clone();
        keys.secret_key = root_secret.to_owned().into();
        it.root.replace(keys);
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn revoked_permission_blocks_writes_immediately_on_every_gateway() {
    let (gateway, root) = start().await;
    let other = start_another_gateway(&gateway, SECRET_KEY).await;
    let ann = root.user("ann", &[]).await.at(other.s3);
    let (writes, reads) = (policy(&[allow("s3:*", "*")]), policy(&[allow("s3:Get*", "*")]));
    let denies = writes.replace("Allow", "Deny");
    let (arn, key) = (
        format!("PolicyArn={FIRST_ACCOUNT_ARN}:policy/p"),
        format!("UserName=ann AccessKeyId={}", ann.access),
    );
    let join = "AddUserToGroup GroupName=g UserName=ann".to_owned();
    let attach = format!("AttachGroupPolicy GroupName=g {arn}");
    root.expect_ok("CreateGroup GroupName=g").await;
    root.expect_ok(&format!("CreatePolicy PolicyName=p PolicyDocument={writes}"))
        .await;
    root.expect_ok(&join).await;
    root.expect_ok(&attach).await;
    for (revoke, restore) in [
        ("RemoveUserFromGroup GroupName=g UserName=ann".to_owned(), join),
        (format!("DetachGroupPolicy GroupName=g {arn}"), attach),
        (format!("CreatePolicyVersion {arn} SetAsDefault=true PolicyDocument={reads}"), format!("SetDefaultPolicyVersion {arn} VersionId=v1")),
        (format!("PutGroupPolicy GroupName=g PolicyName=no PolicyDocument={denies}"), "DeleteGroupPolicy GroupName=g PolicyName=no".to_owned()),
        (
            "PutUserPermissionsBoundary UserName=ann PermissionsBoundary=arn:aws:iam::aws:policy/ReadOnlyAccess".to_owned(),
            "DeleteUserPermissionsBoundary UserName=ann".to_owned(),
        ),
        (format!("UpdateAccessKey {key} Status=Inactive"), format!("UpdateAccessKey {key} Status=Active")),
    ] {
        assert_eq!(ann.put("/cellar/key").await, 200, "before {revoke}");
        let actor = other.store.user(&ann.access).await.expect("the user should exist").actor();
        root.expect_ok(&revoke).await;
        assert_eq!(ann.put("/cellar/key").await, 403, "after {revoke}");
        // The command itself rejects the stale actor, so the result does not depend on timing.
        let created = other.store.create_bucket(actor, "late", "", BucketAccess::default()).await;
        assert_eq!(created, Err(Error::StaleSettings), "{revoke}");
        root.at(other.s3).expect_ok(&restore).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn delegated_admin_is_limited_to_its_paths_policies_and_boundary() {
    let (_gateway, root) = start().await;
    let (team, s3) = (
        format!("{FIRST_ACCOUNT_ARN}:user/team/*"),
        "arn:aws:iam::aws:policy/AmazonS3FullAccess",
    );
    let bounded = |action| with_string_equals(allow(action, &team), json!({"iam:PermissionsBoundary": s3}));
    let permissions = [
        bounded("iam:CreateUser"),
        bounded("iam:CreateAccessKey"),
        bounded("iam:PutUserPermissionsBoundary"),
        with_string_equals(
            allow("iam:AttachUserPolicy", &team),
            json!({"iam:PolicyARN": ADMINISTRATOR}),
        ),
        allow("iam:UpdateUser", &team),
        allow("iam:GetUser", "arn:aws:iam::*:user/${aws:username}"),
    ];
    let lead = root.user("lead", &permissions).await;
    root.expect_ok("CreateUser UserName=free Path=/team/").await;
    let boundary = format!("PermissionsBoundary={s3}");
    lead.expect_ok(&format!("CreateUser UserName=bob Path=/team/ {boundary}"))
        .await;
    lead.expect_ok(&format!(
        "AttachUserPolicy UserName=BOB PolicyArn={ADMINISTRATOR}"
    ))
    .await;
    assert_eq!(lead.expect_ok("GetUser").await.elements("UserName"), ["lead"]);
    for request in [
        "CreateUser UserName=eve Path=/team/",
        &format!("CreateUser UserName=eve {boundary}"),
        &format!("CreateUser UserName=eve Path=/team/ {boundary} Tags.member.1.Key=a"),
        &format!("CreateAccessKey UserName=free {boundary}"),
        &format!("AttachUserPolicy UserName=bob PolicyArn={s3}"),
        &format!("PutUserPermissionsBoundary UserName=bob PermissionsBoundary={ADMINISTRATOR}"),
        "DeleteUserPermissionsBoundary UserName=bob",
        "UpdateUser UserName=bob NewPath=/",
        "UpdateUser UserName=lead NewPath=/team/",
        "GetUser UserName=bob",
        "GetUser UserName=nobody",
        "ListUsers",
    ] {
        lead.expect_error(request, "AccessDenied").await;
    }
    let bob = lead.get_credentials("CreateAccessKey UserName=bob").await;
    assert_eq!(bob.put("/cellar/key").await, 200);
    bob.expect_error("ListUsers", "AccessDenied").await;
    root.expect_ok("DeleteUserPermissionsBoundary UserName=bob").await;
    bob.expect_ok("ListUsers").await;
    root.expect_ok("AttachUserPolicy UserName=bob PolicyArn=arn:aws:iam::aws:policy/AWSDenyAll")
        .await;
    bob.expect_error("ListUsers", "AccessDenied").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_requests_are_rejected_with_amazon_error_codes() {
    let (gateway, root) = start().await;
    let ann = root.user("ann", &[]).await;
    root.expect_ok("CreateAccessKey UserName=ann").await;
    root.expect_ok("CreateUser UserName=bob").await;
    let long = policy(&vec![allow("s3:GetObject", "*"); 50]);
    for (request, code) in [
        ("CreateUser", "ValidationError"),
        ("CreateUser UserName=a/b", "ValidationError"),
        ("CreateUser UserName=eve Path=team", "ValidationError"),
        ("CreateUser UserName=%ff", "MalformedQueryString"),
        ("CreateUser UserName=a UserName=b", "MalformedQueryString"),
        ("CreateUser UserName=ANN", "EntityAlreadyExists"),
        ("CreateUser UserName=root", "EntityAlreadyExists"),
        ("UpdateUser UserName=bob NewUserName=Ann", "EntityAlreadyExists"),
        ("GetUser UserName=ann%00", "NoSuchEntity"),
        ("DeleteUser UserName=ann", "DeleteConflict"),
        ("DeleteUser", "ValidationError"),
        ("CreateAccessKey UserName=ann", "LimitExceeded"),
        ("CreateAccessKey", "InvalidInput"),
        (
            &format!("DeleteAccessKey UserName=bob AccessKeyId={}", ann.access),
            "NoSuchEntity",
        ),
        (
            "PutUserPolicy UserName=ann PolicyName=p PolicyDocument={}",
            "MalformedPolicyDocument",
        ),
        (
            &format!("PutUserPolicy UserName=ann PolicyName=p PolicyDocument={long}"),
            "LimitExceeded",
        ),
        ("AttachUserPolicy UserName=ann PolicyArn=p", "InvalidInput"),
        (
            &format!("AttachUserPolicy UserName=ann PolicyArn={FIRST_ACCOUNT_ARN}:policy/p"),
            "NoSuchEntity",
        ),
        (
            &format!("DetachUserPolicy UserName=ann PolicyArn={ADMINISTRATOR}"),
            "NoSuchEntity",
        ),
        (&format!("DeletePolicy PolicyArn={ADMINISTRATOR}"), "AccessDenied"),
        (
            "TagUser UserName=ann Tags.member.1.Key=a Tags.member.2.Key=A",
            "InvalidInput",
        ),
        ("ListUsers Marker=x", "ValidationError"),
        ("ListUsers MaxItems=0", "ValidationError"),
        ("CreateTopic", "InvalidAction"),
        ("AssumeRoleWithSAML", "NotImplemented"),
    ] {
        root.expect_error(request, code).await;
    }
    root.call("GetCredentialReport").await.expect(501);
    Keys::new(&gateway, "nobody", SECRET)
        .expect_error("ListUsers", "InvalidClientTokenId")
        .await;
    Keys::new(&gateway, ACCESS_KEY, SECRET)
        .expect_error("ListUsers", "SignatureDoesNotMatch")
        .await;
    let client = Client::new(gateway.s3, "iam", ACCESS_KEY, SECRET_KEY);
    client
        .unsigned("GET", "/?Action=ListUsers")
        .await
        .expect_error(403, "MissingAuthenticationToken");
    let unsigned_form = client
        .send("POST", "/", &[("content-type", FORM)], b"Action=ListUsers")
        .await;
    unsigned_form.expect_error(403, "SignatureDoesNotMatch");
    root.send("s3", "POST", "/", "Action=ListUsers")
        .await
        .expect_error(400, "IncompleteSignature");
    assert_eq!(
        root.send("iam", "GET", "/?Action=ListUsers", "")
            .await
            .elements("UserName"),
        ["ann", "bob"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_changes_to_one_user_are_all_applied() {
    let (_gateway, root) = start().await;
    let ann = root.user("ann", &[allow("iam:*", "*")]).await;
    let requests: Vec<_> = (0..10)
        .map(|it| format!("TagUser UserName=ann Tags.member.1.Key={it}"))
        .collect();
    futures::future::join_all(requests.iter().map(|request| ann.expect_ok(request))).await;
    assert_eq!(
        ann.expect_ok("ListUserTags UserName=ann")
            .await
            .elements("Key")
            .len(),
        10
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn users_are_listed_in_case_insensitive_name_order() {
    let gateway = Gateway::start().await;
    account(&gateway, "acme").await;
    let root = Keys::new(&gateway, "acme", SECRET);
    for name in ["cy", "Bob", "ann"] {
        root.expect_ok(&format!("CreateUser UserName={name}")).await;
    }
    assert_eq!(
        root.expect_ok("ListUsers").await.elements("UserName"),
        ["ann", "Bob", "cy"]
    );
}
