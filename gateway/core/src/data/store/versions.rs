//! Deletes objects and versions, lists versions, and configures bucket versioning.

use super::Store;
use crate::error::Error;
use ullage_model::command::SessionCommand;
use ullage_model::ids::VersionName;
use ullage_model::namespace::lookup::{VersionsReply, VersionsRequest};
use ullage_model::namespace::request::{Actor, BucketRef, Conditions, DeleteObject};
use ullage_model::namespace::rows::{BucketRow, Versioning};
use ullage_model::typed::{ObjectDeletion, Request, lock_command, query, session_command};

/// A request to delete an object or one of its versions.
#[derive(Clone, Debug)]
pub struct DeleteRequest {
    pub actor: Actor,
    /// The bucket, with the settings version that the request was authorized under.
    pub bucket: BucketRef,
    pub key: String,
    /// The version or delete marker to remove permanently. `None` deletes the current object.
    pub version: Option<VersionName>,
    /// Preconditions on the current version.
    pub conditions: Conditions,
}

impl Store {
    /// Deletes an object, or permanently deletes one of its versions.
    pub async fn delete(&self, delete: DeleteRequest) -> Result<ObjectDeletion, Error> {
        self.delete_by(delete, session_command::DeleteObject).await
    }

    /// Like [`Store::delete`], but bypasses governance-mode retention.
    pub async fn delete_bypassing(&self, delete: DeleteRequest) -> Result<ObjectDeletion, Error> {
        self.delete_by(delete, lock_command::DeleteBypassing).await
    }

    async fn delete_by<C: Request<SessionCommand, Response = ObjectDeletion>>(
        &self,
        delete: DeleteRequest,
        command: fn(DeleteObject) -> C,
    ) -> Result<ObjectDeletion, Error> {
        let (actor, bucket) = (delete.actor, delete.bucket);
        let command = command(DeleteObject {
            actor,
            bucket,
            key: delete.key,
            version: delete.version,
            conditions: delete.conditions,
            random: self.engine.context.random.number(),
            now: self.engine.context.clock.wall(),
        });
        self.submit(command, Some((actor, bucket))).await
    }

    /// Returns a page of a bucket's versions and delete markers. If the page is empty, this can fail like
    /// [`Store::head`].
    pub async fn versions(
        &self,
        bucket: &BucketRow,
        request: VersionsRequest,
    ) -> Result<VersionsReply, Error> {
        let page = self.query(query::Versions(request)).await?;
        if page.versions.is_empty() && page.common_prefixes.is_empty() {
            self.engine.settings.confirm_bucket(bucket).await?;
        }
        Ok(page)
    }

    /// Sets a bucket's versioning state.
    pub async fn set_versioning(
        &self,
        actor: Actor,
        bucket: BucketRef,
        versioning: Versioning,
    ) -> Result<(), Error> {
        let command = session_command::SetVersioning {
            actor,
            bucket,
            versioning,
        };
        self.change_bucket(command, actor, bucket).await
    }
}
