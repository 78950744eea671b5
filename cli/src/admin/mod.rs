//! `ullage admin`: sends requests to a gateway's admin port and prints the responses. The API itself is
//! implemented in the gateway.

mod accounts;
mod advice;
mod alerts;
mod apply;
mod backup;
mod bucket_user;
mod buckets;
mod checkout;
mod class_capacity;
mod classes;
mod client;
pub(crate) mod credentials;
mod csv;
mod date;
mod deletion_delay;
mod disk_erase_shares;
mod disk_init;
mod disk_removal;
mod disks;
mod doctor;
mod drain;
mod encryption;
mod endpoint;
mod fat;
mod fat_summary;
mod findings;
mod import;
mod interrupt;
mod members;
mod move_controls;
mod names;
mod off_site;
mod overview;
mod paths;
mod print;
mod proof;
mod recover;
mod reserve;
mod restore;
mod rotation;
mod scrub;
mod secret;
mod settlement;
mod short_status;
mod status;
pub(crate) mod suggestion;
mod targets;
mod terms;
mod trace;
mod undo;
pub(crate) mod units;
mod upgrade;
mod users;
mod vendor_limits;
mod vendors;
mod what_if;
mod why;

use crate::http;
use accounts::AccountCommand;
use anyhow::Context;
use apply::Apply;
use backup::Backup;
use buckets::BucketCommand;
use checkout::{Checkout, ReleaseCommand};
use clap::{Args, Subcommand};
use client::Client;
use doctor::Doctor;
pub use endpoint::local_gateway_url;
use fat::FatCommand;
use members::{InviteCommand, MetadCommand};
use print::Printer;
use reserve::ReserveCommand;
use settlement::Settlement;
use std::path::PathBuf;
use ullage_node::credentials::Credentials;
use upgrade::UpgradeCommand;
use users::{KeyCommand, UserCommand};
use vendors::VendorCommand;

/// The display order that makes `--help` list the global flags after a command's own flags.
const GLOBAL_FLAG_ORDER: usize = 100;

