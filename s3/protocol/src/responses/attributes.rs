//! The GetObjectAttributes response.

use super::Reply;
use crate::checksum::{Checksum, ObjectChecksum};
use crate::etag::ETag;
use crate::requests::attributes::GetObjectAttributes;
use crate::time::UnixMs;
use crate::xml::XmlWriter;
use http::header;

/// The stored attributes of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectAttributesResponse {
    pub etag: ETag,
    pub last_modified: UnixMs,
    pub checksum: Option<ObjectChecksum>,
    /// A page of the object's parts, if it is a multipart object.
    pub parts: Option<PartsPage>,
    pub storage_class: String,
    pub bytes: u64,
}

/// A page of an object's parts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartsPage {
    /// The parts after the marker. For an object without checksums, only the number of parts is reported
    /// (Amazon S3 API reference, "GetObjectAttributesParts").
    pub parts: Option<Vec<AttributesPart>>,
    pub total_parts: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AttributesPart {
    pub bytes: u64,
    pub checksum: Option<Checksum>,
}

impl ObjectAttributesResponse {
    /// Writes the requested attributes in S3's order. The ETag has no quotes, and a composite checksum has no
    /// part count suffix.
    pub fn into_reply(self, request: &GetObjectAttributes) -> Reply {
        let requested = request.requested;
        let mut reply = Reply::xml(XmlWriter::document("GetObjectAttributesResponse", |xml| {
            if requested.etag {
                xml.text("ETag", self.etag.as_str());
            }
            if let Some(checksum) = self.checksum.filter(|_| requested.checksum) {
                xml.open("Checksum");
                xml.text(
                    checksum.checksum.algorithm().element(),
                    &checksum.checksum.to_base64(),
                );
                xml.text("ChecksumType", checksum.kind().as_str());
                xml.close("Checksum");
            }
            if let Some(page) = self.parts.filter(|_| requested.parts) {
                page.write_to(xml, request);
            }
            if requested.storage_class {
                xml.text("StorageClass", &self.storage_class);
            }
            if requested.size {
                xml.number("ObjectSize", self.bytes);
            }
        }));
        reply.set(header::LAST_MODIFIED, &self.last_modified.http_date());
        reply
    }
}

impl PartsPage {
    fn write_to(&self, xml: &mut XmlWriter, request: &GetObjectAttributes) {
        xml.open("ObjectParts");
        if let Some(parts) = &self.parts {
            self.write_page(parts, xml, request);
        }
        xml.number("PartsCount", self.total_parts.into());
        xml.close("ObjectParts");
    }

    fn write_page(&self, parts: &[AttributesPart], xml: &mut XmlWriter, request: &GetObjectAttributes) {
        let marker = request.part_number_marker;
        let last = (1..)
            .zip(parts)
            .last()
            .map_or(marker, |(count, _)| marker.saturating_add(count));
        xml.boolean("IsTruncated", last < self.total_parts && request.max_parts > 0);
        xml.number("MaxParts", request.max_parts.into());
        xml.number("NextPartNumberMarker", last.into());
        xml.number("PartNumberMarker", marker.into());
        for (number, part) in (marker.saturating_add(1)..).zip(parts) {
            xml.open("Part");
            if let Some(checksum) = &part.checksum {
                xml.text(checksum.algorithm().element(), &checksum.to_base64());
            }
            xml.number("PartNumber", number.into());
            xml.number("Size", part.bytes);
            xml.close("Part");
        }
    }
}
