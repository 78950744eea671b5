//! Copies one version from the source.
//!
//! A multipart object is read part by part, which keeps its layout and allows its ETag and composite checksum to be
//! computed. Nothing becomes visible before the data has been checked against those. Some ETags are not digests of
//! the data; without a checksum, such a version is imported with a warning.

use super::acl::GRANTS_DROPPED;
use super::body::{Body, BodyUpload};
use super::failure::{Failure, Result, invalid_response};
use super::job::Job;
use super::layout::Layout;
use super::lock;
use super::metadata::{SourceObject, header, number};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::{HeaderMap, Method};
use parking_lot::Mutex;
use std::sync::atomic::AtomicU64;
use ullage_gateway_core::cluster::session::importing;
use ullage_gateway_core::data::put::finalize::{Finish, ObjectFinish, PartFinish};
use ullage_gateway_core::data::put::plan::PutRequest;
use ullage_gateway_core::data::settings::bucket_ref;
use ullage_gateway_core::data::store::encryption::Sealing;
use ullage_gateway_core::data::store::{CompleteRequest, DeleteRequest, NewUpload};
use ullage_model::checksum::{self as stored, Etag};
use ullage_model::ids::{KmsKeyId, UploadRef};
use ullage_model::limits::PART_BYTES_MAX;
use ullage_model::namespace::encryption::kms::DEFAULT_ALIAS;
use ullage_model::namespace::import::ReportEntry;
use ullage_model::namespace::request::{Actor, BucketRef, Conditions, ListedPart};
use ullage_model::namespace::rows::Metadata;
use ullage_s3_client::StreamingResponse;
use ullage_s3_protocol::checksum::{Checksum, ChecksumAlgorithm, ChecksumKind, ObjectChecksum};
use ullage_s3_protocol::convert::{DEFAULT_CLASS, row_checksum, row_object_checksum};
use ullage_s3_protocol::md5::{Md5Digest, md5};
use ullage_s3_protocol::sse::{self, RequestedEncryption};

pub(super) const PARTS_IN_FLIGHT: usize = 4;

/// The ETag and checksum to store with a version.
type Verified = (Etag, Option<stored::Checksum>);
/// The digests and size of a part.
type CopiedPart = (Md5Digest, Option<Checksum>, u64);

/// Makes the source's version or delete marker the newest of its key. `read` counts the bytes that are read.
pub(super) async fn version(object: SourceObject<'_>, read: &AtomicU64) -> Result<()> {
    let job = &object.bucket.job;
    let last_digest = Mutex::new(None);
    let identity = Some(object.version.identity());
    let copy = |layout| {
        Box::pin(importing::scope(
            job.run,
            identity,
            attempt(object, layout, read, &last_digest),
        ))
    };
    let by_number = || async { copy(Layout::from_first_part(object).await?).await };
    let by_size = || async { copy(Layout::from_attributes(object).await?).await };
    match job.with_retries(&object.bucket.name, by_number).await {
        Err(Failure::UnreadablePart) => job.with_retries(&object.bucket.name, by_size).await,
        result => result,
    }
}

async fn attempt(
    object: SourceObject<'_>,
    layout: Layout,
    read: &AtomicU64,
    last_digest: &Mutex<Option<Etag>>,
) -> Result<()> {
    let (job, version) = (&*object.bucket.job, object.version);
    let local = object.bucket.local().await?;
    let bucket = bucket_ref(&local);
    if let Some(id) = version.identity().id.filter(|id| id.as_str() != version.id) {
        warn(
            object,
            &format!("its version ID cannot be kept, and is now {}", id.as_str()),
        );
    }
    if version.is_delete_marker {
        let request = DeleteRequest {
            actor: Actor::ROOT,
            bucket,
            key: object.key.to_owned(),
            version: None,
            conditions: Conditions::default(),
        };
        job.store.delete(request).await?;
        return Ok(());
    }
    let method = if matches!(layout, Layout::Numbered(_)) {
        Method::HEAD
    } else {
        Method::GET
    };
    let response = object.open(method.clone(), None).await?;
    let headers = response.headers();
    let (mut metadata, drops_grants) = object.metadata(&method, headers).await?;
    if drops_grants {
        warn(object, GRANTS_DROPPED);
    }
    if lock::has_event_hold(headers) {
        warn(object, &lock::event_hold_warning(headers));
    }
    if number(headers, "x-amz-missing-meta").is_some_and(|count| count > 0) {
        warn(object, "the source cannot return some of its user metadata");
    }
    let sealing = match kms_key(object, headers) {
        Some(key) => {
            job.seal(
                &local,
                &RequestedEncryption {
                    method: sse::Method::Kms {
                        key,
                        context: String::new(),
                    },
                    bucket_key: None,
                },
            )
            .await?
        }
        None => Sealing::default(),
    };
    sealing.apply(&mut metadata);
    let transfer = Transfer {
        job,
        object,
        read,
        last_digest,
        bucket,
        metadata,
        sealing,
        class: class(object, headers),
        checksum: checksum(headers)?,
        is_encrypted: headers.contains_key(sse::METHOD),
    };
    if matches!(layout, Layout::Whole) && version.bytes <= PART_BYTES_MAX {
        Box::pin(transfer.store_whole(response)).await
    } else {
        Box::pin(transfer.store_multipart(response, layout)).await
    }
}

