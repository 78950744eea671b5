//! `ullage admin deletion-delay`.

use super::client::Client;
use super::print::{self, Cell, Printer, Table, ToCell as _};
use super::units::{Unit, duration_ms};
use clap::Subcommand;
use ullage_admin_api::deletion_delay::{DeletedData, GetDeletionDelay, NewDeletionDelay, SetDeletionDelay};
use ullage_s3_protocol::time::UnixMs;

#[derive(Debug, Subcommand)]
pub(super) enum DelayCommand {
    /// Show the delay, how far back deleted data is complete, and the space that it occupies.
    Show,
    /// Set the delay. A shorter delay permanently erases the data that was deleted longer ago.
    Set {
        /// A duration of up to 30 days, such as 24h or 7d. With 0, deleted data is erased at once.
        #[arg(value_name = "DURATION", value_parser = duration_ms)]
        delay_ms: u64,
        /// Shorten the delay without asking.
        #[arg(long)]
        yes: bool,
    },
}

pub(super) async fn run(client: &Client, command: &DelayCommand, out: Printer) -> anyhow::Result<()> {
    let delay = match *command {
        DelayCommand::Show => client.call_raw(&GetDeletionDelay {}).await?,
        DelayCommand::Set { delay_ms, yes } => {
            let current_ms = client.call(&GetDeletionDelay {}).await?.total.delay_ms;
            let [current, new] = [current_ms, delay_ms].map(|ms| Unit::Milliseconds.format(ms));
            if delay_ms < current_ms && !yes {
                print::confirm(&format!(
                    "Shortening the deletion delay from {current} to {new} permanently erases the data that was deleted more than {new} ago."
                ))?;
            }
            let body = NewDeletionDelay { delay_ms };
            let changed = client.call_raw(&SetDeletionDelay { body }).await?;
            eprintln!("Changed the deletion delay from {current} to {new}.");
            changed
        }
    };
    let mut table = table(&delay.typed.total);
    for vendor in &delay.typed.vendors {
        table.push(vec![
            format!("retained on {}", vendor.name).cell(),
            Cell::bytes(vendor.retained_bytes),
        ]);
    }
    out.table(&delay.json, &table)
}

pub(super) fn table(deleted: &DeletedData) -> Table {
    let mut table = Table::default();
    let delay = match deleted.delay_ms {
        0 => "none: deleted data is erased at once".to_owned(),
        delay_ms => Unit::Milliseconds.format(delay_ms),
    };
    table.push(vec!["deletion delay".cell(), delay.cell()]);
    if let Some(since_ms) = deleted.complete_since_ms {
        let since = match since_ms {
            0 => "the store was created".to_owned(),
            _ => UnixMs(since_ms).iso8601(),
        };
        table.push(vec!["complete since".cell(), since.cell()]);
    }
    table.push(vec!["retained".cell(), Cell::bytes(deleted.retained_bytes)]);
    table
}
