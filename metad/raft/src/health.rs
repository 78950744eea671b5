//! Tracks whether this replica can still be trusted. On-disk corruption, or a digest that differs from the
//! majority's, permanently quarantines its data directory.

use std::sync::{Arc, OnceLock};
use tokio::sync::watch;
use ullage_metad_store::Error;

#[derive(Clone, Debug, Default)]
pub struct Health {
    /// The first reason why this replica must stop.
    untrusted: watch::Sender<Option<String>>,
    /// The first damage with which it can still vote; see [`super::condition`].
    damage: Arc<OnceLock<String>>,
}

impl Health {
    /// Stops this replica if `error` indicates corruption.
    pub fn record_error(&self, error: &Error) {
        if error.is_damage() {
            self.mark_untrusted(error.to_string());
        }
    }

    /// Records damage that does not prevent this replica from voting and appending.
    pub(super) fn record_damage(&self, reason: String) {
        self.damage.get_or_init(|| {
            tracing::error!(reason, "this metadata replica is damaged");
            reason
        });
    }

    pub(super) fn damage(&self) -> Option<String> {
        self.damage.get().cloned()
    }

    /// Marks this replica as untrustworthy, so that it stops. Only the first reason is kept.
    pub(super) fn mark_untrusted(&self, reason: String) {
        self.untrusted.send_if_modified(|current| {
            let first = current.is_none();
            if first {
                *current = Some(reason);
            }
            first
        });
    }

    /// Returns why this replica must stop, if it must.
    pub fn reason(&self) -> Option<String> {
        self.untrusted.borrow().clone()
    }

    /// Waits until this replica must stop, and returns the reason.
    pub(super) async fn wait_untrusted(&self) -> String {
        let mut watch = self.untrusted.subscribe();
        loop {
            if let Some(reason) = watch.borrow_and_update().clone() {
                return reason;
            }
            if watch.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}
