//! Compares the decisions of a real MinIO with those of Ullage.

use serde_json::{Value, json};
use ullage_integration::standalone::{Options, Standalone};

use super::{Plan, SECRET, allowed, client, create_buckets, write_export};
use crate::other_stores::mc::Mc;
use crate::other_stores::minio::{ACCESS_KEY, Minio};

const BUCKETS: &[&str] = &["photos", "home", "app-logs"];
const TAGGED_UPLOAD: &str = "PUT photos/new x-amz-tagging=a=b";
const LIST_VERSIONS: &str = "GET photos?versions";
const REQUESTS: &[&str] = &[
    "GET photos/key",
    "GET photos/key?versionId=null",
    "GET photos/key?acl",
    "GET photos/key?attributes x-amz-object-attributes=ETag",
    "GET photos/key?tagging",
    "GET photos/key?tagging&versionId=null",
    "PUT photos/key?tagging",
    "PUT photos/key?tagging&versionId=null",
    "DELETE photos/key?tagging&versionId=null",
    "PUT photos/new",
    "PUT photos/new x-amz-acl=private",
    TAGGED_UPLOAD,
    "PUT photos/new x-amz-copy-source=home/key",
    "PUT photos/old-logs",
    "POST photos/new?uploads",
    "DELETE photos/new",
    "DELETE photos/new?versionId=null",
    "GET photos",
    LIST_VERSIONS,
    "GET photos?uploads",
    "GET photos?location",
    "GET photos?acl",
    "GET photos?policy",
    "DELETE photos?policy",
    "GET photos?lifecycle",
    "DELETE photos?lifecycle",
    "PUT photos?tagging",
    "PUT photos x-amz-acl=private",
    "DELETE photos",
    "GET home",
    "GET home/key",
    "GET home?prefix=ann+ci@example.com/",
    "GET home?prefix=inherits/",
    "PUT home/ann+ci@example.com/new",
    "PUT home/inherits/new",
    "GET app-logs",
    "GET app-logs/key",
];

pub fn statement(effect: &str, actions: &str, resource: &str) -> Value {
    let actions = Vec::from_iter(actions.split(' ').map(|name| format!("s3:{name}")));
    json!({"Effect": effect, "Action": actions, "Resource": [format!("arn:aws:s3:::{resource}")]})
}

pub fn when(mut statement: Value, operator: &str, key: &str, value: &str) -> Value {
    statement["Condition"] = json!({operator: {key: [value]}});
    statement
}

/// Returns the policies of service accounts of the root user, by access key.
fn policies() -> Vec<(&'static str, Vec<Value>)> {
    let allow = |actions, resource| statement("Allow", actions, resource);
    let deny = |actions, resource| statement("Deny", actions, resource);
    let all = || allow("*", "*");
    vec![
        ("objects-pattern", vec![allow("*", "photos/*")]),
        ("bucket-pattern", vec![allow("*", "photos")]),
        ("prefix-pattern", vec![allow("*", "photos/k*")]),
        ("suffix-pattern", vec![allow("*", "*-logs")]),
        ("inner-wildcard", vec![allow("*", "*-logs/*")]),
        ("wildcard-actions", vec![allow("Get* List*", "pho*")]),
        (
            "plain-actions",
            vec![allow("GetObject DeleteObject ListBucket PutObjectTagging", "*")],
        ),
        (
            "version-actions",
            vec![allow(
                "GetObjectVersion DeleteObjectVersion GetObjectVersionTagging",
                "*",
            )],
        ),
        ("deny-bucket", vec![all(), deny("*", "photos/*")]),
        (
            "deny-plain",
            vec![
                all(),
                deny(
                    "GetObject DeleteObject GetObjectTagging GetBucketPolicy",
                    "photos/*",
                ),
            ],
        ),
        (
            "deny-versions",
            vec![all(), deny("GetObjectVersion DeleteObjectVersion", "photos/*")],
        ),
        ("deny-list", vec![all(), deny("ListBucket", "photos/*")]),
        (
            "conditions",
            vec![
                when(allow("*", "photos/*"), "IpAddress", "aws:SourceIp", "127.0.0.0/8"),
                when(allow("*", "home/*"), "IpAddress", "aws:SourceIp", "192.0.2.0/24"),
                when(deny("PutObject", "*"), "Bool", "aws:SecureTransport", "false"),
            ],
        ),
        (
            "unknown-allow",
            vec![
                allow("GetObject", "home/*"),
                when(all(), "StringEquals", "jwt:sub", "x"),
            ],
        ),
        (
            "unknown-deny",
            vec![
                all(),
                when(deny("PutObject", "*"), "StringNotEquals", "ldap:user", "x"),
            ],
        ),
    ]
}

