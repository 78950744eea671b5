//! A session is the gateway's replicated identity in the metadata service. Commands are submitted under its
//! sequence numbers, space is taken from its leases, and reads are registered with it. `session_keeper.rs`
//! opens, renews and maintains it.
//!
//! Sequence numbers ensure that a command is applied at most once. If a submission is known not to have been
//! applied, it is retried with backoff. If its response is lost, the gateway resolves the sequence: the
//! metadata service either returns the stored outcome or abandons the sequence for good, and the command is
//! then safe to submit under a new one. If the sequence cannot be resolved in time, the caller gets
//! `Error::OutcomeUnknown`.
//!
//! A lease request needs more care, because the access tokens are only in its response. If that response is
//! lost and the lease turns out to exist, the gateway returns the lease and requests another.
//!
//! Once a session has ended, it is never used again. The keeper opens a new one, and requests that still hold
//! the old one fail or register again.

pub mod importing;
pub mod origin;
mod reserve;
mod vendors;

use crate::cluster::agent_client::AgentClient;
use crate::cluster::class_verdicts::{ClassVerdictCache, ClassVerdicts};
use crate::cluster::flow::Flows;
use crate::cluster::key_uses::KeyUses;
use crate::cluster::leases::{LeasePool, Now, ReservationKey, ReservationPools};
use crate::cluster::metad_client::MetadClient;
use crate::cluster::paths::PathTable;
use crate::cluster::readers::{Reader, Readers};
use crate::cluster::sequences::{Sequence, Sequences};
use crate::cluster::transfers::TransferCounters;
use crate::environment::{Clock, Randomness};
use crate::error::Error;
use crate::kek::Kek;
use crate::limits::{
    ABANDONED_RETRIES, LEFTOVERS_MAX, METAD_BACKOFF, NO_SPACE_CACHE_TTL, OUTDATED_CHOICE_RETRIES,
    RESOLVE_TIMEOUT, SPACE_WAIT_TIMEOUT, SUBMIT_TIMEOUT,
};
use crate::metrics::Metrics;
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use ullage_model::cluster_time::{ClusterTime, MonotonicTime};
use ullage_model::command::SessionCommand;
use ullage_model::fat::class::{BUILT_IN, built_in};
use ullage_model::fat::cluster::STANDARD;
use ullage_model::fat::damage::DamagedCopy;
use ullage_model::fat::rows::{ClassRow, InlineRow, VendorState};
use ullage_model::fat::site::Site;
use ullage_model::fat::site::TrustRules;
use ullage_model::ids::{BlobId, ClusterId, Epoch, LeaseId, SessionId, VendorId};
use ullage_model::limits::LEASE_MS;
use ullage_model::namespace::rows::WrappedKey;
use ullage_model::query::Query;
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_model::traffic::TrafficReport;
use ullage_model::typed::Request;
use ullage_model::units::disk_space;
use ullage_protocol::frames::BlobKey;
use ullage_protocol::metad::{
    AllocateRequest, AllocateReservedRequest, MetadError, OpenSessionReply, ProvisionalFat, QueryReply,
    RenewSessionReply, ResolveRequest, SubmitReply, SubmitRequest, VendorInfo,
};
use ullage_protocol::restore::PREVIEW_REASON;
use ullage_transport::supervisor::Supervisor;

