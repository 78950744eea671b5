//! `ullage admin backup`: streams a metadata backup from the gateway to a file, a directory or a bucket in
//! another store.

mod bucket;
mod download;
mod file;
mod name;
mod prune;

use super::client::Client;
use super::interrupt::Interrupts;
use super::print::{Printer, Table};
use crate::BadConfiguration;
use crate::progress::{Measure, Progress};
use anyhow::{Context, anyhow, bail};
use bucket::Bucket;
use bytes::Bytes;
use clap::{Args, Subcommand};
use download::Download;
use file::NewFile;
use name::BackupName;
use prune::PruneResult;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::BufReader;
use std::path::{Path, PathBuf};
use ullage_admin_api::Request as _;
use ullage_admin_api::backups::{CompletedBackup, GetBackup, RecordBackup};
use ullage_metad::backup::{BackupError, Header, Reader, StreamVerifier};

const HEADER_BYTES_MAX: usize = 64 * 1024;
/// Printed below the description of a new backup.
const KEK_REMINDER: &str = "\nAlso back up the key-encryption key (KEK), and store it separately from this backup: no object can \
 be read without it. It is the file in the gateways' kek_file setting, or DIR/kek in a standalone \
 store. A cluster also needs its secret (cluster_secret_file) to be restored.\n";

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(super) struct Backup {
    /// The destination: a file, an existing directory (the backup gets a timestamped name), or
    /// s3://BUCKET/PREFIX in another store. For s3://, the other store is configured by AWS_ENDPOINT_URL,
    /// AWS_REGION, AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN, and this store's
    /// credentials and region come from flags, --data or a gateway's settings.
    #[arg(required = true)]
    target: Option<String>,
    /// After the backup completes, keep only the newest N backups of this cluster, including this one, in the
    /// directory or under the prefix. In a versioned bucket, the versions of older backups are deleted too,
    /// unless they are locked [default: keep all].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    keep: Option<u32>,
    /// For s3:// targets, the size of each part of the upload. One part is held in memory, and a backup can have 10,000 parts.
    #[arg(long, value_name = "SIZE", default_value = "96MiB", value_parser = bucket::parse_part_size)]
    part_size: usize,
    #[command(subcommand)]
    command: Option<BackupCommand>,
}

#[derive(Debug, Subcommand)]
enum BackupCommand {
    /// Verify a backup file's integrity and show which cluster it belongs to. Does not contact a gateway.
    Verify {
        /// The backup file.
        file: PathBuf,
    },
}

impl Backup {
    /// Returns whether the backup is written to another S3 store, in which case the AWS environment variables
    /// refer to that store.
    pub(super) fn targets_other_store(&self) -> bool {
        self.target
            .as_deref()
            .is_some_and(|target| target.starts_with("s3://"))
    }

    /// Runs the subcommand if it needs no gateway. Returns `None` otherwise.
    pub(super) fn run_offline(&self, out: Printer) -> Option<anyhow::Result<()>> {
        let BackupCommand::Verify { file } = self.command.as_ref()?;
        Some(
            verify(file)
                .and_then(|facts| out.report(&facts, "", &Table::facts(&facts), "\nThe backup is intact.\n")),
        )
    }
}

enum BackupDestination {
    File(NewFile),
    Bucket(Box<Bucket>),
}

impl BackupDestination {
    fn open(target: &str, header: &Header, part_bytes: usize) -> anyhow::Result<Self> {
        let name = BackupName::from_header(header)?;
        Ok(match Bucket::from_target(target, &name, part_bytes)? {
            Some(bucket) => Self::Bucket(Box::new(bucket)),
            None => Self::File(NewFile::create(Path::new(target), &name)?),
        })
    }

    async fn write(&mut self, bytes: Bytes) -> anyhow::Result<()> {
        match self {
            Self::File(file) => file.write(&bytes),
            Self::Bucket(bucket) => bucket.write(&bytes).await,
        }
    }

    /// Publishes the backup under its final name, and returns that name.
    async fn complete(&mut self) -> anyhow::Result<String> {
        match self {
            Self::File(file) => file.complete(),
            Self::Bucket(bucket) => bucket.complete().await,
        }
    }

    async fn abort(&mut self) {
        match self {
            Self::File(file) => file.abort(),
            Self::Bucket(bucket) => bucket.abort().await,
        }
    }

    /// Deletes all but the newest `keep` backups of the same cluster.
    async fn prune(&self, keep: u32) -> anyhow::Result<PruneResult> {
        match self {
            Self::File(file) => Ok(PruneResult {
                deleted: file.prune(keep)?,
                ..PruneResult::default()
            }),
            Self::Bucket(bucket) => bucket.prune(keep).await,
        }
    }
}

