//! Flow control for the link between this gateway and each vendor, separately for each direction.
//!
//! Transfers to one vendor share its link, so the duration of one transfer says little: eight transfers on a
//! healthy link each take eight times as long as one. This module therefore measures the link as a whole, as
//! the bytes that all transfers moved divided by the time during which the link had work. It admits transfers
//! while less than [`BUFFERED`] plus one round trip of that rate is in flight. The others wait here, ordered
//! by priority and then by arrival, where waiting costs the vendor nothing and the caller can still choose
//! another vendor.
//!
//! A link that has not been measured starts with [`LIMIT_MIN`] bytes. While the limit is what holds a link
//! back, the measured rate is one limit per round trip, so the limit grows by a large factor with every round
//! trip.

#[cfg(test)]
mod tests;

use crate::cluster::paths::Direction;
use crate::environment::Clock;
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::oneshot;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::ids::VendorId;

/// How much work a link may have in flight beyond its bandwidth-delay product.
pub const BUFFERED: Duration = Duration::from_secs(2);
/// The same for reads. They have no fsync to wait for, and a read that is still queued can move to another
/// copy.
const BUFFERED_READS: Duration = Duration::from_secs(1);
/// The limit of bytes in flight on a link that is very slow or has not been measured.
pub const LIMIT_MIN: u64 = 256 * 1024;
/// A link that moves fewer bytes per second than this, over all of its transfers, counts as stalled.
pub const RATE_MIN: u32 = 8 * 1024;
/// The bytes per second that are assumed for a link that has not been measured.
pub const RATE_ASSUMED: u64 = LIMIT_MIN / BUFFERED.as_secs();
/// Transfers whose combined size is below this measure latency rather than the rate.
const MEASURED_BYTES_MIN: u64 = 64 * 1024;
/// The time constant of the moving average, in seconds during which the link had work.
const AVERAGED_S: f64 = 2.0;
/// A rate is forgotten after this long, so that a vendor that was avoided for being slow gets measured again.
const RATE_TTL: Duration = Duration::from_secs(60);
/// A vendor can delay its probe responses at will, so longer round trips do not raise its limit further.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);

/// The links of one gateway.
#[derive(Debug)]
pub struct Flows {
    clock: Arc<dyn Clock>,
    links: RwLock<BTreeMap<VendorId, [Arc<Link>; 2]>>,
}

/// The state of one link at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// Measured bytes per second; never zero.
    pub rate: Option<u64>,
    /// The round trip without queueing delay; zero until a probe has measured it.
    pub round_trip: Duration,
    /// Bytes that admitted transfers have yet to move.
    pub in_flight: u64,
    /// How much work the link may have in flight beyond its bandwidth-delay product.
    pub buffered: Duration,
    /// Bytes of the transfers that wait for admission.
    pub queued: u64,
    /// How long the link has had transfers in flight without progress. Progress below [`RATE_MIN`] only slows
    /// the growth of this time. It is zero on an idle link.
    pub stalled_for: Duration,
}

impl Load {
    /// Transfers are admitted while fewer bytes than this are in flight.
    #[must_use]
    pub fn limit(&self) -> u64 {
        bytes_in(self.buffered + self.round_trip, self.rate.unwrap_or(0)).max(LIMIT_MIN)
    }

    /// Whether a new transfer would be admitted at once.
    #[must_use]
    pub fn has_capacity(&self) -> bool {
        self.queued == 0 && self.in_flight < self.limit()
    }

    /// How long the link needs to move `bytes` at its rate, or at [`RATE_ASSUMED`].
    #[must_use]
    pub fn time_for(&self, bytes: u64) -> Duration {
        Duration::from_micros(bytes.saturating_mul(1_000_000) / self.rate.unwrap_or(RATE_ASSUMED).max(1))
    }

    /// When a new transfer of `bytes` would be complete, behind everything that is in flight or queued.
    #[must_use]
    pub fn expected(&self, bytes: u64) -> Duration {
        self.round_trip + self.time_for(self.in_flight + self.queued + bytes)
    }
}

