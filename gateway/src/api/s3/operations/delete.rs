//! DeleteObject and DeleteObjects.

use super::listing::with_permit;
use super::object_lock;
use super::operation::Support::Partly;
use super::operation::{Handler, Operation, Work, document, respond, respond_without_body};
use crate::api::limits::DELETES_IN_FLIGHT;
use crate::api::s3::call::errors::{Attempt, write_error};
use crate::api::s3::call::{Body, Call, access_records};
use crate::api::s3::route::Verb::{Delete, Post};
use crate::api::trace;
use futures::StreamExt as _;
use ullage_gateway_core::data::get::{FoundVersion, Lookup};
use ullage_gateway_core::data::put::PutError;
use ullage_gateway_core::data::settings::{Bucket, bucket_ref};
use ullage_gateway_core::data::store::DeleteRequest;
use ullage_gateway_core::error::Error;
use ullage_model::ids::VersionName;
use ullage_model::namespace::request::Conditions;
use ullage_model::rejection::Rejection;
use ullage_s3_protocol::conditions::{DeleteCondition, WriteCondition};
use ullage_s3_protocol::convert::{delete_conditions, etag, time};
use ullage_s3_protocol::limits::DELETE_OBJECTS_BODY_MAX;
use ullage_s3_protocol::object_lock::without_reason;
use ullage_s3_protocol::request_xml::{DeleteObjectsBody, ObjectToDelete};
use ullage_s3_protocol::requests::BucketRequest;
use ullage_s3_protocol::requests::delete::DeleteObject;
use ullage_s3_protocol::requests::needs::{DELETE, RequiredPermission, RequiredPermissions};
use ullage_s3_protocol::responses::{DeleteObjectsResponse, DeleteOutcome, DeletedVersion, deleted};
use ullage_s3_protocol::versioning::{format_version_id, version_name};
use ullage_s3_protocol::{Reply, Result, S3Error};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        support: Partly(
            "`versionId`; If-Match and [conditions on size and time](#deletes-under-conditions) are \
             evaluated against the version being deleted, but return 501 for a noncurrent `null` \
             version; deleting a nonexistent object succeeds",
        ),
        parameters: &["versionId"],
        conditional: true,
        work: Work::Handler(&Handler {
            read: DeleteObject::read,
            needs: DeleteObject::needs,
            perform: |call, body, it| respond_without_body(body, delete_object(call, it)),
        }),
        ..Operation::new("DeleteObject", Delete.object(&[]))
    },
    Operation {
        support: Partly(
            "1 to 1000 keys, `Quiet`, and a `VersionId` per key; `ETag`, `Size` and `LastModifiedTime` \
             work as in DeleteObject, including its 501 case. Content-MD5 or a checksum is required",
        ),
        body: document(DELETE_OBJECTS_BODY_MAX),
        digest_required: true,
        work: Work::Handler(&Handler {
            read: BucketRequest::read,
            // Each key is authorized separately.
            needs: |_| RequiredPermissions::ByHandler,
            perform: |call, body, it| respond(delete_objects(call, body, it)),
        }),
        ..Operation::new("DeleteObjects", Post.bucket(&["delete"]))
    },
];

/// Deleting a nonexistent object succeeds.
async fn delete_object(call: &Call<'_>, request: &DeleteObject) -> Result<Reply> {
    let result = delete(call, &request.bucket, &request.object).await?;
    Ok(deleted()
        .with_version(result.version_id)
        .with_delete_marker(result.delete_marker))
}

