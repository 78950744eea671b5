//! Keeps the gateway's session alive. The keeper opens the session, renews it, and opens a new one if it has
//! ended.
//!
//! It runs three loops. The renewal loop renews the session periodically, or early when the sequence window
//! fills up. Each renewal acknowledges outcomes, reports the oldest read in progress, and fetches a new view
//! of the cluster. The maintenance loop requests, renews and returns leases, and sends deferred work and
//! usage reports. The third loop polls for recalled leases (`recalls.rs`).
//!
//! Requests can also trigger a renewal, for example when they name an unknown class. Only one renewal runs at
//! a time. A waiting request skips its own renewal if an earlier one has provided what it needs. It also
//! shares the failure of an attempt that began while it was waiting, so that waits do not add up during an
//! outage. If the view is at least as old as the session's TTL, the process or the metadata service was
//! stalled, and the session is renewed before it is used.
//!
//! A renewal also reconciles leases. Closing leases are dropped and recalled ones are shrunk. A lease that
//! the gateway does not know is returned, but only once the response that would have delivered it must have
//! been lost.

use crate::cluster::agent_client::VendorLookup;
use crate::cluster::kek_rotation;
use crate::cluster::leases::{LeaseAction, LeasePool};
use crate::cluster::recalls;
use crate::cluster::session::{ClusterView, GatewayContext, Session};
use crate::error::Error;
use crate::limits::{
    METAD_ALLOCATE_TIMEOUT, METAD_BACKOFF, PREVIEW_RENEW_INTERVAL, RECALL_POLL_INTERVAL,
    SESSION_MAINTENANCE_INTERVAL, SESSION_MAY_EXPIRE_AFTER, SESSION_RENEW_INTERVAL,
    SESSION_RENEW_OVERDUE_AFTER, SETTINGS_CACHE_TTL, VIEW_REFRESH_INTERVAL_MIN,
};
use futures::future::BoxFuture;
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;
use ullage_files::limits::SPIN_UP_TIMEOUT;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::codec::OLDEST_SERVED_LEVEL;
use ullage_model::command::SessionCommand;
use ullage_model::fat::rows::LeaseState;
use ullage_model::ids::{ClusterId, LeaseId, VendorId};
use ullage_model::limits::{COPIES_PER_BATCH, LEASE_MS};
use ullage_model::rejection::Rejection;
use ullage_model::typed::session_command;
use ullage_protocol::metad::{
    MetadError, RenewSessionReply, RenewSessionRequest, ReportDamagedRequest, VendorSelection,
};
use ullage_transport::ticks::Ticks;

/// Holds the current session and runs its background tasks.
#[derive(Debug)]
pub struct SessionKeeper {
    context: Arc<GatewayContext>,
    pub(crate) gateway: String,
    current: RwLock<Arc<Session>>,
    /// The cluster of the ended sessions. A preview does not count, because its successor may come from another cluster's backup.
    cluster: OnceLock<ClusterId>,
    wake_renewal: Arc<Notify>,
    wake_maintenance: Notify,
    ticks: Ticks,
    renewing: tokio::sync::Mutex<()>,
    /// The start time and the error of the last failed attempt to renew or reopen the session.
    last_failure: Mutex<Option<(MonotonicTime, Error)>>,
    /// Leases that the last renewal listed but this gateway does not hold, each with the time when it was
    /// first listed.
    unknown_leases: Mutex<BTreeMap<LeaseId, MonotonicTime>>,
}

