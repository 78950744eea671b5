//! Stops an agent whose vendor was revoked or has left the cluster.
//!
//! Revocation is permanent, so a lagging replica cannot report it falsely. Metadata nodes from before a
//! restore could, but they reject the heartbeats of an agent that knows of the restore before they check the
//! vendor's state. Nothing is written or deleted here: if a backup from before the revocation is restored,
//! the agent can simply be started again.

use crate::error::AgentError;
use std::path::PathBuf;
use std::sync::OnceLock;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use ullage_model::ids::VendorId;

#[derive(Default)]
pub(crate) struct Removal {
    vendor: OnceLock<VendorId>,
    reported: Notify,
}

impl Removal {
    /// Records that a heartbeat was rejected because `vendor` is revoked.
    pub(crate) fn report(&self, vendor: VendorId) {
        if self.vendor.set(vendor).is_ok() {
            tracing::warn!(%vendor, "this vendor was revoked or has left the cluster");
            self.reported.notify_one();
        }
    }

    /// Fails with [`AgentError::Removed`], which lists `folders`, if the vendor is removed before `stop` is
    /// cancelled.
    pub(crate) async fn watch(
        &self,
        folders: Vec<PathBuf>,
        stop: CancellationToken,
    ) -> Result<(), AgentError> {
        stop.run_until_cancelled(self.reported.notified()).await;
        match self.vendor.get() {
            Some(&vendor) => Err(AgentError::Removed {
                vendor,
                directories: folders,
            }),
            None => Ok(()),
        }
    }
}