/// The bytes that a link of `rate` bytes per second moves in `time`.
#[must_use]
pub fn bytes_in(time: Duration, rate: u64) -> u64 {
    u64::try_from(time.as_micros() * u128::from(rate) / 1_000_000).unwrap_or(u64::MAX)
}

impl Flows {
    /// Creates a table in which no link has been measured.
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            clock,
            links: RwLock::default(),
        }
    }

    /// Waits until the link has capacity for a transfer of `bytes`, however large. Dropping the future leaves
    /// the queue. Callers hold memory for their transfers, which bounds the queue.
    ///
    /// The queue of a frozen vendor does not move: race this against [`Flows::stalled`].
    pub async fn admit(&self, vendor: VendorId, direction: Direction, bytes: u64) -> Permit {
        self.enqueue(vendor, direction, bytes, 0).await
    }

    /// As [`Flows::admit`], but joins the queue at once, ahead of the transfers with a greater `priority`
    /// value.
    #[must_use]
    pub fn enqueue(&self, vendor: VendorId, direction: Direction, bytes: u64, priority: u64) -> Admission {
        let link = self.link(vendor, direction);
        let now = link.clock.monotonic();
        let mut state = link.state.lock();
        let (position, admitted) = if state.load(now).has_capacity() {
            state.start(bytes, now);
            (None, None)
        } else {
            let (position, admitted) = state.enqueue(bytes, priority);
            (Some(position), Some(admitted))
        };
        drop(state);
        Admission {
            permit: Some(Permit::new(link, bytes, position)),
            admitted,
        }
    }

    /// Whether transfers wait for the link of any vendor.
    #[must_use]
    pub fn has_backlog(&self, direction: Direction) -> bool {
        let links = self.links.read();
        let index = usize::from(direction == Direction::Read);
        links.values().any(|both| both[index].state.lock().queued > 0)
    }

    /// Admits a transfer of `bytes` if that needs no waiting.
    #[must_use]
    pub fn try_admit(&self, vendor: VendorId, direction: Direction, bytes: u64) -> Option<Permit> {
        let link = self.link(vendor, direction);
        let now = link.clock.monotonic();
        let mut state = link.state.lock();
        if !state.load(now).has_capacity() {
            return None;
        }
        state.start(bytes, now);
        drop(state);
        Some(Permit::new(link, bytes, None))
    }

    /// The current state of a link.
    #[must_use]
    pub fn load(&self, vendor: VendorId, direction: Direction) -> Load {
        self.link(vendor, direction).load()
    }

    /// The measured bytes per second of a link.
    #[must_use]
    pub fn rate(&self, vendor: VendorId, direction: Direction) -> Option<u64> {
        self.load(vendor, direction).rate
    }

    /// See [`Load::expected`].
    #[must_use]
    pub fn expected(&self, vendor: VendorId, direction: Direction, bytes: u64) -> Duration {
        self.load(vendor, direction).expected(bytes)
    }

    /// Records the round trip of a probe. Under load a probe also measures the queue that this gateway has
    /// built, and a limit that grew with it would lengthen that queue, so only an idle link can raise the
    /// value.
    pub fn probed(&self, vendor: VendorId, round_trip: Duration) {
        let links = [Direction::Write, Direction::Read].map(|direction| self.link(vendor, direction));
        let is_idle = links.iter().all(|link| link.state.lock().transfers == 0);
        for link in links {
            let mut state = link.state.lock();
            if is_idle || state.round_trip.is_zero() || round_trip < state.round_trip {
                state.round_trip = round_trip.min(ROUND_TRIP_MAX);
            }
        }
    }

    /// Forgets the vendors for which `should_keep` returns false. Their permits stay valid.
    pub fn retain_vendors(&self, should_keep: impl Fn(VendorId) -> bool) {
        let mut links = self.links.write();
        links.retain(|vendor, _| should_keep(*vendor));
    }

    fn link(&self, vendor: VendorId, direction: Direction) -> Arc<Link> {
        let index = usize::from(direction == Direction::Read);
        let links = self.links.read();
        if let Some(both) = links.get(&vendor) {
            return Arc::clone(&both[index]);
        }
        drop(links);
        let new = |buffered| {
            Arc::new(Link {
                clock: Arc::clone(&self.clock),
                state: Mutex::new(State {
                    buffered,
                    ..State::default()
                }),
            })
        };
        let mut links = self.links.write();
        Arc::clone(
            &links
                .entry(vendor)
                .or_insert_with(|| [new(BUFFERED), new(BUFFERED_READS)])[index],
        )
    }
}

