//! `ullage admin repair`, `ullage admin rebalance` and `ullage admin conversion`.

use super::client::{Client, Raw};
use super::print::{Printer, Table};
use clap::Subcommand;
use ullage_admin_api::moves::{
    GetConversion, GetRebalance, GetRepair, MoveChange, MoveControl, SetConversion, SetRebalance, SetRepair,
};
use ullage_model::units::format_bytes;

#[derive(Debug, Subcommand)]
pub(super) enum ControlCommand {
    /// Show whether these moves are paused or limited, and their progress.
    Status,
    /// Stop starting these moves until `resume`. Moves that are in flight still finish.
    Pause,
    /// Resume these moves. A rate limit stays in effect.
    Resume,
    /// Limit the rate of these moves in the whole cluster.
    Limit {
        /// A rate such as 50MiB/s or 400Mbit/s, or `none` to remove the limit.
        rate: String,
    },
}

impl ControlCommand {
    /// Returns `None` if the command changes nothing.
    fn change(&self) -> Option<MoveChange> {
        let (paused, limit) = match self {
            Self::Status => return None,
            Self::Pause => (Some(true), None),
            Self::Resume => (Some(false), None),
            Self::Limit { rate } => (None, Some(rate.clone())),
        };
        Some(MoveChange { paused, limit })
    }
}

pub(super) async fn repair(client: &Client, command: &ControlCommand, out: Printer) -> anyhow::Result<()> {
    let state = match command.change() {
        Some(body) => client.call_raw(&SetRepair { body }).await?,
        None => client.call_raw(&GetRepair {}).await?,
    };
    let warning = "Drains wait, and no lost copy is rebuilt, even for a chunk that has only one copy left.";
    show("Repair", warning, &state.typed.control, &state, out)
}

pub(super) async fn rebalance(client: &Client, command: &ControlCommand, out: Printer) -> anyhow::Result<()> {
    let state = match command.change() {
        Some(body) => client.call_raw(&SetRebalance { body }).await?,
        None => client.call_raw(&GetRebalance {}).await?,
    };
    let note = "Repair, drains and offloading are not affected.";
    show("Rebalancing", note, &state.typed.control, &state, out)
}

pub(super) async fn conversion(
    client: &Client,
    command: &ControlCommand,
    out: Printer,
) -> anyhow::Result<()> {
    let state = match command.change() {
        Some(body) => client.call_raw(&SetConversion { body }).await?,
        None => client.call_raw(&GetConversion {}).await?,
    };
    let note = "Chunks keep their present layout, and are still repaired.";
    show("Conversion", note, &state.typed.control, &state, out)
}

/// `while_paused` states the consequence of a pause.
fn show<T>(
    name: &str,
    while_paused: &str,
    control: &MoveControl,
    state: &Raw<T>,
    out: Printer,
) -> anyhow::Result<()> {
    let limit = match control.limit_bytes_per_second {
        Some(rate) => format!("a limit of {}/s", format_bytes(rate)),
        None => "no rate limit".to_owned(),
    };
    let summary = if control.paused {
        format!("{name} is paused, and will resume with {limit}. {while_paused}\n\n")
    } else {
        format!("{name} is enabled, with {limit}.\n\n")
    };
    out.report(&state.json, &summary, &Table::facts(&state.json), "")
}
