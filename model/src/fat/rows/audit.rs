//! The rows that record vendors' storage audits.

use super::{AuditOutcome, Audits};
use crate::cluster_time::ClusterTime;
use crate::codec::versioned;
use crate::ids::CopyId;
use serde::{Deserialize, Serialize};

/// A vendor's audit record. A vendor without this row has never been audited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandingRow {
    /// All audits since it joined, by outcome.
    pub audits: Audits,
    /// Penalty points, which increase with each failed audit and decrease with each passed one: see
    /// `fat::audit`.
    pub points: u32,
    /// The time of the last audit.
    pub last: ClusterTime,
    /// The time of the last failed proof.
    pub last_wrong: Option<ClusterTime>,
    /// The time since which it has been distrusted, because it failed too often to be explained by chance. It
    /// is then to be drained.
    pub distrusted: Option<ClusterTime>,
    /// A copy that it was challenged for and has not proved. It is not audited for any other copy until it
    /// does.
    pub owed: Option<OutstandingChallenge>,
    /// The time since which it has not been auditable.
    pub no_part: Option<ClusterTime>,
}

/// An audit challenge that a vendor has not met yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutstandingChallenge {
    pub copy: CopyId,
    /// The time of the first unsuccessful attempt.
    pub since: ClusterTime,
    /// The number of unsuccessful attempts so far.
    pub times: u32,
}

versioned!(StandingRow);

impl Audits {
    /// Increments the counter for `outcome`.
    pub fn count(&mut self, outcome: AuditOutcome) {
        let counted = match outcome {
            AuditOutcome::Passed => &mut self.passed,
            AuditOutcome::Offline => &mut self.offline,
            AuditOutcome::Slow => &mut self.slow,
            AuditOutcome::Wrong => &mut self.wrong,
            AuditOutcome::Inconclusive => &mut self.cannot_tell,
            AuditOutcome::NoPart => return,
        };
        *counted = counted.saturating_add(1);
    }
}
