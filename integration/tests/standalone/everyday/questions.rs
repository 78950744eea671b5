//! Commands that overwrite or erase data show what they have understood, and ask first, but only on a terminal.

use std::time::{Duration, SystemTime};

use anyhow::ensure;
use ullage_admin_api::deletion_delay::DeletionDelay;
use ullage_integration::http1::Body;
use ullage_integration::single_server::SingleServer;
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_s3_protocol::time::UnixMs;

use super::{expect, shell, terminal};

const QUESTION: &str = "Continue? [y/N]";

#[tokio::test(flavor = "multi_thread")]
async fn shorter_deletion_delay_needs_consent_on_a_terminal() -> anyhow::Result<()> {
    let server = SingleServer::start(&[]).await?;
    let line = |arguments| format!(r#"ullage admin --data "$DATA" deletion-delay set {arguments}"#);
    for (arguments, answer, understood, is_asked, minutes) in [
        ("1m", "\n", "from 14 d to 1 min", true, 20_160),
        ("1m", "no\n", "from 14 d to 1 min", true, 20_160),
        ("20d", "", "from 14 d to 20 d", false, 28_800),
        ("3h", "y\n", "from 20 d to 3 h", true, 180),
        ("2h --yes", "", "from 3 h to 2 h", false, 120),
        ("1h | cat", "", "from 2 h to 1 h", false, 60),
        ("1m < /dev/null", "", "from 1 h to 1 min", false, 1),
    ] {
        let code = i32::from(is_asked && answer != "y\n");
        let text = expect(
            &mut terminal(server.data(), &line(arguments), answer)?,
            code,
            &[understood],
        )?;
        let delay: DeletionDelay = server.admin().get("/v1/deletion-delay")?;
        ensure!(
            text.contains(QUESTION) == is_asked && delay.total.delay_ms == minutes * 60_000,
            "{arguments}: {delay:?}: {text}"
        );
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
        ("| cat", "", false, "old"),
    ] {
        s3.put("cellar", "key", Body::Bytes(b"new")).await?;
        let line = format!("{recover} --at {at} --overwrite {arguments}");
        let text = expect(
            &mut terminal(data, &line, answer)?,
            i32::from(answer == "n\n"),
            &[],
        )?;
        ensure!(text.contains(QUESTION) == is_asked, "{line}: {text}");
        assert_eq!(s3.get("cellar", "key").await?.text(), content, "{line}: {text}");
    }
    let understood = "2020-01-01 23:52:00 UTC, which is 2020-01-01 18:52:00 -05:00";
    expect(
        &mut shell(data, &format!("{recover} --at '2020-01-01 23:52'"))?,
        1,
        &[understood, "use --at '2020-01-01 23:52-05:00'"],
    )?;
    let local = &mut shell(data, &format!("{recover} --at '2020-01-01 23:52-05:00'"))?;
    let text = expect(local, 1, &["which is 2020-01-01 23:52:00 -05:00"])?;
    ensure!(!text.contains("local time"), "{text}");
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
