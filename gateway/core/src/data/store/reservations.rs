//! Space reservations of users.

use super::Store;
use crate::error::Error;
use ullage_model::cluster_time::{ClusterTime, WallTime};
use ullage_model::fat::reservation::{NewReservation, ReservationState};
use ullage_model::ids::{ReservationId, UserId};
use ullage_model::typed::{query, session_command};

impl Store {
    /// Returns this gateway's wall clock time.
    #[must_use]
    pub fn wall(&self) -> WallTime {
        self.engine.context.clock.wall()
    }

    /// Reserves space for a user. The owner's reservation limit does not apply to the operator's requests.
    ///
    /// # Errors
    /// `Error::NoSpace` if the vendors do not have enough space.
    pub async fn reserve(&self, new: NewReservation, by_operator: bool) -> Result<ReservationId, Error> {
        self.engine
            .keeper
            .live_session()
            .await?
            .reserve(new, by_operator)
            .await
    }

    /// Extends a reservation until `ttl_ms` from now. It is never shortened.
    ///
    /// # Errors
    /// Rejected if the reservation has ended or does not belong to `user`.
    pub async fn extend_reservation(
        &self,
        user: UserId,
        reservation: ReservationId,
        ttl_ms: u64,
    ) -> Result<(), Error> {
        let command = session_command::ExtendReservation {
            user,
            reservation,
            ttl_ms,
            now: self.wall(),
        };
        self.submit(command, None).await.map(drop)
    }

    /// Ends a reservation and releases its unused space.
    ///
    /// # Errors
    /// Rejected if the reservation does not exist or does not belong to `user`.
    pub async fn return_reservation(&self, user: UserId, reservation: ReservationId) -> Result<(), Error> {
        let command = session_command::ReturnReservation { user, reservation };
        self.submit(command, None).await
    }

    /// Returns the state of the reservations of one user or all users, and the current cluster time.
    pub async fn reservations(
        &self,
        owner: Option<UserId>,
        only: Option<ReservationId>,
    ) -> Result<(Vec<ReservationState>, ClusterTime), Error> {
        self.query(query::Reservations { owner, only }).await
    }
}
