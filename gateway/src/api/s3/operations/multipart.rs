//! Multipart uploads but for the parts' bytes: begin, complete, give up.

use super::encryption;
use super::headers;
use super::lifecycle;
use super::object_options::ObjectOptions;
use super::operation::Here::{Partly, Yes};
use super::operation::{Handler, Operation, Work, answer, answer_bodiless};
use super::versioning::shown;
use crate::api::reservations::RESERVATION_HEADER;
use crate::api::s3::answer::{CompleteAnswer, InitiateAnswer, deleted};
use crate::api::s3::body::BodyUse;
use crate::api::s3::call::authorize::{Needs, Stored};
use crate::api::s3::call::convert::{
    DEFAULT_CLASS, algorithm, conditions, etag, kind, object_checksum, parse_upload_id, row_algorithm,
    row_kind, row_metadata, row_object_checksum, upload_id,
};
use crate::api::s3::call::errors::{s3_error, write_error};
use crate::api::s3::call::{Body, Call};
use crate::api::s3::checksum::{ChecksumAlgorithm, ChecksumType, ObjectChecksum};
use crate::api::s3::conditions::WriteCondition;
use crate::api::s3::error::{ErrorCode, Result, S3Error};
use crate::api::s3::limits::COMPLETE_BODY_MAX;
use crate::api::s3::md5::md5;
use crate::api::s3::metadata::ObjectHeaders;
use crate::api::s3::request_xml::{CompleteBody, CompletedPart};
use crate::api::s3::requests::{UploadRequest, bucket, key, storage_class};
use crate::api::s3::route::Verb::{Delete, Post};
use crate::api::s3::tagging::Tags;
use crate::api::s3::{Head, Reply};
use crate::data::put::PutError;
use crate::data::settings::{Bucket, bucket_ref};
use crate::data::store::{CompleteRequest, NewUpload, PartFacts};
use crate::error::Error;
use crate::kek::CustomerKey;
use crate::policy::Action;
use bytes::Bytes;
use ullage_model::command::{ListedPart, UploadRef};
use ullage_model::namespace::lifecycle::Subject;
use ullage_model::namespace::rows::{self, Etag, UploadRow, UploadState};
use ullage_model::rejection::Rejection;

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        here: Partly("as PutObject; checksum algorithm and type"),
        headers: &[
            "x-amz-acl",
            "x-amz-grant-full-control",
            "x-amz-grant-read",
            "x-amz-grant-read-acp",
            "x-amz-grant-write",
            "x-amz-grant-write-acp",
            "x-amz-website-redirect-location",
            encryption::METHOD,
            encryption::KMS_KEY,
            encryption::CUSTOMER_ALGORITHM,
            "x-amz-storage-class",
            RESERVATION_HEADER,
        ],
        refuses: &[headers::EVENT_HOLD],
        work: Work::Handler(&Handler {
            read: CreateMultipartUpload::read,
            needs: CreateMultipartUpload::needs,
            perform: |call, body, it| answer_bodiless(body, create(call, it)),
        }),
        ..Operation::new("CreateMultipartUpload", Post.object(&["uploads"]))
    },
    Operation {
        here: Yes(
            "conditions, part checksums, the object's checksum and `x-amz-mp-object-size` are compared; \
             where the upload asked for a `COMPOSITE` checksum, the parts are 1 to the last, each with its \
             own; one repeated with the same parts answers the same for 24 h",
        ),
        body: BodyUse::Document {
            bytes_max: COMPLETE_BODY_MAX,
            checksummed: false,
        },
        headers: &[encryption::CUSTOMER_ALGORITHM],
        conditional: true,
        work: Work::Handler(&Handler {
            read: CompleteMultipartUpload::read,
            needs: |it| Needs::of_object(Action::PutObject, &it.upload.bucket, &it.upload.key),
            perform: |call, body, it| answer(complete(call, body, it)),
        }),
        ..Operation::new("CompleteMultipartUpload", Post.object(&["uploadId"]))
    },
    Operation {
        here: Yes(
            "NoSuchUpload for a completed upload, which it never harms; `x-amz-if-match-initiated-time` is \
             501",
        ),
        refuses: &[headers::CONDITION_OF_ABORT],
        work: Work::Handler(&Handler {
            read: |head| UploadRequest::read(head),
            needs: |it| Needs::of_object(Action::AbortMultipartUpload, &it.bucket, &it.key),
            perform: |call, body, it| answer_bodiless(body, abort(call, it)),
        }),
        ..Operation::new("AbortMultipartUpload", Delete.object(&["uploadId"]))
    },
];

