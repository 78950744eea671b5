//! A bucket's notification and replication rules. Gateways parse the configuration documents; commands use
//! only the rules derived from them.

use super::{Event, Work, failures, keys, queue, require, target};
use crate::cluster_time::WallTime;
use crate::codec::{encode, versioned};
use crate::fat::query::scan_rows;
use crate::ids::{BucketId, TargetId};
use crate::namespace::request::{Actor, BucketRef};
use crate::namespace::rows::{BucketRow, Versioning};
use crate::namespace::{self, bucket, revalidate};
use crate::rejection::{FeatureReason, OutboxProblem};
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, KeyRange, Read, StoreError, stop_if};
use ConfigurationKind::{Notification, Replication};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The maximum number of notification rules per bucket, as in Amazon S3.
pub const NOTIFICATIONS_MAX: usize = 100;
/// The maximum number of replication rules per bucket, as in Amazon S3.
pub const REPLICATION_RULES_MAX: usize = 1000;
/// The maximum number of targets that one bucket is replicated to.
pub const DESTINATIONS_MAX: usize = 8;
/// The maximum size of a configuration's document: half the size of a command.
pub const DOCUMENT_BYTES_MAX: usize = 512 * 1024;
/// The maximum size of a configuration's rules, which are kept in memory and read on every object change.
const RULES_BYTES_MAX: usize = 64 * 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConfigurationKind {
    Notification,
    Replication,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Configuration {
    /// The rules derived from the document.
    pub rules: Rules,
    /// The document that is returned to clients.
    pub document: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rules {
    /// The first rule that matches an event applies.
    Notification(Vec<NotificationRule>),
    /// For each target, the first rule that matches a version applies.
    Replication(Vec<ReplicationRule>),
}

versioned!(Rules as "OutboxRules");

impl Rules {
    /// Returns the targets that the rules refer to.
    #[must_use]
    pub fn targets(&self) -> BTreeSet<TargetId> {
        match self {
            Self::Notification(rules) => rules.iter().map(|rule| rule.target).collect(),
            Self::Replication(rules) => rules.iter().map(|rule| rule.target).collect(),
        }
    }
}

/// Selects events and the target that they are sent to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotificationRule {
    /// Identifies the rule in event records.
    pub id: String,
    pub target: TargetId,
    pub events: Vec<Event>,
    /// Matches only keys with this prefix.
    pub prefix: String,
    /// Matches only keys with this suffix.
    pub suffix: String,
}

/// Selects versions and the target that they are replicated to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicationRule {
    pub is_enabled: bool,
    pub target: TargetId,
    /// Matches only keys with this prefix.
    pub prefix: String,
    /// Matches only versions that are created with all of these tags.
    pub tags: Vec<(String, String)>,
    /// Whether delete markers that users create are replicated.
    pub delete_markers: bool,
    /// The storage class of replicas.
    pub class: Option<String>,
    /// The destination's KMS key for SSE-KMS versions. Without it, such versions are not replicated.
    pub kms_key: Option<String>,
}

pub(super) fn set(
    step: &mut Step<'_>,
    actor: Actor,
    bucket_ref: BucketRef,
    Configuration { rules, document }: &Configuration,
    test: Option<WallTime>,
) -> Result<(), TransitionError> {
    let row = revalidate::check_write(step, actor, bucket_ref)?;
    let (kind, max_targets) = match rules {
        Rules::Notification(_) => (Notification, NOTIFICATIONS_MAX),
        Rules::Replication(_) => (Replication, DESTINATIONS_MAX),
    };
    let targets = rules.targets();
    if targets.is_empty() {
        remove(step, row.bucket, kind)?;
        return bucket::settings_changed(step, row);
    }
    require(
        targets.len() <= max_targets,
        FeatureReason::TooManyDestinations { max: max_targets },
    )?;
    require(
        document.len() <= DOCUMENT_BYTES_MAX && encode(rules).len() <= RULES_BYTES_MAX,
        FeatureReason::RulesTooLarge {
            document_max: DOCUMENT_BYTES_MAX,
            filters_max: RULES_BYTES_MAX,
        },
    )?;
    if kind == Replication && row.versioning != Versioning::Enabled {
        return Err(OutboxProblem::NeedsVersioning.into());
    }
    for id in targets {
        let (target, queue_row) = target::open(step, id)?.ok_or(OutboxProblem::NoSuchTarget)?;
        if target.account != row.account() || target.endpoint.is_store() != (kind == Replication) {
            return Err(OutboxProblem::NoSuchTarget.into());
        }
        if let Some(now) = test.filter(|_| kind == Notification && queue_row.waiting < target.queue_limit) {
            queue::push(step, (id, queue_row), (&row, ""), Work::Test(now));
        }
    }
    let key = keys::configuration(row.bucket, kind);
    step.put(Column::Buckets, key.clone(), rules);
    step.put_bytes(Column::Uploads, key, Bytes::from(document.clone()));
    bucket::settings_changed(step, row)
}

