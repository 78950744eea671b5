//! What CopyObject and UploadPartCopy share: when they are tried again, the source of a copy, and its bytes on their
//! way through the gateway.

use super::encryption;
use super::versioning::{found, version_name};
use crate::api::s3::call::Call;
use crate::api::s3::call::authorize::{Caller, Need, ObjectPermission, READ};
use crate::api::s3::call::convert::{etag, row_algorithm, row_checksum, time};
use crate::api::s3::call::errors::{s3_error, write_error};
use crate::api::s3::checksum::{ChecksumAlgorithm, ChecksumHasher};
use crate::api::s3::conditions::{ReadConditions, ReadVerdict, WriteCondition};
use crate::api::s3::error::{ErrorCode, Result, S3Error};
use crate::api::s3::etag::{ETag, ETagCondition};
use crate::api::s3::limits::{KEY_BYTES_MAX, PUT_BYTES_MAX};
use crate::api::s3::md5::Md5Hasher;
use crate::api::s3::names::check_bucket_name;
use crate::api::s3::operations::read::object_name;
use crate::api::s3::versioning::check_version_id;
use crate::api::s3::{Head, percent};
use crate::data::get::{FoundVersion, Lookup, ObjectName, ObjectStream};
use crate::data::put::PutError;
use crate::data::settings::Bucket;
use crate::error::Error;
use crate::kek::{CustomerKey, ObjectKey};
use crate::limits::SOURCE_CHANGED_RETRIES;
use crate::time::UnixMs;
use bytes::Bytes;
use std::future::Future;
use std::sync::{Arc, Mutex, PoisonError};
use ullage_model::command;
use ullage_model::ids::{VersionId, VersionName};
use ullage_model::namespace::rows::{self, ChecksumKind, Etag, VersionRow};
use ullage_model::rejection::Rejection;
use ullage_model::wire::metad::ByteRange;

/// The source of a copy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CopySource {
    /// Its bucket.
    pub bucket: String,
    /// Its key.
    pub key: String,
    /// `?versionId=` behind the key; without it the current version is meant.
    pub version_id: Option<String>,
    /// `x-amz-copy-source-if-…`
    pub conditions: ReadConditions,
    /// `x-amz-source-expected-bucket-owner`
    pub expected_owner: Option<String>,
    /// The key that the request brings for SSE-C.
    pub customer_key: Option<CustomerKey>,
}

impl CopySource {
    /// Reads `x-amz-copy-source` and what belongs to it. The header is percent-encoded, and `+` is a blank in it, as
    /// Go and PHP write one; a slash in front is no matter.
    ///
    /// # Errors
    /// InvalidArgument, InvalidBucketName.
    pub(super) fn read(head: &Head<'_>) -> Result<Self> {
        const NAME: &str = "x-amz-copy-source";
        let text = head.amz(NAME)?.unwrap_or("");
        let wrong = || {
            S3Error::argument(
                NAME,
                text,
                "Copy Source must mention the source bucket and key: sourcebucket/sourcekey",
            )
        };
        // A question mark of the key's own is sent as %3F.
        let (path, version) = match text.split_once("?versionId=") {
            Some((path, version)) => (path, Some(version)),
            None => (text, None),
        };
        let version = version
            .map(|version| percent::decode_query(version).ok_or_else(wrong))
            .transpose()?;
        let path = percent::decode_query(path).ok_or_else(wrong)?;
        let path = path.strip_prefix('/').unwrap_or(&path);
        let (bucket, key) = path.split_once('/').ok_or_else(wrong)?;
        check_bucket_name(bucket)?;
        if key.is_empty() || key.len() > KEY_BYTES_MAX {
            return Err(wrong());
        }
        Ok(Self {
            bucket: bucket.to_owned(),
            key: key.to_owned(),
            version_id: version
                .map(|version| check_version_id(&version).map(str::to_owned))
                .transpose()?,
            conditions: source_conditions(head)?,
            customer_key: encryption::source_customer_key(head)?,
            expected_owner: head.amz("x-amz-source-expected-bucket-owner")?.map(str::to_owned),
        })
    }