/// The gateway's snapshot of the cluster state. Each session renewal replaces it as a whole.
#[derive(Clone, Debug)]
pub struct ClusterView {
    /// The cluster time at which the snapshot was read.
    pub cluster_time: ClusterTime,
    /// When the snapshot was received, on the gateway's monotonic clock.
    pub received_at: MonotonicTime,
    /// When it was requested, on the same clock. It includes every change that was completed before then.
    pub requested_at: MonotonicTime,
    pub vendors: BTreeMap<VendorId, Arc<VendorInfo>>,
    /// The view has only the vendors in use: see [`Session::use_vendors`].
    pub is_partial: bool,
    /// All classes by name, defined or built in.
    pub classes: BTreeMap<String, Arc<ClassRow>>,
    /// The names in `classes` that have no definition, and follow `STANDARD`.
    pub undefined_classes: Vec<&'static str>,
    /// The cap and the budget for inline blobs.
    pub inline: InlineRow,
    /// The cluster's format level; 0 while it is not known.
    pub format_level: u32,
    /// See [`ClusterView::verdicts`].
    pub class_verdicts: ClassVerdictCache,
    /// The traffic of vendors whose owners have set limits.
    pub traffic: BTreeMap<VendorId, TrafficReport>,
    /// Placement rules that follow from limited trust in vendors.
    pub trust: TrustRules,
    /// The number of chunks that await conversion.
    pub unconverted: u64,
}

impl ClusterView {
    /// Builds the view from a renewal reply.
    #[must_use]
    pub fn of(mut reply: RenewSessionReply, requested_at: MonotonicTime, received_at: MonotonicTime) -> Self {
        let mut undefined_classes = Vec::new();
        if let Some(standard) = reply.classes.iter().find(|it| it.name == STANDARD).cloned() {
            for name in BUILT_IN {
                if reply.classes.iter().all(|it| it.name != name) {
                    reply.classes.push(built_in(name, &standard));
                    undefined_classes.push(name);
                }
            }
        }
        Self {
            undefined_classes,
            class_verdicts: ClassVerdictCache::new(reply.classes.iter().map(|class| class.name.clone())),
            cluster_time: reply.cluster_time,
            received_at,
            requested_at,
            vendors: reply
                .vendors
                .into_iter()
                .map(|it| (it.row.vendor, Arc::new(it)))
                .collect(),
            classes: reply
                .classes
                .into_iter()
                .map(|it| (it.name.clone(), Arc::new(it)))
                .collect(),
            inline: reply.inline,
            format_level: reply.format_level,
            traffic: reply.traffic.into_iter().collect(),
            trust: reply.trust,
            unconverted: reply.unconverted,
            is_partial: reply.is_partial,
        }
    }

    /// Returns a vendor's state according to the metadata service. Unknown vendors count as dead.
    #[must_use]
    pub fn state(&self, vendor: VendorId) -> VendorState {
        self.vendors
            .get(&vendor)
            .map_or(VendorState::Dead, |info| info.row.state)
    }

    /// Whether a vendor is known to be a disk of a node.
    #[must_use]
    pub fn is_disk(&self, vendor: VendorId) -> bool {
        let info = self.vendors.get(&vendor);
        info.is_some_and(|info| info.row.characteristics.disk().is_some())
    }

    /// Returns the verdict of the placement rule of `class` on each vendor.
    #[must_use]
    pub fn verdicts(&self, class: &ClassRow) -> Option<&ClassVerdicts> {
        self.class_verdicts.get(class, &self.vendors)
    }

    /// Returns the failure domains of `vendors`, skipping unknown ones.
    #[must_use]
    pub fn sites<'a>(&self, vendors: impl IntoIterator<Item = &'a VendorId>) -> Vec<Site<'_>> {
        let known = vendors.into_iter().filter_map(|vendor| self.vendors.get(vendor));
        known.map(|info| self.trust.site(&info.row)).collect()
    }

    #[must_use]
    pub fn states(&self) -> Vec<(VendorId, VendorState)> {
        self.vendors
            .iter()
            .map(|(&vendor, info)| (vendor, info.row.state))
            .collect()
    }
}

