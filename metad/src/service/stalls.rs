//! Metrics of the databases' write stalls, read on each scrape.

use crate::error::Error;
use crate::node::Metad;
use parking_lot::Mutex;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntCounterVec, Opts, Registry};
use std::sync::{Arc, Weak};

struct StallCollector {
    /// Weak, so that the collector does not keep the node alive.
    metad: Weak<Metad>,
    counts: Mutex<IntCounterVec>,
    descriptions: Vec<Desc>,
}

/// Registers the write stall metric of `metad`.
pub(super) fn register(metad: &Arc<Metad>, registry: &Registry) -> Result<(), Error> {
    let registration_error = |error: prometheus::Error| Error::Setting {
        key: "metrics",
        reason: error.to_string(),
    };
    let options = Opts::new(
        "ullage_metad_write_stalls_total",
        "Write stalls of a database, caused by writes arriving faster than it could store them.",
    );
    let counts = IntCounterVec::new(options, &["database", "kind"]).map_err(registration_error)?;
    let collector = StallCollector {
        metad: Arc::downgrade(metad),
        descriptions: counts.desc().into_iter().cloned().collect(),
        counts: Mutex::new(counts),
    };
    registry.register(Box::new(collector)).map_err(registration_error)
}

impl Collector for StallCollector {
    fn desc(&self) -> Vec<&Desc> {
        self.descriptions.iter().collect()
    }

    /// Omits values that cannot be read.
    fn collect(&self) -> Vec<MetricFamily> {
        let Some(metad) = self.metad.upgrade() else {
            return Vec::new();
        };
        let counts = self.counts.lock();
        counts.reset();
        for (database, stalls) in [
            ("log", metad.group.log_stalls()),
            ("state", metad.stale().write_stalls()),
        ] {
            match stalls {
                Ok(stalls) => {
                    for (kind, count) in [("slowed", stalls.delays), ("stopped", stalls.stops)] {
                        counts.with_label_values(&[database, kind]).inc_by(count);
                    }
                }
                Err(error) => tracing::warn!(%error, database, "cannot read the write stall counts"),
            }
        }
        counts.collect()
    }
}
