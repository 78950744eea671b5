//! What the services assume about the timing of disks. Timeouts that depend on these facts are derived from them.

use std::time::Duration;

/// The unit in which a call to a disk is timed. One that takes longer is slow.
pub const TICK: Duration = Duration::from_secs(1);
/// A disk may have spun down this long after its last write.
pub const SLEEPS_AFTER: Duration = Duration::from_secs(60);
/// How long a sleeping disk may need to spin up.
pub const SPIN_UP: Duration = Duration::from_secs(30);
/// How long an operation waits for a disk that may be asleep: the spin-up, and a margin for the operation itself.
pub const SPIN_UP_TIMEOUT: Duration = SPIN_UP.saturating_add(Duration::from_secs(5));
/// How long an unused thread of a Tokio blocking pool is kept. It exceeds the intervals of an idle node's checks, which would
/// otherwise start a thread each time.
pub const BLOCKING_THREAD_TTL: Duration = Duration::from_secs(90);
