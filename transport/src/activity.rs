//! Monitors the liveness and speed of a connection below the TLS layer, where every packet is visible.
//!
//! A ping can wait for a long time behind bulk data, so a connection is considered alive as long as bytes
//! arrive or blocked writes make progress. A write that the kernel accepts immediately proves nothing. The
//! kernel of a frozen peer acknowledges data only until its receive buffer is full, which takes milliseconds
//! on a fast network.

use crate::drain_rate::DrainRate;
use crate::flow_control::FRAME_BYTES;
use crate::forward::forward_writes;
use crate::link::Link;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Instant;

/// The size of a data frame on a slow connection. The receiver sees nothing of a frame until it is complete.
const SLOW_FRAME_BYTES: usize = 16 * 1024;
/// A connection that carries this much per round trip is approaching the kernel's default limit of 4 MiB per
/// socket.
const WIDE_BYTES: u64 = 1024 * 1024;
/// How long a connection is considered wide (see [`Activity::is_wide`]) after it last carried that much.
const WIDE_TTL: Duration = Duration::from_secs(60);

/// Liveness and speed measurements of one connection.
#[derive(Debug)]
pub(crate) struct Activity {
    pub(crate) link: Arc<Link>,
    opened: Instant,
    /// The last sign of life, in microseconds after `opened`.
    alive_micros: AtomicU64,
    /// When bytes last arrived, in microseconds after `opened`. Unlike `alive_micros`, this ignores the
    /// progress of writes.
    received_micros: AtomicU64,
    is_fast: AtomicBool,
    /// Until when the connection is considered wide, in microseconds after `opened`.
    wide_until_micros: AtomicU64,
}

impl Activity {
    pub(crate) fn new(link: Arc<Link>) -> Arc<Self> {
        Arc::new(Self {
            link,
            opened: Instant::now(),
            alive_micros: AtomicU64::new(0),
            received_micros: AtomicU64::new(0),
            is_fast: AtomicBool::new(false),
            wide_until_micros: AtomicU64::new(0),
        })
    }

    /// Records that the TLS handshake, which began when the connection was opened, is complete.
    pub(crate) fn handshake_done(&self) {
        self.link.record_handshake(self.opened.elapsed());
    }

    fn touch(&self) {
        self.alive_micros
            .store(micros(self.opened.elapsed()).max(1), Relaxed);
    }

    fn record_received(&self) {
        self.touch();
        self.received_micros
            .store(self.alive_micros.load(Relaxed), Relaxed);
    }

    /// Records that the connection carried [`WIDE_BYTES`] in `elapsed`.
    fn record_burst(&self, elapsed: Duration) {
        if self.link.is_within_round_trip(elapsed) {
            let until = micros(self.opened.elapsed() + WIDE_TTL);
            self.wide_until_micros.store(until, Relaxed);
        }
    }

    /// Whether the bandwidth-delay product is so large that it takes several sockets to fill the link. This
    /// is not a property of the [`Link`], because a residential link is much faster in one direction than in
    /// the other.
    pub(crate) fn is_wide(&self) -> bool {
        let until = self.wide_until_micros.load(Relaxed);
        until > 0 && micros(self.opened.elapsed()) < until
    }

    /// Whether the peer has shown any sign of life.
    pub(crate) fn has_received(&self) -> bool {
        self.alive_micros.load(Relaxed) > 0
    }

    /// When the peer last showed a sign of life.
    pub(crate) fn last_seen(&self) -> Instant {
        self.opened + Duration::from_micros(self.alive_micros.load(Relaxed))
    }

    /// Whether the connection accepts writes quickly ([`DrainRate`]).
    pub(crate) fn is_fast(&self) -> bool {
        self.is_fast.load(Relaxed)
    }

    /// The largest data frame that should be sent now.
    pub(crate) fn frame_bytes(&self) -> usize {
        match self.is_fast() {
            true => FRAME_BYTES as usize,
            false => SLOW_FRAME_BYTES,
        }
    }

