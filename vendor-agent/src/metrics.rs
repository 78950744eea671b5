//! The agent's Prometheus metrics.

use crate::config::DeviceConfig;
use prometheus::{Histogram, IntCounter, IntCounterVec, IntGauge, IntGaugeVec};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use ullage_metrics::{GaugeSeries as _, doubling, metrics, to_i64};
use ullage_model::fat::rows::DeviceState;
use ullage_model::ids::DeviceId;
use ullage_protocol::repair::QuarantineUsage;

metrics! {
    /// The metrics that every agent has.
    pub struct Metrics {
        /// Chunks stored on this vendor.
        #[metric("ullage_agent_chunks_stored_total")]
        pub chunks_stored: IntCounter,
        /// Chunks rejected, by reason.
        ///
        /// `grant` means a rejected access token, and `cut` a truncated transfer.
        #[metric(
            "ullage_agent_chunks_refused_total",
            labels("reason" = [
                "grant", "lease_closed", "header", "damaged", "full", "devices", "not_found", "copy_damaged",
                "overloaded", "not_ready", "cut", "link",
            ])
        )]
        pub chunks_refused: IntCounterVec,
        /// Chunks forwarded to the next hop.
        #[metric("ullage_agent_chunks_forwarded_total")]
        pub chunks_forwarded: IntCounter,
        /// Bytes of stored chunk data received.
        #[metric("ullage_agent_received_bytes_total")]
        pub bytes_received: IntCounter,
        /// Bytes of stored chunk data sent to readers.
        #[metric("ullage_agent_read_bytes_total")]
        pub bytes_read: IntCounter,
        /// Reads, by outcome.
        #[metric("ullage_agent_reads_total", labels("outcome" = ["ok", "refused", "failed"]))]
        pub reads: IntCounterVec,
        /// Group commits: groups of records written and synced.
        #[metric("ullage_agent_fsyncs_total")]
        pub fsyncs: IntCounter,
        /// Latency of a group commit in seconds, from the start of the write until it is durable.
        #[metric("ullage_agent_fsync_seconds", buckets = doubling::<16>(0.000_05))]
        pub fsync_seconds: Histogram,
        /// Records per group commit.
        #[metric("ullage_agent_group_records", buckets = doubling::<11>(1.0))]
        pub group_records: Histogram,
        /// Receipts issued. Those for a gateway in the same process get no signature.
        #[metric("ullage_agent_receipts_signed_total")]
        pub receipts_signed: IntCounter,
        /// Signatures created; each covers a list of receipts.
        #[metric("ullage_agent_signatures_total")]
        pub signatures: IntCounter,
        /// Bytes of chunks being received or written.
        #[metric("ullage_agent_in_flight_bytes")]
        pub in_flight_bytes: IntGauge,
        /// Space in bytes, by device and state (used, free).
        #[metric("ullage_agent_room_bytes", labels("device", "state"))]
        pub space_bytes: IntGaugeVec,
        /// Bytes of metadata backups that this vendor stores.
        #[metric("ullage_agent_backup_bytes")]
        pub backup_bytes: IntGauge,
        /// Bytes of metadata backups transferred, by direction.
        #[metric("ullage_agent_backup_traffic_bytes_total", labels("direction" = ["sent", "received"]))]
        pub backup_traffic_bytes: IntCounterVec,
        /// Stored bytes that were sent to gateways, and that gateways confirmed as received and verified.
        ///
        /// These [totals](../offering-a-disk/offer-your-disk.md#check-the-status) are also counted for a `--disk`.
        #[metric("ullage_agent_download_bytes_total", labels("kind" = ["sent", "confirmed"]))]
        pub download_bytes: IntCounterVec,
        /// Bytes sent and received in this calendar month (UTC), with estimated packet headers.
        ///
        /// They are not counted for a `--disk`.
        #[metric("ullage_agent_month_traffic_bytes", labels("direction"))]
        pub month_traffic_bytes: IntGaugeVec,
        /// Copies that have a deletion order and are not deleted yet.
        #[metric("ullage_agent_erase_backlog_copies")]
        pub deletion_backlog: IntGauge,
        /// Copies found to be damaged or lost.
        #[metric("ullage_agent_damaged_copies_total")]
        pub damaged_copies: IntCounter,
        /// Copies deleted.
        #[metric("ullage_agent_erased_copies_total")]
        pub deleted_copies: IntCounter,
        /// Pieces read and verified by scrubs.
        #[metric("ullage_agent_scrubbed_pieces_total")]
        pub scrubbed_pieces: IntCounter,
        /// Copies sent to other vendors at the request of the metadata service, by outcome.
        #[metric("ullage_agent_copies_sent_total", labels("outcome" = ["sent", "failed"]))]
        pub copies_sent: IntCounterVec,
        /// Shards that this vendor was ordered to rebuild, by outcome.
        #[metric("ullage_agent_rebuilds_total", labels("outcome" = ["rebuilt", "failed"]))]
        pub rebuilds: IntCounterVec,
        /// Bytes of source shards transferred for rebuilds, by direction.
        #[metric("ullage_agent_rebuild_bytes_total", labels("direction" = ["sent", "received"]))]
        pub rebuild_bytes: IntCounterVec,
        /// Source shards that this vendor could not use for a rebuild, by reason.
        #[metric(
            "ullage_agent_rebuild_source_failures_total",
            labels("reason" = ["wrong_data", "unavailable"])
        )]
        pub rebuild_source_failures: IntCounterVec,
        /// Storage audit responses, by whether the vendor could prove that it stores the copy (shown, not_shown).
        #[metric("ullage_agent_audits_total", labels("outcome" = ["shown", "not_shown"]))]
        pub audits: IntCounterVec,
        /// Quarantined copies: retained copies from earlier epochs that the metadata does not list.
        ///
        /// It dates from the last comparison with the FAT.
        #[metric("ullage_agent_quarantined_copies")]
        quarantined_copies: IntGauge,
        /// Bytes used by quarantined copies.
        ///
        /// It dates from the last comparison with the FAT.
        #[metric("ullage_agent_quarantined_bytes")]
        quarantined_bytes: IntGauge,
        /// Damaged bytes that replay skipped because they belong to no valid record.
        #[metric("ullage_agent_replay_damaged_bytes_total")]
        pub replay_damaged_bytes: IntCounter,
        /// 1 for the device's current state, 0 for the other states.
        ///
        /// `state` is `healthy`, `read_only` or `gone`.
        #[metric("ullage_agent_device_state", labels("device", "state"))]
        device_state: IntGaugeVec,
        /// Always 1; the labels give the device's path and class.
        #[metric("ullage_agent_device_info", labels("device", "path", "class"))]
        device_info: IntGaugeVec,
        /// Device errors, by kind: write, read, or damaged (checksum mismatch).
        #[metric("ullage_agent_device_errors_total", labels("device", "kind"))]
        device_errors: IntCounterVec,
    }
    internal {
        /// See [`crate::Agent::error_count`]. It is not exported.
        pub(crate) error_count: AtomicU64 = AtomicU64::new(0),
    }
}

