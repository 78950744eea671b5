//! The content of the file `witness` in the data directory.

use serde::{Deserialize, Serialize};
use ullage_model::ids::Epoch;
use ullage_protocol::witness::SignedPosition;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WitnessRecord {
    pub(crate) seen: Option<SignedPosition>,
    /// The epoch in which a leader had forgotten leases. A restore or recovery starts the next one.
    pub(crate) lost_leases_in: Option<Epoch>,
}
