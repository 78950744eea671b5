//! Accounts by `ullage admin`; IAM and STS by boto3 and the AWS CLI.

use anyhow::Context as _;
use serde_json::Value;
use ullage_integration::admin_json::Admin;
use ullage_integration::clients::Client;

use crate::{Work, script, store};

/// The client with the keys that a command of `ullage admin` printed.
fn with_keys(client: Client, printed: &str) -> anyhow::Result<Client> {
    let made: Value = serde_json::from_str(printed)?;
    let key = |name: &str| {
        made[name]
            .as_str()
            .with_context(|| format!("{name} in {printed}"))
    };
    Ok(client
        .with("AWS_ACCESS_KEY_ID", key("access_key")?)
        .with("AWS_SECRET_ACCESS_KEY", key("secret_key")?))
}

#[tokio::test(flavor = "multi_thread")]
async fn an_account_manages_its_users_roles_and_sessions() -> anyhow::Result<()> {
    let test = "an_account_manages_its_users_roles_and_sessions";
    let store = store().await?;
    let (Some(python), Some(aws)) = (
        Client::of(test, "python", &store)?,
        Client::of(test, "aws", &store)?,
    ) else {
        return Ok(());
    };
    let (admin, work) = (Admin::of(&store)?, Work::new()?);
    admin.run(&["account", "create", "winery", "--email", "it@winery.example"])?;
    assert!(admin.run(&["account", "list"])?.contains("it@winery.example"));
    let python = with_keys(
        python,
        &admin.run(&["--json", "account", "replace-key", "winery"])?,
    )?;
    let printed = work.run(&python, &[&script("features/iam.py").to_string_lossy()])?;
    assert_eq!(printed.lines().last(), Some("all well"), "{printed}");

    let aws = with_keys(
        aws,
        &admin.run(&["--json", "user", "create", "cooper", "--account", "winery"])?,
    )?;
    assert!(
        work.run(&aws, &["sts", "get-caller-identity"])?
            .contains(":user/cooper")
    );
    admin.run(&["account", "delete", "winery"])?;
    assert!(
        work.fails(&aws, &["iam", "list-users"])?
            .contains("InvalidClientTokenId")
    );

    let log = store.log()?;
    for words in [
        ["CreateAccessKey", "UserName=bob", "AKIA"],
        ["AssumeRole", ":user/bob", "ASIA"],
    ] {
        assert!(
            log.lines()
                .any(|line| words.iter().all(|word| line.contains(word))),
            "no audit line with {words:?}"
        );
    }
    Ok(())
}
