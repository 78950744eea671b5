//! The `ullage` command line. It parses flags and settings, and prints results. `ullage_node` assembles the services.

// Declared first, because the other modules use its macros.
#[macro_use]
mod output;

mod admin;
mod banner;
mod completion;
#[cfg(test)]
mod encodings;
mod escape;
mod help;
mod keygen;
mod logging;
mod mistakes;
mod node;
mod progress;
mod service;
#[cfg(test)]
mod settings_tests;
mod standalone;
mod vendor;
mod verify;

use anyhow::Context as _;
use clap::{FromArgMatches as _, Parser, Subcommand};
use std::process::ExitCode;
use ullage_node::{BadConfiguration, format_error_chain, http, program_name, text_file, toml_file};

/// An S3-compatible object store built from the unused disk space of many servers.
#[derive(Debug, Parser)]
#[command(name = "ullage", version, about, propagate_version = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

/// Help text on value formats, shared by all commands.
const VALUE_FORMATS_HELP: &str = "SIZE is a number of bytes, or a value such as 2GiB, 1.5 TiB or 500MB (KiB, MiB, GiB and TiB, or K, M, \
 G and T for short, are powers of 1024; KB, MB, GB and TB are powers of 1000). RATE is a value such as \
 50MiB/s, 50MB/s or 400Mbit/s. TIME includes a unit: \
 500ms, 90s, 30 min, 1h30m, 7d; a bare number is accepted only if the flag's name ends in its unit. An address \
 may start with http:// or https:// if that is the protocol it uses. In configuration files, strings \
 must be quoted: capacity = \"2GiB\".";

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a complete store in one process: metadata service, vendors and S3 gateway.
    #[command(after_long_help = VALUE_FORMATS_HELP)]
    Standalone(standalone::Options),
    /// Run a server with several disks, or one machine of a cluster: S3 gateway, vendor agents and, optionally, metadata node.
    #[command(after_long_help = format!("{}\n\n{VALUE_FORMATS_HELP}", node::CLUSTER_HELP))]
    Node(node::Options),
    /// Run a metadata node, which stores a replica of the FAT (File Allocation Table).
    #[command(after_long_help = VALUE_FORMATS_HELP)]
    Metad(service::metad::Options),
    /// Run an S3 gateway.
    #[command(after_long_help = VALUE_FORMATS_HELP)]
    Gateway(service::gateway::Options),
    /// Run a vendor agent (storage node), which offers this server's disk space to a cluster.
    #[command(after_long_help = VALUE_FORMATS_HELP)]
    VendorAgent(service::vendor_agent::Options),
    /// Offer a disk to another operator's cluster: join with a token, show the status, or leave.
    #[command(subcommand)]
    Vendor(vendor::Command),
    /// Generate a secret (key-encryption key, cluster secret, join key, or all secrets of `ullage node`) and write it to a new file with
    /// mode 0600, or create Kubernetes Secrets.
    Keygen(keygen::Options),
    /// Inspect and configure a running store. Without a subcommand, show its status and suggest next steps.
    #[command(after_long_help = VALUE_FORMATS_HELP)]
    Admin(admin::Options),
    /// Verify vendors' signed storage proofs or deletion receipts offline, without a cluster.
    Verify(verify::Options),
    /// Print a shell completion script.
    Completion(completion::Options),
}

/// Runs the command given on the command line, and returns its exit code.
pub fn run() -> ExitCode {
    let matches = help::command().try_get_matches();
    let arguments = match matches.and_then(|mut matches| Arguments::from_arg_matches_mut(&mut matches)) {
        Ok(arguments) => arguments,
        Err(error) => {
            let Some(explanation) = mistakes::explain(&error) else {
                error.exit()
            };
            eprintln!("ullage: {explanation}");
            return ExitCode::from(2);
        }
    };
    logging::start(matches!(arguments.command, Command::Admin(_)));
    let result = match arguments.command {
        Command::Standalone(options) => standalone::run(&options),
        Command::Node(options) => node::run(options),
        Command::Metad(options) => service::metad::run(&options),
        Command::Gateway(options) => service::gateway::run(&options),
        Command::VendorAgent(options) => service::vendor_agent::run(options),
        Command::Vendor(command) => vendor::run(command),
        Command::Keygen(options) => keygen::run(&options),
        Command::Admin(options) => admin::run(options),
        Command::Verify(options) => verify::run(&options),
        Command::Completion(options) => completion::run(&options),
    };
    match result {
        Ok(()) if output::write_failed() => ExitCode::FAILURE,
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!(
                "ullage: {}",
                admin::suggestion::connect(&format_error_chain(&error))
            );
            if ullage_node::vendor::removal::is_cause_of(&error) {
                return ExitCode::from(vendor::REMOVED_EXIT_STATUS);
            }
            ExitCode::from(if error.is::<BadConfiguration>() { 2 } else { 1 })
        }
    }
}

/// Starts the single-threaded runtime of a command that is not a service.
fn runtime() -> anyhow::Result<tokio::runtime::Runtime> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.context("cannot start the runtime")
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory as _;

    #[test]
    fn flag_names_are_unique_within_each_command() {
        Arguments::command().debug_assert();
        // Every command has --version. In `fat show`, it takes an object version instead of printing the
        // program's version.
        for (args, accepted) in [
            (["fat", "show", "bucket/key", "--version", "null"], true),
            (["fat", "list", "--user", "alice", "--version"], false),
        ] {
            let parsed = Arguments::try_parse_from(["ullage", "admin"].iter().chain(&args));
            assert_eq!(parsed.is_ok(), accepted, "{args:?}");
        }
    }

    #[test]
    fn parses_every_command_that_a_finding_advises() {
        for command in ullage_metad_health::commands::ALL {
            let advice = command.with(&[]);
            let words = advice.0.iter().map(|word| match word.as_str() {
                "N" | "K" | "M" => "2",
                "RATE" => "10MiB/s",
                "SIZE" => "4MiB",
                "YYYY-MM-DD" => "2027-01-31",
                "BUCKET" | "NAME" | "OWNER" => "example",
                "DIRECTORY" | "PATH" | "PLACE" => "/mnt/a",
                word => word,
            });
            if let Err(error) = Arguments::try_parse_from(["ullage", "admin"].into_iter().chain(words)) {
                panic!("{command}: {error}");
            }
        }
    }
}
