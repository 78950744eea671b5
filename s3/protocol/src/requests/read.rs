//! GetObject and HeadObject.

use super::needs::{READ, RequiredPermission, RequiredPermissions};
use super::{bucket, key, release};
use crate::conditions::ReadConditions;
use crate::error::{Result, S3Error};
use crate::head::Head;
use crate::metadata::ResponseOverrides;
use crate::names::parse_part_number;
use crate::range::RangeRequest;
use crate::sse::{self, CustomerKey};
use crate::versioning::version_id;

/// A GetObject or HeadObject request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadObject {
    pub bucket: String,
    pub key: String,
    /// `versionId`. `None` means the current version.
    pub version_id: Option<String>,
    /// Evaluated once the object's ETag and modification time are known.
    pub conditions: ReadConditions,
    /// `None` means the whole object.
    pub range: Option<RangeRequest>,
    /// `partNumber`: read only this part. Mutually exclusive with `range`.
    pub part_number: Option<u32>,
    /// `response-…`
    pub overrides: ResponseOverrides,
    /// `x-amz-checksum-mode: ENABLED`
    pub checksum_mode: bool,
    /// `x-ullage-release: offer`: the client intends to release the object after downloading it.
    pub offer: bool,
    /// The customer-provided key for SSE-C.
    pub customer_key: Option<CustomerKey>,
}

impl ReadObject {
    pub fn read(head: &Head<'_>) -> Result<Self> {
        let checksum_mode = match head.amz("x-amz-checksum-mode")? {
            None => false,
            Some(mode) if mode.eq_ignore_ascii_case("ENABLED") => true,
            Some(mode) => {
                return Err(S3Error::argument(
                    "x-amz-checksum-mode",
                    mode,
                    "The checksum mode must be ENABLED",
                ));
            }
        };
        let offer = match head.header(release::OFFER)? {
            None => false,
            Some(value) if value.eq_ignore_ascii_case("offer") => true,
            Some(value) => {
                return Err(S3Error::argument(
                    release::OFFER,
                    value,
                    "The only supported value is 'offer'",
                ));
            }
        };
        let part_number = head.parameter("partNumber")?;
        let range = head.header("range")?;
        if part_number.is_some() && range.is_some() {
            return Err(S3Error::invalid_request(
                "Cannot specify both Range header and partNumber query parameter",
            ));
        }
        let part_number = part_number.map(parse_part_number).transpose()?;
        Ok(Self {
            bucket: bucket(head)?,
            key: key(head)?,
            version_id: version_id(head)?,
            conditions: ReadConditions::parse(head)?,
            range: range.and_then(RangeRequest::parse),
            part_number,
            overrides: ResponseOverrides::parse(head)?,
            checksum_mode,
            offer,
            customer_key: sse::customer_key_of_read(head)?,
        })
    }

    pub fn needs(&self) -> RequiredPermissions {
        let version = self.version_id.as_deref();
        RequiredPermissions::Of(vec![RequiredPermission::version(
            READ,
            &self.bucket,
            &self.key,
            version,
        )])
    }
}
