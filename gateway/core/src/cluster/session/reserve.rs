//! Creates space reservations for users.

use super::{RetryBackoff, Session, is_outdated_choice, note_distant_vendors};
use crate::error::Error;
use crate::limits::{OUTDATED_CHOICE_RETRIES, SUBMIT_TIMEOUT};
use ullage_model::fat::reservation::NewReservation;
use ullage_model::ids::ReservationId;
use ullage_model::reply::Reply;
use ullage_protocol::metad::{MetadError, ReserveRequest, SubmitReply};

impl Session {
    /// Creates a reservation, at most once, at vendors that meet the class's latency constraint from this
    /// gateway.
    ///
    /// # Errors
    /// `NoSpace` if there is not enough space, a rejection, or an error if the metadata service does not
    /// respond.
    pub async fn reserve(&self, new: NewReservation, by_operator: bool) -> Result<ReservationId, Error> {
        let mut outdated = 0;
        loop {
            match self.reserve_once(new.clone(), by_operator).await? {
                Reply::Reservation(reservation) => return Ok(reservation),
                Reply::Refused(rejection)
                    if is_outdated_choice(&rejection) && outdated < OUTDATED_CHOICE_RETRIES =>
                {
                    outdated += 1;
                }
                Reply::Refused(rejection) => return Err(self.rejection_to_error(rejection)),
                // The command was not decided, and never will be.
                Reply::Abandoned => {
                    return Err(Error::Unavailable(
                        "the reservation request was abandoned and no space was reserved; try again"
                            .to_owned(),
                    ));
                }
                _ => return Err(Error::UnexpectedResponse("a reservation request")),
            }
        }
    }

    /// Requests the reservation under one sequence, and returns the outcome.
    async fn reserve_once(&self, mut new: NewReservation, by_operator: bool) -> Result<Reply, Error> {
        let view = self.view();
        let class = view.classes.get(&new.class);
        let distant = class.map_or_else(Vec::new, |class| self.context.paths.too_far(class));
        new.avoid = distant.iter().map(|(vendor, _)| *vendor).collect();
        let sequence = self.sequences.take(&self.wake).await;
        let mut backoff = RetryBackoff::new(&*self.context.clock, SUBMIT_TIMEOUT);
        let reply = loop {
            let request = ReserveRequest {
                session: self.id,
                sequence: sequence.number,
                new: new.clone(),
                by_operator,
            };
            match self.context.metad.reserve(request).await {
                Ok(SubmitReply { index, reply, .. }) => {
                    self.readers.observe(index);
                    break reply;
                }
                Err(MetadError::Unknown(reason)) => break self.resolve(&sequence, reason).await?,
                Err(MetadError::Refused(rejection)) => return Err(self.rejection_to_error(rejection)),
                Err(error @ (MetadError::Unavailable(_) | MetadError::Overloaded)) => {
                    backoff.wait(error).await?;
                }
                Err(MetadError::NoSpace(shortage)) => {
                    let shortage = match class {
                        Some(class) => note_distant_vendors(shortage, &distant, class),
                        None => shortage,
                    };
                    return Err(Error::NoSpace(shortage));
                }
                Err(error) => return Err(error.into()),
            }
        };
        Ok(reply)
    }
}
