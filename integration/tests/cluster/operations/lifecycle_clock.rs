//! Follows the runbook for lifecycle rules when the leader's clock has jumped ahead.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use ullage_integration::admin_json::Admin;
use ullage_integration::clients::skip;
use ullage_integration::cluster::Node;
use ullage_integration::daemon::output_within;
use ullage_integration::faults::{build_clock_skew_library, clock_skew_environment};
use ullage_integration::http1::{Body, Connection};
use ullage_integration::retry::Fault;
use ullage_integration::s3::{Request, Response, content_md5};
use ullage_integration::settle;
use ullage_s3_client::signing::{ToSign, system_time};
use ullage_s3_protocol::time::UnixMs;

use super::fixture::{BUCKET, Fixture, TIMEOUT, metric, plan};

const HOUR: Duration = Duration::from_secs(3600);
/// Less than a day, so that the services still accept each other's certificates.
const CLOCK_AHEAD: Duration = Duration::from_secs(12 * 3600);

#[tokio::test(flavor = "multi_thread")]
async fn lifecycle_rules_ignore_a_clock_that_jumps_until_the_operator_confirms_it() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let Some(library) = build_clock_skew_library(directory.path())? else {
        skip("lifecycle clock", "no C compiler");
        return Ok(());
    };
    let ahead = clock_skew_environment(&library, &CLOCK_AHEAD.as_secs().to_string());
    let half_hour_days = plan(Vec::new(), "lifecycle_day_ms = \"30m\"");
    let mut store = Fixture::start("lifecycle_clock", half_hour_days).await?;
    let rules = expiration_rules([("soon", 1), ("late", 48)]);
    put_rules_signed_ahead(&store, &rules, Duration::ZERO).await?;
    for key in ["soon", "late"] {
        store.s3.put(BUCKET, key, Body::Bytes(b"x")).await?;
    }
    wait_for_lifecycle(&store, 0, &["late", "soon"]).await?;

    // The client, the gateway and the leader agree on the wrong time.
    restart_with(&mut store.cluster.metads[0], &ahead).await?;
    restart_with(&mut store.cluster.gateways[0], &ahead).await?;
    put_rules_signed_ahead(&store, &rules, CLOCK_AHEAD).await?;
    restart_with(&mut store.cluster.gateways[0], &[]).await?;
    wait_for_lifecycle(&store, 12, &["late", "soon"]).await?;

    restart_with(&mut store.cluster.gateways[0], &ahead).await?;
    let confirm = |date: &str, flags: &[&str]| {
        let mut command = store.admin.command(&[&["confirm-date", date], flags].concat())?;
        let output = output_within(command.envs(ahead.clone()), TIMEOUT)?;
        ensure!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(())
    };
    let refusal = confirm("2020-01-01", &[])
        .err()
        .context("another day was confirmed")?;
    ensure!(
        refusal.to_string().contains("the server's clock shows"),
        "{refusal}"
    );
    let today = UnixMs::from_seconds(system_time().seconds() + CLOCK_AHEAD.as_secs()).iso8601();
    settle::during(Fault::ClockSkew, TIMEOUT, async || {
        confirm(&today[..10], &["--count-downtime", "--yes"])
    })
    .await?;
    restart_with(&mut store.cluster.gateways[0], &[]).await?;
    wait_for_lifecycle(&store, 0, &["late"]).await
}

/// Waits until the rules have no work left, and returns their status.
pub async fn wait_until_idle(admin: &Admin) -> anyhow::Result<Value> {
    settle::during(Fault::ClockSkew, TIMEOUT, async || {
        let lifecycle = admin.get::<Value>("/v1/status")?["lifecycle"].take();
        ensure!(lifecycle["due"] == 0 && lifecycle["walks"] == 0, "{lifecycle}");
        Ok(lifecycle)
    })
    .await
}

async fn restart_with(node: &mut Node, environment: &[(String, String)]) -> anyhow::Result<()> {
    node.kill()?;
    node.environment = environment.to_vec();
    node.restart().await
}

/// Returns a lifecycle configuration that expires each prefix after its number of days.
pub fn expiration_rules<'a>(prefixes: impl IntoIterator<Item = (&'a str, u32)>) -> String {
    let rule = |(prefix, days)| {
        format!(
            "<Rule><Status>Enabled</Status><Filter><Prefix>{prefix}</Prefix></Filter>\
             <Expiration><Days>{days}</Days></Expiration></Rule>"
        )
    };
    let rules: String = prefixes.into_iter().map(rule).collect();
    format!("<LifecycleConfiguration>{rules}</LifecycleConfiguration>")
}

/// Puts lifecycle rules as a client whose clock is `ahead`.
async fn put_rules_signed_ahead(store: &Fixture, rules: &str, ahead: Duration) -> anyhow::Result<Response> {
    let now = UnixMs::from_seconds(system_time().seconds() + ahead.as_secs());
    let signer = store
        .s3
        .credentials()
        .signer("us-east-1", "s3")
        .with_clock(move || now);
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
    let (date, authorization) = signer.sign(&to_sign);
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
/// of about `hours`.
async fn wait_for_lifecycle(store: &Fixture, hours: u32, keys: &[&str]) -> anyhow::Result<()> {
    let expected = (HOUR * hours.saturating_sub(1))..(HOUR * (hours + 1));
    settle::during(Fault::ClockSkew, TIMEOUT, async || {
        let lifecycle = wait_until_idle(&store.admin).await?;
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
