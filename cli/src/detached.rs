//! Runs file operations on disks that may hang. A blocked system call cannot be cancelled, so each operation gets its own thread,
//! which nothing joins. The runtime's pool is unsuitable, because it is bounded and shared.

use std::io;
use std::sync::mpsc;
use std::time::Duration;
use tokio::sync::oneshot;

pub const TICK: Duration = Duration::from_secs(1);
/// An operation is hung after this many ticks, as in the vendor agent. Counting ticks keeps a process that was suspended from blaming
/// its disks.
pub const HUNG_TICKS: u32 = 12;

/// Starts `work`. Dropping the future abandons the thread.
pub async fn run<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    let (sender, result) = oneshot::channel();
    spawn(Box::new(move || drop(sender.send(work()))))?;
    result
        .await
        .map_err(|_| io::Error::other("the thread panicked"))?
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

/// Applies `work` to all inputs in parallel, and blocks until each has finished or hangs (`None`).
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
    // Once all threads have finished, the remaining ticks take no time.
    for _ in 0..HUNG_TICKS {
        while let Ok((index, result)) = finished.recv_timeout(TICK) {
            results[index] = Some(result);
        }
    }
    Ok(results)
}

fn spawn(work: Box<dyn FnOnce() + Send>) -> io::Result<()> {
    std::thread::Builder::new()
        .name("disk-probe".to_owned())
        .spawn(work)
        .map(drop)
}
