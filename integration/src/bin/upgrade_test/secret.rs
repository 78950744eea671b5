//! The cluster secret in a cluster that a released version has created. Before format level 7, its data directories have no record
//! of the secret, so a wrong one is detected only when a vendor connects.

use anyhow::ensure;
use std::fs;
use std::path::Path;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::daemon::ready_deadline;
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::settle;

/// Checks that a wrong secret is refused and not recorded, and that a released vendor works with services that have two secrets.
pub(crate) async fn check(released: &Path, current: &Path) -> anyhow::Result<()> {
    let plan = Plan {
        metads: 1,
        agents: vec![AgentPlan::default()],
        gateways: 1,
        copies: 1,
        ..Plan::default()
    };
    let mut cluster = Cluster::prepare(plan)?;
    for node in cluster.nodes_mut() {
        released.clone_into(&mut node.binary);
    }
    cluster.start_all().await?;
    cluster.s3(0).create_bucket("vault").await?;
    cluster.kill_all()?;
    for node in cluster.metads.iter_mut().chain(&mut cluster.gateways) {
        current.clone_into(&mut node.binary);
    }
    let file = cluster.cluster_secret();
    let (old, new) = (fs::read_to_string(&file)?, "07".repeat(32));
    fs::write(&file, &new)?;
    cluster.metads[0].spawn()?;
    cluster.agents[0].spawn()?;
    let metad = &mut cluster.metads[0].daemon;
    let status = metad.wait_exit(ready_deadline()).await?;
    ensure!(
        status.code() == Some(2) && metad.log()?.contains("wrong cluster secret"),
        "{}",
        metad.log_tail()
    );

    fs::write(&file, format!("{old}{new}"))?;
    cluster.restart_all().await?;
    cluster.wait_for_vendors(1).await?;
    let (admin, content) = (cluster.admin(0), Content::new(1, "key", 100_000));
    cluster
        .s3(0)
        .retrying(Fault::Restart)
        .put("vault", "key", Body::Content(content))
        .await?;
    cluster.agents[0].kill()?;
    current.clone_into(&mut cluster.agents[0].binary);
    cluster.agents[0].restart().await?;
    for command in [
        ["upgrade", "finalize"],
        ["secret", "rotate"],
        ["secret", "retire"],
    ] {
        settle::until(ready_deadline(), async || admin.run(&command)).await?;
    }
    cluster.s3(0).check("vault", "key", content).await?;
    println!("a wrong cluster secret is refused, and the right one can be rotated");
    Ok(())
}