impl SessionKeeper {
    /// Opens the first session.
    ///
    /// # Errors
    /// `Error::Rejected` if the cluster's data was encrypted under a different key, or an error if the
    /// metadata service does not respond.
    pub async fn open(context: Arc<GatewayContext>, gateway: String) -> Result<Arc<Self>, Error> {
        let wake = Arc::new(Notify::new());
        let session = open_session(&context, &gateway, &wake, None).await?;
        let keeper = Arc::new(Self {
            context,
            gateway,
            current: RwLock::new(session),
            cluster: OnceLock::new(),
            wake_renewal: wake,
            wake_maintenance: Notify::new(),
            ticks: Ticks::start(),
            renewing: tokio::sync::Mutex::new(()),
            last_failure: Mutex::default(),
            unknown_leases: Mutex::default(),
        });
        let weak = Arc::downgrade(&keeper);
        keeper
            .context
            .agents
            .set_lookup(VendorLookup(Box::new(move |vendor| {
                let session = weak.upgrade().map(|keeper| keeper.session());
                Box::pin(async move {
                    session
                        .ok_or(Error::SessionLost)?
                        .use_vendors(&[vendor])
                        .await
                        .map(drop)
                })
            })));
        Ok(keeper)
    }

    /// Returns the current session, which may have ended.
    #[must_use]
    pub fn session(&self) -> Arc<Session> {
        Arc::clone(&self.current.read())
    }

    /// Returns whether the current session belongs to the preview of a restore.
    #[must_use]
    pub fn is_preview(&self) -> bool {
        self.current.read().is_preview
    }

    /// Returns the current session, or opens a new one if it has ended. A session that has not been renewed
    /// within its TTL is renewed first.
    ///
    /// # Errors
    /// If no session can be opened.
    pub async fn live_session(&self) -> Result<Arc<Session>, Error> {
        if self.session().has_ended() {
            self.reopen().await?;
            return Ok(self.session());
        }
        while self.view_age() >= SESSION_MAY_EXPIRE_AFTER {
            // This process or the metadata service was stalled, so the session has probably expired without
            // notice.
            let renewal = self.renew_unless(&|keeper| keeper.view_age() < SESSION_MAY_EXPIRE_AFTER);
            match renewal.await {
                // Renewals time out while a commit waits for a mirror's disk to spin up.
                Err(Error::OutcomeUnknown(_))
                    if self.view_age() < SESSION_RENEW_INTERVAL + SPIN_UP_TIMEOUT =>
                {
                    tokio::time::sleep(METAD_BACKOFF.max).await;
                }
                result => return result.map(|()| self.session()),
            }
        }
        Ok(self.session())
    }

    /// Returns whether the session is being renewed on time. A quorum confirms every renewal.
    #[must_use]
    pub fn reaches_quorum(&self) -> bool {
        self.view_age() < SESSION_RENEW_INTERVAL + SESSION_RENEW_OVERDUE_AFTER
    }

    /// Runs the renewal, maintenance, recall and confirmation loops until dropped.
    pub async fn run(self: Arc<Self>) {
        let confirmations = &self.context.transfers.confirmations;
        tokio::join!(
            self.run_renewal(),
            confirmations.run(&*self.context.agents, || self.session().id),
            self.run_maintenance(),
            self.run_recall_polls()
        );
    }

    /// Renews the session and applies the cluster state in the reply.
    ///
    /// # Errors
    /// If the metadata service does not respond, or the session has ended and no new one can be opened.
    pub async fn renew(&self) -> Result<(), Error> {
        self.renew_unless(&|_| false).await
    }

