//! Metrics of the outbox queues, by kind. `/metrics` is unauthenticated, so no target is named.

use prometheus::{IntCounterVec, IntGaugeVec};
use ullage_metrics::{GaugeSeries as _, metrics};
use ullage_model::namespace::outbox::{Outcome, Target};

const KINDS: [&str; 2] = ["notification", "replication"];

metrics! {
    #[derive(Clone)]
    pub(super) struct OutboxMetrics {
        /// Entries in the queues of all targets.
        #[metric("ullage_gateway_outbox_waiting_entries", labels("kind" = KINDS))]
        waiting: IntGaugeVec,
        /// Targets with entries that are being retried.
        #[metric("ullage_gateway_outbox_failing_targets", labels("kind" = KINDS))]
        failing: IntGaugeVec,
        /// Targets whose queue is full.
        #[metric("ullage_gateway_outbox_full_targets", labels("kind" = KINDS))]
        full: IntGaugeVec,
        /// Attempts by this gateway to deliver an entry to its target.
        ///
        /// `failed` is permanent.
        #[metric(
            "ullage_gateway_outbox_deliveries_total",
            labels("kind" = KINDS, "outcome" = ["delivered", "retried", "failed"])
        )]
        deliveries: IntCounterVec,
    }
}

impl OutboxMetrics {
    pub(super) fn update(&self, targets: &[Target]) {
        for kind in KINDS {
            let set = |gauge: &IntGaugeVec, value: fn(&Target) -> u64| {
                let sum: u64 = targets.iter().filter(|it| kind_of(it) == kind).map(value).sum();
                gauge.set(&[kind], sum);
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
