//! Shared code for CopyObject and UploadPartCopy: retries, looking up the source, and streaming its data
//! through the gateway.

use super::encryption;
use super::versioning::found;
use crate::api::s3::call::Call;
use crate::api::s3::call::authorize::{Caller, ObjectPermission};
use crate::api::s3::call::errors::{Attempt, write_error};
use crate::s3_errors::s3_error;
use bytes::Bytes;
use parking_lot::Mutex;
use std::future::Future;
use std::sync::Arc;
use ullage_gateway_core::data::get::{FoundVersion, Lookup, ObjectName, ObjectStream};
use ullage_gateway_core::data::put::PutError;
use ullage_gateway_core::data::settings::Bucket;
use ullage_gateway_core::error::Error;
use ullage_gateway_core::kek::ObjectKey;
use ullage_gateway_core::limits::SOURCE_CHANGED_RETRIES;
use ullage_model::checksum as stored;
use ullage_model::checksum::{ChecksumKind, Etag};
use ullage_model::ids::{VersionId, VersionName};
use ullage_model::namespace::lookup::ByteRange;
use ullage_model::namespace::request;
use ullage_model::namespace::rows::VersionRow;
use ullage_model::rejection::Rejection;
use ullage_s3_protocol::checksum::{ChecksumAlgorithm, ChecksumHasher};
use ullage_s3_protocol::conditions::WriteCondition;
use ullage_s3_protocol::convert::{etag, row_checksum, time};
use ullage_s3_protocol::md5::ScalarMd5;
use ullage_s3_protocol::requests::copy::CopySource;
use ullage_s3_protocol::versioning::version_name;
use ullage_s3_protocol::{ErrorCode, Result, S3Error};

/// Runs `attempt` under the current bucket settings. Retries a limited number of times if the settings change
/// or the source is replaced in the meantime.
///
/// # Errors
/// The last error of `attempt`; OperationAborted if the retries are exhausted.
pub(super) async fn retry_on_change<T, F: Future<Output = Attempt<T>>>(
    call: &Call<'_>,
    target: &str,
    condition: &WriteCondition,
    attempt: impl Fn(Caller, Arc<Bucket>) -> F,
) -> Result<T> {
    let mut tries = 0;
    loop {
        match call.run_authorized_as(target, &attempt).await {
            Err(PutError::Failed(Error::Rejected(Rejection::SourceChanged)))
                if tries < SOURCE_CHANGED_RETRIES =>
            {
                tries += 1;
            }
            copied => return copied.map_err(|error| write_error(error, condition)),
        }
    }
}

/// Marks a storage error as final. The data path has already retried with the data that it had buffered.
pub(super) fn final_result<T>(final_result: Attempt<T>, condition: &WriteCondition) -> Attempt<T> {
    final_result.map_err(|error| PutError::Rejected(write_error(error, condition)))
}

/// The version, byte range and checksum algorithm of a cached digest.
type DigestCacheKey = (VersionId, (u64, u64), ChecksumAlgorithm);

/// Caches computed digests across attempts. This is safe because a version's data never changes.
#[derive(Debug)]
pub(super) struct DigestCache<T>(Mutex<Option<(DigestCacheKey, T)>>);

impl<T> Default for DigestCache<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T: Clone> DigestCache<T> {
    /// Returns the digests that an earlier attempt computed for the same data, or computes and caches them.
    pub(super) async fn get_or_compute<E>(
        &self,
        key: DigestCacheKey,
        compute: impl Future<Output = std::result::Result<T, E>>,
    ) -> std::result::Result<T, E> {
        let lock = || self.0.lock();
        let cached = lock()
            .as_ref()
            .filter(|(cached_key, _)| *cached_key == key)
            .map(|(_, cached)| cached.clone());
        if let Some(cached) = cached {
            return Ok(cached);
        }
        let computed = compute.await?;
        *lock() = Some((key, computed.clone()));
        Ok(computed)
    }
}

/// The source object of a copy.
pub(super) struct Source<'a> {
    pub(super) bucket: Arc<Bucket>,
    pub(super) name: ObjectName,
    /// The version, which satisfies the client's conditions.
    pub(super) version: VersionRow,
    /// The version ID to report in the response.
    pub(super) reported_version: Option<VersionName>,
    permission: ObjectPermission<'a>,
    /// Set for an SSE-C object.
    object_key: Option<ObjectKey>,
}

