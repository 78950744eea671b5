//! ListMultipartUploads and ListParts.

use super::listing::{encode_urls, key_parameter, number};
use super::{UploadRequest, bucket};
use crate::error::Result;
use crate::head::Head;
use crate::limits;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListMultipartUploads {
    pub bucket: String,
    /// List only keys that start with this prefix. Empty means all keys.
    pub prefix: String,
    /// Keys are rolled up into a common prefix at the first delimiter after the prefix.
    pub delimiter: Option<String>,
    /// List only uploads whose keys come after this one. Empty means from the start.
    pub key_marker: String,
    /// With a key marker, also list that key's uploads after this upload ID, as returned by
    /// CreateMultipartUpload.
    pub upload_id_marker: Option<String>,
    /// The page size, between 0 and 1000.
    pub max_uploads: u32,
    /// `encoding-type=url`: keys are percent-encoded in the response.
    pub encode_urls: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListParts {
    pub upload: UploadRequest,
    /// List only the parts after this one.
    pub part_number_marker: u32,
    /// The page size, between 0 and 1000.
    pub max_parts: u32,
}

impl ListMultipartUploads {
    pub fn read(head: &Head<'_>) -> Result<Self> {
        let key_marker = key_parameter(head, "key-marker")?.unwrap_or_default();
        let upload_id_marker = key_parameter(head, "upload-id-marker")?.filter(|marker| !marker.is_empty());
        Ok(Self {
            bucket: bucket(head)?,
            prefix: key_parameter(head, "prefix")?.unwrap_or_default(),
            delimiter: key_parameter(head, "delimiter")?.filter(|text| !text.is_empty()),
            // S3 ignores an upload ID marker if there is no key marker.
            upload_id_marker: upload_id_marker.filter(|_| !key_marker.is_empty()),
            key_marker,
            max_uploads: number(head, "max-uploads", limits::LIST_KEYS_MAX)?.min(limits::LIST_KEYS_MAX),
            encode_urls: encode_urls(head)?,
        })
    }
}

impl ListParts {
    pub fn read(head: &Head<'_>) -> Result<Self> {
        Ok(Self {
            upload: UploadRequest::read(head)?,
            part_number_marker: number(head, "part-number-marker", 0)?,
            max_parts: number(head, "max-parts", limits::LIST_KEYS_MAX)?.min(limits::LIST_KEYS_MAX),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ErrorCode;
    use crate::testing::typed;

    fn uploads(target: &str) -> Result<ListMultipartUploads> {
        typed("GET", target, &[], ListMultipartUploads::read)
    }

    #[test]
    fn parses_all_parameters() {
        let list = uploads(
            "/buck?uploads&prefix=a%2F&delimiter=%2F&key-marker=a%2Fb&upload-id-marker=u&max-uploads=5&encoding-type=url",
        );
        let expected = ListMultipartUploads {
            bucket: "buck".into(),
            prefix: "a/".into(),
            delimiter: Some("/".into()),
            key_marker: "a/b".into(),
            upload_id_marker: Some("u".into()),
            max_uploads: 5,
            encode_urls: true,
        };
        assert_eq!(list, Ok(expected));
        let minimal = uploads("/buck?uploads=&upload-id-marker=u&max-uploads=5000").unwrap();
        assert_eq!((minimal.upload_id_marker, minimal.max_uploads), (None, 1000));
        let parts = typed(
            "GET",
            "/buck/k?uploadId=up&part-number-marker=7&max-parts=2&x-id=ListParts",
            &[],
            ListParts::read,
        );
        let parts = parts.unwrap();
        assert_eq!((parts.part_number_marker, parts.max_parts), (7, 2));
        assert_eq!(
            (parts.upload.key.as_str(), parts.upload.upload_id.as_str()),
            ("k", "up")
        );
    }

    #[test]
    fn rejects_invalid_parameters() {
        for target in [
            "/buck?uploads&max-uploads=x",
            "/buck?uploads&max-uploads=-1",
            "/buck?uploads&encoding-type=hex",
        ] {
            assert_eq!(
                uploads(target).map_err(|error| error.code()),
                Err(ErrorCode::InvalidArgument),
                "{target}"
            );
        }
        let huge = typed(
            "GET",
            "/buck/k?uploadId=up&max-parts=99999999999",
            &[],
            ListParts::read,
        );
        assert_eq!(
            huge.map(drop).map_err(|error| error.code()),
            Err(ErrorCode::InvalidArgument)
        );
    }
}
