//! Object lock as backup programs use it.

use crate::sdks::run_program;
use crate::{WorkDir, script, store};

#[tokio::test(flavor = "multi_thread")]
async fn backups_are_locked_extended_and_deleted_after_retention() -> anyhow::Result<()> {
    let test = "backups_are_locked_extended_and_deleted_after_retention";
    run_program(test, "python", &["features/object_lock.py"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn locked_restic_repository_survives_deletion_by_root() -> anyhow::Result<()> {
    let test = "locked_restic_repository_survives_deletion_by_root";
    let store = store().await?;
    let (Some(restic), Some(python)) = (store.client(test, "restic"), store.client(test, "python")) else {
        return Ok(());
    };
    let restic = restic
        .with_env(
            "RESTIC_REPOSITORY",
            &format!("s3:http://{}/locked-restic", store.s3_address()),
        )
        .with_env("RESTIC_PASSWORD", "cellar");
    let (work, steps) = (WorkDir::new()?, script("features/locked_repository.py"));
    work.run(&python, &[&steps.to_string_lossy(), "create"])?;
    work.run(&restic, &["--no-cache", "init"])?;
    work.run(&restic, &["--no-cache", "backup", "tree"])?;
    work.run(&python, &[&steps.to_string_lossy(), "delete-and-recover"])?;
    work.run(
        &restic,
        &["--no-cache", "restore", "--target", "restored", "latest"],
    )?;
    work.check_matches_tree("restored/tree")?;
    store.check_no_server_errors().await
}
