//! A vendor of a former standalone store. It runs while its directory has files; an empty one may be an unmounted mount point.

use crate::data_directory::is_vendor_present;
use crate::services::vendor_agent;
use crate::supervisor::{FailureLog, Running, Slot, Starting, Vendor};
use prometheus::Registry;
use std::collections::HashMap;
use std::io;
use std::path::PathBuf;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use ullage_files::detached::{self, TICK, unless_hung};
use ullage_transport::direct_metad::DirectMetad;
use ullage_transport::node_metrics::NodeMetrics;
use ullage_vendor_agent::{AgentError, Config as AgentConfig, Service};

pub(super) struct FormerSlot {
    pub(super) config: AgentConfig,
    pub(super) direct: DirectMetad,
    pub(super) metrics: NodeMetrics,
    pub(super) log: FailureLog,
}

impl Slot for FormerSlot {
    type Contents = ();

    async fn until_ready(&mut self, _retries: u32) {
        while !matches!(is_present(self.config.data.clone()).await, Ok(true)) {
            sleep(TICK).await;
        }
    }

    fn start(&mut self, (): &(), shutdown: CancellationToken) -> anyhow::Result<Starting> {
        let mut environment = vendor_agent::environment_in_node(self.direct.clone(), &self.metrics)?;
        // As in the standalone store, this label distinguishes the series of the vendors.
        let labels = HashMap::from([("vendor_name".to_owned(), self.config.name.clone())]);
        environment.registry = Registry::new_custom(None, Some(labels))?;
        Ok(Running::service(Service::start(
            self.config.clone(),
            environment,
            shutdown,
        )))
    }

    async fn until_lost(&self, (): &(), vendor: Option<&Vendor>) {
        let directory = &self.config.data;
        let mut check = Box::pin(is_present(directory.clone()));
        loop {
            match unless_hung(&mut check).await {
                Some(Ok(false)) => break,
                None if vendor.is_some_and(|vendor| !vendor.can_serve()) => break,
                None => continue,
                // The agent detects I/O errors itself, and closes the files of its devices.
                Some(_) => sleep(TICK).await,
            }
            check = Box::pin(is_present(directory.clone()));
        }
        if vendor.is_some() {
            tracing::error!(
                "{} is empty, missing or hung; stopping its vendor until it returns",
                directory.display()
            );
        }
    }

    async fn report(&mut self, (): &(), error: AgentError, _retries: u32) -> anyhow::Result<()> {
        self.log.write(&self.config.data, &error);
        Ok(())
    }
}

async fn is_present(directory: PathBuf) -> io::Result<bool> {
    detached::run(directory, |directory| Ok(is_vendor_present(directory.to_owned()))).await
}
