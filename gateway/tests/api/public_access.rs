//! Tests for Block Public Access, which overrides ACLs and policies, and for the ACLs of individual versions.

use super::Gateway;
use super::access::{root, send_as, user};
use serde_json::json;

const POLICY: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*",
    "Action":"s3:GetObject","Resource":"arn:aws:s3:::open/policy/*"}]}"#;

/// Like `POLICY`, but restricted to one source address, so it is not public.
const SOURCE_IP_POLICY: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*",
    "Action":"s3:GetObject","Resource":"arn:aws:s3:::open/policy/*",
    "Condition":{"IpAddress":{"aws:SourceIp":"127.0.0.1/32"}}}]}"#;

const TARGET: &str = "/open?publicAccessBlock";
const PUBLIC_READ: [(&str, &str); 1] = [("x-amz-acl", "public-read")];

fn block_config(settings: &[&str]) -> String {
    let settings = settings.iter().map(|name| format!("<{name}>true</{name}>"));
    format!(
        "<PublicAccessBlockConfiguration>{}</PublicAccessBlockConfiguration>",
        settings.collect::<String>()
    )
}

/// Starts a gateway with a bucket whose ACL allows public listing. One object is publicly readable through
/// its ACL, and another through the bucket policy.
async fn start_with_public_bucket() -> Gateway {
    let gateway = Gateway::start().await;
    user(&gateway, "writer", json!("readwrite")).await;
    user(&gateway, "none", json!("none")).await;
    root(&gateway, "PUT", "/open", &PUBLIC_READ, "").await.expect(200);
    root(&gateway, "PUT", "/open/shown", &PUBLIC_READ, "x")
        .await
        .expect(200);
    root(&gateway, "PUT", "/open/policy/a", &[], "x")
        .await
        .expect(200);
    root(&gateway, "PUT", "/open?policy", &[], POLICY)
        .await
        .expect(204);
    gateway
}

/// Returns the statuses of three requests: listing the bucket, reading the object with the public ACL, and
/// reading the object that the policy makes public.
async fn read_statuses(gateway: &Gateway, caller: &str) -> [u16; 3] {
    let status = async |target| send_as(gateway, caller, "GET", target, &[], "").await.status;
    [
        status("/open").await,
        status("/open/shown").await,
        status("/open/policy/a").await,
    ]
}

