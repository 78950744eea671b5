//! Returns a working cluster to an earlier time with `--restore-until`.

use super::bucket::mark_time;
use super::nodes::{RESTORE, check, write_objects};
use crate::operations::fixture::{TIMEOUT, lost_keys};
use anyhow::{Context as _, ensure};
use ullage_admin_api::deletion_delay::DeletedData;
use ullage_integration::admin_json::Admin;
use ullage_integration::content::Content;
use ullage_integration::disks::BUCKET;
use ullage_integration::http1::Body;
use ullage_integration::nodes::Nodes;
use ullage_integration::retry::Fault;
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_integration::{layout, preview, seed, settle};

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_get_deleted_objects_back_and_tolerate_erased_retained_data() -> anyhow::Result<()> {
    let seed = seed::announce("three_nodes_get_deleted_objects_back_and_tolerate_erased_retained_data");
    let mut nodes = Nodes::plan(3, None)?;
    nodes.start(3).await?;
    let (admin, s3) = (nodes.admin(0), nodes.s3(0));
    let mut ledger = write_objects(&s3, seed).await?;
    let keys = s3.list_keys(BUCKET, "").await?;
    let other = Body::Content(Content::new(seed, "other", 100_000));
    s3.put(BUCKET, "erased", other).await?;
    s3.delete(BUCKET, "erased").await?;
    wait_for_deleted_data(&admin, |it| it.retained_bytes > 0).await?;
    let at = mark_time(&admin).await?;

    // The restored metadata will list retained copies that no vendor has any longer.
    admin.run(&["deletion-delay", "set", "--yes", "0"])?;
    wait_for_deleted_data(&admin, |it| it.retained_bytes == 0).await?;
    admin.run(&["deletion-delay", "set", "--yes", "1h"])?;
    for key in &keys {
        s3.delete(BUCKET, key).await?;
    }
    s3.put(BUCKET, "later", other).await?;
    wait_for_deleted_data(&admin, |it| it.retained_bytes > 0).await?;
    wait_for_backup(&admin)?;

    for machine in &mut nodes.machines {
        machine.daemon.kill()?;
        let flags = [RESTORE, "--restore-until", at.as_str()];
        machine.arguments.extend(flags.map(str::to_owned));
    }
    nodes.spawn()?;
    preview::accept(&admin).await?;
    admin.wait_for_voters(3).await?;
    // This also waits until the store is healthy.
    nodes.start(3).await?;
    for machine in &nodes.machines {
        let kept = layout::metad(&machine.data).join("before-restore-1");
        ensure!(kept.is_dir(), "{kept:?} is missing");
    }
    let s3 = nodes.s3(0).retrying(Fault::Restore);
    check(&mut ledger, &s3).await?;
    ensure!(s3.list_keys(BUCKET, "").await? == keys);
    ensure!(lost_keys(&admin)?.is_empty());
    wait_for_deleted_data(&admin, |it| {
        it.delay_ms == 14 * 24 * 3_600_000 && it.complete_since_ms > Some(0)
    })
    .await?;
    settle::until(TIMEOUT, async || {
        admin.run(&["vendor", "delete-quarantined", "--yes"])
    })
    .await?;

    let after_restore = mark_time(&admin).await?;
    let recover = |time: &str| admin.run(&["bucket", "recover", BUCKET, "--at", time]);
    let error = recover(&at)
        .err()
        .context("a time before the restore was accepted")?;
    ensure!(
        error.to_string().contains("before the store was restored"),
        "{error}"
    );
    for key in &keys {
        s3.delete(BUCKET, key).await?;
    }
    recover(&after_restore)?;
    check(&mut ledger, &s3).await?;
    admin.wait_until_healthy(TIMEOUT).await
}

/// Waits until the retained data satisfies `expected`, and no garbage collection or deletion is pending.
pub(super) async fn wait_for_deleted_data(
    admin: &Admin,
    expected: impl Fn(&DeletedData) -> bool,
) -> anyhow::Result<()> {
    settle::until(TIMEOUT, async || {
        let deleted: DeletedData = admin.get("/v1/deletion-delay")?;
        ensure!(expected(&deleted), "{deleted:?}");
        let status = admin.status()?;
        ensure!(status.release_queue + status.room.erasing == 0, "{status:?}");
        Ok(())
    })
    .await
}
