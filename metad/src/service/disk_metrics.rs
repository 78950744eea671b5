//! The state and the errors of each disk, by machine and path. Only the leader exports them.

use super::vendor_series::VendorSeries;
use crate::node::Metad;
use parking_lot::Mutex;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntGaugeVec, Opts, Registry};
use std::sync::{Arc, Weak};
use ullage_model::store::StoreError;

struct DiskCollector {
    metad: Weak<Metad>,
    info: IntGaugeVec,
    errors: IntGaugeVec,
    /// Held during a scrape, which resets the gauges.
    scraping: Mutex<()>,
}

pub(super) fn register(metad: &Arc<Metad>, registry: &Registry) -> prometheus::Result<()> {
    let info = Opts::new(
        "ullage_disk_info",
        "1 for each disk or --disk path, with its vendor and its state.",
    );
    let errors = Opts::new(
        "ullage_disk_errors",
        "I/O errors and damaged copies of a disk since its node started.",
    );
    registry.register(Box::new(DiskCollector {
        metad: Arc::downgrade(metad),
        info: IntGaugeVec::new(info, &["machine", "path", "vendor", "state"])?,
        errors: IntGaugeVec::new(errors, &["machine", "path"])?,
        scraping: Mutex::default(),
    }))
}

impl DiskCollector {
    fn read(&self, metad: &Metad) -> Result<(), StoreError> {
        let Some(leadership) = metad.active_leadership() else {
            return Ok(());
        };
        // A large cluster without disks is not read again for each scrape.
        if leadership.roster().is_some_and(|roster| {
            roster
                .vendors
                .all
                .iter()
                .all(|view| view.row.characteristics.disk().is_none())
        }) {
            return Ok(());
        }
        let series = VendorSeries::read(metad, &metad.stale().snapshot())?;
        for disk in metad.read_disks(&leadership)?.disks {
            if disk.vendor.is_some_and(|vendor| !series.includes(vendor)) {
                continue;
            }
            let labels = [disk.machine.as_str(), &disk.path, &disk.name, disk.state.name()];
            self.info.with_label_values(&labels).set(1);
            if let Some(errors) = disk.errors {
                self.errors
                    .with_label_values(&labels[..2])
                    .set(i64::try_from(errors).unwrap_or(i64::MAX));
            }
        }
        Ok(())
    }
}

impl Collector for DiskCollector {
    fn desc(&self) -> Vec<&Desc> {
        [self.info.desc(), self.errors.desc()].concat()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let _scraping = self.scraping.lock();
        self.info.reset();
        self.errors.reset();
        if let Some(metad) = self.metad.upgrade()
            && let Err(error) = self.read(&metad)
        {
            tracing::error!(%error, "cannot read the disks for their metrics");
        }
        [self.info.collect(), self.errors.collect()].concat()
    }
}
