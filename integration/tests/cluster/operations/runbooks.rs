//! What operations.md and the runbooks promise about a vendor that holds last copies, certificates of running services, a leader
//! whose clock is ahead, and an overloaded metadata node.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, ensure};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use rustix::process::Signal;
use ullage_integration::clients::{find, skip};
use ullage_integration::cluster::{AgentPlan, Cluster, Node, Plan};
use ullage_integration::faults::{clock_off_by, wrong_clock};
use ullage_integration::http1::{Body, Connection};
use ullage_integration::s3::{Request, Response, content_md5};
use ullage_integration::sign::{Signer, ToSign};
use ullage_integration::{metrics, settle};

use super::fixture::{BUCKET, Fixture, TIMEOUT, json, plan};

const HOUR: Duration = Duration::from_secs(3600);
const DAY_S: f64 = 24.0 * 3600.0;
/// Less than a day, so that the services still accept each other's certificates.
const CLOCK_AHEAD: Duration = Duration::from_secs(12 * 3600);

#[tokio::test(flavor = "multi_thread")]
async fn vendor_with_the_last_copy_waits_for_repair_after_sigterm() -> anyhow::Result<()> {
    // Longer than `TIMEOUT`, so a vendor that stops in time had the leader's approval.
    let agent = AgentPlan {
        settings: "shutdown_patience_s = 600".to_owned(),
        ..AgentPlan::default()
    };
    let mut store = Fixture::start("last_copy", plan(vec![agent; 3], "")).await?;
    let key = store.store_in("STANDARD").await?;
    store.wait_for_holders(|holders| holders.len() == 2).await?;
    store.run(&["repair", "pause"]).await?;
    let holders = Vec::from_iter(store.holders(&key)?);
    let [removed, last] = &holders[..] else {
        anyhow::bail!("stored at {holders:?}");
    };

    // A removed vendor does not count as offline, so the last copy is the only reason to wait.
    let index = store.cluster.agent_named(removed)?;
    store.cluster.agents[index].kill()?;
    store.run(&["vendor", "remove", removed]).await?;
    wait_for_metric(&store.cluster.metads[0], "ullage_metad_chunks", "copies=\"last\"").await?;

    let index = store.cluster.agent_named(last)?;
    store.cluster.agents[index].daemon.signal(Signal::TERM)?;
    settle::until(TIMEOUT, async || {
        let log = store.cluster.agents[index].daemon.log()?;
        ensure!(log.contains("one copy left"), "{log}");
        let vendors = json(&store.admin, &["vendor", "list"])?;
        ensure!(vendors.to_string().contains("one copy left"), "{vendors}");
        Ok(())
    })
    .await?;
    store.read_all().await?;

    store.run(&["repair", "resume"]).await?;
    let status = store.cluster.agents[index].daemon.wait_exit(TIMEOUT).await?;
    ensure!(status.success(), "{status}");
    store.read_all().await.context("from the third vendor")
}