/// CreateMultipartUpload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateMultipartUpload {
    /// The bucket.
    pub bucket: String,
    /// The key.
    pub key: String,
    /// System headers and user metadata of the object to be.
    pub headers: ObjectHeaders,
    /// Its tags.
    pub tags: Tags,
    /// Its access control list, its lock, and the like.
    pub options: ObjectOptions,
    /// As in PutObject.
    pub storage_class: Option<String>,
    /// The checksum that parts and object shall have, if one was asked for.
    pub checksum: Option<(ChecksumAlgorithm, ChecksumType)>,
}

impl CreateMultipartUpload {
    fn read(head: &Head<'_>) -> Result<Self> {
        Ok(Self {
            bucket: bucket(head)?,
            key: key(head)?,
            headers: ObjectHeaders::parse(head)?,
            tags: Tags::parse_header(head)?,
            options: ObjectOptions::read(head)?,
            storage_class: storage_class(head)?,
            checksum: upload_checksum(head)?,
        })
    }

    fn needs(&self) -> Needs {
        let stored = Stored {
            bucket: &self.bucket,
            key: &self.key,
            tags: Some(&self.tags),
            copy_source: None,
        };
        Needs::Of(self.options.needs(stored))
    }
}

fn upload_checksum(head: &Head<'_>) -> Result<Option<(ChecksumAlgorithm, ChecksumType)>> {
    let algorithm = match head.amz("x-amz-checksum-algorithm")? {
        Some(text) => Some(ChecksumAlgorithm::parse(text)?),
        None => None,
    };
    let kind = head
        .amz("x-amz-checksum-type")?
        .map(ChecksumType::parse)
        .transpose()?;
    match (algorithm, kind) {
        (None, None) => Ok(None),
        (None, Some(_)) => Err(S3Error::new(
            ErrorCode::InvalidRequest,
            "The x-amz-checksum-type header can only be used with the x-amz-checksum-algorithm header.",
        )),
        (Some(algorithm), kind) => {
            let kind = kind.unwrap_or(algorithm.default_type());
            if !algorithm.allows(kind) {
                let message = format!(
                    "The {} checksum type cannot be used with the {} checksum algorithm.",
                    kind.as_str(),
                    algorithm.as_str().to_ascii_lowercase()
                );
                return Err(S3Error::new(ErrorCode::InvalidRequest, message));
            }
            Ok(Some((algorithm, kind)))
        }
    }
}

/// CompleteMultipartUpload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompleteMultipartUpload {
    /// The upload.
    pub upload: UploadRequest,
    /// To be decided together with the write.
    pub condition: WriteCondition,
    /// The object's checksum as the client knows it, to be compared.
    pub checksum: Option<ObjectChecksum>,
    /// The type the client expects, to be compared with the upload's.
    pub checksum_type: Option<ChecksumType>,
    /// `x-amz-mp-object-size`: the sum of all parts, to be compared.
    pub object_bytes: Option<u64>,
    /// The key that the request brings for SSE-C.
    pub customer_key: Option<CustomerKey>,
}

impl CompleteMultipartUpload {
    fn read(head: &Head<'_>) -> Result<Self> {
        let mut checksum = None;
        for algorithm in ChecksumAlgorithm::ALL {
            if let Some(text) = head.amz(algorithm.header())?.filter(|text| !text.is_empty())
                && checksum
                    .replace(ObjectChecksum::parse(algorithm, text)?)
                    .is_some()
            {
                return Err(S3Error::new(
                    ErrorCode::InvalidRequest,
                    "Expecting a single x-amz-checksum- header. Multiple checksum Types are not allowed.",
                ));
            }
        }
        let object_bytes = match head.amz("x-amz-mp-object-size")? {
            None => None,
            Some(text) => Some(text.parse().map_err(|_| {
                S3Error::argument("x-amz-mp-object-size", text, "The object size is not a number")
            })?),
        };
        Ok(Self {
            upload: UploadRequest::read(head)?,
            condition: WriteCondition::parse(head)?,
            checksum,
            checksum_type: head
                .amz("x-amz-checksum-type")?
                .map(ChecksumType::parse)
                .transpose()?,
            object_bytes,
            customer_key: encryption::customer_key(head)?,
        })
    }
}

