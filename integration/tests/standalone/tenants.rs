//! One account cannot keep another from using a gateway, and the operator can limit an account's rates.

use anyhow::ensure;
use std::time::{Duration, Instant};
use ullage_integration::admin_json::Admin;
use ullage_integration::content::Content;
use ullage_integration::credentials::Credentials;
use ullage_integration::http1::{Body, Connection, http_status};
use ullage_integration::s3::{Request, S3};
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::{metrics, seed};
use ullage_s3_client::signing::sha256_hex;

const SECRET: &str = "a secret long enough";
const PUBLIC: &str = r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Principal": "*",
    "Action": "s3:GetObject", "Resource": "arn:aws:s3:::heavy/public"}]}"#;

/// Creates an account, and returns a client that has not connected yet.
fn account(store: &Standalone, name: &str) -> anyhow::Result<S3> {
    Admin::for_standalone(store)?.run(&[
        "account",
        "create",
        name,
        "--access-key",
        name,
        "--secret-key",
        SECRET,
    ])?;
    let keys = Credentials {
        access_key: name.to_owned(),
        secret_key: SECRET.to_owned(),
    };
    Ok(S3::new(store.s3_address(), keys))
}

/// Sends the head of `request` on a new connection, and returns the first status.
async fn begin(s3: &S3, request: &Request<'_>, length: u64) -> anyhow::Result<(Connection, u16)> {
    let mut connection = Connection::open(s3.address()).await?;
    connection.send_raw(&s3.head_bytes(request, length)).await?;
    let status = connection.read_any_head(false).await?.status;
    Ok((connection, status))
}

