//! Responses of the object operations.

use super::Reply;
use crate::archive::restore_header;
use crate::checksum::{Checksum, ChecksumKind, ObjectChecksum};
use crate::conditions::ReadVerdict;
use crate::error::{ErrorCode, Result, S3Error};
use crate::etag::ETag;
use crate::limits::{DELETE_KEYS_MAX, KEY_BYTES_MAX, VERSION_ID_BYTES_MAX};
use crate::metadata::{ObjectHeaders, ResponseOverrides};
use crate::range::ByteRange;
use crate::requests::read::ReadObject;
use crate::time::UnixMs;
use crate::xml::XmlWriter;
use http::header::{self, HeaderName, HeaderValue};
use http::{HeaderMap, StatusCode};

/// Ullage always encrypts, and reports this in every response about an object.
pub(super) const ENCRYPTION: HeaderName = HeaderName::from_static("x-amz-server-side-encryption");
pub(super) const AES256: HeaderValue = HeaderValue::from_static("AES256");

impl Reply {
    /// Adds headers. Any encryption headers among them replace the default SSE-S3 header.
    #[must_use]
    pub fn with_encryption(mut self, headers: Vec<(&'static str, String)>) -> Self {
        if headers
            .iter()
            .any(|(name, _)| name.starts_with("x-amz-server-side-encryption"))
        {
            self.headers.remove(ENCRYPTION);
        }
        self.with_headers(headers)
    }
}

const CHECKSUM_TYPE: HeaderName = HeaderName::from_static("x-amz-checksum-type");
const PARTS_COUNT: HeaderName = HeaderName::from_static("x-amz-mp-parts-count");
const TAGGING_COUNT: HeaderName = HeaderName::from_static("x-amz-tagging-count");
const STORAGE_CLASS: HeaderName = HeaderName::from_static("x-amz-storage-class");
const RESTORE: HeaderName = HeaderName::from_static("x-amz-restore");
/// S3 omits this storage class from response headers.
const STANDARD: &str = "STANDARD";

/// The stored metadata of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectInfo {
    pub bytes: u64,
    pub etag: ETag,
    pub last_modified: UnixMs,
    /// System headers and user metadata.
    pub headers: ObjectHeaders,
    /// The number of tags.
    pub tags: usize,
    pub storage_class: String,
    pub checksum: Option<ObjectChecksum>,
    /// The requested part, if there is one.
    pub part: Option<PartInfo>,
}

/// The stored metadata of one part of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartInfo {
    /// The offset of the part's first byte in the object.
    pub offset: u64,
    pub bytes: u64,
    pub checksum: Option<Checksum>,
    /// The number of parts in the object. `None` if it is not a multipart object, in which case this part is
    /// the whole object.
    pub total_parts: Option<u32>,
}

impl ObjectInfo {
    /// Evaluates the request's conditions and range, and builds the response headers. Also returns the range
    /// that GetObject streams after them, which is `None` for a 304 response and for an empty object.
    ///
    /// # Errors
    /// PreconditionFailed or InvalidRange.
    pub fn respond(&self, request: &ReadObject) -> Result<(Reply, Option<ByteRange>)> {
        match request.conditions.evaluate(&self.etag, self.last_modified) {
            ReadVerdict::PreconditionFailed(condition) => return Err(S3Error::precondition(condition)),
            ReadVerdict::NotModified => {
                let mut reply = Reply::empty(StatusCode::NOT_MODIFIED);
                self.write_validators(&mut reply);
                // A 304 must include the caching headers that a 200 would have had (RFC 9110, section
                // 15.4.5).
                let mut all = HeaderMap::new();
                self.headers.write_to(&mut all, &ResponseOverrides::default());
                for name in [header::CACHE_CONTROL, header::EXPIRES] {
                    if let Some(value) = all.remove(&name) {
                        reply.headers.insert(name, value);
                    }
                }
                return Ok((reply, None));
            }
            ReadVerdict::Proceed => {}
        }
        let selected = self.selected(request)?;
        let whole = (self.bytes > 0).then_some(ByteRange {
            start: 0,
            length: self.bytes,
        });
        let range = match selected {
            Some(selected) => Some(selected).filter(|range| range.length > 0),
            None => whole,
        };
        let status = if range.is_some() && selected.is_some() {
            StatusCode::PARTIAL_CONTENT
        } else {
            StatusCode::OK
        };
        let mut reply = Reply::empty(status);
        self.write_validators(&mut reply);
        self.headers.write_to(&mut reply.headers, &request.overrides);
        reply
            .headers
            .insert(header::ACCEPT_RANGES, HeaderValue::from_static("bytes"));
        reply.headers.insert(
            header::CONTENT_LENGTH,
            range.map_or(0, |range| range.length).into(),
        );
        if let Some(range) = range.filter(|_| selected.is_some()) {
            reply.set(header::CONTENT_RANGE, &range.content_range(self.bytes));
        }
        if let Some(total_parts) = self.part.and_then(|part| part.total_parts) {
            reply.headers.insert(PARTS_COUNT, total_parts.into());
        }
        reply.headers.insert(ENCRYPTION, AES256);
        if self.storage_class != STANDARD {
            reply.set(STORAGE_CLASS, &self.storage_class);
        }
        if let Some(restore) = restore_header(&self.storage_class) {
            reply.set(RESTORE, &restore);
        }
        if self.tags > 0 {
            reply.headers.insert(TAGGING_COUNT, self.tags.into());
        }
        if request.checksum_mode {
            self.write_checksum_of(selected, &mut reply);
        }
        Ok((reply, range))
    }

