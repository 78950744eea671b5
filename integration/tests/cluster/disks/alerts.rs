//! `--alert-url` notifies the owner once for each event, and `/health/store` follows the store's health.

use anyhow::{Context as _, ensure};
use serde_json::Value;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};
use ullage_integration::admin_json::Admin;
use ullage_integration::daemon::{binary, isolated_command, output_within, ready_deadline, ullage};
use ullage_integration::disks::{DiskStore, Ledger, Medium};
use ullage_integration::http1::http_get;
use ullage_integration::nodes::{ADMIN_PORT, S3_PORT};
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::{metrics, seed, settle};
use ullage_metad_health::commands;
use ullage_model::health::Code;

use crate::health::advice;

const SECRET: &str = "hush-hush";
/// Longer than a start on a busy machine.
const DELAY_S: u64 = 20;
/// Several polls, after which every gateway would have sent its duplicate.
const QUIET: Duration = Duration::from_secs(5);
const UNHEALTHY: &str = "the store is unhealthy";
const WORSE: &str = "the store is unhealthy, and has a new problem";
const RECOVERED: &str = "the store is healthy again";

/// A webhook on loopback.
struct Webhook {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// Requests whose body contains this text get 500.
    rejects: Option<String>,
    rejected: Vec<String>,
    messages: Vec<Value>,
}

impl Webhook {
    async fn start() -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let state = Arc::<Mutex<State>>::default();
        let shared = Arc::clone(&state);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, Arc::clone(&shared)));
            }
        });
        Ok(Self { address, state })
    }

    fn url(&self) -> String {
        format!("http://owner:{SECRET}@{}/{SECRET}", self.address)
    }

    /// Waits for the next message, checks its headline and that no other follows, and returns its body.
    async fn expect(&self, headline: &str) -> anyhow::Result<String> {
        settle::until(settle::deadline(), async || {
            ensure!(
                !self.state.lock().await.messages.is_empty(),
                "no alert says {headline:?}"
            );
            Ok(())
        })
        .await?;
        let message = self.state.lock().await.messages.remove(0);
        println!("{message:#}");
        let field = |name: &'static str| message[name].as_str().context(name);
        let (title, body) = (field("title")?, field("message")?);
        ensure!(title.ends_with(&format!(": {headline}")), "{message}");
        ensure!(
            field("text")? == format!("{title}\n```\n{body}\n```"),
            "{message}"
        );
        self.expect_silence(QUIET).await?;
        Ok(body.to_owned())
    }

    /// Waits until a request that contains `text` has been rejected, and returns its body.
    async fn wait_for_rejection(&self, text: &str) -> anyhow::Result<String> {
        settle::until(settle::deadline(), async || {
            let state = self.state.lock().await;
            let found = state.rejected.iter().find(|body| body.contains(text));
            found.cloned().context("no such alert was rejected")
        })
        .await
    }

    async fn expect_silence(&self, period: Duration) -> anyhow::Result<()> {
        sleep(period).await;
        let state = self.state.lock().await;
        ensure!(
            state.messages.is_empty(),
            "unexpected alerts: {:?}",
            state.messages
        );
        Ok(())
    }
}

async fn serve(stream: TcpStream, state: Arc<Mutex<State>>) -> anyhow::Result<()> {
    let (mut stream, mut head) = (BufReader::new(stream), String::new());
    while !head.ends_with("\r\n\r\n") {
        ensure!(stream.read_line(&mut head).await? > 0);
    }
    ensure!(head.starts_with(&format!("POST /{SECRET} ")));
    for header in [
        "authorization: Basic ",
        "content-type: application/json",
        "x-message: {{.message}}",
    ] {
        ensure!(head.contains(header));
    }
    let length = head
        .lines()
        .find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.context("no length")?.parse()?];
    stream.read_exact(&mut body).await?;
    let body = String::from_utf8(body)?;
    let status = {
        let mut state = state.lock().await;
        if state
            .rejects
            .as_ref()
            .is_some_and(|text| body.contains(text.as_str()))
        {
            state.rejected.push(body);
            500
        } else {
            state.messages.push(serde_json::from_str(&body)?);
            200
        }
    };
    let response = format!("HTTP/1.1 {status} X\r\ncontent-length: 0\r\nconnection: close\r\n\r\n");
    Ok(stream.write_all(response.as_bytes()).await?)
}

/// Starts a store with data. The machines `senders` have the webhook's URL.
async fn start(store: &mut DiskStore, webhook: &Webhook, senders: &[usize]) -> anyhow::Result<()> {
    for machine in senders {
        store.set_flag(*machine, "--alert-url", webhook.url());
        store.set_flag(*machine, "--alert-delay-s", DELAY_S);
    }
    store.start().await?;
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    let mut ledger = Ledger::create(&store.s3(0), seed::announce("alerts")).await?;
    ledger.put(&store.s3(0), 1 << 20).await?;
    Ok(())
}

