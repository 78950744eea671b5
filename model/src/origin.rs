//! The client request behind a command, which notifications and replication need.

use crate::cluster_time::WallTime;
use serde::{Deserialize, Serialize};

/// The request that a command comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The client's address in IPv6 form.
    pub address: [u8; 16],
    /// Its `x-amz-request-id`.
    pub request_id: u64,
    /// When the command was created.
    pub time: WallTime,
    /// Whether the request's method is POST.
    pub is_post: bool,
    /// Whether the request is another store's replication, whose result is not replicated further.
    pub is_replica: bool,
}
