//! A session's sequence window. It assigns a sequence number to each command, and tracks which outcomes the
//! gateway knows.
//!
//! The metadata service stores each outcome until a session renewal acknowledges it, and limits how many may
//! be unacknowledged. The session therefore renews early when the window fills up, and new commands wait
//! while it is full. This module is pure apart from a lock.

use crate::limits::SEQUENCES_UNREPORTED;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::Notify;

/// Assigns sequence numbers to the commands of one session.
#[derive(Debug)]
pub struct Sequences {
    state: Mutex<State>,
    window_advanced: Notify,
}

#[derive(Debug)]
struct State {
    next: u64,
    /// Sequences that have been assigned and whose outcome is not known yet.
    open: BTreeSet<u64>,
    /// All sequences below this have been acknowledged to the metadata service.
    acknowledged: u64,
}

/// A sequence in use. Dropping it declares that its outcome is known or will never be requested.
#[derive(Debug)]
pub struct Sequence {
    pub number: u64,
    sequences: Arc<Sequences>,
}

impl Default for Sequences {
    fn default() -> Self {
        Self {
            // Start at 1, so that "below 1" means "none".
            state: Mutex::new(State {
                next: 1,
                open: BTreeSet::new(),
                acknowledged: 1,
            }),
            window_advanced: Notify::new(),
        }
    }
}

impl Sequences {
    /// Returns the next sequence, and waits first if the window is full. Notifies `wake` when the window is
    /// so full that the session should renew early.
    pub async fn take(self: &Arc<Self>, wake: &Notify) -> Sequence {
        loop {
            let advanced = self.window_advanced.notified();
            let (taken, unacknowledged) = self.try_take();
            if unacknowledged >= SEQUENCES_UNREPORTED.renew_at {
                wake.notify_one();
            }
            if let Some(number) = taken {
                return Sequence {
                    number,
                    sequences: Arc::clone(self),
                };
            }
            advanced.await;
        }
    }

    /// Returns the sequence below which all outcomes are known.
    #[must_use]
    pub fn acknowledged_below(&self) -> u64 {
        let state = self.state.lock();
        state.open.first().copied().unwrap_or(state.next)
    }

    /// Records that the metadata service has received the acknowledgement of all outcomes below
    /// `acknowledged_below`.
    pub fn record_acknowledged(&self, acknowledged_below: u64) {
        self.state.lock().acknowledged = acknowledged_below;
        self.window_advanced.notify_waiters();
    }

    /// Whether so many sequences are unacknowledged that the session should renew early.
    #[must_use]
    pub fn should_renew_early(&self) -> bool {
        let state = self.state.lock();
        let resolved_below = state.open.first().copied().unwrap_or(state.next);
        // Count only what a renewal could acknowledge, so that one old command that holds the window open
        // does not cause endless renewals.
        resolved_below - state.acknowledged >= SEQUENCES_UNREPORTED.renew_at / 2
    }

    fn try_take(&self) -> (Option<u64>, u64) {
        let mut state = self.state.lock();
        let unacknowledged = state.next - state.acknowledged;
        if unacknowledged >= SEQUENCES_UNREPORTED.wait_at {
            return (None, unacknowledged);
        }
        let number = state.next;
        state.next += 1;
        state.open.insert(number);
        (Some(number), unacknowledged)
    }
}

impl Drop for Sequence {
    fn drop(&mut self) {
        self.sequences.state.lock().open.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::Sequences;
    use crate::limits::SEQUENCES_UNREPORTED;
    use std::sync::Arc;
    use std::time::Duration;
    use tokio::sync::Notify;

    #[tokio::test(start_paused = true)]
    async fn oldest_open_sequence_limits_acknowledgement_and_full_window_blocks() {
        let sequences = Arc::new(Sequences::default());
        let wake = Notify::new();
        let first = sequences.take(&wake).await;
        drop(sequences.take(&wake).await);
        assert_eq!(sequences.acknowledged_below(), first.number);
        for _ in 2..SEQUENCES_UNREPORTED.wait_at {
            drop(sequences.take(&wake).await);
        }
        let full = tokio::time::timeout(Duration::from_secs(1), sequences.take(&wake)).await;
        assert!(full.is_err(), "the window is full");
        assert!(
            !sequences.should_renew_early(),
            "a renewal would not help while the oldest sequence is open"
        );
        drop(first);
        assert!(sequences.should_renew_early());
        sequences.record_acknowledged(sequences.acknowledged_below());
        sequences.take(&wake).await;
    }
}
