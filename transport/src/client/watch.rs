//! Keeps one connection going, and ends it when it is idle or dead.

use super::Target;
use super::pool::{Pool, Usage};
use crate::activity::Activity;
use bytes::Bytes;
use futures::future::poll_fn;
use h2::client::Connection;
use h2::{Ping, PingPong};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, sleep_until};

/// An idle connection to a distant peer is kept this many times as long, because a new one costs three round trips.
const DISTANT_IDLE_FACTOR: u32 = 10;

/// What a connection is watched by.
pub(super) struct Watch {
    pub(super) usage: Arc<Usage>,
    pub(super) activity: Arc<Activity>,
    pub(super) pings: Option<PingPong>,
    pub(super) idle: Duration,
    pub(super) keep_alive: Duration,
    /// When the last answered ping was sent, and its round trip.
    pub(super) last_ping: Option<(Instant, Duration)>,
}

/// Why a watched connection ends.
enum Verdict {
    Idle,
    Dead,
}

/// Keeps `connection` going until it breaks, dies, or is idle for long.
pub(super) async fn drive<T>(
    connection: Connection<T, Bytes>,
    mut watch: Watch,
    pool: Weak<Pool>,
    target: Target,
) where
    T: AsyncRead + AsyncWrite + Unpin,
{
    let usage = watch.usage.clone();
    let mut connection = std::pin::pin!(connection);
    let address = &target.address;
    let verdict = tokio::select! {
        ended = connection.as_mut() => {
            match ended {
                Ok(()) => tracing::trace!(address, "a connection is closed"),
                Err(error) => tracing::debug!(address, %error, "a connection broke"),
            }
            None
        }
        verdict = watch.verdict() => Some(verdict),
    };
    if let Some(pool) = pool.upgrade() {
        pool.retire(&target, &usage);
    }
    match verdict {
        // Without its entry in the pool it ends by itself, after the calls that found it in the last moment;
        // those are watched too.
        Some(Verdict::Idle) => {
            tokio::select! {
                _ = connection => {}
                () = watch.death() => tracing::debug!(address, "a connection is dead"),
            }
        }
        // Its calls fail with it.
        Some(Verdict::Dead) => tracing::debug!(address, "a connection is dead"),
        None => {}
    }
}

impl Watch {
    async fn verdict(&mut self) -> Verdict {
        // The first pings measure the link even if no call lasts long enough for one.
        loop {
            if self.ping().await {
                return Verdict::Dead;
            }
            if !self.activity.link.needs_more_pings() {
                break;
            }
        }
        loop {
            if self.usage.streams() == 0 {
                let idle_at = self.idle_at();
                tokio::select! {
                    () = self.usage.begins() => {}
                    () = sleep_until(idle_at) => {
                        if self.usage.streams() == 0 && self.idle_at() <= Instant::now() {
                            return Verdict::Idle;
                        }
                    }
                }
            } else if self.ping_round().await {
                return Verdict::Dead;
            }
        }
    }

    async fn death(&mut self) {
        loop {
            if self.usage.streams() == 0 {
                self.usage.begins().await;
            } else if self.ping_round().await {
                return;
            }
        }
    }

    /// When the connection is closed if no call uses it. Servers ping idle connections, so a silent one is not kept warm.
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
        let answered = tokio::select! {
            biased;
            answered = pong => answered,
            () = self.activity.unanswered(self.keep_alive) => return true,
        };
        if answered.is_err() {
            // The connection has failed, and ends by itself.
            return std::future::pending().await;
        }
        let (previous, latest) = (self.last_ping.map(|(_, took)| took), sent.elapsed());
        self.activity.link.record_pings(previous, latest);
        self.last_ping = Some((sent, latest));
        false
    }
}
