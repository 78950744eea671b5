//! `ullage admin disk erase-shares`.

use super::print;
use anyhow::Context as _;
use std::path::PathBuf;
use ullage_node::disk::share_file;

const CONSEQUENCE: &str = "Without the shares, these disks can be read only with the secret file. If that is lost too, all stored data is lost.";

#[derive(Debug, clap::Args)]
pub struct Options {
    /// Paths on this machine, as given to `ullage node --disk`. The node must be stopped.
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// Erase the shares without asking. This is required without a terminal.
    #[arg(long)]
    yes: bool,
}

pub fn run(options: &Options) -> anyhow::Result<()> {
    for path in &options.paths {
        share_file::check_erasable(path).context("no share was erased")?;
    }
    if !options.yes {
        print::confirm(CONSEQUENCE)?;
    }
    for path in &options.paths {
        let shown = path.display();
        match share_file::erase(path).with_context(|| format!("cannot erase the share on {shown}"))? {
            true => println!("{shown}: erased its share of the secret file"),
            false => println!("{shown}: has no share of the secret file"),
        }
    }
    Ok(())
}
