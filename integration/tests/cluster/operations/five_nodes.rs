//! A metadata service of five nodes tolerates the loss of two.

use std::collections::BTreeSet;

use anyhow::{Context as _, ensure};
use ullage_integration::cluster::{AgentPlan, Plan};
use ullage_integration::retry::Fault;
use ullage_integration::settle;

use super::fixture::{Fixture, TIMEOUT, plan};

#[tokio::test(flavor = "multi_thread")]
async fn five_metadata_nodes_serve_reads_and_writes_after_losing_the_leader_and_a_follower()
-> anyhow::Result<()> {
    let five_nodes = Plan {
        metads: 5,
        ..plan(vec![AgentPlan::default(); 2], "")
    };
    let mut store = Fixture::start("five_nodes", five_nodes).await?;
    settle::until(TIMEOUT, async || {
        let list = store.admin.members()?;
        let voters = list.members.iter().filter(|member| member.voter).count();
        ensure!(voters == 5 && !list.joint, "{list:?}");
        Ok(())
    })
    .await?;
    // The leader lists a membership before it is committed. These writes commit it.
    store.store(3).await?;

    let leader = store.cluster.wait_for_leader(0).await?;
    let mut lost = BTreeSet::new();
    for index in [leader, (leader + 1) % 5] {
        let node = &mut store.cluster.metads[index];
        node.kill()?;
        lost.insert(node.address.to_string());
    }
    store
        .store_during(Fault::Kill, 3)
        .await
        .context("with three of five nodes")?;
    store.read_all_during(Fault::Kill).await?;
    settle::until(TIMEOUT, async || {
        let findings = store.admin.status()?.findings;
        let offline = findings.iter().filter(|it| it.code == "metadata_node_offline");
        let named: BTreeSet<String> = offline.map(|it| it.subject.name.clone()).collect();
        ensure!(named == lost, "expected {lost:?}: {findings:?}");
        Ok(())
    })
    .await
}
