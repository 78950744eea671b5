//! Replicating one version, or a change of it, by ordinary S3 requests.
//!
//! An object is sent in the parts that it was made of, so its entity tag and its checksum stay. Digests go before the bytes: what is
//! too long to be held is read twice, once for them and once as it is sent.

use super::remote::{Answer, Headers, Payload, Remote, Request};
use super::sender::Failure;
use crate::api::s3::call::convert::{self, time};
use crate::api::s3::checksum::{Checksum, ChecksumAlgorithm, ChecksumHasher};
use crate::api::s3::operations::object_lock::{hold_word, mode_word};
use crate::api::s3::operations::replication::{REPLICA, STATUS};
use crate::api::s3::percent::{Slash, encode};
use crate::api::s3::xml::XmlWriter;
use crate::data::get::{Lookup, ObjectName};
use crate::data::store::Store;
use crate::error::Error;
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use http::{Method, StatusCode};
use reqwest::Body;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tracing::debug;
use ullage_model::cluster_time::WallTime;
use ullage_model::ids::VersionId;
use ullage_model::namespace::outbox::{Outcome, Replica, TEXT_BYTES_MAX, TargetId, Transfer};
use ullage_model::namespace::rows::{Content, Etag, Metadata, VersionRow};
use ullage_model::wire::metad::ByteRange;

/// A body up to this length is held in memory, and read once.
const HELD_BYTES_MAX: u64 = 1 << 20;
/// Of one read of the source, which may not last for ever, however slow the target is.
const READ_BYTES: u64 = 64 << 20;
/// S3's bounds of a part but the last, and of a single PUT.
const PART_BYTES_MIN: u64 = 5 << 20;
const PART_BYTES_MAX: u64 = 5 << 30;
/// Of the parts of an object whose own will not do: 10,000 of them hold the largest.
const PART_BYTES: u64 = 1 << 30;
const PARTS_PER_PAGE: usize = 1000;
/// Pauses before a part is tried again. After the last the whole object is.
const PART_PAUSES: [Duration; 3] = [
    Duration::from_millis(250),
    Duration::from_secs(2),
    Duration::from_secs(15),
];

/// The version that an entry names.
#[derive(Clone)]
struct Source {
    store: Arc<Store>,
    name: ObjectName,
    /// Of a `null` version too, which may be replaced between two reads.
    id: VersionId,
}

impl Source {
    /// Its verified bytes.
    fn read(&self, range: Range<u64>) -> BoxStream<'static, Result<Bytes, Error>> {
        let source = self.clone();
        let reads = stream::iter(cut(range, READ_BYTES)).then(move |range| {
            let Self { store, name, id } = source.clone();
            async move {
                let (first, bytes) = (range.start, range.end - range.start);
                let object = store
                    .open_replicated(name, ByteRange::From { first, bytes })
                    .await?
                    .found();
                let object = object
                    .filter(|it| it.version.version == id)
                    .ok_or(Error::Cut("the version was deleted"))?;
                Ok::<_, Error>(object.read(first, bytes).into_stream())
            }
        });
        reads.try_flatten().boxed()
    }

    /// Some of its bytes ready to be sent, and their checksum of this algorithm.
    async fn payload(
        &self,
        range: Range<u64>,
        algorithm: Option<ChecksumAlgorithm>,
    ) -> Result<(Payload, Option<Checksum>), Error> {
        let bytes = range.end - range.start;
        let mut md5 = ChecksumHasher::new(ChecksumAlgorithm::Md5);
        let mut sha256 = ChecksumHasher::new(ChecksumAlgorithm::Sha256);
        let mut own = algorithm.map(ChecksumHasher::new);
        let mut held = (bytes <= HELD_BYTES_MAX).then(Vec::new);
        let mut pieces = self.read(range.clone());
        while let Some(piece) = pieces.try_next().await? {
            for hasher in [&mut md5, &mut sha256].into_iter().chain(&mut own) {
                hasher.update(&piece);
            }
            if let Some(held) = &mut held {
                held.extend_from_slice(&piece);
            }
            // Clients' requests share this thread.
            tokio::task::yield_now().await;
        }
        let body = held.map_or_else(|| Body::wrap_stream(self.read(range)), Body::from);
        Ok((
            Payload {
                body,
                bytes,
                md5: md5.finish(),
                sha256: sha256.finish(),
            },
            own.map(ChecksumHasher::finish),
        ))
    }

    /// The parts to send it in; none for a single PUT.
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
        let will_do = parts.split_last().is_some_and(|(last, others)| {
            last.end == version.bytes && others.iter().all(|part| part.end - part.start >= PART_BYTES_MIN)
        });
        Ok(match version.bytes {
            _ if will_do => parts,
            ..=PART_BYTES_MAX => Vec::new(),
            bytes => cut(0..bytes, PART_BYTES),
        })
    }
}

