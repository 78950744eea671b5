//! UploadPartCopy. The part refers to the source's data if the storage classes match, the range has few
//! extents and both sides use SSE-S3. Otherwise the data is copied through the gateway and stored in the
//! upload's class.

use super::copy::copy_response;
use super::copy_source::{CopiedBytes, DigestCache, Source, final_result, is_full_object, retry_on_change};
use super::encryption;
use super::multipart::open_upload;
use super::operation::Support::Yes;
use super::operation::{Handler, Operation, Work, respond_without_body};
use super::write::DEFAULT_CHECKSUM;
use crate::api::reservations::RESERVATION_HEADER;
use crate::api::s3::call::authorize::Caller;
use crate::api::s3::call::errors::Attempt;
use crate::api::s3::call::{Call, quota};
use crate::api::s3::route::Verb::Put;
use bytes::Bytes;
use std::sync::Arc;
use ullage_gateway_core::data::put::finalize::{PartFinish, StoredPart};
use ullage_gateway_core::data::put::plan::PutRequest;
use ullage_gateway_core::data::put::{PutError, Upload};
use ullage_gateway_core::data::settings::{Bucket, bucket_ref};
use ullage_gateway_core::data::store::encryption::Sealing;
use ullage_gateway_core::error::Error;
use ullage_gateway_core::kek::ObjectKey;
use ullage_model::checksum::{Checksum, Etag};
use ullage_model::ids::UploadRef;
use ullage_model::ids::VersionName;
use ullage_model::namespace::request::{Actor, CopyPart};
use ullage_model::namespace::rows::{UploadRow, VersionRow};
use ullage_model::rejection::Rejection;
use ullage_s3_protocol::checksum::ChecksumAlgorithm;
use ullage_s3_protocol::conditions::WriteCondition;
use ullage_s3_protocol::md5::md5;
use ullage_s3_protocol::range::ByteRange;
use ullage_s3_protocol::requests::copy::UploadPartCopy;
use ullage_s3_protocol::versioning::format_version_id;
use ullage_s3_protocol::{Reply, Result, S3Error, sse};

pub(super) const OPERATIONS: &[Operation] = &[Operation {
    support: Yes("see [below](#copies); ranges, `versionId`, conditions on the source, SSE-C on either side"),
    headers: &[RESERVATION_HEADER, sse::CUSTOMER_ALGORITHM],
    work: Work::Handler(&Handler {
        read: UploadPartCopy::read,
        needs: UploadPartCopy::needs,
        perform: |call, body, it| respond_without_body(body, part(call, it)),
    }),
    ..Operation::new(
        "UploadPartCopy",
        Put.object(&["partNumber", "uploadId"])
            .with_header("x-amz-copy-source"),
    )
}];

async fn part(call: &Call<'_>, request: &UploadPartCopy) -> Result<Reply> {
    let digest_cache = DigestCache::default();
    let copied = retry_on_change(
        call,
        &request.upload.bucket,
        &WriteCondition::Always,
        |caller, target| {
            let attempt = PartCopyAttempt {
                call,
                request,
                digest_cache: &digest_cache,
                sealing: Sealing::default(),
                caller,
                target,
            };
            attempt.copy()
        },
    );
    let (copied, source_version) = copied.await?;
    let response = copy_response(&copied.etag, copied.checksum.as_ref(), copied.modified);
    Ok(response
        .into_part_reply()
        .with_encryption(call.progress.encryption())
        .with_source_version(format_version_id(source_version)))
}

/// One attempt to copy a part.
struct PartCopyAttempt<'a> {
    call: &'a Call<'a>,
    request: &'a UploadPartCopy,
    digest_cache: &'a DigestCache<(Etag, Checksum)>,
    caller: Caller,
    target: Arc<Bucket>,
    /// Taken from the upload once it has been looked up.
    sealing: Sealing,
}

