//! Commands and queries for lifecycle rules.

use super::Store;
use crate::error::Error;
use ullage_model::namespace::lifecycle::{BucketLifecycle, LifecycleStatus};
use ullage_model::namespace::request::{Actor, BucketRef};
use ullage_model::typed::{lifecycle_command, lifecycle_query};

impl Store {
    /// Replaces or deletes the lifecycle rules of a bucket.
    pub async fn configure_lifecycle(
        &self,
        actor: Actor,
        bucket: BucketRef,
        rules: Option<BucketLifecycle>,
    ) -> Result<(), Error> {
        let command = lifecycle_command::Configure {
            actor,
            bucket,
            rules,
            now: self.wall(),
        };
        self.change_bucket(command, actor, bucket).await
    }

    /// Returns the progress of lifecycle processing, or `None` if no bucket has ever had rules.
    pub async fn lifecycle_status(&self) -> Result<Option<LifecycleStatus>, Error> {
        self.query(lifecycle_query::Status).await
    }
}
