//! SDKs, driven by programs in this directory. Each program prints `all checks passed` as its last line on success.

use crate::{WorkDir, script, store};

/// Runs an interpreter with a script from this directory, or a program that needs no script.
pub async fn run_program(test: &str, program: &str, scripts: &[&str]) -> anyhow::Result<()> {
    let store = store().await?;
    let Some(program) = store.client(test, program) else {
        return Ok(());
    };
    let scripts: Vec<_> = scripts
        .iter()
        .map(|name| script(name).to_string_lossy().into_owned())
        .collect();
    let work = WorkDir::new()?;
    let printed = work.run(&program, &scripts.iter().map(String::as_str).collect::<Vec<_>>())?;
    assert_eq!(printed.lines().last(), Some("all checks passed"), "{printed}");
    store.check_no_server_errors().await
}

#[tokio::test(flavor = "multi_thread")]
async fn javascript_sdk_streams_paginates_waits_and_presigns() -> anyhow::Result<()> {
    let test = "javascript_sdk_streams_paginates_waits_and_presigns";
    run_program(test, "node-aws-sdk", &["sdk.cjs"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn ruby_sdk_puts_paginates_copies_and_presigns() -> anyhow::Result<()> {
    let test = "ruby_sdk_puts_paginates_copies_and_presigns";
    run_program(test, "ruby-aws-sdk", &["sdk.rb"]).await
}

/// `make test-tools` compiles `sdk.go`.
#[tokio::test(flavor = "multi_thread")]
async fn go_sdk_puts_paginates_copies_and_presigns() -> anyhow::Result<()> {
    let test = "go_sdk_puts_paginates_copies_and_presigns";
    run_program(test, "go-aws-sdk", &[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn only_one_client_acquires_terraform_lock() -> anyhow::Result<()> {
    let test = "only_one_client_acquires_terraform_lock";
    run_program(test, "python", &["terraform_lock.py"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn pyarrow_writes_and_reads_parquet_datasets() -> anyhow::Result<()> {
    let test = "pyarrow_writes_and_reads_parquet_datasets";
    run_program(test, "python", &["parquet.py"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn boto3_appends_and_renames() -> anyhow::Result<()> {
    run_program("boto3_appends_and_renames", "python", &["features/edits.py"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn boto3_cannot_bypass_policy_conditions() -> anyhow::Result<()> {
    run_program(
        "boto3_cannot_bypass_policy_conditions",
        "python",
        &["features/policies.py"],
    )
    .await
}
