//! Tests that a command whose output pipe is closed (`ullage … | head`) exits as it normally would, and that
//! services keep running.

use std::process::{Command, Stdio};

use anyhow::ensure;
use ullage_integration::daemon::ullage;
use ullage_integration::standalone::Standalone;

/// Returns a pipe without a reader, for the command's output.
fn closed_pipe(command: &mut Command) -> anyhow::Result<Stdio> {
    let (reader, writer) = std::io::pipe()?;
    drop(reader);
    command.stdin(Stdio::null());
    Ok(writer.into())
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_tolerate_closed_output_pipe() -> anyhow::Result<()> {
    let store = Standalone::start_default().await?;
    let (directory, endpoint) = (tempfile::tempdir()?, store.admin_address().to_string());
    let data = store.data().to_string_lossy().into_owned();
    let key = directory.path().join("key").to_string_lossy().into_owned();
    let admin = ["admin", "--endpoint", &endpoint, "--data", &data];
    let admin_command = |args: &[&str]| -> Vec<String> {
        let all = admin.iter().chain(args);
        all.map(|word| (*word).to_owned()).collect()
    };
    let plain_command =
        |args: &[&str]| -> Vec<String> { args.iter().map(|word| (*word).to_owned()).collect() };
    for args in [
        admin_command(&[]),
        plain_command(&["completion", "zsh"]),
        admin_command(&["status"]),
        admin_command(&["vendor", "list"]),
        admin_command(&["class", "set", "LARGE", "--copies", "9"]),
        admin_command(&["doctor"]),
        plain_command(&["keygen", &key]),
        plain_command(&["gateway", "--help"]),
    ] {
        let mut command = ullage(&[])?;
        let output = closed_pipe(&mut command)?;
        command.args(&args).stdout(output).stderr(Stdio::piped());
        let child = command.spawn()?;
        let output = child.wait_with_output()?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        // `doctor` may fail, because the class needs more vendors than exist.
        let may_fail = args.last().is_some_and(|last| last == "doctor");
        ensure!(!stderr.contains("panicked"), "{args:?}: {stderr}");
        ensure!(
            output.status.success() || may_fail,
            "{args:?}: {}: {stderr}",
            output.status
        );
    }
    // A closed standard error does not change the exit code either.
    let mut command = ullage(&[])?;
    let errors = closed_pipe(&mut command)?;
    let rejected = command
        .args(admin_command(&["bucket", "show", "none"]))
        .stderr(errors)
        .status()?;
    ensure!(rejected.code() == Some(1), "{rejected}");
    // Output that is lost because the disk is full must still be an error.
    let full = std::fs::File::options().write(true).open("/dev/full")?;
    let mut command = ullage(&[])?;
    command.args(["keygen", &format!("{key}-2")]);
    let lost = command.stdout(full).stderr(Stdio::null()).status()?;
    ensure!(lost.code() == Some(1), "{lost}");
    Ok(())
}
