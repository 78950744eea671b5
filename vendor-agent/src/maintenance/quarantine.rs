//! Quarantined copies: those from an earlier epoch that the FAT does not list. After the metadata was
//! restored, or recovered without a majority of its nodes, such a copy may be all that is left of recently
//! written data. It is therefore kept and counted, and its space is not offered, until the metadata service
//! allows its deletion.
//!
//! The same holds for an *unknown* copy: one from the current epoch that the FAT once listed. The FAT drops a
//! copy only after this vendor has deleted it, so either the metadata or a device has been rolled back.

use super::leftovers::Leftovers;
use crate::environment::MetadClient;
use crate::error::AgentError;
use crate::membership::Membership;
use crate::metrics::Metrics;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU16, AtomicU64};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use ullage_model::fat::query::{CopyVerdict, CopyVerdictRequest};
use ullage_model::fat::rows::DeviceReport;
use ullage_model::ids::{CopyId, DeviceId, Epoch, LeaseId};
use ullage_protocol::repair::QuarantineUsage;
use ullage_protocol::witness::{WitnessOrders, WitnessReport};

/// How long a deletion waits for the heartbeat that confirms its verdict.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(30);

/// The quarantined copies and their bytes per device, as last counted.
#[derive(Clone, Debug, Default)]
pub(crate) struct QuarantineTotals {
    /// The epoch in which the count began.
    pub(crate) epoch: Epoch,
    /// The leader's search request when the count began, if all offers then succeeded.
    pub(crate) searched: Option<u64>,
    pub(crate) copies: u64,
    /// How many of `copies` are from the current epoch.
    pub(crate) unknown: u64,
    pub(crate) bytes: BTreeMap<DeviceId, u64>,
}

impl QuarantineTotals {
    fn to_report(&self) -> QuarantineUsage {
        QuarantineUsage {
            copies: self.copies,
            bytes: self.bytes.values().sum(),
        }
    }
}

/// The quarantined copies, and the queries that decide whether a copy is kept.
pub(crate) struct Quarantine {
    pub(super) totals: Mutex<QuarantineTotals>,
    pub(super) leftovers: Mutex<Leftovers>,
    /// Changes with every heartbeat response.
    pub(super) responses: watch::Sender<()>,
    /// Copies from epochs before this one may be deleted.
    pub(super) ends: AtomicU16,
    /// The number of lost chunks in the last heartbeat response.
    pub(super) lost_chunks: AtomicU64,
    /// The leader's last request to offer the quarantined copies.
    pub(super) search: watch::Sender<Option<u64>>,
    /// Notified to start a comparison of the local FAT with the FAT.
    pub(super) recount_requested: Notify,
    pub(super) membership: Arc<Membership>,
    pub(super) metad: Arc<dyn MetadClient>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) report: Arc<Notify>,
}

impl Quarantine {
    /// Whether an earlier response came from the same leadership as `orders`.
    pub(crate) fn follows(&self, orders: &WitnessOrders) -> bool {
        self.leftovers.lock().leadership == orders.leadership
    }

    /// Applies a heartbeat response, and returns whether closed leases must be reconciled again.
    pub(crate) fn follow(&self, orders: &WitnessOrders, unevaluated: impl FnOnce() -> Vec<LeaseId>) -> bool {
        if orders.search.is_some() && orders.search != *self.search.borrow() {
            self.search.send_replace(orders.search);
            self.recount();
        }
        let has_unknown = self.totals.lock().unknown > 0;
        let mut leftovers = self.leftovers.lock();
        if has_unknown && leftovers.released != orders.released {
            self.recount();
        }
        let is_new = leftovers.follow(orders, unevaluated);
        self.responses.send_replace(());
        is_new || leftovers.is_any_due()
    }

    /// Returns the report for a heartbeat, and notes whether `devices` are short of space.
    pub(crate) fn witness_report(&self, devices: &[DeviceReport]) -> WitnessReport {
        let unknown_copies = self.totals.lock().unknown;
        let searched = self.totals.lock().searched;
        let mut leftovers = self.leftovers.lock();
        leftovers.set_space(devices);
        WitnessReport {
            unknown_copies,
            searched,
            leftover_bytes: leftovers.held_bytes(),
            ..self.membership.witness.report(self.membership.epoch())
        }
    }

