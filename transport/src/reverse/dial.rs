//! The vendor's side: a [`Listener`] that opens its connections itself, one per gateway and channel.
//!
//! The server that accepts them pings each idle connection, which keeps the NAT mapping alive and closes the
//! connection if the mapping or the public address has changed. A closed connection is reopened after a
//! random delay.
//!
//! A gateway that is removed from the list is not dialled again, but its connections stay open. It is
//! therefore harmless that a new leader's list is incomplete for a few seconds.

use super::preamble;
use crate::credentials::Credentials;
use crate::forward::forward_writes;
use crate::identity::Identity;
use crate::network::{BoxStream, Listener, Network};
use futures::future::BoxFuture;
use prometheus::IntGauge;
use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::panic::resume_unwind;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, sleep, timeout};
use ullage_protocol::backoff::Backoff;
use ullage_protocol::outbound::CONNECTIONS_PER_GATEWAY;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay before a new attempt. Jitter reduces it by up to half.
const BACKOFF: Backoff = Backoff {
    first: Duration::from_millis(100),
    max: Duration::from_secs(2),
};
/// A connection that lasted this long was accepted by the gateway: no handshake may take as long.
const STABLE_AFTER: Duration = Duration::from_secs(15);
/// A connection is replaced at this age, well before the gateway stops using it. The replacement presents the
/// current certificate. The gateway closes the old connection when its requests have finished.
const REPLACE_AFTER: Duration = Duration::from_secs(6 * 3600);
/// How often a connection is checked for its age and for a change of the vendor's ID.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Reported where the peer's address is not known, and as the local address.
const NO_ADDRESS: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

/// The dependencies of a [`Dialer`].
pub struct DialerParts {
    pub network: Arc<dyn Network>,
    /// The vendor's credentials, which contain its ID.
    pub credentials: Credentials,
    /// The addresses of the gateways' vendor ports.
    pub gateways: watch::Receiver<Vec<String>>,
    /// Returns random numbers, for jitter.
    pub random: Box<dyn Fn() -> u64 + Send + Sync>,
    /// Counts the open connections.
    pub open: IntGauge,
}

/// Maintains connections to the gateways until it is dropped. [`crate::server::serve`] serves requests on
/// them.
#[derive(derive_more::Debug)]
#[debug("Dialer {{ .. }}")]
pub struct Dialer {
    connections: mpsc::Receiver<(BoxStream, SocketAddr)>,
    task: JoinSet<()>,
}

impl Dialer {
    /// Starts dialling.
    #[must_use]
    pub fn start(parts: DialerParts) -> Self {
        let (new_connections, connections) = mpsc::channel(1);
        let mut task = JoinSet::new();
        task.spawn(follow_gateways(Arc::new(Dialing {
            parts,
            new_connections,
        })));
        Self { connections, task }
    }
}

impl Listener for Dialer {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(BoxStream, SocketAddr)>> {
        Box::pin(async move {
            let connection = self.connections.recv().await;
            if connection.is_none()
                && let Some(Err(error)) = self.task.join_next().await
            {
                propagate_panic(error);
            }
            connection.ok_or_else(|| io::Error::other("the task that connects to gateways has ended"))
        })
    }

    fn local_address(&self) -> io::Result<SocketAddr> {
        Ok(NO_ADDRESS)
    }
}

struct Dialing {
    parts: DialerParts,
    new_connections: mpsc::Sender<(BoxStream, SocketAddr)>,
}

/// Runs one task for each channel of each listed gateway.
async fn follow_gateways(dialing: Arc<Dialing>) {
    let mut gateways = dialing.parts.gateways.clone();
    let mut running = BTreeSet::new();
    let mut tasks = JoinSet::new();
    loop {
        let listed = gateways.borrow_and_update().clone();
        for address in listed {
            for channel in 0..CONNECTIONS_PER_GATEWAY {
                if running.insert((address.clone(), channel)) {
                    let (dialing, address) = (Arc::clone(&dialing), address.clone());
                    tasks.spawn(async move {
                        dialing.keep_connected(&address, channel).await;
                        (address, channel)
                    });
                }
            }
        }
        tokio::select! {
            biased;
            Some(ended) = tasks.join_next() => match ended {
                Ok(ended) => {
                    running.remove(&ended);
                }
                Err(error) => propagate_panic(error),
            },
            Ok(()) = gateways.changed() => {}
            else => return,
        }
    }
}

