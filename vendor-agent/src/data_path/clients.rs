//! Whether clients are using the vendor's link, and how important its moves are in comparison.

use crate::storage::device::time_share::Priority;
use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::Instant;

/// Clients are considered active for this long after their last read or write.
const CLIENT_ACTIVITY_WINDOW: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(crate) struct ClientActivity {
    last: Mutex<Option<Instant>>,
    /// A device is below `keep_free`, so moves do not yield the link.
    urgent: Mutex<bool>,
    move_priority: Mutex<Priority>,
}

impl ClientActivity {
    /// Records a client's read or write.
    pub(crate) fn record(&self) {
        *self.last.lock() = Some(Instant::now());
    }

    /// Sets whether copies must be offloaded at full speed.
    pub(crate) fn set_urgent(&self, urgent: bool) {
        *self.urgent.lock() = urgent;
    }

    /// Whether moves must yield a slow link now.
    pub(crate) fn has_priority(&self) -> bool {
        !*self.urgent.lock()
            && self
                .last
                .lock()
                .is_some_and(|last| last.elapsed() < CLIENT_ACTIVITY_WINDOW)
    }

    /// Sets the priority of the most important move in the leader's latest response.
    pub(crate) fn set_move_priority(&self, priority: Priority) {
        *self.move_priority.lock() = priority;
    }

    /// Returns the priority with which moves use the devices.
    pub(crate) fn move_priority(&self) -> Priority {
        if *self.urgent.lock() {
            Priority::Urgent
        } else {
            *self.move_priority.lock()
        }
    }
}
