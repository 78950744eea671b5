//! Decides where blocking or CPU-intensive work runs: on dedicated threads in production, or as tasks of the
//! caller's runtime in a simulation, where the runtime must control time and ordering.

use crate::error::AgentError;
use std::time::Duration;

/// How the agent runs work that may block.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Workers {
    /// Dedicated threads for the long-running workers (device writers and compactors), and the
    /// runtime's blocking pool for everything else.
    #[default]
    Threads,
    /// Tasks of the runtime. Blocking work runs inline in the caller, so this is only for storage that never
    /// blocks.
    Tasks {
        /// How long a group of records takes to become durable, by the runtime's clock. A crash during that
        /// time loses either the records or only their acknowledgement.
        flush: Duration,
    },
}

impl Workers {
    /// Runs `work` in a context where it may block.
    pub(crate) async fn blocking<T: Send + 'static>(
        self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, AgentError> {
        let span = tracing::Span::current();
        match self {
            Self::Threads => tokio::task::spawn_blocking(move || span.in_scope(work))
                .await
                .map_err(|error| AgentError::Task(format!("a blocking task did not complete: {error}"))),
            Self::Tasks { .. } => Ok(work()),
        }
    }

    /// Returns the simulated time that a group takes to become durable, or `None` for real disks.
    pub(crate) fn simulated_flush_time(self) -> Option<Duration> {
        match self {
            Self::Threads => None,
            Self::Tasks {
                flush: simulated_flush_time,
            } => Some(simulated_flush_time),
        }
    }
}
