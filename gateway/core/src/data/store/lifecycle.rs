//! Commands and queries for lifecycle rules.

use super::Store;
use crate::error::Error;
use ullage_model::command::SessionCommand;
use ullage_model::namespace::FEATURES_LEVEL;
use ullage_model::namespace::lifecycle::{
    BucketLifecycle, LifecycleCommand, LifecycleQuery, LifecycleResponse, LifecycleStatus,
};
use ullage_model::namespace::request::{Actor, BucketRef};
use ullage_model::query::{Query, QueryResponse};
use ullage_model::reply::Reply;

impl Store {
    /// Replaces or deletes the lifecycle rules of a bucket.
    pub async fn configure_lifecycle(
        &self,
        actor: Actor,
        bucket: BucketRef,
        rules: Option<BucketLifecycle>,
    ) -> Result<(), Error> {
        let command = LifecycleCommand::Configure {
            actor,
            bucket,
            rules,
            now: self.wall(),
        };
        let result = self
            .submit(
                SessionCommand::Lifecycle(Box::new(command)),
                Some((actor, bucket)),
            )
            .await;
        self.engine.settings.invalidate(actor.user, bucket.bucket);
        expect_response!(result?, Reply::Done => (), "configure lifecycle rules")
    }

    /// Returns the progress of lifecycle processing, or `None` if no bucket has ever had rules.
    pub async fn lifecycle_status(&self) -> Result<Option<LifecycleStatus>, Error> {
        if self.view().format_level < FEATURES_LEVEL {
            return Ok(None);
        }
        let response = self.query(Query::Lifecycle(LifecycleQuery::Status)).await?;
        let LifecycleResponse::Status(status) =
            expect_response!(response, QueryResponse::Lifecycle(it) => *it, "get lifecycle status")?;
        Ok(status)
    }
}
