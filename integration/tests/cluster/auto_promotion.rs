//! Metadata nodes are added and removed under load, the way Kubernetes does it. Adding addresses to `peers`
//! adds voters, `metad remove` removes them, and a node that lost its disk rejoins automatically.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::daemon::output_within;
use ullage_integration::retry::Fault;
use ullage_integration::traffic::{self, Traffic};
use ullage_integration::{seed, settle, validate};

const BUCKET: &str = "promotion";
/// How long a membership change may take.
const MEMBERSHIP_TIMEOUT: Duration = Duration::from_secs(60);

/// Sets `peers` on the metadata nodes with these indexes to the addresses of the first `count` nodes.
fn set_peers(cluster: &Cluster, nodes: impl IntoIterator<Item = usize>, count: usize) -> anyhow::Result<()> {
    let peers = cluster.metads[..count]
        .iter()
        .map(|node| node.address.to_string());
    let line = format!("peers = {:?}", peers.collect::<Vec<_>>());
    for node in nodes {
        let path = cluster.metads[node].settings();
        let text = std::fs::read_to_string(&path).context("read settings")?;
        let lines = text.lines().map(|old| match old.starts_with("peers") {
            true => line.as_str(),
            false => old,
        });
        std::fs::write(&path, lines.collect::<Vec<_>>().join("\n")).context("write settings")?;
    }
    Ok(())
}

/// Restarts metadata nodes one by one, the last one first, as a StatefulSet does.
async fn rolling_restart(cluster: &mut Cluster, count: usize) -> anyhow::Result<()> {
    for node in cluster.metads[..count].iter_mut().rev() {
        node.stop().await?;
        node.restart().await?;
    }
    Ok(())
}

/// Waits until exactly the first `count` metadata nodes are members and all of them are voters. Returns their
/// ids.
async fn wait_for_voters(cluster: &Cluster, count: usize) -> anyhow::Result<Vec<String>> {
    let mut expected: Vec<String> = cluster.metads[..count]
        .iter()
        .map(|node| node.address.to_string())
        .collect();
    expected.sort();
    settle::until(MEMBERSHIP_TIMEOUT, async || {
        let members = cluster.admin(0).members()?;
        let voters = members.members.iter().filter(|member| member.voter);
        let mut found: Vec<String> = voters.map(|member| member.address.clone()).collect();
        found.sort();
        ensure!(
            found == expected && members.members.len() == count && !members.joint,
            "{members:?}"
        );
        Ok(members
            .members
            .iter()
            .map(|member| format!("{:?}", member.node))
            .collect())
    })
    .await
}

