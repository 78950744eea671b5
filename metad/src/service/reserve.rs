//! Creates reservations and allocates leases from them.
//!
//! `model` chooses the vendors, and this module supplies the load that they reported. As with leases, choices
//! are serialized, and unused leases are recalled before a shortage is reported.
//!
//! A failed allocation from a reservation has several causes that the gateway must tell apart. The remaining
//! space may be held by leases that will be returned, so a retry can succeed. Its vendors may be offline or
//! short of space. Otherwise the reservation is used up.

use super::allocate::{LEASES_END_SOON, RecallProgress, STILL_ERASING, choice};
use super::unavailable;
use crate::leader::leadership::Leadership;
use crate::node::Metad;
use std::collections::BTreeMap;
use ullage_model::fat::choice::{ChosenRows, VendorLoad, choose_reserved_rows};
use ullage_model::fat::reservation::spread::{self, ReservationPlacement, Search};
use ullage_model::fat::reservation::{self, NewReservation, ReservationState};
use ullage_model::fat::rows::{ClassRow, VendorState};
use ullage_model::fat::shortage::Shortage;
use ullage_model::fat::{capacity, placement, query, retained};
use ullage_model::ids::{LeaseId, ReservationId, UserId, VendorId};
use ullage_model::rejection::{Rejection, ReservationProblem};
use ullage_model::session;
use ullage_model::step::TransitionError;
use ullage_model::store::{Read, StoreError};
use ullage_model::units;
use ullage_protocol::metad::{AllocateRequest, MetadError, ReserveRequest, SubmitReply};

impl Metad {
    /// Reserves space for a user. A sequence that was already decided returns the same reservation.
    ///
    /// # Errors
    /// [`MetadError::NoSpace`] if the vendors that the class allows still lack the space after leases were
    /// recalled. `Unavailable` if the copies that they are erasing, or the leases that are ending, may free enough.
    pub async fn reserve(&self, request: ReserveRequest) -> Result<SubmitReply, MetadError> {
        self.admit_data()?;
        let leadership = self.leading().await?;
        self.check_history().await?;
        let mut recalled = RecallProgress::default();
        loop {
            let short = match self.choose_and_reserve(&leadership, &request).await? {
                Ok(reply) => return Ok(reply),
                Err(short) => short,
            };
            let recallable = || self.leases_blocking_reservation(&leadership, &request);
            if !self
                .wait_for_space(&leadership, &mut recalled, recallable)
                .await?
            {
                return Err(if self.may_fit_after_erasing(&leadership, &request.new)? {
                    MetadError::Unavailable(STILL_ERASING.to_owned())
                } else if self.may_fit_after_leases_end(&leadership, &request, &recalled)? {
                    MetadError::Unavailable(LEASES_END_SOON.to_owned())
                } else {
                    short
                });
            }
        }
    }

    /// This estimate is optimistic, but only until those leases have ended.
    fn may_fit_after_leases_end(
        &self,
        leadership: &Leadership,
        request: &ReserveRequest,
        recalled: &RecallProgress,
    ) -> Result<bool, MetadError> {
        let state = self.stale();
        let rows = state.snapshot();
        let mut leases = query::leases(&rows)?.into_iter();
        Ok(
            leases.any(|(lease, _)| self.is_ending(leadership, &lease, request.session, recalled))
                && choose(&rows, leadership, &request.new, true)?.2.shortfall == 0,
        )
    }

    /// Retained space counts as free, except while it is being erased. This estimate is optimistic, but only until the vendors
    /// have acknowledged their deletions.
    fn may_fit_after_erasing(
        &self,
        leadership: &Leadership,
        new: &NewReservation,
    ) -> Result<bool, MetadError> {
        let state = self.stale();
        let rows = state.snapshot();
        if !retained::state(&rows)?.was_enabled() {
            return Ok(false);
        }
        let (class, _, now) = choose(&rows, leadership, new, false)?;
        let (_, _, after_recall) = choose(&rows, leadership, new, true)?;
        let mut deleting = 0_u64;
        for (row, spaces) in query::vendors(&rows, query::Kinds::Own)? {
            for (device_class, space) in spaces {
                if row.state == VendorState::Healthy
                    && placement::check_row(&class, &row, &device_class).is_ok()
                {
                    deleting = deleting.saturating_add(space.deleting);
                }
            }
        }
        // The last deletions may have been acknowledged since the attempt.
        Ok(now.shortfall == 0 || deleting >= after_recall.shortfall.max(1))
    }

