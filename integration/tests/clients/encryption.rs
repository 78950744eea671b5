//! Encryption and POST forms with boto3, and key management with `ullage admin`.

use crate::sdks::run_program;
use crate::{WorkDir, script};
use ullage_integration::admin_json::Admin;
use ullage_integration::clients::Client;
use ullage_integration::daemon::ready_deadline;
use ullage_integration::standalone::Standalone;
use ullage_integration::{layout, settle};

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
    let mut store = Standalone::start_default().await?;
    let Some(python) = Client::for_standalone("encrypted_objects_survive_kek_rotation", "python", &store)?
    else {
        return Ok(());
    };
    let (work, admin) = (WorkDir::new()?, Admin::for_standalone(&store)?);
    let program = script("features/encryption.py").to_string_lossy().into_owned();
    settle::until(ready_deadline(), async || admin.run(&["kms", "list"])).await?;
    admin.run(&["kms", "create", "payroll"])?;
    assert_eq!(
        work.run(&python, &[&program, "write"])?.trim(),
        "all checks passed"
    );
    admin.run(&["kms", "rotate", "payroll"])?;

    let file = layout::kek(store.data());
    let (old, new) = (std::fs::read_to_string(&file)?, "5a".repeat(32));
    store.stop().await?;
    std::fs::write(&file, format!("{old}{new}"))?;
    store.restart().await?;
    // This is rejected until the gateway has reported its new key.
    settle::until(ready_deadline(), async || admin.run(&["kek", "rotate"])).await?;

    store.stop().await?;
    std::fs::write(&file, old)?;
    store.spawn()?;
    assert!(
        !store.wait_exit(ready_deadline()).await?.success(),
        "the store should refuse to start with only the old key"
    );
    assert!(
        store.log()?.contains("add that key as a line"),
        "{}",
        store.log_tail()
    );
    std::fs::write(&file, new)?;
    store.restart().await?;
    assert_eq!(
        work.run(&python, &[&program, "read"])?.trim(),
        "all checks passed"
    );
    Ok(())
}
