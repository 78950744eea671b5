//! Tests `ullage admin backup s3://… --keep N` in versioned and locked buckets.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use http::Method;
use serde_json::{Value, json};
use ullage_integration::daemon::{output_within, ullage};
use ullage_integration::http1::Body;
use ullage_integration::s3::{Request, content_md5, elements};
use ullage_integration::standalone::{Options, Standalone};

use super::minio::{ACCESS_KEY, BUCKET, Minio, SECRET_KEY};
use super::proxy::Proxy;

struct Stores {
    source: Standalone,
    minio: Minio,
    cluster: String,
}

impl Stores {
    async fn start(test: &str) -> anyhow::Result<Option<Self>> {
        let Some(minio) = Minio::start(test).await? else {
            return Ok(None);
        };
        let mut stores = Self {
            source: Standalone::start(Options::single()).await?,
            minio,
            cluster: String::new(),
        };
        let first = stores.backup(stores.minio.address, &format!("{BUCKET}/elsewhere"))?;
        stores.cluster = first["cluster"]
            .as_str()
            .context("the output has no cluster ID")?
            .to_owned();
        Ok(Some(stores))
    }

    /// Creates a backup with `--keep 2`.
    fn backup(&self, endpoint: SocketAddr, destination: &str) -> anyhow::Result<Value> {
        let mut command = ullage(&[])?;
        command
            .args(["admin", "--json", "--data"])
            .arg(self.source.data());
        command.args(["backup", &format!("s3://{destination}"), "--keep", "2"]);
        command.env("AWS_ENDPOINT_URL", format!("http://{endpoint}"));
        command.envs([
            ("AWS_ACCESS_KEY_ID", ACCESS_KEY),
            ("AWS_SECRET_ACCESS_KEY", SECRET_KEY),
        ]);
        let output = output_within(&mut command, Duration::from_secs(120))?;
        ensure!(output.status.success(), "{output:?}");
        Ok(serde_json::from_slice(&output.stdout)?)
    }

    fn name(&self, year: u32) -> String {
        format!("ullage-{}-{year}0101T000000Z.ullage-backup", self.cluster)
    }

    async fn put_old(&self, bucket: &str, year: u32, lock: &[(&str, &str)]) -> anyhow::Result<()> {
        let (name, md5) = (self.name(year), content_md5(b"old"));
        let headers = [&[("content-md5", md5.as_str())], lock].concat();
        let request = Request::object("PUT", bucket, &name).headers(&headers);
        self.minio
            .s3
            .send(&request, Body::Bytes(b"old"))
            .await?
            .expect(200)?;
        Ok(())
    }

    /// Returns the number of versions and delete markers of each year's backup.
    async fn versions<const N: usize>(&self, bucket: &str, years: [u32; N]) -> anyhow::Result<[usize; N]> {
        let request = Request::object("GET", bucket, "").query(&[("versions", "")]);
        let listing = self.minio.s3.send(&request, Body::Empty).await?.expect(200)?;
        let keys = elements(&listing.body, "Key");
        Ok(years.map(|year| keys.iter().filter(|key| **key == self.name(year)).count()))
    }

    fn reason(&self, result: &Value, year: u32) -> String {
        result["retained"][self.name(year)].to_string()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn keep_deletes_versions_and_reports_locked_backups() -> anyhow::Result<()> {
    let Some(stores) = Stores::start("keep_deletes_versions_and_reports_locked_backups").await? else {
        return Ok(());
    };
    let retention = [
        ("x-amz-object-lock-mode", "GOVERNANCE"),
        ("x-amz-object-lock-retain-until-date", "2100-01-01T00:00:00Z"),
    ];
    stores.put_old(BUCKET, 2010, &retention).await?;
    stores
        .put_old(BUCKET, 2011, &[("x-amz-object-lock-legal-hold", "ON")])
        .await?;
    for year in [2012, 2013, 2013, 2014, 2015] {
        stores.put_old(BUCKET, year, &[]).await?;
    }
    // The 2015 backup is hidden by a delete marker. It must not displace the 2014 backup, and is too new to
    // be purged.
    for year in [2012, 2015] {
        stores.minio.s3.delete(BUCKET, &stores.name(year)).await?;
    }
    let result = stores.backup(stores.minio.address, BUCKET)?;
    assert_eq!(result["deleted"], json!([stores.name(2012), stores.name(2013)]));
    assert!(
        stores
            .reason(&result, 2010)
            .contains("retention until 2100-01-01"),
        "{result}"
    );
    assert!(stores.reason(&result, 2011).contains("legal hold"), "{result}");
    let years = [2010, 2011, 2012, 2013, 2014, 2015];
    assert_eq!(stores.versions(BUCKET, years).await?, [2, 2, 0, 0, 1, 2]);

    // Deleting locked backups is retried, without adding more delete markers.
    let result = stores.backup(stores.minio.address, BUCKET)?;
    assert!(stores.reason(&result, 2010).contains("retention"), "{result}");
    assert_eq!(stores.versions(BUCKET, [2010, 2011]).await?, [2, 2]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn keep_works_without_permissions_for_versions() -> anyhow::Result<()> {
    let Some(stores) = Stores::start("keep_works_without_permissions_for_versions").await? else {
        return Ok(());
    };
    stores.minio.s3.create_bucket("plain").await?;
    for (method, parameter, permission, year) in [
        (Method::GET, "versions", "s3:ListBucketVersions", 2010),
        (Method::DELETE, "versionId", "s3:DeleteObjectVersion", 2012),
    ] {
        let proxy = Proxy::start(stores.minio.address, move |request| {
            let is_denied =
                request.method() == method && request.uri().to_string().contains(&format!("?{parameter}="));
            is_denied.then_some((403, "AccessDenied"))
        })
        .await?;
        for bucket in ["plain", BUCKET] {
            stores.put_old(bucket, year, &[]).await?;
            stores.put_old(bucket, year + 1, &[]).await?;
        }
        let result = stores.backup(proxy.address, "plain")?;
        assert!(result["retained"].is_null(), "{result}");
        assert_eq!(stores.versions("plain", [year]).await?, [0]);

        let result = stores.backup(proxy.address, BUCKET)?;
        assert_eq!(result["deleted"], json!([]));
        assert!(stores.reason(&result, year).contains(permission), "{result}");
        assert_eq!(
            stores.versions(BUCKET, [year]).await?,
            [2],
            "expected a version and its delete marker"
        );
    }
    Ok(())
}
