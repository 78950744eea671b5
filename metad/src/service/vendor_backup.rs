//! The calls that concern the backup on vendors: its part of heartbeats and of the status, and waiting for it.

use super::gateway_calls::invalid;
use super::unavailable;
use crate::backup::format_time;
use crate::leader::leadership::Leadership;
use crate::leader::vendor_backup::{Catalog, HolderCopy, LogPosition, State};
use crate::node::{Metad, member_target};
use crate::recovery::restore::applied_position;
use crate::tasks::vendor_backup::key_set;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, timeout};
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::rows::VendorState;
use ullage_model::fat::{placement, query, retained, vendor_backup};
use ullage_model::ids::VendorId;
use ullage_model::store::{Read, StoreError};
use ullage_protocol::backup::{HolderStatus, VendorBackupStatus};
use ullage_protocol::calls;
use ullage_protocol::metad::{EmptyMessage, MetadError};
use ullage_protocol::vendor_backup::{BackupOrders, BackupReport};

/// Shorter than one attempt of a gateway's call.
const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// The vendors, or the other metadata nodes, may have stopped already.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// While this exists, the leader that returned it deletes no backup file.
#[derive(Debug)]
pub struct BackupPin {
    pub holders: Vec<VendorId>,
    _reader: Arc<()>,
}

impl Metad {
    /// Waits until the backup includes every write that was acknowledged before this call.
    ///
    /// # Errors
    /// `Refused` if the backup is disabled. Also fails on a follower, and after a timeout.
    pub async fn flush_vendor_backup(&self) -> Result<(), MetadError> {
        self.pin_vendor_backup(WallTime(u64::MAX)).await.map(drop)
    }

    /// Like [`Metad::flush_vendor_backup`], and keeps all files for a reader. Does not wait if the files reach beyond `until`.
    ///
    /// # Errors
    /// The same, and `Refused` if `until` is in a gap of the history.
    pub async fn pin_vendor_backup(&self, until: WallTime) -> Result<BackupPin, MetadError> {
        let leadership = self.leading().await?;
        let row = vendor_backup::get(&**self.stale())?;
        if !row.enabled {
            return Err(invalid(
                "the metadata is not backed up to the vendors; run `ullage admin backup enable` to keep its history from now on",
            ));
        }
        let mut holders = Vec::from_iter(row.holders.all());
        {
            let state = leadership.backup.lock();
            if !state.files.is_empty() && state.files.values().all(|file| state.is_on_own_holder(file)) {
                holders.retain(|vendor| state.is_own(*vendor));
            }
        }
        let pin = BackupPin {
            holders,
            _reader: Arc::clone(&leadership.backup.pins),
        };
        let files = vendor_backup::files(&**self.stale())?;
        if files
            .iter()
            .max_by_key(|file| file.last)
            .is_some_and(|file| file.until > until)
        {
            let idle = leadership.backup.lock().log.map_or(row.idle, LogPosition::idle);
            return match Catalog::new(files).gap_around(until, idle) {
                None => Ok(pin),
                Some(gap) => Err(invalid(&format!(
                    "the backup of the metadata lacks the changes between {} and {}; choose a time outside that gap",
                    format_time(gap.start),
                    format_time(gap.end)
                ))),
            };
        }
        let index = applied_position(&self.stale().snapshot())?.index;
        leadership
            .backup
            .update(|state| state.flush_index = state.flush_index.max(index));
        match wait_until(self, &leadership, |state| {
            state.covered.is_some_and(|covered| covered.scanned >= index)
        })
        .await
        {
            true => Ok(pin),
            false => Err(unavailable(
                "the backup of the metadata on the vendors is behind; run `ullage admin status` for the cause",
            )),
        }
    }

    /// Waits until the leader has stored the end of the log, because all nodes may be shutting down at once.
    /// The caller's process is stopping, so this node logs no more findings.
    pub async fn await_last_backup(&self) {
        if let Some(leadership) = self.active_leadership() {
            leadership.health.is_stopping.store(true, Ordering::Relaxed);
        }
        let Some(((leader, address), client)) = self.remote_leader().zip(self.client()) else {
            return self.finish_backup(self.is_one_machine().unwrap_or(true)).await;
        };
        let target = member_target(leader, address);
        if let Err(error) = client
            .call_metad(&target, calls::MEMBER_FINISH_BACKUP, &EmptyMessage)
            .await
        {
            tracing::info!(%error, "the leader has not confirmed the end of the metadata backup; the next leader will continue it");
        }
    }

    fn expects_holders(&self) -> Result<bool, StoreError> {
        let rows = self.stale();
        let mut vendors = query::vendor_rows(&**rows, query::Kinds::All)?.into_iter();
        Ok(vendor_backup::get(&**rows)?.enabled && vendors.any(|row| row.state == VendorState::Healthy))
    }

    /// Stores the end of the log before a shutdown, if this node is the leader.
    pub async fn finish_vendor_backup(&self) {
        let is_stopping = |leadership: Arc<Leadership>| leadership.health.is_stopping.load(Ordering::Relaxed);
        // A single machine has finished the backup before it stopped its vendors, and cannot add to it without them.
        if !(self.active_leadership().is_some_and(is_stopping) && self.is_one_machine().unwrap_or(false)) {
            self.finish_backup(false).await;
        }
    }

