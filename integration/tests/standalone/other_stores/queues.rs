//! Tests objects and events that a target initially rejects, and the entries that are queued behind them.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::Method;
use parking_lot::Mutex;
use serde_json::Value;
use ullage_integration::admin_json::Admin;
use ullage_integration::http1::Body;
use ullage_integration::s3::{Request, S3};
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::{metrics, settle};
use ullage_s3_protocol::checksum::{Checksum, ChecksumAlgorithm};

use super::minio::{self, Minio};
use super::proxy::Proxy;

const BUCKET: &str = "source";
/// More than one page of a queue.
const MANY: usize = 270;
const TIMEOUT: Duration = Duration::from_secs(90);

/// A store with one bucket and one target, which is named `far`.
struct Source {
    store: Standalone,
    admin: Admin,
    s3: S3,
}

impl Source {
    async fn start() -> anyhow::Result<Self> {
        let store = Standalone::start(Options::single()).await?;
        let (admin, s3) = (Admin::for_standalone(&store)?, store.s3()?);
        s3.create_bucket(BUCKET).await?;
        Ok(Self { store, admin, s3 })
    }

    async fn configure(&self, subresource: &str, document: &str) -> anyhow::Result<()> {
        let query = [(subresource, "")];
        let request = Request::object("PUT", BUCKET, "").query(&query);
        self.s3
            .send(&request, Body::Bytes(document.as_bytes()))
            .await?
            .expect(200)?;
        Ok(())
    }

    async fn replicate_to(&self, address: SocketAddr, secret: &str) -> anyhow::Result<()> {
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(&file, secret)?;
        let (url, path) = (format!("http://{address}"), file.path().display().to_string());
        let add = [
            "target",
            "add",
            "s3",
            "far",
            &url,
            "--replace",
            "--yes",
            "--bucket",
            minio::BUCKET,
        ];
        let keys = ["--access-key", minio::ACCESS_KEY, "--secret-file", &path];
        self.admin.run(&[&add[..], &keys].concat())?;
        let versioning = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
        self.configure("versioning", versioning).await?;
        let replication = "<ReplicationConfiguration><Role/><Rule><Prefix/><Status>Enabled</Status>\
            <Destination><Bucket>arn:aws:s3:::far</Bucket></Destination></Rule></ReplicationConfiguration>";
        self.configure("replication", replication).await
    }

    async fn put(&self, key: &str, headers: &[(&str, &str)], length: usize) -> anyhow::Result<()> {
        let request = Request::object("PUT", BUCKET, key).headers(headers);
        self.s3
            .send(&request, Body::Bytes(&vec![7; length]))
            .await?
            .expect(200)?;
        Ok(())
    }

    async fn put_many(&self, prefix: &str, headers: &[(&str, &str)]) -> anyhow::Result<()> {
        let put = |number| async move { self.put(&format!("{prefix}{number}"), headers, 1).await };
        stream::iter(0..MANY)
            .map(put)
            .buffer_unordered(16)
            .try_collect()
            .await
    }

    async fn status(&self, key: &str) -> anyhow::Result<String> {
        let head = self
            .s3
            .send(&Request::object("HEAD", BUCKET, key), Body::Empty)
            .await?;
        let status = head.head.header("x-amz-replication-status");
        Ok(status.context("no replication status")?.to_owned())
    }

    /// Waits until the target, as `target list` shows it, satisfies `condition`.
    async fn wait_for_target(&self, condition: impl Fn(&Value) -> bool) -> anyhow::Result<Value> {
        settle::until(TIMEOUT, async || {
            // A request costs much less than a process.
            let targets: Value = self.admin.get("/v1/targets")?;
            ensure!(condition(&targets[0]), "{targets}");
            let targets: Value = self.admin.json(&["target", "list"])?;
            ensure!(condition(&targets[0]), "{targets}");
            Ok(targets[0].clone())
        })
        .await
    }

