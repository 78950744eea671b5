//! Metrics of the databases' write stalls, read on each scrape.

use crate::node::Metad;
use prometheus::IntCounterVec;
use ullage_metrics::metrics;
use ullage_model::store::StoreError;

metrics! {
    pub(super) struct StallMetrics {
        /// Write stalls of a database, caused by writes arriving faster than it could store them.
        ///
        /// `database` is `log` or `state`, and `kind` is `slowed` or `stopped`.
        #[metric("ullage_metad_write_stalls_total", labels("database", "kind"))]
        stalls: IntCounterVec,
    }
}

impl StallMetrics {
    /// Omits values that cannot be read.
    pub(super) fn read(&self, metad: &Metad) -> Result<(), StoreError> {
        for (database, stalls) in [
            ("log", metad.group.log_stalls()),
            ("state", metad.stale().write_stalls()),
        ] {
            match stalls {
                Ok(stalls) => {
                    for (kind, count) in [("slowed", stalls.delays), ("stopped", stalls.stops)] {
                        self.stalls.with_label_values(&[database, kind]).inc_by(count);
                    }
                }
                Err(error) => tracing::warn!(%error, database, "cannot read the write stall counts"),
            }
        }
        Ok(())
    }
}
