//! Metrics of access logs and inventories.

use prometheus::{IntCounter, IntCounterVec, IntGauge};
use ullage_metrics::metrics;

metrics! {
    #[derive(Clone, Debug)]
    pub(super) struct ReportMetrics {
        /// Access log records, by outcome.
        ///
        /// A record is dropped if the buffer is full (`overflowed`), or if it cannot be written to its target bucket
        /// (`undeliverable`).
        #[metric(
            "ullage_gateway_access_log_records_total",
            labels("outcome" = ["written", "overflowed", "undeliverable"])
        )]
        records: IntCounterVec,
        // The buffer limit is enforced by reading this gauge.
        /// Bytes of access log records that have not been written yet.
        ///
        /// It is limited to 32 MiB.
        #[metric("ullage_gateway_access_log_buffered_bytes")]
        pub(super) buffered_bytes: IntGauge,
        /// Inventory reports, by outcome.
        #[metric("ullage_gateway_inventories_total", labels("outcome" = ["written", "failed"]))]
        inventories: IntCounterVec,
        /// Versions and delete markers read for inventory reports.
        #[metric("ullage_gateway_inventory_entries_total")]
        pub(super) inventory_entries: IntCounter,
    }
    internal {
        pub(super) records_written: IntCounter = records.with_label_values(&["written"]),
        pub(super) records_overflowed: IntCounter = records.with_label_values(&["overflowed"]),
        pub(super) records_undeliverable: IntCounter = records.with_label_values(&["undeliverable"]),
        pub(super) inventories_written: IntCounter = inventories.with_label_values(&["written"]),
        pub(super) inventories_failed: IntCounter = inventories.with_label_values(&["failed"]),
    }
}
