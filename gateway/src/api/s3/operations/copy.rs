//! CopyObject. The copy refers to the source's data if the storage class and the kind of encryption are
//! unchanged. Otherwise the data is copied through the gateway.

use super::copy_source::{CopiedBytes, DigestCache, Source, final_result, is_full_object, retry_on_change};
use super::operation::Support::Partly;
use super::operation::{Handler, Operation, Work, respond_without_body};
use super::write::DEFAULT_CHECKSUM;
use super::{default_class, encryption, headers, object_options};
use crate::api::reservations::RESERVATION_HEADER;
use crate::api::s3::call::authorize::Caller;
use crate::api::s3::call::errors::Attempt;
use crate::api::s3::call::{Call, quota};
use crate::api::s3::route::Verb::Put;
use bytes::Bytes;
use std::sync::Arc;
use ullage_gateway_core::data::put::finalize::{ObjectFinish, StoredObject};
use ullage_gateway_core::data::put::plan::PutRequest;
use ullage_gateway_core::data::put::{PutError, Upload};
use ullage_gateway_core::data::settings::{Bucket, bucket_ref};
use ullage_gateway_core::data::store::encryption::Sealing;
use ullage_gateway_core::kek::ObjectKey;
use ullage_model::checksum::{Checksum, Etag};
use ullage_model::cluster_time::WallTime;
use ullage_model::ids::VersionName;
use ullage_model::namespace::lifecycle::Subject;
use ullage_model::namespace::request::CopyObject as CopyCommand;
use ullage_model::namespace::rows::{BucketDocumentKind, Metadata};
use ullage_s3_policy::Action;
use ullage_s3_protocol::convert::{conditions, etag, object_checksum, row_metadata, time};
use ullage_s3_protocol::metadata::Headers;
use ullage_s3_protocol::requests::copy::{CopyObject, check_length};
use ullage_s3_protocol::requests::needs::{RequestDetails, RequiredPermission};
use ullage_s3_protocol::responses::CopyResponse;
use ullage_s3_protocol::tagging::Tags;
use ullage_s3_protocol::versioning::{format_version_id, format_written_version_id};
use ullage_s3_protocol::{Reply, Result, S3Error, sse};

pub(super) const OPERATIONS: &[Operation] = &[Operation {
    support: Partly(
        "see [below](#copies); metadata and tagging directives, `x-amz-checksum-algorithm`, conditions \
         on the source and the destination. A source `versionId` restores an old version, even onto the \
         same key. Encryption, grants, object lock and redirects work as in PutObject. Limited to 5 GiB \
         if the data must be read (a different class, checksum or kind of encryption, or SSE-C)",
    ),
    headers: &[
        RESERVATION_HEADER,
        "x-amz-acl",
        "x-amz-grant-full-control",
        "x-amz-grant-read",
        "x-amz-grant-read-acp",
        "x-amz-grant-write",
        "x-amz-grant-write-acp",
        "x-amz-website-redirect-location",
        sse::METHOD,
        sse::KMS_KEY,
        sse::CUSTOMER_ALGORITHM,
        "x-amz-storage-class",
        "x-amz-metadata-directive",
    ],
    rejects: &[headers::EVENT_HOLD],
    conditional: true,
    work: Work::Handler(&Handler {
        read: CopyObject::read,
        needs: CopyObject::needs,
        perform: |call, body, it| respond_without_body(body, object(call, it)),
    }),
    ..Operation::new("CopyObject", Put.object(&[]).with_header("x-amz-copy-source"))
}];

async fn object(call: &Call<'_>, request: &CopyObject) -> Result<Reply> {
    let digest_cache = DigestCache::default();
    let copied = retry_on_change(call, &request.bucket, &request.condition, |caller, target| {
        let attempt = ObjectCopyAttempt {
            call,
            request,
            class: default_class::of_write(request.storage_class.as_deref(), &target).to_owned(),
            digest_cache: &digest_cache,
            sealing: Sealing::default(),
            caller,
            target,
        };
        attempt.copy()
    });
    let (copied, source_version, headers) = copied.await?;
    let response = copy_response(&copied.etag, copied.checksum.as_ref(), copied.modified);
    Ok(response
        .into_reply()
        .with_encryption(headers)
        .with_version(format_written_version_id(copied.version))
        .with_source_version(format_version_id(source_version)))
}

/// Builds the response fields for a copied object or part.
pub(super) fn copy_response(copy: &Etag, checksum: Option<&Checksum>, modified: WallTime) -> CopyResponse {
    CopyResponse {
        etag: etag(copy),
        last_modified: time(modified),
        checksum: checksum.and_then(object_checksum),
    }
}

