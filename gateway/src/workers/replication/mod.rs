//! Replicates one version, or a change to it, with ordinary S3 requests.
//!
//! An object is sent in its original parts, which preserves its ETag and checksum. Digests must be sent
//! before the data, so a body that is too large to buffer is read twice: once to compute them and once to
//! send it. If the target rejects the object's checksum algorithm, the object is sent again without that
//! checksum; MD5 and SHA-256 still protect every request.

pub(super) mod remote;

use super::failure::Failure;
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use http::{Method, StatusCode};
use remote::{Remote, is_transit_error};
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tracing::{debug, info};
use ullage_gateway_core::data::get::{Lookup, ObjectName};
use ullage_gateway_core::data::store::Store;
use ullage_gateway_core::error::{AbortReason, Error};
use ullage_model::checksum::Etag;
use ullage_model::cluster_time::WallTime;
use ullage_model::ids::TargetId;
use ullage_model::ids::VersionId;
use ullage_model::limits::{PART_BYTES_MAX, PART_BYTES_MIN, PARTS_PER_UPLOAD};
use ullage_model::namespace::lookup::ByteRange;
use ullage_model::namespace::outbox::{Outcome, TEXT_BYTES_MAX, Transfer};
use ullage_model::namespace::rows::Replica;
use ullage_model::namespace::rows::{Content, Metadata, VersionRow};
use ullage_s3_client::{Headers, Payload, Response, Upload, UploadedPart};
use ullage_s3_protocol::checksum::{Checksum, ChecksumAlgorithm, ChecksumHasher, ChecksumKind};
use ullage_s3_protocol::convert::time;
use ullage_s3_protocol::object_lock::{legal_hold_name, retention_mode_name};
use ullage_s3_protocol::percent::{Slash, encode};
use ullage_s3_protocol::replication::{REPLICA, STATUS};
use ullage_s3_protocol::responses::tagging_document;
use ullage_s3_protocol::tagging::Tags;
use ullage_s3_protocol::xml::XmlWriter;

/// A body up to this size is buffered in memory and read only once.
const BUFFERED_BYTES_MAX: u64 = 1 << 20;
/// The maximum size of one read of the source, so that no read stays open indefinitely, however slow the
/// target is.
const READ_BYTES: u64 = 64 << 20;
/// The smallest part size for an object that cannot be sent in its original parts.
const PART_BYTES: u64 = 1 << 30;
const PARTS_PER_PAGE: usize = 1000;
/// The delays between retries of a part. After the last one, the whole object is retried.
const PART_RETRY_DELAYS: [Duration; 3] = [
    Duration::from_millis(250),
    Duration::from_secs(2),
    Duration::from_secs(15),
];

/// The version that a queue entry refers to.
#[derive(Clone)]
struct Source {
    store: Arc<Store>,
    name: ObjectName,
    /// Detects the replacement of a `null` version between two reads.
    id: VersionId,
}

impl Source {
    /// Streams a range of the version's verified bytes.
    fn read(&self, range: Range<u64>) -> BoxStream<'static, Result<Bytes, Error>> {
        let source = self.clone();
        let reads = stream::iter(split_range(range, READ_BYTES)).then(move |range| {
            let Self { store, name, id } = source.clone();
            async move {
                let (first, bytes) = (range.start, range.end - range.start);
                let object = store
                    .open_replicated(name, ByteRange::From { first, bytes })
                    .await?
                    .found();
                let object = object
                    .filter(|it| it.version.version == id)
                    .ok_or(Error::ReadAborted(AbortReason::VersionDeleted))?;
                Ok::<_, Error>(object.read(first, bytes).into_stream())
            }
        });
        reads.try_flatten().boxed()
    }

    /// Prepares a range of the version for sending. Also returns the range's checksum for `algorithm`.
    async fn payload(
        &self,
        range: Range<u64>,
        algorithm: Option<ChecksumAlgorithm>,
    ) -> Result<(Payload, Option<Checksum>), Error> {
        let bytes = range.end - range.start;
        let mut md5 = ChecksumHasher::new(ChecksumAlgorithm::Md5);
        let mut sha256 = ChecksumHasher::new(ChecksumAlgorithm::Sha256);
        let mut object_hasher = algorithm.map(ChecksumHasher::new);
        let mut buffered = (bytes <= BUFFERED_BYTES_MAX).then(Vec::new);
        let mut pieces = self.read(range.clone());
        while let Some(piece) = pieces.try_next().await? {
            for hasher in [&mut md5, &mut sha256].into_iter().chain(&mut object_hasher) {
                hasher.update(&piece);
            }
            if let Some(buffered) = &mut buffered {
                buffered.extend_from_slice(&piece);
            }
            // Yield, because client requests share this thread.
            tokio::task::yield_now().await;
        }
        let (source, buffered) = (self.clone(), buffered.map(Bytes::from));
        let payload = Payload::streamed(bytes, md5.finish(), sha256.finish(), move || match &buffered {
            Some(buffered) => stream::iter([Ok(buffered.clone())]).boxed(),
            None => source.read(range.clone()).map_err(io::Error::other).boxed(),
        });
        Ok((payload, object_hasher.map(ChecksumHasher::finish)))
    }

    /// Returns the parts in which to send the version, or none for a single PUT.
    async fn parts(&self, version: &VersionRow) -> Result<Vec<Range<u64>>, Error> {
        let mut parts = Vec::new();
        match (&version.content, version.etag) {
            (_, Etag::Multipart(_, 1)) => parts.push(0..version.bytes),
            (Content::Manifest(manifest), Etag::Multipart(..)) => loop {
                let after = u32::try_from(parts.len()).unwrap_or(u32::MAX);
                let (page, all) = self.store.object_parts(*manifest, after, PARTS_PER_PAGE).await?;
                parts.extend(page.iter().map(|part| part.offset..part.offset + part.bytes));
                if page.is_empty() || parts.len() >= all as usize {
                    break;
                }
            },
            _ => {}
        }
        Ok(plan_parts(parts, version.bytes))
    }
}

