//! The metrics that the alert rules use change during a real fault, and recover when it ends.
//! docs/monitoring/alerts.test.yaml tests that the rules then fire and clear.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use ullage_integration::cluster::{AgentPlan, Cluster, Plan, SHORT_VENDOR_TIMEOUTS};
use ullage_integration::content::Content;
use ullage_integration::daemon::{output_within, ready_deadline, ullage};
use ullage_integration::http1::Body;
use ullage_integration::metrics::sum;
use ullage_integration::retry::Fault;
use ullage_integration::{seed, settle};

const BUCKET: &str = "watched";
/// How long it may take for a fault, or the recovery from it, to appear in the metrics.
const METRIC_TIMEOUT: Duration = Duration::from_secs(120);

async fn start_cluster(metads: usize) -> anyhow::Result<Cluster> {
    let agent = AgentPlan {
        settings: "lost_after_s = 2".to_owned(),
        ..AgentPlan::default()
    };
    let cluster = Cluster::start(Plan {
        metads,
        gateways: 1,
        agents: vec![agent; 2],
        metad_settings: SHORT_VENDOR_TIMEOUTS.to_owned(),
        ..Plan::default()
    });
    cluster.await
}

/// Returns the maximum of a metric over the running metadata nodes, as the rules aggregate it, or 0 if no
/// node exports it.
async fn max_value(cluster: &Cluster, metric: &str, labels: &str) -> anyhow::Result<f64> {
    let mut max_value = 0.0_f64;
    for node in cluster.metads.iter().filter(|node| node.daemon.is_started()) {
        let page = node.daemon.metrics().await?;
        max_value = max_value.max(sum(&page, metric, labels).unwrap_or(0.0));
    }
    Ok(max_value)
}

/// Waits until all of these metrics are above 0 if `above` is true, or until all are 0 if it is false.
async fn wait_until(cluster: &Cluster, above: bool, series: &[(&str, &str)]) -> anyhow::Result<()> {
    settle::until(METRIC_TIMEOUT, async || {
        for (metric, labels) in series {
            let value = max_value(cluster, metric, labels).await?;
            ensure!((value > 0.0) == above, "{metric}{{{labels}}} is {value}");
        }
        Ok(())
    })
    .await
}

/// Returns the number of S3 requests to which the gateway responded with this status.
async fn count_responses(cluster: &Cluster, status: &str) -> anyhow::Result<f64> {
    let page = cluster.gateways[0].daemon.metrics().await?;
    Ok(sum(
        &page,
        "ullage_gateway_requests_total",
        &format!("status=\"{status}\""),
    )
    .unwrap_or(0.0))
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_show_lost_vendors_and_full_quotas_until_resolved() -> anyhow::Result<()> {
    let seed = seed::announce("metrics_show_lost_vendors_and_full_quotas_until_resolved");
    let mut cluster = start_cluster(1).await?;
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
    let one_vendor_down = [
        ("ullage_metad_vendor_state", "state=\"dead\""),
        ("ullage_metad_chunks", "copies=\"last\""),
        ("ullage_metad_oldest_short_chunk_seconds", ""),
    ];
    wait_until(&cluster, false, &one_vendor_down).await?;
    cluster.agents[0].kill()?;
    wait_until(&cluster, true, &one_vendor_down).await?;

    // UllageDataLost
    let both_vendors_down = [("ullage_metad_chunks", "copies=\"lost\"")];
    wait_until(&cluster, false, &both_vendors_down).await?;
    cluster.agents[1].kill()?;
    wait_until(&cluster, true, &both_vendors_down).await?;
    for agent in &mut cluster.agents {
        agent.restart().await?;
    }
    wait_until(
        &cluster,
        false,
        &[&one_vendor_down[..], &both_vendors_down].concat(),
    )
    .await?;
    s3.check(BUCKET, "kept", content).await
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_show_loss_and_recovery_of_metadata_leader() -> anyhow::Result<()> {
    let mut cluster = start_cluster(3).await?;
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;

    // UllageRaftLeaderChanges
    let changes = max_value(&cluster, "ullage_metad_raft_leader_changes_total", "").await?;
    cluster.admin(0).run(&["metad", "transfer"])?;
    settle::until(METRIC_TIMEOUT, async || {
        let now = max_value(&cluster, "ullage_metad_raft_leader_changes_total", "").await?;
        ensure!(now > changes, "the number of leader changes is still {now}");
        Ok(())
    })
    .await?;

    // UllageMetadataNoLeader, UllageS3SlowDown, UllageS3ErrorBudget
    let leads = [("ullage_metad_leads", "")];
    wait_until(&cluster, true, &leads).await?;
    // Kill the leader and one follower. A leader that is left alone does not notice on its own, which is why
    // the rule also counts nodes.
    let leader = cluster.wait_for_leader(0).await?;
    let killed = [leader, (leader + 1) % cluster.metads.len()];
    for index in killed {
        cluster.metads[index].kill()?;
    }
    wait_until(&cluster, false, &leads).await?;
    let before = count_responses(&cluster, "503").await?;
    ensure!(s3.put(BUCKET, "refused", Body::Bytes(b"x")).await.is_err());
    ensure!(
        count_responses(&cluster, "503").await? > before,
        "no 503 was counted"
    );
    let printed = doctor(&cluster)?;
    ensure!(printed.contains("FAILED  metadata_no_quorum: "), "{printed}");
    let status = cluster.admin(0).output(&["status"])?;
    ensure!(
        status.status.code() == Some(1)
            && String::from_utf8_lossy(&status.stdout).contains("critical metadata_no_quorum: "),
        "{status:?}"
    );
    let survivor = &cluster.metads[(leader + 2) % cluster.metads.len()];
    settle::until(ready_deadline(), async || {
        ensure!(
            survivor.daemon.log()?.contains("no Raft quorum"),
            "the surviving node logged nothing"
        );
        Ok(())
    })
    .await?;

    for index in killed {
        cluster.metads[index].spawn()?;
    }
    for index in killed {
        cluster.metads[index].wait_ready(ready_deadline()).await?;
    }
    wait_until(&cluster, true, &leads).await?;
    settle::during(Fault::Kill, METRIC_TIMEOUT, async || {
        s3.put(BUCKET, "taken", Body::Bytes(b"x")).await.map(drop)
    })
    .await?;
    // That write was stored inline, so the vendors may not have found the new leader yet.
    cluster.wait_for_vendors(cluster.agents.len()).await?;
    cluster.admin(0).wait_until_healthy(METRIC_TIMEOUT).await?;
    settle::until(METRIC_TIMEOUT, async || {
        let printed = doctor(&cluster)?;
        ensure!(printed.ends_with("All checks passed.\n"), "{printed}");
        Ok(())
    })
    .await
}

/// Returns the output of `ullage admin doctor`.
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
    let output = output_within(&mut command, 2 * ready_deadline()).context("run ullage admin doctor")?;
    Ok(String::from_utf8(output.stdout)?)
}
