//! Tracks the replication status of a version, from when its entry is queued until that entry is
//! acknowledged.

use super::record::notify;
use super::{
    Change, DESTINATIONS_MAX, Entry, Event, Outcome, ReplicationRule, Transfer, Work, config, failures,
    queue, target,
};
use crate::ids::{BucketId, TargetId, VersionName};
use crate::namespace::rows::{
    BucketRow, Grantee, Metadata, ObjectEncryption, ObjectReplication, Permission, Replica, ReplicaState,
    VersionEntry,
};
use crate::namespace::version;
use crate::step::{Step, TransitionError};
use crate::store::{Read, StoreError};

impl Replica {
    /// Returns a version's replica at `target`.
    #[must_use]
    pub fn of(metadata: &Metadata, target: TargetId) -> Option<&Self> {
        replicas(metadata).iter().find(|it| it.target == target)
    }
}

/// Returns whether a version has replication pending.
#[must_use]
pub fn is_pending(metadata: &Metadata) -> bool {
    replicas(metadata)
        .iter()
        .any(|it| matches!(it.state, ReplicaState::Pending(_)))
}

/// Returns whether a version's replication has failed at a target that an enabled rule of its bucket still
/// refers to.
pub(crate) fn awaits_resync(
    rows: &dyn Read,
    bucket: BucketId,
    metadata: &Metadata,
) -> Result<bool, StoreError> {
    for failed in replicas(metadata)
        .iter()
        .filter(|it| it.state == ReplicaState::Failed)
    {
        if config::replication(rows, bucket)?
            .iter()
            .any(|rule| rule.target == failed.target)
        {
            return Ok(true);
        }
    }
    Ok(false)
}

fn replicas(metadata: &Metadata) -> &[Replica] {
    metadata
        .extras()
        .replication
        .as_ref()
        .map_or(&[], |it| &it.replicas)
}

/// Queues the replication work for a change. As in S3, permanent deletions and lifecycle actions are not
/// replicated.
pub(super) fn replicate_change(
    step: &mut Step<'_>,
    bucket: &BucketRow,
    change: &Change<'_>,
) -> Result<(), StoreError> {
    let part = match change.event {
        Event::Put | Event::Post | Event::Copy | Event::Complete | Event::DeleteMarkerCreated => None,
        Event::TaggingPut | Event::TaggingDelete => Some(Transfer::Tags),
        Event::RetentionPut => Some(Transfer::Retention),
        Event::LegalHoldPut => Some(Transfer::LegalHold),
        _ => return Ok(()),
    };
    let is_replica = step.origin.is_some_and(|origin| origin.is_replica);
    let rules = config::replication(step, bucket.bucket)?;
    if rules.is_empty() && !is_replica {
        return Ok(());
    }
    let name = change.version.unwrap_or(VersionName::Null);
    let Some(mut entry) = version::named(step, bucket.bucket, change.key, name)? else {
        return Ok(());
    };
    let planned = match (&mut entry, part) {
        (VersionEntry::Object(row), Some(part)) => replicas(&row.metadata)
            .iter()
            .filter(|it| {
                it.state != ReplicaState::Failed && rules.iter().any(|rule| rule.target == it.target)
            })
            .map(|it| (it.target, part.clone()))
            .collect(),
        (entry, _) => {
            if let VersionEntry::Object(row) = entry {
                let fresh = is_replica.then(|| ObjectReplication {
                    is_replica,
                    replicas: Vec::new(),
                });
                row.metadata.change_extras(|it| it.replication = fresh);
            }
            if is_replica {
                Vec::new()
            } else {
                transfers(&rules, (bucket, change.key), entry)
            }
        }
    };
    enqueue(step, (bucket, change.key), entry, planned)
}

/// Returns the targets that the rules replicate a version or delete marker to, and what to send to each.
pub(super) fn transfers(
    rules: &[ReplicationRule],
    (bucket, key): (&BucketRow, &str),
    entry: &VersionEntry,
) -> Vec<(TargetId, Transfer)> {
    let tags: &[(String, String)] = match entry {
        VersionEntry::Object(row) if !owner_may_read(bucket, &row.metadata) => return Vec::new(),
        VersionEntry::Object(row) => &row.metadata.tags,
        VersionEntry::DeleteMarker(_) => &[],
    };
    let (mut decided, mut planned) = (Vec::new(), Vec::new());
    for rule in rules {
        let matches = key.starts_with(&rule.prefix) && rule.tags.iter().all(|tag| tags.contains(tag));
        if !matches || decided.contains(&rule.target) {
            continue;
        }
        decided.push(rule.target);
        let transfer = match entry {
            VersionEntry::DeleteMarker(_) if rule.delete_markers => Transfer::DeleteMarker,
            VersionEntry::DeleteMarker(_) => continue,
            VersionEntry::Object(row) => {
                let kms_key = match &row.metadata.extras().encryption {
                    None => None,
                    Some(ObjectEncryption::Kms(_)) if rule.kms_key.is_some() => rule.kms_key.clone(),
                    // The store does not have the customer's key (SSE-C).
                    Some(_) => continue,
                };
                Transfer::Object {
                    class: rule.class.clone(),
                    kms_key,
                }
            }
        };
        planned.push((rule.target, transfer));
    }
    planned
}

