//! ListMultipartUploads and ListParts.

use super::multipart::open_upload;
use super::operation::Here::Yes;
use super::operation::{Handler, Operation, Work, answer_bodiless};
use crate::api::limits::LISTED_BYTES;
use crate::api::s3::answer::Owner;
use crate::api::s3::answer::{ListPartsAnswer, ListUploadsAnswer, PartEntry, UploadEntry};
use crate::api::s3::call::authorize::Needs;
use crate::api::s3::call::convert::{
    algorithm, etag, kind, object_checksum, parse_upload_id, time, upload_id,
};
use crate::api::s3::call::errors::{s3_error, write_error};
use crate::api::s3::call::{Call, owners};
use crate::api::s3::conditions::WriteCondition;
use crate::api::s3::error::{Result, S3Error};
use crate::api::s3::limits;
use crate::api::s3::listing::{digits, encode_urls, owned};
use crate::api::s3::operations::listing::{held, memory};
use crate::api::s3::requests::{UploadRequest, bucket};
use crate::api::s3::route::Verb::Get;
use crate::api::s3::{Head, Reply};
use crate::policy::Action;
use ullage_model::command::UploadRef;
use ullage_model::namespace::rows::UploadRow3;
use ullage_model::wire::metad::{UploadedPart, UploadsRequest};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        here: Yes("prefix, delimiter, both markers, `max-uploads` 0 to 1000, `encoding-type=url`"),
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
            needs: |it| Needs::of_bucket(Action::ListBucketMultipartUploads, &it.bucket),
            perform: |call, body, it| answer_bodiless(body, list(call, it)),
        }),
        ..Operation::new("ListMultipartUploads", Get.bucket(&["uploads"]))
    },
    Operation {
        here: Yes("`part-number-marker`, `max-parts` 0 to 1000; checksums where the upload asked for them"),
        parameters: &["part-number-marker", "max-parts"],
        work: Work::Handler(&Handler {
            read: ListParts::read,
            needs: |it| {
                Needs::of_object(
                    Action::ListMultipartUploadParts,
                    &it.upload.bucket,
                    &it.upload.key,
                )
            },
            perform: |call, body, it| answer_bodiless(body, parts(call, it)),
        }),
        ..Operation::new("ListParts", Get.object(&["uploadId"]))
    },
];

/// ListMultipartUploads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListMultipartUploads {
    /// The bucket.
    pub bucket: String,
    /// Only keys that begin so; "" for all.
    pub prefix: String,
    /// Keys are rolled up at the first of these after the prefix.
    pub delimiter: Option<String>,
    /// Only uploads of keys after this one; "" from the start.
    pub key_marker: String,
    /// With a key marker: also the uploads of that key after this one, as CreateMultipartUpload named it.
    pub upload_id_marker: Option<String>,
    /// Most entries of the page: 0 to 1000.
    pub max_uploads: u32,
    /// `encoding-type=url`: keys are percent-encoded in the answer.
    pub encode_urls: bool,
}

/// ListParts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListParts {
    /// The upload.
    pub upload: UploadRequest,
    /// Only parts after this one.
    pub part_number_marker: u32,
    /// Most parts of the page: 0 to 1000.
    pub max_parts: u32,
}

impl ListMultipartUploads {
    fn read(head: &Head<'_>) -> Result<Self> {
        let key_marker = owned(head, "key-marker")?.unwrap_or_default();
        let upload_id_marker = owned(head, "upload-id-marker")?.filter(|marker| !marker.is_empty());
        Ok(Self {
            bucket: bucket(head)?,
            prefix: owned(head, "prefix")?.unwrap_or_default(),
            delimiter: owned(head, "delimiter")?.filter(|text| !text.is_empty()),
            // S3 passes over an upload's marker without a key's.
            upload_id_marker: upload_id_marker.filter(|_| !key_marker.is_empty()),
            key_marker,
            max_uploads: number(head, "max-uploads", limits::LIST_KEYS_MAX)?.min(limits::LIST_KEYS_MAX),
            encode_urls: encode_urls(head)?,
        })
    }
}

impl ListParts {
    fn read(head: &Head<'_>) -> Result<Self> {
        Ok(Self {
            upload: UploadRequest::read(head)?,
            part_number_marker: number(head, "part-number-marker", 0)?,
            max_parts: number(head, "max-parts", limits::LIST_KEYS_MAX)?.min(limits::LIST_KEYS_MAX),
        })
    }
}

/// A parameter that is a number from 0 to 2^31 - 1.
fn number(head: &Head<'_>, name: &'static str, default: u32) -> Result<u32> {
    match head.parameter(name)? {
        None | Some("") => Ok(default),
        Some(text) => digits(text)
            .filter(|number| i32::try_from(*number).is_ok())
            .ok_or_else(|| {
                let what = format!("Provided {name} not an integer or within integer range");
                S3Error::argument(name, text, what)
            }),
    }
}