/// Passes a panic up towards the server's task, which is supervised.
fn propagate_panic(error: JoinError) {
    if let Ok(panic) = error.try_into_panic() {
        resume_unwind(panic);
    }
}

impl Dialing {
    /// Returns when there is no connection and `address` is no longer listed.
    async fn keep_connected(&self, address: &str, channel: u8) {
        let mut pause = BACKOFF.first;
        while self.is_listed(address) {
            let started = Instant::now();
            let presented = self.parts.credentials.current();
            let outcome = tokio::select! {
                biased;
                outcome = self.connect_and_wait(address, channel) => outcome,
                // The server keeps the old connection until its replacement has had time to open.
                () = self.parts.credentials.until_ca_added(&presented) => continue,
            };
            if outcome.is_ok() && started.elapsed() >= STABLE_AFTER {
                pause = BACKOFF.first;
            }
            let longer = BACKOFF.after(pause);
            // Logged once per outage and gateway, when the delay reaches its maximum.
            if channel == 0 && pause < BACKOFF.max && longer == BACKOFF.max {
                let error = outcome.err().map(|error| error.to_string());
                let error = error.as_deref().unwrap_or("the gateway closed the connection");
                tracing::warn!(
                    address,
                    error,
                    "cannot connect to a gateway's vendor port; retrying"
                );
            }
            let [jitter, ..] = (self.parts.random)().to_le_bytes();
            sleep(pause.saturating_sub(pause * u32::from(jitter) / 512)).await;
            pause = longer;
        }
    }

    fn is_listed(&self, address: &str) -> bool {
        let gateways = self.parts.gateways.borrow();
        gateways.iter().any(|listed| listed == address)
    }

    /// Opens one connection, and waits until it has closed or must be replaced.
    async fn connect_and_wait(&self, address: &str, channel: u8) -> io::Result<()> {
        let identity = self.parts.credentials.identity();
        let Some(Identity::Vendor(vendor)) = identity else {
            return Err(io::Error::other("this process has no vendor certificate"));
        };
        let connect = async {
            let mut stream = self.parts.network.connect(address).await?;
            stream.write_all(&preamble(vendor, channel)).await?;
            stream.flush().await?;
            Ok::<_, io::Error>(stream)
        };
        let stream = timeout(CONNECT_TIMEOUT, connect).await??;
        let (alive, closed) = oneshot::channel();
        self.parts.open.inc();
        let stream: BoxStream = Box::new(Tracked {
            stream,
            open: self.parts.open.clone(),
            _alive: alive,
        });
        let peer = address.parse().unwrap_or(NO_ADDRESS);
        let sent = self.new_connections.send((stream, peer)).await;
        sent.map_err(|_| io::Error::other("the server has stopped"))?;
        let replace_at = Instant::now() + REPLACE_AFTER;
        let outdated = async {
            while Instant::now() < replace_at && self.parts.credentials.identity() == identity {
                sleep(CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            _ = closed => tracing::debug!(address, channel, "connection to a gateway closed"),
            () = outdated => {}
        }
        Ok(())
    }
}

/// A connection that reports when it is dropped.
struct Tracked {
    stream: BoxStream,
    open: IntGauge,
    _alive: oneshot::Sender<()>,
}

impl Drop for Tracked {
    fn drop(&mut self) {
        self.open.dec();
    }
}

impl AsyncRead for Tracked {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, into)
    }
}

impl AsyncWrite for Tracked {
    forward_writes!();
}
