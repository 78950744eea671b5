//! Allocates leases (provisional FATs) for gateways' writes.
//!
//! `model` chooses the vendors, and this module supplies the load and free space that they reported. Choices
//! are made one at a time, because two choices on the same state could lock the same bytes. A request whose
//! sequence was already decided returns the stored lease.
//!
//! A shortage of space is not reported right away. Space may be tied up in leases that sessions are not
//! using, so the leader recalls those if that would help, and retries for a short time. A new leader also
//! retries while healthy vendors have not reported their free space yet. If deleted data occupies the space, the
//! response is `Unavailable`, which the gateway retries until the space is reclaimed. The same applies to leases that
//! are closing, and to those of an unresponsive gateway, which end with its session. Health counts all of that space
//! as free. A live gateway keeps only the space of its running uploads, so waiting for it could deadlock.

use super::unavailable;
use crate::access_tokens::TokenScope;
use crate::leader::leadership::Leadership;
use crate::leader::reclaim::headroom;
use crate::node::Metad;
use std::time::Duration;
use ullage_model::cluster_time::{ClusterTime, MonotonicTime};
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::choice::{
    ChosenRows, SpaceRequest, choose_rows, choose_rows_among, closing_helps, recalling_helps,
    reclaiming_helps,
};
use ullage_model::fat::rows::{LeaseRow, LeaseState, LeaseVendorRow, VendorRow, VendorState};
use ullage_model::fat::shortage::Shortage;
use ullage_model::fat::{placement, query, reservation, retained};
use ullage_model::ids::{LeaseId, ReservationId, SessionId, UserId};
use ullage_model::limits::{LEASE_MS, SESSION_MS};
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_model::session;
use ullage_model::store::StoreError;
use ullage_protocol::chunk::TokenAction;
use ullage_protocol::metad::{
    AllocateRequest, AllocateReservedRequest, MetadError, ProvisionalFat, ProvisionalRow,
};

/// How long to wait for a recalled lease before reporting that there is no space.
const RECALL_TIMEOUT: Duration = Duration::from_millis(2_500);
/// How often the allocation is retried while leases are being recalled.
const RECALL_POLL: Duration = Duration::from_millis(50);
/// A gateway renews its session three times per TTL, so after this long it has missed a renewal.
const RENEWAL_OVERDUE: Duration = Duration::from_millis(SESSION_MS / 2);
pub(super) const LEASES_END_SOON: &str = "the remaining space is in leases that end soon; try again";
pub(super) const STILL_ERASING: &str = "vendors are still erasing deleted data to free space; try again";

/// A request for space, and the reservation that it draws from.
#[derive(Clone, Copy, Debug)]
pub(super) struct LeaseRequest<'a> {
    pub(super) request: &'a AllocateRequest,
    /// The reservation and the user that the data is stored for, or `None` for unreserved space.
    pub(super) reserved: Option<(ReservationId, UserId)>,
}

/// The progress of lease recalls for one waiting request.
#[derive(Debug, Default)]
pub(super) struct RecallProgress {
    /// The time by which all recalled leases should have been returned.
    deadline: Option<MonotonicTime>,
}

impl Metad {
    /// Leases space to a session. A sequence that was already decided returns the same lease.
    ///
    /// # Errors
    /// `Refused(LeaseClosed)` if that lease has since been closed. [`MetadError::NoSpace`] if there is still
    /// no space after leases were recalled. [`MetadError::VendorsOffline`] if there would be space with all
    /// vendors online.
    pub async fn allocate(&self, request: AllocateRequest) -> Result<ProvisionalFat, MetadError> {
        let space_request = LeaseRequest {
            request: &request,
            reserved: None,
        };
        self.provisional_fat(space_request).await
    }

    /// Like [`Metad::allocate`], but leases space from a reservation.
    ///
    /// # Errors
    /// As [`Metad::allocate`]. Also rejects a reservation that is unusable or used up.
    pub async fn allocate_reserved(
        &self,
        request: AllocateReservedRequest,
    ) -> Result<ProvisionalFat, MetadError> {
        let space_request = LeaseRequest {
            request: &request.space,
            reserved: Some((request.reservation, request.user)),
        };
        self.provisional_fat(space_request).await
    }

