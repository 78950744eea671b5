//! The request for a reservation, which the leader turns into a command once it has chosen the vendors.

use super::SubmitRequest;
use serde::{Deserialize, Serialize};
use ullage_model::command::SessionCommand;
use ullage_model::fat::reservation::NewReservation;
use ullage_model::ids::{SessionId, VendorId};
use ullage_model::namespace::tenant_limits::LimitsCommand;

/// Requests a reservation. The response is the same as for a command: `Reply::Reservation`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReserveRequest {
    /// The gateway's session.
    pub session: SessionId,
    /// Sequence of the command.
    pub sequence: u64,
    /// The requested reservation.
    pub new: NewReservation,
    /// The operator requested it, so the owner's limit does not apply. Only set in a cluster at format level
    /// 7 or above.
    pub by_operator: bool,
}

impl ReserveRequest {
    /// The command that reserves `rows`: (vendor, device class, bytes).
    #[must_use]
    pub fn into_submit(self, rows: Vec<(VendorId, String, u64)>) -> SubmitRequest {
        let new = self.new;
        SubmitRequest {
            session: self.session,
            sequence: self.sequence,
            command: match self.by_operator {
                true => SessionCommand::Limits(Box::new(LimitsCommand::ReserveAsOperator { new, rows })),
                false => SessionCommand::Reserve { new, rows },
            },
        }
    }
}
