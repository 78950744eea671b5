//! Object and bucket tagging.

use super::bucket_documents;
use super::operation::Support::Yes;
use super::operation::{Handler, OnBucket, Operation, Work, document, respond, respond_without_body};
use super::read::lookup_version;
use super::versioning::update_error;
use crate::api::s3::call::{Body, Call};
use crate::api::s3::route::Verb::{Delete, Get, Put};
use http::StatusCode;
use ullage_gateway_core::data::settings::bucket_ref;
use ullage_model::namespace::request::SetObjectTags;
use ullage_model::namespace::rows::BucketDocumentKind;
use ullage_s3_policy::Action;
use ullage_s3_protocol::limits::{BUCKET_TAGS_MAX, OBJECT_TAGS_MAX, TAGGING_BODY_MAX};
use ullage_s3_protocol::requests::needs::{RequiredPermission, RequiredPermissions, VersionActions};
use ullage_s3_protocol::requests::{BucketRequest, ObjectRequest};
use ullage_s3_protocol::responses::{deleted, tagging, tagging_document};
use ullage_s3_protocol::tagging::Tags;
use ullage_s3_protocol::versioning::{format_version_id, version_name};
use ullage_s3_protocol::{ErrorCode, Reply, Result};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        support: Yes("`versionId`"),
        parameters: &["versionId"],
        work: Work::Handler(&Handler {
            read: ObjectRequest::read,
            needs: |it| RequiredPermissions::of_version(GET, it),
            perform: |call, body, it| respond_without_body(body, get(call, it)),
        }),
        ..Operation::new("GetObjectTagging", Get.object(&["tagging"]))
    },
    Operation {
        support: Yes(
            "`versionId`; up to 10 tags, with keys of up to 128 and values of up to 256 characters from \
             S3's character set; Content-MD5 and checksums are verified; Last-Modified is unchanged",
        ),
        parameters: &["versionId"],
        body: document(TAGGING_BODY_MAX),
        work: Work::Handler(&Handler {
            read: ObjectRequest::read,
            // Authorization depends on the tags in the body.
            needs: |_| RequiredPermissions::ByHandler,
            perform: |call, body, it| respond(put(call, body, it)),
        }),
        ..Operation::new("PutObjectTagging", Put.object(&["tagging"]))
    },
    Operation {
        support: Yes("`versionId`"),
        parameters: &["versionId"],
        work: Work::Handler(&Handler {
            read: ObjectRequest::read,
            needs: |it| RequiredPermissions::of_version(DELETE, it),
            perform: |call, body, it| respond_without_body(body, delete(call, it)),
        }),
        ..Operation::new("DeleteObjectTagging", Delete.object(&["tagging"]))
    },
    Operation {
        support: Yes("returns NoSuchTagSet if none is set"),
        work: Work::Handler(&OnBucket(Action::GetBucketTagging, |call, body, it| {
            let absent = ErrorCode::NoSuchTagSet;
            respond_without_body(body, bucket_documents::get(call, it, KIND, absent))
        })),
        ..Operation::new("GetBucketTagging", Get.bucket(&["tagging"]))
    },
    Operation {
        support: Yes(
            "up to 50 tags from S3's character set; keys must not start with `aws:`; Content-MD5 or a checksum is required; an empty tag set deletes the tags",
        ),
        body: document(TAGGING_BODY_MAX),
        digest_required: true,
        work: Work::Handler(&OnBucket(Action::PutBucketTagging, |call, body, it| {
            respond(put_bucket_tags(call, body, it))
        })),
        ..Operation::new("PutBucketTagging", Put.bucket(&["tagging"]))
    },
    Operation {
        support: Yes(""),
        work: Work::Handler(&OnBucket(Action::PutBucketTagging, |call, body, it| {
            respond_without_body(body, bucket_documents::delete(call, it, KIND))
        })),
        ..Operation::new("DeleteBucketTagging", Delete.bucket(&["tagging"]))
    },
];

const KIND: BucketDocumentKind = BucketDocumentKind::Tagging;

pub(super) const GET: VersionActions = VersionActions {
    current: Action::GetObjectTagging,
    specific: Action::GetObjectVersionTagging,
};
const PUT: VersionActions = VersionActions {
    current: Action::PutObjectTagging,
    specific: Action::PutObjectVersionTagging,
};
const DELETE: VersionActions = VersionActions {
    current: Action::DeleteObjectTagging,
    specific: Action::DeleteObjectVersionTagging,
};

async fn get(call: &Call<'_>, request: &ObjectRequest) -> Result<Reply> {
    let (found, _) = lookup_version(call, "GET", request.as_parts(), None).await?;
    let reply = tagging(&Tags(found.version.metadata.tags));
    Ok(reply.with_version(format_version_id(found.name)))
}

async fn put(call: &Call<'_>, body: Body<'_>, request: &ObjectRequest) -> Result<Reply> {
    call.require_bucket(&request.bucket).await?;
    let tags = Tags::parse_document(&body.document().await?, OBJECT_TAGS_MAX)?;
    let version = set(call, request, PUT, "PUT", tags).await?;
    Ok(Reply::empty(StatusCode::OK).with_version(version))
}

async fn delete(call: &Call<'_>, request: &ObjectRequest) -> Result<Reply> {
    let version = set(call, request, DELETE, "DELETE", Tags::default()).await?;
    Ok(deleted().with_version(version))
}

/// Replaces the tags, and returns the version ID to report.
async fn set(
    call: &Call<'_>,
    request: &ObjectRequest,
    actions: VersionActions,
    method: &'static str,
    tags: Tags,
) -> Result<Option<String>> {
    let version_id = request.version_id.as_deref();
    let version = version_name(version_id)?;
    let mut need = RequiredPermission::version(actions, &request.bucket, &request.key, version_id);
    need.details.tags.clone_from(&tags.0);
    let needs = [need];
    let object = (request.key.as_str(), version);
    let changed = call.run_authorized_change(&request.bucket, object, &needs, |actor, bucket, seen| {
        let set = SetObjectTags {
            actor,
            bucket: bucket_ref(&bucket),
            key: request.key.clone(),
            version,
            seen,
            tags: tags.0.clone(),
        };
        async move { Ok(call.store.set_tags(set).await?) }
    });
    let error = match changed.await {
        Ok(changed) => return Ok(format_version_id(changed)),
        Err(error) => update_error(error, method, &request.key, version_id),
    };
    Err(call.hide_not_found_for(&needs, error).await)
}

/// An empty tag set deletes the document.
async fn put_bucket_tags(call: &Call<'_>, body: Body<'_>, request: &BucketRequest) -> Result<Reply> {
    let tags = Tags::parse_document(&body.document().await?, BUCKET_TAGS_MAX)?;
    let document = (!tags.0.is_empty()).then(|| tagging_document(&tags));
    bucket_documents::set(call, request, KIND, document).await?;
    Ok(Reply::empty(StatusCode::NO_CONTENT))
}