#[tokio::test(flavor = "multi_thread")]
async fn running_metadata_node_and_gateway_renew_their_certificates() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let Some(mut environment) = preload(directory.path(), "CLOCK_FILE")? else {
        skip("certificate renewal", "no C compiler");
        return Ok(());
    };
    environment.push(("CLOCK_WEEKS_BEHIND".to_owned(), "2".to_owned()));
    let mut cluster = Cluster::prepare(Plan {
        gateways: 2,
        ..plan(Vec::new(), "")
    })?;
    for node in [&mut cluster.metads[0], &mut cluster.gateways[0]] {
        node.environment.clone_from(&environment);
        node.restart().await?;
    }

    // A certificate expires 13 days after it was issued. The first ones expired yesterday in real time.
    for (weeks_passed, expected_days) in [(0, -1.0), (1, 6.0), (2, 13.0)] {
        std::fs::write(directory.path().join("CLOCK_FILE"), vec![0; weeks_passed])?;
        for (node, service) in [(&cluster.metads[0], "metad"), (&cluster.gateways[0], "gateway")] {
            let name = format!("ullage_{service}_certificate_expiry_timestamp_seconds");
            settle::until(TIMEOUT, async || {
                let expiry = metric(node, &name, "use=\"cluster\"").await?;
                let days = (expiry - SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64()) / DAY_S;
                ensure!((days - expected_days).abs() < 0.5, "{service}: {days} days left");
                Ok(())
            })
            .await?;
        }
    }

    // New connections use the new certificates: first the metadata node's, then the gateway's.
    cluster.gateways[1].restart().await?;
    cluster.metads[0].kill()?;
    cluster.metads[0].environment.clear();
    cluster.metads[0].restart().await?;
    let admin = cluster.admin(0);
    settle::until(TIMEOUT, async || admin.members().map(drop)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn lifecycle_rules_lag_a_clock_that_jumps_until_it_is_corrected_or_confirmed() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let Some(library) = wrong_clock(directory.path())? else {
        skip("lifecycle clock", "no C compiler");
        return Ok(());
    };
    let ahead = clock_off_by(&library, &CLOCK_AHEAD.as_secs().to_string());
    let half_hour_days = plan(Vec::new(), "lifecycle_day_ms = \"30m\"");
    let mut store = Fixture::start("lifecycle_clock", half_hour_days).await?;
    // `soon` is due within the hour that the rules follow at once. `late` is due after six hours.
    let rules = expiration_rules([("soon", 1), ("late", 12)]);
    put_rules_signed_ahead(&store, &rules, Duration::ZERO).await?;
    for key in ["soon", "late"] {
        settle::until(TIMEOUT, async || {
            store.s3.put(BUCKET, key, Body::Bytes(b"x")).await
        })
        .await?;
    }
    wait_for_lifecycle(&store, 0, &["late", "soon"]).await?;

    restart_with(&mut store.cluster.metads[0], &ahead).await?;
    wait_for_lifecycle(&store, 11, &["late"]).await?;
    restart_with(&mut store.cluster.metads[0], &[]).await?;
    wait_for_lifecycle(&store, 0, &["late"]).await?;

    // Putting the rules again confirms the time only if the client and the gateway agree with the leader.
    restart_with(&mut store.cluster.metads[0], &ahead).await?;
    wait_for_lifecycle(&store, 11, &["late"]).await?;
    put_rules_signed_ahead(&store, &rules, Duration::ZERO).await?;
    wait_for_lifecycle(&store, 11, &["late"]).await?;
    restart_with(&mut store.cluster.gateways[0], &ahead).await?;
    put_rules_signed_ahead(&store, &rules, CLOCK_AHEAD).await?;
    restart_with(&mut store.cluster.gateways[0], &[]).await?;
    wait_for_lifecycle(&store, 0, &[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn overloaded_metadata_node_causes_slow_down_and_recovers_with_its_disk() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let Some(environment) = preload(directory.path(), "STALL_FILE")? else {
        skip("metadata overload", "no C compiler");
        return Ok(());
    };
    let mut cluster = Cluster::prepare(plan(Vec::new(), ""))?;
    cluster.metads[0].environment = environment;
    cluster.start_all().await?;
    let store = Fixture::of("overload", cluster).await?;
    let (metad, gateway) = (&store.cluster.metads[0], &store.cluster.gateways[0]);

    // A node accepts 32 MiB of uncommitted commands. A gateway queues commands of up to 256 KiB itself, but the largest lifecycle
    // configuration is just above that, so about 130 concurrent requests reach the node's limit.
    let rules = largest_rules(&store).await?;
    let put = async || put_rules(&store, &rules).await;

    let stall = directory.path().join("STALL_FILE");
    std::fs::write(&stall, "x")?;
    let until_slow_down = async || {
        let response = put().await?.expect(503)?;
        let code = response.element("Code");
        ensure!(code.as_deref() == Some("SlowDown"), "{}", response.text());
        Ok(())
    };
    let mut clients: FuturesUnordered<_> = (0..150)
        .map(|_| settle::until(TIMEOUT, &until_slow_down))
        .collect();
    clients.next().await.context("no clients")??;
    wait_for_metric(metad, "ullage_metad_proposals_refused_total", "").await?;
    wait_for_metric(metad, "ullage_metad_calls_total", "answer=\"overloaded\"").await?;
    wait_for_metric(gateway, "ullage_gateway_refusals_total", "reason=\"metad\"").await?;
    let labels = "operation=\"PutBucketLifecycleConfiguration\",status=\"503\"";
    wait_for_metric(gateway, "ullage_gateway_requests_total", labels).await?;
    drop(clients);

    std::fs::remove_file(&stall)?;
    settle::until(TIMEOUT, async || {
        put().await?.expect(200)?;
        let page = metad.daemon.metrics().await?;
        let slow_syncs = metrics::above(&page, "ullage_metad_raft_sync_seconds", "1.6384");
        ensure!(slow_syncs > Some(0.0), "slow syncs: {slow_syncs:?}");
        Ok(())
    })
    .await
}

/// Builds preload.c. Returns the environment that loads it and points `variable` at the file of the same name in `directory`, or
/// `None` if there is no C compiler.
fn preload(directory: &Path, variable: &str) -> anyhow::Result<Option<Vec<(String, String)>>> {
    let Some(compiler) = ["cc", "gcc", "clang"].into_iter().find_map(find) else {
        return Ok(None);
    };
    let (source, library) = (directory.join("preload.c"), directory.join("preload.so"));
    std::fs::write(&source, include_str!("preload.c"))?;
    let mut command = Command::new(compiler);
    command.args(["-shared", "-fPIC", "-O1", "-o"]);
    let status = command.arg(&library).arg(source).status()?;
    ensure!(status.success(), "the C compiler: {status}");
    let paths = [("LD_PRELOAD", library), (variable, directory.join(variable))];
    let environment = paths.map(|(name, path)| (name.to_owned(), path.display().to_string()));
    Ok(Some(environment.into()))
}

async fn restart_with(node: &mut Node, environment: &[(String, String)]) -> anyhow::Result<()> {
    node.kill()?;
    node.environment = environment.to_vec();
    node.restart().await
}

async fn metric(node: &Node, name: &str, labels: &str) -> anyhow::Result<f64> {
    let page = node.daemon.metrics().await?;
    metrics::sum(&page, name, labels).with_context(|| format!("{name}{{{labels}}} is missing"))
}

/// Waits until a metric is above 0.
async fn wait_for_metric(node: &Node, name: &str, labels: &str) -> anyhow::Result<()> {
    settle::until(TIMEOUT, async || {
        ensure!(metric(node, name, labels).await? > 0.0, "{name}{{{labels}}} is 0");
        Ok(())
    })
    .await
}

/// Returns a lifecycle configuration that expires each prefix after its number of days.
fn expiration_rules<'a>(prefixes: impl IntoIterator<Item = (&'a str, u32)>) -> String {
    let rule = |(prefix, days)| {
        format!(
            "<Rule><Status>Enabled</Status><Filter><Prefix>{prefix}</Prefix></Filter>\
             <Expiration><Days>{days}</Days></Expiration></Rule>"
        )
    };
    let rules: String = prefixes.into_iter().map(rule).collect();
    format!("<LifecycleConfiguration>{rules}</LifecycleConfiguration>")
}