/// A position in a link's queue: the priority, then the order of arrival.
type QueuePosition = (u64, u64);

/// A transfer that waits for its link, and resolves to its [`Permit`]. Dropping it leaves the queue.
#[derive(Debug)]
pub struct Admission {
    permit: Option<Permit>,
    /// The sender is dropped on admission.
    admitted: Option<oneshot::Receiver<()>>,
}

impl Admission {
    /// Changes the priority of a transfer that is still queued. It goes behind those that already have that
    /// priority; otherwise the old read-ahead of long reads would keep passing a new read.
    pub fn set_priority(&mut self, priority: u64) {
        let Some(Permit {
            link,
            position: Some(position),
            ..
        }) = &mut self.permit
        else {
            return;
        };
        if position.0 == priority {
            return;
        }
        let mut state = link.state.lock();
        if let Some(waiter) = state.queue.remove(&*position) {
            state.next_ticket += 1;
            *position = (priority, state.next_ticket);
            state.queue.insert(*position, waiter);
        }
    }
}

impl Future for Admission {
    type Output = Permit;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Permit> {
        if let Some(admitted) = &mut self.admitted {
            let _closed = ready!(Pin::new(admitted).poll(cx));
            self.admitted = None;
        }
        self.permit.take().map_or(Poll::Pending, Poll::Ready)
    }
}

/// One admitted transfer. Dropping it ends the transfer and admits the next ones.
#[derive(Debug)]
pub struct Permit {
    link: Arc<Link>,
    bytes: u64,
    remaining: u64,
    /// Its position in the queue, if it had to wait.
    position: Option<QueuePosition>,
    is_paused: bool,
}

impl Permit {
    fn new(link: Arc<Link>, bytes: u64, position: Option<QueuePosition>) -> Self {
        Self {
            link,
            bytes,
            remaining: bytes,
            position,
            is_paused: false,
        }
    }

    /// Records that `bytes` more have crossed the link. Bytes beyond the admitted size are ignored, so a
    /// vendor cannot keep a transfer alive by reporting progress for ever.
    pub fn progressed(&mut self, bytes: u64) {
        let bytes = bytes.min(self.remaining);
        if bytes == 0 {
            return;
        }
        self.remaining -= bytes;
        let now = self.link.clock.monotonic();
        let mut state = self.link.state.lock();
        state.progressed(bytes, self.remaining == 0, now);
        state.admit_queued(now);
    }

    /// Takes the transfer off the link while it waits for its receiver, so that the link seems neither slow nor stalled.
    pub fn pause(&mut self) {
        if !std::mem::replace(&mut self.is_paused, true) {
            self.leave();
        }
    }

    /// Continues a paused transfer, without waiting for admission again.
    pub fn resume(&mut self) {
        if std::mem::take(&mut self.is_paused) {
            self.bytes = self.remaining;
            let now = self.link.clock.monotonic();
            self.link.state.lock().start(self.bytes, now);
        }
    }

    /// The bytes that this transfer has yet to move.
    #[must_use]
    pub fn remaining(&self) -> u64 {
        self.remaining
    }

    /// The current state of this transfer's link.
    #[must_use]
    pub fn load(&self) -> Load {
        self.link.load()
    }

    fn leave(&self) {
        let now = self.link.clock.monotonic();
        let mut state = self.link.state.lock();
        let was_queued = self.position.and_then(|position| state.queue.remove(&position));
        if was_queued.is_some() {
            state.queued -= self.bytes;
            return;
        }
        state.in_flight -= self.remaining;
        // Successors start before this transfer ends, so that the link is never idle and a stall keeps
        // counting.
        state.admit_queued(now);
        state.transfers -= 1;
        state.admitted -= self.bytes;
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.pause();
    }
}