/// Returns the name of this store's KMS key for a version that the source encrypts with SSE-KMS.
fn kms_key(object: SourceObject<'_>, headers: &HeaderMap) -> Option<String> {
    header(headers, sse::METHOD).filter(|method| method.starts_with("aws:kms"))?;
    let name = header(headers, sse::KMS_KEY).unwrap_or_default();
    if is_foreign_key(name) {
        warn(
            object,
            "its KMS key is identified by an ID of the source, so it is encrypted with this store's default KMS key",
        );
    }
    Some(local_key_name(name))
}

/// Returns the name in this store of a KMS key of the source.
pub(super) fn local_key_name(name: &str) -> String {
    match name.split_once(":alias/") {
        _ if is_foreign_key(name) => format!("alias/{DEFAULT_ALIAS}"),
        Some((_, alias)) => format!("alias/{alias}"),
        None => name.to_owned(),
    }
}

/// Whether no key of this store can be given this name. Amazon's multi-region IDs start with `mrk-`.
fn is_foreign_key(name: &str) -> bool {
    let is_multi_region = name.strip_prefix("mrk-").is_some_and(|id| id.len() == 32);
    name.is_empty() || name.contains(":key/") || is_multi_region || KmsKeyId::parse(name).is_some()
}

fn class(object: SourceObject<'_>, headers: &HeaderMap) -> String {
    let name = header(headers, "x-amz-storage-class").unwrap_or(DEFAULT_CLASS);
    if object.bucket.job.store.view().classes.contains_key(name) {
        return name.to_owned();
    }
    warn(
        object,
        &format!("its storage class {name} does not exist in this store, so it is now {DEFAULT_CLASS}"),
    );
    DEFAULT_CLASS.to_owned()
}

fn checksum(headers: &HeaderMap) -> Result<Option<ObjectChecksum>> {
    let mut algorithms = ChecksumAlgorithm::ALL.into_iter();
    let found = algorithms.find_map(|it| Some(ObjectChecksum::parse(it, header(headers, it.header())?)));
    Ok(found.transpose()?)
}

fn warn(object: SourceObject<'_>, reason: &str) {
    importing::warn(ReportEntry::new(
        &object.bucket.name,
        object.key,
        &object.version.id,
        reason,
    ));
}

/// One attempt to store a version's data.
struct Transfer<'a> {
    job: &'a Job,
    object: SourceObject<'a>,
    read: &'a AtomicU64,
    /// The digest of the previous attempt, if it did not match the ETag.
    last_digest: &'a Mutex<Option<Etag>>,
    bucket: BucketRef,
    class: String,
    metadata: Metadata,
    sealing: Sealing,
    /// The checksum that the source reports.
    checksum: Option<ObjectChecksum>,
    is_encrypted: bool,
}

