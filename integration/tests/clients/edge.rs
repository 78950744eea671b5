//! HTTPS on the admin port, private CAs, and real reverse proxies. The scripts are in `edge/`.

use ullage_integration::clients::{find, skip};
use ullage_integration::single_server::SingleServer;

use super::script;

#[tokio::test(flavor = "multi_thread")]
async fn s3_and_console_work_behind_nginx_caddy_and_haproxy() -> anyhow::Result<()> {
    let test = "s3_and_console_work_behind_nginx_caddy_and_haproxy";
    run(test, "edge/proxies.py", &["openssl", "nginx", "caddy", "haproxy"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn admin_tls_metrics_token_and_private_cas_work() -> anyhow::Result<()> {
    run(
        "admin_tls_metrics_token_and_private_cas_work",
        "edge/https.py",
        &["openssl"],
    )
    .await
}

/// Runs `program` against a new store. The path of each tool is in the variable `TOOL_<name>`.
async fn run(test: &str, program: &str, tools: &[&str]) -> anyhow::Result<()> {
    let flags = [
        "--trusted-proxies=127.0.0.0/8",
        "--domain=example.com,s3.example.com",
    ];
    let store = SingleServer::start(&flags).await?;
    let Some(mut python) = store.client(test, "python") else {
        return Ok(());
    };
    for tool in tools {
        let Some(path) = find(tool) else {
            skip(
                test,
                &format!("{tool} is not installed (`make test-tools` installs it)"),
            );
            return Ok(());
        };
        python = python.with_env(&format!("TOOL_{tool}"), &path.to_string_lossy());
    }
    let python = python.with_env("PYTHONDONTWRITEBYTECODE", "1").with_env(
        "TOOL_ullage",
        &ullage_integration::daemon::binary()?.to_string_lossy(),
    );
    let work = tempfile::tempdir()?;
    let (s3, admin) = (store.s3_address().to_string(), store.admin_address().to_string());
    let printed = python.run(work.path(), &[&script(program).to_string_lossy(), &s3, &admin])?;
    assert_eq!(printed.lines().last(), Some("all checks passed"), "{printed}");
    Ok(())
}
