//! Deletes objects and versions, lists versions, and configures bucket versioning.

use super::Store;
use crate::error::Error;
use ullage_model::command::SessionCommand;
use ullage_model::ids::VersionName;
use ullage_model::namespace::lock::LockCommand;
use ullage_model::namespace::lookup::{VersionsReply, VersionsRequest};
use ullage_model::namespace::request::{Actor, BucketRef, Conditions, DeleteObject};
use ullage_model::namespace::rows::{BucketRow, Versioning};
use ullage_model::query::{Query, QueryResponse};
use ullage_model::reply::Reply;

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

/// The result of a delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObjectDeletion {
    /// Whether there was anything to delete.
    pub existed: bool,
    /// The delete marker that was created, or the version that the request specified.
    pub version: Option<VersionName>,
    /// Whether `version` is a delete marker.
    pub delete_marker: bool,
}

impl Store {
    /// Deletes an object, or permanently deletes one of its versions.
    pub async fn delete(&self, delete: DeleteRequest) -> Result<ObjectDeletion, Error> {
        self.delete_by(delete, SessionCommand::DeleteObject).await
    }

    /// Like [`Store::delete`], but bypasses governance-mode retention.
    pub async fn delete_bypassing(&self, delete: DeleteRequest) -> Result<ObjectDeletion, Error> {
        self.delete_by(delete, |it| {
            SessionCommand::Lock(LockCommand::DeleteBypassing(it))
        })
        .await
    }

    async fn delete_by(
        &self,
        delete: DeleteRequest,
        command: fn(DeleteObject) -> SessionCommand,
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
        match self.submit(command, Some((actor, bucket))).await? {
            Reply::Deleted {
                existed,
                version,
                delete_marker,
            } => Ok(ObjectDeletion {
                existed,
                version,
                delete_marker,
            }),
            _ => Err(Error::UnexpectedResponse("delete object")),
        }
    }

    /// Returns a page of a bucket's versions and delete markers. If the page is empty, this can fail like
    /// [`Store::head`].
    pub async fn versions(
        &self,
        bucket: &BucketRow,
        request: VersionsRequest,
    ) -> Result<VersionsReply, Error> {
        let response = self.query(Query::Versions(request)).await?;
        let page = expect_response!(response, QueryResponse::Versions(page) => page, "versions")?;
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
        let command = SessionCommand::SetVersioning {
            actor,
            bucket,
            versioning,
        };
        let result = self.submit(command, Some((actor, bucket))).await;
        self.engine.settings.invalidate(actor.user, bucket.bucket);
        expect_response!(result?, Reply::Done => (), "set versioning")
    }
}
