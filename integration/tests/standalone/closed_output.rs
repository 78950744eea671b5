//! Commands whose reader has gone (`ullage … | head`) end as if it were there, and services go on.

use std::process::{Command, Stdio};

use anyhow::ensure;
use ullage_integration::daemon::ullage;
use ullage_integration::standalone::Standalone;

/// Has nobody read what the command prints.
fn unread(command: &mut Command) -> anyhow::Result<Stdio> {
    let (reader, writer) = std::io::pipe()?;
    drop(reader);
    command.stdin(Stdio::null());
    Ok(writer.into())
}

#[tokio::test(flavor = "multi_thread")]
async fn no_command_minds_that_nobody_reads() -> anyhow::Result<()> {
    let store = Standalone::start_default().await?;
    let (directory, endpoint) = (tempfile::tempdir()?, store.admin_address().to_string());
    let data = store.data().to_string_lossy().into_owned();
    let key = directory.path().join("key").to_string_lossy().into_owned();
    let admin = ["admin", "--endpoint", &endpoint, "--data", &data];
    let with = |words: &[&str]| -> Vec<String> {
        let all = admin.iter().chain(words);
        all.map(|word| (*word).to_owned()).collect()
    };
    let own = |words: &[&str]| -> Vec<String> { words.iter().map(|word| (*word).to_owned()).collect() };
    for words in [
        with(&[]),
        own(&["completion", "zsh"]),
        with(&["status"]),
        with(&["vendor", "list"]),
        with(&["class", "set", "LARGE", "--copies", "9"]),
        with(&["doctor"]),
        own(&["keygen", &key]),
        own(&["gateway", "--help"]),
    ] {
        let mut command = ullage(&[])?;
        let output = unread(&mut command)?;
        command.args(&words).stdout(output).stderr(Stdio::piped());
        let child = command.spawn()?;
        let output = child.wait_with_output()?;
        let complaint = String::from_utf8_lossy(&output.stderr);
        // The class wants more vendors than there are.
        let may_fail = words.last().is_some_and(|last| last == "doctor");
        ensure!(!complaint.contains("panicked"), "{words:?}: {complaint}");
        ensure!(
            output.status.success() || may_fail,
            "{words:?}: {}: {complaint}",
            output.status
        );
    }
    // Errors go where nobody reads either.
    let mut command = ullage(&[])?;
    let errors = unread(&mut command)?;
    let refused = command
        .args(with(&["bucket", "show", "none"]))
        .stderr(errors)
        .status()?;
    ensure!(refused.code() == Some(1), "{refused}");
    // What is lost on a full disk is not passed over.
    let full = std::fs::File::options().write(true).open("/dev/full")?;
    let mut command = ullage(&[])?;
    command.args(["keygen", &format!("{key}-2")]);
    let lost = command.stdout(full).stderr(Stdio::null()).status()?;
    ensure!(lost.code() == Some(1), "{lost}");
    Ok(())
}
