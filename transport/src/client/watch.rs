//! Drives one connection, and closes it when it is idle or dead.

use super::Target;
use super::pool::{ConnectionUsage, Pool};
use crate::activity::Activity;
use crate::link::SCHEDULING_DELAY;
use bytes::Bytes;
use futures::future::poll_fn;
use h2::client::Connection;
use h2::{Ping, PingPong};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, sleep, sleep_until};

/// An idle connection to a distant peer is kept this many times as long, because a new one costs three round
/// trips.
const DISTANT_IDLE_FACTOR: u32 = 10;
/// A new connection stops its first series of pings after this long. If the round trips are slow because thousands
/// of clients are connecting, more pings would only prolong the overload.
const FIRST_PINGS_MAX: Duration = Duration::from_millis(500);

/// Monitors a connection for idleness and for a dead peer.
pub(super) struct ConnectionMonitor {
    pub(super) usage: Arc<ConnectionUsage>,
    pub(super) activity: Arc<Activity>,
    pub(super) pings: Option<PingPong>,
    pub(super) idle: Duration,
    pub(super) keep_alive: Duration,
    /// When the last acknowledged ping was sent, and its round-trip time.
    pub(super) last_ping: Option<(Instant, Duration)>,
}

/// The reason for closing a connection.
enum CloseReason {
    Idle,
    Dead,
}

/// Drives `connection` until it fails, the peer is dead or `distrusted`, or the idle timeout expires.
pub(super) async fn drive<T>(
    connection: Connection<T, Bytes>,
    mut monitor: ConnectionMonitor,
    distrusted: impl Future<Output = ()>,
    pool: Weak<Pool>,
    target: Target,
) where
    T: AsyncRead + AsyncWrite + Unpin,
{
    let usage = monitor.usage.clone();
    let mut connection = std::pin::pin!(connection);
    let mut distrusted = std::pin::pin!(distrusted);
    let address = &target.address;
    let close_reason = tokio::select! {
        ended = connection.as_mut() => {
            match ended {
                Ok(()) => tracing::trace!(address, "connection closed"),
                Err(error) => tracing::debug!(address, %error, "connection failed"),
            }
            None
        }
        () = distrusted.as_mut() => {
            tracing::debug!(address, "the server's CA was retired; closing the connection");
            None
        }
        close_reason = monitor.close_reason() => Some(close_reason),
    };
    if let Some(pool) = pool.upgrade() {
        pool.retire(&target, &usage);
    }
    match close_reason {
        // Once removed from the pool, the connection closes after any calls that picked it at the last
        // moment. Keep monitoring it for those calls.
        Some(CloseReason::Idle) => {
            tokio::select! {
                _ = connection => {}
                () = distrusted => {}
                () = monitor.wait_until_dead() => tracing::debug!(address, "keep-alive timed out; closing the connection"),
            }
        }
        // Dropping the connection fails its calls.
        Some(CloseReason::Dead) => tracing::debug!(address, "keep-alive timed out; closing the connection"),
        None => {}
    }
}

impl ConnectionMonitor {
    async fn close_reason(&mut self) -> CloseReason {
        // The first pings measure the link even if no call lasts long enough for one.
        let opened = Instant::now();
        loop {
            if self.ping().await {
                return CloseReason::Dead;
            }
            if !self.activity.link.needs_more_pings() || opened.elapsed() >= FIRST_PINGS_MAX {
                break;
            }
        }
        loop {
            if self.usage.streams() == 0 {
                let idle_at = self.idle_at();
                tokio::select! {
                    () = self.usage.wait_for_stream() => self.let_short_call_finish().await,
                    () = sleep_until(idle_at) => {
                        if self.usage.streams() == 0 && self.idle_at() <= Instant::now() {
                            return CloseReason::Idle;
                        }
                    }
                }
            } else if self.ping_round().await {
                return CloseReason::Dead;
            }
        }
    }

    /// Delays the ping for a call on an idle local connection. A prompt response proves that the peer is alive,
    /// and a ping would double the packets of every periodic call.
    async fn let_short_call_finish(&self) {
        if self.activity.link.allowance().is_zero() {
            sleep(SCHEDULING_DELAY).await;
        }
    }

    async fn wait_until_dead(&mut self) {
        loop {
            if self.usage.streams() == 0 {
                self.usage.wait_for_stream().await;
            } else if self.ping_round().await {
                return;
            }
        }
    }

    /// Returns when the connection will be closed if no call uses it. Servers ping idle connections, so one
    /// that receives nothing is not kept warm.
    fn idle_at(&self) -> Instant {
        let ended = self.usage.ended_at();
        if !self.activity.link.is_distant() {
            return ended + self.idle;
        }
        let warm_until = ended + self.idle * DISTANT_IDLE_FACTOR;
        warm_until.min(self.activity.last_seen().max(ended) + self.idle)
    }

    /// Waits until a ping is due, or else sends one. Returns true if the peer is dead.
    async fn ping_round(&mut self) -> bool {
        if let Some((last, _)) = self.last_ping
            && last + self.keep_alive > Instant::now()
        {
            sleep_until(last + self.keep_alive).await;
            return false;
        }
        self.ping().await
    }

    /// Sends a ping and measures its round trip. Returns true if the peer is dead.
    async fn ping(&mut self) -> bool {
        let sent = Instant::now();
        let Some(pings) = &mut self.pings else {
            return std::future::pending().await;
        };
        let pong = async {
            pings.send_ping(Ping::opaque())?;
            poll_fn(|cx| pings.poll_pong(cx)).await
        };
        let result = tokio::select! {
            biased;
            result = pong => result,
            () = self.activity.ping_timeout(self.keep_alive) => return true,
        };
        if result.is_err() {
            // The connection has failed, and its own future will finish.
            return std::future::pending().await;
        }
        let (previous, latest) = (self.last_ping.map(|(_, took)| took), sent.elapsed());
        self.activity.link.record_pings(previous, latest);
        self.last_ping = Some((sent, latest));
        false
    }
}
