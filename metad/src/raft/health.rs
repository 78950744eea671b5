//! Tracks whether this replica can still be trusted. On-disk corruption, or a digest that differs from the
//! majority's, permanently quarantines its data directory.

use crate::error::Error;
use tokio::sync::watch;
use ullage_model::store::StoreError;

/// The first reason why this replica must stop, if any.
#[derive(Clone, Debug)]
pub(super) struct Health(watch::Sender<Option<String>>);

impl Default for Health {
    fn default() -> Self {
        Self(watch::Sender::new(None))
    }
}

/// The prefix of RocksDB's error messages for a bad checksum or structure.
const CORRUPTION: &str = "Corruption";

/// Returns the reason if `error` means that the data directory cannot be trusted. A full or failing disk does
/// not count, and neither does a state machine inconsistency that affects every replica alike.
pub(super) fn corruption(error: &Error) -> Option<String> {
    match error {
        Error::Corrupt { .. } => Some(error.to_string()),
        Error::Database { reason, .. } if reason.starts_with(CORRUPTION) => Some(error.to_string()),
        Error::Store(StoreError::Failed { reason, .. }) if reason.starts_with(CORRUPTION) => {
            Some(error.to_string())
        }
        _ => None,
    }
}

impl Health {
    /// Records `error` if it indicates corruption.
    pub(super) fn record_error(&self, error: &Error) {
        if let Some(reason) = corruption(error) {
            self.mark_untrusted(reason);
        }
    }

    /// Marks this replica as untrustworthy, so that it stops. Only the first reason is kept.
    pub(super) fn mark_untrusted(&self, reason: String) {
        self.0.send_if_modified(|current| {
            let first = current.is_none();
            if first {
                *current = Some(reason);
            }
            first
        });
    }

    /// Returns why this replica must stop, if it must.
    pub(super) fn reason(&self) -> Option<String> {
        self.0.borrow().clone()
    }

    /// Waits until this replica must stop, and returns the reason.
    pub(super) async fn wait_untrusted(&self) -> String {
        let mut watch = self.0.subscribe();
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