metrics! {
    /// An agent that runs without a network, as in a standalone store, does not have these metrics.
    pub(crate) struct NetworkMetrics {
        /// Open connections from an outbound-only agent to gateways.
        ///
        /// It is normally three per gateway.
        #[metric("ullage_agent_gateway_connections")]
        pub(crate) gateway_connections: IntGauge,
    }
}

/// The values of the `state` label for devices.
const DEVICE_STATES: [(&str, DeviceState); 3] = [
    ("healthy", DeviceState::Healthy),
    ("read_only", DeviceState::ReadOnly),
    ("gone", DeviceState::Gone),
];

/// The kind of a device error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeviceErrorKind {
    /// A write or sync failed, or the index could not record it.
    Write,
    Read,
    /// Data that was read back has a wrong checksum.
    Damaged,
}

impl DeviceErrorKind {
    const ALL: [Self; 3] = [Self::Write, Self::Read, Self::Damaged];

    /// Classifies the read of a copy that is either `lost` or damaged.
    pub(crate) fn of_failed_read(lost: bool) -> Self {
        if lost { Self::Read } else { Self::Damaged }
    }

    fn label(self) -> &'static str {
        match self {
            Self::Write => "write",
            Self::Read => "read",
            Self::Damaged => "damaged",
        }
    }
}

impl Metrics {
    pub(crate) fn set_quarantined(&self, totals: QuarantineUsage) {
        self.quarantined_copies.set(to_i64(totals.copies));
        self.quarantined_bytes.set(to_i64(totals.bytes));
    }

    /// Sets the state gauges of a device and initializes its error counters.
    pub(crate) fn set_device_state(&self, device: DeviceId, current: DeviceState) {
        let device = device.0.to_string();
        for (label, state) in DEVICE_STATES {
            self.device_state
                .set(&[&device, label], u64::from(state == current));
        }
        for failure in DeviceErrorKind::ALL {
            self.device_errors.with_label_values(&[&device, failure.label()]);
        }
    }

    /// Removes the state gauges of a device that was removed.
    pub(crate) fn forget_device(&self, device: DeviceId) {
        let device = device.0.to_string();
        for (label, _) in DEVICE_STATES {
            // This fails only if the series was never created.
            let _ = self.device_state.remove_label_values(&[&device, label]);
        }
    }

    /// Exports the paths of the configured devices and removes the series of all others.
    pub(crate) fn set_device_paths<'a>(&self, devices: impl Iterator<Item = (DeviceId, &'a DeviceConfig)>) {
        self.device_info.reset();
        for (device, config) in devices {
            let (device, path) = (device.0.to_string(), config.path.display().to_string());
            self.device_info.set(&[&device, &path, &config.class], 1);
        }
    }

    pub(crate) fn count_device_error(&self, device: DeviceId, failure: DeviceErrorKind) {
        self.error_count.fetch_add(1, Ordering::Relaxed);
        let device = device.0.to_string();
        self.device_errors
            .with_label_values(&[&device, failure.label()])
            .inc();
    }

    /// Records a completed group commit.
    pub(crate) fn group_written(&self, records: usize, elapsed: Duration) {
        self.fsyncs.inc();
        self.fsync_seconds.observe(elapsed.as_secs_f64());
        self.group_records.observe(records as f64);
    }
}
