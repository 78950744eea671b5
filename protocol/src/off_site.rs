//! The status of the off-site copy, as the leader reports it, and the messages of `ullage admin off-site check`.

use crate::recovery::Preparation;
use serde::{Deserialize, Serialize};
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::off_site::OffSiteRow;
use ullage_model::ids::VendorId;
use ullage_model::namespace::off_site_check::{Sample, Totals};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffSiteStatus {
    pub row: OffSiteRow,
    /// Everything up to this time is off-site. It is later than the point if nothing has changed since. `None` without a valid point.
    pub safe_until: Option<WallTime>,
    /// For how long changes have been waiting.
    pub behind_ms: u64,
    pub obstacle: Option<OffSiteObstacle>,
    /// The metadata that this leader has sent to friends.
    pub metadata_sent_bytes: u64,
    pub friends: Vec<FriendStatus>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FriendStatus {
    pub vendor: VendorId,
    pub name: String,
    pub is_online: bool,
    pub is_draining: bool,
    /// Including deleted data that it still holds.
    pub stored_bytes: u64,
    pub capacity_bytes: u64,
    /// When it last passed an audit.
    pub proved: Option<WallTime>,
}

/// Why the copy does not advance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum OffSiteObstacle {
    #[error("no friend can take the data")]
    NoFriend,
    #[error("the friends are full")]
    NoSpace,
    #[error("the friends that have space are offline, in maintenance or near their traffic limits")]
    Offline,
    #[error("the friends run a release that cannot hold an off-site copy")]
    OldRelease,
    #[error("a friend must first delete its damaged copies, or give up its ordinary ones")]
    Replacing,
    #[error("some chunks are lost, or their disks are offline")]
    Unreadable,
    #[error("recent transfers failed")]
    Failed,
    #[error("a friend that is offline must first learn of the new friends, or be removed")]
    Newcomers,
}

/// One step of a check. The leader restores the friends' metadata once for all requests that differ only in `next`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckRequest {
    /// Chooses the samples.
    pub seed: u64,
    /// The most samples to choose.
    pub samples: u32,
    /// The number of the sample to return.
    pub next: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CheckResponse {
    /// The caller repeats the request.
    NotReady(Preparation),
    /// The message says what to do.
    Failed(String),
    Checked {
        /// The time of the restored state.
        time: WallTime,
        totals: Totals,
        /// The number of samples that were chosen.
        samples: u32,
        sample: Option<Box<Sample>>,
    },
}

ullage_model::codec::versioned!(CheckRequest, CheckResponse);