/// Finds the largest lifecycle configuration that is accepted, by bisecting the total length of its prefixes.
async fn largest_rules(store: &Fixture) -> anyhow::Result<String> {
    let rules_of = |bytes: usize| {
        let prefix = |start: usize| format!("{start:0width$}", width = (bytes - start).min(1000));
        let prefixes: Vec<_> = (0..bytes).step_by(1000).map(prefix).collect();
        expiration_rules(prefixes.iter().map(|prefix| (prefix.as_str(), 1)))
    };
    let (mut accepted, mut refused) = (128 << 10, 256 << 10);
    while refused - accepted > 1 {
        let bytes = usize::midpoint(accepted, refused);
        let response = settle::until(TIMEOUT, async || {
            let response = put_rules(store, &rules_of(bytes)).await?;
            ensure!(response.status() < 500, "{}", response.text());
            Ok(response)
        });
        if response.await?.status() == 200 {
            accepted = bytes;
        } else {
            refused = bytes;
        }
    }
    Ok(rules_of(accepted))
}

async fn put_rules(store: &Fixture, rules: &str) -> anyhow::Result<Response> {
    let md5 = content_md5(rules.as_bytes());
    let (query, headers) = ([("lifecycle", "")], [("content-md5", md5.as_str())]);
    let request = Request::object("PUT", BUCKET, "").query(&query).headers(&headers);
    store.s3.send(&request, Body::Bytes(rules.as_bytes())).await
}