/// Creates the identities, and returns their access keys. Most are loaded at once, because each `mc admin` command that carries a
/// secret spends half a second on deriving keys.
fn populate(mc: &Mc) -> anyhow::Result<Vec<&'static str>> {
    const ANN: &str = "ann+ci@example.com";
    let document = |statements: &[Value]| json!({"Version": "2012-10-17", "Statement": statements});
    let home = document(&[
        statement("Allow", "PutObject", "home/${aws:username}/*"),
        when(
            statement("Allow", "ListBucket", "home"),
            "StringLike",
            "s3:prefix",
            "${aws:userid}/*",
        ),
    ]);
    let mut all = json!({"policies": {"home": home}, "group_mappings": {"staff": {"policy": "home"}}});
    let mut keys = vec!["inherits", "narrowed"];
    for (name, policy) in [
        (ANN, "readonly,diagnostics"),
        ("root", "consoleAdmin"),
        ("bob", "writeonly"),
        ("Bob", "diagnostics"),
        ("off", "readwrite"),
        ("suspended", "readwrite"),
    ] {
        all["users"][name] = json!({"secretKey": SECRET, "status": "enabled"});
        all["user_mappings"][name] = json!({"policy": policy});
        keys.push(name);
    }
    for (name, member) in [("staff", ANN), ("frozen", "suspended")] {
        all["groups"][name] = json!({"status": "enabled", "members": [member]});
    }
    let of_root = policies()
        .into_iter()
        .map(|(key, it)| (key, ACCESS_KEY, document(&it)));
    for (key, parent, policy) in of_root.chain([
        ("key-off", "root", Value::Null),
        ("parent-off", "off", Value::Null),
    ]) {
        all["svcaccts"][key] = json!({
            "parent": parent, "accessKey": key, "secretKey": SECRET, "status": "on", "claims": {}, "sessionPolicy": policy,
        });
        keys.push(key);
    }
    write_export(&mc.directory().join("initial.zip"), &all)?;
    let narrow = document(&[statement("Allow", "*", "photos/*")]);
    std::fs::write(mc.directory().join("narrow.json"), narrow.to_string())?;
    let add_key = format!("user svcacct add source {ANN} --secret-key {SECRET} --access-key");
    for line in [
        "cluster iam import source initial.zip",
        &format!("{add_key} inherits"),
        &format!("{add_key} narrowed --policy narrow.json"),
        "group disable source frozen",
        "user disable source off",
        "user svcacct disable source key-off",
    ] {
        mc.run(&format!("admin {line}"))?;
    }
    Ok(keys)
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_get_the_same_decisions_as_in_minio() -> anyhow::Result<()> {
    const TEST: &str = "keys_get_the_same_decisions_as_in_minio";
    let Some(minio) = Minio::start(TEST).await? else {
        return Ok(());
    };
    let Some(mc) = Mc::new(TEST, &minio)? else {
        return Ok(());
    };
    let store = Standalone::start(Options::single()).await?;
    create_buckets(&minio.s3, BUCKETS).await?;
    create_buckets(&store.s3()?, BUCKETS).await?;
    let keys = populate(&mc)?;
    mc.run("admin cluster iam export source --output iam.zip")?;
    let plan = Plan::create(
        mc.directory(),
        &format!("--minio-export iam.zip --minio-root-user {ACCESS_KEY} --output first"),
    )?;
    plan.apply(&store)?;
    plan.assert_notes(&[
        ("policy consoleAdmin", "admin:*, kms:*"),
        ("policy conditions-boundary", "trusted_proxies"),
        ("policy unknown-allow-boundary", "jwt:sub"),
        ("policy unknown-deny-boundary", "ldap:user"),
        ("user unknown-deny", "no access"),
        ("user suspended", "no access"),
        ("user parent-off", "parent off is disabled"),
        ("user root", "renamed"),
    ]);

    let user = |key: &str| client(store.s3_address(), key, SECRET);
    let mut differences = Vec::new();
    for key in keys {
        let mut before = allowed(&client(minio.address, key, SECRET), REQUESTS).await?;
        let has_no_access = ["Bob", "off", "suspended", "key-off", "parent-off"].contains(&key);
        assert_eq!(before.is_empty(), has_no_access, "{key}: {before:?}");
        // The documented cases in which Ullage allows less.
        before.retain(|it| {
            !matches!(
                (key, *it),
                ("unknown-deny", _) | ("bob", TAGGED_UPLOAD) | ("deny-list", LIST_VERSIONS)
            )
        });
        let after = allowed(&user(key), REQUESTS).await?;
        differences.extend(after.difference(&before).map(|it| format!("{key} gained {it}")));
        differences.extend(before.difference(&after).map(|it| format!("{key} lost {it}")));
    }
    assert!(differences.is_empty(), "{differences:#?}");
    let publish = [
        "PUT photos/new x-amz-acl=public-read",
        "PUT photos?acl x-amz-acl=public-read",
    ];
    assert!(allowed(&user("root"), &publish).await?.is_empty());

    // A later plan revokes permissions. This one also lacks the name of the root user.
    mc.run("admin policy detach source writeonly --user bob")?;
    mc.run("admin user disable source ann+ci@example.com")?;
    mc.run("admin cluster iam export source --output later.zip")?;
    let plan = Plan::create(mc.directory(), "--minio-export later.zip --output second")?;
    plan.apply(&store)?;
    plan.assert_notes(&[("user objects-pattern", "--minio-root-user")]);
    for key in ["bob", "inherits", "objects-pattern"] {
        assert!(allowed(&user(key), REQUESTS).await?.is_empty(), "{key}");
    }
    Ok(())
}
