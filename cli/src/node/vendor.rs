//! Runs one vendor of a node for as long as its disk is present. The gateway calls the vendor directly during that time.

use crate::BadConfiguration;
use crate::direct_agents::DirectAgents;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use ullage_files::detached::{TICK, unless_hung};
use ullage_protocol::backoff::Backoff;
use ullage_vendor_agent::{Agent, AgentError, Service};

/// The delay before another attempt to start a vendor.
const START_BACKOFF: Backoff = Backoff {
    first: Duration::from_millis(250),
    max: Duration::from_secs(10),
};
/// Each registration makes a vendor count as online. One that keeps failing must eventually stay offline for long enough to be repaired.
const RESTART_DELAY_MAX: Duration = Duration::from_secs(24 * 3600);

/// One attempt to run a vendor.
#[derive(Clone)]
pub(super) struct Vendor {
    local: DirectAgents,
    shutdown: CancellationToken,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    agent: Option<Arc<Agent>>,
    has_registered: bool,
}

impl Vendor {
    pub(super) fn new(local: &DirectAgents, stop: &CancellationToken) -> Self {
        Self {
            local: local.clone(),
            shutdown: stop.child_token(),
            state: Arc::default(),
        }
    }

    /// Returns the token with which the service must be started.
    pub(super) fn shutdown(&self) -> CancellationToken {
        self.shutdown.clone()
    }

    /// Returns the agent while it is open. Its files stay open for as long as the caller keeps it.
    pub(super) fn agent(&self) -> Option<Arc<Agent>> {
        self.state.lock().agent.clone()
    }

    pub(super) fn can_serve(&self) -> bool {
        self.agent().is_some_and(|agent| agent.can_serve())
    }

    pub(super) fn is_idle(&self) -> bool {
        self.agent().is_some_and(|agent| agent.is_idle())
    }

    pub(super) fn retry_delay(&self, retries: u32) -> Duration {
        let max = match self.state.lock().has_registered {
            true => RESTART_DELAY_MAX,
            false => START_BACKOFF.max,
        };
        Backoff { max, ..START_BACKOFF }.delay(retries)
    }

    /// Runs the vendor until it fails, the node stops, or `disk_lost` completes.
    pub(super) async fn run(
        &self,
        start: BoxFuture<'static, Result<Service, AgentError>>,
        disk_lost: BoxFuture<'_, ()>,
    ) -> Result<(), AgentError> {
        let mut task = tokio::spawn(self.clone().serve(start));
        tokio::select! {
            ended = &mut task => return match ended {
                Ok(Err(AgentError::Stopped)) => Ok(()),
                Ok(result) => result,
                Err(error) => Err(AgentError::Task(error.to_string())),
            },
            () = disk_lost => {}
        }
        if let Some(agent) = self.agent() {
            agent.skip_shutdown_approval();
            // The leader stops placing chunks on an offline device sooner than on an unresponsive vendor.
            agent.trigger_heartbeat();
            self.shutdown.run_until_cancelled(tokio::time::sleep(TICK)).await;
        }
        self.shutdown.cancel();
        match unless_hung(task).await {
            Some(ended) => tracing::debug!(?ended, "stopped the vendor of a lost disk"),
            None => tracing::warn!("a vendor is blocked on its disk; continuing without waiting for it"),
        }
        Ok(())
    }

    async fn serve(self, start: BoxFuture<'static, Result<Service, AgentError>>) -> Result<(), AgentError> {
        let service = start.await?;
        let agent = Arc::clone(service.agent());
        self.local.add(&agent);
        self.state.lock().agent = Some(Arc::clone(&agent));
        let ended = service.wait().await;
        self.local.remove(&agent);
        *self.state.lock() = State {
            agent: None,
            has_registered: agent.is_active(),
        };
        // A slow reader may keep the files open for longer. The next start then finds the directory locked, and is retried.
        if tokio::time::timeout(TICK, agent.release()).await.is_err() {
            tracing::debug!("a stopped vendor still has open files");
        }
        ended
    }
}

/// A node that stores metadata accepts its own key, so this error stops no metadata node.
pub(super) fn wrong_join_key(reason: &str) -> anyhow::Error {
    BadConfiguration(format!(
        "cannot join the cluster with the join key in --secret-file: {reason}\nWhat to do: copy the secret file from another node. \
         Separate metadata nodes need its join key in their `join_key_file`"
    ))
    .into()
}
