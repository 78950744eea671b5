//! The gateway's clock and source of randomness, as traits so that a simulator can supply its own. Timers are
//! tokio's, which a simulator can pause and advance.
//!
//! A simulator can rely on the following:
//!
//! - The data path starts at `store::Store::start` and needs no client sockets. `connect` creates its
//!   connections from the network, clock and randomness in `Environment`, and
//!   `ClusterConnections::run_background` must run alongside it. `run` adds the client listeners, which use
//!   real sockets, so a simulator cannot use it.
//! - No thread is started and nothing blocks. Encryption, decryption and signing run on the task that needs
//!   them.
//! - Tasks are spawned in `store.rs` (session renewal and maintenance, memory, probes), `session.rs` and
//!   `session_keeper.rs` (requesting space, returning and shrinking leases), `cluster/network/probing.rs`
//!   (probe responses) and `cluster/network/batches.rs` (batched calls).
//! - All randomness comes from `Randomness`: keys, salts, the choice of vendors, probe nonces and jitter.
//!   Futures that may complete in any order are polled in creation order, and no decision depends on the
//!   iteration order of a hash map.
//! - `Clock::monotonic` must advance with tokio's time, because deadlines are computed from it and awaited
//!   with tokio's timers.
//! - `std::time::Instant` is used only in `gateway/src/api/s3/pipeline.rs`, to time requests for metrics.

use std::fmt;
use std::time::{SystemTime, UNIX_EPOCH};
use ullage_model::cluster_time::{MonotonicTime, WallTime};

/// A source of monotonic and wall clock time.
pub trait Clock: Send + Sync + fmt::Debug {
    /// Returns the time for timeouts and ages. It never decreases.
    fn monotonic(&self) -> MonotonicTime;
    /// Returns the wall clock time, for timestamps such as Last-Modified.
    fn wall(&self) -> WallTime;
}

/// A source of random bytes that are suitable for keys.
pub trait Randomness: Send + Sync + fmt::Debug {
    fn fill(&self, bytes: &mut [u8]);

    fn number(&self) -> u64 {
        let mut bytes = [0; 8];
        self.fill(&mut bytes);
        u64::from_be_bytes(bytes)
    }
}

/// The system clocks. The monotonic clock is tokio's, so it stands still in tests that pause time.
#[derive(Debug)]
pub struct SystemClock {
    start: tokio::time::Instant,
}

impl Default for SystemClock {
    fn default() -> Self {
        Self {
            start: tokio::time::Instant::now(),
        }
    }
}

impl Clock for SystemClock {
    fn monotonic(&self) -> MonotonicTime {
        MonotonicTime::after_origin(self.start.elapsed())
    }

    fn wall(&self) -> WallTime {
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        WallTime(u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX))
    }
}

/// The operating system's randomness, through AWS-LC's generator.
#[derive(Debug, Default)]
pub struct SystemRandomness;

impl Randomness for SystemRandomness {
    fn fill(&self, bytes: &mut [u8]) {
        // AWS-LC aborts the process if the kernel provides no entropy, which is also the only possible cause
        // of an error here.
        assert!(
            aws_lc_rs::rand::fill(bytes).is_ok(),
            "cannot get random bytes from the operating system"
        );
    }

    /// Every request needs a number, and this cryptographic generator has a much lower cost per call.
    fn number(&self) -> u64 {
        rand::random()
    }
}
