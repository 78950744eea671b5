//! `ullage completion`: the script with which a shell completes commands and flags.

use clap::{Args, CommandFactory as _};
use clap_complete::Shell;

/// Options of `ullage completion`.
#[derive(Debug, Args)]
#[command(after_help = "To use it, add a line to the shell's start file:\n  \
    bash  source <(ullage completion bash)\n  \
    zsh   source <(ullage completion zsh)    # after compinit\n  \
    fish  ullage completion fish | source")]
pub struct Options {
    /// The shell.
    shell: Shell,
}

/// Runs `ullage completion`.
pub fn run(options: &Options) -> anyhow::Result<()> {
    // Into memory first: the generator panics when its reader has gone.
    let mut script = Vec::new();
    clap_complete::generate(
        options.shell,
        &mut crate::Arguments::command(),
        "ullage",
        &mut script,
    );
    println!("{}", String::from_utf8(script)?.trim_end());
    Ok(())
}
