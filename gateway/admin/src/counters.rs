//! Totals for this gateway's S3 listener since it started. Clients compute rates from two responses of the
//! same gateway. Samples of the last hour are kept in memory, so that the console's charts do not start empty.

use parking_lot::{Mutex, MutexGuard};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use ullage_admin_api::gateway::{RequestSample, RequestTotals};
use ullage_gateway::api::context::ApiContext;
use ullage_gateway::api::metrics::ServerMetrics;
use ullage_gateway_core::environment::Clock;
use ullage_model::cluster_time::MonotonicTime;
use ullage_transport::supervisor::Supervisor;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
/// One hour, and the samples before it that the first rate of that hour needs.
const SAMPLES_MAX: usize = 363;

/// The source of [`RequestTotals`].
#[derive(Debug)]
pub(super) struct Counters {
    gateway: u64,
    sampler: Arc<Sampler>,
}

impl Counters {
    /// Starts the task that takes samples.
    pub(super) fn new(shared: &ApiContext, metrics: Arc<ServerMetrics>, tasks: &Supervisor) -> Self {
        let sampler = Sampler::new(metrics, Arc::clone(&shared.clock));
        tasks.spawn("request sampling", Arc::clone(&sampler).run());
        Self {
            gateway: shared.random.number(),
            sampler,
        }
    }

    pub(super) fn history(&self) -> Vec<RequestSample> {
        self.sampler.history().iter().copied().collect()
    }

    pub(super) fn totals(&self, history: Vec<RequestSample>) -> RequestTotals {
        let now = self.sampler.sample();
        RequestTotals {
            gateway: format!("{:016x}", self.gateway),
            uptime_ms: now.uptime_ms,
            requests: now.requests,
            errors: now.errors,
            received_bytes: now.received_bytes,
            sent_bytes: now.sent_bytes,
            history,
        }
    }
}

#[derive(Debug)]
struct Sampler {
    metrics: Arc<ServerMetrics>,
    clock: Arc<dyn Clock>,
    started: MonotonicTime,
    history: Mutex<VecDeque<RequestSample>>,
}

impl Sampler {
    fn new(metrics: Arc<ServerMetrics>, clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self {
            metrics,
            started: clock.monotonic(),
            clock,
            history: Mutex::new([RequestSample::default()].into()),
        })
    }

    async fn run(self: Arc<Self>) {
        loop {
            tokio::time::sleep(SAMPLE_INTERVAL).await;
            let mut history = self.history();
            if history.len() == SAMPLES_MAX {
                history.pop_front();
            }
            history.push_back(self.sample());
        }
    }

    fn sample(&self) -> RequestSample {
        let uptime = self.clock.monotonic().since(self.started);
        RequestSample {
            uptime_ms: u64::try_from(uptime.as_millis()).unwrap_or(u64::MAX),
            requests: self.metrics.requests_with(|_| true),
            errors: self
                .metrics
                .requests_with(|status| status.starts_with('5') && status != "501"),
            received_bytes: self.metrics.received.get(),
            sent_bytes: self.metrics.sent.get(),
        }
    }

    fn history(&self) -> MutexGuard<'_, VecDeque<RequestSample>> {
        self.history.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ullage_gateway_core::environment::SystemClock;

    #[tokio::test(start_paused = true)]
    async fn history_keeps_only_the_last_hour() {
        let metrics = ServerMetrics::new(&prometheus::Registry::new(), &[], &[]).unwrap();
        let sampler = Sampler::new(Arc::new(metrics), Arc::new(SystemClock::default()));
        tokio::spawn(Arc::clone(&sampler).run());
        tokio::time::sleep(Duration::from_secs(7205)).await;
        let seconds: Vec<u64> = sampler.history().iter().map(|it| it.uptime_ms / 1000).collect();
        assert_eq!(seconds, (3580..=7200).step_by(10).collect::<Vec<u64>>());
    }
}
