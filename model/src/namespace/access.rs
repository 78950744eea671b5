//! Canned ACLs of buckets and versions.
//!
//! Gateways evaluate the ACLs. A bucket's ACL is covered by its settings version, which every change
//! increments. A version's ACL is read together with the version.

use crate::ids::VersionName;
use crate::namespace::request::{Actor, BucketRef, ObservedVersion};
use crate::namespace::rows::{BucketAccess, BucketRow, CannedAcl};
use crate::namespace::{bounds, revalidate, version};
use crate::reply::Reply;
use crate::step::{Step, TransitionError};

/// Sets a bucket's access settings. Does nothing if they are unchanged.
pub fn set_bucket(
    step: &mut Step<'_>,
    actor: Actor,
    bucket: BucketRef,
    access: BucketAccess,
) -> Result<Reply, TransitionError> {
    let row = revalidate::check_write(step, actor, bucket)?;
    if row.access != access {
        super::bucket::settings_changed(step, BucketRow { access, ..row })?;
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
    let bucket = revalidate::check_write(step, actor, bucket)?;
    let mut row = version::for_update(step, bucket.bucket, key, version, seen)?;
    row.metadata.set_grants(row.metadata.stored_for(), acl.grants());
    version::save_change(step, &bucket, key, row)
}