async fn set_block(gateway: &Gateway, settings: &[&str]) {
    root(gateway, "PUT", TARGET, &[], &block_config(settings))
        .await
        .expect(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn ignored_acls_and_restricted_policies_grant_no_public_access() {
    let gateway = start_with_public_bucket().await;
    let absent = root(&gateway, "GET", TARGET, &[], "").await;
    absent.expect_error(404, "NoSuchPublicAccessBlockConfiguration");
    for caller in ["writer", "none", "anonymous"] {
        assert_eq!(read_statuses(&gateway, caller).await, [200; 3], "{caller}");
    }

    set_block(&gateway, &["IgnorePublicAcls"]).await;
    assert_eq!(read_statuses(&gateway, "writer").await, [200; 3]);
    for caller in ["none", "anonymous"] {
        assert_eq!(read_statuses(&gateway, caller).await, [403, 403, 200], "{caller}");
    }
    // A public ACL can still be set, and it is stored.
    root(&gateway, "PUT", "/open?acl", &PUBLIC_READ, "")
        .await
        .expect(200);
    let response = root(&gateway, "GET", "/open?acl", &[], "").await.expect(200);
    assert_eq!(response.elements("Permission"), ["FULL_CONTROL", "READ"]);

    // A public policy still grants access to authenticated users, but not to anonymous clients.
    set_block(&gateway, &["RestrictPublicBuckets"]).await;
    assert_eq!(read_statuses(&gateway, "none").await, [200; 3]);
    assert_eq!(read_statuses(&gateway, "anonymous").await, [200, 200, 403]);
    let status = root(&gateway, "GET", "/open?policyStatus", &[], "")
        .await
        .expect(200);
    assert_eq!(status.element("IsPublic").as_deref(), Some("true"));
    root(&gateway, "PUT", "/open?policy", &[], SOURCE_IP_POLICY)
        .await
        .expect(204);
    let status = root(&gateway, "GET", "/open?policyStatus", &[], "")
        .await
        .expect(200);
    assert_eq!(status.element("IsPublic").as_deref(), Some("false"));
    assert_eq!(
        read_statuses(&gateway, "anonymous").await,
        [200; 3],
        "a policy for one source address is not public, so it must still apply"
    );
    root(&gateway, "PUT", "/open?policy", &[], POLICY)
        .await
        .expect(204);

    // Ownership controls and Block Public Access settings do not overwrite each other.
    set_block(&gateway, &["IgnorePublicAcls", "RestrictPublicBuckets"]).await;
    root(&gateway, "DELETE", "/open?ownershipControls", &[], "")
        .await
        .expect(204);
    root(&gateway, "PUT", "/open?acl", &PUBLIC_READ, "")
        .await
        .expect(200);
    assert_eq!(read_statuses(&gateway, "anonymous").await, [403; 3]);
    let response = root(&gateway, "GET", TARGET, &[], "").await.expect(200);
    let flags = [
        "BlockPublicAcls",
        "IgnorePublicAcls",
        "BlockPublicPolicy",
        "RestrictPublicBuckets",
    ]
    .map(|name| response.element(name).unwrap_or_default());
    assert_eq!(flags, ["false", "true", "false", "true"], "{}", response.text());

    root(&gateway, "DELETE", TARGET, &[], "").await.expect(204);
    assert_eq!(read_statuses(&gateway, "anonymous").await, [200; 3]);
    gateway.metad.check_invariants();
}

#[tokio::test(flavor = "multi_thread")]
async fn blocked_public_acls_and_policies_are_rejected() {
    let gateway = start_with_public_bucket().await;
    let put = async |target: &str, headers: &[(&str, &str)], body: &str| {
        root(&gateway, "PUT", target, headers, body).await
    };
    let public = root(&gateway, "GET", "/open/shown?acl", &[], "")
        .await
        .expect(200)
        .text();
    set_block(&gateway, &["BlockPublicAcls"]).await;
    let copy = [PUBLIC_READ[0], ("x-amz-copy-source", "/open/shown")];
    for (target, headers, body) in [
        ("/open?acl", &PUBLIC_READ[..], ""),
        ("/open?acl", &[("x-amz-acl", "authenticated-read")], ""),
        ("/open?acl", &[], public.as_str()),
        ("/open/shown?acl", &PUBLIC_READ[..], ""),
        ("/open/shown?acl", &[], public.as_str()),
        ("/open/new", &PUBLIC_READ[..], "x"),
        ("/open/new", &copy[..], ""),
        ("/open/shown", &[("x-amz-acl", "public-read-write")], "y"),
    ] {
        put(target, headers, body).await.expect_error(403, "AccessDenied");
    }
    root(&gateway, "POST", "/open/new?uploads", &PUBLIC_READ, "")
        .await
        .expect_error(403, "AccessDenied");
    put("/open/new", &[], "x").await.expect(200);
    put("/open/new?acl", &[("x-amz-acl", "private")], "")
        .await
        .expect(200);
    put("/open/new", &[("x-amz-acl", "bucket-owner-full-control")], "x")
        .await
        .expect(200);
    assert_eq!(
        read_statuses(&gateway, "anonymous").await,
        [200; 3],
        "existing ACLs must still apply"
    );
    put("/open?policy", &[], POLICY).await.expect(204);

    set_block(&gateway, &["BlockPublicPolicy"]).await;
    put("/open?acl", &PUBLIC_READ, "").await.expect(200);
    put("/open?policy", &[], POLICY)
        .await
        .expect_error(403, "AccessDenied");
    assert_eq!(read_statuses(&gateway, "anonymous").await, [200; 3]);
    put("/open?policy", &[], SOURCE_IP_POLICY).await.expect(204);
    put("/open?policy", &[], POLICY)
        .await
        .expect_error(403, "AccessDenied");
    put(TARGET, &[], "<PublicAccessBlockConfiguration>")
        .await
        .expect_error(400, "MalformedXML");
    put("/none-such?publicAccessBlock", &[], &block_config(&[]))
        .await
        .expect_error(404, "NoSuchBucket");

    // Reading or changing the settings requires permission.
    for (method, body) in [("GET", ""), ("PUT", block_config(&[]).as_str()), ("DELETE", "")] {
        for caller in ["none", "anonymous"] {
            let rejected = send_as(&gateway, caller, method, TARGET, &[], body).await;
            rejected.expect_error(403, "AccessDenied");
        }
    }
    let config = send_as(&gateway, "writer", "GET", TARGET, &[], "")
        .await
        .expect(200);
    assert_eq!(config.element("BlockPublicPolicy").as_deref(), Some("true"));
    send_as(&gateway, "writer", "PUT", TARGET, &[], &block_config(&[]))
        .await
        .expect(200);
    put("/open?policy", &[], POLICY).await.expect(204);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_version_has_its_own_acl() {
    let gateway = start_with_public_bucket().await;
    let versioning = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    root(&gateway, "PUT", "/open?versioning", &[], versioning)
        .await
        .expect(200);
    let mut versions = Vec::new();
    for body in ["old", "new"] {
        let stored = root(&gateway, "PUT", "/open/v", &[], body).await.expect(200);
        versions.push(
            stored
                .header("x-amz-version-id")
                .expect("missing version ID")
                .to_owned(),
        );
    }
    let (old, new) = (&versions[0], &versions[1]);
    let grant_count = async |version: &str| {
        let target = format!("/open/v?acl&versionId={version}");
        let acl = root(&gateway, "GET", &target, &[], "").await.expect(200);
        assert_eq!(acl.header("x-amz-version-id"), Some(version));
        acl.elements("Permission").len()
    };
    let target = format!("/open/v?acl&versionId={old}");
    let changed = root(&gateway, "PUT", &target, &PUBLIC_READ, "").await.expect(200);
    assert_eq!(changed.header("x-amz-version-id"), Some(old.as_str()));
    assert_eq!((grant_count(old).await, grant_count(new).await), (2, 1));
    let read = async |target: &str| {
        send_as(&gateway, "anonymous", "GET", target, &[], "")
            .await
            .status
    };
    assert_eq!(read("/open/v").await, 403);
    assert_eq!(read(&format!("/open/v?versionId={old}")).await, 200);
    assert_eq!(read(&format!("/open/v?versionId={new}")).await, 403);
    // Without a version ID, the request applies to the current version.
    root(&gateway, "PUT", "/open/v?acl", &PUBLIC_READ, "")
        .await
        .expect(200);
    assert_eq!((grant_count(old).await, grant_count(new).await), (2, 2));

    let other = format!("/open/v?acl&versionId={}", old.replace('0', "1"));
    let null = "/open/v?acl&versionId=null";
    for target in [other.as_str(), null] {
        for method in ["GET", "PUT"] {
            let absent = root(
                &gateway,
                method,
                target,
                &PUBLIC_READ[..usize::from(method == "PUT")],
                "",
            )
            .await;
            absent.expect_error(404, "NoSuchVersion");
        }
    }
    root(&gateway, "GET", "/open/v?acl&versionId=what", &[], "")
        .await
        .expect_error(400, "InvalidArgument");
    let marker = root(&gateway, "DELETE", "/open/v", &[], "").await.expect(204);
    let marker = marker
        .header("x-amz-version-id")
        .expect("missing version ID")
        .to_owned();
    let target = format!("/open/v?acl&versionId={marker}");
    root(&gateway, "GET", &target, &[], "")
        .await
        .expect_error(405, "MethodNotAllowed");
    root(&gateway, "PUT", &target, &PUBLIC_READ, "")
        .await
        .expect_error(405, "MethodNotAllowed");
    root(&gateway, "GET", "/open/v?acl", &[], "")
        .await
        .expect_error(404, "NoSuchKey");
    root(&gateway, "PUT", "/open/v?acl", &PUBLIC_READ, "")
        .await
        .expect_error(404, "NoSuchKey");
}
