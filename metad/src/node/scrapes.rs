//! Exports metrics that are read from a node on each scrape.

use super::Metad;
use prometheus::Registry;
use std::sync::Arc;
use ullage_metrics::{Declared, collect_on_scrape};
use ullage_model::store::StoreError;

impl Metad {
    /// Registers the metrics of `M`, which `read` fills. The registry does not keep the node alive. If the node has stopped
    /// or `read` fails, a scrape omits these metrics rather than reporting unknown values. `subject` names them in the log.
    pub(crate) fn export_on_scrape<M: Declared>(
        self: &Arc<Self>,
        registry: &Registry,
        subject: &'static str,
        mut read: impl FnMut(&M, &Self) -> Result<(), StoreError> + Send + 'static,
    ) -> prometheus::Result<()> {
        let metad = Arc::downgrade(self);
        collect_on_scrape(registry, &[], move |metrics: M| {
            let metad = metad.upgrade()?;
            read(&metrics, &metad)
                .inspect_err(|error| tracing::error!(%error, "cannot read {subject} for metrics"))
                .ok()?;
            Some(metrics)
        })
    }
}
