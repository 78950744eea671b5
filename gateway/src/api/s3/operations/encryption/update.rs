//! UpdateObjectEncryption: re-wraps a version's object key with a different KMS key. The data and its data
//! keys are unchanged.

use super::bucket::BODY_BYTES_MAX;
use super::kms::RequestedKms;
use crate::api::s3::call::{Body, Call};
use crate::api::s3::operations::operation::Support::Partly;
use crate::api::s3::operations::operation::{Handler, Operation, Work, document, respond};
use crate::api::s3::operations::versioning::{found, update_error};
use crate::api::s3::route::Verb::Put;
use http::StatusCode;
use ullage_gateway_core::data::put::PutError;
use ullage_gateway_core::data::settings::bucket_ref;
use ullage_model::namespace::encryption::UpdateEncryption;
use ullage_model::namespace::request::ObservedVersion;
use ullage_model::namespace::rows::ObjectEncryption;
use ullage_s3_policy::Action;
use ullage_s3_protocol::requests::ObjectRequest;
use ullage_s3_protocol::requests::needs::{RequiredPermission, RequiredPermissions, VersionActions};
use ullage_s3_protocol::sse::documents::read_update;
use ullage_s3_protocol::versioning::{format_version_id, version_name};
use ullage_s3_protocol::{Reply, Result, S3Error};

pub(super) const UPDATE: Operation = Operation {
    support: Partly(
        "from SSE-S3 or SSE-KMS to SSE-KMS; `versionId`; the data keys of an SSE-S3 object [stay under \
         the KEK alone](../using-s3/encryption.md#change-an-objects-encryption)",
    ),
    parameters: &["versionId"],
    body: document(BODY_BYTES_MAX),
    work: Work::Handler(&Handler {
        read: ObjectRequest::read,
        needs: |it| RequiredPermissions::Of(vec![need(it)]),
        perform: |call, body, it| respond(update(call, body, it)),
    }),
    ..Operation::new("UpdateObjectEncryption", Put.object(&["encryption"]))
};

fn need(request: &ObjectRequest) -> RequiredPermission {
    let (bucket, key, version_id) = request.as_parts();
    let action = Action::UpdateObjectEncryption;
    RequiredPermission::version(VersionActions::same(action), bucket, key, version_id)
}

async fn update(call: &Call<'_>, body: Body<'_>, request: &ObjectRequest) -> Result<Reply> {
    let (kms_key, bucket_key) = &read_update(&body.document().await?)?;
    let (name, key, version_id) = request.as_parts();
    let (version, needs) = (version_name(version_id)?, [need(request)]);
    let changed =
        call.run_authorized_change(name, (key, version), &needs, |actor, bucket, seen| async move {
            super::require_signature(call)?;
            let lookup = call
                .store
                .head(&bucket, &call.object_name(&bucket, key, version))
                .await?;
            let row = found(lookup, "PUT", key, version_id)?.version;
            let (object_key, from) = match row.metadata.extras().encryption.clone() {
                None => (call.store.new_object_key(), None),
                Some(ObjectEncryption::Kms(from)) => (call.store.unwrap_with_kms(&from).await?, Some(from)),
                Some(ObjectEncryption::Customer { .. }) => {
                    let message =
                        "The encryption of an SSE-C object cannot be updated. Copy it with its key instead.";
                    return Err(PutError::Rejected(S3Error::invalid_request(message)));
                }
            };
            let requested = RequestedKms {
                name: kms_key,
                named_by: bucket.creator,
                context: from.as_ref().map_or("", |from| from.context.as_str()),
                bucket_key: *bucket_key,
            };
            let to = requested.wrap(call, &bucket, &object_key).await?;
            call.check_kms_key(&bucket, None, Some(&ObjectEncryption::Kms(to.clone())))
                .await?;
            let update = UpdateEncryption {
                actor,
                bucket: bucket_ref(&bucket),
                key: key.to_owned(),
                version,
                seen: seen.unwrap_or(ObservedVersion {
                    version: row.version,
                    tags: row.metadata.tags,
                }),
                from,
                to,
                now: call.store.wall(),
            };
            Ok(call.store.update_encryption(update).await?)
        });
    match Box::pin(changed).await {
        Ok(changed) => Ok(Reply::empty(StatusCode::OK).with_version(format_version_id(changed))),
        Err(error) => Err(call
            .hide_not_found_for(&needs, update_error(error, "PUT", key, version_id))
            .await),
    }
}
