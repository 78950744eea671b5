//! Elections that need a vote from the other release.

use anyhow::ensure;
use std::path::Path;
use ullage_integration::cluster::{Cluster, Plan};
use ullage_integration::daemon::ready_deadline;
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::settle;

/// Checks an election and a leadership transfer in each direction, while the third voter is offline.
pub(crate) async fn check(released: &Path, current: &Path) -> anyhow::Result<()> {
    let mut cluster = Cluster::prepare(Plan {
        metads: 3,
        ..Plan::default()
    })?;
    for node in cluster.nodes_mut() {
        released.clone_into(&mut node.binary);
    }
    cluster.start_all().await?;
    cluster.s3(0).create_bucket("votes").await?;
    cluster.metads[1].stop().await?;
    current.clone_into(&mut cluster.metads[1].binary);
    cluster.metads[1].restart().await?;
    let s3 = cluster.s3(0).retrying(Fault::Restart);

    for (candidate, voter) in [(0, 1), (1, 0)] {
        // The voter misses a write, so only the candidate can win.
        cluster.metads[voter].stop().await?;
        s3.put("votes", &format!("missed-by-{voter}"), Body::Empty)
            .await?;
        cluster.metads[2].kill()?;
        cluster.metads[candidate].kill()?;
        cluster.metads[candidate].spawn()?;
        cluster.metads[voter].restart().await?;
        s3.put("votes", &format!("elected-{candidate}"), Body::Empty)
            .await?;

        settle::until(ready_deadline(), async || {
            for member in cluster.admin(0).members()?.members {
                if cluster.metad_index(&member)? == voter && !member.leads {
                    cluster.admin(0).run(&["metad", "transfer", &member.node.0])?;
                }
            }
            ensure!(cluster.leader(0)? == voter, "the leadership was not transferred");
            Ok(())
        })
        .await?;
        s3.put("votes", &format!("transferred-to-{voter}"), Body::Empty)
            .await?;
        cluster.metads[2].restart().await?;
    }
    println!("each release elects a leader of the other");
    Ok(())
}
