//! Runs work on a device's directory before the device is open, when it has no
//! [`crate::storage::device::monitor::Monitor`] yet.
//!
//! The work runs on a dedicated thread and may take arbitrarily long, as a replay can, provided that the file
//! system keeps responding to `statvfs`. Otherwise the thread is abandoned, and no other work starts on that
//! path until it has finished. A local file system responds even while its disk is stuck, so once the agent is
//! stopping, responses no longer extend the wait.

use crate::error::AgentError;
use crate::storage::device::monitor::{HUNG_TICKS, TICK};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread::JoinHandle;
use tokio_util::sync::CancellationToken;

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
        let (sender, result) = channel();
        spawn(move || {
            // Probe first, because the work alone could succeed from the kernel's caches while the mount
            // hangs.
            probe(&busy.1);
            let outcome = work();
            drop(busy);
            // The caller has stopped waiting if the mount hung.
            let _ = sender.send(outcome);
        })?;
        let mut probing: Option<JoinHandle<()>> = None;
        let mut ticks_without_progress = 0;
        while ticks_without_progress < HUNG_TICKS {
            match result.recv_timeout(TICK) {
                Ok(outcome) => return outcome,
                Err(RecvTimeoutError::Disconnected) => {
                    let panicked = std::io::Error::other("the thread panicked");
                    return Err(AgentError::file("open", path)(panicked));
                }
                Err(RecvTimeoutError::Timeout) => ticks_without_progress += 1,
            }
            if !self.is_stopping() && probing.as_ref().is_none_or(JoinHandle::is_finished) {
                ticks_without_progress = 1;
                let path = path.to_owned();
                probing = Some(spawn(move || probe(&path))?);
            }
        }
        Err(unresponsive())
    }
}

fn probe(path: &Path) {
    // An error also shows that the file system responds.
    let _ = rustix::fs::statvfs(path);
}

fn spawn(work: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>, AgentError> {
    let name = "open-device".to_owned();
    let span = tracing::Span::current();
    let thread = std::thread::Builder::new()
        .name(name.clone())
        .spawn(move || span.in_scope(work));
    thread.map_err(|source| AgentError::Thread { name, source })
}
