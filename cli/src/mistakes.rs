//! Tells the user what to type instead of a command line that comes from habits with other tools, mostly `minio`
//! and `mc`. The other arguments are not repeated, because `mc admin user add` has a secret key among them.

use crate::{Arguments, BadConfiguration, escape};
use clap::error::{ContextKind, ErrorKind};
use clap::{Command, CommandFactory as _};

/// The variables that a store uses although they have no flag, and those for `ullage admin` in the same shell or container.
const OTHER_VARIABLES: &str = "LOG LOG_FORMAT ROOT_ACCESS_KEY ROOT_ACCESS_KEY_FILE ROOT_SECRET_KEY ROOT_SECRET_KEY_FILE \
                               ADMIN_ENDPOINT ADMIN_CA BACKUP_KEY_FILE";

/// Checks the `ULLAGE_` variables that the subcommand with the flags `Options` does not read. One that was clearly meant as a setting of the
/// store is refused: a misspelling, or a setting of the other subcommand, `Other`. The rest only cause a warning, because Kubernetes adds
/// such variables for a Service named ullage. Their values may be secrets, and are not shown.
pub fn check_unused_variables<Options: clap::Args, Other: clap::Args>() -> Result<(), BadConfiguration> {
    let mut used = variables::<Options>();
    used.extend(
        OTHER_VARIABLES
            .split(' ')
            .map(|suffix| format!("ULLAGE_{suffix}")),
    );
    let of_other = variables::<Other>();
    for (variable, _) in std::env::vars_os() {
        let name = variable.to_string_lossy().into_owned();
        let upper = name.to_uppercase();
        if !upper.starts_with("ULLAGE_") || used.contains(&name) {
            continue;
        }
        let is_similar = |known: &&String| known.trim_end_matches('S') == upper.trim_end_matches('S');
        if let Some(known) = used.iter().find(is_similar) {
            return Err(BadConfiguration(format!(
                "there is no variable {name}\nWhat to do: rename it to {known}"
            )));
        }
        if of_other.contains(&name) {
            return Err(BadConfiguration(format!(
                "the variable {name} has no effect on this command\nWhat to do: remove it; --help lists the variables"
            )));
        }
        tracing::warn!(
            "ignoring the variable {name}, because this command has no such setting; --help lists the variables"
        );
    }
    Ok(())
}

fn variables<Options: clap::Args>() -> Vec<String> {
    let command = Options::augment_args(Command::new("ullage"));
    let names = command.get_arguments().filter_map(clap::Arg::get_env);
    names.map(|name| name.to_string_lossy().into_owned()).collect()
}

/// Returns a message that replaces `error`, if the process's arguments are a known mistake.
pub fn explain(error: &clap::Error) -> Option<String> {
    let context = match error.kind() {
        ErrorKind::InvalidSubcommand => ContextKind::InvalidSubcommand,
        ErrorKind::UnknownArgument => ContextKind::InvalidArg,
        _ => return None,
    };
    let unknown = error.get(context)?.to_string();
    let words = std::env::args_os().skip(1);
    let words = Vec::from_iter(words.map(|word| word.to_string_lossy().into_owned()));
    let mut parts = words.splitn(2, |word| *word == unknown);
    let (before, after) = (parts.next()?, parts.next().unwrap_or_default());

    let root = Arguments::command();
    let (mut command, mut path) = (&root, "ullage".to_owned());
    let mut leading = before.iter();
    let mut flags = Vec::from_iter(root.get_arguments());
    while let Some(word) = leading.next() {
        if let Some(name) = word.strip_prefix("--") {
            // A flag's value may have the name of a subcommand.
            if flags
                .iter()
                .any(|flag| flag.get_long() == Some(name) && flag.get_action().takes_values())
            {
                leading.next();
            }
        } else if let Some(subcommand) = command.find_subcommand(word) {
            flags.extend(subcommand.get_arguments());
            command = subcommand;
            path = format!("{path} {}", command.get_name());
        }
    }
    let (problem, remedy) = if context == ContextKind::InvalidSubcommand {
        let remedy = known_command(&path, &unknown, after).or_else(|| synonym(command, &path, &unknown))?;
        (format!("there is no command `{path} {unknown}`"), remedy)
    } else {
        let remedy = known_argument(&path, &unknown, before)?;
        (
            format!("`{path}` does not accept the argument `{unknown}`"),
            remedy,
        )
    };
    Some(format!("{problem}\nWhat to do: {remedy}"))
}

