//! Counters and gauges of the gateway's data path. Client requests are counted by the server.

use prometheus::{IntCounter, IntCounterVec, IntGauge, IntGaugeVec};
use ullage_metrics::metrics;

metrics! {
    /// The data path's metrics.
    #[derive(Clone, Debug)]
    pub struct Metrics {
        /// Plaintext bytes of finalized bodies, by storage location.
        ///
        /// Empty bodies are stored `nowhere`.
        #[metric("ullage_gateway_stored_bytes_total", labels("place" = ["inline", "vendors", "nowhere"]))]
        pub stored_bytes: IntCounterVec,
        /// Chunks stored, including under-replicated ones.
        #[metric("ullage_gateway_chunks_stored_total")]
        pub chunks_stored: IntCounter,
        /// Chunks that could not be stored.
        #[metric("ullage_gateway_chunks_failed_total")]
        pub chunks_failed: IntCounter,
        /// Chunks stored under-replicated (with fewer copies than their class requires) because vendors were offline or slow.
        #[metric("ullage_gateway_chunks_short_total")]
        pub chunks_under_replicated: IntCounter,
        /// Plaintext bytes of the chunks that this gateway converted between whole copies and shards.
        #[metric("ullage_gateway_converted_bytes_total")]
        pub converted_bytes: IntCounter,
        /// Attempts to convert a chunk that failed. The chunk keeps its layout and is retried.
        #[metric("ullage_gateway_conversions_failed_total")]
        pub conversions_failed: IntCounter,
        /// Slow copies that were left to repair after the write quorum and the grace period.
        #[metric("ullage_gateway_copies_abandoned_total")]
        pub copies_abandoned: IntCounter,
        /// Chunk transfers waiting for capacity on a vendor's network link.
        ///
        /// It stays above 0 if vendors' links limit writes.
        #[metric("ullage_gateway_chunk_transfers_queued")]
        pub transfers_queued: IntGauge,
        /// Copies that were resent, by the reason why the previous attempt failed.
        ///
        /// `grant` means a rejected access token, `cut` a truncated transfer, and `unresponsive` a missed ping.
        #[metric(
            "ullage_gateway_copies_resent_total",
            labels("reason" = [
                "unresponsive", "relay", "receipt", "grant", "lease_closed", "header", "damaged", "full",
                "devices", "copy", "overloaded", "not_ready", "cut", "link",
            ])
        )]
        pub copies_resent: IntCounterVec,
        /// Receipts rejected because their signature was invalid or they did not match what was sent.
        #[metric("ullage_gateway_receipts_refused_total")]
        pub receipts_rejected: IntCounter,
        /// Stored bytes of the copies that vendors confirmed with a receipt.
        #[metric("ullage_gateway_sent_bytes_total")]
        pub sent_bytes: IntCounter,
        /// Stored bytes that this gateway sent to vendors.
        ///
        /// With chain replication, each byte counts once.
        #[metric("ullage_gateway_uplink_bytes_total")]
        pub uplink_bytes: IntCounter,
        /// Copies that could not be forwarded from one vendor to the next, by source and destination vendor.
        ///
        /// It has only pairs with failures.
        #[metric("ullage_gateway_links_failed_total", labels("from", "to"))]
        pub links_failed: IntCounterVec,
        /// Blobs whose upload was abandoned before it was finalized.
        ///
        /// It counts aborted uploads that had committed chunks.
        #[metric("ullage_gateway_blobs_abandoned_total")]
        pub blobs_abandoned: IntCounter,
        /// Reads of copies, by outcome.
        ///
        /// `silent` means an unresponsive vendor.
        #[metric(
            "ullage_gateway_reads_total",
            labels("outcome" = ["good", "damaged", "not_found", "busy", "failed", "silent", "unknown_vendor"])
        )]
        pub reads: IntCounterVec,
        /// Plaintext bytes read and verified.
        #[metric("ullage_gateway_read_bytes_total")]
        pub read_bytes: IntCounter,
        /// Reads hedged at a second copy because the first was slow.
        #[metric("ullage_gateway_read_hedges_total")]
        pub hedges: IntCounter,
        /// Plaintext bytes that reads decoded from other shards.
        ///
        /// It grows only if shards are missing, slow or damaged.
        #[metric("ullage_gateway_read_decoded_bytes_total")]
        pub decoded_bytes: IntCounter,
        /// Decoded frames that failed authentication because a source shard was wrong.
        ///
        /// They are decoded again after a check of the shards' digests.
        #[metric("ullage_gateway_read_decode_mismatches_total")]
        pub decode_mismatches: IntCounter,
        /// Copies that vendors still had after signing a deletion receipt for them.
        ///
        /// This is checked when deletion receipts are fetched.
        #[metric("ullage_gateway_erased_copies_served_total")]
        pub deleted_copies_served: IntCounter,
        /// Requests to any API that an account's rate limit rejected.
        #[metric("ullage_gateway_throttled_requests_total", labels("account"))]
        pub throttled_requests: IntCounterVec,
        /// Bytes of object data that an account's rate limit delayed.
        #[metric("ullage_gateway_throttled_bytes_total", labels("account"))]
        pub throttled_bytes: IntCounterVec,
        /// Memory reserved for request and response bodies, by direction.
        #[metric("ullage_gateway_memory_bytes", labels("way"))]
        pub memory_bytes: IntGaugeVec,
        /// Memory budget for request and response bodies, by direction.
        ///
        /// It excludes the reserve for fair shares.
        #[metric("ullage_gateway_memory_max_bytes", labels("way"))]
        pub memory_max_bytes: IntGaugeVec,
        /// Sessions opened.
        ///
        /// It exceeds 1 if a session was lost.
        #[metric("ullage_gateway_sessions_total")]
        pub sessions: IntCounter,
        /// Commands whose outcome was unknown and had to be queried from the metadata service.
        #[metric("ullage_gateway_outcomes_resolved_total")]
        pub outcomes_resolved: IntCounter,
        /// Requests for leases (provisional FATs), by outcome.
        #[metric("ullage_gateway_lease_requests_total", labels("outcome" = ["granted", "refused"]))]
        pub leases: IntCounterVec,
        /// Open leases (provisional FATs) of this gateway.
        #[metric("ullage_gateway_leases_open")]
        pub leases_open: IntGauge,
        /// Unused space in this gateway's leases (provisional FATs).
        #[metric("ullage_gateway_lease_unused_bytes")]
        pub lease_unused_bytes: IntGauge,
        /// Probes of network paths to vendors, by outcome.
        ///
        /// `lost` means that datagrams were lost, but a call succeeded.
        #[metric("ullage_gateway_probes_total", labels("outcome" = ["answered", "lost", "unreached"]))]
        pub probes: IntCounterVec,
        /// Score of the network path to a vendor.
        ///
        /// It ranges from 0 to 1000. Above 128 vendors, it covers only those in use.
        #[metric("ullage_gateway_path_score", labels("vendor"))]
        pub path_score: IntGaugeVec,
    }
}

metrics! {
    pub(crate) struct VendorPortMetrics {
        /// Outbound-only vendors that are connected to this gateway.
        ///
        /// It requires `vendor_listen`.
        #[metric("ullage_gateway_vendors_connected")]
        pub(crate) connected: IntGauge,
        /// Bytes of chunks relayed from one vendor to another.
        ///
        /// It requires `vendor_listen`.
        #[metric("ullage_gateway_relayed_bytes_total")]
        pub(crate) relayed_bytes: IntCounter,
    }
}
