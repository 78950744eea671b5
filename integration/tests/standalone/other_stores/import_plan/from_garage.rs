//! Compares the decisions of a real Garage with those of Ullage.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;

use serde_json::json;
use ullage_integration::standalone::{Options, Standalone};

use super::{Plan, allowed, client, create_buckets};
use crate::other_stores::garage::{ACCESS_KEY, ADMIN_TOKEN, Garage, SECRET_KEY};

const REQUESTS: &[&str] = &[
    "GET photos/key",
    "GET photos",
    "GET photos?uploads",
    "GET photos?location",
    "GET photos?versioning",
    "GET photos?acl",
    "GET photos?lifecycle",
    "DELETE photos?lifecycle",
    "GET photos?cors",
    "DELETE photos?cors",
    "GET photos?website",
    "DELETE photos?website",
    "PUT photos/new",
    "PUT photos/new x-amz-acl=private",
    "PUT photos/new x-amz-copy-source=photos/key",
    "POST photos/new?uploads",
    "DELETE photos/new",
    "GET other/key",
    "PUT other/new",
];

#[tokio::test(flavor = "multi_thread")]
async fn keys_get_the_same_decisions_as_in_garage() -> anyhow::Result<()> {
    let Some(garage) = Garage::start("keys_get_the_same_decisions_as_in_garage").await? else {
        return Ok(());
    };
    let store = Standalone::start(Options::single()).await?;
    create_buckets(&garage.s3, &["photos", "other"]).await?;
    create_buckets(&store.s3()?, &["photos", "other"]).await?;
    let run = |line: &str| garage.run(&Vec::from_iter(line.split(' ')));
    // A bucket that is created through S3 has only a local alias.
    let buckets: serde_json::Value = serde_json::from_str(&run("json-api ListBuckets")?)?;
    for bucket in buckets.as_array().into_iter().flatten() {
        let alias = json!({"bucketId": bucket["id"], "globalAlias": bucket["localAliases"][0]["alias"]});
        run(&format!("json-api AddBucketAlias {alias}"))?;
    }
    let keys = [0, 1, 2, 3, 4, 5].map(|number| format!("GK{number:024}"));
    let [.., owner, expiring, expired, aliased] = &keys;
    for (key, flags) in keys.iter().zip([
        "--read",
        "--write",
        "--owner",
        "--read --write",
        "--read",
        "--read",
    ]) {
        run(&format!("key import --yes -n app {key} {SECRET_KEY}"))?;
        run(&format!("bucket allow {flags} photos --key {key}"))?;
    }
    for (key, year) in [(expiring, 2200), (expired, 2020)] {
        let update = json!({"id": key, "body": {"expiration": format!("{year}-01-01T00:00:00Z")}});
        run(&format!("json-api UpdateKey {update}"))?;
    }
    run(&format!("bucket alias photos other --local {aliased}"))?;
    run("bucket alias photos pictures")?;

    let directory = tempfile::tempdir()?;
    let plan_with = |token: &str| {
        let file = directory.path().join("token");
        std::fs::write(&file, format!("{token}\n"))?;
        std::fs::set_permissions(&file, Permissions::from_mode(0o600))?;
        Plan::create(
            directory.path(),
            &format!(
                "--garage-admin {} --garage-token-file token --output plan",
                garage.admin_address
            ),
        )
    };
    let error = plan_with("wrong").expect_err("the token is wrong").to_string();
    assert!(error.contains("check the token"), "{error}");
    let plan = plan_with(ADMIN_TOKEN)?;
    plan.apply(&store)?;
    plan.assert_notes(&[
        (&format!("user {expired}"), "expired"),
        (&format!("user {aliased}"), "local alias other"),
        (&format!("user {ACCESS_KEY}"), "create buckets"),
        ("bucket photos", "pictures"),
    ]);
    assert!(plan.document.to_string().contains("2200-01-01T00:00:00"));

    for key in keys.iter().map(String::as_str).chain([ACCESS_KEY]) {
        let mut before = allowed(&client(garage.address, key, SECRET_KEY), REQUESTS).await?;
        assert_eq!(before.is_empty(), key == expired, "{key}");
        // For this key, `other` was a name of `photos`. It must not gain access to the real `other`.
        assert!(key != aliased || before.remove("GET other/key"));
        assert_eq!(
            allowed(&client(store.s3_address(), key, SECRET_KEY), REQUESTS).await?,
            before,
            "{key}"
        );
    }
    // Garage removes only the alias if the bucket has others, so this comes last.
    for address in [garage.address, store.s3_address()] {
        for (key, count) in [(expiring, 0), (owner, 1)] {
            assert_eq!(
                allowed(&client(address, key, SECRET_KEY), &["DELETE photos"])
                    .await?
                    .len(),
                count
            );
        }
    }
    let creator = client(store.s3_address(), ACCESS_KEY, SECRET_KEY);
    assert_eq!(
        allowed(&creator, &["PUT photos", "PUT fresh"]).await?,
        ["PUT photos"].into()
    );
    Ok(())
}
