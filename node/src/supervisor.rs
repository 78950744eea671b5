//! Runs the vendors of a process. Each has a [`Slot`]: a disk, the node's `--device` paths, or a directory in `DIR/vendors`.
//!
//! One rule applies to all slots. A vendor that fails is reported and started again, with a growing delay, as soon as its slot is ready. The other
//! services continue. A vendor that was removed is started again only when its slot holds something else. A failure stops the
//! process only if the join key is wrong, or if the slot finds that the process is useless or unsafe without that vendor. The gateway
//! calls a vendor directly for as long as it runs.

use crate::BadConfiguration;
use crate::direct_agents::DirectAgents;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::path::Path;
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

pub type Starting = BoxFuture<'static, Result<Running, AgentError>>;

/// A place in which a vendor runs.
pub trait Slot: Send + Sync {
    /// What the slot holds when a vendor can start in it.
    type Contents: Send + Sync;

    /// Waits until a vendor can start. `retries` counts the failures since the contents last changed.
    fn until_ready(&mut self, retries: u32) -> impl Future<Output = Self::Contents> + Send;

    /// Starts the vendor, which must stop when `shutdown` is cancelled.
    fn start(&mut self, contents: &Self::Contents, shutdown: CancellationToken) -> anyhow::Result<Starting>;

    /// Returns when the slot no longer holds `contents`. `vendor` is `None` between attempts.
    fn until_lost(
        &self,
        _contents: &Self::Contents,
        _vendor: Option<&Vendor>,
    ) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }

    /// Reports why the vendor has ended. An error stops the process.
    fn report(
        &mut self,
        contents: &Self::Contents,
        error: AgentError,
        retries: u32,
    ) -> impl Future<Output = anyhow::Result<()>> + Send;
}

/// Runs the vendors of `slot`, one after the other, until `stop` is cancelled.
pub async fn supervise(
    mut slot: impl Slot,
    local: DirectAgents,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let mut retries = 0;
    while !stop.is_cancelled()
        && let Some(contents) = stop
            .run_until_cancelled(Box::pin(slot.until_ready(retries)))
            .await
    {
        let vendor = Vendor {
            local: local.clone(),
            shutdown: stop.child_token(),
            state: Arc::default(),
        };
        let starting = slot.start(&contents, vendor.shutdown.clone())?;
        let Err(error) = vendor
            .run(starting, Box::pin(slot.until_lost(&contents, Some(&vendor))))
            .await
        else {
            retries = 0;
            continue;
        };
        let delay = match &error {
            AgentError::WrongJoinKey(reason) => return Err(wrong_join_key(reason)),
            AgentError::Removed { .. } => Duration::MAX,
            // Only the marker keeps a clone from registering while the original is offline. It is missing if the disk was full.
            AgentError::Cloned { marker, .. } if !marker.exists() => Duration::MAX,
            _ => vendor.retry_delay(retries),
        };
        slot.report(&contents, error, retries).await?;
        let lost = tokio::time::timeout(delay, Box::pin(slot.until_lost(&contents, None)));
        retries = match stop.run_until_cancelled(lost).await {
            Some(Err(_)) => retries.saturating_add(1),
            _ => 0,
        };
    }
    Ok(())
}

/// A vendor that has started.
pub struct Running {
    pub(crate) agent: Arc<Agent>,
    /// Runs the vendor until it has stopped.
    pub(crate) until_stopped: BoxFuture<'static, Result<(), AgentError>>,
}

impl Running {
    /// Adapts a vendor that is a network service.
    pub fn service(start: BoxFuture<'static, Result<Service, AgentError>>) -> Starting {
        Box::pin(async move {
            let service = start.await?;
            Ok(Self {
                agent: Arc::clone(service.agent()),
                until_stopped: service.wait(),
            })
        })
    }
}

/// Logs the failures of a vendor that is not a disk. Retries that fail in the same way are logged once.
#[derive(Default)]
pub(crate) struct FailureLog {
    last: String,
}

impl FailureLog {
    pub(crate) fn write(&mut self, directory: &Path, error: &AgentError) {
        let directory = directory.display();
        if let AgentError::Removed { .. } = error {
            tracing::warn!(reason = %error, "continuing without the vendor whose data directory is {directory}");
        } else if std::mem::replace(&mut self.last, error.to_string()) != self.last {
            tracing::error!(%error, "continuing without the vendor in {directory} until it can start; run `ullage admin status` for the next step");
        }
    }
}

/// One attempt to run a vendor.
#[derive(Clone)]
pub struct Vendor {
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
    /// Returns the agent while it is open. Its files stay open for as long as the caller keeps it.
    pub fn agent(&self) -> Option<Arc<Agent>> {
        self.state.lock().agent.clone()
    }

    pub(crate) fn can_serve(&self) -> bool {
        self.agent().is_some_and(|agent| agent.can_serve())
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.agent().is_some_and(|agent| agent.is_idle())
    }

    fn retry_delay(&self, retries: u32) -> Duration {
        let max = match self.state.lock().has_registered {
            true => RESTART_DELAY_MAX,
            false => START_BACKOFF.max,
        };
        Backoff { max, ..START_BACKOFF }.delay(retries)
    }

    /// Runs the vendor until it fails, the process stops, or `disk_lost` completes.
    async fn run(&self, start: Starting, disk_lost: BoxFuture<'_, ()>) -> Result<(), AgentError> {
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

    async fn serve(self, start: Starting) -> Result<(), AgentError> {
        let Running { agent, until_stopped } = start.await?;
        self.local.add(&agent);
        self.state.lock().agent = Some(Arc::clone(&agent));
        let ended = until_stopped.await;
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
fn wrong_join_key(reason: &str) -> anyhow::Error {
    BadConfiguration(format!(
        "cannot join the cluster with the join key in --secret-file: {reason}\nWhat to do: use a copy of another node's \
         secret file, and keep this one, which may belong to another store. Separate metadata nodes need its join key in their `join_key_file`"
    ))
    .into()
}
