//! The monthly traffic of vendors, as they last reported it to this leader, and the offline vendors that
//! repair waits for.

use super::vendor_series::{OTHERS, VendorSeries};
use crate::node::Metad;
use crate::store::Throttled;
use parking_lot::Mutex;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntGauge, IntGaugeVec, Opts, Registry};
use std::sync::{Arc, Weak};
use ullage_model::fat::rows::VendorState;
use ullage_model::fat::{lost_after, query};
use ullage_model::store::StoreError;
use ullage_model::traffic::TrafficReport;

struct TrafficCollector {
    metad: Weak<Metad>,
    bytes: IntGaugeVec,
    expected_back: IntGaugeVec,
    postponed: IntGauge,
    /// Held during a scrape, which resets the gauges.
    scraping: Mutex<()>,
}

pub(super) fn register(metad: &Arc<Metad>, registry: &Registry) -> prometheus::Result<()> {
    let options = Opts::new(
        "ullage_metad_vendor_month_traffic_bytes",
        "Bytes that a vendor has sent and received in this calendar month, and its limit if it has one.",
    );
    let expected_back = Opts::new(
        "ullage_metad_vendor_expected_back",
        "1 while a vendor is dead but its lost-after timeout has not expired.",
    );
    registry.register(Box::new(TrafficCollector {
        metad: Arc::downgrade(metad),
        bytes: IntGaugeVec::new(options, &["vendor", "kind"])?,
        expected_back: IntGaugeVec::new(expected_back, &["vendor"])?,
        postponed: IntGauge::new(
            "ullage_metad_postponed_chunks",
            "Chunks whose repair is postponed for vendors that are expected back; 0 unless this node is the leader.",
        )?,
        scraping: Mutex::default(),
    }))
}

impl TrafficCollector {
    fn read(&self, metad: &Metad) -> Result<(), StoreError> {
        let state = metad.stale();
        let rows = Throttled::new(state.snapshot(), metad.scan_pause_budget());
        let (timeouts, now) = (metad.config().vendor_timeouts(), query::cluster_time(&rows)?);
        let series = VendorSeries::read(metad, &rows)?;
        for row in query::vendor_rows(&rows)? {
            if row.state != VendorState::Revoked {
                let plan = query::vendor_plan(&rows, row.vendor)?;
                let setting = lost_after::get(&rows, (&row, &plan), timeouts, now)?;
                let is_expected = setting.is_some_and(|setting| setting.remaining_ms.is_some());
                let name = if series.includes(row.vendor) {
                    &row.name
                } else {
                    OTHERS
                };
                self.expected_back
                    .with_label_values(&[name])
                    .add(i64::from(is_expected));
            }
        }
        let Some(leadership) = metad.active_leadership() else {
            return Ok(());
        };
        let postponed = leadership.moves.lock().postponed;
        self.postponed.set(i64::try_from(postponed).unwrap_or(i64::MAX));
        for (vendor, report) in leadership
            .soft
            .traffic(|report| *report != TrafficReport::default())
        {
            if !series.includes(vendor) {
                continue;
            }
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
        [
            self.bytes.desc(),
            self.expected_back.desc(),
            self.postponed.desc(),
        ]
        .concat()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let _scraping = self.scraping.lock();
        self.bytes.reset();
        self.expected_back.reset();
        self.postponed.set(0);
        if let Some(metad) = self.metad.upgrade()
            && let Err(error) = self.read(&metad)
        {
            tracing::error!(%error, "cannot read the vendors for their traffic metrics");
        }
        [
            self.bytes.collect(),
            self.expected_back.collect(),
            self.postponed.collect(),
        ]
        .concat()
    }
}
