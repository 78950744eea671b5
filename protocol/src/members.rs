//! The membership of the metadata service, as operators view and change it.

use serde::{Deserialize, Serialize};
use ullage_model::codec::versioned;
use ullage_model::signature::PublicKey;

/// An operator's membership request. The reply to each is the resulting membership.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MembersRequest {
    /// Lists the members without changing anything.
    List,
    /// Adds the node at `address`, which must be running and empty. It joins as a learner, and is promoted to
    /// a voter once it has caught up. If `replaces` is set, that member is removed in the same change.
    Add { address: String, replaces: Option<u64> },
    /// Removes a member. Rejected if the remaining voters that are online would not form a majority.
    Remove { node: u64 },
    /// Transfers leadership to a voter that has caught up.
    Transfer {
        /// The new leader. `None` allows any such voter.
        to: Option<u64>,
    },
}

/// A member of the metadata service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub node: u64,
    /// The address at which the other members reach it.
    pub address: String,
    /// Whether it is a voter rather than a learner.
    pub voter: bool,
    /// Whether it is the leader.
    pub leads: bool,
    /// The last log index known to be replicated to it. Only the leader knows this.
    pub matched_index: Option<u64>,
    /// The time since it was last seen, in ms. Only the leader knows this.
    pub silent_ms: Option<u64>,
    /// The key that signs its access tokens, once it has reported it.
    pub issuer: Option<PublicKey>,
    /// The highest format level that it supports, once it has reported it.
    pub format_level: Option<u32>,
    /// The software release that it runs. Empty if it has not reported one.
    pub release: String,
}

/// The membership of the metadata service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MembersReply {
    /// The members, sorted by id.
    pub members: Vec<Member>,
    /// Whether a membership change is in progress (joint consensus).
    pub joint: bool,
    /// The cluster's format level. `None` if the responding node does not report it.
    pub format_level: Option<u32>,
}

/// Whether a metadata node is part of a node with `--disk`.
#[derive(Debug, Serialize, Deserialize)]
pub struct HasDisks(pub bool);

/// The state of a metadata node's disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberSpace {
    /// The node rejects new data.
    pub is_full: bool,
    /// The node is close to rejecting new data.
    pub is_filling: bool,
    /// The free space that it can use before it rejects new data.
    pub headroom_bytes: u64,
}

versioned!(MembersReply = 2, MembersRequest, HasDisks, MemberSpace);