/// CreateMultipartUpload.
async fn create(call: &Call<'_>, request: &CreateMultipartUpload) -> Result<Reply> {
    let class = request
        .storage_class
        .clone()
        .unwrap_or_else(|| DEFAULT_CLASS.to_owned());
    let checksum = request
        .checksum
        .map(|(named, of)| (row_algorithm(named), row_kind(of)));
    let reserved = call.reserved().await?;
    let made = call.decided_as(&request.bucket, |caller, bucket| {
        let mut new = NewUpload {
            actor: caller.actor,
            bucket: bucket_ref(&bucket),
            key: request.key.clone(),
            class: class.clone(),
            metadata: row_metadata(request.headers.clone(), request.tags.clone()),
            checksum,
            reservation: reserved.map(|under| under.reserved.0),
        };
        async move {
            let applied = request.options.apply(call, &caller, &bucket, &mut new.metadata);
            applied.await.map_err(PutError::Refused)?;
            let asked = request.checksum.map(|(algorithm, _)| algorithm);
            call.require_checksum(asked).await.map_err(PutError::Refused)?;
            let asked = &request.options.encryption;
            let sealing = asked.sealing(call, &bucket).await.map_err(PutError::Refused)?;
            sealing.apply(&mut new.metadata);
            let mut headers = encryption::describe(&new.metadata, asked.customer_key());
            headers.extend(lifecycle::abort(&bucket, &request.key, call.store.wall()));
            Ok((call.store.create_upload(new).await?, headers))
        }
    });
    let (made, headers) = made
        .await
        .map_err(|error| write_error(error, &WriteCondition::Always))?;
    let answer = InitiateAnswer {
        upload_id: upload_id(made),
        bucket: request.bucket.clone(),
        key: request.key.clone(),
        checksum: request.checksum,
    };
    Ok(answer.into_reply().with_encryption(headers))
}

/// AbortMultipartUpload.
async fn abort(call: &Call<'_>, request: &UploadRequest) -> Result<Reply> {
    let aborted = call.decided(&request.bucket, |actor, bucket| async move {
        let upload = parse_upload_id(&request.upload_id).map_err(PutError::Refused)?;
        let key = request.key.clone();
        Ok(call
            .store
            .abort_upload(actor, bucket_ref(&bucket), key, upload)
            .await?)
    });
    aborted
        .await
        .map_err(|error| write_error(error, &WriteCondition::Always))?;
    Ok(deleted())
}

