//! Metrics of the backup on vendors, read on each scrape. Only the leader has them.

use crate::error::Error;
use crate::node::Metad;
use parking_lot::Mutex;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntCounter, IntGauge, Registry};
use std::sync::{Arc, Weak};

const GAUGES: [(&str, &str); 4] = [
    (
        "ullage_metad_vendor_backup_lag_seconds",
        "Age of the newest state that the backup on vendors can restore.",
    ),
    (
        "ullage_metad_vendor_backup_history_seconds",
        "Age of the oldest state that the backup on vendors can restore.",
    ),
    (
        "ullage_metad_vendor_backup_bytes",
        "Size of one copy of the backup on vendors.",
    ),
    (
        "ullage_metad_vendor_backup_domains",
        "Failure domains with a current copy of the backup on vendors.",
    ),
];
const COUNTERS: [(&str, &str); 2] = [
    (
        "ullage_metad_vendor_backup_written_bytes_total",
        "Bytes of the backup that this leader has sent to vendors.",
    ),
    (
        "ullage_metad_vendor_backup_repaired_bytes_total",
        "Bytes of the backup that this leader has rewritten because a copy was damaged.",
    ),
];

struct BackupCollector {
    /// Weak, so that the collector does not keep the node alive.
    metad: Weak<Metad>,
    gauges: Vec<IntGauge>,
    counters: Vec<IntCounter>,
    scraping: Mutex<()>,
}

pub(super) fn register(metad: &Arc<Metad>, registry: &Registry) -> Result<(), Error> {
    let register = || -> prometheus::Result<()> {
        let gauges = GAUGES.into_iter().map(|(name, help)| IntGauge::new(name, help));
        let counters = COUNTERS
            .into_iter()
            .map(|(name, help)| IntCounter::new(name, help));
        registry.register(Box::new(BackupCollector {
            metad: Arc::downgrade(metad),
            gauges: gauges.collect::<Result<_, _>>()?,
            counters: counters.collect::<Result<_, _>>()?,
            scraping: Mutex::default(),
        }))
    };
    register().map_err(|error| Error::Setting {
        key: "metrics",
        reason: error.to_string(),
    })
}

impl BackupCollector {
    fn read(&self) -> Option<Vec<MetricFamily>> {
        let metad = self.metad.upgrade()?;
        let leadership = metad.active_leadership()?;
        let status = metad.vendor_backup_status(&leadership, &metad.stale().snapshot());
        let status = status
            .inspect_err(|error| tracing::warn!(%error, "cannot read the status of the backup on vendors"))
            .ok()??;
        let gauges = [
            status.lag_ms.map(|lag_ms| lag_ms / 1000),
            status
                .oldest
                .map(|oldest| metad.clock().wall().since(oldest) / 1000),
            Some(status.bytes),
            Some(status.domains),
        ];
        let counters = [status.written_bytes, leadership.backup.lock().repaired_bytes];
        let _scraping = self.scraping.lock();
        let mut families = Vec::new();
        for (gauge, value) in self.gauges.iter().zip(gauges) {
            if let Some(value) = value {
                gauge.set(i64::try_from(value).unwrap_or(i64::MAX));
                families.extend(gauge.collect());
            }
        }
        for (counter, value) in self.counters.iter().zip(counters) {
            counter.reset();
            counter.inc_by(value);
            families.extend(counter.collect());
        }
        Some(families)
    }
}

impl Collector for BackupCollector {
    fn desc(&self) -> Vec<&Desc> {
        let gauges = self.gauges.iter().flat_map(Collector::desc);
        gauges
            .chain(self.counters.iter().flat_map(Collector::desc))
            .collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        self.read().unwrap_or_default()
    }
}