impl PartCopyAttempt<'_> {
    /// Returns the part and the source version to report. The part has a checksum only if the upload
    /// requested checksums.
    async fn copy(mut self) -> Attempt<(StoredPart, Option<VersionName>)> {
        let (upload, row) = open_upload(self.call, &self.target, &self.request.upload).await?;
        let upload_algorithm = row.checksum.map(|(algorithm, _)| algorithm);
        let source = Source::find(self.call, &self.caller, &self.request.source).await?;
        let range = self.request.resolve(source.version.bytes)?;
        let customer_key = self.request.customer_key.as_ref();
        encryption::check_not_blocked(&self.target, customer_key)?;
        self.sealing = encryption::sealing_of_existing(self.call, &row.metadata, customer_key).await?;
        let may_share = self.sealing.key().is_none() && source.version.metadata.extras().encryption.is_none();
        self.call
            .progress
            .set_encryption_headers(&sse::describe(&row.metadata, customer_key));
        self.call.progress.allow_early_response();
        let mut copied =
            if may_share && row.class == source.version.class && !source.version.content.is_inlined() {
                let copied = self.by_reference(upload, upload_algorithm, &source, range).await;
                match copied {
                    Err(PutError::Failed(Error::Rejected(Rejection::TooManyExtents))) => {
                        self.by_streaming(upload, &row, upload_algorithm, &source, range)
                            .await?
                    }
                    copied => copied?,
                }
            } else {
                self.by_streaming(upload, &row, upload_algorithm, &source, range)
                    .await?
            };
        copied.checksum = copied.checksum.filter(|_| upload_algorithm.is_some());
        Ok((copied, source.reported_version))
    }

    async fn by_reference(
        &self,
        upload: UploadRef,
        upload_algorithm: Option<ChecksumAlgorithm>,
        source: &Source<'_>,
        range: ByteRange,
    ) -> Attempt<StoredPart> {
        let known = known_digests(&source.version, range);
        let (etag, checksum) = match (upload_algorithm, known) {
            // Keep only the default checksum, which is what a part uploaded without a checksum gets.
            (None, Some((etag, checksum))) => (
                etag,
                checksum.filter(|known| is_full_object(known, DEFAULT_CHECKSUM)),
            ),
            (Some(wanted), Some((etag, Some(checksum)))) if is_full_object(&checksum, wanted) => {
                (etag, Some(checksum))
            }
            (Some(wanted), _) => {
                // The part needs a checksum, so its data is read, but not written again.
                let span = (range.start, range.length);
                let compute = async {
                    self.check_quota(upload, range).await?;
                    let bytes = source.read(self.call, span, wanted).await?;
                    bytes.compute_digests().await.map_err(PutError::Rejected)
                };
                let compute = self
                    .digest_cache
                    .get_or_compute((source.version.version, span, wanted), compute);
                let (etag, checksum) = compute.await?;
                (etag, Some(checksum))
            }
            (None, None) => (synthetic_etag(&source.version, range), None),
        };
        let modified = self.call.store.wall();
        let copy = CopyPart {
            actor: self.caller.actor,
            source: bucket_ref(&source.bucket),
            source_key: source.name.key.clone(),
            version: source.reference(),
            first: range.start,
            bytes: range.length,
            target: bucket_ref(&self.target),
            key: self.request.upload.key.clone(),
            upload,
            number: self.request.part_number,
            now: modified,
            etag,
            checksum: checksum.clone(),
        };
        self.call.store.copy_part(copy).await?;
        Ok(StoredPart {
            etag,
            checksum,
            bytes: range.length,
            modified,
        })
    }

    async fn check_quota(&self, upload: UploadRef, range: ByteRange) -> Attempt<()> {
        let part = (upload, self.request.part_number);
        let fits = quota::check_part(self.call, &self.target, part, Some(range.length));
        fits.await.map_err(PutError::Rejected)
    }

    async fn by_streaming(
        &self,
        upload: UploadRef,
        row: &UploadRow,
        upload_algorithm: Option<ChecksumAlgorithm>,
        source: &Source<'_>,
        range: ByteRange,
    ) -> Attempt<StoredPart> {
        self.check_quota(upload, range).await?;
        let algorithm = upload_algorithm.unwrap_or(DEFAULT_CHECKSUM);
        let reserved = self.call.reservation_for_part(row).await;
        let put = PutRequest {
            class: row.class.clone(),
            bytes: Some(range.length),
            reserved: reserved?,
            request_id: self.call.request_id,
        };
        let mut part = PartCopyUpload {
            bytes: source
                .read(self.call, (range.start, range.length), algorithm)
                .await?,
            actor: self.caller.actor,
            target: Arc::clone(&self.target),
            upload,
            attempt: self,
        };
        final_result(
            self.call.store.put(&put, &mut part).await,
            &WriteCondition::Always,
        )
    }
}

/// Returns the source's stored MD5 and checksum if they apply to the range, that is, if it covers the whole
/// of a single-part object.
fn known_digests(source: &VersionRow, range: ByteRange) -> Option<(Etag, Option<Checksum>)> {
    let is_whole = range.start == 0 && range.length == source.bytes;
    (is_whole && matches!(source.etag, Etag::Md5(_))).then(|| (source.etag, source.checksum.clone()))
}

/// Returns a substitute ETag for data that was not read: the MD5 of the version and the range. The same range
/// of the same version always gets the same ETag.
fn synthetic_etag(source: &VersionRow, range: ByteRange) -> Etag {
    let name = format!("{} {} {}", source.version, range.start, range.length);
    Etag::Md5(md5(name.as_bytes()))
}

/// An upload that copies a range of the source into a part.
struct PartCopyUpload<'a> {
    attempt: &'a PartCopyAttempt<'a>,
    bytes: CopiedBytes,
    actor: Actor,
    target: Arc<Bucket>,
    upload: UploadRef,
}

impl Upload for PartCopyUpload<'_> {
    type Finish = PartFinish;
    type Rejection = S3Error;

    const IS_SERVER_SIDE_COPY: bool = true;

    fn object_key(&self) -> Option<&ObjectKey> {
        self.attempt.sealing.key()
    }

    async fn next(&mut self) -> Result<Option<Bytes>> {
        self.bytes.next().await
    }

    async fn finish(&mut self, stale: bool) -> Result<PartFinish> {
        let (etag, checksum) = self.bytes.digests()?;
        if stale {
            let (caller, target) = self.attempt.call.reauthorize(&self.target.row.name).await?;
            (self.actor, self.target) = (caller.actor, target);
        }
        Ok(PartFinish {
            actor: self.actor,
            bucket: bucket_ref(&self.target),
            key: self.attempt.request.upload.key.clone(),
            upload: self.upload,
            number: self.attempt.request.part_number,
            etag: encryption::stored_etag(&self.attempt.sealing, etag),
            checksum: Some(checksum),
        })
    }
}
