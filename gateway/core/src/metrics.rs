//! Counters and gauges of the gateway's data path. Client requests are counted by the server.

use prometheus::{IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry};

/// The values of the `reason` label for resent copies.
const RESEND_REASONS: [&str; 14] = [
    "unresponsive",
    "relay",
    "receipt",
    "grant",
    "lease_closed",
    "header",
    "damaged",
    "full",
    "devices",
    "copy",
    "overloaded",
    "not_ready",
    "cut",
    "link",
];
/// The values of the `outcome` label for reads.
const READ_OUTCOMES: [&str; 7] = [
    "good",
    "damaged",
    "not_found",
    "busy",
    "failed",
    "silent",
    "unknown_vendor",
];

/// The data path's metrics, `ullage_gateway_…`.
#[derive(Clone, Debug)]
pub struct Metrics {
    /// Chunks that were stored, including under-replicated ones.
    pub chunks_stored: IntCounter,
    /// Chunks that could not be stored.
    pub chunks_failed: IntCounter,
    /// Chunks stored with fewer copies than their class requires, because vendors were offline or slow.
    pub chunks_under_replicated: IntCounter,
    pub converted_bytes: IntCounter,
    pub conversions_failed: IntCounter,
    /// Slow copies that were left to repair after the write quorum and the grace period.
    pub copies_abandoned: IntCounter,
    /// Chunk transfers that are waiting for capacity on a vendor's link.
    pub transfers_queued: IntGauge,
    /// Copies that were resent, by the reason why the previous attempt failed.
    pub copies_resent: IntCounterVec,
    /// Requests that a rate limit rejected, by account.
    pub throttled_requests: IntCounterVec,
    /// Bytes that a rate limit delayed, by account.
    pub throttled_bytes: IntCounterVec,
    /// Receipts that failed validation.
    pub receipts_rejected: IntCounter,
    /// Stored bytes sent to vendors, counting each copy.
    pub sent_bytes: IntCounter,
    /// Plaintext bytes of stored bodies, by location: inline or at vendors.
    pub stored_bytes: IntCounterVec,
    /// Plaintext bytes read and verified.
    pub read_bytes: IntCounter,
    /// Read requests to vendors, by outcome.
    pub reads: IntCounterVec,
    /// Reads that were hedged at a second copy because the first was slow.
    pub hedges: IntCounter,
    /// Plaintext bytes that reads decoded from other shards.
    pub decoded_bytes: IntCounter,
    /// Decoded frames that failed authentication.
    pub decode_mismatches: IntCounter,
    /// Requests for provisional FATs, by outcome.
    pub leases: IntCounterVec,
    /// Open provisional FATs of this gateway.
    pub leases_open: IntGauge,
    /// Unused space in the open provisional FATs, in bytes.
    pub lease_unused_bytes: IntGauge,
    /// Reserved memory, by purpose.
    pub memory_bytes: IntGaugeVec,
    /// The memory budget, by purpose.
    pub memory_max_bytes: IntGaugeVec,
    /// Score of the path to each vendor.
    pub path_score: IntGaugeVec,
    /// Probes of paths, by outcome.
    pub probes: IntCounterVec,
    /// Failed transfers between vendors, by source and destination vendor.
    pub links_failed: IntCounterVec,
    /// Stored bytes that this gateway sent to vendors. A chain counts each byte once.
    pub uplink_bytes: IntCounter,
    /// Sessions opened.
    pub sessions: IntCounter,
    /// Copies that vendors still had after signing a deletion receipt for them.
    pub deleted_copies_served: IntCounter,
    /// Commands whose outcome was unknown and had to be queried.
    pub outcomes_resolved: IntCounter,
    /// Blobs whose upload was abandoned.
    pub blobs_abandoned: IntCounter,
}

fn counter(registry: &Registry, name: &str, help: &str) -> Result<IntCounter, prometheus::Error> {
    let counter = IntCounter::new(name, help)?;
    registry.register(Box::new(counter.clone()))?;
    Ok(counter)
}

fn counters(
    registry: &Registry,
    name: &str,
    help: &str,
    (label, values): (&str, &[&str]),
) -> Result<IntCounterVec, prometheus::Error> {
    let counters = IntCounterVec::new(Opts::new(name, help), &[label])?;
    // Export each series as 0 from the start. Otherwise its first increment would look like a process start.
    for value in values {
        counters.with_label_values(&[*value]);
    }
    registry.register(Box::new(counters.clone()))?;
    Ok(counters)
}

fn gauge(registry: &Registry, name: &str, help: &str) -> Result<IntGauge, prometheus::Error> {
    let gauge = IntGauge::new(name, help)?;
    registry.register(Box::new(gauge.clone()))?;
    Ok(gauge)
}

fn gauges(
    registry: &Registry,
    name: &str,
    help: &str,
    label: &str,
) -> Result<IntGaugeVec, prometheus::Error> {
    let gauges = IntGaugeVec::new(Opts::new(name, help), &[label])?;
    registry.register(Box::new(gauges.clone()))?;
    Ok(gauges)
}

/// Only pairs of vendors that have had a failure are exported.
fn links(registry: &Registry) -> Result<IntCounterVec, prometheus::Error> {
    let links = IntCounterVec::new(
        Opts::new(
            "ullage_gateway_links_failed_total",
            "Copies that could not be forwarded from one vendor to the next, by source and destination vendor.",
        ),
        &["from", "to"],
    )?;
    registry.register(Box::new(links.clone()))?;
    Ok(links)
}

