//! Merges the metrics of a node's metadata replica and vendors into the page on its admin port.
//!
//! The health ports of those services listen wherever the cluster's ports do, which may be the internet. Their metrics name owners and
//! disk paths, so a node serves them only on its admin port. A service's series exist for as long as its health endpoint runs, so alert
//! rules see the same series as with separate processes.

use parking_lot::Mutex;
use prometheus::Registry;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use std::sync::{Arc, Weak};

/// The prefix of the standard metrics of a process, which the admin port's own registry already has.
const PROCESS_PREFIX: &str = "process_";

/// Collects the registries of a node's other services. Register it in the registry of the gateway.
#[derive(Clone, Default, derive_more::Debug)]
#[debug("NodeMetrics {{ .. }}")]
pub struct NodeMetrics(Arc<Mutex<Vec<Weak<Registry>>>>);

impl NodeMetrics {
    /// Exports `registry` until the result is dropped.
    #[must_use]
    pub fn export(&self, registry: Registry) -> Arc<Registry> {
        let registry = Arc::new(registry);
        let mut registries = self.0.lock();
        registries.retain(|other| other.strong_count() > 0);
        registries.push(Arc::downgrade(&registry));
        registry
    }
}

impl Collector for NodeMetrics {
    fn desc(&self) -> Vec<&Desc> {
        Vec::new()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let registries: Vec<_> = self.0.lock().iter().filter_map(Weak::upgrade).collect();
        registries
            .iter()
            .flat_map(|registry| registry.gather())
            .filter(|family| !family.name().starts_with(PROCESS_PREFIX))
            .collect()
    }
}