/// Options of `ullage admin`.
#[derive(Debug, Args)]
pub struct Options {
    /// Address of the gateway's admin API, as a URL or HOST:PORT [default: from ULLAGE_ADMIN_LISTEN, then
    /// from --data, then port 9001 on this machine].
    #[arg(long, global = true, display_order = GLOBAL_FLAG_ORDER, env = "ULLAGE_ADMIN_ENDPOINT")]
    endpoint: Option<String>,
    /// File with the CA certificates (PEM) of an https:// endpoint [default: the system's].
    #[arg(long, global = true, display_order = GLOBAL_FLAG_ORDER, value_name = "FILE", env = "ULLAGE_ADMIN_CA")]
    admin_ca: Option<PathBuf>,
    /// Data directory of a standalone store or a node. The credentials, address and region are read from it [default:
    /// ULLAGE_DATA, or else /var/lib/ullage-node, if you can read it and give no endpoint or keys].
    #[arg(long, global = true, display_order = GLOBAL_FLAG_ORDER, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Access key; requires --secret-key [default: the first of AWS_ACCESS_KEY_ID, --data, a gateway's ULLAGE_ROOT_ACCESS_KEY or
    /// ULLAGE_ROOT_ACCESS_KEY_FILE, and the profile AWS_PROFILE in AWS_SHARED_CREDENTIALS_FILE]. If the store rejects
    /// AWS_ACCESS_KEY_ID, the keys of --data are tried next.
    #[arg(long, requires = "secret_key")]
    access_key: Option<String>,
    /// Secret key; requires --access-key [default: the first of AWS_SECRET_ACCESS_KEY, --data, a gateway's ULLAGE_ROOT_SECRET_KEY or
    /// ULLAGE_ROOT_SECRET_KEY_FILE, and the profile AWS_PROFILE in AWS_SHARED_CREDENTIALS_FILE].
    #[arg(long, requires = "access_key")]
    secret_key: Option<String>,
    /// Region used to sign requests [default: the first of AWS_REGION, AWS_DEFAULT_REGION, a gateway's
    /// ULLAGE_REGION, --data, and us-east-1].
    #[arg(long)]
    region: Option<String>,
    /// Print JSON instead of tables.
    #[arg(long, global = true, display_order = GLOBAL_FLAG_ORDER)]
    json: bool,
    /// Print sizes and durations in tables as exact numbers, without rounding to units.
    #[arg(long, global = true, display_order = GLOBAL_FLAG_ORDER)]
    exact: bool,
    /// Print sizes and durations in human-readable units even when the output is not a terminal.
    #[arg(long, global = true, conflicts_with = "exact", display_order = GLOBAL_FLAG_ORDER)]
    human: bool,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Create or update the classes, policies, users and buckets described in a YAML or JSON file.
    /// Idempotent, and never deletes anything.
    Apply(Apply),
    /// Show the store's health, what to do about each problem, and the disks.
    Status(status::StatusOptions),
    /// Run an end-to-end check. It writes objects through S3, reads them back, compares and deletes them. Reports
    /// each problem with a suggested fix, and exits with status 1 if a check fails.
    Doctor(Doctor),
    /// Test the alerts that --alert-url sends when the store has a problem.
    #[command(subcommand)]
    Alert(alerts::AlertCommand),
    /// Show the S3 requests of all gateways as they end, with the reason for each denial. Runs until Ctrl+C.
    Trace(trace::Trace),
    /// Back up the metadata. A full restore needs this backup, the vendors, the key-encryption key and, in a
    /// cluster, the cluster secret.
    Backup(Backup),
    /// Review and accept the read-only preview that --restore-from gives.
    #[command(subcommand)]
    Restore(restore::RestoreCommand),
    /// Show or set how long deleted data is kept before it is erased.
    #[command(subcommand)]
    DeletionDelay(deletion_delay::DelayCommand),
    /// Confirm the date for lifecycle rules, after the store was switched off or its clock was set.
    ConfirmDate(date::Confirm),
    /// Show, limit and check the off-site copy on friends' disks.
    #[command(subcommand)]
    OffSite(off_site::OffSiteCommand),
    /// Manage the disks of nodes that run with --disk.
    #[command(subcommand)]
    Disk(disks::DiskCommand),
    /// Manage vendors (storage nodes), the servers that offer disk space.
    #[command(subcommand)]
    Vendor(VendorCommand),
    /// Pause, resume or limit repair: re-replication of lost copies, drains, and moves after a class has
    /// changed.
    #[command(subcommand)]
    Repair(move_controls::ControlCommand),
    /// Pause, resume or limit rebalancing, which moves data from full vendors to emptier ones.
    #[command(subcommand)]
    Rebalance(move_controls::ControlCommand),
    /// Show, pause, resume or limit the conversion of stored data between whole copies and erasure-coded shards.
    #[command(subcommand)]
    Conversion(move_controls::ControlCommand),
    /// Manage storage classes (placement rules).
    #[command(subcommand)]
    Class(ClassCommand),
    /// Inspect the FAT (File Allocation Table), which records where chunks are stored.
    #[command(subcommand)]
    Fat(FatCommand),
    /// Download an object and remove it from the store. Once the file is safely on disk, the object is
    /// deleted and the vendors sign deletion receipts for their copies. If interrupted, run the same command
    /// again to resume.
    #[command(disable_version_flag = true)]
    Checkout(Checkout),
    /// Show the deletion status of checked-out objects.
    #[command(subcommand)]
    Release(ReleaseCommand),
    /// Inspect leases (provisional FATs): vendor space that is locked for a gateway's writes.
    #[command(subcommand)]
    Lease(LeaseCommand),
    /// Manage reservations: space that is reserved for a user in advance.
    #[command(subcommand)]
    Reserve(ReserveCommand),
    /// Show the network paths from this gateway to the vendors: round-trip time, hops, throughput, score, and
    /// why a path is excluded.
    Path {
        #[command(subcommand)]
        command: Option<PathCommand>,
    },
    /// Show what each vendor is owed: how much it stored, for how long and at what price, with its traffic
    /// and availability.
    Settlement(Settlement),
    /// Manage the metadata nodes.
    #[command(subcommand)]
    Metad(MetadCommand),
    /// Manage upgrades to a new release.
    #[command(subcommand)]
    Upgrade(UpgradeCommand),
    /// Invite vendors to join the cluster.
    #[command(subcommand)]
    Invite(InviteCommand),
    /// Manage accounts. An account owns buckets and has its own users.
    #[command(subcommand)]
    Account(AccountCommand),
    /// Manage S3 users.
    #[command(subcommand)]
    User(UserCommand),
    /// Manage access keys.
    #[command(subcommand)]
    Key(KeyCommand),
    /// Manage SSE-KMS keys.
    #[command(subcommand)]
    Kms(encryption::KmsCommand),
    /// Inspect and rotate the key-encryption key (KEK).
    #[command(subcommand)]
    Kek(encryption::KekCommand),
    /// Inspect and rotate the cluster secret.
    ///
    /// To rotate it: (1) add a new secret as a second line to the secret file of every metadata node and gateway, and restart
    /// them one at a time; (2) run `rotate`; (3) run `retire`; (4) remove the old secret from the files, and restart again.
    #[command(subcommand)]
    Secret(secret::SecretCommand),
    /// Show bucket usage, set bucket quotas, and recover deleted objects.
    #[command(subcommand)]
    Bucket(BucketCommand),
    /// Import buckets, users and keys from MinIO or another S3 store.
    #[command(subcommand)]
    Import(import::ImportCommand),
    /// Manage targets: the destinations for buckets' event notifications and replication.
    #[command(subcommand)]
    Target(targets::TargetCommand),
    /// Manage bucket replication to other stores.
    #[command(subcommand)]
    Replication(targets::ReplicationCommand),
}