/// Returns the `original` parts if S3 accepts them, and otherwise equal parts, or none if a single PUT can
/// carry the object.
fn plan_parts(original: Vec<Range<u64>>, bytes: u64) -> Vec<Range<u64>> {
    let size = |part: &Range<u64>| part.end - part.start;
    let are_valid = original.len() <= PARTS_PER_UPLOAD as usize
        && original.iter().all(|part| size(part) <= PART_BYTES_MAX)
        && original.split_last().is_some_and(|(last, others)| {
            last.end == bytes && others.iter().all(|part| size(part) >= PART_BYTES_MIN)
        });
    match bytes {
        _ if are_valid => original,
        ..=PART_BYTES_MAX => Vec::new(),
        _ => split_range(0..bytes, bytes.div_ceil(PARTS_PER_UPLOAD.into()).max(PART_BYTES)),
    }
}

fn split_range(range: Range<u64>, bytes: u64) -> Vec<Range<u64>> {
    let starts = (0..(range.end - range.start).div_ceil(bytes)).map(|index| range.start + index * bytes);
    starts.map(|start| start..range.end.min(start + bytes)).collect()
}

/// Sends the aspect of the version that `transfer` specifies to the target, in its current state. Nothing is
/// sent if the version no longer exists.
pub(super) async fn replicate(
    store: &Arc<Store>,
    name: ObjectName,
    (target, remote): (TargetId, &Remote),
    transfer: &Transfer,
) -> Result<Outcome, Failure> {
    let key = name.key.as_str();
    let empty_range = ByteRange::From { first: 0, bytes: 0 };
    let version = match store.open_replicated(name.clone(), empty_range).await? {
        Lookup::NotFound => return Ok(Outcome::Delivered),
        Lookup::DeleteMarker(_) => return replicate_delete_marker(remote, key).await,
        Lookup::Found(object) => object.version,
    };
    remote.require_versioning().await?;
    let (metadata, now) = (&version.metadata, remote.clock.wall());
    let (subresource, document) = match transfer {
        Transfer::Object { class, kms_key } => {
            let mut headers = metadata_headers(metadata, now);
            headers.extend(class.as_deref().map(|class| header("x-amz-storage-class", class)));
            if let Some(kms_key) = kms_key {
                headers.push(header("x-amz-server-side-encryption", "aws:kms"));
                headers.push(header("x-amz-server-side-encryption-aws-kms-key-id", kms_key));
            }
            let source = Source {
                store: Arc::clone(store),
                name,
                id: version.version,
            };
            return Box::pin(replicate_object(&source, &version, remote, headers)).await;
        }
        // A `null` version has replaced the marker.
        Transfer::DeleteMarker => return Ok(Outcome::Delivered),
        Transfer::Tags => ("tagging", tagging_document(&Tags(metadata.tags.clone()))),
        Transfer::Retention => (
            "retention",
            XmlWriter::document("Retention", |xml| {
                if let Some(retention) = metadata.extras().retention.filter(|it| it.until > now) {
                    xml.text("Mode", retention_mode_name(retention.mode));
                    xml.text("RetainUntilDate", &time(retention.until).iso8601());
                }
            }),
        ),
        Transfer::LegalHold => {
            let status = legal_hold_name(metadata.extras().legal_hold == Some(true));
            (
                "legal-hold",
                XmlWriter::document("LegalHold", |xml| xml.text("Status", status)),
            )
        }
    };
    let replica_version = Replica::of(metadata, target).and_then(|it| it.version.as_deref());
    let replica_version = replica_version.ok_or_else(|| {
        Failure::Permanent(
            "cannot update the replica: the target did not return a version ID for it".to_owned(),
        )
    })?;
    let request = remote.request(Method::PUT, key).query(subresource, "");
    let request = request
        .query("versionId", replica_version)
        .payload(Payload::of(document));
    remote.client.call(&request).await?;
    Ok(Outcome::Delivered)
}

