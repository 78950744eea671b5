//! The request for a reservation, which the leader turns into a command once it has chosen the vendors.

use super::SubmitRequest;
use crate::codec::{Bytes, DecodeError, Versioned, decode, encode, extends, versioned};
use crate::command::SessionCommand;
use crate::fat::reservation::NewReservation;
use crate::ids::{SessionId, VendorId};
use crate::namespace::LIMITS_LEVEL;
use crate::namespace::tenant_limits::LimitsCommand;
use serde::{Deserialize, Serialize};

/// Requests a reservation. The response is that of a command: `Reply::Reservation`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReserveRequest {
    /// The gateway's session.
    pub session: SessionId,
    /// Sequence of the command.
    pub sequence: u64,
    /// The requested reservation.
    pub new: NewReservation,
    /// The operator requested it, so the owner's limit does not apply. Only set in a cluster at format level 7 or above.
    pub by_operator: bool,
}

/// [`ReserveRequest`] before format level 7.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReserveRequest1 {
    session: SessionId,
    sequence: u64,
    new: NewReservation,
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

versioned!(ReserveRequest1 as "ReserveRequest");
extends!(ReserveRequest1 { session, sequence, new } by ReserveRequest { by_operator: false });

// Not `follows!`: that would drop `by_operator` on the first call to a node, whose level is not known yet. When the flag is
// set, the cluster's level proves that every node can read it.
impl Versioned for ReserveRequest {
    const VERSION: u8 = ReserveRequest1::VERSION + 1;
    const LEVEL: u32 = LIMITS_LEVEL;
    const NAME: &'static str = ReserveRequest1::NAME;

    fn decode_older(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode::<ReserveRequest1>(bytes).map(Self::from)
    }

    fn encode_older(&self, _level: u32) -> Bytes {
        match self.by_operator {
            true => encode(self),
            false => encode(&ReserveRequest1::from(self)),
        }
    }
}
