//! Metrics of the mirrors.

use prometheus::{Histogram, IntCounter, IntGauge};
use ullage_metrics::{doubling, metrics};

const SECONDS: [f64; 18] = doubling(0.000_05);

metrics! {
    #[derive(Clone, Debug)]
    pub struct MirrorMetrics {
        /// Disks that hold a current mirror of the metadata.
        #[metric("ullage_metad_mirrors")]
        pub mirrors: IntGauge,
        /// Disks that should hold a mirror of the metadata.
        #[metric("ullage_metad_mirrors_wanted")]
        pub mirrors_wanted: IntGauge,
        /// Time that a log sync waits for the mirrors after the local sync.
        #[metric("ullage_metad_mirror_wait_seconds", buckets = SECONDS)]
        pub mirror_wait_seconds: Histogram,
        /// Mirrors that were dropped or could not be written.
        #[metric("ullage_metad_mirror_failures_total")]
        pub mirror_failures: IntCounter,
        /// Bytes of log and full backups written to mirrors.
        #[metric("ullage_metad_mirror_written_bytes_total")]
        pub mirror_written_bytes: IntCounter,
    }
}
