//! Closes leases, and removes the copies that were written under them but never committed.
//!
//! The closure is made durable first, so that no chunk is accepted under the lease after a restart. When its
//! last write has ended, the lease is reconciled: the metadata service decides for each copy whether it is
//! kept or deleted. Only then is the closure confirmed to the leader. An undecided copy delays the
//! confirmation until the leader repeats its order, unless the copy is quarantined.
//! A deletion that is [delayed](super::leftovers) does not.
//!
//! The vendor becomes ready after the first reconciliation. It also becomes ready if only device errors
//! prevent that, because the closed leases are known in memory.

use super::orders::Orders;
use super::quarantine::Quarantine;
use crate::data_path::leases::Leases;
use crate::error::AgentError;
use crate::membership::Membership;
use crate::storage::device::record::RecordBody;
use crate::storage::local_fat::{CopyEntry, IndexUpdate};
use crate::storage::{Storage, delete, wait_control};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::sleep;
use ullage_model::fat::query::CopyVerdict;
use ullage_model::ids::{CopyId, DeviceId, LeaseId};
use ullage_model::limits::COPIES_PER_BATCH;
use ullage_protocol::agent::CommandOutcome;

/// The pause after a failure that was not caused by a device.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// The pause after a failure that was caused by a device.
const DEVICE_PAUSE: Duration = Duration::from_secs(1);
/// How often closed leases that are not reconciled yet are retried without a trigger.
const RECONCILE_INTERVAL: Duration = Duration::from_secs(60);

/// Closes leases, and makes the vendor ready once the closed ones have been processed.
pub(crate) struct LeaseCloser {
    pub(super) orders: Arc<Orders>,
    pub(super) storage: Arc<Storage>,
    pub(super) membership: Arc<Membership>,
    pub(super) leases: Arc<Leases>,
    pub(super) quarantine: Arc<Quarantine>,
    pub(super) report: Arc<Notify>,
}

impl LeaseCloser {
    /// Runs until it is dropped.
    pub(crate) async fn run(&self) {
        let mut was_device_error = false;
        loop {
            let ordered = Vec::from_iter(self.orders.pending.lock().close.iter().copied());
            let has_response = self.orders.pending.lock().has_response;
            if has_response && let Err(error) = self.close_leases(&ordered).await {
                let is_device_error = error.is_device_error();
                if !(is_device_error && was_device_error) {
                    tracing::warn!(%error, "cannot reconcile closed leases; retrying");
                }
                was_device_error = is_device_error;
                sleep(if is_device_error {
                    DEVICE_PAUSE
                } else {
                    RETRY_PAUSE
                })
                .await;
                continue;
            }
            was_device_error = false;
            tokio::select! {
                biased;
                () = self.orders.close_work.notified() => {}
                () = sleep(RECONCILE_INTERVAL) => {}
            }
        }
    }

    /// Persists the set of closed leases, then reconciles the leases in `ordered` and all others known to be
    /// closed. After the first success, the agent's copies are reconciled and it may serve requests. It may
    /// also serve if only devices prevent success (they are full, failed or offline): the closed leases are
    /// known in memory, no chunk is accepted under them, and no closure is confirmed before it is persisted.
    async fn close_leases(&self, ordered: &[LeaseId]) -> Result<(), AgentError> {
        let reconciled = self.reconcile_closed_leases(!ordered.is_empty()).await;
        let serves = reconciled.as_ref().err().is_none_or(AgentError::is_device_error);
        if serves && self.membership.become_ready() {
            tracing::info!(reconciled = reconciled.is_ok(), "ready");
        }
        reconciled?;
        let mut full = Ok(());
        for &lease in ordered {
            // Undecided copies prevent the confirmation. The leader will repeat the order.
            let reconciled = match self.reconcile_lease(lease).await {
                Err(error) if error.is_full() => {
                    full = Err(error);
                    continue;
                }
                reconciled => reconciled?,
            };
            let mut pending = self.orders.pending.lock();
            pending.close.remove(&lease);
            if reconciled {
                pending.push_outcome(CommandOutcome::LeaseClosed { lease });
            }
            drop(pending);
            self.report.notify_one();
        }
        full
    }

    /// Persists the set of closed leases and reconciles every lease known to be closed. A lease that fails
    /// for lack of space does not block the others.
    async fn reconcile_closed_leases(&self, any_ordered: bool) -> Result<(), AgentError> {
        let known: Vec<LeaseId> = self
            .storage
            .fat
            .unevaluated()
            .into_iter()
            .filter(|lease| self.leases.is_closed(*lease))
            .filter(|lease| !self.quarantine.leftovers.lock().is_held(*lease))
            .collect();
        if any_ordered || !known.is_empty() {
            self.persist_closed().await?;
        }
        let mut full = Ok(());
        for lease in known {
            match self.reconcile_lease(lease).await {
                Err(error) if error.is_full() => full = Err(error),
                reconciled => {
                    reconciled?;
                }
            }
        }
        full
    }