    /// Judges the conditions on the source.
    ///
    /// # Errors
    /// PreconditionFailed: a copy has no "not modified".
    fn judge(&self, etag: &ETag, last_modified: UnixMs) -> Result<()> {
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

    /// `bucket/key`, as policies know it.
    pub(super) fn name(&self) -> String {
        format!("{}/{}", self.bucket, self.key)
    }

    /// What whoever copies must be allowed there.
    pub(super) fn need(&self) -> Need {
        Need::version(READ, &self.bucket, &self.key, self.version_id.as_deref())
    }
}

fn source_conditions(head: &Head<'_>) -> Result<ReadConditions> {
    conditions_named(
        head,
        [
            "x-amz-copy-source-if-match",
            "x-amz-copy-source-if-none-match",
            "x-amz-copy-source-if-modified-since",
            "x-amz-copy-source-if-unmodified-since",
        ],
    )
}

/// Conditions on a source, from the headers of these names.
pub(super) fn conditions_named(
    head: &Head<'_>,
    [if_match, if_none_match, if_modified_since, if_unmodified_since]: [&'static str; 4],
) -> Result<ReadConditions> {
    let etags = |name: &'static str, keep_weak| -> Result<Option<ETagCondition>> {
        head.amz(name)?
            .map(|text| ETagCondition::parse(name, text, keep_weak))
            .transpose()
    };
    let date = |name: &'static str| -> Result<Option<UnixMs>> {
        let Some(text) = head.amz(name)? else {
            return Ok(None);
        };
        let date = UnixMs::parse_http_date(text);
        date.map(Some)
            .ok_or_else(|| S3Error::argument(name, text, "The date is not in the form of HTTP."))
    };
    Ok(ReadConditions {
        if_match: etags(if_match, false)?,
        if_none_match: etags(if_none_match, true)?,
        if_modified_since: date(if_modified_since)?,
        if_unmodified_since: date(if_unmodified_since)?,
        if_range: None,
    })
}

/// Refuses to copy more bytes at once than one body may have.
///
/// # Errors
/// InvalidRequest.
pub(super) fn check_length(bytes: u64) -> Result<()> {
    if bytes <= PUT_BYTES_MAX {
        return Ok(());
    }
    Err(S3Error::new(
        ErrorCode::InvalidRequest,
        format!(
            "The specified copy source is larger than the maximum allowable size for a copy source: {PUT_BYTES_MAX}"
        ),
    ))
}

/// A copy under the present settings: made again when they changed meanwhile or its source was replaced, within bounds.
///
/// # Errors
/// What `attempt` failed with last; OperationAborted if things kept changing.
pub(super) async fn made<T, F>(
    call: &Call<'_>,
    target: &str,
    condition: &WriteCondition,
    attempt: impl Fn(Caller, Arc<Bucket>) -> F,
) -> Result<T>
where
    F: Future<Output = std::result::Result<T, PutError<S3Error>>>,
{
    let mut tries = 0;
    loop {
        match call.decided_as(target, &attempt).await {
            Err(PutError::Failed(Error::Rejected(Rejection::SourceChanged)))
                if tries < SOURCE_CHANGED_RETRIES =>
            {
                tries += 1;
            }
            copied => return copied.map_err(|error| write_error(error, condition)),
        }
    }
}

/// What became of bytes that were stored: final, as the data path has tried again already, with the bytes it held.
pub(super) fn stored<T>(
    stored: std::result::Result<T, PutError<S3Error>>,
    condition: &WriteCondition,
) -> std::result::Result<T, PutError<S3Error>> {
    stored.map_err(|error| PutError::Refused(write_error(error, condition)))
}

/// Which bytes of which version were read, and with checksums of which algorithm.
type WhatWasRead = (VersionId, (u64, u64), ChecksumAlgorithm);

/// Digests of bytes that were read for them, kept from one attempt to the next: a version's bytes never change.
#[derive(Debug)]
pub(super) struct Kept<T>(Mutex<Option<(WhatWasRead, T)>>);

impl<T> Default for Kept<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T: Clone> Kept<T> {
    /// What an earlier attempt made of the same bytes, else what `make` makes of them now.
    ///
    /// # Errors
    /// What `make` fails with.
    pub(super) async fn or_made<E>(
        &self,
        what: WhatWasRead,
        make: impl Future<Output = std::result::Result<T, E>>,
    ) -> std::result::Result<T, E> {
        let lock = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let kept = lock()
            .as_ref()
            .filter(|(of, _)| *of == what)
            .map(|(_, kept)| kept.clone());
        if let Some(kept) = kept {
            return Ok(kept);
        }
        let made = make.await?;
        *lock() = Some((what, made.clone()));
        Ok(made)
    }
}

/// What a copy is made of.
pub(super) struct Source<'a> {
    /// Its bucket.
    pub(super) bucket: Arc<Bucket>,
    /// Its name.
    pub(super) name: ObjectName,
    /// The version, on which the client's conditions hold.
    pub(super) version: VersionRow,
    /// How answers name the version.
    pub(super) shown: Option<VersionName>,
    permission: ObjectPermission<'a>,
    /// Of an SSE-C object.
    object_key: Option<ObjectKey>,
}

