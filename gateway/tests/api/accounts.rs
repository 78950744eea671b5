//! Tests of ownership and access across several accounts. This file contains the shared helpers.

mod acls;
mod matrix;
mod ownership;
mod policies;

use crate::api::Gateway;
use crate::api::access::send_as;
use crate::api::client::TestResponse;
use serde_json::{Value, json};
use ullage_model::ids::AccountId;
use ullage_s3_protocol::checksum::{Checksum, ChecksumAlgorithm};

/// The accounts `owner` and `guest`. Each has a root user with the account's name, a user `…-admin` who may
/// perform all S3 actions, and a user `…-plain` without any policy. The bucket `shared` belongs to `owner`.
struct Accounts {
    gateway: Gateway,
    owner: AccountId,
    guest: AccountId,
}

impl Accounts {
    async fn start() -> Self {
        let gateway = Gateway::start().await;
        let (owner, guest) = (account(&gateway, "owner").await, account(&gateway, "guest").await);
        let accounts = Self {
            gateway,
            owner,
            guest,
        };
        accounts.check("owner", "PUT /shared", &[], 200).await;
        accounts
    }

    /// `request` is a method and a target, separated by a space.
    async fn send(&self, caller: &str, request: &str, headers: &[(&str, &str)], body: &str) -> TestResponse {
        let (method, target) = request
            .split_once(' ')
            .expect("the request should be a method and a target");
        let sum = Checksum::of(ChecksumAlgorithm::Md5, body.as_bytes()).to_base64();
        let headers = [headers, &[("content-md5", sum.as_str())]].concat();
        send_as(&self.gateway, caller, method, target, &headers, body).await
    }

    async fn check(
        &self,
        caller: &str,
        request: &str,
        headers: &[(&str, &str)],
        status: u16,
    ) -> TestResponse {
        let response = self.send(caller, request, headers, "").await;
        assert_eq!(
            response.status,
            status,
            "{caller}: {request} {headers:?}: {}",
            response.text()
        );
        response
    }

    async fn put_policy(&self, bucket: &str, statements: Value) -> TestResponse {
        let policy = json!({"Version": "2012-10-17", "Statement": statements});
        self.send("root", &format!("PUT /{bucket}?policy"), &[], &policy.to_string())
            .await
    }

    /// Allows the guest account to perform all actions on `shared`.
    async fn grant_guest_access(&self) {
        self.put_policy("shared", allow(&self.guest.to_string()))
            .await
            .expect(204);
    }
}

/// Returns a statement that allows `principal` to perform all actions.
fn allow(principal: &str) -> Value {
    json!({"Effect": "Allow", "Principal": {"AWS": principal}, "Action": "s3:*", "Resource": "*"})
}

async fn account(gateway: &Gateway, name: &str) -> AccountId {
    let admin = gateway.admin_client();
    let post = async |path, new: Value| {
        admin
            .send("POST", path, &[], new.to_string().as_bytes())
            .await
            .expect(200)
            .json()
    };
    let email = format!("{name}@example.com");
    let created = post(
        "/v1/accounts",
        json!({"name": name, "email": email, "access_key": name, "secret_key": "long enough"}),
    )
    .await;
    for (user, policy) in [("admin", "readwrite"), ("plain", "none")] {
        let key = format!("{name}-{user}");
        post("/v1/users", json!({"account": name, "name": user, "access_key": key, "secret_key": "long enough", "policy": policy})).await;
    }
    created["account"]
        .as_str()
        .and_then(AccountId::parse)
        .expect("missing account ID")
}