#[derive(Debug, Subcommand)]
enum ClassCommand {
    /// List all classes.
    List,
    /// Show a class's rule, its storage overhead and the number of vendor losses that it survives.
    Show {
        /// The name of the class.
        name: String,
    },
    /// Create a class, or set its layout. An existing class keeps the settings that are omitted.
    Set(classes::ClassRule),
    /// Change the given settings of a class, and keep all others.
    Update(classes::ClassUpdate),
    /// Delete a class that no object, upload, reservation, lease or lifecycle rule uses.
    Delete {
        /// The name of the class.
        name: String,
    },
}

#[derive(Debug, Subcommand)]
enum LeaseCommand {
    /// List open and closing leases with their rows.
    List,
}

#[derive(Debug, Subcommand)]
enum PathCommand {
    /// List the paths. This is the default.
    List,
}

pub fn run(mut options: Options) -> anyhow::Result<()> {
    let out = Printer::new(&options);
    let service_data = endpoint::service_data(&options);
    suggestion::remember(&options, service_data.is_some());
    options.data = options.data.or(service_data);
    if let Some(Command::Backup(backup)) = &options.command
        && let Some(result) = backup.run_offline(&options, out)
    {
        return result;
    }
    if let Some(Command::Disk(disks::DiskCommand::EraseShares(erase))) = &options.command {
        return disk_erase_shares::run(erase);
    }
    if let Some(Command::Disk(disks::DiskCommand::Init(init))) = &options.command {
        // It needs a store and credentials only to erase a disk.
        return disk_init::run(init, &|path, disk| disk_removal::confirm(&options, path, disk));
    }
    let runtime = crate::runtime()?;
    if let Some(Command::Import(import::ImportCommand::Plan(arguments))) = &options.command {
        // It needs neither a store nor credentials.
        return runtime.block_on(import::plan::run(arguments, out));
    }
    if let (Some(data), None) = (&options.data, &options.endpoint) {
        endpoint::check_data_directory(data)?;
    }
    let credentials = options.credentials();
    let Some(command) = &options.command else {
        let client = options.client(credentials.as_ref().cloned().unwrap_or_default())?;
        return runtime.block_on(overview::run(&client, &options, credentials.err()));
    };
    let client = options.client(credentials?)?;
    let result = runtime.block_on(dispatch(&client, &options, command, out));
    result.map_err(|error| advice::with_advice(error, Some(command)))
}

impl Options {
    /// Returns whether the AWS environment variables refer to another store, as they do for a backup to S3 or a restore from there.
    fn targets_other_store(&self) -> bool {
        matches!(&self.command, Some(Command::Backup(backup)) if backup.targets_other_store())
            || std::env::var("ULLAGE_RESTORE_FROM").is_ok_and(|place| place.starts_with("s3:"))
    }

    fn credentials(&self) -> anyhow::Result<Credentials> {
        let given = self.access_key.clone().zip(self.secret_key.clone());
        credentials::find(given, self.data.as_deref(), self.targets_other_store())
    }

