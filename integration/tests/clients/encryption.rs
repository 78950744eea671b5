//! Encryption and POST forms with boto3, and key management with `ullage admin`.

use crate::sdks::run_program;
use crate::{WorkDir, script};
use anyhow::Context as _;
use ullage_integration::daemon::ready_deadline;
use ullage_integration::settle;
use ullage_integration::single_server::SingleServer;

#[tokio::test(flavor = "multi_thread")]
async fn post_forms_accept_every_field_and_condition() -> anyhow::Result<()> {
    run_program(
        "post_forms_accept_every_field_and_condition",
        "python",
        &["features/forms.py"],
    )
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn encrypted_objects_survive_kek_rotation() -> anyhow::Result<()> {
    let mut store = SingleServer::start(&[]).await?;
    let Some(python) = store.client("encrypted_objects_survive_kek_rotation", "python") else {
        return Ok(());
    };
    let (work, admin) = (WorkDir::new()?, store.admin());
    let program = script("features/encryption.py").to_string_lossy().into_owned();
    settle::until(ready_deadline(), async || admin.run(&["kms", "list"])).await?;
    admin.run(&["kms", "create", "payroll"])?;
    assert_eq!(
        work.run(&python, &[&program, "write"])?.trim(),
        "all checks passed"
    );
    admin.run(&["kms", "rotate", "payroll"])?;

    let file = store.secret_file().to_owned();
    let old = std::fs::read_to_string(&file)?;
    let old_line = old
        .lines()
        .find(|line| line.starts_with("kek = "))
        .context("the secret file has no KEK")?;
    let new_line = format!("kek = {}", "5a".repeat(32));
    store.daemon_mut().stop().await?;
    std::fs::write(&file, format!("{old}{new_line}\n"))?;
    store.restart().await?;
    // This is rejected until the gateway has reported its new key.
    settle::until(ready_deadline(), async || admin.run(&["kek", "rotate"])).await?;

    store.daemon_mut().stop().await?;
    std::fs::write(&file, &old)?;
    store.spawn()?;
    assert!(
        !store.daemon_mut().wait_exit(ready_deadline()).await?.success(),
        "the store should refuse to start with only the old key"
    );
    assert!(
        store.daemon().log()?.contains("add that key as a line"),
        "{}",
        store.daemon().log_tail()
    );
    std::fs::write(&file, old.replace(old_line, &new_line))?;
    store.restart().await?;
    assert_eq!(
        work.run(&python, &[&program, "read"])?.trim(),
        "all checks passed"
    );
    Ok(())
}
