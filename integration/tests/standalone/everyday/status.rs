//! The short status, `--check`, and the commands that messages suggest.

use anyhow::{Context as _, ensure};
use ullage_integration::disks::{DiskStore, Ledger, Medium};
use ullage_integration::settle;
use ullage_integration::single_server::SingleServer;

use super::{expect, shell, terminal};

const STATUS: &str = r#"ullage admin --data "$DATA" status"#;
const CHECK: &str = r#"ullage admin --data "$DATA" status --check"#;

/// Returns the `ullage admin` commands that `text` has in backticks.
fn commands(text: &str) -> Vec<&str> {
    Vec::from_iter(text.split('`').filter(|part| part.starts_with("ullage admin ")))
}

#[tokio::test(flavor = "multi_thread")]
async fn short_status_and_check_follow_the_health_of_four_disks() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan(1, &[Medium::MOUNT; 4])? else {
        return Ok(());
    };
    store.start().await?;
    let (data, s3) = (store.machine(0).data.clone(), store.s3(0));
    Ledger::create(&s3, 1).await?.put(&s3, 1 << 20).await?;
    store.admin(0).wait_until_converted(settle::deadline()).await?;
    let healthy = settle::until(settle::deadline(), async || {
        let quiet = expect(&mut shell(&data, CHECK)?, 0, &[])?;
        ensure!(quiet.is_empty(), "{quiet}");
        expect(
            &mut terminal(&data, STATUS, "")?,
            0,
            &["state: healthy", "tolerates: ", "undo: "],
        )
    })
    .await?;
    println!("{healthy}");
    ensure!(healthy.lines().count() <= 15 && healthy.matches(" online ").count() == 4);
    let full = ["\nProtection:\n", "\napplied_index "];
    expect(&mut shell(&data, STATUS)?, 0, &full)?;
    expect(&mut terminal(&data, &format!("{STATUS} --all"), "")?, 0, &full)?;
    expect(
        &mut terminal(&data, &format!("{STATUS} --json"), "")?,
        0,
        &["\"healthy\": "],
    )?;

    store.disk(0, 3).die()?;
    let path = store.path(0, 3).to_string_lossy().into_owned();
    let unhealthy = settle::until(settle::deadline(), async || {
        let text = expect(&mut terminal(&data, STATUS, "")?, 0, &["at risk\n"])?;
        let lines = Vec::from_iter(text.lines().map(str::trim_start));
        ensure!(
            lines[1].starts_with("cause: ") && lines[1].contains(&path),
            "{text}"
        );
        ensure!(
            lines[2].starts_with("- ") && text.matches("cause: ").count() == 1,
            "{text}"
        );
        ensure!(
            text.contains("action: ") && text.matches(" online ").count() == 3,
            "{text}"
        );
        Ok(text)
    })
    .await?;
    println!("{unhealthy}");
    let prefix = format!("ullage admin --data {} ", data.display());
    let mailed = expect(&mut shell(&data, CHECK)?, 1, &["cause: ", &path, "not healthy"])?;
    let piped = expect(&mut shell(&data, STATUS)?, 0, &["Findings:"])?;
    let doctor = expect(
        &mut shell(&data, r#"ullage admin --data "$DATA" doctor"#)?,
        1,
        &[],
    )?;
    for text in [unhealthy, mailed, piped, doctor] {
        let commands = commands(&text);
        ensure!(
            !commands.is_empty() && commands.iter().all(|it| it.starts_with(&prefix)),
            "{text}"
        );
    }
    let json = expect(
        &mut shell(&data, &format!("{CHECK} --json"))?,
        1,
        &["\"healthy\": false"],
    )?;
    ensure!(!json.contains(&prefix), "{json}");

    store.kill(0)?;
    expect(&mut shell(&data, CHECK)?, 1, &["cannot reach"]).map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn suggested_commands_work_in_another_shell_and_have_no_secrets() -> anyhow::Result<()> {
    let server = SingleServer::start(&["--region=cellar-1"]).await?;
    let directory = tempfile::tempdir()?;
    std::os::unix::fs::symlink(server.data(), directory.path().join("ann's $data"))?;
    let keys = server.credentials();
    let admin = format!(
        r#"ullage admin --data "ann's \$data" --region cellar-1 --access-key {} --secret-key {}"#,
        keys.access_key, keys.secret_key
    );
    for (arguments, code, result) in [("status", 0, "applied_index"), ("user policy bob", 1, "NAME")] {
        let mut command = terminal(server.data(), &format!("{admin} {arguments}"), "")?;
        let endpoint = format!("http://ann:hunter22@{}", server.admin_address());
        command
            .current_dir(&directory)
            .env("ULLAGE_ADMIN_ENDPOINT", server.admin_address().to_string());
        let text = expect(
            &mut command,
            code,
            &[" --endpoint http://", " --region cellar-1 "],
        )?;
        ensure!(!text.contains(&keys.secret_key), "{text}");
        let suggested = commands(&text).pop().context("no command was suggested")?;
        server
            .admin()
            .run(&["user", "create", &format!("user-{code}"), "--policy=readwrite"])?;
        expect(&mut shell(server.data(), suggested)?, 0, &[result])?;
        let output = command.env("ULLAGE_ADMIN_ENDPOINT", endpoint).output()?;
        let text = String::from_utf8(output.stdout)?;
        ensure!(
            commands(&text).iter().all(|it| !it.contains("hunter22")),
            "{text}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn data_directory_replaces_exported_keys_only_when_they_are_rejected() -> anyhow::Result<()> {
    const NOTE: &str = "the keys of --data are used";
    let server = SingleServer::start(&[]).await?;
    let create = "user create ann --policy none --access-key ann --secret-key ann-secret";
    server.admin().run(&Vec::from_iter(create.split(' ')))?;
    let with_keys = |variables: &str, arguments: &str| {
        shell(
            server.data(),
            &format!(r#"{variables} ullage admin --data "$DATA" {arguments}"#),
        )
    };
    let ann = "AWS_ACCESS_KEY_ID=ann AWS_SECRET_ACCESS_KEY=ann-secret";
    for variables in [
        ann,
        "AWS_ACCESS_KEY_ID=ann AWS_SECRET_ACCESS_KEY=outdated",
        "AWS_ACCESS_KEY_ID=other AWS_SECRET_ACCESS_KEY=other AWS_REGION=eu-west-1",
    ] {
        let text = expect(&mut with_keys(variables, "disk list")?, 0, &["disk-4"])?;
        ensure!(text.matches(NOTE).count() == 1, "{text}");
    }
    expect(&mut with_keys(ann, "doctor")?, 0, &["read back unchanged"])?;
    for arguments in ["fat list", "reserve list"] {
        let text = expect(&mut with_keys(ann, arguments)?, 0, &[])?;
        ensure!(!text.contains(NOTE), "{text}");
    }
    let explicit = "--access-key ann --secret-key ann-secret disk list";
    expect(&mut with_keys(ann, explicit)?, 1, &["403"]).map(drop)
}
