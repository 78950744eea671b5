//! Before it ends, a vendor asks the leader whether it may: copies of what it has may lie at others that are away just
//! now. Until then it serves as ever, but no longer than its patience lasts.

use crate::agent::Agent;
use crate::sync::{Shared, lock};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};
use ullage_model::wire::agent::Leave;

/// Without an answer for so long on a local network, there is no leader to ask.
const UNANSWERED: Duration = Duration::from_secs(4);

/// The question whether this vendor may end, and the last answer to it.
#[derive(Default)]
pub(crate) struct Leaving {
    asks: AtomicBool,
    /// `None` in it: whoever answered does not know the question.
    answer: Shared<Option<Option<Leave>>>,
    answered: Notify,
}

impl Leaving {
    /// Whether reports are to ask.
    pub(crate) fn asks(&self) -> bool {
        self.asks.load(Ordering::Relaxed)
    }

    /// A report that asked was answered.
    pub(crate) fn answered(&self, answer: Option<Leave>) {
        *lock(&self.answer) = Some(answer);
        self.answered.notify_one();
    }
}

impl Agent {
    /// Returns when the leader lets the vendor end, when there is none to ask, or after `shutdown_patience_s`.
    pub(crate) async fn ask_to_leave(&self) {
        let patience = Duration::from_secs(self.config.shutdown_patience_s);
        if patience.is_zero() || !self.is_ready() {
            return;
        }
        let until = Instant::now() + patience;
        self.leaving.asks.store(true, Ordering::Relaxed);
        self.kick();
        let mut said = None;
        loop {
            // A heartbeat may be under way already, and only the next one asks.
            let waits = until.min(Instant::now() + UNANSWERED + 2 * self.metad.allowance());
            if timeout_at(waits, self.leaving.answered.notified()).await.is_err() {
                let over = Instant::now() >= until;
                let reason = if over {
                    "shutdown timeout expired"
                } else {
                    "no leader responds"
                };
                tracing::warn!(reason, "stopping without the leader's approval");
                return;
            }
            let Some(Some(Leave::NotYet(reason))) = lock(&self.leaving.answer).take() else {
                return;
            };
            if Instant::now() >= until {
                tracing::warn!(
                    reason,
                    "shutdown timeout expired; stopping without the leader's approval"
                );
                return;
            }
            if said.as_ref() != Some(&reason) {
                tracing::warn!(reason, "shutting down: waiting for the leader's approval");
                said = Some(reason);
            }
        }
    }
}