    fn renew_unless<'a>(
        &'a self,
        is_done: &'a (dyn Fn(&Self) -> bool + Sync),
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let _wait = crate::request_times::wait_for_metadata();
            let called_at = self.context.clock.monotonic();
            let guard = self.renewing.lock().await;
            if is_done(self) {
                return Ok(());
            }
            let now = self.context.clock.monotonic();
            self.check_failure_since(called_at)?;
            let session = self.session();
            let updating = session.vendors_in_use.updating.lock().await;
            let acknowledged_below = session.sequences.acknowledged_below();
            let request = RenewSessionRequest {
                session: session.id,
                acknowledged_below,
                observed_index: session.readers.observed_index(now),
                vendors: session.vendors_in_use.selection(now),
            };
            match self.context.metad.renew_session(request).await {
                Ok(reply) => {
                    session.readers.observe(reply.index);
                    session.sequences.record_acknowledged(acknowledged_below);
                    self.apply_renewal(&session, reply, now);
                    Ok(())
                }
                Err(MetadError::Refused(Rejection::SessionGone)) => {
                    session.mark_ended();
                    drop((updating, guard));
                    self.reopen().await
                }
                Err(error) => Err(self.record_failure(now, error.into())),
            }
        })
    }

    /// Shares the failure of an attempt with the callers that were already waiting when it began. If each of
    /// them made its own attempt in turn, waits would grow longer and longer while the metadata service is
    /// unavailable.
    ///
    /// # Errors
    /// The error of a failed attempt that began after `called_at`.
    fn check_failure_since(&self, called_at: MonotonicTime) -> Result<(), Error> {
        let last_failure = self.last_failure.lock();
        match &*last_failure {
            Some((began, error)) if *began > called_at => Err(error.clone()),
            _ => Ok(()),
        }
    }

    /// Records that the attempt that began at `began` failed with `error`.
    fn record_failure(&self, began: MonotonicTime, error: Error) -> Error {
        let mut last_failure = self.last_failure.lock();
        *last_failure = Some((began, error.clone()));
        error
    }

    /// Refreshes the view because it may lack something that a request needs. Afterwards the
    /// view includes every change that was completed before this call. Concurrent callers share one renewal,
    /// which happens no sooner than [`VIEW_REFRESH_INTERVAL_MIN`] after the previous one.
    ///
    /// # Errors
    /// As [`SessionKeeper::renew`].
    pub async fn refresh(&self) -> Result<(), Error> {
        let called_at = self.context.clock.monotonic();
        tokio::time::sleep(VIEW_REFRESH_INTERVAL_MIN.saturating_sub(self.view_age())).await;
        self.renew_unless(&|keeper| keeper.session().view().requested_at > called_at)
            .await
    }

    /// Renews the session unless all of `vendors` are in the view, and returns whether any was missing. The
    /// ids come from the metadata service, so it knows these vendors, and the renewal is needed however
    /// recent the view is.
    ///
    /// # Errors
    /// As [`SessionKeeper::renew`].
    pub async fn ensure_vendors_known(&self, vendors: &[VendorId]) -> Result<bool, Error> {
        let session = self.session();
        if session.view().is_partial {
            return session.use_vendors(vendors).await;
        }
        let knows_all = |keeper: &Self| {
            let view = keeper.session().view();
            vendors.iter().all(|vendor| view.vendors.contains_key(vendor))
        };
        if knows_all(self) {
            return Ok(false);
        }
        self.renew_unless(&knows_all).await?;
        // The cluster may have just become large.
        self.session().use_vendors(vendors).await?;
        Ok(true)
    }

    /// Ends the session cleanly, which also returns its leases.
    ///
    /// # Errors
    /// If the metadata service does not respond.
    pub async fn close(&self) -> Result<(), Error> {
        let session = self.session();
        for lease_pool in session.lease_pools() {
            let _ = lease_pool.retire_all();
        }
        if !session.is_preview {
            let confirmations = &self.context.transfers.confirmations;
            futures::future::join3(
                confirmations.send_at_shutdown(&*self.context.agents),
                self.context.transfers.report_at_shutdown(&session),
                self.context.key_uses.report_at_shutdown(&session),
            )
            .await;
        }
        self.context
            .metad
            .end_session(session.id)
            .await
            .map_err(Error::from)
    }

    fn reopen(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let called_at = self.context.clock.monotonic();
            let _guard = self.renewing.lock().await;
            let previous = self.session();
            if !previous.has_ended() {
                return Ok(());
            }
            if !previous.is_preview {
                self.cluster.get_or_init(|| previous.cluster);
            }
            let now = self.context.clock.monotonic();
            self.check_failure_since(called_at)?;
            let opened = open_session(
                &self.context,
                &self.gateway,
                &self.wake_renewal,
                self.cluster.get().copied(),
            )
            .await;
            let session = opened.map_err(|error| self.record_failure(now, error))?;
            if previous.is_preview {
                // The new session may have another history. The preview's cached rows must expire before they could authorize a request.
                tokio::time::sleep(SETTINGS_CACHE_TTL).await;
                self.context.paths.retain_vendors(|_| false);
            }
            *self.current.write() = session;
            Ok(())
        })
    }

    fn apply_renewal(&self, session: &Arc<Session>, reply: RenewSessionReply, requested_at: MonotonicTime) {
        let all = session.lease_pools();
        let held_leases: BTreeSet<LeaseId> =
            all.iter().flat_map(|lease_pool| lease_pool.lease_ids()).collect();
        let mut unknown_leases = Vec::new();
        for row in &reply.leases {
            let is_held = held_leases.contains(&row.lease);
            if row.state == LeaseState::Closing {
                all.iter().for_each(|lease_pool| lease_pool.closed(row.lease));
            } else if !is_held {
                unknown_leases.push(row.lease);
            } else if row.recalled {
                recalls::shrink(session, row.lease);
            }
        }
        update_vendors(&self.context, &reply);
        session.set_view(ClusterView::of(
            reply,
            requested_at,
            self.context.clock.monotonic(),
        ));
        for lease in self.orphaned(unknown_leases) {
            let session = Arc::clone(session);
            tokio::spawn(async move {
                if let Err(error) = session.return_lease(lease).await {
                    tracing::warn!(%lease, %error, "cannot return a lease whose access tokens were lost");
                }
            });
        }
    }

    /// Returns those of `unknown_leases` that have been listed for longer than a lease request can take,
    /// which means that their response was lost. Being listed twice is not enough, because renewals can
    /// follow each other quickly.
    fn orphaned(&self, unknown_leases: Vec<LeaseId>) -> Vec<LeaseId> {
        let now = self.context.clock.monotonic();
        let mut first_listed = self.unknown_leases.lock();
        let since = |lease: LeaseId| (lease, first_listed.get(&lease).copied().unwrap_or(now));
        let listed: BTreeMap<LeaseId, MonotonicTime> = unknown_leases.into_iter().map(since).collect();
        let (orphaned, remaining) = listed
            .into_iter()
            .partition(|(_, since)| now.since(*since) >= METAD_ALLOCATE_TIMEOUT);
        *first_listed = remaining;
        let orphaned: BTreeMap<LeaseId, MonotonicTime> = orphaned;
        orphaned.into_keys().collect()
    }

    async fn run_renewal(&self) {
        let mut due = self.renew_interval();
        loop {
            let _ = tokio::time::timeout(due, self.wake_renewal.notified()).await;
            self.wake_maintenance.notify_one();
            due = match self.renew_if_due().await {
                Ok(()) => self
                    .renew_interval()
                    .saturating_sub(self.view_age())
                    .max(METAD_BACKOFF.first),
                Err(error) => {
                    tracing::warn!(%error, "cannot renew the session with the metadata service; will retry");
                    METAD_BACKOFF.max
                }
            };
        }
    }

    /// A wake-up may be meant only for the maintenance loop. A renewal is due if the interval has passed, too
    /// many outcomes are unacknowledged, a write waits for space, or the session has ended.
    async fn renew_if_due(&self) -> Result<(), Error> {
        let session = self.session();
        if session.has_ended() {
            return self.reopen().await;
        }
        if self.view_age() + Duration::from_millis(1) >= self.renew_interval()
            || session.sequences.should_renew_early()
            || self.view_age() >= VIEW_REFRESH_INTERVAL_MIN
                && session.awaits_space.swap(false, Ordering::Relaxed)
        {
            return self.renew().await;
        }
        Ok(())
    }

    fn renew_interval(&self) -> Duration {
        match self.is_preview() {
            true => PREVIEW_RENEW_INTERVAL,
            false => SESSION_RENEW_INTERVAL,
        }
    }

    /// Returns the next multiple of `interval` since the start. Periodic tasks that wait for it share one wake-up of the process.
    pub(crate) fn next_tick(&self, interval: Duration) -> Instant {
        self.ticks.next_multiple(interval)
    }

    fn view_age(&self) -> Duration {
        self.context
            .clock
            .monotonic()
            .since(self.session().view().received_at)
    }

    async fn run_recall_polls(&self) {
        loop {
            let has_leases = self
                .session()
                .lease_pools()
                .iter()
                .any(|pool| pool.totals().0 > 0);
            let interval = if has_leases {
                RECALL_POLL_INTERVAL
            } else {
                SESSION_MAINTENANCE_INTERVAL
            };
            tokio::time::sleep_until(self.next_tick(interval)).await;
            if let Err(error) = recalls::poll(&self.context, &self.session()).await {
                // The renewal loop reports an outage, and replaces a session that has ended.
                tracing::debug!(%error, "cannot poll for recalled leases");
            }
        }
    }

    async fn run_maintenance(&self) {
        loop {
            let due = self.next_tick(SESSION_MAINTENANCE_INTERVAL);
            let _ = tokio::time::timeout_at(due, self.wake_maintenance.notified()).await;
            let session = self.session();
            if !session.is_preview {
                self.maintain_leases(&session).await;
                self.flush_deferred_work(&session).await;
                let now = self.context.clock.monotonic();
                self.context.transfers.report_if_due(&session, now).await;
                let wall = self.context.clock.wall();
                self.context.key_uses.report_if_due(&session, now, wall).await;
            }
            self.update_metrics(&session);
        }
    }

    async fn maintain_leases(&self, session: &Arc<Session>) {
        session.reserved.forget_unused(session.now());
        for lease_pool in session.lease_pools() {
            maintain_pool(session, &lease_pool).await;
        }
    }

    async fn flush_deferred_work(&self, session: &Arc<Session>) {
        let mut deferred = session.take_deferred_work();
        while let Some(blob) = deferred.blobs.pop_first() {
            match session.submit(SessionCommand::AbandonBlob { blob }).await {
                Ok(_) => self.context.metrics.blobs_abandoned.inc(),
                // The blob was finalized after all, or has already been abandoned.
                Err(Error::Rejected(_)) => {}
                // Ending the session abandons its blobs.
                Err(Error::SessionLost) => return,
                Err(error) => {
                    tracing::warn!(%blob, %error, "cannot abandon the blob of an incomplete upload; will retry");
                    session.abandon(blob);
                    break;
                }
            }
        }
        for blob in deferred.blobs {
            session.abandon(blob);
        }
        let mut by_vendor: BTreeMap<VendorId, Vec<_>> = BTreeMap::new();
        for ((vendor, _), copy) in deferred.damaged {
            by_vendor.entry(vendor).or_default().push(copy);
        }
        for (vendor, copies) in by_vendor {
            for copies in copies.chunks(COPIES_PER_BATCH) {
                let request = ReportDamagedRequest {
                    session: session.id,
                    vendor,
                    copies: copies.to_vec(),
                };
                if let Err(error) = self.context.metad.report_damaged(request).await {
                    // The next read of the copy will detect the damage again.
                    tracing::warn!(%vendor, %error, "cannot report damaged copies to the metadata service");
                }
            }
        }
    }

    fn update_metrics(&self, session: &Session) {
        let metrics = &self.context.metrics;
        let counts = session
            .lease_pools()
            .into_iter()
            .map(|lease_pool| lease_pool.totals());
        let (leases, unused) =
            counts.fold((0, 0u64), |all, one| (all.0 + one.0, all.1.saturating_add(one.1)));
        metrics.leases_open.set(i64::try_from(leases).unwrap_or(i64::MAX));
        metrics
            .lease_unused_bytes
            .set(i64::try_from(unused).unwrap_or(i64::MAX));
        if session.view().is_partial {
            // Remove the series of vendors that have left the view.
            metrics.path_score.reset();
        }
        let states = session.view().states();
        for path in self.context.paths.view(&states, self.context.clock.monotonic()) {
            let vendor = path.vendor.0.to_string();
            metrics
                .path_score
                .with_label_values(&[&vendor])
                .set(i64::from(path.score));
        }
    }
}

