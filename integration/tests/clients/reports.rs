//! Access logs and inventories, configured with boto3 and read with pyarrow.

use ullage_integration::single_server::SingleServer;

use crate::script;

/// Runs a Python program against its own store, which is started with these flags.
pub async fn run_with_settings(
    test: &str,
    flags: &[&str],
    program: &str,
    arguments: &[&str],
) -> anyhow::Result<()> {
    let store = SingleServer::start(flags).await?;
    let Some(python) = store.client(test, "python") else {
        return Ok(());
    };
    let (work, program) = (tempfile::tempdir()?, script(program));
    let printed = python.run(work.path(), &[&[&*program.to_string_lossy()], arguments].concat())?;
    assert_eq!(printed.lines().last(), Some("all checks passed"), "{printed}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn boto3_sets_logs_and_inventories_and_pyarrow_reads_them() -> anyhow::Result<()> {
    let test = "boto3_sets_logs_and_inventories_and_pyarrow_reads_them";
    run_with_settings(test, &["--access-log-interval-s=1"], "features/reports.py", &[]).await
}