/// Puts lifecycle rules as a client whose clock is `ahead`.
async fn put_rules_signed_ahead(store: &Fixture, rules: &str, ahead: Duration) -> anyhow::Result<Response> {
    let signer = Signer::new(store.s3.credentials().clone(), "us-east-1", "s3");
    let (host, md5) = (store.s3.address().to_string(), content_md5(rules.as_bytes()));
    let (query, headers) = ([("lifecycle", "")], [("content-md5", md5.as_str())]);
    let request = Request::object("PUT", BUCKET, "").query(&query).headers(&headers);
    let to_sign = ToSign {
        method: "PUT",
        path: &format!("/{BUCKET}"),
        query: "lifecycle=",
        host: &host,
        headers: &headers,
        payload_hash: "UNSIGNED-PAYLOAD",
    };
    let body = Body::Bytes(rules.as_bytes());
    let unsigned = String::from_utf8(store.s3.anonymous_head_bytes(&request, body.length()))?;
    let (date, authorization) = signer.sign(&to_sign, SystemTime::now() + ahead);
    let signed = format!(
        "{}\r\nx-amz-date: {date}\r\nauthorization: {authorization}\r\n\r\n",
        unsigned.trim_end()
    );
    settle::until(TIMEOUT, async || {
        let mut connection = Connection::open(store.s3.address()).await?;
        connection.send(signed.clone().into_bytes(), body).await?;
        let mut head = connection.read_head(false).await?;
        let body = connection.read_body(&mut head).await?;
        Response { head, body }.expect(200)
    })
    .await
}

/// Waits until the rules have no work left, the bucket holds exactly `keys`, and both `status` and the alert's metric report a lag
/// of about `hours`. The rules catch up by nine minutes each minute.
async fn wait_for_lifecycle(store: &Fixture, hours: u32, keys: &[&str]) -> anyhow::Result<()> {
    let expected = (HOUR * hours.saturating_sub(2))..=(HOUR * hours).mul_f64(1.01);
    settle::until(TIMEOUT, async || {
        let status = json(&store.admin, &["status"])?;
        let lifecycle = &status["lifecycle"];
        ensure!(lifecycle["due"] == 0 && lifecycle["walks"] == 0, "{lifecycle}");
        let lag = lifecycle["clock_behind_ms"].as_u64().map(Duration::from_millis);
        ensure!(lag.is_some_and(|lag| expected.contains(&lag)), "{lifecycle}");
        let name = "ullage_metad_lifecycle_clock_behind_seconds";
        let lag = Duration::from_secs_f64(metric(&store.cluster.metads[0], name, "").await?);
        ensure!(expected.contains(&lag), "{name} is {lag:?}");
        let listed = store.s3.list_keys(BUCKET, "").await?;
        ensure!(listed == keys, "the bucket holds {listed:?}");
        Ok(())
    })
    .await
}
