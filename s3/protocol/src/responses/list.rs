//! The ListObjects and ListObjectsV2 responses.

use super::Reply;
use crate::archive::write_restore_status;
use crate::checksum::{ChecksumAlgorithm, ChecksumKind};
use crate::etag::ETag;
use crate::percent::{self, Slash};
use crate::requests::listing::{ListObjects, ListObjectsV2, ListingScope};
use crate::time::UnixMs;
use crate::xml::XmlWriter;

/// The estimated size of an entry, excluding its key. Used to preallocate the buffer.
const ENTRY_BYTES: usize = 256;

/// The owner of a bucket or object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    /// The canonical user ID.
    pub id: String,
    pub display_name: String,
}

impl Owner {
    pub(super) fn write(&self, xml: &mut XmlWriter) {
        self.write_as(xml, "Owner");
    }

    /// Writes the owner as an element with the given name.
    pub(super) fn write_as(&self, xml: &mut XmlWriter, name: &str) {
        xml.open(name);
        xml.text("ID", &self.id);
        xml.text("DisplayName", &self.display_name);
        xml.close(name);
    }
}

/// One object in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListEntry {
    pub key: String,
    pub last_modified: UnixMs,
    pub etag: ETag,
    /// The checksum's algorithm and type, if the object has one.
    pub checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
    pub bytes: u64,
    pub storage_class: String,
    /// The object's owner, if it differs from the bucket's owner.
    pub owner: Option<Owner>,
}

/// A page of ListObjects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListObjectsResponse {
    /// Sorted by the bytes of the key.
    pub entries: Vec<ListEntry>,
    /// Sorted.
    pub common_prefixes: Vec<String>,
    /// The bucket's owner.
    pub owner: Owner,
    /// The last key or common prefix of this page, if the listing is truncated.
    pub next_marker: Option<String>,
}

/// A page of ListObjectsV2.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListObjectsV2Response {
    /// Sorted by the bytes of the key.
    pub entries: Vec<ListEntry>,
    /// Sorted.
    pub common_prefixes: Vec<String>,
    /// The bucket's owner.
    pub owner: Owner,
    /// The continuation token for the next page, if the listing is truncated
    /// ([`super::super::token::Position::encode`]).
    pub next: Option<String>,
}

/// Writes keys in the requested encoding.
pub(super) struct KeyWriter {
    pub(super) encode_urls: bool,
}

impl KeyWriter {
    /// `encoding-type=url` escapes everything except letters, digits, `-._~` and `/`. S3 encodes a space as
    /// `+`; Ullage uses `%20`, which every client decodes.
    pub(super) fn text(&self, xml: &mut XmlWriter, name: &str, text: &str) {
        if self.encode_urls {
            xml.text(name, &percent::encode(text, Slash::Keep));
        } else {
            xml.text(name, text);
        }
    }

    fn tail(
        &self,
        xml: &mut XmlWriter,
        scope: &ListingScope,
        entries: &[ListEntry],
        prefixes: &[String],
        owner: Option<&Owner>,
    ) {
        for entry in entries {
            xml.open("Contents");
            self.text(xml, "Key", &entry.key);
            xml.text("LastModified", &entry.last_modified.iso8601());
            xml.text("ETag", &entry.etag.quoted());
            write_checksum_type(xml, entry.checksum);
            xml.number("Size", entry.bytes);
            if let Some(owner) = owner {
                entry.owner.as_ref().unwrap_or(owner).write(xml);
            }
            xml.text("StorageClass", &entry.storage_class);
            if scope.restore_status {
                write_restore_status(xml, &entry.storage_class);
            }
            xml.close("Contents");
        }
        self.common_prefixes(xml, prefixes);
        xml.close("ListBucketResult");
    }

    pub(super) fn common_prefixes(&self, xml: &mut XmlWriter, prefixes: &[String]) {
        for prefix in prefixes {
            xml.open("CommonPrefixes");
            self.text(xml, "Prefix", prefix);
            xml.close("CommonPrefixes");
        }
    }

    /// Writes Delimiter and EncodingType, which are in the same position in both API versions.
    pub(super) fn scope(&self, xml: &mut XmlWriter, scope: &ListingScope) {
        if let Some(delimiter) = &scope.delimiter {
            self.text(xml, "Delimiter", delimiter);
        }
        if scope.encode_urls {
            xml.text("EncodingType", "url");
        }
    }
}

pub(super) fn write_checksum_type(xml: &mut XmlWriter, checksum: Option<(ChecksumAlgorithm, ChecksumKind)>) {
    if let Some((algorithm, kind)) = checksum {
        xml.text("ChecksumAlgorithm", algorithm.as_str());
        xml.text("ChecksumType", kind.as_str());
    }
}

fn start(scope: &ListingScope, entries: &[ListEntry]) -> (XmlWriter, KeyWriter) {
    let keys: usize = entries.iter().map(|entry| entry.key.len() + ENTRY_BYTES).sum();
    let mut xml = XmlWriter::with_capacity(1024 + keys);
    let writer = KeyWriter {
        encode_urls: scope.encode_urls,
    };
    xml.root("ListBucketResult");
    xml.text("Name", &scope.bucket);
    writer.text(&mut xml, "Prefix", &scope.prefix);
    (xml, writer)
}

impl ListObjectsResponse {
    pub fn into_reply(self, request: &ListObjects) -> Reply {
        let scope = &request.scope;
        let (mut xml, keys) = start(scope, &self.entries);
        keys.text(&mut xml, "Marker", &request.marker);
        // S3 includes NextMarker only when the client cannot infer it from the last key.
        if let Some(marker) = self.next_marker.as_ref().filter(|_| scope.delimiter.is_some()) {
            keys.text(&mut xml, "NextMarker", marker);
        }
        xml.number("MaxKeys", u64::from(scope.max_keys));
        keys.scope(&mut xml, scope);
        xml.boolean("IsTruncated", self.next_marker.is_some());
        keys.tail(
            &mut xml,
            scope,
            &self.entries,
            &self.common_prefixes,
            Some(&self.owner),
        );
        Reply::xml(xml.finish())
    }
}

impl ListObjectsV2Response {
    pub fn into_reply(self, request: &ListObjectsV2) -> Reply {
        let scope = &request.scope;
        let (mut xml, keys) = start(scope, &self.entries);
        if let Some(start_after) = &request.start_after {
            keys.text(&mut xml, "StartAfter", start_after);
        }
        xml.optional_text("ContinuationToken", request.continuation_token.as_deref());
        xml.optional_text("NextContinuationToken", self.next.as_deref());
        xml.number(
            "KeyCount",
            (self.entries.len() + self.common_prefixes.len()) as u64,
        );
        xml.number("MaxKeys", u64::from(scope.max_keys));
        keys.scope(&mut xml, scope);
        xml.boolean("IsTruncated", self.next.is_some());
        let owner = request.fetch_owner.then_some(&self.owner);
        keys.tail(&mut xml, scope, &self.entries, &self.common_prefixes, owner);
        Reply::xml(xml.finish())
    }
}
