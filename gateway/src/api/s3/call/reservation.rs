//! Resolves the space reservation that a write request names.

use super::Call;
use crate::api::reservations::{RESERVATION_HEADER, parse_name, show};
use crate::s3_errors::s3_error;
use ullage_gateway_core::data::put::plan::ReservationUse;
use ullage_model::ids::{ReservationId, UserId};
use ullage_model::namespace::rows::{ROOT_USER, UploadRow};
use ullage_s3_protocol::{Result, S3Error};

impl Call<'_> {
    /// Returns the calling user. Anonymous callers get AccessDenied, because a reservation of theirs would be
    /// usable by every client.
    pub(crate) fn authenticated_user(&self) -> Result<UserId> {
        match self.access_key {
            Some(_) => Ok(self.caller.actor.user),
            None => Err(S3Error::denied("anonymous callers cannot use reservations")),
        }
    }

    /// Returns the calling user, for a command on `reservation`.
    ///
    /// # Errors
    /// AccessDenied for an anonymous caller, or if a temporary session of the root keys names another user's
    /// reservation.
    pub(crate) async fn user_for(&self, reservation: ReservationId) -> Result<UserId> {
        let user = self.authenticated_user()?;
        if self.is_root_session() {
            let found = Box::pin(show(self.store, user, reservation)).await;
            if found.map_err(s3_error)?.user != user.0 {
                return Err(S3Error::denied("the reservation belongs to another user"));
            }
        }
        Ok(user)
    }

    /// Commands identify such a session by the root user's id, which would give it access to every user's
    /// reservations.
    fn is_root_session(&self) -> bool {
        self.caller.actor.user == ROOT_USER && !self.caller.is_root()
    }

    /// Returns the reservation that the request names, paired with the calling user. Ownership is checked
    /// later, when space is allocated.
    ///
    /// # Errors
    /// InvalidArgument for a malformed reservation ID.
    pub(crate) async fn requested_reservation(&self) -> Result<Option<ReservationUse>> {
        let Some(text) = self.request.head.header(RESERVATION_HEADER)? else {
            return Ok(None);
        };
        let reservation = parse_name(text).ok_or_else(|| {
            S3Error::argument(
                RESERVATION_HEADER,
                text,
                "Invalid reservation ID: expected an ID such as reservation-12. List your reservations with GET /?ullage-reservation.",
            )
        })?;
        let user = self.user_for(reservation).await?;
        Ok(Some(ReservationUse {
            reserved: (reservation, user),
            is_explicit: true,
        }))
    }

    /// Like [`Call::requested_reservation`], but falls back to the reservation that `upload` was created
    /// with. Many clients send custom headers only with the first request of a multipart upload.
    pub(crate) async fn reservation_for_part(&self, upload: &UploadRow) -> Result<Option<ReservationUse>> {
        let may_use = !self.is_root_session() || upload.creator == ROOT_USER;
        let upload_reservation = upload
            .reservation
            .filter(|_| may_use)
            .zip(self.authenticated_user().ok());
        let upload_reservation = upload_reservation.map(|reserved| ReservationUse {
            reserved,
            is_explicit: false,
        });
        Ok(self.requested_reservation().await?.or(upload_reservation))
    }
}
