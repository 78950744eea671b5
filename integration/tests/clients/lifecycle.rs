//! Lifecycle rules set with boto3. The test has its own store with shortened days, which is killed before the
//! rules are due.

use anyhow::ensure;
use ullage_integration::retry::Fault;
use ullage_integration::single_server::SingleServer;
use ullage_integration::{metrics, settle};

use crate::{WorkDir, script};

#[tokio::test(flavor = "multi_thread")]
async fn lifecycle_expiry_and_transitions_survive_crash() -> anyhow::Result<()> {
    let test = "lifecycle_expiry_and_transitions_survive_crash";
    let mut store = SingleServer::start(&["--lifecycle-day-ms=500ms"]).await?;
    let Some(python) = store.client(test, "python") else {
        return Ok(());
    };
    let (admin, work, script) = (store.admin(), WorkDir::new()?, script("features/lifecycle.py"));
    admin.run(&["class", "set", "STANDARD_IA", "--copies", "4"])?;
    admin.run(&["class", "set", "GLACIER", "--copies", "1", "--yes"])?;
    work.run(&python, &[&script.to_string_lossy(), "prepare"])?;
    store.daemon_mut().kill()?;
    store.restart().await?;
    let python = python.retrying(Fault::Kill);

    // STANDARD stores the objects as 3+1, and the other classes as whole copies.
    // Each chunk must have as many copies as its class requires, and the vendors must hold them. Surplus
    // copies are deleted only when the killed gateway's session expires, which the test does not wait for.
    settle::until(settle::deadline(), async || {
        for (key, copies, are_shards) in [
            ("more/parts", 4, false),
            ("fewer/own", 1, false),
            ("fewer/copy", 4, true),
            ("kept", 4, true),
        ] {
            for mut chunk in admin.fat_show("aging", key)?.chunks {
                chunk
                    .copies
                    .retain(|copy| copy.state == "good" && copy.shard.is_some() == are_shards);
                ensure!(chunk.copies.len() == copies, "{key}: {chunk:?}");
            }
        }
        for vendor in admin.vendors()? {
            let (listed, stored) = (
                admin.fat_copies(&vendor.vendor)?,
                admin.local_fat(&vendor.vendor)?,
            );
            ensure!(
                !listed.is_empty() && listed.iter().all(|copy| stored.contains(copy)),
                "{} holds {stored:?}, expected at least {listed:?}",
                vendor.name
            );
        }
        Ok(())
    })
    .await?;
    let printed = work.run(&python, &[&script.to_string_lossy(), "check"])?;
    assert_eq!(printed.lines().last(), Some("all checks passed"), "{printed}");

    let (status, page) = (admin.run(&["--json", "status"])?, store.daemon().metrics().await?);
    let status: serde_json::Value = serde_json::from_str(&status)?;
    assert_eq!(status["lifecycle"]["transitions_pending"], 1, "{status}");
    for (action, times) in [
        ("expired", 2),
        ("noncurrent_expired", 3),
        ("delete_markers_removed", 1),
        ("uploads_aborted", 1),
        ("transitioned", 4),
    ] {
        assert_eq!(status["lifecycle"]["done"][action], times, "{status}");
        let label = format!("action=\"{action}\"");
        assert_eq!(
            metrics::sum(&page, "ullage_metad_lifecycle_actions", &label),
            Some(f64::from(times))
        );
    }
    store.daemon_mut().stop().await
}
