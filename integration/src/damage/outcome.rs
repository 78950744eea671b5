//! The possible results of a round.

use anyhow::anyhow;
use std::fmt;

/// The ways in which a store can keep the rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It serves everything, accepts writes, and has full redundancy.
    Healthy,
    /// It serves everything that has a copy left, and reports a lost device or vendor, or unknown copies, for the operator.
    Reported,
    /// The damaged process exits and names the file. The other nodes of a cluster serve everything.
    Stopped,
    /// As `Stopped`, and the store then starts after `--accept-loss`, or from a backup that lacks the last writes.
    LossAccepted,
    /// It stops, and the command that it prints brings back every acknowledged write.
    Restored,
}

/// The ways in which a store can break the rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Violation {
    Lost,
    WrongData,
    ChunkErased,
    NotHealed,
    /// An intact store has stopped.
    Refused,
    /// A stopped store prints no command that makes it serve again.
    AdviceFailed,
    FileNotNamed,
    EvidenceDestroyed,
    Panicked,
}

impl Violation {
    pub(super) fn with(self, details: impl fmt::Display) -> anyhow::Error {
        anyhow!("{details:#}").context(self)
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{self:?}")
    }
}
