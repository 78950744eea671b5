//! Object lock as backup programs use it.

use ullage_integration::clients::Client;

use crate::sdks::run_program;
use crate::{Work, script, store};

#[tokio::test(flavor = "multi_thread")]
async fn backups_are_locked_lengthened_and_deleted_when_their_time_is_over() -> anyhow::Result<()> {
    let test = "backups_are_locked_lengthened_and_deleted_when_their_time_is_over";
    run_program(test, "python", &["features/object_lock.py"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_locked_repository_of_restic_survives_the_root_keys() -> anyhow::Result<()> {
    let test = "a_locked_repository_of_restic_survives_the_root_keys";
    let store = store().await?;
    let (Some(restic), Some(python)) = (
        Client::of(test, "restic", &store)?,
        Client::of(test, "python", &store)?,
    ) else {
        return Ok(());
    };
    let restic = restic
        .with(
            "RESTIC_REPOSITORY",
            &format!("s3:http://{}/locked-restic", store.s3_address()),
        )
        .with("RESTIC_PASSWORD", "cellar");
    let (work, steps) = (Work::new()?, script("features/locked_repository.py"));
    work.run(&python, &[&steps.to_string_lossy(), "make"])?;
    work.run(&restic, &["--no-cache", "init"])?;
    work.run(&restic, &["--no-cache", "backup", "tree"])?;
    work.run(&python, &[&steps.to_string_lossy(), "delete-and-recover"])?;
    work.run(
        &restic,
        &["--no-cache", "restore", "--target", "restored", "latest"],
    )?;
    work.is_tree("restored/tree")
}
