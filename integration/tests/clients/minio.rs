//! MinIO's SDKs and its client `mc`. None of them is configured with the store's region, `eu-west-1`.

use ullage_integration::single_server::SingleServer;

use crate::{WorkDir, script};

async fn store_in_another_region() -> anyhow::Result<SingleServer> {
    SingleServer::start(&["--region=eu-west-1"]).await
}

async fn run_sdk(test: &str, program: &str, name: &str) -> anyhow::Result<()> {
    let store = store_in_another_region().await?;
    let Some(program) = store.client(test, program) else {
        return Ok(());
    };
    let printed = WorkDir::new()?.run(&program, &[&script(name).to_string_lossy()])?;
    assert_eq!(printed.lines().last(), Some("all checks passed"), "{printed}");
    store.check_no_server_errors().await
}

#[tokio::test(flavor = "multi_thread")]
async fn minio_for_python_puts_pages_copies_and_presigns() -> anyhow::Result<()> {
    let test = "minio_for_python_puts_pages_copies_and_presigns";
    run_sdk(test, "python", "minio/client.py").await
}

#[tokio::test(flavor = "multi_thread")]
async fn minio_for_javascript_puts_pages_copies_and_presigns() -> anyhow::Result<()> {
    let test = "minio_for_javascript_puts_pages_copies_and_presigns";
    run_sdk(test, "node-minio", "minio/client.cjs").await
}

#[tokio::test(flavor = "multi_thread")]
async fn mc_mirrors_checks_health_and_reports_unsupported_commands() -> anyhow::Result<()> {
    let test = "mc_mirrors_checks_health_and_reports_unsupported_commands";
    let store = store_in_another_region().await?;
    // Midnight Commander has the same name.
    let Some(mc) = store.client_version(test, "mc", ("--version", "MinIO")) else {
        return Ok(());
    };
    let work = WorkDir::new()?;
    let mc = mc
        .with_env("MC_CONFIG_DIR", &work.path("config").to_string_lossy())
        .with_env("MC_UPDATE", "off")
        .with_env("AWS_REGION", "");
    let run = |arguments: &[&str]| work.run(&mc, arguments);
    let (endpoint, keys) = (format!("http://{}", store.s3_address()), store.credentials());
    run(&[
        "alias",
        "set",
        "--",
        "ullage",
        &endpoint,
        &keys.access_key,
        &keys.secret_key,
    ])?;
    run(&["mb", "ullage/cellar"])?;
    assert!(run(&["ls", "ullage"])?.contains("cellar/"));
    run(&["mirror", "tree", "ullage/cellar/tree"])?;
    run(&["mirror", "ullage/cellar/tree", "back"])?;
    work.check_matches_tree("back")?;
    run(&[
        "mv",
        "--storage-class",
        "GLACIER",
        "ullage/cellar/tree/large",
        "ullage/cellar/moved",
    ])?;
    run(&["cp", "ullage/cellar/moved", "moved"])?;
    work.check_matches_large("moved")?;

    // `mc ready` retries forever, so any failure must be detected before it runs.
    assert!(run(&["ping", "--count", "1", "ullage"])?.contains("status=ok"));
    assert!(run(&["ready", "ullage"])?.contains("is ready"));

    // `mc admin` must not be mistaken for a request to this bucket.
    run(&["mb", "ullage/minio"])?;
    for (command, expected) in [
        ("admin info ullage", "use `ullage admin`"),
        ("admin user add ullage ann a-long-secret", "use `ullage admin`"),
        ("admin kms key list ullage", "use `ullage admin`"),
        ("watch ullage/cellar", "`ullage admin target add`"),
        (
            "event add ullage/cellar arn:aws:sqs:eu-west-1::hook --event get",
            "s3:ObjectAccessed:*",
        ),
    ] {
        // `mc watch` exits with 0 after an error.
        let output = mc.output(&work.path(""), &command.split(' ').collect::<Vec<_>>())?;
        let printed = String::from_utf8_lossy(&output.stderr);
        assert!(printed.contains(expected), "mc {command}: {printed}");
    }
    run(&["rb", "--force", "ullage/cellar"])?;
    assert!(!run(&["ls", "ullage"])?.contains("cellar/"));
    store.check_no_server_errors().await
}