async fn wait_for_health(address: SocketAddr, status: u16, body: &str) -> anyhow::Result<()> {
    settle::until(settle::deadline(), async || {
        let response = http_get(address, "/health/store").await?;
        ensure!(response == (status, body.to_owned()), "{response:?}");
        Ok(())
    })
    .await
}

/// Runs the last command of an alert in a shell that has no credentials.
fn run_command_of(alert: &str) -> anyhow::Result<String> {
    let command = alert.rsplit('`').nth(1).context("the alert has no command")?;
    let script = command.replacen("ullage", "\"$0\"", 1);
    let mut shell = isolated_command(&[], "/bin/sh".as_ref());
    let output = output_within(shell.args(["-c", &script]).arg(binary()?), ready_deadline())?;
    ensure!(output.status.success(), "{command}: {output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_disk_is_reported_once_and_so_is_its_replacement_across_a_restart() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan_in_memory(1, &[Medium::MOUNT; 4])? else {
        return Ok(());
    };
    let webhook = Webhook::start().await?;
    start(&mut store, &webhook, &[0]).await?;
    store.stop(0).await?;
    store.start().await?;
    webhook
        .expect_silence(Duration::from_secs(DELAY_S) + QUIET)
        .await?;

    store.disk(0, 1).die()?;
    let alert = webhook.expect(UNHEALTHY).await?;
    let lines = Vec::from_iter(alert.lines());
    let path = store.path(0, 1).display().to_string();
    ensure!(
        lines[0].contains(&path) && lines[1].starts_with("  - "),
        "{alert}"
    );
    ensure!(alert.matches("What to do: ").count() == 1, "{alert}");
    ensure!(run_command_of(&alert)?.contains(&path));

    store.stop(0).await?;
    store.disk(0, 1).replace(Medium::MOUNT)?;
    store.start().await?;
    webhook.expect(RECOVERED).await?;
    ensure!(store.admin(0).status()?.healthy);
    ensure!(!store.log(0)?.contains(SECRET));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_store_url_fails_with_three_of_four_disks_gone() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan_in_memory(1, &[Medium::MOUNT; 4])? else {
        return Ok(());
    };
    let webhook = Webhook::start().await?;
    start(&mut store, &webhook, &[0]).await?;
    let [admin, s3] = [ADMIN_PORT, S3_PORT].map(|port| SocketAddr::from((store.nodes.ip(1), port)));
    wait_for_health(admin, 200, "healthy\n").await?;
    store.disk(0, 0).die()?;
    webhook.expect(UNHEALTHY).await?;
    wait_for_health(admin, 503, "unhealthy\n").await?;
    store.disk(0, 1).die()?;
    webhook.expect(WORSE).await?;
    store.disk(0, 2).die()?;
    store.wait_for_disks(1).await?;
    store.wait_for_finding(0, "data_unreadable").await?;

    wait_for_health(admin, 503, "unhealthy\n").await?;
    let on_admin_port = ["live", "ready", "cluster"].map(|it| (admin, format!("/health/{it}")));
    let on_s3_port =
        ["live", "ready", "cluster", "cluster/read"].map(|it| (s3, format!("/minio/health/{it}")));
    for (address, path) in on_admin_port.into_iter().chain(on_s3_port) {
        let response = http_get(address, &path).await?;
        ensure!(response.0 == 200, "{path}: {response:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_send_each_alert_once_although_the_first_cannot_deliver() -> anyhow::Result<()> {
    let store = DiskStore::plan_in_memory(3, &[Medium::Directory; 1])?;
    let mut store = store.context("directories need no privileges")?;
    let webhook = Webhook::start().await?;
    start(&mut store, &webhook, &[0, 1, 2]).await?;
    webhook.state.lock().await.rejects = Some(String::new());

    store.kill(2)?;
    let rejected = webhook.wait_for_rejection(UNHEALTHY).await?;
    let first_sender = ["Ullage on node-1:", "Ullage on node-2:"]
        .into_iter()
        .find(|it| rejected.contains(it));
    webhook.state.lock().await.rejects = Some(first_sender.context("unknown sender")?.to_owned());
    let alert = webhook.expect(UNHEALTHY).await?;
    ensure!(
        alert.lines().next().is_some_and(|it| it.contains("node-3")),
        "{alert}"
    );
    // All three nodes can deliver now, and only one does.
    webhook.state.lock().await.rejects = None;
    store.start().await?;
    webhook.expect(RECOVERED).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_node_with_the_url_reports_a_lost_quorum_and_a_start_that_never_ends() -> anyhow::Result<()> {
    let store = DiskStore::plan_in_memory(3, &[Medium::Directory; 1])?;
    let mut store = store.context("directories need no privileges")?;
    let webhook = Webhook::start().await?;
    start(&mut store, &webhook, &[2]).await?;
    let admin = SocketAddr::from((store.nodes.ip(3), ADMIN_PORT));
    for restarts in [false, true] {
        store.kill(0)?;
        store.kill(1)?;
        if restarts {
            store.kill(2)?;
            store.machine(2).spawn()?;
        }
        let alert = webhook.expect(UNHEALTHY).await?;
        ensure!(
            alert.contains("no leader") || (restarts && alert.contains("is starting")),
            "{alert}"
        );
        wait_for_health(admin, 503, "unhealthy\n").await?;
        store.start().await?;
        webhook.expect(RECOVERED).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_delivery_is_shown_and_retried_without_revealing_the_url() -> anyhow::Result<()> {
    let webhook = Webhook::start().await?;
    webhook.state.lock().await.rejects = Some(String::new());
    let arguments = vec![
        format!("--alert-url={}", webhook.url()),
        "--alert-delay-s=1".to_owned(),
    ];
    let store = Standalone::start(Options {
        arguments,
        ..Options::default()
    })
    .await?;
    let admin = Admin::new(store.admin_address(), store.credentials()?);
    let output = admin.output(&["alert", "test"])?;
    let error = String::from_utf8(output.stderr)?;
    ensure!(
        !output.status.success() && error.contains("returned 500"),
        "{error}"
    );
    let status = admin.run(&["status"])?;
    ensure!(status.contains("cannot deliver alerts"), "{status}");
    let test_alert = advice::paste(&admin, Code::DeliveryFailing, commands::TEST_ALERT, &[]).await?;

    // This is a warning in a healthy store.
    admin.run(&["repair", "pause"])?;
    webhook.wait_for_rejection("needs attention").await?;
    webhook.state.lock().await.rejects = None;
    let alert = webhook.expect("the store needs attention").await?;
    run_command_of(&alert)?;
    ensure!(admin.status()?.finding("delivery_failing").is_none());
    admin.run(&["repair", "resume"])?;
    webhook.expect("the warning has ended").await?;
    test_alert.run()?;
    webhook.expect("this is a test alert").await?;

    let mut texts = vec![error, status, store.log()?];
    ensure!(texts[2].contains("cannot deliver alerts"));
    for last in ["--help", "--insecure"] {
        let mut command = ullage(&[])?;
        command.args(["standalone", "--data"]).arg(store.data()).arg(last);
        let output = output_within(command.env("ULLAGE_ALERT_URL", SECRET), ready_deadline())?;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        ensure!(text.to_lowercase().contains("alert_url"), "{text}");
        texts.push(text);
    }
    ensure!(!texts.iter().any(|text| text.contains(SECRET)), "{texts:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn flood_of_health_checks_causes_few_evaluations() -> anyhow::Result<()> {
    let store = DiskStore::plan_in_memory(1, &[Medium::Directory; 1])?;
    let mut store = store.context("directories need no privileges")?;
    store.start().await?;
    let error = store.admin(0).output(&["alert", "test"])?.stderr;
    ensure!(String::from_utf8(error)?.contains("--alert-url"));
    let admin = SocketAddr::from((store.nodes.ip(1), ADMIN_PORT));
    wait_for_health(admin, 200, "healthy\n").await?;
    let evaluations = async || {
        let (_, page) = http_get(admin, "/metrics").await?;
        metrics::sum(&page, "ullage_metad_calls_total", "/v1/upkeep").context("no call was counted")
    };
    let (started, before) = (Instant::now(), evaluations().await?);
    while started.elapsed() < Duration::from_secs(3) {
        http_get(admin, "/health/store").await?;
    }
    let count = evaluations().await? - before;
    ensure!(
        (1.0..=started.elapsed().as_secs_f64() + 2.0).contains(&count),
        "{count}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn expiring_certificate_appears_in_status_doctor_and_alerts() -> anyhow::Result<()> {
    const CAUSE: &str = "the TLS certificate of this gateway's S3 port expires at";
    let directory = tempfile::tempdir()?;
    let issue = |days: &str| {
        let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=store -out cert -keyout key -days";
        let mut openssl = std::process::Command::new("openssl");
        openssl
            .args(request.split(' '))
            .arg(days)
            .current_dir(directory.path());
        let output = output_within(&mut openssl, ready_deadline())?;
        ensure!(output.status.success(), "{output:?}");
        Ok(())
    };
    issue("1")?;
    let webhook = Webhook::start().await?;
    let store = Standalone::start(Options {
        arguments: vec![
            format!("--tls-cert-file={}", directory.path().join("cert").display()),
            format!("--tls-key-file={}", directory.path().join("key").display()),
            format!("--alert-url={}", webhook.url()),
            format!("--alert-delay-s={DELAY_S}"),
        ],
        ..Options::single()
    })
    .await?;
    let admin = Admin::for_standalone(&store)?;
    admin.wait_until_healthy(settle::deadline()).await?;
    for command in ["status", "doctor"] {
        let output = admin.output(&[command])?;
        ensure!(
            String::from_utf8_lossy(&output.stdout).contains(CAUSE),
            "{output:?}"
        );
    }
    let body = webhook.expect("the store needs attention").await?;
    ensure!(body.contains(CAUSE), "{body}");

    issue("90")?;
    webhook.expect("the warning has ended").await.map(drop)
}
