//! Canned ACLs of buckets and versions.
//!
//! Gateways evaluate the ACLs. A bucket's ACL is covered by its settings version, which every change
//! increments. A version's ACL is read together with the version.

use crate::fat::cluster;
use crate::ids::VersionName;
use crate::namespace::request::{Actor, BucketRef, ObservedVersion};
use crate::namespace::rows::{BucketAccess, BucketRow, CannedAcl};
use crate::namespace::{bounds, keys, revalidate, version};
use crate::reply::Reply;
use crate::step::{Step, TransitionError};
use crate::store::Column;

/// Sets a bucket's access settings. Does nothing if they are unchanged.
pub fn set_bucket(
    step: &mut Step<'_>,
    actor: Actor,
    bucket: BucketRef,
    access: BucketAccess,
) -> Result<Reply, TransitionError> {
    let row = revalidate::check_bucket(step, bucket)?;
    revalidate::check_actor(step, actor)?;
    if row.access != access {
        let changed = BucketRow {
            access,
            settings_version: cluster::next_settings_version(step, row.settings_version)?,
            ..row
        };
        step.put(Column::Buckets, keys::bucket(changed.bucket), &changed);
    }
    Ok(Reply::Done)
}

/// Sets the canned ACL of the specified version, or of the key's current version if none is specified.
pub fn set_object(
    step: &mut Step<'_>,
    (actor, bucket): (Actor, BucketRef),
    (key, version): (&str, Option<VersionName>),
    seen: Option<&ObservedVersion>,
    acl: CannedAcl,
) -> Result<Reply, TransitionError> {
    bounds::check_key(key)?;
    let bucket = revalidate::check_bucket(step, bucket)?;
    revalidate::check_actor(step, actor)?;
    let mut row = version::for_update(step, bucket.bucket, key, version, seen)?;
    row.metadata.set_grants(row.metadata.stored_for(), acl.grants());
    let reply = Reply::Changed {
        version: row.version,
        name: bucket.versioning.visible_name(row.name()),
    };
    version::overwrite(step, bucket.bucket, key, row)?;
    Ok(reply)
}
