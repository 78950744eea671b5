//! `ullage admin confirm-date`.

use super::client::Client;
use super::print::{self, Printer, Table};
use clap::Args;
use ullage_admin_api::date::{ConfirmDate, DateConfirmation};
use ullage_s3_protocol::time::UnixMs;

#[derive(Debug, Args)]
pub(super) struct Confirm {
    /// Today's date from a calendar, such as 2027-01-31. Nothing changes if the server's clock shows another day.
    #[arg(value_name = "TODAY")]
    today: String,
    /// Also count the time for which the store was switched off towards the age of its objects.
    #[arg(long)]
    count_downtime: bool,
    /// Count the downtime without asking.
    #[arg(long, requires = "count_downtime")]
    yes: bool,
}

pub(super) async fn run(client: &Client, command: &Confirm, out: Printer) -> anyhow::Result<()> {
    if command.count_downtime && !command.yes {
        print::confirm(
            "Objects will count as being as old as their Last-Modified dates say, even if the clock was wrong when they were written. Lifecycle \
             rules will delete the overdue ones at once.",
        )?;
    }
    let body = DateConfirmation {
        today: command.today.clone(),
        count_downtime: command.count_downtime,
    };
    let confirmed = client.call_raw(&ConfirmDate { body }).await?;
    let text = format!(
        "Lifecycle rules now trust that it is {}.\n",
        UnixMs(confirmed.typed.time_ms).iso8601()
    );
    out.report(&confirmed.json, &text, &Table::default(), "")
}
