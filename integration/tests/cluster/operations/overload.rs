//! Follows the runbook for an overloaded metadata node.

use anyhow::{Context as _, ensure};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use ullage_integration::clients::skip;
use ullage_integration::cluster::Cluster;
use ullage_integration::faults::switched_fault;
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::{Request, Response, content_md5};
use ullage_integration::{metrics, settle};

use super::fixture::{BUCKET, Fixture, TIMEOUT, plan, wait_for_metric};
use super::lifecycle_clock::expiration_rules;

#[tokio::test(flavor = "multi_thread")]
async fn overloaded_metadata_node_causes_slow_down_and_recovers_with_its_disk() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let Some(environment) = switched_fault(directory.path(), "STALL_FILE")? else {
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
        .map(|_| settle::during(Fault::Overload, TIMEOUT, &until_slow_down))
        .collect();
    clients.next().await.context("no clients")??;
    wait_for_metric(metad, "ullage_metad_proposals_refused_total", "").await?;
    wait_for_metric(metad, "ullage_metad_calls_total", "answer=\"overloaded\"").await?;
    wait_for_metric(gateway, "ullage_gateway_refusals_total", "reason=\"metad\"").await?;
    let labels = "operation=\"PutBucketLifecycleConfiguration\",status=\"503\"";
    wait_for_metric(gateway, "ullage_gateway_requests_total", labels).await?;
    drop(clients);

    std::fs::remove_file(&stall)?;
    settle::during(Fault::Overload, TIMEOUT, async || {
        put().await?.expect(200)?;
        let page = metad.daemon.metrics().await?;
        let slow_syncs = metrics::above(&page, "ullage_metad_raft_sync_seconds", "1.6384");
        ensure!(slow_syncs > Some(0.0), "slow syncs: {slow_syncs:?}");
        Ok(())
    })
    .await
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
        let response = put_rules(store, &rules_of(bytes)).await?;
        ensure!(response.status() < 500, "{}", response.text());
        if response.status() == 200 {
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