    /// Whether the operator has allowed the deletion of `copy`, which has the verdict `Delete`. A copy from an
    /// earlier epoch gets that verdict only after the operator has ended the quarantine.
    pub(super) fn is_released(&self, copy: CopyId) -> bool {
        let leftovers = self.leftovers.lock();
        !leftovers.is_suspended && (self.applies_to(copy) || leftovers.released.is_closed(copy.lease))
    }

    /// Whether the copies under `lease` that have just got the verdict `Delete` may be deleted now.
    ///
    /// # Errors
    /// If heartbeats get no response.
    pub(super) async fn may_delete_leftovers(&self, lease: LeaseId) -> Result<bool, AgentError> {
        let may_delete = || !self.leftovers.lock().must_wait(lease);
        if may_delete() && self.leftovers.lock().leadership.is_some() {
            // The verdict may be from a new leadership. The first response may still be older than the verdict.
            let mut responses = self.responses.subscribe();
            for _ in 0..2 {
                self.report.notify_one();
                let response = tokio::time::timeout(CONFIRMATION_TIMEOUT, responses.changed()).await;
                if !matches!(response, Ok(Ok(()))) {
                    return Err(AgentError::Metad("heartbeats get no response".to_owned()));
                }
            }
        }
        Ok(may_delete())
    }

    /// Starts a comparison with the FAT, which counts the quarantined copies.
    pub(crate) fn recount(&self) {
        self.recount_requested.notify_one();
    }

    /// The leader allows the deletion of quarantined copies of epochs before `ends`.
    pub(crate) fn end_before(&self, ends: Epoch) {
        if self.ends.fetch_max(ends.0, Relaxed) < ends.0 {
            self.recount();
        }
    }

    /// Offers the quarantined copies again if more chunks are lost than before.
    pub(crate) fn set_lost_chunks(&self, lost: u64) {
        if self.lost_chunks.swap(lost, Relaxed) < lost {
            self.recount();
        }
    }

    /// Returns the epoch in which the last complete comparison began.
    pub(crate) fn compared(&self) -> Epoch {
        self.totals.lock().epoch
    }

    /// Returns the metadata service's verdicts on copies under closed leases, in the same order.
    ///
    /// # Errors
    /// If the service does not respond, or the response is from a different incarnation.
    pub(crate) async fn fetch_verdicts(&self, copies: Vec<CopyId>) -> Result<Vec<CopyVerdict>, AgentError> {
        let (_, vendor) = self
            .membership
            .identity()
            .map_err(|error| AgentError::Metad(error.to_string()))?;
        let requested = copies.len();
        let reply = self
            .metad
            .evaluate_copies(CopyVerdictRequest { vendor, copies })
            .await;
        let reply = reply.map_err(|error| AgentError::Metad(error.to_string()))?;
        if reply
            .incarnation
            .is_some_and(|life| life != self.membership.incarnation())
        {
            return Err(AgentError::Metad(
                "the response is from a different incarnation of the metadata".to_owned(),
            ));
        }
        if reply.verdicts.len() != requested {
            let received = reply.verdicts.len();
            return Err(AgentError::Metad(format!(
                "the response has {received} verdicts for {requested} copies"
            )));
        }
        Ok(reply.verdicts)
    }

    /// Whether a stored copy on which the metadata service is undecided counts as quarantined.
    pub(crate) fn applies_to(&self, copy: CopyId) -> bool {
        Epoch::of(copy.lease.0) < self.membership.incarnation().epoch
    }

    /// Stores the totals of a completed comparison.
    pub(crate) fn set_totals(&self, totals: QuarantineTotals) {
        let totals_report = totals.to_report();
        self.metrics.set_quarantined(totals_report);
        *self.totals.lock() = totals;
        self.report.notify_one();
    }

    /// Returns the totals for a heartbeat, and subtracts the quarantined bytes from the capacity that
    /// `devices` report.
    pub(crate) fn quarantined(&self, devices: &mut [DeviceReport]) -> QuarantineUsage {
        let totals = self.totals.lock();
        for report in devices {
            let kept = totals.bytes.get(&report.device).copied().unwrap_or(0);
            report.capacity = report.capacity.saturating_sub(kept);
        }
        totals.to_report()
    }
}