pub(super) fn get(
    rows: &dyn Read,
    bucket: BucketId,
    kind: ConfigurationKind,
) -> Result<Option<Configuration>, StoreError> {
    let key = keys::configuration(bucket, kind);
    let Some(rules) = rows.row(Column::Buckets, &key)? else {
        return Ok(None);
    };
    let document = rows
        .get(Column::Uploads, &key)?
        .and_then(|bytes| String::from_utf8(bytes.to_vec()).ok())
        .ok_or_else(|| StoreError::Inconsistent(format!("{bucket} has rules without a document")))?;
    Ok(Some(Configuration { rules, document }))
}

pub(crate) fn notification(rows: &dyn Read, bucket: BucketId) -> Result<Vec<NotificationRule>, StoreError> {
    match rows.row(Column::Buckets, &keys::configuration(bucket, Notification))? {
        Some(Rules::Notification(rules)) => Ok(rules),
        _ => Ok(Vec::new()),
    }
}

/// Returns the bucket's enabled replication rules.
pub(crate) fn replication(rows: &dyn Read, bucket: BucketId) -> Result<Vec<ReplicationRule>, StoreError> {
    match rows.row(Column::Buckets, &keys::configuration(bucket, Replication))? {
        Some(Rules::Replication(rules)) => Ok(rules.into_iter().filter(|rule| rule.is_enabled).collect()),
        _ => Ok(Vec::new()),
    }
}

pub(super) fn is_set(rows: &dyn Read, bucket: BucketId, kind: ConfigurationKind) -> Result<bool, StoreError> {
    Ok(rows
        .get(Column::Buckets, &keys::configuration(bucket, kind))?
        .is_some())
}

/// Returns whether a bucket has notification rules.
pub(crate) fn has_notifications(rows: &dyn Read, bucket: BucketId) -> Result<bool, StoreError> {
    is_set(rows, bucket, Notification)
}

/// Rejects a change to the versioning state of a replicated bucket.
pub(crate) fn check_suspension(rows: &dyn Read, bucket: BucketId) -> Result<(), TransitionError> {
    if is_set(rows, bucket, Replication)? {
        return Err(OutboxProblem::IsReplicated.into());
    }
    Ok(())
}

pub(super) fn bucket_row(rows: &dyn Read, bucket: BucketId) -> Result<Option<BucketRow>, StoreError> {
    rows.row(Column::Buckets, &namespace::keys::bucket(bucket))
}

/// Returns the name of a bucket whose rules refer to the target. Reads only in-memory rows.
pub(super) fn bucket_using_target(rows: &dyn Read, target: TargetId) -> Result<Option<String>, StoreError> {
    let mut found = None;
    let range = KeyRange::prefix(keys::RULES);
    scan_rows(rows, Column::Buckets, &range, |key, rules: Rules| {
        if rules.targets().contains(&target) {
            found = Some(keys::number(key)?);
        }
        Ok(stop_if(found.is_some()))
    })?;
    match found {
        Some(bucket) => Ok(bucket_row(rows, BucketId(bucket))?.map(|row| row.name)),
        None => Ok(None),
    }
}

/// Deletes the rules of a bucket that is being deleted. Its queued events are still delivered.
pub(crate) fn forget_bucket(step: &mut Step<'_>, bucket: BucketId) -> Result<(), StoreError> {
    remove(step, bucket, Notification)?;
    remove(step, bucket, Replication)
}

fn remove(step: &mut Step<'_>, bucket: BucketId, kind: ConfigurationKind) -> Result<(), StoreError> {
    if is_set(step, bucket, kind)? {
        step.delete(Column::Buckets, keys::configuration(bucket, kind));
        step.delete(Column::Uploads, keys::configuration(bucket, kind));
        if kind == Replication {
            step.delete(Column::Buckets, keys::resync(bucket));
            failures::forget(step, bucket)?;
        }
    }
    Ok(())
}
