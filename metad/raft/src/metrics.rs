//! Metrics of the log, the state machine and proposals.

use super::sync_watch::SyncWatch;
use prometheus::{Histogram, HistogramVec, IntCounter, IntGauge};
use std::sync::Arc;
use ullage_metrics::{doubling, metrics};

const COUNTS: [f64; 14] = doubling(1.0);
const BYTES: [f64; 16] = doubling(64.0);
const SECONDS: [f64; 18] = doubling(0.000_05);

metrics! {
    /// The metrics of one replication group.
    #[derive(Clone, Debug)]
    pub struct Metrics {
        /// Entries appended to the Raft log.
        #[metric("ullage_metad_raft_entries_total")]
        pub entries: IntCounter,
        /// Size of a Raft log entry in bytes.
        ///
        /// It includes the header, and is at most 1 MiB plus 26 bytes.
        #[metric("ullage_metad_raft_entry_bytes", buckets = BYTES)]
        pub entry_bytes: Histogram,
        /// Syncs of the Raft log for appended entries.
        #[metric("ullage_metad_raft_syncs_total")]
        pub syncs: IntCounter,
        /// Duration of a log sync.
        #[metric("ullage_metad_raft_sync_seconds", buckets = SECONDS)]
        pub sync_seconds: Histogram,
        /// Appends made durable per sync.
        #[metric("ullage_metad_raft_sync_appends", buckets = COUNTS)]
        pub sync_appends: Histogram,
        /// Entries per append.
        #[metric("ullage_metad_raft_append_entries", buckets = COUNTS)]
        pub append_entries: Histogram,
        /// Entries per apply batch.
        #[metric("ullage_metad_raft_apply_entries", buckets = COUNTS)]
        pub apply_entries: Histogram,
        /// Duration of an apply batch.
        #[metric("ullage_metad_raft_apply_seconds", buckets = SECONDS)]
        pub apply_seconds: Histogram,
        /// Index of the last applied entry.
        #[metric("ullage_metad_raft_applied_index")]
        pub applied_index: IntGauge,
        /// Size of the retained Raft log in bytes.
        #[metric("ullage_metad_raft_log_bytes")]
        pub log_bytes: IntGauge,
        /// Snapshots built.
        #[metric("ullage_metad_raft_snapshots_total")]
        pub snapshots: IntCounter,
        /// Time to build a snapshot.
        #[metric("ullage_metad_raft_snapshot_seconds", buckets = SECONDS)]
        pub snapshot_seconds: Histogram,
        /// Time to receive and install a snapshot.
        ///
        /// It begins with the leader's offer.
        #[metric("ullage_metad_raft_snapshot_received_seconds", buckets = SECONDS)]
        pub snapshot_received_seconds: Histogram,
        /// Snapshot bytes received.
        #[metric("ullage_metad_raft_snapshot_received_bytes_total")]
        pub snapshot_bytes_received: IntCounter,
        /// Snapshot bytes reused from an interrupted transfer.
        #[metric("ullage_metad_raft_snapshot_resumed_bytes_total")]
        pub snapshot_bytes_resumed: IntCounter,
        /// Proposals in flight.
        #[metric("ullage_metad_proposals_in_flight")]
        pub proposals_in_flight: IntGauge,
        /// Total size of the proposals in flight, in bytes.
        #[metric("ullage_metad_proposal_bytes_in_flight")]
        pub proposal_bytes_in_flight: IntGauge,
        /// Proposals rejected because of overload.
        ///
        /// They were definitely not applied.
        #[metric("ullage_metad_proposals_refused_total")]
        pub proposals_refused: IntCounter,
        /// Proposals whose outcome is unknown.
        #[metric("ullage_metad_proposals_unknown_total")]
        pub proposals_unknown: IntCounter,
        /// ReadIndex rounds that confirmed leadership for linearizable reads.
        ///
        /// It stays 0 on a single node.
        #[metric("ullage_metad_raft_read_rounds_total")]
        pub read_rounds: IntCounter,
        /// Peak number of concurrent append requests to one member.
        ///
        /// It stays 1 without pipelining.
        #[metric("ullage_metad_raft_appends_in_flight_most")]
        pub appends_in_flight_most: IntGauge,
        /// Leader changes observed by this node, including re-elections of the same leader.
        #[metric("ullage_metad_raft_leader_changes_total")]
        pub leader_changes: IntCounter,
        /// Round-trip time of heartbeats from this node to a member.
        ///
        /// Only a leader sends heartbeats. An aborted one counts until the abort, by default 150 ms.
        #[metric("ullage_metad_raft_peer_seconds", labels("member"), buckets = SECONDS)]
        pub peer_seconds: HistogramVec,
    }
    internal {
        pub(super) sync_watch: Arc<SyncWatch> = Arc::default(),
    }
}
