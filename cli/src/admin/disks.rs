//! `ullage admin disk`: lists, drains and forgets the disks of nodes, which are selected by machine and path.

use super::client::{Client, is_server_error};
use super::print::{Cell, Column, Printer, Table, ToCell as _, lines};
use super::units::Unit;
use crate::progress::{Measure, Progress};
use anyhow::{Context as _, bail, ensure};
use clap::Subcommand;
use serde_json::json;
use std::path::Path;
use std::time::Duration;
use ullage_admin_api::disks::{Disk, DrainDisk, ForgetDisk, ListDisks};
use ullage_admin_api::repair::{CancelVendorPlan, VendorPlanOptions};
use ullage_model::fat::names;
use ullage_model::ids::VendorId;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Subcommand)]
pub(super) enum DiskCommand {
    /// List the disks of all machines with their state, space, errors and last scrub.
    List,
    /// Allow the node on this machine to use an empty --disk path. It needs no restart.
    Init(super::disk_init::Options),
    /// Move all data off a disk and remove it from the store. Ctrl+C stops waiting, but the drain continues.
    Drain {
        /// MACHINE:PATH, or PATH if only one machine has it.
        disk: String,
        /// Return as soon as the drain has started.
        #[arg(long)]
        no_wait: bool,
    },
    /// Cancel a drain, and keep the disk.
    Cancel {
        /// MACHINE:PATH, or PATH if only one machine has it.
        disk: String,
    },
    /// Give up a dead disk that will not be replaced. It is removed once its data is rebuilt on the other disks.
    Forget {
        /// MACHINE:PATH, or PATH if only one machine has it.
        disk: String,
        /// Forget the disk even if it is working, or if its data cannot be rebuilt or read without it. Until an upgrade from 0.3 is
        /// finalized, the disk cannot return, and such data is lost.
        #[arg(long)]
        force: bool,
    },
    /// Erase the shares of the secret file from a stopped server's disks, before you sell them together.
    EraseShares(super::disk_erase_shares::Options),
}

pub(super) async fn run(client: &Client, command: &DiskCommand, out: Printer) -> anyhow::Result<()> {
    let disks = client.call_raw(&ListDisks {}).await?;
    let (disk, outcome, message) = match command {
        DiskCommand::Init(_) | DiskCommand::EraseShares(_) => {
            unreachable!("these run before a client is created")
        }
        DiskCommand::List => {
            let noted = disks.typed.iter().filter(|disk| !disk.cause.is_empty());
            let notes = Vec::from_iter(noted.map(|disk| format!("{}: {}", location(disk), disk.cause)));
            let table = Table::rows(&disks.typed, &COLUMNS);
            return out.in_units().report(&disks.json, "", &table, &lines(&notes));
        }
        DiskCommand::Drain { disk, no_wait } => {
            let (disk, vendor) = select(&disks.typed, disk)?;
            let started = client.call(&DrainDisk { vendor }).await?;
            if *no_wait && started.draining {
                (
                    disk,
                    "draining",
                    "is being drained. Keep it mounted until `ullage admin disk list` shows it as removed",
                )
            } else {
                wait_until_removed(client, disk).await?;
                (
                    disk,
                    "removed",
                    "is no longer part of the store. It is safe to unmount and pull it",
                )
            }
        }
        DiskCommand::Cancel { disk } => {
            let (disk, vendor) = select(&disks.typed, disk)?;
            ensure!(
                disk.draining,
                "disk {} is not being drained: its state is {}",
                location(disk),
                disk.state
            );
            let body = VendorPlanOptions::default();
            client.call(&CancelVendorPlan { vendor, body }).await?;
            (disk, "cancelled", "stays in the store")
        }
        DiskCommand::Forget { disk, force } => {
            let (disk, vendor) = select(&disks.typed, disk)?;
            ensure!(
                *force || disk.state != "online",
                "disk {} is working: remove it with `ullage admin disk drain {}`",
                location(disk),
                names::argument(vendor, &disk.name)
            );
            let body = VendorPlanOptions {
                forced: *force,
                for_ms: None,
            };
            client.call(&ForgetDisk { vendor, body }).await?;
            (
                disk,
                "removed",
                "is forgotten. Do not erase it until `ullage admin status` shows that its data has been rebuilt",
            )
        }
    };
    let facts =
        json!({"machine": disk.machine, "path": disk.path, "vendor": disk.vendor, "outcome": outcome});
    let text = lines(&[format!("Disk {} {message}.", location(disk))]);
    out.report(&facts, &text, &Table::default(), "")
}