fn cut(range: Range<u64>, bytes: u64) -> Vec<Range<u64>> {
    let starts = (0..(range.end - range.start).div_ceil(bytes)).map(|index| range.start + index * bytes);
    starts.map(|start| start..range.end.min(start + bytes)).collect()
}

/// Brings to the target what `transfer` names of the version as it is now. Of one that is gone there is nothing to bring.
pub(super) async fn replicate(
    store: &Arc<Store>,
    name: ObjectName,
    (target, remote): (TargetId, &Remote),
    transfer: &Transfer,
) -> Result<Outcome, Failure> {
    let key = name.key.as_str();
    let nothing = ByteRange::From { first: 0, bytes: 0 };
    let version = match store.open_replicated(name.clone(), nothing).await? {
        Lookup::Nothing => return Ok(Outcome::Delivered),
        Lookup::DeleteMarker(_) => return delete(remote, key).await,
        Lookup::Found(object) => object.version,
    };
    remote.require_versioning().await?;
    let (metadata, now) = (&version.metadata, remote.clock.wall());
    let (subresource, document) = match transfer {
        Transfer::Object { class, kms_key } => {
            let mut headers = describe(metadata, now);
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
            return Box::pin(object(&source, &version, remote, headers)).await;
        }
        // A `null` version has replaced the marker.
        Transfer::DeleteMarker => return Ok(Outcome::Delivered),
        Transfer::Tags => ("tagging", tagging(metadata)),
        Transfer::Retention => (
            "retention",
            XmlWriter::document("Retention", |xml| {
                if let Some(retention) = metadata.extras().retention.filter(|it| it.until > now) {
                    xml.text("Mode", mode_word(retention.mode));
                    xml.text("RetainUntilDate", &time(retention.until).iso8601());
                }
            }),
        ),
        Transfer::LegalHold => {
            let status = hold_word(metadata.extras().legal_hold == Some(true));
            (
                "legal-hold",
                XmlWriter::document("LegalHold", |xml| xml.text("Status", status)),
            )
        }
    };
    let there = Replica::of(metadata, target).and_then(|it| it.version.as_deref());
    let there = there
        .ok_or_else(|| Failure::Permanent("the store has told no version id of the replica".to_owned()))?;
    let query = [(subresource, ""), ("versionId", there)];
    remote
        .call(Request {
            payload: Payload::of(document),
            ..Request::new(Method::PUT, key, &query)
        })
        .await?;
    Ok(Outcome::Delivered)
}

async fn delete(remote: &Remote, key: &str) -> Result<Outcome, Failure> {
    // Without versioning the same request would erase the replica.
    remote.require_versioning().await?;
    let current = remote.send(Request::new(Method::HEAD, key, &[])).await?;
    if current.status != StatusCode::NOT_FOUND {
        remote
            .call(Request {
                headers: vec![header(STATUS, REPLICA)],
                ..Request::new(Method::DELETE, key, &[])
            })
            .await?;
    }
    Ok(Outcome::Delivered)
}

async fn object(
    source: &Source,
    version: &VersionRow,
    remote: &Remote,
    mut headers: Headers,
) -> Result<Outcome, Failure> {
    let key = source.name.key.as_str();
    let checksum = version
        .checksum
        .as_ref()
        .map(|it| (convert::algorithm(it.algorithm), convert::kind(it.kind)));
    let parts = source.parts(version).await?;
    if parts.is_empty() {
        let (payload, own) = source
            .payload(0..version.bytes, checksum.map(|(algorithm, _)| algorithm))
            .await?;
        headers.extend(own.map(checksum_header));
        headers.push(header(STATUS, REPLICA));
        let answer = remote
            .call(Request {
                headers,
                payload,
                ..Request::new(Method::PUT, key, &[])
            })
            .await?;
        required(answer.header("etag"), "an ETag")?;
        return Ok(stored(&answer));
    }
    let checksum = checksum.filter(|(algorithm, kind)| algorithm.allows(*kind));
    if let Some((algorithm, kind)) = checksum {
        headers.push(header("x-amz-checksum-algorithm", algorithm.as_str()));
        headers.push(header("x-amz-checksum-type", kind.as_str()));
    }
    headers.push(header(STATUS, REPLICA));
    let begun = remote
        .call(Request {
            headers,
            ..Request::new(Method::POST, key, &[("uploads", "")])
        })
        .await?;
    let id = required(
        begun.element("InitiateMultipartUploadResult", "UploadId"),
        "an UploadId",
    )?;
    let upload = Upload {
        source,
        remote,
        id: &id,
        algorithm: checksum.map(|(algorithm, _)| algorithm),
    };
    let done = Box::pin(upload.send(parts)).await;
    if done.is_err()
        && let Err(error) = remote
            .call(Request::new(Method::DELETE, key, &[("uploadId", &id)]))
            .await
    {
        debug!(%error, "the upload of a replica is left open");
    }
    done
}

