//! Metrics that every process exports: build information, resource usage and the number of logged errors.
//! Each service registers its own metrics in addition.

use crate::logging;
use prometheus::{IntCounter, IntGauge, Opts, Registry};
use ullage_model::codec::FORMAT_LEVEL;

/// The commit that the binary was built from, or empty if `ULLAGE_REVISION` was not set at build time.
const REVISION: &str = match option_env!("ULLAGE_REVISION") {
    Some(revision) => revision,
    None => "",
};

/// Returns a registry with the process metrics. `service` is the word after `ullage_` in the metric names.
///
/// # Errors
/// `service` is not valid in a metric name.
pub fn registry(service: &str) -> prometheus::Result<Registry> {
    let registry = Registry::new();
    let build = Opts::new(
        format!("ullage_{service}_build_info"),
        "Always 1. The labels give the version, the commit and the highest supported format level of this process.",
    );
    let build = build
        .const_label("version", env!("CARGO_PKG_VERSION"))
        .const_label("revision", REVISION)
        .const_label("format", FORMAT_LEVEL.to_string());
    let build = IntGauge::with_opts(build)?;
    build.set(1);
    registry.register(Box::new(build))?;
    let errors = IntCounter::new(
        format!("ullage_{service}_log_errors_total"),
        "Number of ERROR lines that this process has logged.",
    )?;
    registry.register(Box::new(logging::count_errors(errors)))?;
    #[cfg(target_os = "linux")]
    registry.register(Box::new(
        prometheus::process_collector::ProcessCollector::for_self(),
    ))?;
    Ok(registry)
}
