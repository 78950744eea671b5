//! Responds to path probes. Each probe datagram gets a reply of the same length, provided that it carries a
//! cookie that was issued over an authenticated connection. The gateway scores the path. Vendors that share a
//! port have their own cookies, so the probes for a stopped vendor get no reply. Nor do those for a vendor that cannot serve.

use crate::environment::MonotonicClock;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use ullage_protocol::probe::{COOKIE_MS, PROBE_BYTES, Probe, ProbeCookie};
use ullage_transport::network::{Datagrams, ReceivedDatagram};
use ullage_transport::rate_limiter::RateLimiter;

/// The rate limit for replies. A vendor is probed by a few gateways, each a few times per second.
const REPLIES_PER_SECOND: u64 = 2000;
/// The delay after a failed receive, so that a broken socket does not cause a busy loop.
const ERROR_DELAY: Duration = Duration::from_millis(100);

/// Issues and validates cookies. A cookie is valid in the time slot in which it was issued and in the next
/// one.
pub(crate) struct Cookies {
    key: [u8; 32],
    clock: Arc<dyn MonotonicClock>,
    limiter: Mutex<RateLimiter>,
}

impl Cookies {
    /// `key` must be random and private to this process.
    pub(crate) fn new(key: [u8; 32], clock: Arc<dyn MonotonicClock>) -> Self {
        let limiter = Mutex::new(RateLimiter::full(REPLIES_PER_SECOND, Duration::from_secs(1)));
        Self { key, clock, limiter }
    }

    /// Returns a cookie that is valid for at least [`COOKIE_MS`].
    pub(crate) fn cookie(&self) -> ProbeCookie {
        self.for_slot(self.slot())
    }

    fn slot(&self) -> u64 {
        u64::try_from(self.clock.now().since_origin().as_millis()).unwrap_or(u64::MAX) / COOKIE_MS
    }

    fn for_slot(&self, slot: u64) -> ProbeCookie {
        let digest = blake3::keyed_hash(&self.key, &slot.to_be_bytes());
        let mut cookie = [0; 16];
        cookie.copy_from_slice(&digest.as_bytes()[..16]);
        ProbeCookie(cookie)
    }

    fn is_valid(&self, cookie: ProbeCookie) -> bool {
        let slot = self.slot();
        let mut slots = [Some(slot), slot.checked_sub(1)].into_iter().flatten();
        // Compare digests, because their comparison takes constant time.
        let theirs = blake3::hash(&cookie.0);
        slots.any(|slot| blake3::hash(&self.for_slot(slot).0) == theirs)
    }

    /// Returns the reply to a datagram, or `None` if it is not a valid probe or exceeds the rate limit.
    pub(crate) fn reply(&self, bytes: &[u8], ttl_left: Option<u8>) -> Option<[u8; PROBE_BYTES]> {
        let probe = Probe::decode(bytes).filter(|probe| !probe.reply && self.is_valid(probe.cookie))?;
        let reply = Probe {
            reply: true,
            ttl_left: ttl_left.unwrap_or(0),
            nonce: probe.nonce,
            cookie: ProbeCookie([0; 16]),
        };
        let mut limiter = self.limiter.lock();
        limiter.refill(self.clock.now());
        limiter.try_charge(1).then(|| reply.encode())
    }
}

/// Responds to probes until the future is dropped.
pub(crate) async fn respond_forever(
    datagrams: Box<dyn Datagrams>,
    reply_to: impl Fn(&[u8], Option<u8>) -> Option<[u8; PROBE_BYTES]>,
) {
    // One byte longer than a probe, so that oversized datagrams are detected.
    let mut buffer = [0; PROBE_BYTES + 1];
    let mut healthy = true;
    loop {
        let ReceivedDatagram { bytes, from, ttl } = match datagrams.receive(&mut buffer).await {
            Ok(received) => received,
            Err(error) => {
                // An earlier reply can cause an error on the socket, which does not mean that the socket is
                // broken.
                if std::mem::take(&mut healthy) {
                    tracing::debug!(%error, "cannot receive path probes");
                }
                sleep(ERROR_DELAY).await;
                continue;
            }
        };
        healthy = true;
        let Some(reply) = reply_to(&buffer[..bytes], ttl) else {
            continue;
        };
        if let Err(error) = datagrams.send(&reply, from).await {
            tracing::debug!(%error, %from, "cannot respond to a path probe");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU64, Ordering};
    use ullage_model::cluster_time::MonotonicTime;

    #[derive(Default)]
    struct ManualClock(AtomicU64);

    impl MonotonicClock for ManualClock {
        fn now(&self) -> MonotonicTime {
            MonotonicTime::from_millis(self.0.load(Ordering::Relaxed))
        }
    }

    #[test]
    fn cookie_expires_and_is_valid_only_at_its_issuer() {
        let clock = Arc::new(ManualClock::default());
        let with_key = |key| Cookies::new([key; 32], Arc::clone(&clock) as Arc<dyn MonotonicClock>);
        let (cookies, others) = (with_key(1), with_key(2));
        let issued_at = 5 * COOKIE_MS + COOKIE_MS / 3;
        clock.0.store(issued_at, Ordering::Relaxed);
        let cookie = cookies.cookie();
        let probe = |cookie| {
            let probe = Probe {
                reply: false,
                ttl_left: 0,
                nonce: 7,
                cookie,
            };
            probe.encode()
        };
        for (later, valid) in [(0, true), (COOKIE_MS, true), (2 * COOKIE_MS, false)] {
            clock.0.store(issued_at + later, Ordering::Relaxed);
            let reply = cookies.reply(&probe(cookie), Some(61));
            assert_eq!(reply.is_some(), valid, "{later} ms later");
            if let Some(reply) = reply.and_then(|reply| Probe::decode(&reply)) {
                assert_eq!((reply.reply, reply.ttl_left, reply.nonce), (true, 61, 7));
                assert_eq!(
                    reply.cookie,
                    ProbeCookie([0; 16]),
                    "a reply must not be reusable as a probe"
                );
            }
            assert_eq!(others.reply(&probe(cookie), None), None);
        }
        let mine = cookies.cookie();
        assert_eq!(cookies.reply(&probe(ProbeCookie([0; 16])), None), None);
        let (reply, short) = (cookies.reply(&probe(mine), None).unwrap(), &probe(mine)[..39]);
        assert_eq!(cookies.reply(&reply, None), None);
        assert_eq!(cookies.reply(short, None), None);
        assert_eq!(cookies.reply(&[&probe(mine)[..], &[0]].concat(), None), None);
    }
}
