//! The agent's running life: register, report, obey. Commands in replies are carried out by tasks of their own
//! so that reports go on; their outcomes are told until a report that carried them was answered.

use crate::agent::Agent;
use crate::device::record::ClosedState;
use crate::environment::MetadError;
use crate::error::AgentError;
use crate::receipts::sign;
use crate::sync::{Shared, lock};
use futures::future::BoxFuture;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::{AcqRel, Acquire};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};
use ullage_model::codec;
use ullage_model::ids::{CopyId, LeaseId};
use ullage_model::limits::COPIES_PER_BATCH;
use ullage_model::wire::agent::{
    CommandOutcome, DamagedCopy, DeviceReport, DeviceState, ERASED_CONTEXT, ErasedList, Heartbeat,
    HeartbeatReply, RegisterRequest,
};
use ullage_model::wire::line::LineReport;

/// Damaged copies in one report; beyond that the rest is found again.
pub(crate) const DAMAGED_MAX: usize = 1024;
/// Outcomes waiting to be told; beyond that no new erase order is begun.
const OUTCOMES_MAX: usize = 256;
/// How long an answer may take on a local network.
const ANSWER_TIME: Duration = Duration::from_secs(10);
/// Between two reports, however much there is to say.
const REPORT_PAUSE: Duration = Duration::from_millis(2);
/// After a report that was not answered.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// After a close that devices did not take.
const DEVICE_PAUSE: Duration = Duration::from_secs(1);
/// How often leases that are closed but not settled are tried again without being asked.
const SETTLE_PERIOD: Duration = Duration::from_secs(60);

/// Commands received and outcomes to be told.
#[derive(Default)]
pub(crate) struct Outbox {
    inner: Shared<Inner>,
    work: Notify,
    close_work: Notify,
}

/// What a report holds, to be forgotten when it is answered.
struct Told {
    /// Outcomes below this number.
    outcomes: u64,
    damaged: Vec<CopyId>,
    found: Vec<CopyId>,
    /// So many copies sent.
    sent: usize,
    /// It asked whether the vendor may end.
    asks: bool,
}

/// Names a leadership, later ones greater. The order is total but for leaders that do not tell their node.
#[derive(Clone, Copy, Default)]
struct Leader {
    epoch: u16,
    term: u64,
    /// 0 if it did not tell.
    node: u64,
}

impl Leader {
    fn of(reply: &HeartbeatReply) -> Self {
        Self {
            epoch: reply.epoch.0,
            term: reply.term,
            node: reply.leader,
        }
    }

    /// Whether it surely led before `other` did.
    fn is_before(self, other: Self) -> bool {
        let both_told = self.node != 0 && other.node != 0;
        match (self.epoch, self.term).cmp(&(other.epoch, other.term)) {
            Ordering::Less => true,
            Ordering::Equal => both_told && self.node < other.node,
            Ordering::Greater => false,
        }
    }
}

#[derive(Default)]
struct Inner {
    /// Who gave the newest reply.
    newest: Leader,
    /// Copies to be erased, and whether somebody wants to have that signed.
    erase: BTreeMap<CopyId, bool>,
    close: BTreeSet<LeaseId>,
    outcomes: Vec<(u64, CommandOutcome)>,
    next: u64,
    heard: bool,
}

impl Outbox {
    /// Another life of the metadata begins. Its terms have nothing to do with those before, and what was ordered then may be
    /// about copies that it needs.
    pub(crate) fn forget_leader(&self) {
        let mut inner = lock(&self.inner);
        inner.newest = Leader::default();
        inner.erase.clear();
        inner.close.clear();
        inner.outcomes.clear();
    }
}

