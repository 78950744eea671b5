//! A vendor of a standalone store. Each slot holds one attempt, because only the store's start can decide whether a directory is safe to use
//! (see [`super::vendors`]). Opening an empty mount point would create a new vendor there, which needs no enrolment.
//! A running agent outlives the failure of a device or of its index, so those need no second attempt.

use super::vendors;
use crate::direct_agents::DirectAgents;
use crate::supervisor::{Running, Slot, Starting};
use anyhow::Context as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use ullage_metad::node::Metad;
use ullage_vendor_agent::{Agent, AgentError};

/// How long a shutdown waits for an agent, which may be blocked on a hung disk.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct VendorSlot {
    pub(super) directory: PathBuf,
    /// `None` once it has been started.
    pub(super) agent: Option<Arc<Agent>>,
    pub(super) metad: Arc<Metad>,
    pub(super) agents: DirectAgents,
    /// Cancelled when the store continues without this vendor.
    pub(super) dropped_out: CancellationToken,
}

impl Slot for VendorSlot {
    type Contents = ();

    async fn until_ready(&mut self, _retries: u32) {
        if self.agent.is_none() {
            std::future::pending::<()>().await;
        }
    }

    fn start(&mut self, (): &(), shutdown: CancellationToken) -> anyhow::Result<Starting> {
        let agent = self.agent.take().context("the vendor has been started already")?;
        let until_stopped = Box::pin(run(Arc::clone(&agent), shutdown));
        Ok(Box::pin(async { Ok(Running { agent, until_stopped }) }))
    }

    async fn report(&mut self, (): &(), error: AgentError, _retries: u32) -> anyhow::Result<()> {
        let directory = self.directory.display();
        let failure =
            format!("the vendor in {directory} failed; check that this directory is mounted and complete");
        let running = self.agents.all();
        match error {
            AgentError::Removed { .. } => tracing::warn!(
                %directory,
                "a vendor was removed or revoked; the store runs without it and keeps its files. To use the \
                 space again, stop the store, delete this directory and start the store: a new, empty vendor \
                 replaces it"
            ),
            // A vendor that disagrees with the metadata about its identity may reveal a rollback.
            AgentError::Foreign { .. } => return Err(error).context(failure),
            _ if error.is_storage_failure() && vendors::has_member(&self.metad, &running)? => {
                tracing::error!(%error, "{failure}. The store continues without it until the next start");
                vendors::mark_others_offline(&self.metad, &running).await?;
            }
            _ => return Err(error).context(failure),
        }
        self.dropped_out.cancel();
        Ok(())
    }
}

/// Runs `agent` until it fails, is removed, or `shutdown` is cancelled.
async fn run(agent: Arc<Agent>, shutdown: CancellationToken) -> Result<(), AgentError> {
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
