//! Checks the emulated link and the NAT router with plain TCP, because the other tests prove nothing if these
//! let too much through.

use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, Command};
use tokio::time::timeout;
use ullage_integration::cluster::plain_tcp::{send_from, send_to};
use ullage_integration::cluster::{EmulatedLink, Host, Network, Placement};
use ullage_integration::settle;

use super::is_skipped;

/// How long to wait before concluding that a packet was dropped.
const DROP_TIMEOUT: Duration = Duration::from_millis(500);

fn bash(host: &Host, script: &str) -> anyhow::Result<Child> {
    let mut command = Command::from(host.command(Path::new("bash")));
    command.args(["-c", script]).stdin(Stdio::null());
    Ok(command.kill_on_drop(true).spawn()?)
}

/// Makes `host` open a connection to `listener` and echo what it receives.
async fn echo_from(host: &Host, listener: &TcpListener) -> anyhow::Result<(Child, TcpStream)> {
    let address = listener.local_addr()?;
    let child = bash(
        host,
        &format!("exec cat <>/dev/tcp/{}/{} >&0", address.ip(), address.port()),
    )?;
    let (mut stream, _) = timeout(settle::deadline(), listener.accept()).await??;
    assert!(echoes(&mut stream, settle::deadline()).await?);
    Ok((child, stream))
}

/// Returns whether a byte is echoed within `limit`. A connection reset is an error.
async fn echoes(stream: &mut TcpStream, limit: Duration) -> anyhow::Result<bool> {
    stream.write_u8(1).await?;
    Ok(timeout(limit, stream.read_u8()).await.ok().transpose()?.is_some())
}

#[tokio::test]
async fn link_limits_each_direction_delays_packets_and_counts_bytes() -> anyhow::Result<()> {
    if is_skipped("link_limits_each_direction_delays_packets_and_counts_bytes") {
        return Ok(());
    }
    let mut network = Network::new(Placement::Namespaces)?;
    let line = EmulatedLink::mbit(16, 4, 40);
    let host = network.add_behind_router(Some(line), false)?;
    let listener = TcpListener::bind((network.own_address(), 0)).await?;

    let (_echo, mut stream) = echo_from(&host, &listener).await?;
    let started = Instant::now();
    assert!(echoes(&mut stream, settle::deadline()).await?);
    assert!(started.elapsed() >= line.round_trip);

    // Each transfer takes a second at the link's rate.
    let started = Instant::now();
    send_from(&host, &listener, 500_000).await?;
    assert!(started.elapsed() >= Duration::from_secs(1));
    assert!(send_to(&host, &listener, 2_000_000).await? >= Duration::from_secs(1));
    let bytes = host.link_bytes()?;
    assert!((500_000..1_000_000).contains(&bytes.from_vendor), "{bytes:?}");
    assert!((2_000_000..4_000_000).contains(&bytes.to_vendor), "{bytes:?}");
    Ok(())
}

#[tokio::test]
async fn router_masquerades_drops_inbound_connections_and_forgets_mappings() -> anyhow::Result<()> {
    if is_skipped("router_masquerades_drops_inbound_connections_and_forgets_mappings") {
        return Ok(());
    }
    let mut network = Network::new(Placement::Namespaces)?;
    let (host, outsider) = (network.add_behind_router(None, true)?, network.add(0)?);
    let nat = host.nat()?;
    let listener = TcpListener::bind((network.own_address(), 0)).await?;

    // Nothing listens, so a packet that got through would be refused at once, and bash would exit.
    for address in [host.ip, nat.public_address()] {
        let mut attempt = bash(&outsider, &format!(": </dev/tcp/{address}/9320"))?;
        assert!(
            timeout(DROP_TIMEOUT, attempt.wait()).await.is_err(),
            "{address} responded"
        );
    }

    let (_echo, mut stream) = echo_from(&host, &listener).await?;
    assert_eq!(stream.peer_addr()?.ip(), nat.public_address());
    nat.expire_mappings()?;
    assert!(!echoes(&mut stream, DROP_TIMEOUT).await?);

    let (_echo, mut stream) = echo_from(&host, &listener).await?;
    let address = network.unused_address()?;
    nat.change_public_address(address)?;
    assert!(!echoes(&mut stream, DROP_TIMEOUT).await?);
    let (_echo, mut stream) = echo_from(&host, &listener).await?;
    assert_eq!(stream.peer_addr()?.ip(), address);

    nat.set_idle_timeout(Duration::from_secs(2))?;
    stream.write_u8(1).await?;
    tokio::time::sleep(Duration::from_secs(4)).await;
    // The echo of the byte sent before the pause may have arrived. Nothing sent after the pause is echoed.
    let _ = timeout(DROP_TIMEOUT, stream.read_u8()).await;
    assert!(!echoes(&mut stream, DROP_TIMEOUT).await?);
    Ok(())
}
