//! Revalidates the bucket, actor and class that a gateway relied on when it authorized a write.
//!
//! The gateway makes the authorization decision. The state machine only checks that the settings versions
//! behind that decision are still current.

use crate::fat;
use crate::namespace::request::{Actor, BucketRef};
use crate::namespace::rows::{ANONYMOUS_USER, BucketRow, ROOT_USER, UserRow};
use crate::namespace::{identity, import, keys};
use crate::rejection::Rejection;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Read};

/// Applies [`check_bucket`] and then [`check_actor`], and returns the bucket.
pub fn check_write(step: &Step<'_>, actor: Actor, bucket: BucketRef) -> Result<BucketRow, TransitionError> {
    let row = check_bucket(step, bucket)?;
    check_actor(step, actor)?;
    Ok(row)
}

/// Like [`check_source_bucket`], for a bucket that the command changes. The buckets of an import are read-only.
pub fn check_bucket(step: &Step<'_>, expected: BucketRef) -> Result<BucketRow, TransitionError> {
    import::admit(step, check_source_bucket(step, expected)?)
}

/// Returns the bucket, or `StaleSettings` if its settings have changed since the gateway read them.
pub fn check_source_bucket(rows: &dyn Read, expected: BucketRef) -> Result<BucketRow, TransitionError> {
    let row: BucketRow = rows
        .row(Column::Buckets, &keys::bucket(expected.bucket))?
        .ok_or(Rejection::NoSuchBucket)?;
    if row.settings_version == expected.settings_version {
        Ok(row)
    } else {
        Err(Rejection::StaleSettings.into())
    }
}

/// Returns `StaleSettings` unless the actor (a user or role) exists with the settings version that the
/// gateway read. The root user and anonymous callers have no row and no settings, and always pass.
pub fn check_actor(rows: &dyn Read, actor: Actor) -> Result<(), TransitionError> {
    if matches!(actor.user, ROOT_USER | ANONYMOUS_USER) {
        return Ok(());
    }
    let row: Option<UserRow> = match rows.row(Column::Users, &keys::user(actor.user))? {
        None => rows.row(Column::Users, &identity::keys::role(actor.user))?,
        user => user,
    };
    match row {
        Some(row) if row.settings_version == actor.settings_version => Ok(()),
        _ => Err(Rejection::StaleSettings.into()),
    }
}

/// Returns `NoSuchClass` unless the class exists.
pub fn check_class(rows: &dyn Read, name: &str) -> Result<(), TransitionError> {
    match fat::query::class(rows, name)? {
        Some(_) => Ok(()),
        None => Err(Rejection::NoSuchClass(name.to_owned()).into()),
    }
}
