//! The operations that exchange XML documents: multipart uploads, listings and the versioning status.

use super::response::{required_text, text};
use super::{Client, Error, Headers, Payload, Request, Response};
use futures::future::BoxFuture;
use http::Method;
use std::time::Duration;
use ullage_s3_protocol::checksum::Checksum;
use ullage_s3_protocol::xml::{Element, XmlWriter};

/// Some stores assemble the parts of an upload before they send anything.
const COMPLETE_IDLE_TIMEOUT: Duration = Duration::from_secs(900);
/// Bounds the memory that the ETags of 10,000 parts take.
const ETAG_BYTES_MAX: usize = 1024;

/// A multipart upload that has been created.
#[derive(Debug)]
pub struct Upload {
    bucket: String,
    key: String,
    id: String,
}

impl Upload {
    fn request(&self, method: Method) -> Request {
        Request::new(method, &self.bucket, &self.key).query("uploadId", &self.id)
    }
}

/// The details of one part that are needed to complete the upload.
#[derive(Debug)]
pub struct UploadedPart {
    number: usize,
    etag: String,
    checksum: Option<Checksum>,
}

/// An entry of ListObjectVersions.
#[derive(Debug)]
pub struct ObjectVersion {
    pub key: String,
    /// `null` for an object that was written without versioning.
    pub version_id: String,
    pub is_latest: bool,
    pub is_delete_marker: bool,
}

impl Client {
    /// Returns whether the bucket's versioning status is `Enabled`.
    ///
    /// # Errors
    /// As [`Client::call`], like all operations below.
    pub fn is_versioned<'a>(&'a self, bucket: &'a str) -> BoxFuture<'a, Result<bool, Error>> {
        Box::pin(async move {
            let request = Request::new(Method::GET, bucket, "").query("versioning", "");
            let document = self.call(&request).await?.document("VersioningConfiguration")?;
            Ok(text(&document, "Status") == Some("Enabled"))
        })
    }