/// Deletes the keys independently and concurrently. A key that the caller may not delete gets its own error
/// entry.
async fn delete_objects(call: &Call<'_>, body: Body<'_>, request: &BucketRequest) -> Result<Reply> {
    let bucket = request.bucket.as_str();
    call.require_bucket(bucket).await?;
    let read = body.document_with_response_memory(DeleteObjectsResponse::bytes_max);
    let (document, memory) = read.await?;
    let document = DeleteObjectsBody::parse(&document)?;
    let needs: Vec<_> = document.objects.iter().map(|it| need(bucket, it)).collect();
    call.count_batch_by_object(bucket, &needs).await?;
    drop(needs);
    let deletes = document.objects.into_iter().map(|object| async move {
        let outcome = delete(call, bucket, &object).await;
        DeleteOutcome {
            key: object.key,
            version_id: object.version_id,
            outcome: outcome.map_err(without_reason),
        }
    });
    let outcomes = futures::stream::iter(deletes).buffered(DELETES_IN_FLIGHT);
    let response = DeleteObjectsResponse {
        outcomes: outcomes.collect().await,
        quiet: document.quiet,
    };
    if let Some(error) = response.outcomes.iter().find_map(|it| it.outcome.as_ref().err()) {
        trace::note_error(error);
    }
    access_records::record_deletes(call, bucket, &response.outcomes);
    Ok(with_permit(memory, response.into_reply()))
}

/// Evaluates a delete's condition against the version that it names, and returns the conditions that remain
/// for the delete command. The command can only evaluate them against the current version.
async fn conditions_on_version(
    call: &Call<'_>,
    bucket: &Bucket,
    object: &ObjectToDelete,
    version: VersionName,
) -> Attempt<Conditions> {
    let head = async |version| {
        let name = call.object_name(bucket, &object.key, version);
        call.store.head(bucket, &name).await.map(Lookup::found)
    };
    let named = head(Some(version)).await?;
    let named = named.map(|found| found.version);
    let named = named.map(|it| (etag(&it.etag), it.bytes, time(it.modified)));
    if !object.condition.holds(
        named
            .as_ref()
            .map(|(etag, bytes, modified)| (etag, *bytes, *modified)),
    ) {
        return Err(PutError::Rejected(
            object.condition.failure_error(named.is_some()),
        ));
    }
    // A version with an ID is immutable, so the condition still holds when the command runs.
    if let VersionName::Id(_) = version {
        return Ok(Conditions::default());
    }
    let is_null = |found: FoundVersion| matches!(found.name, None | Some(VersionName::Null));
    if head(None).await?.is_some_and(is_null) {
        Ok(delete_conditions(&object.condition))
    } else {
        let name = object.condition.name();
        Err(PutError::Rejected(S3Error::unsupported_header(name)))
    }
}

fn need(bucket: &str, object: &ObjectToDelete) -> RequiredPermission {
    let if_match = match &object.condition.tags {
        WriteCondition::If { matches, .. } => matches.as_ref(),
        WriteCondition::Always => None,
    };
    RequiredPermission::version(DELETE, bucket, &object.key, object.version_id.as_deref()).if_match(if_match)
}

async fn delete(call: &Call<'_>, bucket: &str, object: &ObjectToDelete) -> Result<DeletedVersion> {
    let version = version_name(object.version_id.as_deref())?;
    let needs = [need(bucket, object)];
    let deleted = call.run_authorized_for(bucket, &needs, |actor, bucket| async move {
        let conditions = match version {
            Some(name) if object.condition != DeleteCondition::default() => {
                conditions_on_version(call, &bucket, object, name).await?
            }
            _ => delete_conditions(&object.condition),
        };
        let delete = DeleteRequest {
            actor,
            bucket: bucket_ref(&bucket),
            key: object.key.clone(),
            version,
            conditions,
        };
        let bypass = object_lock::bypasses_governance(call, actor, &bucket, &object.key).await?;
        Ok(if bypass {
            call.store.delete_bypassing(delete).await?
        } else {
            call.store.delete(delete).await?
        })
    });
    let deleted = deleted.await.map_err(|error| match error {
        PutError::Failed(Error::Rejected(Rejection::PreconditionFailed)) => {
            object.condition.failure_error(true)
        }
        error => write_error(error, &object.condition.tags),
    })?;
    Ok(DeletedVersion {
        // The reply cannot spell the ID of an imported version that no longer exists.
        version_id: object
            .version_id
            .clone()
            .or_else(|| format_version_id(deleted.version)),
        delete_marker: deleted.delete_marker,
    })
}
