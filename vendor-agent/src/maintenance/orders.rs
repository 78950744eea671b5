//! The leader's orders to delete copies and to close leases, and their outcomes. Background tasks carry out
//! the orders so that heartbeats continue meanwhile. An outcome is repeated in every heartbeat until one that
//! carried it gets a response.

use parking_lot::{Mutex, MutexGuard};
use prometheus::IntGauge;
use std::collections::{BTreeMap, BTreeSet};
use tokio::sync::Notify;
use ullage_model::ids::{CopyId, LeaseId};
use ullage_model::limits::COPIES_PER_BATCH;
use ullage_protocol::agent::{CommandOutcome, HeartbeatReply};

pub(crate) struct Orders {
    pub(super) pending: Mutex<PendingOrders>,
    pub(super) deletion_work: Notify,
    pub(super) close_work: Notify,
    deletion_backlog: IntGauge,
}

#[derive(Default)]
pub(super) struct PendingOrders {
    /// The sender of the newest response.
    newest: Leader,
    /// Copies to delete, and whether a deletion receipt is requested.
    pub(super) delete: BTreeMap<CopyId, bool>,
    pub(super) close: BTreeSet<LeaseId>,
    /// Unacknowledged outcomes, with their sequence numbers.
    pub(super) outcomes: Vec<(u64, CommandOutcome)>,
    /// The sequence number of the next outcome.
    next: u64,
    /// A response has been accepted since startup.
    pub(super) has_response: bool,
}

/// Keeps the orders locked while the rest of a heartbeat response is applied.
pub(crate) struct OrdersUpdate<'a> {
    orders: &'a Orders,
    pending: MutexGuard<'a, PendingOrders>,
}

impl Orders {
    pub(super) fn new(deletion_backlog: IntGauge) -> Self {
        Self {
            pending: Mutex::default(),
            deletion_work: Notify::new(),
            close_work: Notify::new(),
            deletion_backlog,
        }
    }

    /// Starts applying `reply`. Returns `None` if a later leader has already responded.
    pub(crate) fn begin_update(&self, reply: &HeartbeatReply) -> Option<OrdersUpdate<'_>> {
        let mut pending = self.pending.lock();
        let leader = Leader::of(reply);
        if leader < pending.newest {
            tracing::warn!(
                epoch = leader.epoch,
                term = leader.term,
                node = format!("{:016x}", leader.node),
                "ignoring a heartbeat response from a former leader"
            );
            return None;
        }
        pending.newest = leader;
        Some(OrdersUpdate {
            orders: self,
            pending,
        })
    }

    /// Resets the orders when a new incarnation of the metadata begins. Its Raft terms are unrelated to
    /// earlier ones, and earlier orders may concern copies that it needs.
    pub(crate) fn forget_leader(&self) {
        let mut pending = self.pending.lock();
        pending.newest = Leader::default();
        pending.delete.clear();
        pending.close.clear();
        pending.outcomes.clear();
    }

    /// The outcomes for the next heartbeat, and the number to pass to [`Orders::acknowledged`] after its
    /// response.
    pub(crate) fn outcomes(&self) -> (Vec<CommandOutcome>, u64) {
        let pending = self.pending.lock();
        let outcomes = pending.outcomes.iter().map(|(_, outcome)| outcome.clone());
        (outcomes.collect(), pending.next)
    }

    /// Drops the outcomes with sequence numbers below `end`, which makes space for more deletions.
    pub(crate) fn acknowledged(&self, end: u64) {
        self.pending.lock().outcomes.retain(|(number, _)| *number >= end);
        self.deletion_work.notify_one();
    }

    /// Triggers the reconciliation of closed leases ahead of its interval.
    pub(crate) fn trigger_reconciliation(&self) {
        self.close_work.notify_one();
    }

    pub(super) fn update_backlog_metric(&self, pending: &PendingOrders) {
        self.deletion_backlog
            .set(i64::try_from(pending.delete.len()).unwrap_or(i64::MAX));
    }
}

impl OrdersUpdate<'_> {
    /// Queues the orders of the response. `receipts` are the copies that need a deletion receipt. Returns
    /// whether any lease is waiting to be closed.
    pub(crate) fn finish(self, close: Vec<LeaseId>, erase: Vec<CopyId>, receipts: Vec<CopyId>) -> bool {
        let Self { orders, mut pending } = self;
        pending.close.extend(close.into_iter().take(COPIES_PER_BATCH));
        let signed: BTreeSet<CopyId> = receipts.into_iter().collect();
        let erase = erase.into_iter().take(COPIES_PER_BATCH);
        pending
            .delete
            .extend(erase.map(|copy| (copy, signed.contains(&copy))));
        pending.has_response = true;
        let (any_deletion, any_close) = (!pending.delete.is_empty(), !pending.close.is_empty());
        orders.update_backlog_metric(&pending);
        drop(pending);
        if any_deletion {
            orders.deletion_work.notify_one();
        }
        any_close
    }
}

impl PendingOrders {
    pub(super) fn push_outcome(&mut self, outcome: CommandOutcome) {
        if let CommandOutcome::LeaseClosed { .. } = outcome
            && self.outcomes.iter().any(|(_, known)| *known == outcome)
        {
            return;
        }
        self.outcomes.push((self.next, outcome));
        self.next += 1;
    }
}

/// Identifies a leadership; later ones compare greater.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Leader {
    epoch: u16,
    term: u64,
    node: u64,
}

impl Leader {
    fn of(reply: &HeartbeatReply) -> Self {
        Self {
            epoch: reply.epoch.0,
            term: reply.term,
            node: reply.leader,
        }
    }
}