    async fn provisional_fat(&self, space_request: LeaseRequest<'_>) -> Result<ProvisionalFat, MetadError> {
        let request = space_request.request;
        self.admit_data()?;
        let leadership = self.leading().await?;
        self.check_history().await?;
        if query::class(&**self.stale(), &request.class)?.is_none() {
            return Err(MetadError::Refused(Rejection::NoSuchClass(request.class.clone())));
        }
        let (session, sequence) = (request.session, request.sequence);
        let decided = session::stored_reply(&**self.stale(), session, sequence)?;
        let (lease, deadline) = match decided {
            // Do not choose again: the space that the first attempt locked may have been the last.
            Some(Reply::Lease { lease, deadline }) => (lease, deadline),
            _ => self.lock_space(&leadership, space_request).await?,
        };
        // Return the stored lease, not the one just chosen, because a repeated sequence returns an earlier
        // choice.
        let state = self.stale();
        let rows = state.snapshot();
        let now = query::cluster_time(&rows)?;
        let open = |row: &LeaseRow| row.state == LeaseState::Open;
        if !query::lease(&rows, lease)?.as_ref().is_some_and(open) {
            return Err(MetadError::Refused(Rejection::LeaseClosed(lease)));
        }
        let locked = query::lease_rows(&rows, lease)?;
        let cluster = self.cluster();
        let row = |(vendor, row)| {
            let to = TokenScope {
                cluster,
                session,
                vendor,
                now,
            };
            self.provisional_row(to, lease, row)
        };
        Ok(ProvisionalFat {
            lease,
            deadline,
            rows: locked.into_iter().map(row).collect(),
            class: request.class.clone(),
        })
    }

    fn provisional_row(&self, to: TokenScope, lease: LeaseId, row: LeaseVendorRow) -> ProvisionalRow {
        let (device_class, bytes) = (row.device_class, row.locked);
        let action = TokenAction::Write {
            lease,
            bytes,
            device_class: device_class.clone(),
        };
        let token = self.token_signer().sign(to, action);
        ProvisionalRow {
            vendor: to.vendor,
            device_class,
            bytes,
            access_token: token,
        }
    }

    /// Chooses vendors and locks space. While there is none, recalls leases and retries.
    async fn lock_space(
        &self,
        leadership: &Leadership,
        space_request: LeaseRequest<'_>,
    ) -> Result<(LeaseId, ClusterTime), MetadError> {
        let mut recalled = RecallProgress::default();
        loop {
            let shortage = match self.choose_and_lock(leadership, space_request).await? {
                Ok(locked) => {
                    if space_request.reserved.is_none() {
                        leadership.health.record_writable(&space_request.request.class);
                    }
                    return Ok(locked);
                }
                Err(shortage) => shortage,
            };
            let recallable = || match space_request.reserved {
                Some((id, _)) => self.recallable_reserved_leases(leadership, space_request.request, id),
                None => self.recallable_unreserved_leases(leadership, space_request.request),
            };
            if !self.wait_for_space(leadership, &mut recalled, recallable).await? {
                return Err(match space_request.reserved {
                    Some((id, _)) => {
                        self.reservation_shortage_error(leadership, space_request.request, id, &shortage)?
                    }
                    None if self.reclaim_for(leadership, space_request.request, &shortage)? => {
                        MetadError::Unavailable(STILL_ERASING.to_owned())
                    }
                    None if self.awaits_leases(leadership, space_request.request, &recalled)? => {
                        MetadError::Unavailable(LEASES_END_SOON.to_owned())
                    }
                    None => self.shortage_error(&shortage),
                });
            }
        }
    }

    /// Returns whether `request` can be met once the leases that are ending have ended.
    fn awaits_leases(
        &self,
        leadership: &Leadership,
        request: &AllocateRequest,
        recalled: &RecallProgress,
    ) -> Result<bool, MetadError> {
        let is_ending = |lease: &LeaseRow| self.is_ending(leadership, lease, request.session, recalled);
        let load = |vendor| leadership.load_of(vendor);
        closing_helps(&self.stale().snapshot(), &choice(request), &load, &is_ending).map_err(unavailable)
    }

