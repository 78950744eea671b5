//! Metrics of the log, the state machine and proposals. All names start with `ullage_metad_`.

use super::sync_watch::SyncWatch;
use crate::error::Error;
use prometheus::{Histogram, HistogramOpts, HistogramVec, IntCounter, IntGauge, Registry, core::Collector};
use std::sync::Arc;

/// The metrics of one replication group.
#[derive(Clone, Debug)]
pub struct Metrics {
    /// Entries appended to the log.
    pub entries: IntCounter,
    /// Size of each appended entry, including its header.
    pub entry_bytes: Histogram,
    /// Syncs of the log's WAL for appended entries.
    pub syncs: IntCounter,
    pub sync_seconds: Histogram,
    pub(super) sync_watch: Arc<SyncWatch>,
    /// Appends completed per sync.
    pub sync_appends: Histogram,
    pub append_entries: Histogram,
    pub apply_entries: Histogram,
    pub apply_seconds: Histogram,
    /// Index of the last applied entry.
    pub applied_index: IntGauge,
    /// Size of the retained log.
    pub log_bytes: IntGauge,
    pub snapshots: IntCounter,
    pub snapshot_seconds: Histogram,
    /// Time from a leader's snapshot offer until the snapshot was installed.
    pub snapshot_received_seconds: Histogram,
    pub proposals_in_flight: IntGauge,
    pub proposal_bytes_in_flight: IntGauge,
    /// Proposals rejected because too many were in flight.
    pub proposals_refused: IntCounter,
    /// Proposals whose outcome the caller never learned.
    pub proposals_unknown: IntCounter,
    /// ReadIndex rounds that confirmed leadership for waiting reads.
    pub read_rounds: IntCounter,
    pub snapshot_bytes_received: IntCounter,
    /// Snapshot bytes that were reused from an interrupted transfer.
    pub snapshot_bytes_resumed: IntCounter,
    /// Peak number of concurrent append requests to one member.
    pub appends_in_flight_most: IntGauge,
    /// Leader changes that this node has observed.
    pub leader_changes: IntCounter,
    /// Heartbeat round-trip time from this node as the leader, by `member` address.
    pub peer_seconds: HistogramVec,
    pub mirrors: IntGauge,
    pub mirrors_wanted: IntGauge,
    pub mirror_wait_seconds: Histogram,
    pub mirror_failures: IntCounter,
    pub mirror_written_bytes: IntCounter,
}

