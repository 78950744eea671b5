//! Handles the heartbeats of vendor agents.
//!
//! The leader never calls a vendor here. A heartbeat carries the vendor's report (devices, outcomes of
//! earlier orders, damaged copies, completed moves), which the leader turns into Raft commands. The reply
//! carries the vendor's next orders. If a heartbeat fails midway, the vendor sends the same outcomes again,
//! which is harmless for those that were already committed.
//!
//! Deletion orders are irreversible, so they are only issued from a state that a quorum has confirmed, and
//! only for copies that no reader can still need. A vendor that follows a later incarnation of the cluster is
//! rejected, because this metadata is then stale.

use super::directory::directory_for;
use super::gateway_calls::invalid;
use crate::leader::heartbeat_state::HeartbeatState;
use crate::leader::leadership::Leadership;
use crate::leader::pacing::{self, jittered_ms};
use crate::node::Metad;
use std::sync::Arc;
use std::time::Duration;
use ullage_model::command::Command;
use ullage_model::fat::query;
use ullage_model::fat::rows::{DeviceReport, DeviceState};
use ullage_model::fat::rows::{VendorRow, VendorState};
use ullage_model::ids::{ClusterIncarnation, VendorId};
use ullage_model::limits::{
    COPIES_PER_BATCH, COPIES_PER_OFFLOAD_REQUEST, COPIES_PER_REPORT, DEVICES_PER_VENDOR, OUTCOMES_PER_REPORT,
    SENDS_PER_REPLY,
};
use ullage_model::reply::Reply;
use ullage_model::traffic::TrafficReport;
use ullage_protocol::agent::{CommandOutcome, Heartbeat, HeartbeatReply};
use ullage_protocol::audit::ORDERS_MAX;
use ullage_protocol::metad::MetadError;
use ullage_protocol::repair::ShutdownApproval;
use ullage_protocol::scrub::DAMAGED_PER_ORDER;
use ullage_protocol::witness::WitnessOrders;

/// Maximum number of lease closures that one reply requests the vendor to confirm.
const CLOSES_PER_REPLY: usize = 64;
/// The heartbeat interval while more orders are pending than fit in one reply, in milliseconds.
const BUSY_MS: u64 = 50;
/// The heartbeat interval of a vendor that is waiting for approval to shut down, in milliseconds.
const SHUTDOWN_POLL_MS: u64 = 500;
/// Maximum number of epochs by which an earlier incarnation, restored from the same backup, may be ahead of
/// this one. It keeps a vendor from exhausting the epoch space.
const EPOCH_GAP_MAX: u16 = 256;