/// A multipart upload at the target.
struct Upload<'a> {
    source: &'a Source,
    remote: &'a Remote,
    id: &'a str,
    algorithm: Option<ChecksumAlgorithm>,
}

impl Upload<'_> {
    async fn send(&self, parts: Vec<Range<u64>>) -> Result<Outcome, Failure> {
        let mut xml = XmlWriter::new();
        xml.root("CompleteMultipartUpload");
        for (number, range) in (1..).zip(parts) {
            let mut pauses = PART_PAUSES.into_iter();
            let (etag, checksum) = loop {
                match (self.part(number, range.clone()).await, pauses.next()) {
                    (Err(Failure::Temporary(_)), Some(pause)) => tokio::time::sleep(pause).await,
                    (sent, _) => break sent?,
                }
            };
            xml.open("Part");
            xml.number("PartNumber", number);
            xml.text("ETag", &etag);
            if let Some(checksum) = checksum {
                xml.text(checksum.algorithm().element(), &checksum.to_base64());
            }
            xml.close("Part");
        }
        xml.close("CompleteMultipartUpload");
        // The parts may have taken hours.
        self.remote.require_versioning().await?;
        let query = [("uploadId", self.id)];
        let complete = Request {
            headers: vec![header(STATUS, REPLICA)],
            payload: Payload::of(xml.finish()),
            ..Request::new(Method::POST, &self.source.name.key, &query)
        };
        let answer = self.remote.call(complete).await?;
        required(answer.element("CompleteMultipartUploadResult", "ETag"), "an ETag")?;
        Ok(stored(&answer))
    }

    async fn part(&self, number: u64, range: Range<u64>) -> Result<(String, Option<Checksum>), Failure> {
        let (payload, checksum) = self.source.payload(range, self.algorithm).await?;
        let number = number.to_string();
        let query = [("partNumber", number.as_str()), ("uploadId", self.id)];
        let headers = checksum.map(checksum_header).into_iter().collect();
        let answer = self
            .remote
            .call(Request {
                headers,
                payload,
                ..Request::new(Method::PUT, &self.source.name.key, &query)
            })
            .await?;
        let etag = answer.header("etag").filter(|etag| etag.len() <= TEXT_BYTES_MAX);
        Ok((required(etag, "an ETag")?.to_owned(), checksum))
    }
}

/// What every store answers. A server that says 200 to anything has stored nothing.
fn required<T>(found: Option<T>, what: &str) -> Result<T, Failure> {
    found.ok_or_else(|| Failure::Temporary(format!("the store's answer lacks {what}")))
}

fn stored(answer: &Answer) -> Outcome {
    let version = answer
        .header("x-amz-version-id")
        .filter(|id| *id != "null" && id.len() <= TEXT_BYTES_MAX);
    version.map_or(Outcome::Delivered, |id| Outcome::Stored(id.to_owned()))
}

/// The headers that give a replica a version's metadata, tags and lock.
fn describe(metadata: &Metadata, now: WallTime) -> Headers {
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
        headers.push(header("x-amz-object-lock-mode", mode_word(retention.mode)));
        headers.push(header(
            "x-amz-object-lock-retain-until-date",
            &time(retention.until).iso8601(),
        ));
    }
    if extras.legal_hold == Some(true) {
        headers.push(header("x-amz-object-lock-legal-hold", hold_word(true)));
    }
    headers.extend(
        extras
            .redirect
            .as_deref()
            .map(|to| header("x-amz-website-redirect-location", to)),
    );
    headers
}

fn tagging(metadata: &Metadata) -> String {
    XmlWriter::document("Tagging", |xml| {
        xml.open("TagSet");
        for (key, value) in &metadata.tags {
            xml.open("Tag");
            xml.text("Key", key);
            xml.text("Value", value);
            xml.close("Tag");
        }
        xml.close("TagSet");
    })
}

fn checksum_header(checksum: Checksum) -> (String, String) {
    header(checksum.algorithm().header(), &checksum.to_base64())
}

fn header(name: &str, value: &str) -> (String, String) {
    (name.to_owned(), value.to_owned())
}
