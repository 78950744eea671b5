//! `ullage admin backup`: streams a metadata backup from the gateway to a file, a directory or a bucket in
//! another store, once or continuously.

mod download;
mod follow;
mod full;
mod keys;
mod verify;

use super::Options;
use super::client::Client;
use super::interrupt::Interrupts;
use super::print::{self, Printer, Table};
use crate::BadConfiguration;
use anyhow::{Context, anyhow, bail};
use clap::{Args, Subcommand};
use full::IncomingBackup;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use ullage_admin_api::backups::{
    ClearBackupProgress, CompletedBackup, RecordBackup, SetVendorBackup, VendorBackupSetting,
};
use ullage_metad::backup::Header;
use ullage_model::units::parse_duration;
use ullage_node::backups::encryption::{BackupKey, read_up_to};
use ullage_node::backups::file::NewFile;
use ullage_node::backups::name::{BackupName, KeepNewest};
use ullage_node::backups::place::{Destination, IDLE_TIMEOUT, Place};
use ullage_node::backups::upload::parse_part_size;

/// Printed below the description of a new backup.
const KEK_REMINDER: &str = "\nKeep a copy of the key-encryption key (KEK), and store it separately from this backup: a restore \
 needs it. For `ullage node`, keep its secret_file. Otherwise it is the file in the gateways' kek_file setting, or DIR/kek in a \
 standalone store. Separate services also need the cluster secret (cluster_secret_file).\n";

/// The start of every backup, whether it is encrypted or not.
const FILE_PREFIX: &[u8] = b"ullage ";

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(super) struct Backup {
    /// The destination: a file, an existing directory (the backup gets a timestamped name), or
    /// s3://BUCKET/PREFIX in another store. For s3://, the other store is configured by AWS_ENDPOINT_URL,
    /// AWS_REGION, AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN, and this store's
    /// credentials and region come from flags, --data or a gateway's settings.
    #[arg(required = true)]
    target: Option<String>,
    /// Keep running, and keep the directory or prefix at most 10 seconds behind the cluster: take full backups regularly, and
    /// store the log in between.
    #[arg(long)]
    follow: bool,
    /// With --follow, the time between full backups.
    #[arg(long, value_name = "TIME", default_value = "24h", requires = "follow", value_parser = parse_interval)]
    full_every: Duration,
    /// Encrypt the backup with the key in this file, which `ullage keygen` creates. A restore then needs that file too
    /// [default: encrypt under the store's KEK, so that its secret file is enough].
    #[arg(long, value_name = "FILE", env = "ULLAGE_BACKUP_KEY_FILE")]
    key_file: Option<PathBuf>,
    /// After the backup completes, keep only the newest N backups of this cluster, including this one, in the
    /// directory or under the prefix. In a versioned bucket, the versions of older backups are deleted too,
    /// unless they are locked [default: keep all; with --follow, 14 full backups and the log since the oldest].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    keep: Option<u32>,
    /// For s3:// targets, the size of each part of the upload. One part is held in memory, and a backup can have 10,000 parts.
    #[arg(long, value_name = "SIZE", default_value = "96MiB", value_parser = parse_part_size)]
    part_size: usize,
    /// Overwrite a file that is not a backup without asking.
    #[arg(long)]
    yes: bool,
    #[command(subcommand)]
    command: Option<BackupCommand>,
}

#[derive(Debug, Subcommand)]
enum BackupCommand {
    /// Check that a backup can be restored, and show its cluster and time.
    Verify(verify::Options),
    /// Stop reporting the lag of a continuous backup that has been stopped permanently.
    StopMonitoring,
    /// Back the metadata up to the store's own vendors continuously. New stores already do.
    Enable,
    /// Stop backing the metadata up to the store's own vendors, and delete that backup.
    Disable {
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}

fn parse_interval(text: &str) -> Result<Duration, String> {
    let interval = Some(parse_duration(text)?).filter(|interval| interval.as_secs() > 0);
    interval.ok_or_else(|| "the interval must be at least one second".to_owned())
}

impl Backup {
    /// Returns whether the backup is in another S3 store, in which case the AWS environment variables
    /// refer to that store.
    pub(super) fn targets_other_store(&self) -> bool {
        match &self.command {
            Some(BackupCommand::Verify(options)) => options.place.starts_with("s3:"),
            _ => self
                .target
                .as_deref()
                .is_some_and(|target| target.starts_with("s3://")),
        }
    }