impl Metad {
    /// Processes a vendor's report and returns its orders. If the state machine rejects a command that
    /// results from the report, the rejection is logged and the rest of the report is still processed.
    ///
    /// # Errors
    /// Fails if the vendor is unknown or revoked, the report exceeds the size limits, or the store or a
    /// proposal fails. The vendor must then send the same outcomes again, which is harmless for those that
    /// were already committed.
    pub async fn heartbeat(&self, mut heartbeat: Heartbeat) -> Result<HeartbeatReply, MetadError> {
        let leadership = self.leading().await?;
        let vendor = heartbeat.vendor;
        self.reject_agent_of_cloned_cluster(&heartbeat)?;
        let dispute = self
            .check_witness(&leadership, vendor, &heartbeat.witness)
            .await?;
        // Check this before the registration: a vendor that joined a later incarnation must not mistake this
        // stale metadata for the current one.
        let ours = query::incarnation(&**self.stale())?;
        if let Some(theirs) = heartbeat.incarnation {
            Self::reject_if_superseded(vendor, ours, theirs)?;
        }
        let row = self.admitted_vendor(vendor)?;
        check_report(&heartbeat)?;
        crate::leader::reclaim::drop_needless_offload(&**self.stale(), &mut heartbeat)?;
        if let Some(mark) = &heartbeat.backup.earlier_mark {
            self.check_earlier_mark(&row, mark)?;
        }
        if let Some(instance) = &heartbeat.instance {
            self.require_active_agent(&leadership, &row, instance)?;
        }
        if let Some(theirs) = heartbeat.incarnation.filter(|theirs| *theirs != ours) {
            self.raise_epoch_for_vendor(&leadership, vendor, theirs).await?;
        }
        let is_gone = |device: &DeviceReport| device.state == DeviceState::Gone;
        let has_device_fault = heartbeat.devices.iter().any(is_gone) || !heartbeat.faults.devices.is_empty();
        let stale = Duration::from_millis(self.config().stale_ms);
        let was_uncompared = leadership.is_uncompared(&**self.stale(), &row)?;
        let steady = leadership
            .soft
            .record_heartbeat(&heartbeat, self.clock().now(), stale);
        if was_uncompared && !heartbeat.is_uncompared {
            // Its vendor scan may be waiting.
            self.wake();
        }
        self.record_heartbeat_for_reachability(&leadership, vendor);
        leadership.moves.lock().heartbeat(&heartbeat, self.clock().now());
        let offline = row.state != VendorState::Healthy;
        let mut all_accepted = true;
        let awaits_check = self.awaits_check(&leadership, &row)?;
        let may_wait = pacing::may_wait(&heartbeat) && (!offline || awaits_check);
        if let Some(devices) = self.devices_to_commit(&leadership, &row, &heartbeat)? {
            all_accepted &= self
                .propose_from_report(vendor, Command::UpdateDevices { vendor, devices })
                .await?;
        }
        if offline && steady && !awaits_check {
            tracing::info!(%vendor, name = row.name, "vendor is back online");
            let state = VendorState::Healthy;
            all_accepted &= self
                .propose_from_report(vendor, Command::SetVendorState { vendor, state })
                .await?;
        }
        for outcome in heartbeat.outcomes {
            all_accepted &= self.process_outcome(&leadership, &row, outcome).await?;
        }
        let responses = heartbeat.audits.as_deref().unwrap_or_default();
        if let Some(audit) = leadership
            .audits
            .end_if_reported(vendor, &heartbeat.damaged, responses)
        {
            all_accepted &= self
                .propose_from_report(vendor, leadership.conclude_audit(audit))
                .await?;
        }
        for copies in heartbeat.damaged.chunks(COPIES_PER_BATCH) {
            tracing::warn!(%vendor, copies = copies.len(), "vendor reported damaged copies");
            let copies = copies.to_vec();
            all_accepted &= self
                .propose_from_report(vendor, Command::ReportDamaged { vendor, copies })
                .await?;
        }
        for copies in heartbeat.found.chunks(COPIES_PER_BATCH) {
            tracing::info!(%vendor, copies = copies.len(), "vendor found copies that were reported lost");
            let copies = copies.to_vec();
            all_accepted &= self
                .propose_from_report(vendor, Command::ReportFound { vendor, copies })
                .await?;
        }
        if !heartbeat.sent.is_empty() {
            self.sent(&leadership.moves, vendor, heartbeat.sent).await?;
        }
        if let Some(rebuilds) = heartbeat
            .rebuilds
            .filter(|rebuilds| !rebuilds.finished.is_empty())
        {
            self.rebuilt(&leadership, vendor, rebuilds.finished).await?;
        }
        if leadership
            .audits
            .record_responses(vendor, heartbeat.audits.unwrap_or_default())
        {
            self.wake();
        }
        self.record_vendor_release(&row, heartbeat.release).await?;
        let (mut reply, busy) = self
            .heartbeat_orders(
                &leadership,
                (&row, has_device_fault),
                &heartbeat.traffic,
                heartbeat.directory,
            )
            .await?;
        if heartbeat.quarantined.copies > 0 || reply.scrubs.request > 0 {
            reply.lost_chunks = query::chunk_counts(&**self.stale())?.lost;
        }
        if heartbeat.quarantined.copies > 0 {
            reply.witness.search = leadership.restore_stage.lock().search();
        }
        self.order_witness(&leadership, vendor, &heartbeat.witness, dispute, &mut reply)?;
        reply.backup = self.backup_orders(&leadership, vendor, &heartbeat.backup);
        if heartbeat.leaving {
            reply.leave = Some(self.may_leave(&leadership, &row)?);
            if reply.leave == Some(ShutdownApproval::Now) {
                leadership.soft.active_agents.lock().shutdown_approved(vendor);
            }
            reply.interval_ms = reply.interval_ms.min(SHUTDOWN_POLL_MS);
        } else if !heartbeat.is_unready {
            leadership
                .soft
                .shutdowns
                .record_online(vendor, self.clock().now());
        }
        if offline && !steady {
            reply.interval_ms = reply.interval_ms.min(self.config().stale_ms / 4).max(1);
        } else if (busy && all_accepted && !(reply.deletions.is_empty() && reply.close.is_empty()))
            || self.expects_orders(&leadership, vendor)
        {
            reply.interval_ms = BUSY_MS.min(reply.interval_ms);
        } else if may_wait && reply.send.is_empty() && reply.rebuild.is_empty() {
            let stretch = leadership.soft.heartbeat_stretch();
            // The vendors of a large cluster must drift apart, whereas those of one process save CPU time by waking together.
            reply.interval_ms += match leadership.roster() {
                Some(_) => pacing::heartbeat_delay_ms(stretch, || self.random()),
                None => u64::try_from(stretch.as_millis()).unwrap_or(0),
            };
        }
        Ok(reply)
    }

