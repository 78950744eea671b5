//! Object deletion. Deleting without a version ID leaves a delete marker in a versioned bucket. Deleting a
//! specific version removes it permanently.

use crate::ids::{BucketId, VersionId, VersionName};
use crate::namespace::lifecycle::{date_version, schedule};
use crate::namespace::lock::{self, Removal};
use crate::namespace::request::DeleteObject;
use crate::namespace::rows::{BucketRow, DeleteMarkerRow, LiveRow, VersionEntry, VersionLabel, Versioning};
use crate::namespace::successor::Target;
use crate::namespace::{bounds, import, keys, refcount, revalidate, usage, version};
use crate::reply::Reply;
use crate::step::{Step, TransitionError};
use crate::store::Column;

/// Deletes an object or one of its versions. Permanently removed data is queued for garbage collection.
///
/// Conditions apply to the key's current version even if a version ID is specified (S3 user guide, "How to
/// perform conditional deletes"). Rejects with `NoSuchKey` or `PreconditionFailed` if they fail, and with
/// `Lock` if object lock protects the version.
pub fn object(
    step: &mut Step<'_>,
    delete: &DeleteObject,
    removal: Removal,
) -> Result<Reply, TransitionError> {
    bounds::check_key(&delete.key)?;
    let bucket = revalidate::check_write(step, delete.actor, delete.bucket)?;
    let target = Target::find(step, &bucket, &delete.key)?;
    version::check_conditions(step.level, target.live(), &delete.conditions)?;
    match delete.version {
        Some(name) => one_version(step, &bucket, &delete.key, name, target.live(), removal),
        None => current(step, &bucket, target, delete),
    }
}

/// Handles a delete without a version ID.
fn current(
    step: &mut Step<'_>,
    bucket: &BucketRow,
    target: Target<'_>,
    delete: &DeleteObject,
) -> Result<Reply, TransitionError> {
    let existed = target.live().is_some();
    if bucket.versioning == Versioning::Off {
        if existed {
            target.clear_all(step)?.leave_empty(step)?;
        }
        return Ok(Reply::Deleted {
            existed,
            version: None,
            delete_marker: false,
        });
    }
    date_version(step, bucket.bucket, delete.now)?;
    let mut marker = DeleteMarkerRow {
        version: VersionId {
            order: step.at.index,
            random: delete.random,
        },
        label: VersionLabel::null_if(target.successor_is_null()),
        creator: delete.actor.user,
        modified: delete.now,
    };
    let version = (bucket.bucket, delete.key.as_str(), marker.version);
    import::apply_source_version(step, version, &mut marker.label, &mut marker.modified)?;
    target.clear_all(step)?.put_delete_marker(step, marker)?;
    Ok(Reply::Deleted {
        existed,
        version: Some(marker.name()),
        delete_marker: true,
    })
}

/// Permanently removes a version or a delete marker. If it was the newest, the next newest takes its place.
pub(crate) fn one_version(
    step: &mut Step<'_>,
    bucket_row: &BucketRow,
    key: &str,
    name: VersionName,
    live: Option<&LiveRow>,
    removal: Removal,
) -> Result<Reply, TransitionError> {
    let bucket = bucket_row.bucket;
    let found = version::named(step, bucket, key, name)?;
    let reply = Reply::Deleted {
        existed: found.is_some(),
        version: Some(found.as_ref().map_or(name, VersionEntry::name)),
        delete_marker: matches!(found, Some(VersionEntry::DeleteMarker(_))),
    };
    let Some(removed) = found else { return Ok(reply) };
    // Until an import ends, its source enforces the locks.
    if let VersionEntry::Object(row) = &removed
        && step.importing.is_none()
    {
        lock::check_removal(&row.metadata, removal, step.at.cluster_time)?;
    }
    let id = removed.version();
    let was_live = live.is_some_and(|live| live.version == id);
    version::remove(step, bucket, key, &removed)?;
    let (mut versions, mut delete_markers, mut bytes) = (0, 0, 0);
    match &removed {
        VersionEntry::Object(row) => {
            (versions, bytes) = (1, row.bytes);
            refcount::removed_content(step, &row.content, bucket_row.account())?;
        }
        VersionEntry::DeleteMarker(_) => delete_markers = 1,
    }
    let is_live = match (was_live, live, &removed) {
        (true, ..) => {
            // An unversioned bucket has no older version. Searching for one would scan the tombstones that
            // the key's former versions left in the store.
            let next = match bucket_row.versioning {
                Versioning::Off => None,
                Versioning::Enabled | Versioning::Suspended => version::newest(step, bucket, key, Some(id))?,
            };
            let is_live = make_live(step, bucket, key, next.as_ref());
            if !is_live {
                step.delete(Column::Live, keys::live(bucket, key));
            }
            is_live
        }
        // The delete marker may have been the newest entry.
        (false, None, VersionEntry::DeleteMarker(_)) => {
            let next = version::newest(step, bucket, key, None)?;
            make_live(step, bucket, key, next.as_ref())
        }
        (false, ..) => live.is_some(),
    };
    schedule::version_removed(step, bucket, key, id)?;
    if bucket_row.versioning != Versioning::Off && (was_live || live.is_none()) {
        schedule::reschedule_newest(step, bucket, key)?;
    }
    usage::change(step, bucket, |usage| {
        usage.objects = usage.objects.checked_sub(u64::from(live.is_some()))?;
        usage.objects = usage.objects.checked_add(u64::from(is_live))?;
        usage.versions = usage.versions.checked_sub(versions)?;
        usage.delete_markers = usage.delete_markers.checked_sub(delete_markers)?;
        usage.bytes = usage.bytes.checked_sub(bytes)?;
        Some(())
    })?;
    Ok(reply)
}

/// Makes a key's newest entry the live version, unless it is a delete marker or there is none. Returns
/// whether it did.
fn make_live(step: &mut Step<'_>, bucket: BucketId, key: &str, newest: Option<&VersionEntry>) -> bool {
    let Some(VersionEntry::Object(row)) = newest else {
        return false;
    };
    step.put(Column::Live, keys::live(bucket, key), &LiveRow::from(&**row));
    true
}
