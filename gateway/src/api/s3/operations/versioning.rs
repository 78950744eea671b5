//! Versioning: resolving the version that a client names, the errors for missing versions, a bucket's
//! versioning state, and ListObjectVersions.

use super::listing::{reserve_listing_memory, with_permit};
use super::operation::Support::Yes;
use super::operation::{Handler, OnBucket, Operation, Work, document, respond, respond_without_body};
use crate::api::limits::LISTED_BYTES;
use crate::api::s3::call::errors::operation_error;
use crate::api::s3::call::owners::OtherWriters;
use crate::api::s3::call::{Body, Call, audited};
use crate::api::s3::route::Verb::{Get, Put};
use futures::{FutureExt as _, TryFutureExt as _};
use http::StatusCode;
use std::sync::Arc;
use ullage_gateway_core::data::get::Lookup;
use ullage_gateway_core::data::put::PutError;
use ullage_gateway_core::data::settings::bucket_ref;
use ullage_gateway_core::error::Error;
use ullage_model::namespace::lookup::{ListedVersion, VersionsRequest};
use ullage_model::rejection::Rejection;
use ullage_s3_policy::Action;
use ullage_s3_protocol::convert::{etag, time};
use ullage_s3_protocol::limits::VERSIONING_BODY_MAX;
use ullage_s3_protocol::requests::BucketRequest;
use ullage_s3_protocol::requests::listing::ListObjectVersions;
use ullage_s3_protocol::requests::needs::RequiredPermissions;
use ullage_s3_protocol::responses::{
    ListVersionsResponse, ListedObject, VersionListEntry, bucket_versioning, delete_marker_not_allowed,
    hidden_by_delete_marker,
};
use ullage_s3_protocol::versioning::{format_version_id, parse_versioning, version_name};
use ullage_s3_protocol::{ErrorCode, Reply, Result, S3Error};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        support: Yes("omits `Status` if versioning was never configured"),
        work: Work::Handler(&OnBucket(Action::GetBucketVersioning, |call, body, it| {
            respond_without_body(body, get(call, it))
        })),
        ..Operation::new("GetBucketVersioning", Get.bucket(&["versioning"]))
    },
    Operation {
        support: Yes(
            "Enabled and Suspended; MFA delete returns 501. A version ID is 32 hexadecimal digits, unless it was imported. An \
             object written while versioning is off or suspended has the version ID `null`, and each key \
             has at most one such version",
        ),
        body: document(VERSIONING_BODY_MAX),
        work: Work::Handler(&OnBucket(Action::PutBucketVersioning, |call, body, it| {
            respond(put(call, body, it))
        })),
        ..Operation::new("PutBucketVersioning", Put.bucket(&["versioning"]))
    },
    Operation {
        support: Yes(
            "prefix, delimiter, `key-marker`, `version-id-marker`, `max-keys` 0 to 1000, \
             `encoding-type=url`; sorted by key, newest first, with versions and delete markers \
             interleaved",
        ),
        parameters: &[
            "prefix",
            "delimiter",
            "key-marker",
            "version-id-marker",
            "max-keys",
            "encoding-type",
        ],
        work: Work::Handler(&Handler {
            read: ListObjectVersions::read,
            needs: |it| RequiredPermissions::of_bucket(Action::ListBucketVersions, &it.scope.bucket),
            perform: |call, body, it| respond_without_body(body, list(call, it)),
        }),
        ..Operation::new("ListObjectVersions", Get.bucket(&["versions"]))
    },
];

/// Unwraps the result of looking up a key or a named version.
///
/// # Errors
/// NoSuchKey or NoSuchVersion; MethodNotAllowed if the named version is a delete marker.
pub(super) fn found<T>(
    lookup: Lookup<T>,
    method: &'static str,
    key: &str,
    version_id: Option<&str>,
) -> Result<T> {
    match (lookup, version_id) {
        (Lookup::Found(found), _) => Ok(found),
        (Lookup::NotFound, None) => Err(no_such_key(key)),
        (Lookup::NotFound, Some(version_id)) => Err(no_such_version(key, version_id)),
        (Lookup::DeleteMarker(row), None) => Err(hidden_by_delete_marker(key, &row.name().to_string())),
        (Lookup::DeleteMarker(row), Some(version_id)) => Err(delete_marker_not_allowed(
            method,
            version_id,
            Some(time(row.modified)),
        )),
    }
}

