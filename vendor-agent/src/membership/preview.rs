//! The access that the preview of a restore has to this vendor's copies.
//!
//! The vendor does not follow a preview: it keeps its incarnation, its clock and its issuers, so that it continues unchanged if the
//! original metadata returns. The access allows only reads, and is kept only in memory. It ends when it is not renewed, or as soon as a
//! leader responds to a heartbeat.

use super::Membership;
use std::sync::atomic::Ordering;
use tokio::time::Instant;
use ullage_model::cluster_time::ClusterTime;
use ullage_model::ids::{ClusterId, VendorId};
use ullage_model::signature::PublicKey;
use ullage_protocol::restore::PreviewAccess;

#[derive(Clone, Copy)]
pub(crate) struct Preview {
    pub(crate) cluster: ClusterId,
    /// The ID under which the vendor has polled. It may never have registered with this data directory.
    pub(crate) vendor: VendorId,
    pub(crate) issuer: PublicKey,
    cluster_time: ClusterTime,
    received: Instant,
    renewed: Instant,
}

impl Preview {
    pub(crate) fn now(&self) -> ClusterTime {
        let elapsed_ms = u64::try_from(self.received.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.cluster_time.plus(elapsed_ms)
    }
}

impl Membership {
    /// Returns the preview whose reads the vendor currently serves.
    pub(crate) fn preview(&self) -> Option<Preview> {
        let preview = (*self.preview.lock())?;
        let is_valid = preview.renewed.elapsed() < PreviewAccess::TTL;
        (is_valid && !self.stopping.load(Ordering::Acquire)).then_some(preview)
    }

    pub(crate) fn set_preview(&self, vendor: VendorId, access: &PreviewAccess) {
        if self.preview().is_none() {
            tracing::info!(%vendor, "serving the reads of a restore's preview");
        }
        *self.preview.lock() = Some(Preview {
            cluster: access.cluster,
            vendor,
            issuer: access.issuer,
            cluster_time: access.cluster_time,
            received: Instant::now(),
            renewed: Instant::now(),
        });
    }

    pub(crate) fn renew_preview(&self) {
        if let Some(preview) = self.preview.lock().as_mut() {
            preview.renewed = Instant::now();
        }
    }

    pub(crate) fn end_preview(&self) {
        *self.preview.lock() = None;
    }
}