/// One attempt to copy an object.
struct ObjectCopyAttempt<'a> {
    call: &'a Call<'a>,
    request: &'a CopyObject,
    class: String,
    digest_cache: &'a DigestCache<Checksum>,
    caller: Caller,
    target: Arc<Bucket>,
    /// Chosen once the source has been looked up.
    sealing: Sealing,
}

impl ObjectCopyAttempt<'_> {
    /// Returns the copy, the source version to report, and the encryption and expiration headers of the
    /// response.
    async fn copy(mut self) -> Attempt<(StoredObject, Option<VersionName>, Headers)> {
        // A configured default encryption or class counts as a change, because copying an object onto itself is
        // how users apply it to existing objects.
        let has_default = self.target.document(BucketDocumentKind::Encryption).is_some()
            || self.target.default_class().is_some();
        if self.request.changes_nothing() && !has_default {
            return Err(PutError::Rejected(S3Error::invalid_request(
                "This copy request is illegal because it is trying to copy an object to itself without changing the \
                 object's metadata, storage class, website redirect location or encryption attributes.",
            )));
        }
        let source = Source::find(self.call, &self.caller, &self.request.source).await?;
        self.authorize(&source)?;
        let requested = &self.request.options.encryption;
        let sealing =
            encryption::sealing_of_copy(requested, self.call, &self.target, &source.version.metadata);
        let (sealing, may_share) = sealing.await?;
        self.sealing = sealing;
        let encryption_headers = self.encryption_headers();
        self.call.progress.set_encryption_headers(&encryption_headers);
        self.call.progress.allow_early_response();
        let source_version = source.reported_version;
        let (request, target) = (self.request, Arc::clone(&self.target));
        let tags = request
            .tags
            .as_ref()
            .map_or(&source.version.metadata.tags, |tags| &tags.0)
            .clone();
        let (copied, mut headers) = if may_share && source.version.class == self.class {
            (self.by_reference(source).await?, encryption_headers)
        } else {
            self.by_streaming(source).await?
        };
        let subject = Subject {
            key: &request.key,
            bytes: copied.bytes,
            tags: &tags,
            created: copied.modified,
        };
        headers.extend(super::lifecycle::expiration(&target, subject));
        Ok((copied, source_version, headers))
    }

    fn encryption_headers(&self) -> Headers {
        sse::headers(
            self.sealing.encryption(),
            self.request.options.encryption.customer_key(),
        )
    }

    /// If tags are copied, the caller must be allowed both to read them on the source and to set them on the
    /// destination.
    fn authorize(&self, found: &Source<'_>) -> Result<()> {
        let source_metadata = &found.version.metadata;
        if self.copies_tags(source_metadata) {
            let source = &self.request.source;
            let version = source.version_id.as_deref();
            let read = RequiredPermission::version(super::tagging::GET, &source.bucket, &source.key, version);
            self.call
                .require_on_object(&self.caller, &found.bucket, &read, source_metadata)?;
        }
        self.authorize_target(source_metadata)
    }

    fn copies_tags(&self, source_metadata: &Metadata) -> bool {
        self.request.tags.is_none() && !source_metadata.tags.is_empty()
    }

    /// Checks the permission that the destination requires in addition to the copy itself: setting the copied
    /// tags.
    fn authorize_target(&self, source_metadata: &Metadata) -> Result<()> {
        let request = self.request;
        if !self.copies_tags(source_metadata) {
            return Ok(());
        }
        let tags = &source_metadata.tags;
        let details = RequestDetails {
            tags: tags.clone(),
            ..RequestDetails::default()
        };
        let set = RequiredPermission::object(Action::PutObjectTagging, &request.bucket, &request.key)
            .with_details(details);
        self.call.require(&self.caller, &self.target, &set)
    }

    /// Returns the headers, user metadata and tags of the copy, which are the source's unless the request
    /// replaces them. Object options are never inherited.
    async fn metadata(&self, source_metadata: Metadata) -> Result<Metadata> {
        let tags = match &self.request.tags {
            Some(tags) => tags.0.clone(),
            None => source_metadata.tags,
        };
        let mut metadata = match &self.request.headers {
            Some(headers) => row_metadata(headers.clone(), Tags(tags)),
            None => Metadata {
                tags,
                headers: source_metadata.headers,
                user: source_metadata.user,
                ..Metadata::default()
            },
        };
        self.apply_options(&mut metadata).await?;
        Ok(metadata)
    }

    async fn apply_options(&self, metadata: &mut Metadata) -> Result<()> {
        self.sealing.apply(metadata);
        object_options::apply(
            &self.request.options,
            self.call,
            &self.caller,
            &self.target,
            metadata,
        )
        .await
    }

    /// Computes the requested checksum by reading the source. Returns `None` if none was requested or the
    /// source already has it.
    async fn new_checksum(&self, source: &Source<'_>) -> Attempt<Option<Checksum>> {
        let version = &source.version;
        let Some(requested) = self.request.checksum else {
            return Ok(None);
        };
        if version
            .checksum
            .as_ref()
            .is_some_and(|known| is_full_object(known, requested))
        {
            return Ok(None);
        }
        let whole_range = (0, version.bytes);
        let compute = async {
            self.check_size(version.bytes).await?;
            let bytes = source.read(self.call, whole_range, requested).await?;
            bytes.compute_checksum().await.map_err(PutError::Rejected)
        };
        let checksum = self
            .digest_cache
            .get_or_compute((version.version, whole_range, requested), compute);
        Ok(Some(checksum.await?))
    }

    /// Checks the single-request size limit and the quota before any data is read.
    async fn check_size(&self, bytes: u64) -> Result<()> {
        check_length(bytes)?;
        quota::check(self.call, &self.target, &self.request.key, Some(bytes)).await
    }

    async fn by_reference(self, source: Source<'_>) -> Attempt<StoredObject> {
        let checksum = self.new_checksum(&source).await?;
        let (store, version) = (self.call.store, source.reference());
        let metadata = self.metadata(source.version.metadata).await?;
        let modified = store.wall();
        let copy = CopyCommand {
            actor: self.caller.actor,
            source: bucket_ref(&source.bucket),
            version,
            source_key: source.name.key,
            target: bucket_ref(&self.target),
            key: self.request.key.clone(),
            conditions: conditions(&self.request.condition),
            random: store.random_number(),
            now: modified,
            metadata,
            checksum,
        };
        let stored = store.copy(copy).await?;
        Ok(StoredObject {
            version: stored.version,
            etag: stored.etag,
            checksum: stored.checksum,
            bytes: source.version.bytes,
            modified,
        })
    }

    async fn by_streaming(self, source: Source<'_>) -> Attempt<(StoredObject, Headers)> {
        let version = &source.version;
        let source_algorithm = version.checksum.as_ref().map(|known| known.algorithm);
        let wanted = self
            .request
            .checksum
            .or(source_algorithm)
            .unwrap_or(DEFAULT_CHECKSUM);
        self.check_size(version.bytes).await?;
        let put = PutRequest {
            class: self.class.clone(),
            bytes: Some(version.bytes),
            reserved: self.call.requested_reservation().await?,
            request_id: self.call.request_id,
        };
        let store = self.call.store;
        let mut upload = ObjectCopyUpload {
            bytes: source.read(self.call, (0, version.bytes), wanted).await?,
            metadata: self.metadata(source.version.metadata).await?,
            attempt: self,
        };
        let stored = final_result(
            store.put(&put, &mut upload).await,
            &upload.attempt.request.condition,
        )?;
        Ok((stored, upload.attempt.encryption_headers()))
    }
}

