//! Network partitions, including one-way ones: a node that is cut off from the majority serves no stale reads
//! and accepts no writes.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use ullage_integration::clients::skip;
use ullage_integration::cluster::{AgentPlan, Cluster, Direction, Host, Placement, Plan};
use ullage_integration::content::Content;
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::{Request, S3};
use ullage_integration::{seed, settle};

const BUCKET: &str = "partitions";
/// How soon the majority must serve writes again.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for the minority side. A request without a response by then counts as not served.
const MINORITY_TIMEOUT: Duration = Duration::from_secs(8);

/// Checks that the gateway that reaches only the minority serves no read and accepts no write.
async fn assert_minority_serves_nothing(
    cut_off: &S3,
    seed: u64,
    key: &str,
    old: Content,
    round: usize,
) -> anyhow::Result<()> {
    let content = Content::new(seed, &format!("lost#{round}"), 300);
    let lost = format!("minority/{round}");
    let (read, write) = tokio::join!(
        tokio::time::timeout(MINORITY_TIMEOUT, cut_off.get(BUCKET, key)),
        tokio::time::timeout(
            MINORITY_TIMEOUT,
            cut_off.put(BUCKET, &lost, Body::Content(content))
        ),
    );
    if let Ok(Ok(response)) = read
        && response.status() == 200
    {
        ensure!(
            old.check(0, &response.body).is_err(),
            "round {round}: the minority served an object that the majority had overwritten"
        );
        anyhow::bail!("round {round}: the minority served a read");
    }
    if let Ok(Ok(response)) = write {
        anyhow::bail!("round {round}: the minority accepted a write: {response:?}");
    }
    Ok(())
}

fn host(cluster: &Cluster, metad: usize) -> Host {
    cluster.metads[metad].host.clone()
}

/// Returns the indexes of the metadata nodes other than `index`.
fn other_nodes(index: usize) -> [usize; 2] {
    [(index + 1) % 3, (index + 2) % 3]
}

#[tokio::test(flavor = "multi_thread")]
async fn minority_partition_serves_no_stale_reads_and_no_writes() -> anyhow::Result<()> {
    let name = "minority_partition_serves_no_stale_reads_and_no_writes";
    let seed = seed::announce(name);
    if let Some(reason) = Placement::Namespaces.unavailable() {
        skip(name, &reason);
        return Ok(());
    }
    let cluster = Cluster::start(Plan {
        placement: Placement::Namespaces,
        agents: vec![AgentPlan::default(); 2],
        ..Plan::default()
    })
    .await?;
    let (connected, cut_off) = (cluster.s3(0), cluster.s3(1));
    connected.create_bucket(BUCKET).await?;
    let rounds = [
        (true, Direction::Both),
        (true, Direction::Out),
        (true, Direction::In),
        (false, Direction::Both),
        (false, Direction::Out),
    ];
    for (round, (isolate_leader, direction)) in rounds.into_iter().enumerate() {
        let describe_round = || format!("round {round}: leader isolated: {isolate_leader}, {direction:?}");
        let leader = cluster.wait_for_leader(0).await?;
        let isolated = if isolate_leader {
            leader
        } else {
            other_nodes(leader)[0]
        };
        let key = format!("key/{round}");
        let old = Content::new(seed, &format!("{key}#old"), 2000);
        connected.put(BUCKET, &key, Body::Content(old)).await?;
        cut_off
            .check(BUCKET, &key, old)
            .await
            .with_context(describe_round)?;

        for other in other_nodes(isolated) {
            host(&cluster, isolated).cut(&host(&cluster, other), direction)?;
            // The second gateway can reach only the isolated node.
            cluster.gateways[1]
                .host
                .cut(&host(&cluster, other), Direction::Both)?;
        }
        let new = Content::new(seed, &format!("{key}#new"), 2000);
        settle::during(Fault::Partition, RECOVERY_TIMEOUT, async || {
            connected.put(BUCKET, &key, Body::Content(new)).await
        })
        .await
        .with_context(describe_round)?;
        connected
            .check(BUCKET, &key, new)
            .await
            .with_context(describe_round)?;
        // A follower that is cut off in one direction may still be able to serve reads, which must then be
        // current.
        if direction == Direction::Both || isolate_leader {
            assert_minority_serves_nothing(&cut_off, seed, &key, old, round)
                .await
                .with_context(describe_round)?;
        }
        host(&cluster, isolated).heal()?;
        cluster.gateways[1].host.heal()?;
        settle::during(Fault::Partition, settle::deadline(), async || {
            cut_off.check(BUCKET, &key, new).await
        })
        .await
        .with_context(describe_round)?;
        let lost = format!("minority/{round}");
        let head = connected
            .send(&Request::object("HEAD", BUCKET, &lost), Body::Empty)
            .await?;
        println!(
            "{}; HEAD of the unacknowledged write: {}",
            describe_round(),
            head.status()
        );
        cluster.wait_for_leader(0).await?;
    }
    cluster.wait_for_vendors(cluster.agents.len()).await?;
    cluster.settle(0).await
}
