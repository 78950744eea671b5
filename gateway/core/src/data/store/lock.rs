//! Object lock settings of buckets and of existing versions.

use super::Store;
use crate::error::Error;
use ullage_model::command::SessionCommand;
use ullage_model::ids::VersionName;
use ullage_model::namespace::lock::{BucketLock, ChangeLock, LockCommand};
use ullage_model::namespace::request::{Actor, BucketRef};
use ullage_model::reply::Reply;

impl Store {
    /// Enables object lock in a bucket, or changes its default retention.
    pub async fn configure_lock(
        &self,
        actor: Actor,
        bucket: BucketRef,
        lock: BucketLock,
    ) -> Result<(), Error> {
        let command = SessionCommand::Lock(LockCommand::Configure { actor, bucket, lock });
        let result = self.submit(command, Some((actor, bucket))).await;
        self.engine.settings.invalidate(actor.user, bucket.bucket);
        expect_response!(result?, Reply::Done => (), "configure object lock")
    }

    /// Changes the lock of a version, and returns the version's name.
    pub async fn change_lock(&self, change: ChangeLock) -> Result<Option<VersionName>, Error> {
        let settings = (change.actor, change.bucket);
        let reply = self
            .submit(SessionCommand::Lock(LockCommand::Change(change)), Some(settings))
            .await?;
        expect_response!(reply, Reply::Changed { name, .. } => name, "change object lock")
    }
}
