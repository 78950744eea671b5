//! `ullage admin backup verify`: reads a backup as a restore would, and discards the result.

use super::{describe, keys};
use crate::admin::interrupt::Interrupts;
use crate::admin::print::{Printer, Table};
use crate::progress::{Measure, Progress};
use anyhow::{Context as _, anyhow};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use tempfile::TempDir;
use ullage_metad::backup::{Chain, RestoreError};
use ullage_metad::recovery::restore::{Replayed, verify_chain};
use ullage_node::backups::source::{Source, parse_time};
use ullage_s3_protocol::time::UnixMs;

#[derive(Debug, clap::Args)]
pub(super) struct Options {
    /// A backup file, a directory, or s3://BUCKET/PREFIX. For a directory or prefix, the newest full backup is loaded and the log
    /// after it is replayed.
    pub(super) place: PathBuf,
    /// Verify the state at this time, such as 2026-12-20T14:00:00Z or "3h ago" [default: the latest state].
    #[arg(long, value_name = "DATE", value_parser = parse_time)]
    until: Option<UnixMs>,
    /// The store's secret file or KEK file, or the key that the backup was given with --key-file [default: the secret file of the
    /// store on this machine, or else keys from the gateway].
    #[arg(long, value_name = "FILE", env = "ULLAGE_BACKUP_KEY_FILE")]
    key_file: Option<PathBuf>,
    /// Directory for the replay's temporary database, which is as large as a metadata node's [default: TMPDIR, or /tmp].
    #[arg(long, value_name = "DIR")]
    scratch: Option<PathBuf>,
}

pub(super) fn run(options: &Options, global: &crate::admin::Options, out: Printer) -> anyhow::Result<()> {
    let source = Source {
        location: options.place.clone(),
        until: options.until,
        key_file: options.key_file.clone(),
        store_keys: options.key_file.is_none().then(|| keys::find(global)).flatten(),
    };
    let scratch = (!source.is_file()).then(|| create_scratch(options)).transpose()?;
    let scratch_path = scratch.as_ref().map(|directory| directory.path().to_owned());
    let runtime = ullage_node::runtime::start()?;
    let facts = runtime.block_on(async {
        let mut interrupts = Interrupts::listen()?;
        tokio::select! {
            facts = tokio::task::spawn_blocking(move || verify(&source, scratch_path.as_deref())) => facts?,
            () = interrupts.next() => Err(anyhow!("interrupted")),
        }
    });
    runtime.shutdown_background();
    let facts = facts.map_err(|error| match error.downcast_ref::<RestoreError>() {
        Some(error) => anyhow!(error.to_string().replace("restore_until", "--until")),
        None => error,
    });
    let facts = facts.with_context(|| options.place.display().to_string())?;
    let conclusion = match scratch {
        Some(_) => "\nThe files that restore this time are intact. Use --until to check an earlier time.\n",
        None => "\nThe backup is intact.\n",
    };
    out.report(&facts, "", &Table::facts(&facts), conclusion)
}

fn create_scratch(options: &Options) -> anyhow::Result<TempDir> {
    let parent = options.scratch.clone().unwrap_or_else(std::env::temp_dir);
    // The database is not encrypted.
    let private = std::os::unix::fs::PermissionsExt::from_mode(0o700);
    let created = tempfile::Builder::new()
        .prefix("ullage-verify-")
        .permissions(private)
        .tempdir_in(&parent);
    created.with_context(|| {
        format!(
            "cannot write to {}; choose another directory with --scratch",
            parent.display()
        )
    })
}

fn verify(source: &Source, scratch: Option<&Path>) -> anyhow::Result<Value> {
    let chain = source.chain()?;
    let (name, done) = match scratch {
        Some(scratch) => (source.location.join(&chain.name), replay(chain, scratch)?),
        None => (source.location.clone(), read_file(chain, &source.location)?),
    };
    let mut description = describe(&name.to_string_lossy(), &done.header, done.full.bytes);
    description["rows"] = json!(done.full.rows);
    description["segments"] = json!(done.segments);
    Ok(description)
}

fn replay(chain: Chain, scratch: &Path) -> anyhow::Result<Replayed> {
    let mut progress = Progress::new("Verifying", Measure::Bytes(None));
    let mut report = |done: &Replayed| {
        let note = format!("log replayed up to {}", UnixMs(done.header.time_ms.0).iso8601());
        progress.set_position_with_note(done.full.bytes, if done.segments > 0 { &note } else { "" });
    };
    verify_chain(chain, scratch, &mut report).map_err(|reason| anyhow!(reason))
}

/// A single file has no log, so it needs no database.
fn read_file(mut chain: Chain, path: &Path) -> anyhow::Result<Replayed> {
    // The length of a pipe or an S3 object is not known.
    let total_bytes = path
        .metadata()
        .ok()
        .map(|file| file.len())
        .filter(|bytes| *bytes > 0);
    let mut progress = Progress::new("Verifying", Measure::Bytes(total_bytes));
    while chain.full.rows()?.is_some() {
        progress.set_position(chain.full.read_so_far().bytes);
    }
    Ok(Replayed {
        header: chain.last_header,
        full: chain.full.read_so_far().clone(),
        ..Replayed::default()
    })
}
