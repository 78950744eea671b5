//! The state and the errors of each disk, by machine and path. Only the leader exports them.

use super::vendor_series::VendorSeries;
use crate::node::Metad;
use prometheus::IntGaugeVec;
use ullage_metrics::{GaugeSeries as _, metrics};
use ullage_model::store::StoreError;

metrics! {
    pub(super) struct DiskMetrics {
        /// 1 for each disk or --disk path, with its vendor and its state.
        ///
        /// `vendor` is empty for a path without a disk. Only the leader exports it.
        #[metric("ullage_disk_info", labels("machine", "path", "vendor", "state"))]
        info: IntGaugeVec,
        /// I/O errors and damaged copies of a disk since its node started.
        ///
        /// Only the leader exports it.
        #[metric("ullage_disk_errors", labels("machine", "path"))]
        errors: IntGaugeVec,
    }
}

impl DiskMetrics {
    pub(super) fn read(&self, metad: &Metad) -> Result<(), StoreError> {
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
            self.info.set(&labels, 1);
            if let Some(errors) = disk.errors {
                self.errors.set(&labels[..2], errors);
            }
        }
        Ok(())
    }
}
