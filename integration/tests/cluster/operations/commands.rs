//! Checks that the command line parser accepts every command quoted in the operator documentation.
//!
//! Each command is run with `--help` appended. The parser rejects an unknown subcommand, an unknown flag or
//! an invalid value before it reaches that flag, and nothing is executed. Missing arguments are not detected,
//! because the text often names a command without them.

use std::collections::BTreeMap;

use anyhow::ensure;
use ullage_integration::clients::repository;
use ullage_integration::daemon::{output_within, ullage};
use ullage_integration::process::visit_files;

use super::fixture::TIMEOUT;

const DIRECTORIES: [&str; 5] = [
    "docs/getting-started",
    "docs/offering-a-disk",
    "docs/operating",
    "docs/runbooks",
    "docs/tasks",
];
const EXTRA_PAGE: &str = "docs/using-s3/proofs.md";
/// Quoted log lines that look like abbreviated commands.
const LOG_LINES: [&str; 3] = [
    "vendor is unresponsive",
    "vendor declared lost",
    "vendor failed a storage audit",
];
/// The text abbreviates `ullage admin vendor list` to `vendor list`.
const ADMIN_GROUPS: [&str; 4] = ["vendor ", "fat ", "class ", "metad "];
/// Values that are tried for placeholders such as `SIZE` and `TIME`.
const SAMPLE_VALUES: [&str; 3] = ["1", "1h", "1GiB"];

#[test]
fn every_documented_command_is_accepted_by_the_parser() -> anyhow::Result<()> {
    for wrong in [
        "ullage admin vendor retire NAME",
        "ullage admin vendor drain NAME --gently",
        "ullage admin vendor maintenance NAME --for long",
    ] {
        ensure!(parse(wrong).is_err(), "invalid command was accepted: {wrong}");
    }

    let mut pages = vec![repository().join(EXTRA_PAGE)];
    for directory in DIRECTORIES {
        let count_before = pages.len();
        visit_files(&repository().join(directory), &mut |path| {
            pages.push(path.to_owned())
        });
        ensure!(pages.len() > count_before, "{directory} has no pages");
    }
    let mut commands = BTreeMap::new();
    for page in &pages {
        let found = commands_in(&std::fs::read_to_string(page)?);
        commands.extend(found.into_iter().map(|command| (command, page)));
    }
    ensure!(
        commands.len() > 100,
        "only {} commands were found",
        commands.len()
    );
    let rejected: Vec<String> = commands
        .iter()
        .filter_map(|(command, page)| Some(format!("{}: {:#}", page.display(), parse(command).err()?)))
        .collect();
    ensure!(rejected.is_empty(), "{}", rejected.join("\n"));
    Ok(())
}

/// Returns the commands in the code blocks and code spans of a page, without comments, pipes and redirections.
fn commands_in(page: &str) -> Vec<String> {
    let mut commands = Vec::new();
    for (index, part) in page.split("```").enumerate() {
        if index % 2 == 1 {
            let is_output = |line: &&str| part.starts_with("console") && !line.trim_start().starts_with("$ ");
            commands.extend(
                part.replace("\\\n", " ")
                    .lines()
                    .filter(|line| !is_output(line))
                    .map(|line| line.trim_start().trim_start_matches("$ ").to_owned()),
            );
            continue;
        }
        for span in part.split('`').skip(1).step_by(2) {
            let is_abbreviated =
                ADMIN_GROUPS.iter().any(|group| span.starts_with(group)) && !LOG_LINES.contains(&span);
            let prefix = if is_abbreviated { "ullage admin " } else { "" };
            commands.push(format!("{prefix}{span}"));
        }
    }
    let commands = commands.iter().map(|command| command.trim_start_matches("sudo "));
    let commands = commands.filter(|command| command.starts_with("ullage "));
    let without_shell_syntax = |command: &str| {
        let command = join_quoted_words(command);
        let words = command.split_whitespace();
        let words = words.take_while(|word| !["#", "|", ">", "&&", "<<'EOF'"].contains(word));
        let words = words.map(|word| {
            word.trim_matches(['[', ']', '\'', '"', '…'])
                .trim_end_matches("...")
        });
        words
            .filter(|word| !word.is_empty())
            .collect::<Vec<_>>()
            .join(" ")
    };
    commands.map(without_shell_syntax).collect()
}

const QUOTED_SPACE: &str = "\u{2423}";

/// Replaces the spaces inside double quotes, so that a quoted value remains one argument.
fn join_quoted_words(command: &str) -> String {
    let parts = command.split('"').enumerate();
    parts
        .map(|(index, part)| match index % 2 {
            0 => part.to_owned(),
            _ => part.replace(' ', QUOTED_SPACE),
        })
        .collect()
}

fn parse(command: &str) -> anyhow::Result<()> {
    let is_placeholder = |word: &str| {
        word.chars()
            .all(|letter| letter.is_ascii_uppercase() || letter == ':')
    };
    // The text may end a command with a flag and omit its value. This error shows that the flag exists.
    let last_word = command.rsplit(' ').next().unwrap_or_default();
    let missing_value = format!("a value is required for '{last_word} ");
    let mut message = String::new();
    for sample in SAMPLE_VALUES {
        let words = command.split(' ').skip(1);
        let arguments = words.map(|word| if is_placeholder(word) { sample } else { word });
        let mut help = ullage(&[])?;
        help.args(arguments.map(|word| word.replace(QUOTED_SPACE, " ")));
        // The manual omits the zone of a time, as a machine in UTC may.
        let output = output_within(help.arg("--help").env("TZ", "UTC"), TIMEOUT)?;
        message = String::from_utf8_lossy(&output.stderr).into_owned();
        if output.status.success() || message.contains(&missing_value) {
            return Ok(());
        }
    }
    anyhow::bail!("{command}: {message}")
}
