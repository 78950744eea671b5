//! Gives a new store with disks its layout, before any gateway becomes ready.
//!
//! The first session is refused until every peer has reported its disks and these have registered. Whether a store is
//! new is read from the replicated state, so another leader simply starts over. A path that is listed but does not work
//! counts as a disk of typical size: a mistake at the first start then narrows writes only until it is corrected.

use super::unavailable;
use crate::leader::leadership::Leadership;
use crate::node::{DEFAULT_CLASS, Metad, member_target};
use futures::future::join_all;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use ullage_model::command::Command;
use ullage_model::fat::layout::{self, Disk, Layout};
use ullage_model::fat::rows::{DeviceState, VendorRow};
use ullage_model::fat::{placement, query};
use ullage_model::ids::VendorId;
use ullage_model::reply::Reply;
use ullage_protocol::calls;
use ullage_protocol::machine::{MachineReport, PathReport, PathState};
use ullage_protocol::members::HasDisks;
use ullage_protocol::metad::{EmptyMessage, MetadError};

/// How long after its election a leader waits for peers and disks. It then chooses from what it knows.
const DISKS_TIMEOUT: Duration = Duration::from_secs(30);
/// How much longer it waits for the metadata mirrors. The operator needs a gateway to see why one is missing.
const MIRRORS_TIMEOUT: Duration = Duration::from_secs(10);
const MIRRORS_POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Metad {
    pub(crate) fn has_disks(&self) -> HasDisks {
        HasDisks(self.config().surroundings.disks.is_some())
    }

    /// Sets the default class if the store is new and has disks.
    ///
    /// # Errors
    /// `Unavailable` while peers or disks are starting.
    pub(super) async fn set_first_layout(&self, leadership: &Leadership) -> Result<(), MetadError> {
        if !layout::is_new_store(&**self.stale())? {
            return Ok(());
        }
        let mut members = self.group.status().members;
        if self.config().surroundings.high_water.is_none() {
            // The members of a separate metadata service have neither disks nor vendors.
            members.clear();
        }
        let peers = join_all(
            members
                .into_iter()
                .map(|(node, address)| self.peer_has_disks(node, address)),
        )
        .await;
        let now = self.clock().now();
        let reports = leadership.soft.machines.current(now);
        if reports.is_empty() && !peers.contains(&Some(true)) {
            return Ok(());
        }
        let mut vendors = query::vendor_rows(&**self.stale(), query::Kinds::Own)?;
        let mut unknown_sizes = BTreeSet::new();
        for row in &mut vendors {
            match leadership.soft.last_heartbeat(row.vendor) {
                None => row.devices.clear(),
                // Vendors on one file system get equal shares only after some heartbeats, so their sizes are unknown.
                Some(report)
                    if leadership
                        .soft
                        .space
                        .sharing_full_file_systems(&report.disks)
                        .len()
                        > 1 =>
                {
                    unknown_sizes.insert(row.vendor);
                }
                Some(_) => {}
            }
        }
        if let Some(awaited) = awaited(&peers, &reports, &vendors) {
            if now < leadership.since + DISKS_TIMEOUT {
                return Err(unavailable(format!(
                    "the store is still being created; waiting for {awaited}"
                )));
            }
            tracing::warn!("timed out waiting for {awaited}; choosing the layout from the known disks");
        }
        let disks = expected_disks(&reports, &vendors, &unknown_sizes);
        let class = query::class(&**self.stale(), DEFAULT_CLASS)?;
        let Some(class) = class.filter(|_| !reports.is_empty()) else {
            return Ok(());
        };
        let class = layout::recommend(&class, &disks);
        tracing::info!(layout = %Layout::of(&class), disks = disks.len(), "setting the layout of the new store");
        let losses = class.parity_shards() as usize;
        match self.propose(&Command::SetFirstLayout(class)).await? {
            Reply::Refused(rejection) => Err(MetadError::Refused(rejection)),
            _ => self.wait_for_first_mirrors(leadership, losses).await,
        }
    }

    /// Delays the first session until the metadata survives as many `losses` as the data, as far as the running disks allow.
    async fn wait_for_first_mirrors(&self, leadership: &Leadership, losses: usize) -> Result<(), MetadError> {
        let Some(machine) = &self.config().surroundings.disks else {
            return Ok(());
        };
        let is_pending = || {
            let status = self.recovery.mirror_status();
            let report = machine.borrow();
            let running = report
                .disks
                .iter()
                .filter(|path| path.state == PathState::Running)
                .count();
            status.is_needed && status.current.len() < running.min(losses.max(1))
        };
        // Rolled-back metadata is never mirrored.
        while is_pending() && self.rollback()?.is_none() {
            if self.clock().now() >= leadership.since + (DISKS_TIMEOUT + MIRRORS_TIMEOUT) {
                tracing::warn!(
                    "timed out waiting for the metadata mirrors of the new store; see `ullage admin status`"
                );
                break;
            }
            tokio::time::sleep(MIRRORS_POLL_INTERVAL).await;
            if self.group.leader_term() != Some(leadership.term) {
                return Err(self.not_leader().into());
            }
        }
        Ok(())
    }

    /// Returns `None` if the member does not respond.
    async fn peer_has_disks(&self, node: u64, address: String) -> Option<bool> {
        if node == self.node() {
            return Some(self.has_disks().0);
        }
        let target = member_target(node, address);
        let call = self
            .client()?
            .call_metad(&target, calls::MEMBER_HAS_DISKS, &EmptyMessage);
        match call.await {
            Ok(HasDisks(has_disks)) => Some(has_disks),
            Err(error) => {
                tracing::debug!(%error, peer = target.address, "cannot query whether a peer has disks");
                None
            }
        }
    }
}

