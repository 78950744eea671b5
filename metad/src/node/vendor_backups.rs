//! A node's access to the backups on the vendors, and what it has learned about backups that it did not restore.

use super::{EnrolmentIssuer, Metad};
use crate::backup::RestoreError;
use crate::backup::vendors::{
    BackupKeys, Catalog, Exchange, INVENTORY_TIMEOUT, Inventories, Inventory, LocalMarks, secret_keys,
};
use crate::config::MetadConfig;
use crate::recovery::restore::Replayed;
use crate::recovery::restore::vendor_replay;
use crate::store::Seed;
use futures::stream::{FuturesUnordered, StreamExt as _};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::cluster_ca::{self, CaRow};
use ullage_model::fat::rows::VendorRow;
use ullage_model::fat::{query, restore};
use ullage_model::ids::VendorId;
use ullage_model::store::StoreError;
use ullage_protocol::vendor_backup::BackupMark;

/// How long a replay on the leader waits for further holders, once one has listed its files.
const STRAGGLER_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct VendorBackups {
    exchange: Arc<Exchange>,
    newer: Mutex<Option<NewerBackup>>,
    /// The vendors that hold or know of a backup of a cluster with this secret whose metadata this node lacks. Each has the value of
    /// `--restore-from` that finds the backup, and its name.
    pub(crate) lost_cluster: Mutex<BTreeMap<VendorId, (&'static str, String)>>,
}

/// Evidence that the last restore did not use the newest backup.
#[derive(Clone, Debug)]
pub(crate) struct NewerBackup {
    pub(crate) vendor: VendorId,
    pub(crate) name: String,
}

impl VendorBackups {
    pub(super) fn new(config: &MetadConfig, random: u64) -> Self {
        Self {
            exchange: Arc::new(Exchange::new(random, &config.surroundings.local_vendors)),
            newer: Mutex::default(),
            lost_cluster: Mutex::default(),
        }
    }

    pub(super) fn local_marks(&self, config: &MetadConfig, issuing: Option<&EnrolmentIssuer>) -> LocalMarks {
        LocalMarks {
            exchange: Arc::clone(&self.exchange),
            keys: keys(config, issuing, None),
        }
    }
}

impl Metad {
    #[must_use]
    pub fn backup_exchange(&self) -> &Arc<Exchange> {
        &self.vendor_backups.exchange
    }

    /// Returns the keys of the secrets that are not retired. A standalone store uses its KEKs.
    #[must_use]
    pub fn backup_keys(&self) -> BackupKeys {
        // An unreadable row is reported by the task that follows it.
        let row = cluster_ca::get(&**self.stale()).ok().flatten();
        keys(&self.config, self.issuing(), row)
    }

    /// Whether those keys are known to be right. A standalone store with a wrong KEK runs until its gateway is rejected, and must write
    /// nothing under that key.
    pub(crate) fn has_backup_keys(&self) -> bool {
        self.issuing().is_some() || self.is_kek_accepted.load(Ordering::Relaxed)
    }

    /// Replays the backup on `holders` up to `until` into a temporary database, whose directory is named after `purpose`.
    /// Without a time, it replays the off-site point. Vendors respond only to the leader.
    ///
    /// # Errors
    /// A message for the operator, if the backup does not cover that time or cannot be read.
    pub async fn replay_vendor_backup(
        &self,
        holders: &[VendorId],
        until: Option<WallTime>,
        purpose: &'static str,
        progress: &mut (dyn FnMut(&Replayed) + Send),
    ) -> Result<(Seed, Replayed), RestoreError> {
        let exchange = self.backup_exchange();
        let keys = &self.backup_keys();
        let mut running = FuturesUnordered::new();
        for &vendor in holders {
            running.push(async move { (vendor, Inventory::collect(exchange, keys, vendor).await) });
        }
        let mut inventories = Inventories::new();
        let mut deadline = Instant::now() + INVENTORY_TIMEOUT + STRAGGLER_TIMEOUT;
        while let Ok(Some((vendor, inventory))) = timeout_at(deadline, running.next()).await {
            if inventory.failure.is_none() && inventory.file_count() > 0 {
                deadline = deadline.min(Instant::now() + STRAGGLER_TIMEOUT);
            }
            inventories.insert(vendor, inventory);
        }
        drop(running);
        let founded = WallTime(query::incarnation(&**self.stale())?.founded);
        let catalog = Catalog::new(exchange, keys, &inventories);
        let plan = match until {
            Some(until) => catalog.plan(self.cluster(), founded, until).await?,
            None => catalog.plan_off_site(self.cluster(), WallTime::MAX)?.1,
        };
        let headroom_bytes = self.space.watch_available().borrow().headroom_bytes;
        vendor_replay::replay(&plan, self.group.states(), purpose, headroom_bytes, progress).await
    }

    /// Compares a vendor's mark of the previous incarnation with what the restore knew.
    pub(crate) fn check_earlier_mark(&self, vendor: &VendorRow, mark: &BackupMark) -> Result<(), StoreError> {
        let Some(restored) = restore::last(&**self.stale())? else {
            return Ok(());
        };
        let origin = &restored.origin;
        let Some(newest_seen) = origin.newest_seen.filter(|(_, index)| *index < u64::MAX) else {
            return Ok(());
        };
        let position = (WallTime(mark.founded), mark.index);
        // The operator may have accepted a loss only because this holder was missing. Its files can be ahead of its saved mark.
        let has_accepted_loss = newest_seen.0 == origin.founded && newest_seen.1 > origin.index;
        let was_missed = mark.holders.contains(&vendor.vendor) && origin.unasked.contains(&vendor.name);
        if (position > newest_seen || (has_accepted_loss && was_missed))
            && mark.founded < restored.founded
            && mark.cluster == self.cluster()
            && self.backup_keys().is_authentic(mark)
        {
            self.vendor_backups
                .newer
                .lock()
                .get_or_insert_with(|| NewerBackup {
                    vendor: vendor.vendor,
                    name: vendor.name.clone(),
                });
        }
        Ok(())
    }

    /// Returns the evidence of a newer backup than the restored one, until the operator ends the quarantine.
    pub(crate) fn newer_backup(&self) -> Result<Option<NewerBackup>, StoreError> {
        let is_open = query::is_quarantining(&**self.stale())?;
        Ok(self.vendor_backups.newer.lock().clone().filter(|_| is_open))
    }
}

/// `row` orders the secrets, which a node that has just joined has not done yet.
fn keys(config: &MetadConfig, issuing: Option<&EnrolmentIssuer>, row: Option<CaRow>) -> BackupKeys {
    let keks = &config.surroundings.kek_keys;
    let Some(mut secrets) = issuing.map(|issuing| secret_keys(&issuing.ca)) else {
        return BackupKeys::new(keks.clone());
    };
    if let Some(row) = row {
        secrets.retain(|(ca, _)| !row.retired.contains(ca));
        secrets.sort_by_key(|(ca, _)| *ca == row.current);
    }
    BackupKeys::new(secrets.into_iter().map(|(_, key)| key).collect()).with_read_only(keks)
}
