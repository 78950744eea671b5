//! Typed requests: what each operation parses from the request head, and which permissions it requires. This
//! file contains the parts shared by several operations. XML bodies are parsed only after the body has been
//! verified.

pub mod acl;
pub mod attributes;
pub mod buckets;
pub mod copy;
pub mod delete;
pub mod listing;
pub mod multipart;
pub mod needs;
pub mod object_options;
pub mod post;
pub mod read;
pub mod release;
pub mod rename;
pub mod uploads;
pub mod write;

use crate::error::{ErrorCode, Result, S3Error};
use crate::head::Head;
use crate::limits;
use crate::versioning::version_id;

/// A request whose only parameter is a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketRequest {
    pub bucket: String,
}

/// A request whose only parameter is an object or one of its versions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectRequest {
    pub bucket: String,
    pub key: String,
    /// `versionId`. `None` means the current version.
    pub version_id: Option<String>,
}

impl BucketRequest {
    /// Parses the request head.
    ///
    /// # Errors
    /// InvalidBucketName if the request has no bucket.
    pub fn read(head: &Head<'_>) -> Result<Self> {
        Ok(Self {
            bucket: bucket(head)?,
        })
    }
}

impl ObjectRequest {
    /// Parses the request head.
    ///
    /// # Errors
    /// InvalidArgument for an invalid version ID.
    pub fn read(head: &Head<'_>) -> Result<Self> {
        Ok(Self {
            bucket: bucket(head)?,
            key: key(head)?,
            version_id: version_id(head)?,
        })
    }

    /// Returns the bucket, the key and the version ID, if any.
    pub fn as_parts(&self) -> (&str, &str, Option<&str>) {
        (&self.bucket, &self.key, self.version_id.as_deref())
    }
}

/// A request whose only parameter is a multipart upload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UploadRequest {
    pub bucket: String,
    pub key: String,
    /// The ID returned by CreateMultipartUpload. Opaque to this crate.
    pub upload_id: String,
}

impl UploadRequest {
    /// Parses the request head.
    ///
    /// # Errors
    /// NoSuchUpload if the upload ID is missing, empty or too long.
    pub fn read(head: &Head<'_>) -> Result<Self> {
        let upload_id = head.parameter("uploadId")?.unwrap_or("");
        if upload_id.is_empty() || upload_id.len() > limits::UPLOAD_ID_BYTES_MAX {
            return Err(ErrorCode::NoSuchUpload.into());
        }
        Ok(Self {
            bucket: bucket(head)?,
            key: key(head)?,
            upload_id: upload_id.to_owned(),
        })
    }
}

/// Returns the request's bucket, which is required.
pub(crate) fn bucket(head: &Head<'_>) -> Result<String> {
    head.bucket()
        .map(str::to_owned)
        .ok_or_else(|| ErrorCode::InvalidBucketName.into())
}

/// Returns the request's key, which is required.
pub(crate) fn key(head: &Head<'_>) -> Result<String> {
    head.key()
        .map(str::to_owned)
        .ok_or_else(|| ErrorCode::InvalidURI.into())
}

/// Returns `x-amz-storage-class`, checking only that its length is valid for a class name.
pub(crate) fn storage_class(head: &Head<'_>) -> Result<Option<String>> {
    match head.amz("x-amz-storage-class")? {
        Some(class) if class.is_empty() || class.len() > limits::STORAGE_CLASS_BYTES_MAX => {
            Err(S3Error::from(ErrorCode::InvalidStorageClass).with("StorageClassRequested", class))
        }
        class => Ok(class.map(str::to_owned)),
    }
}