    /// Uploads an object in one part with a SHA-512 checksum, which MinIO lacks.
    async fn upload_with_sha512(&self, key: &str, content: &[u8]) -> anyhow::Result<()> {
        let create = Request::object("POST", BUCKET, key).query(&[("uploads", "")]);
        let create = create.headers(&[("x-amz-checksum-algorithm", "SHA512")]);
        let created = self.s3.send(&create, Body::Empty).await?.expect(200)?;
        let id = created
            .element("UploadId")
            .context("the response has no UploadId")?;
        let checksum = Checksum::of(ChecksumAlgorithm::Sha512, content).to_base64();
        let query = [("uploadId", id.as_str()), ("partNumber", "1")];
        let headers = [("x-amz-checksum-sha512", checksum.as_str())];
        let part = Request::object("PUT", BUCKET, key)
            .query(&query)
            .headers(&headers);
        let etag = self
            .s3
            .send(&part, Body::Bytes(content))
            .await?
            .expect(200)?
            .etag();
        let document = format!(
            "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag>\
             <ChecksumSHA512>{checksum}</ChecksumSHA512></Part></CompleteMultipartUpload>"
        );
        let complete = Request::object("POST", BUCKET, key).query(&query[..1]);
        self.s3
            .send(&complete, Body::Bytes(document.as_bytes()))
            .await?
            .expect(200)?;
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn minio_gets_odd_metadata_and_unsupported_checksums() -> anyhow::Result<()> {
    let Some(minio) = Minio::start("minio_gets_odd_metadata_and_unsupported_checksums").await? else {
        return Ok(());
    };
    let source = Source::start().await?;
    source.replicate_to(minio.address, "a wrong secret").await?;
    let objects = [
        ("tab", ("x-amz-meta-note", "a\tb"), 1),
        ("no-break-space", ("x-amz-meta-note", "a\u{a0}b"), 1),
        (
            "system-header",
            ("content-disposition", "attachment;\tfilename=a"),
            1,
        ),
        // MinIO rejects the signature while this body is still being sent.
        ("large", ("x-amz-meta-note", "a\t \u{a0}b\u{3000}c"), 12 << 20),
    ];
    for (key, header, length) in objects {
        source.put(key, &[header], length).await?;
    }
    source.upload_with_sha512("sha512", b"content").await?;
    source.put("invalid//key", &[], 1).await?;

    // A wrong secret causes the same error code as the white space in the headers, and must not mark any
    // object as failed.
    let target = source
        .wait_for_target(|it| it["error"].to_string().contains("SignatureDoesNotMatch"))
        .await?;
    assert!(target["waiting"] == 6 && target["failed"] == 0, "{target}");

    source.replicate_to(minio.address, minio::SECRET_KEY).await?;
    let target = source.wait_for_target(|it| it["waiting"] == 0).await?;
    for (key, (name, value), length) in objects {
        assert_eq!(source.status(key).await?, "COMPLETED", "{key}: {target}");
        let replica = minio.s3.get(minio::BUCKET, key).await?.expect(200)?;
        assert_eq!(
            (replica.head.header(name), replica.body.len()),
            (Some(value), length)
        );
    }
    assert_eq!(source.status("sha512").await?, "COMPLETED", "{target}");
    assert_eq!(minio.s3.get(minio::BUCKET, "sha512").await?.body, b"content");

    assert_eq!(source.status("invalid//key").await?, "FAILED");
    assert!(
        target["last_failure"]
            .to_string()
            .contains("XMinioInvalidObjectName"),
        "{target}"
    );
    assert!(source.store.log()?.contains("invalid//key"));
    let page = source.store.metrics().await?;
    let failed = metrics::sum(
        &page,
        "ullage_gateway_outbox_deliveries_total",
        "outcome=\"failed\"",
    );
    assert_eq!(failed, Some(1.0));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn failing_objects_do_not_block_replication() -> anyhow::Result<()> {
    let Some(minio) = Minio::start("failing_objects_do_not_block_replication").await? else {
        return Ok(());
    };
    let (is_broken, is_revoked) = (Arc::new(AtomicBool::new(true)), AtomicBool::new(false));
    let broken = Arc::clone(&is_broken);
    let proxy = Proxy::start(minio.address, move |request| {
        let (path, is_put) = (request.uri().path(), request.method() == Method::PUT);
        let broken = broken.load(Ordering::Relaxed);
        // The credentials are revoked between an object's health check and its PUT.
        if broken && (is_revoked.load(Ordering::Relaxed) || path.ends_with("/revoked")) {
            is_revoked.store(true, Ordering::Relaxed);
            Some((403, "SignatureDoesNotMatch"))
        } else if is_put && path.ends_with("/mismatch") {
            Some((403, "SignatureDoesNotMatch"))
        } else {
            (broken && is_put && path.contains("/bad")).then_some((500, "InternalError"))
        }
    })
    .await?;
    let source = Source::start().await?;
    source.replicate_to(proxy.address, minio::SECRET_KEY).await?;
    source.put_many("bad", &[]).await?;
    for key in ["mismatch", "good"] {
        source.put(key, &[], 1).await?;
    }
    source.wait_for_target(|it| it["waiting"] == MANY).await?;
    for (key, status) in [("bad0", "PENDING"), ("mismatch", "FAILED"), ("good", "COMPLETED")] {
        assert_eq!(source.status(key).await?, status, "{key}");
    }

    source.put("revoked", &[], 1).await?;
    source
        .wait_for_target(|it| it["error"].to_string().contains("GetBucketVersioning"))
        .await?;
    is_broken.store(false, Ordering::Relaxed);
    let target = source.wait_for_target(|it| it["waiting"] == 0).await?;
    assert!(target["failed"] == 1 && target["error"].is_null(), "{target}");
    assert_eq!(source.status("revoked").await?, "COMPLETED");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_events_do_not_block_other_keys() -> anyhow::Result<()> {
    let source = Source::start().await?;
    let is_broken = Arc::new(AtomicBool::new(true));
    let accepted = Arc::new(Mutex::new(Vec::new()));
    let (broken, events) = (Arc::clone(&is_broken), Arc::clone(&accepted));
    // The rule responds to every request, so nothing is forwarded.
    let webhook = Proxy::start(source.store.s3_address(), move |request| {
        let message: Value = serde_json::from_slice(request.body()).expect("JSON");
        let object = &message["Records"][0]["s3"]["object"];
        let key = object["key"].as_str().unwrap_or("test-event").to_owned();
        let status = match key.split('-').next() {
            Some("stuck" | "invalid") if broken.load(Ordering::Relaxed) => 400,
            // This looks like an outage.
            Some("unavailable") if broken.load(Ordering::Relaxed) => 503,
            _ => 200,
        };
        let mut events = events.lock();
        events.extend((status == 200).then(|| (key, object["size"].as_u64())));
        Some((status, ""))
    })
    .await?;
    let url = format!("http://{}", webhook.address);
    source.admin.run(&["target", "add", "webhook", "far", &url])?;
    let notification = "<NotificationConfiguration><QueueConfiguration><Event>s3:ObjectCreated:*</Event>\
        <Queue>arn:aws:sqs:us-east-1:000000000000:far</Queue></QueueConfiguration></NotificationConfiguration>";
    source.configure("notification", notification).await?;

    for size in 0..MANY {
        source.put("stuck", &[], size).await?;
    }
    source.put("good-1", &[], 1).await?;
    source.wait_for_target(|it| it["waiting"] == MANY).await?;
    source.put_many("invalid-", &[]).await?;
    source.put("good-2", &[], 1).await?;
    source.wait_for_target(|it| it["waiting"] == 2 * MANY).await?;
    source.put_many("unavailable-", &[]).await?;
    source.put("good-3", &[], 1).await?;
    source.wait_for_target(|it| it["waiting"] == 3 * MANY).await?;

    is_broken.store(false, Ordering::Relaxed);
    let target = source.wait_for_target(|it| it["waiting"] == 0).await?;
    assert!(target["failed"] == 0 && target["error"].is_null(), "{target}");
    let accepted = accepted.lock();
    assert_eq!(
        accepted.len(),
        1 + 3 * MANY + 3,
        "each event, and the test event, must arrive exactly once"
    );
    let sizes = accepted
        .iter()
        .filter(|(key, _)| key == "stuck")
        .map(|(_, size)| *size);
    assert!(sizes.eq((0..MANY as u64).map(Some)), "{accepted:?}");
    Ok(())
}