/// Describes something that has yet to start. `peers` says for each peer whether it has disks.
fn awaited(peers: &[Option<bool>], reports: &[Arc<MachineReport>], vendors: &[VendorRow]) -> Option<String> {
    let without_disks = peers.iter().filter(|peer| **peer == Some(false)).count();
    if reports.iter().filter(|report| report.metad.is_some()).count() + without_disks < peers.len() {
        return Some("all peers to report their disks".to_owned());
    }
    let ordinary = vendors
        .iter()
        .filter(|row| row.characteristics.disk().is_none() && !row.devices.is_empty());
    if ordinary.count() < without_disks {
        return Some("the vendors of the peers without --disk".to_owned());
    }
    let is_starting = |path: &&PathReport| match path.state {
        PathState::Starting => true,
        PathState::Running => vendor_of(path, vendors).is_none_or(|row| row.devices.is_empty()),
        _ => false,
    };
    reports.iter().find_map(|report| {
        let path = report.disks.iter().find(is_starting)?;
        Some(format!("disk {}:{}", report.machine, path.path))
    })
}

fn expected_disks<'a>(
    reports: &'a [Arc<MachineReport>],
    vendors: &'a [VendorRow],
    unknown_sizes: &BTreeSet<VendorId>,
) -> Vec<Disk<'a>> {
    // A working disk offers nothing if it is too small for its reserves.
    let capacity = |row: &VendorRow| {
        let is_working = row
            .devices
            .iter()
            .any(|device| device.state == DeviceState::Healthy);
        (is_working && !unknown_sizes.contains(&row.vendor))
            .then(|| row.devices.iter().map(|device| device.capacity).sum::<u64>())
    };
    let mut sizes: Vec<u64> = vendors
        .iter()
        .filter_map(capacity)
        .filter(|bytes| *bytes > 0)
        .collect();
    sizes.sort_unstable();
    // If no size is known, it only matters that all are equal.
    let typical = sizes.get(sizes.len() / 2).copied().unwrap_or(1 << 40);
    let size = |row: Option<&VendorRow>| row.and_then(capacity).unwrap_or(typical);
    let mut disks = Vec::new();
    for report in reports {
        let zone = report
            .disks
            .iter()
            .find_map(|path| placement::zone(vendor_of(path, vendors)?));
        disks.extend(report.disks.iter().map(|path| Disk {
            machine: &report.machine,
            zone,
            bytes: size(vendor_of(path, vendors)),
        }));
    }
    for row in vendors {
        let machine = match row.characteristics.disk() {
            Some(disk) if reports.iter().any(|report| report.machine == disk.machine) => continue,
            Some(disk) => disk.machine,
            None => &row.name,
        };
        disks.push(Disk {
            machine,
            zone: placement::zone(row),
            bytes: size(Some(row)),
        });
    }
    disks
}

fn vendor_of<'a>(path: &PathReport, vendors: &'a [VendorRow]) -> Option<&'a VendorRow> {
    vendors.iter().find(|row| Some(row.vendor) == path.vendor)
}