impl<'a> Source<'a> {
    /// Looks up the source and checks that `caller` may read it.
    ///
    /// # Errors
    /// NoSuchBucket, NoSuchKey, NoSuchVersion, AccessDenied, PreconditionFailed, or the error of the lookup.
    pub(super) async fn find(call: &Call<'a>, caller: &Caller, source: &CopySource) -> Attempt<Self> {
        let bucket = call.source(&source.bucket, source.expected_owner.as_deref(), caller);
        let (bucket, permission) = bucket.await?;
        let requested_version = version_name(source.version_id.as_deref())?;
        let name = call.object_name(&bucket, &source.key, requested_version);
        let lookup = call.store.head(&bucket, &name).await?;
        if matches!(lookup, Lookup::DeleteMarker(_)) {
            // The error for a delete marker would reveal that the key exists.
            call.require_may_list(&source.need()).await?;
        }
        let FoundVersion {
            version,
            name: reported_version,
            ..
        } = Self::found(lookup, source)?;
        permission.check(&version.metadata)?;
        let object_key = encryption::check_read(call, &version.metadata, source.customer_key.as_ref())?;
        source.check_preconditions(&etag(&version.etag), time(version.modified))?;
        Ok(Self {
            bucket,
            name,
            version,
            reported_version,
            permission,
            object_key,
        })
    }

    /// Unwraps the lookup result. A delete marker cannot be the source of a copy.
    fn found<T>(lookup: Lookup<T>, source: &CopySource) -> Result<T> {
        match (&lookup, &source.version_id) {
            (Lookup::DeleteMarker(_), Some(_)) => Err(S3Error::invalid_request(
                "The source of a copy request may not specifically refer to a delete marker by version id.",
            )),
            (_, version_id) => found(lookup, "PUT", &source.key, version_id.as_deref()),
        }
    }

    /// Returns the reference that identifies this source in a metadata command.
    pub(super) fn reference(&self) -> request::CopySource {
        // If lifecycle rules are added after this check, the bucket's settings become stale, and the command
        // is rejected too.
        if self.bucket.features.lifecycle.is_some() {
            return request::CopySource::InClass {
                version: self.version.version,
                current: self.name.version.is_none(),
                class: self.version.class.clone(),
            };
        }
        match self.name.version {
            Some(_) => request::CopySource::Named(self.version.version),
            None => request::CopySource::Current(self.version.version),
        }
    }

    /// Opens a range of the source version for reading, with checksums computed by `algorithm`.
    ///
    /// # Errors
    /// `Rejected(SourceChanged)` if the version has been replaced; AccessDenied if the caller has lost read
    /// access; or the error of the lookup.
    pub(super) async fn read(
        &self,
        call: &Call<'_>,
        (first, bytes): (u64, u64),
        algorithm: ChecksumAlgorithm,
    ) -> Attempt<CopiedBytes> {
        let range = ByteRange::From { first, bytes };
        let object = call.store.open(&self.bucket, self.name.clone(), range).await?;
        let mut object = object
            .found()
            .filter(|object| object.version.version == self.version.version)
            .ok_or(Error::Rejected(Rejection::SourceChanged))?;
        self.permission.check(&object.version.metadata)?;
        if let Some(key) = &self.object_key {
            object.unlock(key.clone());
        }
        Ok(CopiedBytes {
            bytes: object.read(first, bytes),
            md5: Some(ScalarMd5::default()),
            checksum: Some(ChecksumHasher::new(algorithm)),
            finished_digests: None,
        })
    }
}

/// Returns whether `checksum` is a full-object checksum with this algorithm.
pub(super) fn is_full_object(checksum: &stored::Checksum, algorithm: ChecksumAlgorithm) -> bool {
    checksum.kind == ChecksumKind::FullObject && checksum.algorithm == algorithm
}

/// A stream of verified source data that computes its digests as it is read.
pub(super) struct CopiedBytes {
    bytes: ObjectStream,
    /// A batching hasher would keep the buffers, but while memory is scarce the stream waits until each has been dropped.
    md5: Option<ScalarMd5>,
    checksum: Option<ChecksumHasher>,
    finished_digests: Option<(Etag, stored::Checksum)>,
}

impl CopiedBytes {
    /// Returns `None` at the end of the stream.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>> {
        let next = self.bytes.next().await.map_err(s3_error)?;
        if let Some(bytes) = &next {
            if let Some(md5) = &mut self.md5 {
                md5.update(bytes);
            }
            if let Some(checksum) = &mut self.checksum {
                checksum.update(bytes);
            }
        }
        Ok(next)
    }

    /// Returns the ETag and checksum of all data read so far. Nothing may be read afterwards.
    pub(super) fn digests(&mut self) -> Result<(Etag, stored::Checksum)> {
        if let (Some(md5), Some(checksum)) = (self.md5.take(), self.checksum.take()) {
            self.finished_digests = Some((Etag::Md5(md5.finish()), row_checksum(&checksum.finish())));
        }
        self.finished_digests
            .clone()
            .ok_or_else(|| ErrorCode::InternalError.into())
    }

    /// Reads and discards the data, and returns its digests.
    pub(super) async fn compute_digests(mut self) -> Result<(Etag, stored::Checksum)> {
        while self.next().await?.is_some() {}
        self.digests()
    }

    /// Reads and discards the data, and returns only its checksum.
    pub(super) async fn compute_checksum(mut self) -> Result<stored::Checksum> {
        self.md5 = None;
        while self.next().await?.is_some() {}
        let checksum = self.checksum.take().ok_or(ErrorCode::InternalError)?;
        Ok(row_checksum(&checksum.finish()))
    }
}
