//! Metrics of access logs and inventories.

use prometheus::{IntCounter, IntCounterVec, IntGauge, Opts, Registry};

#[derive(Clone, Debug)]
pub(super) struct ReportMetrics {
    pub(super) records_written: IntCounter,
    /// Records that were dropped because the buffer was full.
    pub(super) records_overflowed: IntCounter,
    /// Records that could not be written to their target bucket.
    pub(super) records_undeliverable: IntCounter,
    /// The size of the records that are buffered or being written. The buffer limit is enforced by reading
    /// this gauge.
    pub(super) buffered_bytes: IntGauge,
    pub(super) inventories_written: IntCounter,
    pub(super) inventories_failed: IntCounter,
    pub(super) inventory_entries: IntCounter,
}

impl ReportMetrics {
    pub(super) fn register(registry: &Registry) -> prometheus::Result<Self> {
        let by_outcome = |name: &str, help: &str| {
            let counters = IntCounterVec::new(Opts::new(name, help), &["outcome"])?;
            registry.register(Box::new(counters.clone())).map(|()| counters)
        };
        let records = by_outcome(
            "ullage_gateway_access_log_records_total",
            "Access log records, by outcome",
        )?;
        let inventories = by_outcome(
            "ullage_gateway_inventories_total",
            "Inventory reports, by outcome",
        )?;
        let metrics = Self {
            records_written: records.with_label_values(&["written"]),
            records_overflowed: records.with_label_values(&["overflowed"]),
            records_undeliverable: records.with_label_values(&["undeliverable"]),
            buffered_bytes: IntGauge::new(
                "ullage_gateway_access_log_buffered_bytes",
                "Bytes of access log records that have not been written yet",
            )?,
            inventories_written: inventories.with_label_values(&["written"]),
            inventories_failed: inventories.with_label_values(&["failed"]),
            inventory_entries: IntCounter::new(
                "ullage_gateway_inventory_entries_total",
                "Versions and delete markers read for inventory reports",
            )?,
        };
        registry.register(Box::new(metrics.buffered_bytes.clone()))?;
        registry.register(Box::new(metrics.inventory_entries.clone()))?;
        Ok(metrics)
    }
}
