//! Changes the tags of an existing object.

use crate::namespace::request::SetObjectTags;
use crate::namespace::{bounds, revalidate, version};
use crate::reply::Reply;
use crate::step::{Step, TransitionError};

/// Replaces all tags of a key's current version, or of the named version. Nothing else changes, not even
/// Last-Modified.
///
/// # Errors
/// `NoSuchBucket`, `StaleSettings`, `NoSuchKey`, `NoSuchVersion`, `DeleteMarker`, `Invalid`.
pub fn set(step: &mut Step<'_>, set: &SetObjectTags) -> Result<Reply, TransitionError> {
    bounds::check_key(&set.key)?;
    bounds::check_tags(&set.tags)?;
    let bucket = revalidate::check_write(step, set.actor, set.bucket)?;
    let mut row = version::for_update(step, bucket.bucket, &set.key, set.version, set.seen.as_ref())?;
    row.metadata.tags.clone_from(&set.tags);
    version::save_change(step, &bucket, &set.key, row)
}
