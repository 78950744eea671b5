//! Metrics of the off-site copy, read on each scrape. Only the leader of a store with a friend or an off-site class has them.

use crate::health;
use crate::node::Metad;
use prometheus::{IntCounterVec, IntGaugeVec};
use ullage_metrics::{GaugeSeries as _, metrics};
use ullage_model::fat::at_home;
use ullage_model::store::StoreError;

metrics! {
    pub(super) struct OffSiteMetrics {
        /// Size of the data that has no off-site copy, because its class has opted out.
        ///
        /// It is absent while the copy is off, or that data is being counted. Only the leader exports it.
        #[metric("ullage_metad_off_site_at_home_bytes")]
        at_home: IntGaugeVec,
        /// Unix time up to which everything is off-site, except the data that stays at home.
        ///
        /// It is absent while there is no complete off-site copy. Only the leader exports it.
        #[metric("ullage_metad_off_site_safe_until_timestamp_seconds")]
        safe_until: IntGaugeVec,
        /// Time for which changes have been waiting to go off-site.
        ///
        /// Only the leader exports it.
        #[metric("ullage_metad_off_site_behind_seconds")]
        behind: IntGaugeVec,
        /// Size of the chunks that have yet to be sent to friends.
        ///
        /// Only the leader exports it.
        #[metric("ullage_metad_off_site_waiting_bytes")]
        waiting: IntGaugeVec,
        /// Bytes of metadata, including inline objects, that this leader has sent to friends.
        ///
        /// Only the leader exports it.
        #[metric("ullage_metad_off_site_metadata_sent_bytes_total")]
        metadata_sent: IntCounterVec,
        /// Space that the off-site copy occupies on a friend.
        ///
        /// Every friend has this series, so rules can use it to exclude friends. Only the leader exports it.
        #[metric("ullage_metad_off_site_stored_bytes", labels("vendor"))]
        stored: IntGaugeVec,
        /// Unix time at which a friend last passed a storage audit.
        ///
        /// It is absent before the first audit. Only the leader exports it.
        #[metric("ullage_metad_off_site_proof_timestamp_seconds", labels("vendor"))]
        proved: IntGaugeVec,
    }
}

impl OffSiteMetrics {
    pub(super) fn read(&self, metad: &Metad) -> Result<(), StoreError> {
        let Some(leadership) = metad.active_leadership() else {
            return Ok(());
        };
        let Some(status) = health::off_site::status(&leadership, &metad.stale().snapshot())? else {
            return Ok(());
        };
        if let Some(time) = status.safe_until {
            self.safe_until.set(&[], time.0 / 1000);
        }
        if let Some(bytes) = at_home::bytes(&metad.stale().snapshot())? {
            self.at_home.set(&[], bytes);
        }
        self.behind.set(&[], status.behind_ms / 1000);
        self.waiting.set(&[], status.row.waiting_bytes);
        self.metadata_sent
            .with_label_values::<&str>(&[])
            .inc_by(status.metadata_sent_bytes);
        for friend in &status.friends {
            self.stored.set(&[&friend.name], friend.stored_bytes);
            if let Some(time) = friend.proved {
                self.proved.set(&[&friend.name], time.0 / 1000);
            }
        }
        Ok(())
    }
}
