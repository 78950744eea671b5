//! Multipart uploads. The data of the parts is stored through [`Store::put`].

use super::Store;
use crate::data::put::PutError;
use crate::error::Error;
use crate::limits::PARTS_CHANGED_RETRIES;
use ullage_model::checksum::{Checksum, ChecksumAlgorithm, ChecksumKind, Etag};
use ullage_model::ids::UploadRef;
use ullage_model::ids::{BucketId, ReservationId};
use ullage_model::limits::EXTENTS_PER_PAGE;
use ullage_model::namespace::lookup::{UploadedPart, UploadsReply, UploadsRequest};
use ullage_model::namespace::request::{
    Actor, BucketRef, CompleteSlice, CompleteUpload, Conditions, ListedPart,
};
use ullage_model::namespace::rows::{BucketRow, Metadata, UploadRow};
use ullage_model::rejection::Rejection;
use ullage_model::typed::{ManifestOutcome, PartSummary, StoredVersion, query, session_command};

/// A request to create a multipart upload.
#[derive(Clone, Debug)]
pub struct NewUpload {
    pub actor: Actor,
    /// The bucket, with the settings version that the request was authorized under.
    pub bucket: BucketRef,
    pub key: String,
    /// The name of the storage class.
    pub class: String,
    /// The headers and metadata of the final object.
    pub metadata: Metadata,
    /// The checksum algorithm and type of the final object.
    pub checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
    /// The reservation that the parts are stored under.
    pub reservation: Option<ReservationId>,
}

/// A request to complete a multipart upload.
#[derive(Clone, Debug)]
pub struct CompleteRequest {
    pub actor: Actor,
    /// The bucket, with the settings version that the request was authorized under.
    pub bucket: BucketRef,
    pub key: String,
    pub upload: UploadRef,
    /// The parts that the client listed, in ascending order.
    pub parts: Vec<ListedPart>,
    /// Preconditions on the current version.
    pub conditions: Conditions,
    /// The object's plaintext size, as declared by the client.
    pub expected_bytes: Option<u64>,
}

impl Store {
    pub async fn create_upload(&self, new: NewUpload) -> Result<UploadRef, Error> {
        let settings = Some((new.actor, new.bucket));
        let random = self.engine.context.random.number();
        let now = self.engine.context.clock.wall();
        match new.reservation {
            Some(reservation) => {
                let command = session_command::CreateReservedUpload {
                    reservation,
                    actor: new.actor,
                    bucket: new.bucket,
                    key: new.key,
                    random,
                    class: new.class,
                    metadata: new.metadata,
                    checksum: new.checksum,
                    now,
                };
                self.submit(command, settings).await
            }
            None => {
                let command = session_command::CreateUpload {
                    actor: new.actor,
                    bucket: new.bucket,
                    key: new.key,
                    random,
                    class: new.class,
                    metadata: new.metadata,
                    checksum: new.checksum,
                    now,
                };
                self.submit(command, settings).await
            }
        }
    }

    /// Returns an upload, if it exists.
    pub async fn upload(
        &self,
        bucket: BucketId,
        key: String,
        upload: UploadRef,
    ) -> Result<Option<UploadRow>, Error> {
        self.query(query::WholeUpload { bucket, key, upload }).await
    }

    /// Returns a page of a bucket's incomplete uploads. If the page is empty, this can fail like
    /// [`Store::head`].
    pub async fn uploads(&self, bucket: &BucketRow, request: UploadsRequest) -> Result<UploadsReply, Error> {
        let page = self.query(query::Uploads(request)).await?;
        if page.uploads.is_empty() && page.common_prefixes.is_empty() {
            self.engine.settings.confirm_bucket(bucket).await?;
        }
        Ok(page)
    }

    /// Returns an upload's parts after part number `after`, and whether there are more.
    pub async fn parts(
        &self,
        upload: UploadRef,
        after: u32,
        limit: usize,
    ) -> Result<(Vec<UploadedPart>, bool), Error> {
        self.query(query::Parts { upload, after, limit }).await
    }

    /// Aborts an upload.
    ///
    /// # Errors
    /// `Rejected(NoSuchUpload)` if the upload does not exist.
    pub async fn abort_upload(
        &self,
        actor: Actor,
        bucket: BucketRef,
        key: String,
        upload: UploadRef,
    ) -> Result<(), Error> {
        let command = session_command::AbortUpload {
            actor,
            bucket,
            key,
            upload,
        };
        self.submit(command, Some((actor, bucket))).await
    }

    /// Completes an upload. `combine` computes the object's ETag and checksum from the stored parts, in
    /// order, and may reject them. A repeated completion returns the same result as the first.
    ///
    /// # Errors
    /// `PutError::Rejected` with the error of `combine`, if that fails.
    pub async fn complete_upload<R: Send>(
        &self,
        request: &CompleteRequest,
        mut combine: impl FnMut(&[PartSummary]) -> Result<(Etag, Option<Checksum>), R> + Send,
    ) -> Result<StoredVersion, PutError<R>> {
        for _ in 0..PARTS_CHANGED_RETRIES {
            let (manifest, summaries) = match self.build_manifest(request).await {
                Ok(ManifestOutcome::Built(manifest, summaries)) => (manifest, summaries),
                Ok(ManifestOutcome::Completed(completed)) => return Ok(completed),
                Err(Error::Rejected(Rejection::PartsChanged)) => continue,
                Err(error) => return Err(error.into()),
            };
            let (etag, checksum) = combine(&summaries).map_err(PutError::Rejected)?;
            let command = session_command::CompleteUpload(CompleteUpload {
                actor: request.actor,
                bucket: request.bucket,
                key: request.key.clone(),
                upload: request.upload,
                manifest,
                conditions: request.conditions.clone(),
                random: self.engine.context.random.number(),
                now: self.engine.context.clock.wall(),
                etag,
                checksum,
                expected_bytes: request.expected_bytes,
            });
            match self.submit(command, Some((request.actor, request.bucket))).await {
                Err(Error::Rejected(Rejection::PartsChanged)) => {}
                result => return result.map_err(PutError::from),
            }
        }
        Err(Error::Rejected(Rejection::PartsChanged).into())
    }

    async fn build_manifest(&self, request: &CompleteRequest) -> Result<ManifestOutcome, Error> {
        let mut manifest = None;
        let mut summaries = Vec::with_capacity(request.parts.len());
        while summaries.len() < request.parts.len() {
            let end = (summaries.len() + EXTENTS_PER_PAGE).min(request.parts.len());
            let command = session_command::CompleteSlice(CompleteSlice {
                actor: request.actor,
                bucket: request.bucket,
                key: request.key.clone(),
                upload: request.upload,
                manifest,
                parts: request.parts[summaries.len()..end].to_vec(),
                last: end == request.parts.len(),
            });
            match self
                .submit(command, Some((request.actor, request.bucket)))
                .await?
            {
                ManifestOutcome::Built(built, parts)
                    if (1..=end - summaries.len()).contains(&parts.len()) =>
                {
                    // The reply covers fewer parts than requested if they have many extents. The next slice
                    // continues after them.
                    manifest = Some(built);
                    summaries.extend(parts);
                }
                completed @ ManifestOutcome::Completed(_) => return Ok(completed),
                ManifestOutcome::Built(..) => return Err(Error::UnexpectedResponse("complete slice")),
            }
        }
        match manifest {
            Some(manifest) => Ok(ManifestOutcome::Built(manifest, summaries)),
            None => {
                Err(Rejection::Invalid("completing an upload requires at least one part".to_owned()).into())
            }
        }
    }
}
