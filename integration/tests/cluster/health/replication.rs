//! The advice for a bucket whose replication is first delayed and then rejected by its destination.

use anyhow::ensure;
use ullage_integration::admin_json::Admin;
use ullage_integration::http1::Body;
use ullage_integration::s3::{Request, S3};
use ullage_integration::settle;
use ullage_integration::standalone::{Options, Standalone};
use ullage_metad_health::commands;
use ullage_model::health::Code;

use super::advice;
use crate::controls::has_line;

/// Both stores have this bucket.
const BUCKET: &str = "replicated";
const VERSIONING: &str = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";

async fn configure(s3: &S3, resource: &str, document: &str) -> anyhow::Result<()> {
    let query = [(resource, "")];
    let request = Request::object("PUT", BUCKET, "").query(&query);
    let response = s3.send(&request, Body::Bytes(document.as_bytes())).await?;
    response.expect(200).map(drop)
}

async fn replicate_into_class(s3: &S3, class: &str) -> anyhow::Result<()> {
    let rules = format!(
        "<ReplicationConfiguration><Role/><Rule><Prefix/><Status>Enabled</Status><Destination><Bucket>arn:aws:s3:::far</Bucket>\
         <StorageClass>{class}</StorageClass></Destination></Rule></ReplicationConfiguration>"
    );
    configure(s3, "replication", &rules).await
}

#[tokio::test(flavor = "multi_thread")]
async fn advice_shows_why_replication_fails_and_sends_the_rejected_version_again() -> anyhow::Result<()> {
    let source = Standalone::start(Options::single()).await?;
    let destination = Standalone::start(Options::single()).await?;
    let (admin, s3, replicas) = (Admin::for_standalone(&source)?, source.s3()?, destination.s3()?);
    s3.create_bucket(BUCKET).await?;
    replicas.create_bucket(BUCKET).await?;
    let (keys, secret) = (destination.credentials()?, tempfile::NamedTempFile::new()?);
    std::fs::write(&secret, &keys.secret_key)?;
    admin.run(&[
        "target",
        "add",
        "s3",
        "far",
        &format!("http://{}", destination.s3_address()),
        &format!("--bucket={BUCKET}"),
        &format!("--access-key={}", keys.access_key),
        &format!("--secret-file={}", secret.path().display()),
    ])?;
    configure(&s3, "versioning", VERSIONING).await?;
    replicate_into_class(&s3, "UNKNOWN").await?;
    s3.put(BUCKET, "photo", Body::Bytes(b"data")).await?;

    let targets = advice::run(&admin, Code::DeliveryFailing, commands::TARGETS, &[]).await?;
    has_line(&targets, &[":far", "versioning is not enabled"])?;
    configure(&replicas, "versioning", VERSIONING).await?;

    let status = advice::run(&admin, Code::ReplicationFailed, commands::REPLICATION_STATUS, &[]).await?;
    ensure!(status.contains(&format!("{BUCKET}/photo")), "{status}");
    replicate_into_class(&s3, "STANDARD").await?;
    advice::run(&admin, Code::ReplicationFailed, commands::RESYNC, &[]).await?;
    settle::until(settle::deadline(), async || {
        replicas.get(BUCKET, "photo").await?.expect(200)?;
        let status = admin.status()?;
        ensure!(status.finding("replication_failed").is_none(), "{status:?}");
        Ok(())
    })
    .await
}
