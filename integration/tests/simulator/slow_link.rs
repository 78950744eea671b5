//! Limits the bandwidth of a slow vendor's network link. All of the vendor's connections share the link. The
//! driver sets its latency.
//!
//! Each read or write transfers a few kilobytes and reserves the time that they take on the link. The
//! connection then waits until that time has passed, behind the earlier reservations of other connections.
//! Meanwhile, data for the vendor queues in turmoil's buffer and delays the pings behind it, as it would in a
//! home router.

use crate::plan::SlowLink;
use parking_lot::Mutex;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep_until};
use ullage_transport::network::BoxStream;

/// The maximum size of one read or write.
const STEP_BYTES: usize = 8 << 10;
/// Each step is rounded up to a multiple of this size, to approximate the overhead of packet headers.
const UNIT_BYTES: usize = 256;
/// A shorter wait is carried over to the next step, so that small messages do not each cost a timer.
const MIN_WAIT: Duration = Duration::from_millis(5);

/// Both directions of a link.
#[derive(Clone, Debug)]
pub struct Shaper {
    down: Arc<Direction>,
    up: Arc<Direction>,
}

#[derive(Debug)]
struct Direction {
    bits_per_s: u64,
    /// The time at which all reserved bytes will have been transmitted.
    idle_at: Mutex<Instant>,
}

impl Shaper {
    /// Creates an idle link. Must be called on the vendor's host, whose clock it uses.
    pub fn new(link: SlowLink) -> Self {
        let direction = |bits_per_s| {
            let idle_at = Mutex::new(Instant::now());
            Arc::new(Direction { bits_per_s, idle_at })
        };
        Self {
            down: direction(link.to_vendor_bits_per_s),
            up: direction(link.from_vendor_bits_per_s),
        }
    }

    /// Wraps one of the vendor's connections so that it uses this link.
    pub fn shape(&self, stream: BoxStream) -> BoxStream {
        let pacer = |direction: &Arc<Direction>| Pacer {
            direction: Arc::clone(direction),
            wait: None,
        };
        Box::new(ShapedStream {
            stream,
            reads: pacer(&self.down),
            writes: pacer(&self.up),
        })
    }
}

/// One connection's use of one direction.
struct Pacer {
    direction: Arc<Direction>,
    wait: Option<Pin<Box<Sleep>>>,
}

impl Pacer {
    fn poll_turn(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if let Some(wait) = &mut self.wait {
            ready!(wait.as_mut().poll(context));
            self.wait = None;
        }
        Poll::Ready(())
    }

    fn reserve(&mut self, bytes: usize) {
        let (now, bytes) = (Instant::now(), bytes.next_multiple_of(UNIT_BYTES));
        let time = Duration::from_nanos(bytes as u64 * 8 * 1_000_000_000 / self.direction.bits_per_s);
        let mut idle_at = self.direction.idle_at.lock();
        *idle_at = now.max(*idle_at) + time;
        if *idle_at >= now + MIN_WAIT {
            self.wait = Some(Box::pin(sleep_until(*idle_at)));
        }
    }
}

struct ShapedStream {
    stream: BoxStream,
    reads: Pacer,
    writes: Pacer,
}

impl AsyncRead for ShapedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.reads.poll_turn(context));
        let limit = buffer.remaining().min(STEP_BYTES);
        let mut step = ReadBuf::new(buffer.initialize_unfilled_to(limit));
        ready!(Pin::new(&mut self.stream).poll_read(context, &mut step))?;
        let bytes = step.filled().len();
        buffer.advance(bytes);
        self.reads.reserve(bytes);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ShapedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.writes.poll_turn(context));
        let step = &bytes[..bytes.len().min(STEP_BYTES)];
        let written = ready!(Pin::new(&mut self.stream).poll_write(context, step))?;
        self.writes.reserve(written);
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[tokio::test(start_paused = true)]
async fn connections_share_the_rate_of_each_direction() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let shaper = Shaper::new(SlowLink {
        to_vendor_bits_per_s: 8_000_000,
        from_vendor_bits_per_s: 800_000,
        round_trip_ms: 0,
    });
    let connection = || shaper.shape(Box::new(tokio::io::join(tokio::io::repeat(1), tokio::io::sink())));
    let (mut one, mut other) = (connection(), connection());
    let (mut these, mut those) = (vec![0; 1_000_000], vec![0; 1_000_000]);

    let started = Instant::now();
    tokio::try_join!(one.read_exact(&mut these), other.read_exact(&mut those)).unwrap();
    assert_eq!(started.elapsed().as_secs_f64().round(), 2.0);
    tokio::try_join!(one.write_all(&these), other.write_all(&those)).unwrap();
    assert_eq!(started.elapsed().as_secs_f64().round(), 22.0);
}
