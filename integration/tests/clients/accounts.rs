//! Two accounts with boto3: ownership, access control lists, policies and S3 Control.

use crate::{WorkDir, script, store};

#[tokio::test(flavor = "multi_thread")]
async fn two_accounts_share_a_bucket() -> anyhow::Result<()> {
    let store = store().await?;
    let Some(python) = store.client("two_accounts_share_a_bucket", "python") else {
        return Ok(());
    };
    let (key, secret) = ("GUESTKEY", "a secret of the guest");
    let create = ["account", "create", "guest", "--email", "guest@example.com"];
    store
        .admin()
        .run(&[&create[..], &["--access-key", key, "--secret-key", secret]].concat())?;
    let python = python.with_env("GUEST_KEY", key).with_env("GUEST_SECRET", secret);
    let printed = WorkDir::new()?.run(&python, &[&script("features/accounts.py").to_string_lossy()])?;
    assert_eq!(printed.lines().last(), Some("all checks passed"), "{printed}");
    Ok(())
}
