//! The S3 Control operations on bucket tags, which Terraform uses. They change individual tags in the set
//! that PutBucketTagging replaces as a whole.

use super::operation::Support::Yes;
use super::operation::{Handler, Operation, Work, document, respond, respond_without_body};
use crate::api::s3::accepted::ACCOUNT;
use crate::api::s3::call::errors::{Attempt, operation_error};
use crate::api::s3::call::{Body, Call, audited};
use crate::api::s3::route::Verb::{Delete, Get, Post};
use futures::{FutureExt as _, TryFutureExt as _};
use ullage_gateway_core::data::put::PutError;
use ullage_gateway_core::data::settings::{Bucket, bucket_ref};
use ullage_model::namespace::rows::BucketDocumentKind::Tagging;
use ullage_s3_policy::Action;
use ullage_s3_protocol::limits::{BUCKET_TAGS_MAX, TAGGING_BODY_MAX};
use ullage_s3_protocol::requests::needs::{RequiredPermission, RequiredPermissions};
use ullage_s3_protocol::responses::{deleted, tagging_document};
use ullage_s3_protocol::tagging::Tags;
use ullage_s3_protocol::xml::XmlWriter;
use ullage_s3_protocol::{Head, Reply, Result, S3Error};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        support: Yes("S3 Control operation: lists a bucket's tags"),
        headers: &[ACCOUNT],
        work: Work::Handler(&Handler {
            read: Resource::read,
            needs: |it| RequiredPermissions::of_bucket(Action::ListTagsForResource, &it.bucket),
            perform: |call, body, it| respond_without_body(body, list(call, it)),
        }),
        ..Operation::new("ListTagsForResource", Get.object(&[]).with_control_path(PATH))
    },
    Operation {
        support: Yes("S3 Control operation: sets the given bucket tags and keeps the others"),
        headers: &[ACCOUNT],
        body: document(TAGGING_BODY_MAX),
        work: Work::Handler(&Handler {
            read: Resource::read,
            needs: |_| RequiredPermissions::ByHandler,
            perform: |call, body, it| respond(tag(call, body, it)),
        }),
        ..Operation::new("TagResource", Post.object(&[]).with_control_path(PATH))
    },
    Operation {
        support: Yes("S3 Control operation: removes the given bucket tags"),
        headers: &[ACCOUNT],
        parameters: &[KEYS],
        work: Work::Handler(&Handler {
            read: Resource::read,
            needs: |_| RequiredPermissions::ByHandler,
            perform: |call, body, it| respond_without_body(body, untag(call, it)),
        }),
        ..Operation::new("UntagResource", Delete.object(&[]).with_control_path(PATH))
    },
];

/// The path prefix, which is followed by the resource's ARN.
const PATH: &str = "/v20180820/tags/";
const KEYS: &str = "tagKeys";

#[derive(Debug)]
struct Resource {
    bucket: String,
}

impl Resource {
    fn read(head: &Head<'_>) -> Result<Self> {
        let (_, arn) = head
            .key()
            .and_then(|key| key.split_once("tags/"))
            .unwrap_or_default();
        match arn.strip_prefix("arn:aws:s3:::") {
            Some(bucket) if !bucket.is_empty() && !bucket.contains('/') => Ok(Self {
                bucket: bucket.to_owned(),
            }),
            _ => Err(S3Error::argument(
                "ResourceArn",
                arn,
                "The resource must be a bucket: arn:aws:s3:::NAME",
            )),
        }
    }
}

async fn list(call: &Call<'_>, resource: &Resource) -> Result<Reply> {
    let tags = call.run_authorized(&resource.bucket, |_, bucket| async move {
        load_tags(call, &bucket).await
    });
    let tags = tags.await.map_err(operation_error)?;
    Ok(Reply::xml(XmlWriter::document(
        "ListTagsForResourceResult",
        |xml| tags.write(xml, "Tags"),
    )))
}

async fn tag(call: &Call<'_>, body: Body<'_>, resource: &Resource) -> Result<Reply> {
    call.require_bucket(&resource.bucket).await?;
    let tags = Tags::parse_named(
        &body.document().await?,
        ["TagResourceRequest", "Tags"],
        BUCKET_TAGS_MAX,
    )?;
    change(call, resource, Action::TagResource, &tags).await
}

async fn untag(call: &Call<'_>, resource: &Resource) -> Result<Reply> {
    let keys = call.request.head.query().iter().filter(|(name, _)| name == KEYS);
    let named = Tags(keys.map(|(_, key)| (key.to_string(), String::new())).collect());
    change(call, resource, Action::UntagResource, &named).await
}

/// Sets or removes the given tags. A concurrent change increments the bucket's settings version, which causes
/// a retry.
async fn change(call: &Call<'_>, resource: &Resource, action: Action, named: &Tags) -> Result<Reply> {
    let mut need = RequiredPermission::bucket(action, &resource.bucket);
    need.details.tags.clone_from(&named.0);
    let needs = [need];
    let result = call.run_authorized_for(&resource.bucket, &needs, |actor, bucket| async move {
        let Tags(mut tags) = load_tags(call, &bucket).await?;
        tags.retain(|(key, _)| named.0.iter().all(|(other, _)| other != key));
        if action == Action::TagResource {
            tags.extend_from_slice(&named.0);
        }
        let tags = Tags::checked(tags, BUCKET_TAGS_MAX)?;
        let document = (!tags.0.is_empty()).then(|| tagging_document(&tags));
        Ok(call
            .store
            .set_bucket_document(actor, bucket_ref(&bucket), Tagging, document)
            .await?)
    });
    audited(call, &resource.bucket, result.map_err(operation_error).boxed()).await?;
    Ok(deleted())
}

async fn load_tags(call: &Call<'_>, bucket: &Bucket) -> Attempt<Tags> {
    match call.store.bucket_document(bucket, Tagging).await? {
        Some(document) => {
            Tags::parse_document(document.as_bytes(), BUCKET_TAGS_MAX).map_err(PutError::Rejected)
        }
        None => Ok(Tags::default()),
    }
}
