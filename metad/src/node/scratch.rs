//! The earlier state that `bucket recover` reads. A node has at most one, which bounds its memory and disk space.

use crate::store::Seed;
use std::sync::Arc;
use tokio::time::Instant;
use ullage_model::cluster_time::WallTime;
use ullage_protocol::metad::MetadError;
use ullage_protocol::recovery::{Preparation, RecoveryResponse};

#[derive(Debug)]
pub(crate) struct Scratch {
    pub(crate) at: WallTime,
    /// The time of the last request.
    pub(crate) used: Instant,
    /// Whether the last request ended a recovery, so that another one need not wait.
    pub(crate) is_finished: bool,
    pub(crate) state: ScratchState,
}

#[derive(Clone, Debug)]
pub(crate) enum ScratchState {
    /// The background task has not seen the request yet.
    Requested,
    Loading(Preparation),
    Ready {
        seed: Arc<Seed>,
        index: u64,
    },
    /// The next request gets this result, and the one after it starts again.
    Failed(Result<RecoveryResponse, MetadError>),
}
