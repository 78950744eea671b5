//! Rows that record how far a vendor is trusted. [`crate::fat::trust`] changes them.

use crate::codec::versioned;
use serde::{Deserialize, Serialize};

/// A vendor's progress on probation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probation {
    /// Audits passed since the probation began or an audit was last wrong. Less than `required`.
    pub passed: u32,
    /// The number of passed audits that ends the probation.
    pub required: u32,
}

/// How far a vendor is trusted. The default is not stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrustRow {
    /// Whether the owner in the vendor's row comes from the operator rather than from the vendor.
    pub owner_assigned: bool,
    /// `None` if the vendor is not on probation.
    pub probation: Option<Probation>,
}

versioned!(TrustRow);

/// The conditions that an invitation imposes on the vendor that uses it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terms {
    /// The assigned owner.
    pub owner: Option<String>,
    /// The number of audits to pass on probation.
    pub probation_audits: Option<u32>,
}
