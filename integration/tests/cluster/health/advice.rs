//! Follows a finding's advice as an operator does: by copying the command that `ullage admin status` prints into a new shell.

mod shell;

use std::path::Path;

use anyhow::ensure;
use ullage_admin_api::classes::ListClasses;
use ullage_admin_api::repair::GetRepairOverview;
use ullage_integration::admin_json::{Admin, Finding};
use ullage_integration::clients::repository;
use ullage_integration::disks::DiskStore;
use ullage_integration::settle;
use ullage_metad_health::commands::{self, Command};
use ullage_model::health::{Advice, CODES_WITH_COMMAND, Code};

use shell::Shell;
pub use shell::{paste, run};

/// Only `off_site_behind` advises this command. That finding needs three days of cluster time, which no wall clock can shorten.
const UNREACHABLE_COMMAND: &str = "LIMIT_OFF_SITE";

/// Follows the `command` that the finding with `code` offers as a button, in a shell that has only the keys of `admin`. Returns the finding.
pub async fn follow(admin: &Admin, code: Code, command: Command) -> anyhow::Result<Finding> {
    follow_with(admin, code, command, Shell::with_keys_of(admin)?).await
}

/// As [`follow`], but on the first machine, with nothing but its `--data`.
pub async fn follow_on_node(store: &DiskStore, code: Code, command: Command) -> anyhow::Result<Finding> {
    let data = store.nodes.machines[0].data.to_string_lossy();
    let shell = Shell::new(["--data", &data], Vec::new())?;
    follow_with(&store.admin(0), code, command, shell).await
}

/// Checks that the command succeeds, that the advice then disappears, and that the store is protected as well as before.
async fn follow_with(
    admin: &Admin,
    code: Code,
    command: Command,
    mut shell: Shell,
) -> anyhow::Result<Finding> {
    let has_button = |finding: &Finding| finding.code == code.name() && finding.command.is_some();
    let finding = shell.paste(admin, has_button, command, &[]).await?;
    let button = Advice(finding.command.clone().unwrap_or_default()).to_string();
    let (line, arguments) = (
        &shell.line,
        button.trim_matches('`').trim_start_matches("ullage admin"),
    );
    ensure!(line.ends_with(arguments), "the button is not {line}: {finding:?}");
    let before = protection(admin).await?;
    shell.run()?;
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
fn every_advised_command_and_every_button_has_a_test_that_follows_it() -> anyhow::Result<()> {
    let mut sources = String::new();
    for directory in ["integration/tests/cluster", "integration/tests/internet"] {
        read_sources(&repository().join(directory), &mut sources)?;
    }
    let is_passed = |function: &str, argument: String| {
        let calls = sources.split(';').filter_map(|it| it.split_once(function));
        let is_separator = |it: char| !it.is_alphanumeric() && !"_:".contains(it);
        let mut words = calls.flat_map(|(_, call)| call.split(is_separator));
        words.any(|it| it == argument)
    };
    let mut unfollowed = commands::NAMES.to_vec();
    unfollowed.retain(|name| !is_passed("advice::", format!("commands::{name}")));
    ensure!(
        unfollowed == [UNREACHABLE_COMMAND],
        "no test passes {unfollowed:?} to `advice::run`, but only {UNREACHABLE_COMMAND} is expected to lack a test"
    );
    for code in CODES_WITH_COMMAND {
        ensure!(
            is_passed("follow", format!("Code::{code:?}")),
            "no test calls `advice::follow` with {code:?}"
        );
    }
    Ok(())
}
