//! Background work yields to clients: while they read or write, it pauses after each copy.

use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Clients are considered active for this long after their last read or write.
const CLIENT_ACTIVITY_WINDOW: Duration = Duration::from_millis(200);
/// While clients are active, background work on a copy is followed by a pause this many times as long.
const PAUSE_FACTOR: u32 = 3;
/// The maximum length of that pause.
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// When a client last read or wrote.
#[derive(Default)]
pub(crate) struct ClientActivity {
    last: Mutex<Option<Instant>>,
    /// A device is below `keep_free`, so background work does not yield.
    urgent: Mutex<bool>,
}

impl ClientActivity {
    /// Records a client's read or write.
    pub(super) fn record(&self) {
        *self.last.lock() = Some(Instant::now());
    }

    /// Sets whether copies must be offloaded at full speed.
    pub(crate) fn set_urgent(&self, urgent: bool) {
        *self.urgent.lock() = urgent;
    }

    /// Whether background work must yield now.
    pub(crate) fn has_priority(&self) -> bool {
        !*self.urgent.lock()
            && self
                .last
                .lock()
                .is_some_and(|last| last.elapsed() < CLIENT_ACTIVITY_WINDOW)
    }

    /// Pauses after work on a copy that began at `started`, if clients have priority.
    pub(crate) async fn yield_after(&self, started: Instant) {
        if self.has_priority() {
            sleep((started.elapsed() * PAUSE_FACTOR).min(PAUSE_MAX)).await;
        }
    }
}
