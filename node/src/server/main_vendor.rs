//! The vendor with the node's `--device` paths. SIGHUP reloads its devices.
//!
//! A vendor that was removed, is a clone or cannot enrol must not cost the cluster a metadata node. For example, a replaced machine
//! cannot enrol until the operator has removed the old vendor with its name.

use super::preview;
use crate::services::vendor_agent;
use crate::supervisor::{FailureLog, Running, Slot, Starting};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use ullage_transport::direct_metad::DirectMetad;
use ullage_transport::node_metrics::NodeMetrics;
use ullage_vendor_agent::{AgentError, Config as AgentConfig, DeviceConfig, Host, Service};

pub(super) struct MainSlot {
    pub(super) config: AgentConfig,
    /// The devices as of the last SIGHUP, which may arrive while no vendor runs.
    pub(super) devices: watch::Receiver<Vec<DeviceConfig>>,
    /// The host of the node's disks, if it has any.
    pub(super) host: Option<Host>,
    pub(super) direct: DirectMetad,
    pub(super) metrics: NodeMetrics,
    pub(super) log: FailureLog,
}

impl Slot for MainSlot {
    type Contents = ();

    async fn until_ready(&mut self, _retries: u32) {
        self.config.device.clone_from(&self.devices.borrow_and_update());
        if self.config.is_read_only {
            self.config.device = preview::until_any_exists(&self.config.device, || {}).await;
        }
    }

    fn start(&mut self, (): &(), shutdown: CancellationToken) -> anyhow::Result<Starting> {
        let new_devices = Some(self.devices.clone());
        Ok(Running::service(match &self.host {
            Some(host) => host.start(self.config.clone(), new_devices, shutdown),
            None => {
                let mut environment = vendor_agent::environment_in_node(self.direct.clone(), &self.metrics)?;
                environment.new_devices = new_devices;
                Service::start(self.config.clone(), environment, shutdown)
            }
        }))
    }

    async fn report(&mut self, (): &(), error: AgentError, retries: u32) -> anyhow::Result<()> {
        let has_disks = self.host.is_some();
        let stops_node = match error {
            // The error suggests emptying the devices, whose paths may now be disks too.
            AgentError::Removed { .. } if has_disks => {
                tracing::warn!(
                    "the vendor {} was removed, so --device can be dropped; the node continues with its disks",
                    self.config.name
                );
                return Ok(());
            }
            AgentError::Removed { .. } | AgentError::Cloned { .. } | AgentError::Enrol(_) => false,
            // The previous attempt may still be closing its files.
            AgentError::Locked(_) | AgentError::DeviceInUse(_) => retries == 0,
            _ => !(has_disks && error.is_storage_failure()),
        };
        if stops_node {
            return Err(vendor_agent::explain(error));
        }
        self.log.write(&self.config.data, &error);
        Ok(())
    }
}
