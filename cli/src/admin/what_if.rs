//! `ullage admin fat what-if`: what would come of more bytes, of other bounds, of vendors that leave.

use super::classes::Bounds;
use super::client::Client;
use super::print::{self, Table};
use crate::progress;
use clap::Args;
use serde_json::{Value, json};
use ullage_model::units::money;

#[derive(Debug, Args)]
pub(super) struct WhatIf {
    /// The class in question; one that is not there is supposed if --copies is given.
    #[arg(long, default_value = "STANDARD")]
    class: String,
    /// So much would be stored, like 10TiB: where would it lie, and what would it cost?
    #[arg(long, value_name = "SIZE")]
    bytes: Option<String>,
    /// These vendors would leave, by name or number, with commas between them.
    #[arg(long, value_name = "VENDOR", value_delimiter = ',')]
    without: Vec<String>,
    /// The class would have so many copies.
    #[arg(long)]
    copies: Option<u32>,
    /// Its copies would lie in so many zones.
    #[arg(long)]
    zones: Option<u32>,
    /// Its copies would lie on devices of this class.
    #[arg(long)]
    device_class: Option<String>,
    /// Its vendors would cost at most that.
    #[arg(long, value_name = "MILLIONTHS", value_parser = super::price)]
    max_price: Option<u64>,
    #[command(flatten)]
    bounds: Bounds,
    /// Bytes per second at which copies are moved, like 50MB [default: as measured].
    #[arg(long, value_name = "SIZE")]
    rate: Option<String>,
}

pub(super) async fn ask(client: &Client, asked: &WhatIf) -> anyhow::Result<Value> {
    let mut bounds = json!({});
    asked.bounds.add_to(&mut bounds);
    let without = asked.without.join(",");
    let regions = bounds["regions"].as_array().into_iter().flatten();
    let regions: Vec<&str> = regions.filter_map(Value::as_str).collect();
    let number = |value: Option<u64>| value.map(|value| value.to_string());
    let said = [
        ("class", Some(asked.class.clone())),
        ("bytes", asked.bytes.clone()),
        ("without", Some(without)),
        ("copies", number(asked.copies.map(u64::from))),
        ("zones", number(asked.zones.map(u64::from))),
        ("device_class", asked.device_class.clone()),
        ("max_price", number(asked.max_price)),
        ("regions", Some(regions.join(","))),
        ("max_latency_ms", number(bounds["max_latency_ms"].as_u64())),
        (
            "min_availability",
            bounds["min_availability"].as_str().map(str::to_owned),
        ),
        (
            "max_copies_per_owner",
            number(bounds["max_copies_per_owner"].as_u64()),
        ),
        ("rate", asked.rate.clone()),
    ];
    let said: Vec<(&str, &str)> = said
        .iter()
        .filter_map(|(name, value)| Some((*name, value.as_deref().filter(|value| !value.is_empty())?)))
        .collect();
    progress::during("Working it out", client.get("/v1/fat/what-if", &said)).await
}

/// Prints the sentences that stand above the table.
pub(super) fn introduce(answer: &Value) -> anyhow::Result<()> {
    let lines = answer["summary"].as_array().into_iter().flatten();
    let lines: String = lines
        .filter_map(Value::as_str)
        .map(|line| format!("{line}\n"))
        .collect();
    print::print(&format!("{lines}\n"))
}

/// A row per vendor.
pub(super) fn table(answer: &Value) -> Table {
    let bytes = |value: &Value| value.as_u64().filter(|bytes| *bytes > 0);
    let row = |vendor: &Value| {
        let cost = vendor["month_micro"].as_u64().filter(|micro| *micro > 0);
        json!({
            "name": vendor["name"], "region": vendor["region"], "zone": vendor["zone"], "price": vendor["price"],
            "room_bytes": bytes(&vendor["room"]), "cost": cost.map(money), "moved_bytes": bytes(&vendor["moved"]),
            "refused": vendor["refused"],
        })
    };
    let vendors = answer["vendors"].as_array().into_iter().flatten();
    Table::rows(
        &vendors.map(row).collect(),
        &[
            ("VENDOR", "/name"),
            ("REGION", "/region"),
            ("ZONE", "/zone"),
            ("PRICE", "/price"),
            ("WOULD HOLD", "/room_bytes"),
            ("COST A MONTH", "/cost"),
            ("MOVED THERE", "/moved_bytes"),
            ("WHY NOT", "/refused"),
        ],
    )
}
