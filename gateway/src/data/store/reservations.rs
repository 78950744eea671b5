//! Room that users reserve.

use super::Store;
use crate::error::Error;
use ullage_model::cluster_time::{ClusterTime, WallTime};
use ullage_model::command::SessionCommand;
use ullage_model::fat::reservation::{NewReservation, ReservationState};
use ullage_model::ids::{ReservationId, UserId};
use ullage_model::query::{Query, QueryResponse};
use ullage_model::reply::Reply;

/// What is asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reserve {
    /// For whom.
    pub owner: UserId,
    /// Name of the storage class.
    pub class: String,
    /// Plaintext bytes.
    pub bytes: u64,
    /// Greatest price of a vendor, beside what the class says.
    pub max_price: Option<u64>,
    /// How long it is to last, in ms.
    pub life_ms: u64,
    /// The operator requests it, so the owner's reservation limit does not apply.
    pub by_operator: bool,
}

impl Store {
    /// What time this gateway's wall clock says it is.
    #[must_use]
    pub fn wall(&self) -> WallTime {
        self.engine.context.clock.wall()
    }

    /// Has room kept for a user.
    ///
    /// # Errors
    /// `NoRoom` when vendors do not have so much; refusals; or that the metadata service does not answer.
    pub async fn reserve(&self, reserve: Reserve) -> Result<ReservationId, Error> {
        let by_operator = reserve.by_operator && self.has_limits().await?;
        let new = NewReservation {
            owner: reserve.owner,
            class: reserve.class,
            bytes: reserve.bytes,
            max_price: reserve.max_price,
            life_ms: reserve.life_ms,
            now: self.engine.context.clock.wall(),
            avoid: Vec::new(),
        };
        self.engine
            .keeper
            .live_session()
            .await?
            .reserve(new, by_operator)
            .await
    }

    /// Moves the end of a reservation to `life_ms` from now; never to an earlier time.
    ///
    /// # Errors
    /// Refused when it has ended or is not `user`'s; or that the metadata service does not answer.
    pub async fn extend_reservation(
        &self,
        user: UserId,
        reservation: ReservationId,
        life_ms: u64,
    ) -> Result<(), Error> {
        let command = SessionCommand::ExtendReservation {
            user,
            reservation,
            life_ms,
            now: self.wall(),
        };
        let reply = self.submit(command, None).await?;
        expect_answer!(reply, Reply::Deadline(_) => (), "extend a reservation")
    }

    /// Returns a reservation.
    ///
    /// # Errors
    /// Refused when there is none or it is not `user`'s; or that the metadata service does not answer.
    pub async fn return_reservation(&self, user: UserId, reservation: ReservationId) -> Result<(), Error> {
        let command = SessionCommand::ReturnReservation { user, reservation };
        let reply = self.submit(command, None).await?;
        expect_answer!(reply, Reply::Done => (), "return a reservation")
    }

    /// How reservations stand, of all users or of one, and what cluster time it is.
    ///
    /// # Errors
    /// When the metadata service does not answer.
    pub async fn reservations(
        &self,
        owner: Option<UserId>,
        only: Option<ReservationId>,
    ) -> Result<(Vec<ReservationState>, ClusterTime), Error> {
        let answer = self.query(Query::Reservations { owner, only }).await?;
        expect_answer!(answer, QueryResponse::Reservations(states, now) => (states, now), "reservations")
    }
}
