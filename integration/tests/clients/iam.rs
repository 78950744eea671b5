//! Account management with `ullage admin`, and IAM and STS with boto3 and the AWS CLI.

use anyhow::Context as _;
use serde_json::Value;
use ullage_integration::clients::Client;

use crate::{WorkDir, script, store};

/// Configures the client with the keys that an `ullage admin` command printed.
fn with_keys(client: Client, printed: &str) -> anyhow::Result<Client> {
    let created: Value = serde_json::from_str(printed)?;
    let key = |name: &str| {
        created[name]
            .as_str()
            .with_context(|| format!("{name} is missing from {printed}"))
    };
    Ok(client
        .with_env("AWS_ACCESS_KEY_ID", key("access_key")?)
        .with_env("AWS_SECRET_ACCESS_KEY", key("secret_key")?))
}

#[tokio::test(flavor = "multi_thread")]
async fn account_manages_its_users_roles_and_sessions() -> anyhow::Result<()> {
    let test = "account_manages_its_users_roles_and_sessions";
    let store = store().await?;
    let (Some(python), Some(aws)) = (store.client(test, "python"), store.client(test, "aws")) else {
        return Ok(());
    };
    let (admin, work) = (store.admin(), WorkDir::new()?);
    admin.run(&["account", "create", "winery", "--email", "it@winery.example"])?;
    assert!(admin.run(&["account", "list"])?.contains("it@winery.example"));
    let python = with_keys(
        python,
        &admin.run(&["--json", "account", "replace-key", "winery"])?,
    )?;
    let printed = work.run(&python, &[&script("features/iam.py").to_string_lossy()])?;
    assert_eq!(printed.lines().last(), Some("all checks passed"), "{printed}");

    let aws = with_keys(
        aws,
        &admin.run(&[
            "--json",
            "user",
            "create",
            "cooper",
            "--policy=readwrite",
            "--account",
            "winery",
        ])?,
    )?;
    assert!(
        work.run(&aws, &["sts", "get-caller-identity"])?
            .contains(":user/cooper")
    );
    admin.run(&["account", "delete", "winery"])?;
    assert!(
        work.run_failing(&aws, &["iam", "list-users"])?
            .contains("InvalidClientTokenId")
    );

    let log = store.daemon().log()?;
    for terms in [
        ["CreateAccessKey", "UserName=bob", "AKIA"],
        ["AssumeRole", ":user/bob", "ASIA"],
    ] {
        assert!(
            log.lines()
                .any(|line| terms.iter().all(|term| line.contains(term))),
            "no audit line with {terms:?}"
        );
    }
    Ok(())
}