    fn client(&self, keys: Credentials) -> anyhow::Result<Client> {
        let endpoint = endpoint::find(self, self.targets_other_store());
        Ok(endpoint.client(keys)?.or_else(self.data_client()))
    }

    /// Returns a client with the keys and the region of `--data`, if the AWS environment variables override them.
    fn data_client(&self) -> Option<Client> {
        let is_overridden =
            self.access_key.is_none() && !self.targets_other_store() && credentials::from_aws_env().is_some();
        let data = self.data.as_deref().filter(|_| is_overridden)?;
        let keys = credentials::find(None, Some(data), true).ok()?;
        endpoint::find(self, true).client(keys).ok()
    }
}

async fn dispatch(client: &Client, global: &Options, command: &Command, out: Printer) -> anyhow::Result<()> {
    match command {
        Command::Apply(options) => apply::run(client, options, out).await,
        Command::Status(options) => status::run(client, options, out).await,
        Command::Backup(options) => backup::run(client, options, out).await,
        Command::Restore(command) => restore::run(client, command, out).await,
        Command::Doctor(options) => doctor::run(client, global, options, out).await,
        Command::Alert(alerts::AlertCommand::Test) => alerts::test(client, out).await,
        Command::Trace(options) => trace::run(client, options, out).await,
        Command::Checkout(options) => checkout::run(client, options, out).await,
        Command::Release(command) => checkout::status(client, command, out).await,
        Command::OffSite(command) => off_site::run(client, command, out).await,
        Command::ConfirmDate(command) => date::run(client, command, out).await,
        Command::DeletionDelay(command) => deletion_delay::run(client, command, out).await,
        Command::Disk(command) => disks::run(client, command, out).await,
        Command::Vendor(command) => vendors::run(client, command, out).await,
        Command::Class(ClassCommand::List) => classes::list(client, out).await,
        Command::Class(ClassCommand::Show { name }) => classes::show(client, name, out).await,
        Command::Class(ClassCommand::Set(rule)) => classes::set(client, rule, out).await,
        Command::Class(ClassCommand::Update(update)) => classes::update(client, update, out).await,
        Command::Class(ClassCommand::Delete { name }) => classes::delete(client, name, out).await,
        Command::Fat(command) => fat::run(client, command, out).await,
        Command::Repair(command) => move_controls::repair(client, command, out).await,
        Command::Rebalance(command) => move_controls::rebalance(client, command, out).await,
        Command::Conversion(command) => move_controls::conversion(client, command, out).await,
        Command::Reserve(command) => reserve::run(client, command, out).await,
        Command::Lease(LeaseCommand::List) => fat::leases(client, out).await,
        Command::Path { .. } => paths::list(client, out).await,
        Command::Settlement(options) => settlement::run(client, options, out).await,
        Command::Metad(command) => members::metad(client, command, out).await,
        Command::Kms(command) => encryption::kms(client, command, out).await,
        Command::Kek(command) => encryption::kek(client, command, out).await,
        Command::Secret(command) => secret::run(client, command, out).await,
        Command::Upgrade(command) => upgrade::run(client, command, out).await,
        Command::Invite(InviteCommand::Vendor(invitation)) => members::invite(client, invitation, out).await,
        Command::Account(command) => accounts::run(client, command, out).await,
        Command::User(command) => users::run(client, global, command, out).await,
        Command::Key(command) => users::keys(client, command, out).await,
        Command::Import(command) => import::run(client, command, out).await,
        Command::Target(command) => targets::run(client, command, out).await,
        Command::Replication(command) => targets::replication(client, command, out).await,
        Command::Bucket(command) => buckets::run(client, command, out).await,
    }
}

/// Parses a price in the same format as the settings use.
fn parse_price(text: &str) -> Result<u64, String> {
    text.trim().parse().map_err(|_| {
        "a price must be an integer in millionths of the currency: 10000 means 0.01 per GiB-month".to_owned()
    })
}

/// Splits `BUCKET/KEY` into the bucket and the key.
fn parse_object_path(object: &str) -> anyhow::Result<(String, String)> {
    let object = object.strip_prefix("s3://").unwrap_or(object);
    let (bucket, key) = object
        .split_once('/')
        .filter(|(bucket, key)| !bucket.is_empty() && !key.is_empty())
        .with_context(|| format!("invalid object path {object}: expected BUCKET/KEY"))?;
    Ok((bucket.to_owned(), key.to_owned()))
}