/// Performs the actions that are due for the leases in `lease_pool`.
async fn maintain_pool(session: &Arc<Session>, lease_pool: &Arc<LeasePool>) {
    for action in lease_pool.due_actions(session.now()) {
        let result = match action {
            LeaseAction::Request(class) => {
                if let Some(class) = session.view().classes.get(&class) {
                    session.request_lease(lease_pool, class);
                }
                Ok(())
            }
            LeaseAction::Return(lease) => session.return_lease(lease).await,
            LeaseAction::Renew(lease) => renew_lease(session, lease_pool, lease).await,
        };
        if let Err(error) = result {
            // A lease that was not returned expires at its deadline. A failed renewal is retried shortly.
            tracing::warn!(session = %session.id, %error, "cannot renew or return a lease");
        }
    }
}

async fn renew_lease(session: &Session, lease_pool: &LeasePool, lease: LeaseId) -> Result<(), Error> {
    let command = session_command::RenewLease {
        lease,
        duration_ms: LEASE_MS,
    };
    match session.execute(command).await {
        Ok(deadline) => lease_pool.renewed(lease, deadline),
        Err(Error::Rejected(Rejection::LeaseClosed(_))) => lease_pool.closed(lease),
        Err(error) => return Err(error),
    }
    Ok(())
}

