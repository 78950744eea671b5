//! Runs steps of a large upload on other cores while some are spare, so that one stream is not limited to one core.
//!
//! Many uploads already use all cores, and a thread switch would only cost time. Cores therefore count as spare only while there are
//! at least two for each upload.

use futures::FutureExt as _;
use futures::future::BoxFuture;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::JoinError;

/// Less work than on this many bytes is not worth waking a thread.
const BYTES_MIN: usize = 128 * 1024;

static UPLOADS: AtomicUsize = AtomicUsize::new(0);

/// Counts an upload until it is dropped.
#[derive(Debug)]
pub(crate) struct RunningUpload(());

impl RunningUpload {
    pub(crate) fn begin() -> Self {
        UPLOADS.fetch_add(1, Ordering::Relaxed);
        Self(())
    }
}

impl Drop for RunningUpload {
    fn drop(&mut self) {
        UPLOADS.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Whether work on `bytes` of data should go to another core.
#[must_use]
pub fn should_take(bytes: usize) -> bool {
    bytes >= BYTES_MIN && are_available()
}

/// Whether any cores are spare. A simulation has one thread, and must stay reproducible.
#[must_use]
pub fn are_available() -> bool {
    2 * UPLOADS.load(Ordering::Relaxed) <= ullage_transport::resources::cores()
        && Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread
}

/// Starts `work` on another thread. The returned future passes a panic on.
pub fn start<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> BoxFuture<'static, T> {
    let job = tokio::task::spawn_blocking(work);
    async move {
        match job.await.map_err(JoinError::try_into_panic) {
            Ok(output) => output,
            Err(Ok(panic)) => std::panic::resume_unwind(panic),
            // The runtime is shutting down, and is about to drop the caller.
            Err(Err(_)) => std::future::pending().await,
        }
    }
    .boxed()
}