impl Metrics {
    /// Registers the metrics.
    ///
    /// # Errors
    /// Fails if `registry` already has metrics with these names.
    pub fn new(registry: &Registry) -> Result<Self, Error> {
        let counts = power_of_two_buckets(1.0, 14);
        let bytes = power_of_two_buckets(64.0, 16);
        let seconds = power_of_two_buckets(0.000_05, 18);
        Ok(Self {
            entries: counter(
                registry,
                "raft_entries_total",
                "Entries appended to the Raft log.",
            )?,
            entry_bytes: histogram(
                registry,
                "raft_entry_bytes",
                "Size of a Raft log entry in bytes.",
                &bytes,
            )?,
            syncs: counter(
                registry,
                "raft_syncs_total",
                "Syncs of the Raft log for appended entries.",
            )?,
            sync_seconds: histogram(registry, "raft_sync_seconds", "Duration of a log sync.", &seconds)?,
            sync_watch: Arc::default(),
            sync_appends: histogram(
                registry,
                "raft_sync_appends",
                "Appends made durable per sync.",
                &counts,
            )?,
            append_entries: histogram(registry, "raft_append_entries", "Entries per append.", &counts)?,
            apply_entries: histogram(
                registry,
                "raft_apply_entries",
                "Entries per apply batch.",
                &counts,
            )?,
            apply_seconds: histogram(
                registry,
                "raft_apply_seconds",
                "Duration of an apply batch.",
                &seconds,
            )?,
            applied_index: gauge(registry, "raft_applied_index", "Index of the last applied entry.")?,
            log_bytes: gauge(
                registry,
                "raft_log_bytes",
                "Size of the retained Raft log in bytes.",
            )?,
            snapshots: counter(registry, "raft_snapshots_total", "Snapshots built.")?,
            snapshot_seconds: histogram(
                registry,
                "raft_snapshot_seconds",
                "Time to build a snapshot.",
                &seconds,
            )?,
            snapshot_received_seconds: histogram(
                registry,
                "raft_snapshot_received_seconds",
                "Time to receive and install a snapshot.",
                &seconds,
            )?,
            proposals_in_flight: gauge(registry, "proposals_in_flight", "Proposals in flight.")?,
            proposal_bytes_in_flight: gauge(
                registry,
                "proposal_bytes_in_flight",
                "Total size of the proposals in flight, in bytes.",
            )?,
            proposals_refused: counter(
                registry,
                "proposals_refused_total",
                "Proposals rejected because of overload.",
            )?,
            proposals_unknown: counter(
                registry,
                "proposals_unknown_total",
                "Proposals whose outcome is unknown.",
            )?,
            snapshot_bytes_received: counter(
                registry,
                "raft_snapshot_received_bytes_total",
                "Snapshot bytes received.",
            )?,
            snapshot_bytes_resumed: counter(
                registry,
                "raft_snapshot_resumed_bytes_total",
                "Snapshot bytes reused from an interrupted transfer.",
            )?,
            appends_in_flight_most: gauge(
                registry,
                "raft_appends_in_flight_most",
                "Peak number of concurrent append requests to one member.",
            )?,
            leader_changes: counter(
                registry,
                "raft_leader_changes_total",
                "Leader changes observed by this node, including re-elections of the same leader.",
            )?,
            peer_seconds: register(
                registry,
                HistogramVec::new(
                    HistogramOpts::new(
                        full_name("raft_peer_seconds"),
                        "Round-trip time of heartbeats from this node to a member.",
                    )
                    .buckets(seconds.clone()),
                    &["member"],
                ),
            )?,
            mirrors: gauge(
                registry,
                "mirrors",
                "Disks that hold a current mirror of the metadata.",
            )?,
            mirrors_wanted: gauge(
                registry,
                "mirrors_wanted",
                "Disks that should hold a mirror of the metadata.",
            )?,
            mirror_wait_seconds: histogram(
                registry,
                "mirror_wait_seconds",
                "Time that a log sync waits for the mirrors after the local sync.",
                &seconds,
            )?,
            mirror_failures: counter(
                registry,
                "mirror_failures_total",
                "Mirrors that were dropped or could not be written.",
            )?,
            mirror_written_bytes: counter(
                registry,
                "mirror_written_bytes_total",
                "Bytes of log and full backups written to mirrors.",
            )?,
            read_rounds: counter(
                registry,
                "raft_read_rounds_total",
                "ReadIndex rounds that confirmed leadership for linearizable reads.",
            )?,
        })
    }
}

fn power_of_two_buckets(first: f64, count: i32) -> Vec<f64> {
    (0..count).map(|step| first * 2f64.powi(step)).collect()
}

fn full_name(name: &str) -> String {
    format!("ullage_metad_{name}")
}

fn register<C: Collector + Clone + 'static>(
    registry: &Registry,
    metric: prometheus::Result<C>,
) -> Result<C, Error> {
    let registered = metric.and_then(|metric| registry.register(Box::new(metric.clone())).map(|()| metric));
    registered.map_err(|error| Error::Setting {
        key: "metrics",
        reason: error.to_string(),
    })
}

fn counter(registry: &Registry, name: &str, help: &str) -> Result<IntCounter, Error> {
    register(registry, IntCounter::new(full_name(name), help))
}

fn gauge(registry: &Registry, name: &str, help: &str) -> Result<IntGauge, Error> {
    register(registry, IntGauge::new(full_name(name), help))
}

fn histogram(registry: &Registry, name: &str, help: &str, buckets: &[f64]) -> Result<Histogram, Error> {
    register(
        registry,
        Histogram::with_opts(HistogramOpts::new(full_name(name), help).buckets(buckets.to_vec())),
    )
}