    /// A node that `is_alone` stops its vendors only after this, and has no other leader to continue. It therefore waits longer, even
    /// for the first backup of a store that has just started.
    async fn finish_backup(&self, is_alone: bool) {
        let Some(leadership) = self.active_leadership() else {
            return;
        };
        let is_starting = is_alone && leadership.backup.lock().chosen().next().is_none();
        let has_holders = leadership.backup.lock().chosen().any(HolderCopy::is_working);
        if !(has_holders || (is_starting && self.expects_holders().unwrap_or(true))) {
            return;
        }
        let finish = async {
            Box::pin(self.flush_vendor_backup()).await.is_ok()
                && wait_until(self, &leadership, State::is_replicated).await
        };
        let limit = if is_alone { WAIT_TIMEOUT } else { SHUTDOWN_TIMEOUT };
        if timeout(limit, finish).await.unwrap_or(false) {
            return;
        }
        let covered = leadership.backup.lock().covered;
        if covered.map_or(0, |covered| covered.scanned) < self.proposer.last_change() {
            tracing::warn!(
                "the metadata backup lacks the last changes before this shutdown; keep the metadata nodes' data until a leader has run again"
            );
        } else {
            tracing::info!(
                "not every holder has stored the end of the metadata backup; the next leader will continue it"
            );
        }
    }

    /// Fails unless each configured secret alone can restore the backup, if there is one. `secret retire` waits and retries.
    pub(super) fn require_backup_under_new_secret(&self, leadership: &Leadership) -> Result<(), MetadError> {
        let keys = key_set(&self.backup_keys());
        let chain = leadership.backup.lock().current_chain();
        let files = vendor_backup::files(&**self.stale())?;
        let state = leadership.backup.lock();
        if state
            .off_site
            .targets()
            .any(|target| !target.chain.has_keys(keys))
        {
            return Err(invalid(
                "the off-site copy cannot be restored with the new cluster secret yet. That changes when the friends have caught up: \
                 check `ullage admin status`, and run this command again",
            ));
        }
        if files.is_empty() || chain.is_some_and(|chain| chain.has_keys(keys)) {
            return Ok(());
        }
        Err(invalid(
            "the vendors have no backup of the metadata under the new cluster secret yet. It is taken automatically: \
             check `ullage admin status`, and run this command again. To continue without any backup, run \
             `ullage admin backup disable --yes`",
        ))
    }

    /// Records a vendor's report, and returns its orders.
    pub(super) fn backup_orders(
        &self,
        leadership: &Leadership,
        vendor: VendorId,
        report: &BackupReport,
    ) -> BackupOrders {
        let report = BackupReport {
            earlier_mark: None,
            ..*report
        };
        leadership.backup.reports.lock().insert(vendor, report);
        let state = leadership.backup.lock();
        let is_chosen =
            state.holders.chosen.contains(&vendor) || state.friends().any(|(friend, _)| friend == vendor);
        BackupOrders {
            should_poll: self.backup_exchange().is_wanted(vendor),
            mark: state.mark.clone(),
            reserved_bytes: if is_chosen { state.reserved_bytes } else { 0 },
        }
    }

    /// Returns `None` while the backup is disabled.
    pub(super) fn vendor_backup_status(
        &self,
        leadership: &Leadership,
        rows: &impl Read,
    ) -> Result<Option<VendorBackupStatus>, StoreError> {
        let row = vendor_backup::get(rows)?;
        if !row.enabled {
            return Ok(None);
        }
        let keys = key_set(&self.backup_keys());
        let state = leadership.backup.lock();
        let catalog = state.catalog();
        let mut holders = Vec::new();
        let mut machines = Vec::new();
        for vendor in row.holders.all() {
            let Some(found) = query::vendor(rows, vendor)? else {
                continue;
            };
            let is_current = state
                .copies
                .get(&vendor)
                .is_some_and(|copy| State::is_complete(copy, &catalog));
            if row.holders.chosen.contains(&vendor) {
                machines.push((placement::machine(&found).to_owned(), is_current));
            }
            holders.push(HolderStatus {
                vendor,
                name: found.name,
                bytes: leadership.backup.report(vendor).stored_bytes,
                is_current,
            });
        }
        let time = state.restorable_time();
        let oldest = catalog.oldest_time(state.log.map_or(row.idle, LogPosition::idle));
        let has_keys = state.current_chain().is_some_and(|chain| chain.has_keys(keys));
        Ok(Some(VendorBackupStatus {
            time,
            lag_ms: time.map(|time| time.age_ms(self.clock().wall())),
            oldest,
            complete_since: oldest
                .zip(retained::horizon(rows)?)
                .map(|(oldest, horizon)| oldest.max(horizon)),
            bytes: catalog.0.iter().map(|file| file.bytes).sum(),
            full_backups: catalog.fulls().count() as u64,
            written_bytes: state.written_bytes,
            domains: count_domains(&machines, |is_current| is_current),
            domains_wanted: count_domains(&machines, |_| true),
            awaits_new_kek: self.issuing().is_none() && !has_keys && !vendor_backup::files(rows)?.is_empty(),
            holders,
        }))
    }
}

/// Returns false after a timeout.
async fn wait_until(metad: &Metad, leadership: &Leadership, condition: impl Fn(&State) -> bool) -> bool {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while !condition(&leadership.backup.lock()) {
        if Instant::now() >= deadline {
            return false;
        }
        metad.activity().record();
        leadership.backup.wait(metad.activity()).await;
    }
    true
}

/// `holders` has each holder's machine, and whether its copy is current.
fn count_domains(holders: &[(String, bool)], counts: fn(bool) -> bool) -> u64 {
    let counted = holders
        .iter()
        .filter(|(_, is_current)| counts(*is_current))
        .map(|(machine, _)| machine);
    match holders.windows(2).all(|pair| pair[0].0 == pair[1].0) {
        true => counted.count() as u64,
        false => BTreeSet::from_iter(counted).len() as u64,
    }
}
