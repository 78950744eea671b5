//! Targets are the destinations that events and replicas may be sent to. Only operators can create them.

use super::queue::{self, QueueRow};
use super::{config, keys, require};
use crate::codec::{encode, versioned};
use crate::fat;
use crate::ids::{AccountId, TargetId};
use crate::namespace::rows::WrappedKey;
use crate::rejection::{FeatureReason, OutboxProblem, TargetUse};
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, KeyRange, Read, StoreError};
use serde::{Deserialize, Serialize};

/// The maximum number of targets in a store. Each gateway reads all of them once a second.
pub const TARGETS_MAX: usize = 256;
/// The highest `queue_limit` that a target can have.
pub const QUEUE_LIMIT_MAX: u64 = 100_000_000;
/// The maximum size of a target's row: enough for a URL, a long token and a few certificates.
const ROW_BYTES_MAX: usize = 12 * 1024;
/// The same limit as for a bucket name, because a target's name takes the place of one in an ARN.
const NAME_BYTES_MAX: usize = 63;

/// The type of a target and its settings other than the URL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Endpoint {
    /// Receives events by POST. The secret is a bearer token.
    Webhook,
    /// Receives events as published messages. The secret is the user's password or a token.
    Nats {
        subject: String,
        /// Whether a JetStream stream must acknowledge each event.
        jetstream: bool,
        user: Option<String>,
    },
    /// Receives replicas in a bucket. The secret is the secret access key.
    S3 {
        bucket: String,
        /// The region that requests are signed for.
        region: String,
        access_key: String,
    },
}

impl Endpoint {
    /// Returns whether the target accepts replicas rather than events.
    #[must_use]
    pub fn is_store(&self) -> bool {
        matches!(self, Self::S3 { .. })
    }
}

/// A target as the operator configured it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TargetRow {
    /// The name that is used in ARNs.
    pub name: String,
    /// The account whose buckets may use the target.
    pub account: AccountId,
    pub url: String,
    pub endpoint: Endpoint,
    /// Encrypted with the key-encryption key.
    pub secret: Option<WrappedKey>,
    /// CA certificates in PEM format that are trusted instead of the system's.
    pub authorities: Option<String>,
    /// The capacity of the queue in entries, from 1 to [`QUEUE_LIMIT_MAX`].
    pub queue_limit: u64,
}

versioned!(TargetRow);

impl TargetRow {
    /// Returns the name that the secret is bound to, in the way that a user's secret is bound to its access
    /// key. The two cannot collide, because an access key never contains a space.
    #[must_use]
    pub fn secret_name(&self) -> String {
        format!("target {} {}", self.name, self.url)
    }
}

/// A target and its current state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    pub id: TargetId,
    pub row: TargetRow,
    pub queue: QueueRow,
    /// The name of the gateway that has claimed the queue, if its session is live.
    pub gateway: Option<String>,
}

pub(super) fn add(step: &mut Step<'_>, row: &TargetRow, replace: bool) -> Result<(), TransitionError> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    require(
        row.name.len() <= NAME_BYTES_MAX
            && row.name.starts_with(|it: char| it.is_ascii_alphanumeric())
            && row.name.bytes().all(is_plain),
        FeatureReason::TargetName { max: NAME_BYTES_MAX },
    )?;
    require(
        (1..=QUEUE_LIMIT_MAX).contains(&row.queue_limit),
        FeatureReason::QueueLimit { max: QUEUE_LIMIT_MAX },
    )?;
    require(
        encode(row).len() <= ROW_BYTES_MAX,
        FeatureReason::TargetTooLarge { max: ROW_BYTES_MAX },
    )?;
    let targets = all(step)?;
    let id = match find_by_name(&targets, &row.name) {
        Some(_) if !replace => return Err(OutboxProblem::TargetExists(row.name.clone()).into()),
        Some(before) => {
            require(
                before.row.account == row.account
                    && before.row.endpoint.is_store() == row.endpoint.is_store(),
                FeatureReason::TargetReplacement,
            )?;
            before.id
        }
        None => {
            require(
                targets.len() < TARGETS_MAX,
                FeatureReason::TooManyTargets { max: TARGETS_MAX },
            )?;
            let id = TargetId(fat::epoch::id_of_command(step)?);
            queue::put(step, id, &QueueRow::default());
            id
        }
    };
    step.put(Column::System, keys::target(id), row);
    Ok(())
}

/// Stops the target from accepting entries. It is deleted together with its last entry.
pub(super) fn remove(step: &mut Step<'_>, name: &str, force: bool) -> Result<(), TransitionError> {
    let targets = all(step)?;
    let target = find_by_name(&targets, name).ok_or(OutboxProblem::NoSuchTarget)?;
    if !force {
        if let Some(bucket) = config::bucket_using_target(step, target.id)? {
            return Err(TargetUse::Bucket { name: bucket }.into());
        }
        if target.queue.waiting > 0 {
            return Err(TargetUse::Queued {
                entries: target.queue.waiting,
            }
            .into());
        }
    }
    queue::put(
        step,
        target.id,
        &QueueRow {
            is_removed: true,
            ..target.queue.clone()
        },
    );
    Ok(())
}

fn find_by_name<'a>(targets: &'a [Target], name: &str) -> Option<&'a Target> {
    targets
        .iter()
        .find(|it| it.row.name == name && !it.queue.is_removed)
}

/// Returns a target and its queue, unless the target was removed.
pub(super) fn open(rows: &dyn Read, id: TargetId) -> Result<Option<(TargetRow, QueueRow)>, StoreError> {
    let row: Option<TargetRow> = rows.row(Column::System, &keys::target(id))?;
    Ok(row.zip(queue::get(rows, id)?.filter(|queue| !queue.is_removed)))
}

pub(super) fn all(rows: &dyn Read) -> Result<Vec<Target>, StoreError> {
    let mut targets = Vec::new();
    for (key, row) in rows.rows(Column::System, &KeyRange::prefix(keys::TARGETS), TARGETS_MAX)? {
        let id = TargetId(keys::number(&key)?);
        let queue = queue::get(rows, id)?
            .ok_or_else(|| StoreError::Inconsistent("a target has no queue".to_owned()))?;
        let gateway = queue::holder(rows, &queue)?.map(|it| it.gateway);
        targets.push(Target {
            id,
            row,
            queue,
            gateway,
        });
    }
    Ok(targets)
}
