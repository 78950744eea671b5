//! Refuses new data before full disks cost the metadata its mirrors or its backup.
//!
//! Small objects, tags and buckets need no lease, so nothing else stops them when chunks have filled the disks. Yet they enlarge every
//! mirror and backup. Both reserve space ahead of their growth, which lowers their disk's capacity. A disk is therefore *full* when
//! its capacity has fallen to the size of its live copies, and the reservations are then still there for deletes.
//!
//! A full disk does not matter while another can take its place. Failed disks have their own findings, and do not count as full.
//! Neither do vendors that are not disks, so that another owner cannot stop the store's writes.

use crate::leader::leadership::Leadership;
use crate::node::Metad;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use ullage_model::fat::{query, vendor_backup};
use ullage_model::ids::VendorId;
use ullage_model::store::{Read, StoreError};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Polls the disks' space while this node is the leader. Runs until it is dropped.
pub(super) async fn watch(metad: Arc<Metad>) {
    loop {
        let leadership = super::next_leadership(&metad).await;
        while metad.group.leader_term() == Some(leadership.term) {
            match is_backup_out_of_space(&leadership, &**metad.stale()) {
                Ok(is_out_of_space) => {
                    let are_full = is_out_of_space || metad.recovery.mirror_status().is_out_of_space;
                    leadership
                        .health
                        .are_data_disks_full
                        .store(are_full, Ordering::Relaxed);
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot check the space for the metadata backup; retrying")
                }
            }
            metad.pause(POLL_INTERVAL).await;
        }
    }
}

/// Returns whether fewer than half of the backup's holders can keep up, even if the full ones are replaced.
fn is_backup_out_of_space(leadership: &Leadership, rows: &dyn Read) -> Result<bool, StoreError> {
    let holders = vendor_backup::get(rows)?.holders.chosen;
    let mut full = 0;
    for holder in &holders {
        full += usize::from(is_full_disk(leadership, rows, *holder)?);
    }
    let mut missing = full.saturating_sub(holders.len() / 2);
    if missing == 0 {
        return Ok(false);
    }
    let reserved_bytes = leadership.backup.lock().reserved_bytes;
    for row in query::vendor_rows(rows, query::Kinds::Own)? {
        if !holders.contains(&row.vendor) && query::spare_bytes(rows, row.vendor)? > Some(reserved_bytes) {
            missing = missing.saturating_sub(1);
        }
    }
    Ok(missing > 0)
}

pub(super) fn is_full_disk(
    leadership: &Leadership,
    rows: &dyn Read,
    vendor: VendorId,
) -> Result<bool, StoreError> {
    let is_disk = query::vendor(rows, vendor)?.is_some_and(|row| row.characteristics.disk().is_some());
    Ok(is_disk
        && match query::spare_bytes(rows, vendor)? {
            Some(bytes) => bytes == 0,
            // A device also becomes read-only if other files leave no space at all.
            None => leadership.soft.vendor(vendor).is_some_and(|report| {
                report
                    .disks
                    .devices
                    .iter()
                    .any(|disk| disk.offloading && disk.file_system_free < disk.keep_free)
            }),
        })
}
