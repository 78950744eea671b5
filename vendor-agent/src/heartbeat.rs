//! Registration and heartbeats. A heartbeat collects the state of all parts of the agent, and its response
//! distributes the leader's orders to them. Responses from an earlier leader, or from an earlier incarnation
//! of the metadata, are ignored.

use crate::backup::Backups;
use crate::config::Config;
use crate::data_path::DataPath;
use crate::environment::{MetadClient, MetadError, PeerSender};
use crate::error::AgentError;
use crate::maintenance::Maintenance;
use crate::membership::Membership;
use crate::membership::known_services::redirect;
use crate::metrics::Metrics;
use crate::storage::Storage;
use crate::storage::device::clone_marker;
use crate::storage::device::record::ClosedState;
use crate::storage::device::time_share::{Priority, TURN_BYTES};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use ullage_model::fat::query::ClosedLeases;
use ullage_model::fat::rows::{DeviceReport, DeviceState};
use ullage_model::fat::vendor::RegisterRequest;
use ullage_model::ids::{ClusterId, ClusterIncarnation, CopyId, Epoch, LeaseId, VendorId};
use ullage_protocol::agent::{Heartbeat, HeartbeatReply};
use ullage_protocol::link::{DISTANT_ALLOWANCE, LinkReport};
use ullage_transport::ticks::Ticks;

/// The response timeout on a local network.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The minimum pause between two heartbeats, however much there is to report.
const HEARTBEAT_PAUSE_MIN: Duration = Duration::from_millis(2);
/// The pause after a heartbeat that got no response.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// Enough for each stage of a move to have a batch: reading, sending, writing and committing.
const MOVE_WINDOW_PER_DEVICE: u64 = 8 * TURN_BYTES;

/// The items that a heartbeat carries, which are cleared when it is acknowledged.
struct ReportedItems {
    /// It carries the outcomes with sequence numbers below this one.
    outcomes: u64,
    damaged: Vec<CopyId>,
    found: Vec<CopyId>,
    /// The number of outcomes of sent copies.
    sent: usize,
    /// The number of results of rebuilds.
    rebuilt: usize,
    /// It requested approval to shut down.
    requests_shutdown: bool,
    /// The newest lease with unevaluated copies before it was sent.
    newest_lease: Option<LeaseId>,
}

/// The agent's connection to the leader.
pub(crate) struct Heartbeats {
    pub(crate) config: Arc<Config>,
    pub(crate) metad: Arc<dyn MetadClient>,
    pub(crate) peers: Arc<dyn PeerSender>,
    pub(crate) storage: Arc<Storage>,
    pub(crate) membership: Arc<Membership>,
    pub(crate) data_path: Arc<DataPath>,
    pub(crate) maintenance: Arc<Maintenance>,
    pub(crate) backups: Backups,
    pub(crate) metrics: Arc<Metrics>,
    /// Notified to send a heartbeat ahead of its interval.
    pub(crate) report: Arc<Notify>,
}

impl Heartbeats {
    /// Returns the response timeout. The link can slow down in the meantime, so its allowance counts twice.
    fn response_timeout(&self) -> Duration {
        RESPONSE_TIMEOUT + 2 * self.metad.allowance()
    }

