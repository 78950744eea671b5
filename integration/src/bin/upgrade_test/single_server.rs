//! An upgrade and a rollback of one `ullage node` with four disks.

use anyhow::{Context as _, ensure};
use std::path::Path;
use ullage_admin_api::upgrade::Upgrade;
use ullage_integration::disks::{DiskStore, Ledger, Medium};
use ullage_integration::settle;
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_model::codec::FORMAT_LEVEL;

/// Checks that each release opens the other's data directory, and rebuilds a lost one from the other's mirror.
pub(crate) async fn check(released: &Path, current: &Path) -> anyhow::Result<()> {
    let mut store =
        DiskStore::plan_in_memory(1, &[Medium::Directory; 4])?.context("directories need no privileges")?;
    start(&mut store, released).await?;
    let mut ledger = Ledger::create(&store.s3(0), 1).await?;
    for (binary, loses_data) in [
        (current, false),
        (released, false),
        (current, true),
        (released, true),
        (current, false),
    ] {
        ledger.write(&store.s3(0)).await?;
        wait_for_backup(&store.admin(0))?;
        store.stop(0).await?;
        if loses_data {
            store.lose_data(0)?;
        }
        start(&mut store, binary).await?;
        ledger.check(&store.s3(0)).await?;
    }
    let levels: Upgrade = serde_json::from_str(&store.admin(0).run(&["--json", "upgrade", "finalize"])?)?;
    ensure!(levels.format_level == FORMAT_LEVEL, "{levels:?}");
    ledger.write(&store.s3(0)).await?;
    store.lose_data(0)?;
    start(&mut store, current).await?;
    ledger.check(&store.s3(0)).await?;
    println!("a single server can be upgraded and rolled back, also from its mirror");
    Ok(())
}

async fn start(store: &mut DiskStore, binary: &Path) -> anyhow::Result<()> {
    binary.clone_into(&mut store.machine(0).binary);
    store.start().await?;
    store.admin(0).wait_until_healthy(settle::deadline()).await
}