#[tokio::test(flavor = "multi_thread")]
async fn account_cannot_take_all_connections_or_upload_memory() -> anyhow::Result<()> {
    let seed = seed::announce("fair_shares");
    // This allows 32 connections, of which one caller gets 28, and four large uploads.
    let store = Standalone::start(Options {
        wrapper: ["prlimit", "--nofile=320:320"].map(str::to_owned).to_vec(),
        arguments: ["--upload-memory", "16MiB"].map(str::to_owned).to_vec(),
        ..Options::single()
    })
    .await?;
    let heavy = account(&store, "heavy")?;
    let light = account(&store, "light")?;
    heavy.create_bucket("heavy").await?;
    let mut idle = Vec::new();
    for _ in 0..23 {
        let (connection, status) = begin(&heavy, &Request::list_buckets(), 0).await?;
        ensure!(status == 200, "{status}");
        idle.push(connection);
    }
    let large = Content::new(seed, "large", 4 << 20);
    let put = Request::object("PUT", "heavy", "large").headers(&[("expect", "100-continue")]);
    let mut uploads = Vec::new();
    for _ in 0..4 {
        let (connection, status) = begin(&heavy, &put, large.length).await?;
        ensure!(status == 100, "{status}");
        uploads.push(connection);
    }
    // The server must close rejected connections, or these would fill the listener.
    for _ in 0..8 {
        let (connection, status) = begin(&heavy, &Request::list_buckets(), 0).await?;
        ensure!(status == 503, "{status}");
        idle.push(connection);
    }

    light.create_bucket("light").await?;
    light
        .put("light", "small", Body::Content(Content::new(seed, "small", 1024)))
        .await?;
    let above_share = heavy
        .send(&Request::list_buckets(), Body::Empty)
        .await?
        .expect(200)?;
    ensure!(above_share.head.close);
    for upload in &mut uploads {
        upload.send(Vec::new(), Body::Content(large)).await?;
    }
    for upload in &mut uploads {
        ensure!(upload.read_head(false).await?.status == 200);
    }
    let rejected = metrics::sum(
        &store.metrics().await?,
        "ullage_gateway_refusals_total",
        "reason=\"connections\"",
    );
    ensure!(rejected == Some(8.0), "{rejected:?}");
    let logged = store
        .log()?
        .matches("the gateway is short of connections")
        .count();
    ensure!((1..8).contains(&logged), "{logged} rejections were logged");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_uploads_give_up_their_connections_only_beyond_their_share() -> anyhow::Result<()> {
    let store = Standalone::start(Options {
        wrapper: ["prlimit", "--nofile=320:320"].map(str::to_owned).to_vec(),
        ..Options::single()
    })
    .await?;
    let (heavy, light) = (account(&store, "heavy")?, account(&store, "light")?);
    heavy.create_bucket("heavy").await?;
    light.create_bucket("light").await?;
    let stall = async |s3: &S3, bucket| {
        let put = Request::object("PUT", bucket, "key").headers(&[("expect", "100-continue")]);
        let (connection, status) = begin(s3, &put, 1).await?;
        ensure!(status == 100, "{status}");
        Ok(connection)
    };
    let mut within_share = stall(&light, "light").await?;
    // With the two that created the buckets, these are all of the 28 connections for callers.
    let mut beyond_share = Vec::new();
    for _ in 0..25 {
        beyond_share.push(stall(&heavy, "heavy").await?);
    }
    let responses = beyond_share
        .iter_mut()
        .map(|connection| Box::pin(connection.read_head(false)));
    let status = futures::future::select_all(responses).await.0?.status;
    ensure!(status == 503, "{status}");
    within_share.send_raw(b"x").await?;
    ensure!(within_share.read_head(false).await?.status == 200);
    Ok(())
}

/// Returns how many of 30 requests get 503. The others must get `expected`.
async fn count_rejected(expected: u16, send: impl AsyncFn() -> anyhow::Result<u16>) -> anyhow::Result<u32> {
    let mut rejected = 0;
    for _ in 0..30 {
        let status = send().await?;
        ensure!(status == expected || status == 503, "{status}");
        rejected += u32::from(status == 503);
    }
    Ok(rejected)
}

#[tokio::test(flavor = "multi_thread")]
async fn rate_limits_apply_to_one_account_and_survive_a_restart() -> anyhow::Result<()> {
    let seed = seed::announce("rate_limits");
    let mut store = Standalone::start(Options::single()).await?;
    let admin = Admin::for_standalone(&store)?;
    let heavy = account(&store, "heavy")?;
    let light = account(&store, "light")?;
    heavy.create_bucket("heavy").await?;
    heavy.put("heavy", "public", Body::Empty).await?;
    let policy = Request::object("PUT", "heavy", "").query(&[("policy", "")]);
    heavy
        .send(&policy, Body::Bytes(PUBLIC.as_bytes()))
        .await?
        .expect(204)?;

    // The first second's bytes are a burst.
    admin.run(&["account", "rate-limit", "heavy", "--bytes", "64KiB/s"])?;
    let content = Content::new(seed, "paced", 96 << 10);
    let started = Instant::now();
    heavy.put("heavy", "paced", Body::Content(content)).await?;
    heavy.check("heavy", "paced", content).await?;
    ensure!(
        started.elapsed() >= Duration::from_secs(2),
        "{:?}",
        started.elapsed()
    );
    ensure!(
        metrics::sum(
            &store.metrics().await?,
            "ullage_gateway_throttled_bytes_total",
            ""
        ) > Some(0.0)
    );

    admin.run(&[
        "account",
        "rate-limit",
        "heavy",
        "--requests",
        "1",
        "--bytes",
        "none",
    ])?;
    store.stop().await?;
    store.restart().await?;
    let list = async |s3: &S3| Ok(begin(s3, &Request::list_buckets(), 0).await?.1);
    let visit = async |path| http_status(store.s3_address(), path).await;
    let started = Instant::now();
    let rejected = count_rejected(200, async || list(&heavy).await).await?
        + count_rejected(200, async || visit("/heavy/public").await).await?;
    ensure!(
        (1..=started.elapsed().as_secs() + 1).contains(&u64::from(60 - rejected)),
        "{rejected} were rejected"
    );
    ensure!(count_rejected(403, async || visit("/heavy/paced").await).await? == 0);
    ensure!(count_rejected(200, async || list(&light).await).await? == 0);
    let page = store.metrics().await?;
    for (name, labels) in [
        (
            "ullage_gateway_throttled_requests_total",
            "account=\"000000000001\"",
        ),
        ("ullage_gateway_refusals_total", "reason=\"rate_limit\""),
    ] {
        ensure!(
            metrics::sum(&page, name, labels) == Some(rejected.into()),
            "{name}"
        );
    }

    let form = b"Action=ListUsers";
    let list_users = Request {
        method: "POST",
        headers: &[("content-type", "application/x-www-form-urlencoded")],
        payload_hash: &sha256_hex(form),
        ..Request::default()
    };
    let iam = S3::for_iam(store.s3_address(), heavy.credentials().clone());
    let (started, mut served) = (Instant::now(), 0);
    for _ in 0..30 {
        let response = iam.send(&list_users, Body::Bytes(form)).await?;
        served += u64::from(response.element("Code").as_deref() != Some("Throttling"));
    }
    ensure!(served <= started.elapsed().as_secs() + 2, "{served} were served");

    admin.run(&["account", "rate-limit", "heavy", "--none"])?;
    ensure!(count_rejected(200, async || list(&heavy).await).await? == 0);
    Ok(())
}
