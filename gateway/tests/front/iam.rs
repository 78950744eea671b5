//! IAM, and accounts as operators make them. What each answer looks like to a real client is checked in
//! `integration/tests/clients/features/iam.py`.

mod limits;
mod operators;
mod reports;
mod sessions;
mod web_identity;

use super::client::{Answer, Client};
use super::{ACCESS_KEY, Gateway, SECRET_KEY};
use aws_lc_rs::digest::{SHA256, digest};
use serde_json::{Value, json};
use std::net::SocketAddr;
use ullage_gateway::error::Error;
use ullage_gateway::kek::Kek;
use ullage_model::ids::AccountId;
use ullage_model::namespace::identity::IdentityCommand;
use ullage_model::namespace::rows::BucketAccess;

pub const SECRET: &str = "a secret of an account";
const FORM: &str = "application/x-www-form-urlencoded; charset=utf-8";
const FIRST: &str = "arn:aws:iam::000000000000";
const ADMINISTRATOR: &str = "arn:aws:iam::aws:policy/AdministratorAccess";

/// Makes an account with the address `NAME@example.com`; answers it, and an S3 client of its root, whose access key is
/// the name and whose secret is [`SECRET`].
pub async fn account(gateway: &Gateway, name: &str) -> (AccountId, Client) {
    let command = IdentityCommand::CreateAccount {
        name: name.to_owned(),
        email: Some(format!("{name}@example.com")),
        key: gateway.store.new_access_key(name, SECRET),
    };
    assert!(gateway.store.has_identities().await.expect("a level"));
    let root = gateway.store.create_identity(command).await.expect("an account");
    (AccountId::of(root), Client::new(gateway.s3, "s3", name, SECRET))
}