    /// Like [`Metad::reserve`], but uses only the space that is free now. The inner error means that there is
    /// too little.
    async fn choose_and_reserve(
        &self,
        leadership: &Leadership,
        request: &ReserveRequest,
    ) -> Result<Result<SubmitReply, MetadError>, MetadError> {
        // Serialize choices, as for leases.
        let _guard = self.lock_allocation().await?;
        let (session, sequence) = (request.session, request.sequence);
        let decided = session::stored_reply(&**self.stale(), session, sequence)?;
        let rows = match decided {
            // The sequence was already decided, so no new choice is needed.
            Some(_) => Vec::new(),
            None => {
                let state = self.stale();
                let rows = state.snapshot();
                let (class, wanted, chosen) = choose(&rows, leadership, &request.new, false)?;
                if chosen.shortfall > 0 {
                    let found = capacity::plaintext_of(&class, wanted.saturating_sub(chosen.shortfall));
                    return Ok(Err(MetadError::NoSpace(format!(
                        "the vendors that class {} allows have space for {}, but {} was requested; reserve less or add more vendors",
                        class.name,
                        units::format_bytes(found),
                        units::format_bytes(request.new.bytes),
                    ))));
                }
                chosen.rows
            }
        };
        self.submit(request.clone().into_submit(rows)).await.map(Ok)
    }

    /// Returns the leases to recall, if their space would be enough for the reservation.
    fn leases_blocking_reservation(
        &self,
        leadership: &Leadership,
        request: &ReserveRequest,
    ) -> Result<Vec<(LeaseId, bool)>, MetadError> {
        let state = self.stale();
        let rows = state.snapshot();
        let (_, _, chosen) = choose(&rows, leadership, &request.new, true)?;
        match chosen.shortfall {
            0 => reservation::unreserved_leases(&rows).map_err(unavailable),
            _ => Ok(Vec::new()),
        }
    }

    /// Chooses the rows of a lease that draws from a reservation.
    pub(super) fn choose_reserved(
        &self,
        leadership: &Leadership,
        request: &AllocateRequest,
        (id, user): (ReservationId, UserId),
    ) -> Result<Result<ChosenRows, Shortage>, MetadError> {
        let state = self.stale();
        let rows = state.snapshot();
        let row = reservation::usable(&rows, user, id, &request.class).map_err(to_metad_error)?;
        let class = reservation::effective_class(&rows, &row)?;
        let Some(class) = class else {
            return Ok(Err(Shortage::NoSuchClass(row.class)));
        };
        // Do not lease space that the reservation list reports as missing, because the write would fail at
        // the vendor.
        let mut spaces = row.spaces;
        let may_retain = ullage_model::fat::retained::state(&rows)?.was_enabled();
        for space in &mut spaces {
            space.bytes = reservation::usable_bytes(&rows, &class, space)?;
            // Reserved space may still hold retained copies. The gateway retries until they are erased.
            if may_retain && let Some(row) = query::space(&rows, space.vendor, &space.device_class)? {
                space.bytes = space
                    .bytes
                    .min(row.capacity.saturating_sub(row.taken() + row.leased));
            }
        }
        let load = load_for_reserved_space(leadership);
        choose_reserved_rows(&rows, &class, &spaces, &choice(request), &load).map_err(unavailable)
    }

