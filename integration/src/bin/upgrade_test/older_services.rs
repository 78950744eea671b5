//! `upgrade finalize` while gateways and vendors still run the released version.

use anyhow::{Context as _, ensure};
use std::path::Path;
use ullage_admin_api::upgrade::Upgrade;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::daemon::ready_deadline;
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::settle;
use ullage_model::codec::FORMAT_LEVEL;

/// Checks which services block, and that released vendors still store data after a forced finalization.
pub(crate) async fn check(released: &Path, current: &Path) -> anyhow::Result<()> {
    let mut cluster = Cluster::prepare(Plan {
        metads: 1,
        agents: vec![AgentPlan::default(); 3],
        gateways: 2,
        copies: 2,
        ..Plan::default()
    })?;
    for node in cluster.nodes_mut() {
        released.clone_into(&mut node.binary);
    }
    cluster.start_all().await?;
    cluster.s3(0).create_bucket("vault").await?;
    cluster.agents[2].kill()?;
    for node in [&mut cluster.gateways[0], &mut cluster.metads[0]] {
        node.stop().await?;
        current.clone_into(&mut node.binary);
        node.restart().await?;
    }
    let admin = cluster.admin(0);
    let before: Upgrade = settle::until(ready_deadline(), async || admin.get("/v1/upgrade")).await?;
    let level = before.format_level;
    if level + 1 != FORMAT_LEVEL {
        println!("older services are checked only against the release of the previous format level");
        return Ok(());
    }
    settle::until(ready_deadline(), async || {
        admin.run(&["vendor", "set-owner", "vendor-2", "bob"])
    })
    .await?;

    let refusal = settle::until(ready_deadline(), async || {
        let refusal = admin
            .run(&["upgrade", "finalize"])
            .err()
            .context("finalize was accepted")?
            .to_string();
        let names_old_services = refusal.contains(": gateway ")
            && refusal.contains(&format!(
                "(level {level}), vendor vendor-1 (level {level}). Upgrade"
            ));
        ensure!(names_old_services, "{refusal}");
        Ok(refusal)
    })
    .await?;
    println!("{refusal}\n{}", admin.run(&["upgrade", "status"])?);
    settle::until(ready_deadline(), async || {
        let result = cluster.admin(1).run(&["upgrade", "finalize"]);
        let refusal = result
            .err()
            .context("the released gateway finalized")?
            .to_string();
        ensure!(
            refusal.contains("have not reported support for format level"),
            "{refusal}"
        );
        Ok(())
    })
    .await?;

    let forced: Upgrade = serde_json::from_str(&admin.run(&["--json", "upgrade", "finalize", "--force"])?)?;
    ensure!(forced.older_services.len() == 4, "{forced:?}");
    let after: Upgrade = admin.get("/v1/upgrade")?;
    ensure!(after.format_level == FORMAT_LEVEL, "{after:?}");
    let content = Content::new(1, "key", 1 << 20);
    let s3 = cluster.s3(0).retrying(Fault::Restart);
    s3.put("vault", "key", Body::Content(content)).await?;
    s3.check("vault", "key", content).await?;
    println!("older services block finalizing unless it is forced");
    Ok(())
}