impl Metrics {
    /// Registers all metrics of the data path.
    ///
    /// # Errors
    /// Fails if one of the names is already registered.
    pub fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        Ok(Self {
            chunks_stored: counter(
                registry,
                "ullage_gateway_chunks_stored_total",
                "Chunks stored, including under-replicated ones.",
            )?,
            chunks_under_replicated: counter(
                registry,
                "ullage_gateway_chunks_short_total",
                "Chunks stored under-replicated (with fewer copies than their class requires) because vendors were offline or slow.",
            )?,
            converted_bytes: counter(
                registry,
                "ullage_gateway_converted_bytes_total",
                "Plaintext bytes of the chunks that this gateway converted between whole copies and shards.",
            )?,
            conversions_failed: counter(
                registry,
                "ullage_gateway_conversions_failed_total",
                "Attempts to convert a chunk that failed. The chunk keeps its layout and is retried.",
            )?,
            copies_abandoned: counter(
                registry,
                "ullage_gateway_copies_abandoned_total",
                "Slow copies that were left to repair after the write quorum and the grace period.",
            )?,
            transfers_queued: gauge(
                registry,
                "ullage_gateway_chunk_transfers_queued",
                "Chunk transfers waiting for capacity on a vendor's network link.",
            )?,
            chunks_failed: counter(
                registry,
                "ullage_gateway_chunks_failed_total",
                "Chunks that could not be stored.",
            )?,
            copies_resent: counters(
                registry,
                "ullage_gateway_copies_resent_total",
                "Copies that were resent, by the reason why the previous attempt failed.",
                ("reason", &RESEND_REASONS),
            )?,
            throttled_requests: counters(
                registry,
                "ullage_gateway_throttled_requests_total",
                "S3 requests that an account's rate limit rejected.",
                ("account", &[]),
            )?,
            throttled_bytes: counters(
                registry,
                "ullage_gateway_throttled_bytes_total",
                "Bytes of object data that an account's rate limit delayed.",
                ("account", &[]),
            )?,
            receipts_rejected: counter(
                registry,
                "ullage_gateway_receipts_refused_total",
                "Receipts rejected because their signature was invalid or they did not match what was sent.",
            )?,
            sent_bytes: counter(
                registry,
                "ullage_gateway_sent_bytes_total",
                "Stored bytes of the copies that vendors confirmed with a receipt.",
            )?,
            stored_bytes: counters(
                registry,
                "ullage_gateway_stored_bytes_total",
                "Plaintext bytes of finalized bodies, by storage location.",
                ("place", &["nowhere", "inline", "vendors"]),
            )?,
            read_bytes: counter(
                registry,
                "ullage_gateway_read_bytes_total",
                "Plaintext bytes read and verified.",
            )?,
            reads: counters(
                registry,
                "ullage_gateway_reads_total",
                "Reads of copies, by outcome.",
                ("outcome", &READ_OUTCOMES),
            )?,
            hedges: counter(
                registry,
                "ullage_gateway_read_hedges_total",
                "Reads hedged at a second copy because the first was slow.",
            )?,
            decoded_bytes: counter(
                registry,
                "ullage_gateway_read_decoded_bytes_total",
                "Plaintext bytes that reads decoded from other shards.",
            )?,
            decode_mismatches: counter(
                registry,
                "ullage_gateway_read_decode_mismatches_total",
                "Decoded frames that failed authentication because a source shard was wrong.",
            )?,
            leases: counters(
                registry,
                "ullage_gateway_lease_requests_total",
                "Requests for leases (provisional FATs), by outcome.",
                ("outcome", &["granted", "refused"]),
            )?,
            leases_open: gauge(
                registry,
                "ullage_gateway_leases_open",
                "Open leases (provisional FATs) of this gateway.",
            )?,
            lease_unused_bytes: gauge(
                registry,
                "ullage_gateway_lease_unused_bytes",
                "Unused space in this gateway's leases (provisional FATs).",
            )?,
            memory_bytes: gauges(
                registry,
                "ullage_gateway_memory_bytes",
                "Memory reserved for request and response bodies, by direction.",
                "way",
            )?,
            memory_max_bytes: gauges(
                registry,
                "ullage_gateway_memory_max_bytes",
                "Memory budget for request and response bodies, by direction.",
                "way",
            )?,
            path_score: gauges(
                registry,
                "ullage_gateway_path_score",
                "Score of the network path to a vendor.",
                "vendor",
            )?,
            probes: counters(
                registry,
                "ullage_gateway_probes_total",
                "Probes of network paths to vendors, by outcome.",
                ("outcome", &["answered", "lost", "unreached"]),
            )?,
            links_failed: links(registry)?,
            uplink_bytes: counter(
                registry,
                "ullage_gateway_uplink_bytes_total",
                "Stored bytes that this gateway sent to vendors.",
            )?,
            sessions: counter(registry, "ullage_gateway_sessions_total", "Sessions opened.")?,
            deleted_copies_served: counter(
                registry,
                "ullage_gateway_erased_copies_served_total",
                "Copies that vendors still had after signing a deletion receipt for them.",
            )?,
            outcomes_resolved: counter(
                registry,
                "ullage_gateway_outcomes_resolved_total",
                "Commands whose outcome was unknown and had to be queried from the metadata service.",
            )?,
            blobs_abandoned: counter(
                registry,
                "ullage_gateway_blobs_abandoned_total",
                "Blobs whose upload was abandoned before it was finalized.",
            )?,
        })
    }
}
