//! What the alert rules look at changes with a real fault, and back when it has ended. That the rules then fire and clear is
//! shown in docs/monitoring/alerts.test.yaml.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use ullage_integration::cluster::{AgentPlan, Cluster, IMPATIENT, Plan};
use ullage_integration::content::Content;
use ullage_integration::daemon::{output_within, ready_deadline, ullage};
use ullage_integration::http1::Body;
use ullage_integration::metrics::sum;
use ullage_integration::{seed, settle};

const BUCKET: &str = "watched";
/// How long a fault may take to show, or its end.
const SHOWS_WITHIN: Duration = Duration::from_secs(120);

async fn started(metads: usize) -> anyhow::Result<Cluster> {
    let agent = AgentPlan {
        settings: "lost_after_s = 2".to_owned(),
        ..AgentPlan::default()
    };
    let cluster = Cluster::start(Plan {
        metads,
        gateways: 1,
        agents: vec![agent; 2],
        metad_settings: IMPATIENT.to_owned(),
        ..Plan::default()
    });
    cluster.await
}

/// The greatest value that a metadata node shows, as the rules take it; 0 if none shows it.
async fn greatest(cluster: &Cluster, metric: &str, labels: &str) -> anyhow::Result<f64> {
    let mut greatest = 0.0_f64;
    for node in cluster.metads.iter().filter(|node| node.daemon.is_started()) {
        let page = node.daemon.metrics().await?;
        greatest = greatest.max(sum(&page, metric, labels).unwrap_or(0.0));
    }
    Ok(greatest)
}

/// Waits until each of these metrics is above 0, or until all are 0.
async fn wait_until(cluster: &Cluster, above: bool, figures: &[(&str, &str)]) -> anyhow::Result<()> {
    settle::until(SHOWS_WITHIN, async || {
        for (metric, labels) in figures {
            let value = greatest(cluster, metric, labels).await?;
            ensure!((value > 0.0) == above, "{metric}{{{labels}}} is {value}");
        }
        Ok(())
    })
    .await
}

