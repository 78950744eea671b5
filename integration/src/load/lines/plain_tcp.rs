//! Measures an emulated line with plain TCP and no Ullage, which calibrates the line and bounds the results.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use futures::future::try_join_all;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, Command};

use super::report::{percent, show_line};
use crate::cluster::{Host, Line, Network, Placement};

/// Each transfer has as many bytes as the line carries in this time.
const TRANSFER_SECONDS: u64 = 10;
const TIMEOUT: Duration = Duration::from_secs(120);
const BLOCK_BYTES: usize = 1 << 16;
/// Linux's default send buffer of 4 MiB limits a connection on a long, fast line. One is opened for each this many bytes in flight.
const BYTES_IN_FLIGHT_PER_CONNECTION: f64 = 2e6;

/// The heading of the table whose rows [`table_row`] returns.
pub const TABLE_HEADING: &str = "| Mbit/s to/from the vendor, round trip | connections | share of the downlink | \
    share of the uplink | bytes sent per byte read |\n|---|---|---|---|---|";

/// Measures both directions of a line, one after the other.
///
/// # Errors
/// If the line cannot be set up or a transfer fails.
pub async fn table_row(line: Line) -> anyhow::Result<String> {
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
    let sent = host.line_bytes()?.from_vendor as f64 / (up * connections) as f64;
    let downlink = try_join_all(listeners.iter().map(|listener| send_to(&host, listener, down))).await?;
    let [downlink, uplink] = [downlink, uplink].map(|times| {
        let longest = times.into_iter().max().unwrap_or_default();
        percent(TRANSFER_SECONDS as f64 / longest.as_secs_f64())
    });
    Ok(format!(
        "| {} | {connections} | {downlink} | {uplink} | {sent:.2} |",
        show_line(line)
    ))
}

/// Returns how long `host` takes to send `bytes` to `listener` over a new connection.
///
/// # Errors
/// If the transfer fails.
pub async fn send_from(host: &Host, listener: &TcpListener, bytes: u64) -> anyhow::Result<Duration> {
    let (_sender, stream) = connect(host, listener, &format!("head -c {bytes} /dev/zero >")).await?;
    let started = Instant::now();
    let received = drain(stream).await?;
    ensure!(received == bytes, "received {received} bytes instead of {bytes}");
    Ok(started.elapsed())
}

/// Returns how long `host` takes to receive `bytes` over a new connection to `listener`.
///
/// # Errors
/// If the transfer fails.
pub async fn send_to(host: &Host, listener: &TcpListener, bytes: u64) -> anyhow::Result<Duration> {
    let (_receiver, mut stream) = connect(host, listener, "cat >/dev/null <").await?;
    let started = Instant::now();
    let block = vec![0; BLOCK_BYTES];
    let mut left = usize::try_from(bytes)?;
    while left > 0 {
        let write = stream.write(&block[..left.min(BLOCK_BYTES)]);
        left -= tokio::time::timeout(TIMEOUT, write).await??;
    }
    stream.shutdown().await?;
    // The host closes its end when it has received everything.
    drain(stream).await?;
    Ok(started.elapsed())
}

/// Runs a shell command on `host` that ends in a redirection, to which a connection to `listener` is attached.
async fn connect(host: &Host, listener: &TcpListener, command: &str) -> anyhow::Result<(Child, TcpStream)> {
    let address = listener.local_addr()?;
    let script = format!("exec {command}/dev/tcp/{}/{}", address.ip(), address.port());
    let mut shell = Command::from(host.command(Path::new("bash")));
    let child = shell
        .args(["-c", &script])
        .kill_on_drop(true)
        .spawn()
        .context("start bash")?;
    let accepted = tokio::time::timeout(TIMEOUT, listener.accept()).await;
    Ok((child, accepted.context("the host did not connect")??.0))
}

async fn drain(mut stream: TcpStream) -> anyhow::Result<u64> {
    let (mut block, mut total) = (vec![0; BLOCK_BYTES], 0);
    loop {
        match tokio::time::timeout(TIMEOUT, stream.read(&mut block)).await?? {
            0 => return Ok(total),
            length => total += length as u64,
        }
    }
}
