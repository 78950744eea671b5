//! Copies a command from `ullage admin status` into a new shell. The `internet` tests include this file too.

use std::ffi::OsString;
use std::process::{self, Output};

use anyhow::{Context as _, ensure};
use tempfile::TempDir;
use ullage_integration::admin_json::{Admin, Finding};
use ullage_integration::daemon::{binary, output_within};
use ullage_integration::settle;
use ullage_metad_health::commands::Command;
use ullage_model::health::Code;
use ullage_model::shell::word;

const PROGRAM: &str = "ullage admin ";

/// Waits until a finding with `code` advises `command`, runs it successfully, and returns its output. `values` replace the placeholders
/// that the finding has left open.
pub async fn run(admin: &Admin, code: Code, command: Command, values: &[&str]) -> anyhow::Result<String> {
    paste(admin, code, command, values).await?.run()
}

/// As [`run`], but leaves it to the caller when and how the command runs.
pub async fn paste(admin: &Admin, code: Code, command: Command, values: &[&str]) -> anyhow::Result<Shell> {
    let mut shell = Shell::with_keys_of(admin)?;
    let is_wanted = |finding: &Finding| finding.code == code.name();
    shell.paste(admin, is_wanted, command, values).await?;
    Ok(shell)
}

/// A shell in an empty directory, whose only program is `ullage`.
pub struct Shell {
    /// The command line that runs next.
    pub line: String,
    /// `ullage admin` with the flag that selects the store.
    program: String,
    environment: Vec<(OsString, OsString)>,
    home: TempDir,
}

impl Shell {
    pub fn new([flag, value]: [&str; 2], environment: Vec<(OsString, OsString)>) -> anyhow::Result<Self> {
        let home = tempfile::tempdir()?;
        std::os::unix::fs::symlink(binary()?, home.path().join("ullage"))?;
        Ok(Self {
            line: String::new(),
            program: format!("{PROGRAM}{flag} {}", word(value)),
            environment,
            home,
        })
    }

    pub fn with_keys_of(admin: &Admin) -> anyhow::Result<Self> {
        let command = admin.command(&[])?;
        let flags = Vec::from_iter(command.get_args().skip(1).map(|it| it.to_string_lossy()));
        let keys = command.get_envs();
        let keys = keys.filter_map(|(name, value)| Some((name.to_owned(), value?.to_owned())));
        Self::new([&flags[0], &flags[1]], keys.collect())
    }

    /// Waits until `status` prints `command` for a wanted finding, copies it into the line, and returns the finding.
    pub async fn paste(
        &mut self,
        admin: &Admin,
        is_wanted: impl Fn(&Finding) -> bool,
        command: Command,
        values: &[&str],
    ) -> anyhow::Result<Finding> {
        let program = self.program.clone();
        self.line = format!("{program} status");
        let (finding, arguments) = settle::until(settle::deadline(), async || {
            let findings = admin.findings()?;
            let mut wanted = findings.iter().filter(|&it| is_wanted(it));
            let found = wanted.find_map(|it| Some((it, find_arguments(&it.next_step, command)?)));
            let (finding, arguments) = found
                .with_context(|| format!("the expected finding does not advise {command}: {findings:?}"))?;
            // Without its flag, the command would address whichever store has the default port.
            let (printed, status) = (format!("`{program} {arguments}`"), self.run()?);
            ensure!(
                status.contains(&printed),
                "`status` does not print {printed}: {status}"
            );
            Ok((finding.clone(), arguments.to_owned()))
        })
        .await?;
        self.line = format!("{program} {}", fill(&arguments, command, values)?);
        Ok(finding)
    }

    /// The shell is replaced by the program, so that signals reach the program.
    pub fn command(&self) -> process::Command {
        let (home, mut shell) = (self.home.path(), process::Command::new("/bin/sh"));
        shell.arg("-c").arg(format!("exec {}", self.line));
        shell.current_dir(home).env_clear();
        shell
            .env("PATH", home)
            .env("HOME", home)
            .envs(self.environment.clone());
        shell
    }

    pub fn output(&self) -> anyhow::Result<Output> {
        output_within(&mut self.command(), settle::deadline())
    }

    /// Returns the standard output, and fails unless the command succeeds.
    pub fn run(&self) -> anyhow::Result<String> {
        let output = self.output()?;
        ensure!(output.status.success(), "{}: {output:?}", self.line);
        Ok(String::from_utf8(output.stdout)?)
    }
}

fn is_placeholder(argument: &str) -> bool {
    argument.starts_with(char::is_uppercase)
}

/// Returns the arguments with which `text` advises `command`.
fn find_arguments(text: &str, command: Command) -> Option<&str> {
    let template = command.with(&[]).0;
    let mut advised = text.split('`').filter_map(|it| it.strip_prefix(PROGRAM));
    advised.find(|arguments| {
        let words = Vec::from_iter(arguments.split(' '));
        // The advice for a layout omits a chunk size that stays the same.
        let is_complete = template.get(words.len()..).is_some_and(|rest| {
            let rest = rest.join(" ");
            rest.is_empty() || rest == "--chunk SIZE"
        });
        let mut pairs = words.into_iter().zip(&template);
        is_complete && pairs.all(|(found, expected)| is_placeholder(expected) || found == expected.as_str())
    })
}

/// Replaces the placeholders of `command` that are left in `arguments`.
fn fill(arguments: &str, command: Command, values: &[&str]) -> anyhow::Result<String> {
    let (mut values, mut words) = (values.iter(), Vec::new());
    for (found, expected) in arguments.split(' ').zip(command.with(&[]).0) {
        if is_placeholder(found) && found == expected.as_str() {
            let value = values.next();
            words.push(word(
                value.with_context(|| format!("{arguments}: {found} needs a value"))?,
            ));
        } else {
            words.push(found.to_owned());
        }
    }
    ensure!(
        values.next().is_none(),
        "{arguments} has fewer placeholders than values"
    );
    Ok(words.join(" "))
}
