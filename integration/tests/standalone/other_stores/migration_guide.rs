//! Runs the shell blocks of "Migrate from MinIO" against a real MinIO, and checks the commands in its table.

use std::path::Path;

use anyhow::{Context as _, ensure};
use ullage_integration::daemon::{binary, isolated_command, output_within, ready_deadline, ullage};
use ullage_integration::http1::Body;
use ullage_integration::s3::{Request, elements};
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::{clients, settle};

use super::mc::Mc;
use super::minio::{ACCESS_KEY, Minio, SECRET_KEY};

const GUIDE: &str = include_str!("../../../../docs/operating/import.md");

#[tokio::test(flavor = "multi_thread")]
async fn guide_moves_versions_and_keys_to_ullage() -> anyhow::Result<()> {
    const TEST: &str = "guide_moves_versions_and_keys_to_ullage";
    let Some(minio) = Minio::start(TEST).await? else {
        return Ok(());
    };
    let Some(mc) = Mc::new(TEST, &minio)? else {
        return Ok(());
    };
    mc.run("mb --with-versioning source/photos")?;
    mc.run("admin user add source photo-app photo-app-secret")?;
    mc.run("admin policy attach source readwrite --user photo-app")?;
    for body in [b"old", b"new"] {
        minio.s3.put("photos", "cat.jpg", Body::Bytes(body)).await?;
    }
    let store = Standalone::start(Options::single()).await?;
    let directory = tempfile::tempdir()?;
    let home = directory.path();
    std::fs::write(home.join("minio.secret"), format!("{SECRET_KEY}\n"))?;
    std::os::unix::fs::symlink(store.data(), home.join("ullage-data"))?;
    std::os::unix::fs::symlink(binary()?.canonicalize()?, home.join("ullage"))?;
    std::os::unix::fs::symlink(
        clients::find("mc")
            .context("mc is not installed")?
            .canonicalize()?,
        home.join("mc"),
    )?;

    let script = String::from_iter(GUIDE.split("```").filter_map(|it| it.strip_prefix("sh\n")))
        .replace("minio.example.com:9000", &minio.address.to_string())
        .replace("ullage.example.com:9000", &store.s3_address().to_string())
        .replace("ullage.example.com:9001", &store.admin_address().to_string())
        // MinIO is in use until the last moment.
        .replace(
            "ullage admin import finish",
            "echo last | mc pipe minio/photos/cat.jpg; ullage admin import finish",
        )
        .replace("minioadmin", ACCESS_KEY);
    ensure!(
        !script.contains("example.com"),
        "the guide has an address that the test does not replace"
    );
    let mut shell = isolated_command(&[], Path::new("bash"));
    shell
        .args(["-euxo", "pipefail", "-c", &script])
        .current_dir(home)
        .env_clear();
    shell
        .env("HOME", home)
        .env("PATH", format!("{}:/usr/bin:/bin", home.display()));
    let output = output_within(&mut shell, settle::deadline())?;
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    ensure!(output.status.success(), "{stdout}\n{stderr}");

    let list = Request::object("GET", "photos", "").query(&[("prefix", "cat"), ("versions", "")]);
    let before = minio.s3.send(&list, Body::Empty).await?.expect(200)?;
    let after = store.s3()?.send(&list, Body::Empty).await?.expect(200)?;
    for name in ["VersionId", "ETag", "LastModified"] {
        assert_eq!(elements(&before.body, name).len(), 3);
        assert_eq!(elements(&after.body, name), elements(&before.body, name));
    }
    assert_eq!(
        store.s3()?.get("photos", "hello.txt").await?.text(),
        "Written to Ullage\n"
    );
    assert_eq!(minio.s3.get("photos", "hello.txt").await?.status(), 404);
    store.check_no_server_errors().await
}

#[tokio::test(flavor = "multi_thread")]
async fn table_names_only_commands_that_exist() -> anyhow::Result<()> {
    let commands = |prefix: &str| {
        let cells = GUIDE
            .lines()
            .filter(|line| line.starts_with('|'))
            .flat_map(|line| line.split('`'));
        let found = Vec::from_iter(cells.filter_map(|it| it.strip_prefix(prefix)));
        assert!(found.len() > 5, "the table has too few commands of {prefix}");
        found
    };
    for command in commands("ullage ") {
        let help = output_within(
            ullage(&[])?.args(command.split(' ')).arg("--help"),
            ready_deadline(),
        )?;
        let usage = format!("Usage: ullage {command} ");
        assert!(
            String::from_utf8_lossy(&help.stdout).contains(&usage),
            "{command}: {help:?}"
        );
    }
    let store = Standalone::start(Options::single()).await?;
    for command in commands("aws iam ") {
        let action = String::from_iter(
            command
                .split('-')
                .map(|word| word[..1].to_uppercase() + &word[1..]),
        );
        // A supported action complains about its missing parameters.
        let response = crate::iam_form::send(&store, &format!("Action={action}&Version=2010-05-08")).await?;
        let code = response.element("Code");
        assert!(
            matches!(code.as_deref(), Some("ValidationError" | "InvalidInput")),
            "{command}: {code:?}"
        );
    }
    Ok(())
}