pub(super) fn no_such_version(key: &str, version_id: &str) -> S3Error {
    S3Error::from(ErrorCode::NoSuchVersion)
        .with("Key", key)
        .with("VersionId", version_id)
}

/// Converts a failed update of an object or a named version to an S3 error.
pub(super) fn update_error(
    error: PutError<S3Error>,
    method: &'static str,
    key: &str,
    version_id: Option<&str>,
) -> S3Error {
    match (error, version_id) {
        (PutError::Failed(Error::Rejected(Rejection::NoSuchKey)), _) => no_such_key(key),
        (PutError::Failed(Error::Rejected(Rejection::NoSuchVersion)), Some(version_id)) => {
            no_such_version(key, version_id)
        }
        (PutError::Failed(Error::Rejected(Rejection::DeleteMarker)), Some(version_id)) => {
            delete_marker_not_allowed(method, version_id, None)
        }
        (error, _) => operation_error(error),
    }
}

async fn get(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    let bucket = super::bucket_documents::fresh_bucket(call, &request.bucket).await?;
    Ok(bucket_versioning(bucket.versioning))
}

async fn put(call: &Call<'_>, body: Body<'_>, request: &BucketRequest) -> Result<Reply> {
    let versioning = parse_versioning(&body.document().await?)?;
    let result = call.run_authorized(&request.bucket, |actor, bucket| async move {
        let set = call.store.set_versioning(actor, bucket_ref(&bucket), versioning);
        Ok(set.await?)
    });
    let result = result.map_err(|error| match error {
        PutError::Failed(Error::Rejected(Rejection::Lock(_))) => S3Error::new(
            ErrorCode::InvalidBucketState,
            "An Object Lock configuration is present on this bucket, so the versioning state cannot be changed.",
        ),
        error => operation_error(error),
    });
    audited(call, &request.bucket, result.boxed()).await?;
    Ok(Reply::empty(StatusCode::OK))
}

async fn list(call: &Call<'_>, request: &ListObjectVersions) -> Result<Reply> {
    let scope = &request.scope;
    let marker = version_name(request.version_id_marker.as_deref())?;
    let memory = reserve_listing_memory(call, scope.max_keys, LISTED_BYTES.object).await?;
    let page = call.run_authorized(&scope.bucket, |_, bucket| async move {
        let after = Some(request.key_marker.clone()).filter(|key| !key.is_empty());
        let query = VersionsRequest {
            bucket: bucket.bucket,
            prefix: scope.prefix.clone(),
            delimiter: scope.delimiter.clone().unwrap_or_default(),
            after: after.map(|key| (key, marker)),
            limit: scope.max_keys as usize,
        };
        let page = call.store.versions(&bucket, query).await?;
        Ok((Arc::clone(&bucket), page))
    });
    let (bucket, page) = page.await.map_err(operation_error)?;
    let mut other_writers = OtherWriters::default();
    for (index, (key, _, listed)) in page.versions.iter().enumerate() {
        if let ListedVersion::Object(row) = listed {
            other_writers.note(&bucket, index, key, row);
        }
    }
    let mut entries: Vec<VersionListEntry> = page.versions.into_iter().map(entry).collect();
    for (index, owner) in other_writers.owners(call, &bucket).await? {
        entries[index].owner = Some(owner);
    }
    let response = ListVersionsResponse {
        entries,
        common_prefixes: page.common_prefixes,
        owner: call.named_owner(bucket.creator).await?,
        next: page.next.map(|(key, version)| (key, format_version_id(version))),
    };
    Ok(with_permit(memory, response.into_reply(request)))
}

fn entry((key, is_latest, listed): (String, bool, ListedVersion)) -> VersionListEntry {
    let (name, modified, object) = match listed {
        ListedVersion::Object(row) => {
            let object = ListedObject {
                etag: etag(&row.etag),
                checksum: row.checksum,
                bytes: row.bytes,
                storage_class: row.class.clone(),
            };
            (row.name(), row.modified, Some(object))
        }
        ListedVersion::DeleteMarker(row) => (row.name(), row.modified, None),
    };
    VersionListEntry {
        key,
        version_id: name.to_string(),
        is_latest,
        last_modified: time(modified),
        owner: None,
        object,
    }
}

pub(super) fn no_such_key(key: &str) -> S3Error {
    S3Error::from(ErrorCode::NoSuchKey).with("Key", key)
}