impl Transfer<'_> {
    async fn store_whole(&self, response: StreamingResponse) -> Result<()> {
        let finish = |body: &mut Body<'_>| {
            let (etag, checksum) = self.verify_whole(body)?;
            Ok(ObjectFinish {
                actor: Actor::ROOT,
                bucket: self.bucket,
                key: self.object.key.to_owned(),
                conditions: Conditions::default(),
                etag,
                checksum,
                metadata: self.metadata.clone(),
            })
        };
        self.put(&mut self.body(response), self.object.version.bytes, &finish)
            .await
    }

    async fn store_multipart(&self, response: StreamingResponse, layout: Layout) -> Result<()> {
        let (store, actor, bucket) = (&self.job.store, Actor::ROOT, self.bucket);
        let key = || self.object.key.to_owned();
        let new = NewUpload {
            actor,
            bucket,
            key: key(),
            class: self.class.clone(),
            metadata: self.metadata.clone(),
            checksum: None,
            reservation: None,
        };
        let upload = store.create_upload(new).await?;
        let stored = async {
            let (digests, verified) = match layout {
                Layout::Numbered(count) => self.verify_parts(&self.copy_parts(upload, count).await?)?,
                Layout::Sizes(sizes) => {
                    self.verify_parts(&self.cut_into_parts(upload, response, sizes).await?)?
                }
                Layout::Whole => self.split_into_parts(upload, response).await?,
            };
            let parts = (1..)
                .zip(digests)
                .map(|(number, md5)| ListedPart {
                    number,
                    etag: Etag::Md5(md5),
                    checksum: None,
                })
                .collect();
            let expected_bytes = Some(self.object.version.bytes);
            let request = CompleteRequest {
                actor,
                bucket,
                key: key(),
                upload,
                parts,
                conditions: Conditions::default(),
                expected_bytes,
            };
            store
                .complete_upload(&request, |_| Result::Ok(verified.clone()))
                .await?;
            Ok(())
        };
        let result = Box::pin(stored).await;
        if result.is_err()
            && let Err(error) = store.abort_upload(actor, bucket, key(), upload).await
        {
            // The next run aborts the upload.
            return Err(Failure::Interrupted(format!(
                "cannot abort the upload of a version that failed: {error}"
            )));
        }
        result
    }

    async fn copy_parts(&self, upload: UploadRef, count: u32) -> Result<Vec<CopiedPart>> {
        let bucket = &self.object.bucket.name;
        let copies = stream::iter(1..=count).map(|number| {
            self.job
                .with_retries(bucket, move || self.copy_part(upload, number))
        });
        copies.buffered(PARTS_IN_FLIGHT).try_collect().await
    }

    async fn cut_into_parts(
        &self,
        upload: UploadRef,
        response: StreamingResponse,
        sizes: Vec<u64>,
    ) -> Result<Vec<CopiedPart>> {
        let (mut body, mut parts) = (self.body(response), Vec::new());
        for (number, bytes) in (1..).zip(sizes) {
            body.reset_digests(self.checksum.map(|it| it.checksum.algorithm()));
            parts.push(self.store_part(upload, number, &mut body, bytes).await?);
        }
        Ok(parts)
    }

    fn verify_parts(&self, parts: &[CopiedPart]) -> Result<(Vec<Md5Digest>, Verified)> {
        let count = u32::try_from(parts.len()).unwrap_or(u32::MAX);
        let digests: Vec<Md5Digest> = parts.iter().map(|part| part.0).collect();
        let checksums: Vec<_> = parts.iter().filter_map(|part| Some((part.1?, part.2))).collect();
        // Garage hashes the parts' ETags as text, and omits the part count of a composite checksum.
        let hexadecimal = Etag::Multipart(md5(hex::encode(digests.as_flattened()).as_bytes()), count);
        let etag = match self.object.version.etag == Some(hexadecimal) {
            true => hexadecimal,
            false => Etag::Multipart(md5(digests.as_flattened()), count),
        };
        let mut checksum = None;
        if let Some(claimed) = self.checksum {
            let kinds = [ChecksumKind::FullObject, ChecksumKind::Composite].into_iter();
            let mut computed = kinds.filter_map(|kind| ObjectChecksum::from_parts(kind, &checksums));
            checksum = Some(
                computed
                    .find(|it| it.checksum == claimed.checksum)
                    .ok_or(Failure::Mismatch("checksum"))?,
            );
        }
        Ok((digests, self.verify(etag, checksum)?))
    }

    async fn copy_part(&self, upload: UploadRef, part: u32) -> Result<CopiedPart> {
        let response = self.object.open(Method::GET, Some(part)).await?;
        let bytes = number(response.headers(), "content-length")
            .ok_or_else(|| invalid_response("a part has no Content-Length"))?;
        self.store_part(upload, part, &mut self.body(response), bytes)
            .await
    }

    async fn store_part(
        &self,
        upload: UploadRef,
        part: u32,
        body: &mut Body<'_>,
        bytes: u64,
    ) -> Result<CopiedPart> {
        self.put(body, bytes, &|body| Ok(self.part(upload, part, body.digests())))
            .await?;
        let (md5, checksum) = body.digests();
        Ok((md5, checksum, bytes))
    }

    /// Stores a body that exceeds S3's limit for a single upload, which MinIO does not enforce. The digests cover the
    /// whole body; nothing reads those of the parts.
    async fn split_into_parts(
        &self,
        upload: UploadRef,
        response: StreamingResponse,
    ) -> Result<(Vec<Md5Digest>, Verified)> {
        let (mut body, mut left, mut count) = (self.body(response), self.object.version.bytes, 0);
        while left > 0 {
            let bytes = left.min(PART_BYTES_MAX);
            (left, count) = (left - bytes, count + 1);
            self.put(&mut body, bytes, &|_| {
                Ok(self.part(upload, count, Default::default()))
            })
            .await?;
        }
        warn(
            self.object,
            "it is too large for a single part, and was split into parts of 5 GiB",
        );
        Ok((
            vec![Md5Digest::default(); count as usize],
            self.verify_whole(&mut body)?,
        ))
    }

    fn part(
        &self,
        upload: UploadRef,
        number: u32,
        (md5, checksum): (Md5Digest, Option<Checksum>),
    ) -> PartFinish {
        PartFinish {
            actor: Actor::ROOT,
            bucket: self.bucket,
            key: self.object.key.to_owned(),
            upload,
            number,
            etag: Etag::Md5(md5),
            checksum: checksum.as_ref().map(row_checksum),
        }
    }

    fn body(&self, response: StreamingResponse) -> Body<'_> {
        Body::new(
            self.job,
            self.read,
            response,
            self.checksum.map(|it| it.checksum.algorithm()),
        )
    }

    async fn put<F: Finish + Sync>(
        &self,
        body: &mut Body<'_>,
        bytes: u64,
        finish: &(dyn Fn(&mut Body<'_>) -> Result<F> + Sync),
    ) -> Result<()> {
        let request = PutRequest {
            class: self.class.clone(),
            bytes: Some(bytes),
            reserved: None,
            request_id: 0,
        };
        let mut upload = BodyUpload {
            body,
            left: bytes,
            sealing: &self.sealing,
            finish,
        };
        Box::pin(self.job.store.put(&request, &mut upload)).await?;
        self.job.tracker.set_error(None);
        Ok(())
    }

    fn verify_whole(&self, body: &mut Body<'_>) -> Result<Verified> {
        let (md5, computed) = body.digests();
        let has_parts = matches!(self.object.version.etag, Some(Etag::Multipart(..)));
        if has_parts && self.object.version.bytes > 0 {
            warn(
                self.object,
                "the source does not return its parts, so their layout was not kept",
            );
        }
        let matching = self.checksum.filter(|claimed| Some(claimed.checksum) == computed);
        if matching.is_none()
            && self.object.version.bytes > 0
            && self.checksum.is_some_and(|it| it.composite_parts.is_none())
        {
            return Err(Failure::Mismatch("checksum"));
        }
        self.verify(Etag::Md5(md5), matching)
    }

    /// Compares the digest of the data with the ETag. `checksum` is the source's checksum if the data matches it.
    fn verify(&self, computed: Etag, checksum: Option<ObjectChecksum>) -> Result<Verified> {
        let version = self.object.version;
        match version.etag {
            None => warn(
                self.object,
                "its ETag has an unusual format, and was replaced by the MD5 digest of the data",
            ),
            Some(etag) if etag == computed || checksum.is_some() || version.bytes == 0 => {}
            // With SSE-KMS, the ETag is never a digest of the data.
            Some(_) if self.sealing.key().is_some() => warn(
                self.object,
                "the data is unverified: the source encrypts it, and reports no digest",
            ),
            Some(Etag::Md5(_)) if !self.is_encrypted && !self.job.source.has_opaque_etags => {
                return Err(Failure::Mismatch(
                    "ETag. If the object is intact and the source's ETags are not MD5 digests, run `import resume` with --opaque-etags",
                ));
            }
            // Copied parts and SSE-S3 have arbitrary ETags in some stores. A second read rules out damage in transit.
            Some(_) => {
                let mut last = self.last_digest.lock();
                if last.replace(computed) != Some(computed) {
                    return Err(Failure::Mismatch("ETag"));
                }
                warn(
                    self.object,
                    "the data is unverified: two reads returned the same bytes, but the ETag is not their digest",
                );
            }
        }
        Ok((
            version.etag.unwrap_or(computed),
            checksum.or(self.checksum).as_ref().map(row_object_checksum),
        ))
    }
}