    /// Returns whether `lease` is closing, or belongs to an unresponsive gateway other than the `caller`. A gateway shows that it is
    /// alive by renewing its session after the recall.
    pub(super) fn is_ending(
        &self,
        leadership: &Leadership,
        lease: &LeaseRow,
        caller: SessionId,
        recalled: &RecallProgress,
    ) -> bool {
        let contact = leadership.renewals.last_contact(lease.session);
        let is_unresponsive = Some(contact + RECALL_TIMEOUT) < recalled.deadline
            || self.clock().now().since(contact) > RENEWAL_OVERDUE;
        lease.state == LeaseState::Closing || is_unresponsive && lease.session != caller
    }

    /// Returns whether erasing deleted data may satisfy `request`, and has retained space reclaimed if so.
    fn reclaim_for(
        &self,
        leadership: &Leadership,
        request: &AllocateRequest,
        shortage: &Shortage,
    ) -> Result<bool, StoreError> {
        let state = self.stale();
        let rows = state.snapshot();
        let load = |vendor| leadership.load_of(vendor);
        if !reclaiming_helps(&rows, &choice(request), &load)? {
            // Deleted data counts as used until it has passed the garbage queue.
            let is_full = matches!(shortage, Shortage::InsufficientSpace { excluded, vendors_offline: false, .. } if excluded.full > 0);
            return Ok(is_full && !query::garbage_entries(&rows, 1)?.is_empty());
        }
        if !retained::state(&rows)?.was_enabled() {
            return Ok(true);
        }
        let Some(class) = query::class(&rows, &request.class)? else {
            return Ok(false);
        };
        for (row, spaces) in query::vendors(&rows, query::Kinds::Own)? {
            let reported = load(row.vendor).reported_free;
            for (device_class, space) in spaces {
                let promised = request.min_bytes.saturating_add(space.leased + space.reserved);
                let unoccupied = space.capacity.saturating_sub(space.taken());
                let missing = promised.saturating_sub(
                    reported
                        .get(&device_class)
                        .map_or(unoccupied, |free| unoccupied.min(*free)),
                );
                if missing > 0 && placement::check_row(&class, &row, &device_class).is_ok() {
                    leadership.reclaim.request(
                        row.vendor,
                        missing
                            .max(headroom(&space))
                            .saturating_sub(space.deleting)
                            .max(request.min_bytes),
                        self.clock().now(),
                    );
                }
            }
        }
        self.wake();
        Ok(true)
    }

    /// Returns the error for a gateway that got no lease.
    fn shortage_error(&self, shortage: &Shortage) -> MetadError {
        let reason = match self.vendor_noun() {
            Ok(noun) => shortage.describe(noun),
            Err(error) => return unavailable(error),
        };
        match shortage.is_caused_by_offline_vendors() {
            true => MetadError::VendorsOffline(reason),
            false => MetadError::NoSpace(reason),
        }
    }

    /// Whether this node became the leader so recently that some vendors have not reported their free space.
    /// If so, there may be more space than it knows of.
    fn awaits_vendor_reports(&self, leadership: &Leadership) -> Result<bool, StoreError> {
        // No lease is recalled during this wait, so late vendors do not extend it. A vendor may need one interval to
        // notice the election, and as long again to reconnect.
        let timeout = Duration::from_millis(self.config().stale_ms) + leadership.soft.heartbeat_stretch() * 2;
        if self.clock().now() >= leadership.since + timeout {
            return Ok(false);
        }
        let has_not_reported = |row: &VendorRow| {
            row.state == VendorState::Healthy && leadership.soft.vendor(row.vendor).is_none()
        };
        Ok(query::vendor_rows(&**self.stale(), query::Kinds::Own)?
            .iter()
            .any(has_not_reported))
    }

    async fn choose_and_lock(
        &self,
        leadership: &Leadership,
        space_request: LeaseRequest<'_>,
    ) -> Result<Result<(LeaseId, ClusterTime), Shortage>, MetadError> {
        let request = space_request.request;
        // Serialize choices: two choices on the same state could lock the same bytes, and the second would be
        // rejected.
        let _guard = self.lock_allocation().await?;
        let rows = match self.choose_now(leadership, space_request).await? {
            Ok(rows) => rows,
            Err(shortage) => return Ok(Err(shortage)),
        };
        let (class, duration_ms) = (request.class.clone(), LEASE_MS);
        let command = match space_request.reserved {
            Some((reservation, user)) => SessionCommand::AllocateReserved {
                reservation,
                user,
                class,
                rows,
                duration_ms,
            },
            None => SessionCommand::Allocate {
                class,
                rows,
                duration_ms,
            },
        };
        let (session, sequence) = (request.session, request.sequence);
        let command = Command::InSession {
            session,
            sequence,
            command,
        };
        match self.propose(&command).await? {
            Reply::Lease { lease, deadline } => Ok(Ok((lease, deadline))),
            Reply::Refused(rejection) => Err(MetadError::Refused(rejection)),
            other => Err(MetadError::Unavailable(format!(
                "unexpected reply to an allocation: {other:?}"
            ))),
        }
    }