pub(super) async fn run(client: &Client, options: &Backup, out: Printer) -> anyhow::Result<()> {
    let (mut facts, retained) = create_backup(client, options).await?;
    let mut table = Table::facts(&facts);
    for (name, reason) in &retained {
        table.add_fact("retained", &json!(format!("{name}: {reason}")));
    }
    if !retained.is_empty() {
        facts["retained"] = json!(retained);
    }
    out.report(&facts, "", &table, KEK_REMINDER)
}

/// Creates a backup. Returns its description, and the older backups that could not be deleted, with the
/// reasons.
async fn create_backup(
    client: &Client,
    options: &Backup,
) -> anyhow::Result<(Value, BTreeMap<String, String>)> {
    let target = options.target.as_deref().unwrap_or_default();
    if options.keep.is_some() && !options.targets_other_store() && !Path::new(target).is_dir() {
        let message = format!(
            "--keep requires a directory or an s3:// prefix, but {target} is not a directory; create it first"
        );
        return Err(crate::BadConfiguration(message).into());
    }
    let mut download = Download::from_response(client.stream(GetBackup {}.encode()?).await?);
    let mut first = Vec::new();
    let header = loop {
        match Reader::open(&first[..]) {
            Ok(reader) => break reader.header().clone(),
            Err(BackupError::Truncated(_) | BackupError::NotABackup) if first.len() < HEADER_BYTES_MAX => {}
            Err(error) => {
                return Err(anyhow::Error::from(error).context("the gateway sent an invalid backup header"));
            }
        }
        let piece = download
            .next()
            .await?
            .context("the backup stream ended before its header was complete")?;
        first.extend_from_slice(&piece);
    };
    let mut destination = BackupDestination::open(target, &header, options.part_size)?;
    let mut interrupts = Interrupts::listen()?;
    let mut tail = StreamVerifier::default();
    let mut progress = Progress::new("Saving", Measure::Bytes(None));
    let written = async {
        let write = async |bytes: Bytes| {
            tail.update(&bytes);
            destination.write(bytes).await?;
            progress.set_position(tail.total_bytes());
            Ok(())
        };
        download.copy_to(first.into(), write).await?;
        tail.finish()
            .context("the received backup is incomplete or corrupt")?;
        destination.complete().await
    };
    let written = tokio::select! {
        written = written => written,
        () = interrupts.next() => Err(anyhow!("interrupted")),
    };
    drop(progress);
    let name = match written {
        Ok(name) => name,
        Err(error) => {
            // A second interrupt skips the cleanup.
            tokio::select! {
                () = destination.abort() => {}
                () = interrupts.next() => eprintln!("interrupted again: a partial backup may have been left behind"),
            }
            return Err(error);
        }
    };
    let finish = async {
        let body = CompletedBackup {
            time_ms: header.time_ms,
        };
        if let Err(error) = client.call(&RecordBackup { body }).await {
            eprintln!("The backup is complete, but the store could not record its time: {error:#}");
        }
        let mut description = describe(&name, &header, tail.total_bytes());
        let Some(keep) = options.keep else {
            return anyhow::Ok((description, BTreeMap::new()));
        };
        let pruned = destination.prune(keep).await;
        let pruned = pruned
            .with_context(|| format!("backup {name} is complete, but older backups could not be deleted"))?;
        description["deleted"] = json!(pruned.deleted);
        Ok((description, pruned.retained))
    };
    tokio::select! {
        finished = finish => finished,
        () = interrupts.next() => bail!("backup {name} is complete; interrupted before older backups were deleted"),
    }
}

fn verify(path: &Path) -> anyhow::Result<Value> {
    let path_text = || path.display().to_string();
    if path_text().starts_with("s3://") {
        let message = format!(
            "{}: only local files can be verified; download it first, for example with `aws s3 cp {0} .`",
            path_text()
        );
        return Err(BadConfiguration(message).into());
    }
    let file = File::open(path).with_context(|| format!("cannot open {}", path_text()))?;
    let bytes = file.metadata().with_context(path_text)?.len();
    // A pipe has no length.
    let file = Progress::new("Verifying", Measure::Bytes((bytes > 0).then_some(bytes))).wrap_reader(file);
    let reader = Reader::open(BufReader::with_capacity(1 << 20, file)).with_context(path_text)?;
    let (header, summary) = reader.verify().with_context(path_text)?;
    let mut description = describe(&path_text(), &header, summary.bytes);
    description["rows"] = json!(summary.rows);
    Ok(description)
}

fn describe(name: &str, header: &Header, bytes: u64) -> Value {
    json!({
        "backup": name,
        "bytes": bytes,
        "cluster": header.cluster,
        "epoch": header.epoch,
        "log_index": header.log_index,
        "format_level": header.format_level,
        "release": header.release,
        "time": ullage_s3_protocol::time::UnixMs(header.time_ms).iso8601(),
    })
}
