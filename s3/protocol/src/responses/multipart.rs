//! The CreateMultipartUpload and CompleteMultipartUpload responses. For UploadPart, see
//! [`super::UploadPartResponse`].

use super::Reply;
use super::object::{AES256, ENCRYPTION};
use crate::checksum::{ChecksumAlgorithm, ChecksumKind, ObjectChecksum};
use crate::etag::ETag;
use crate::percent;
use crate::xml::XmlWriter;
use http::HeaderName;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateUploadResponse {
    pub bucket: String,
    pub key: String,
    pub upload_id: String,
    /// The checksum algorithm and type for the parts and the object, if the client requested one.
    pub checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
}

impl CreateUploadResponse {
    pub fn into_reply(self) -> Reply {
        let mut reply = Reply::xml(XmlWriter::document("InitiateMultipartUploadResult", |xml| {
            xml.text("Bucket", &self.bucket);
            xml.text("Key", &self.key);
            xml.text("UploadId", &self.upload_id);
        }));
        reply.headers.insert(ENCRYPTION, AES256);
        if let Some((algorithm, kind)) = self.checksum {
            reply.set(
                HeaderName::from_static("x-amz-checksum-algorithm"),
                algorithm.as_str(),
            );
            reply.set(HeaderName::from_static("x-amz-checksum-type"), kind.as_str());
        }
        reply
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompleteUploadResponse {
    /// The object's URL.
    pub location: String,
    pub bucket: String,
    pub key: String,
    pub etag: ETag,
    pub checksum: Option<ObjectChecksum>,
}

impl CompleteUploadResponse {
    /// Returns the object's URL, built from the request's scheme, host and percent-encoded path, without the
    /// query. This identifies the object in both path style and virtual-host style.
    pub fn location((scheme, host, path): (&str, &str, &str)) -> String {
        let path = percent::decode_path(path).unwrap_or_default();
        format!(
            "{scheme}://{host}{}",
            percent::encode(&path, percent::Slash::Keep)
        )
    }

    /// Returns the URL of `key` in the bucket that the request addressed, in either addressing style.
    pub fn location_in(url: (&str, &str, &str), key: &str) -> String {
        let bucket = Self::location(url);
        let key = percent::encode(key, percent::Slash::Keep);
        format!("{}/{key}", bucket.trim_end_matches('/'))
    }

    pub fn into_reply(self) -> Reply {
        let mut reply = Reply::xml(XmlWriter::document("CompleteMultipartUploadResult", |xml| {
            xml.text("Location", &self.location);
            xml.text("Bucket", &self.bucket);
            xml.text("Key", &self.key);
            xml.text("ETag", &self.etag.quoted());
            if let Some(checksum) = &self.checksum {
                xml.text(checksum.checksum.algorithm().element(), &checksum.value());
                xml.text("ChecksumType", checksum.kind().as_str());
            }
        }));
        reply.headers.insert(ENCRYPTION, AES256);
        reply
    }
}
