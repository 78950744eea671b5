//! Receives the nodes' reports on their disks and the vendors' reports on their indexing, and lists the disks for operators.

use super::gateway_calls::invalid;
use super::unavailable;
use crate::leader::disks;
use crate::leader::leadership::Leadership;
use crate::node::Metad;
use std::sync::Arc;
use ullage_model::fat::vendor_backup;
use ullage_model::fat::{move_controls, query};
use ullage_model::ids::VendorId;
use ullage_model::store::StoreError;
use ullage_protocol::machine::{DISKS_MAX, DiskList, DiskState, Indexing, MachineReport};
use ullage_protocol::metad::{EmptyMessage, MetadError};

/// How many times `vendors.lost_after_ms` another owner's vendor may stay offline for its indexing. Nothing verifies its reports, so they
/// must not delay the repair of its chunks for ever.
const INDEXING_TIMEOUTS_MAX: u64 = 100;

impl Metad {
    /// Keeps a vendor from being declared lost while it rebuilds its index.
    ///
    /// # Errors
    /// Fails if this node is not the leader, or if the vendor is unknown or revoked.
    pub async fn report_indexing(&self, indexing: Indexing) -> Result<EmptyMessage, MetadError> {
        let leadership = self.leading().await?;
        self.admitted_vendor(indexing.vendor)?;
        if self.may_keep_indexing(indexing.vendor)? {
            leadership
                .soft
                .machines
                .record_indexing(indexing, self.clock().now());
        }
        Ok(EmptyMessage)
    }

    fn may_keep_indexing(&self, vendor: VendorId) -> Result<bool, StoreError> {
        let state = self.stale();
        let rows = state.snapshot();
        let trust = query::trust_rules(&rows)?;
        let is_own = !trust.owner_assigned.contains(&vendor) && !trust.on_probation.contains(&vendor);
        let now = query::cluster_time(&rows)?;
        let offline_ms = query::vendor_plan(&rows, vendor)?
            .silent
            .map_or(0, |since| now.since(since));
        Ok(is_own || offline_ms / INDEXING_TIMEOUTS_MAX < self.config().lost_after_ms)
    }

    pub(crate) async fn report_machine(
        &self,
        gateway: u64,
        report: MachineReport,
    ) -> Result<EmptyMessage, MetadError> {
        if report.disks.len() > DISKS_MAX {
            return Err(invalid("the node reports too many disks"));
        }
        let leadership = self.leading().await?;
        if !leadership
            .soft
            .machines
            .record(gateway, report, self.clock().now())
        {
            return Err(invalid("too many nodes report their disks"));
        }
        Ok(EmptyMessage)
    }

    pub(crate) async fn list_disks(self: &Arc<Self>) -> Result<DiskList, MetadError> {
        let leadership = self.leading().await?;
        leadership.health.warmed_up().await;
        let (metad, permit) = (Arc::clone(self), self.long_query()?);
        let read = move || {
            let _permit = permit;
            metad.read_disks(&leadership)
        };
        self.run_blocking(read).await?.map_err(unavailable)
    }

    pub(super) fn read_disks(&self, leadership: &Leadership) -> Result<DiskList, StoreError> {
        let state = self.stale();
        let rows = state.snapshot();
        let vendors = query::vendors(&rows, query::Kinds::Own)?;
        let machines = leadership.soft.machines.current(self.clock().now());
        let mirrors = self.recovery.mirror_status();
        let mut list = DiskList::default();
        for disks::Disk { mut status, row, .. } in disks::list(leadership, &rows, &vendors, &machines)? {
            if let Some(row) = row.filter(|_| status.state == DiskState::Draining) {
                status.cause = if move_controls::get(&rows)?.repair.paused {
                    "waiting for `ullage admin repair resume`".to_owned()
                } else if status.used_bytes == 0 && leadership.may_hold_quarantined(&rows, row)? {
                    "waiting for `ullage admin vendor delete-quarantined --yes`".to_owned()
                } else if status.used_bytes == 0 && vendor_backup::is_holder(&rows, row.vendor)? {
                    "waiting for the backup of the metadata to move".to_owned()
                } else {
                    let moves = leadership.moves.lock();
                    Vec::from_iter(moves.waiting.keys().map(String::as_str)).join("; ")
                };
            }
            status.has_mirror = status
                .vendor
                .is_some_and(|vendor| mirrors.current.contains(&vendor));
            let is_uncleared = status
                .vendor
                .is_some_and(|vendor| mirrors.uncleared.contains(&vendor));
            if (status.has_mirror || is_uncleared) && status.state == DiskState::Removed {
                status.state = DiskState::Draining;
                status.is_draining = true;
                status.cause = "waiting for the metadata mirror to move".to_owned();
            }
            list.disks.push(status);
        }
        Ok(list)
    }

    /// Returns what messages call the store's vendors.
    pub(super) fn vendor_noun(&self) -> Result<&'static str, StoreError> {
        let machines = self
            .active_leadership()
            .map(|it| it.soft.machines.current(self.clock().now()));
        let machines = machines.unwrap_or_default();
        Ok(match machines.is_empty() {
            true => "vendor",
            false => disks::noun(
                &query::vendor_rows(&**self.stale(), query::Kinds::Own)?,
                &machines,
            ),
        })
    }
}
