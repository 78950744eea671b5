//! What a gateway needs to know to place copies only as far as their vendors are trusted.

use crate::ids::VendorId;
use serde::{Deserialize, Serialize};

/// Placement rules that follow from limited trust in vendors.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrustRules {
    /// Vendors on probation. Together they hold at most one copy of any chunk.
    pub on_probation: Vec<VendorId>,
}