/// State that is shared by all sessions of one gateway.
#[derive(Debug)]
pub struct GatewayContext {
    pub metad: Arc<dyn MetadClient>,
    pub agents: Arc<dyn AgentClient>,
    pub clock: Arc<dyn Clock>,
    pub random: Arc<dyn Randomness>,
    pub kek: Kek,
    pub paths: PathTable,
    /// Measured rates and bytes in flight of the links to vendors.
    pub flows: Flows,
    /// Bytes transferred to and from vendors that have not been reported yet.
    pub transfers: TransferCounters,
    /// Recent uses of access keys.
    pub key_uses: KeyUses,
    pub metrics: Metrics,
    /// The metadata service opened its latest session for this gateway in a preview. It is set before the keeper uses that session.
    pub(crate) has_reached_preview: AtomicBool,
    /// Only for detached tasks. A task that it owned would keep this context alive, and never be aborted.
    pub(crate) supervisor: Supervisor,
}

/// Work that requests leave behind, which the keeper sends to the metadata service in the background.
#[derive(Debug, Default)]
pub struct DeferredWork {
    /// Building blobs that must be abandoned.
    pub blobs: BTreeSet<BlobId>,
    /// Copies that were found to be damaged or missing.
    pub damaged: BTreeMap<(VendorId, ullage_model::ids::CopyId), DamagedCopy>,
}

#[derive(Debug)]
pub struct Session {
    pub id: SessionId,
    pub cluster: ClusterId,
    pub epoch: Epoch,
    /// The session belongs to the preview of a restore. It only reads, and reports nothing to the metadata service or to vendors.
    pub is_preview: bool,
    /// The leases for general use.
    pub lease_pool: Arc<LeasePool>,
    /// The leases from reservations.
    pub reserved: ReservationPools,
    pub readers: Arc<Readers>,
    pub sequences: Arc<Sequences>,
    /// Wakes the keeper when work is due early.
    pub wake: Arc<Notify>,
    pub(crate) vendors_in_use: vendors::VendorsInUse,
    context: Arc<GatewayContext>,
    blobs: AtomicU64,
    ended: AtomicBool,
    /// A lease request may be waiting for deleted data to be erased. That happens only after a renewal has reported that
    /// no read needs the data.
    pub(super) awaits_space: AtomicBool,
    view: RwLock<Arc<ClusterView>>,
    deferred: Mutex<DeferredWork>,
}

impl Session {
    /// Creates a newly opened session with its first view of the cluster.
    #[must_use]
    pub fn new(
        context: Arc<GatewayContext>,
        opened: &OpenSessionReply,
        view: ClusterView,
        wake: Arc<Notify>,
    ) -> Self {
        Self {
            id: opened.session,
            cluster: opened.cluster,
            epoch: opened.epoch,
            is_preview: opened.is_preview,
            lease_pool: Arc::new(LeasePool::default()),
            reserved: ReservationPools::default(),
            readers: Arc::new(Readers::default()),
            sequences: Arc::new(Sequences::default()),
            wake,
            context,
            vendors_in_use: vendors::VendorsInUse::default(),
            blobs: AtomicU64::new(0),
            ended: AtomicBool::new(false),
            awaits_space: AtomicBool::new(false),
            view: RwLock::new(Arc::new(view)),
            deferred: Mutex::new(DeferredWork::default()),
        }
    }

    /// Returns the latest view of the cluster.
    #[must_use]
    pub fn view(&self) -> Arc<ClusterView> {
        Arc::clone(&self.view.read())
    }

    pub fn set_view(&self, view: ClusterView) {
        *self.view.write() = Arc::new(view);
    }

    /// Returns the local time and the extrapolated cluster time.
    #[must_use]
    pub fn now(&self) -> Now {
        let view = self.view();
        let local = self.context.clock.monotonic();
        let elapsed = local.since(view.received_at).as_millis();
        Now {
            local,
            cluster: view.cluster_time.plus(u64::try_from(elapsed).unwrap_or(u64::MAX)),
        }
    }

