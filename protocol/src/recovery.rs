//! The messages of `ullage admin bucket recover`. `ullage_model::namespace::recovery` explains the method.

use serde::{Deserialize, Serialize};
pub use ullage_model::namespace::recovery::RecoveryRequest;
use ullage_model::namespace::recovery::{Page, Plan};

/// The leader's response to a [`RecoveryRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecoveryResponse {
    /// The earlier state is not available yet. The caller repeats the request.
    NotReady(Preparation),
    Plan(Plan),
    /// Repeating the request does not help. The message says what does.
    Failed(String),
    /// A [`Plan::Page`], with the number of versions from which the remaining work is estimated.
    CountedPage {
        page: Box<Page>,
        /// The object versions that the whole bucket had at that time.
        bucket_versions: u64,
    },
}

/// How far the leader is with rebuilding the earlier state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Preparation {
    /// A recovery to another time is using the scratch database.
    Waiting,
    Loading {
        /// Of the full backup.
        bytes: u64,
        /// Of the log that follows it.
        segments: u64,
    },
    /// Replaces `Loading` once the rate is known.
    Estimated { bytes: u64, segments: u64, left_s: u64 },
}

ullage_model::codec::versioned!(RecoveryResponse);