    /// Retries until the metadata service accepts or rejects the vendor.
    pub(crate) async fn register(&self) -> Result<(), AgentError> {
        loop {
            let devices = self.storage.device_reports().await?;
            let request = RegisterRequest {
                public_key: self.storage.signer.public_key(),
                name: self.config.name.clone(),
                characteristics: self.config.characteristics(),
                devices,
            };
            match timeout(self.response_timeout(), self.metad.register(request)).await {
                Ok(Ok(reply)) => {
                    let (cluster, vendor) = (reply.cluster, reply.vendor);
                    self.bind(cluster, vendor).await?;
                    tracing::info!(%vendor, %cluster, "registered");
                    return Ok(());
                }
                Ok(Err(MetadError::Refused(reason))) => return Err(AgentError::Metad(reason)),
                Ok(Err(MetadError::InUse(reason))) => {
                    self.maintenance.lost_devices.verify_after_clone().await;
                    let data = self.config.data.clone();
                    let record = move || clone_marker::record(&data, reason);
                    return Err(self.storage.workers.blocking(record).await?);
                }
                // The response may come from the incarnation before a restore, which only a heartbeat
                // reveals.
                Ok(Err(MetadError::Removed(_)))
                    if self.membership.vendor().is_some() && self.membership.incarnation().founded > 0 =>
                {
                    return Ok(());
                }
                Ok(Err(MetadError::Removed(vendor))) => {
                    let folders = self.config.directories();
                    return Err(AgentError::Removed {
                        vendor,
                        directories: folders,
                    });
                }
                // The vendor already has an ID. The first heartbeat reveals whether this incarnation of the
                // metadata is the one to follow.
                Ok(Err(MetadError::Unknown(_))) if self.membership.vendor().is_some() => return Ok(()),
                // The vendor has lost its data directory, and the metadata is from before it joined. A stamp names its cluster, so that
                // it can continue as above. Devices of release 0.3.0 have none.
                Ok(Err(MetadError::Unknown(vendor))) => {
                    match self
                        .membership
                        .witness
                        .report(self.membership.incarnation().epoch)
                        .seen
                    {
                        Some(seen) => return self.bind(seen.cluster, vendor).await,
                        None => self.membership.registration.mark_unknown(vendor),
                    }
                }
                Ok(Err(MetadError::Unavailable(reason))) => {
                    tracing::warn!(reason, "cannot register with the metadata service; retrying");
                }
                Err(_) => tracing::warn!("registration with the metadata service timed out; retrying"),
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn bind(&self, cluster: ClusterId, vendor: VendorId) -> Result<(), AgentError> {
        self.storage
            .save(move |data_dir| data_dir.bind(cluster, vendor))
            .await?;
        self.membership.set_identity(cluster, vendor);
        Ok(())
    }

    /// Takes the vendor back from a clone that registered while this agent was unresponsive. Fails if the clone
    /// is still running.
    async fn register_again(&self) -> Result<(), AgentError> {
        self.membership.set_active(false);
        self.peers.set_gateways(Vec::new());
        self.register().await?;
        self.maintenance.lost_devices.verify_after_clone().await;
        self.membership.set_active(true);
        // The FAT may list copies that only the clone has.
        self.maintenance.return_check.request();
        self.maintenance.quarantine.recount();
        Ok(())
    }

    /// Sends the heartbeats of a registered agent, until it is dropped or another agent has replaced it.
    pub(crate) async fn run(self: &Arc<Self>) -> Result<(), AgentError> {
        self.membership.set_active(true);
        let mut is_responding = true;
        loop {
            // The vendor may have re-enrolled under another ID.
            let Ok((_, vendor)) = self.membership.identity() else {
                return Ok(());
            };
            let started = Instant::now();
            let Ok((reported, heartbeat)) = self.next_heartbeat(vendor).await else {
                return Ok(());
            };
            let response = timeout(self.response_timeout(), self.metad.heartbeat(heartbeat)).await;
            if !matches!(response, Ok(Ok(_))) {
                // A node may be restoring the metadata, and need this vendor's backups.
                self.storage.devices.record_activity();
            }
            let pause = match response {
                Ok(Ok(reply)) => {
                    is_responding = true;
                    self.membership.registration.mark_known();
                    let interval = Duration::from_millis(reply.interval_ms.clamp(10, 60_000));
                    if reported.requests_shutdown {
                        self.membership
                            .shutdown_approval
                            .record_response(reply.leave.clone());
                    }
                    match self.check_incarnation(&reply).await {
                        Ok(true) if self.apply_reply(reply, &reported) => self.acknowledged(&reported),
                        Ok(_) => {}
                        Err(error) => {
                            tracing::error!(%error, "cannot save the new incarnation of the metadata; ignoring the leader's orders until it is saved")
                        }
                    }
                    interval
                }
                Ok(Err(MetadError::Removed(vendor))) => {
                    self.membership.removal.report(vendor);
                    RETRY_PAUSE
                }
                Ok(Err(MetadError::Unknown(vendor))) => {
                    self.membership.registration.mark_unknown(vendor);
                    RETRY_PAUSE
                }
                Ok(Err(MetadError::InUse(reason))) => {
                    tracing::warn!(
                        reason,
                        "the vendor's registration was replaced; registering again"
                    );
                    Box::pin(self.register_again()).await?;
                    RETRY_PAUSE
                }
                Ok(Err(error)) => {
                    if std::mem::take(&mut is_responding) {
                        tracing::warn!(%error, "heartbeat to the metadata service failed; retrying");
                    }
                    RETRY_PAUSE
                }
                Err(_) => RETRY_PAUSE,
            };
            // The idle disks of a node share one wake-up. An interval that the leader has randomised is not in whole seconds.
            let due = match self.storage.devices.idleness.is_idle() && pause.subsec_nanos() == 0 {
                true => Ticks::start().next_multiple(pause),
                false => started + pause,
            };
            let earliest = Instant::now() + HEARTBEAT_PAUSE_MIN;
            // A heartbeat can also be triggered while the service is not responding, but no faster than the
            // retries.
            let triggered = async {
                if !is_responding {
                    sleep(RETRY_PAUSE).await;
                }
                self.report.notified().await;
            };
            tokio::select! {
                biased;
                () = tokio::time::sleep_until(due) => {}
                () = triggered => {}
                () = self.peers.address_needed(), if is_responding => {}
            }
            tokio::time::sleep_until(earliest).await;
        }
    }

    /// Returns when the leader approves the shutdown, when no leader responds, or after `shutdown_timeout_s`.
    pub(crate) async fn request_shutdown_approval(&self) {
        let limit = Duration::from_secs(self.config.shutdown_timeout_s);
        if !limit.is_zero() && self.membership.is_ready() {
            let leaving = &self.membership.shutdown_approval;
            let approval = leaving.wait_for_approval(limit, &*self.metad, &self.report);
            leaving.skipped.run_until_cancelled(approval).await;
        }
    }

    async fn next_heartbeat(
        self: &Arc<Self>,
        vendor: VendorId,
    ) -> Result<(ReportedItems, Heartbeat), AgentError> {
        if let Some(devices) = self.storage.devices.idle_reports() {
            return Ok(self.heartbeat(vendor, devices));
        }
        // Checking the devices may block on their file systems.
        let this = Arc::clone(self);
        let build = move || this.heartbeat(vendor, this.storage.devices.reports());
        self.storage.workers.blocking(build).await
    }

    /// Builds the next heartbeat, and returns it with a record of the pending items that it carries.
    fn heartbeat(&self, vendor: VendorId, mut devices: Vec<DeviceReport>) -> (ReportedItems, Heartbeat) {
        self.update_space_metrics(&devices);
        // This is read first, so that `quarantined` and `damaged` include all that the comparison found.
        let compared = self.maintenance.quarantine.compared();
        let witness = self.maintenance.quarantine.witness_report(&devices);
        let quarantined = self.maintenance.quarantine.quarantined(&mut devices);
        let damaged = self.storage.damage.damaged();
        let found = self.storage.damage.recovered();
        let sent = self.maintenance.sender.queue.outcomes();
        let rebuilds = self.maintenance.rebuilder.queue.report();
        let requests_shutdown = self.membership.shutdown_approval.is_requested();
        let (outcomes, outcomes_end) = self.maintenance.orders.outcomes();
        let reported = ReportedItems {
            outcomes: outcomes_end,
            damaged: damaged.iter().map(|damaged| damaged.copy).collect(),
            found: found.clone(),
            sent: sent.len(),
            rebuilt: rebuilds.finished.len(),
            requests_shutdown,
            newest_lease: self.storage.fat.unevaluated().into_iter().max(),
        };
        let offline_copies = self
            .maintenance
            .lost_devices
            .offline_copies()
            .max(self.maintenance.comparer.may_miss_copies().into());
        let faults = self.storage.faults(&devices, offline_copies);
        let move_window = self.move_window(devices.len());
        let in_flight_bytes = self.data_path.intake.in_use();
        (
            reported,
            Heartbeat {
                vendor,
                devices,
                in_flight_bytes,
                outcomes,
                damaged,
                found,
                directory: self.membership.services.revision(),
                sent,
                offload: self.maintenance.offload.request(),
                scrub: self.maintenance.scrubber.summary(),
                release: env!("CARGO_PKG_VERSION").to_owned(),
                leaving: requests_shutdown,
                quarantined,
                incarnation: Some(self.membership.incarnation()),
                audits: Some(self.maintenance.auditor.audits.results()),
                disks: self.storage.devices.disks(),
                scrubs: self.maintenance.scrubber.urgent_scrubs(),
                line: LinkReport {
                    allowance_ms: u64::try_from(self.metad.allowance().as_millis()).unwrap_or(u64::MAX),
                    sending: self.maintenance.sender.queue.progress(),
                },
                traffic: self.data_path.traffic.report(),
                rebuilds: Some(rebuilds),
                compared: Some(compared),
                is_unready: !self.membership.is_ready(),
                faults,
                scrub_ages: self.maintenance.scrubber.ages(),
                witness,
                instance: None,
                backup: self.backups.report(),
                move_window: Some(move_window),
                is_uncompared: self.maintenance.return_check.is_pending(),
            },
        )
    }

    /// See [`Heartbeat::move_window`].
    fn move_window(&self, devices: usize) -> u64 {
        if self.metad.allowance() >= DISTANT_ALLOWANCE
            || self.data_path.traffic.report().has_limits()
            || self.maintenance.sender.window.is_link_slow()
            || self.maintenance.rebuilder.window.is_link_slow()
        {
            return 0;
        }
        self.data_path
            .intake
            .move_bytes()
            .min(devices as u64 * MOVE_WINDOW_PER_DEVICE)
    }

    fn update_space_metrics(&self, devices: &[DeviceReport]) {
        for report in devices {
            let device = report.device.0.to_string();
            let used = self.storage.fat.live_bytes(report.device);
            self.metrics
                .space_bytes
                .with_label_values(&[&device, "used"])
                .set(used.cast_signed());
            self.metrics
                .space_bytes
                .with_label_values(&[&device, "free"])
                .set(report.free.cast_signed());
            if report.state != DeviceState::Healthy {
                tracing::debug!(device, state = ?report.state, "device is not accepting writes");
            }
        }
    }

    fn acknowledged(&self, acknowledged: &ReportedItems) {
        self.maintenance.orders.acknowledged(acknowledged.outcomes);
        self.storage
            .damage
            .acknowledged(&acknowledged.damaged, &acknowledged.found);
        self.maintenance.sender.queue.acknowledged(acknowledged.sent);
        self.maintenance
            .rebuilder
            .queue
            .acknowledged(acknowledged.rebuilt);
    }

    /// Durably records the incarnation of the metadata that sent `reply`, before any of its orders are
    /// followed. Returns whether the reply may be applied.
    ///
    /// # Errors
    /// If the data directory cannot be written.
    async fn check_incarnation(&self, reply: &HeartbeatReply) -> Result<bool, AgentError> {
        let theirs = ClusterIncarnation {
            founded: reply.founded,
            epoch: reply.epoch,
        };
        let known = self.membership.incarnation();
        if theirs.founded < known.founded || theirs.epoch < known.epoch {
            tracing::warn!(
                ?theirs,
                ?known,
                "ignoring a heartbeat response from an earlier incarnation of the metadata"
            );
            return Ok(false);
        }
        if theirs.founded > known.founded && theirs.epoch == known.epoch {
            // Both incarnations were restored from the same backup. The new one learns of this epoch from the
            // next heartbeat, and moves to a higher one.
            self.report.notify_one();
            return Ok(false);
        }
        if theirs != known {
            self.membership.set_incarnation(theirs).await?;
            self.maintenance.orders.forget_leader();
            self.membership.time.reset_to(reply.cluster_time);
            tracing::warn!(
                epoch = theirs.epoch.0,
                "the metadata was restored or recovered; copies that it does not list will be quarantined"
            );
            self.maintenance.quarantine.recount();
            self.maintenance.orders.trigger_reconciliation();
        }
        self.maintenance.quarantine.end_before(reply.quarantine_ends);
        self.maintenance.quarantine.set_lost_chunks(reply.lost_chunks);
        Ok(true)
    }

    fn apply_witness_orders(&self, reply: &mut HeartbeatReply, newest_lease: Option<LeaseId>) {
        if let Some(position) = reply.witness.position.take() {
            self.membership.witness.advance(position);
        }
        if reply.witness.suspends_deletion {
            reply.deletions.clear();
        }
        let quarantine = &self.maintenance.quarantine;
        if !quarantine.follows(&reply.witness) {
            // The operator gave this order before the leader could know this vendor's evidence.
            reply.witness.released = ClosedLeases::default();
        }
        if quarantine.follow(&reply.witness, || self.storage.fat.unevaluated()) {
            self.maintenance.orders.trigger_reconciliation();
            if self.has_lost_leases(reply, newest_lease) {
                quarantine.recount();
                if reply.witness.is_linearizable {
                    // New leases soon reuse the lost IDs, so the evidence must be recorded now.
                    self.membership.witness.set_lost_leases_in(Some(reply.epoch));
                    self.report.notify_one();
                }
            }
        }
        if reply.witness.released != ClosedLeases::default() {
            self.membership.witness.set_lost_leases_in(None);
        }
    }

    /// Whether `reply` lacks a lease, or the closure of one, that this vendor has seen. This reveals a rollback that no
    /// signed position covers. A restore reopens leases too, but those are from an earlier epoch.
    fn has_lost_leases(&self, reply: &HeartbeatReply, newest_lease: Option<LeaseId>) -> bool {
        let known = self.data_path.leases.closed();
        let is_reopened = |lease: &LeaseId| Epoch::of(lease.0) == reply.epoch && known.is_closed(*lease);
        reply.closed.mark < known.mark
            || newest_lease.is_some_and(|lease| lease >= reply.closed.mark)
            || reply.closed.open.iter().any(is_reopened)
    }

    fn apply_move_orders(&self, reply: &mut HeartbeatReply) {
        let DataPath {
            traffic,
            clients,
            intake,
            ..
        } = &*self.data_path;
        let Maintenance {
            sender, rebuilder, ..
        } = &*self.maintenance;
        clients.set_move_priority(match (reply.urgent.is_empty(), reply.moves.is_routine) {
            (false, _) => Priority::Urgent,
            (true, false) => Priority::Repair,
            (true, true) => Priority::Routine,
        });
        traffic.set_urgent(std::mem::take(&mut reply.urgent));
        let hints = &reply.moves;
        let move_bytes = intake.move_bytes();
        // Incoming copies and rebuilds share the memory for moves, but rebuilds always keep a part of it.
        let rebuild_bytes = move_bytes
            .saturating_sub(hints.incoming_bytes)
            .max(move_bytes / 4);
        sender.window.set_batched(&hints.batched, move_bytes);
        rebuilder.window.set_batched(&hints.batched, rebuild_bytes);
        self.storage.source_shards.lock().announce(&hints.source_shards);
        let devices = self.storage.devices.online().len().max(1);
        self.storage
            .arrivals
            .announce(hints.incoming_bytes / devices as u64);
        sender.queue.set_orders(std::mem::take(&mut reply.send), traffic);
        let vendor = self.membership.vendor().unwrap_or_default();
        rebuilder
            .queue
            .set_orders(std::mem::take(&mut reply.rebuild), vendor, traffic);
    }

    /// Applies a response. Returns false, and ignores it, if a later leader has already responded.
    fn apply_reply(&self, mut reply: HeartbeatReply, reported: &ReportedItems) -> bool {
        // A leader that was rolled back can have an earlier term, and its verdicts still reach this vendor.
        self.apply_witness_orders(&mut reply, reported.newest_lease);
        let Some(update) = self.maintenance.orders.begin_update(&reply) else {
            return false;
        };
        self.backups.follow(&reply);
        self.membership.end_preview();
        self.membership.time.advance_to(reply.cluster_time);
        self.membership.findings.report(&reply.findings);
        self.data_path
            .access
            .tokens
            .set_issuers(std::mem::take(&mut reply.issuers));
        self.membership
            .services
            .set_revoked(std::mem::take(&mut reply.revoked));
        let (services, chosen) = (&self.membership.services, self.config.cluster_address.as_deref());
        if let Some(directory) = reply.directory.take() {
            self.peers.set_addresses(&directory.vendors);
            services.set_directory(directory);
            let metad = services.metad();
            self.metad.set_addresses(&redirect(metad.clone(), &metad, chosen));
        }
        let gateways = std::mem::take(&mut reply.gateways.addresses);
        self.peers
            .set_gateways(redirect(gateways, &services.metad(), chosen));
        if reply.scrubs.request > 0 && reply.lost_chunks > 0 {
            self.maintenance.lost_devices.search_all(reply.scrubs.request);
        }
        self.maintenance.comparer.set_delay(reply.compare_delay_ms);
        self.apply_move_orders(&mut reply);
        self.maintenance.auditor.audits.set_orders(reply.audits);
        self.storage
            .damage
            .scrubs
            .set_orders(reply.scrubs, reply.closed.mark);
        self.data_path
            .leases
            .merge_closed(&ClosedState::from(reply.closed));
        self.data_path.leases.close(&reply.close);
        let any_close = update.finish(reply.close, reply.deletions, reply.receipts);
        if any_close || !self.membership.is_ready() {
            self.maintenance.orders.trigger_reconciliation();
        }
        true
    }
}
