//! Runs work on a device's directory before the device is open, when it has no
//! [`crate::storage::device::monitor::Monitor`] yet.
//!
//! The work may take arbitrarily long, as a replay can, provided that the file system keeps responding. Otherwise it is abandoned, and
//! no other work starts on that path until it has finished.

use crate::error::AgentError;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;
use ullage_files::detached;

/// The paths on which work is running. Clones share the set.
#[derive(Clone, Default)]
pub(crate) struct Mounts {
    busy: Arc<Mutex<BTreeSet<PathBuf>>>,
    stop: CancellationToken,
}

/// Marks a path as busy until it is dropped.
struct BusyGuard(Mounts, PathBuf);

impl Drop for BusyGuard {
    fn drop(&mut self) {
        self.0.busy.lock().remove(&self.1);
    }
}

impl Mounts {
    /// Returns a clone for an agent that stops with `stop`.
    pub(crate) fn until(&self, stop: CancellationToken) -> Self {
        Self {
            busy: Arc::clone(&self.busy),
            stop,
        }
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stop.is_cancelled()
    }

    /// Runs `work`, which accesses `path`, and blocks until it finishes or the file system is found to be
    /// hung.
    ///
    /// # Errors
    /// Returns the error of `work`, or [`AgentError::Unresponsive`].
    pub(crate) fn run<T: Send + 'static>(
        &self,
        path: &Path,
        work: impl FnOnce() -> Result<T, AgentError> + Send + 'static,
    ) -> Result<T, AgentError> {
        let unresponsive = || AgentError::Unresponsive(path.to_owned());
        if !self.busy.lock().insert(path.to_owned()) {
            return Err(unresponsive());
        }
        let busy = BusyGuard(self.clone(), path.to_owned());
        let work = move || {
            let _busy = busy;
            work()
        };
        detached::run_while_responsive(path, &|| self.is_stopping(), work)
            .map_err(AgentError::file("open", path))?
            .ok_or_else(unresponsive)?
    }
}
