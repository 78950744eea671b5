//! The agent's Prometheus metrics.

use crate::config::DeviceConfig;
use prometheus::{
    Histogram, HistogramOpts, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry,
};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use ullage_model::fat::rows::DeviceState;
use ullage_model::ids::DeviceId;
use ullage_protocol::repair::QuarantineUsage;

/// The values of the `reason` label for rejected chunks.
const REJECTION_REASONS: [&str; 12] = [
    "grant",
    "lease_closed",
    "header",
    "damaged",
    "full",
    "devices",
    "not_found",
    "copy_damaged",
    "overloaded",
    "not_ready",
    "cut",
    "link",
];

/// All metrics of one agent. [`Metrics::new`] has the description of each.
pub struct Metrics {
    pub chunks_stored: IntCounter,
    pub chunks_refused: IntCounterVec,
    pub chunks_forwarded: IntCounter,
    pub bytes_received: IntCounter,
    pub bytes_read: IntCounter,
    pub reads: IntCounterVec,
    pub fsyncs: IntCounter,
    pub fsync_seconds: Histogram,
    pub group_records: Histogram,
    pub receipts_signed: IntCounter,
    pub signatures: IntCounter,
    pub in_flight_bytes: IntGauge,
    pub space_bytes: IntGaugeVec,
    pub backup_bytes: IntGauge,
    pub backup_traffic_bytes: IntCounterVec,
    pub deletion_backlog: IntGauge,
    pub damaged_copies: IntCounter,
    pub deleted_copies: IntCounter,
    pub scrubbed_pieces: IntCounter,
    pub copies_sent: IntCounterVec,
    pub rebuilds: IntCounterVec,
    pub rebuild_bytes: IntCounterVec,
    pub rebuild_source_failures: IntCounterVec,
    pub audits: IntCounterVec,
    quarantined_copies: IntGauge,
    quarantined_bytes: IntGauge,
    pub replay_damaged_bytes: IntCounter,
    device_state: IntGaugeVec,
    device_info: IntGaugeVec,
    device_errors: IntCounterVec,
    /// See [`crate::Agent::error_count`]. It is not exported.
    pub(crate) error_count: AtomicU64,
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

    fn label(self) -> &'static str {
        match self {
            Self::Write => "write",
            Self::Read => "read",
            Self::Damaged => "damaged",
        }
    }
}

