//! What `bucket recover` did with one object version. Replies contain these types, so they are below the namespace.

use crate::rejection::Rejection;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Recovered,
    /// The destination has the version already.
    Unchanged,
    /// A slice of the manifest was stored, and more slices follow.
    Pending,
    Skipped(Skip),
}

/// Why a version was not recovered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Skip {
    #[error("a newer object has this key; add --overwrite to replace it, or use --to")]
    Newer,
    #[error("its data was erased, because the deletion delay had passed or the space was needed")]
    Erased,
    #[error("too many copies of its data are lost; try again if the vendors return")]
    Lost,
    #[error("its owner checked it out")]
    CheckedOut,
    #[error("a lifecycle rule would delete it again at once; change the rule, or use --to")]
    Expired,
    #[error("it was a noncurrent version, and cannot be stored as one in this bucket; use --to")]
    Noncurrent,
    #[error("it is locked, and this bucket has no object lock; use --to")]
    NeedsLock,
    #[error("its metadata or its data key is damaged; see the gateway's log")]
    Damaged,
    #[error("{0}")]
    Rejected(Box<Rejection>),
}

impl Skip {
    /// Returns the stable name that the admin API shows.
    #[must_use]
    pub fn code(&self) -> &'static str {
        match self {
            Self::Newer => "newer",
            Self::Erased => "erased",
            Self::Lost => "lost",
            Self::CheckedOut => "checked_out",
            Self::Expired => "expired",
            Self::Noncurrent => "noncurrent",
            Self::NeedsLock => "needs_lock",
            Self::Damaged => "damaged",
            Self::Rejected(_) => "rejected",
        }
    }
}