    /// Creates a multipart upload. `headers` describe the object.
    pub fn create_upload<'a>(
        &'a self,
        bucket: &'a str,
        key: &'a str,
        headers: Headers,
    ) -> BoxFuture<'a, Result<Upload, Error>> {
        Box::pin(async move {
            let request = Request::new(Method::POST, bucket, key).query("uploads", "");
            let response = self.call(&request.headers(headers)).await?;
            let document = response.document("InitiateMultipartUploadResult")?;
            Ok(Upload {
                bucket: bucket.to_owned(),
                key: key.to_owned(),
                id: required_text(&document, "UploadId")?.to_owned(),
            })
        })
    }

    /// Uploads a part. Part numbers start at 1.
    pub fn upload_part<'a>(
        &'a self,
        upload: &'a Upload,
        number: usize,
        payload: Payload,
        checksum: Option<Checksum>,
    ) -> BoxFuture<'a, Result<UploadedPart, Error>> {
        Box::pin(async move {
            let request = upload
                .request(Method::PUT)
                .query("partNumber", &number.to_string());
            let response = self.call(&request.checksum(checksum).payload(payload)).await?;
            let etag = response.etag()?.to_owned();
            if etag.len() > ETAG_BYTES_MAX {
                return Err(Error::InvalidResponse(format!(
                    "its ETag exceeds {ETAG_BYTES_MAX} bytes"
                )));
            }
            Ok(UploadedPart {
                number,
                etag,
                checksum,
            })
        })
    }

    /// Completes an upload from `parts`, which must be in ascending order.
    pub fn complete_upload<'a>(
        &'a self,
        upload: &'a Upload,
        parts: &'a [UploadedPart],
        headers: Headers,
    ) -> BoxFuture<'a, Result<Response, Error>> {
        Box::pin(async move {
            let document = XmlWriter::document("CompleteMultipartUpload", |xml| {
                for part in parts {
                    xml.open("Part");
                    xml.number("PartNumber", part.number as u64);
                    xml.text("ETag", &part.etag);
                    if let Some(checksum) = part.checksum {
                        xml.text(checksum.algorithm().element(), &checksum.to_base64());
                    }
                    xml.close("Part");
                }
            });
            let mut request = upload.request(Method::POST).headers(headers);
            request.idle_timeout = Some(COMPLETE_IDLE_TIMEOUT);
            let response = self.call(&request.payload(Payload::of(document))).await?;
            required_text(&response.document("CompleteMultipartUploadResult")?, "ETag")?;
            Ok(response)
        })
    }

    /// Aborts an upload, which frees its parts.
    pub fn abort_upload<'a>(&'a self, upload: &'a Upload) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move { self.call(&upload.request(Method::DELETE)).await.map(drop) })
    }

    /// Lists the keys under `prefix` that `filter` accepts. Only those are held in memory.
    pub fn list_keys<'a>(
        &'a self,
        bucket: &'a str,
        prefix: &'a str,
        filter: impl Fn(&str) -> bool + Send + 'a,
    ) -> BoxFuture<'a, Result<Vec<String>, Error>> {
        self.list_keys_between(bucket, prefix, None, None, filter)
    }

    /// Like [`Client::list_keys`], but only reads the keys between two exclusive bounds.
    pub fn list_keys_between<'a>(
        &'a self,
        bucket: &'a str,
        prefix: &'a str,
        mut after: Option<String>,
        before: Option<String>,
        filter: impl Fn(&str) -> bool + Send + 'a,
    ) -> BoxFuture<'a, Result<Vec<String>, Error>> {
        Box::pin(async move {
            let mut keys = Vec::new();
            let mut token = None::<String>;
            loop {
                let request = Request::new(Method::GET, bucket, "")
                    .query("list-type", "2")
                    .query("prefix", prefix)
                    .optional_query("start-after", after.as_deref())
                    .optional_query("continuation-token", token.as_deref());
                let page = self.call(&request).await?.document("ListBucketResult")?;
                let mut last = None;
                for object in page.all("Contents") {
                    let key = required_text(object, "Key")?;
                    if before.as_deref().is_some_and(|before| key >= before) {
                        return Ok(keys);
                    }
                    keys.extend(filter(key).then(|| key.to_owned()));
                    last = Some(key);
                }
                if !is_truncated(&page) {
                    return Ok(keys);
                }
                // A page may be empty, for example if the store has only found delete markers so far.
                let next = match (required_text(&page, "NextContinuationToken"), last) {
                    (Err(_), Some(last)) => (Some(last.to_owned()), None),
                    (next_token, _) => (None, Some(next_token?.to_owned())),
                };
                if next == (after, token) {
                    return Err(repeated_page());
                }
                (after, token) = next;
            }
        })
    }

    /// Lists the versions and delete markers of the keys under `prefix` that `filter` accepts.
    pub fn list_versions<'a>(
        &'a self,
        bucket: &'a str,
        prefix: &'a str,
        filter: impl Fn(&str) -> bool + Send + 'a,
    ) -> BoxFuture<'a, Result<Vec<ObjectVersion>, Error>> {
        Box::pin(async move {
            let (mut versions, mut markers) = (Vec::new(), [None::<String>, None]);
            loop {
                let request = Request::list_versions(bucket)
                    .query("prefix", prefix)
                    .optional_query("key-marker", markers[0].as_deref())
                    .optional_query("version-id-marker", markers[1].as_deref());
                let page = self.call(&request).await?.document("ListVersionsResult")?;
                for entry in page.all("Version").chain(page.all("DeleteMarker")) {
                    let key = required_text(entry, "Key")?;
                    if filter(key) {
                        versions.push(ObjectVersion {
                            key: key.to_owned(),
                            version_id: required_text(entry, "VersionId")?.to_owned(),
                            is_latest: required_text(entry, "IsLatest")? == "true",
                            is_delete_marker: entry.name == "DeleteMarker",
                        });
                    }
                }
                if !is_truncated(&page) {
                    return Ok(versions);
                }
                let version = text(&page, "NextVersionIdMarker").filter(|id| !id.is_empty());
                let next =
                    [Some(required_text(&page, "NextKeyMarker")?), version].map(|it| it.map(str::to_owned));
                if next == markers {
                    return Err(repeated_page());
                }
                markers = next;
            }
        })
    }
}

fn is_truncated(page: &Element) -> bool {
    match text(page, "IsTruncated") {
        Some(value) => !value.trim().eq_ignore_ascii_case("false"),
        None => ["NextContinuationToken", "NextKeyMarker"]
            .into_iter()
            .any(|name| required_text(page, name).is_ok()),
    }
}

fn repeated_page() -> Error {
    Error::InvalidResponse("the listing repeats the same page".to_owned())
}
