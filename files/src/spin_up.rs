//! Wakes the disks of a process together.
//!
//! A request uses disks one after the other: first a metadata mirror, then the disks of each chunk. If each began to spin up only at
//! its turn, the delays would add up. So a request that has to wait for one disk wakes all of them. Nothing is woken by a request
//! that the caches serve, or by a scrub or an audit. A disk that is merely busy has the same effect, which costs each disk one sync.

use crate::limits::TICK;
use std::fs::File;
use std::io;
use std::path::Path;
use std::pin::Pin;
use std::time::SystemTime;
use tokio::sync::Notify;

static WAKE_REQUESTS: Notify = Notify::const_new();

/// Ends every [`until_wake_request`]. Never blocks.
pub fn wake_all() {
    WAKE_REQUESTS.notify_waiters();
}

/// Returns the output of `access`, and calls [`wake_all`] meanwhile if it is slow.
pub async fn wake_all_if_slow<T>(mut access: Pin<&mut impl Future<Output = T>>) -> T {
    if let Ok(output) = tokio::time::timeout(TICK, &mut access).await {
        return output;
    }
    wake_all();
    access.await
}

pub async fn until_wake_request() {
    WAKE_REQUESTS.notified().await;
}

/// Blocks until the disk of `directory` spins. This syncs a new modification time, because a drive may serve a read from its own cache.
pub fn wake(directory: &Path) -> io::Result<()> {
    let directory = File::open(directory)?;
    directory.set_modified(SystemTime::now())?;
    directory.sync_all()
}
