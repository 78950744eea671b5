//! The reasons for which `bucket recover` skips an object, and the documented remedy for each.

use super::bucket::mark_time;
use crate::operations::fixture::plan;
use anyhow::{Context as _, ensure};
use serde_json::Value;
use ullage_integration::admin_json::Admin;
use ullage_integration::cluster::{AgentPlan, Cluster};
use ullage_integration::content::Content;
use ullage_integration::http1::Body;
use ullage_integration::s3::{Request, S3, content_md5};
use ullage_integration::seed;

const BUCKET: &str = "cellar";
/// The objects are recovered in this order, so the last one exceeds the quota.
const KEYS: [&str; 3] = ["expired", "locked", "plain"];
const CHECKED_OUT: &str = "taken: checked_out";
const EXPIRED: &str = "expired: expired";
const LIFECYCLE: &[u8] =
    b"<LifecycleConfiguration><Rule><Filter><Prefix>expired</Prefix></Filter><Status>Enabled</Status>\
    <Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration></Rule></LifecycleConfiguration>";
const RETENTION: &[u8] =
    b"<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2100-01-01T00:00:00Z</RetainUntilDate></Retention>";

#[tokio::test(flavor = "multi_thread")]
async fn recovery_respects_locks_quotas_lifecycle_rules_and_checkouts() -> anyhow::Result<()> {
    let seed = seed::announce("recovery_respects_locks_quotas_lifecycle_rules_and_checkouts");
    let cluster = Cluster::start(plan(vec![AgentPlan::default(); 2], "")).await?;
    let (admin, s3) = (cluster.admin(0), cluster.s3(0));
    let bucket = Request::object("PUT", BUCKET, "").headers(&[("x-amz-bucket-object-lock-enabled", "true")]);
    s3.send(&bucket, Body::Empty).await?.expect(200)?;
    let content = |key: &str| Content::new(seed, key, 100_000);
    let mut versions = Vec::new();
    for key in KEYS {
        let response = s3.put(BUCKET, key, Body::Content(content(key))).await?;
        versions.push(
            response
                .head
                .header("x-amz-version-id")
                .context("no version ID")?
                .to_owned(),
        );
    }
    configure(&s3, "locked", "retention", RETENTION).await?;
    s3.put(BUCKET, "taken", Body::Content(content("taken"))).await?;
    let at = mark_time(&admin).await?;

    let directory = tempfile::tempdir()?;
    let file = directory.path().join("taken").display().to_string();
    let endpoint = format!("http://{}", s3.address());
    admin.run(&["checkout", "cellar/taken", &file, "--s3", &endpoint])?;
    delete_permanently(&s3, &versions).await?;
    configure(&s3, "", "lifecycle", LIFECYCLE).await?;
    admin.run(&["bucket", "quota", BUCKET, "--objects", "1"])?;

    let planned = [EXPIRED, "locked: recoverable", "plain: recoverable", CHECKED_OUT];
    recover(&admin, &["--at", &at, "--dry-run"], &planned)?;
    ensure!(s3.list_keys(BUCKET, "").await?.is_empty());
    recover(&admin, &["--at", &at], &[EXPIRED, "plain: rejected", CHECKED_OUT])?;
    ensure!(s3.list_keys(BUCKET, "").await? == ["locked"]);
    let query = [("versionId", versions[1].as_str())];
    let delete_locked = Request::object("DELETE", BUCKET, "locked").query(&query);
    s3.send(&delete_locked, Body::Empty).await?.expect(403)?;

    admin.run(&["bucket", "quota", BUCKET, "--none"])?;
    let delete_rule = Request::object("DELETE", BUCKET, "").query(&[("lifecycle", "")]);
    s3.send(&delete_rule, Body::Empty).await?.expect(204)?;
    recover(&admin, &["--at", &at], &[CHECKED_OUT])?;
    for key in KEYS {
        s3.check(BUCKET, key, content(key)).await?;
    }

    // The bucket is created again, without object lock.
    delete_permanently(&s3, &versions).await?;
    s3.delete(BUCKET, "").await?;
    s3.create_bucket(BUCKET).await?;
    recover(&admin, &["--at", &at], &["locked: needs_lock", CHECKED_OUT])?;
    ensure!(s3.list_keys(BUCKET, "").await? == ["expired", "plain"]);
    recover(&admin, &["--at", &at, "--to", "second"], &[CHECKED_OUT])?;
    ensure!(s3.list_keys("second", "").await? == KEYS);
    let locked = s3.get("second", "locked").await?.expect(200)?;
    ensure!(locked.head.header("x-amz-object-lock-mode") == Some("GOVERNANCE"));
    s3.check("second", "locked", content("locked")).await
}

/// Runs a recovery that skips objects, and compares its list with `expected`, which has sorted `KEY: RESULT` entries.
fn recover(admin: &Admin, options: &[&str], expected: &[&str]) -> anyhow::Result<()> {
    let output = admin.output(&[&["--json", "bucket", "recover", BUCKET], options].concat())?;
    let report: Value = serde_json::from_slice(&output.stdout).with_context(|| format!("{output:?}"))?;
    ensure!(
        report["summary"]["finished"] == true && output.status.code() == Some(1),
        "{output:?}"
    );
    let mut listed = Vec::new();
    for object in report["objects"].as_array().context("no objects")? {
        let [key, result] = ["key", "result"].map(|name| object[name].as_str().unwrap_or_default());
        listed.push(format!("{key}: {result}"));
    }
    listed.sort();
    ensure!(listed == expected, "expected {expected:?}: {report}");
    Ok(())
}

async fn configure(s3: &S3, key: &str, resource: &str, document: &[u8]) -> anyhow::Result<()> {
    let md5 = content_md5(document);
    let headers = [("content-md5", md5.as_str())];
    let query = [(resource, "")];
    let request = Request::object("PUT", BUCKET, key)
        .query(&query)
        .headers(&headers);
    s3.send(&request, Body::Bytes(document))
        .await?
        .expect(200)
        .map(drop)
}

async fn delete_permanently(s3: &S3, versions: &[String]) -> anyhow::Result<()> {
    for (key, version) in KEYS.into_iter().zip(versions) {
        let query = [("versionId", version.as_str())];
        let headers = [("x-amz-bypass-governance-retention", "true")];
        let request = Request::object("DELETE", BUCKET, key)
            .query(&query)
            .headers(&headers);
        s3.send(&request, Body::Empty).await?.expect(204)?;
    }
    Ok(())
}