impl Metrics {
    /// Creates and registers the metrics.
    ///
    /// # Errors
    /// Fails if `registry` already has a metric with one of the names.
    pub fn new(registry: &Registry) -> Result<Self, prometheus::Error> {
        let counter = |name: &str, help: &str| -> Result<IntCounter, prometheus::Error> {
            let metric = IntCounter::new(format!("ullage_agent_{name}"), help)?;
            registry.register(Box::new(metric.clone()))?;
            Ok(metric)
        };
        let counters = |name: &str, help: &str, label: &str, values: &[&str]| {
            let metric = IntCounterVec::new(Opts::new(format!("ullage_agent_{name}"), help), &[label])?;
            // Export every series as 0 from the start. Otherwise the first increment is indistinguishable
            // from a process start.
            for value in values {
                metric.with_label_values(&[*value]);
            }
            registry.register(Box::new(metric.clone()))?;
            Ok::<IntCounterVec, prometheus::Error>(metric)
        };
        let gauge = |name: &str, help: &str| -> Result<IntGauge, prometheus::Error> {
            let metric = IntGauge::new(format!("ullage_agent_{name}"), help)?;
            registry.register(Box::new(metric.clone()))?;
            Ok(metric)
        };
        let histogram = |name: &str, help: &str, buckets: Vec<f64>| -> Result<Histogram, prometheus::Error> {
            let options = HistogramOpts::new(format!("ullage_agent_{name}"), help).buckets(buckets);
            let metric = Histogram::with_opts(options)?;
            registry.register(Box::new(metric.clone()))?;
            Ok(metric)
        };
        let space_bytes = IntGaugeVec::new(
            Opts::new(
                "ullage_agent_room_bytes",
                "Space in bytes, by device and state (used, free).",
            ),
            &["device", "state"],
        )?;
        registry.register(Box::new(space_bytes.clone()))?;
        let by_device = |name: &str, help: &str, other: &[&str]| -> Result<IntGaugeVec, prometheus::Error> {
            let labels = [&["device"][..], other].concat();
            let metric = IntGaugeVec::new(Opts::new(format!("ullage_agent_{name}"), help), &labels)?;
            registry.register(Box::new(metric.clone()))?;
            Ok(metric)
        };
        let device_errors = IntCounterVec::new(
            Opts::new(
                "ullage_agent_device_errors_total",
                "Device errors, by kind: write, read, or damaged (checksum mismatch).",
            ),
            &["device", "kind"],
        )?;
        registry.register(Box::new(device_errors.clone()))?;
        Ok(Self {
            device_state: by_device(
                "device_state",
                "1 for the device's current state, 0 for the other states.",
                &["state"],
            )?,
            device_info: by_device(
                "device_info",
                "Always 1; the labels give the device's path and class.",
                &["path", "class"],
            )?,
            device_errors,
            error_count: AtomicU64::new(0),
            chunks_stored: counter("chunks_stored_total", "Chunks stored on this vendor.")?,
            chunks_refused: counters(
                "chunks_refused_total",
                "Chunks rejected, by reason.",
                "reason",
                &REJECTION_REASONS,
            )?,
            chunks_forwarded: counter("chunks_forwarded_total", "Chunks forwarded to the next hop.")?,
            bytes_received: counter("received_bytes_total", "Bytes of stored chunk data received.")?,
            bytes_read: counter("read_bytes_total", "Bytes of stored chunk data sent to readers.")?,
            reads: counters(
                "reads_total",
                "Reads, by outcome.",
                "outcome",
                &["ok", "refused", "failed"],
            )?,
            fsyncs: counter(
                "fsyncs_total",
                "Group commits: groups of records written and synced.",
            )?,
            fsync_seconds: histogram(
                "fsync_seconds",
                "Latency of a group commit in seconds, from the start of the write until it is durable.",
                prometheus::exponential_buckets(0.000_05, 2.0, 16)?,
            )?,
            group_records: histogram(
                "group_records",
                "Records per group commit.",
                prometheus::exponential_buckets(1.0, 2.0, 11)?,
            )?,
            receipts_signed: counter("receipts_signed_total", "Receipts signed.")?,
            signatures: counter(
                "signatures_total",
                "Signatures created; each covers a list of receipts.",
            )?,
            in_flight_bytes: gauge("in_flight_bytes", "Bytes of chunks being received or written.")?,
            space_bytes,
            backup_bytes: gauge(
                "backup_bytes",
                "Bytes of metadata backups that this vendor stores.",
            )?,
            backup_traffic_bytes: counters(
                "backup_traffic_bytes_total",
                "Bytes of metadata backups transferred, by direction.",
                "direction",
                &["sent", "received"],
            )?,
            deletion_backlog: gauge(
                "erase_backlog_copies",
                "Copies that have a deletion order and are not deleted yet.",
            )?,
            damaged_copies: counter("damaged_copies_total", "Copies found to be damaged or lost.")?,
            deleted_copies: counter("erased_copies_total", "Copies deleted.")?,
            scrubbed_pieces: counter("scrubbed_pieces_total", "Pieces read and verified by scrubs.")?,
            copies_sent: counters(
                "copies_sent_total",
                "Copies sent to other vendors at the request of the metadata service, by outcome.",
                "outcome",
                &["sent", "failed"],
            )?,
            rebuilds: counters(
                "rebuilds_total",
                "Shards that this vendor was ordered to rebuild, by outcome.",
                "outcome",
                &["rebuilt", "failed"],
            )?,
            rebuild_bytes: counters(
                "rebuild_bytes_total",
                "Bytes of source shards transferred for rebuilds, by direction.",
                "direction",
                &["sent", "received"],
            )?,
            rebuild_source_failures: counters(
                "rebuild_source_failures_total",
                "Source shards that this vendor could not use for a rebuild, by reason.",
                "reason",
                &["wrong_data", "unavailable"],
            )?,
            audits: counters(
                "audits_total",
                "Storage audit responses, by whether the vendor could prove that it stores the copy (shown, not_shown).",
                "outcome",
                &["shown", "not_shown"],
            )?,
            quarantined_copies: gauge(
                "quarantined_copies",
                "Quarantined copies: retained copies from earlier epochs that the metadata does not list.",
            )?,
            quarantined_bytes: gauge("quarantined_bytes", "Bytes used by quarantined copies.")?,
            replay_damaged_bytes: counter(
                "replay_damaged_bytes_total",
                "Damaged bytes that replay skipped because they belong to no valid record.",
            )?,
        })
    }

    pub(crate) fn set_quarantined(&self, totals: QuarantineUsage) {
        for (gauge, value) in [
            (&self.quarantined_copies, totals.copies),
            (&self.quarantined_bytes, totals.bytes),
        ] {
            gauge.set(i64::try_from(value).unwrap_or(i64::MAX));
        }
    }

    /// Sets the state gauges of a device and initializes its error counters.
    pub(crate) fn set_device_state(&self, device: DeviceId, current: DeviceState) {
        let device = device.0.to_string();
        for (label, state) in DEVICE_STATES {
            let is_current = i64::from(state == current);
            self.device_state
                .with_label_values(&[&device, label])
                .set(is_current);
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
            self.device_info
                .with_label_values(&[&device, &path, &config.class])
                .set(1);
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
