//! The state that all clients share: their targets, their counters, and whether a fault currently excuses a failed request.

use anyhow::{anyhow, ensure};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use ullage_integration::s3::S3;
use ullage_integration::settle;

pub const BUCKET: &str = "soak";
/// The timeout of the AWS SDKs.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const PRINTED_PROBLEMS_MAX: u64 = 500;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Count {
    /// The ledger's acknowledged uploads, which include the next two.
    Writes,
    OnVendors,
    Multipart,
    Deletes,
    /// The acknowledged uploads that have been verified.
    ReadBack,
    Ranges,
    Listings,
    Linearized,
    AwsFiles,
    FailedRequests,
    Problems,
}

pub struct Load {
    pub gateways: Vec<S3>,
    pub seed: u64,
    pub duration: Duration,
    /// The run continues until the ledger has this many acknowledged uploads.
    pub writes: u64,
    started: Instant,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    counts: BTreeMap<Count, u64>,
    /// Requests that start before this time of the run may fail.
    outage_end: Duration,
    is_stopped: bool,
    fatal: Option<anyhow::Error>,
}

impl Load {
    pub fn new(gateways: Vec<S3>, seed: u64, duration: Duration, writes: u64) -> Self {
        Self {
            gateways,
            seed,
            duration,
            writes,
            started: Instant::now(),
            state: Mutex::default(),
        }
    }

    /// Starts a task whose error or panic aborts the run. In that case it never completes, so it cannot pass for a success.
    pub fn spawn<T: Send + 'static>(
        self: &Arc<Self>,
        tasks: &mut JoinSet<T>,
        task: impl Future<Output = anyhow::Result<T>> + Send + 'static,
    ) {
        let load = self.clone();
        let task = tokio::spawn(task);
        tasks.spawn(async move {
            let error = match task.await {
                Ok(Ok(value)) => return value,
                Ok(Err(error)) => error,
                Err(panic) => anyhow!(panic),
            };
            load.state.lock().fatal.get_or_insert(error);
            std::future::pending().await
        });
    }

    pub async fn aborted(&self) -> anyhow::Error {
        loop {
            if let Some(error) = self.state.lock().fatal.take() {
                return error;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    pub fn stop(&self) {
        self.state.lock().is_stopped = true;
    }

    /// Waits until this time of the run. Returns false as soon as the load is stopped.
    pub async fn runs_until(&self, time: Duration) -> bool {
        while !self.state.lock().is_stopped {
            let Some(left) = time.checked_sub(self.elapsed()) else {
                return true;
            };
            tokio::time::sleep(left.min(POLL_INTERVAL)).await;
        }
        false
    }

    pub fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    pub fn is_complete(&self) -> bool {
        self.elapsed() >= self.duration && self.count(Count::Writes) >= self.writes
    }

    pub fn add(&self, count: Count, amount: u64) {
        *self.state.lock().counts.entry(count).or_default() += amount;
    }

    pub fn count(&self, count: Count) -> u64 {
        self.state.lock().counts.get(&count).copied().unwrap_or(0)
    }

    /// Waits until more writes have reached vendors than can plausibly have been in progress.
    pub async fn wait_for_writes(&self) -> anyhow::Result<()> {
        let target = self.count(Count::OnVendors) + 20;
        settle::until(settle::deadline(), async || {
            ensure!(
                self.count(Count::OnVendors) >= target,
                "writes to vendors have stopped"
            );
            Ok(())
        })
        .await
    }

    pub fn begin_outage(&self) {
        self.state.lock().outage_end = Duration::MAX;
    }

    pub fn end_outage(&self) {
        let mut state = self.state.lock();
        state.outage_end = state.outage_end.min(self.elapsed());
    }

    /// Records a failed request, which is a problem unless it overlapped an outage.
    pub fn request_failed(&self, started: Duration, error: &anyhow::Error) {
        self.add(Count::FailedRequests, 1);
        if started >= self.state.lock().outage_end {
            self.problem(format!("a request failed while all nodes were up: {error:#}"));
        }
    }

    /// Makes the run fail at its end.
    pub fn problem(&self, message: impl Display) {
        self.add(Count::Problems, 1);
        if self.count(Count::Problems) <= PRINTED_PROBLEMS_MAX {
            self.log(format!("PROBLEM: {message}"));
        }
    }

    pub fn verdict(&self) -> anyhow::Result<()> {
        ensure!(
            self.count(Count::ReadBack) == self.count(Count::Writes),
            "not every write was read back"
        );
        for count in [
            Count::Multipart,
            Count::Deletes,
            Count::Ranges,
            Count::Listings,
            Count::Linearized,
            Count::AwsFiles,
        ] {
            ensure!(self.count(count) > 0, "the run had no {count:?}; make it longer");
        }
        ensure!(
            self.count(Count::Problems) == 0,
            "see the lines with PROBLEM above"
        );
        Ok(())
    }

    pub async fn report_progress(self: Arc<Self>) -> anyhow::Result<()> {
        while self.runs_until(self.elapsed() + Duration::from_secs(60)).await {
            self.log(self.progress());
        }
        Ok(())
    }

    pub fn progress(&self) -> String {
        format!("{:?}", self.state.lock().counts)
    }

    pub fn log(&self, message: impl Display) {
        let seconds = self.elapsed().as_secs();
        println!("{:02}:{:02} {message}", seconds / 60, seconds % 60);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_overlapping_outage_excuses_a_failed_request() {
        let load = Load::new(Vec::new(), 0, Duration::ZERO, 0);
        let fail = |started| {
            load.request_failed(started, &anyhow!("503"));
            load.count(Count::Problems)
        };
        load.end_outage();
        assert_eq!(fail(Duration::ZERO), 1);
        load.begin_outage();
        assert_eq!(fail(load.elapsed()), 1);
        load.end_outage();
        assert_eq!(fail(Duration::ZERO), 1);
        assert_eq!(fail(load.elapsed()), 2);
    }
}
