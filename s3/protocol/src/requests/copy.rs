//! CopyObject and UploadPartCopy, and the copy source that they share.

use super::needs::{ObjectWrite, READ, RequiredPermission, RequiredPermissions};
use super::object_options::ObjectOptions;
use super::{UploadRequest, bucket, key, storage_class};
use crate::checksum::{ChecksumAlgorithm, parse_algorithm};
use crate::conditions::{ReadConditions, ReadVerdict, WriteCondition, parse_source_conditions};
use crate::error::{Result, S3Error};
use crate::etag::ETag;
use crate::head::Head;
use crate::limits::{KEY_BYTES_MAX, PUT_BYTES_MAX};
use crate::metadata::ObjectHeaders;
use crate::names::{check_bucket_name, parse_part_number};
use crate::percent;
use crate::range::{ByteRange, number};
use crate::sse::{self, CustomerKey};
use crate::tagging::Tags;
use crate::time::UnixMs;
use crate::versioning::check_version_id;

pub(crate) const RANGE: &str = "x-amz-copy-source-range";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyObject {
    pub source: CopySource,
    /// The destination bucket.
    pub bucket: String,
    /// The destination key.
    pub key: String,
    /// Headers and metadata that replace the source's (`x-amz-metadata-directive: REPLACE`).
    pub headers: Option<ObjectHeaders>,
    /// Tags that replace the source's (`x-amz-tagging-directive: REPLACE`).
    pub tags: Option<Tags>,
    pub options: ObjectOptions,
    /// `x-amz-storage-class` as sent.
    pub storage_class: Option<String>,
    /// Evaluated atomically with the write.
    pub condition: WriteCondition,
    /// The checksum algorithm requested for the copy, if any.
    pub checksum: Option<ChecksumAlgorithm>,
}

impl CopyObject {
    /// Parses the request head.
    ///
    /// # Errors
    /// InvalidArgument for an invalid source or an unknown directive.
    pub fn read(head: &Head<'_>) -> Result<Self> {
        Ok(Self {
            source: CopySource::read(head)?,
            bucket: bucket(head)?,
            key: key(head)?,
            headers: if replaces(head, "x-amz-metadata-directive", "Unknown metadata directive.")? {
                Some(ObjectHeaders::parse(head)?)
            } else {
                None
            },
            tags: if replaces(head, "x-amz-tagging-directive", "Unknown tagging directive.")? {
                Some(Tags::parse_header(head)?)
            } else {
                None
            },
            options: ObjectOptions::read(head)?,
            storage_class: storage_class(head)?,
            condition: WriteCondition::parse(head)?,
            checksum: head
                .amz("x-amz-checksum-algorithm")?
                .map(parse_algorithm)
                .transpose()?,
        })
    }

    /// Returns whether the request copies an object onto itself without changing anything. Specifying a
    /// source version counts as a change, because it restores that version.
    pub fn changes_nothing(&self) -> bool {
        let to_itself = (&self.source.bucket, &self.source.key) == (&self.bucket, &self.key);
        let changes = self.headers.is_some()
            || self.storage_class.is_some()
            || self.options.redirect.is_some()
            || self.options.encryption.is_given()
            || self.source.customer_key.is_some();
        to_itself && !changes && self.source.version_id.is_none()
    }

    /// Returns the permissions for writing the destination and reading the source. Permissions for copied
    /// tags are checked later, once it is known whether the source has any.
    pub fn needs(&self) -> RequiredPermissions {
        let write = ObjectWrite {
            bucket: &self.bucket,
            key: &self.key,
            tags: self.tags.as_ref(),
            copy_source: Some(self.source.name()),
        };
        let mut needs = self.options.needs(write);
        needs.push(self.source.need());
        RequiredPermissions::Of(needs)
    }
}

