//! Lifecycle rules by boto3, in a store of its own whose days are short and which is killed before they are over.

use anyhow::ensure;
use std::collections::BTreeSet;
use ullage_integration::admin_json::Admin;
use ullage_integration::clients::Client;
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::{metrics, settle};

use crate::{Work, script};

#[tokio::test(flavor = "multi_thread")]
async fn objects_expire_and_copies_follow_transitions_through_a_kill() -> anyhow::Result<()> {
    let test = "objects_expire_and_copies_follow_transitions_through_a_kill";
    let options = Options {
        vendors: 3,
        copies: 2,
        arguments: vec!["--lifecycle-day-ms=500ms".to_owned()],
        ..Options::default()
    };
    let mut store = Standalone::start(options).await?;
    let Some(python) = Client::of(test, "python", &store)? else {
        return Ok(());
    };
    let (admin, work, script) = (Admin::of(&store)?, Work::new()?, script("features/lifecycle.py"));
    admin.run(&["class", "set", "STANDARD_IA", "--copies", "3"])?;
    admin.run(&["class", "set", "GLACIER", "--copies", "1"])?;
    work.run(&python, &[&script.to_string_lossy(), "prepare"])?;
    store.kill()?;
    store.restart().await?;

    // Each chunk has as many copies as its class wants, and their vendors hold them. The others are erased only when the killed
    // gateway's session is over, which is not waited for.
    settle::until(settle::deadline(), async || {
        let mut wanted = BTreeSet::new();
        for (key, copies) in [
            ("more/parts", 3),
            ("fewer/own", 1),
            ("fewer/copy", 2),
            ("kept", 2),
        ] {
            for mut chunk in admin.fat_show("aging", key)?.chunks {
                chunk.copies.retain(|copy| copy.state == "good");
                ensure!(chunk.copies.len() == copies, "{key}: {chunk:?}");
                wanted.extend(
                    chunk
                        .copies
                        .into_iter()
                        .map(|copy| (copy.vendor, chunk.chunk.clone())),
                );
            }
        }
        let mut held = BTreeSet::new();
        for vendor in admin.vendors()? {
            held.extend(
                admin
                    .local_fat(&vendor.vendor)?
                    .into_iter()
                    .map(|copy| (vendor.vendor.clone(), copy.chunk)),
            );
        }
        ensure!(
            !wanted.is_empty() && held.is_superset(&wanted),
            "{held:?} are held, {wanted:?} wanted"
        );
        Ok(())
    })
    .await?;
    let printed = work.run(&python, &[&script.to_string_lossy(), "check"])?;
    assert_eq!(printed.lines().last(), Some("all well"), "{printed}");

    let (status, page) = (admin.run(&["--json", "status"])?, store.metrics().await?);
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
    store.stop().await
}
