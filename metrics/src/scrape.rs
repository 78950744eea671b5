//! Metrics whose values are read on each scrape.
//!
//! Each scrape fills a new struct, so a series ends with the thing that it describes, and nothing has to be reset.

use crate::Declared;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{Registry, Result};
use std::sync::{Mutex, PoisonError};

/// Registers the metrics of `M`. Each scrape passes new ones to `read`, which fills them and returns them, or returns
/// `None` if their values are unknown. For `constants`, see [`Declared::create`].
///
/// # Errors
/// Fails if `registry` already has one of the metrics.
pub fn collect_on_scrape<M: Declared>(
    registry: &Registry,
    constants: &[(&'static str, &str)],
    mut read: impl FnMut(M) -> Option<M> + Send + 'static,
) -> Result<()> {
    let mut descriptions = Vec::new();
    for metric in M::create(constants)?.collectors() {
        descriptions.extend(metric.desc().into_iter().cloned());
    }
    let constants: Vec<_> = constants
        .iter()
        .map(|&(key, value)| (key, value.to_owned()))
        .collect();
    let scrape = move || {
        let constants: Vec<_> = constants
            .iter()
            .map(|(key, value)| (*key, value.as_str()))
            .collect();
        let metrics = M::create(&constants).expect("the same metrics were created for the registration");
        read(metrics).map_or_else(Vec::new, |metrics| metrics.collectors())
    };
    registry.register(Box::new(ScrapeCollector {
        descriptions,
        scrape: Mutex::new(scrape),
    }))
}

struct ScrapeCollector<F> {
    descriptions: Vec<Desc>,
    /// A scrape may scan many rows, so only one runs at a time.
    scrape: Mutex<F>,
}

impl<F: FnMut() -> Vec<Box<dyn Collector>> + Send> Collector for ScrapeCollector<F> {
    fn desc(&self) -> Vec<&Desc> {
        self.descriptions.iter().collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let metrics = (self.scrape.lock().unwrap_or_else(PoisonError::into_inner))();
        metrics.iter().flat_map(|metric| metric.collect()).collect()
    }
}
