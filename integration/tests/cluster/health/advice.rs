//! Follows a finding's advice as an operator does: by copying the command that `ullage admin status` prints into a new shell.

use std::ffi::OsString;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use ullage_admin_api::classes::ListClasses;
use ullage_admin_api::repair::GetRepairOverview;
use ullage_integration::admin_json::{Admin, Finding};
use ullage_integration::clients::repository;
use ullage_integration::daemon::{binary, output_within};
use ullage_integration::disks::DiskStore;
use ullage_integration::settle;
use ullage_model::health::{Advice, CODES_WITH_COMMAND, Code};
use ullage_model::shell;

/// Follows the advice for `code` in a shell that has only the keys of `admin`, and returns the finding.
pub async fn follow(admin: &Admin, code: Code) -> anyhow::Result<Finding> {
    let command = admin.command(&[])?;
    let flags = Vec::from_iter(command.get_args().skip(1).map(|it| it.to_string_lossy()));
    let keys = command.get_envs();
    let keys = keys.filter_map(|(name, value)| Some((name.to_owned(), value?.to_owned())));
    follow_with(admin, code, [&flags[0], &flags[1]], keys.collect()).await
}

/// Follows the advice for `code` on the first machine, with nothing but its `--data`.
pub async fn follow_on_node(store: &DiskStore, code: Code) -> anyhow::Result<Finding> {
    let data = store.nodes.machines[0].data.to_string_lossy();
    follow_with(&store.admin(0), code, ["--data", &data], Vec::new()).await
}

/// Checks that the command succeeds, that the advice then disappears, and that the store is protected as well as before.
async fn follow_with(
    admin: &Admin,
    code: Code,
    [flag, value]: [&str; 2],
    environment: Vec<(OsString, OsString)>,
) -> anyhow::Result<Finding> {
    let home = tempfile::tempdir()?;
    std::os::unix::fs::symlink(binary()?, home.path().join("ullage"))?;
    let run = |line: &str| {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", line]).current_dir(home.path()).env_clear();
        shell.env("PATH", home.path()).env("HOME", home.path());
        let output = output_within(shell.envs(environment.clone()), settle::deadline())?;
        ensure!(output.status.success(), "{line}: {output:?}");
        Ok(String::from_utf8(output.stdout)?)
    };
    let (finding, line) = settle::until(settle::deadline(), async || {
        let findings = admin.findings()?;
        let finding = findings
            .iter()
            .find(|it| it.code == code.name() && it.command.is_some());
        let finding = finding.with_context(|| format!("{code:?} has no command: {findings:?}"))?;
        let advice = Advice(finding.command.clone().unwrap_or_default()).to_string();
        ensure!(finding.next_step.contains(&advice), "{finding:?}");
        let arguments = advice.trim_matches('`').trim_start_matches("ullage admin ");
        let status = run(&format!("ullage admin {flag} {} status", shell::word(value)))?;
        let line = status
            .split('`')
            .find(|it| it.starts_with("ullage admin") && it.contains(arguments));
        let line = line.with_context(|| format!("`status` does not print {advice}: {status}"))?;
        Ok((finding.clone(), line.to_owned()))
    })
    .await?;
    // Without its flag, the command would address whichever store has the default port.
    ensure!(line.contains(flag) && line.contains(value), "{line}");
    let before = protection(admin).await?;
    run(&line)?;
    settle::until(settle::deadline(), async || {
        let findings = admin.findings()?;
        let remains = |it: &Finding| it.code == finding.code && it.command == finding.command;
        ensure!(!findings.iter().any(remains), "{line} did not help: {findings:?}");
        let after = protection(admin).await?;
        let has_fallen = before.iter().zip(&after).any(|(before, after)| after < before);
        ensure!(
            !has_fallen,
            "{line} lowered the protection from {before:?} to {after:?}"
        );
        Ok(())
    })
    .await?;
    Ok(finding)
}

/// Returns the failures that each class survives, and in a store with disks also those that its data and its metadata survive.
async fn protection(admin: &Admin) -> anyhow::Result<Vec<u32>> {
    let classes = admin.call(&ListClasses {}).await?;
    let mut survived = Vec::from_iter(classes.iter().map(|it| it.redundancy().losses_survived()));
    if let Some(report) = admin.call(&GetRepairOverview {}).await?.protection {
        survived.extend(
            [report.data, report.metadata]
                .iter()
                .flat_map(|it| [it.disks, it.machines]),
        );
    }
    Ok(survived)
}

fn read_sources(directory: &Path, sources: &mut String) -> anyhow::Result<()> {
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            read_sources(&path, sources)?;
        } else if path.extension().is_some_and(|it| it == "rs") {
            sources.push_str(&std::fs::read_to_string(path)?);
        }
    }
    Ok(())
}

/// A test in `cli/src/lib.rs` parses the commands in that table.
#[test]
fn findings_advise_only_commands_from_the_table() -> anyhow::Result<()> {
    let mut sources = String::new();
    for directory in [
        "metad/health/src/checks",
        "metad/health/src/text",
        "metad/src/health",
    ] {
        read_sources(&repository().join(directory), &mut sources)?;
    }
    let words = sources.split_whitespace().filter(|word| *word != "\\");
    let sources = Vec::from_iter(words).join(" ");
    for literal in ["ullage admin", "Advice::new", "Advice("] {
        ensure!(
            !sources.contains(literal),
            "a finding contains {literal:?}; add its command to metad/health/src/commands.rs"
        );
    }
    Ok(())
}

#[test]
fn every_code_with_a_command_has_a_test_that_follows_it() -> anyhow::Result<()> {
    let mut sources = String::new();
    read_sources(&repository().join("integration/tests/cluster"), &mut sources)?;
    for code in CODES_WITH_COMMAND {
        let argument = format!("Code::{code:?}");
        let mut statements = sources.split(';');
        ensure!(
            statements.any(|it| it
                .split_once("follow")
                .is_some_and(|(_, call)| call.contains(&argument))),
            "no test calls `advice::follow` with {argument}"
        );
    }
    Ok(())
}
