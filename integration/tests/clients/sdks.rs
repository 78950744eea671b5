//! SDKs driven by programs beside this file, each of which ends with the words `all well`.

use ullage_integration::clients::Client;

use crate::{Work, script, store};

/// Runs an interpreter with a script beside this file, or a program that needs none.
pub async fn run_program(test: &str, program: &str, scripts: &[&str]) -> anyhow::Result<()> {
    let store = store().await?;
    let Some(program) = Client::of(test, program, &store)? else {
        return Ok(());
    };
    let scripts: Vec<_> = scripts
        .iter()
        .map(|name| script(name).to_string_lossy().into_owned())
        .collect();
    let work = Work::new()?;
    let printed = work.run(&program, &scripts.iter().map(String::as_str).collect::<Vec<_>>())?;
    assert_eq!(printed.lines().last(), Some("all well"), "{printed}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sdk_for_javascript_streams_pages_waits_and_presigns() -> anyhow::Result<()> {
    let test = "the_sdk_for_javascript_streams_pages_waits_and_presigns";
    run_program(test, "node-aws-sdk", &["sdk.cjs"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sdk_for_ruby_puts_pages_copies_and_presigns() -> anyhow::Result<()> {
    let test = "the_sdk_for_ruby_puts_pages_copies_and_presigns";
    run_program(test, "ruby-aws-sdk", &["sdk.rb"]).await
}

/// `make test-tools` compiles `sdk.go`.
#[tokio::test(flavor = "multi_thread")]
async fn the_sdk_for_go_puts_pages_copies_and_presigns() -> anyhow::Result<()> {
    let test = "the_sdk_for_go_puts_pages_copies_and_presigns";
    run_program(test, "go-aws-sdk", &[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_many_gets_the_lock_of_terraform() -> anyhow::Result<()> {
    let test = "one_of_many_gets_the_lock_of_terraform";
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
