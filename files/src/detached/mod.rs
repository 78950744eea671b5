//! Runs file operations on disks that may hang. A blocked system call cannot be cancelled, so each operation runs on a thread that its
//! caller can abandon. The runtime's blocking pool is unsuitable, because it is bounded and shared, and a shutdown waits for it.
//!
//! The functions here differ only in how the caller waits. Writes that must stay in order use a [`Worker`].

mod pool;
mod worker;

pub use pool::spawn;
pub use worker::{DiskCalls, Worker};

use crate::limits::SPIN_UP_TIMEOUT;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, TryRecvError};
use tokio::sync::{Semaphore, oneshot};

pub use crate::limits::TICK;

/// A file system that completes nothing for this many ticks is hung. Counting ticks keeps a process that was suspended from blaming its
/// disks.
pub const HUNG_TICKS: u32 = 12;
/// How many threads [`run`] may occupy for one path. A file system that was unmounted while it hung keeps its share of them.
pub const CALLS_PER_PATH_MAX: usize = 32;

/// The remaining calls of each path. Only configured paths are used, so entries are never removed.
static PERMITS: Mutex<BTreeMap<PathBuf, Arc<Semaphore>>> = Mutex::new(BTreeMap::new());

/// Applies `work` to `path`. Dropping the future abandons the call. Beyond [`CALLS_PER_PATH_MAX`], a call waits for an earlier one.
pub async fn run<T: Send + 'static>(
    path: PathBuf,
    work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let new_permits = || Arc::new(Semaphore::new(CALLS_PER_PATH_MAX));
    let permits = Arc::clone(PERMITS.lock().entry(path.clone()).or_insert_with(new_permits));
    let permit = permits.acquire_owned().await.map_err(io::Error::other)?;
    let (sender, result) = oneshot::channel();
    spawn(Box::new(move || {
        drop(sender.send(work(&path)));
        drop(permit);
    }))?;
    result.await.map_err(|_| panicked())?
}

/// Returns the output of `operation`, or `None` once it counts as hung.
pub async fn unless_hung<T>(operation: impl Future<Output = T>) -> Option<T> {
    let mut operation = std::pin::pin!(operation);
    for _ in 0..HUNG_TICKS {
        if let Ok(output) = tokio::time::timeout(TICK, &mut operation).await {
            return Some(output);
        }
    }
    None
}

/// Applies `work` to all inputs in parallel, and blocks until each has finished or hangs (`None`). A start decides from the results
/// which disks it has, so a sleeping disk gets the time to spin up.
pub fn run_all<I: Send + 'static, T: Send + 'static>(
    inputs: Vec<I>,
    work: fn(I) -> T,
) -> io::Result<Vec<Option<T>>> {
    let mut results: Vec<Option<T>> = inputs.iter().map(|_| None).collect();
    let (sender, finished) = mpsc::channel();
    for (index, input) in inputs.into_iter().enumerate() {
        let sender = sender.clone();
        spawn(Box::new(move || drop(sender.send((index, work(input))))))?;
    }
    drop(sender);
    // Once all calls have finished, the remaining ticks take no time.
    for _ in 0..SPIN_UP_TIMEOUT.as_secs() / TICK.as_secs() {
        while let Ok((index, result)) = finished.recv_timeout(TICK) {
            results[index] = Some(result);
        }
    }
    Ok(results)
}

/// Blocks until `work` has finished, which may take arbitrarily long, or until the file system of `path` stops responding (`None`).
/// A local file system responds even while its disk is stuck, so responses no longer extend the wait once the caller `is_stopping`.
pub fn run_while_responsive<T: Send + 'static>(
    path: &Path,
    is_stopping: &dyn Fn() -> bool,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<Option<T>> {
    let result = start_after_probe(path, work)?;
    let mut probe: Option<Receiver<()>> = None;
    let mut ticks_without_progress = 0;
    while ticks_without_progress < HUNG_TICKS {
        match result.recv_timeout(TICK) {
            Ok(output) => return Ok(Some(output)),
            Err(RecvTimeoutError::Disconnected) => return Err(panicked()),
            Err(RecvTimeoutError::Timeout) => ticks_without_progress += 1,
        }
        if !is_stopping()
            && probe
                .as_ref()
                .is_none_or(|it| it.try_recv() != Err(TryRecvError::Empty))
        {
            ticks_without_progress = 1;
            probe = Some(start_after_probe(path, || ())?);
        }
    }
    Ok(None)
}

/// The probe comes first, because `work` alone could succeed from the kernel's caches while the mount hangs.
fn start_after_probe<T: Send + 'static>(
    path: &Path,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<Receiver<T>> {
    let path = path.to_owned();
    let (sender, result) = mpsc::channel();
    spawn(Box::new(move || {
        // An error also shows that the file system responds.
        let _ = rustix::fs::statvfs(&path);
        drop(sender.send(work()));
    }))?;
    Ok(result)
}

fn panicked() -> io::Error {
    io::Error::other("the thread panicked")
}
