//! Metrics of the backup on vendors, read on each scrape. Only the leader has them.

use crate::node::Metad;
use prometheus::{IntCounterVec, IntGaugeVec};
use ullage_metrics::{GaugeSeries as _, metrics};
use ullage_model::store::StoreError;

metrics! {
    pub(super) struct BackupMetrics {
        /// Age of the newest state that the backup on vendors can restore.
        ///
        /// It is absent without a backup on the vendors. Only the leader exports it.
        #[metric("ullage_metad_vendor_backup_lag_seconds")]
        lag: IntGaugeVec,
        /// Age of the oldest state that the backup on vendors can restore.
        ///
        /// It is absent without a backup on the vendors. Only the leader exports it.
        #[metric("ullage_metad_vendor_backup_history_seconds")]
        history: IntGaugeVec,
        /// Size of one copy of the backup on vendors.
        ///
        /// Only the leader exports it.
        #[metric("ullage_metad_vendor_backup_bytes")]
        bytes: IntGaugeVec,
        /// Failure domains with a current copy of the backup on vendors.
        ///
        /// It counts machines, or vendors in a store on one machine. Only the leader exports it.
        #[metric("ullage_metad_vendor_backup_domains")]
        domains: IntGaugeVec,
        /// Bytes of the backup that this leader has sent to vendors.
        ///
        /// Only the leader exports it.
        #[metric("ullage_metad_vendor_backup_written_bytes_total")]
        written: IntCounterVec,
        /// Bytes of the backup that this leader has rewritten because a copy was damaged.
        ///
        /// Only the leader exports it.
        #[metric("ullage_metad_vendor_backup_repaired_bytes_total")]
        repaired: IntCounterVec,
    }
}

impl BackupMetrics {
    pub(super) fn read(&self, metad: &Metad) -> Result<(), StoreError> {
        let Some(leadership) = metad.active_leadership() else {
            return Ok(());
        };
        let status = metad.vendor_backup_status(&leadership, &metad.stale().snapshot());
        let status = status
            .inspect_err(|error| tracing::warn!(%error, "cannot read the status of the backup on vendors"));
        let Ok(Some(status)) = status else {
            return Ok(());
        };
        if let Some(lag_ms) = status.lag_ms {
            self.lag.set(&[], lag_ms / 1000);
        }
        if let Some(oldest) = status.oldest {
            self.history.set(&[], metad.clock().wall().since(oldest) / 1000);
        }
        self.bytes.set(&[], status.bytes);
        self.domains.set(&[], status.domains);
        let repaired_bytes = leadership.backup.lock().repaired_bytes;
        for (counter, bytes) in [
            (&self.written, status.written_bytes),
            (&self.repaired, repaired_bytes),
        ] {
            counter.with_label_values::<&str>(&[]).inc_by(bytes);
        }
        Ok(())
    }
}