async fn replicate_delete_marker(remote: &Remote, key: &str) -> Result<Outcome, Failure> {
    // Without versioning, this request would permanently delete the replica.
    remote.require_versioning().await?;
    match remote.client.call(&remote.request(Method::HEAD, key)).await {
        Err(error) if error.status() == Some(StatusCode::NOT_FOUND) => return Ok(Outcome::Delivered),
        Err(error) if error.status().is_none() => return Err(error.into()),
        // Ignore other errors, because the target's credentials may not have read permission.
        _ => {}
    }
    let request = remote.request(Method::DELETE, key).header(STATUS, REPLICA);
    remote.client.call(&request).await?;
    Ok(Outcome::Delivered)
}

async fn replicate_object(
    source: &Source,
    version: &VersionRow,
    remote: &Remote,
    mut headers: Headers,
) -> Result<Outcome, Failure> {
    headers.push(header(STATUS, REPLICA));
    let parts = source.parts(version).await?;
    let checksum = version
        .checksum
        .as_ref()
        .map(|it| (it.algorithm, it.kind))
        .filter(|(algorithm, kind)| parts.is_empty() || algorithm.allows(*kind));
    let mut copy = ObjectCopy {
        source,
        remote,
        bytes: version.bytes,
        parts,
        headers,
        checksum,
    };
    let mut result = Box::pin(copy.send()).await;
    if let (Some((algorithm, _)), Err(CopyError::Target(error))) = (checksum, &result)
        // S3 implementations have no common error code for this. MinIO, for example, returns
        // InvalidRequestParameter.
        && matches!(error.status(), Some(StatusCode::BAD_REQUEST | StatusCode::NOT_IMPLEMENTED))
        && !error.is_transient()
        && !error.code().is_some_and(is_transit_error)
    {
        copy.checksum = None;
        result = Box::pin(copy.send()).await;
        if result.is_ok() {
            let (key, algorithm) = (&source.name.key, algorithm.as_str());
            info!(
                ?key,
                algorithm, "the target rejected an object's checksum; replicated without it"
            );
        }
    }
    let response = result?;
    let id = response
        .header("x-amz-version-id")
        .filter(|id| *id != "null" && id.len() <= TEXT_BYTES_MAX);
    Ok(id.map_or(Outcome::Delivered, |id| Outcome::Stored(id.to_owned())))
}

/// Keeps the target's error intact until the caller has decided whether to retry without the checksum.
enum CopyError {
    Target(ullage_s3_client::Error),
    Other(Failure),
}

impl From<ullage_s3_client::Error> for CopyError {
    fn from(error: ullage_s3_client::Error) -> Self {
        Self::Target(error)
    }
}

impl From<Error> for CopyError {
    fn from(error: Error) -> Self {
        Self::Other(error.into())
    }
}

impl From<CopyError> for Failure {
    fn from(error: CopyError) -> Self {
        match error {
            CopyError::Target(error) => error.into(),
            CopyError::Other(failure) => failure,
        }
    }
}

impl CopyError {
    fn is_worth_retrying_part(&self) -> bool {
        match self {
            Self::Target(error) => error.is_transient() || error.code().is_some_and(is_transit_error),
            Self::Other(failure) => !matches!(failure, Failure::Permanent(_)),
        }
    }
}

/// The transfer of one version's bytes.
struct ObjectCopy<'a> {
    source: &'a Source,
    remote: &'a Remote,
    bytes: u64,
    /// Empty for a single PUT.
    parts: Vec<Range<u64>>,
    headers: Headers,
    checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
}