    /// Records the set of closed leases on every writable device. Chunks under them are already rejected
    /// before this call.
    ///
    /// # Errors
    /// If no device stored the record. The error is `Full` only if no device had any other error.
    async fn persist_closed(&self) -> Result<(), AgentError> {
        let state = self.leases.closed();
        let mut waiting = Vec::new();
        for device in self.storage.devices.writable() {
            let applied = IndexUpdate::Closed(state.clone());
            waiting.push(
                self.storage
                    .submit_control(device, RecordBody::Closed(state.clone()), applied)?,
            );
        }
        let mut is_persisted = false;
        let mut failed: Option<AgentError> = None;
        for completion in waiting {
            match wait_control(completion).await {
                Ok(()) => is_persisted = true,
                Err(error) => {
                    tracing::debug!(%error, "cannot write the record of closed leases to a device");
                    if failed.as_ref().is_none_or(AgentError::is_full) {
                        failed = Some(error);
                    }
                }
            }
        }
        let no_device = || AgentError::NoDevice("the record of closed leases");
        if is_persisted {
            Ok(())
        } else {
            Err(failed.unwrap_or_else(no_device))
        }
    }

    /// Evaluates every copy under a lease whose closure is persisted, deletes those that the FAT does not
    /// list, and marks the rest as kept. Returns whether all copies were decided.
    ///
    /// # Errors
    /// If the metadata service does not respond, or a device or the index fails. Nothing is lost, and the
    /// call can be retried.
    async fn reconcile_lease(&self, lease: LeaseId) -> Result<bool, AgentError> {
        self.leases.wait_idle(lease).await;
        let arrivals = self.storage.fat.arrivals(lease);
        let mut reconciled = true;
        let mut after = None;
        let mut held_bytes = 0;
        let leadership = self.quarantine.leftovers.lock().leadership;
        loop {
            let page = self.storage.list_lease(lease, after, COPIES_PER_BATCH).await?;
            let Some(last) = page.last() else { break };
            after = Some(last.copy);
            let unevaluated: Vec<&CopyEntry> = page
                .iter()
                .filter(|entry| entry.kept.is_empty() && !entry.pieces.is_empty())
                .collect();
            if !unevaluated.is_empty() {
                reconciled &= self.evaluate(&unevaluated, &mut held_bytes).await?;
            }
        }
        if held_bytes > 0 {
            let mut leftovers = self.quarantine.leftovers.lock();
            // Otherwise the next round must evaluate the lease again.
            if reconciled && leftovers.leadership == leadership {
                leftovers.hold(lease, held_bytes);
            }
        } else if reconciled {
            let reconciling = move |storage: &Storage| storage.fat.mark_evaluated(lease, arrivals);
            reconciled = self.storage.blocking(reconciling).await??;
            if reconciled {
                self.quarantine.leftovers.lock().forget(lease);
            }
        }
        Ok(reconciled)
    }

    /// Evaluates copies of one lease, and adds the size of those whose deletion is delayed to `held_bytes`.
    async fn evaluate(&self, entries: &[&CopyEntry], held_bytes: &mut u64) -> Result<bool, AgentError> {
        let verdicts = self
            .quarantine
            .fetch_verdicts(entries.iter().map(|entry| entry.copy).collect())
            .await?;
        let mut erase = Vec::new();
        let mut keep: BTreeMap<DeviceId, Vec<CopyId>> = BTreeMap::new();
        let mut decided = true;
        let writable = self.storage.devices.writable();
        for (entry, verdict) in entries.iter().zip(verdicts) {
            match verdict {
                CopyVerdict::Delete => erase.push(*entry),
                CopyVerdict::Keep => {
                    let piece_devices = entry.pieces.iter().map(|(_, piece)| piece.device);
                    // On a device that is not writable, the marker is written later. It only saves a query.
                    match piece_devices.into_iter().find(|device| writable.contains(device)) {
                        Some(marker_device) => keep.entry(marker_device).or_default().push(entry.copy),
                        None => {
                            tracing::debug!(copy = %entry.copy, "keeping the copy, but cannot record that: none of its devices is writable")
                        }
                    }
                    if !entry.is_complete() {
                        self.storage.damage.record_damaged(entry.copy, true);
                    }
                }
                // The only decision that can still follow for a quarantined copy is to delete it, so its
                // lease counts as reconciled.
                CopyVerdict::Undecided if self.quarantine.applies_to(entry.copy) => self.quarantine.recount(),
                CopyVerdict::Undecided => decided = false,
            }
        }
        if let Some(copy) = erase.first().map(|entry| entry.copy) {
            if self.quarantine.is_released(copy) || self.quarantine.may_delete_leftovers(copy.lease).await? {
                let copies = erase.iter().map(|entry| entry.copy).collect();
                delete::delete_copies(&self.storage, copies).await?;
            } else {
                let pieces = erase.iter().flat_map(|entry| &entry.pieces);
                *held_bytes += pieces.map(|(_, piece)| u64::from(piece.bytes)).sum::<u64>();
            }
        }
        let mut waiting = Vec::new();
        for (marker_device, copies) in keep {
            waiting.push(self.storage.submit_control(
                marker_device,
                RecordBody::Kept(copies.clone()),
                IndexUpdate::Kept(copies),
            )?);
        }
        for completion in waiting {
            match wait_control(completion).await {
                Err(error) if error.is_full() => {
                    tracing::debug!(%error, "keeping copies, but cannot record that: the device is full")
                }
                completion => completion?,
            }
        }
        Ok(decided)
    }
}
