//! Reads from vendors with slow uplinks. How reads are divided among the uplinks is tested with paused time
//! in the gateway's `data_path` tests, and measured by `bench links`.

use anyhow::ensure;
use futures::future::try_join_all;
use ullage_integration::clients::skip;
use ullage_integration::cluster::{AgentPlan, Cluster, EmulatedLink, Placement, Plan};
use ullage_integration::content::Content;
use ullage_integration::http1::Body;
use ullage_integration::settle;

const BUCKET: &str = "slow";
const KEYS: [&str; 4] = ["a", "b", "c", "d"];
const OBJECT_BYTES: u64 = 2 << 20;

fn sent_by_vendors(cluster: &Cluster) -> anyhow::Result<Vec<u64>> {
    let agents = cluster.agents.iter();
    agents
        .map(|agent| Ok(agent.host.link_bytes()?.from_vendor))
        .collect()
}

#[tokio::test]
async fn new_gateway_reads_each_byte_once_and_uses_both_copies() -> anyhow::Result<()> {
    if let Some(reason) = Placement::Namespaces.unavailable() {
        skip("new_gateway_reads_each_byte_once_and_uses_both_copies", &reason);
        return Ok(());
    }
    let home_vendor = AgentPlan {
        devices: 1,
        link: Some(EmulatedLink::mbit(50, 2, 100)),
        ..AgentPlan::default()
    };
    let mut cluster = Cluster::start(Plan {
        metads: 1,
        gateways: 1,
        agents: vec![home_vendor; 2],
        copies: 2,
        placement: Placement::Namespaces,
        ..Plan::default()
    })
    .await?;
    let content = |key: &str| Content::new(1, key, OBJECT_BYTES);
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    try_join_all(KEYS.map(|key| s3.put(BUCKET, key, Body::Content(content(key))))).await?;
    cluster.admin(0).wait_until_replicated(settle::deadline()).await?;
    cluster.gateways[0].stop().await?;
    cluster.gateways[0].restart().await?;

    let s3 = cluster.s3(0);
    let before = sent_by_vendors(&cluster)?;
    try_join_all(KEYS.map(|key| s3.check(BUCKET, key, content(key)))).await?;
    let after = sent_by_vendors(&cluster)?;
    let sent = [after[0] - before[0], after[1] - before[1]];
    let read = KEYS.len() as u64 * OBJECT_BYTES;
    println!("the vendors sent {sent:?} bytes for {read} bytes read");
    // Packet headers take about 5 %, and a busy machine may cause a few hedges.
    ensure!(
        sent[0] + sent[1] <= read * 13 / 10,
        "the vendors sent too much: {sent:?} bytes for {read} bytes read"
    );
    ensure!(
        sent.iter().all(|&bytes| bytes >= read / 4),
        "the reads were not spread over both vendors: {sent:?} bytes for {read} bytes read"
    );
    Ok(())
}