    /// Fails if `vendor` follows a later incarnation of the cluster, which means that this metadata is stale.
    fn reject_if_superseded(
        vendor: VendorId,
        ours: ClusterIncarnation,
        theirs: ClusterIncarnation,
    ) -> Result<(), MetadError> {
        if theirs.founded <= ours.founded {
            return Ok(());
        }
        tracing::error!(
            %vendor, theirs = theirs.founded, ours = ours.founded,
            "a vendor follows metadata that was restored or recovered later than this cluster's (times \
             in Unix ms). If this metadata is in fact the newest, the clock was wrong during its \
             restore: restore it again"
        );
        Err(MetadError::Unavailable(
            "this metadata is stale: the cluster has since been restored or recovered".to_owned(),
        ))
    }

    /// Ensures that a vendor that followed an earlier incarnation of this cluster can follow this one. That
    /// requires an epoch higher than any that the vendor has seen.
    async fn raise_epoch_for_vendor(
        &self,
        leadership: &Leadership,
        vendor: VendorId,
        theirs: ClusterIncarnation,
    ) -> Result<(), MetadError> {
        let ours = query::incarnation(&**self.stale())?;
        if theirs.founded < ours.founded && theirs.epoch >= ours.epoch {
            let above = theirs.epoch;
            if above.0.saturating_sub(ours.epoch.0) > EPOCH_GAP_MAX
                || leadership.soft.was_epoch_raised_for(vendor)
            {
                tracing::error!(%vendor, theirs = above.0, ours = ours.epoch.0, "vendor reported an implausible epoch");
                return Err(MetadError::Unavailable(
                    "the reported epoch is implausible".to_owned(),
                ));
            }
            match self.propose(&Command::RaiseEpoch { above }).await? {
                Reply::Done => {
                    leadership.soft.record_epoch_raised(vendor);
                    tracing::warn!(
                        above = above.0,
                        "raised the epoch above that of an earlier restore"
                    );
                }
                Reply::Refused(rejection) => {
                    tracing::error!(
                        %vendor, %rejection,
                        "cannot raise the epoch above that of an earlier restore that vendors followed; run `ullage admin upgrade finalize`"
                    );
                    return Err(MetadError::Unavailable(format!(
                        "cannot raise the epoch: {rejection}"
                    )));
                }
                other => {
                    return Err(MetadError::Unavailable(format!(
                        "cannot raise the epoch: unexpected reply {other:?}"
                    )));
                }
            }
        }
        Ok(())
    }

