//! Tests of individual ACL grants, and of public access blocks.

use super::{Accounts, allow};
use crate::api::access::user;
use serde_json::json;

const ALL_USERS: &str = "uri=http://acs.amazonaws.com/groups/global/AllUsers";

#[tokio::test(flavor = "multi_thread")]
async fn each_permission_allows_only_its_own_operations() {
    let accounts = Accounts::start().await;
    accounts.check("owner", "PUT /shared/k", &[], 200).await;
    let guest = format!("id=\"{}\"", accounts.guest.canonical_id());
    for target in ["/shared/k", "/shared"] {
        for permission in ["read", "write", "read-acp", "write-acp"] {
            let header = format!("x-amz-grant-{permission}");
            let grant = [(header.as_str(), guest.as_str())];
            accounts
                .check("owner", &format!("PUT {target}?acl"), &grant, 200)
                .await;
            let status = |is_granted| if is_granted { 200 } else { 403 };
            accounts
                .check(
                    "guest",
                    &format!("GET {target}"),
                    &[],
                    status(permission == "read"),
                )
                .await;
            accounts
                .check(
                    "guest",
                    &format!("GET {target}?acl"),
                    &[],
                    status(permission == "read-acp"),
                )
                .await;
            accounts
                .check(
                    "guest",
                    &format!("PUT {target}?acl"),
                    &grant,
                    status(permission == "write-acp"),
                )
                .await;
            accounts
                .check(
                    "guest",
                    "PUT /shared/k",
                    &[],
                    status((target, permission) == ("/shared", "write")),
                )
                .await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn returned_acl_is_accepted_as_input() {
    let accounts = Accounts::start().await;
    let both = format!("emailAddress=\"guest@example.com\", {ALL_USERS}");
    accounts
        .check("owner", "PUT /shared/k", &[("x-amz-grant-read", &both)], 200)
        .await;
    let acl = accounts.check("owner", "GET /shared/k?acl", &[], 200).await;
    assert_eq!(
        acl.elements("ID"),
        [accounts.owner.canonical_id(), accounts.guest.canonical_id()]
    );
    assert_eq!(acl.elements("Permission"), ["READ", "READ"]);
    accounts
        .check("owner", "PUT /shared/k?acl", &[("x-amz-acl", "private")], 200)
        .await;
    accounts.check("anonymous", "GET /shared/k", &[], 403).await;
    for target in ["/shared/k", "/shared"] {
        accounts
            .send("owner", &format!("PUT {target}?acl"), &[], &acl.text())
            .await
            .expect(200);
        assert_eq!(
            accounts
                .check("owner", &format!("GET {target}?acl"), &[], 200)
                .await
                .text(),
            acl.text()
        );
        accounts
            .check("anonymous", &format!("GET {target}"), &[], 200)
            .await;
    }
    for (from, to, status, code) in [
        (
            accounts.owner.canonical_id(),
            accounts.guest.canonical_id(),
            403,
            "AccessDenied",
        ),
        (
            accounts.guest.canonical_id(),
            format!("{:064x}", 77),
            400,
            "InvalidArgument",
        ),
        ("READ".into(), "LOOK".into(), 400, "MalformedACLError"),
        ("AllUsers".into(), "Friends".into(), 400, "InvalidArgument"),
    ] {
        accounts
            .send("owner", "PUT /shared?acl", &[], &acl.text().replace(&from, &to))
            .await
            .expect_error(status, code);
    }
    for (canned, grantees, code) in [
        (
            "",
            "emailAddress=nobody@example.com",
            "UnresolvableGrantByEmailAddress",
        ),
        ("", "guest", "InvalidArgument"),
        ("", &"id=a,".repeat(101), "MalformedACLError"),
        ("private", ALL_USERS, "InvalidRequest"),
    ] {
        accounts
            .send(
                "owner",
                "PUT /shared?acl",
                &[("x-amz-acl", canned), ("x-amz-grant-read", grantees)],
                "",
            )
            .await
            .expect_error(400, code);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn user_of_first_account_can_be_grantee() {
    let accounts = Accounts::start().await;
    for name in ["anna", "bert"] {
        user(&accounts.gateway, name, json!("none")).await;
    }
    let id = accounts
        .check("anna", "GET /", &[], 200)
        .await
        .element("ID")
        .expect("missing owner ID");
    accounts
        .check(
            "root",
            "PUT /first",
            &[("x-amz-grant-read", &format!("id={id}"))],
            200,
        )
        .await;
    accounts.check("anna", "GET /first", &[], 200).await;
    accounts.check("bert", "GET /first", &[], 403).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn writer_allowed_by_bucket_acl_can_set_acl_of_new_object() {
    let accounts = Accounts::start().await;
    accounts
        .check("root", "PUT /drop", &[("x-amz-acl", "public-read-write")], 200)
        .await;
    let public = [("x-amz-acl", "public-read"), ("x-amz-tagging", "a=b")];
    accounts.check("anonymous", "PUT /drop/k", &public, 200).await;
    accounts.check("anonymous", "GET /drop/k", &[], 200).await;
    accounts.check("anonymous", "PUT /drop/k?acl", &public, 403).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn account_public_access_block_applies_to_all_its_buckets() {
    let accounts = Accounts::start().await;
    let number = accounts.owner.to_string();
    let control = async |caller: &str, method: &str, body: &str| {
        let request = format!("{method} /v20180820/configuration/publicAccessBlock");
        accounts
            .send(caller, &request, &[("x-amz-account-id", &number)], body)
            .await
    };
    let set = async |name: &str| {
        let document =
            format!("<PublicAccessBlockConfiguration><{name}>true</{name}></PublicAccessBlockConfiguration>");
        control("guest", "PUT", &document).await.expect(403);
        control("owner", "PUT", &document).await.expect(200);
        assert_eq!(control("owner", "GET", "").await.elements(name), ["true"]);
    };
    let both = format!("id={},{ALL_USERS}", accounts.guest.canonical_id());
    let public = [("x-amz-grant-read", both.as_str())];
    accounts.check("owner", "PUT /shared/k", &public, 200).await;
    set("BlockPublicAcls").await;
    for request in [
        "PUT /new",
        "PUT /shared?acl",
        "PUT /shared/k",
        "PUT /shared/k?acl",
    ] {
        accounts.check("owner", request, &public, 403).await;
    }
    accounts.check("guest", "PUT /new", &public, 200).await;
    accounts.check("anonymous", "GET /shared/k", &[], 200).await;
    set("IgnorePublicAcls").await;
    accounts.check("anonymous", "GET /shared/k", &[], 403).await;
    accounts.check("guest", "GET /shared/k", &[], 200).await;
    set("BlockPublicPolicy").await;
    for (key, value, status) in [
        ("aws:PrincipalAccount", number.as_str(), 204),
        ("aws:PrincipalAccount", "anonymous", 403),
        ("aws:ResourceAccount", &number, 403),
    ] {
        let mut statement = allow("*");
        statement["Condition"] = json!({"StringEquals": {key: value}});
        accounts.put_policy("shared", statement).await.expect(status);
    }
    set("RestrictPublicBuckets").await;
    accounts.put_policy("shared", allow("*")).await.expect(204);
    for (caller, status) in [("owner-plain", 200), ("guest", 403), ("anonymous", 403)] {
        accounts.check(caller, "GET /shared", &[], status).await;
    }
    control("owner", "DELETE", "").await.expect(204);
    control("owner", "GET", "")
        .await
        .expect_error(404, "NoSuchPublicAccessBlockConfiguration");
    accounts.check("anonymous", "GET /shared", &[], 200).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn upload_listings_show_initiator_and_future_owner() {
    let accounts = Accounts::start().await;
    for (bucket, ownership, owner) in [
        ("writer", "ObjectWriter", "guest"),
        ("preferred", "BucketOwnerPreferred", "owner"),
        ("enforced", "BucketOwnerEnforced", "owner"),
    ] {
        let ownership = [("x-amz-object-ownership", ownership)];
        accounts
            .check("owner", &format!("PUT /{bucket}"), &ownership, 200)
            .await;
        accounts.put_policy(bucket, allow("*")).await.expect(204);
        let acl = [("x-amz-acl", "bucket-owner-full-control")];
        let initiated = accounts
            .check("guest", &format!("POST /{bucket}/k?uploads"), &acl, 200)
            .await;
        let id = initiated.element("UploadId").unwrap();
        for request in [
            format!("GET /{bucket}?uploads"),
            format!("GET /{bucket}/k?uploadId={id}"),
        ] {
            let listed = accounts.check("guest", &request, &[], 200).await;
            assert_eq!(listed.elements("DisplayName"), ["guest", owner], "{request}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bucket_with_acls_disabled_accepts_private_acl_only_from_own_account() {
    let accounts = Accounts::start().await;
    let ownership = [("x-amz-object-ownership", "BucketOwnerEnforced")];
    accounts.check("owner", "PUT /enforced", &ownership, 200).await;
    accounts.put_policy("enforced", allow("*")).await.expect(204);
    let private = [("x-amz-acl", "private")];
    for request in ["PUT /enforced/k", "POST /enforced/k?uploads"] {
        accounts.check("owner-admin", request, &private, 200).await;
        accounts
            .send("guest", request, &private, "")
            .await
            .expect_error(400, "AccessControlListNotSupported");
    }
}
