//! Bucket settings that are stored in separate rows from the bucket itself. This module reads them together
//! for gateways, and deletes them with the bucket.

use crate::ids::BucketId;
use crate::levels::FEATURES_LEVEL;
use crate::namespace::{grants, import, lifecycle, lock, outbox, reports};
use crate::step::{Step, TransitionError};
use crate::store::{Read, StoreError};
use serde::{Deserialize, Serialize};

/// The settings that gateways need. Every change increments the bucket's settings version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketFeatures {
    /// The bucket's ownership settings and grants, if its own row does not fully describe them.
    pub grants: Option<grants::BucketGrants>,
    /// `None` unless object lock is enabled.
    pub lock: Option<lock::BucketLock>,
    pub lifecycle: Option<lifecycle::BucketLifecycle>,
    /// Whether the bucket has notification rules.
    pub notifies: bool,
}

pub(crate) fn of_bucket(rows: &dyn Read, bucket: BucketId) -> Result<BucketFeatures, StoreError> {
    Ok(BucketFeatures {
        grants: grants::of_bucket(rows, bucket)?,
        lock: lock::of_bucket(rows, bucket)?,
        lifecycle: lifecycle::of_bucket(rows, bucket)?,
        notifies: outbox::has_notifications(rows, bucket)?,
    })
}

/// Deletes these settings for a bucket that is being deleted.
pub(crate) fn forget_bucket(step: &mut Step<'_>, bucket: BucketId) -> Result<(), TransitionError> {
    if step.level < FEATURES_LEVEL {
        return Ok(());
    }
    import::forget_bucket(step, bucket)?;
    lock::forget_bucket(step, bucket)?;
    grants::forget_bucket(step, bucket)?;
    lifecycle::forget_bucket(step, bucket)?;
    outbox::forget_bucket(step, bucket)?;
    reports::forget_bucket(step, bucket)
}
