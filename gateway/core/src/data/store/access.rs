//! Changes the access settings of buckets and objects.

use super::Store;
use crate::error::Error;
use ullage_model::namespace::request::{Actor, BucketRef};
use ullage_model::namespace::rows::BucketAccess;
use ullage_model::typed::session_command;

impl Store {
    /// Changes a bucket's access settings.
    pub async fn set_bucket_access(
        &self,
        actor: Actor,
        bucket: BucketRef,
        access: BucketAccess,
    ) -> Result<(), Error> {
        let command = session_command::SetBucketAccess {
            actor,
            bucket,
            access,
        };
        self.change_bucket(command, actor, bucket).await
    }
}
