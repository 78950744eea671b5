//! Metrics that every process exports: build information, resource usage and the number of logged errors.
//! Each service registers its own metrics in addition.

use prometheus::core::Collector as _;
use prometheus::{IntCounter, IntGauge, Registry};
use std::sync::OnceLock;
use tikv_jemalloc_ctl::{epoch, stats};
use ullage_metrics::{Declared as _, collect_on_scrape, metrics};
use ullage_model::codec::FORMAT_LEVEL;

/// The commit that the binary was built from, or empty if `ULLAGE_REVISION` was not set at build time.
const REVISION: &str = match option_env!("ULLAGE_REVISION") {
    Some(revision) => revision,
    None => "",
};

/// Counts logged errors. It is unset until the metrics registry exists.
static ERRORS: OnceLock<IntCounter> = OnceLock::new();

metrics! {
    struct ProcessMetrics {
        /// Always 1. The labels give the version, the commit and the highest supported format level of this process.
        ///
        /// `revision` is `ULLAGE_REVISION` of the build, if set.
        #[metric("ullage_<service>_build_info", labels("version", "revision", "format"))]
        build: IntGauge,
        /// Number of ERROR lines that this process has logged.
        #[metric("ullage_<service>_log_errors_total")]
        log_errors: IntCounter,
    }
}

metrics! {
    struct HeapMetrics {
        /// Memory that this process has allocated and not freed, including RocksDB's caches.
        ///
        /// A leak shows here.
        #[metric("ullage_<service>_heap_allocated_bytes")]
        allocated: IntGauge,
        /// Memory that the allocator holds in RAM, at most.
        ///
        /// It exceeds the allocated memory by fragmentation, bookkeeping, and pages that were freed recently.
        #[metric("ullage_<service>_heap_resident_bytes")]
        resident: IntGauge,
    }
}

/// Returns a registry with the process metrics. `service` is the word after `ullage_` in the metric names.
///
/// # Errors
/// `service` is not valid in a metric name.
pub fn registry(service: &str) -> prometheus::Result<Registry> {
    let registry = Registry::new();
    let mut metrics = ProcessMetrics::create(&[
        ("service", service),
        ("version", env!("CARGO_PKG_VERSION")),
        ("revision", REVISION),
        ("format", &FORMAT_LEVEL.to_string()),
    ])?;
    metrics.build.set(1);
    metrics.log_errors = count_errors(metrics.log_errors);
    metrics.export(&registry)?;
    collect_on_scrape(&registry, &[("service", service)], read_heap)?;
    #[cfg(target_os = "linux")]
    registry.register(Box::new(
        prometheus::process_collector::ProcessCollector::for_self(),
    ))?;
    Ok(registry)
}

fn read_heap(metrics: HeapMetrics) -> Option<HeapMetrics> {
    // jemalloc updates its statistics only when the epoch advances.
    epoch::advance().ok()?;
    metrics
        .allocated
        .set(stats::allocated::read().ok()?.try_into().ok()?);
    metrics
        .resident
        .set(stats::resident::read().ok()?.try_into().ok()?);
    Some(metrics)
}

pub fn count_logged_error() {
    if let Some(errors) = ERRORS.get() {
        errors.inc();
    }
}

/// Counts every ERROR line in `errors` from now on, and returns the counter to export. Only the first counter of a process is used,
/// because a node's services share one log. A service that restarts within the process gets that counter back.
fn count_errors(errors: IntCounter) -> IntCounter {
    let first = ERRORS.get_or_init(|| errors.clone());
    let id = |counter: &IntCounter| counter.desc().first().map(|description| description.id);
    if id(first) == id(&errors) {
        first.clone()
    } else {
        errors
    }
}
