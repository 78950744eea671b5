//! PutObject and UploadPart.

use super::needs::{ObjectWrite, RequiredPermissions};
use super::object_options::ObjectOptions;
use super::{UploadRequest, bucket, key, storage_class};
use crate::conditions::WriteCondition;
use crate::error::{Result, S3Error};
use crate::head::Head;
use crate::metadata::ObjectHeaders;
use crate::names::parse_part_number;
use crate::sse::{self, CustomerKey};
use crate::tagging::Tags;

/// The header that turns a PutObject into an append.
pub const OFFSET: &str = "x-amz-write-offset-bytes";

/// A PutObject request. Its length and checksum are in the [`BodyPlan`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PutObject {
    pub bucket: String,
    pub key: String,
    /// System headers and user metadata.
    pub headers: ObjectHeaders,
    /// `x-amz-tagging`
    pub tags: Tags,
    pub options: ObjectOptions,
    /// `x-amz-storage-class` as sent. If the FAT has no such class, the request fails with
    /// InvalidStorageClass.
    pub storage_class: Option<String>,
    /// Evaluated atomically with the write.
    pub condition: WriteCondition,
    /// `x-amz-write-offset-bytes`
    pub offset: Option<u64>,
}

impl PutObject {
    /// Parses a request head, which may have been synthesized from a POST form.
    ///
    /// # Errors
    /// InvalidArgument or a related error for malformed headers.
    pub fn read(head: &Head<'_>) -> Result<Self> {
        Ok(Self {
            bucket: bucket(head)?,
            key: key(head)?,
            headers: ObjectHeaders::parse(head)?,
            tags: Tags::parse_header(head)?,
            options: ObjectOptions::read(head)?,
            storage_class: storage_class(head)?,
            condition: WriteCondition::parse(head)?,
            offset: offset(head)?,
        })
    }

    pub fn needs(&self) -> RequiredPermissions {
        let write = ObjectWrite {
            bucket: &self.bucket,
            key: &self.key,
            tags: Some(&self.tags),
            copy_source: None,
        };
        RequiredPermissions::Of(self.options.needs(write))
    }
}

/// An UploadPart request. Its length and checksum are in the [`BodyPlan`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UploadPart {
    pub upload: UploadRequest,
    /// Between 1 and 10,000.
    pub part_number: u32,
    /// The customer-provided key for SSE-C.
    pub customer_key: Option<CustomerKey>,
}

impl UploadPart {
    pub fn read(head: &Head<'_>) -> Result<Self> {
        Ok(Self {
            upload: UploadRequest::read(head)?,
            customer_key: sse::customer_key(head)?,
            part_number: parse_part_number(head.parameter("partNumber")?.unwrap_or(""))?,
        })
    }
}

/// Returns the offset at which to write the body, if the request is an append. An empty header is rejected,
/// because treating it as absent would overwrite the object.
pub(crate) fn offset(head: &Head<'_>) -> Result<Option<u64>> {
    let text = head.amz(OFFSET)?;
    text.map(|text| {
        text.parse()
            .map_err(|_| S3Error::argument(OFFSET, text, "The offset must be the object's size in bytes"))
    })
    .transpose()
}
