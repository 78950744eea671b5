//! Measures an emulated link with plain TCP instead of Ullage. This calibrates the link and gives an upper
//! bound for the results.

use futures::future::try_join_all;
use tokio::net::TcpListener;
use ullage_integration::cluster::plain_tcp::{send_from, send_to};
use ullage_integration::cluster::{EmulatedLink, Network, Placement};

use super::report::{format_link, percent};

/// Each transfer is sized to take this long at the link's full rate.
const TRANSFER_SECONDS: u64 = 10;
/// Linux's default 4 MiB send buffer limits a connection on a fast, high-latency link, so one connection is
/// opened per this many bytes in flight.
const BYTES_IN_FLIGHT_PER_CONNECTION: f64 = 2e6;

/// The heading of the table whose rows [`table_row`] returns.
pub const TABLE_HEADING: &str = "| Mbit/s to/from the vendor, round trip | connections | share of the downlink | \
    share of the uplink | bytes sent per byte read |\n|---|---|---|---|---|";

/// Measures both directions of a link, one after the other.
pub async fn table_row(line: EmulatedLink) -> anyhow::Result<String> {
    let mut network = Network::new(Placement::Namespaces)?;
    let host = network.add_behind_router(Some(line), false)?;
    let in_flight = line.from_vendor_bits_per_s as f64 / 8.0 * line.round_trip.as_secs_f64();
    let mut listeners = Vec::new();
    while listeners.len() as f64 * BYTES_IN_FLIGHT_PER_CONNECTION <= in_flight {
        listeners.push(TcpListener::bind((network.own_address(), 0)).await?);
    }
    let connections = listeners.len() as u64;
    let bytes = |bits_per_s: u64| bits_per_s / 8 * TRANSFER_SECONDS / connections;
    let (up, down) = (
        bytes(line.from_vendor_bits_per_s),
        bytes(line.to_vendor_bits_per_s),
    );
    let uplink = try_join_all(listeners.iter().map(|listener| send_from(&host, listener, up))).await?;
    let sent = host.link_bytes()?.from_vendor as f64 / (up * connections) as f64;
    let downlink = try_join_all(listeners.iter().map(|listener| send_to(&host, listener, down))).await?;
    let [downlink, uplink] = [downlink, uplink].map(|times| {
        let longest = times.into_iter().max().unwrap_or_default();
        percent(TRANSFER_SECONDS as f64 / longest.as_secs_f64())
    });
    Ok(format!(
        "| {} | {connections} | {downlink} | {uplink} | {sent:.2} |",
        format_link(line)
    ))
}
