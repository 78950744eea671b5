//! Deletes expired and aborted files from the holders, and all files from former holders.
//!
//! A holder keeps its old chain until it has the new one, unless it lacks the space for both. The files of other clusters and of later
//! incarnations are never deleted. Those of earlier incarnations stay for a while, so that a wrong restore can be undone.

use super::{WriteError, Writer};
use crate::backup::vendors::CallError;
use crate::leader::vendor_backup::{Role, is_needed_from};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::rows::VendorState;
use ullage_model::fat::{query, retained};
use ullage_model::ids::VendorId;
use ullage_model::store::StoreError;
use ullage_protocol::vendor_backup::{BackupFile, BackupKind, BackupName, BackupOrder, BackupRejection};

const EARLIER_INCARNATIONS_KEPT_MS: u64 = 7 * 24 * 3_600_000;
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How often a former holder is listed while it has files that must stay.
const REVISIT_INTERVAL: Duration = Duration::from_secs(3600);
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

impl Writer<'_> {
    /// False while a reader needs the files, or while they may have writes that this history lacks.
    pub(super) fn may_delete(&self) -> Result<bool, StoreError> {
        let disputing = Vec::from_iter(self.leadership.witnesses.lock().disputing.keys().copied());
        for vendor in disputing {
            if query::vendor(&**self.metad.stale(), vendor)?
                .is_some_and(|row| row.state != VendorState::Revoked)
            {
                return Ok(false);
            }
        }
        Ok(!self.is_pinned() && !self.metad.group.is_cloned() && self.metad.rollback()?.is_none())
    }

    pub(super) fn is_pinned(&self) -> bool {
        Arc::strong_count(&self.backup.pins) > 1
    }

    pub(super) async fn clean_holder(&self, vendor: VendorId) -> Result<(), WriteError> {
        while let Some(name) = self.obsolete_file(vendor) {
            if !self.delete(vendor, name).await? {
                break;
            }
        }
        Ok(())
    }

    fn obsolete_file(&self, vendor: VendorId) -> Option<BackupName> {
        let state = self.backup.lock();
        let copy = state.copies.get(&vendor).filter(|copy| copy.is_reachable())?;
        if copy.role == Role::Friend {
            return self.obsolete_on_friend(&state, copy);
        }
        let fulls = state
            .files
            .values()
            .filter(|file| file.row.is_full && file.row.bytes > 0);
        let newest_full = fulls.map(|file| file.row.last).max();
        let chain = state
            .current_chain()
            .filter(|chain| copy.is_out_of_space || chain.files().all(|row| copy.has(row)));
        let is_replaced = state.holders.leaving.contains(&vendor)
            && state.is_replicated()
            && !state.may_have_only_copy(copy);
        let cluster = self.metad.cluster();
        let is_obsolete = |name: &BackupName| {
            if name.founded != self.founded {
                let needs_space = copy.is_out_of_space && Some(copy.history_start) >= newest_full;
                return chain.is_some() && self.is_superseded(name, needs_space);
            }
            match (state.files.get(&name.id), &chain) {
                _ if is_replaced => true,
                _ if state.off_site.needs(name.id) => false,
                (Some(file), Some(chain)) => {
                    !file.is_growing() && !is_needed_from(&file.row, copy.history_start.min(chain.full.last))
                }
                (Some(_), None) => false,
                (None, Some(_)) => true,
                // An aborted full backup must make space for the next attempt.
                (None, None) => name.kind == BackupKind::Full && Some(name.first_index) > newest_full,
            }
        };
        copy.names
            .iter()
            .copied()
            .find(|name| name.cluster == cluster && is_obsolete(name))
    }

    /// Whether `name` belongs to an earlier incarnation that need no longer be restorable.
    pub(super) fn is_superseded(&self, name: &BackupName, needs_space: bool) -> bool {
        let is_old = matches!(self.incarnation_age_ms(), Ok(age_ms) if age_ms > EARLIER_INCARNATIONS_KEPT_MS);
        let is_settled = matches!(self.metad.newer_backup(), Ok(None));
        name.founded < self.founded && is_settled && (needs_space || is_old)
    }

    /// The cluster time of a restore is recorded only in a store that has had a deletion delay.
    fn incarnation_age_ms(&self) -> Result<u64, StoreError> {
        let rows = self.metad.stale();
        let restored = retained::state(&**rows)?.restored;
        let age_ms = query::cluster_time(&**rows)?.since(restored);
        Ok(match restored.0 {
            0 => age_ms.min(self.metad.clock().wall().since(WallTime(self.founded))),
            _ => age_ms,
        })
    }

    pub(super) async fn keep_cleaning_former_holders(&self) {
        let mut next_visits: BTreeMap<VendorId, Instant> = BTreeMap::new();
        loop {
            self.metad.pause(POLL_INTERVAL).await;
            let holders = Vec::from_iter(self.backup.lock().copies.keys().copied());
            next_visits.retain(|vendor, due| *due > Instant::now() && !holders.contains(vendor));
            let is_due = |vendor: VendorId| !holders.contains(&vendor) && !next_visits.contains_key(&vendor);
            let due = Vec::from_iter(
                self.backup
                    .reports
                    .lock()
                    .iter()
                    .filter(|(vendor, report)| report.files > 0 && is_due(**vendor))
                    .map(|(vendor, _)| *vendor),
            );
            for vendor in due {
                let delay = match self.clean_former_holder(vendor).await {
                    Ok(true) => REVISIT_INTERVAL,
                    Ok(false) => POLL_INTERVAL,
                    Err(error) => {
                        tracing::info!(%vendor, %error, "cannot delete the metadata backup from a former holder; retrying");
                        RETRY_INTERVAL
                    }
                };
                next_visits.insert(vendor, Instant::now() + delay);
            }
        }
    }

    /// Returns false if it is too early.
    async fn clean_former_holder(&self, vendor: VendorId) -> Result<bool, WriteError> {
        let is_spare = || {
            let state = self.backup.lock();
            !state.holders.contains(vendor) && (!self.is_enabled || state.is_replicated())
        };
        let row = query::vendor(&**self.metad.stale(), vendor)?;
        if row.is_none_or(|row| {
            row.state != VendorState::Healthy || self.is_enabled && row.characteristics.is_off_site()
        }) || !is_spare()
            || !self.may_delete()?
        {
            return Ok(false);
        }
        for BackupFile { name, .. } in self.metad.backup_exchange().list(vendor).await?.files {
            let is_obsolete = name.cluster == self.metad.cluster()
                && (name.founded == self.founded || self.is_superseded(&name, false));
            if is_obsolete && !(is_spare() && self.delete(vendor, name).await?) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns false if deletion is suspended.
    async fn delete(&self, vendor: VendorId, name: BackupName) -> Result<bool, WriteError> {
        if !self.may_delete()? {
            return Ok(false);
        }
        // A deposed leader would take its successor's files for aborted ones.
        self.metad.confirmed(self.leadership).await?;
        match self
            .metad
            .backup_exchange()
            .call(vendor, BackupOrder::Delete { name })
            .await
        {
            Ok(_) => {}
            // It must not block the vendor's other devices. The next listing shows the file again.
            Err(CallError::Rejected(BackupRejection::Device(error))) => {
                tracing::warn!(%vendor, file = %name, error, "cannot delete an expired file of the metadata backup");
            }
            Err(CallError::Rejected(BackupRejection::DeletionSuspended)) => return Ok(false),
            Err(error) => return Err(error.into()),
        }
        if let Some(copy) = self.backup.lock().copies.get_mut(&vendor) {
            copy.names.remove(&name);
            copy.lengths.remove(&name.id);
        }
        Ok(true)
    }
}