/// Waits for more acknowledged writes, to show that the cluster is making progress.
async fn wait_for_progress(traffic: &Traffic) -> anyhow::Result<()> {
    let before = traffic.acknowledged();
    settle::until(Duration::from_secs(30), async || {
        ensure!(
            traffic.acknowledged() >= before + seed::ci_or_all(25, 50),
            "the writers are not making progress"
        );
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn metadata_nodes_scale_to_five_and_back_and_survive_disk_loss() -> anyhow::Result<()> {
    let seed = seed::announce("metadata_nodes_scale_to_five_and_back_and_survive_disk_loss");
    let mut cluster = Cluster::start(Plan {
        agents: vec![AgentPlan::default(); 2],
        gateways: 1,
        copies: 1,
        ..Plan::default()
    })
    .await?;
    cluster.s3(0).create_bucket(BUCKET).await?;
    let plan = traffic::Plan {
        writers: seed::ci_or_all(2, 4),
        lengths: vec![0, 700, 40_000],
        // Retry as SDKs do.
        attempts: 6,
        pause: Duration::from_millis(100),
        ..traffic::Plan::varied(BUCKET, seed)
    };
    let traffic = Traffic::start(&cluster.s3(0), &plan, 0, &Default::default());
    wait_for_progress(&traffic).await?;

    traffic.expect_fault(Fault::Restart);
    for _ in 0..2 {
        cluster.add_metad()?;
    }
    set_peers(&cluster, 0..5, 5)?;
    for metad in &mut cluster.metads[3..5] {
        metad.restart().await?;
    }
    rolling_restart(&mut cluster, 3).await?;
    wait_for_voters(&cluster, 5).await?;
    wait_for_progress(&traffic).await?;

    // Scale back to three while the two extra nodes still run and every node has the longer `peers` list.
    let removed: Vec<String> = (3..5)
        .rev()
        .map(|node| cluster.metads[node].address.to_string())
        .collect();
    let remove = [
        "metad",
        "remove",
        &removed[0],
        &removed[1],
        "metad-9.example:9310",
        "--if-exists",
    ];
    cluster.admin(0).run(&remove)?;
    wait_for_voters(&cluster, 3).await?;
    cluster.admin(0).run(&remove)?;
    let again = cluster.admin(0).run(&["metad", "remove", &removed[0]]);
    ensure!(again.is_err(), "removing a non-member succeeded");
    wait_for_progress(&traffic).await?;
    set_peers(&cluster, 0..3, 3)?;
    rolling_restart(&mut cluster, 3).await?;
    let ids = wait_for_voters(&cluster, 3).await?;
    for metad in &mut cluster.metads[3..5] {
        metad.stop().await?;
    }

    let leader = cluster.wait_for_leader(0).await?;
    cluster.metads[leader].kill()?;
    std::fs::remove_dir_all(cluster.metads[leader].data()).context("delete the data directory")?;
    cluster.metads[leader].restart().await?;
    settle::until(MEMBERSHIP_TIMEOUT, async || {
        let now = wait_for_voters(&cluster, 3).await?;
        let stayed = now.iter().filter(|id| ids.contains(id)).count();
        ensure!(stayed == 2, "member ids are {now:?}, and were {ids:?}");
        Ok(())
    })
    .await?;
    wait_for_progress(&traffic).await?;

    let mut history = traffic.finish().await?;
    ensure!(
        history.unknown == 0,
        "{} writes failed after all retries",
        history.unknown
    );
    validate::check(&cluster.s3(0), BUCKET, &mut history).await?;

    // The node that changes the membership logs the reason by default.
    let logs = cluster
        .metads
        .iter()
        .map(|node| std::fs::read_to_string(node.directory.join("log")));
    let logs = logs.collect::<Result<String, _>>().context("read the logs")?;
    for reason in [
        "caught up at addresses in `peers`",
        "an operator removed node",
        "data is gone",
    ] {
        ensure!(logs.contains(reason), "no log contains {reason:?}");
    }

    // With one of three nodes offline, only that node may be removed.
    let leader = cluster.wait_for_leader(0).await?;
    let (offline, online) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.metads[offline].kill()?;
    let address = |node: usize| cluster.metads[node].address.to_string();
    let rejection = cluster
        .admin(0)
        .run(&["metad", "remove", &address(online), "--if-exists"]);
    let rejection = rejection
        .expect_err("a removal that loses the quorum was accepted")
        .to_string();
    ensure!(rejection.contains("1 of the 2 voters"), "{rejection}");
    cluster.admin(0).run(&["metad", "remove", &address(offline)])?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn survivor_logs_recovery_steps_when_two_of_three_nodes_lose_their_disks() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Plan {
        agents: Vec::new(),
        gateways: 1,
        ..Plan::default()
    })
    .await?;
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    for node in &mut cluster.metads {
        node.kill()?;
    }
    for node in &cluster.metads[..2] {
        std::fs::remove_dir_all(node.data()).context("delete the data directory")?;
    }
    for node in &mut cluster.metads {
        node.spawn()?;
    }
    let log = cluster.metads[2].directory.join("log");
    settle::until(MEMBERSHIP_TIMEOUT, async || {
        let log = std::fs::read_to_string(&log).context("read the log")?;
        ensure!(log.contains("2 of 3 voters have lost their data"), "{log}");
        Ok(())
    })
    .await?;
    // The other two nodes keep running, empty and looking for a cluster, while the third is recovered alone.
    let third = &mut cluster.metads[2];
    third.kill()?;
    let mut command = std::process::Command::new(&third.binary);
    command.args(["metad", "--config"]).arg(third.settings());
    command.args(["--recover-alone", "--accept-loss"]);
    let output = output_within(&mut command, MEMBERSHIP_TIMEOUT)?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    third.spawn()?;
    wait_for_voters(&cluster, 3).await?;
    let bucket = s3
        .list_keys(BUCKET, "")
        .await
        .context("list the bucket that was created before the loss")?;
    ensure!(bucket.is_empty(), "{bucket:?}");
    let logs = cluster
        .metads
        .iter()
        .map(|node| std::fs::read_to_string(node.directory.join("log")));
    let logs = logs.collect::<Result<String, _>>().context("read the logs")?;
    let bootstraps = logs.matches("bootstrapping a new cluster").count();
    ensure!(bootstraps == 1, "a second cluster was bootstrapped: {logs}");
    Ok(())
}
