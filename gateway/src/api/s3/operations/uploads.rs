//! ListMultipartUploads and ListParts.

use super::encryption::may_show_checksums;
use super::listing::{reserve_listing_memory, with_permit};
use super::multipart::open_upload;
use super::operation::Support::Yes;
use super::operation::{Handler, Operation, Work, respond_without_body};
use crate::api::limits::LISTED_BYTES;
use crate::api::s3::call::Call;
use crate::api::s3::call::errors::operation_error;
use crate::api::s3::route::Verb::Get;
use crate::s3_errors::s3_error;
use ullage_model::ids::UploadRef;
use ullage_model::namespace::legacy::UploadRow3;
use ullage_model::namespace::lookup::{UploadedPart, UploadsRequest};
use ullage_s3_policy::Action;
use ullage_s3_protocol::convert::{etag, object_checksum, parse_upload_id, time, upload_id};
use ullage_s3_protocol::requests::needs::RequiredPermissions;
use ullage_s3_protocol::requests::uploads::{ListMultipartUploads, ListParts};
use ullage_s3_protocol::responses::{ListPartsResponse, ListUploadsResponse, Owner, PartEntry, UploadEntry};
use ullage_s3_protocol::{Reply, Result, owners};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        support: Yes("prefix, delimiter, both markers, `max-uploads` 0 to 1000, `encoding-type=url`"),
        parameters: &[
            "prefix",
            "delimiter",
            "key-marker",
            "upload-id-marker",
            "max-uploads",
            "encoding-type",
        ],
        work: Work::Handler(&Handler {
            read: ListMultipartUploads::read,
            needs: |it| RequiredPermissions::of_bucket(Action::ListBucketMultipartUploads, &it.bucket),
            perform: |call, body, it| respond_without_body(body, list(call, it)),
        }),
        ..Operation::new("ListMultipartUploads", Get.bucket(&["uploads"]))
    },
    Operation {
        support: Yes(
            "`part-number-marker`, `max-parts` 0 to 1000; includes checksums if the upload requested them",
        ),
        parameters: &["part-number-marker", "max-parts"],
        work: Work::Handler(&Handler {
            read: ListParts::read,
            needs: |it| {
                RequiredPermissions::of_object(
                    Action::ListMultipartUploadParts,
                    &it.upload.bucket,
                    &it.upload.key,
                )
            },
            perform: |call, body, it| respond_without_body(body, parts(call, it)),
        }),
        ..Operation::new("ListParts", Get.object(&["uploadId"]))
    },
];

async fn list(call: &Call<'_>, request: &ListMultipartUploads) -> Result<Reply> {
    let memory = reserve_listing_memory(call, request.max_uploads, LISTED_BYTES.object).await?;
    let after = match &request.upload_id_marker {
        _ if request.key_marker.is_empty() => None,
        None => Some((request.key_marker.clone(), None)),
        Some(marker) => Some((request.key_marker.clone(), Some(parse_upload_id(marker)?.upload))),
    };
    let page = call.run_authorized(&request.bucket, |_, bucket| {
        let query = UploadsRequest {
            bucket: bucket.bucket,
            prefix: request.prefix.clone(),
            delimiter: request.delimiter.clone().unwrap_or_default(),
            after: after.clone(),
            limit: request.max_uploads as usize,
        };
        async move {
            let page = call.store.uploads(&bucket, query).await?;
            Ok((page, bucket))
        }
    });
    let (page, bucket) = page.await.map_err(operation_error)?;
    let random = page.uploads.last().map_or(0, |row| row.random);
    let mut uploads = Vec::new();
    for row in page.uploads {
        let initiator = call.named_owner(row.creator).await?;
        let owner = call
            .named_owner(owners::of_object(&bucket, row.creator, &row.metadata))
            .await?;
        uploads.push(entry(row, initiator, owner));
    }
    let response = ListUploadsResponse {
        next: page.next.map(|(key, upload)| {
            // The page ends with this upload, so the random half of its ID is known.
            let name = upload.map(|upload| upload_id(UploadRef { upload, random }));
            (key, name)
        }),
        uploads,
        common_prefixes: page.common_prefixes,
    };
    Ok(with_permit(memory, response.into_reply(request)))
}

fn entry(row: UploadRow3, initiator: Owner, owner: Owner) -> UploadEntry {
    UploadEntry {
        upload_id: upload_id(UploadRef {
            upload: row.upload,
            random: row.random,
        }),
        key: row.key,
        initiated: time(row.initiated),
        initiator,
        owner,
        storage_class: row.class,
        checksum: row.checksum,
    }
}

async fn parts(call: &Call<'_>, request: &ListParts) -> Result<Reply> {
    let memory = reserve_listing_memory(call, request.max_parts, LISTED_BYTES.object).await?;
    let bucket = call.bucket(&request.upload.bucket).await?;
    let (upload, row) = open_upload(call, &bucket, &request.upload).await?;
    let limit = request.max_parts as usize;
    let parts = call.store.parts(upload, request.part_number_marker, limit).await;
    let (parts, more) = parts.map_err(s3_error)?;
    let shows_checksums = row.checksum.is_some() && may_show_checksums(call, &row)?;
    let response = ListPartsResponse {
        parts: parts
            .into_iter()
            .map(|part| part_entry(part, shows_checksums))
            .collect(),
        is_truncated: more && limit > 0,
        initiator: call.named_owner(row.creator).await?,
        owner: call
            .named_owner(owners::of_object(&bucket, row.creator, &row.metadata))
            .await?,
        storage_class: row.class,
        checksum: row.checksum,
    };
    let abort = super::lifecycle::abort_headers(&bucket, &row.key, row.initiated);
    Ok(with_permit(
        memory,
        response.into_reply(request).with_headers(abort),
    ))
}

fn part_entry(part: UploadedPart, shows_checksums: bool) -> PartEntry {
    let checksum = part.checksum.filter(|_| shows_checksums);
    PartEntry {
        number: part.number,
        etag: etag(&part.etag),
        last_modified: time(part.modified),
        bytes: part.bytes,
        checksum: checksum
            .as_ref()
            .and_then(object_checksum)
            .map(|object| object.checksum),
    }
}
