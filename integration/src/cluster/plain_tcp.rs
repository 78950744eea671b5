//! Transfers between a host and the test process over plain TCP, which measure an emulated link without
//! Ullage.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, Command};

use super::Host;

const TIMEOUT: Duration = Duration::from_secs(120);
const BLOCK_BYTES: usize = 1 << 16;

/// Returns how long `host` takes to send `bytes` to `listener` over a new connection.
///
/// # Errors
/// If the transfer fails.
pub async fn send_from(host: &Host, listener: &TcpListener, bytes: u64) -> anyhow::Result<Duration> {
    let (_sender, stream) = connect(host, listener, &format!("head -c {bytes} /dev/zero >")).await?;
    let started = Instant::now();
    let received = drain(stream).await?;
    ensure!(received == bytes, "received {received} bytes, expected {bytes}");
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

/// Runs a shell command on `host`. The command must end in a redirection operator, which is attached to a
/// connection to `listener`.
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