/// CompleteMultipartUpload.
async fn complete(call: &Call<'_>, body: Body<'_>, request: &CompleteMultipartUpload) -> Result<Reply> {
    let UploadRequest {
        bucket,
        key,
        upload_id,
    } = &request.upload;
    let bucket_row = call.bucket(bucket).await?;
    let upload = parse_upload_id(upload_id)?;
    let document = CompleteBody::parse(&body.document().await?)?;
    let row = find_upload(call, &bucket_row, (key, upload), upload_id).await?;
    check_type(&row, request.checksum_type)?;
    check_asked_for(&row, request.checksum.as_ref())?;
    let parts = document.parts.iter().map(|part| listed(&row, upload_id, part));
    let parts = parts.collect::<Result<Vec<_>>>()?;
    check_composite(&row, &document.parts)?;
    encryption::check_completion(&row, request.customer_key.as_ref())?;
    let encrypted = encryption::describe(&row.metadata, request.customer_key.as_ref());
    call.progress.encrypts(&encrypted);
    call.progress.takes_long();
    let completed = call.decided(bucket, |actor, bucket| {
        let complete = CompleteRequest {
            actor,
            bucket: bucket_ref(&bucket),
            key: key.clone(),
            upload,
            parts: parts.clone(),
            conditions: conditions(&request.condition),
            expected_bytes: request.object_bytes,
        };
        let row = &row;
        async move {
            let mut expiration = None;
            let whole = |parts: &[PartFacts]| {
                let subject = Subject {
                    key,
                    bytes: parts.iter().map(|(_, _, bytes)| bytes).sum(),
                    tags: &row.metadata.tags,
                    made: call.store.wall(),
                };
                expiration = lifecycle::expiration(&bucket, subject);
                whole_of(row, request, parts)
            };
            let completed = call.store.complete_upload(&complete, whole).await?;
            Ok((completed, expiration))
        }
    });
    let (completed, expiration) = completed.await.map_err(|error| match error {
        PutError::Failed(Error::Rejected(refused)) => of_part(refused, upload_id, &document.parts, request),
        other => write_error(other, &request.condition),
    })?;
    // The upload may have been completed before, by a request that listed other parts.
    if completed.etag != etag_of(parts.iter().map(|part| &part.etag)) {
        return Err(no_such_upload(upload_id));
    }
    let answer = CompleteAnswer {
        location: CompleteAnswer::location(call.url),
        bucket: bucket.clone(),
        key: key.clone(),
        etag: etag(&completed.etag),
        checksum: completed.checksum.as_ref().and_then(object_checksum),
    };
    Ok(answer
        .into_reply()
        .with_encryption(encrypted)
        .with_version(shown(completed.version))
        .with_headers(expiration))
}

/// The upload that parts may be added to.
///
/// # Errors
/// NoSuchUpload when there is none, or it was completed; or what looking it up fails with.
pub(super) async fn open_upload(
    call: &Call<'_>,
    bucket: &Bucket,
    request: &UploadRequest,
) -> Result<(UploadRef, UploadRow)> {
    let UploadRequest { key, upload_id, .. } = request;
    let upload = parse_upload_id(upload_id)?;
    let row = find_upload(call, bucket, (key, upload), upload_id).await?;
    match row.state {
        UploadState::Completed { .. } => Err(no_such_upload(upload_id)),
        _ => Ok((upload, row)),
    }
}

/// The upload, completed or not.
async fn find_upload(
    call: &Call<'_>,
    bucket: &Bucket,
    (key, upload): (&str, UploadRef),
    upload_id: &str,
) -> Result<UploadRow> {
    let row = call
        .store
        .upload(bucket.bucket, key.to_owned(), upload, call.known_level());
    row.await
        .map_err(s3_error)?
        .ok_or_else(|| no_such_upload(upload_id))
}

fn no_such_upload(upload_id: &str) -> S3Error {
    S3Error::from(ErrorCode::NoSuchUpload).with("UploadId", upload_id)
}

fn check_type(row: &UploadRow, expected: Option<ChecksumType>) -> Result<()> {
    let Some(expected) = expected else { return Ok(()) };
    match row.checksum.map(|(_, of)| kind(of)) {
        Some(of_upload) if of_upload != expected => Err(S3Error::new(
            ErrorCode::InvalidRequest,
            format!(
                "The upload was created using the {} checksum mode. The complete request must use the same \
                 checksum mode.",
                of_upload.as_str()
            ),
        )),
        _ => Ok(()),
    }
}

/// Some checksums can be compared only if the upload asked for them when it was begun.
fn check_asked_for(row: &UploadRow, claimed: Option<&ObjectChecksum>) -> Result<()> {
    let claimed = claimed.map(|claimed| claimed.checksum.algorithm());
    match claimed.filter(|claimed| row.checksum.is_none() && claimed.must_be_asked_for()) {
        None => Ok(()),
        Some(claimed) => Err(S3Error::new(
            ErrorCode::InvalidRequest,
            format!(
                "The upload was created without a checksum algorithm. To complete it with a {} checksum, create it with \
                 that x-amz-checksum-algorithm.",
                claimed.as_str()
            ),
        )),
    }
}