    /// Records the vendor's software release if it has changed.
    async fn record_vendor_release(&self, row: &VendorRow, release: String) -> Result<(), MetadError> {
        let vendor = row.vendor;
        let stored = query::vendor_release(&**self.stale(), vendor)?;
        if !release.is_empty() && stored.as_ref() != Some(&release) {
            self.propose_from_report(vendor, Command::SetVendorRelease { vendor, release })
                .await?;
        }
        Ok(())
    }

    /// Proposes a command that results from a vendor's report. Returns false if the state machine rejected
    /// it.
    pub(super) async fn propose_from_report(
        &self,
        vendor: VendorId,
        command: Command,
    ) -> Result<bool, MetadError> {
        match self.propose(&command).await? {
            Reply::Refused(rejection) => {
                tracing::warn!(%vendor, %rejection, "part of a vendor's report was rejected");
                Ok(false)
            }
            _ => Ok(true),
        }
    }

    /// Processes one outcome. Returns false if it was rejected.
    async fn process_outcome(
        &self,
        leadership: &Leadership,
        row: &VendorRow,
        process_outcome: CommandOutcome,
    ) -> Result<bool, MetadError> {
        let vendor = row.vendor;
        match process_outcome {
            CommandOutcome::LeaseClosed { lease } => {
                self.propose_from_report(vendor, Command::ConfirmClose { lease, vendor })
                    .await
            }
            CommandOutcome::Deleted { copies, signature } => {
                self.record_deletions(leadership, row, (copies, signature)).await
            }
        }
    }

    /// Returns the orders for `vendor`, and whether more are pending than fit in one reply. `known` is the
    /// revision of the vendor's directory. `has_device_fault` means that one of its devices is offline.
    ///
    /// A deletion order is safe regardless of leader changes:
    /// - It names a copy that was committed as garbage, and garbage is never referenced again. An order that
    ///   was valid once stays valid, and one that arrives late is only a duplicate.
    /// - It is permitted by what the sessions reported to *this* leader in *this* term: that no read is
    ///   running that began before the copy became garbage. That stays true, because a session's reads start
    ///   at indexes that it has seen, and a session that opened later has seen the garbage entry. A new
    ///   leader has no reports yet, so it waits.
    /// - Both arguments hold only within one history. If a leader was partitioned while the group was
    ///   recovered without it, its history has diverged, and its garbage may be live in the other history.
    ///   The state is therefore read with quorum confirmation in this term, so a leader without followers
    ///   orders nothing. Replies also carry (epoch, term), and an agent that has seen a newer pair ignores
    ///   older ones.
    async fn heartbeat_orders(
        &self,
        leadership: &Leadership,
        (row, has_device_fault): (&VendorRow, bool),
        traffic: &TrafficReport,
        known: u64,
    ) -> Result<(HeartbeatReply, bool), MetadError> {
        let vendor = row.vendor;
        let shared = self.shared_heartbeat_state(leadership).await?;
        let witness = WitnessOrders {
            is_linearizable: shared.is_none(),
            ..WitnessOrders::default()
        };
        let state = match shared {
            Some(_) => self.stale(),
            None => self.confirmed(leadership).await?,
        };
        let rows = state.snapshot();
        let common = match shared {
            Some(shared) => shared,
            None => Arc::new(HeartbeatState::read(&rows, leadership)?),
        };
        let deletions = leadership.next_deletion_orders(&rows, (vendor, has_device_fault), &common.permit)?;
        let (signed, _) = query::partition_by_receipt(&rows, vendor, deletions.clone())?;
        let close = common.leases_to_confirm(&rows, vendor, CLOSES_PER_REPLY)?;
        // Orders that are waiting for a faulty device do not justify faster heartbeats.
        let busy =
            deletions.len() == COPIES_PER_BATCH && !has_device_fault || close.len() == CLOSES_PER_REPLY;
        let orders = leadership.moves.orders(vendor);
        let directory = directory_for(&rows, &common, row, traffic, (&orders.send, &orders.rebuild))?;
        let reply = HeartbeatReply {
            epoch: common.incarnation.epoch,
            term: leadership.term,
            cluster_time: common.cluster_time,
            issuers: common.issuers.clone(),
            revoked: common.revoked.clone(),
            directory: (directory.revision != known).then_some(directory),
            closed: common.closed.clone(),
            close,
            deletions: deletions.into_iter().map(|(_, copy)| copy).collect(),
            interval_ms: self.config().heartbeat_ms,
            leader: self.node(),
            urgent: orders.urgent,
            send: orders.send,
            rebuild: orders.rebuild,
            moves: orders.hints,
            lost_chunks: 0,
            witness,
            backup: ullage_protocol::vendor_backup::BackupOrders::default(),
            compare_delay_ms: jittered_ms(common.compare_delay, || self.random()),
            leave: None,
            quarantine_ends: common.quarantine_ends,
            founded: common.incarnation.founded,
            audits: leadership.audits.orders(vendor),
            receipts: signed.into_iter().map(|(_, copy)| copy).collect(),
            findings: leadership.health.findings_about(vendor),
            scrubs: leadership.soft.scrubs.orders(vendor),
            gateways: leadership.soft.reachability.gateway_ports(self.clock().now()),
        };
        Ok((reply, busy))
    }
}