fn location(disk: &Disk) -> String {
    format!("{}:{}", disk.machine, disk.path)
}

/// Returns the only disk that `word` names. The vendor's name or `id:NUMBER` distinguishes two disks of one path.
fn select<'a>(disks: &'a [Disk], word: &str) -> anyhow::Result<(&'a Disk, VendorId)> {
    let id = word
        .strip_prefix("id:")
        .and_then(|number| number.parse::<u64>().ok());
    let matches = |disk: &&Disk| match id {
        Some(_) => disk.vendor == id,
        None => [&location(disk), &disk.path, &disk.name]
            .iter()
            .any(|it| !it.is_empty() && Path::new(it) == Path::new(word)),
    };
    match Vec::from_iter(disks.iter().filter(matches))[..] {
        [] => bail!("there is no disk {word}: see `ullage admin disk list`"),
        [disk] => {
            let vendor = disk.vendor.with_context(|| {
                format!("the store has no disk at {}: if the path is not needed, remove it from the node's --disk", location(disk))
            })?;
            Ok((disk, VendorId(vendor)))
        }
        ref several => {
            let choices = several.iter().map(|disk| {
                let argument = disk
                    .vendor
                    .map(|vendor| names::argument(VendorId(vendor), &disk.name));
                format!(
                    "{} (on {}, {})",
                    argument.unwrap_or_else(|| location(disk)),
                    disk.machine,
                    disk.state
                )
            });
            bail!(
                "{word} matches several disks; specify one of: {}",
                Vec::from_iter(choices).join(", ")
            )
        }
    }
}

async fn wait_until_removed(client: &Client, initial: &Disk) -> anyhow::Result<()> {
    let name = location(initial);
    let mut progress = Progress::new(&format!("Draining {name}"), Measure::Bytes(Some(initial.used)));
    let mut moved = 0;
    loop {
        match client.call(&ListDisks {}).await {
            Ok(disks) => {
                let is_member = |disk: &&Disk| disk.vendor == initial.vendor && disk.state != "removed";
                let Some(disk) = disks.iter().find(is_member) else {
                    return Ok(());
                };
                ensure!(disk.draining, "the drain of {name} was cancelled");
                moved = initial.used.saturating_sub(disk.used);
                progress.set_position_with_note(moved, &disk.cause);
            }
            // This happens during an election, for example.
            Err(error) if is_server_error(&error) => {
                progress.set_position_with_note(moved, "status temporarily unavailable");
            }
            Err(error) => {
                return Err(error.context(format!("stopped waiting, but {name} is still draining; run the same command again to keep waiting")));
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

pub(super) const COLUMNS: [Column<Disk>; 8] = [
    ("MACHINE", |disk| disk.machine.cell()),
    ("PATH", |disk| disk.path.cell()),
    ("STATE", |disk| disk.state.cell()),
    ("SIZE", |disk| Cell::bytes(disk.capacity)),
    ("USED", |disk| Cell::bytes(disk.used)),
    ("ERRORS", |disk| disk.errors.cell()),
    ("SINCE LAST SCRUB s", |disk| {
        Cell::with_unit(disk.scrubbed_ago_s, Unit::Seconds)
    }),
    ("METADATA", |disk| disk.metadata_mirror.then_some("mirror").cell()),
];
