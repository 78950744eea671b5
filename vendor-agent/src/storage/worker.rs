//! The long-running workers of the storage layer: device writers and compactors.

use super::device::monitor::Monitor;
use crate::error::AgentError;
use crate::workers::Workers;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use tracing::Instrument as _;
use ullage_transport::supervisor::Supervisor;

/// How often a device's thread is checked while it is being joined.
const JOIN_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// A thread or task that runs until it is signalled to stop.
pub(crate) enum Worker {
    /// Includes the monitor of the device that the thread works on, if any.
    Thread(JoinHandle<()>, Option<Arc<Monitor>>),
    Task(tokio::task::JoinHandle<()>),
}

impl Worker {
    /// Starts `work`. On a thread, it gets its own runtime with only the timer enabled.
    ///
    /// # Errors
    /// Fails if the thread or its runtime cannot be created.
    pub(crate) fn start(
        workers: Workers,
        supervisor: &Supervisor,
        name: String,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> Result<Self, AgentError> {
        let work = supervisor.supervise(&name, Box::pin(work.in_current_span()));
        if matches!(workers, Workers::Tasks { .. }) {
            return Ok(Self::Task(tokio::spawn(work)));
        }
        let failed = |name: &str| {
            let name = name.to_owned();
            move |source| AgentError::Thread { name, source }
        };
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build()
            .map_err(failed(&name))?;
        let thread = std::thread::Builder::new()
            .name(name.clone())
            .spawn(move || runtime.block_on(work))
            .map_err(failed(&name))?;
        Ok(Self::Thread(thread, None))
    }

    /// Makes [`Worker::join`] abandon the thread if the device of `monitor` hangs.
    pub(crate) fn on_device(self, monitor: &Arc<Monitor>) -> Self {
        match self {
            Self::Thread(thread, _) => Self::Thread(thread, Some(Arc::clone(monitor))),
            task @ Self::Task(..) => task,
        }
    }

    /// Blocks until a thread has exited. Returns immediately for a task, which finishes on its own.
    pub(crate) fn join(self) {
        match self {
            Self::Thread(thread, monitor) => {
                if let Some(monitor) = monitor {
                    monitor.set_joining(true);
                    while !thread.is_finished() {
                        if monitor.is_hung() {
                            return;
                        }
                        std::thread::sleep(JOIN_POLL_INTERVAL);
                    }
                    monitor.set_joining(false);
                }
                // The supervisor has already caught any panic.
                drop(thread.join());
            }
            Self::Task(..) => {}
        }
    }

    /// Waits for a task to finish. A thread is returned to the caller instead, because joining it blocks.
    pub(crate) async fn join_if_task(self) -> Option<Self> {
        match self {
            Self::Task(task) => {
                // The supervisor has already caught any panic.
                drop(task.await);
                None
            }
            thread => Some(thread),
        }
    }
}
