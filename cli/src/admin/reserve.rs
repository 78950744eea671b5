//! `ullage admin reserve`.

use super::client::Client;
use super::print::{Cell, Printer, Table, ToCell as _};
use crate::escape;
use clap::{Args, Subcommand};
use std::time::Duration;
use ullage_admin_api::reservations::{
    self as api, CreateReservation, ExtendReservation, Extension, GetReservation, ListReservationLimits,
    ListReservations, NewLimit, Reservation, ReservationLimit, ReservedSpace, ReturnReservation,
    SetReservationLimit,
};
use ullage_model::units::{format_bytes, parse_bytes, parse_duration};

/// Manage space reservations.
#[derive(Debug, Subcommand)]
pub(super) enum ReserveCommand {
    /// Reserve space on vendors for a user for a limited time.
    Create(NewReservation),
    /// List reservations, including those that ended within the last week. Users see only their own.
    List,
    /// Show a reservation: the space used and remaining, and how much each vendor has reserved.
    Show {
        /// The reservation's ID.
        reservation: String,
    },
    /// Extend a reservation. It cannot be shortened.
    Extend {
        /// The reservation's ID.
        reservation: String,
        /// The new duration, counted from now, such as 12h or 7d.
        #[arg(long = "for", value_name = "TIME", value_parser = parse_duration)]
        duration: Duration,
    },
    /// End a reservation early and free its unused space. Objects that were stored under it are kept.
    Return {
        /// The reservation's ID.
        reservation: String,
    },
    /// Show how much users may reserve for themselves; with a LIMIT, change it. The root keys can always reserve more for them.
    Limit {
        /// A size (2TiB), a share of the free space (25%), `none` for no limit, or `inherit` to remove an
        /// account's or user's own limit. Without --account and --user, this sets the store's default.
        limit: Option<String>,
        /// Set the limit that the users and roles of this account share [default: the store's default limit].
        #[arg(long, requires = "limit")]
        account: Option<String>,
        /// Set the limit of this user [default: the store's default limit].
        #[arg(long, requires = "limit", conflicts_with = "account")]
        user: Option<String>,
    },
}

/// Options of `ullage admin reserve create`.
#[derive(Debug, Args)]
pub(super) struct NewReservation {
    /// The amount of object data to reserve space for, such as 500GB or 2TiB, before replication.
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes)]
    size: u64,
    /// How long the reservation lasts, such as 12h or 7d.
    #[arg(long = "for", value_name = "TIME", value_parser = parse_duration)]
    duration: Duration,
    /// Storage class of the objects that will be stored [default: STANDARD].
    #[arg(long)]
    class: Option<String>,
    /// Maximum vendor price, in addition to the constraints of the class [default: only the class's limit].
    #[arg(long, value_name = "MILLIONTHS", value_parser = super::parse_price)]
    max_price: Option<u64>,
    /// The user for whom the space is reserved [default: you].
    #[arg(long)]
    user: Option<String>,
}

pub(super) async fn run(client: &Client, command: &ReserveCommand, out: Printer) -> anyhow::Result<()> {
    let out = out.in_units();
    let reservation = match command {
        ReserveCommand::List => return list(client, out).await,
        ReserveCommand::Limit { limit, account, user } => {
            let new = limit.clone().map(|limit| NewLimit {
                account: account.clone(),
                user: user.clone(),
                limit,
            });
            return limits(client, new, out).await;
        }
        ReserveCommand::Create(new) => {
            let body = api::NewReservation {
                bytes: new.size,
                seconds: new.duration.as_secs(),
                class: new.class.clone(),
                max_price: new.max_price,
                user: new.user.clone(),
            };
            client.call_raw(&CreateReservation { body }).await?
        }
        ReserveCommand::Show { reservation } => {
            let reservation = reservation.clone();
            client.call_raw(&GetReservation { reservation }).await?
        }
        ReserveCommand::Extend {
            reservation,
            duration,
        } => {
            let request = ExtendReservation {
                reservation: reservation.clone(),
                body: Extension {
                    seconds: duration.as_secs(),
                },
            };
            client.call_raw(&request).await?
        }
        ReserveCommand::Return { reservation } => {
            let reservation = reservation.clone();
            client.call_raw(&ReturnReservation { reservation }).await?
        }
    };
    let table = Table::rows::<ReservedSpace>(
        &reservation.typed.vendors,
        &[
            ("VENDOR", |it| it.vendor.cell()),
            ("NAME", |it| it.name.cell()),
            ("DEVICE CLASS", |it| it.device_class.cell()),
            ("RESERVED", |it| Cell::bytes(it.reserved)),
            ("LEASED", |it| Cell::bytes(it.leased)),
        ],
    );
    out.report(
        &reservation.json,
        &summary(command, &reservation.typed),
        &table,
        "",
    )
}

async fn list(client: &Client, out: Printer) -> anyhow::Result<()> {
    let reservations = client.call_raw(&ListReservations {}).await?;
    let table = Table::rows::<Reservation>(
        &reservations.typed,
        &[
            ("RESERVATION", |it| it.reservation.cell()),
            ("OWNER", |it| it.owner.cell()),
            ("STATE", |it| Cell::term("state", &it.state)),
            ("CLASS", |it| it.class.cell()),
            ("SIZE", |it| Cell::bytes(it.bytes)),
            ("USED", |it| Cell::bytes(it.used)),
            ("REMAINING", |it| Cell::bytes(it.left)),
            ("SHORTFALL", |it| Cell::bytes(it.short)),
            ("UNTIL", |it| it.until.cell()),
        ],
    );
    out.table(&reservations.json, &table)
}

/// Sets the `new` limit if there is one, and prints all limits.
async fn limits(client: &Client, new: Option<NewLimit>, out: Printer) -> anyhow::Result<()> {
    let limits = match new {
        None => client.call_raw(&ListReservationLimits {}).await?,
        Some(body) => client.call_raw(&SetReservationLimit { body }).await?,
    };
    let table = Table::rows::<ReservationLimit>(
        &limits.typed,
        &[
            ("SCOPE", |it| it.scope.cell()),
            ("NAME", |it| it.name.cell()),
            ("LIMIT", |it| it.limit.cell()),
        ],
    );
    out.table(&limits.json, &table)
}

/// Returns the text that is printed above the table of one reservation.
fn summary(command: &ReserveCommand, reservation: &Reservation) -> String {
    let name = escape::line(&reservation.reservation);
    let (owner, until) = (escape::line(&reservation.owner), escape::line(&reservation.until));
    let mut text = match reservation.state.as_str() {
        state @ ("expired" | "returned") => {
            format!("Reservation {name} for {owner} ended at {until} ({state})")
        }
        _ => format!("Reservation {name} for {owner} lasts until {until}"),
    };
    text.push_str(&format!(
        ": {} in class {}, {} used, {} left",
        format_bytes(reservation.bytes),
        escape::line(&reservation.class),
        format_bytes(reservation.used),
        format_bytes(reservation.left)
    ));
    if reservation.short > 0 {
        text.push_str(&format!(
            "\nIt is short by {}: a vendor is offline, leaving or full, and no other has free space. Add capacity or delete objects.",
            format_bytes(reservation.short)
        ));
    }
    if matches!(command, ReserveCommand::Create(_)) {
        text.push_str(&format!(
            "\nTo use it, send uploads with the header x-ullage-reservation: {name}"
        ));
    }
    text.push_str("\n\n");
    text
}
