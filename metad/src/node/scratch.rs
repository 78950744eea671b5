//! The earlier state that `bucket recover` or `off-site check` reads. A node has at most one, which bounds its memory and disk space.

use crate::store::Seed;
use std::sync::Arc;
use tokio::time::Instant;
use ullage_model::cluster_time::WallTime;
use ullage_model::namespace::off_site_check::{Sample, Totals};
use ullage_protocol::metad::MetadError;
use ullage_protocol::recovery::Preparation;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wanted {
    /// The state at this time.
    At(WallTime),
    /// A check of the state that the friends hold.
    OffSite { seed: u64, samples: u32 },
}

#[derive(Debug)]
pub(crate) struct Scratch {
    pub(crate) wanted: Wanted,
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
    /// The result of a check, with the time of its state. The database has been deleted.
    Checked(WallTime, Arc<(Totals, Vec<Sample>)>),
    /// The next request gets this message or error, and the one after it starts again.
    Failed(Result<String, MetadError>),
}