    /// Returns the bytes that the request's range or part number selects, if any. A part may be empty.
    fn selected(&self, request: &ReadObject) -> Result<Option<ByteRange>> {
        if let Some(number) = request.part_number {
            let part = self.part.ok_or_else(|| {
                S3Error::from(ErrorCode::InvalidPartNumber).with("PartNumberRequested", number.to_string())
            })?;
            return Ok(Some(ByteRange {
                start: part.offset,
                length: part.bytes,
            }));
        }
        let is_current = request.conditions.range_applies(&self.etag, self.last_modified);
        let range = request.range.filter(|_| is_current);
        range.map(|range| range.resolve(self.bytes)).transpose()
    }

    /// Writes the checksum of the bytes that are sent. A range has no checksum. A part has its own checksum
    /// if the object's is composite, and the object's checksum if it is the only part. As at Amazon, any
    /// other part has neither a checksum nor a checksum type, because clients would verify it against the
    /// checksum of the whole object.
    fn write_checksum_of(&self, selected: Option<ByteRange>, reply: &mut Reply) {
        let Some(whole) = &self.checksum else { return };
        let Some(part) = self.part else {
            if selected.is_none() {
                write_checksum(reply, Some(whole));
            }
            return;
        };
        let checksum = match (whole.kind(), part.total_parts) {
            (_, None) | (ChecksumKind::FullObject, Some(1)) => Some(*whole),
            (ChecksumKind::FullObject, Some(_)) => return,
            (ChecksumKind::Composite, Some(_)) => part
                .checksum
                .filter(|own| own.algorithm() == whole.checksum.algorithm())
                .map(ObjectChecksum::full),
        };
        write_checksum(reply, checksum.as_ref());
        reply.set(CHECKSUM_TYPE, whole.kind().as_str());
    }

    fn write_validators(&self, reply: &mut Reply) {
        reply.set(header::LAST_MODIFIED, &self.last_modified.http_date());
        reply.set(header::ETAG, &self.etag.quoted());
    }
}

