//! The outbox for notifications and replication: a durable queue for each target that the operator has
//! created.
//!
//! ```text
//!   a command changes an object ──record──▶ entry in the target's queue ──▶ the gateway that has claimed the queue
//!                                             └─deleted◀─Acknowledge─────────┘ delivers it
//! ```
//!
//! An entry is written by the same command that makes the change, and is deleted only when it is
//! acknowledged, so it is delivered at least once. A claim lasts as long as the session that holds it. This
//! module does not know how to connect to a target.

mod config;
mod failures;
mod keys;
mod queue;
mod record;
mod replica;
mod resync;
mod target;

pub use config::{
    Configuration, ConfigurationKind, DESTINATIONS_MAX, DOCUMENT_BYTES_MAX, NOTIFICATIONS_MAX,
    NotificationRule, REPLICATION_RULES_MAX, ReplicationRule, Rules,
};
pub(crate) use config::{check_suspension, forget_bucket, has_notifications, notification, replication};
pub use failures::failed_buckets;
pub use queue::{ENTRIES_PER_PAGE, Entry, EventRecord, Outcome, QueueRow, TEXT_BYTES_MAX, Transfer, Work};
pub use record::{Change, CommandWithOrigin, Event, ROWS_PER_RECORD};
pub(crate) use record::{record, record_if_configured};
pub(crate) use replica::awaits_resync;
pub use replica::is_pending;
pub use resync::{Resync, ResyncRow};
pub use target::{Endpoint, QUEUE_LIMIT_MAX, TARGETS_MAX, Target, TargetRow};

use crate::cluster_time::WallTime;
use crate::ids::{BucketId, SessionId, TargetId};
use crate::namespace::request::{Actor, BucketRef};
use crate::rejection::{FeatureReason, Rejection};
use crate::reply::Reply;
use crate::step::{Step, TransitionError};
use crate::store::{Read, StoreError};
use serde::{Deserialize, Serialize};

/// Outbox commands. All except `Requested` return `Reply::Done`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OutboxCommand {
    /// Wraps another command with its origin. Returns that command's reply.
    Requested(CommandWithOrigin),
    /// Creates a target.
    AddTarget {
        row: TargetRow,
        /// Whether to update an existing target with the same name. Its queue and the rules that refer to it
        /// are kept.
        replace: bool,
    },
    /// Removes a target.
    RemoveTarget {
        name: String,
        /// Removes the target even if rules refer to it or entries are queued. Queued entries are abandoned.
        force: bool,
    },
    /// Sets a bucket's notification or replication configuration. A configuration without rules deletes the
    /// existing one.
    Configure {
        actor: Actor,
        bucket: BucketRef,
        configuration: Configuration,
        /// If set, a test event with this time is queued for each notification target.
        test: Option<WallTime>,
    },
    /// Makes the session the only consumer of a queue.
    Claim(TargetId),
    /// Releases the claim, so that another session can consume the queue.
    Release(TargetId),
    /// Removes entries from a queue that the session has claimed.
    Acknowledge {
        target: TargetId,
        /// Entry numbers with their outcomes, at most `ENTRIES_PER_PAGE`.
        outcomes: Vec<(u64, Outcome)>,
        /// The error that is causing other entries to be retried, if any.
        error: Option<String>,
    },
    /// Starts queueing a bucket's existing versions for replication.
    StartResync {
        bucket: BucketId,
        /// Whether to include versions that have already been replicated.
        all: bool,
    },
    /// Advances a resync by one bounded step, if one is due.
    ContinueResync(BucketId),
}

/// Outbox queries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OutboxQuery {
    /// All targets and resyncs.
    Overview,
    /// Entries of a queue, oldest first.
    Entries {
        target: TargetId,
        /// The lowest entry number to return.
        from: u64,
        /// Capped at `ENTRIES_PER_PAGE`.
        limit: usize,
    },
    /// A bucket's notification or replication configuration.
    Configuration(BucketId, ConfigurationKind),
}

/// Responses to [`OutboxQuery`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OutboxResponse {
    Overview(Overview),
    /// Entries with their numbers.
    Entries(Vec<(u64, Entry)>),
    /// The configuration, if it is set.
    Configuration(Option<Configuration>),
}

/// The state of all targets and resyncs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overview {
    /// Oldest first.
    pub targets: Vec<Target>,
    /// Resyncs in progress.
    pub resyncs: Vec<Resync>,
}

/// `decide_requested` decides the command inside [`OutboxCommand::Requested`], which belongs to a higher
/// layer.
pub(crate) fn decide(
    step: &mut Step<'_>,
    session: SessionId,
    command: &OutboxCommand,
    decide_requested: impl FnOnce(&mut Step<'_>, &CommandWithOrigin) -> Result<Reply, TransitionError>,
) -> Result<Reply, TransitionError> {
    match command {
        OutboxCommand::Requested(requested) => return decide_requested(step, requested),
        OutboxCommand::AddTarget { row, replace } => target::add(step, row, *replace),
        OutboxCommand::RemoveTarget { name, force } => target::remove(step, name, *force),
        OutboxCommand::Configure {
            actor,
            bucket,
            configuration,
            test,
        } => config::set(step, *actor, *bucket, configuration, *test),
        OutboxCommand::Claim(target) => queue::claim(step, session, *target),
        OutboxCommand::Release(target) => queue::release(step, session, *target),
        OutboxCommand::Acknowledge {
            target,
            outcomes,
            error,
        } => queue::acknowledge(step, session, *target, outcomes, error.as_deref()),
        OutboxCommand::StartResync { bucket, all } => resync::start(step, *bucket, *all),
        OutboxCommand::ContinueResync(bucket) => resync::resume(step, *bucket),
    }
    .map(|()| Reply::Done)
}

/// Returns all targets with their queues, oldest first.
pub fn targets(rows: &dyn Read) -> Result<Vec<Target>, StoreError> {
    target::all(rows)
}

pub(crate) fn respond(rows: &dyn Read, query: &OutboxQuery) -> Result<OutboxResponse, StoreError> {
    Ok(match *query {
        OutboxQuery::Overview => OutboxResponse::Overview(Overview {
            targets: target::all(rows)?,
            resyncs: resync::all(rows)?,
        }),
        OutboxQuery::Entries { target, from, limit } => {
            OutboxResponse::Entries(queue::entries(rows, target, from, limit)?)
        }
        OutboxQuery::Configuration(bucket, kind) => {
            OutboxResponse::Configuration(config::get(rows, bucket, kind)?)
        }
    })
}

/// Rejects the command for `reason` unless `condition` is true.
fn require(condition: bool, reason: FeatureReason) -> Result<(), Rejection> {
    if condition { Ok(()) } else { Err(reason.into()) }
}