/// An upload that copies a version's data into a new blob. The copy is a single-part object, even if the
/// source was multipart.
struct ObjectCopyUpload<'a> {
    attempt: ObjectCopyAttempt<'a>,
    metadata: Metadata,
    bytes: CopiedBytes,
}

impl Upload for ObjectCopyUpload<'_> {
    type Finish = ObjectFinish;
    type Rejection = S3Error;

    const IS_SERVER_SIDE_COPY: bool = true;

    fn object_key(&self) -> Option<&ObjectKey> {
        self.attempt.sealing.key()
    }

    async fn next(&mut self) -> Result<Option<Bytes>> {
        self.bytes.next().await
    }

    async fn finish(&mut self, stale: bool) -> Result<ObjectFinish> {
        let (call, request) = (self.attempt.call, self.attempt.request);
        let (etag, checksum) = self.bytes.digests()?;
        if stale {
            let (caller, target) = call.reauthorize(&request.bucket).await?;
            default_class::require_unchanged(
                request.storage_class.as_deref(),
                &self.attempt.target,
                &target,
            )?;
            (self.attempt.caller, self.attempt.target) = (caller, target);
            // The copy's metadata already contains any tags copied from the source.
            self.attempt.authorize_target(&self.metadata)?;
            self.attempt.sealing =
                encryption::sealing(&request.options.encryption, call, &self.attempt.target).await?;
            self.attempt.apply_options(&mut self.metadata).await?;
        }
        Ok(ObjectFinish {
            actor: self.attempt.caller.actor,
            bucket: bucket_ref(&self.attempt.target),
            key: request.key.clone(),
            conditions: conditions(&request.condition),
            etag: encryption::stored_etag(&self.attempt.sealing, etag),
            checksum: Some(checksum),
            metadata: self.metadata.clone(),
        })
    }
}