fn known_command(path: &str, unknown: &str, after: &[String]) -> Option<String> {
    let remedy = match (path, unknown) {
        ("ullage", "server" | "serve" | "start") => {
            let paths = Vec::from_iter(after.iter().take_while(|word| !word.starts_with('-')));
            match paths[..] {
                [] => return Some(start_store("DIR")),
                // MinIO expands {1...4} itself.
                [directory] if !directory.contains("...") => return Some(start_store(directory)),
                _ => {
                    "start a server with `ullage node --data DIR --secret-file FILE --disk PATH --disk PATH`, with one --disk for each disk"
                }
            }
        }
        ("ullage", "alias" | "cat" | "cp" | "ls" | "mb" | "mirror" | "mv" | "rb" | "rm")
        | ("ullage admin bucket", "add" | "create" | "delete" | "remove" | "rm") => {
            "manage buckets and objects with an S3 client, for example `aws --endpoint-url http://127.0.0.1:9000 s3 mb s3://BUCKET`"
        }
        ("ullage admin", "info") => "run `ullage admin status` or `ullage admin vendor list`",
        ("ullage admin", "node" | "nodes") => {
            "run `ullage admin vendor list` for the storage nodes, or `ullage admin metad list` for the metadata nodes"
        }
        ("ullage admin", "heal") => {
            "repair is automatic, and `ullage admin status` shows its progress. To verify a vendor's copies now, \
             run `ullage admin vendor scrub VENDOR`"
        }
        ("ullage admin", "decommission" | "decom") | ("ullage admin vendor", "decommission") => {
            "run `ullage admin vendor drain VENDOR`, and then `ullage admin vendor remove VENDOR`"
        }
        ("ullage admin", "policy") => "run `ullage admin user policy NAME POLICY`",
        ("ullage admin", "group" | "accesskey") | ("ullage admin user", "svcacct") => {
            "manage groups and additional access keys with the IAM API on the S3 port, for example \
             `aws --endpoint-url http://127.0.0.1:9000 iam create-access-key --user-name NAME`"
        }
        ("ullage admin", "prometheus") => {
            "scrape /metrics on the admin port, which needs no token unless metrics_token_file is set"
        }
        ("ullage admin user", "add") => {
            "run `ullage admin user create NAME --bucket BUCKET`, which generates the keys. To choose them, add \
             `--access-key KEY --secret-key SECRET`"
        }
        ("ullage admin vendor", "add" | "create") => {
            "run `ullage admin invite vendor`, which prints the command to run on the new vendor"
        }
        _ => return None,
    };
    Some(remedy.to_owned())
}

/// Suggests the subcommand of `command` that does what `unknown` does in other tools.
fn synonym(command: &Command, path: &str, unknown: &str) -> Option<String> {
    if let Some(admin) = command.find_subcommand("admin") {
        return admin
            .find_subcommand(unknown)
            .map(|_| format!("run `{path} admin {unknown}`"));
    }
    let candidates: &[&str] = match unknown {
        "add" | "create" => &["create", "add", "set"],
        "delete" | "remove" | "rm" => &["delete", "remove"],
        "info" => &["show", "status", "list"],
        "ls" => &["list"],
        _ => return None,
    };
    let name = candidates
        .iter()
        .find(|name| command.find_subcommand(**name).is_some())?;
    Some(format!("run `{path} {name}`"))
}

fn known_argument(path: &str, unknown: &str, before: &[String]) -> Option<String> {
    let has_data = before.iter().any(|word| word.starts_with("--data"));
    match (path, unknown) {
        ("ullage standalone" | "ullage gateway", "--address") => {
            Some("use --listen for the S3 port".to_owned())
        }
        ("ullage standalone" | "ullage gateway", "--console-address") => {
            Some("use --admin-listen: the console is served on the admin port".to_owned())
        }
        ("ullage standalone", directory) if !has_data && !directory.starts_with('-') => {
            Some(start_store(directory))
        }
        _ => None,
    }
}

fn start_store(directory: &str) -> String {
    format!(
        "start a store with `ullage standalone --data {}`",
        escape::for_shell(directory)
    )
}
