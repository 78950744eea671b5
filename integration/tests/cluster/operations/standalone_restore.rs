//! A standalone store loses its metadata and is restored from a backup.

use anyhow::{Context as _, bail, ensure};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::timeout;
use ullage_integration::admin_json::Admin;
use ullage_integration::content::Content;
use ullage_integration::credentials::Credentials;
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::{Request, S3};
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_integration::{layout, preview, seed, settle};

use super::fixture::{BUCKET, OBJECT_BYTES, TIMEOUT, json, lost_keys};
use crate::backup::wait_for_complete_preview;

const NOTIFICATION: &[u8] =
    b"<NotificationConfiguration><QueueConfiguration><Event>s3:ObjectCreated:*</Event>\
    <Queue>arn:aws:sqs:us-east-1:000000000000:hook</Queue></QueueConfiguration></NotificationConfiguration>";

#[tokio::test(flavor = "multi_thread")]
async fn standalone_store_is_restored_to_the_state_of_its_backup() -> anyhow::Result<()> {
    let seed = seed::announce("standalone_restore");
    let content = |key: &str| Content::new(seed, key, OBJECT_BYTES);
    let directory = tempfile::tempdir()?;
    let data = directory.path().join("data");
    let backup = directory.path().join("backup").display().to_string();
    // The backup must list an object that has been erased since.
    let mut store = Standalone::start(Options::default().at(&data).without_deletion_delay()).await?;
    let (s3, admin) = (store.s3()?, Admin::for_standalone(&store)?);
    admin.wait_until_replicated(TIMEOUT).await?;
    s3.create_bucket(BUCKET).await?;
    for key in ["kept", "deleted"] {
        s3.put(BUCKET, key, Body::Content(content(key))).await?;
    }
    let alice = create_user(&admin, "alice")?;
    let revoked = create_user(&admin, "mallory")?;
    admin.run(&["backup", &backup])?;

    admin.run(&["key", "delete", &revoked.access_key])?;
    s3.put(BUCKET, "later", Body::Content(content("later"))).await?;
    s3.delete(BUCKET, "deleted").await?;
    settle::until(TIMEOUT, async || {
        // A chunk leaves the garbage queue before its copies are deleted, but a single response reads these
        // figures in the opposite order.
        let queued = admin.status()?.release_queue;
        let status = admin.status()?;
        ensure!(
            queued == 0 && status.room.erasing == 0,
            "{queued} queued, then {status:?}"
        );
        Ok(())
    })
    .await?;
    wait_for_backup(&admin)?;
    store.kill()?;
    std::fs::remove_dir_all(layout::metad(&data))?;
    std::fs::create_dir(layout::metad(&data))?;

    let options = Options {
        arguments: vec!["--restore-from".to_owned(), backup],
        ..Options::default().at(&data)
    };
    let store = Standalone::start(options).await?;
    let (s3, admin) = (store.s3()?, Admin::for_standalone(&store)?);
    let report = wait_for_complete_preview(&admin).await?;
    ensure!(report.needs.discard_later, "the vendors have a newer backup");
    preview::accept(&admin).await?;
    let as_alice = S3::new(store.s3_address(), alice);
    settle::during(Fault::Restore, TIMEOUT, async || {
        as_alice.check(BUCKET, "kept", content("kept")).await?;
        s3.get(BUCKET, "later").await?.expect(404)?;
        let (lost, status) = (lost_keys(&admin)?, admin.get::<Value>("/v1/status")?);
        ensure!(lost == ["deleted"], "{lost:?}");
        ensure!(status["quarantined_copies"].as_u64() >= Some(2), "{status}");
        Ok(())
    })
    .await?;

    // A key that was deleted after the backup works again only if the report has named it.
    let access = report.access.join(" ");
    if !access.contains(&revoked.access_key) && !access.contains("mallory") {
        let as_mallory = S3::new(store.s3_address(), revoked);
        as_mallory.get(BUCKET, "kept").await?.expect(403)?;
    }

    // Once the lost object is deleted, the quarantined copies can be deleted without `--force`.
    settle::until(TIMEOUT, async || {
        s3.delete(BUCKET, "deleted").await?;
        admin.run(&["vendor", "delete-quarantined", "--yes"])?;
        let status = admin.get::<Value>("/v1/status")?;
        ensure!(status["quarantined_copies"].is_null(), "{status}");
        Ok(())
    })
    .await?;
    admin.wait_until_healthy(TIMEOUT).await?;

    // The ids of targets and events are derived from the log index, which the restore has raised above 2^48.
    let (url, mut messages) = start_webhook().await?;
    admin.run(&["target", "add", "webhook", "hook", &url])?;
    let request = Request::object("PUT", BUCKET, "").query(&[("notification", "")]);
    let response = s3.send(&request, Body::Bytes(NOTIFICATION)).await?;
    response.expect(200)?;
    s3.put(BUCKET, "new", Body::Content(content("new"))).await?;
    s3.check(BUCKET, "new", content("new")).await?;
    // S3's test event arrives too.
    while let Ok(Some(message)) = timeout(TIMEOUT, messages.recv()).await {
        if message["Records"][0]["s3"]["object"]["key"] == "new" {
            return Ok(());
        }
    }
    bail!("the webhook received no event for the new object")
}

fn create_user(admin: &Admin, name: &str) -> anyhow::Result<Credentials> {
    let created = json(admin, &["user", "create", name, "--policy=readwrite"])?;
    let field = |name: &str| created[name].as_str().map(str::to_owned).context("no key");
    Ok(Credentials {
        access_key: field("access_key")?,
        secret_key: field("secret_key")?,
    })
}

/// Starts a webhook that accepts every message. Returns its URL and the messages.
async fn start_webhook() -> anyhow::Result<(String, mpsc::UnboundedReceiver<Value>)> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}", listener.local_addr()?);
    let (sender, messages) = mpsc::unbounded_channel::<Value>();
    let service = service_fn(move |request: http::Request<Incoming>| {
        let sender = sender.clone();
        async move {
            sender.send(serde_json::from_slice(&request.collect().await?.to_bytes())?)?;
            anyhow::Ok(http::Response::new(String::new()))
        }
    });
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service.clone()));
        }
    });
    Ok((url, messages))
}
