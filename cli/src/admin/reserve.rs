//! `ullage admin reserve`.

use super::client::Client;
use super::print::Table;
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use std::time::Duration;
use ullage_model::units::{in_words, parse_bytes, parse_time};

/// What is done with reservations.
#[derive(Debug, Subcommand)]
pub(super) enum ReserveCommand {
    /// Have vendors keep room for a user until a time.
    Create(NewReservation),
    /// All reservations, those that ended within the last week too. Users see their own.
    List,
    /// One reservation: what is used, what is left, and which vendors keep how much.
    Show {
        /// Its id.
        reservation: String,
    },
    /// Move its end; never to an earlier time.
    Extend {
        /// Its id.
        reservation: String,
        /// How long it lasts from now on, such as 12h or 7d.
        #[arg(long = "for", value_name = "TIME", value_parser = parse_time)]
        life: Duration,
    },
    /// Return it: what is left of it is free for everybody. What was stored under it stays.
    Return {
        /// Its id.
        reservation: String,
    },
    /// Show how much users may reserve for themselves; with a LIMIT, change it. The root keys can always reserve more for them.
    Limit {
        /// A size (2TiB), a share of the free space (25%), `none` for no limit, or `inherit` to remove the own limit of an
        /// account or user. Without --account and --user, this sets the store's default.
        limit: Option<String>,
        /// Set the limit that the users and roles of this account share.
        #[arg(long, requires = "limit")]
        account: Option<String>,
        /// Set the limit of this user.
        #[arg(long, requires = "limit", conflicts_with = "account")]
        user: Option<String>,
    },
}

/// A reservation to be made.
#[derive(Debug, Args)]
pub(super) struct NewReservation {
    /// How much is to be stored, such as 500GB or 2TiB: bytes of objects, whatever their copies take.
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes)]
    size: u64,
    /// How long it lasts, such as 12h or 7d.
    #[arg(long = "for", value_name = "TIME", value_parser = parse_time)]
    life: Duration,
    /// Storage class of what will be stored [default: STANDARD].
    #[arg(long)]
    class: Option<String>,
    /// Greatest price of a vendor, beside what the class says.
    #[arg(long, value_name = "MILLIONTHS", value_parser = super::price)]
    max_price: Option<u64>,
    /// Name of the user who will store [default: you].
    #[arg(long)]
    user: Option<String>,
}

pub(super) async fn ask(client: &Client, command: &ReserveCommand) -> anyhow::Result<Value> {
    let path = |reservation: &str| format!("/v1/reservations/{reservation}");
    match command {
        ReserveCommand::Create(new) => {
            let body = json!({
                "bytes": new.size,
                "seconds": new.life.as_secs(),
                "class": new.class,
                "max_price": new.max_price,
                "user": new.user,
            });
            client.post("/v1/reservations", &body).await
        }
        ReserveCommand::Limit { limit: None, .. } => client.get("/v1/reservation-limits", &[]).await,
        ReserveCommand::Limit { limit, account, user } => {
            let body = json!({ "limit": limit, "account": account, "user": user });
            client.put("/v1/reservation-limits", &body).await
        }
        ReserveCommand::List => client.get("/v1/reservations", &[]).await,
        ReserveCommand::Show { reservation } => client.get(&path(reservation), &[]).await,
        ReserveCommand::Extend { reservation, life } => {
            let body = json!({ "seconds": life.as_secs() });
            client.put(&path(reservation), &body).await
        }
        ReserveCommand::Return { reservation } => client.delete(&path(reservation)).await,
    }
}

/// What stands above the table, for one reservation.
pub(super) fn summary(command: &ReserveCommand, answer: &Value) -> Option<String> {
    if matches!(command, ReserveCommand::List | ReserveCommand::Limit { .. }) {
        return None;
    }
    let text = |field: &str| answer[field].as_str().unwrap_or_default();
    let bytes = |field: &str| in_words(answer[field].as_u64().unwrap_or(0));
    let (name, until) = (text("reservation"), text("until"));
    let mut words = match text("state") {
        "expired" | "returned" => format!("{name} of {} ended at {until} ({})", text("owner"), text("state")),
        _ => format!("{name} of {} lasts until {until}", text("owner")),
    };
    words.push_str(&format!(
        ": {} in class {}, {} used, {} left",
        bytes("bytes"),
        text("class"),
        bytes("used"),
        bytes("left")
    ));
    if answer["short"].as_u64().unwrap_or(0) > 0 {
        words.push_str(&format!(
            "\nIt is short by {}: a vendor is offline, leaving or full, and no other has free space. Add capacity or delete objects.",
            bytes("short")
        ));
    }
    if matches!(command, ReserveCommand::Create(_)) {
        words.push_str(&format!(
            "\nStore under it with the header x-ullage-reservation: {name}"
        ));
    }
    words.push_str("\n\n");
    Some(words)
}

/// The table for what a command was answered.
pub(super) fn table(command: &ReserveCommand, answer: &Value) -> Table {
    match command {
        ReserveCommand::List => Table::rows(
            answer,
            &[
                ("RESERVATION", "/reservation"),
                ("OWNER", "/owner"),
                ("STATE", "/state"),
                ("CLASS", "/class"),
                ("SIZE", "/bytes"),
                ("USED", "/used"),
                ("LEFT", "/left"),
                ("SHORT", "/short"),
                ("UNTIL", "/until"),
            ],
        ),
        ReserveCommand::Limit { .. } => Table::rows(
            answer,
            &[("SCOPE", "/scope"), ("NAME", "/name"), ("LIMIT", "/limit")],
        ),
        _ => Table::rows(
            &answer["vendors"],
            &[
                ("VENDOR", "/vendor"),
                ("NAME", "/name"),
                ("DEVICE CLASS", "/device_class"),
                ("RESERVED", "/reserved"),
                ("LEASED", "/leased"),
            ],
        ),
    }
}
