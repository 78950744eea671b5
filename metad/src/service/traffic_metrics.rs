//! The monthly traffic of vendors, as they last reported it to this leader.

use super::Metad;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntGaugeVec, Opts, Registry};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use ullage_model::fat::query;
use ullage_model::fat::rows::VendorState;
use ullage_model::store::StoreError;
use ullage_model::wire::traffic::TrafficReport;

struct TrafficCollector {
    metad: Weak<Metad>,
    bytes: IntGaugeVec,
    /// Held during a scrape, which resets the gauges.
    scraping: Mutex<()>,
}

pub(super) fn register(metad: &Arc<Metad>, registry: &Registry) -> prometheus::Result<()> {
    let options = Opts::new(
        "ullage_metad_vendor_month_traffic_bytes",
        "Bytes that a vendor has sent and received in this calendar month, and its limit if it has one.",
    );
    registry.register(Box::new(TrafficCollector {
        metad: Arc::downgrade(metad),
        bytes: IntGaugeVec::new(options, &["vendor", "kind"])?,
        scraping: Mutex::default(),
    }))
}

impl TrafficCollector {
    fn read(&self, metad: &Metad) -> Result<(), StoreError> {
        let Some(leadership) = metad.led_now() else {
            return Ok(());
        };
        let state = metad.stale();
        let rows = state.snapshot();
        for (vendor, report) in leadership
            .soft
            .traffic(|report| *report != TrafficReport::default())
        {
            let Some(row) = query::vendor(&rows, vendor)?.filter(|row| row.state != VendorState::Revoked)
            else {
                continue;
            };
            let usage = [("sent", report.sent_bytes), ("received", report.received_bytes)];
            let limit = report.monthly_limit.map(|limit| ("limit", limit));
            for (kind, bytes) in usage.into_iter().chain(limit) {
                let gauge = self.bytes.with_label_values(&[row.name.as_str(), kind]);
                gauge.set(i64::try_from(bytes).unwrap_or(i64::MAX));
            }
        }
        Ok(())
    }
}

impl Collector for TrafficCollector {
    fn desc(&self) -> Vec<&Desc> {
        self.bytes.desc()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let _scraping = self.scraping.lock().unwrap_or_else(PoisonError::into_inner);
        self.bytes.reset();
        if let Some(metad) = self.metad.upgrade()
            && let Err(error) = self.read(&metad)
        {
            tracing::error!(%error, "cannot read the vendors for their traffic metrics");
        }
        self.bytes.collect()
    }
}