    /// Cluster time returns to the last checkpoint if an idle leader crashes. Until the next renewal, a new lease with this
    /// `deadline` would then seem to have expired.
    fn rewind_clock(&self, deadline: ClusterTime) {
        let ahead_ms = self.now().cluster.plus(LEASE_MS).since(deadline);
        if ahead_ms > LEASE_MS / 2 {
            let mut view = self.view.write();
            let time = &mut Arc::make_mut(&mut view).cluster_time;
            time.0 = time.0.saturating_sub(ahead_ms);
        }
    }

    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.ended.load(Ordering::Acquire)
    }

    /// Records that the metadata service has ended the session, and wakes the keeper to open a new one.
    pub fn mark_ended(&self) {
        if !self.ended.swap(true, Ordering::AcqRel) {
            tracing::warn!(session = %self.id, "the metadata service has ended the gateway's session; opening a new one");
        }
        self.wake.notify_one();
    }

    /// Allocates a blob id and a data key. Returns the key in usable and in wrapped form.
    #[must_use]
    pub fn new_blob(&self) -> (BlobKey, WrappedKey) {
        let blob = BlobId {
            session: self.id,
            counter: self.blobs.fetch_add(1, Ordering::Relaxed),
        };
        let key = crate::kek::generate_key(&*self.context.random);
        let wrapped = self.context.kek.wrap_data_key(blob, &key, &*self.context.random);
        (BlobKey::new(blob, &key), wrapped)
    }

    /// Registers a read. Must be called before the location of the bytes is queried.
    #[must_use]
    pub fn register_read(&self) -> Reader {
        self.readers.register(self.context.clock.monotonic())
    }

    /// Like [`Self::query`], but returns the query's own response type.
    pub async fn read<Q: Request<Query>>(&self, query: Q) -> Result<Q::Response, Error> {
        Ok(Q::extract(self.query(query.into_message()).await?.response)?)
    }

    /// Like [`Self::submit`], but returns the command's own response type.
    pub async fn execute<C: Request<SessionCommand>>(&self, command: C) -> Result<C::Response, Error> {
        Ok(C::extract(self.submit(command.into_message()).await?)?)
    }

    /// Queries the replicated state, retrying transient failures.
    ///
    /// # Errors
    /// If the metadata service does not respond, or has become a preview since this session was opened.
    pub async fn query(&self, query: Query) -> Result<QueryReply, Error> {
        let _wait = crate::request_times::wait_for_metadata();
        let mut backoff = RetryBackoff::new(&*self.context.clock, SUBMIT_TIMEOUT);
        loop {
            match self.context.metad.query(query.clone()).await {
                // The request was admitted under the original store's session, so its caller may be any user.
                Ok(_) if !self.is_preview && self.context.has_reached_preview.load(Ordering::Acquire) => {
                    return Err(Error::Unavailable(PREVIEW_REASON.to_owned()));
                }
                Ok(reply) => {
                    self.readers.observe(reply.index);
                    return Ok(reply);
                }
                // Queries have no side effects, so it is safe to retry one whose response was lost.
                Err(MetadError::Unknown(reason)) => backoff.wait(MetadError::Unavailable(reason)).await?,
                Err(error @ (MetadError::Unavailable(_) | MetadError::Overloaded)) => {
                    backoff.wait(error).await?;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Submits `command` so that it is applied at most once, and returns its outcome.
    ///
    /// # Errors
    /// A rejection, or `OutcomeUnknown` if the outcome could not be determined in time. After any other
    /// error, the command has definitely not been applied.
    pub async fn submit(&self, command: SessionCommand) -> Result<Reply, Error> {
        if self.is_preview {
            return Err(Error::Unavailable(PREVIEW_REASON.to_owned()));
        }
        let _wait = crate::request_times::wait_for_metadata();
        let command = origin::attach(importing::attach(command), &*self.context.clock);
        let began = self.context.clock.monotonic();
        for _ in 0..ABANDONED_RETRIES {
            let sequence = self.sequences.take(&self.wake).await;
            match self.submit_once(&command, &sequence).await? {
                // The command was definitely not applied. Submit it again under the next sequence, unless the
                // time is up.
                Reply::Abandoned | Reply::Refused(Rejection::SequenceAbandoned(_)) => {
                    let elapsed = self.context.clock.monotonic().since(began);
                    if elapsed > SUBMIT_TIMEOUT + RESOLVE_TIMEOUT {
                        break;
                    }
                }
                Reply::Refused(Rejection::WindowFull) => {
                    self.wake.notify_one();
                    tokio::time::sleep(METAD_BACKOFF.max).await;
                }
                Reply::Refused(rejection) => return Err(self.rejection_to_error(rejection)),
                reply => return Ok(reply),
            }
        }
        Err(Error::Unavailable(
            "the command was abandoned on every attempt and has not been applied".to_owned(),
        ))
    }

    async fn submit_once(&self, command: &SessionCommand, sequence: &Sequence) -> Result<Reply, Error> {
        let mut backoff = RetryBackoff::new(&*self.context.clock, SUBMIT_TIMEOUT);
        loop {
            let request = SubmitRequest {
                session: self.id,
                sequence: sequence.number,
                command: command.clone(),
            };
            match self.context.metad.submit(request).await {
                Ok(SubmitReply { index, reply, .. }) => {
                    self.readers.observe(index);
                    return Ok(reply);
                }
                Err(MetadError::Unknown(reason)) => return self.resolve(sequence, reason).await,
                Err(MetadError::Refused(rejection)) => return Ok(Reply::Refused(rejection)),
                Err(error) => backoff.wait(error).await?,
            }
        }
    }

    /// Requests the outcome of a sequence, and retries until there is a response or the timeout expires.
    async fn resolve(&self, sequence: &Sequence, reason: String) -> Result<Reply, Error> {
        self.context.metrics.outcomes_resolved.inc();
        let mut backoff = RetryBackoff::new(&*self.context.clock, RESOLVE_TIMEOUT);
        loop {
            let request = ResolveRequest {
                session: self.id,
                sequence: sequence.number,
            };
            match self.context.metad.resolve(request).await {
                Ok(SubmitReply { index, reply, .. }) => {
                    self.readers.observe(index);
                    return match reply {
                        // The outcome cannot be determined once the session or the sequence has been
                        // forgotten.
                        Reply::Refused(Rejection::SessionGone | Rejection::SequenceForgotten(_)) => {
                            self.mark_ended();
                            Err(Error::OutcomeUnknown(reason))
                        }
                        reply => Ok(reply),
                    };
                }
                Err(MetadError::Refused(Rejection::SessionGone | Rejection::SequenceForgotten(_))) => {
                    self.mark_ended();
                    return Err(Error::OutcomeUnknown(reason));
                }
                Err(error) => {
                    if backoff.wait(error).await.is_err() {
                        return Err(Error::OutcomeUnknown(reason));
                    }
                }
            }
        }
    }

    fn rejection_to_error(&self, rejection: Rejection) -> Error {
        if rejection == Rejection::SessionGone {
            self.mark_ended();
        }
        rejection.into()
    }

    /// Queues a building blob to be abandoned. The keeper submits the command.
    pub fn abandon(&self, blob: BlobId) {
        let mut deferred = self.deferred.lock();
        if deferred.blobs.len() < LEFTOVERS_MAX {
            deferred.blobs.insert(blob);
        } else {
            // A blob that is not queued is abandoned when the session ends.
            tracing::warn!(%blob, "the queue of blobs to abandon is full; this blob will be cleaned up when the session ends");
        }
        drop(deferred);
        self.wake.notify_one();
    }

    /// Queues a damaged or missing (`lost`) copy for the keeper to report.
    pub fn report_damaged(&self, vendor: VendorId, copy: DamagedCopy) {
        let mut deferred = self.deferred.lock();
        if deferred.damaged.len() < LEFTOVERS_MAX {
            deferred.damaged.insert((vendor, copy.copy), copy);
        }
        drop(deferred);
        self.wake.notify_one();
    }

    #[must_use]
    pub fn take_deferred_work(&self) -> DeferredWork {
        std::mem::take(&mut *self.deferred.lock())
    }

    /// Returns all lease pools, with the general pool first.
    #[must_use]
    pub fn lease_pools(&self) -> Vec<Arc<LeasePool>> {
        let mut all = self.reserved.all();
        all.insert(0, Arc::clone(&self.lease_pool));
        all
    }

    /// Returns the vendors that have `space` bytes left in `lease_pool` for `class` and meet its latency
    /// constraint, with their unused bytes.
    #[must_use]
    pub fn vendors_with_space(
        &self,
        lease_pool: &LeasePool,
        class: &ClassRow,
        space: u64,
    ) -> Vec<(VendorId, u64)> {
        let distant = self.context.paths.too_far(class);
        let mut vendors = lease_pool.vendors(class, space, self.now());
        vendors.retain(|(vendor, _)| distant.iter().all(|(distant, _)| distant != vendor));
        vendors
    }

    /// Requests a lease of `class` for `lease_pool` in the background, unless a request is already in
    /// progress.
    pub fn request_lease(self: &Arc<Self>, lease_pool: &Arc<LeasePool>, class: &Arc<ClassRow>) {
        let Some(bytes) = lease_pool.begin_request(&class.name, self.now()) else {
            return;
        };
        let session = Arc::clone(self);
        let (lease_pool, class) = (Arc::clone(lease_pool), Arc::clone(class));
        let request = Box::pin(async move {
            let result = session.allocate(&lease_pool, &class, bytes).await;
            let outcome = if result.is_ok() { "granted" } else { "refused" };
            session.context.metrics.leases.with_label_values(&[outcome]).inc();
            let result = result.map_err(|error| (NO_SPACE_CACHE_TTL, error));
            lease_pool.finish_request(&class.name, session.now(), result);
        });
        self.context.supervisor.spawn_detached("lease request", request);
    }

    async fn allocate(
        &self,
        lease_pool: &LeasePool,
        class: &ClassRow,
        bytes: u64,
    ) -> Result<ProvisionalFat, Error> {
        let reserved = lease_pool.reserved();
        match self.allocate_once(reserved, class, bytes).await {
            Err(Error::NoSpace(_)) if reserved.is_none() => {}
            other => return other,
        }
        // The space that this gateway holds unused for other classes may be exactly what is missing.
        self.wake.notify_one();
        for (lease, rows) in self.lease_pool.release_other_classes(&class.name) {
            if let Err(error) = self.submit(SessionCommand::ShrinkLease { lease, rows }).await {
                tracing::debug!(%lease, %error, "cannot shrink a lease of another class to free space");
            }
        }
        self.allocate_once(None, class, bytes).await
    }

    async fn allocate_once(
        &self,
        reserved: Option<ReservationKey>,
        class: &ClassRow,
        bytes: u64,
    ) -> Result<ProvisionalFat, Error> {
        let min_bytes = disk_space(class.chunk_bytes, class.pieces);
        let distant = self.context.paths.too_far(class);
        let mut backoff = RetryBackoff::new(&*self.context.clock, SPACE_WAIT_TIMEOUT);
        let mut outdated = 0;
        loop {
            let sequence = self.sequences.take(&self.wake).await;
            let request = AllocateRequest {
                session: self.id,
                sequence: sequence.number,
                class: class.name.clone(),
                bytes: bytes.max(min_bytes),
                min_bytes,
                avoid: distant.iter().map(|(vendor, _)| *vendor).collect(),
            };
            let response = match reserved {
                Some((reservation, user)) => self.context.metad.allocate_reserved(AllocateReservedRequest {
                    space: request,
                    reservation,
                    user,
                }),
                None => self.context.metad.allocate(request),
            };
            match response.await {
                Ok(fat) => {
                    self.rewind_clock(fat.deadline);
                    // Writes treat unknown vendors as offline. If this fails, the keeper returns the lease.
                    let vendors: Vec<VendorId> = fat.rows.iter().map(|row| row.vendor).collect();
                    return self.use_vendors(&vendors).await.map(|_| fat);
                }
                Err(MetadError::Refused(rejection))
                    if is_outdated_choice(&rejection) && outdated < OUTDATED_CHOICE_RETRIES =>
                {
                    outdated += 1;
                }
                Err(MetadError::Refused(rejection)) => return Err(self.rejection_to_error(rejection)),
                Err(MetadError::Unknown(reason)) => {
                    // The lease may exist, but its access tokens were lost with the response.
                    if let Reply::Lease { lease, .. } = self.resolve(&sequence, reason).await? {
                        self.return_lease(lease).await?;
                    }
                    let reason = "no response to a lease request".to_owned();
                    backoff.wait(MetadError::Unavailable(reason)).await?;
                }
                Err(error @ (MetadError::Unavailable(_) | MetadError::Overloaded)) => {
                    if matches!(error, MetadError::Unavailable(_)) {
                        self.awaits_space.store(true, Ordering::Relaxed);
                        self.wake.notify_one();
                    }
                    backoff.wait(error).await?;
                }
                Err(MetadError::NoSpace(shortage)) => {
                    return Err(Error::NoSpace(note_distant_vendors(shortage, &distant, class)));
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Returns a lease to the metadata service. Succeeds if the lease is already closed.
    ///
    /// # Errors
    /// If the metadata service does not respond.
    pub async fn return_lease(&self, lease: LeaseId) -> Result<(), Error> {
        match self.submit(SessionCommand::ReturnLease { lease }).await {
            Ok(_) | Err(Error::Rejected(Rejection::LeaseClosed(_))) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

/// Whether a request for space was rejected because a vendor or the class changed between the leader's choice
/// and its command. The leader chooses only what the rules allow, so these rejections have no other cause. A
/// retry under a new sequence makes it choose again.
fn is_outdated_choice(rejection: &Rejection) -> bool {
    matches!(
        rejection.clone().rendered(),
        Rejection::Placement(_) | Rejection::NoSpace { .. }
    )
}

/// Extends the `reason` why `class` has no space with the number of vendors that were excluded as too
/// distant.
fn note_distant_vendors(reason: String, distant: &[(VendorId, u64)], class: &ClassRow) -> String {
    match (distant.len(), class.bounds.max_latency_ms) {
        (0, _) | (_, None) => reason,
        (distant, Some(max_ms)) => {
            format!("{reason}; {distant} vendors are farther from this gateway than {max_ms} ms")
        }
    }
}

/// Exponential backoff with a deadline.
#[derive(Debug)]
pub struct RetryBackoff<'a> {
    clock: &'a dyn Clock,
    deadline: MonotonicTime,
    delay: Duration,
}

impl<'a> RetryBackoff<'a> {
    /// Creates a backoff whose deadline is `timeout` from now.
    #[must_use]
    pub fn new(clock: &'a dyn Clock, timeout: Duration) -> Self {
        Self {
            clock,
            deadline: clock.monotonic() + timeout,
            delay: METAD_BACKOFF.first,
        }
    }

    /// Waits before the next attempt.
    ///
    /// # Errors
    /// Returns `error` if the next attempt would be after the deadline.
    pub async fn wait(&mut self, error: MetadError) -> Result<(), Error> {
        if self.clock.monotonic() + self.delay > self.deadline {
            return Err(error.into());
        }
        tokio::time::sleep(self.delay).await;
        self.delay = METAD_BACKOFF.after(self.delay);
        Ok(())
    }
}