impl<'a> Source<'a> {
    /// Looks it up, if `caller` may read it.
    ///
    /// # Errors
    /// NoSuchBucket, NoSuchKey, NoSuchVersion, AccessDenied, PreconditionFailed; or what looking up fails with.
    pub(super) async fn find(
        call: &Call<'a>,
        caller: &Caller,
        source: &CopySource,
    ) -> std::result::Result<Self, PutError<S3Error>> {
        let bucket = call.source(&source.bucket, source.expected_owner.as_deref(), caller);
        let (bucket, permission) = bucket.await.map_err(PutError::Refused)?;
        let wanted = version_name(source.version_id.as_deref()).map_err(PutError::Refused)?;
        let name = object_name(call, &bucket, &source.key, wanted);
        let lookup = call.store.head(&bucket, &name).await?;
        if matches!(lookup, Lookup::DeleteMarker(_)) {
            // The error for a delete marker would reveal that the key exists.
            call.require_may_list(&source.need())
                .await
                .map_err(PutError::Refused)?;
        }
        let FoundVersion {
            version, name: shown, ..
        } = Self::found(lookup, source).map_err(PutError::Refused)?;
        permission.check(&version.metadata).map_err(PutError::Refused)?;
        let object_key = encryption::check_read(call, &version.metadata, source.customer_key.as_ref())
            .map_err(PutError::Refused)?;
        source
            .judge(&etag(&version.etag), time(version.modified))
            .map_err(PutError::Refused)?;
        Ok(Self {
            bucket,
            name,
            version,
            shown,
            permission,
            object_key,
        })
    }

    /// What was found, which cannot be a delete marker.
    fn found<T>(lookup: Lookup<T>, source: &CopySource) -> Result<T> {
        match (&lookup, &source.version_id) {
            (Lookup::DeleteMarker(_), Some(_)) => Err(S3Error::new(
                ErrorCode::InvalidRequest,
                "The source of a copy request may not specifically refer to a delete marker by version id.",
            )),
            (_, version_id) => found(lookup, "PUT", &source.key, version_id.as_deref()),
        }
    }

    /// What commands name it by.
    pub(super) fn reference(&self) -> command::CopySource {
        // Rules that are set after this look make the bucket's settings stale, which refuses the command too.
        if self.bucket.features.lifecycle.is_some() {
            return command::CopySource::InClass {
                version: self.version.version,
                current: self.name.version.is_none(),
                class: self.version.class.clone(),
            };
        }
        match self.name.version {
            Some(_) => command::CopySource::Named(self.version.version),
            None => command::CopySource::Current(self.version.version),
        }
    }

    /// Bytes of the version that was found, to be read with checksums of this algorithm.
    ///
    /// # Errors
    /// `Rejected(SourceChanged)` when it is another version by now; AccessDenied when it may not be read any more; or
    /// what looking up fails with.
    pub(super) async fn read(
        &self,
        call: &Call<'_>,
        (first, bytes): (u64, u64),
        algorithm: ChecksumAlgorithm,
    ) -> std::result::Result<CopiedBytes, PutError<S3Error>> {
        let range = ByteRange::From { first, bytes };
        let object = call.store.open(&self.bucket, self.name.clone(), range).await?;
        let mut object = object
            .found()
            .filter(|object| object.version.version == self.version.version)
            .ok_or(Error::Rejected(Rejection::SourceChanged))?;
        self.permission
            .check(&object.version.metadata)
            .map_err(PutError::Refused)?;
        if let Some(key) = &self.object_key {
            object.unlock(key.clone());
        }
        Ok(CopiedBytes {
            bytes: object.read(first, bytes),
            md5: Some(Md5Hasher::new()),
            checksum: Some(ChecksumHasher::new(algorithm)),
            made: None,
        })
    }
}

/// Whether this is the checksum of all bytes by this algorithm.
pub(super) fn is_full(checksum: &rows::Checksum, algorithm: ChecksumAlgorithm) -> bool {
    checksum.kind == ChecksumKind::FullObject && checksum.algorithm == row_algorithm(algorithm)
}

/// Bytes of an object, verified as they were read, and digested as they pass.
pub(super) struct CopiedBytes {
    bytes: ObjectStream,
    md5: Option<Md5Hasher>,
    checksum: Option<ChecksumHasher>,
    made: Option<(Etag, rows::Checksum)>,
}

