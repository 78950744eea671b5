//! The request log and `ullage admin trace`.

use anyhow::{Context as _, ensure};
use serde_json::json;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use ullage_admin_api::trace::RequestRecord;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::credentials::Credentials;
use ullage_integration::daemon::Daemon;
use ullage_integration::http1::{Body, Connection, Head, http_status};
use ullage_integration::s3::{Request, S3};
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::{daemon, metrics, seed, settle};

const BUCKET: &str = "traced";
const SECRET: &str = "must-never-be-recorded";
const ODD_KEY: &str = "private/a\n\u{1b}[2J\u{9b}\u{202e} b";
/// Larger than the read-ahead and the socket buffers.
const LARGE_BYTES: u64 = 64 << 20;

fn start_trace(
    log: &Path,
    gateway: SocketAddr,
    keys: &Credentials,
    flags: &[&str],
) -> anyhow::Result<Daemon> {
    let mut command = daemon::ullage(&[])?;
    command
        .args(["admin", "--endpoint", &gateway.to_string(), "trace"])
        .args(flags);
    command.env("AWS_ACCESS_KEY_ID", &keys.access_key);
    command.env("AWS_SECRET_ACCESS_KEY", &keys.secret_key);
    let mut trace = Daemon::new("trace".to_owned(), log.to_owned(), gateway);
    trace.spawn(command)?;
    Ok(trace)
}

async fn wait_for_text(daemon: &Daemon, text: &str) -> anyhow::Result<()> {
    settle::until(settle::deadline(), async || {
        ensure!(
            daemon.log()?.contains(text),
            "no {text:?} in {}",
            daemon.log_tail()
        );
        Ok(())
    })
    .await
}

fn records(log: &str) -> Vec<RequestRecord> {
    log.lines()
        .filter_map(|line| serde_json::from_str(line).ok())
        .collect()
}

async fn find(daemon: &Daemon, test: impl Fn(&RequestRecord) -> bool) -> anyhow::Result<RequestRecord> {
    settle::until(settle::deadline(), async || {
        let found = records(&daemon.log()?).into_iter().find(&test);
        found.with_context(|| format!("the record is not in {}", daemon.log_tail()))
    })
    .await
}

