//! Uploads to slow disks and to frozen vendors.

use anyhow::{Context as _, ensure};
use futures::future::try_join_all;
use ullage_integration::clients::skip;
use ullage_integration::cluster::{AgentPlan, Cluster, Node, Plan};
use ullage_integration::content::Content;
use ullage_integration::faults::switched_fault;
use ullage_integration::http1::Body;
use ullage_integration::{metrics, seed, settle};

const BUCKET: &str = "writes";
const MIB: u64 = 1 << 20;

fn plan(vendors: usize) -> Plan {
    let agent = AgentPlan {
        devices: 1,
        ..AgentPlan::default()
    };
    Plan {
        metads: 1,
        gateways: 1,
        agents: vec![agent; vendors],
        ..Plan::default()
    }
}

async fn metric(node: &Node, name: &str, labels: &str) -> anyhow::Result<f64> {
    metrics::sum(&node.daemon.metrics().await?, name, labels).with_context(|| format!("no {name}"))
}

/// Returns the names of the vendors that the gateway avoids. One slow write can exclude a vendor for a minute.
fn avoided_vendors(cluster: &Cluster) -> anyhow::Result<Vec<String>> {
    let admin = cluster.admin(0);
    let (mut vendors, mut paths) = (admin.vendors()?, admin.paths()?);
    paths.retain(|path| path.discarded.is_some());
    vendors.retain(|row| paths.iter().any(|path| path.vendor == row.vendor));
    Ok(vendors.into_iter().map(|row| row.name).collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn chunks_of_an_upload_share_one_sync_at_each_slow_disk_of_a_chain() -> anyhow::Result<()> {
    let seed = seed::announce("chunks_of_an_upload_share_one_sync");
    let directory = tempfile::tempdir()?;
    let Some(environment) = switched_fault(directory.path(), "SYNC_DELAY_FILE")? else {
        skip("shared syncs", "no C compiler");
        return Ok(());
    };
    std::fs::write(directory.path().join("SYNC_DELAY_FILE"), [0; 20])?;
    let mut cluster = Cluster::prepare(plan(2))?;
    for agent in &mut cluster.agents {
        agent.environment.clone_from(&environment);
    }
    cluster.start_all().await?;
    cluster
        .admin(0)
        .run(&["class", "set", "STANDARD", "--copies", "2", "--chunk", "1MiB"])?;
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    let total = async |name| {
        let values = try_join_all(cluster.agents.iter().map(|agent| metric(agent, name, ""))).await?;
        anyhow::Ok(values.iter().sum::<f64>())
    };
    let content = Content::new(seed, "shared", MIB + MIB / 8);
    let mut shared = 0;
    // The first uploads measure the disks, and a busy machine can delay a chunk for longer than a vendor waits.
    for attempt in 0..100 {
        let key = format!("object-{attempt}");
        let syncs_before = total("ullage_agent_fsyncs_total").await?;
        let records_before = total("ullage_agent_group_records_sum").await?;
        s3.put(BUCKET, &key, Body::Content(content)).await?;
        let syncs = total("ullage_agent_fsyncs_total").await? - syncs_before;
        let records = total("ullage_agent_group_records_sum").await? - records_before;
        println!("{key}: {records} records, {syncs} syncs");
        shared += u32::from(records >= 4.0 && syncs <= 2.0);
        if shared == 10 {
            return s3.check(BUCKET, &key, content).await;
        }
    }
    anyhow::bail!("only {shared} uploads were stored with one sync per vendor")
}

#[tokio::test(flavor = "multi_thread")]
async fn spare_vendor_takes_the_copies_and_shards_of_a_frozen_one() -> anyhow::Result<()> {
    let seed = seed::announce("spare_vendor_takes_the_copies_and_shards_of_a_frozen_one");
    let cluster = Cluster::start(plan(4)).await?;
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    let content = Content::new(seed, "raced", MIB);
    let gateway = &cluster.gateways[0];
    let races = || {
        metric(
            gateway,
            "ullage_gateway_copies_resent_total",
            "reason=\"unresponsive\"",
        )
    };
    let layouts = [
        &["--copies", "3"][..],
        &["--data-shards", "2", "--parity-shards", "1"],
    ];
    let mut agents = cluster.agents.iter();
    for layout in layouts {
        cluster
            .admin(0)
            .run(&[&["class", "set", "STANDARD"][..], layout].concat())?;
        for _ in 0..4 {
            s3.put(BUCKET, "object", Body::Content(content)).await?;
        }
        let races_before = races().await?;
        let avoided = avoided_vendors(&cluster)?;
        let frozen = agents.find(|agent| !avoided.contains(&agent.name));
        let frozen = frozen.with_context(|| format!("the gateway avoids {avoided:?}"))?;
        frozen.pause()?;
        // Placement is random. A copy that waited for its timeout instead would make the gateway avoid the vendor.
        for _ in 0..20 {
            s3.put(BUCKET, "object", Body::Content(content)).await?;
            if races().await? > races_before {
                break;
            }
        }
        ensure!(
            races().await? > races_before,
            "{layout:?}: no spare vendor was used"
        );
        s3.check(BUCKET, "object", content).await?;
        frozen.resume()?;
        cluster.wait_for_vendors(4).await?;
    }
    cluster.admin(0).wait_until_replicated(settle::deadline()).await?;
    cluster.settle(0).await
}
