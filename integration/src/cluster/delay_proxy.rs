//! A proxy that adds latency to the path to a vendor. The vendor advertises the proxy's address, and the
//! proxy forwards TCP connections and UDP datagrams with a fixed delay in each direction.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

/// Maximum size of a forwarded datagram, in bytes.
const DATAGRAM_BYTES: usize = 2048;
/// Maximum number of buffers in flight in each direction of a connection.
const MAX_BUFFERS: usize = 256;
/// Maximum size of one such buffer, in bytes.
const BUFFER_BYTES: usize = 64 * 1024;

/// Listens at `at` and forwards to `to`, adding `delay` in each direction. Dropping it stops the proxy.
pub(super) struct DelayProxy(#[expect(dead_code, reason = "dropping the set aborts the tasks")] JoinSet<()>);

impl DelayProxy {
    pub(super) async fn open(at: SocketAddr, to: SocketAddr, delay: Duration) -> anyhow::Result<Self> {
        let listener = TcpListener::bind(at)
            .await
            .context("bind the delay proxy's TCP listener")?;
        let datagrams = UdpSocket::bind(at)
            .await
            .context("bind the delay proxy's UDP socket")?;
        let mut tasks = JoinSet::new();
        tasks.spawn(forward_connections(listener, to, delay));
        tasks.spawn(forward_datagrams(Arc::new(datagrams), to, delay));
        Ok(Self(tasks))
    }
}

async fn forward_connections(listener: TcpListener, to: SocketAddr, delay: Duration) {
    let mut open = JoinSet::new();
    while let Ok((near, _)) = listener.accept().await {
        open.spawn(async move {
            let Ok(far) = TcpStream::connect(to).await else {
                return;
            };
            let ((from_near, to_near), (from_far, to_far)) = (near.into_split(), far.into_split());
            tokio::join!(
                forward_with_delay(from_near, to_far, delay),
                forward_with_delay(from_far, to_near, delay)
            );
        });
        while open.try_join_next().is_some() {}
    }
}

/// Forwards one direction of a connection, delivering each buffer `delay` after it was read.
async fn forward_with_delay(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, delay: Duration) {
    let (sender, mut parts) = mpsc::channel::<(Instant, Vec<u8>)>(MAX_BUFFERS);
    let read = async move {
        loop {
            let mut part = vec![0; BUFFER_BYTES];
            let Ok(length @ 1..) = from.read(&mut part).await else {
                return;
            };
            part.truncate(length);
            if sender.send((Instant::now() + delay, part)).await.is_err() {
                return;
            }
        }
    };
    let write = async move {
        while let Some((due, part)) = parts.recv().await {
            sleep_until(due).await;
            if to.write_all(&part).await.is_err() {
                return;
            }
        }
    };
    tokio::join!(read, write);
}

/// Forwards datagrams. Each sender gets its own socket to the vendor, so that responses can be routed back to
/// it.
async fn forward_datagrams(near: Arc<UdpSocket>, to: SocketAddr, delay: Duration) {
    let mut senders: HashMap<SocketAddr, Arc<UdpSocket>> = HashMap::new();
    let mut response_tasks = JoinSet::new();
    let mut datagram = [0; DATAGRAM_BYTES];
    loop {
        let Ok((length, sender)) = near.recv_from(&mut datagram).await else {
            continue;
        };
        let far = match senders.get(&sender) {
            Some(far) => Arc::clone(far),
            None => {
                let Ok(far) = UdpSocket::bind((near_ip(&near), 0)).await.map(Arc::new) else {
                    continue;
                };
                senders.insert(sender, Arc::clone(&far));
                response_tasks.spawn(forward_responses(
                    Arc::clone(&far),
                    Arc::clone(&near),
                    sender,
                    delay,
                ));
                far
            }
        };
        let part = datagram[..length].to_vec();
        tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            // Ignore errors, because UDP may lose any datagram.
            let _ = far.send_to(&part, to).await;
        });
    }
}

async fn forward_responses(far: Arc<UdpSocket>, near: Arc<UdpSocket>, sender: SocketAddr, delay: Duration) {
    let mut datagram = [0; DATAGRAM_BYTES];
    loop {
        let Ok((length, _)) = far.recv_from(&mut datagram).await else {
            continue;
        };
        let (near, part) = (Arc::clone(&near), datagram[..length].to_vec());
        tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            let _ = near.send_to(&part, sender).await;
        });
    }
}

fn near_ip(near: &UdpSocket) -> std::net::IpAddr {
    let address = near.local_addr().map(|address| address.ip());
    address.unwrap_or(std::net::Ipv4Addr::LOCALHOST.into())
}
