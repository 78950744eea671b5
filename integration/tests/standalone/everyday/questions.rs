//! Commands that overwrite or erase data show what they have understood, and ask first. Without a terminal, they need `--yes`.

use std::time::{Duration, SystemTime};

use anyhow::ensure;
use ullage_admin_api::deletion_delay::DeletionDelay;
use ullage_integration::http1::Body;
use ullage_integration::single_server::SingleServer;
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_s3_protocol::time::UnixMs;

use super::{expect, shell, terminal};

const QUESTION: &str = "Continue? [y/N]";
const REFUSAL: &str = "add --yes";

#[tokio::test(flavor = "multi_thread")]
async fn commands_that_erase_or_overwrite_need_yes_without_a_terminal() -> anyhow::Result<()> {
    let server = SingleServer::start(&[]).await?;
    let (s3, admin) = (server.s3(), server.admin());
    s3.create_bucket("cellar").await?;
    s3.put("cellar", "key", Body::Bytes(b"wine")).await?;
    admin.run(&["target", "add", "webhook", "hook", "http://hook.invalid/"])?;
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, "precious")?;
    let run = |arguments: &str, code, parts: &[&str]| {
        let mut command = shell(
            server.data(),
            &format!(r#"ullage admin --data "$DATA" {arguments}"#),
        )?;
        expect(command.env("FILE", file.path()), code, parts)
    };
    for arguments in [
        r#"backup "$FILE""#,
        r#"checkout cellar/key "$FILE" --overwrite"#,
        "backup disable",
        "bucket recover cellar --at now --overwrite",
        "deletion-delay set 0",
        "fat delete-lost",
        "import finish old --allow-deletions",
        "off-site abandon",
        "target add webhook hook http://other.invalid/ --replace",
        "target remove hook --force",
        "vendor delete-quarantined",
        "vendor remove id:1 --force",
        "vendor revoke id:1",
    ] {
        run(arguments, 2, &[REFUSAL])?;
    }
    assert_eq!(std::fs::read(&file)?, b"precious");
    assert_eq!(s3.get("cellar", "key").await?.text(), "wine");
    run("target list", 0, &["hook.invalid"])?;
    ensure!(admin.vendors()?.iter().all(|vendor| vendor.state != "revoked"));

    run(r#"backup "$FILE" --yes"#, 0, &[])?;
    // A nightly job replaces its previous backup.
    run(r#"backup "$FILE""#, 0, &[])?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn single_copy_of_stored_data_needs_consent() -> anyhow::Result<()> {
    let server = SingleServer::start(&[]).await?;
    let (s3, admin) = (server.s3(), server.admin());
    let run = |arguments: &str, code, parts: &[&str]| {
        let line = format!(r#"ullage admin --data "$DATA" class {arguments}"#);
        expect(&mut shell(server.data(), &line)?, code, parts)
    };
    run("set GLACIER --copies 1", 0, &[])?;
    s3.create_bucket("cellar").await?;
    s3.put("cellar", "key", Body::Bytes(&vec![7; 1 << 20])).await?;
    let before = admin.run(&["class", "list"])?;
    for arguments in ["set STANDARD", "update STANDARD", "set STANDARD_IA"] {
        run(&format!("{arguments} --copies 1"), 2, &[REFUSAL, "single copy"])?;
    }
    assert_eq!(admin.run(&["class", "list"])?, before);
    for arguments in [
        "set GLACIER",
        "set SCRATCH",
        "set STANDARD_IA --yes",
        "update STANDARD --yes",
    ] {
        run(&format!("{arguments} --copies 1"), 0, &[])?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn shorter_deletion_delay_needs_consent() -> anyhow::Result<()> {
    let server = SingleServer::start(&[]).await?;
    let line = |arguments| format!(r#"ullage admin --data "$DATA" deletion-delay set {arguments}"#);
    server.admin().run(&["deletion-delay", "set", "30d"])?;
    let mut previous = 43_200;
    for (arguments, answer, code, printed, minutes) in [
        ("1m", "\n", 1, QUESTION, 43_200),
        ("1m", "no\n", 1, "from 30 d to 1 min", 43_200),
        ("31d", "", 1, "at most 30 days", 43_200),
        ("3h", "y\n", 0, QUESTION, 180),
        ("2d", "", 0, "from 3 h to 2 d", 2880),
        ("2h --yes", "", 0, "from 2 d to 2 h", 120),
        ("1h > /dev/null", "", 2, REFUSAL, 120),
        ("1m < /dev/null", "", 2, REFUSAL, 120),
    ] {
        let text = expect(
            &mut terminal(server.data(), &line(arguments), answer)?,
            code,
            &[printed],
        )?;
        let delay: DeletionDelay = server.admin().get("/v1/deletion-delay")?;
        ensure!(
            text.contains(QUESTION) != answer.is_empty()
                && text.contains("Chang") == (minutes != previous)
                && delay.total.delay_ms == minutes * 60_000,
            "{arguments}: {delay:?}: {text}"
        );
        previous = minutes;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn recovery_shows_the_local_time_and_needs_consent_to_overwrite() -> anyhow::Result<()> {
    let server = SingleServer::start(&[]).await?;
    let (s3, data) = (server.s3(), server.data());
    s3.create_bucket("cellar").await?;
    s3.put("cellar", "key", Body::Bytes(b"old")).await?;
    wait_for_backup(&server.admin())?;
    let at = UnixMs(u64::try_from(SystemTime::UNIX_EPOCH.elapsed()?.as_millis())?).iso8601();
    // The next write must have a later timestamp.
    tokio::time::sleep(Duration::from_millis(10)).await;
    let recover = r#"TZ=EST5 ullage admin --data "$DATA" bucket recover cellar"#;
    for (arguments, answer, is_asked, content) in [
        ("", "n\n", true, "new"),
        ("--dry-run", "", false, "new"),
        ("", "yes\n", true, "old"),
        ("--yes", "", false, "old"),
        ("< /dev/null", "", false, "new"),
    ] {
        s3.put("cellar", "key", Body::Bytes(b"new")).await?;
        let line = format!("{recover} --at {at} --overwrite {arguments}");
        let text = expect(
            &mut terminal(data, &line, answer)?,
            if arguments == "< /dev/null" {
                2
            } else {
                i32::from(answer == "n\n")
            },
            &[],
        )?;
        ensure!(text.contains(QUESTION) == is_asked, "{line}: {text}");
        assert_eq!(s3.get("cellar", "key").await?.text(), content, "{line}: {text}");
    }
    let local = &mut shell(data, &format!("{recover} --at '2020-01-01 18:52-05:00'"))?;
    expect(
        local,
        1,
        &["2020-01-01 23:52:00 UTC, which is 2020-01-01 18:52:00 -05:00"],
    )?;
    Ok(())
}

#[test]
fn directory_without_a_mounted_disk_is_initialised_only_with_consent_on_a_terminal() -> anyhow::Result<()> {
    for (suffix, answer, is_asked) in [
        ("", "\n", true),
        ("", "y\n", true),
        ("--yes", "", false),
        ("| cat", "", false),
    ] {
        let path = tempfile::tempdir()?;
        let line = format!(r#"ullage admin disk init "$DATA" {suffix}"#);
        let is_declined = answer == "\n";
        let text = expect(
            &mut terminal(path.path(), &line, answer)?,
            is_declined.into(),
            &[],
        )?;
        ensure!(text.contains(QUESTION) == is_asked, "{text}");
        ensure!(path.path().join("ullage-disk").exists() != is_declined, "{text}");
    }
    Ok(())
}