async fn record_of(daemon: &Daemon, head: &Head) -> anyhow::Result<RequestRecord> {
    find(daemon, |it| {
        head.header("x-amz-request-id") == Some(it.request_id.as_str())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn traces_and_logs_the_requests_of_all_gateways() -> anyhow::Result<()> {
    let seed = seed::announce("traces_and_logs_the_requests_of_all_gateways");
    let mut cluster = Cluster::prepare(Plan {
        metads: 1,
        agents: vec![AgentPlan::default(); 2],
        environment: vec![("ULLAGE_LOG".to_owned(), "warn,ullage_requests=debug".to_owned())],
        ..Plan::default()
    })?;
    cluster.gateways[0].arguments.push("--request-log=-".to_owned());
    cluster.start_all().await?;
    let directory = tempfile::tempdir()?;
    let start = |name: &str, flags: &[&str]| {
        start_trace(
            &directory.path().join(name),
            cluster.admin_address(0),
            cluster.credentials(),
            flags,
        )
    };
    let all = start("all", &["--json"])?;
    let errors = start(
        "errors",
        &["--errors", "--bucket", BUCKET, "--slower-than", "0ms"],
    )?;
    let slow = start("slow", &["--json", "--slower-than", "1h"])?;
    for trace in [&all, &errors, &slow] {
        wait_for_text(trace, "Tracing 2 gateways").await?;
    }

    let created = cluster.s3(0).create_bucket(BUCKET).await?.expect(200)?;
    let logged = record_of(&cluster.gateways[0].daemon, &created.head).await?;
    assert_eq!(logged, record_of(&all, &created.head).await?);
    let s3 = cluster.s3(1);
    s3.get("elsewhere", "key").await?.expect(404)?;
    let large = Body::Content(Content::new(seed, "large", LARGE_BYTES));
    let put = record_of(&all, &s3.put(BUCKET, "large", large).await?.head).await?;
    let get = record_of(&all, &s3.get(BUCKET, "large").await?.head).await?;
    assert_eq!((put.received_bytes, get.sent_bytes), (LARGE_BYTES, LARGE_BYTES));
    for (record, operation) in [(&put, "PutObject"), (&get, "GetObject")] {
        assert_eq!(record.operation.as_deref(), Some(operation));
        assert_eq!((record.status, record.error.as_deref()), (Some(200), None));
        assert_eq!(record.caller.as_deref(), Some("root"));
        assert_ne!(record.gateway, logged.gateway);
        for time in [record.metadata_us, record.vendors_us] {
            assert!((1..=record.duration_us).contains(&time), "{record:?}");
        }
        wait_for_text(&cluster.metads[0].daemon, &record.request_id).await?;
        // A vendor logs a transfer before it responds.
        let logs = [cluster.agents[0].daemon.log()?, cluster.agents[1].daemon.log()?].concat();
        assert!(logs.contains(&record.request_id) && !logs.contains(BUCKET));
    }

    check_denials(&cluster, &all).await?;
    check_interruptions(&mut cluster, &all).await?;
    wait_for_text(&errors, "error=ResponseAborted").await?;
    let text = errors.log()?;
    assert!(
        text.contains(r#"403 GetObject "/traced/private/a\n\u001b[2J\u009b\u202e b""#),
        "{text}"
    );
    assert!(
        !text.contains("elsewhere") && !text.contains(&put.request_id),
        "{text}"
    );
    assert!(records(&slow.log()?).is_empty());
    for text in [text, all.log()?] {
        assert!(
            !text.contains(SECRET) && !text.contains(['\u{1b}', '\u{9b}', '\u{202e}']),
            "{text}"
        );
    }

    cluster.gateways[1].kill()?;
    cluster.metads[0].kill()?;
    cluster.metads[0].restart().await?;
    wait_for_text(&all, "The trace restarted").await?;
    wait_for_text(&all, &format!("or starting): {}.", put.gateway)).await
}

async fn check_denials(cluster: &Cluster, trace: &Daemon) -> anyhow::Result<()> {
    let root = cluster.s3(1);
    let create = [
        "user",
        "create",
        "ann",
        "--policy",
        "none",
        "--access-key",
        "ann",
        "--secret-key",
        SECRET,
    ];
    cluster.admin(1).run(&create)?;
    let ann = json!({"AWS": "arn:aws:iam::000000000000:user/ann"});
    let policy = json!({"Version": "2012-10-17", "Statement": [
        {"Sid": "Office", "Effect": "Allow", "Principal": ann, "Action": "s3:GetObject", "Resource": "arn:aws:s3:::traced/*",
         "Condition": {"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}}},
        {"Sid": "KeepOut", "Effect": "Deny", "Principal": ann, "Action": "s3:*", "Resource": "arn:aws:s3:::traced/private/*"},
    ]})
    .to_string();
    let request = Request::object("PUT", BUCKET, "").query(&[("policy", "")]);
    root.send(&request, Body::Bytes(policy.as_bytes()))
        .await?
        .expect(204)?;
    let encoded_url = format!("a?X-Amz-Signature={SECRET}");
    for (access_key, secret_key, key, expected) in [
        (
            "ann",
            SECRET,
            ODD_KEY,
            "s3:GetObject: denied by statement 2 (KeepOut) of the bucket policy",
        ),
        (
            "ann",
            SECRET,
            encoded_url.as_str(),
            "NoSuchKey is hidden from callers that may not list; s3:ListBucket: no policy allows it",
        ),
        (
            "ann",
            SECRET,
            "large",
            "condition on aws:SourceIp in statement 1 (Office)",
        ),
        ("ann", "wrong", "large", "a signed header was changed: host ("),
        (SECRET, "ann", "large", "the access key must… is unknown"),
    ] {
        let keys = Credentials {
            access_key: access_key.to_owned(),
            secret_key: secret_key.to_owned(),
        };
        let request = Request::object("GET", BUCKET, key)
            .query(&[("token", SECRET)])
            .headers(&[("x-amz-meta-token", SECRET)]);
        let response = S3::new(root.address(), keys)
            .send(&request, Body::Empty)
            .await?
            .expect(403)?;
        assert!(!response.text().contains(expected), "{}", response.text());
        let record = record_of(trace, &response.head).await?;
        assert_eq!(record.caller.is_some(), secret_key == SECRET, "{record:?}");
        assert!(
            record.reason.as_ref().is_some_and(|it| it.contains(expected)),
            "{record:?}"
        );
    }
    let garbled = format!("/traced/garbled?AWSAccessKeyId=ann&Signature=a&Expires=1%26token%3D{SECRET}");
    assert_eq!(http_status(root.address(), &garbled).await?, 403);
    let record = find(trace, |it| it.key.as_deref() == Some("garbled")).await?;
    assert!(!record.to_json()?.contains(SECRET), "{record:?}");
    let expired =
        format!("/traced/url?AWSAccessKeyId=ann&Expires=1&Signature={SECRET}&x-amz-security-token={SECRET}");
    assert_eq!(http_status(root.address(), &expired).await?, 403);
    let record = find(trace, |it| it.key.as_deref() == Some("url")).await?;
    assert!(
        record
            .reason
            .as_ref()
            .is_some_and(|it| it.contains("expired; Expires: 1")),
        "{record:?}"
    );
    Ok(())
}

async fn check_interruptions(cluster: &mut Cluster, trace: &Daemon) -> anyhow::Result<()> {
    let s3 = cluster.s3(1);
    let request = Request::object("PUT", BUCKET, "cut").headers(&[("expect", "100-continue")]);
    let mut connection = Connection::open(s3.address()).await?;
    connection.send_raw(&s3.head_bytes(&request, 1000)).await?;
    assert_eq!(connection.read_any_head(false).await?.status, 100);
    connection.send_raw(b"abc").await?;
    drop(connection);
    let record = find(trace, |it| it.key.as_deref() == Some("cut")).await?;
    assert!(
        record.status != Some(200) && record.error.is_some() && record.received_bytes <= 3,
        "{record:?}"
    );

    for error in ["ConnectionClosed", "ResponseAborted"] {
        let mut connection = Connection::open_with_receive_buffer(s3.address(), 64 << 10).await?;
        connection
            .send_raw(&s3.head_bytes(&Request::object("GET", BUCKET, "large"), 0))
            .await?;
        let mut head = connection.read_head(false).await?;
        if error == "ResponseAborted" {
            cluster.agents[0].kill()?;
            cluster.agents[1].kill()?;
            assert!(connection.skip_body(&mut head).await.is_err());
        }
        drop(connection);
        let record = record_of(trace, &head).await?;
        assert_eq!((record.status, record.error.as_deref()), (Some(200), Some(error)));
        assert!(record.sent_bytes < LARGE_BYTES);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_readers_lose_counted_records_and_block_no_request() -> anyhow::Result<()> {
    /// More than the trace's two queues hold, at 6 KiB each.
    const LONG_RECORDS: usize = 400;
    /// More than the log's queue holds.
    const SHORT_RECORDS: usize = 4100;
    const CONCURRENT_REQUESTS: usize = 20;
    const ATTEMPTS: usize = 5;
    let directory = tempfile::tempdir()?;
    let log = directory.path().join("requests");
    ensure!(Command::new("mkfifo").arg(&log).status()?.success());
    let unread_pipe = std::fs::File::options().read(true).write(true).open(&log)?;
    let mut store = Standalone::start(Options {
        arguments: vec![format!("--request-log={}", log.display())],
        ..Options::single()
    })
    .await?;
    let s3 = store.s3()?;
    // A trace expires after 15 s without a read, and its count is lost. A loaded machine may need another attempt.
    for attempt in 1..=ATTEMPTS {
        let mut trace = start_trace(
            &directory.path().join(format!("trace-{attempt}")),
            store.admin_address(),
            s3.credentials(),
            &["--json"],
        )?;
        wait_for_text(&trace, "Tracing 1 gateway").await?;
        trace.pause()?;
        let long_path = format!("/traced/{}?Signature=a", "%01".repeat(1024));
        for _ in 0..LONG_RECORDS / CONCURRENT_REQUESTS {
            let requests = (0..CONCURRENT_REQUESTS).map(|_| http_status(s3.address(), &long_path));
            futures::future::try_join_all(requests).await?;
        }
        trace.resume()?;
        let is_counted = settle::until(settle::deadline(), async || {
            let text = trace.log()?;
            if text.contains("The trace restarted") {
                return Ok(false);
            }
            let count = |line: &str| {
                line.strip_prefix("Dropped ")?
                    .split(' ')
                    .next()?
                    .parse::<usize>()
                    .ok()
            };
            let dropped: usize = text.lines().filter_map(count).sum();
            let shown = records(&text).len();
            ensure!(
                dropped > 0 && dropped + shown == LONG_RECORDS,
                "{dropped} dropped, {shown} shown"
            );
            Ok(true)
        })
        .await?;
        trace.kill()?;
        if is_counted {
            break;
        }
        ensure!(attempt < ATTEMPTS, "the trace expired in every attempt");
    }

    let mut connection = Connection::open(s3.address()).await?;
    for _ in 0..SHORT_RECORDS {
        connection
            .send_raw(b"HEAD / HTTP/1.1\r\nhost: localhost\r\n\r\n")
            .await?;
        connection.read_head(true).await?;
    }
    let dropped = metrics::sum(
        &store.metrics().await?,
        "ullage_gateway_request_log_dropped_total",
        "",
    );
    assert!(dropped > Some(0.0));
    let admin = ullage_integration::admin_json::Admin::for_standalone(&store)?;
    settle::until(settle::deadline(), async || {
        ensure!(
            admin
                .findings()?
                .iter()
                .any(|it| it.code == "request_log_incomplete")
        );
        Ok(())
    })
    .await?;

    // The log recovers after a rotation, and a shutdown completes it.
    std::fs::remove_file(&log)?;
    drop(unread_pipe);
    settle::until(settle::deadline(), async || {
        s3.get(BUCKET, "rotated").await?;
        ensure!(std::fs::read_to_string(&log)?.contains("rotated"));
        Ok(())
    })
    .await?;
    s3.get(BUCKET, "last").await?;
    store.stop().await?;
    let last = records(&std::fs::read_to_string(&log)?).pop();
    assert_eq!(last.and_then(|it| it.key).as_deref(), Some("last"));
    Ok(())
}
