//! The retention modes of object lock, which [`crate::namespace::lock`] enforces and rejections report.

use serde::{Deserialize, Serialize};

/// Who can end a retention early.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mode {
    /// A caller who has permission to bypass governance retention and explicitly requests it.
    Governance,
    /// No caller can.
    Compliance,
}