    /// Returns when the peer is considered dead, assuming that a ping sent just now gets no response.
    pub(crate) async fn ping_timeout(&self, keep_alive: Duration) {
        let pinged = Instant::now();
        loop {
            // Write progress extends the deadline half as long as received bytes do, because a frozen peer's
            // kernel causes it too.
            let received = self.opened + Duration::from_micros(self.received_micros.load(Relaxed));
            let waiting_since = pinged.max(received + keep_alive).max(self.last_seen());
            let deadline = waiting_since + keep_alive + self.link.allowance();
            if deadline <= Instant::now() {
                return;
            }
            tokio::time::sleep_until(deadline).await;
        }
    }

    /// Returns when the peer is considered dead, on a connection that is pinged after `keep_alive` of
    /// inactivity.
    pub(crate) async fn wait_until_dead(&self, keep_alive: Duration) {
        loop {
            let seen = self.last_seen();
            tokio::time::sleep_until(seen + keep_alive).await;
            if self.last_seen() == seen {
                // Measured from now: if this process was paused, the ping has only just been sent.
                tokio::time::sleep(keep_alive + self.link.allowance()).await;
                if self.last_seen() == seen {
                    return;
                }
            }
        }
    }
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

/// A connection that keeps its [`Activity`] up to date.
#[derive(Debug)]
pub(crate) struct ObservedStream<S> {
    stream: S,
    activity: Arc<Activity>,
    rate: DrainRate,
    /// Bytes in both directions since `counted_since`.
    counted: u64,
    counted_since: Instant,
}

impl<S> ObservedStream<S> {
    pub(crate) fn new(stream: S, activity: Arc<Activity>) -> Self {
        Self {
            stream,
            activity,
            rate: DrainRate::default(),
            counted: 0,
            counted_since: Instant::now(),
        }
    }

    fn count(&mut self, bytes: usize) {
        self.counted += bytes as u64;
        if self.counted >= WIDE_BYTES {
            let now = Instant::now();
            self.activity.record_burst(now - self.counted_since);
            (self.counted, self.counted_since) = (0, now);
        }
    }

    fn observe_write(&mut self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        match written {
            Poll::Pending => self.rate.blocked(),
            Poll::Ready(Ok(bytes)) => {
                if self.rate.wrote(bytes) {
                    self.activity.touch();
                }
                self.activity.is_fast.store(self.rate.is_fast(), Relaxed);
                self.count(bytes);
            }
            Poll::Ready(Err(_)) => {}
        }
        written
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ObservedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = into.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, into))?;
        self.activity.record_received();
        self.count(into.filled().len() - before);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ObservedStream<S> {
    forward_writes!(observe_write);
}

#[cfg(test)]
mod tests {
    use super::{Activity, Arc, Duration, Instant, Link, WIDE_TTL};

    const KEEP_ALIVE: Duration = Duration::from_secs(2);

    #[tokio::test(start_paused = true)]
    async fn write_progress_extends_ping_timeout_less_than_received_bytes() {
        let activity = Activity::new(Arc::default());
        tokio::time::advance(10 * KEEP_ALIVE).await;
        let started = Instant::now();
        activity.touch();
        activity.ping_timeout(KEEP_ALIVE).await;
        assert_eq!(started.elapsed().as_secs(), 2);
        activity.record_received();
        activity.ping_timeout(KEEP_ALIVE).await;
        assert_eq!(started.elapsed().as_secs(), 2 + 4);
    }

    #[tokio::test(start_paused = true)]
    async fn connection_stays_wide_until_ttl_after_burst() {
        let link = Link::default();
        link.record_handshake(Duration::from_millis(100));
        let activity = Activity::new(Arc::new(link));
        assert!(!activity.is_wide());
        activity.record_burst(Duration::from_millis(40));
        assert!(activity.is_wide());
        tokio::time::advance(WIDE_TTL).await;
        assert!(!activity.is_wide());
    }
}
