//! Opens and runs the vendor agents of a standalone store. They have no certificates or ports, and need no enrolment.

use super::in_process::InProcessMetad;
use super::vendors;
use crate::direct_agents::DirectAgents;
use crate::services::vendor_agent::{named_registry, random_bytes};
use crate::supervisor::{Running, Starting};
use prometheus::Registry;
use std::io;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use ullage_metad::server::Standalone;
use ullage_model::ids::VendorId;
use ullage_transport::node_metrics::NodeMetrics;
use ullage_vendor_agent::storage::local_fat::{IndexBackend, IndexMemory};
use ullage_vendor_agent::{Agent, AgentError, Config as AgentConfig, Environment, SystemClock, Workers};

/// How long a shutdown waits for an agent, which may be blocked on a hung disk.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// What the agents of a store share.
#[derive(Clone)]
pub(crate) struct Agents {
    pub(crate) store: Standalone,
    pub(crate) running: DirectAgents,
    pub(crate) memory: IndexMemory,
    pub(crate) metrics: NodeMetrics,
}

/// An agent that does not run yet.
pub(crate) struct Opened {
    pub(crate) agent: Arc<Agent>,
    /// Its metrics are exported until this is dropped.
    metrics: Arc<Registry>,
}

impl Agents {
    /// Creates a new vendor if the directory is empty, so the caller must know that it is not an unmounted mount point. Blocks.
    /// A read-only agent cannot register, so it needs the `id` that the metadata lists.
    pub(crate) fn open(&self, config: AgentConfig, id: Option<VendorId>) -> Result<Opened, AgentError> {
        let registry = named_registry(&config.name)?;
        let environment = Environment {
            clock: Arc::new(SystemClock::default()),
            wall: Arc::new(SystemTime::now),
            key_seed: Arc::new(random_bytes),
            metad: Arc::new(InProcessMetad(self.store.calls.clone())),
            peers: Arc::new(self.running.clone()),
            index: IndexBackend::SharedMemory(self.memory.clone()),
            registry: registry.clone(),
            devices: None,
            certified_vendor: id,
            workers: Workers::Threads,
        };
        Ok(Opened {
            agent: Agent::open(config, environment)?,
            metrics: self.metrics.export(registry),
        })
    }

    /// Runs `opened`, or else the vendor that has returned to its directory.
    pub(crate) fn start(
        self,
        config: AgentConfig,
        opened: Option<Opened>,
        shutdown: CancellationToken,
    ) -> Starting {
        Box::pin(async move {
            let opened = match opened {
                Some(opened) => opened,
                None => {
                    let path = config.data.clone();
                    let reopening = tokio::task::spawn_blocking(move || self.reopen(config));
                    let reopened = shutdown
                        .run_until_cancelled(reopening)
                        .await
                        .ok_or(AgentError::Stopped)?;
                    // Only the errors of a running vendor can reveal a rollback, so these lose their kind.
                    let reopened = reopened.map_err(anyhow::Error::from).flatten();
                    reopened.map_err(|error| AgentError::File {
                        action: "use",
                        path,
                        source: io::Error::other(crate::format_error_chain(&error)),
                    })?
                }
            };
            Ok(Running {
                agent: Arc::clone(&opened.agent),
                until_stopped: Box::pin(run(opened, shutdown)),
            })
        })
    }

    /// Whether the store must stop after a vendor's `error`. A vendor that disagrees with the metadata about its identity may reveal a
    /// rollback, and without any vendor, a start could not detect one.
    pub(crate) fn may_hide_rollback(&self, error: &AgentError) -> anyhow::Result<bool> {
        Ok(matches!(error, AgentError::Foreign { .. })
            || !(self.store.is_open.is_cancelled()
                || vendors::has_member(&*self.store.calls.metad()?, &self.running.all())?))
    }

    /// Marks a vendor that has just stopped as offline, without waiting for its heartbeats to time out.
    pub(crate) async fn mark_stopped_offline(&self) {
        let mark =
            async { vendors::mark_others_offline(&*self.store.calls.metad()?, &self.running.all()).await };
        if let Err(error) = mark.await {
            tracing::warn!("{}", crate::format_error_chain(&error));
        }
    }

    fn reopen(&self, config: AgentConfig) -> anyhow::Result<Opened> {
        let rows = vendors::registered(&*self.store.calls.metad()?)?;
        let name = config.name.clone();
        let row = rows.iter().rfind(|row| config.is_read_only && row.name == name);
        let opened = self.open(config, row.map(|row| row.vendor))?;
        anyhow::ensure!(
            !vendors::is_stranger(&rows, &name, &opened.agent),
            vendors::STRANGER
        );
        Ok(opened)
    }
}

/// Runs the agent until it fails, is removed, or `shutdown` is cancelled.
async fn run(opened: Opened, shutdown: CancellationToken) -> Result<(), AgentError> {
    let Opened {
        agent,
        metrics: _exported,
    } = opened;
    let (stop, stopped) = watch::channel(false);
    let mut running = Arc::clone(&agent).run(stopped);
    let removal = tokio::select! {
        ended = &mut running => return ended.and(Err(AgentError::Task("a vendor exited unexpectedly".to_owned()))),
        removal = agent.watch_removal(shutdown) => removal,
    };
    stop.send_replace(true);
    match tokio::time::timeout(STOP_TIMEOUT, running).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::warn!(%error, "a vendor did not shut down cleanly"),
        Err(_) => tracing::warn!("a vendor is blocked on its disk; continuing without waiting for it"),
    }
    removal
}
