//! `ullage admin disk init`.

use super::print;
use anyhow::Context as _;
use std::path::{Path, PathBuf, absolute};
use ullage_files::mounts::{Kind, Location};
use ullage_node::disk;
use ullage_node::disk::identity::{Identity, Owner};
use ullage_node::disk::init::{ConfirmRemoval, initialize, parse_owner};

#[derive(Debug, clap::Args)]
pub struct Options {
    /// Paths on this machine, as given to `ullage node --disk`. A removed disk is erased once its store has confirmed the
    /// removal, which needs --data or keys. Any other data is kept.
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// The user that the node runs as [default: for root, the owner of PATH, or else the user ullage, or else the user who ran sudo].
    #[arg(long, value_name = "USER|UID[:GID]", value_parser = parse_owner)]
    owner: Option<Owner>,
    /// Erase a removed disk, or use an ordinary directory, without asking.
    #[arg(long)]
    yes: bool,
}

pub fn run(options: &Options, confirm_removal: ConfirmRemoval<'_>) -> anyhow::Result<()> {
    if print::is_interactive() && !options.yes {
        options
            .paths
            .iter()
            .try_for_each(|path| confirm_directory(&absolute(path)?))?;
    }
    let confirm_erasure = |path: &Path, identity: &Identity| -> anyhow::Result<()> {
        confirm_removal(path, identity)?;
        if !options.yes {
            print::confirm(&format!("The removed disk at {} will be erased.", path.display()))?;
        }
        Ok(())
    };
    for path in &options.paths {
        let outcome = initialize(&absolute(path)?, options.owner, &confirm_erasure);
        let outcome = outcome.with_context(|| format!("cannot initialise {}", path.display()))?;
        println!("{}: {outcome}", path.display());
    }
    Ok(())
}

/// Asks before a new path is used that may be the mount point of an unmounted disk.
fn confirm_directory(path: &Path) -> anyhow::Result<()> {
    let is_new = path.parent().is_some_and(Path::is_dir) && !disk::directory(path).exists();
    let reason = match Location::of(path).kind {
        Kind::Within(point) if is_new => {
            format!("it is a directory of the file system at {}", point.display())
        }
        Kind::Doubtful(reason) if is_new => reason,
        _ => return Ok(()),
    };
    print::confirm(&format!(
        "{} may not be a disk of its own: {reason}.\nThe store would fill that file system. If a disk belongs there, answer no and mount it.",
        path.display()
    ))
}
