//! Measures how long a recorded request waits for the metadata service and for vendors. Waits that overlap count once, so
//! neither time exceeds the request's duration. Outside a [`scope`], nothing is measured and no clock is read.

use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

tokio::task_local! {
    static TIMES: Option<RequestTimes>;
}

/// Clones share the measurements.
#[derive(Clone, Debug, Default)]
pub struct RequestTimes {
    pub metadata: Stopwatch,
    pub vendors: Stopwatch,
}

impl RequestTimes {
    /// Like [`scope`], for one poll.
    pub fn enter<T>(&self, poll: impl FnOnce() -> T) -> T {
        TIMES.sync_scope(Some(self.clone()), poll)
    }
}

/// Returns the times of the current request, to pass them to another task.
#[must_use]
pub fn current() -> Option<RequestTimes> {
    TIMES.try_with(Clone::clone).ok().flatten()
}

/// Adds the waits of `work` to `times`.
pub fn scope<F: Future>(times: Option<RequestTimes>, work: F) -> impl Future<Output = F::Output> {
    TIMES.scope(times, work)
}

pub(crate) fn wait_for_metadata() -> Option<Wait> {
    current().map(|times| times.metadata.start())
}

pub(crate) fn wait_for_vendors() -> Option<Wait> {
    current().map(|times| times.vendors.start())
}

/// Runs while at least one wait is in progress.
#[derive(Clone, Debug, Default)]
pub struct Stopwatch(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    waits: usize,
    running_since: Option<Instant>,
    elapsed: Duration,
}

impl Stopwatch {
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        let state = self.0.lock();
        state.elapsed
            + state
                .running_since
                .map_or(Duration::ZERO, |since| since.elapsed())
    }

    fn start(self) -> Wait {
        let mut state = self.0.lock();
        state.waits += 1;
        state.running_since.get_or_insert_with(Instant::now);
        drop(state);
        Wait(self)
    }
}

/// Ends when it is dropped.
pub(crate) struct Wait(Stopwatch);

impl Drop for Wait {
    fn drop(&mut self) {
        let mut state = self.0.0.lock();
        state.waits -= 1;
        if state.waits == 0
            && let Some(since) = state.running_since.take()
        {
            state.elapsed += since.elapsed();
        }
    }
}
