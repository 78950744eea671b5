//! Runs blocking calls on tokio's blocking thread pool. The in-memory backend does not block, and a
//! simulation must stay on its own thread.

use crate::error::Error;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio_util::task::TaskTracker;

tokio::task_local! {
    static TRACKER: TaskTracker;
}

/// Runs `work` on the blocking pool, or inline if `blocks` is false.
///
/// # Errors
/// Fails if `work` panicked or the runtime is shutting down.
pub async fn run_blocking<T: Send + 'static>(
    blocks: bool,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    if !blocks {
        return Ok(work());
    }
    let (sender, mut result) = oneshot::channel();
    let task = spawn_blocking(Box::new(move || drop(sender.send(work()))));
    task.await.map_err(|error| stopped(&error))?;
    result.try_recv().map_err(|error| stopped(&error))
}

/// Runs `future`, and adds each of its [`run_blocking`] calls to `tracker`. Those continue if the future is dropped, so the caller must
/// wait for `tracker` before it deletes or reopens their files.
pub fn track_blocking<F: Future>(
    tracker: &TaskTracker,
    future: F,
) -> impl Future<Output = F::Output> + use<F> {
    TRACKER.scope(tracker.clone(), future)
}

/// Not generic, so that tokio's task machinery is compiled once instead of once per caller of [`run_blocking`].
fn spawn_blocking(work: Box<dyn FnOnce() + Send>) -> JoinHandle<()> {
    let tracked = TRACKER.try_with(TaskTracker::token).ok();
    tokio::task::spawn_blocking(move || {
        work();
        drop(tracked);
    })
}

fn stopped(error: &dyn std::fmt::Display) -> Error {
    Error::Stopped {
        reason: error.to_string(),
    }
}
