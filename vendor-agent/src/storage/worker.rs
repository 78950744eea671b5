//! The long-running workers of the storage layer: device writers, compactors and the signer.

use super::device::monitor::Monitor;
use crate::error::AgentError;
use crate::workers::Workers;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

/// How often a device's thread is checked while it is being joined.
const JOIN_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// A thread or task that runs until it is signalled to stop.
pub(crate) enum Worker {
    /// Includes the monitor of the device that the thread works on, if any.
    Thread(String, JoinHandle<()>, Option<Arc<Monitor>>),
    Task(String, tokio::task::JoinHandle<()>),
}

impl Worker {
    /// Starts `work`. On a thread, it gets its own runtime with only the timer enabled.
    ///
    /// # Errors
    /// Fails if the thread or its runtime cannot be created.
    pub(crate) fn start(
        workers: Workers,
        name: String,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> Result<Self, AgentError> {
        if matches!(workers, Workers::Tasks { .. }) {
            return Ok(Self::Task(name, tokio::spawn(work)));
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
        Ok(Self::Thread(name, thread, None))
    }

    /// Makes [`Worker::join`] abandon the thread if the device of `monitor` hangs.
    pub(crate) fn on_device(self, monitor: &Arc<Monitor>) -> Self {
        match self {
            Self::Thread(name, thread, _) => Self::Thread(name, thread, Some(Arc::clone(monitor))),
            task @ Self::Task(..) => task,
        }
    }

    /// Blocks until a thread has exited. Returns immediately for a task, which finishes on its own.
    pub(crate) fn join(self) {
        match self {
            Self::Thread(name, thread, monitor) => {
                while let Some(monitor) = monitor.as_ref().filter(|_| !thread.is_finished()) {
                    if monitor.is_hung() {
                        return;
                    }
                    std::thread::sleep(JOIN_POLL_INTERVAL);
                }
                if thread.join().is_err() {
                    tracing::error!(name, "a worker thread panicked");
                }
            }
            Self::Task(..) => {}
        }
    }

    /// Waits for a task to finish. A thread is returned to the caller instead, because joining it blocks.
    pub(crate) async fn join_if_task(self) -> Option<Self> {
        match self {
            Self::Task(name, task) => {
                if task.await.is_err_and(|error| error.is_panic()) {
                    tracing::error!(name, "a worker task panicked");
                }
                None
            }
            thread => Some(thread),
        }
    }
}