/// Passes the vendors' addresses to the agent client, and their names to the log.
fn update_vendors(context: &GatewayContext, reply: &RenewSessionReply) {
    context.agents.update_vendors(&reply.vendors);
    context.agents.add_vendors(&[], &reply.revoked);
    context.paths.update_traffic(&reply.traffic);
    for info in &reply.vendors {
        ullage_transport::vendor_names::record(info.row.vendor, &info.row.name);
    }
}

async fn open_session(
    context: &Arc<GatewayContext>,
    gateway: &str,
    wake: &Arc<Notify>,
    cluster: Option<ClusterId>,
) -> Result<Arc<Session>, Error> {
    let (opened, kek) = kek_rotation::open_session(context, gateway).await?;
    context
        .has_reached_preview
        .store(opened.is_preview, Ordering::Release);
    // Another cluster lacks the objects. It also reuses session IDs, which the original one would accept on its return.
    if let Some(cluster) = cluster.filter(|cluster| *cluster != opened.cluster) {
        context.metad.end_session(opened.session).await?;
        return Err(Error::Unavailable(format!(
            "this gateway belongs to cluster {cluster}, but the metadata nodes have founded cluster {}; check their data \
             directories, or restore a backup. If the new cluster is intended, restart this gateway",
            opened.cluster
        )));
    }
    let request = RenewSessionRequest {
        session: opened.session,
        acknowledged_below: 1,
        observed_index: 0,
        vendors: VendorSelection::InUse(Vec::new()),
    };
    let requested_at = context.clock.monotonic();
    let reply = context.metad.renew_session(request).await?;
    // A leader of the previous release serves at any level.
    if reply.format_level < OLDEST_SERVED_LEVEL {
        context.metad.end_session(opened.session).await?;
        return Err(Error::Unavailable(format!(
            "the store is at format level {}, and this release needs level {OLDEST_SERVED_LEVEL}; upgrade the metadata nodes, or run \
             `ullage admin upgrade finalize` against a gateway of their release",
            reply.format_level
        )));
    }
    let index = reply.index;
    update_vendors(context, &reply);
    let view = ClusterView::of(reply, requested_at, context.clock.monotonic());
    let session = Session::new(Arc::clone(context), &opened, view, Arc::clone(wake));
    session.readers.observe(index);
    Box::pin(kek_rotation::load_history(&context.kek, &session, kek)).await?;
    context.metrics.sessions.inc();
    tracing::info!(session = %session.id, cluster = %session.cluster, "opened a session with the metadata service");
    Ok(Arc::new(session))
}