/// A checksum of the parts' checksums is of parts 1 to the last, each of which the client names with its own (Amazon S3
/// API reference, "CompletedPart").
fn check_composite(row: &UploadRow, parts: &[CompletedPart]) -> Result<()> {
    let Some((of_upload, rows::ChecksumKind::Composite)) = row.checksum else {
        return Ok(());
    };
    if let Some(part) = parts.iter().find(|part| part.checksum.is_none()) {
        let name = algorithm(of_upload).as_str().to_ascii_lowercase();
        let message = format!(
            "The upload was created using a {name} checksum. The complete request must include the checksum for \
             each part. It was missing for part {} in the request.",
            part.part_number
        );
        return Err(S3Error::new(ErrorCode::InvalidRequest, message));
    }
    match (1..).zip(parts).all(|(number, part)| part.part_number == number) {
        true => Ok(()),
        false => Err(ErrorCode::InvalidPartOrder.into()),
    }
}

/// A part as the client lists it. An ETag that no part can have names no part.
fn listed(row: &UploadRow, upload_id: &str, part: &CompletedPart) -> Result<ListedPart> {
    let no_such_part = || no_such_part(upload_id, part);
    if let (Some((of_upload, _)), Some(checksum)) = (row.checksum, &part.checksum)
        && algorithm(of_upload) != checksum.algorithm()
    {
        return Err(no_such_part());
    }
    Ok(ListedPart {
        number: part.part_number,
        etag: part.etag.md5().map(Etag::Md5).ok_or_else(no_such_part)?,
        checksum: part
            .checksum
            .as_ref()
            .map(|checksum| Bytes::copy_from_slice(checksum.bytes())),
    })
}

fn no_such_part(upload_id: &str, part: &CompletedPart) -> S3Error {
    S3Error::from(ErrorCode::InvalidPart)
        .with("UploadId", upload_id)
        .with("PartNumber", part.part_number.to_string())
        .with("ETag", part.etag.as_str())
}

/// The answer to a refusal: one that is about a part names it as the client listed it.
fn of_part(
    refused: Rejection,
    upload_id: &str,
    parts: &[CompletedPart],
    request: &CompleteMultipartUpload,
) -> S3Error {
    let listed = |number| parts.iter().find(|part| part.part_number == number);
    match refused {
        Rejection::InvalidPart(number) => match listed(number) {
            Some(part) => no_such_part(upload_id, part),
            None => s3_error(Error::Rejected(refused)),
        },
        Rejection::PartTooSmall { number, .. } => {
            let error = write_error(Error::Rejected(refused).into(), &request.condition);
            match listed(number) {
                Some(part) => error.with("ETag", part.etag.as_str()),
                None => error,
            }
        }
        _ => write_error(Error::Rejected(refused).into(), &request.condition),
    }
}

/// Entity tag and checksum of the whole, from its parts' (entity tag, checksum, bytes).
///
/// # Errors
/// BadDigest when the client knows another checksum.
fn whole_of(
    row: &UploadRow,
    request: &CompleteMultipartUpload,
    parts: &[PartFacts],
) -> Result<(Etag, Option<rows::Checksum>)> {
    let of_parts: Option<Vec<_>> = parts
        .iter()
        .map(|(_, checksum, bytes)| Some((object_checksum(checksum.as_ref()?)?.checksum, *bytes)))
        .collect();
    let of = row.checksum.map_or(ChecksumType::FullObject, |(_, of)| kind(of));
    let checksum = of_parts.and_then(|parts| ObjectChecksum::of_parts(of, &parts));
    match (&request.checksum, &checksum) {
        (Some(claimed), Some(made)) if made.agrees_with(claimed) => {}
        (Some(claimed), _) => {
            let name = claimed.checksum.algorithm().as_str().to_ascii_lowercase();
            return Err(S3Error::new(
                ErrorCode::BadDigest,
                format!("The {name} you specified did not match the calculated checksum."),
            ));
        }
        (None, _) => {}
    }
    Ok((
        etag_of(parts.iter().map(|(etag, ..)| etag)),
        checksum.as_ref().map(row_object_checksum),
    ))
}

/// The entity tag of an object whose parts have these.
fn etag_of<'a>(parts: impl ExactSizeIterator<Item = &'a Etag>) -> Etag {
    let count = u32::try_from(parts.len()).unwrap_or(u32::MAX);
    let digests: Vec<u8> = parts
        .flat_map(|(Etag::Md5(digest) | Etag::Multipart(digest, _))| *digest)
        .collect();
    Etag::Multipart(md5(&digests), count)
}
