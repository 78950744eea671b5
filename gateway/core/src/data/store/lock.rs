//! Object lock settings of buckets and of existing versions.

use super::Store;
use crate::error::Error;
use ullage_model::ids::VersionName;
use ullage_model::namespace::lock::{BucketLock, ChangeLock};
use ullage_model::namespace::request::{Actor, BucketRef};
use ullage_model::typed::lock_command;

impl Store {
    /// Enables object lock in a bucket, or changes its default retention.
    pub async fn configure_lock(
        &self,
        actor: Actor,
        bucket: BucketRef,
        lock: BucketLock,
    ) -> Result<(), Error> {
        let command = lock_command::Configure { actor, bucket, lock };
        self.change_bucket(command, actor, bucket).await
    }

    /// Changes the lock of a version, and returns the version's name.
    pub async fn change_lock(&self, change: ChangeLock) -> Result<Option<VersionName>, Error> {
        let settings = (change.actor, change.bucket);
        self.submit(lock_command::Change(change), Some(settings)).await
    }
}