/// Credentials, and the gateway at which they are used.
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

    fn answered(at: SocketAddr, answer: &Answer) -> Self {
        let field = |name| {
            answer
                .element(name)
                .unwrap_or_else(|| panic!("{}", answer.text()))
        };
        Self {
            at,
            access: field("AccessKeyId"),
            secret: field("SecretAccessKey"),
            token: answer.element("SessionToken"),
        }
    }

    async fn send(&self, service: &'static str, method: &str, target: &str, body: &str) -> Answer {
        let hash = hex::encode(digest(&SHA256, body.as_bytes()));
        let mut headers = vec![("content-type", FORM), ("x-amz-content-sha256", &hash)];
        headers.extend(self.token.as_deref().map(|token| ("x-amz-security-token", token)));
        Client::new(self.at, service, &self.access, &self.secret)
            .send(method, target, &headers, body.as_bytes())
            .await
    }

    /// `request` is an action and its parameters, with spaces between them.
    async fn ask(&self, request: &str) -> Answer {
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

    pub async fn does(&self, request: &str) -> Answer {
        let answer = self.ask(request).await;
        assert_eq!(answer.status, 200, "{request}: {}", answer.text());
        answer
    }

    async fn fails(&self, request: &str, code: &str) {
        let answer = self.ask(request).await;
        assert_eq!(
            answer.element("Code").as_deref(),
            Some(code),
            "{request}: {}",
            answer.text()
        );
    }

    /// The credentials that a request answers.
    pub async fn gets(&self, request: &str) -> Self {
        Self::answered(self.at, &self.does(request).await)
    }

    /// Makes a user with these statements, if there are any.
    pub async fn user(&self, name: &str, statements: &[Value]) -> Self {
        self.does(&format!("CreateUser UserName={name}")).await;
        if !statements.is_empty() {
            let document = policy(statements);
            self.does(&format!(
                "PutUserPolicy UserName={name} PolicyName=own PolicyDocument={document}"
            ))
            .await;
        }
        self.gets(&format!("CreateAccessKey UserName={name}")).await
    }

    /// Makes a role that may do everything, with this statement as its trust; answers its ARN.
    async fn role(&self, name: &str, trust: Value) -> String {
        let trust = policy(&[trust]);
        let made = self
            .does(&format!(
                "CreateRole RoleName={name} AssumeRolePolicyDocument={trust}"
            ))
            .await;
        self.does(&format!(
            "AttachRolePolicy RoleName={name} PolicyArn={ADMINISTRATOR}"
        ))
        .await;
        made.element("Arn").expect("an ARN")
    }

    /// The status of a PUT in S3.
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

fn provided(mut statement: Value, equal: Value) -> Value {
    statement["Condition"]["StringEquals"] = equal;
    statement
}

fn policy(statements: &[Value]) -> String {
    json!({"Version": "2012-10-17", "Statement": statements}).to_string()
}

/// A gateway with the bucket `cellar`, and its root.
async fn start() -> (Gateway, Keys) {
    let gateway = Gateway::start_upgraded().await;
    let root = Keys::root(&gateway);
    assert_eq!(root.put("/cellar").await, 200);
    (gateway, root)
}

/// Another gateway of the same cluster, with this secret for the root.
async fn beside(gateway: &Gateway, root_secret: &str) -> Gateway {
    let cluster = (gateway.agents.clone(), gateway.metad.clone());
    Gateway::start_in(cluster, Kek::new(&[7; 32]), "127.0.0.1:0", |it| {
        let mut keys = it.root.get().clone();
        keys.secret_key = root_secret.to_owned().into();
        it.root.replace(keys);
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_right_is_gone_for_writes_at_once_at_every_gateway_however_it_is_taken() {
    let (gateway, root) = start().await;
    let other = beside(&gateway, SECRET_KEY).await;
    let ann = root.user("ann", &[]).await.at(other.s3);
    let (writes, reads) = (policy(&[allow("s3:*", "*")]), policy(&[allow("s3:Get*", "*")]));
    let denies = writes.replace("Allow", "Deny");
    let (arn, key) = (
        format!("PolicyArn={FIRST}:policy/p"),
        format!("UserName=ann AccessKeyId={}", ann.access),
    );
    let join = "AddUserToGroup GroupName=g UserName=ann".to_owned();
    let attach = format!("AttachGroupPolicy GroupName=g {arn}");
    root.does("CreateGroup GroupName=g").await;
    root.does(&format!("CreatePolicy PolicyName=p PolicyDocument={writes}"))
        .await;
    root.does(&join).await;
    root.does(&attach).await;
    for (take, give) in [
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
        assert_eq!(ann.put("/cellar/key").await, 200, "before {take}");
        let actor = other.store.user(&ann.access).await.expect("a user").actor();
        root.does(&take).await;
        assert_eq!(ann.put("/cellar/key").await, 403, "after {take}");
        // However long that took: it is the command that refuses.
        let made = other.store.create_bucket(actor, "late", "", BucketAccess::default()).await;
        assert_eq!(made, Err(Error::StaleSettings), "{take}");
        root.at(other.s3).does(&give).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delegate_stays_within_its_paths_policies_and_boundary() {
    let (_gateway, root) = start().await;
    let (team, s3) = (
        format!("{FIRST}:user/team/*"),
        "arn:aws:iam::aws:policy/AmazonS3FullAccess",
    );
    let bounded = |action| provided(allow(action, &team), json!({"iam:PermissionsBoundary": s3}));
    let rights = [
        bounded("iam:CreateUser"),
        bounded("iam:CreateAccessKey"),
        bounded("iam:PutUserPermissionsBoundary"),
        provided(
            allow("iam:AttachUserPolicy", &team),
            json!({"iam:PolicyARN": ADMINISTRATOR}),
        ),
        allow("iam:UpdateUser", &team),
        allow("iam:GetUser", "arn:aws:iam::*:user/${aws:username}"),
    ];
    let lead = root.user("lead", &rights).await;
    root.does("CreateUser UserName=free Path=/team/").await;
    let boundary = format!("PermissionsBoundary={s3}");
    lead.does(&format!("CreateUser UserName=bob Path=/team/ {boundary}"))
        .await;
    lead.does(&format!(
        "AttachUserPolicy UserName=BOB PolicyArn={ADMINISTRATOR}"
    ))
    .await;
    assert_eq!(lead.does("GetUser").await.elements("UserName"), ["lead"]);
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
        lead.fails(request, "AccessDenied").await;
    }
    let bob = lead.gets("CreateAccessKey UserName=bob").await;
    assert_eq!(bob.put("/cellar/key").await, 200);
    bob.fails("ListUsers", "AccessDenied").await;
    root.does("DeleteUserPermissionsBoundary UserName=bob").await;
    bob.does("ListUsers").await;
    root.does("AttachUserPolicy UserName=bob PolicyArn=arn:aws:iam::aws:policy/AWSDenyAll")
        .await;
    bob.fails("ListUsers", "AccessDenied").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_cannot_be_done_is_refused_with_amazons_codes() {
    let (gateway, root) = start().await;
    let ann = root.user("ann", &[]).await;
    root.does("CreateAccessKey UserName=ann").await;
    root.does("CreateUser UserName=bob").await;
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
            &format!("AttachUserPolicy UserName=ann PolicyArn={FIRST}:policy/p"),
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
        root.fails(request, code).await;
    }
    root.ask("GetCredentialReport").await.expect(501);
    Keys::new(&gateway, "nobody", SECRET)
        .fails("ListUsers", "InvalidClientTokenId")
        .await;
    Keys::new(&gateway, ACCESS_KEY, SECRET)
        .fails("ListUsers", "SignatureDoesNotMatch")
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
async fn changes_of_one_user_at_the_same_time_all_count() {
    let (_gateway, root) = start().await;
    let ann = root.user("ann", &[allow("iam:*", "*")]).await;
    let requests: Vec<_> = (0..10)
        .map(|it| format!("TagUser UserName=ann Tags.member.1.Key={it}"))
        .collect();
    futures::future::join_all(requests.iter().map(|request| ann.does(request))).await;
    assert_eq!(
        ann.does("ListUserTags UserName=ann").await.elements("Key").len(),
        10
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_accounts_users_are_listed_by_name_whatever_its_case() {
    let gateway = Gateway::start_upgraded().await;
    account(&gateway, "acme").await;
    let root = Keys::new(&gateway, "acme", SECRET);
    for name in ["cy", "Bob", "ann"] {
        root.does(&format!("CreateUser UserName={name}")).await;
    }
    assert_eq!(
        root.does("ListUsers").await.elements("UserName"),
        ["ann", "Bob", "cy"]
    );
}
