//! Notifications and replication from the real binary to servers that the tests start on this machine.

use crate::{WorkDir, script};
use anyhow::{Context as _, ensure};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use serde_json::Value;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::net::TcpListener;
use ullage_integration::admin_json::Admin;
use ullage_integration::clients;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::{Request, S3};
use ullage_integration::single_server::SingleServer;
use ullage_integration::{daemon, settle};

const BUCKET: &str = "events";
const TIMEOUT: Duration = Duration::from_secs(120);
const CONFIGURATION: &[u8] =
    b"<NotificationConfiguration><QueueConfiguration><Event>s3:ObjectCreated:*</Event>\
    <Queue>arn:aws:sqs:us-east-1:000000000000:hook</Queue></QueueConfiguration></NotificationConfiguration>";

/// A webhook that receives the events of one key, whose versions are distinguished by their sizes.
#[derive(Default)]
struct Webhook {
    /// Events for larger objects get a 503 response.
    max_accepted_size: AtomicUsize,
    /// The sizes in the accepted events. Consecutive duplicates count once.
    sizes: Mutex<Vec<usize>>,
}

impl Webhook {
    async fn start(admin: &Admin, s3: &S3) -> anyhow::Result<Arc<Self>> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        admin.run(&[
            "target",
            "add",
            "webhook",
            "hook",
            &format!("http://{}", listener.local_addr()?),
        ])?;
        let hook = Arc::new(Self::default());
        let shared = Arc::clone(&hook);
        let service = service_fn(move |request| Arc::clone(&shared).respond(request));
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service.clone()));
            }
        });
        s3.create_bucket(BUCKET).await?;
        let request = Request::object("PUT", BUCKET, "").query(&[("notification", "")]);
        s3.send(&request, Body::Bytes(CONFIGURATION)).await?.expect(200)?;
        Ok(hook)
    }

    async fn respond(
        self: Arc<Self>,
        request: http::Request<Incoming>,
    ) -> anyhow::Result<http::Response<String>> {
        let message: Value = serde_json::from_slice(&request.collect().await?.to_bytes())?;
        let size = message["Records"][0]["s3"]["object"]["size"]
            .as_u64()
            .map(usize::try_from)
            .transpose()?;
        let is_accepted = size <= Some(self.max_accepted_size.load(Ordering::Relaxed));
        let mut sizes = self.sizes.lock();
        sizes.extend(size.filter(|_| is_accepted));
        sizes.dedup();
        Ok(http::Response::builder()
            .status(if is_accepted { 200 } else { 503 })
            .body(String::new())?)
    }

    /// Accepts events up to size `last`, and waits until all of them have arrived in order.
    async fn accept_up_to(&self, last: usize) -> anyhow::Result<()> {
        self.max_accepted_size.store(last, Ordering::Relaxed);
        settle::until(TIMEOUT, async || {
            let sizes = self.sizes.lock();
            ensure!(
                sizes.iter().copied().eq(1..=last),
                "received events for sizes {sizes:?}"
            );
            Ok(())
        })
        .await
    }
}

async fn write(s3: &S3, sizes: impl Iterator<Item = usize>) -> anyhow::Result<()> {
    for size in sizes {
        s3.put(BUCKET, "key", Body::Bytes(&vec![0; size])).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn events_are_delivered_in_order_across_a_crash() -> anyhow::Result<()> {
    let mut store = SingleServer::start(&[]).await?;
    let s3 = store.s3();
    let hook = Webhook::start(&store.admin(), &s3).await?;
    write(&s3, 1..=6).await?;
    hook.accept_up_to(3).await?;
    write(&s3, 7..=9).await?;
    store.daemon_mut().kill()?;
    store.restart().await?;
    hook.accept_up_to(9).await
}

#[tokio::test(flavor = "multi_thread")]
async fn events_are_delivered_in_order_across_leader_and_gateway_failover() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Plan {
        agents: vec![AgentPlan::default(); 2],
        ..Plan::default()
    })
    .await?;
    cluster.gateways[1].stop().await?;
    let hook = Webhook::start(&cluster.admin(0), &cluster.s3(0)).await?;
    write(&cluster.s3(0), 1..=9).await?;
    hook.accept_up_to(3).await?;
    let leader = cluster.wait_for_leader(0).await?;
    cluster.metads[leader].kill()?;
    hook.accept_up_to(6).await?;
    cluster.gateways[1].restart().await?;
    cluster.gateways[0].stop().await?;
    write(&cluster.s3(1).retrying(Fault::Kill), 10..=12).await?;
    hook.accept_up_to(12).await
}

/// Runs a Python script against its own store, with `ullage admin` configured for that store.
async fn run(test: &str, program: &str, arguments: &[&str]) -> anyhow::Result<()> {
    let store = SingleServer::start(&[]).await?;
    let Some(python) = store.client(test, "python") else {
        return Ok(());
    };
    let python = python
        .with_env("ULLAGE_BIN", &daemon::binary()?.to_string_lossy())
        .with_env("ULLAGE_ADMIN_ENDPOINT", &store.admin_address().to_string());
    let program = script(program);
    let printed = WorkDir::new()?.run(
        &python,
        &[
            &[program.to_str().context("the path is not valid UTF-8")?],
            arguments,
        ]
        .concat(),
    )?;
    assert_eq!(printed.lines().last(), Some("all checks passed"), "{printed}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn events_reach_nats_and_jetstream() -> anyhow::Result<()> {
    let test = "events_reach_nats_and_jetstream";
    // Debian installs it in /usr/sbin, which is not in every user's PATH.
    let Some(server) = clients::find("nats-server").or_else(|| clients::find("/usr/sbin/nats-server")) else {
        clients::skip(
            test,
            "nats-server is not installed (`make test-tools` installs it)",
        );
        return Ok(());
    };
    run(test, "features/notifications.py", &[&server.to_string_lossy()]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn bucket_is_replicated_to_second_store() -> anyhow::Result<()> {
    let destination = SingleServer::start(&[]).await?;
    let (url, keys) = (
        format!("http://{}", destination.s3_address()),
        destination.credentials(),
    );
    run(
        "bucket_is_replicated_to_second_store",
        "features/replication.py",
        &[&url, &keys.access_key, &keys.secret_key],
    )
    .await
}