/// Rejects a report that is larger than any agent would send, because each part of it costs a command.
fn check_report(heartbeat: &Heartbeat) -> Result<(), MetadError> {
    let deleted = |outcome: &CommandOutcome| match outcome {
        CommandOutcome::LeaseClosed { .. } => 0,
        CommandOutcome::Deleted { copies, .. } => copies.len(),
    };
    let offload = heartbeat
        .offload
        .as_ref()
        .map_or(0, |offload| offload.copies.len());
    let scrubs = &heartbeat.scrubs;
    let rebuilds = heartbeat.rebuilds.as_ref();
    let rebuilds = rebuilds.map_or(0, |report| report.running.len().max(report.finished.len()));
    let limits = [
        ("devices", heartbeat.devices.len(), DEVICES_PER_VENDOR),
        ("file systems", heartbeat.disks.devices.len(), DEVICES_PER_VENDOR),
        ("outcomes", heartbeat.outcomes.len(), OUTCOMES_PER_REPORT),
        (
            "deleted copies",
            heartbeat.outcomes.iter().map(deleted).sum(),
            COPIES_PER_REPORT,
        ),
        ("damaged copies", heartbeat.damaged.len(), COPIES_PER_REPORT),
        ("running scrubs", scrubs.running.len(), DEVICES_PER_VENDOR),
        ("completed scrubs", scrubs.completed.len(), DEVICES_PER_VENDOR),
        (
            "scrub ages",
            heartbeat.scrub_ages.devices.len(),
            DEVICES_PER_VENDOR,
        ),
        ("scrub orders", scrubs.acknowledged.len(), DAMAGED_PER_ORDER),
        ("found copies", heartbeat.found.len(), COPIES_PER_REPORT),
        ("moves", heartbeat.line.sending.len(), SENDS_PER_REPLY),
        ("rebuilds", rebuilds, SENDS_PER_REPLY),
        ("sent copies", heartbeat.sent.len(), 4 * SENDS_PER_REPLY),
        ("copies to offload", offload, COPIES_PER_OFFLOAD_REQUEST),
        (
            "audits",
            heartbeat.audits.as_ref().map_or(0, Vec::len),
            ORDERS_MAX,
        ),
    ];
    for (what, number, limit) in limits {
        if number > limit {
            let message = format!("the heartbeat has {number} {what}, but at most {limit} are allowed");
            return Err(invalid(&message));
        }
    }
    Ok(())
}
