//! The ListMultipartUploads and ListParts responses.

use super::Reply;
use super::list::{KeyWriter, Owner, write_checksum_type};
use crate::checksum::{Checksum, ChecksumAlgorithm, ChecksumKind};
use crate::etag::ETag;
use crate::requests::uploads::{ListMultipartUploads, ListParts};
use crate::time::UnixMs;
use crate::xml::XmlWriter;

/// A multipart upload in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UploadEntry {
    pub key: String,
    pub upload_id: String,
    pub initiated: UnixMs,
    pub initiator: Owner,
    /// The future owner of the object.
    pub owner: Owner,
    /// The storage class that the object will have.
    pub storage_class: String,
    /// The checksum algorithm and type that the object will have, if the client requested one.
    pub checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
}

/// A page of ListMultipartUploads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListUploadsResponse {
    /// Sorted by key and then by age.
    pub uploads: Vec<UploadEntry>,
    /// Sorted.
    pub common_prefixes: Vec<String>,
    /// The last key (or common prefix) and upload ID of this page, if the listing is truncated.
    pub next: Option<(String, Option<String>)>,
}

impl ListUploadsResponse {
    pub fn into_reply(self, request: &ListMultipartUploads) -> Reply {
        let keys = KeyWriter {
            encode_urls: request.encode_urls,
        };
        let mut xml = XmlWriter::with_capacity(1024 + self.uploads.len() * 640);
        xml.root("ListMultipartUploadsResult");
        xml.text("Bucket", &request.bucket);
        keys.text(&mut xml, "KeyMarker", &request.key_marker);
        xml.text(
            "UploadIdMarker",
            request.upload_id_marker.as_deref().unwrap_or(""),
        );
        if let Some((key, _)) = &self.next {
            keys.text(&mut xml, "NextKeyMarker", key);
        }
        keys.text(&mut xml, "Prefix", &request.prefix);
        if let Some(delimiter) = &request.delimiter {
            keys.text(&mut xml, "Delimiter", delimiter);
        }
        if let Some((_, upload)) = &self.next {
            xml.text("NextUploadIdMarker", upload.as_deref().unwrap_or(""));
        }
        xml.number("MaxUploads", u64::from(request.max_uploads));
        xml.boolean("IsTruncated", self.next.is_some());
        for upload in &self.uploads {
            xml.open("Upload");
            write_checksum_type(&mut xml, upload.checksum);
            xml.text("Initiated", &upload.initiated.iso8601());
            upload.initiator.write_as(&mut xml, "Initiator");
            keys.text(&mut xml, "Key", &upload.key);
            upload.owner.write(&mut xml);
            xml.text("StorageClass", &upload.storage_class);
            xml.text("UploadId", &upload.upload_id);
            xml.close("Upload");
        }
        keys.common_prefixes(&mut xml, &self.common_prefixes);
        if request.encode_urls {
            xml.text("EncodingType", "url");
        }
        xml.close("ListMultipartUploadsResult");
        Reply::xml(xml.finish())
    }
}

/// An uploaded part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartEntry {
    pub number: u32,
    pub etag: ETag,
    pub last_modified: UnixMs,
    pub bytes: u64,
    /// The part's checksum, if the upload requested one.
    pub checksum: Option<Checksum>,
}

/// A page of ListParts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListPartsResponse {
    /// Sorted by part number.
    pub parts: Vec<PartEntry>,
    pub is_truncated: bool,
    pub initiator: Owner,
    /// The future owner of the object.
    pub owner: Owner,
    /// The storage class that the object will have.
    pub storage_class: String,
    /// The checksum algorithm and type that the object will have, if the client requested one.
    pub checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
}

impl ListPartsResponse {
    pub fn into_reply(self, request: &ListParts) -> Reply {
        let mut xml = XmlWriter::with_capacity(1024 + self.parts.len() * 256);
        xml.root("ListPartsResult");
        xml.text("Bucket", &request.upload.bucket);
        xml.text("Key", &request.upload.key);
        xml.text("UploadId", &request.upload.upload_id);
        xml.number("PartNumberMarker", u64::from(request.part_number_marker));
        // As in S3, this is 0 if no parts follow the marker.
        let next = self.parts.last().map_or(0, |part| part.number);
        xml.number("NextPartNumberMarker", u64::from(next));
        xml.number("MaxParts", u64::from(request.max_parts));
        xml.boolean("IsTruncated", self.is_truncated);
        for part in &self.parts {
            xml.open("Part");
            if let Some(checksum) = &part.checksum {
                xml.text(checksum.algorithm().element(), &checksum.to_base64());
            }
            xml.text("ETag", &part.etag.quoted());
            xml.text("LastModified", &part.last_modified.iso8601());
            xml.number("PartNumber", u64::from(part.number));
            xml.number("Size", part.bytes);
            xml.close("Part");
        }
        self.initiator.write_as(&mut xml, "Initiator");
        self.owner.write(&mut xml);
        xml.text("StorageClass", &self.storage_class);
        write_checksum_type(&mut xml, self.checksum);
        xml.close("ListPartsResult");
        Reply::xml(xml.finish())
    }
}