impl CopiedBytes {
    /// The next bytes; `None` after the last.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>> {
        let next = self.bytes.next().await.map_err(s3_error)?;
        if let Some(bytes) = &next {
            if let Some(md5) = &mut self.md5 {
                md5.update(bytes);
            }
            if let Some(checksum) = &mut self.checksum {
                checksum.update(bytes);
            }
        }
        Ok(next)
    }

    /// Entity tag and checksum of all that has passed; no more may pass.
    pub(super) fn digests(&mut self) -> Result<(Etag, rows::Checksum)> {
        if let (Some(md5), Some(checksum)) = (self.md5.take(), self.checksum.take()) {
            self.made = Some((Etag::Md5(md5.finish()), row_checksum(&checksum.finish())));
        }
        self.made.clone().ok_or_else(|| ErrorCode::InternalError.into())
    }

    /// Reads all of it, for its digests only.
    pub(super) async fn read_through(mut self) -> Result<(Etag, rows::Checksum)> {
        while self.next().await?.is_some() {}
        self.digests()
    }

    /// Reads all of it, for its checksum only.
    pub(super) async fn checksum_through(mut self) -> Result<rows::Checksum> {
        self.md5 = None;
        while self.next().await?.is_some() {}
        let checksum = self.checksum.take().ok_or(ErrorCode::InternalError)?;
        Ok(row_checksum(&checksum.finish()))
    }
}

#[cfg(test)]
mod tests {
    use super::super::copy::CopyObject;
    use super::super::copy_part::{RANGE, UploadPartCopy};
    use super::*;
    use crate::api::s3::testing::request;

    fn copy(target: &str, headers: &[(&str, &str)]) -> Result<CopyObject> {
        request("PUT", target, headers).map(|request| request.typed())
    }

    #[test]
    fn dates_of_conditions_must_be_dates() {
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
        request("PUT", "/buck/to?partNumber=3&uploadId=up", &headers)
            .map(|request| request.typed())
            .map_err(|error| error.code())
    }

    #[test]
    fn parts_are_copied_whole_or_in_a_range() {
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
        for wrong in [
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
                part(&[(RANGE, wrong)]),
                Err(ErrorCode::InvalidArgument),
                "{wrong}"
            );
        }
        assert!(part(&[("x-amz-meta-a", "b"), ("x-amz-metadata-directive", "MERGE")]).is_ok());
        let key = "x-amz-copy-source-server-side-encryption-customer-key";
        assert_eq!(part(&[(key, "k")]), Err(ErrorCode::InvalidArgument));
        assert_eq!(part(&[("if-match", "b")]), Err(ErrorCode::NotImplemented));
    }

    fn source(text: &str) -> std::result::Result<(String, String), ErrorCode> {
        copy("/buck/to", &[("x-amz-copy-source", text)])
            .map(|copy| (copy.source.bucket, copy.source.key))
            .map_err(|error| error.code())
    }

    #[test]
    fn sources_are_read_with_and_without_a_slash_and_decoded_once() {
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
    fn what_is_no_source_is_refused() {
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
    fn headers_are_the_sources_unless_replaced() {
        let from = ("x-amz-copy-source", "from/key");
        let given = ("x-amz-meta-colour", "red");
        assert_eq!(copy("/buck/to", &[from, given]).unwrap().headers, None);
        let replace = ("x-amz-metadata-directive", "REPLACE");
        let headers = copy("/buck/to", &[from, given, replace])
            .unwrap()
            .headers
            .unwrap();
        assert_eq!(headers.metadata.get("colour").map(String::as_str), Some("red"));
        let strange = copy("/buck/to", &[from, ("x-amz-metadata-directive", "MERGE")]);
        assert_eq!(
            strange.map_err(|error| error.code()),
            Err(ErrorCode::InvalidArgument)
        );
    }

    #[test]
    fn a_copy_to_itself_must_change_something() {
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
    fn conditions_on_the_source_are_judged_and_named() {
        let judged = |name: &'static str, value: &str| {
            let headers = [("x-amz-copy-source", "from/key"), (name, value)];
            let copy = copy("/buck/to", &headers).unwrap();
            let verdict = copy.source.judge(&ETag::parse("a"), UnixMs(1_445_412_480_500));
            verdict.map_err(|error| error.detail("Condition").map(str::to_owned))
        };
        let failed = |name: &str| Err(Some(name.to_owned()));
        assert_eq!(judged("x-amz-copy-source-if-match", "\"a\""), Ok(()));
        assert_eq!(
            judged("x-amz-copy-source-if-match", "\"b\""),
            failed("x-amz-copy-source-If-Match")
        );
        assert_eq!(
            judged("x-amz-copy-source-if-none-match", "\"a\""),
            failed("x-amz-copy-source-If-None-Match")
        );
        assert_eq!(
            judged(
                "x-amz-copy-source-if-modified-since",
                "Wed, 21 Oct 2015 07:28:00 GMT"
            ),
            failed("x-amz-copy-source-If-Modified-Since")
        );
        assert_eq!(
            judged(
                "x-amz-copy-source-if-unmodified-since",
                "Wed, 21 Oct 2015 07:27:59 GMT"
            ),
            failed("x-amz-copy-source-If-Unmodified-Since")
        );
    }
}
