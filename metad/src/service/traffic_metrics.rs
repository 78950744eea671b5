//! The monthly traffic of vendors, as they last reported it to this leader, and the offline vendors that
//! repair waits for.

use super::vendor_series::{OTHERS, VendorSeries};
use crate::node::Metad;
use crate::store::Throttled;
use prometheus::{IntGauge, IntGaugeVec};
use ullage_metrics::{GaugeSeries as _, metrics, to_i64};
use ullage_model::fat::rows::VendorState;
use ullage_model::fat::{lost_after, query};
use ullage_model::store::StoreError;
use ullage_model::traffic::TrafficReport;

metrics! {
    pub(super) struct TrafficMetrics {
        /// Bytes that a vendor has sent and received in this calendar month, and its limit if it has one.
        ///
        /// `kind` is `sent`, `received` or `limit`. Only the leader exports it.
        #[metric("ullage_metad_vendor_month_traffic_bytes", labels("vendor", "kind"))]
        bytes: IntGaugeVec,
        /// 1 while a vendor is dead but its lost-after timeout has not expired.
        #[metric("ullage_metad_vendor_expected_back", labels("vendor"))]
        expected_back: IntGaugeVec,
        /// Chunks whose repair is postponed for vendors that are expected back; 0 unless this node is the leader.
        ///
        /// It dates from the last pass over the repair queue.
        #[metric("ullage_metad_postponed_chunks")]
        postponed: IntGauge,
    }
}

impl TrafficMetrics {
    pub(super) fn read(&self, metad: &Metad) -> Result<(), StoreError> {
        let state = metad.stale();
        let rows = Throttled::new(state.snapshot(), metad.scan_pause_budget());
        let (timeouts, now) = (metad.config().vendor_timeouts(), query::cluster_time(&rows)?);
        let series = VendorSeries::read(metad, &rows)?;
        for row in query::vendor_rows(&rows, query::Kinds::All)? {
            if row.state != VendorState::Revoked {
                let plan = query::vendor_plan(&rows, row.vendor)?;
                let setting = lost_after::get(&rows, (&row, &plan), timeouts, now)?;
                let is_expected = setting.is_some_and(|setting| setting.remaining_ms.is_some());
                let name = if series.includes(row.vendor) {
                    &row.name
                } else {
                    OTHERS
                };
                self.expected_back.add(&[name], u64::from(is_expected));
            }
        }
        let Some(leadership) = metad.active_leadership() else {
            return Ok(());
        };
        let postponed = leadership.moves.lock().postponed;
        self.postponed.set(to_i64(postponed));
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
                self.bytes.set(&[&row.name, kind], bytes);
            }
        }
        Ok(())
    }
}
