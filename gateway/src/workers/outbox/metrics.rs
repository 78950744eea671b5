//! Metrics of the outbox queues, by kind. `/metrics` is unauthenticated, so no target is named.

use prometheus::{IntCounterVec, IntGaugeVec, Opts, Registry};
use ullage_model::namespace::outbox::{Outcome, Target};

const KINDS: [&str; 2] = ["notification", "replication"];

#[derive(Clone)]
pub(super) struct OutboxMetrics {
    waiting: IntGaugeVec,
    failing: IntGaugeVec,
    full: IntGaugeVec,
    deliveries: IntCounterVec,
}

impl OutboxMetrics {
    pub(super) fn new(registry: &Registry) -> prometheus::Result<Self> {
        let gauge = |name: &str, help: &str| {
            let gauge = IntGaugeVec::new(Opts::new(name, help), &["kind"])?;
            registry.register(Box::new(gauge.clone())).map(|()| gauge)
        };
        let deliveries = Opts::new(
            "ullage_gateway_outbox_deliveries_total",
            "Attempts by this gateway to deliver an entry to its target",
        );
        let metrics = Self {
            waiting: gauge(
                "ullage_gateway_outbox_waiting_entries",
                "Entries in the queues of all targets",
            )?,
            failing: gauge(
                "ullage_gateway_outbox_failing_targets",
                "Targets with entries that are being retried",
            )?,
            full: gauge(
                "ullage_gateway_outbox_full_targets",
                "Targets whose queue is full",
            )?,
            deliveries: IntCounterVec::new(deliveries, &["kind", "outcome"])?,
        };
        registry.register(Box::new(metrics.deliveries.clone()))?;
        for kind in KINDS {
            for outcome in ["delivered", "retried", "failed"] {
                metrics.deliveries.with_label_values(&[kind, outcome]).reset();
            }
        }
        metrics.update(&[]);
        Ok(metrics)
    }

    pub(super) fn update(&self, targets: &[Target]) {
        for kind in KINDS {
            let set = |gauge: &IntGaugeVec, value: fn(&Target) -> u64| {
                let sum: u64 = targets.iter().filter(|it| kind_of(it) == kind).map(value).sum();
                gauge
                    .with_label_values(&[kind])
                    .set(i64::try_from(sum).unwrap_or(i64::MAX));
            };
            set(&self.waiting, |it| it.queue.waiting);
            set(&self.failing, |it| it.queue.error.is_some().into());
            set(&self.full, |it| (it.queue.waiting >= it.row.queue_limit).into());
        }
    }

    /// Counts a delivery attempt. An attempt without an outcome will be retried.
    pub(super) fn record_attempt(&self, target: &Target, outcome: Option<&Outcome>) {
        let outcome = match outcome {
            None => "retried",
            Some(Outcome::Failed(_)) => "failed",
            Some(Outcome::Delivered | Outcome::Stored(_)) => "delivered",
        };
        self.deliveries
            .with_label_values(&[kind_of(target), outcome])
            .inc();
    }
}

fn kind_of(target: &Target) -> &'static str {
    KINDS[usize::from(target.row.endpoint.is_store())]
}
