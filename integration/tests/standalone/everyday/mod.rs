//! The commands that the owner of a single server types, on a terminal and in cron.

mod bucket_user;
mod mistakes;
mod questions;
mod status;

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use ullage_integration::daemon::{binary, isolated_command, output_within, ready_deadline};

/// Returns a command that runs `line` in a shell without `AWS_*` and `ULLAGE_*` variables. `$DATA` is the data directory.
fn shell(data: &Path, line: &str) -> anyhow::Result<Command> {
    let program = binary()?;
    let directory = program.parent().context("the binary has no directory")?;
    let mut command = isolated_command(&[], "sh".as_ref());
    command.args(["-c", line]).current_dir("/").env("DATA", data);
    command.env(
        "PATH",
        format!("{}:{}", directory.display(), std::env::var("PATH")?),
    );
    Ok(command)
}

/// Returns a command that runs `line` on a pseudo-terminal, where the operator types `answer`.
fn terminal(data: &Path, line: &str, answer: &str) -> anyhow::Result<Command> {
    let script = r#"printf %s "$ANSWER" | script --quiet --return --command "$LINE" /dev/null"#;
    let mut command = shell(data, script)?;
    command.envs([("SHELL", "/bin/sh"), ("LINE", line), ("ANSWER", answer)]);
    Ok(command)
}

/// Runs a command that must exit with `code` and print all of `parts`. Returns its standard output, followed by its standard error.
fn expect(command: &mut Command, code: i32, parts: &[&str]) -> anyhow::Result<String> {
    let output = output_within(command, 4 * ready_deadline())?;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?.replace('\r', "");
    ensure!(
        output.status.code() == Some(code) && parts.iter().all(|part| text.contains(part)),
        "{command:?}: expected status {code} and {parts:?}, got {}:\n{text}",
        output.status
    );
    Ok(text)
}
