//! Tests for policies: which request properties conditions can see, what denials reveal, and the limit on
//! evaluation work.

mod existence;
mod keys;
mod kms;
mod limits;
mod preconditions;

use crate::api::Gateway;
use crate::api::access::{root, send_as, user};
use crate::api::client::{Client, TestResponse};
use serde_json::{Value, json};
use ullage_s3_protocol::checksum::{Checksum, ChecksumAlgorithm};

type Headers<'a> = &'a [(&'a str, &'a str)];

/// A gateway with the bucket `vault` and the user `ann`, who has full S3 access.
struct Vault(Gateway);

impl Vault {
    async fn start() -> Self {
        let gateway = Gateway::start().await;
        root(&gateway, "PUT", "/vault", &[], "").await.expect(200);
        user(&gateway, "ann", json!("readwrite")).await;
        Self(gateway)
    }

    /// `request` is a method and a target, separated by a space.
    async fn send(&self, caller: &str, request: &str, headers: Headers<'_>, body: &str) -> TestResponse {
        let (method, target) = request.split_once(' ').unwrap();
        let md5 = Checksum::of(ChecksumAlgorithm::Md5, body.as_bytes()).to_base64();
        let headers = [headers, &[("content-md5", md5.as_str())]].concat();
        send_as(&self.0, caller, method, target, &headers, body).await
    }

    async fn check(&self, caller: &str, request: &str, headers: Headers<'_>, status: u16) -> TestResponse {
        let response = self.send(caller, request, headers, "").await;
        assert_eq!(
            response.status,
            status,
            "{caller}: {request} {headers:?}: {}",
            response.text()
        );
        response
    }

    async fn try_policy(&self, statements: Value) -> TestResponse {
        let policy = json!({"Version": "2012-10-17", "Statement": statements});
        self.send("root", "PUT /vault?policy", &[], &policy.to_string())
            .await
    }

    async fn set_policy(&self, statements: Value) {
        self.try_policy(statements).await.expect(204);
    }

    /// Sends DeleteObjects with these contents of `<Object>` elements.
    async fn delete(&self, caller: &str, headers: Headers<'_>, objects: &[String]) -> TestResponse {
        let body = format!(
            "<Delete><Object>{}</Object></Delete>",
            objects.join("</Object><Object>")
        );
        self.send(caller, "POST /vault?delete", headers, &body)
            .await
            .expect(200)
    }

    fn ann(&self) -> Client {
        Client::new(self.0.s3, "s3", "ann", "long enough")
    }
}

/// Returns a statement that applies to every principal and resource.
fn statement(effect: &str, action: &str, condition: Value) -> Value {
    json!({"Effect": effect, "Principal": "*", "Action": action, "Resource": "*", "Condition": condition})
}