impl ObjectCopy<'_> {
    async fn send(&self) -> Result<Response, CopyError> {
        let (client, key) = (&self.remote.client, self.source.name.key.as_str());
        let mut headers = self.headers.clone();
        if self.parts.is_empty() {
            let (payload, checksum) = self.payload(0..self.bytes).await?;
            let request = self.remote.request(Method::PUT, key).headers(headers);
            let response = client.call(&request.checksum(checksum).payload(payload)).await?;
            response.etag()?;
            return Ok(response);
        }
        if let Some((algorithm, kind)) = self.checksum {
            headers.push(header("x-amz-checksum-algorithm", algorithm.as_str()));
            headers.push(header("x-amz-checksum-type", kind.as_str()));
        }
        let upload = client.create_upload(&self.remote.bucket, key, headers).await?;
        let result = Box::pin(self.send_parts(&upload)).await;
        if result.is_err()
            && let Err(error) = client.abort_upload(&upload).await
        {
            debug!(%error, "cannot abort a replica's multipart upload; it remains open at the target");
        }
        result
    }

    async fn send_parts(&self, upload: &Upload) -> Result<Response, CopyError> {
        let mut uploaded = Vec::new();
        for (number, range) in (1..).zip(&self.parts) {
            let mut delays = PART_RETRY_DELAYS.into_iter();
            uploaded.push(loop {
                match (self.send_part(upload, number, range.clone()).await, delays.next()) {
                    (Err(error), Some(delay)) if error.is_worth_retrying_part() => {
                        tokio::time::sleep(delay).await;
                    }
                    (result, _) => break result?,
                }
            });
        }
        // Check again, because sending the parts may have taken hours.
        self.remote.require_versioning().await.map_err(CopyError::Other)?;
        let headers = vec![header(STATUS, REPLICA)];
        Ok(self
            .remote
            .client
            .complete_upload(upload, &uploaded, headers)
            .await?)
    }

    async fn send_part(
        &self,
        upload: &Upload,
        number: usize,
        range: Range<u64>,
    ) -> Result<UploadedPart, CopyError> {
        let (payload, checksum) = self.payload(range).await?;
        Ok(self
            .remote
            .client
            .upload_part(upload, number, payload, checksum)
            .await?)
    }

    async fn payload(&self, range: Range<u64>) -> Result<(Payload, Option<Checksum>), Error> {
        let algorithm = self.checksum.map(|(algorithm, _)| algorithm);
        self.source.payload(range, algorithm).await
    }
}

/// Returns the headers that give a replica the version's metadata, tags and lock.
fn metadata_headers(metadata: &Metadata, now: WallTime) -> Headers {
    let mut headers = metadata.headers.clone();
    headers.extend(
        metadata
            .user
            .iter()
            .map(|(name, value)| (format!("x-amz-meta-{name}"), value.clone())),
    );
    if !metadata.tags.is_empty() {
        let pair = |(key, value): &(String, String)| {
            format!("{}={}", encode(key, Slash::Encode), encode(value, Slash::Encode))
        };
        headers.push(header(
            "x-amz-tagging",
            &metadata.tags.iter().map(pair).collect::<Vec<_>>().join("&"),
        ));
    }
    let extras = metadata.extras();
    if let Some(retention) = extras.retention.filter(|it| it.until > now) {
        headers.push(header(
            "x-amz-object-lock-mode",
            retention_mode_name(retention.mode),
        ));
        headers.push(header(
            "x-amz-object-lock-retain-until-date",
            &time(retention.until).iso8601(),
        ));
    }
    if extras.legal_hold == Some(true) {
        headers.push(header("x-amz-object-lock-legal-hold", legal_hold_name(true)));
    }
    headers.extend(
        extras
            .redirect
            .as_deref()
            .map(|to| header("x-amz-website-redirect-location", to)),
    );
    headers
}

fn header(name: &str, value: &str) -> (String, String) {
    (name.to_owned(), value.to_owned())
}

#[cfg(test)]
mod tests {
    use super::{plan_parts, split_range};
    use ullage_model::limits::{OBJECT_BYTES_MAX, PART_BYTES_MAX, PART_BYTES_MIN};

    #[test]
    fn parts_stay_within_s3_limits_up_to_the_largest_object() {
        for bytes in [
            PART_BYTES_MAX + 1,
            (10_000 << 30) + 1,
            OBJECT_BYTES_MAX - 1,
            OBJECT_BYTES_MAX,
        ] {
            // No parts, one oversized part, and too many parts.
            for original in [
                Vec::new(),
                split_range(0..bytes, bytes),
                split_range(0..bytes, bytes / 10_001),
            ] {
                let parts = plan_parts(original, bytes);
                assert!(parts.len() <= 10_000, "{} parts for {bytes} bytes", parts.len());
                let size = parts[0].end;
                assert!((PART_BYTES_MIN..=PART_BYTES_MAX).contains(&size), "{size}");
                assert!(
                    parts == split_range(0..bytes, size),
                    "the parts of {bytes} bytes have gaps"
                );
            }
        }
    }
}