    /// Runs the subcommand if it needs no gateway. Returns `None` otherwise.
    pub(super) fn run_offline(&self, global: &Options, out: Printer) -> Option<anyhow::Result<()>> {
        match self.command.as_ref()? {
            BackupCommand::Verify(options) => Some(verify::run(options, global, out)),
            BackupCommand::StopMonitoring | BackupCommand::Enable | BackupCommand::Disable { .. } => None,
        }
    }

    fn target(&self) -> &Path {
        Path::new(self.target.as_deref().unwrap_or_default())
    }

    fn targets_file(&self) -> bool {
        !self.targets_other_store() && !self.target().is_dir()
    }
}

pub(super) async fn run(client: &Client, options: &Backup, out: Printer) -> anyhow::Result<()> {
    if let Some(BackupCommand::StopMonitoring) = options.command {
        client.call(&ClearBackupProgress {}).await?;
        return out.facts(&json!({"monitored": false}));
    }
    if let Some(BackupCommand::Disable { yes: false }) = options.command {
        print::confirm(
            "The backup on the vendors will be deleted, and their disks alone can then no longer restore the store.",
        )?;
    }
    if let Some(command @ (BackupCommand::Enable | BackupCommand::Disable { .. })) = &options.command {
        let enabled = matches!(command, BackupCommand::Enable);
        let body = VendorBackupSetting { enabled };
        client.call(&SetVendorBackup { body }).await?;
        return out.facts(&json!({"enabled": enabled}));
    }
    if options.targets_file() && (options.follow || options.keep.is_some()) {
        let flag = if options.follow { "--follow" } else { "--keep" };
        let target = options.target().display();
        bail!(BadConfiguration(format!(
            "{flag} requires a directory or an s3:// prefix, but {target} is not a directory; create it first"
        )));
    }
    if options.targets_file() && !options.yes && is_other_file(options.target()) {
        let target = options.target().display();
        print::confirm(&format!(
            "The file {target} is not a backup, and will be overwritten."
        ))?;
    }
    if options.follow {
        return Box::pin(follow::run(client, options)).await;
    }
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

/// Returns whether `path` is a file with other contents than a backup, such as the secret file.
fn is_other_file(path: &Path) -> bool {
    let has_contents = path.metadata().is_ok_and(|file| file.is_file() && file.len() > 0);
    let start = || std::fs::File::open(path).and_then(|mut file| read_up_to(&mut file, FILE_PREFIX.len()));
    has_contents && !start().is_ok_and(|start| start == FILE_PREFIX)
}

/// Creates a backup. Returns its description, and the older backups that could not be deleted, with the
/// reasons.
async fn create_backup(
    client: &Client,
    options: &Backup,
) -> anyhow::Result<(Value, BTreeMap<String, String>)> {
    let key = BackupKey::read(options.key_file.as_deref())?;
    let place = Place::new(options.target(), IDLE_TIMEOUT)?;
    let encryptor = keys::new_encryptor(client, key.as_ref()).await?;
    let incoming = IncomingBackup::request(client).await?;
    let header = incoming.header.clone();
    let newest = BackupName::from_header(&header)?;
    let mut interrupts = Interrupts::listen()?;
    let mut destination = if options.targets_file() {
        Destination::File(NewFile::create(options.target().to_owned(), ".new").await?)
    } else {
        place.create(&newest.file_name, options.part_size).await?
    };
    let written = tokio::select! {
        written = Box::pin(incoming.save(&mut destination, encryptor)) => written,
        () = interrupts.next() => Err(anyhow!("interrupted")),
    };
    let (name, bytes) = match written {
        Ok(saved) => saved,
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
        let mut description = describe(&name, &header, bytes);
        let Some(keep) = options.keep else {
            return anyhow::Ok((description, BTreeMap::new()));
        };
        let pruned = place.prune(&KeepNewest { newest, keep }).await;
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

fn describe(name: &str, header: &Header, bytes: u64) -> Value {
    json!({
        "backup": name,
        "bytes": bytes,
        "cluster": header.cluster,
        "epoch": header.epoch,
        "log_index": header.log_index,
        "format_level": header.format_level,
        "release": header.release,
        "time": ullage_s3_protocol::time::UnixMs(header.time_ms.0).iso8601(),
    })
}
