//! Tests that a gateway reloads its root keys when their files change, as they do when a mounted Kubernetes
//! Secret is edited.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::ensure;
use ullage_integration::cluster::{Cluster, Plan};
use ullage_integration::daemon::{output_within, ready_deadline, ullage};
use ullage_integration::settle;

fn write_keys(directory: &Path, (access_key, secret_key): (&str, &str)) -> anyhow::Result<()> {
    for (name, key) in [("access", access_key), ("secret", secret_key)] {
        std::fs::write(directory.join(name), key)?;
        std::fs::set_permissions(directory.join(name), Permissions::from_mode(0o600))?;
    }
    Ok(())
}

fn accepts(cluster: &Cluster, (access_key, secret_key): (&str, &str)) -> anyhow::Result<bool> {
    let mut command = ullage(&[])?;
    command
        .args(["admin", "class", "list"])
        .env(
            "ULLAGE_ADMIN_ENDPOINT",
            format!("http://{}", cluster.admin_address(0)),
        )
        .env("AWS_ACCESS_KEY_ID", access_key)
        .env("AWS_SECRET_ACCESS_KEY", secret_key);
    Ok(output_within(&mut command, ready_deadline())?.status.success())
}

#[tokio::test(flavor = "multi_thread")]
async fn gateway_reloads_changed_root_key_files() -> anyhow::Result<()> {
    let plan = Plan {
        metads: 1,
        agents: Vec::new(),
        gateways: 1,
        ..Plan::default()
    };
    let mut cluster = Cluster::start(plan).await?;
    let directory = tempfile::tempdir()?;
    let mut current = ("first-root", "first-secret-key");
    write_keys(directory.path(), current)?;
    let gateway = &mut cluster.gateways[0];
    gateway.stop().await?;
    for name in ["access", "secret"] {
        let file = directory.path().join(name);
        gateway
            .arguments
            .push(format!("--root-{name}-key-file={}", file.display()));
    }
    gateway.restart().await?;
    ensure!(accepts(&cluster, current)?);

    for next in [
        ("first-root", "second-secret-key"),
        ("third-root", "third-secret-key"),
    ] {
        write_keys(directory.path(), next)?;
        settle::until(settle::deadline(), async || {
            ensure!(accepts(&cluster, next)?, "the new keys are rejected");
            Ok(())
        })
        .await?;
        ensure!(!accepts(&cluster, current)?, "the old keys still work");
        current = next;
    }

    write_keys(directory.path(), ("fourth-root", ""))?;
    settle::until(settle::deadline(), async || {
        let log = cluster.gateways[0].daemon.log()?;
        ensure!(
            log.contains("cannot reload the root keys"),
            "no warning in: {log}"
        );
        Ok(())
    })
    .await?;
    ensure!(accepts(&cluster, current)?, "an empty file has replaced the keys");
    Ok(())
}