/// Replication must not expose an object to the bucket owner if the account that owns it has not granted read
/// access.
fn owner_may_read(bucket: &BucketRow, metadata: &Metadata) -> bool {
    let owner = [Grantee::BucketOwner, Grantee::Id(bucket.account().root())];
    bucket.other_owner(metadata).is_none()
        || metadata.grants().iter().any(|(grantee, permission)| {
            (grantee.is_public() || owner.contains(grantee))
                && matches!(permission, Permission::Read | Permission::FullControl)
        })
}

/// Queues the transfers and records their status in the version. A transfer fails immediately if its queue is
/// full.
pub(super) fn enqueue(
    step: &mut Step<'_>,
    (bucket, key): (&BucketRow, &str),
    mut entry: VersionEntry,
    planned: Vec<(TargetId, Transfer)>,
) -> Result<(), StoreError> {
    let name = entry.name();
    for (id, transfer) in planned {
        let state = match target::open(step, id)? {
            Some((target, queue)) if queue.waiting < target.queue_limit => ReplicaState::Pending(
                queue::push(step, (id, queue), (bucket, key), Work::Replicate(name, transfer)),
            ),
            Some((_, mut queue)) => {
                queue.failed = queue.failed.saturating_add(1);
                queue.last_failure = Some("the queue was full".to_owned());
                queue::put(step, id, &queue);
                ReplicaState::Failed
            }
            None => ReplicaState::Failed,
        };
        if state == ReplicaState::Failed {
            failures::record(step, bucket.bucket)?;
        }
        if let VersionEntry::Object(row) = &mut entry {
            let version = Replica::of(&row.metadata, id).and_then(|it| it.version.clone());
            upsert_replica(
                &mut row.metadata,
                Replica {
                    target: id,
                    state,
                    version,
                },
            );
        }
    }
    match entry {
        VersionEntry::Object(row) => version::overwrite(step, bucket.bucket, key, *row),
        VersionEntry::DeleteMarker(_) => Ok(()),
    }
}

fn upsert_replica(metadata: &mut Metadata, replica: Replica) {
    metadata.change_extras(|extras| {
        let replicas = &mut extras.replication.get_or_insert_default().replicas;
        replicas.retain(|it| it.target != replica.target);
        if replicas.len() >= DESTINATIONS_MAX {
            replicas.remove(0);
        }
        replicas.push(replica);
    });
}

/// Records an entry's outcome in its version.
pub(super) fn record_outcome(
    step: &mut Step<'_>,
    target: TargetId,
    (number, entry): (u64, &Entry),
    outcome: &Outcome,
) -> Result<(), TransitionError> {
    let Work::Replicate(name, _) = entry.work else {
        return Ok(());
    };
    let has_failed = matches!(outcome, Outcome::Failed(_));
    if has_failed {
        failures::record(step, entry.bucket)?;
    }
    let Some(VersionEntry::Object(mut row)) = version::named(step, entry.bucket, &entry.key, name)? else {
        return Ok(());
    };
    let Some(mut replica) = Replica::of(&row.metadata, target).cloned() else {
        return Ok(());
    };
    if let Outcome::Stored(version) = outcome {
        replica.version = Some(version.clone());
    }
    if has_failed {
        replica.state = ReplicaState::Failed;
    } else if replica.state == ReplicaState::Pending(number) {
        replica.state = ReplicaState::Completed;
    }
    upsert_replica(&mut row.metadata, replica);
    version::overwrite(step, entry.bucket, &entry.key, *row)?;
    if has_failed && let Some(bucket) = config::bucket_row(step, entry.bucket)? {
        let change = Change {
            key: &entry.key,
            version: Some(name),
            event: Event::ReplicationFailed,
            user: None,
            now: None,
        };
        notify(step, &bucket, &change)?;
    }
    Ok(())
}
