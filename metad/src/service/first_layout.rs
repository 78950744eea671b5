//! Gives a new store with disks its layout, before any gateway becomes ready.
//!
//! The first session is refused until every peer has reported its disks and these have registered. Whether a store is
//! new is read from the replicated state, so another leader simply starts over.

use super::unavailable;
use crate::leader::layout::Hardware;
use crate::leader::leadership::Leadership;
use crate::node::{DEFAULT_CLASS, Metad, member_target};
use futures::future::join_all;
use std::time::Duration;
use ullage_model::command::Command;
use ullage_model::fat::layout::{self, Layout};
use ullage_model::fat::query;
use ullage_model::reply::Reply;
use ullage_protocol::calls;
use ullage_protocol::machine::PathState;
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
        let hardware = Hardware::read(leadership, &**self.stale(), now)?;
        if hardware.reports.is_empty() && !peers.contains(&Some(true)) {
            return Ok(());
        }
        if let Some(awaited) = awaited(&peers, &hardware) {
            if now < leadership.since + DISKS_TIMEOUT {
                return Err(unavailable(format!(
                    "the store is still being created; waiting for {awaited}"
                )));
            }
            tracing::warn!("timed out waiting for {awaited}; choosing the layout from the known disks");
        }
        let disks = hardware.expected_disks();
        let class = query::class(&**self.stale(), DEFAULT_CLASS)?;
        let Some(class) = class.filter(|_| !hardware.reports.is_empty()) else {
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
fn awaited(peers: &[Option<bool>], hardware: &Hardware) -> Option<String> {
    let Hardware { reports, vendors, .. } = hardware;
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
    hardware.starting_disk()
}
