//! Metrics that every process exports: build information, resource usage and the number of logged errors.
//! Each service registers its own metrics in addition.

use crate::logging;
use prometheus::{IntCounter, IntGauge, Registry};
use ullage_metrics::{Declared as _, metrics};
use ullage_model::codec::FORMAT_LEVEL;

/// The commit that the binary was built from, or empty if `ULLAGE_REVISION` was not set at build time.
const REVISION: &str = match option_env!("ULLAGE_REVISION") {
    Some(revision) => revision,
    None => "",
};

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
    metrics.log_errors = logging::count_errors(metrics.log_errors);
    metrics.export(&registry)?;
    #[cfg(target_os = "linux")]
    registry.register(Box::new(
        prometheus::process_collector::ProcessCollector::for_self(),
    ))?;
    Ok(registry)
}