impl Agent {
    /// Registers, reports and obeys until `shutdown` turns true, then stops everything.
    ///
    /// # Errors
    /// When the metadata service will not have this agent, or belongs to another cluster.
    pub fn run(
        self: Arc<Self>,
        mut shutdown: watch::Receiver<bool>,
    ) -> BoxFuture<'static, Result<(), AgentError>> {
        Box::pin(async move {
            let registered = tokio::select! {
                biased;
                registered = self.register() => registered,
                _ = stopped(&mut shutdown) => Ok(()),
            };
            if registered.is_ok() && !*shutdown.borrow() {
                // In this order, always: a simulation is the same each time.
                tokio::select! {
                    biased;
                    () = self.report_forever() => {}
                    () = self.erase_forever() => {}
                    () = self.close_forever() => {}
                    () = Arc::clone(&self).scrub_forever() => {}
                    () = self.run_urgent_scrubs() => {}
                    () = self.report_lost_forever() => {}
                    () = self.watch_devices_forever() => {}
                    () = self.send_forever() => {}
                    () = self.answer_audits_forever() => {}
                    () = self.ask_for_relief_forever() => {}
                    () = self.compare_forever() => {}
                    _ = stopped(&mut shutdown) => {}
                }
            }
            let closed = self.shut().await;
            registered.and(closed)
        })
    }

    /// How long a response may take. The line can become slower meanwhile, so its allowance counts twice.
    fn answer_time(&self) -> Duration {
        ANSWER_TIME + 2 * self.metad.allowance()
    }

    async fn register(self: &Arc<Self>) -> Result<(), AgentError> {
        loop {
            let agent = Arc::clone(self);
            let devices = self.workers.blocking(move || agent.devices.reports()).await?;
            let request = RegisterRequest {
                public_key: self.public_key(),
                name: self.config.name.clone(),
                characteristics: self.config.characteristics(),
                devices,
            };
            match timeout(self.answer_time(), self.metad.register(request)).await {
                Ok(Ok(reply)) => {
                    let agent = Arc::clone(self);
                    self.workers
                        .blocking(move || lock(&agent.data_dir).bind(reply.cluster, reply.vendor))
                        .await??;
                    self.is_vendor(reply.cluster, reply.vendor);
                    tracing::info!(vendor = %reply.vendor, cluster = %reply.cluster, "registered");
                    return Ok(());
                }
                Ok(Err(MetadError::Refused(reason))) => return Err(AgentError::Metad(reason)),
                // These may be the metadata from before a restore, which only a heartbeat reveals.
                Ok(Err(MetadError::Removed(_))) if self.vendor().is_some() && self.life().founded > 0 => {
                    return Ok(());
                }
                Ok(Err(MetadError::Removed(vendor))) => {
                    let folders = self.config.folders();
                    return Err(AgentError::Removed { vendor, folders });
                }
                // It knows who it is; whether these metadata are to be obeyed turns out with the first report.
                Ok(Err(MetadError::Unknown(_))) if self.vendor().is_some() => return Ok(()),
                Ok(Err(MetadError::Unknown(vendor))) => {
                    return Err(AgentError::Metad(format!("{vendor} is not known")));
                }
                Ok(Err(MetadError::Unavailable(reason))) => {
                    tracing::warn!(reason, "cannot register yet");
                }
                Err(_) => tracing::warn!("registering was not answered in time"),
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn report_forever(self: &Arc<Self>) {
        let mut answered = true;
        loop {
            // It may have joined again, under another number.
            let Ok((_, vendor)) = self.identity() else { return };
            let begun = Instant::now();
            // Looking at devices may wait for their file systems.
            let agent = Arc::clone(self);
            let Ok((told, heartbeat)) = self.workers.blocking(move || agent.heartbeat(vendor)).await else {
                return;
            };
            let pause = match timeout(self.answer_time(), self.metad.heartbeat(heartbeat)).await {
                Ok(Ok(reply)) => {
                    answered = true;
                    self.standing.known();
                    let interval = Duration::from_millis(reply.interval_ms.clamp(10, 60_000));
                    if told.asks {
                        self.leaving.answered(reply.leave.clone());
                    }
                    match self.may_obey(&reply).await {
                        Ok(true) if self.obey(reply) => self.told(&told),
                        Ok(_) => {}
                        Err(error) => {
                            tracing::error!(%error, "cannot note whom to obey: nothing is done before")
                        }
                    }
                    interval
                }
                Ok(Err(MetadError::Removed(vendor))) => {
                    self.removal.report(vendor);
                    RETRY_PAUSE
                }
                Ok(Err(MetadError::Unknown(vendor))) => {
                    self.standing.unknown(vendor);
                    RETRY_PAUSE
                }
                Ok(Err(error)) => {
                    if std::mem::take(&mut answered) {
                        tracing::warn!(%error, "metadata service does not answer heartbeats");
                    }
                    RETRY_PAUSE
                }
                Err(_) => RETRY_PAUSE,
            };
            sleep(REPORT_PAUSE).await;
            // A report may be asked for while there is no answer, too; but not faster than retries.
            let asked = async {
                if !answered {
                    sleep(RETRY_PAUSE).await;
                }
                self.report.notified().await;
            };
            tokio::select! {
                biased;
                () = tokio::time::sleep_until(begun + pause) => {}
                () = asked => {}
            }
        }
    }

    /// The next report, and what of the agent's memory is in it.
    fn heartbeat(&self, vendor: ullage_model::ids::VendorId) -> (Told, Heartbeat) {
        let mut devices = self.devices.reports();
        self.show_room(&devices);
        let quarantined = self.quarantined(&mut devices);
        let damaged: Vec<DamagedCopy> = lock(&self.damaged)
            .iter()
            .map(|(copy, lost)| DamagedCopy {
                copy: *copy,
                lost: *lost,
            })
            .collect();
        let found: Vec<CopyId> = lock(&self.found).iter().take(COPIES_PER_BATCH).copied().collect();
        let sent = self.sending.outcomes();
        let asks = self.leaving.asks();
        let inner = lock(&self.outbox.inner);
        let told = Told {
            outcomes: inner.next,
            damaged: damaged.iter().map(|damaged| damaged.copy).collect(),
            found: found.clone(),
            sent: sent.len(),
            asks,
        };
        let outcomes = inner
            .outcomes
            .iter()
            .map(|(_, outcome)| outcome.clone())
            .collect();
        drop(inner);
        let in_flight_bytes = self.intake.in_use();
        (
            told,
            Heartbeat {
                vendor,
                devices,
                in_flight_bytes,
                outcomes,
                damaged,
                found,
                directory: self.services.revision(),
                sent,
                relief: lock(&self.relief).clone(),
                scrub: lock(&self.scrubbed).state(),
                release: env!("CARGO_PKG_VERSION").to_owned(),
                leaving: asks,
                quarantined,
                life: Some(self.life()),
                audits: Some(self.audits.answers()),
                disks: self.devices.disks(),
                scrubs: self.urgent_scrubs.report(self.config.urgent_scrub_rate),
                line: LineReport {
                    allowance_ms: u64::try_from(self.metad.allowance().as_millis()).unwrap_or(u64::MAX),
                    sending: self.sending.progress(),
                },
                traffic: self.traffic.report(),
            },
        )
    }

    fn show_room(&self, devices: &[DeviceReport]) {
        for report in devices {
            let device = report.device.0.to_string();
            let used = self.fat.live_bytes(report.device);
            self.metrics
                .room_bytes
                .with_label_values(&[&device, "used"])
                .set(used.cast_signed());
            self.metrics
                .room_bytes
                .with_label_values(&[&device, "free"])
                .set(report.free.cast_signed());
            if report.state != DeviceState::Healthy {
                tracing::debug!(device, state = ?report.state, "device does not take pieces");
            }
        }
    }

    fn told(&self, told: &Told) {
        lock(&self.outbox.inner)
            .outcomes
            .retain(|(number, _)| *number >= told.outcomes);
        let mut remembered = lock(&self.damaged);
        for copy in &told.damaged {
            remembered.remove(copy);
        }
        drop(remembered);
        let mut found = lock(&self.found);
        for copy in &told.found {
            found.remove(copy);
        }
        drop(found);
        self.sending.told(told.sent);
        self.outbox.work.notify_one();
    }

    /// Takes a reply in. Returns false if it is older than another one already heard: then it counts for
    /// nothing.
    fn obey(&self, reply: HeartbeatReply) -> bool {
        let mut inner = lock(&self.outbox.inner);
        let leader = Leader::of(&reply);
        if leader.is_before(inner.newest) {
            tracing::warn!(
                epoch = leader.epoch,
                term = leader.term,
                node = format!("{:016x}", leader.node),
                "words of an older leader are refused"
            );
            return false;
        }
        inner.newest = leader;
        self.time.learn(reply.cluster_time);
        self.findings.report(&reply.findings);
        self.grants.set_issuers(reply.issuers);
        self.services.set_revoked(reply.revoked);
        if let Some(directory) = reply.directory {
            self.peers.learn(&directory.vendors);
            self.metad.learn(&directory.metad);
            self.services.set_directory(directory);
        }
        self.peers.learn_gateways(reply.gateways.addresses);
        self.traffic.set_urgent(reply.urgent);
        self.sending.ordered(reply.send);
        self.audits.ordered(reply.audits);
        self.urgent_scrubs.ordered(reply.scrubs, reply.closed.mark);
        self.leases.learn(&ClosedState::from(reply.closed));
        self.leases.close(&reply.close);
        inner.close.extend(reply.close.into_iter().take(COPIES_PER_BATCH));
        let signed: BTreeSet<CopyId> = reply.receipts.into_iter().collect();
        let erase = reply.erase.into_iter().take(COPIES_PER_BATCH);
        inner
            .erase
            .extend(erase.map(|copy| (copy, signed.contains(&copy))));
        inner.heard = true;
        let (erase, close) = (inner.erase.len(), inner.close.len());
        self.metrics
            .erase_backlog
            .set(i64::try_from(erase).unwrap_or(i64::MAX));
        drop(inner);
        if erase > 0 {
            self.outbox.work.notify_one();
        }
        if close > 0 || !self.is_ready() {
            self.outbox.close_work.notify_one();
        }
        true
    }

    /// Has closed leases settled without waiting for the next time.
    pub(crate) fn settle_soon(&self) {
        self.outbox.close_work.notify_one();
    }

    async fn erase_forever(self: &Arc<Self>) {
        // The last reason why nothing was erased, so that each is logged once.
        let mut said = None;
        loop {
            let batch: Vec<CopyId> = {
                let inner = lock(&self.outbox.inner);
                if inner.outcomes.len() < OUTCOMES_MAX {
                    inner.erase.keys().take(COPIES_PER_BATCH).copied().collect()
                } else {
                    Vec::new()
                }
            };
            if batch.is_empty() {
                self.outbox.work.notified().await;
                continue;
            }
            let erased = async {
                self.erase(batch.clone()).await?;
                let mut wanted = batch.clone();
                {
                    let inner = lock(&self.outbox.inner);
                    wanted.retain(|copy| inner.erase.get(copy) == Some(&true));
                }
                let mut remaining = self.remaining(batch.clone()).await?;
                // Only wanted copies are wiped, so no receipt may name the others.
                remaining.extend(batch.iter().filter(|copy| !wanted.contains(copy)).copied());
                wanted.retain(|copy| !remaining.contains(copy));
                remaining.extend(self.wipe(wanted).await?);
                Ok::<_, AgentError>(remaining)
            };
            let remaining = match erased.await {
                Ok(remaining) => remaining,
                Err(error) => {
                    // The order stays; it is tried again, and repeated by the metadata service anyhow.
                    let error = error.to_string();
                    if said.as_ref() != Some(&error) {
                        tracing::warn!(error, "cannot erase copies yet");
                        said = Some(error);
                    }
                    sleep(RETRY_PAUSE).await;
                    continue;
                }
            };
            self.sign_erased(batch, &remaining);
        }
    }

    /// Tells that copies are erased. Those of which something is `remaining` are in no list that somebody wants: if one is wanted itself,
    /// it is told when it is ordered again and nothing is left.
    fn sign_erased(&self, batch: Vec<CopyId>, remaining: &BTreeSet<CopyId>) {
        let Ok((cluster, vendor)) = self.identity() else {
            return;
        };
        let mut inner = lock(&self.outbox.inner);
        let (mut gone, mut unwanted) = (Vec::new(), Vec::new());
        for copy in batch {
            let is_wanted = inner.erase.remove(&copy).unwrap_or_default();
            match remaining.contains(&copy) {
                false => gone.push(copy),
                true if !is_wanted => unwanted.push(copy),
                true => tracing::debug!(%copy, "erased, but not signed for while a device is away"),
            }
        }
        self.metrics
            .erase_backlog
            .set(i64::try_from(inner.erase.len()).unwrap_or(i64::MAX));
        for copies in [gone, unwanted].into_iter().filter(|copies| !copies.is_empty()) {
            let list = ErasedList {
                cluster,
                vendor,
                copies,
            };
            let signature = sign(&self.key, ERASED_CONTEXT, &codec::encode(&list));
            let copies = list.copies;
            push_outcome(&mut inner, CommandOutcome::Erased { copies, signature });
            self.report.notify_one();
        }
    }

    async fn close_forever(self: &Arc<Self>) {
        let mut was_of_devices = false;
        loop {
            let ordered: Vec<LeaseId> = {
                let inner = lock(&self.outbox.inner);
                if inner.heard {
                    inner.close.iter().copied().collect()
                } else {
                    Vec::new()
                }
            };
            let heard = lock(&self.outbox.inner).heard;
            if heard && let Err(error) = self.close_leases(&ordered).await {
                let is_of_devices = error.is_of_devices();
                if !(is_of_devices && was_of_devices) {
                    tracing::warn!(%error, "cannot settle closed leases yet");
                }
                was_of_devices = is_of_devices;
                sleep(if is_of_devices { DEVICE_PAUSE } else { RETRY_PAUSE }).await;
                continue;
            }
            was_of_devices = false;
            tokio::select! {
                biased;
                () = self.outbox.close_work.notified() => {}
                () = sleep(SETTLE_PERIOD) => {}
            }
        }
    }

    /// Persists what is closed, then settles the leases ordered closed and every other one known to be
    /// closed. When that has succeeded once, this agent's copies are reconciled and it may serve. It may serve
    /// as well when only devices keep it from that (they are full, failed or away): what is closed is known in
    /// memory, no chunk is taken under it, and no close is confirmed before it is persisted.
    async fn close_leases(self: &Arc<Self>, ordered: &[LeaseId]) -> Result<(), AgentError> {
        let settled = self.settle_known(!ordered.is_empty()).await;
        let serves = settled.as_ref().err().is_none_or(AgentError::is_of_devices);
        if serves && !self.stopping.load(Acquire) && !self.ready.swap(true, AcqRel) {
            tracing::info!(settled = settled.is_ok(), "ready");
        }
        settled?;
        let mut full = Ok(());
        for &lease in ordered {
            // Undecided copies keep the lease from being confirmed; the order comes again.
            let settled = match self.settle_lease(lease).await {
                Err(error) if error.is_full() => {
                    full = Err(error);
                    continue;
                }
                settled => settled?,
            };
            let mut inner = lock(&self.outbox.inner);
            inner.close.remove(&lease);
            if settled {
                push_outcome(&mut inner, CommandOutcome::LeaseClosed { lease });
            }
            drop(inner);
            self.report.notify_one();
        }
        full
    }

    /// Persists what is closed and settles every lease known to be closed. One that lacks room does not hold
    /// up the others.
    async fn settle_known(self: &Arc<Self>, any_ordered: bool) -> Result<(), AgentError> {
        let known: Vec<LeaseId> = self
            .fat
            .unsettled()
            .into_iter()
            .filter(|lease| self.leases.is_closed(*lease))
            .collect();
        if any_ordered || !known.is_empty() {
            self.persist_closed().await?;
        }
        let mut full = Ok(());
        for lease in known {
            match self.settle_lease(lease).await {
                Err(error) if error.is_full() => full = Err(error),
                settled => {
                    settled?;
                }
            }
        }
        full
    }
}

fn push_outcome(inner: &mut Inner, outcome: CommandOutcome) {
    if let CommandOutcome::LeaseClosed { .. } = outcome
        && inner.outcomes.iter().any(|(_, known)| *known == outcome)
    {
        return;
    }
    let number = inner.next;
    inner.next += 1;
    inner.outcomes.push((number, outcome));
}

async fn stopped(shutdown: &mut watch::Receiver<bool>) {
    // A sender that is gone wants the agent stopped, too.
    let _ = shutdown.wait_for(|stop| *stop).await;
}