#[derive(Debug)]
struct Link {
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
}

impl Link {
    fn load(&self) -> Load {
        let now = self.clock.monotonic();
        self.state.lock().load(now)
    }
}

#[derive(Debug, Default)]
struct State {
    buffered: Duration,
    transfers: u32,
    /// The full sizes of the admitted transfers.
    admitted: u64,
    in_flight: u64,
    /// Sizes of the waiting transfers. The queue is empty whenever `in_flight` is below the limit.
    queue: BTreeMap<QueuePosition, (u64, oneshot::Sender<()>)>,
    queued: u64,
    next_ticket: u64,
    round_trip: Duration,
    meter: Meter,
    /// Start of the time that the next progress is measured over.
    measured_until: MonotonicTime,
    /// The moment up to which the link has kept up with [`RATE_MIN`].
    kept_up_until: MonotonicTime,
}

impl State {
    fn load(&self, now: MonotonicTime) -> Load {
        Load {
            rate: self.meter.rate(now),
            buffered: self.buffered,
            round_trip: self.round_trip,
            in_flight: self.in_flight,
            queued: self.queued,
            stalled_for: if self.transfers == 0 {
                Duration::ZERO
            } else {
                now.since(self.kept_up_until)
            },
        }
    }

    fn start(&mut self, bytes: u64, now: MonotonicTime) {
        if self.transfers == 0 {
            self.kept_up_until = now;
        }
        if self.in_flight == 0 || self.admitted < MEASURED_BYTES_MIN {
            self.measured_until = now;
        }
        self.transfers += 1;
        self.admitted += bytes;
        self.in_flight += bytes;
    }

    fn enqueue(&mut self, bytes: u64, priority: u64) -> (QueuePosition, oneshot::Receiver<()>) {
        let (sender, receiver) = oneshot::channel();
        self.next_ticket += 1;
        let position = (priority, self.next_ticket);
        self.queue.insert(position, (bytes, sender));
        self.queued += bytes;
        (position, receiver)
    }

    fn admit_queued(&mut self, now: MonotonicTime) {
        while !self.queue.is_empty() && self.in_flight < self.load(now).limit() {
            if let Some((_, (bytes, _wakes_on_drop))) = self.queue.pop_first() {
                self.queued -= bytes;
                self.start(bytes, now);
            }
        }
    }

    fn progressed(&mut self, bytes: u64, is_complete: bool, now: MonotonicTime) {
        self.in_flight -= bytes;
        if self.admitted >= MEASURED_BYTES_MIN {
            self.meter.add(bytes, now.since(self.measured_until), now);
        }
        self.measured_until = now;
        // A link that only has tiny transfers to make cannot reach the minimum rate; completing them is
        // enough.
        self.kept_up_until = if is_complete {
            now
        } else {
            now.min(self.kept_up_until + Duration::from_secs(bytes) / RATE_MIN)
        };
    }
}

/// Bytes and the time that they took, both as exponentially decaying sums.
#[derive(Debug, Default)]
struct Meter {
    bytes: f64,
    seconds: f64,
    updated: MonotonicTime,
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_precision_loss,
    clippy::cast_sign_loss,
    reason = "a rate is positive and needs fewer than 53 bits"
)]
impl Meter {
    fn add(&mut self, bytes: u64, took: Duration, now: MonotonicTime) {
        let decay = if self.rate(now).is_some() {
            (-took.as_secs_f64() / AVERAGED_S).exp()
        } else {
            0.0
        };
        self.bytes = self.bytes * decay + bytes as f64;
        self.seconds = self.seconds * decay + took.as_secs_f64();
        self.updated = now;
    }

    fn rate(&self, now: MonotonicTime) -> Option<u64> {
        let is_known = self.bytes > 0.0 && now.since(self.updated) < RATE_TTL;
        is_known.then(|| ((self.bytes / self.seconds.max(1e-6)) as u64).max(1))
    }
}
