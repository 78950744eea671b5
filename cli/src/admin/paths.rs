//! `ullage admin path`: the network paths from one gateway to the vendors.

use super::client::Client;
use super::names;
use super::print::{Cell, Printer, Table, ToCell as _};
use super::units::Unit;
use ullage_admin_api::gateway::ListPaths;

pub(super) async fn list(client: &Client, out: Printer) -> anyhow::Result<()> {
    let paths = client.call_raw(&ListPaths {}).await?;
    let names = names::of_vendors(client, out).await;
    let rows = Vec::from_iter(paths.typed.iter().map(|path| (path, names.get(&path.vendor))));
    let table = Table::rows(
        &rows,
        &[
            ("VENDOR", |(path, _)| path.vendor.cell()),
            ("SCORE", |(path, _)| path.score.cell()),
            ("RTT us", |(path, _)| {
                Cell::measured(path.rtt_us, Unit::Microseconds)
            }),
            ("HOPS", |(path, _)| path.hops.cell()),
            ("LATENCY us", |(path, _)| {
                Cell::measured(Some(path.latency_us), Unit::Microseconds)
            }),
            ("BYTES/s", |(path, _)| {
                Cell::measured(Some(path.bytes_per_second), Unit::BytesPerSecond)
            }),
            ("FAILURES", |(path, _)| Cell::ratio(Some(path.failure_rate))),
            ("IN FLIGHT", |(path, _)| path.in_flight.cell()),
            ("EXCLUDED", |(path, _)| path.discarded.cell()),
            ("NAME", |(_, name)| name.cell()),
        ],
    );
    out.table(&paths.json, &table)
}
