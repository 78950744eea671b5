//! Passes finished records to the request log, and to the metadata leader for the open traces. See
//! [`ullage_protocol::trace`].

use super::log_file::LogFile;
use parking_lot::Mutex;
use prometheus::Registry;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout};
use ullage_admin_api::trace::RequestRecord;
use ullage_gateway_core::data::store::Store;
use ullage_gateway_core::environment::Randomness;
use ullage_gateway_core::error::Error;
use ullage_protocol::trace::{
    BATCH_BYTES_MAX, GatewayBatch, OpenTraces, TRACE_TTL_MS, TraceFilter, TraceQueue, TraceReport,
};
use ullage_transport::supervisor::Supervisor;

const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(2);
const TRACING_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long a shutdown waits for the last records.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(crate) struct Recorder {
    is_on: AtomicBool,
    log: Option<LogFile>,
    /// By the trace's ID.
    subscriptions: Mutex<BTreeMap<u64, Subscription>>,
}

#[derive(Debug)]
struct Subscription {
    id: u64,
    filter: TraceFilter,
    queue: TraceQueue,
}

impl Recorder {
    /// Fails if the request log cannot be opened.
    pub(crate) fn new(
        log: Option<&Path>,
        registry: &Registry,
        supervisor: &Supervisor,
    ) -> Result<Self, Error> {
        Ok(Self {
            is_on: AtomicBool::new(log.is_some()),
            log: LogFile::start(log, registry, supervisor)?,
            subscriptions: Mutex::default(),
        })
    }

    pub(crate) fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }

    pub(super) fn publish(&self, record: RequestRecord) {
        let is_selected = self
            .subscriptions
            .lock()
            .values()
            .any(|it| record.matches(&it.filter));
        if is_selected {
            // Encoded outside the lock, which all requests share.
            let json = record.to_json();
            let mut subscriptions = self.subscriptions.lock();
            for subscription in subscriptions.values_mut().filter(|it| record.matches(&it.filter)) {
                match &json {
                    Ok(json) => subscription.queue.push(json.clone()),
                    Err(_) => subscription.queue.count_dropped(1),
                }
            }
        }
        if let Some(log) = &self.log {
            log.append(record);
        }
    }

    /// Polls the leader for open traces and sends their records. Never returns.
    pub(crate) async fn relay(&self, store: &Store, random: &dyn Randomness) {
        let mut last_response = Instant::now();
        loop {
            match store.report_traces(self.report()).await {
                Ok(open) => {
                    last_response = Instant::now();
                    self.subscribe(open, random);
                }
                Err(error) => {
                    tracing::debug!(%error, "cannot poll for request traces");
                    if last_response.elapsed() >= Duration::from_millis(TRACE_TTL_MS) {
                        self.subscribe(OpenTraces::default(), random);
                    }
                }
            }
            let interval = if self.is_tracing() {
                TRACING_POLL_INTERVAL
            } else {
                IDLE_POLL_INTERVAL
            };
            sleep_until(store.next_tick(interval)).await;
        }
    }

    /// Delivers the queued records. Call it after the last request has ended.
    pub(crate) async fn flush(&self, store: Option<&Arc<Store>>) {
        let flushing = async {
            while let Some(store) = store.filter(|_| self.is_tracing()) {
                let report = self.report();
                let is_last = report.batches.iter().all(|it| it.batch.records.is_empty());
                if store.report_traces(report).await.is_err() || is_last {
                    break;
                }
            }
            if let Some(log) = &self.log {
                log.flush().await;
            }
        };
        if timeout(FLUSH_TIMEOUT, flushing).await.is_err() {
            tracing::warn!(
                "timed out delivering the last request records; the request log or a trace may lack them"
            );
        }
    }

    fn is_tracing(&self) -> bool {
        !self.subscriptions.lock().is_empty()
    }

    fn report(&self) -> TraceReport {
        let mut subscriptions = self.subscriptions.lock();
        let batches = subscriptions
            .iter_mut()
            .map(|(trace, subscription)| GatewayBatch {
                trace: *trace,
                subscription: subscription.id,
                batch: subscription.queue.take(BATCH_BYTES_MAX),
            });
        TraceReport {
            batches: batches.collect(),
            log_problem: self.log.as_ref().and_then(LogFile::problem),
        }
    }

    fn subscribe(&self, OpenTraces(open): OpenTraces, random: &dyn Randomness) {
        let mut subscriptions = self.subscriptions.lock();
        subscriptions.retain(|trace, _| open.iter().any(|(id, _)| id == trace));
        for (trace, filter) in open {
            subscriptions.entry(trace).or_insert_with(|| Subscription {
                id: random.number(),
                filter,
                queue: TraceQueue::default(),
            });
        }
        self.is_on
            .store(self.log.is_some() || !subscriptions.is_empty(), Ordering::Relaxed);
    }
}
