//! `ullage completion`: prints a shell completion script.

use clap::{Args, CommandFactory as _};
use clap_complete::Shell;

/// Options of `ullage completion`.
#[derive(Debug, Args)]
#[command(
    after_long_help = "To enable completion, add a line to the shell's startup file:\n  bash  source <(ullage completion \
 bash)\n  zsh   source <(ullage completion zsh)    # after compinit\n  fish  ullage completion fish | \
 source"
)]
pub struct Options {
    /// The shell to generate the script for.
    shell: Shell,
}

/// Runs `ullage completion`.
pub fn run(options: &Options) -> anyhow::Result<()> {
    // Generate into a buffer, because the generator panics on a closed pipe.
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