/// S3 requests of the gateway that were answered with this status.
async fn answered(cluster: &Cluster, status: &str) -> anyhow::Result<f64> {
    let page = cluster.gateways[0].daemon.metrics().await?;
    Ok(sum(
        &page,
        "ullage_gateway_requests_total",
        &format!("status=\"{status}\""),
    )
    .unwrap_or(0.0))
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_vendors_and_full_quotas_show_and_clear() -> anyhow::Result<()> {
    let seed = seed::announce("lost_vendors_and_full_quotas_show_and_clear");
    let mut cluster = started(1).await?;
    let (s3, admin) = (cluster.s3(0), cluster.admin(0));
    s3.create_bucket(BUCKET).await?;
    let content = Content::new(seed, "kept", 9 << 20);
    s3.put(BUCKET, "kept", Body::Content(content)).await?;

    // UllageQuotaFull
    let full = [("ullage_metad_buckets", "quota=\"full\"")];
    wait_until(&cluster, false, &full).await?;
    admin.run(&["bucket", "quota", BUCKET, "--objects", "1"])?;
    wait_until(&cluster, true, &full).await?;
    admin.run(&["bucket", "quota", BUCKET, "--none"])?;
    wait_until(&cluster, false, &full).await?;

    // UllageAccountNearQuota
    let near = [("ullage_metad_accounts_near_quota", "")];
    for (quota, is_near) in [("9500KiB", true), ("11MiB", false)] {
        admin.run(&["account", "quota", "000000000000", "--bytes", quota])?;
        wait_until(&cluster, is_near, &near).await?;
    }
    admin.run(&["account", "quota", "000000000000", "--none"])?;

    // UllageVendorDead, UllageDataOnLastCopy, UllageRepairStalled
    let of_one = [
        ("ullage_metad_vendor_state", "state=\"dead\""),
        ("ullage_metad_chunks", "copies=\"last\""),
        ("ullage_metad_oldest_short_chunk_seconds", ""),
    ];
    wait_until(&cluster, false, &of_one).await?;
    cluster.agents[0].kill()?;
    wait_until(&cluster, true, &of_one).await?;

    // UllageDataLost
    let of_both = [("ullage_metad_chunks", "copies=\"lost\"")];
    wait_until(&cluster, false, &of_both).await?;
    cluster.agents[1].kill()?;
    wait_until(&cluster, true, &of_both).await?;
    for agent in &mut cluster.agents {
        agent.restart().await?;
    }
    wait_until(&cluster, false, &[&of_one[..], &of_both].concat()).await?;
    s3.check(BUCKET, "kept", content).await
}

#[tokio::test(flavor = "multi_thread")]
async fn metadata_without_a_leader_shows_and_clears() -> anyhow::Result<()> {
    let mut cluster = started(3).await?;
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;

    // UllageRaftLeaderChanges
    let changes = greatest(&cluster, "ullage_metad_raft_leader_changes_total", "").await?;
    cluster.admin(0).run(&["metad", "transfer"])?;
    settle::until(SHOWS_WITHIN, async || {
        let now = greatest(&cluster, "ullage_metad_raft_leader_changes_total", "").await?;
        ensure!(now > changes, "{now} changes of leaders, as before");
        Ok(())
    })
    .await?;

    // UllageMetadataNoLeader, UllageS3SlowDown, UllageS3ErrorBudget
    let leads = [("ullage_metad_leads", "")];
    wait_until(&cluster, true, &leads).await?;
    // A leader that is left alone does not notice by itself: the rule counts nodes, too.
    let leader = cluster.wait_for_leader(0).await?;
    let killed = [leader, (leader + 1) % cluster.metads.len()];
    for index in killed {
        cluster.metads[index].kill()?;
    }
    wait_until(&cluster, false, &leads).await?;
    let before = answered(&cluster, "503").await?;
    ensure!(s3.put(BUCKET, "refused", Body::Bytes(b"x")).await.is_err());
    ensure!(answered(&cluster, "503").await? > before, "no 503 was counted");
    let told = doctor(&cluster)?;
    ensure!(told.contains("WRONG   metadata_no_quorum: "), "{told}");
    let status = cluster.admin(0).output(&["status"])?;
    ensure!(
        status.status.code() == Some(1)
            && String::from_utf8_lossy(&status.stdout).contains("critical metadata_no_quorum: "),
        "{status:?}"
    );

    for index in killed {
        cluster.metads[index].spawn()?;
    }
    for index in killed {
        cluster.metads[index].wait_ready(ready_deadline()).await?;
    }
    wait_until(&cluster, true, &leads).await?;
    settle::until(SHOWS_WITHIN, async || {
        s3.put(BUCKET, "taken", Body::Bytes(b"x")).await.map(drop)
    })
    .await?;
    // That write needed no vendor: they may not have found the new leader yet.
    cluster.wait_for_vendors(cluster.agents.len()).await?;
    cluster.admin(0).wait_until_healthy(SHOWS_WITHIN).await?;
    settle::until(SHOWS_WITHIN, async || {
        let told = doctor(&cluster)?;
        ensure!(told.ends_with("All is well.\n"), "{told}");
        Ok(())
    })
    .await
}

/// What `ullage admin doctor` says.
fn doctor(cluster: &Cluster) -> anyhow::Result<String> {
    let mut command = ullage(&[])?;
    let keys = cluster.credentials();
    command
        .env("AWS_ACCESS_KEY_ID", &keys.access_key)
        .env("AWS_SECRET_ACCESS_KEY", &keys.secret_key)
        .args([
            "admin",
            "--endpoint",
            &cluster.admin_address(0).to_string(),
            "doctor",
        ]);
    let output = output_within(&mut command, 2 * ready_deadline()).context("the doctor")?;
    Ok(String::from_utf8(output.stdout)?)
}
