//! `ullage admin fat what-if`: estimates the effect of more data, different class constraints, or the removal
//! of vendors.

use super::classes::{PlacementConstraints, with_shown_default};
use super::client::Client;
use super::print::{self, Cell, Printer, Table, ToCell as _};
use crate::progress;
use clap::Args;
use ullage_admin_api::what_if::{EstimatedVendor, GetWhatIf};
use ullage_model::units::money;

#[derive(Debug, Args)]
#[command(mut_args(|flag| match flag.get_long() {
    None | Some("class" | "bytes" | "without" | "rate") => flag,
    Some(_) => with_shown_default(flag, "the class's setting"),
}))]
pub(super) struct WhatIf {
    /// The storage class to evaluate. With --copies or --data-shards, it may be a class that does not exist yet.
    #[arg(long, default_value = "STANDARD")]
    class: String,
    /// Estimate the placement and cost of this much additional data, such as 10TiB [default: none].
    #[arg(long, value_name = "SIZE")]
    bytes: Option<String>,
    /// Assume that these vendors are removed: a comma-separated list of names or numbers [default: none].
    #[arg(long, value_name = "VENDOR", value_delimiter = ',')]
    without: Vec<String>,
    /// Assume that the class has this many copies (replication factor).
    #[arg(long)]
    copies: Option<u32>,
    /// Assume that the class is erasure-coded with this many data shards.
    #[arg(long, value_name = "K", requires = "parity_shards", conflicts_with = "copies")]
    data_shards: Option<u32>,
    /// Assume that the class is erasure-coded with this many parity shards.
    #[arg(long, value_name = "M", requires = "data_shards", conflicts_with = "copies")]
    parity_shards: Option<u32>,
    /// Assume that the copies must be spread over this many zones.
    #[arg(long)]
    zones: Option<u32>,
    /// Assume that the copies must be stored on devices of this class.
    #[arg(long)]
    device_class: Option<String>,
    /// Assume this maximum vendor price.
    #[arg(long, value_name = "MILLIONTHS", value_parser = super::parse_price)]
    max_price: Option<u64>,
    #[command(flatten)]
    bounds: PlacementConstraints,
    /// The rate at which copies are moved, such as 50MB/s [default: the measured rate].
    #[arg(long)]
    rate: Option<String>,
}

pub(super) async fn run(client: &Client, options: &WhatIf, out: Printer) -> anyhow::Result<()> {
    let bounds = &options.bounds;
    let not_empty = |text: String| Some(text).filter(|text| !text.is_empty());
    let request = GetWhatIf {
        class: not_empty(options.class.clone()),
        bytes: options.bytes.clone().and_then(not_empty),
        without: not_empty(options.without.join(",")),
        rate: options.rate.clone().and_then(not_empty),
        copies: options.copies,
        data_shards: options.data_shards,
        parity_shards: options.parity_shards,
        zones: options.zones,
        max_price: options.max_price,
        device_class: options.device_class.clone().and_then(not_empty),
        regions: not_empty(bounds.regions.join(",")),
        max_latency_ms: bounds.max_latency,
        min_availability: bounds.min_availability,
        max_copies_per_owner: bounds.max_copies_per_owner,
    };
    let estimate = progress::during("Estimating", client.call_raw(&request)).await?;
    let summary = print::lines(&estimate.typed.summary) + "\n";
    out.in_units()
        .report(&estimate.json, &summary, &table(&estimate.typed.vendors), "")
}

fn table(vendors: &[EstimatedVendor]) -> Table {
    Table::rows(
        vendors,
        &[
            ("VENDOR", |vendor| vendor.name.cell()),
            ("REGION", |vendor| vendor.region.cell()),
            ("ZONE", |vendor| vendor.zone.cell()),
            ("PRICE", |vendor| vendor.price.cell()),
            ("WOULD STORE", |vendor| Cell::bytes(nonzero(vendor.room))),
            ("MONTHLY COST", |vendor| {
                nonzero(vendor.month_micro).map(money).cell()
            }),
            ("MOVED IN", |vendor| Cell::bytes(nonzero(vendor.moved))),
            ("WHY INELIGIBLE", |vendor| vendor.refused.cell()),
        ],
    )
}

fn nonzero(number: u64) -> Option<u64> {
    (number > 0).then_some(number)
}