    /// Returns the leases that hold the rest of a reservation, if recalling them could satisfy `request`.
    pub(super) fn recallable_reserved_leases(
        &self,
        leadership: &Leadership,
        request: &AllocateRequest,
        id: ReservationId,
    ) -> Result<Vec<(LeaseId, bool)>, MetadError> {
        let state = self.stale();
        let rows = state.snapshot();
        let Some(row) = query::reservation(&rows, id)? else {
            return Ok(Vec::new());
        };
        let state = reservation::state(&rows, &row)?;
        if !suffices_with_leases(&rows, leadership, request, &state)? {
            return Ok(Vec::new());
        }
        let recallable = query::recallable_leases(&rows)?;
        Ok(recallable
            .into_iter()
            .filter(|(lease, _)| row.leases.contains(lease))
            .collect())
    }

    /// Returns why no lease could be allocated from a reservation. It counts as used up only if none of it is
    /// leased or missing.
    pub(super) fn reservation_shortage_error(
        &self,
        leadership: &Leadership,
        request: &AllocateRequest,
        id: ReservationId,
        shortage: &Shortage,
    ) -> Result<MetadError, MetadError> {
        let is_recallable = !self
            .recallable_reserved_leases(leadership, request, id)?
            .is_empty();
        let state = self.stale();
        let rows = state.snapshot();
        let Some(row) = query::reservation(&rows, id)? else {
            return Ok(MetadError::Refused(ReservationProblem::Unknown.of(id)));
        };
        let state = reservation::state(&rows, &row)?;
        // Leases that are closing cannot be recalled, but their space will be returned too.
        let returns = state.left_bytes > 0 && suffices_with_leases(&rows, leadership, request, &state)?;
        Ok(if is_recallable || returns {
            MetadError::Unavailable(format!(
                "the remaining space of {id} is leased to gateways; it becomes available when their uploads finish or their leases end, or when deleted data has been erased from it"
            ))
        } else if state.short_bytes > 0 {
            MetadError::Refused(ReservationProblem::Short.of(id))
        } else if shortage.is_caused_by_offline_vendors() && state.left_bytes > 0 {
            MetadError::VendorsOffline(format!("{id}: {shortage}"))
        } else {
            MetadError::Refused(ReservationProblem::UsedUp.of(id))
        })
    }
}

/// Whether `request` could be served from a reservation if all its leases were returned.
fn suffices_with_leases(
    rows: &impl Read,
    leadership: &Leadership,
    request: &AllocateRequest,
    state: &ReservationState,
) -> Result<bool, StoreError> {
    let Some(class) = reservation::effective_class(rows, &state.row)? else {
        return Ok(false);
    };
    let all = state.usable_spaces(rows, &class)?;
    Ok(choose_reserved_rows(
        rows,
        &class,
        &all,
        &choice(request),
        &load_for_reserved_space(leadership),
    )?
    .is_ok())
}

/// Chooses the vendors for a new reservation. With `unlocked`, treats leased space as free unless it is
/// reserved. Also returns the class and the disk space needed per copy, in bytes.
fn choose(
    rows: &impl Read,
    leadership: &Leadership,
    new: &NewReservation,
    unlocked: bool,
) -> Result<(ClassRow, u64, ReservationPlacement), MetadError> {
    let class = query::class(rows, &new.class)?;
    let class = class.ok_or_else(|| MetadError::Refused(Rejection::NoSuchClass(new.class.clone())))?;
    let class = reservation::with_max_price(class, new.max_price);
    let wanted = capacity::space_for(&class, new.bytes);
    let search = Search {
        load: &|vendor| leadership.load_of(vendor),
        avoid: &new.avoid,
        after_recall: unlocked,
    };
    let chosen = spread::choose_new(rows, &class, wanted, search)?;
    Ok((class, wanted, chosen))
}

/// Returns the vendors' load without their reported free space. Reserved space has not been available to
/// other writes, regardless of what the vendors report.
fn load_for_reserved_space(leadership: &Leadership) -> impl Fn(VendorId) -> VendorLoad + '_ {
    |vendor| VendorLoad {
        reported_free: BTreeMap::new(),
        ..leadership.load_of(vendor)
    }
}

fn to_metad_error(stop: TransitionError) -> MetadError {
    match stop {
        TransitionError::Rejected(rejection) => MetadError::Refused(rejection),
        TransitionError::Store(error) => unavailable(error),
    }
}
