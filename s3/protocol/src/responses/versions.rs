//! Responses of the versioning operations, and the headers that identify a version in any response.

use super::list::{KeyWriter, write_checksum_type};
use super::{Owner, Reply};
use crate::archive::write_restore_status;
use crate::checksum::{ChecksumAlgorithm, ChecksumKind};
use crate::error::{ErrorCode, S3Error};
use crate::etag::ETag;
use crate::requests::listing::ListObjectVersions;
use crate::time::UnixMs;
use crate::xml::XmlWriter;
use http::header::HeaderName;
use ullage_model::namespace::rows::Versioning;

const VERSION_ID: HeaderName = HeaderName::from_static("x-amz-version-id");
const SOURCE_VERSION_ID: HeaderName = HeaderName::from_static("x-amz-copy-source-version-id");
const DELETE_MARKER: HeaderName = HeaderName::from_static("x-amz-delete-marker");
/// The estimated size of an entry, excluding its key and the owner's names. Used to preallocate the buffer.
const ENTRY_BYTES: usize = 512;

impl Reply {
    /// Adds the version ID header, if there is a version ID.
    #[must_use]
    pub fn with_version(mut self, version: Option<String>) -> Self {
        if let Some(version) = version {
            self.set(VERSION_ID, &version);
        }
        self
    }

    /// Adds the version ID of the copy source, if it has one.
    #[must_use]
    pub fn with_source_version(mut self, version: Option<String>) -> Self {
        if let Some(version) = version {
            self.set(SOURCE_VERSION_ID, &version);
        }
        self
    }

    /// Adds the delete marker header, if the response concerns a delete marker.
    #[must_use]
    pub fn with_delete_marker(mut self, is_delete_marker: bool) -> Self {
        if is_delete_marker {
            self.set(DELETE_MARKER, "true");
        }
        self
    }
}

/// Returns the NoSuchKey error for a key whose latest version is a delete marker.
pub fn hidden_by_delete_marker(key: &str, version: &str) -> S3Error {
    S3Error::from(ErrorCode::NoSuchKey)
        .with("Key", key)
        .with_header("x-amz-delete-marker", "true")
        .with_header("x-amz-version-id", version)
}

/// Returns the MethodNotAllowed error for a request that addresses a delete marker, which can only be
/// deleted.
pub fn delete_marker_not_allowed(
    method: &'static str,
    version: &str,
    last_modified: Option<UnixMs>,
) -> S3Error {
    let error = S3Error::from(ErrorCode::MethodNotAllowed)
        .with("Method", method)
        .with("ResourceType", "DeleteMarker")
        .with_header("allow", "DELETE")
        .with_header("x-amz-delete-marker", "true")
        .with_header("x-amz-version-id", version);
    match last_modified {
        Some(time) => error.with_header("last-modified", time.http_date()),
        None => error,
    }
}

/// Builds the GetBucketVersioning response. It has no status if versioning was never enabled.
pub fn bucket_versioning(versioning: Versioning) -> Reply {
    Reply::xml(XmlWriter::document(
        "VersioningConfiguration",
        |xml| match versioning {
            Versioning::Off => {}
            Versioning::Enabled => xml.text("Status", "Enabled"),
            Versioning::Suspended => xml.text("Status", "Suspended"),
        },
    ))
}

/// One version or delete marker in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionListEntry {
    pub key: String,
    pub version_id: String,
    pub is_latest: bool,
    pub last_modified: UnixMs,
    /// The object's attributes, or `None` for a delete marker.
    pub object: Option<ListedObject>,
    /// The version's owner, if it differs from the bucket's owner.
    pub owner: Option<Owner>,
}

/// The attributes of an object in a version listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedObject {
    pub etag: ETag,
    /// The checksum's algorithm and type, if the object has one.
    pub checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
    pub bytes: u64,
    pub storage_class: String,
}

/// A page of ListObjectVersions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListVersionsResponse {
    /// Versions and delete markers, sorted by key and then newest first.
    pub entries: Vec<VersionListEntry>,
    /// Sorted.
    pub common_prefixes: Vec<String>,
    /// The bucket's owner.
    pub owner: Owner,
    /// The key (or common prefix) and version ID of the last entry, if the listing is truncated.
    pub next: Option<(String, Option<String>)>,
}

impl ListVersionsResponse {
    pub fn into_reply(self, request: &ListObjectVersions) -> Reply {
        let scope = &request.scope;
        let keys: usize = self
            .entries
            .iter()
            .map(|entry| entry.key.len() + ENTRY_BYTES)
            .sum();
        let mut xml = XmlWriter::with_capacity(1024 + keys);
        let keys = KeyWriter {
            encode_urls: scope.encode_urls,
        };
        xml.root("ListVersionsResult");
        xml.text("Name", &scope.bucket);
        keys.text(&mut xml, "Prefix", &scope.prefix);
        keys.text(&mut xml, "KeyMarker", &request.key_marker);
        xml.text(
            "VersionIdMarker",
            request.version_id_marker.as_deref().unwrap_or_default(),
        );
        if let Some((key, version)) = &self.next {
            keys.text(&mut xml, "NextKeyMarker", key);
            if let Some(version) = version {
                xml.text("NextVersionIdMarker", version);
            }
        }
        xml.number("MaxKeys", u64::from(scope.max_keys));
        keys.scope(&mut xml, scope);
        xml.boolean("IsTruncated", self.next.is_some());
        for entry in &self.entries {
            self.write(&mut xml, &keys, entry, scope.restore_status);
        }
        keys.common_prefixes(&mut xml, &self.common_prefixes);
        xml.close("ListVersionsResult");
        Reply::xml(xml.finish())
    }

