//! Runs blocking calls on tokio's blocking thread pool. The in-memory backend does not block, and a
//! simulation must stay on its own thread.

use crate::error::Error;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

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

/// Not generic, so that tokio's task machinery is compiled once instead of once per caller of [`run_blocking`].
fn spawn_blocking(work: Box<dyn FnOnce() + Send>) -> JoinHandle<()> {
    tokio::task::spawn_blocking(work)
}

fn stopped(error: &dyn std::fmt::Display) -> Error {
    Error::Stopped {
        reason: error.to_string(),
    }
}