fn write_checksum(reply: &mut Reply, checksum: Option<&ObjectChecksum>) {
    if let Some(checksum) = checksum {
        reply.set(
            HeaderName::from_static(checksum.checksum.algorithm().header()),
            &checksum.value(),
        );
        reply.set(CHECKSUM_TYPE, checksum.kind().as_str());
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PutObjectResponse {
    pub etag: ETag,
    pub checksum: Option<Checksum>,
    /// The encryption and expiration headers. See [`Reply::with_encryption`].
    pub headers: Vec<(&'static str, String)>,
}

impl PutObjectResponse {
    pub fn into_reply(self) -> Reply {
        let mut reply = Reply::empty(StatusCode::OK);
        reply.set(header::ETAG, &self.etag.quoted());
        reply.headers.insert(ENCRYPTION, AES256);
        write_checksum(&mut reply, self.checksum.map(ObjectChecksum::full).as_ref());
        reply.with_encryption(self.headers)
    }
}

/// The CopyObject or UploadPartCopy response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyResponse {
    pub etag: ETag,
    pub last_modified: UnixMs,
    pub checksum: Option<ObjectChecksum>,
}

impl CopyResponse {
    /// Builds the CopyObject response.
    pub fn into_reply(self) -> Reply {
        self.reply("CopyObjectResult", true)
    }

    /// Builds the UploadPartCopy response. A part's checksum has no type.
    pub fn into_part_reply(self) -> Reply {
        self.reply("CopyPartResult", false)
    }

    fn reply(self, root: &str, with_type: bool) -> Reply {
        let mut reply = Reply::xml(XmlWriter::document(root, |xml| {
            xml.text("ETag", &self.etag.quoted());
            xml.text("LastModified", &self.last_modified.iso8601());
            if let Some(checksum) = &self.checksum {
                if with_type {
                    xml.text("ChecksumType", checksum.kind().as_str());
                }
                xml.text(checksum.checksum.algorithm().element(), &checksum.value());
            }
        }));
        reply.headers.insert(ENCRYPTION, AES256);
        reply
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UploadPartResponse {
    pub etag: ETag,
    /// The part's checksum, if the client or the upload requested one.
    pub checksum: Option<Checksum>,
}

impl UploadPartResponse {
    /// Builds a response like that of PutObject, except that a part's checksum has no type.
    pub fn into_reply(self) -> Reply {
        let mut reply = PutObjectResponse {
            etag: self.etag,
            checksum: self.checksum,
            headers: Vec::new(),
        }
        .into_reply();
        reply.headers.remove(CHECKSUM_TYPE);
        reply
    }
}

/// The result for one key of DeleteObjects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteOutcome {
    pub key: String,
    /// The version ID in the request.
    pub version_id: Option<String>,
    /// The deleted version, or the error.
    pub outcome: Result<DeletedVersion>,
}

/// The delete marker or version that a delete created or removed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeletedVersion {
    /// The ID of the delete marker that was created, or of the version that was removed, if it has one.
    pub version_id: Option<String>,
    pub delete_marker: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteObjectsResponse {
    /// One result per key, in request order.
    pub outcomes: Vec<DeleteOutcome>,
    /// Whether to omit successful deletions.
    pub quiet: bool,
}

impl DeleteObjectsResponse {
    /// Returns the maximum response size for a request document of `document` bytes. Each byte of a key or
    /// version ID takes at most six bytes when escaped. Each key needs an enclosing element in the request,
    /// and may get an error with a message in the response.
    pub fn bytes_max(document: u64) -> u64 {
        const ESCAPED: u64 = 6;
        const ERROR_BYTES: u64 = 512;
        const ELEMENT_BYTES_MIN: u64 = "<Object><Key></Key></Object>".len() as u64;
        let keys = (document / ELEMENT_BYTES_MIN).min(DELETE_KEYS_MAX as u64);
        let escaped = ESCAPED * document.min(keys * (KEY_BYTES_MAX + VERSION_ID_BYTES_MAX) as u64);
        ERROR_BYTES * (keys + 1) + escaped
    }

    pub fn into_reply(self) -> Reply {
        let mut xml = XmlWriter::with_capacity(256 + self.outcomes.len() * 128);
        xml.root("DeleteResult");
        for entry in &self.outcomes {
            let write_key = |xml: &mut XmlWriter| {
                xml.text("Key", &entry.key);
                xml.optional_text("VersionId", entry.version_id.as_deref());
            };
            match &entry.outcome {
                Ok(_) if self.quiet => {}
                Ok(deleted) => {
                    xml.open("Deleted");
                    write_key(&mut xml);
                    if deleted.delete_marker {
                        xml.boolean("DeleteMarker", true);
                        xml.optional_text("DeleteMarkerVersionId", deleted.version_id.as_deref());
                    }
                    xml.close("Deleted");
                }
                Err(error) => {
                    xml.open("Error");
                    write_key(&mut xml);
                    xml.text("Code", error.code().as_str());
                    xml.text("Message", error.message());
                    xml.close("Error");
                }
            }
        }
        xml.close("DeleteResult");
        Reply::xml(xml.finish())
    }
}