    async fn choose_now(
        &self,
        leadership: &Leadership,
        space_request: LeaseRequest<'_>,
    ) -> Result<Result<ChosenRows, Shortage>, MetadError> {
        if let Some(reserved) = space_request.reserved {
            return self.choose_reserved(leadership, space_request.request, reserved);
        }
        let state = self.stale();
        let load = |vendor| leadership.load_of(vendor);
        let request = choice(space_request.request);
        if let Some(roster) = leadership.roster()
            && let Some(class) = query::class(&**state, request.class)?
        {
            let sample = roster.vendors.sample_for_lease(&class, &request, self.random());
            if let Some(chosen) = choose_rows_among(&**state, &class, &sample, &request, &load)? {
                return Ok(Ok(chosen));
            }
            // Reading all vendors takes too long for a thread that serves other calls.
            let (leadership, request) = (self.leading().await?, space_request.request.clone());
            let choose =
                move || choose_rows(&**state, &choice(&request), &|vendor| leadership.load_of(vendor));
            return self.run_blocking(choose).await?.map_err(unavailable);
        }
        choose_rows(&**state, &request, &load).map_err(unavailable)
    }

    /// Returns whether space may become available shortly, and waits briefly if so. The first call recalls
    /// the `recallable` leases, which are those that could free enough space.
    pub(super) async fn wait_for_space(
        &self,
        leadership: &Leadership,
        recalled: &mut RecallProgress,
        recallable: impl FnOnce() -> Result<Vec<(LeaseId, bool)>, MetadError>,
    ) -> Result<bool, MetadError> {
        if !self.awaits_vendor_reports(leadership)? {
            let until = match recalled.deadline {
                Some(until) => until,
                None => match self.recall(leadership, recallable()?).await? {
                    Some(last) => *recalled.deadline.insert(last + RECALL_TIMEOUT),
                    None => return Ok(false),
                },
            };
            if self.clock().now() >= until {
                return Ok(false);
            }
        }
        // The allocation lock is not held here, so that requests that do fit are served in the meantime.
        tokio::time::sleep(RECALL_POLL).await;
        Ok(true)
    }

    /// Requests that sessions return the parts of these leases that they have not assigned to any copy.
    /// Returns the time of the latest recall, or `None` if there are no leases.
    async fn recall(
        &self,
        leadership: &Leadership,
        recallable: Vec<(LeaseId, bool)>,
    ) -> Result<Option<MonotonicTime>, MetadError> {
        for (lease, recalled) in &recallable {
            if !recalled {
                self.propose(&Command::RecallLease { lease: *lease }).await?;
            }
        }
        let leases: Vec<LeaseId> = recallable.into_iter().map(|(lease, _)| lease).collect();
        let last = leadership.soft.recalled(&leases, self.clock().now());
        Ok((!leases.is_empty()).then_some(last))
    }

    /// Returns the leases of unreserved space, if recalling them could satisfy `request`.
    fn recallable_unreserved_leases(
        &self,
        leadership: &Leadership,
        request: &AllocateRequest,
    ) -> Result<Vec<(LeaseId, bool)>, MetadError> {
        let state = self.stale();
        let rows = state.snapshot();
        let load = |vendor| leadership.load_of(vendor);
        match recalling_helps(&rows, &choice(request), &load)? {
            true => reservation::unreserved_leases(&rows).map_err(unavailable),
            false => Ok(Vec::new()),
        }
    }
}

pub(super) fn choice(request: &AllocateRequest) -> SpaceRequest<'_> {
    SpaceRequest {
        class: &request.class,
        bytes: request.bytes,
        min_bytes: request.min_bytes,
        avoid: &request.avoid,
        for_moves: false,
    }
}
