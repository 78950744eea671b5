//! CreateMultipartUpload and CompleteMultipartUpload.

use super::needs::{ObjectWrite, RequiredPermissions};
use super::object_options::ObjectOptions;
use super::{UploadRequest, bucket, key, storage_class};
use crate::checksum::{ChecksumAlgorithm, ChecksumKind, ObjectChecksum, parse_algorithm, parse_kind};
use crate::conditions::WriteCondition;
use crate::error::{Result, S3Error};
use crate::head::Head;
use crate::metadata::ObjectHeaders;
use crate::sse::{self, CustomerKey};
use crate::tagging::Tags;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateMultipartUpload {
    pub bucket: String,
    pub key: String,
    /// The system headers and user metadata of the final object.
    pub headers: ObjectHeaders,
    pub tags: Tags,
    pub options: ObjectOptions,
    /// As in PutObject.
    pub storage_class: Option<String>,
    /// The checksum algorithm and type requested for the parts and the object, if any.
    pub checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
}

impl CreateMultipartUpload {
    pub fn read(head: &Head<'_>) -> Result<Self> {
        Ok(Self {
            bucket: bucket(head)?,
            key: key(head)?,
            headers: ObjectHeaders::parse(head)?,
            tags: Tags::parse_header(head)?,
            options: ObjectOptions::read(head)?,
            storage_class: storage_class(head)?,
            checksum: upload_checksum(head)?,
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

fn upload_checksum(head: &Head<'_>) -> Result<Option<(ChecksumAlgorithm, ChecksumKind)>> {
    let algorithm = match head.amz("x-amz-checksum-algorithm")? {
        Some(text) => Some(parse_algorithm(text)?),
        None => None,
    };
    let kind = head.amz("x-amz-checksum-type")?.map(parse_kind).transpose()?;
    match (algorithm, kind) {
        (None, None) => Ok(None),
        (None, Some(_)) => Err(S3Error::invalid_request(
            "The x-amz-checksum-type header can only be used with the x-amz-checksum-algorithm header.",
        )),
        (Some(algorithm), kind) => {
            let kind = kind.unwrap_or(algorithm.default_type());
            if !algorithm.allows(kind) {
                let message = format!(
                    "The {} checksum type cannot be used with the {} checksum algorithm.",
                    kind.as_str(),
                    algorithm.as_str().to_ascii_lowercase()
                );
                return Err(S3Error::invalid_request(message));
            }
            Ok(Some((algorithm, kind)))
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompleteMultipartUpload {
    pub upload: UploadRequest,
    /// Evaluated atomically with the write.
    pub condition: WriteCondition,
    /// The checksum that the client expects the object to have.
    pub checksum: Option<ObjectChecksum>,
    /// The checksum type that the client expects the upload to have.
    pub checksum_type: Option<ChecksumKind>,
    /// `x-amz-mp-object-size`: the total size that the client expects the parts to have.
    pub object_bytes: Option<u64>,
    /// The customer-provided key for SSE-C.
    pub customer_key: Option<CustomerKey>,
}

impl CompleteMultipartUpload {
    pub fn read(head: &Head<'_>) -> Result<Self> {
        let mut checksum = None;
        for algorithm in ChecksumAlgorithm::ALL {
            if let Some(text) = head.amz(algorithm.header())?.filter(|text| !text.is_empty())
                && checksum
                    .replace(ObjectChecksum::parse(algorithm, text)?)
                    .is_some()
            {
                return Err(S3Error::invalid_request(
                    "Expecting a single x-amz-checksum- header. Multiple checksum Types are not allowed.",
                ));
            }
        }
        let object_bytes = match head.amz("x-amz-mp-object-size")? {
            None => None,
            Some(text) => Some(text.parse().map_err(|_| {
                S3Error::argument("x-amz-mp-object-size", text, "The object size is not a number")
            })?),
        };
        Ok(Self {
            upload: UploadRequest::read(head)?,
            condition: WriteCondition::parse(head)?,
            checksum,
            checksum_type: head.amz("x-amz-checksum-type")?.map(parse_kind).transpose()?,
            object_bytes,
            customer_key: sse::customer_key(head)?,
        })
    }
}
