//! Bucket configurations that are identified by an id, and the schedule of inventory reports. Only gateways
//! interpret a configuration. This module decides which gateway generates a report and when the next one is
//! due.

mod configurations;
mod page;
mod schedule;

pub use configurations::{
    CONFIGURATION_BYTES_MAX, ConfigurationKind, ConfigurationRow, ID_BYTES_MAX, SetConfiguration,
};
pub(crate) use configurations::{forget_bucket, key as configuration_key};
pub use page::{Cursor, InventoryEntry, InventoryPage, PageRequest};
pub(crate) use schedule::follow_clock;
pub use schedule::{Backlog, FAILURE_BYTES_MAX, Frequency, Schedule, backlog};

use crate::cluster_time::WallTime;
use crate::ids::{BucketId, SessionId};
use crate::inventory::{InventoryName, Run};
use crate::reply::Reply;
use crate::step::{Step, TransitionError};
use crate::store::{Read, StoreError};
use serde::{Deserialize, Serialize};

/// Commands for configurations and inventory reports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReportsCommand {
    /// Sets a configuration. Returns `Reply::Done`.
    Set(SetConfiguration),
    /// Claims an inventory that is due, for as long as the session is live. Returns
    /// [`crate::reply::ReportsReply::Claimed`].
    Claim {
        inventory: InventoryName,
        /// The gateway's time.
        now: WallTime,
    },
    /// Ends a run and schedules the next one. Returns `Reply::Done`, even if the run has lost its claim.
    Finish {
        run: Run,
        /// The reason why no report was delivered, at most [`FAILURE_BYTES_MAX`] bytes.
        failure: Option<String>,
        /// The gateway's time.
        now: WallTime,
    },
}

/// Queries about configurations and inventory reports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReportsQuery {
    /// The configurations of one kind, ordered by id.
    Configurations {
        bucket: BucketId,
        kind: ConfigurationKind,
        /// The first id to return (inclusive).
        from: String,
        /// Capped at 128.
        limit: usize,
    },
    /// The longest-overdue inventory that the session can claim.
    Due {
        session: SessionId,
        /// The time at the session's gateway.
        now: WallTime,
    },
    /// The next entries of a report.
    Page(PageRequest),
    /// The inventory backlog at this time.
    Backlog(WallTime),
}

/// Responses to the [`ReportsQuery`] variants of the same name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReportsResponse {
    /// Ids and documents.
    Configurations(Vec<(String, String)>),
    /// `None` if there is nothing to do.
    Due(Option<InventoryName>),
    /// `None` if the run has lost its claim.
    Page(Option<InventoryPage>),
    Backlog(Backlog),
}

pub(crate) fn decide(
    step: &mut Step<'_>,
    session: SessionId,
    command: &ReportsCommand,
) -> Result<Reply, TransitionError> {
    match command {
        ReportsCommand::Set(set) => configurations::set(step, set),
        ReportsCommand::Claim { inventory, now } => schedule::claim(step, session, inventory, *now),
        ReportsCommand::Finish { run, failure, now } => schedule::finish(step, run, failure.as_deref(), *now),
    }
}

pub(crate) fn respond(rows: &dyn Read, query: &ReportsQuery) -> Result<ReportsResponse, StoreError> {
    Ok(match query {
        ReportsQuery::Configurations {
            bucket,
            kind,
            from,
            limit,
        } => ReportsResponse::Configurations(configurations::list(rows, *bucket, *kind, from, *limit)?),
        ReportsQuery::Due { session, now } => ReportsResponse::Due(schedule::next_due(rows, *session, *now)?),
        ReportsQuery::Page(request) => ReportsResponse::Page(page::read(rows, request)?),
        ReportsQuery::Backlog(now) => ReportsResponse::Backlog(schedule::backlog(rows, *now)?),
    })
}