/// Returns whether a directive is `REPLACE`. The default is `COPY`.
fn replaces(head: &Head<'_>, name: &'static str, error_message: &'static str) -> Result<bool> {
    match head.amz(name)? {
        None | Some("COPY") => Ok(false),
        Some("REPLACE") => Ok(true),
        Some(other) => Err(S3Error::argument(name, other, error_message)),
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UploadPartCopy {
    pub source: CopySource,
    /// The first and last byte to copy. `None` means the whole source.
    pub range: Option<(u64, u64)>,
    pub upload: UploadRequest,
    /// Between 1 and 10,000.
    pub part_number: u32,
    /// The customer-provided key for SSE-C.
    pub customer_key: Option<CustomerKey>,
}

impl UploadPartCopy {
    /// Parses the request head.
    ///
    /// # Errors
    /// InvalidArgument for an invalid source, range or part number.
    pub fn read(head: &Head<'_>) -> Result<Self> {
        let range = match head.amz(RANGE)? {
            None => None,
            Some(text) => Some(parse_copy_range(text).ok_or_else(|| {
                S3Error::argument(
                    RANGE,
                    text,
                    "The x-amz-copy-source-range value must be of the form bytes=first-last where first and last \
                     are the zero-based offsets of the first and last bytes to copy",
                )
            })?),
        };
        Ok(Self {
            source: CopySource::read(head)?,
            range,
            upload: UploadRequest::read(head)?,
            customer_key: sse::customer_key(head)?,
            part_number: parse_part_number(head.parameter("partNumber")?.unwrap_or(""))?,
        })
    }

    pub fn needs(&self) -> RequiredPermissions {
        let write = ObjectWrite {
            bucket: &self.upload.bucket,
            key: &self.upload.key,
            tags: None,
            copy_source: Some(self.source.name()),
        };
        let mut needs = write.needs();
        needs.push(self.source.need());
        RequiredPermissions::Of(needs)
    }

    /// Returns the range to copy from a source of `source_bytes` bytes. The range is empty only if the source
    /// is.
    ///
    /// # Errors
    /// InvalidArgument if the range extends past the source; InvalidRequest if it exceeds the maximum part
    /// size.
    pub fn resolve(&self, source_bytes: u64) -> Result<ByteRange> {
        let range = match self.range {
            None => ByteRange {
                start: 0,
                length: source_bytes,
            },
            Some((first, last)) if last < source_bytes => ByteRange {
                start: first,
                length: last - first + 1,
            },
            Some((first, last)) => {
                return Err(S3Error::argument(
                    RANGE,
                    &format!("bytes={first}-{last}"),
                    format!("Range specified is not valid for source object of size: {source_bytes}"),
                ));
            }
        };
        check_length(range.length)?;
        Ok(range)
    }
}

/// Parses exactly `bytes=first-last`. This is stricter than the Range header.
fn parse_copy_range(text: &str) -> Option<(u64, u64)> {
    let (first, last) = text.strip_prefix("bytes=")?.split_once('-')?;
    let (first, last) = (number(first)?, number(last)?);
    (first <= last).then_some((first, last))
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CopySource {
    pub bucket: String,
    pub key: String,
    /// The `?versionId=` after the key. `None` means the current version.
    pub version_id: Option<String>,
    /// `x-amz-copy-source-if-…`
    pub conditions: ReadConditions,
    /// `x-amz-source-expected-bucket-owner`
    pub expected_owner: Option<String>,
    /// The customer-provided key for SSE-C.
    pub customer_key: Option<CustomerKey>,
}

impl CopySource {
    /// Parses `x-amz-copy-source` and the related headers. The value is percent-encoded, with `+` for a
    /// space, as Go and PHP write it. A leading slash is optional.
    ///
    /// # Errors
    /// InvalidArgument or InvalidBucketName.
    pub(crate) fn read(head: &Head<'_>) -> Result<Self> {
        const NAME: &str = "x-amz-copy-source";
        let text = head.amz(NAME)?.unwrap_or("");
        let invalid_source = || {
            S3Error::argument(
                NAME,
                text,
                "Copy Source must mention the source bucket and key: sourcebucket/sourcekey",
            )
        };
        // A question mark that is part of the key is sent as %3F.
        let (path, version) = match text.split_once("?versionId=") {
            Some((path, version)) => (path, Some(version)),
            None => (text, None),
        };
        let version = version
            .map(|version| percent::decode_query(version).ok_or_else(invalid_source))
            .transpose()?;
        let path = percent::decode_query(path).ok_or_else(invalid_source)?;
        let path = path.strip_prefix('/').unwrap_or(&path);
        let (bucket, key) = path.split_once('/').ok_or_else(invalid_source)?;
        check_bucket_name(bucket)?;
        if key.is_empty() || key.len() > KEY_BYTES_MAX {
            return Err(invalid_source());
        }
        Ok(Self {
            bucket: bucket.to_owned(),
            key: key.to_owned(),
            version_id: version
                .map(|version| check_version_id(&version).map(str::to_owned))
                .transpose()?,
            conditions: source_conditions(head)?,
            customer_key: sse::source_customer_key(head)?,
            expected_owner: head.amz("x-amz-source-expected-bucket-owner")?.map(str::to_owned),
        })
    }

    /// Evaluates the preconditions on the source.
    ///
    /// # Errors
    /// PreconditionFailed for every failed condition, because a copy never returns Not Modified.
    pub fn check_preconditions(&self, etag: &ETag, last_modified: UnixMs) -> Result<()> {
        let conditions = &self.conditions;
        match conditions.evaluate(etag, last_modified) {
            ReadVerdict::Proceed => Ok(()),
            ReadVerdict::PreconditionFailed("If-Match") => {
                Err(S3Error::precondition("x-amz-copy-source-If-Match"))
            }
            ReadVerdict::PreconditionFailed(_) => {
                Err(S3Error::precondition("x-amz-copy-source-If-Unmodified-Since"))
            }
            ReadVerdict::NotModified if conditions.if_none_match.is_some() => {
                Err(S3Error::precondition("x-amz-copy-source-If-None-Match"))
            }
            ReadVerdict::NotModified => Err(S3Error::precondition("x-amz-copy-source-If-Modified-Since")),
        }
    }

    /// Returns `bucket/key`, the form used in policies.
    pub(crate) fn name(&self) -> String {
        format!("{}/{}", self.bucket, self.key)
    }

    /// Returns the permission that the caller needs on the source.
    pub fn need(&self) -> RequiredPermission {
        RequiredPermission::version(READ, &self.bucket, &self.key, self.version_id.as_deref())
    }
}

fn source_conditions(head: &Head<'_>) -> Result<ReadConditions> {
    parse_source_conditions(
        head,
        [
            "x-amz-copy-source-if-match",
            "x-amz-copy-source-if-none-match",
            "x-amz-copy-source-if-modified-since",
            "x-amz-copy-source-if-unmodified-since",
        ],
    )
}

/// Returns InvalidRequest if a single copy would exceed the maximum body size.
pub fn check_length(bytes: u64) -> Result<()> {
    if bytes <= PUT_BYTES_MAX {
        return Ok(());
    }
    Err(S3Error::invalid_request(format!(
        "The specified copy source is larger than the maximum allowable size for a copy source: {PUT_BYTES_MAX}"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ErrorCode;
    use crate::testing::typed;

    fn copy(target: &str, headers: &[(&str, &str)]) -> Result<CopyObject> {
        typed("PUT", target, headers, CopyObject::read)
    }

    #[test]
    fn rejects_invalid_dates_in_conditions() {
        let date = |text| {
            let headers = [
                ("x-amz-copy-source", "from/key"),
                ("x-amz-copy-source-if-unmodified-since", text),
            ];
            copy("/buck/to", &headers).map(drop).map_err(|error| error.code())
        };
        assert_eq!(date("Sun, 06 Nov 1994 08:49:37 GMT"), Ok(()));
        assert_eq!(date("2026-11-23T00:00:00Z"), Err(ErrorCode::InvalidArgument));
    }

    fn part(headers: &[(&str, &str)]) -> std::result::Result<UploadPartCopy, ErrorCode> {
        let headers = [&[("x-amz-copy-source", "from/key")], headers].concat();
        typed(
            "PUT",
            "/buck/to?partNumber=3&uploadId=up",
            &headers,
            UploadPartCopy::read,
        )
        .map_err(|error| error.code())
    }

    #[test]
    fn part_copy_resolves_whole_source_or_range() {
        let whole = part(&[]).unwrap();
        assert_eq!((whole.range, whole.part_number), (None, 3));
        assert_eq!(
            (whole.source.key.as_str(), whole.upload.key.as_str()),
            ("key", "to")
        );
        let resolved = |part: &UploadPartCopy, bytes| {
            part.resolve(bytes)
                .map(|range| (range.start, range.length))
                .map_err(|error| error.code())
        };
        assert_eq!(resolved(&whole, 0), Ok((0, 0)));
        assert_eq!(resolved(&whole, 5 << 30), Ok((0, 5 << 30)));
        assert_eq!(resolved(&whole, (5 << 30) + 1), Err(ErrorCode::InvalidRequest));
        let some = part(&[(RANGE, "bytes=10-19")]).unwrap();
        assert_eq!(resolved(&some, 20), Ok((10, 10)));
        assert_eq!(resolved(&some, 19), Err(ErrorCode::InvalidArgument));
        for invalid in [
            "bytes=10-",
            "bytes=-10",
            "10-19",
            "bytes=19-10",
            "bytes=1-2,4-5",
            "bytes=a-b",
            "Bytes = 1 - 5",
            "Bytes=1-5",
            "bytes=1 -5",
            "",
        ] {
            assert_eq!(
                part(&[(RANGE, invalid)]),
                Err(ErrorCode::InvalidArgument),
                "{invalid}"
            );
        }
        assert!(part(&[("x-amz-meta-a", "b"), ("x-amz-metadata-directive", "MERGE")]).is_ok());
        let key = "x-amz-copy-source-server-side-encryption-customer-key";
        assert_eq!(part(&[(key, "k")]), Err(ErrorCode::InvalidArgument));
    }

    fn source(text: &str) -> std::result::Result<(String, String), ErrorCode> {
        copy("/buck/to", &[("x-amz-copy-source", text)])
            .map(|copy| (copy.source.bucket, copy.source.key))
            .map_err(|error| error.code())
    }

    #[test]
    fn source_has_optional_leading_slash_and_is_decoded_once() {
        let named = |key: &str| Ok(("from".to_owned(), key.to_owned()));
        assert_eq!(source("from/a/b"), named("a/b"));
        assert_eq!(source("/from/a%20b"), named("a b"));
        assert_eq!(source("from/a%252Fb"), named("a%2Fb"));
        assert_eq!(source("from%2Fkey"), named("key"));
        assert_eq!(source("from%2Fmy+file.txt"), named("my file.txt"));
        assert_eq!(source("from/a%2Bb"), named("a+b"));
        assert_eq!(source("from/x%3FversionId=y"), named("x?versionId=y"));
        assert_eq!(source("from/key?versionId=null"), named("key"));
    }

    #[test]
    fn rejects_invalid_copy_source() {
        for (text, code) in [
            ("", ErrorCode::InvalidArgument),
            ("from", ErrorCode::InvalidArgument),
            ("from/", ErrorCode::InvalidArgument),
            ("from/%zz", ErrorCode::InvalidArgument),
            ("F/key", ErrorCode::InvalidBucketName),
            ("from/key?versionId=", ErrorCode::InvalidArgument),
        ] {
            assert_eq!(source(text), Err(code), "{text:?}");
        }
    }

    #[test]
    fn copy_keeps_source_headers_unless_replaced() {
        let from = ("x-amz-copy-source", "from/key");
        let given = ("x-amz-meta-colour", "red");
        assert_eq!(copy("/buck/to", &[from, given]).unwrap().headers, None);
        let replace = ("x-amz-metadata-directive", "REPLACE");
        let headers = copy("/buck/to", &[from, given, replace])
            .unwrap()
            .headers
            .unwrap();
        assert_eq!(headers.metadata.get("colour").map(String::as_str), Some("red"));
        let unknown_directive = copy("/buck/to", &[from, ("x-amz-metadata-directive", "MERGE")]);
        assert_eq!(
            unknown_directive.map_err(|error| error.code()),
            Err(ErrorCode::InvalidArgument)
        );
    }

    #[test]
    fn copy_onto_itself_must_change_something() {
        let from = ("x-amz-copy-source", "buck/a%2Fb");
        assert!(copy("/buck/a/b", &[from]).unwrap().changes_nothing());
        for change in [
            ("x-amz-metadata-directive", "REPLACE"),
            ("x-amz-storage-class", "COLD"),
            ("x-amz-server-side-encryption", "AES256"),
        ] {
            assert!(
                !copy("/buck/a/b", &[from, change]).unwrap().changes_nothing(),
                "{change:?}"
            );
        }
    }

    #[test]
    fn failed_source_condition_is_named_in_error() {
        let evaluate = |name: &'static str, value: &str| {
            let headers = [("x-amz-copy-source", "from/key"), (name, value)];
            let copy = copy("/buck/to", &headers).unwrap();
            let verdict = copy
                .source
                .check_preconditions(&ETag::parse("a"), UnixMs(1_445_412_480_500));
            verdict.map_err(|error| error.detail("Condition").map(str::to_owned))
        };
        let failed = |name: &str| Err(Some(name.to_owned()));
        assert_eq!(evaluate("x-amz-copy-source-if-match", "\"a\""), Ok(()));
        assert_eq!(
            evaluate("x-amz-copy-source-if-match", "\"b\""),
            failed("x-amz-copy-source-If-Match")
        );
        assert_eq!(
            evaluate("x-amz-copy-source-if-none-match", "\"a\""),
            failed("x-amz-copy-source-If-None-Match")
        );
        assert_eq!(
            evaluate(
                "x-amz-copy-source-if-modified-since",
                "Wed, 21 Oct 2015 07:28:00 GMT"
            ),
            failed("x-amz-copy-source-If-Modified-Since")
        );
        assert_eq!(
            evaluate(
                "x-amz-copy-source-if-unmodified-since",
                "Wed, 21 Oct 2015 07:27:59 GMT"
            ),
            failed("x-amz-copy-source-If-Unmodified-Since")
        );
    }
}