/// ListMultipartUploads.
async fn list(call: &Call<'_>, request: &ListMultipartUploads) -> Result<Reply> {
    let memory = memory(call, request.max_uploads, LISTED_BYTES.0).await?;
    let after = match &request.upload_id_marker {
        _ if request.key_marker.is_empty() => None,
        None => Some((request.key_marker.clone(), None)),
        Some(marker) => Some((request.key_marker.clone(), Some(parse_upload_id(marker)?.upload))),
    };
    let page = call.decided(&request.bucket, |_, bucket| {
        let asked = UploadsRequest {
            bucket: bucket.bucket,
            prefix: request.prefix.clone(),
            delimiter: request.delimiter.clone().unwrap_or_default(),
            after: after.clone(),
            limit: request.max_uploads as usize,
        };
        async move {
            let page = call.store.uploads(&bucket, asked).await?;
            Ok((page, bucket))
        }
    });
    let (page, bucket) = page
        .await
        .map_err(|error| write_error(error, &WriteCondition::Always))?;
    let random = page.uploads.last().map_or(0, |row| row.random);
    let mut uploads = Vec::new();
    for row in page.uploads {
        let initiator = call.named_owner(row.creator).await?;
        let owner = call
            .named_owner(owners::of_object(&bucket, row.creator, &row.metadata))
            .await?;
        uploads.push(entry(row, initiator, owner));
    }
    let answer = ListUploadsAnswer {
        next: page.next.map(|(key, upload)| {
            // The page ends with this very upload, so its random half is known.
            let name = upload.map(|upload| upload_id(UploadRef { upload, random }));
            (key, name)
        }),
        uploads,
        common_prefixes: page.common_prefixes,
    };
    Ok(held(memory, answer.into_reply(request)))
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
        checksum: row.checksum.map(|(named, of)| (algorithm(named), kind(of))),
    }
}

/// ListParts.
async fn parts(call: &Call<'_>, request: &ListParts) -> Result<Reply> {
    let memory = memory(call, request.max_parts, LISTED_BYTES.0).await?;
    let bucket = call.bucket(&request.upload.bucket).await?;
    let (upload, row) = open_upload(call, &bucket, &request.upload).await?;
    let limit = request.max_parts as usize;
    let parts = call.store.parts(upload, request.part_number_marker, limit).await;
    let (parts, more) = parts.map_err(s3_error)?;
    let is_shown = row.checksum.is_some();
    let answer = ListPartsAnswer {
        parts: parts.into_iter().map(|part| part_entry(part, is_shown)).collect(),
        more: more && limit > 0,
        initiator: call.named_owner(row.creator).await?,
        owner: call
            .named_owner(owners::of_object(&bucket, row.creator, &row.metadata))
            .await?,
        storage_class: row.class,
        checksum: row.checksum.map(|(named, of)| (algorithm(named), kind(of))),
    };
    let abort = super::lifecycle::abort(&bucket, &row.key, row.initiated);
    Ok(held(memory, answer.into_reply(request).with_headers(abort)))
}

fn part_entry(part: UploadedPart, is_shown: bool) -> PartEntry {
    let checksum = part.checksum.filter(|_| is_shown);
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::s3::error::ErrorCode;
    use crate::api::s3::testing::request;

    fn uploads(target: &str) -> Result<ListMultipartUploads> {
        request("GET", target, &[]).map(|request| request.typed())
    }

    #[test]
    fn all_parameters_are_read() {
        let list = uploads(
            "/buck?uploads&prefix=a%2F&delimiter=%2F&key-marker=a%2Fb&upload-id-marker=u&max-uploads=5&encoding-type=url",
        );
        let expected = ListMultipartUploads {
            bucket: "buck".into(),
            prefix: "a/".into(),
            delimiter: Some("/".into()),
            key_marker: "a/b".into(),
            upload_id_marker: Some("u".into()),
            max_uploads: 5,
            encode_urls: true,
        };
        assert_eq!(list, Ok(expected));
        let least = uploads("/buck?uploads=&upload-id-marker=u&max-uploads=5000").unwrap();
        assert_eq!((least.upload_id_marker, least.max_uploads), (None, 1000));
        let parts = request(
            "GET",
            "/buck/k?uploadId=up&part-number-marker=7&max-parts=2&x-id=ListParts",
            &[],
        );
        let parts: ListParts = parts.unwrap().typed();
        assert_eq!((parts.part_number_marker, parts.max_parts), (7, 2));
        assert_eq!(
            (parts.upload.key.as_str(), parts.upload.upload_id.as_str()),
            ("k", "up")
        );
    }

    #[test]
    fn what_is_no_number_is_refused() {
        for target in [
            "/buck?uploads&max-uploads=x",
            "/buck?uploads&max-uploads=-1",
            "/buck?uploads&encoding-type=hex",
        ] {
            assert_eq!(
                uploads(target).map_err(|error| error.code()),
                Err(ErrorCode::InvalidArgument),
                "{target}"
            );
        }
        let huge = request("GET", "/buck/k?uploadId=up&max-parts=99999999999", &[]);
        assert_eq!(
            huge.map(drop).map_err(|error| error.code()),
            Err(ErrorCode::InvalidArgument)
        );
    }
}