    fn write(&self, xml: &mut XmlWriter, keys: &KeyWriter, entry: &VersionListEntry, restore_status: bool) {
        let element = match entry.object {
            Some(_) => "Version",
            None => "DeleteMarker",
        };
        xml.open(element);
        keys.text(xml, "Key", &entry.key);
        xml.text("VersionId", &entry.version_id);
        xml.boolean("IsLatest", entry.is_latest);
        xml.text("LastModified", &entry.last_modified.iso8601());
        if let Some(object) = &entry.object {
            xml.text("ETag", &object.etag.quoted());
            write_checksum_type(xml, object.checksum);
            xml.number("Size", object.bytes);
            xml.text("StorageClass", &object.storage_class);
            if restore_status {
                write_restore_status(xml, &object.storage_class);
            }
        }
        entry.owner.as_ref().unwrap_or(&self.owner).write(xml);
        xml.close(element);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::requests::listing::ListingScope;
    use crate::responses::RequestIds;

    fn text(reply: &Reply) -> String {
        String::from_utf8_lossy(&reply.body).into_owned()
    }

    #[test]
    fn versions_and_delete_markers_are_listed_in_a_single_sequence() {
        let entry = |version: &str, object: Option<ListedObject>| VersionListEntry {
            key: "a b".into(),
            version_id: version.into(),
            is_latest: object.is_none(),
            last_modified: UnixMs(0),
            object,
            owner: None,
        };
        let object = ListedObject {
            etag: ETag::parse("e"),
            checksum: None,
            bytes: 7,
            storage_class: "STANDARD".into(),
        };
        let response = ListVersionsResponse {
            entries: vec![entry("2", None), entry("1", Some(object))],
            common_prefixes: vec!["p/".into()],
            owner: Owner {
                id: "i".into(),
                display_name: "d".into(),
            },
            next: Some(("a b".into(), Some("1".into()))),
        };
        let request = ListObjectVersions {
            scope: ListingScope {
                bucket: "buck".into(),
                prefix: String::new(),
                delimiter: Some("/".into()),
                max_keys: 3,
                encode_urls: true,
                restore_status: false,
            },
            key_marker: "a".into(),
            version_id_marker: None,
        };
        let owner = "<Owner><ID>i</ID><DisplayName>d</DisplayName></Owner>";
        let time = "<LastModified>1970-01-01T00:00:00.000Z</LastModified>";
        assert_eq!(
            text(&response.into_reply(&request)),
            format!(
                "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n\
                 <ListVersionsResult xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><Name>buck</Name>\
                 <Prefix></Prefix><KeyMarker>a</KeyMarker><VersionIdMarker></VersionIdMarker>\
                 <NextKeyMarker>a%20b</NextKeyMarker><NextVersionIdMarker>1</NextVersionIdMarker>\
                 <MaxKeys>3</MaxKeys><Delimiter>/</Delimiter><EncodingType>url</EncodingType>\
                 <IsTruncated>true</IsTruncated>\
                 <DeleteMarker><Key>a%20b</Key><VersionId>2</VersionId><IsLatest>true</IsLatest>{time}{owner}\
                 </DeleteMarker>\
                 <Version><Key>a%20b</Key><VersionId>1</VersionId><IsLatest>false</IsLatest>{time}\
                 <ETag>&quot;e&quot;</ETag><Size>7</Size><StorageClass>STANDARD</StorageClass>{owner}</Version>\
                 <CommonPrefixes><Prefix>p/</Prefix></CommonPrefixes></ListVersionsResult>"
            )
        );
    }

    #[test]
    fn delete_marker_errors_include_headers() {
        let ids = RequestIds {
            request_id: "r".into(),
            host_id: "h".into(),
        };
        let hidden = Reply::error(&hidden_by_delete_marker("k", "v"), "/b/k", &ids);
        assert_eq!(hidden.status.as_u16(), 404);
        let named = Reply::error(
            &delete_marker_not_allowed("GET", "v", Some(UnixMs(0))),
            "/b/k",
            &ids,
        );
        assert_eq!(named.status.as_u16(), 405);
        assert_eq!(named.headers["allow"], "DELETE");
        assert_eq!(named.headers["last-modified"], "Thu, 01 Jan 1970 00:00:00 GMT");
        for reply in [hidden, named] {
            assert_eq!(reply.headers[DELETE_MARKER], "true");
            assert_eq!(reply.headers[VERSION_ID], "v");
        }
    }
}
